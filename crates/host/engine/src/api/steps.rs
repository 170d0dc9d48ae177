//! Containers and files of image builds on this host.

use async_trait::async_trait;
use skep_engine_api::{BuildEngine, Result, StepEnd, StepProgram};
use skep_host_api::reach::{ReachOutcome, ReachRequest};
use tokio::sync::{mpsc, oneshot};

use super::LocalObjects;

#[async_trait]
impl BuildEngine for LocalObjects {
    async fn reach(&self, plan: ReachRequest) -> Result<ReachOutcome> {
        self.0.reach(plan).await
    }

    async fn run(
        &self,
        program: StepProgram,
        output: mpsc::Sender<(bool, Vec<u8>)>,
        cancelled: oneshot::Receiver<()>,
    ) -> Result<StepEnd> {
        let cancelled = async {
            // The sender is never used, only dropped.
            let _ = cancelled.await;
        };
        self.0.run_step(program, output, cancelled).await
    }
}

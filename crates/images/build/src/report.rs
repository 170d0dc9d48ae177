//! Reports the progress of single steps.

use std::sync::atomic::{AtomicUsize, Ordering};

use skep_engine_api::BuildProgress;
use skep_types::host::Progress;
use skep_types::mask::without_credentials;
use tokio::sync::mpsc;

use crate::key::KeyBuilder;
use crate::order::BuildFailure;

/// Receives the progress of a build. The channel is bounded: a client that does not read slows its own build down.
pub type Reporter = mpsc::Sender<BuildProgress>;

/// Max progress messages of a transfer that wait for the client.
const QUEUE: usize = 64;

/// Reports something that has no effect on the result.
pub async fn warn(reporter: &Reporter, message: String) {
    // The client may have stopped reading.
    let _ = reporter.send(BuildProgress::Warning { message, lines: None, description: "", url: String::new() }).await;
}

/// Numbers for steps. They are unique in the daemon, because one client may receive the progress of several builds.
#[derive(Debug, Default)]
pub(crate) struct Numbers(AtomicUsize);

impl Numbers {
    /// Returns the first of `count` new numbers.
    pub(crate) fn take(&self, count: usize) -> usize {
        self.0.fetch_add(count, Ordering::Relaxed)
    }
}

/// A step whose progress is reported.
#[derive(Debug, Clone)]
pub(crate) struct StepReport {
    reporter: Reporter,
    /// Number of the step.
    pub(crate) step: usize,
}

impl StepReport {
    /// Reports the start of a step.
    pub(crate) async fn start(reporter: &Reporter, step: usize, key: &KeyBuilder, name: &str, inputs: Vec<usize>) -> Self {
        let report = Self { reporter: reporter.clone(), step };
        report.send(BuildProgress::Started { step, key: key.digest(), name: without_credentials(name), inputs }).await;
        report
    }

    /// Reports the start of work that does not belong to an instruction, such as loading the context.
    pub(crate) async fn internal(reporter: &Reporter, numbers: &Numbers, name: &str) -> Self {
        let step = numbers.take(1);
        // Such work belongs to a single build.
        let mut key = KeyBuilder::new(name.as_bytes());
        key.add(&step.to_le_bytes());
        key.add(&std::process::id().to_le_bytes());
        Self::start(reporter, step, &key, name, Vec::new()).await
    }

    async fn send(&self, progress: BuildProgress) {
        // The client may no longer be interested.
        let _ = self.reporter.send(progress).await;
    }

    /// Reports that the cache does not have the result.
    pub(crate) async fn running(&self) {
        self.send(BuildProgress::Running { step: self.step }).await;
    }

    pub(crate) async fn output(&self, stderr: bool, data: Vec<u8>) {
        self.send(BuildProgress::Output { step: self.step, stderr, data }).await;
    }

    pub(crate) async fn transferred(&self, what: &str, current: u64, total: u64) {
        self.send(BuildProgress::Transferred { step: self.step, what: what.to_owned(), current, total }).await;
    }

    /// Runs a pull or a push, and reports its bytes.
    pub(crate) async fn following<F: Future>(&self, transfer: impl FnOnce(mpsc::Sender<Progress>) -> F) -> F::Output {
        let (sender, mut progress) = mpsc::channel::<Progress>(QUEUE);
        let passed_on = async {
            while let Some(message) = progress.recv().await {
                if let Some((current, total)) = message.bytes {
                    self.transferred(&format!("{} {}", message.status, message.id), current, total).await;
                }
            }
        };
        tokio::join!(transfer(sender), passed_on).0
    }

    /// Reports the end of a step that cannot fail.
    pub(crate) async fn succeed(&self) {
        self.send(BuildProgress::Ended { step: self.step, cached: false, error: String::new() }).await;
    }

    /// Reports the end of the step and passes on its result.
    pub(crate) async fn end<T>(&self, cached: bool, result: Result<T, BuildFailure>) -> Result<T, BuildFailure> {
        let error = result.as_ref().err().map(|e| e.message.clone()).unwrap_or_default();
        self.send(BuildProgress::Ended { step: self.step, cached, error }).await;
        result
    }
}

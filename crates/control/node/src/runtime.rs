//! The runtime of this host's manager. Raft, liveness checks and the sessions of agents have their own threads, so that they
//! run in time while the other threads of the daemon start containers.

use std::future::Future;
use std::sync::Arc;
use std::thread::available_parallelism;

use skep_manager::{Manager, Turns};
use skep_types::control::{Code, ControlError, ControlRequest, ControlResponse};
use tokio::runtime::{Builder, EnterGuard, Runtime};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::error::internal;

/// Priority of the threads (nice value). They need little processor time, but they need it without delay.
const NICE: i32 = -5;
/// Minimum and maximum number of threads. Idle threads wake each other up for every message, which costs more than the message itself.
/// A second thread continues with heartbeats while the first one decides about many tasks.
const THREADS: (usize, usize) = (2, 8);
/// Number of cores for each thread. Hosts with more cores manage larger swarms.
const CORES: usize = 4;

/// A running runtime. It stops in the background when dropped.
pub(crate) struct ManagerRuntime {
    runtime: Option<Runtime>,
    turns: Turns,
}

impl ManagerRuntime {
    /// Starts the threads.
    pub(crate) fn start() -> Result<Self, ControlError> {
        let prefer = || {
            if let Err(e) = rustix::process::setpriority_process(None, NICE) {
                tracing::debug!(error = %e, "the manager has no higher priority than the rest of the daemon");
            }
        };
        let threads = available_parallelism().map_or(1, std::num::NonZero::get) / CORES;
        // Less than a millisecond before the timers of the runtime start.
        let turns = Turns::new(Instant::now());
        let runtime = Builder::new_multi_thread()
            .worker_threads(threads.clamp(THREADS.0, THREADS.1))
            .thread_name("skep-manager")
            .on_thread_start(prefer)
            .enable_all()
            .build()
            .map_err(|e| internal("start the threads of the manager", e))?;
        Ok(Self { runtime: Some(runtime), turns })
    }

    /// Returns the moments for periodic work that cost the fewest wake-ups.
    pub(crate) fn turns(&self) -> Turns {
        self.turns
    }

    /// Makes this the current runtime of the thread.
    pub(crate) fn enter(&self) -> Option<EnterGuard<'_>> {
        self.runtime.as_ref().map(Runtime::enter)
    }

    /// Runs a future in this runtime. Everything that it starts also runs there.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, ControlError>> + Send + 'static,
    ) -> Result<T, ControlError> {
        match &self.runtime {
            Some(runtime) => runtime.spawn(work).await.map_err(|e| internal("start the manager", e))?,
            None => Err(internal("start the manager", "its threads have stopped")),
        }
    }
}

/// Executes a request on the threads of the manager. A write has several steps there, and each would otherwise wake a thread of the
/// caller and one of the manager. Long lists stay with the caller, where they delay no heartbeat.
pub(crate) async fn write(
    manager: Arc<Manager>,
    client: String,
    request: ControlRequest,
) -> Result<ControlResponse, ControlError> {
    let runtime = manager.runtime().clone();
    // Cancels the request if the caller is cancelled.
    let mut call = JoinSet::new();
    call.spawn_on(async move { manager.call_for(&client, request).await }, &runtime);
    match call.join_next().await {
        Some(Ok(answer)) => answer,
        Some(Err(error)) if error.is_panic() => Err(internal("execute the request", error)),
        _ => {
            let text = "this manager has stopped during the request: check on another manager whether it took effect";
            Err(ControlError::new(Code::Unavailable, text))
        }
    }
}

impl Drop for ManagerRuntime {
    fn drop(&mut self) {
        // A runtime must not be dropped in an asynchronous context, because that blocks.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

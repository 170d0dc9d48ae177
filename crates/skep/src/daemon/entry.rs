//! The proxy for the host names of services: a process of this program, which `skep_entry` describes.

use std::path::Path;
use std::process::{ExitCode, Stdio};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use skep_entry::{EntryInput, EntryProcess, Launch};
use skep_runner::{HostEntry, HostEntryInput};
use skep_types::ServiceId;
use skep_types::host::{LogOptions, LogRecord};
use skep_types::metrics::ResponseCounts;
use tokio::sync::mpsc;

/// Release and commit of this program. After an upgrade, the daemon replaces the process of the former release.
const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "-", env!("SKEP_COMMIT"));
/// Settings of glibc's allocator. Each thread keeps enough small blocks for the requests that it handles at once, and does not merge them
/// whenever a buffer is allocated.
const ALLOCATOR: (&str, &str) = ("GLIBC_TUNABLES", "glibc.malloc.tcache_count=128:glibc.malloc.mxfast=0");
/// Max time to wait for the process when the daemon stops it.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// The entry of this node.
pub(crate) struct NodeEntry(EntryProcess);

impl NodeEntry {
    pub(crate) fn new(exec_root: &Path) -> Self {
        Self(EntryProcess::new(exec_root.join("entry"), VERSION.to_owned(), launch(exec_root)))
    }

    pub(crate) fn responses(&self) -> ResponseCounts {
        self.0.responses()
    }

    /// Ends the process after its current requests. Returns when it accepts no more connections.
    pub(crate) async fn stop(self: Arc<Self>) {
        if tokio::time::timeout(STOP_TIMEOUT, self.0.apply(None)).await.is_err() {
            tracing::warn!("the entry for host names does not react to the request to stop");
        }
    }
}

#[async_trait]
impl HostEntry for NodeEntry {
    async fn apply(&self, input: Option<HostEntryInput>) {
        self.0.apply(input.map(|(view, files)| EntryInput { view, files })).await;
    }

    async fn error(&self) -> String {
        self.0.error().await
    }

    async fn failing_services(&self) -> Vec<String> {
        self.0.failing_services().await
    }

    fn requests(&self, host: &str, options: LogOptions) -> mpsc::Receiver<LogRecord> {
        self.0.requests(host, options)
    }

    async fn requested_services(&self) -> Vec<ServiceId> {
        self.0.requested_services().await
    }
}

/// Returns the function that starts the process. It continues when the daemon ends.
fn launch(exec_root: &Path) -> Launch {
    let exec_root = exec_root.to_owned();
    Box::new(move |socket, errors| {
        let mut command = tokio::process::Command::new("/proc/self/exe");
        command.args(["entry", "run"]).arg(&exec_root).arg(VERSION);
        command.env_clear().envs(skep_linux::environment::libraries()).env(ALLOCATOR.0, ALLOCATOR.1).current_dir("/");
        // The runtime collects the exit code.
        command.stdin(socket).stdout(Stdio::null()).stderr(errors).spawn().map(drop)
    })
}

/// Entry point of the process.
pub(crate) fn run(args: &[String]) -> ExitCode {
    // Otherwise `ps` shows the name `exe`. A failure has no other effect.
    let _ = std::fs::write("/proc/self/comm", "skep-entry");
    if let Err(e) = skep_linux::share::separate_entry() {
        eprintln!("skep entry: the process shares the processor time of the daemon: {e}");
    }
    ExitCode::from(u8::from(skep_entry::main(args, skep_linux::entry_filter::apply) != 0))
}

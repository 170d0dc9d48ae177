//! Calls on containers.

use std::pin::Pin;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use skep_types::answers::{PortAnswers, ProbeRequest};
use skep_types::container::{ContainerInfo, CreateContainer, PathStat};
use skep_types::host::{LogOptions, LogRecord};
use skep_types::metrics::HostCounters;
use skep_types::usage::{FilesystemChange, HostLoad, LoadFilter, LoadHistory, NewLimits, Process, ProcessTable, Usage};
use tokio::sync::mpsc;

use crate::{Archive, Result, Stdio, Upload};

/// Number of containers by state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ContainerCount {
    /// Containers whose processes run.
    pub running: usize,
    /// Containers whose processes are suspended.
    pub paused: usize,
    /// All other containers.
    pub stopped: usize,
}

impl ContainerCount {
    /// Returns the number of all containers.
    #[must_use]
    pub fn all(&self) -> usize {
        self.running + self.paused + self.stopped
    }
}

/// Containers. `target` is the name, the ID or a unique prefix of the ID.
#[async_trait]
pub trait Containers: Send + Sync + 'static {
    /// Returns all containers, newest first.
    async fn list(&self) -> Result<Vec<ContainerInfo>>;
    /// Counts the containers without copying their records.
    async fn count(&self) -> ContainerCount;
    /// Returns a container.
    async fn get(&self, target: &str) -> Result<ContainerInfo>;
    /// Returns the ports on which a container serves others, with their answers. There are none without a network of its own.
    async fn probe(&self, container: &str, request: &ProbeRequest) -> Result<PortAnswers>;
    /// Connects to a TCP port of a container, from within its network.
    async fn dial(&self, container: &str, port: u16) -> Result<tokio::net::TcpStream>;
    /// Creates a container and returns its ID.
    async fn create(&self, request: CreateContainer) -> Result<String>;
    /// Starts a container.
    async fn start(&self, target: &str) -> Result<()>;
    /// Stops a container. `timeout` is in seconds.
    async fn stop(&self, target: &str, timeout: Option<i64>, signal: Option<&str>) -> Result<()>;
    /// Stops a container and starts it again.
    async fn restart(&self, target: &str, timeout: Option<i64>, signal: Option<&str>) -> Result<()>;
    /// Sends a signal to a container.
    async fn kill(&self, target: &str, signal: Option<&str>) -> Result<()>;
    /// Removes a container. `volumes` also removes its anonymous volumes.
    async fn remove(&self, target: &str, force: bool, volumes: bool) -> Result<()>;
    /// Removes the link with this name, such as `web/db`.
    async fn remove_link(&self, name: &str) -> Result<()>;
    /// Pauses all processes of a container.
    async fn pause(&self, target: &str) -> Result<()>;
    /// Resumes the processes of a container.
    async fn unpause(&self, target: &str) -> Result<()>;
    /// Renames a container.
    async fn rename(&self, target: &str, name: &str) -> Result<()>;
    /// Changes the resource limits of a container. Returns warnings for the user.
    async fn update(&self, target: &str, limits: NewLimits) -> Result<Vec<String>>;
    /// Starts waiting immediately and returns a future for the result.
    async fn wait(&self, target: &str, condition: WaitCondition) -> Result<ExitFuture>;

    /// Attaches to the standard streams of a container.
    async fn attach(&self, target: &str, options: AttachOptions) -> Result<Stdio>;
    /// Records that a client has left a container with the detach keys.
    async fn detached(&self, target: &str) -> Result<()>;
    /// Resizes the terminal of a container.
    async fn resize(&self, target: &str, height: u16, width: u16) -> Result<()>;
    /// Returns the log of a container.
    async fn logs(&self, target: &str, options: LogOptions) -> Result<mpsc::Receiver<LogRecord>>;

    /// Returns the resource usage of a container, or `None` if it is not running.
    async fn usage(&self, target: &str) -> Result<Option<Usage>>;
    /// Returns the counters of this host and its running containers.
    async fn counters(&self) -> Result<HostCounters>;
    /// Returns the current load of this host and its running containers.
    async fn load_now(&self) -> Result<HostLoad>;
    /// Returns the recorded load of the last 24 hours.
    async fn load_history(&self, filter: &LoadFilter) -> LoadHistory;
    /// Lists the processes of a container.
    async fn processes(&self, target: &str) -> Result<Vec<Process>>;
    /// Runs the host's `ps` with arguments separated by spaces, and returns its output for the processes of a container.
    async fn ps(&self, target: &str, arguments: &str) -> Result<ProcessTable>;
    /// Returns the size of the files that a container has written, in bytes.
    async fn size(&self, target: &str) -> Result<u64>;

    /// Returns the metadata of a path in a container.
    async fn path_stat(&self, target: &str, path: &str) -> Result<PathStat>;
    /// Returns a path in a container as an archive.
    async fn copy_out(&self, target: &str, path: &str) -> Result<(PathStat, Archive)>;
    /// Unpacks an archive into a directory of a container.
    async fn copy_in(&self, target: &str, path: &str, options: CopyOptions, archive: Upload) -> Result<()>;
    /// Lists the differences between a container and its image.
    async fn changes(&self, target: &str) -> Result<Vec<FilesystemChange>>;
    /// Returns the file system of a container as an archive.
    async fn export(&self, target: &str) -> Result<Archive>;
    /// Returns the container and its writable layer, for a new image. `pause` pauses the container until the layer has been read.
    async fn layer(&self, target: &str, pause: bool) -> Result<(ContainerInfo, Archive)>;
}

/// Future for the result of [`Containers::wait`].
pub type ExitFuture = Pin<Box<dyn Future<Output = Waited> + Send>>;

/// Result of waiting for a container.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Waited {
    /// Exit code of the container.
    pub code: i32,
    /// Reason why the container could not be removed, or why its last start failed before the call.
    pub error: String,
}

/// Event to wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum WaitCondition {
    /// The container is not running.
    NotRunning,
    /// The container exits the next time.
    NextExit,
    /// The container is removed, or its removal fails.
    Removed,
}

/// The streams to attach to.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct AttachOptions {
    /// Standard input.
    pub stdin: bool,
    /// Standard output.
    pub stdout: bool,
    /// Standard error.
    pub stderr: bool,
}

/// Options for copying files into a container.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct CopyOptions {
    /// Fails if a directory would replace a file or a file would replace a directory.
    pub keep_kinds: bool,
    /// Makes the container's user the owner of all files.
    pub to_user: bool,
}

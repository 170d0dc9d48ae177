//! The interface between the agent and the container engine.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use skep_types::control::{Assignment, ControlError};
use skep_types::dataplane::DataPlane;
use skep_types::file::StoredFile;
use skep_types::host::{LogOptions, LogRecord};
use skep_types::image::{HeldImage, ImageDocuments, LayerRequest};
use skep_types::load::TaskLoad;
use skep_types::moving::{PassHeader, VolumeOrder, VolumeReport};
use skep_types::object::{ContainerStatus, NodeDescription};
use skep_types::spec::PortConfig;
use skep_types::volume_call::{VolumeAnswer, VolumeCall};
use skep_types::{NodeId, ServiceId, TaskId};
use tokio::sync::{mpsc, watch};

use crate::{Attachments, EntryConfig};

/// Error of an executor call.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ExecError {
    /// True if the same call may succeed later.
    pub temporary: bool,
    /// Error text of the task.
    pub message: String,
}

/// Result of a container's main process.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TaskExit {
    /// Exit code.
    pub code: i32,
    /// Error reported by the engine.
    pub error: Option<String>,
    /// True if the container was killed because it ran out of memory.
    pub oom: bool,
}

/// State change of a running container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ContainerEvent {
    /// The container is healthy, or has no health check.
    Healthy,
    /// The health check failed. The container is still running.
    Unhealthy,
    /// The container has exited.
    Ended(TaskExit),
    /// The container has ended with its host.
    Interrupted {
        /// Exit code.
        code: i32,
    },
}

/// A container that has been started.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Started {
    /// Container ID and process ID.
    pub container: ContainerStatus,
    /// Ports published on this host, with the assigned port numbers.
    pub ports: Vec<PortConfig>,
}

/// State of a container found on this host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ObservedState {
    /// Created but never started.
    Created,
    /// Running, but not healthy yet.
    Starting,
    /// Running.
    Running,
    /// Exited.
    Exited {
        /// Exit code.
        code: i32,
    },
}

/// A container of a task that exists on this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservedTask {
    /// ID of the task.
    pub task: TaskId,
    /// ID and process ID of the container.
    pub container: ContainerStatus,
    /// State of the container.
    pub state: ObservedState,
}

/// The images of this host, for other nodes of the swarm. `image` is the ID of an image.
#[async_trait]
pub trait SharedImages: Send + Sync + 'static {
    /// Returns the images that no registry has, and their later changes.
    fn held(&self) -> watch::Receiver<Arc<Vec<HeldImage>>>;
    /// Returns the manifest and the configuration of an image.
    async fn documents(&self, image: &str) -> Result<ImageDocuments, ControlError>;
    /// Returns the rest of a layer in pieces. If it is incomplete, the last item is an error.
    async fn layer(&self, request: LayerRequest) -> Result<mpsc::Receiver<std::io::Result<Vec<u8>>>, ControlError>;
}

/// The volumes of this host that move from or to another node.
#[async_trait]
pub trait MovingVolumes: Send + Sync + 'static {
    /// Follows an order of a manager, or returns its state. Orders can be repeated.
    async fn order(&self, order: VolumeOrder) -> Result<VolumeReport, ControlError>;
    /// Receives a pass of another node, if a manager has ordered it. Returns the digest of the copy, or `None` if the node has to send all
    /// files again.
    async fn receive(
        &self,
        from: NodeId,
        header: PassHeader,
        bytes: mpsc::Receiver<Vec<u8>>,
    ) -> Result<Option<Vec<u8>>, ControlError>;
    /// Answers a call for a standby or a backup, if a manager has ordered it.
    async fn call(&self, from: NodeId, call: VolumeCall) -> Result<VolumeAnswer, ControlError>;
    /// Receives the journals of another node in the background, if a manager has ordered their standbys.
    fn receive_journals(&self, from: NodeId, stream: Box<dyn skep_types::journal::JournalStream>);
    /// True if this host has a part in a standby.
    fn has_standbys(&self) -> bool;
    /// Lets the standbys take over as in a drain, if they can.
    async fn step_down(&self);
    /// Sends the last changes to the standbys, after the containers have stopped.
    async fn hand_over(&self);
    /// Ends all standbys, because this host has left its swarm.
    async fn leave(&self);
}

/// Runs containers. All calls are idempotent: they can be repeated after success, and repeated after the future was
/// dropped.
#[async_trait]
pub trait Executor: Send + Sync + 'static {
    /// Returns the runtime for the session with a manager. `None` means the runtime of the agent. With its own runtime, a
    /// session sends its heartbeats in time even if all other threads are busy.
    fn session_runtime(&self) -> Option<tokio::runtime::Handle> {
        None
    }

    /// Describes this host.
    async fn describe(&self) -> NodeDescription;

    /// Waits until the host can apply another data plane. Those that arrive in the meantime are skipped, except for the last one.
    async fn wait_for_dataplane(&self) {}

    /// Configures the host's network. The latest call takes precedence.
    ///
    /// # Errors
    /// Returns [`ExecError`] on failure. The agent retries after a second.
    async fn set_dataplane(&self, plane: DataPlane) -> Result<(), ExecError>;

    /// Configures the proxy for the host names of services. Returns when it uses the configuration. `None` means that this
    /// node has no host names. The latest call takes precedence. One whose future is dropped must be repeated.
    async fn set_entry(&self, config: Option<EntryConfig>) {
        drop(config);
    }

    /// Writes the copy of another node's file, if a secret is one; see [`skep_types::file_copy`].
    fn write_copy(&self, _file: &StoredFile) {}

    /// Deletes all such copies except those among these secrets.
    fn retain_copies(&self, _files: &[Arc<StoredFile>]) {}

    /// Returns the network configuration that was last applied, including before a restart. Returns `None` if none was
    /// applied or the host has left the swarm.
    async fn dataplane(&self) -> Option<DataPlane>;

    /// Pulls the image and creates the volumes and the container. Waits until the task's networks exist.
    ///
    /// # Errors
    /// Returns [`ExecError`] on failure. A permanent error rejects the task.
    async fn prepare(&self, assignment: &Assignment) -> Result<ContainerStatus, ExecError>;

    /// Starts the container with the secrets and configs of its spec. Does not restart a container that has already
    /// run, and does not write the files to disk.
    ///
    /// # Errors
    /// Returns [`ExecError`] on failure. A permanent error fails the task.
    async fn start(&self, assignment: &Assignment, files: &[Arc<StoredFile>]) -> Result<Started, ExecError>;

    /// Waits until a started container is healthy, is reported unhealthy, or exits. A container without a health check counts as
    /// healthy when its program listens on the published ports, or has not done so in reasonable time.
    ///
    /// # Errors
    /// Returns [`ExecError`] if the container does not exist.
    async fn healthy(&self, assignment: &Assignment) -> Result<ContainerEvent, ExecError>;

    /// Waits until the container is reported unhealthy or exits. Never returns [`ContainerEvent::Healthy`].
    ///
    /// # Errors
    /// Returns [`ExecError`] if the container does not exist.
    async fn wait(&self, task: TaskId) -> Result<ContainerEvent, ExecError>;

    /// Waits until the health check finds the task busy, or no longer busy. Never returns for a container that has ended.
    async fn wait_until_busy_is(&self, _task: TaskId, _is_busy: bool) {
        std::future::pending::<()>().await;
    }

    /// Stops the container: sends its stop signal, then SIGKILL after its grace period. Succeeds if the container is not running or
    /// does not exist.
    ///
    /// # Errors
    /// Returns [`ExecError`] on failure. The agent retries.
    async fn shutdown(&self, task: TaskId) -> Result<(), ExecError>;

    /// Waits until the clients that have connected to a task have sent their requests. The caller limits the time.
    async fn wait_for_requests(&self, _task: TaskId) {}

    /// Runs the commands that precede the stop signal of a running task, for at most `limit`. A failure does not prevent the stop.
    async fn before_stop(&self, _assignment: &Assignment, _limit: Duration) {}

    /// Removes the container and its anonymous volumes. Succeeds if the container does not exist.
    ///
    /// # Errors
    /// Returns [`ExecError`] on failure. The agent retries.
    async fn remove(&self, task: TaskId) -> Result<(), ExecError>;

    /// Returns the log of a task's container. With `follow`, waits for the container to start and ends when it exits. A
    /// task without a container has no records.
    ///
    /// # Errors
    /// Returns [`ExecError`] if the log cannot be read.
    async fn logs(&self, task: TaskId, options: LogOptions) -> Result<mpsc::Receiver<LogRecord>, ExecError>;

    /// Returns the latest requests that this host has accepted for a host name, or all of them if it is empty. With `follow`, continues
    /// with the next ones.
    async fn requests(&self, host: &str, options: LogOptions) -> mpsc::Receiver<LogRecord> {
        drop((host, options));
        mpsc::channel(1).1
    }

    /// Returns the attachments of standalone containers to overlay networks. Returns `None` if the executor does not
    /// support them.
    fn attachments(&self) -> Option<Arc<Attachments>> {
        None
    }

    /// Returns the images of this host for other nodes. Returns `None` if the executor does not share them.
    fn images(&self) -> Option<Arc<dyn SharedImages>> {
        None
    }

    /// Returns the volumes of this host that can move. Returns `None` if the executor has none.
    fn volumes(&self) -> Option<Arc<dyn MovingVolumes>> {
        None
    }

    /// Serves the Engine API of a task's container on a connection until it closes.
    ///
    /// # Errors
    /// Returns [`ExecError`] if the container does not exist.
    async fn tunnel(&self, task: TaskId, io: tokio::io::DuplexStream) -> Result<(), ExecError> {
        drop(io);
        Err(ExecError { temporary: false, message: format!("task {task} has no container that supports tunnels") })
    }

    /// Serves the state of the host's network on a connection until it closes.
    ///
    /// # Errors
    /// Returns [`ExecError`] if the host has no network state to report.
    async fn network(&self, io: tokio::io::DuplexStream) -> Result<(), ExecError> {
        drop(io);
        Err(ExecError { temporary: false, message: "this host does not report its network state".to_owned() })
    }

    /// Serves the calls of a swarm socket on a connection until it closes.
    ///
    /// # Errors
    /// Returns [`ExecError`] if the host cannot run such containers.
    async fn containers(&self, io: tokio::io::DuplexStream) -> Result<(), ExecError> {
        drop(io);
        Err(ExecError { temporary: false, message: "this host has no containers of the swarm socket".to_owned() })
    }

    /// Returns the load of the tasks that are running on this host since the previous call. The agent sets the time. Tasks whose load
    /// is not known yet are left out.
    async fn loads(&self) -> Vec<(TaskId, TaskLoad)> {
        Vec::new()
    }

    /// Waits for new connections to published TCP ports whose connections are counted. Returns these ports.
    async fn connected_ports(&self) -> Vec<u16> {
        std::future::pending().await
    }

    /// Waits for requests to host names of services that have no task and start when they are needed. Returns these services, and
    /// returns them again from time to time while requests wait.
    async fn requested_services(&self) -> Vec<ServiceId> {
        std::future::pending().await
    }

    /// Returns the containers of all tasks on this host, including exited ones.
    async fn observe(&self) -> Vec<ObservedTask>;
}

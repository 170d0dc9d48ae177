//! A container: its record, its state, and the functions to wait for a change.

mod apparmor;
mod attach;
mod connect;
mod create;
mod devices;
mod docker_paths;
mod driver;
mod etc;
mod exec;
mod exit;
mod files;
mod health;
mod journals;
mod launch;
mod layer;
mod lifecycle;
mod links;
mod log;
mod mounts;
mod name_servers;
mod namespaces;
mod network;
mod pause;
mod plugin_volumes;
mod program;
mod reach;
mod relocate;
mod remove;
mod rename;
mod requested;
mod resource_events;
mod runtimes;
mod shared;
mod shutdown;
mod start_error;
mod step;
mod stop;
mod top;
mod usage;
mod userns;
mod volumes;

use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use serde::{Deserialize, Serialize};
use skep_engine_api::Phase;
use skep_types::container::{ContainerInfo, ContainerState, Event, FileMount, NetworkJoin};
use tokio::sync::{mpsc, watch};

pub(crate) use apparmor::confinement_warning;
pub use attach::AttachStream;
pub use exec::ExecTable;
pub(crate) use journals::VolumeTurns;
pub use reach::ArchiveStream;
pub(crate) use stop::DEFAULT_STOP_TIMEOUT;
pub(crate) use userns::UserNamespaces;

pub(crate) use connect::named_networks;
pub(crate) use docker_paths::sync as sync_docker_paths;
pub(crate) use driver::{ContainerDriver, DriverCall};
pub(crate) use lifecycle::{FoundProcess, Intent};
pub use log::has_readable_log;
pub(crate) use network::{DEFAULT as DEFAULT_BRIDGE, request_of};
pub(crate) use relocate::relocate;

use crate::attachments::OverlayAddress;
use crate::error::{Result, internal};
use crate::files::write_with_copy;
use crate::net::Sandbox;

/// Name of the file with the [`ContainerRecord`] of a container.
pub(crate) const RECORD_FILE: &str = "container.json";

/// Persistent record of a container.
#[derive(Debug, Clone, Serialize, Deserialize, Default)]
pub struct ContainerRecord {
    /// Number of the record's format: [`skep_types::migrations::CONTAINER_FORMAT`].
    #[serde(default)]
    pub format: u8,
    /// The values that `inspect` shows.
    pub info: ContainerInfo,
    /// Lower directories of the root filesystem, topmost first.
    pub lower: Vec<PathBuf>,
    /// Networks to join at each start.
    pub networks: Vec<NetworkJoin>,
    /// True if `networks` is complete. Otherwise the network of `--network` is joined as well. Set after the first
    /// `network connect` or `disconnect`.
    #[serde(default)]
    pub explicit: bool,
    /// Address on the ingress network.
    #[serde(default)]
    pub ingress_address: Option<std::net::Ipv4Addr>,
    /// Ports published through the routing mesh.
    #[serde(default)]
    pub ingress_ports: Vec<(skep_types::spec::Protocol, u16)>,
    /// Secrets and configs of a task.
    #[serde(default)]
    pub files: Vec<FileMount>,
    /// Network namespace and endpoints while the container runs.
    #[serde(default)]
    pub sandbox: Option<Sandbox>,
    /// Addresses that a plain container holds on overlay networks while it runs or is about to start.
    #[serde(default)]
    pub places: Vec<OverlayAddress>,
    /// A user stopped the container, so its restart policy does not start it again.
    #[serde(default)]
    pub stopped_by_user: bool,
    /// See [`Phase::is_interrupted`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_interrupted: bool,
    /// The volumes in which another file system hid files from copies at its last start. It keeps that mount if the host removes it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub uncopyable: Vec<String>,
    /// Local volumes that are filled with the image's content if they are empty: (volume directory, path in the
    /// container).
    #[serde(default)]
    pub copy_up: Vec<(PathBuf, String)>,
    /// The same for volumes of plugins: paths in the container.
    #[serde(default)]
    pub driven_copies: Vec<String>,
    /// The operation that the container is undergoing. The next daemon completes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub intent: Option<Intent>,
    /// The engine has paused the container while it reads the files for `docker commit`. The next daemon resumes it.
    #[serde(default)]
    pub paused_to_read: bool,
}

/// Condition for [`Container::wait`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WaitFor {
    /// The container is not running, or has ended and waits for its next restart.
    NotRunning,
    /// The container has ended once more.
    NextExit,
    /// The container has been removed, or its removal has failed.
    Removed,
}

/// A container of this host.
#[derive(Debug)]
pub struct Container {
    /// Container ID, 64 hexadecimal digits.
    pub id: String,
    /// Directory in the data root: record, log, writable layer, exit status.
    pub dir: PathBuf,
    /// Directory in the exec root: socket and configuration of the shim.
    pub bundle: PathBuf,
    record: Mutex<ContainerRecord>,
    phase: watch::Sender<Phase>,
    /// Requests to the task that owns the container.
    calls: mpsc::Sender<DriverCall>,
    /// Lock for operations that change the container or need it to stay as it is.
    pub(crate) ops: Arc<tokio::sync::Mutex<()>>,
    /// Clients that attached before the start.
    pending: Mutex<Vec<attach::PendingClient>>,
    /// True for a container of the swarm socket that would have started with the daemon, until its next request.
    is_held_back: AtomicBool,
}

impl Container {
    /// Returns the directory with the generated `/etc` files. For containers of the first release, it is a subdirectory.
    pub(super) fn etc(&self) -> PathBuf {
        let stored = crate::lock(&self.record).info.etc_dir.clone();
        if stored.is_empty() || stored.ends_with("/etc") { self.dir.join("etc") } else { self.dir.clone() }
    }

    /// Returns the directory of the writable layer.
    pub fn upper(&self) -> PathBuf {
        self.dir.join("upper")
    }

    /// Creates the container's representation in memory. The receiver is for the [`ContainerDriver`] that will own the container.
    pub(crate) fn new(record: ContainerRecord, dir: PathBuf, bundle: PathBuf) -> (Self, mpsc::Receiver<DriverCall>) {
        let health = record.info.health.as_ref().map(|h| h.status);
        let is_busy = record.info.health.as_ref().is_some_and(|h| h.is_busy);
        let phase = Phase {
            state: record.info.state,
            exit_code: record.info.exit_code,
            health,
            is_busy,
            is_interrupted: record.is_interrupted,
            ..Phase::default()
        };
        let (calls, receiver) = driver::queue();
        let container = Self {
            id: record.info.id.clone(),
            dir,
            bundle,
            record: Mutex::new(record),
            phase: watch::channel(phase).0,
            calls,
            ops: Arc::default(),
            pending: Mutex::default(),
            is_held_back: AtomicBool::default(),
        };
        (container, receiver)
    }

    /// Returns a copy of the record.
    pub fn record(&self) -> ContainerRecord {
        crate::lock(&self.record).clone()
    }

    /// Returns the values that `inspect` shows.
    pub fn info(&self) -> ContainerInfo {
        crate::lock(&self.record).info.clone()
    }

    /// Reads values without a copy of the record, which may be large.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&ContainerInfo) -> T) -> T {
        read(&crate::lock(&self.record).info)
    }

    /// Returns the time at which the container was created.
    pub(crate) fn created(&self) -> skep_types::Time {
        crate::lock(&self.record).info.created
    }

    /// Returns an event of the container. Its attributes include the container's name, image and labels.
    pub(crate) fn event(&self, action: &str, more: impl IntoIterator<Item = (String, String)>) -> Event {
        let info = self.info();
        let mut attributes = info.config.labels;
        attributes.extend([("name".to_owned(), info.name), ("image".to_owned(), info.config.image)]);
        attributes.extend(more);
        let (kind, action, id) = ("container".to_owned(), action.to_owned(), info.id);
        Event { kind, action, id, attributes, time: crate::now(), swarm: false }
    }

    /// True if the container has a label with this value.
    pub(crate) fn has_label(&self, key: &str, value: &str) -> bool {
        crate::lock(&self.record).info.config.labels.get(key).is_some_and(|v| v == value)
    }

    /// True if the container mounts one of these volumes.
    pub fn uses_any(&self, volumes: &[String]) -> bool {
        crate::lock(&self.record).info.mounts.iter().any(|mount| mount.kind == "volume" && volumes.contains(&mount.name))
    }

    /// True if the container mounts a volume.
    pub(crate) fn has_volumes(&self) -> bool {
        crate::lock(&self.record).info.mounts.iter().any(|mount| mount.kind == "volume")
    }

    /// True if the record says that the container runs. Clients learn that a moment later.
    pub(crate) fn has_started(&self) -> bool {
        crate::lock(&self.record).info.state == ContainerState::Running
    }

    /// True if a user or a backup has paused the container.
    pub fn is_paused(&self) -> bool {
        crate::lock(&self.record).info.paused
    }

    /// True if the shim has recorded the end of the last run.
    pub(crate) fn has_exit_file(&self) -> bool {
        self.dir.join(skep_host_api::shim::EXIT_FILE).exists()
    }

    /// True if requests to the swarm's published ports may reach the container.
    pub(crate) fn has_ingress_address(&self) -> bool {
        crate::lock(&self.record).ingress_address.is_some()
    }

    /// True if the container's process is running.
    pub fn is_running(&self) -> bool {
        self.phase.borrow().state == ContainerState::Running
    }

    /// Subscribes to changes of the state.
    pub fn watch(&self) -> watch::Receiver<Phase> {
        self.phase.subscribe()
    }

    /// Changes the record in memory and on disk, and notifies waiting callers.
    ///
    /// # Errors
    /// When the disk reports an error. The change is kept in memory, because it describes the actual state.
    pub(crate) fn update(&self, durable: bool, change: impl FnOnce(&mut ContainerRecord)) -> Result<()> {
        let record = self.note(change);
        self.write(&record, durable)
    }

    /// Writes a change of the record to disk before it takes effect. The caller applies it with [`Container::note`] afterwards.
    ///
    /// # Errors
    /// When the disk reports an error.
    fn write_ahead(&self, change: impl FnOnce(&mut ContainerRecord)) -> Result<()> {
        let mut record = self.record();
        change(&mut record);
        self.write(&record, false)
    }

    fn write(&self, record: &ContainerRecord, durable: bool) -> Result<()> {
        write_with_copy(&self.dir.join(RECORD_FILE), record, durable)
            .map_err(|e| internal(&format!("write the record of container {}", self.id), e))
    }

    /// Changes the record in memory only and notifies waiting callers. Use this for values that may be lost when the
    /// daemon ends. Returns the new record.
    pub(crate) fn note(&self, change: impl FnOnce(&mut ContainerRecord)) -> ContainerRecord {
        let record = {
            let mut record = crate::lock(&self.record);
            change(&mut record);
            record.clone()
        };
        let info = &record.info;
        self.phase.send_if_modified(|phase| {
            let before = phase.clone();
            phase.state = info.state;
            phase.exit_code = info.exit_code;
            phase.error.clone_from(&info.error);
            phase.oom = info.oom_killed;
            phase.is_interrupted = record.is_interrupted;
            phase.health = info.health.as_ref().map(|h| h.status);
            phase.is_busy = info.health.as_ref().is_some_and(|h| h.is_busy);
            *phase != before
        });
        record
    }

    fn count_exit(&self) {
        self.phase.send_modify(|phase| phase.exits += 1);
    }

    fn mark_removed(&self) {
        self.phase.send_modify(|phase| phase.removed = true);
    }

    /// Returns a future that completes when the condition is met. Changes count from the time of this call, not from
    /// the first poll.
    pub fn wait(&self, condition: WaitFor) -> impl Future<Output = Phase> + Send + use<> {
        let mut watch = self.phase.subscribe();
        let (exits, was_dead) = {
            let phase = watch.borrow_and_update();
            (phase.exits, phase.state == ContainerState::Dead)
        };
        async move {
            let met = |p: &Phase| {
                p.removed
                    || match condition {
                        WaitFor::NotRunning => {
                            p.exits > exits || !matches!(p.state, ContainerState::Running | ContainerState::Restarting)
                        }
                        WaitFor::NextExit => p.exits > exits,
                        WaitFor::Removed => !was_dead && p.state == ContainerState::Dead,
                    }
            };
            // The channel closes only when the container itself is dropped.
            match watch.wait_for(met).await {
                Ok(phase) => phase.clone(),
                Err(_) => Phase { removed: true, ..Phase::default() },
            }
        }
    }
}

//! Implements the agent's [`Executor`] with containers.

mod description;
mod swarm_host;

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use async_trait::async_trait;
use skep_agent::{
    Attachments, ContainerEvent, EntryConfig, ExecError, Executor, MovingVolumes, ObservedState, ObservedTask, SharedImages,
    Started, TaskExit,
};
use skep_engine_api::{Phase, TaskEngine, TaskImages, decode_auth};
use skep_types::container::{ContainerInfo, ContainerState, CreateContainer, PortMap};
use skep_types::control::{Assignment, Code, ControlError};
use skep_types::dataplane::DataPlane;
use skep_types::entry::LocalBackends;
use skep_types::file::StoredFile;
use skep_types::health::HealthStatus;
use skep_types::host::{LogOptions, LogRecord, RegistryAuth};
use skep_types::image::ImagePin;
use skep_types::load::TaskLoad;
use skep_types::object::TaskState;
use skep_types::object::{ContainerStatus, NodeDescription};
use skep_types::program::is_program;
use skep_types::spec::{ContainerSpec, Mount, MountKind, PortConfig, PublishMode};
use skep_types::stamp::{ClaimedFiles, VolumeClaim};
use skep_types::swarm_host::is_swarm_container;
use skep_types::sync::lock;
use skep_types::{NetworkId, ServiceId, TaskId};
use tokio::io::DuplexStream;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};

pub use self::description::{DiskState, NodeSettings};
use crate::container::{TASK_LABEL, request};
use crate::copies::FileCopies;
use crate::creations::Creations;
use crate::entry::{self, HostEntry};
use crate::starts::Starts;
use crate::{attached, expand, hooks, lenders, logs, probe, unhealthy};

/// Timeout for a task's networks to appear in the data plane.
const NETWORK_WAIT: Duration = Duration::from_secs(30);
/// Max time to wait for the end of the proxy for host names when the host leaves the swarm.
const ENTRY_STOP: Duration = Duration::from_secs(5);

/// Serves the Engine API to other nodes, for `docker exec` and similar commands on tasks.
#[async_trait]
pub trait TunnelApi: Send + Sync + 'static {
    /// Serves the calls on a container on a connection until it closes.
    async fn container(&self, id: String, io: DuplexStream);
    /// Serves the state of this host's network on a connection until it closes.
    async fn network(&self, io: DuplexStream);
    /// Serves the calls of a swarm socket on a connection until it closes.
    async fn containers(&self, io: DuplexStream);
}

/// Runs tasks as containers of the engine.
pub struct TaskRunner {
    engine: Arc<dyn TaskEngine>,
    images: Arc<dyn TaskImages>,
    attachments: Arc<Attachments>,
    /// Runtime for the session with a manager.
    session: Handle,
    /// Returns at most this number of IPv6 addresses of the host.
    addresses6: fn(usize) -> Vec<Ipv6Addr>,
    settings: RwLock<NodeSettings>,
    /// The overlay networks in the current data plane.
    networks: watch::Sender<BTreeSet<NetworkId>>,
    copies: FileCopies,
    creations: Creations,
    orders: swarm_host::Orders,
    starts: Starts,
    /// Set after the runner has been created, because the API needs the agent.
    tunnels: OnceLock<Arc<dyn TunnelApi>>,
    disk: Mutex<DiskState>,
    /// The images of this host, for other nodes.
    shared_images: OnceLock<Arc<dyn SharedImages>>,
    /// The proxy for the host names of services.
    entry: OnceLock<Arc<dyn HostEntry>>,
    local_backends: Mutex<LocalBackends>,
    /// The volumes of this host, which can move to other nodes.
    volumes: OnceLock<Arc<dyn MovingVolumes>>,
}

impl std::fmt::Debug for TaskRunner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TaskRunner").field("settings", &self.settings).finish_non_exhaustive()
    }
}

fn failed(error: ControlError) -> ExecError {
    // Only a temporary error is retried. Other errors require a change by the user.
    let temporary = matches!(error.code, Code::Unavailable);
    ExecError { temporary, message: error.message }
}

/// Returns an error after which the agent tries again.
fn retried(error: ControlError) -> ExecError {
    ExecError { temporary: true, message: error.message }
}

/// Returns an error that ends the task.
fn permanent(message: String) -> ExecError {
    ExecError { temporary: false, message }
}

/// Returns the registry credentials of a task.
fn credentials(assignment: &Assignment) -> RegistryAuth {
    assignment.spec.registry_auth.as_deref().map(decode_auth).unwrap_or_default()
}

fn is_missing(error: &ControlError) -> bool {
    error.code == Code::NotFound
}

impl TaskRunner {
    /// Creates the runner. `session` is the runtime for the session with a manager. `addresses6` returns at most the given number of
    /// IPv6 addresses of this host. `copies` is the directory for copies of other nodes' files.
    pub fn new(
        engine: Arc<dyn TaskEngine>,
        images: Arc<dyn TaskImages>,
        attachments: Arc<Attachments>,
        session: Handle,
        addresses6: fn(usize) -> Vec<Ipv6Addr>,
        copies: PathBuf,
    ) -> Self {
        Self {
            engine,
            images,
            attachments,
            session,
            addresses6,
            settings: RwLock::default(),
            networks: watch::Sender::default(),
            copies: FileCopies(copies),
            creations: Creations::default(),
            orders: swarm_host::Orders::default(),
            starts: Starts::default(),
            tunnels: OnceLock::new(),
            disk: Mutex::default(),
            shared_images: OnceLock::new(),
            entry: OnceLock::new(),
            local_backends: Mutex::default(),
            volumes: OnceLock::new(),
        }
    }

    /// Changes the configured properties of this node. The next description of the node contains them.
    pub fn configure(&self, settings: NodeSettings) {
        // The value is replaced as a whole, so it is consistent even after a panic.
        *self.settings.write().unwrap_or_else(PoisonError::into_inner) = settings;
    }

    /// Offers the images of this host to other nodes. Must be called before the agent starts.
    pub fn share_images(&self, images: Arc<dyn SharedImages>) {
        // Cannot fail: it is set only once.
        let _ = self.shared_images.set(images);
    }

    /// Sets the proxy for the host names of services. Must be called before the agent starts.
    pub fn use_entry(&self, entry: Arc<dyn HostEntry>) {
        // Cannot fail: it is set only once.
        let _ = self.entry.set(entry);
    }

    /// Lets volumes of this host move to other nodes, and those of others to this one. Must be called before the agent starts.
    pub fn move_volumes(&self, volumes: Arc<dyn MovingVolumes>) {
        // Cannot fail: it is set only once.
        let _ = self.volumes.set(volumes);
    }

    /// Sets the API for connections from other nodes.
    pub fn serve_tunnels(&self, api: Arc<dyn TunnelApi>) {
        // Cannot fail: it is set only once.
        let _ = self.tunnels.set(api);
    }

    /// Changes the state of the disk. The next description of the node contains it.
    pub fn set_disk(&self, state: DiskState) {
        *lock(&self.disk) = state;
    }

    /// Creates the container of a task. This completes even if the caller is cancelled.
    async fn create(&self, assignment: &Assignment, request: CreateContainer) -> Result<String, ControlError> {
        let turn = self.starts.turn().await;
        let (engine, creation) = (Arc::clone(&self.engine), self.creations.begin(assignment.task.id));
        let each_host = assignment.each_host.clone();
        let create = async move {
            let _creation = creation;
            engine.create(request, &each_host).await
        };
        let created = tokio::spawn(turn.run(create));
        let failed = |panic| ControlError::new(Code::Internal, format!("create the container of a task: {panic}"));
        created.await.unwrap_or_else(|panic| Err(failed(panic)))
    }

    /// Finds the container of a task that is no longer needed. Waits for its creation if that has begun.
    async fn find_created(&self, task: TaskId) -> Option<ContainerInfo> {
        self.creations.wait_for_end(task).await;
        self.find(task)
    }

    fn find(&self, task: TaskId) -> Option<ContainerInfo> {
        self.engine.labelled(TASK_LABEL, &task.to_string())
    }

    /// Pulls the image, unless it is present and specified by digest. If the registry is not reachable, an image that
    /// is already present is used.
    async fn fetch(&self, assignment: &Assignment) -> Result<(), ExecError> {
        let container = &assignment.spec.container;
        let is_pulled = |mount: &&Mount| mount.kind == MountKind::Image && ImagePin::of_mount(mount).is_none();
        let mounted = container.mounts.iter().filter(is_pulled).map(|mount| &mount.source);
        let own = assignment.spec.image_pin.is_none().then_some(&container.image);
        for (pin, name) in assignment.spec.pins() {
            self.images.obtain(&pin, name, credentials(assignment)).await.map_err(failed)?;
        }
        for image in own.into_iter().chain(mounted) {
            self.fetch_image(image, assignment).await?;
        }
        Ok(())
    }

    async fn fetch_image(&self, image: &str, assignment: &Assignment) -> Result<(), ExecError> {
        // The pull of a program requests only what is missing, and delays the removal of an unused archive.
        let here = !is_program(image) && self.images.has(image);
        if here && (image.contains('@') || std::env::var_os("DOCKER_SERVICE_PREFER_OFFLINE_IMAGE").is_some_and(|v| v == "1")) {
            return Ok(());
        }
        match self.images.pull(image, credentials(assignment)).await {
            Ok(()) => Ok(()),
            Err(_) if here => Ok(()),
            // The tokens of CI jobs expire within minutes.
            Err(_) if assignment.has_run && TaskImages::borrow(&*self.images, image).await == Ok(true) => Ok(()),
            Err(e) => Err(permanent(e.message)),
        }
    }

    /// Waits until the data plane contains the task's networks. It arrives separately from the assignment.
    async fn await_networks(&self, assignment: &Assignment) -> Result<(), ExecError> {
        let mut known = self.networks.subscribe();
        let all = |known: &BTreeSet<NetworkId>| assignment.networks.iter().all(|n| n.ingress || known.contains(&n.id));
        // The sender lives as long as `self`.
        let arrived = tokio::time::timeout(NETWORK_WAIT, known.wait_for(all)).await.is_ok();
        let message = "the managers did not send the task's networks within 30 s";
        if arrived { Ok(()) } else { Err(ExecError { temporary: true, message: message.to_owned() }) }
    }

    /// Stops a task that must get no requests, and returns its error. The task must not end while its container runs.
    async fn reject(&self, assignment: &Assignment, cause: String) -> ExecError {
        let stopped = self.shutdown(assignment.task.id).await;
        stopped.map_or_else(|error| ExecError { temporary: true, ..error }, |()| permanent(cause))
    }

    /// Waits until a task's container exits or `met` is true.
    async fn turn(&self, task: TaskId, met: impl Fn(&Phase) -> bool + Send) -> Result<ContainerEvent, ExecError> {
        let info = self.find(task).ok_or_else(|| gone(task))?;
        let mut watch = self.engine.watch(&info.id).map_err(failed)?;
        if is_swarm_container(&info.id, &info.config.labels) {
            return Ok(swarm_host::removal(watch).await);
        }
        let ended = |p: &Phase| p.removed || !matches!(p.state, ContainerState::Running | ContainerState::Restarting);
        // The sender lives as long as the container.
        let phase = watch.wait_for(|p| ended(p) || met(p)).await.map(|p| p.clone()).map_err(|_| gone(task))?;
        Ok(match phase.health {
            _ if ended(&phase) && phase.is_interrupted => ContainerEvent::Interrupted { code: phase.exit_code },
            _ if ended(&phase) => {
                // Tasks with an image keep Docker's text.
                let is_oom = phase.oom && phase.exit_code != 0 && is_program(&info.config.image);
                let error =
                    self.find(task).and_then(|info| unhealthy::cause(&info)).or_else(|| is_oom.then(|| "oom".to_owned()));
                ContainerEvent::Ended(TaskExit { code: phase.exit_code, error, oom: phase.oom })
            }
            Some(HealthStatus::Unhealthy) => ContainerEvent::Unhealthy,
            _ => ContainerEvent::Healthy,
        })
    }
}

fn status(info: &ContainerInfo) -> ContainerStatus {
    ContainerStatus { id: info.id.clone(), pid: info.pid, exit_code: info.exit_code }
}

fn started(info: &ContainerInfo) -> Started {
    // Each port published on IPv4 is also published on IPv6, so the IPv6 entry is redundant.
    let port = |p: &PortMap| {
        if matches!(p.host_ip, Some(IpAddr::V6(_))) {
            return None;
        }
        let (protocol, target, published, host_ip) = (p.protocol, p.container_port, p.host_port, p.host_ip);
        Some(PortConfig { name: String::new(), protocol, target, published, mode: PublishMode::Host, host_ip })
    };
    Started { container: status(info), ports: info.ports.iter().filter_map(port).collect() }
}

fn not_up() -> ExecError {
    ExecError { temporary: true, message: "the daemon is not up yet".to_owned() }
}

fn gone(task: TaskId) -> ExecError {
    permanent(format!("No such container for task {task}"))
}

#[async_trait]
impl Executor for TaskRunner {
    fn session_runtime(&self) -> Option<Handle> {
        Some(self.session.clone())
    }

    async fn describe(&self) -> NodeDescription {
        self.description().await
    }

    async fn set_dataplane(&self, plane: DataPlane) -> Result<(), ExecError> {
        if plane == DataPlane::default() {
            // The host has left the swarm.
            self.networks.send_replace(BTreeSet::new());
            self.copies.retain(&[]);
            if let Some(volumes) = self.volumes.get() {
                volumes.leave().await;
            }
            // It also ends if it needs more time.
            let _ = tokio::time::timeout(ENTRY_STOP, self.set_entry(None)).await;
            return self.engine.leave_networks().await.map_err(retried);
        }
        let (Some(node), Some(addr)) = (plane.node, plane.addr) else {
            return Err(ExecError { temporary: true, message: "the managers do not know this host's address yet".to_owned() });
        };
        let known = plane.networks.iter().map(|n| n.id).collect();
        let applied = self.engine.set_dataplane(node, addr, plane).await;
        self.starts.plane_applied();
        self.networks.send_replace(known);
        applied.map_err(retried)
    }

    async fn set_entry(&self, config: Option<EntryConfig>) {
        let Some(entry) = self.entry.get() else { return };
        let input = match config {
            Some(config) => Some(entry::input(config, &self.engine.task_addresses().await, &mut lock(&self.local_backends))),
            None => None,
        };
        entry.apply(input).await;
    }

    fn write_copy(&self, file: &StoredFile) {
        if let Some((_, content)) = file.as_copy()
            && let Err(error) = self.copies.write(&file.spec.name, &content)
        {
            tracing::warn!(copy = file.spec.name, %error, "files: the copy of another node's file was not written");
        }
    }

    fn retain_copies(&self, files: &[Arc<StoredFile>]) {
        self.copies.retain(files);
    }

    async fn wait_for_dataplane(&self) {
        self.starts.wait_for_plane().await;
    }

    async fn dataplane(&self) -> Option<DataPlane> {
        self.engine.dataplane().await
    }

    async fn prepare(&self, assignment: &Assignment) -> Result<ContainerStatus, ExecError> {
        if let Some(info) = self.find(assignment.task.id) {
            return Ok(status(&info));
        }
        if assignment.spec.is_container {
            return self.prepare_ordered(assignment).await;
        }
        self.fetch(assignment).await?;
        self.await_networks(assignment).await?;
        lenders::wait(&*self.engine, assignment).await;
        // Creating the container would create missing volumes. Only the files of a move arrive after that, while the task is held.
        let arrives = |claim: &&VolumeClaim| {
            assignment.task.desired == TaskState::Ready && matches!(claim.files, ClaimedFiles::Installed { .. })
        };
        for claim in assignment.task.claims().iter().filter(|claim| !arrives(claim)) {
            self.engine.admit_volume(claim).map_err(failed)?;
        }
        let mut container = expand::container(assignment, &self.engine.node()).map_err(permanent)?;
        self.copies.mount(&mut container, assignment.task.node).map_err(|file| ExecError {
            temporary: true,
            message: format!("waiting for a copy of {} from node {}", file.path, file.node),
        })?;
        let id = match self.create(assignment, attached::adapt(request(assignment, &container))).await {
            Ok(id) => id,
            // An earlier call is still in progress.
            Err(e) if e.code == Code::Conflict => match self.find(assignment.task.id) {
                Some(info) => info.id,
                None => return Err(failed(e)),
            },
            Err(e) => return Err(failed(e)),
        };
        Ok(ContainerStatus { id, pid: 0, exit_code: 0 })
    }

    async fn start(&self, assignment: &Assignment, files: &[Arc<StoredFile>]) -> Result<Started, ExecError> {
        let task = assignment.task.id;
        let info = self.find(task).ok_or_else(|| gone(task))?;
        match info.state {
            ContainerState::Created if info.error.is_empty() && !assignment.spec.is_container => {}
            // The container has already run, and `wait` returns its exit code. Or a client of the swarm socket starts it.
            _ => return Ok(started(&info)),
        }
        // This comes first: once the task has failed, the managers expect the layer in its container.
        if let Some(predecessor) = assignment.task.inherits.and_then(|task| self.find(task)) {
            self.engine.inherit_layer(&info.id, &predecessor.id).await.map_err(retried)?;
        }
        attached::wait(&*self.engine, &info).await.map_err(permanent)?;
        for claim in assignment.task.claims() {
            self.engine.claim_volume(claim).map_err(failed)?;
        }
        let contents = expand::contents(assignment, &info.config.env, files, &self.engine.node()).map_err(permanent)?;
        match self.starts.turn().await.run(self.engine.start(&info.id, &contents)).await {
            Ok(()) => {}
            Err(e) if e.code == Code::NotModified => {}
            Err(e) => return Err(permanent(e.message)),
        }
        hooks::post_start(&*self.engine, assignment, &info.id).await.map_err(permanent)?;
        Ok(started(&self.find(task).ok_or_else(|| gone(task))?))
    }

    async fn logs(&self, task: TaskId, options: LogOptions) -> Result<mpsc::Receiver<LogRecord>, ExecError> {
        Ok(logs::stream(Arc::clone(&self.engine), task, options))
    }

    async fn requests(&self, host: &str, options: LogOptions) -> mpsc::Receiver<LogRecord> {
        match self.entry.get() {
            Some(entry) => entry.requests(host, options),
            None => mpsc::channel(1).1,
        }
    }

    async fn tunnel(&self, task: TaskId, io: DuplexStream) -> Result<(), ExecError> {
        let (found, api) = self.find(task).zip(self.tunnels.get()).ok_or_else(|| gone(task))?;
        api.container(found.id, io).await;
        Ok(())
    }

    async fn network(&self, io: DuplexStream) -> Result<(), ExecError> {
        self.tunnels.get().ok_or_else(not_up)?.network(io).await;
        Ok(())
    }

    async fn containers(&self, io: DuplexStream) -> Result<(), ExecError> {
        self.tunnels.get().ok_or_else(not_up)?.containers(io).await;
        Ok(())
    }

    async fn healthy(&self, assignment: &Assignment) -> Result<ContainerEvent, ExecError> {
        if assignment.spec.is_container {
            return Ok(ContainerEvent::Healthy);
        }
        let task = assignment.task.id;
        let container = self.find(task).ok_or_else(|| gone(task))?.id;
        let turn = tokio::select! {
            biased;
            turn = self.turn(task, |p| p.health != Some(HealthStatus::Starting)) => turn?,
            cause = probe::early_failure(&*self.engine, &container, assignment) => return Err(self.reject(assignment, cause).await),
        };
        let info = self.find(task).ok_or_else(|| gone(task))?;
        if turn != ContainerEvent::Healthy || info.health.is_some() && assignment.probe.is_none() {
            return Ok(turn);
        }
        let ready = tokio::select! {
            ready = probe::wait(&*self.engine, &info, assignment) => ready,
            ended = self.wait(task) => return ended,
        };
        let Err(cause) = ready else { return Ok(ContainerEvent::Healthy) };
        Err(self.reject(assignment, cause).await)
    }

    async fn wait(&self, task: TaskId) -> Result<ContainerEvent, ExecError> {
        self.turn(task, |p| p.health == Some(HealthStatus::Unhealthy)).await
    }

    async fn wait_until_busy_is(&self, task: TaskId, is_busy: bool) {
        if let Some(mut phase) = self.find(task).and_then(|info| self.engine.watch(&info.id).ok())
            && phase.wait_for(|phase| phase.is_busy == is_busy).await.is_ok()
        {
            return;
        }
        std::future::pending::<()>().await;
    }

    async fn wait_for_requests(&self, task: TaskId) {
        if let Some(info) = self.find(task).filter(|info| info.state == ContainerState::Running) {
            crate::arriving::wait(info.pid).await;
        }
    }

    async fn before_stop(&self, assignment: &Assignment, limit: Duration) {
        hooks::pre_stop(&*self.engine, assignment, limit).await;
    }

    async fn shutdown(&self, task: TaskId) -> Result<(), ExecError> {
        let Some(info) = self.find_created(task).await else { return Ok(()) };
        let seconds = info.config.stop_timeout.unwrap_or(ContainerSpec::GRACE.as_secs().cast_signed());
        match self.engine.stop(&info.id, seconds).await {
            Ok(()) => {}
            Err(e) if e.code == Code::NotModified || is_missing(&e) => {}
            Err(e) => return Err(retried(e)),
        }
        self.engine.tidy_networks().await;
        Ok(())
    }

    async fn remove(&self, task: TaskId) -> Result<(), ExecError> {
        let Some(info) = self.find_created(task).await else { return Ok(()) };
        match self.engine.remove(&info.id).await {
            Ok(()) => {}
            Err(e) if is_missing(&e) => {}
            Err(e) => return Err(retried(e)),
        }
        self.engine.tidy_networks().await;
        Ok(())
    }

    fn attachments(&self) -> Option<Arc<Attachments>> {
        Some(Arc::clone(&self.attachments))
    }

    fn images(&self) -> Option<Arc<dyn SharedImages>> {
        self.shared_images.get().cloned()
    }

    fn volumes(&self) -> Option<Arc<dyn MovingVolumes>> {
        self.volumes.get().cloned()
    }

    async fn loads(&self) -> Vec<(TaskId, TaskLoad)> {
        self.engine.loads().await.unwrap_or_else(|error| {
            tracing::warn!(error = &error as &dyn std::error::Error, "the managers do not get the load of this host's tasks");
            Vec::new()
        })
    }

    async fn connected_ports(&self) -> Vec<u16> {
        self.engine.connected_ports().await
    }

    async fn requested_services(&self) -> Vec<ServiceId> {
        match self.entry.get() {
            Some(entry) => entry.requested_services().await,
            None => std::future::pending().await,
        }
    }

    async fn observe(&self) -> Vec<ObservedTask> {
        let observed = |info: &ContainerInfo| {
            let task = info.config.labels.get(TASK_LABEL)?.parse().ok()?;
            let state = match info.state {
                ContainerState::Created if info.error.is_empty() => ObservedState::Created,
                ContainerState::Running | ContainerState::Restarting => match &info.health {
                    Some(h) if h.status == HealthStatus::Starting => ObservedState::Starting,
                    _ => ObservedState::Running,
                },
                _ => ObservedState::Exited { code: info.exit_code },
            };
            Some(ObservedTask { task, container: status(info), state })
        };
        // Containers may have exited and been removed while the daemon was not running.
        self.engine.tidy_networks().await;
        self.engine.containers().iter().filter_map(observed).collect()
    }
}

#[cfg(test)]
mod tests;

//! Creates a container: checks the request, lets the planner place its hidden job, and sends the settings to the chosen node.

use std::time::Duration;

use skep_engine_api::{NewVolume, Result};
use skep_options::VOLUME_WAIT;
use skep_state::Store;
use skep_types::container::{CreateContainer, HostConfig};
use skep_types::control::{Code, ControlError, ControlRequest};
use skep_types::image::ImagePin;
use skep_types::program::is_program;
use skep_types::reason::Wait;
use skep_types::sharing::other_container;
use skep_types::spec::{Mount, MountKind, Placement, Resources, ServiceSpec};
use skep_types::swarm_host::JobChange;
use skep_types::{NetworkId, NodeId, ServiceId};
use tokio::sync::oneshot;

use crate::jobs::Job;
use crate::links::is_ready;
use crate::mounts::{self, DOCKER_SOCKET};
use crate::protocol::Call;
use crate::{SwarmHost, guard, invalid, ports};

/// Time for which a container waits for room on a node, or for an image that cannot be fetched. Clients give up after about a minute.
const PATIENCE: Duration = Duration::from_secs(30);
/// Max nodes that may fail during one creation. Each costs the time until it is down.
const MAX_LOST_NODES: usize = 3;
/// The kernel's default for `--cpu-period`, in microseconds.
const CPU_PERIOD: u64 = 100_000;
/// Name of images without a tag on the nodes that fetch them.
const UNTAGGED: &str = "skep-untagged";
/// Labels with the ID and the name of a container's node.
pub(crate) const NODE_LABELS: [&str; 2] = ["com.docker.swarm.node.id", "com.docker.swarm.node.name"];

/// Closes when the client of a creation leaves.
type Client = oneshot::Sender<()>;

/// Everything that decides the node of a new container.
#[derive(Default)]
pub(crate) struct NewJob {
    pub(crate) spec: ServiceSpec,
    /// The only possible node, and the object that is there.
    pub(crate) node: Option<(NodeId, String)>,
    /// The definitions of its named volumes.
    pub(crate) volumes: Vec<NewVolume>,
}

impl NewJob {
    /// Requires the node of an object that cannot move.
    pub(crate) fn tie(&mut self, node: NodeId, object: String) -> Result<()> {
        match &self.node {
            Some((other, first)) if *other != node => Err(invalid(format!(
                "the container needs {first} and {object}, which are on different nodes: connect containers through a network, or give \
                 them a common volume"
            ))),
            Some(_) => Ok(()),
            None => {
                self.spec.task.placement.constraints.push(Placement::tie_to(node));
                self.node = Some((node, object));
                Ok(())
            }
        }
    }

    pub(crate) fn mount(&mut self, kind: MountKind, source: &str) {
        self.spec.task.container.mounts.push(Mount { kind, source: source.to_owned(), ..Mount::default() });
    }
}

/// Returns what a container reserves: its limits, or `--memory-reservation`.
pub(crate) fn reservations(host: &HostConfig) -> Resources {
    let limits = &host.limits;
    let period = if limits.cpu_period == 0 { CPU_PERIOD } else { limits.cpu_period };
    let of_quota = u64::try_from(limits.cpu_quota).unwrap_or(0).saturating_mul(1_000_000_000) / period;
    let reserve_memory = if limits.memory_reservation > 0 { limits.memory_reservation } else { host.memory };
    Resources { reserve_nano_cpus: host.nano_cpus.max(of_quota), reserve_memory, ..Resources::default() }
}

/// Returns the parts of the job that follow from the request alone.
fn describe(request: &CreateContainer) -> NewJob {
    let (host, mut job) = (&request.host, NewJob::default());
    request.name.strip_prefix('/').unwrap_or(&request.name).clone_into(&mut job.spec.name);
    // As on one host, a container never gets an empty volume instead of the one with its files, unless it has this label.
    let wait = request.config.labels.get(VOLUME_WAIT).map_or("forever", String::as_str);
    job.spec.labels.insert(VOLUME_WAIT.to_owned(), wait.to_owned());
    let task = &mut job.spec.task;
    task.resources = reservations(host);
    // The agent stops only containers that are given up.
    task.container.stop_grace = Some(Duration::ZERO);
    if !host.devices.is_empty() || !host.runtime.requests.is_empty() || host.runtime.other_name().is_some() {
        let needs = &mut task.container.settings.get_or_insert_default().host;
        needs.devices.clone_from(&host.devices);
        needs.runtime.clone_from(&host.runtime);
    }
    if mounts::host_paths(host).contains(&DOCKER_SOCKET) {
        job.mount(MountKind::Bind, DOCKER_SOCKET);
    }
    job
}

/// Completes the reason for which a task has waited.
fn with_next_step(reason: &str, wait: Option<Wait>) -> String {
    if wait.is_some_and(Wait::is_for_volumes) {
        format!(
            "gave up {reason}. Try again when that node can run the container, or start elsewhere with empty volumes: --label {VOLUME_WAIT}=0s"
        )
    } else if wait == Some(Wait::Resources) {
        format!(
            "{reason}. --cpus and --memory must fit on one node, where stopped containers also reserve theirs: request less, or remove containers"
        )
    } else {
        reason.to_owned()
    }
}

impl SwarmHost {
    pub(crate) async fn create_container(&self, mut request: CreateContainer) -> Result<String> {
        mounts::unify_sockets(&mut request.host, &self.sockets);
        guard::container(self.allowed, &request)?;
        let mut job = describe(&request);
        let exposed = self.choose_image(&request, &mut job).await?;
        // Clients take 404 for a missing image, and would pull it.
        let not_image = |error: ControlError| if error.code == Code::NotFound { invalid(error.message) } else { error };
        self.resolve(&mut request, &mut job).await.map_err(not_image)?;
        job.spec.endpoint.ports = ports::requested(&*self.store()?, &request, &exposed)?;
        self.await_name(&request.name).await?;
        // As on one host, a creation completes even if its client leaves. Only the wait for room ends then.
        let (host, (mut client, _present)) = (self.clone(), oneshot::channel());
        let created = tokio::spawn(async move { host.create_on_any_node(&request, &job, &mut client).await }).await;
        created.map_err(|panic| ControlError::new(Code::Internal, format!("create a container: {panic}")))?
    }

    /// Tries again if the chosen node goes down: it counts as ready for some seconds after its failure.
    async fn create_on_any_node(&self, request: &CreateContainer, job: &NewJob, client: &mut Client) -> Result<String> {
        for _ in 0..MAX_LOST_NODES {
            let mut random = [0; 16];
            getrandom::fill(&mut random)
                .map_err(|error| ControlError::new(Code::Internal, format!("choose an ID: {error}")))?;
            let id = ServiceId(u128::from_be_bytes(random));
            let created = self.place_and_create(id, request.clone(), job, client).await;
            if let Ok(Some(container)) = created {
                return Ok(container);
            }
            if let Err(error) = self.delete_job(id).await {
                tracing::debug!(job = %id, %error, "swarm socket: the job of a failed container remains until its task ends");
            }
            created?;
        }
        Err(ControlError::new(Code::Unavailable, "several nodes went down while they created the container: see skep node ls"))
    }

    /// Pins the image that this manager has, so that every node runs what the client has inspected. Returns its exposed ports.
    async fn choose_image(&self, request: &CreateContainer, job: &mut NewJob) -> Result<Vec<String>> {
        let (config, task) = (&request.config, &mut job.spec.task);
        if config.image.is_empty() {
            return Err(invalid("config cannot be empty in order to create a container"));
        }
        if is_program(&config.image) {
            // Each node permits its own users and programs.
            task.container.image.clone_from(&config.image);
            task.container.user.clone_from(&config.user);
            task.container.command = config.entrypoint.iter().flatten().chain(&config.cmd).take(1).cloned().collect();
            return Ok(Vec::new());
        }
        let image = self.images.get(request.image_id.as_ref().unwrap_or(&config.image)).await?;
        task.container.image = image.repo_tags.first().map_or(UNTAGGED, String::as_str).to_owned();
        task.placement.platforms = vec![(image.os, image.architecture)];
        task.image_pin = self.node.id().map(|node| ImagePin::new(image.id, node, image.tagged));
        Ok(image.exposed_ports)
    }

    /// Replaces the names of other objects by their IDs. On the node, a name could belong to an object that the client must not reach.
    async fn resolve(&self, request: &mut CreateContainer, job: &mut NewJob) -> Result<()> {
        self.resolve_networks(request).await?;
        let host = &mut request.host;
        for mode in [&mut host.network_mode, &mut host.ipc_mode, &mut host.sharing.pid] {
            if let Some(target) = other_container(mode) {
                *mode = format!("container:{}", self.beside(target, job).await?.container());
            }
        }
        if host.network_mode.parse::<NetworkId>().is_ok() {
            // Clients repeat these links in the settings of the network, where they are names in its DNS on every node.
            host.sharing.links.clear();
        }
        for link in &mut host.sharing.links {
            let failed = |error: ControlError| {
                ControlError::new(error.code, format!("could not get container for {}: {}", link.container, error.message))
            };
            link.container = self.beside(&link.container, job).await.map_err(failed)?.container();
        }
        for text in &mut host.sharing.volumes_from {
            let end = text.find(':').unwrap_or(text.len());
            let lender = self.beside(&text[..end], job).await?;
            text.replace_range(..end, &lender.container());
            job.spec.task.container.mounts.extend_from_slice(&lender.service.spec.task.container.mounts);
        }
        if let Some((mount, own)) = host.mounts.iter().find(|mount| mount.kind == MountKind::Image).zip(self.node.id()) {
            job.tie(own, format!("the mounted image {}", mount.source))?;
        }
        for mount in host.mounts.iter_mut().filter(|mount| mount.kind == MountKind::Image && !is_program(&mount.source)) {
            let image = self.images.get(&mount.source).await?;
            // The engine knows only the names of the administrator.
            if !self.own.local.images.get(&mount.source).await.is_ok_and(|known| known.id == image.id) {
                mount.source = image.id;
            }
        }
        self.resolve_volumes(host, job).await
    }

    /// Ties a new container to the node of another one.
    async fn beside(&self, target: &str, job: &mut NewJob) -> Result<Job> {
        let other = self.job(target).await?;
        job.tie(other.node, format!("container {}", other.name()))?;
        Ok(other)
    }

    /// Returns `None` if the chosen node has gone down.
    async fn place_and_create(
        &self,
        id: ServiceId,
        mut request: CreateContainer,
        new: &NewJob,
        client: &mut Client,
    ) -> Result<Option<String>> {
        self.node.call(ControlRequest::ChangeJob(id, JobChange::Create(Box::new(new.spec.clone())))).await?;
        self.gather_volumes(new).await?;
        let create = async {
            let placed = |store: &Store| Job::of(store, store.service(id)?).map(|job| (store.node_name(job.node), job));
            let (hostname, job) = self.until(placed).await?;
            job.name().clone_into(&mut request.name);
            request.config.labels.extend(NODE_LABELS.map(str::to_owned).into_iter().zip([job.node.to_string(), hostname]));
            let order = Call::Create { task: job.task.id, request: Box::new(request), volumes: new.volumes.clone() };
            let created = async { self.link(job.node).await?.call::<()>(order).await }.await;
            if created.is_err() && new.node.is_none() && !is_ready(&*self.store()?, job.node) {
                return Ok(None);
            }
            created.map(|()| Some(job.container()))
        };
        tokio::select! {
            biased;
            created = create => created,
            reason = self.stuck(id, client) => Err(ControlError::new(Code::Unavailable, reason?)),
        }
    }

    /// Returns the reason why a job makes no progress after [`PATIENCE`], or after its client has left.
    /// The transfer of an image may take longer.
    async fn stuck(&self, id: ServiceId, client: &mut Client) -> Result<String> {
        let _ = tokio::time::timeout(PATIENCE, client.closed()).await;
        self.until(|store| match (store.service(id), store.tasks_of_service(id).next()) {
            (None, _) => Some("the container was removed during its creation".to_owned()),
            (Some(_), None) => Some("the managers have not placed the container: see skep swarm status".to_owned()),
            (Some(_), Some(task)) => task.status.err.as_deref().map(|reason| with_next_step(reason, task.status.waits_for())),
        })
        .await
    }
}

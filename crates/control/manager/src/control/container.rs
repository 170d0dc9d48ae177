//! Creates and changes the hidden jobs of the swarm socket's containers. They are removed like services, or by the planner.

use std::net::Ipv4Addr;
use std::sync::Arc;

use skep_plan::allocate;
use skep_state::{ObjectKey, Op, Store, Transaction};
use skep_types::control::{Code, ControlError, ControlResponse};
use skep_types::object::{Node, Service};
use skep_types::spec::{EndpointMode, PortConfig, Resources, ServiceMode, ServiceSpec};
use skep_types::swarm_host::{JobChange, OWNER_LABEL, container_id, job_name};
use skep_types::volume::on_node;
use skep_types::volume_names::VolumeNames;
use skep_types::{ServiceId, Time, names};

use super::{DecisionError, lookup, validate};
use crate::shared::Shared;

pub(super) async fn change(shared: &Shared, id: ServiceId, change: &JobChange) -> Result<ControlResponse, ControlError> {
    let decide = |store: &Store| -> Result<_, DecisionError> {
        let now = shared.clock.now();
        let job = || lookup::service(store, &id.to_string()).map(Arc::unwrap_or_clone);
        let ops = match change {
            // The answer of the previous leader was lost.
            JobChange::Create(_) if store.service(id).is_some() => Vec::new(),
            JobChange::Create(spec) => create(store, Service::new(id, job_spec(store, spec, shared.clock.random())?, now))?,
            JobChange::Rename(name) => rename(store, job()?, name)?,
            JobChange::Publish { stopped, ports } => publish(store, job()?, stopped, ports, now)?,
            JobChange::Reserve(resources) => reserve(store, job()?, resources)?,
        };
        let written = ops.iter().filter_map(|op| match op {
            Op::PutService(service) => Some(ObjectKey::Service(service.id)),
            Op::PutTask(task) => Some(ObjectKey::Task(task.id)),
            _ => None,
        });
        let reads = written.map(|key| (key, store.version(key))).collect();
        Ok((Transaction::new(now, reads, ops), ()))
    };
    shared.decide(decide).await?;
    Ok(ControlResponse::Done)
}

/// Returns the name of the job for a container, unless a job other than `own` has it.
fn free_name(store: &Store, name: &str, own: Option<ServiceId>) -> Result<String, ControlError> {
    if !names::is_valid(name) {
        return Err(ControlError::new(Code::InvalidArgument, names::invalid_text(name)));
    }
    let job_name = job_name(name);
    let Some(holder) = store.service_by_name(&job_name).filter(|holder| Some(holder.id) != own) else { return Ok(job_name) };
    let id = store.tasks_of_service(holder.id).next().map(|task| container_id(task)).unwrap_or_default();
    Err(ControlError::new(Code::Conflict, names::conflict_text(name, &id)))
}

fn job_spec(store: &Store, requested: &ServiceSpec, dice: [u8; 4]) -> Result<ServiceSpec, ControlError> {
    let mut spec = requested.clone();
    spec.name = match requested.name.as_str() {
        // There are more possible names than services, so one is free.
        "" => (0..u32::MAX)
            .find_map(|attempt| free_name(store, &names::random_name(dice, attempt), None).ok())
            .unwrap_or_default(),
        name => free_name(store, name, None)?,
    };
    // Without completions, the planner never creates an ordinary task from the image.
    spec.mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 0 };
    // The job needs no virtual address.
    spec.endpoint.mode = EndpointMode::Dnsrr;
    spec.task.is_container = true;
    Ok(spec)
}

/// Ports without a number give the task its address on the ingress network, but no node listens on them.
fn unpublished(mut job: Service) -> Op {
    job.ports = job.spec.endpoint.ports.iter().map(|port| PortConfig { published: 0, ..port.clone() }).collect();
    Op::PutService(Box::new(job))
}

fn create(store: &Store, job: Service) -> Result<Vec<Op>, ControlError> {
    skep_options::check_service(&job.spec.labels).map_err(|why| ControlError::new(Code::InvalidArgument, why))?;
    if !job.spec.endpoint.ports.is_empty() && store.ingress().is_none() {
        let text = "published ports need an ingress network: create one with network create --ingress --driver overlay";
        return Err(ControlError::new(Code::FailedPrecondition, text));
    }
    Ok(vec![revision(&job), unpublished(job)])
}

fn revision(job: &Service) -> Op {
    Op::PutRevision { service: job.id, revision: job.revision, spec: Arc::new(job.spec.task.clone()) }
}

fn rename(store: &Store, mut job: Service, name: &str) -> Result<Vec<Op>, ControlError> {
    job.spec.name = free_name(store, name, Some(job.id))?;
    Ok(vec![Op::PutService(Box::new(job))])
}

fn publish(
    store: &Store,
    mut job: Service,
    stopped: &[ServiceId],
    ports: &[PortConfig],
    now: Time,
) -> Result<Vec<Op>, ControlError> {
    if !ports.is_empty() {
        job.spec.endpoint.ports = ports.to_vec();
    }
    let failed = |why: String| ControlError::new(Code::Internal, format!("failed to set up container networking: {why}"));
    let others = stopped.iter().filter_map(|id| store.service(*id)).filter(|other| other.is_hidden());
    let mut ops: Vec<Op> = others.map(|other| unpublished(Service::clone(other))).collect();
    let mut after = store.clone();
    for op in &ops {
        after.stage(op, now).map_err(|error| failed(error.to_string()))?;
    }
    for port in &job.spec.endpoint.ports {
        let mut alone = ServiceSpec::default();
        alone.endpoint.ports.push(port.clone());
        validate::ports_are_free(&after, &alone, Some(job.id)).map_err(|_| {
            // Clients match on Docker's text.
            failed(format!(
                "Bind for {}:{} failed: port is already allocated",
                port.host_ip.unwrap_or(Ipv4Addr::UNSPECIFIED.into()),
                port.published
            ))
        })?;
    }
    allocate::service(&after, &mut job).map_err(|error| failed(error.to_string()))?;
    ops.push(Op::PutService(Box::new(job)));
    Ok(ops)
}

/// The tables count reservations when a task is added or deleted, so the task is absent while its spec changes. Its node sees no change.
fn reserve(store: &Store, mut job: Service, resources: &Resources) -> Result<Vec<Op>, ControlError> {
    let before = std::mem::replace(&mut job.spec.task.resources, resources.clone());
    let Some(task) = store.tasks_of_service(job.id).next() else { return Ok(Vec::new()) };
    if let Some(node) = task.node.and_then(|id| store.node(id)) {
        let (all, load) = (&node.description, store.load(node.id));
        let cpus =
            ("CPUs", resources.reserve_nano_cpus, before.reserve_nano_cpus, all.nano_cpus.saturating_sub(load.nano_cpus));
        let memory = ("memory", resources.reserve_memory, before.reserve_memory, all.memory.saturating_sub(load.memory));
        for (what, new, old, free) in [cpus, memory] {
            if new.saturating_sub(old) > free {
                let text = format!(
                    "insufficient unreserved {what} on {}: request less, or remove other containers there",
                    all.hostname
                );
                return Err(ControlError::new(Code::Conflict, text));
            }
        }
    }
    Ok(vec![Op::DeleteTask(task.id), revision(&job), Op::PutService(Box::new(job)), Op::PutTask(Box::new((**task).clone()))])
}

/// Names the container of a hidden job in errors.
pub(super) fn describe(job: &Service) -> String {
    match job.spec.container_name() {
        None => format!("the service {}", job.spec.name),
        Some(name) => format!("the container {name} of the swarm socket"),
    }
}

/// Checks that a service uses no network or volume through which clients of the swarm socket would reach it. `id` is that of the
/// service in case of an update.
pub(super) fn check_apart(store: &Store, spec: &ServiceSpec, id: Option<ServiceId>) -> Result<(), ControlError> {
    let refuse = |text: String| Err(ControlError::new(Code::InvalidArgument, text));
    let mut networks = spec.task.networks.iter().filter_map(|joined| store.network(joined.target));
    if let Some(network) = networks.find(|network| network.spec.labels.contains_key(OWNER_LABEL)) {
        let next = "use another one. To share a network, create it here with --attachable, and set --swarm-host-allow networks";
        return refuse(format!("network {} belongs to the swarm socket: {next}", network.spec.name));
    }
    for name in on_node(&spec.task.container) {
        if let Some(job) = store.services_near_volume(name).find(|user| user.is_hidden()) {
            return refuse(format!("volume {name} is in use by {}: use another name, or remove the container", describe(job)));
        }
    }
    match newly_mounted(store, spec, id) {
        Some((node, name)) => refuse(format!(
            "volume {name} on {} belongs to the swarm socket: use another name, or remove the volume. For a service with its files, run \
             skep volume copy {name} NEW",
            node.name()
        )),
        None => Ok(()),
    }
}

/// Finds a volume of the swarm socket that a spec adds. Services of earlier releases keep those that they have.
fn newly_mounted<'a>(store: &'a Store, spec: &ServiceSpec, id: Option<ServiceId>) -> Option<(&'a Node, &'a String)> {
    if spec.task.container.mounts.is_empty() {
        return None;
    }
    let mut new = VolumeNames::default();
    new.add(spec, id.unwrap_or(ServiceId(0)));
    let mut old = VolumeNames::default();
    if let Some(service) = id.and_then(|id| store.service(id)) {
        old.add(&service.spec, service.id);
    }
    store.nodes().find_map(|node| {
        let names = &node.description.volumes.as_ref()?.of_socket;
        Some((&**node, names.iter().find(|name| new.contains(name) && !old.contains(name))?))
    })
}

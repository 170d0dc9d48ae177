//! Determines the assignments of a node from the tables. Includes all tasks whose containers may still exist.

use std::collections::{BTreeMap, BTreeSet};

use skep_options::hosts;
use skep_state::Store;
use skep_types::control::{AssignedNetwork, Assignment, NodeLocalNetwork};
use skep_types::file::{FileKind, SecretDriverRequest};
use skep_types::object::{Task, TaskState};
use skep_types::spec::{EndpointSpec, Labels, PortConfig, Protocol, PublishMode};
use skep_types::{FileId, NodeId, TaskId, Time, template};

/// Returns all assignments of a node, including ended tasks: their containers remain until the task object is deleted.
pub(crate) fn of_node(store: &Store, node: NodeId) -> Vec<Assignment> {
    store.tasks_of_node(node).filter(|t| is_assigned(t)).filter_map(|t| assignment(store, t)).collect()
}

/// Returns the assignment of a task, if the task belongs to the node.
pub(crate) fn of_task(store: &Store, node: NodeId, id: TaskId) -> Option<Assignment> {
    let t = store.task(id).filter(|t| t.node == Some(node) && is_assigned(t))?;
    assignment(store, t)
}

/// The secrets and configs that the tasks of a node need.
#[derive(Debug, Default)]
pub(crate) struct NeededFiles {
    /// Files with data in the tables.
    pub(crate) kept: BTreeSet<FileId>,
    /// Secrets that a driver provides for each task, with a flag: true if the container has not started yet.
    pub(crate) driven: BTreeMap<(TaskId, FileId), bool>,
}

/// Collects the secrets and configs of the unfinished tasks on a node.
pub(crate) fn files_of_node(store: &Store, node: NodeId) -> NeededFiles {
    let mut out = NeededFiles::default();
    let unfinished = store.tasks_of_node(node).filter(|t| is_assigned(t) && !t.status.state.is_terminal());
    for t in unfinished {
        let Some(spec) = store.revision(t.service, t.revision) else { continue };
        let copies = spec.container.copied_files();
        out.kept.extend(copies.filter_map(|file| Some(store.file_by_name(FileKind::Secret, &file.name())?.id)));
        for id in spec.container.files.iter().map(|f| f.id) {
            match store.file(id).map(|f| f.spec.driver.is_some()) {
                Some(false) => drop(out.kept.insert(id)),
                Some(true) => {
                    let starts = t.status.state < TaskState::Running && t.desired <= TaskState::Running;
                    out.driven.insert((t.id, id), starts);
                }
                None => {}
            }
        }
    }
    out
}

/// Creates the request to a secret's driver for a task. Returns `None` if one of them no longer exists.
pub(crate) fn ask(store: &Store, task: TaskId, file: FileId) -> Option<SecretDriverRequest> {
    let (t, f) = (store.task(task)?, store.file(file)?);
    let spec = store.revision(t.service, t.revision)?;
    let service = store.service(t.service)?;
    Some(SecretDriverRequest {
        driver: f.spec.driver.as_ref()?.name.clone(),
        name: f.spec.name.clone(),
        labels: f.spec.labels.clone(),
        service_id: t.service.to_string(),
        service: t.service_name.to_string(),
        service_labels: service.spec.labels.clone(),
        hostname: spec.container.hostname.clone(),
        endpoint: EndpointSpec { ports: service.ports.clone(), ..service.spec.endpoint.clone() },
        task_id: t.id.to_string(),
        task: t.container_name(),
        image: spec.container.image.clone(),
        node: t.node.map(|n| n.to_string()).unwrap_or_default(),
    })
}

pub(super) fn is_assigned(t: &Task) -> bool {
    t.status.state >= TaskState::Assigned && t.status.state != TaskState::Orphaned
}

fn assignment(store: &Store, t: &Task) -> Option<Assignment> {
    let spec = store.revision(t.service, t.revision)?;
    let aliases = |network| {
        let extra = spec.networks.iter().find(|x| x.target == network);
        [t.service_name.to_string()].into_iter().chain(extra.into_iter().flat_map(|x| x.aliases.iter().cloned())).collect()
    };
    let networks = t
        .networks
        .iter()
        .filter_map(|a| {
            let n = store.network(a.network)?;
            Some(AssignedNetwork {
                id: n.id,
                name: n.spec.name.clone(),
                addr: a.addr,
                ingress: n.spec.ingress,
                internal: n.spec.internal,
                aliases: aliases(n.id),
            })
        })
        .collect();
    let each_host = spec.networks.iter().filter_map(|a| {
        let n = store.network(a.target)?;
        let name = n.spec.name.clone();
        let how = n.spec.each_host.clone()?;
        let internal = n.spec.internal;
        Some(NodeLocalNetwork { id: n.id, name, how, internal, aliases: aliases(n.id) })
    });
    let service = store.service(t.service);
    // Only templates use the service's labels.
    let labels = match service {
        Some(service) if template::is_used(&spec.container) => service.spec.labels.clone(),
        _ => Labels::new(),
    };
    // A node must route requests to a container before any other node sends them there, and until none does any more.
    // Ingress updates reach all nodes at about the same time, so the ports are already part of the assignment.
    let mesh = service.into_iter().flat_map(|s| &s.ports).filter(|p| p.mode == PublishMode::Ingress);
    let mut ports: Vec<PortConfig> = t.host_ports.iter().chain(mesh).cloned().collect();
    // The entries of all nodes use the port of a host name, which is not published.
    for target in service
        .map(|s| hosts::routed_ports(store.options(s.id).hosts(), &s.spec))
        .unwrap_or_default()
        .into_iter()
        .chain(lent_ports(store, t))
    {
        let (protocol, mode) = (Protocol::Tcp, PublishMode::Ingress);
        if !ports.iter().any(|port| (port.protocol, port.mode, port.target) == (protocol, mode, target)) {
            ports.push(PortConfig { name: String::new(), protocol, target, published: 0, mode, host_ip: None });
        }
    }
    Some(Assignment {
        task: t.clone(),
        spec: skep_plan::recovery::confined(store, spec.for_node(t.node.and_then(|node| store.node(node)).map(|node| &**node))),
        ports,
        networks,
        each_host: each_host.collect(),
        service_labels: labels,
        trial: skep_plan::deploy::trial(store, t),
        probe: skep_plan::deploy::probe(store, t).cloned().map(Box::new),
        has_run: spec.image_pin.is_none() && spec.container.image.contains('@') && has_run(store, t),
        is_server: service.is_some_and(|s| hosts::has_host(&s.spec) || skep_options::scales_to_zero(&s.spec.labels)),
        has_journal: service.is_some_and(|s| skep_plan::standby::wants_journal(store, s)),
    })
}

/// True if another task of the same revision runs, or has run in the same slot, or in the swarm that this one brings back.
fn has_run(store: &Store, task: &Task) -> bool {
    let stack = store.service(task.service).and_then(|service| service.spec.labels.get(skep_types::history::STACK_LABEL));
    // A key must not get the private image of another stack by naming its digest, so ordinary deploys do not count.
    let returns =
        stack.and_then(|stack| store.deploy(stack)).is_some_and(|deploy| deploy.is_rollback && !deploy.record.state.is_final());
    if returns && skep_plan::recovery::is_recovering(store) {
        return true;
    }
    let running = store.desired_tasks(task.service, task.revision, Time(i64::MIN)..=Time(i64::MAX - 1));
    let mut all = running.chain(store.tasks_of_slot(task.service, task.slot_key()));
    all.any(|other| other.id != task.id && other.revision == task.revision && other.running_since.is_some())
}

/// Returns the TCP ports of the service whose network a task joins. The task may serve them, so an update must wait until they listen.
fn lent_ports(store: &Store, task: &Task) -> Vec<u16> {
    let settings = store.revision(task.service, task.revision).and_then(|spec| spec.container.settings.as_ref());
    let name = settings.and_then(|settings| skep_types::spec::HostSettings::lender(&settings.host.network_mode));
    match name.and_then(|name| store.service_by_name(name)) {
        Some(lender) if task.iteration.is_none() => {
            let published = lender.ports.iter().filter(|port| port.protocol == Protocol::Tcp).map(|port| port.target);
            published.chain(hosts::routed_ports(store.options(lender.id).hosts(), &lender.spec)).collect()
        }
        _ => Vec::new(),
    }
}

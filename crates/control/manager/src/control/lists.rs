//! Nodes and tasks as clients see them.

use std::collections::BTreeSet;
use std::sync::Arc;

use skep_raft::Member;
use skep_state::Store;
use skep_types::control::{
    ControlResponse, ManagerHealth, NodeTasks, NodeView, ServiceTaskCounts, TaskSelection, TaskSubset, TaskView,
};
use skep_types::disk::DiskHealth;
use skep_types::object::{Network, Node, NodeState, Service, Task, TaskState};
use skep_types::spec::Role;
use skep_types::{NodeId, ServiceId, TaskId, Time};
use skep_wire::NodeHealth;

use crate::ingress;
use crate::shared::Shared;

/// Time within which a promoted node usually joins the managers.
const JOINING: std::time::Duration = std::time::Duration::from_secs(10);

/// Returns the state of nodes that only the leader has.
pub(crate) fn health<'a>(shared: &Shared, store: &Store, nodes: impl Iterator<Item = &'a Arc<Node>>) -> NodeHealth {
    let manager = |m: &Member| Some((m.peer.node_id.parse().ok()?, ManagerHealth { leader: m.leader, reachable: m.reachable }));
    let unheard = nodes.filter(|node| node.state == NodeState::Ready && !shared.heard_in_this_term(node.id));
    NodeHealth {
        applied: store.applied(),
        managers: shared.raft.members().iter().filter_map(manager).collect(),
        unheard: unheard.map(|node| node.id).collect(),
    }
}

/// Returns a list of nodes.
pub(crate) fn nodes<'a>(
    shared: &Shared,
    store: &Store,
    nodes: impl Iterator<Item = &'a Arc<Node>>,
    health: &NodeHealth,
) -> ControlResponse {
    let full = ingress::full_network(store);
    let now = shared.clock.now();
    ControlResponse::Nodes(nodes.map(|node| node_view(store, node, health, full, now)).collect())
}

/// Returns a node for clients. `full` is the ingress network if it has no free address.
fn node_view(store: &Store, n: &Arc<Node>, health: &NodeHealth, full: Option<&Arc<Network>>, now: Time) -> NodeView {
    let mut node = n.clone();
    if node.state == NodeState::Ready && health.unheard.contains(&n.id) {
        // No manager has heard from the node since the election. It has a few more seconds before it
        // counts as down.
        Arc::make_mut(&mut node).state = NodeState::Unknown;
    }
    if node.state == NodeState::Ready
        && let Some(message) = full
            .and_then(|full| ingress::message(n, full))
            .or_else(|| own_problems(n))
            .or_else(|| skep_plan::underlay::problem(store, n))
            .or_else(|| unjoined(n, now))
    {
        Arc::make_mut(&mut node).message = message;
    }
    if let Some(at) = n.replace_at.filter(|at| *at > now) {
        let reason = crate::liveness::reason_of_delay(n);
        Arc::make_mut(&mut node).message =
            format!("{}; {reason}, so its tasks are replaced later, at {}", n.message, at.rfc3339());
    }
    if n.state == NodeState::Down && n.description.certificate.is_some_and(|(_, until)| until <= now) {
        let token = if n.manager.is_some() { "" } else { " --token TOKEN" };
        Arc::make_mut(&mut node).message = format!("its certificate has expired: run `skep swarm renew{token}` on it");
    }
    let tasks = node_tasks(store, n.id);
    NodeView { node, tasks, health: if n.manager.is_some() { health.managers.get(&n.id).copied() } else { None } }
}

/// Returns the problem of a node that was promoted in vain.
fn unjoined(n: &Node, now: Time) -> Option<String> {
    let advice = "allow TCP connections from the managers to its port 2377, or undo it with `skep node demote`";
    (n.spec.role == Role::Manager && n.manager.is_none() && now.since(n.meta.updated_at) > JOINING)
        .then(|| format!("it was promoted, but has not joined the managers: {advice}"))
}

fn node_tasks(store: &Store, node: NodeId) -> NodeTasks {
    let reserved = store.load(node);
    NodeTasks { running: store.running_on(node), nano_cpus: reserved.nano_cpus, memory: reserved.memory }
}

/// Returns the problems that a node reports itself.
fn own_problems(n: &Node) -> Option<String> {
    let advice = match n.description.disk() {
        DiskHealth::Failing => "drain the node, and repair or replace the disk",
        _ => {
            "`skep system df` on it shows what takes the space, and `skep system prune` removes unused data. `skep volume prune \
              --copies` removes old copies of volumes"
        }
    };
    let disk = n.description.disk_state().map(|state| format!("its disk is {state}: {advice}"));
    let all: Vec<&str> =
        disk.iter().chain([&n.description.warning]).map(String::as_str).filter(|text| !text.is_empty()).collect();
    (!all.is_empty()).then(|| all.join("; "))
}

pub(super) fn task_view(store: &Store, t: &Arc<Task>) -> TaskView {
    TaskView {
        task: t.clone(),
        spec: store.revision(t.service, t.revision).cloned(),
        left_alone: skep_plan::needs_no_update(store, t),
    }
}

/// Returns the numbers of tasks of each service.
pub(super) fn counts(store: &Store) -> ControlResponse {
    let of_service = |service: &Arc<Service>| {
        let mut counts = ServiceTaskCounts::default();
        for (class, count) in store.task_counts_of(service.id).filter(|(class, _)| class.iteration == service.iteration()) {
            if class.is_desired && !class.state.is_terminal() {
                counts.desired += count;
            }
            match class.state {
                TaskState::Running if class.is_desired => counts.running += count,
                TaskState::Complete if class.iteration.is_some() => counts.completed += count,
                _ => {}
            }
        }
        (service.id, counts)
    };
    ControlResponse::TaskCounts(store.services().map(of_service).collect())
}

fn is_troubled(state: TaskState) -> bool {
    state < TaskState::Running || matches!(state, TaskState::Failed | TaskState::Rejected)
}

fn is_in(store: &Store, subset: TaskSubset, task: &Task) -> bool {
    match subset {
        TaskSubset::Troubled => is_troubled(task.status.state),
        TaskSubset::Exclusive => {
            let holds = !(task.host_ports.is_empty() && task.status.ports.is_empty() && task.generic.is_empty());
            holds && (TaskState::Assigned..=TaskState::Running).contains(&task.status.state)
        }
        TaskSubset::Removed => store.service(task.service).is_none(),
    }
}

/// Returns the services that can have selected tasks. `None` if all can.
fn services_of(store: &Store, selection: &TaskSelection) -> Option<BTreeSet<ServiceId>> {
    if !selection.services.is_empty() {
        return Some(selection.services.clone());
    }
    match selection.only? {
        TaskSubset::Troubled => {
            Some(store.task_counts().filter(|(class, _)| is_troubled(class.state)).map(|(class, _)| class.service).collect())
        }
        TaskSubset::Exclusive => None,
        TaskSubset::Removed => Some(store.removed_services().collect()),
    }
}

/// Returns a page of tasks. The cost depends on the tasks of the selected nodes or services, or on the page size.
pub(super) fn tasks(store: &Store, selection: &TaskSelection) -> ControlResponse {
    let limit = selection.limit.unwrap_or(usize::MAX);
    let is_selected =
        |task: &&Arc<Task>| selection.contains(task) && selection.only.is_none_or(|subset| is_in(store, subset, task));
    let mut tasks: Vec<&Arc<Task>> = if !selection.nodes.is_empty() {
        selection.nodes.iter().flat_map(|id| store.tasks_of_node(*id)).filter(is_selected).collect()
    } else if let Some(services) = services_of(store, selection) {
        services.iter().flat_map(|id| store.tasks_of_service(*id)).filter(is_selected).collect()
    } else {
        store.tasks_from(selection.after.unwrap_or(TaskId(0))).filter(is_selected).take(limit).collect()
    };
    tasks.sort_unstable_by_key(|task| task.id);
    ControlResponse::Tasks(tasks.into_iter().take(limit).map(|task| task_view(store, task)).collect())
}

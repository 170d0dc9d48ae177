//! Objects for tests.

use std::sync::Arc;

use skep_plan::status::{DataStatus, ServiceStatus};
use skep_types::control::{ManagerHealth, NodeTasks, NodeView, TaskView};
use skep_types::object::{ManagerStatus, Node, NodeState, Service, Task, TaskState};
use skep_types::spec::{Availability, Labels, Mount, Role, ServiceMode, ServiceSpec};
use skep_types::{NodeId, ServiceId, TaskId, Time};

use crate::Swarm;

/// Returns a number that differs for each short name.
fn number(name: &str) -> u128 {
    name.bytes().fold(0, |number, byte| number << 8 | u128::from(byte))
}

pub(crate) fn node_id(name: &str) -> NodeId {
    NodeId(number(name))
}

pub(crate) fn service_id(name: &str) -> ServiceId {
    ServiceId(number(name))
}

pub(crate) fn at(time: &str) -> Time {
    Time(skep_units::date::parse(time).unwrap().try_into().unwrap())
}

pub(crate) fn labels(all: &[(&str, &str)]) -> Labels {
    all.iter().map(|(label, value)| ((*label).to_owned(), (*value).to_owned())).collect()
}

/// Returns a worker that is ready, after a change.
pub(crate) fn node_with(name: &str, change: impl FnOnce(&mut Node)) -> NodeView {
    let mut node = Node { state: NodeState::Ready, ..Node::new(node_id(name), Role::Worker, Availability::Active) };
    name.clone_into(&mut node.description.hostname);
    change(&mut node);
    NodeView { node: Arc::new(node), health: None, tasks: NodeTasks::default() }
}

pub(crate) fn node(name: &str) -> NodeView {
    node_with(name, |_| {})
}

pub(crate) fn down(name: &str) -> NodeView {
    node_with(name, |node| node.state = NodeState::Down)
}

pub(crate) fn manager(name: &str, reachable: bool) -> NodeView {
    let view = node_with(name, |node| {
        (node.role, node.spec.role) = (Role::Manager, Role::Manager);
        node.manager = Some(ManagerStatus { raft_id: 1, addr: "10.0.0.9:2377".to_owned() });
    });
    NodeView { health: Some(ManagerHealth { leader: false, reachable }), ..view }
}

pub(crate) fn service_in(name: &str, mode: ServiceMode) -> Service {
    Service::new(service_id(name), ServiceSpec { name: name.to_owned(), mode, ..ServiceSpec::default() }, Time(1))
}

pub(crate) fn service(name: &str, replicas: u64) -> Service {
    service_in(name, ServiceMode::Replicated { replicas })
}

pub(crate) fn job(name: &str) -> Service {
    service_in(name, ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 1 })
}

pub(crate) fn volume(name: &str) -> Mount {
    Mount { source: name.to_owned(), target: "/data".to_owned(), ..Mount::default() }
}

/// Returns a task that should run unless it has ended. An empty `node` means none.
pub(crate) fn task(service: &Service, slot: u64, node: &str, state: TaskState) -> Task {
    let mut task = Task { slot, ..Task::new(TaskId(service.id.0 << 16 | u128::from(slot)), service.id, &service.spec.name) };
    task.node = (!node.is_empty()).then(|| node_id(node));
    task.desired = if state.is_terminal() { TaskState::Shutdown } else { TaskState::Running };
    (task.status.state, task.status.timestamp) = (state, at("2020-01-01T00:00:00Z"));
    task
}

pub(crate) fn with_error(mut task: Task, error: &str) -> Task {
    task.status.err = Some(error.to_owned());
    task
}

pub(crate) fn views(service: &Service, tasks: &[Task]) -> Vec<TaskView> {
    let spec = Some(Arc::new(service.spec.task.clone()));
    tasks.iter().map(|task| TaskView { task: Arc::new(task.clone()), spec: spec.clone(), left_alone: false }).collect()
}

pub(crate) fn data(name: &str, status: ServiceStatus) -> DataStatus {
    DataStatus { volumes: Vec::new(), services: [(service_id(name), ServiceStatus { name: name.to_owned(), ..status })].into() }
}

/// Returns a swarm without data.
pub(crate) fn swarm(nodes: &[NodeView], now: Time) -> Swarm<'_> {
    static NONE: DataStatus = DataStatus { volumes: Vec::new(), services: std::collections::BTreeMap::new() };
    Swarm::new(nodes, &NONE, now)
}

/// Returns the text of a service's explanation.
pub(crate) fn explain(service: &Service, tasks: &[Task], swarm: &Swarm<'_>) -> String {
    crate::text(&crate::service(service, &views(service, tasks), swarm), swarm.now.0.into())
}

/// Returns the text about the problems of a swarm with one service.
pub(crate) fn problems_of(service: &Service, tasks: &[Task], swarm: &Swarm<'_>) -> String {
    let found = crate::problems(&[Arc::new(service.clone())], &views(service, tasks), swarm);
    found.iter().map(|part| crate::text(part, swarm.now.0.into())).collect()
}

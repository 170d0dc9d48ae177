//! Keeps two versions of a single worker from running together: a scheduler would do its work twice.
//!
//! A spec does not show whether other services connect to a task. So the managers look at its sockets before a deploy, an update or a
//! drain, and the new task starts first only if the old one listens. The latest deploy of the stack keeps the result.

use std::sync::Arc;

use skep_state::Store;
use skep_types::deploy::{Deploy, DeployStep, StepChange, StepState};
use skep_types::history::{COMPOSE_LABEL, STACK_LABEL};
use skep_types::object::{Service, Task};
use skep_types::spec::{ServiceMode, ServiceSpec, UpdateOrder};
use skep_types::stack::START_FIRST_LABEL;
use skep_types::{NodeId, TaskId};

use super::answers::{MAX_SURVEYED, running_task};
use crate::stack::is_server;

/// True for a single task without an address, which starts first only by default.
fn may_be_worker(spec: &ServiceSpec) -> bool {
    spec.mode == ServiceMode::Replicated { replicas: 1 }
        && spec.task.container.labels.contains_key(COMPOSE_LABEL)
        && spec.update.as_ref().is_some_and(|update| update.order == UpdateOrder::StartFirst)
        && !spec.labels.contains_key(START_FIRST_LABEL)
        && !is_server(spec)
}

/// Returns the old tasks that stop first unless they listen on a port, each with the name of its service.
#[must_use]
pub fn candidates(store: &Store, steps: &[DeployStep]) -> Vec<(String, TaskId)> {
    let updated = steps.iter().filter(|step| step.change == StepChange::Update).filter_map(|step| step.spec.as_deref());
    let task = |spec: &ServiceSpec| Some((spec.name.clone(), running_task(store, store.service_by_name(&spec.name)?)?));
    updated.filter(|spec| may_be_worker(spec)).filter_map(task).take(MAX_SURVEYED).collect()
}

/// Returns the task of a service if it stops first unless it listens on a port.
#[must_use]
pub fn candidate(store: &Store, service: &Service) -> Option<TaskId> {
    if may_be_worker(&service.spec) { running_task(store, service) } else { None }
}

/// Returns those on a node.
#[must_use]
pub fn candidates_on(store: &Store, node: NodeId) -> Vec<TaskId> {
    let is_candidate = |task: &&Arc<Task>| store.service(task.service).and_then(|one| candidate(store, one)) == Some(task.id);
    store.tasks_of_node(node).filter(is_candidate).map(|task| task.id).take(MAX_SURVEYED).collect()
}

/// Records whether a service is a single worker.
pub fn record(deploy: &mut Deploy, service: &str, is_worker: bool) {
    // An earlier step with this name removes a service with another mode.
    match deploy.steps.iter_mut().rfind(|step| step.service == service) {
        Some(step) => step.stops_first = is_worker,
        None if is_worker => deploy.steps.push(DeployStep {
            service: service.to_owned(),
            change: StepChange::Keep,
            state: StepState::Done,
            stops_first: true,
            ..DeployStep::default()
        }),
        None => {}
    }
}

/// True if the managers have found that a service is a single worker. This also applies to the rollback of its update.
#[must_use]
pub fn stops_first(store: &Store, service: &Service) -> bool {
    let deploy = service.spec.labels.get(STACK_LABEL).and_then(|stack| store.deploy(stack));
    let is_marked = |step: &DeployStep| step.stops_first && step.service == service.spec.name;
    may_be_worker(&service.spec) && deploy.is_some_and(|deploy| deploy.steps.iter().any(is_marked))
}

/// Returns the order in which the tasks of a service are replaced if its settings request this one.
pub(crate) fn order(store: &Store, service: &Service, requested: UpdateOrder) -> UpdateOrder {
    if stops_first(store, service) { UpdateOrder::StopFirst } else { requested }
}

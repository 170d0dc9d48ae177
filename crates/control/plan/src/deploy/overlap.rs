//! Keeps two versions of a single worker from running together: a scheduler would do its work twice.
//!
//! A spec does not show whether other services connect to a task. So the managers look at its sockets before a deploy, and the new task
//! starts first only if the old one listens.

use skep_state::Store;
use skep_types::TaskId;
use skep_types::deploy::{DeployStep, StepChange};
use skep_types::history::{COMPOSE_LABEL, STACK_LABEL};
use skep_types::object::Service;
use skep_types::spec::{ServiceMode, ServiceSpec, UpdateOrder};
use skep_types::stack::START_FIRST_LABEL;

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

/// True if the deploy in progress has found that a service is a single worker. This also applies to its rollback.
pub(crate) fn stops_first(store: &Store, service: &Service) -> bool {
    let deploy = service.spec.labels.get(STACK_LABEL).and_then(|stack| store.deploy(stack));
    deploy.is_some_and(|deploy| {
        !deploy.record.state.is_final() && deploy.steps.iter().any(|step| step.stops_first && step.service == service.spec.name)
    })
}

//! Looks at the sockets of single workers before a request other than a deploy replaces them. `skep_plan::deploy::overlap` has the rules.

use futures_util::future::join_all;
use skep_plan::deploy::overlap;
use skep_state::Store;
use skep_types::TaskId;
use skep_types::control::ControlRequest;
use skep_types::history::STACK_LABEL;
use skep_types::spec::Availability;

use super::answers::is_worker;
use super::{advance, latest};
use crate::client;
use crate::control::{find_node, find_service};
use crate::shared::Shared;

/// Records which of the tasks that a request replaces must stop first.
pub(crate) async fn survey(shared: &Shared, request: &ControlRequest) {
    let tasks = candidates(&shared.store(), request).unwrap_or_default();
    join_all(tasks.into_iter().map(|task| examine(shared, task))).await;
}

/// `None` if the request replaces no task, or is invalid.
fn candidates(store: &Store, request: &ControlRequest) -> Option<Vec<TaskId>> {
    match request {
        ControlRequest::UpdateService { target, spec, rollback, .. } => {
            let service = find_service(store, target).ok()?;
            let task = overlap::candidate(store, &service)?;
            (*rollback || spec.task != service.spec.task).then(|| vec![task])
        }
        // Other drains stop all tasks at once.
        ControlRequest::UpdateNode { target, spec, .. }
            if spec.availability == Availability::Drain && skep_options::drains_by_update(&spec.labels) =>
        {
            Some(overlap::candidates_on(store, find_node(store, target).ok()?.id))
        }
        _ => None,
    }
}

/// Without an answer of the node, the earlier result stays.
async fn examine(shared: &Shared, task: TaskId) {
    let Some(is_worker) = is_worker(shared, task).await else { return };
    let store = shared.store();
    let Some(service) = store.task(task).and_then(|task| store.service(task.service)) else { return };
    let Some(deploy) = service.spec.labels.get(STACK_LABEL).and_then(|stack| store.deploy(stack)) else { return };
    if overlap::stops_first(&store, service) == is_worker {
        return;
    }
    let record = |store: &Store, now| {
        let mut current = latest(store, &deploy.stack, now)?;
        overlap::record(&mut current, &service.spec.name, is_worker);
        Ok(current)
    };
    if let Err(error) = client::on_behalf(deploy.client.clone(), advance(shared, &deploy.stack, record)).await {
        let (service, error) = (&service.spec.name, error.message);
        tracing::warn!(service, error, "deploys: the sockets of a task were not recorded; its service keeps its update order");
    }
}

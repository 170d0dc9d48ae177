//! Keeps requests away from a new task that may still crash. Servers such as gunicorn listen first, and load their application afterwards.

use std::time::Duration;

use skep_state::Store;
use skep_types::answers::Probe;
use skep_types::deploy::DeployState;
use skep_types::history::STACK_LABEL;
use skep_types::object::{Service, Task, UpdateState};
use skep_types::spec::{FailureAction, UpdateOrder};

/// Max time if the old task has stopped, because requests wait in the entry meanwhile.
const MAX_HELD: Duration = Duration::from_secs(5);

/// Returns the time for which a task must listen before it counts as running. Only updates by a deploy have one.
#[must_use]
pub fn trial(store: &Store, task: &Task) -> Option<Duration> {
    let service = store.service(task.service)?;
    let status = service.update_status.as_ref()?;
    let config = service.spec.update.as_ref()?;
    let deploy = store.deploy(service.spec.labels.get(STACK_LABEL)?)?;
    let is_new = status.state == UpdateState::Updating && task.update == Some(status.started_at);
    if !is_new || deploy.record.state != DeployState::Running || config.failure_action != FailureAction::Rollback {
        return None;
    }
    let has_host = !store.options(service.id).hosts().is_empty();
    let has_ports = !service.ports.is_empty();
    match config.order {
        UpdateOrder::StartFirst => (has_host || has_ports || probe_of(store, service).is_some()).then_some(config.monitor),
        // A published port would refuse connections for longer.
        UpdateOrder::StopFirst => (has_host && !has_ports).then(|| config.monitor.min(MAX_HELD)),
    }
}

/// Returns the earlier behaviour of a server that a deploy is updating. An upgrade continues while other services are taken back.
pub(crate) fn probe_of<'a>(store: &'a Store, service: &Service) -> Option<&'a Probe> {
    service.update_status.as_ref().filter(|status| status.state == UpdateState::Updating)?;
    let deploy = store.deploy(service.spec.labels.get(STACK_LABEL)?).filter(|one| !one.record.state.is_final())?;
    deploy.steps.iter().find(|step| step.service == service.spec.name && step.revision == service.revision)?.probe.as_ref()
}

/// Returns the answers that a task must give before it counts as running.
#[must_use]
pub fn probe<'a>(store: &'a Store, task: &Task) -> Option<&'a Probe> {
    probe_of(store, store.service(task.service).filter(|service| service.revision == task.revision)?)
}

//! Takes back the steps of a failed deploy.

use skep_types::Time;
use skep_types::deploy::{Deploy, DeployStep, StepChange, StepState};
use skep_types::object::{Service, TaskState, UpdateState};
use skep_types::spec::{FailureAction, RestartCondition, ServiceSpec};

use super::{ServiceWrite, ServiceWriter, add_error, is_gone, is_rolled_back, results, set_state};

/// Facts about the whole deploy that decide what returns.
struct Situation {
    is_cancelled: bool,
    /// The stack had no service, so there is no version to return to.
    is_first: bool,
    /// Removed services return, and new ones may have their ports, host names or volumes.
    has_removals: bool,
    /// A client removes the services, so none may be created again.
    is_being_removed: bool,
}

/// Takes back what is possible now. Returns true when all steps have ended.
pub(super) fn advance(deploy: &mut Deploy, writer: &mut dyn ServiceWriter, now: Time) -> bool {
    let situation = Situation {
        is_cancelled: deploy.is_cancelled,
        is_first: deploy.steps.iter().all(|step| step.change == StepChange::Create),
        has_removals: deploy.steps.iter().any(|step| step.change == StepChange::Remove && step.previous.is_some()),
        is_being_removed: deploy.steps.iter().any(|step| is_gone(writer.tables(), step)),
    };
    for step in deploy.steps.iter_mut().rev() {
        let result = match step.state {
            StepState::Waiting => Ok(StepState::Skipped),
            StepState::Applied | StepState::Done if writer.is_full() => return false,
            StepState::Applied | StepState::Done => take_back(step, &situation, writer),
            StepState::Reverting => {
                match writer.tables().service_by_name(&step.service).map(|service| &service.update_status) {
                    None => Err("it was removed".to_owned()),
                    Some(Some(update)) if matches!(update.state, UpdateState::Paused | UpdateState::RollbackPaused) => {
                        Err(update.message.clone())
                    }
                    Some(_) => continue,
                }
            }
            StepState::Skipped | StepState::Reverted | StepState::Kept => continue,
        };
        settle(step, result, now);
    }
    for (step, result) in results(deploy, writer.tables(), |step| step.state == StepState::Reverting, now) {
        settle(step, result.map(|()| StepState::Reverted).map_err(|trouble| trouble.reason), now);
    }
    deploy.steps.iter().all(|step| step.state != StepState::Reverting)
}

fn settle(step: &mut DeployStep, result: Result<StepState, String>, now: Time) {
    let state = result.unwrap_or_else(|cause| {
        let (state, problem) = match step.state {
            StepState::Reverting => (StepState::Reverted, "does not run with its previous version either"),
            _ => (StepState::Kept, "cannot return to its previous version"),
        };
        add_error(step, &format!("{} {problem}: {cause}", step.service));
        state
    });
    set_state(step, state, now);
}

/// True if a failed update to this spec is rolled back.
#[must_use]
pub fn rolls_back(spec: &ServiceSpec) -> bool {
    spec.update.as_ref().is_some_and(|update| update.failure_action == FailureAction::Rollback)
}

/// Returns the next state of an applied step.
fn take_back(step: &DeployStep, situation: &Situation, writer: &mut dyn ServiceWriter) -> Result<StepState, String> {
    let may_return = |service: &Service| {
        let wants = service.spec.mode.is_job() || rolls_back(&service.spec);
        // The change of another client is not ours to undo.
        service.revision == step.revision && (wants || situation.is_cancelled)
    };
    match (step.change, writer.tables().service_by_name(&step.service).cloned(), step.previous.as_deref()) {
        (StepChange::Remove, _, Some(previous)) if !situation.is_being_removed => {
            writer.write(ServiceWrite::Create(previous)).map(|()| StepState::Reverting)
        }
        (StepChange::Create, Some(service), _) if !situation.is_first => {
            // Jobs and the service that has failed stay for their logs.
            let stays = step.is_job || !situation.has_removals && (!step.error.is_empty() || !may_return(&service));
            if stays {
                Ok(StepState::Kept)
            } else {
                writer.write(ServiceWrite::Remove(&step.service)).map(|()| StepState::Reverted)
            }
        }
        (StepChange::Update, Some(service), Some(previous)) if is_rolled_back(&service) || may_return(&service) => {
            restore(step, &service, previous, writer).map(|()| StepState::Reverting)
        }
        _ => Ok(StepState::Kept),
    }
}

fn restore(step: &DeployStep, service: &Service, previous: &ServiceSpec, writer: &mut dyn ServiceWriter) -> Result<(), String> {
    let mut spec = previous.clone();
    skep_options::keep_end(&service.spec.labels, &mut spec.labels);
    let store = writer.tables();
    let policy = store.revision(service.id, step.revision).and_then(|task| task.restart.clone()).unwrap_or_default();
    let may_stay_down = policy.condition != RestartCondition::Any || policy.max_attempts > 0;
    // With `start-first`, the old task may never have stopped.
    let is_served = |slot| {
        store
            .tasks_of_slot(service.id, slot)
            .any(|task| task.revision != step.revision && task.is_desired() && task.status.state == TaskState::Running)
    };
    if may_stay_down && !spec.mode.is_job() && store.ended(service.id, step.revision).any(|task| !is_served(task.slot_key())) {
        // A rollback does not fill slots whose task has ended for good. An update does.
        spec.task.force_update = spec.task.force_update.wrapping_add(1);
        return writer.write(ServiceWrite::Update(&spec));
    }
    if is_rolled_back(service) { Ok(()) } else { writer.write(ServiceWrite::RollBack(&spec)) }
}

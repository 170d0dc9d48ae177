//! Takes back the steps of a failed deploy, unless that would make things worse.
//!
//! | The new version has run on the files of its service | Result |
//! |---|---|
//! | with another image, and the failure is that of another service or of its node | it stays |
//! | with another image of a registry, and the user cancels | it stays, because only the plan of a rollback can ask |
//! | otherwise | it is taken back, and returns if the previous version does not run |

use std::sync::Arc;

use skep_state::Store;
use skep_types::Time;
use skep_types::deploy::{Deploy, DeployStep, StepChange, StepState};
use skep_types::object::{Service, TaskState, UpdateState};
use skep_types::spec::{FailureAction, RestartCondition, ServiceSpec, TaskSpec};

use super::readiness::{self, Readiness};
use super::upgrade::{has_same_image, is_built, is_risky_return, is_upgrade};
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
    /// An address gives bad answers, which any part of the application may cause.
    has_bad_address: bool,
    /// The specs of the tasks that have failed.
    failed: Vec<Arc<TaskSpec>>,
}

impl Situation {
    fn of(deploy: &Deploy, store: &Store) -> Self {
        let tried = |step: &DeployStep| store.revision(store.service_by_name(&step.service)?.id, step.revision).cloned();
        Self {
            is_cancelled: deploy.is_cancelled,
            is_first: deploy.steps.iter().all(|step| step.change == StepChange::Create),
            has_removals: deploy.steps.iter().any(|step| step.change == StepChange::Remove && step.previous.is_some()),
            is_being_removed: deploy.steps.iter().any(|step| is_gone(store, step)),
            has_bad_address: deploy.addresses.iter().any(|address| address.bad.is_some()),
            failed: deploy.steps.iter().filter(|step| !step.error.is_empty()).filter_map(tried).collect(),
        }
    }

    /// True if a service has got a build of the application that has failed, as the worker beside a broken web server has.
    fn has_bad_build(&self, old: &ServiceSpec, new: &ServiceSpec) -> bool {
        let has_failed = self.has_bad_address || self.failed.iter().any(|task| has_same_image(task, &new.task));
        has_failed && is_built(new) && !has_same_image(&old.task, &new.task)
    }
}

/// Takes back what is possible now. Returns true when all steps have ended.
pub(super) fn advance(deploy: &mut Deploy, writer: &mut dyn ServiceWriter, now: Time) -> bool {
    let situation = Situation::of(deploy, writer.tables());
    for step in deploy.steps.iter_mut().rev() {
        let result = match step.state {
            StepState::Waiting => Ok(StepState::Skipped),
            StepState::Applied | StepState::Done if writer.is_full() => return false,
            StepState::Applied | StepState::Done => take_back(step, &situation, writer, now),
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
        if result != Ok(step.state) {
            settle(step, result, writer, now);
        }
    }
    for (step, result) in results(deploy, writer.tables(), |step| step.state == StepState::Reverting, now) {
        settle(step, result.map(|()| StepState::Reverted).map_err(|trouble| trouble.reason), writer, now);
    }
    deploy.steps.iter().all(|step| !matches!(step.state, StepState::Applied | StepState::Reverting))
}

fn settle(step: &mut DeployStep, result: Result<StepState, String>, writer: &mut dyn ServiceWriter, now: Time) {
    let state = result.unwrap_or_else(|cause| {
        let (state, problem) = match step.state {
            StepState::Reverting if step.has_written && go_forward(step, writer) => {
                (StepState::Kept, "has its new version again, because the previous one no longer runs")
            }
            StepState::Reverting => (StepState::Reverted, "does not run with its previous version either"),
            _ => (StepState::Kept, "cannot return to its previous version"),
        };
        add_error(step, &format!("{} {problem}: {cause}", step.service));
        state
    });
    set_state(step, state, now);
}

/// Gives a service the spec that was taken back. Returns false if a client has changed the service since, or the spec is refused.
fn go_forward(step: &DeployStep, writer: &mut dyn ServiceWriter) -> bool {
    let Some(service) = writer.tables().service_by_name(&step.service).cloned() else { return false };
    let is_untouched = step.previous.as_ref().is_some_and(|previous| previous.task.container == service.spec.task.container);
    let Some(new) = service.previous_spec.as_deref().filter(|new| new.task != service.spec.task) else { return false };
    is_untouched && writer.write(ServiceWrite::Update(new)).is_ok()
}

/// True if a failed update to this spec is rolled back.
#[must_use]
pub fn rolls_back(spec: &ServiceSpec) -> bool {
    spec.update.as_ref().is_some_and(|update| update.failure_action == FailureAction::Rollback)
}

/// Returns the next state of an applied step, or the present one while its result is open.
fn take_back(
    step: &mut DeployStep,
    situation: &Situation,
    writer: &mut dyn ServiceWriter,
    now: Time,
) -> Result<StepState, String> {
    let may_return = |service: &Service| {
        let wants = service.spec.mode.is_job() || rolls_back(&service.spec);
        // The change of another client is not ours to undo.
        service.revision == step.revision && (wants || situation.is_cancelled)
    };
    match (step.change, writer.tables().service_by_name(&step.service).cloned(), step.previous.clone().as_deref()) {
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
            let readiness = readiness::of_service(writer.tables(), &service, now);
            let spec = &service.spec;
            let is_interrupted = readiness > Readiness::Pending && has_run_well(writer.tables(), &service);
            let is_working = readiness <= Readiness::Pending || is_interrupted;
            let runs = is_working && !is_rolled_back(&service) && !spec.mode.is_job() && !spec.mode.is_stopped();
            let has_written = runs && spec.task.container.writes_files() && !situation.has_bad_build(previous, spec);
            let is_on_request = step.error.is_empty() && situation.is_cancelled && !situation.is_being_removed;
            if has_written && is_on_request && is_risky_return(previous, spec) && has_started(writer.tables(), &service) {
                step.has_written = true;
                add_error(step, &format!("{} keeps its new image. To take it back anyway, repeat the rollback", spec.name));
                return Ok(StepState::Kept);
            }
            let is_for_another =
                (step.error.is_empty() || is_interrupted) && !situation.is_cancelled && !situation.is_being_removed;
            let stays = has_written && is_for_another && is_upgrade(previous, spec);
            if stays && step.state == StepState::Applied && readiness > Readiness::Stable && !is_interrupted {
                // It may be converting its files, or still fail.
                return Ok(StepState::Applied);
            }
            step.has_written = has_written;
            if stays { Ok(StepState::Kept) } else { restore(step, &service, previous, writer).map(|()| StepState::Reverting) }
        }
        _ => Ok(StepState::Kept),
    }
}

/// True if the program of the present spec has begun to run.
fn has_started(store: &Store, service: &Service) -> bool {
    let mut tasks = store.tasks_of_service(service.id).filter(|task| task.revision == service.revision);
    tasks.any(|task| task.running_since.is_some() || task.status.state == TaskState::Starting)
}

/// True if it has begun to run, and no task of it has ended by its own fault.
fn has_run_well(store: &Store, service: &Service) -> bool {
    has_started(store, service) && !store.ended(service.id, service.revision).any(|task| crate::restart::is_attempt(task))
}

fn restore(step: &DeployStep, service: &Service, previous: &ServiceSpec, writer: &mut dyn ServiceWriter) -> Result<(), String> {
    let mut spec = previous.clone();
    skep_options::keep_end(&service.spec.labels, &mut spec.labels);
    let store = writer.tables();
    let policy = store.revision(service.id, step.revision).and_then(|task| task.restart.clone()).unwrap_or_default();
    let may_stay_down = policy.condition != RestartCondition::Any || policy.max_attempts > 0;
    // With `start-first`, the old task may never have stopped. Otherwise the rolling update may have created the next one.
    let is_served = |slot| {
        store
            .tasks_of_slot(service.id, slot)
            .any(|task| task.revision != step.revision && task.is_desired() && !task.status.state.is_terminal())
    };
    if may_stay_down && !spec.mode.is_job() && store.ended(service.id, step.revision).any(|task| !is_served(task.slot_key())) {
        // A rollback does not fill slots whose task has ended for good. An update does.
        spec.task.force_update = spec.task.force_update.wrapping_add(1);
        return writer.write(ServiceWrite::Update(&spec));
    }
    if is_rolled_back(service) { Ok(()) } else { writer.write(ServiceWrite::RollBack(&spec)) }
}

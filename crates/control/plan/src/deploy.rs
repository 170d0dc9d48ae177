//! The next steps of a deploy. All state is in the tables, so a new leader continues where the old one stopped.
//!
//! ```text
//!                          dependencies ready          tasks stable or complete
//! Running:       Waiting ──────────────────► Applied ──────────────────────────► Done      all done: Succeeded
//!                   │                           ├─────────────────────────────────┘
//! a step fails      ▼                           ├──► Kept (cannot or must not return)
//! Reverting:     Skipped                        └──► Reverting ──► Reverted                all ended: Failed
//!                                                        └───────► Kept (only the new version runs with its files)
//! ```

pub mod answers;
mod operation;
mod order;
pub mod overlap;
mod readiness;
pub mod restore;
mod revert;
mod trial;
mod upgrade;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use skep_state::Store;
use skep_types::Time;
use skep_types::deploy::{Deploy, DeployState, DeployStep, StepChange, StepDependency, StepState};
use skep_types::object::{Service, TaskState, UpdateState};
use skep_types::spec::ServiceSpec;
use skep_units::text::brief;

pub(crate) use self::order::runs_at_each_update;
pub use self::order::{is_obsolete, steps};
pub(crate) use self::readiness::is_between_attempts;
use self::readiness::{Outlook, Readiness, Trouble};
pub use self::revert::rolls_back;
pub(crate) use self::trial::probe_of;
pub use self::trial::{probe, trial};
pub(crate) use self::upgrade::is_risky_return;
use crate::slot::ended_on_its_own;

/// Time for which a service may fail, unless its monitor period is longer. Many programs exit until their database is ready.
const PATIENCE: Duration = Duration::from_secs(30);
/// Max characters of an error. Nodes choose a part of the text, and each step stores its own.
const MAX_ERROR: usize = 700;

/// A change of a service.
#[derive(Debug, Clone, Copy)]
pub enum ServiceWrite<'a> {
    /// Create a service.
    Create(&'a ServiceSpec),
    /// Give the service with this name another spec.
    Update(&'a ServiceSpec),
    /// The same, with the settings and the status of a rollback.
    RollBack(&'a ServiceSpec),
    /// Remove the service with this name.
    Remove(&'a str),
}

impl<'a> ServiceWrite<'a> {
    /// Returns the change of a waiting step.
    #[must_use]
    pub fn of(step: &'a DeployStep) -> Option<Self> {
        match step.change {
            StepChange::Keep => None,
            StepChange::Create => step.spec.as_deref().map(Self::Create),
            StepChange::Update => step.spec.as_deref().map(Self::Update),
            StepChange::Remove => Some(Self::Remove(&step.service)),
        }
    }
}

/// Collects changes of services for one transaction, with the checks that apply to clients.
pub trait ServiceWriter {
    /// Returns the tables with the changes so far.
    fn tables(&self) -> &Store;
    /// True if further changes must wait for the next transaction.
    fn is_full(&self) -> bool;
    /// Adds a change.
    ///
    /// # Errors
    /// The reason why it is refused.
    fn write(&mut self, change: ServiceWrite<'_>) -> Result<(), String>;
}

/// Makes all steps that are possible now.
pub fn advance(deploy: &mut Deploy, writer: &mut dyn ServiceWriter, now: Time) {
    if deploy.record.state == DeployState::Running && deploy.operation.is_some() {
        return operation::advance(deploy, writer, now);
    }
    if deploy.record.state == DeployState::Running {
        observe(deploy, writer.tables(), now);
        if !has_failed(deploy) {
            apply(deploy, writer, now);
        }
        if has_failed(deploy) {
            deploy.record.state = DeployState::Reverting;
        } else if are_steps_over(deploy) && deploy.addresses.is_empty() {
            end(deploy, DeployState::Succeeded, now);
        }
    }
    if deploy.record.state == DeployState::Reverting && revert::advance(deploy, writer, now) {
        end(deploy, DeployState::Failed, now);
    }
}

/// Returns the next time at which [`advance`] can make a step although no service, task or node has changed.
#[must_use]
pub fn next_deadline(deploy: &Deploy, store: &Store, now: Time) -> Option<Time> {
    let is_open =
        |step: &&DeployStep| step.state == StepState::Reverting || step.state == StepState::Applied && step.error.is_empty();
    let open = || deploy.steps.iter().filter(is_open);
    let progressed = deploy.steps.iter().map(|step| step.since).chain(open().filter_map(|step| step.troubled)).max()?;
    let deadlines = open().filter_map(|step| {
        let service = store.service_by_name(&step.service)?;
        let monitor = readiness::monitor(service);
        let stable = store.tasks_of_service(service.id).filter_map(move |task| Some(task.running_since?.after(monitor)));
        let own = skep_options::deadline(&service.spec.labels).map(|deadline| step.since.after(deadline));
        Some(stable.chain(own).chain([progressed.after(PATIENCE.max(monitor))]))
    });
    deadlines.flatten().chain(operation::deadline(deploy)).filter(|at| *at > now).min()
}

/// Ends a deploy where it is. Its specs are dropped, because they can contain passwords.
pub fn end(deploy: &mut Deploy, state: DeployState, now: Time) {
    deploy.record.state = state;
    deploy.record.ended = Some(now.max(deploy.record.started));
    deploy.drop_specs();
}

fn are_steps_over(deploy: &Deploy) -> bool {
    deploy.steps.iter().all(|step| step.state == StepState::Done || !step.error.is_empty())
}

fn set_state(step: &mut DeployStep, state: StepState, now: Time) {
    (step.state, step.since, step.troubled) = (state, now, None);
}

fn add_error(step: &mut DeployStep, error: &str) {
    let separator = if step.error.is_empty() { "" } else { "\n" };
    step.error = format!("{}{separator}{}", step.error, brief(error, MAX_ERROR));
}

/// An unchanged service that does not run only stops the changes that wait for it. Otherwise it would block the repair of any other.
fn has_failed(deploy: &Deploy) -> bool {
    let blocks = |failed: &DeployStep| {
        let mut waiting = deploy.steps.iter().filter(|step| step.state == StepState::Waiting);
        failed.change != StepChange::Keep || waiting.any(|step| step.after.iter().any(|one| one.service == failed.service))
    };
    deploy.is_cancelled || deploy.steps.iter().any(|step| !step.error.is_empty() && blocks(step))
}

pub(crate) fn is_rolled_back(service: &Service) -> bool {
    use UpdateState::{RollbackCompleted, RollbackPaused, RollbackStarted};
    matches!(
        service.update_status.as_ref().map(|update| update.state),
        Some(RollbackStarted | RollbackPaused | RollbackCompleted)
    )
}

/// True if a client has removed the service of a step.
fn is_gone(store: &Store, step: &DeployStep) -> bool {
    let should_exist = match step.change {
        StepChange::Keep | StepChange::Update => true,
        StepChange::Create => matches!(step.state, StepState::Applied | StepState::Done | StepState::Kept),
        StepChange::Remove => false,
    };
    should_exist && store.service_by_name(&step.service).is_none()
}

/// Records the error of a step whose service no longer has its change, or has stopped its update.
fn check_update(store: &Store, step: &mut DeployStep) {
    let name = step.service.clone();
    if is_gone(store, step) {
        return add_error(step, &format!("{name} was removed during the deploy"));
    }
    let is_written = step.state != StepState::Waiting && matches!(step.change, StepChange::Create | StepChange::Update);
    let Some(service) = store.service_by_name(&name).filter(|_| is_written) else { return };
    let outcome = match &service.update_status {
        _ if is_rolled_back(service) => "was rolled back and runs its previous version",
        Some(update) if update.state == UpdateState::Paused => "has paused its update",
        _ if service.revision == step.revision => return,
        _ => return add_error(step, &format!("{name} was changed by another client during the deploy")),
    };
    let own = store.tasks_of_service(service.id).filter(|task| task.revision == step.revision);
    let failed = own.filter(|task| ended_on_its_own(task) || task.status.err.is_some());
    let task = failed.max_by_key(|task| (ended_on_its_own(task), task.meta.created_at));
    let message = service.update_status.as_ref().map_or("", |update| &update.message);
    step.task = task.filter(|task| ended_on_its_own(task)).map(|task| task.id);
    add_error(step, &format!("{name} {outcome}: {}", task.map_or(message, |task| readiness::cause(task))));
}

/// Compares the applied steps with their tasks.
fn observe(deploy: &mut Deploy, store: &Store, now: Time) {
    deploy.steps.iter_mut().filter(|step| step.error.is_empty()).for_each(|step| check_update(store, step));
    let is_open = |step: &DeployStep| step.state == StepState::Applied && step.error.is_empty();
    for (step, result) in results(deploy, store, is_open, now) {
        match result {
            Ok(()) => set_state(step, StepState::Done, now),
            Err(Trouble { reason, task, .. }) => {
                let name = &step.service;
                let subject = if step.is_job { format!("job {name} has failed") } else { format!("{name} does not start") };
                step.task = task;
                add_error(step, &format!("{subject}: {reason}"));
            }
        }
    }
}

/// Returns those of the open steps whose wait is over, with the result.
fn results<'a>(
    deploy: &'a mut Deploy,
    store: &Store,
    is_open: impl Fn(&DeployStep) -> bool,
    now: Time,
) -> Vec<(&'a mut DeployStep, Result<(), Trouble>)> {
    let mut open = Vec::new();
    let mut progressed = Time::default();
    for step in &mut deploy.steps {
        progressed = progressed.max(step.since);
        let Some(service) = store.service_by_name(&step.service).filter(|_| is_open(step)) else { continue };
        let readiness = readiness::of_service(store, service, now);
        if matches!(readiness, Readiness::Troubled(_)) {
            step.troubled.get_or_insert(now);
        } else {
            // The others may fail only because this one does not run yet.
            progressed = progressed.max(now);
        }
        progressed = progressed.max(step.troubled.unwrap_or_default());
        open.push((step, service, readiness));
    }
    let result = |(step, service, readiness): (&'a mut DeployStep, &Arc<Service>, Readiness)| {
        let limit = progressed.after(PATIENCE.max(readiness::monitor(service)));
        let is_last_attempt =
            matches!(readiness, Readiness::Troubled(Trouble { outlook: Outlook::Retrying(created), .. }) if created < limit);
        let result = match readiness {
            Readiness::Complete | Readiness::Stable => Ok(()),
            Readiness::Troubled(trouble) => match trouble.outlook {
                Outlook::Retrying(_) | Outlook::Waiting if now < limit => return None,
                _ => Err(trouble),
            },
            Readiness::Up => return None,
            Readiness::Pending => {
                // A rolling update applies the deadline itself, to each of its tasks.
                let is_updating = service.update_status.as_ref().is_some_and(|update| update.state.is_under_way());
                let deadline = skep_options::deadline(&service.spec.labels)?;
                if is_updating || now < step.since.after(deadline) {
                    return None;
                }
                Err(Trouble { outlook: Outlook::Final, reason: format!("no progress within {deadline:?}"), task: None })
            }
        };
        Some((step, result, is_last_attempt))
    };
    let due: Vec<_> = open.into_iter().filter_map(result).collect();
    // An attempt that began in time may finish, unless another step ends the deploy. Then the user needs the errors of both.
    let ends_deploy = due.iter().any(|(step, result, is_last_attempt)| {
        result.is_err() && !is_last_attempt && step.state == StepState::Applied && step.change != StepChange::Keep
    });
    due.into_iter()
        .filter(|(.., is_last_attempt)| ends_deploy || !is_last_attempt)
        .map(|(step, result, _)| (step, result))
        .collect()
}

/// True if a step no longer has to wait for an earlier one.
fn is_met(store: &Store, step: &DeployStep, dependency: &StepDependency, earlier: &DeployStep, now: Time) -> bool {
    let Some(service) = store.service_by_name(&earlier.service).filter(|_| earlier.state == StepState::Applied) else {
        return earlier.state == StepState::Done;
    };
    // While a database restarts, new tasks of its clients would crash, and fail their update. But the main service of a group may
    // only become healthy through its member.
    let is_member = step.spec.as_ref().is_some_and(|spec| spec.labels.get(skep_options::GROUP) == Some(&earlier.service));
    if dependency.is_start_enough && (earlier.change != StepChange::Update || earlier.is_job || is_member) {
        let mut tasks = store.tasks_of_service(service.id).filter(|task| task.iteration == service.iteration());
        return tasks.any(|task| (TaskState::Starting..=TaskState::Failed).contains(&task.status.state));
    }
    readiness::of_service(store, service, now) <= Readiness::Up
}

/// Makes the changes whose dependencies are ready.
fn apply(deploy: &mut Deploy, writer: &mut dyn ServiceWriter, now: Time) {
    let mut earlier: BTreeMap<&str, &DeployStep> = BTreeMap::new();
    let mut is_in_order = true;
    for step in &mut deploy.steps {
        let is_met = |one: &StepDependency| {
            earlier.get(&*one.service).is_some_and(|other| is_met(writer.tables(), step, one, other, now))
        };
        if step.state == StepState::Waiting && !writer.is_full() && step.after.iter().all(is_met) {
            match apply_step(step, writer, now) {
                Err(cause) if is_in_order => return add_error(step, &format!("{} cannot be changed: {cause}", step.service)),
                // The steps were checked in their order, so an earlier one may still release a port or a host name.
                Err(_) | Ok(()) => {}
            }
        }
        is_in_order &= step.state != StepState::Waiting;
        earlier.insert(&step.service, step);
    }
}

fn apply_step(step: &mut DeployStep, writer: &mut dyn ServiceWriter, now: Time) -> Result<(), String> {
    if let Some(change) = ServiceWrite::of(step) {
        let store = writer.tables();
        // A return to the previous spec would run a program again that has done its work.
        let can_return = |old: &&Arc<Service>| !step.is_job && readiness::of_service(store, old, now) != Readiness::Complete;
        let previous = store.service_by_name(&step.service).filter(can_return).map(|old| Arc::new(old.spec.clone()));
        writer.write(change)?;
        (step.spec, step.previous) = (None, previous);
    }
    let service = writer.tables().service_by_name(&step.service);
    step.revision = service.map_or(0, |service| service.revision);
    let is_done = service.is_none_or(|service| {
        step.change == StepChange::Keep && readiness::of_service(writer.tables(), service, now) <= Readiness::Stable
    });
    set_state(step, if is_done { StepState::Done } else { StepState::Applied }, now);
    Ok(())
}

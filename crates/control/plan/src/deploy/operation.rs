//! The next steps of a deploy that stops, starts or [restores](super::restore) a stack. A service that does not start takes no other one
//! back: that would stop the stack again.

use std::time::Duration;

use skep_state::Store;
use skep_types::Time;
use skep_types::deploy::{Deploy, DeployState, DeployStep, StepState};
use skep_types::object::{NodeState, Service};
use skep_types::operation::Operation;
use skep_types::standby::StandbyStep;

use super::{ServiceWriter, add_error, apply_step, are_steps_over, end, observe, restore, set_state};
use crate::protection::has_previous_manager;
use crate::stack::{is_stopped, volumes_of};
use crate::{group, standby, volume};

/// Time for which a stop waits for the standbys. The last changes take seconds, but a first copy can take hours.
const LAST_COPY: Duration = Duration::from_secs(60);

pub(super) fn advance(deploy: &mut Deploy, writer: &mut dyn ServiceWriter, now: Time) {
    let Some(mut operation) = deploy.operation.take() else { return };
    let result = match &mut operation {
        Operation::Stop { ended } => stop(deploy, ended, writer, now),
        Operation::Start => start(deploy, writer, now),
        Operation::Restore(state) => restore::advance(deploy, state, writer, now),
    };
    deploy.operation = Some(operation);
    if let Some(state) = result {
        end(deploy, state, now);
    }
}

/// Returns the time at which a stop no longer waits for the standbys.
pub(super) fn deadline(deploy: &Deploy) -> Option<Time> {
    match deploy.operation {
        Some(Operation::Stop { ended }) => Some(ended?.after(LAST_COPY)),
        _ => None,
    }
}

/// Makes the changes of all waiting steps. Returns false if some must wait for the next transaction.
pub(super) fn apply_all(steps: &mut [DeployStep], writer: &mut dyn ServiceWriter, now: Time) -> bool {
    for step in steps.iter_mut().filter(|step| step.state == StepState::Waiting) {
        if writer.is_full() {
            return false;
        }
        if let Err(cause) = apply_step(step, writer, now) {
            add_error(step, &format!("{} cannot be changed: {cause}", step.service));
            set_state(step, StepState::Skipped, now);
        }
    }
    true
}

/// Returns the final state when all services run or have failed.
pub(super) fn start(deploy: &mut Deploy, writer: &mut dyn ServiceWriter, now: Time) -> Option<DeployState> {
    if !apply_all(&mut deploy.steps, writer, now) {
        return None;
    }
    if deploy.is_cancelled {
        return Some(DeployState::Failed);
    }
    observe(deploy, writer.tables(), now);
    are_steps_over(deploy).then_some(DeployState::Succeeded)
}

fn stop(deploy: &mut Deploy, ended: &mut Option<Time>, writer: &mut dyn ServiceWriter, now: Time) -> Option<DeployState> {
    if !apply_all(&mut deploy.steps, writer, now) {
        return None;
    }
    if deploy.is_cancelled || deploy.steps.iter().any(|step| !step.error.is_empty()) {
        return Some(DeployState::Failed);
    }
    if deploy.notes.is_empty() {
        deploy.notes.push(format!("Stopping {}", deploy.stack));
    }
    deploy.steps.iter_mut().for_each(|step| step.state = StepState::Done);
    let store = writer.tables();
    if is_stopping(store, &deploy.stack) {
        return None;
    }
    let limit = ended.get_or_insert(now).after(LAST_COPY);
    let mut behind = volumes_of(store, &deploy.stack);
    behind.retain(|volume| awaits_last_copy(store, volume));
    if now < limit && !behind.is_empty() {
        return None;
    }
    deploy.notes.extend(behind.iter().map(|volume| format!("WARNING: the standby of {volume} still lacks the last changes")));
    Some(DeployState::Succeeded)
}

/// True if a service or the main service of its group is stopped.
fn is_idle(store: &Store, service: &Service) -> bool {
    !service.spec.mode.is_job() && is_stopped(&group::main_of(store, service).map_or(service, |main| main).spec)
}

/// True if a stopped service of a stack still has a task on a node that can report its end.
pub(super) fn is_stopping(store: &Store, stack: &str) -> bool {
    let idle = store.services_of_stack(stack).filter(|service| is_idle(store, service));
    let live = idle.flat_map(|service| store.tasks_of_service(service.id)).filter(|task| !task.status.state.is_terminal());
    live.filter_map(|task| store.node(task.node?)).any(|node| node.state != NodeState::Down)
}

/// True if the standby of a volume is about to get the last changes.
fn awaits_last_copy(store: &Store, name: &str) -> bool {
    let Some(standby) = standby::of_volume(store, name) else { return false };
    let is_up = |id| store.node(id).is_some_and(|node| node.state != NodeState::Down);
    let users = volume::tied(store, [name.to_owned()]).users;
    !(standby.is_idle && standby.step == StandbyStep::Current)
        && is_up(standby.primary)
        && is_up(standby.node)
        && users.iter().all(|user| user.service.spec.mode.is_job() || is_idle(store, &user.service))
        && !has_previous_manager(store)
}

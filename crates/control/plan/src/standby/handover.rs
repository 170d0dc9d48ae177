//! Stops the tasks before a planned takeover. The standby would otherwise end their lease, which leaves them no time to save their state.

use skep_state::Store;
use skep_types::Time;
use skep_types::journal::MAX_GRACE_PERIODS;
use skep_types::object::{Task, TaskState};
use skep_types::standby::{Standby, StandbyStep};

use super::{PrimaryState, StandbyFacts};
use crate::restart::STOP_WAIT;
use crate::volume::has_volumes;

/// Returns the standbys of a task's volumes. The planner never stops the containers of the swarm socket, so their lease must do that.
fn standbys<'a>(store: &'a Store, task: &Task) -> impl Iterator<Item = &'a Standby> + use<'a> {
    let service = store.service(task.service).filter(|service| has_volumes(service) && !service.is_hidden());
    let sets = service.map(|service| store.sets_of_slot(service, task.slot)).unwrap_or_default();
    sets.into_iter().filter_map(|set| set.standby.as_ref())
}

/// True if a task must not run on the node with its files, because they are about to leave it.
pub(crate) fn holds(store: &Store, task: &Task) -> bool {
    standbys(store, task).any(|standby| standby.handover.is_some() && task.node.is_none_or(|node| node == standby.primary))
}

/// True if a task on the primary can still change the volumes, and has time left to stop.
pub(super) fn has_tasks(store: &Store, standby: &Standby, now: Time) -> bool {
    let grace = |task: &Task| store.revision(task.service, task.revision).map(|spec| spec.container.grace());
    let longest = |task: &Task| grace(task).unwrap_or_default().saturating_mul(MAX_GRACE_PERIODS);
    let has_time = |task: &Task| standby.handover.is_none_or(|began| now <= began.after(longest(task)).after(STOP_WAIT));
    let may_run = |task: &Task| task.desired == TaskState::Running || task.status.state >= TaskState::Starting;
    let mut tasks = store.tasks_of_node(standby.primary).filter(|task| may_run(task) && !task.status.state.is_terminal());
    tasks.any(|task| has_time(task) && standbys(store, task).any(|own| own.id == standby.id))
}

/// Returns the start of the handover of a standby that has made its step. No task is stopped for one that has an error.
pub(super) fn start(standby: &Standby, facts: &StandbyFacts<'_>, now: Time) -> Option<Time> {
    let is_planned = facts.primary == PrimaryState::Leaving && facts.can_run && standby.accepted_age.is_none();
    let began = standby.handover.or(standby.error.is_none().then_some(now));
    began.filter(|_time| is_planned && standby.step != StandbyStep::Outdated && !standby.is_manual)
}

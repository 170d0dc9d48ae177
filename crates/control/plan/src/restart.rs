//! Replaces tasks that ended or lost their node: decides whether and when, and releases the replacement. A replacement
//! starts only after the previous task has stopped, or after waiting for it for one minute. If both use the same volume, there is no limit.

use std::time::Duration;

use skep_types::Time;
use skep_types::object::{Service, SlotKey, Task, TaskState};
use skep_types::spec::{Availability, RestartCondition, RestartPolicy};

use crate::constraint::admits;
use crate::create::{TaskSlot, create};
use crate::draft::Draft;
use crate::slot::{Slot, ended_on_its_own, read_slot};
use crate::{drain, group, has_stopped, is_node_lost, moving, standby, volume};

/// Maximum time that a replacement waits for the previous task to stop.
pub(crate) const STOP_WAIT: Duration = Duration::from_secs(60);
/// Minimum base of a growing restart delay, because doubling zero has no effect.
const MIN_GROWING_DELAY: Duration = Duration::from_secs(1);

/// Shown for a task that was stopped because its node no longer satisfies the constraints.
pub(crate) const UNFIT: &str = "assigned node no longer meets constraints";

/// Shown for a task that was stopped for the last pass of a move.
pub const MOVING: &str = "its volumes move to another node";

/// Whether the policy's condition allows an ended task to be replaced. Does not count attempts.
#[must_use]
pub fn should_restart(policy: &RestartPolicy, state: TaskState) -> bool {
    match policy.condition {
        RestartCondition::None => false,
        RestartCondition::OnFailure => state != TaskState::Complete,
        RestartCondition::Any => true,
    }
}

/// Returns the restart policy of the task's own revision. Completed tasks of a job are never restarted.
pub(crate) fn policy(draft: &Draft<'_>, service: &Service, task: &Task) -> RestartPolicy {
    let mut p = match draft.tables.revision(task.service, task.revision) {
        Some(spec) if task.status.state == TaskState::Failed && is_attempt(task) => {
            skep_options::restart_policy(&service.spec.labels, spec)
        }
        // A run that could not begin, or that has lost its host, is made up for.
        spec => spec.and_then(|spec| spec.restart.clone()).unwrap_or_default(),
    };
    if service.spec.mode.is_job() && p.condition == RestartCondition::Any {
        p.condition = RestartCondition::OnFailure;
    }
    p
}

/// Whether the policy allows `t` to be replaced, based on its state and on the previous attempts in the slot.
pub(crate) fn allowed(policy: &RestartPolicy, slot: &Slot, task: &Task) -> bool {
    if !should_restart(policy, task.status.state) {
        return false;
    }
    if policy.max_attempts == 0 || !is_attempt(task) {
        return true;
    }
    let same = || slot.tasks.iter().filter(|x| x.revision == task.revision && x.iteration == task.iteration);
    let restarts = same().zip(same().skip(1)).filter(|(before, restart)| {
        is_attempt(before) && (policy.window.is_zero() || task.status.timestamp.since(restart.meta.created_at) <= policy.window)
    });
    (restarts.count() as u64) < policy.max_attempts
}

/// True if the end of a task uses up an attempt. A node that returns after a power failure reports its evicted tasks as failed.
pub(crate) fn is_attempt(task: &Task) -> bool {
    !task.status.is_interrupted && ended_on_its_own(task) && !task.is_evicted
}

/// True if a task has not started on a node whose disk is full or fails. A program that has run may have filled the disk itself.
fn lacked_space(draft: &Draft<'_>, task: &Task) -> bool {
    task.running_since.is_none()
        && task.node.and_then(|id| draft.tables.node(id)).is_some_and(|node| !node.description.disk().is_writable())
}

/// Tells a task to stop. Only a limit of attempts needs the mark of an eviction.
pub(crate) fn give_up(draft: &mut Draft<'_>, service: &Service, task: &Task, reason: Option<&str>) {
    let is_evicted =
        (!task.status.state.is_terminal() || lacked_space(draft, task)) && policy(draft, service, task).max_attempts > 0;
    draft.edit(task.id, |task| {
        task.desired = TaskState::Shutdown;
        task.given_up = reason.map(str::to_owned);
        task.is_evicted = is_evicted;
    });
}

/// Why a task must be replaced.
struct Loss {
    /// Shown to users, unless the state of the task or node is explanation enough.
    reason: Option<&'static str>,
    /// The replacement does not wait for the restart delay.
    at_once: bool,
}

/// True if an assigned task must continue with other files of its volumes.
fn must_move(draft: &Draft<'_>, task: &Task) -> bool {
    let is_displaced = || volume::is_displaced(&draft.tables, task) || standby::holds(&draft.tables, task);
    task.must_move() || (!task.status.state.is_terminal() && is_displaced())
}

/// Checks whether a task that should be running must be replaced.
fn loss(draft: &Draft<'_>, service: &Service, task: &Task) -> Option<Loss> {
    let given = if task.status.state >= TaskState::Assigned { task.node } else { None };
    if given.is_some() && must_move(draft, task) {
        let is_moving = moving::holds(&draft.tables, task) || standby::holds(&draft.tables, task);
        let reason = if is_moving { MOVING } else { "the swarm continues with other files of its volume" };
        return Some(Loss { reason: Some(reason), at_once: true });
    }
    if let Some(reason) = group::displacement(draft, service, task) {
        return Some(Loss { reason: Some(reason), at_once: true });
    }
    if let Some(id) = given {
        let node = draft.tables.node(id);
        if is_node_lost(&draft.tables, id) {
            // `node_down` wakes the planner when the time has come.
            let waits = node.is_some_and(|n| n.spec.availability != Availability::Drain && n.replace_at > Some(draft.now));
            return (!waits).then_some(Loss { reason: None, at_once: true });
        }
        if let Some(n) = node.filter(|n| n.spec.availability == Availability::Drain) {
            return (!drain::stays(service, n, task)).then_some(Loss { reason: None, at_once: true });
        }
    }
    if task.status.state.is_terminal() {
        return Some(Loss { reason: None, at_once: false });
    }
    // Tasks on a paused node keep running.
    let node = given.and_then(|n| draft.tables.node(n)).filter(|n| n.spec.availability == Availability::Active)?;
    let spec = draft.tables.revision(task.service, task.revision)?;
    if !admits(spec, node) {
        return Some(Loss { reason: Some(UNFIT), at_once: true });
    }
    let (reserved, available, load) = (&spec.resources, &node.description, draft.tables.load(node.id));
    let short = (reserved.reserve_nano_cpus > 0 && load.nano_cpus > available.nano_cpus)
        || (reserved.reserve_memory > 0 && load.memory > available.memory);
    // Every task that leaves frees resources; this stops when the remaining tasks fit.
    short.then_some(Loss { reason: Some("assigned node no longer has the resources"), at_once: true })
}

/// Fast path for most slots: true if the slot contains a single live task in its desired state that may stay where it
/// is.
pub(crate) fn is_settled(draft: &Draft<'_>, service: &Service, s: &Slot) -> bool {
    let [t] = s.tasks.as_slice() else { return false };
    let is_as_desired =
        t.desired == service.desired_state() && !t.status.state.is_terminal() && !t.takes_over && !s.has_removed;
    let drained = || t.node.and_then(|n| draft.tables.node(n)).is_some_and(|n| n.spec.availability == Availability::Drain);
    is_as_desired && !drained() && loss(draft, service, t).is_none()
}

/// Returns how often tasks in this slot have crashed in a row, including `t`, and the delay of the replacement. If the
/// service requests a growing delay, it doubles with each crash. A task that ran for longer than the maximum delay has
/// not crashed.
fn next_delay(service: &Service, policy: &RestartPolicy, task: &Task) -> (u32, Option<Duration>) {
    let Some(longest) = skep_options::backoff(&service.spec.labels) else { return (0, Some(policy.delay)) };
    let ran = task.running_since.map_or(Duration::ZERO, |since| task.status.timestamp.since(since));
    let before = if ran > longest { 0 } else { task.crashes };
    if before == 0 {
        return (1, Some(policy.delay));
    }
    let doubled = policy.delay.max(MIN_GROWING_DELAY).saturating_mul(1u32.checked_shl(before).unwrap_or(u32::MAX));
    (before.saturating_add(1), Some(doubled.min(longest.max(policy.delay))))
}

/// If a replacement was rejected before its own delay was over, for example because its image is missing, returns the
/// end of that delay. The task keeps its slot until then; otherwise it would be replaced in a tight loop. A new spec
/// takes effect immediately.
pub(crate) fn held_until(draft: &Draft<'_>, service: &Service, task: &Task) -> Option<Time> {
    let early = task.desired == TaskState::Ready && task.status.state.is_terminal() && task.revision == service.revision;
    task.not_before.filter(|due| early && *due > draft.now)
}

/// Returns the start of the update that would have replaced a task if it had not ended. The replacement belongs to that update, which
/// would otherwise be complete while the slot is empty.
fn update_replacing(service: &Service, task: &Task) -> Option<Time> {
    let update = service.update_status.as_ref()?;
    (update.state.is_under_way() && task.revision != service.revision).then_some(update.started_at)
}

/// Replaces the tasks in a slot that ended, whose node is down or drained, or whose node no longer meets their
/// requirements.
pub(crate) fn replace_dead(draft: &mut Draft<'_>, service: &Service, slot: &Slot) {
    let mut replaced = false;
    for t in slot.desired_tasks() {
        if service.spec.mode.is_job() && t.status.state == TaskState::Complete {
            continue;
        }
        let Some(Loss { reason, at_once }) = loss(draft, service, t) else { continue };
        let p = policy(draft, service, t);
        // A move is not a restart, so the condition does not apply.
        let replace = allowed(&p, slot, t)
            || (lacked_space(draft, t) && should_restart(&p, t.status.state))
            || (must_move(draft, t) && !t.status.state.is_terminal())
            || group::displacement(draft, service, t).is_some();
        if replace
            && !at_once
            && let Some(due) = held_until(draft, service, t)
        {
            draft.wake_slot(due, service.id, t.slot_key());
            continue;
        }
        give_up(draft, service, t, reason);
        // During an update another live task may exist in the slot.
        let alone = slot.desired_tasks().filter(|x| !x.status.state.is_terminal()).all(|x| x.id == t.id);
        if replace && alone && !replaced {
            let update = if at_once { None } else { update_replacing(service, t) };
            let (crashes, delay) = if at_once || update.is_some() { (t.crashes, None) } else { next_delay(service, &p, t) };
            let not_before = delay.map(|wait| draft.now.after(wait));
            if let Some(new) = create(draft, service, TaskSlot::of(t), TaskState::Ready, not_before) {
                draft.edit(new, |n| {
                    n.crashes = crashes;
                    n.takes_over = t.takes_over;
                    n.update = update;
                });
            }
            replaced = true;
        }
    }
}

/// Releases held-back replacements whose delay is over.
pub(crate) fn release(draft: &mut Draft<'_>, service: &Service, key: SlotKey) {
    let waits = |t: &&std::sync::Arc<Task>| t.desired == TaskState::Ready && !t.status.state.is_terminal();
    let all = read_slot(&draft.tables, service.id, key);
    for t in all.tasks.iter().filter(waits) {
        let due = t.not_before.unwrap_or(Time(0));
        if due > draft.now {
            draft.wake_slot(due, service.id, key);
            continue;
        }
        if moving::holds(&draft.tables, t) {
            // The next step of the move wakes the planner.
            continue;
        }
        if volume::is_in_use(&draft.tables, t) {
            // Without a time limit. The planner is woken when the other task has stopped.
            continue;
        }
        let give_up = due.max(t.meta.created_at).after(STOP_WAIT);
        let stops = draft.tables.tasks_of_slot(service.id, key).any(|o| {
            o.id != t.id
                && !o.is_desired()
                && !has_stopped(&draft.tables, o)
                && (o.meta.created_at, o.id) < (t.meta.created_at, t.id)
        });
        if stops && draft.now < give_up {
            draft.wake_slot(give_up, service.id, key);
            continue;
        }
        let now = draft.now;
        draft.edit(t.id, |t| (t.desired, t.not_before) = (service.desired_state(), Some(now)));
    }
}

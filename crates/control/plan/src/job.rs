//! Jobs: each slot runs to completion once per iteration. A failed task is retried according to the restart policy. If
//! the policy forbids that, its slot stays empty until the next iteration. Completed slots never run again in the same
//! iteration.

use std::collections::BTreeMap;

use skep_types::object::{Service, SlotKey, Task, TaskState};

use crate::create::{TaskSlot, create};
use crate::draft::Draft;
use crate::slot::{Slot, read_slot, read_slots};
use crate::{maintain_slot, reaper, restart, schedule};

/// True if a task has an earlier spec and cannot have started: it has no node, or is held back. Its spec may be the reason, and it would block
/// all later runs of a scheduled job.
fn waits_with_old_spec(service: &Service, task: &Task) -> bool {
    let waits = task.status.state < TaskState::Assigned || task.desired == TaskState::Ready;
    task.revision != service.revision && task.is_desired() && !task.status.state.is_terminal() && waits
}

/// Stops tasks of older iterations in one slot, and those that wait with an earlier spec. Tasks that have already ended become history.
pub(crate) fn end_old_iterations(draft: &mut Draft<'_>, service: &Service, key: SlotKey) {
    let Some(now) = service.iteration() else { return };
    let tasks = draft.tables.tasks_of_slot(service.id, key);
    let older = tasks.filter(|t| t.iteration != Some(now) || waits_with_old_spec(service, t)).map(|t| t.id);
    for t in older.collect::<Vec<_>>() {
        draft.edit(t, |t| {
            let end = if t.status.state.is_terminal() { TaskState::Shutdown } else { TaskState::Remove };
            t.desired = t.desired.max(end);
        });
    }
    // Only a time limit ends a run before its tasks.
    if !schedule::is_open(service) {
        for task in
            read_slot(&draft.tables, service.id, key).desired_tasks().filter(|task| task.status.state != TaskState::Complete)
        {
            restart::give_up(draft, service, task, Some("the run has exceeded its time limit"));
        }
    }
}

/// Keeps only the tasks of the current iteration.
fn current(service: &Service, s: Slot) -> Slot {
    let tasks = s.tasks.into_iter().filter(|t| t.iteration == service.iteration()).collect();
    Slot { tasks, ..s }
}

/// Runs up to `max_concurrent` tasks of a replicated job until `total` slots are complete.
pub(crate) fn run(draft: &mut Draft<'_>, service: &Service, max_concurrent: u64, total: u64) {
    let id = service.id;
    let keys: Vec<SlotKey> = {
        let mut keys: Vec<SlotKey> = draft.tables.tasks_of_service(id).map(|t| t.slot_key()).collect();
        keys.dedup();
        keys
    };
    for key in keys {
        if draft.is_full() {
            draft.rest.services.insert(id);
            return;
        }
        end_old_iterations(draft, service, key);
        if key >= SlotKey::number(total) {
            // The number of completions was reduced.
            let live: Vec<_> =
                draft.tables.tasks_of_slot(id, key).filter(|t| !t.status.state.is_terminal()).map(|t| t.id).collect();
            for t in live {
                draft.edit(t, |t| t.desired = TaskState::Remove);
            }
            reaper::run(draft, id, key);
        } else {
            let s = read_slot(&draft.tables, id, key);
            maintain_slot(draft, service, key, &s);
        }
    }
    let all: BTreeMap<SlotKey, Slot> = read_slots(&draft.tables, id)
        .into_iter()
        .map(|(k, s)| (k, current(service, s)))
        .filter(|(_, s)| !s.tasks.is_empty())
        .collect();
    let is_live = |draft: &Draft<'_>, s: &Slot| {
        s.desired_tasks().any(|t| !t.status.state.is_terminal() || restart::held_until(draft, service, t).is_some())
    };
    let active = all.values().filter(|s| is_live(draft, s)).count() as u64;
    let mut free = if schedule::is_open(service) { max_concurrent.saturating_sub(active) } else { 0 };
    // Slots with tasks are complete, running or permanently failed, so only unused slots are filled.
    let mut number = 0;
    while free > 0 && number < total {
        if draft.is_full() {
            draft.rest.services.insert(id);
            return;
        }
        let s = all.get(&SlotKey::number(number));
        if s.is_none_or(|s| !is_live(draft, s) && was_stopped_early(draft, service, s)) {
            if service.schedule.is_some() {
                // Wait until the task of a replaced run has stopped.
                create(draft, service, TaskSlot::Number(number), TaskState::Ready, None);
                restart::release(draft, service, SlotKey::number(number));
            } else {
                create(draft, service, TaskSlot::Number(number), service.desired_state(), None);
            }
            reaper::run(draft, id, SlotKey::number(number));
            free -= 1;
        }
        number += 1;
    }
}

/// Whether the last task in the slot was stopped before it could complete or fail on its own.
fn was_stopped_early(draft: &Draft<'_>, service: &Service, slot: &Slot) -> bool {
    slot.newest().is_some_and(|t| match t.status.state {
        TaskState::Complete => false,
        TaskState::Failed | TaskState::Rejected => restart::allowed(&restart::policy(draft, service, t), slot, t),
        _ => true,
    })
}

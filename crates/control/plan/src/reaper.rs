//! Deletes task objects that are no longer needed, and the revisions that only they used. Never deletes a task that may
//! still be running.

use std::sync::Arc;

use skep_types::ServiceId;
use skep_types::object::{SlotKey, Task, TaskState};

use crate::draft::Draft;

/// Cleans up one slot.
pub(crate) fn run(draft: &mut Draft<'_>, id: ServiceId, key: SlotKey) {
    let now = draft.now;
    let tasks: Vec<Arc<Task>> = draft.tables.tasks_of_slot(id, key).cloned().collect();
    let mut kept = Vec::new();
    for t in tasks {
        let never_given = t.status.state < TaskState::Assigned;
        if t.desired == TaskState::Remove && (t.status.state.is_terminal() || never_given) {
            draft.delete_task(t.id);
            continue;
        }
        if never_given && !t.is_desired() {
            // The task was never assigned, so no agent will report that it stopped.
            draft.edit(t.id, |t| {
                t.status.state = TaskState::Shutdown;
                t.status.message = "shutdown".into();
                t.status.timestamp = now;
            });
        }
        kept.extend(draft.tables.task(t.id).cloned());
    }
    trim(draft, id, kept);
}

fn trim(draft: &mut Draft<'_>, id: ServiceId, mut tasks: Vec<Arc<Task>>) {
    let service = draft.tables.service(id).cloned();
    let attempts = service.as_ref().and_then(|s| s.spec.task.restart.as_ref()).map(|r| r.max_attempts).filter(|m| *m > 0);
    // Restart attempts are counted from the history, so it must be long enough.
    let attempts = attempts.map(|m| i64::try_from(m).unwrap_or(i64::MAX).saturating_add(1));
    let limit = attempts.unwrap_or_else(|| draft.tables.cluster().map_or(5, |c| c.spec.task_history_limit));
    let Ok(limit) = usize::try_from(limit) else { return };
    let newest = tasks.iter().max_by_key(|t| (t.meta.created_at, t.id));
    let (last, with_layer) = (newest.map(|t| t.id), newest.and_then(|t| crate::layer::awaited(t)));
    // The node would remove the layer with its task. That task must not displace the failures by which a node is avoided.
    tasks.retain(|t| Some(t.id) != with_layer);
    // Tasks on lost nodes cannot be deleted yet, and must not displace the attempts.
    let limit = limit.saturating_add(tasks.iter().filter(|t| t.is_evicted && !t.status.state.is_terminal()).count());
    let Some(mut surplus) = tasks.len().checked_sub(limit).filter(|s| *s > 0) else { return };
    let counts = |t: &Task| {
        attempts.is_some()
            && crate::restart::is_attempt(t)
            && service.as_ref().is_some_and(|s| s.revision == t.revision && s.iteration() == t.iteration)
    };
    tasks.sort_by_key(|t| (counts(t), t.status.timestamp, t.meta.created_at, t.id));
    for t in tasks {
        // The newest task shows whether the slot is filled, so it is kept even with a history limit of 0.
        let droppable =
            t.status.state.is_terminal() && !t.is_desired() && Some(t.id) != last && !is_judged_by(service.as_deref(), &t);
        if surplus > 0 && droppable {
            draft.delete_task(t.id);
            surplus -= 1;
        }
    }
}

/// Whether a running update still needs this task to count its failures. Each slot has at most one such task.
fn is_judged_by(service: Option<&skep_types::object::Service>, task: &Task) -> bool {
    let status = service.and_then(|s| s.update_status.as_ref());
    let under_way = status.filter(|u| u.state.is_under_way());
    under_way.is_some_and(|u| task.update == Some(u.started_at))
}

/// Deletes revisions that no task uses any more.
pub(crate) fn forget_revisions(draft: &mut Draft<'_>, id: ServiceId) {
    let current = draft.tables.service(id).map(|s| s.revision);
    let unused = |r: &u64| Some(*r) != current && !draft.tables.is_in_use(id, *r);
    let all: Vec<u64> = draft.tables.revisions(id).map(|(r, _)| r).filter(unused).collect();
    for r in all {
        draft.delete_revision(id, r);
    }
}

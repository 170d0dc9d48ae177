//! Evaluates the progress of an update: detects failed and overdue tasks and applies the failure action.

use std::sync::Arc;

use skep_state::{ObjectKey, Op, ROLLED_BACK, Rejection};
use skep_types::Time;
use skep_types::history::COMPOSE_LABEL;
use skep_types::object::{Service, Task, TaskState, UpdateState, UpdateStatus};
use skep_types::spec::{FailureAction, UpdateOrder};

use super::{Update, endpoints_compatible, next_revision};
use crate::draft::Draft;
use crate::{allocate, has_stopped, placement, restart, scale};

impl Update {
    /// Deadline for assigning a new task to a node, counted from the time at which it was released.
    fn placed_by(&self, task: &Task) -> Time {
        task.not_before.unwrap_or(task.meta.created_at).max(task.meta.created_at).after(self.config.monitor)
    }

    /// Extends the time that waiting tasks have to find a node while a stopping task may still hold the port or the
    /// resources that they need. With start-first, that can also be an old task whose replacement is starting. The time
    /// is extended to at most twice the time that a replacement waits for the previous task.
    pub(super) fn extend_time(&self, draft: &mut Draft<'_>, service: &Service) {
        let new = self.unsettled(draft, service);
        let on_its_way = |t: &Arc<Task>| t.status.state >= TaskState::Assigned;
        let frees = self.config.order == UpdateOrder::StartFirst && new.iter().any(on_its_way);
        if !frees && !draft.tables.stopping(service.id).any(|t| !has_stopped(&draft.tables, t)) {
            return;
        }
        let now = draft.now;
        for t in new {
            let waits = !on_its_way(&t) && t.desired != TaskState::Ready;
            if waits && self.placed_by(&t) <= now && now < t.meta.created_at.max(self.since).after(2 * restart::STOP_WAIT) {
                draft.edit(t.id, |t| t.not_before = Some(now));
            }
        }
    }

    /// Whether a task of the update counts as failed: it ended before it had run for the monitor period, or found no
    /// node within that time although no other service takes the room.
    pub(super) fn has_failed(&self, draft: &mut Draft<'_>, service: &Service, task: &Task) -> bool {
        if self.is_overdue(draft, service, task) {
            return true;
        }
        if task.status.state < TaskState::Assigned {
            if task.desired == TaskState::Ready {
                // The task waits for the previous one, which may hold the port or resources that it needs.
                return false;
            }
            let has_run = |other: &Arc<Task>| other.revision == task.revision && other.running_since.is_some();
            if task.home.is_some() && draft.tables.tasks_of_slot(service.id, task.slot_key()).any(has_run) {
                // It waits for the node of files that the new version may have converted.
                return false;
            }
            let due = self.placed_by(task);
            if task.status.err.is_some() && draft.now < due {
                draft.wake_slot(due, service.id, task.slot_key());
            }
            let is_refused = task.status.err.is_some() && draft.now >= due;
            // As in Docker, an update continues when other services have made room.
            return is_refused && !placement::is_taken_by_others(&draft.tables, draft.now, task);
        }
        task.status.state > TaskState::Running
            // Tasks that were stopped on request or lost with their node do not count as failed.
            && restart::is_attempt(task)
            && !has_done_its_work(draft, service, task)
            && task.running_since.is_none_or(|at| task.status.timestamp < at.after(self.config.monitor))
    }

    /// Whether a new task is not running after the whole progress deadline.
    fn is_overdue(&self, draft: &mut Draft<'_>, service: &Service, task: &Task) -> bool {
        let Some(deadline) = self.deadline else { return false };
        if task.status.state >= TaskState::Running {
            return false;
        }
        let due = task.meta.created_at.after(deadline);
        if draft.now < due {
            draft.wake_slot(due, service.id, task.slot_key());
        }
        draft.now >= due
    }

    /// Whether the update makes no progress: `overdue` has reached its deadline, and no other task started running
    /// within that time.
    fn is_stalled(&self, draft: &mut Draft<'_>, service: &Service, overdue: &Task) -> bool {
        let deadline = self.deadline.unwrap_or_default();
        let from = Time(draft.now.0.saturating_sub(i64::try_from(deadline.as_nanos()).unwrap_or(i64::MAX)));
        let progress = self.settled(draft, service, from).into_iter().filter_map(|t| t.running_since).max();
        match progress.map(|at| at.after(deadline)).filter(|due| draft.now < *due) {
            Some(due) => {
                draft.wake_slot(due, service.id, overdue.slot_key());
                false
            }
            None => true,
        }
    }

    /// Counts the failed tasks and applies the failure action. Returns true if that ended or paused the update.
    pub(super) fn handle_failures(&self, draft: &mut Draft<'_>, service: &Service) -> bool {
        if self.config.failure_action == FailureAction::Continue {
            return false;
        }
        let mut failed: Vec<Arc<Task>> =
            draft.tables.ended(service.id, service.revision).filter(|t| self.created(t)).cloned().collect();
        failed.extend(self.unsettled(draft, service));
        failed.retain(|t| self.has_failed(draft, service, t));
        let Some(last) = failed.iter().max_by_key(|t| (t.status.timestamp, t.id)) else { return false };
        let overdue = failed.iter().find(|t| self.is_overdue(draft, service, t)).cloned();
        let is_stalled = overdue.is_some_and(|t| self.is_stalled(draft, service, &t));
        // Both numbers are small enough to be exact in an f32.
        if !is_stalled && failed.len() as f32 / self.slots as f32 <= self.config.max_failure_ratio {
            return false;
        }
        let mut next = service.clone();
        let Some(status) = next.update_status.as_mut() else { return false };
        let cause = match self.deadline {
            Some(deadline) if is_stalled => format!("due to no progress within {deadline:?}"),
            _ => format!("due to failure or early termination of task {}", last.id),
        };
        match (self.rollback, self.config.failure_action) {
            (true, _) => {
                status.state = UpdateState::RollbackPaused;
                status.message = format!("rollback paused {cause}");
            }
            (false, FailureAction::Rollback) if next.previous_spec.is_some() => {
                status.state = UpdateState::RollbackStarted;
                status.message = format!("{ROLLED_BACK} {cause}");
                // The rollback must have a different start time than the update it undoes, even if the clock has not
                // advanced.
                status.started_at = draft.now.max(Time(status.started_at.0.saturating_add(1)));
                status.slots = 0;
                let Err(conflict) = roll_back(draft, next) else { return true };
                let message = format!(
                    "update paused {cause}; it cannot be rolled back: {conflict}. Change that service, then run 'service rollback {}'",
                    service.spec.name
                );
                let paused = |status| UpdateStatus { state: UpdateState::Paused, message, ..status };
                next = Service { update_status: service.update_status.clone().map(paused), ..service.clone() };
            }
            (false, _) => {
                status.state = UpdateState::Paused;
                status.message = format!("update paused {cause}");
            }
        }
        draft.put_service(next);
        true
    }
}

/// True if a task of a Compose file has ended with success, is not restarted, and was not a server. Docker's services count each end as a failure.
fn has_done_its_work(draft: &Draft<'_>, service: &Service, task: &Task) -> bool {
    task.status.state == TaskState::Complete
        && service.spec.task.container.labels.contains_key(COMPOSE_LABEL)
        && !restart::should_restart(&restart::policy(draft, service, task), TaskState::Complete)
        && service.ports.is_empty()
        && !skep_options::hosts::has_host(&service.spec)
        && crate::deploy::probe_of(&draft.tables, service).is_none()
        && draft.tables.tasks_of_slot(service.id, task.slot_key()).all(|other| other.id == task.id || !other.is_desired())
}

/// Restores the previous spec. Reuses the old revision number if that revision still exists. Fails without a change of the draft if another
/// service has taken a port or host name of that spec.
fn roll_back(draft: &mut Draft<'_>, mut service: Service) -> Result<(), Rejection> {
    let Some(previous) = service.previous_spec.take() else { return Ok(()) };
    let same_endpoint = endpoints_compatible(&previous.endpoint, &service.spec.endpoint);
    let known =
        draft.tables.revisions(service.id).find(|(r, t)| *r != service.revision && ***t == previous.task).map(|(r, _)| r);
    let revision = next_revision(&draft.tables, &service, same_endpoint, known);
    let updated = service.clone();
    service.spec = *previous;
    skep_options::keep_end(&updated.spec.labels, &mut service.spec.labels);
    // The update may have added or removed labels that have a state. The tables report those that this release cannot read.
    crate::protection::apply(&draft.tables, Some(&updated), &mut service);
    let options = skep_options::ServiceOptions::of(&service);
    scale::revise(&draft.tables, options.scale(), Some(&updated), &mut service, true);
    crate::backups::follow(&draft.tables, options.backup(), &updated, &mut service, draft.now);
    service.revision = revision;
    // If the addresses of the restored spec are no longer available, its tasks wait and show the error.
    let _ = allocate::service(&draft.tables, &mut service);
    draft.try_put(ObjectKey::Service(service.id), &Op::PutService(Box::new(service.clone())))?;
    if known != Some(revision) {
        draft.put_revision(service.id, revision, Arc::new(service.spec.task));
    }
    Ok(())
}

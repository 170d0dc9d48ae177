//! Determines from the tables how far the tasks of a service's current spec have come.

use std::sync::Arc;
use std::time::Duration;

use skep_state::Store;
use skep_types::object::{Service, SlotKey, Task, TaskState};
use skep_types::spec::ServiceMode;
use skep_types::{TaskId, Time};

use super::runs_at_each_update;
use crate::constraint::{admits, preselect};
use crate::slot::{Slot, ended_on_its_own, read_slots};
use crate::{needs_no_update, restart};

/// The reason why a service does not run.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Trouble {
    pub(super) outlook: Outlook,
    pub(super) reason: String,
    /// The task that has failed.
    pub(super) task: Option<TaskId>,
}

/// The chance that a trouble ends, best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outlook {
    /// Another task is starting, which was created at this time.
    Retrying(Time),
    /// The next task waits for a node, or for the restart delay.
    Waiting,
    /// The restart policy permits no further task.
    Final,
}

/// Progress of a slot, best first. That of a service is its worst.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Readiness {
    /// The task has ended with success, and is not restarted.
    Complete,
    /// The task has run for the monitor period.
    Stable,
    /// The task runs, and has passed its health check.
    Up,
    /// The task does not exist yet, is being prepared, waits for its health check, or is a job that still runs.
    Pending,
    /// A task has failed, or cannot start.
    Troubled(Trouble),
}

/// Returns the time for which a new task must run.
pub(super) fn monitor(service: &Service) -> Duration {
    service.spec.update.clone().unwrap_or_default().monitor
}

/// Returns why a task has ended or waits.
pub(super) fn cause(task: &Task) -> &str {
    task.status.err.as_deref().filter(|error| !error.is_empty()).unwrap_or("the program exited with code 0")
}

fn waiting(reason: &str) -> Readiness {
    Readiness::Troubled(Trouble { outlook: Outlook::Waiting, reason: reason.to_owned(), task: None })
}

/// Returns the progress of a service.
pub(super) fn of_service(store: &Store, service: &Service, now: Time) -> Readiness {
    // A deploy does not start a job with a schedule.
    if service.schedule.is_some() {
        return Readiness::Stable;
    }
    let slots = read_slots(store, service.id);
    let of = |slot: Option<&Slot>| slot.map_or(Readiness::Pending, |slot| of_slot(store, service, slot, now));
    let best = |count: u64| {
        // Slots of a larger number of replicas may remain as history.
        let mut all: Vec<Readiness> = slots.values().map(|slot| of(Some(slot))).collect();
        all.sort();
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        let missing = (all.len() < count).then_some(Readiness::Pending);
        all.into_iter().take(count).chain(missing).max().unwrap_or(Readiness::Stable)
    };
    let worst = match service.spec.mode {
        ServiceMode::Replicated { replicas } => best(replicas),
        ServiceMode::ReplicatedJob { total_completions, .. } => best(total_completions),
        ServiceMode::Global | ServiceMode::GlobalJob => {
            let nodes =
                preselect(store, &service.spec.task).filter(|node| node.accepts_tasks() && admits(&service.spec.task, node));
            let worst = nodes.map(|node| of(slots.get(&SlotKey::node(node.id)))).max();
            worst.unwrap_or_else(|| waiting("it has no task: no node meets its constraints"))
        }
    };
    let is_updating = service.update_status.as_ref().is_some_and(|update| update.state.is_under_way());
    if is_updating { worst.max(Readiness::Up) } else { worst }
}

/// Returns the reason why a job without a schedule has not succeeded, if one of its tasks has failed or cannot start.
pub(super) fn of_failed_job(store: &Store, service: &Service) -> Option<Trouble> {
    // Jobs have no monitor period, so the time has no effect.
    match runs_at_each_update(&service.spec).then(|| of_service(store, service, Time::default()))? {
        Readiness::Troubled(trouble) => Some(trouble),
        _ => None,
    }
}

/// True if a task of a job without a schedule has failed, and a new run would interrupt no other one.
pub(crate) fn is_between_attempts(store: &Store, service: &Service) -> bool {
    let runs = |task: &Arc<Task>| matches!(task.status.state, TaskState::Starting | TaskState::Running);
    of_failed_job(store, service).is_some_and(|trouble| trouble.task.is_some()) && !store.tasks_of_service(service.id).any(runs)
}

fn of_slot(store: &Store, service: &Service, slot: &Slot, now: Time) -> Readiness {
    let is_job = service.spec.mode.is_job();
    let policy = service.spec.task.restart.clone().unwrap_or_default();
    let is_live = |task: &&Arc<Task>| task.is_desired() && !task.status.state.is_terminal();
    let is_current = |task: &&Arc<Task>| {
        task.iteration == service.iteration() && (task.revision == service.revision || needs_no_update(store, task))
    };
    let has_succeeded = |task: &Task| {
        task.status.state == TaskState::Complete && (is_job || !restart::should_restart(&policy, TaskState::Complete))
    };
    let tasks = || slot.tasks.iter().filter(is_current);
    let failures: Vec<&Arc<Task>> = tasks().filter(|task| ended_on_its_own(task) && !has_succeeded(task)).collect();
    let failed = |outlook| {
        let last = failures.last()?;
        let reason = match failures.len() {
            1 => format!("its task ended: {}", cause(last)),
            count => format!("{count} tasks ended: {}", cause(last)),
        };
        Some(Readiness::Troubled(Trouble { outlook, reason, task: Some(last.id) }))
    };
    let Some(task) = tasks().filter(is_live).max_by_key(|task| task.status.state) else {
        if tasks().any(|task| has_succeeded(task)) {
            return Readiness::Complete;
        }
        let is_final = failures.last().is_some_and(|last| !restart::allowed(&policy, slot, last));
        // An update has not reached a slot in which an old task runs.
        let idle = if slot.tasks.iter().any(|task| is_live(&task)) { Readiness::Pending } else { waiting("it has no task") };
        return failed(if is_final { Outlook::Final } else { Outlook::Waiting }).unwrap_or(if tasks().next().is_none() {
            Readiness::Pending
        } else {
            idle
        });
    };
    let progress = match task.status.state {
        TaskState::Running if is_job => Readiness::Pending,
        TaskState::Running if task.running_since.is_none_or(|since| since.after(monitor(service)) <= now) => {
            return Readiness::Stable;
        }
        TaskState::Running => Readiness::Up,
        TaskState::Starting => Readiness::Pending,
        // A replacement finds no node while the old task, which is stopping, has its port.
        _ if task.status.err.is_some() && !slot.tasks.iter().any(|old| is_stopping(store, old)) => return waiting(cause(task)),
        _ => Readiness::Pending,
    };
    failed(if task.desired == TaskState::Ready { Outlook::Waiting } else { Outlook::Retrying(task.meta.created_at) })
        .unwrap_or(progress)
}

fn is_stopping(store: &Store, task: &Task) -> bool {
    !task.is_desired() && !crate::has_stopped(store, task)
}

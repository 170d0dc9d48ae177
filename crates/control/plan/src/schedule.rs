//! Runs of scheduled jobs. Each run is one iteration of the job. Everything that a decision depends on is in the tables, so a new leader
//! neither repeats nor forgets a run.
//!
//! ```text
//!            due                    all tasks complete ──► Succeeded
//! (waiting) ─────► Running ───────► gave up, or too long ► Failed
//!            │        ▲  └────────► a newer run started ─► Stopped
//!            │        └─ end of the previous run (`wait`)
//!            ├─ the previous run is active (`skip`) ─────► Skipped
//!            └─ noticed too late ────────────────────────► Missed
//! ```
//!
//! A due time is found by searching backwards from the present. So a thousand missed times cost one check and at most one run.

mod dependencies;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use skep_options::calendar::offset_at;
use skep_options::schedule::{Overlap, Schedule, Times, Trigger};
use skep_state::{ObjectKey, Store};
use skep_types::object::{JobStatus, Service, SlotKey, Task, TaskState};
use skep_types::schedule::{JobSchedule, NextRun, OffsetChange, Run, RunCause, RunOutcome};
use skep_types::spec::{ServiceMode, ServiceSpec};
use skep_types::{ServiceId, Time};

use crate::Due;
use crate::draft::Draft;
use crate::slot::read_slots;
use dependencies::{find, follows};

/// A run that starts this late is punctual: electing a leader and the periodic scan take less.
const PUNCTUAL: Duration = Duration::from_secs(10);
/// A plan from further in the future was made with a wrong clock. The clocks of managers differ by at most 50 minutes.
const WRONG_CLOCK: Duration = Duration::from_secs(3600);
/// A task that was restarted after a failure counts as working after this time.
const STABLE: Duration = Duration::from_secs(60);

/// True if tasks may be created: the service has no schedule, or a run is active.
pub(crate) fn is_open(service: &Service) -> bool {
    service.schedule.as_ref().is_none_or(|schedule| schedule.active().is_some())
}

/// Calculates the next run.
fn plan_next(schedule: &mut JobSchedule, settings: &Schedule, now: Time) {
    // The clock of the previous leader may have been fast. A due time must not count twice.
    let decided = schedule.runs.iter().filter(|run| run.cause == RunCause::Schedule).map(|run| run.until.unwrap_or(run.due));
    let from = decided.chain(schedule.waiting).filter(|due| *due <= now.after(WRONG_CLOCK)).fold(now, Time::max);
    schedule.planned_at = now;
    schedule.next = match &settings.trigger {
        Trigger::Times(times) if !settings.is_paused => {
            let run = |at| NextRun { at, offset: offset_at(&schedule.zone, at) };
            times.next(&schedule.zone, from).map(run)
        }
        _ => None,
    };
}

fn omitted(due: Time, cause: RunCause, outcome: RunOutcome) -> Run {
    Run { due, until: None, cause, iteration: None, started: None, ended: None, outcome }
}

/// Starts a new iteration of a job.
fn begin(service: &mut Service, schedule: &mut JobSchedule, due: Time, cause: RunCause, now: Time) {
    let iteration = service.iteration().map_or(0, |last| last + 1);
    service.job = Some(JobStatus { iteration, last_execution: now });
    let (iteration, started) = (Some(iteration), Some(now));
    schedule.record(Run { due, until: None, cause, iteration, started, ended: None, outcome: RunOutcome::Running });
}

/// Ends the active run.
fn end(schedule: &mut JobSchedule, outcome: RunOutcome, at: Time) {
    for run in schedule.runs.iter_mut().filter(|run| run.outcome == RunOutcome::Running) {
        (run.outcome, run.ended) = (outcome, Some(at));
    }
    schedule.successes += u64::from(outcome == RunOutcome::Succeeded);
}

/// Sets the schedule of a service that was created or has a new spec. `zone` contains the changes of its time zone. A job with a schedule
/// only runs at once if `is_requested`.
///
/// # Errors
/// Returns a text that names the wrong label.
pub fn revise(
    store: &Store,
    settings: Option<&Schedule>,
    old: Option<&Service>,
    service: &mut Service,
    zone: Vec<OffsetChange>,
    is_requested: bool,
    now: Time,
) -> Result<(), String> {
    let Some(settings) = settings else {
        service.schedule = None;
        return Ok(());
    };
    dependencies::check(settings, store, &service.spec)?;
    service.job = Some(old.and_then(|old| old.job).unwrap_or_default());
    let mut schedule = match old {
        Some(Service { schedule: Some(schedule), .. }) => JobSchedule::clone(schedule),
        Some(Service { job: Some(job), .. }) => {
            // The present iteration of a job that had no schedule continues.
            let (due, iteration) = (job.last_execution, Some(job.iteration));
            let run = Run { iteration, started: Some(due), ..omitted(due, RunCause::Request, RunOutcome::Running) };
            JobSchedule { runs: vec![run], ..JobSchedule::default() }
        }
        _ => JobSchedule::default(),
    };
    if settings.is_paused {
        schedule.waiting = None;
    }
    let labels = |spec: &ServiceSpec| -> Vec<(String, String)> {
        let all = spec.labels.iter().filter(|(key, _)| key.starts_with(skep_options::SCHEDULE));
        all.map(|(key, value)| (key.clone(), value.clone())).collect()
    };
    if schedule.zone != zone || old.is_none_or(|old| labels(&old.spec) != labels(&service.spec)) {
        schedule.zone = zone;
        plan_next(&mut schedule, settings, now);
    }
    if let Trigger::After(names) = &settings.trigger {
        // Only later successes count. Those of jobs that do not exist yet are all later.
        let present = successes(store, &service.spec, names);
        let known = if is_requested { BTreeMap::new() } else { std::mem::take(&mut schedule.seen) };
        schedule.seen = present.map(|(id, count)| (id, known.get(&id).copied().unwrap_or(count))).collect();
    }
    if is_requested {
        end(&mut schedule, RunOutcome::Stopped, now);
        begin(service, &mut schedule, now, RunCause::Request, now);
    }
    service.schedule = Some(Box::new(schedule));
    Ok(())
}

/// Replaces the changes of a service's time zone. Returns `None` if they are the same.
#[must_use]
pub fn with_zone(service: &Service, settings: &Schedule, zone: Vec<OffsetChange>, now: Time) -> Option<Service> {
    let old = service.schedule.as_deref().filter(|schedule| schedule.zone != zone)?;
    let mut schedule = JobSchedule { zone, ..old.clone() };
    if old.next.is_some_and(|next| next.at > now) {
        plan_next(&mut schedule, settings, now);
    }
    Some(Service { schedule: Some(Box::new(schedule)), ..service.clone() })
}

/// Starts a job that is due, and wakes the planner for its next time. Returns the service with these changes.
pub(crate) fn start(draft: &mut Draft<'_>, old: Arc<Service>) -> Arc<Service> {
    let old = end_overdue(draft, old);
    let Some(schedule) = old.schedule.as_deref() else { return old };
    let now = draft.now;
    let is_due = schedule.planned_at > now.after(WRONG_CLOCK) || schedule.next.is_some_and(|next| next.at <= now);
    let settings = if is_due || skep_options::follows_jobs(&old.spec.labels) {
        draft.tables.options(old.id).schedule().cloned()
    } else {
        None
    };
    let mut schedule = schedule.clone();
    if let Some(settings) = settings {
        let is_failing = schedule.active().is_some() && is_failing(&draft.tables, &old, now);
        let mut job = Job { service: Service::clone(&old), schedule, overlap: settings.overlap, is_failing, now };
        match &settings.trigger {
            _ if crate::recovery::is_rehearsal(&draft.tables) => plan_next(&mut job.schedule, &settings, now),
            Trigger::Times(times) => job.check_times(times, &settings),
            Trigger::After(names) if !settings.is_paused => job.check_dependencies(draft, names),
            Trigger::After(_) => {}
        }
        schedule = job.schedule.clone();
        if old.schedule.as_deref() != Some(&schedule) {
            job.service.schedule = Some(Box::new(job.schedule));
            put(draft, job.service);
        }
    }
    if let Some(at) = schedule.next.map(|next| next.at).into_iter().chain(deadline(&draft.tables, old.id, &schedule)).min() {
        draft.wake(at, Due::Run(old.id));
    }
    draft.tables.service(old.id).cloned().unwrap_or(old)
}

/// Returns the end of the time limit of the active run.
fn deadline(store: &Store, id: ServiceId, schedule: &JobSchedule) -> Option<Time> {
    Some(schedule.active()?.started?.after(store.options(id).schedule()?.timeout?))
}

/// Ends a run that has exceeded its time limit, unless its tasks have ended while there was no leader.
fn end_overdue(draft: &mut Draft<'_>, service: Arc<Service>) -> Arc<Service> {
    let deadline = service.schedule.as_deref().and_then(|schedule| deadline(&draft.tables, service.id, schedule));
    if deadline.is_none_or(|deadline| deadline > draft.now) || outcome(&draft.tables, &service).is_some() {
        return service;
    }
    close(draft, Service::clone(&service), RunOutcome::Failed, draft.now);
    draft.tables.service(service.id).cloned().unwrap_or(service)
}

/// Writes a job, and plans the jobs that wait for it.
fn put(draft: &mut Draft<'_>, service: Service) {
    let waiting = draft.tables.followers().filter(|other| follows(&other.spec, &service.spec.name)).map(|other| other.id);
    let waiting: Vec<ServiceId> = waiting.collect();
    draft.rest.services.extend(waiting);
    draft.put_service(service);
}

/// A job that may have to start.
struct Job {
    service: Service,
    schedule: JobSchedule,
    overlap: Overlap,
    /// The active run fails again and again.
    is_failing: bool,
    now: Time,
}

impl Job {
    /// Decides on the latest due time.
    fn check_times(&mut self, times: &Times, settings: &Schedule) {
        let (schedule, now) = (&mut self.schedule, self.now);
        let is_valid = schedule.planned_at <= now.after(WRONG_CLOCK);
        if let Some(next) = schedule.next.filter(|next| is_valid && next.at <= now) {
            let due = times.latest(&schedule.zone, now).map_or(next.at, |due| due.max(next.at));
            if due > next.at {
                let last = times.latest(&schedule.zone, Time(due.0 - 1)).filter(|last| *last > next.at);
                schedule.record(Run { until: last, ..omitted(next.at, RunCause::Schedule, RunOutcome::Missed) });
            }
            let following = times.next(&schedule.zone, now).unwrap_or(due);
            let limit = times.late.unwrap_or(following.since(due) / 2).max(PUNCTUAL);
            if now.since(due) > limit {
                schedule.record(omitted(due, RunCause::Schedule, RunOutcome::Missed));
            } else {
                self.trigger(due, RunCause::Schedule);
            }
        }
        plan_next(&mut self.schedule, settings, now);
    }

    /// Starts the job if all jobs on which it depends have succeeded since its last start, and none of them is about to run again.
    fn check_dependencies(&mut self, draft: &mut Draft<'_>, names: &[String]) {
        let store = &draft.tables;
        let all: Vec<&Arc<Service>> = names.iter().filter_map(|name| find(store, &self.service.spec, name)).collect();
        let is_ready = all.len() == names.len()
            && all.iter().all(|other| has_succeeded(other, &self.schedule) && !is_busy(store, other, self.now));
        let is_waiting = self.schedule.active().is_some() && !self.is_failing && self.overlap == Overlap::Wait;
        if !is_ready || is_waiting {
            return;
        }
        let keys: Vec<ObjectKey> = all.iter().map(|other| ObjectKey::Service(other.id)).collect();
        self.schedule.seen = successes(store, &self.service.spec, names).collect();
        self.trigger(self.now, RunCause::Dependencies);
        keys.into_iter().for_each(|key| draft.depend_on(key));
    }

    fn trigger(&mut self, due: Time, cause: RunCause) {
        let schedule = &mut self.schedule;
        if schedule.active().is_some() {
            match self.overlap {
                _ if self.is_failing => end(schedule, RunOutcome::Failed, self.now),
                Overlap::Replace if never_ends(schedule) => end(schedule, RunOutcome::Failed, self.now),
                Overlap::Replace => end(schedule, RunOutcome::Stopped, self.now),
                Overlap::Wait if schedule.waiting.is_none() => {
                    schedule.waiting = Some(due);
                    return;
                }
                Overlap::Wait | Overlap::Skip => return schedule.record(omitted(due, cause, RunOutcome::Skipped)),
            }
        }
        begin(&mut self.service, schedule, due, cause, self.now);
    }
}

/// True if the two runs before the active one have not completed either. Replacing a single slow run is what the user has chosen.
fn never_ends(schedule: &JobSchedule) -> bool {
    let ended = schedule.runs.iter().rev().filter(|run| run.ended.is_some());
    ended.take_while(|run| run.outcome != RunOutcome::Succeeded).nth(1).is_some()
}

/// Returns the number of successful runs of each of these jobs.
fn successes(store: &Store, of: &ServiceSpec, names: &[String]) -> impl Iterator<Item = (ServiceId, u64)> {
    let all = names.iter().filter_map(|name| find(store, of, name));
    all.map(|other| (other.id, other.schedule.as_ref().map_or(0, |schedule| schedule.successes)))
}

/// True if a job has succeeded since another one, with this schedule, started last.
fn has_succeeded(job: &Service, waiting: &JobSchedule) -> bool {
    let seen = waiting.seen.get(&job.id).copied().unwrap_or(0);
    job.schedule.as_ref().is_some_and(|schedule| schedule.successes > seen)
}

/// True if a job is running or about to run.
fn is_busy(store: &Store, job: &Service, now: Time) -> bool {
    let Some(schedule) = &job.schedule else { return false };
    let follows_finished_jobs = || match store.options(job.id).schedule() {
        Some(Schedule { trigger: Trigger::After(names), is_paused: false, .. }) => {
            names.iter().all(|name| find(store, &job.spec, name).is_some_and(|other| has_succeeded(other, schedule)))
        }
        _ => false,
    };
    schedule.active().is_some()
        || schedule.waiting.is_some()
        || schedule.next.is_some_and(|next| next.at <= now)
        || follows_finished_jobs()
}

/// True if a task of the active run has failed, and its replacement does not work yet. Such a run does not delay the next one: with the
/// default restart policy, it would never end.
fn is_failing(store: &Store, service: &Service, now: Time) -> bool {
    read_slots(store, service.id).values().any(|slot| {
        let tasks: Vec<&Arc<Task>> = slot.tasks.iter().filter(|task| task.iteration == service.iteration()).collect();
        let works = tasks.last().is_some_and(|task| match task.status.state {
            TaskState::Running => task.running_since.is_some_and(|since| now.since(since) >= STABLE),
            state => state == TaskState::Complete,
        });
        !works && tasks.iter().any(|task| matches!(task.status.state, TaskState::Failed | TaskState::Rejected))
    })
}

/// Records the end of a run, and starts one that has waited for it. Called after the tasks of the service were planned.
pub(crate) fn finish(draft: &mut Draft<'_>, id: ServiceId) {
    let Some(service) = draft.tables.service(id) else { return };
    let Some(schedule) = service.schedule.as_deref().filter(|schedule| schedule.active().is_some()) else { return };
    let slots = (id, SlotKey(0))..=(id, SlotKey(u128::MAX));
    if draft.rest.services.contains(&id) || draft.rest.slots.range(slots).next().is_some() {
        // Not all tasks are planned yet.
        return;
    }
    let Some((outcome, at)) = outcome(&draft.tables, service) else { return };
    let started = schedule.active().and_then(|run| run.started).unwrap_or(draft.now);
    close(draft, Service::clone(service), outcome, at.min(draft.now).max(started));
}

fn close(draft: &mut Draft<'_>, mut service: Service, outcome: RunOutcome, at: Time) {
    let id = service.id;
    let now = draft.now;
    let Some(mut schedule) = service.schedule.take() else { return };
    end(&mut schedule, outcome, at);
    if let Some(due) = schedule.waiting.take() {
        begin(&mut service, &mut schedule, due, RunCause::Schedule, now);
    }
    service.schedule = Some(schedule);
    put(draft, service);
    // Creates the tasks of a run that has waited, or starts this job if it depends on others.
    draft.rest.services.insert(id);
}

/// Returns the result of the active run and the time of its last change. `None` while tasks are running, or if there are none yet.
fn outcome(store: &Store, service: &Service) -> Option<(RunOutcome, Time)> {
    let is_current = |task: &&Arc<Task>| task.iteration == service.iteration() && task.desired < TaskState::Remove;
    let (mut slots, mut complete, mut last) = (BTreeSet::new(), 0, Time(0));
    for task in store.tasks_of_service(service.id).filter(is_current) {
        let is_complete = task.status.state == TaskState::Complete;
        if task.is_desired() && !is_complete {
            return None;
        }
        slots.insert(task.slot_key());
        complete += u64::from(is_complete);
        last = last.max(task.status.timestamp);
    }
    let desired_tasks = match service.spec.mode {
        ServiceMode::ReplicatedJob { total_completions, .. } => total_completions,
        _ if slots.is_empty() => return None,
        _ => slots.len() as u64,
    };
    match complete >= desired_tasks {
        true => Some((RunOutcome::Succeeded, last)),
        false if slots.is_empty() => None,
        false => Some((RunOutcome::Failed, last)),
    }
}

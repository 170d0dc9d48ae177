//! Checks of scheduled jobs: each due time counts exactly once, whatever happens to the managers.

use std::collections::BTreeMap;
use std::sync::Mutex;

use skep_options::{SCHEDULE, SCHEDULE_SPREAD, SCHEDULE_ZONE};
use skep_state::{Change, Store};
use skep_types::object::Service;
use skep_types::schedule::{JobSchedule, RunCause};
use skep_types::spec::ServiceSpec;
use skep_types::sync::lock;
use skep_types::{ServiceId, Time};

/// The iteration that started for each due time.
#[derive(Debug, Default)]
pub(crate) struct Runs(Mutex<BTreeMap<(ServiceId, Time), u64>>);

/// Returns how many entries of the history contain a due time. A run that is about to start counts, too.
fn records(schedule: &JobSchedule, due: Time) -> usize {
    let runs = schedule.runs.iter().filter(|run| run.cause == RunCause::Schedule);
    let recorded = runs.filter(|run| (run.due..=run.until.unwrap_or(run.due)).contains(&due)).count();
    recorded + usize::from(schedule.waiting == Some(due))
}

/// Returns the time between two due times in nanoseconds, if it is always the same. Calculated from the labels of the simulated jobs, so that
/// an error in the planner's calendar is found.
fn period(spec: &ServiceSpec) -> Option<i64> {
    if [SCHEDULE_ZONE, SCHEDULE_SPREAD].iter().any(|label| spec.labels.contains_key(*label)) {
        return None;
    }
    let seconds = match spec.labels.get(SCHEDULE)?.as_str() {
        "* * * * *" => 60,
        times => times.strip_prefix("every ")?.strip_suffix('s')?.parse().ok().filter(|seconds: &i64| *seconds > 0)?,
    };
    Some(seconds * 1_000_000_000)
}

/// Checks a job whose next due time has changed: all due times before it are in the history exactly once.
fn check_decision(spec: &ServiceSpec, before: &JobSchedule, after: &JobSchedule) -> Result<(), String> {
    let Some(Time(first)) = before.next.map(|next| next.at) else { return Ok(()) };
    let end = after.next.map_or(0, |next| next.at.0).max(first + 1);
    // Without a fixed period, only the first due time is known.
    let period = period(spec).and_then(|period| usize::try_from(period).ok()).unwrap_or(usize::MAX);
    let wrong = (first..end).step_by(period).map(Time).find(|due| records(after, *due) != 1);
    match wrong {
        Some(due) => {
            let (name, count) = (&spec.name, records(after, due));
            Err(format!("job {name} was due at {due:?}, which is in its history {count} times: {before:?} became {after:?}"))
        }
        None => Ok(()),
    }
}

/// Checks a job that a user has changed: it only runs at once if that was requested.
fn check_update(old: &Service, new: &Service) -> Result<(), String> {
    let is_rollback = old.previous_spec.as_deref() == Some(&new.spec);
    let is_requested = old.spec.task.force_update != new.spec.task.force_update && !is_rollback;
    let expected = old.iteration().map(|iteration| iteration + u64::from(is_requested));
    if new.iteration() == expected {
        return Ok(());
    }
    let (name, before, after) = (&new.spec.name, old.iteration(), new.iteration());
    Err(format!("an update of job {name} has changed its iteration from {before:?} to {after:?}; requested: {is_requested}"))
}

fn check_change(old: &Service, new: &Service) -> Result<(), String> {
    match old.schedule.as_ref().zip(new.schedule.as_ref()) {
        Some(_) if old.spec != new.spec => check_update(old, new),
        Some((before, after)) if before.next != after.next => check_decision(&new.spec, before, after),
        _ => Ok(()),
    }
}

impl Runs {
    /// Checks the jobs that a transaction changes.
    pub(super) fn check(&self, changes: &[Change]) -> Result<(), String> {
        let mut known = lock(&self.0);
        for change in changes {
            let Change::Service { id, old, new: Some(new) } = change else { continue };
            if let Some(old) = old {
                check_change(old, new)?;
            }
            let runs = new.schedule.iter().flat_map(|schedule| &schedule.runs);
            for run in runs.filter(|run| run.cause == RunCause::Schedule) {
                let Some(iteration) = run.iteration else { continue };
                let first = *known.entry((*id, run.due)).or_insert(iteration);
                if first != iteration {
                    let name = &new.spec.name;
                    return Err(format!("job {name} ran twice for {:?}: in the iterations {first} and {iteration}", run.due));
                }
            }
        }
        Ok(())
    }
}

/// Returns the jobs that are due according to the leader's clock.
pub(super) fn overdue(store: &Store, now: Time) -> impl Iterator<Item = ServiceId> {
    let is_due = move |service: &&std::sync::Arc<Service>| {
        service.schedule.as_ref().and_then(|schedule| schedule.next).is_some_and(|next| next.at <= now)
    };
    store.services().filter(is_due).map(|service| service.id)
}

#[cfg(test)]
mod tests {
    use skep_types::schedule::{NextRun, Run, RunOutcome};

    use super::*;

    const SECOND: i64 = 1_000_000_000;

    /// Returns the state of a job with these recorded due times, each with its last one, and with this next run. Times are in seconds.
    fn state(runs: &[(i64, i64)], next: i64) -> JobSchedule {
        let (cause, outcome) = (RunCause::Schedule, RunOutcome::Missed);
        let run = |(due, until): &(i64, i64)| {
            let (due, until) = (Time(due * SECOND), Some(Time(until * SECOND)));
            Run { due, until, cause, iteration: None, started: None, ended: None, outcome }
        };
        let next = Some(NextRun { at: Time(next * SECOND), offset: 0 });
        JobSchedule { next, runs: runs.iter().map(run).collect(), ..JobSchedule::default() }
    }

    #[test]
    fn each_due_time_must_be_recorded_once() {
        let labels = [(SCHEDULE.to_owned(), "every 10s".to_owned())].into();
        let spec = ServiceSpec { labels, ..ServiceSpec::default() };
        let check = |runs: &[(i64, i64)], next| check_decision(&spec, &state(&[], 20), &state(runs, next)).is_ok();
        assert!(check(&[(20, 20)], 30) && check(&[(20, 40), (50, 50)], 60));
        assert!(!check(&[], 30), "not recorded");
        assert!(!check(&[(20, 30), (50, 50)], 60), "one time is missing");
        assert!(!check(&[(20, 50), (50, 50)], 60), "recorded twice");
    }
}

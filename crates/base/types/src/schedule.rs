//! Schedules of jobs: when a job runs next, and its latest runs. All of it is stored with the service, so that a new leader continues.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{ServiceId, Time};

/// Number of runs that are kept for each job.
pub const MAX_RUNS: usize = 10;

/// A moment at which the offset of a time zone changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetChange {
    /// Time of the change.
    pub at: Time,
    /// New offset from UTC in seconds. Positive values are east of Greenwich.
    pub offset: i32,
}

/// The next regular run of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextRun {
    /// Due time.
    pub at: Time,
    /// Offset of the job's time zone at that time, in seconds, for clients that show the local time.
    pub offset: i32,
}

/// Reason for which a job runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunCause {
    /// A time of its schedule.
    Schedule,
    /// Other jobs have succeeded.
    Dependencies,
    /// A user has started it.
    Request,
}

impl RunCause {
    /// Name in the API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Schedule => "schedule",
            Self::Dependencies => "dependencies",
            Self::Request => "request",
        }
    }
}

/// State or result of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunOutcome {
    /// The job is running.
    Running,
    /// All tasks have completed.
    Succeeded,
    /// A task has failed, and its restart policy permits no further attempt.
    Failed,
    /// A newer run has replaced this one.
    Stopped,
    /// Did not start, because the previous run was still active.
    Skipped,
    /// Did not start, because there was no leader until it was too late.
    Missed,
}

impl RunOutcome {
    /// Name in the API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Stopped => "stopped",
            Self::Skipped => "skipped",
            Self::Missed => "missed",
        }
    }

    /// True for runs that never started.
    #[must_use]
    pub fn is_omitted(self) -> bool {
        matches!(self, Self::Skipped | Self::Missed)
    }
}

/// A run of a job, or several consecutive due times without a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// Due time, or time of the request.
    pub due: Time,
    /// The last due time without a run, if there are several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Time>,
    /// Reason for the run.
    pub cause: RunCause,
    /// Iteration of the job ([`crate::object::JobStatus::iteration`]). `None` if it did not start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub iteration: Option<u64>,
    /// Start time. `None` if it did not start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started: Option<Time>,
    /// End time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<Time>,
    /// State or result.
    pub outcome: RunOutcome,
}

/// State of a job with a schedule.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct JobSchedule {
    /// The next regular run. `None` if the schedule is paused, and for jobs that run after others.
    #[serde(default)]
    pub next: Option<NextRun>,
    /// Time at which `next` was calculated. If it is in the future, the clock of a manager was wrong.
    #[serde(default)]
    pub planned_at: Time,
    /// Changes of the time zone's offset, in order. The first offset also applies to earlier times. Empty for UTC.
    #[serde(default)]
    pub zone: Vec<OffsetChange>,
    /// Due time of a run that starts when the active one has ended.
    #[serde(default)]
    pub waiting: Option<Time>,
    /// Number of successful runs.
    #[serde(default)]
    pub successes: u64,
    /// Number of successful runs of each job on which this one depends, at the time when this one started last.
    #[serde(default)]
    pub seen: BTreeMap<ServiceId, u64>,
    /// The latest runs, oldest first, at most [`MAX_RUNS`].
    #[serde(default)]
    pub runs: Vec<Run>,
}

impl JobSchedule {
    /// Returns the active run. There is at most one.
    #[must_use]
    pub fn active(&self) -> Option<&Run> {
        self.runs.iter().find(|run| run.outcome == RunOutcome::Running)
    }

    /// Returns the first due time that was skipped because of the active run, if that run seems to hang: it has displaced several runs, and
    /// takes more than twice as long as each recorded success. Some jobs always take longer than their period.
    #[must_use]
    pub fn stuck_since(&self) -> Option<Time> {
        let started = self.active()?.started?;
        let later = self.runs.iter().skip_while(|run| run.outcome != RunOutcome::Running);
        let mut skipped = later.filter(|run| run.outcome == RunOutcome::Skipped).peekable();
        let first = skipped.peek()?.due;
        let last = skipped.last().map(|run| run.until.unwrap_or(run.due))?;
        let successes = self.runs.iter().filter(|run| run.outcome == RunOutcome::Succeeded);
        let longest = successes.filter_map(|run| Some(run.ended?.since(run.started?))).max().unwrap_or_default();
        (last > first && last.since(started) > longest.saturating_mul(2)).then_some(first)
    }

    /// Adds a run to the history. Consecutive due times with the same reason for not running become one entry: otherwise, a long run of
    /// a frequent job would displace all others.
    pub fn record(&mut self, run: Run) {
        if let Some(last) = self.runs.last_mut()
            && run.outcome.is_omitted()
            && (last.outcome, last.cause) == (run.outcome, run.cause)
        {
            last.until = Some(run.until.unwrap_or(run.due));
            return;
        }
        self.runs.push(run);
        if self.runs.len() > MAX_RUNS {
            // The active run stays, because its end has to be recorded.
            let oldest = self.runs.iter().position(|run| run.outcome != RunOutcome::Running);
            self.runs.remove(oldest.unwrap_or(0));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(due: i64, outcome: RunOutcome) -> Run {
        Run { due: Time(due), until: None, cause: RunCause::Schedule, iteration: None, started: None, ended: None, outcome }
    }

    #[test]
    fn history_is_bounded_and_keeps_the_active_run() {
        let mut schedule = JobSchedule::default();
        schedule.record(run(0, RunOutcome::Running));
        for due in 1..100 {
            schedule.record(run(due, if due % 2 == 0 { RunOutcome::Skipped } else { RunOutcome::Missed }));
        }
        assert_eq!((schedule.runs.len(), schedule.active().map(|run| run.due)), (MAX_RUNS, Some(Time(0))));
        assert_eq!(schedule.runs.last().map(|run| run.due), Some(Time(99)));
    }

    #[test]
    fn consecutive_omitted_runs_are_one_entry() {
        let mut schedule = JobSchedule::default();
        for due in 0..100 {
            schedule.record(run(due, RunOutcome::Skipped));
        }
        assert_eq!(schedule.runs, [Run { until: Some(Time(99)), ..run(0, RunOutcome::Skipped) }]);
        schedule.record(run(100, RunOutcome::Missed));
        assert_eq!(schedule.runs.len(), 2);
    }

    #[test]
    fn run_is_stuck_after_several_skips_and_twice_its_usual_time() {
        let stuck_at = |usual: i64| {
            let mut schedule = JobSchedule::default();
            schedule.record(Run { started: Some(Time(0)), ended: Some(Time(usual)), ..run(0, RunOutcome::Succeeded) });
            schedule.record(run(10, RunOutcome::Skipped));
            schedule.record(Run { started: Some(Time(100)), ..run(100, RunOutcome::Running) });
            (110..900).step_by(10).find_map(|due| {
                schedule.record(run(due, RunOutcome::Skipped));
                Some((due, schedule.stuck_since()?))
            })
        };
        assert_eq!([stuck_at(1), stuck_at(35)], [Some((120, Time(110))), Some((180, Time(110)))]);
    }
}

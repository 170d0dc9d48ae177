//! The labels that give a job its schedule.

use std::time::Duration;

use skep_types::Time;
use skep_types::schedule::OffsetChange;
use skep_types::spec::ServiceSpec;
use skep_units::duration;

use crate::calendar::{Calendar, fixed_number};
use crate::{
    SCHEDULE, SCHEDULE_AFTER, SCHEDULE_LATE, SCHEDULE_OVERLAP, SCHEDULE_PAUSE, SCHEDULE_SPREAD, SCHEDULE_TIMEOUT, SCHEDULE_ZONE,
};

/// Max jobs on which a job can depend. Each of them is checked whenever one of them ends.
const MAX_DEPENDENCIES: usize = 20;

/// When a job runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Schedule {
    /// The cause of runs.
    pub trigger: Trigger,
    /// Reaction to a run that is still active.
    pub overlap: Overlap,
    /// No run starts automatically.
    pub is_paused: bool,
    /// Time after which a run is stopped, and counts as failed.
    pub timeout: Option<Duration>,
}

/// The cause of runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Trigger {
    /// Times of a calendar.
    Times(Times),
    /// Names of jobs that have to succeed first.
    After(Vec<String>),
}

/// Reaction to a due time while the previous run is active.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Overlap {
    /// Skip the new run.
    Skip,
    /// Start the new run afterwards.
    Wait,
    /// Stop the previous run.
    Replace,
}

/// Due times.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Times {
    calendar: Calendar,
    zone: String,
    /// How late a run may start. `None` means half of the time until the next run.
    pub late: Option<Duration>,
    /// Delay that is fixed for this job.
    delay: Duration,
}

impl Times {
    /// Returns the latest due time.
    pub fn latest(&self, zone: &[OffsetChange], now: Time) -> Option<Time> {
        self.calendar.latest(zone, self.without_delay(now)).map(|at| at.after(self.delay))
    }

    /// Returns the first due time after `now`.
    pub fn next(&self, zone: &[OffsetChange], now: Time) -> Option<Time> {
        self.calendar.next(zone, self.without_delay(now)).map(|at| at.after(self.delay))
    }

    fn without_delay(&self, at: Time) -> Time {
        Time(at.0.saturating_sub(Time(0).after(self.delay).0))
    }
}

impl Schedule {
    /// Reads the labels of a service. Returns `None` if it has no schedule.
    ///
    /// # Errors
    /// Returns a text that names the wrong label and the correct setting.
    pub(crate) fn read(spec: &ServiceSpec) -> Result<Option<Self>, String> {
        let get = |key: &str| spec.labels.get(key).map(|value| value.trim());
        let Some((key, _)) = spec.labels.iter().find(|(key, _)| key.starts_with(SCHEDULE)) else { return Ok(None) };
        if !spec.mode.is_job() {
            return Err(format!("label {key}: only jobs can have a schedule: set the mode to replicated-job or global-job"));
        }
        let wrong = |key: &str, expected: &str| {
            format!("label {key}={}: the value must be {expected}", spec.labels.get(key).map_or("", String::as_str))
        };
        let time = |key: &str| {
            let read = |text| duration::parse_positive(text).map_err(|_| wrong(key, "a duration, such as 90s or 1h30m"));
            get(key).map(read).transpose()
        };
        let late = time(SCHEDULE_LATE)?;
        let spread = time(SCHEDULE_SPREAD)?.unwrap_or_default();
        let trigger = match (get(SCHEDULE), get(SCHEDULE_AFTER)) {
            (Some(_), Some(_)) => {
                return Err(format!(
                    "labels {SCHEDULE} and {SCHEDULE_AFTER}: a job runs at certain times or after other jobs, not both"
                ));
            }
            (None, None) => return Err(format!("label {key} has no effect without {SCHEDULE} or {SCHEDULE_AFTER}")),
            (Some(text), None) => {
                let calendar = Calendar::of_label(SCHEDULE, SCHEDULE_ZONE, text, &spec.name)?;
                // Whole seconds, because a job that starts at the same second every day is easy to find in logs.
                let delay = fixed_number(&spec.name, "spread").checked_rem(spread.as_secs()).unwrap_or(0);
                let zone = get(SCHEDULE_ZONE).unwrap_or("UTC").to_owned();
                Trigger::Times(Times { calendar, zone, late, delay: Duration::from_secs(delay) })
            }
            (None, Some(names)) => {
                if let Some(key) = [SCHEDULE_ZONE, SCHEDULE_LATE, SCHEDULE_SPREAD].into_iter().find(|key| get(key).is_some()) {
                    return Err(format!("label {key} has no effect with {SCHEDULE_AFTER}: remove one of them"));
                }
                let names: Vec<String> = names.split(',').map(|name| name.trim().to_owned()).collect();
                if names.iter().any(String::is_empty) || names.len() > MAX_DEPENDENCIES {
                    return Err(wrong(SCHEDULE_AFTER, &format!("1 to {MAX_DEPENDENCIES} names of jobs, separated by commas")));
                }
                Trigger::After(names)
            }
        };
        let overlap = match get(SCHEDULE_OVERLAP) {
            None | Some("skip") => Overlap::Skip,
            Some("wait") => Overlap::Wait,
            Some("replace") => Overlap::Replace,
            Some(_) => return Err(wrong(SCHEDULE_OVERLAP, "skip, wait or replace")),
        };
        let is_paused = match get(SCHEDULE_PAUSE) {
            None | Some("false") => false,
            Some("true") => true,
            Some(_) => return Err(wrong(SCHEDULE_PAUSE, "true or false")),
        };
        let timeout = time(SCHEDULE_TIMEOUT)?.filter(|timeout| !timeout.is_zero());
        Ok(Some(Self { trigger, overlap, is_paused, timeout }))
    }

    /// Returns the name of the time zone. `None` for UTC, and for jobs that run after others.
    #[must_use]
    pub fn zone(&self) -> Option<&str> {
        match &self.trigger {
            Trigger::Times(times) if !matches!(times.zone.as_str(), "UTC" | "") => Some(&times.zone),
            _ => None,
        }
    }
}

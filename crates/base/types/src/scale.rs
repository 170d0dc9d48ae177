//! State of a service whose number of tasks follows its load. All of it is stored with the service, so that a new leader continues.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Time;

/// Number of changes that are kept for each service.
pub const MAX_CHANGES: usize = 5;

/// A change of the number of tasks because of the load.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScaleChange {
    /// Time of the change.
    pub at: Time,
    /// Previous number of tasks.
    pub from: u64,
    /// New number of tasks.
    pub to: u64,
    /// Measurement that caused the change, such as `cpu 96 % of 70 %`.
    pub cause: String,
}

/// Reason for which the number of tasks differs from the number that the load requires.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScaleNote {
    /// More tasks are needed than the maximum.
    Limited {
        /// Number of tasks that the load requires.
        wanted: u64,
        /// Measurement, such as `cpu 96 % of 70 %`.
        cause: String,
    },
    /// A metric has no reading, so no task is removed.
    NoReadings {
        /// Time of the first evaluation without readings.
        since: Time,
        /// Name of the metric.
        metric: String,
        /// Reason, if the metric has a source of its own.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        cause: String,
    },
    /// Fewer tasks would be sufficient, but an update is in progress.
    Updating,
    /// Autoscaling only reports what it would do.
    Watching {
        /// Number of tasks that the load requires.
        wanted: u64,
        /// Measurement, such as `cpu 96 % of 70 %`.
        cause: String,
    },
}

/// The countdown before tasks are removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Countdown {
    /// Time since which fewer tasks have been sufficient.
    pub since: Time,
    /// Highest number of tasks that was needed since then.
    pub most: u64,
    /// Measurement that required this number.
    pub cause: String,
}

/// State of autoscaling.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ScaleStatus {
    /// Countdown before tasks are removed. `None` while all are needed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub countdown: Option<Countdown>,
    /// Length of the countdown. It grows if removed tasks are soon needed again.
    #[serde(default)]
    pub hold: Duration,
    /// Time at which `hold` was changed. `None` if it is as configured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adjusted_at: Option<Time>,
    /// Time at which tasks were removed, until more are needed again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reduced_at: Option<Time>,
    /// Time since which the service has had no work, if it may have no task then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idle_since: Option<Time>,
    /// The service has no task because it has no work. New work starts it again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_asleep: bool,
    /// Reason for which the number of tasks is not the one that the load requires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<ScaleNote>,
    /// The latest changes, oldest first, at most [`MAX_CHANGES`].
    #[serde(default)]
    pub changes: Vec<ScaleChange>,
}

impl ScaleStatus {
    /// Returns the state of a service with this configured length of the countdown.
    #[must_use]
    pub fn new(hold: Duration) -> Self {
        Self { hold, ..Self::default() }
    }

    /// Adds a change to the history.
    pub fn record(&mut self, change: ScaleChange) {
        self.changes.push(change);
        let surplus = self.changes.len().saturating_sub(MAX_CHANGES);
        self.changes.drain(..surplus);
    }
}

/// The number of tasks during a period, and how well it met the targets.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ScaleUsage {
    /// Lowest number of tasks.
    pub min: u64,
    /// Highest number of tasks.
    pub max: u64,
    /// Sum of the running times of all tasks.
    pub task_time: Duration,
    /// Time during which the average load of a task was above a target.
    pub above_target: Duration,
}

/// Result of a replay of recorded load with other settings of autoscaling.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ScaleTrial {
    /// Start of the recorded load.
    pub since: Time,
    /// Its end.
    pub until: Time,
    /// The latest changes, oldest first.
    pub changes: Vec<ScaleChange>,
    /// Number of all changes.
    pub number_of_changes: u64,
    /// The numbers with these settings.
    pub simulated: ScaleUsage,
    /// The real numbers.
    pub real: ScaleUsage,
}

/// The recorded load of a service, as autoscaling sees it. Each list has a value for each step, or `None` where nothing was recorded.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct ScaleHistory {
    /// Time of the first values.
    pub start: Time,
    /// Time between two values.
    pub step: Duration,
    /// Numbers of tasks.
    pub replicas: Vec<Option<u32>>,
    /// The load for each target.
    pub targets: Vec<TargetHistory>,
}

/// The average load of a service's tasks, and its present target in the same unit.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TargetHistory {
    /// Name of the quantity, such as `cpu`.
    pub metric: String,
    /// The desired average.
    pub target: f64,
    /// The measured averages.
    pub averages: Vec<Option<f64>>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_is_bounded() {
        let mut status = ScaleStatus::new(Duration::from_secs(1));
        for to in 1..100 {
            status.record(ScaleChange { at: Time(1), from: to - 1, to, cause: String::new() });
        }
        assert_eq!((status.changes.len(), status.changes.last().map(|change| change.to)), (MAX_CHANGES, Some(99)));
    }
}

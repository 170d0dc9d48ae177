//! `services/{id}/scale-trial`: what autoscaling would have done with the recorded load.

use serde::{Deserialize, Serialize};

/// The result of a replay.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Trial {
    /// Start of the recorded load.
    pub since: String,
    /// Its end.
    pub until: String,
    /// The latest changes, oldest first.
    pub changes: Vec<ReplicaChange>,
    /// Number of all changes.
    pub number_of_changes: u64,
    /// With the requested settings.
    pub simulated: Usage,
    /// As it has happened.
    pub real: Usage,
}

/// A change of the number of tasks.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ReplicaChange {
    /// Its time.
    pub at: String,
    /// Number before.
    pub from: u64,
    /// Number after.
    pub to: u64,
    /// The load that has led to it.
    pub cause: String,
}

/// Tasks during a period.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Usage {
    /// Smallest number.
    pub min: u64,
    /// Largest number.
    pub max: u64,
    /// Sum of their running times.
    pub task_seconds: u64,
    /// Time with too much load.
    pub seconds_above_target: u64,
}

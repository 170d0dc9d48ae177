//! `load/services`: the current load of all services.

use serde::{Deserialize, Serialize};

/// Load of a service: the sums over its running tasks.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceLoad {
    /// ID of the service.
    #[serde(rename = "ID")]
    pub id: String,
    /// Its name.
    pub name: String,
    /// Number of running tasks.
    pub running: u64,
    /// Number of tasks that should be running.
    pub desired: u64,
    /// Number of running tasks whose load is known.
    pub measured: u64,
    /// CPU usage in cores.
    pub cpu: f64,
    /// Memory in bytes.
    pub memory: u64,
    /// Open TCP connections. Null if no task has its own network.
    pub connections: Option<u64>,
    /// New TCP connections per second.
    pub accepts: Option<f64>,
    /// Null if no load is known.
    pub busiest: Option<BusiestTask>,
}

/// The task of a service that uses the most CPU time.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BusiestTask {
    /// ID of the task.
    #[serde(rename = "ID")]
    pub id: String,
    /// Name with the slot or the node.
    pub name: String,
    /// CPU usage in cores.
    pub cpu: f64,
}

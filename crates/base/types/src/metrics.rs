//! Measurements for monitoring systems.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::Time;
use crate::container::ContainerInfo;
use crate::usage::{CpuUsage, MemoryUsage, NetworkUsage};

/// Durations of an operation, counted in the intervals that Prometheus uses by default.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Durations {
    /// Number of durations up to each bound of [`Durations::BOUNDS`], without those of smaller bounds.
    pub counts: [u64; 11],
    /// Number of all durations.
    pub total: u64,
    /// Sum of all durations in seconds.
    pub seconds: f64,
}

impl Durations {
    /// Upper bounds in seconds.
    pub const BOUNDS: [f64; 11] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

    /// Adds a duration.
    pub fn add(&mut self, duration: Duration) {
        let seconds = duration.as_secs_f64();
        if let Some(at) = Self::BOUNDS.iter().position(|bound| seconds <= *bound) {
            self.counts[at] += 1;
        }
        self.total += 1;
        self.seconds += seconds;
    }
}

/// Measurements of a host's engine since the daemon started.
#[derive(Debug, Clone, Default)]
pub struct EngineMeasurements {
    /// Operations on containers by name: `create`, `start`, `delete`, `changes`, `commit`.
    pub containers: BTreeMap<&'static str, Durations>,
    /// Operations on networks by name: `allocate`, `connect`.
    pub networks: BTreeMap<&'static str, Durations>,
    /// Number of health checks.
    pub checks: u64,
    /// Number of failed health checks.
    pub failed_checks: u64,
    /// Number of times that the network state was restored after another program had changed it.
    pub repairs: u64,
}

/// Responses of a node's entry since it started, by the name of the service: the numbers of those with a status from 100, 200, 300, 400 and 500.
pub type ResponseCounts = BTreeMap<String, [u64; 5]>;

/// Operations on a disk.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DiskCounters {
    /// Path of the device, such as `/dev/sda`.
    pub device: String,
    /// Number of read operations.
    pub reads: u64,
    /// Number of write operations.
    pub writes: u64,
    /// Bytes read.
    pub read_bytes: u64,
    /// Bytes written.
    pub written_bytes: u64,
}

/// Number of processes by state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ProcessStates {
    /// Processes that wait for an event.
    pub sleeping: u64,
    /// Processes that use a CPU or wait for one.
    pub running: u64,
    /// Processes that were stopped by a signal or a debugger.
    pub stopped: u64,
    /// Processes that cannot be interrupted, usually because they wait for a disk.
    pub uninterruptible: u64,
}

/// Counters of a container since its start, or of the host since it was booted.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ResourceCounters {
    /// CPU time. The fields about the host are not set.
    pub cpu: CpuUsage,
    /// Memory.
    pub memory: MemoryUsage,
    /// Disks.
    pub disks: Vec<DiskCounters>,
    /// Traffic by network interface. Empty for containers on the host's network.
    pub networks: BTreeMap<String, NetworkUsage>,
    /// Processes. Not set for the host.
    pub processes: ProcessStates,
}

/// Counters of a host and its running containers.
#[derive(Debug, Clone, Default)]
pub struct HostCounters {
    /// The whole host.
    pub host: ResourceCounters,
    /// The running containers.
    pub containers: Vec<(ContainerInfo, ResourceCounters)>,
}

/// Durations that a manager has measured since it started.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct ManagerDurations {
    /// From the proposal of a transaction until it is applied.
    pub transactions: Durations,
    /// From the creation of a task until it runs.
    pub scheduling: Durations,
    /// The steps of the leader's loops, by the name of the loop. Time in which a loop waits is not included.
    pub loops: BTreeMap<&'static str, Durations>,
}

/// The runs of a scheduled job.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct JobRuns {
    /// Number of successful runs.
    pub successes: u64,
    /// End of the latest successful run among the recorded ones.
    pub last_success: Option<Time>,
    /// Result of the latest run that has ended or was left out.
    pub last_outcome: Option<&'static str>,
}

/// State of a service.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ServiceCounts {
    /// Name of the service.
    pub name: String,
    /// Number of tasks that should be running, and of those that are. `None` for jobs.
    pub replicas: Option<(u64, u64)>,
    /// Minimum and maximum number of tasks, if it follows the load.
    pub limits: Option<(u64, u64)>,
    /// State of the latest update.
    pub update: Option<&'static str>,
    /// Runs of a job with a schedule.
    pub runs: Option<JobRuns>,
}

/// Number of objects of a swarm, and measurements of this manager.
#[derive(Debug, Clone, Default)]
pub struct SwarmCounts {
    /// Durations on this manager.
    pub durations: ManagerDurations,
    /// State of each service. Only on the leader, so that each service appears once.
    pub by_service: Vec<ServiceCounts>,
    /// True if this manager is the leader.
    pub is_leader: bool,
    /// Nodes by state.
    pub nodes: BTreeMap<&'static str, u64>,
    /// Tasks by state.
    pub tasks: BTreeMap<&'static str, u64>,
    /// Services.
    pub services: u64,
    /// Networks.
    pub networks: u64,
    /// Secrets.
    pub secrets: u64,
    /// Configs.
    pub configs: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_counted_in_their_interval() {
        let mut durations = Durations::default();
        for millis in [5, 6, 700, 20_000] {
            durations.add(Duration::from_millis(millis));
        }
        assert_eq!(durations.counts, [1, 1, 0, 0, 0, 0, 0, 1, 0, 0, 0]);
        assert_eq!((durations.total, durations.seconds), (4, 20.711));
    }
}

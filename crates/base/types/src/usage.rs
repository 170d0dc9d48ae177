//! Resource usage, limits, processes and changed files of a running container, as shown by `docker stats`, `top`,
//! `update` and `diff`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Time;
use crate::container::EngineRestart;
use crate::resources::Limits;

/// Resource usage of a container. All counters start at zero when the container starts.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Usage {
    /// Time of the measurement.
    pub read: Time,
    /// CPU usage.
    pub cpu: CpuUsage,
    /// Memory usage.
    pub memory: MemoryUsage,
    /// Number of processes and threads in the container's cgroup.
    pub pids: u64,
    /// Maximum number of processes and threads. 0 means unlimited.
    pub pids_limit: u64,
    /// Disk usage per device.
    pub disks: Vec<DiskUsage>,
    /// Traffic per network interface, by the interface's name in the container. Empty for containers on the host's
    /// network.
    pub networks: BTreeMap<String, NetworkUsage>,
}

/// CPU usage. Times are in nanoseconds.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CpuUsage {
    /// CPU time of the container.
    pub total: u64,
    /// CPU time in user mode.
    pub user: u64,
    /// CPU time in kernel mode.
    pub system: u64,
    /// CPU time per processor. Only available with cgroup v1.
    pub each: Vec<u64>,
    /// CPU time of the whole host, on all processors.
    pub host: u64,
    /// Number of processors of the host.
    pub online: u64,
    /// Number of elapsed scheduling periods in which the CPU limit applied.
    pub periods: u64,
    /// Number of periods in which the container was throttled.
    pub throttled: u64,
    /// Total time for which the container was throttled.
    pub throttled_time: u64,
}

/// Memory usage in bytes.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MemoryUsage {
    /// Current usage, including the page cache.
    pub used: u64,
    /// Highest usage so far. Only available with cgroup v1.
    pub peak: Option<u64>,
    /// Limit of the container, or the host's memory if it has none.
    pub limit: u64,
    /// Number of times that the limit was reached. Only available with cgroup v1.
    pub failures: Option<u64>,
    /// Detailed counters under the kernel's names, which differ between cgroup v1 and v2.
    pub stats: BTreeMap<String, u64>,
}

/// Disk usage of a container on one device.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskUsage {
    /// Major device number.
    pub major: u64,
    /// Minor device number.
    pub minor: u64,
    /// Bytes read.
    pub read: u64,
    /// Bytes written.
    pub write: u64,
}

/// Traffic of a network interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkUsage {
    /// Received bytes, packets, errors and dropped packets.
    pub received: [u64; 4],
    /// Sent bytes, packets, errors and dropped packets.
    pub sent: [u64; 4],
}

/// A process of a container, with ids as seen on the host.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Process {
    /// Process id.
    pub pid: i32,
    /// Process id of the parent.
    pub parent: i32,
    /// Numeric user id.
    pub uid: u32,
    /// Numeric group id.
    pub gid: u32,
    /// Name of the user on the host, or the numeric id if the host has no such user.
    pub user: String,
    /// Short name of the program.
    pub name: String,
    /// Command line. For processes without one, the short name in brackets.
    pub command: String,
    /// State in the notation of `ps`, such as `Ss`.
    pub state: String,
    /// Terminal, such as `pts/0`. `?` if there is none.
    pub terminal: String,
    /// CPU time in seconds.
    pub time: u64,
    /// Seconds since the start of the process.
    pub age: u64,
    /// Virtual memory size in KiB.
    pub virtual_size: u64,
    /// Resident memory in KiB.
    pub resident: u64,
    /// Total memory of the host in KiB.
    pub host_memory: u64,
    /// Nice value.
    pub nice: i64,
    /// Number of threads.
    pub threads: u64,
}

/// Output of the host's `ps` for the processes of a container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ProcessTable {
    /// Titles of the columns.
    pub titles: Vec<String>,
    /// The columns of each process.
    pub rows: Vec<Vec<String>>,
}

/// Changes to the limits of a container. `None` keeps the current value.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NewLimits {
    /// Memory limit in bytes.
    pub memory: Option<u64>,
    /// Limit of memory and swap together, in bytes. -1 means unlimited swap.
    pub memory_swap: Option<i64>,
    /// CPU limit in nano-CPUs.
    pub nano_cpus: Option<u64>,
    /// Relative CPU weight, from 2 to 262,144.
    pub cpu_shares: Option<u64>,
    /// Maximum number of processes. 0 removes the limit.
    pub pids: Option<u64>,
    /// Further limits; see [`Limits::change`].
    pub limits: Limits,
    /// Restart policy.
    pub restart: Option<EngineRestart>,
}

/// Kind of difference between a container's file and its image.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FilesystemChangeKind {
    /// The content, mode or owner differs.
    Modified,
    /// The path does not exist in the image.
    Added,
    /// The path exists only in the image.
    Deleted,
}

/// A path that differs between a container and its image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilesystemChange {
    /// Absolute path in the container.
    pub path: String,
    /// Kind of difference.
    pub kind: FilesystemChangeKind,
}

impl MemoryUsage {
    /// Returns the usage without the part of the page cache that the kernel can drop at any time, like `docker stats`.
    #[must_use]
    pub fn without_cache(&self) -> u64 {
        let cache = ["total_inactive_file", "inactive_file"].iter().find_map(|key| self.stats.get(*key)).copied();
        cache.filter(|cache| *cache < self.used).map_or(self.used, |cache| self.used - cache)
    }
}

/// Counters from which the load of a container or host follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LoadCounters {
    /// Used CPU time in nanoseconds.
    pub cpu: u64,
    /// Used memory in bytes, without the page cache.
    pub memory: u64,
}

/// TCP connections of a network namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct TcpCounters {
    /// Open connections.
    pub open: u64,
    /// Connections accepted since the namespace exists.
    pub accepted: u64,
}

/// Load of a container or host.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Load {
    /// CPU usage in cores.
    pub cores: f32,
    /// Memory in bytes.
    pub memory: u64,
}

/// Current load of a host.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct HostLoad {
    /// Load of the whole host.
    pub host: Load,
    /// Load of the running containers, by the ID of their task or, for other containers, their own ID.
    pub containers: BTreeMap<String, Load>,
}

/// Selects recorded figures.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LoadFilter {
    /// The host.
    Host,
    /// A task, or a container that belongs to none, by ID.
    Task(String),
    /// All tasks of a service, by the service's ID.
    Service(String),
}

/// Recorded load. All series begin at the same time and have the same length.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct LoadHistory {
    /// Seconds between two values.
    pub step: u64,
    /// Time of the first value, in seconds since 1970.
    pub start: u64,
    /// The series.
    pub series: Vec<LoadSeries>,
}

/// Recorded load of a container or host.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct LoadSeries {
    /// ID of the task or container. Empty for the host.
    pub id: String,
    /// Name of the task or container, such as `web.1`. Empty for the host.
    pub name: String,
    /// The values. `None` where the load is unknown.
    pub values: Vec<Option<Load>>,
}

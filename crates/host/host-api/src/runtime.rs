//! The [`Runtime`] trait: the system calls that the engine needs from the `linux` crate.

use std::path::{Path, PathBuf};
use std::time::Duration;

use async_trait::async_trait;
use skep_archive::pass::{DiskWrites, Inode};
use skep_types::file::Bytes;
use skep_types::metrics::ResourceCounters;
use skep_types::resources::LimitSupport;
use skep_types::usage::{LoadCounters, Process, TcpCounters, Usage};

use crate::resources::CgroupLimits;
use crate::shim::Launch;

/// Name of the AppArmor profile that the daemon loads for its containers.
pub const DEFAULT_APPARMOR_PROFILE: &str = "skep-default";

/// State of AppArmor on a host.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum AppArmor {
    /// The kernel does not use it.
    #[default]
    Disabled,
    /// The default profile could not be loaded, for this reason.
    WithoutDefault(String),
    /// The default profile has been loaded.
    Ready,
}

/// Properties of the host, for `docker info` and for the swarm.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct HostFacts {
    /// Host name.
    pub hostname: String,
    /// Max number of processes and threads on the whole host; 0 if it is unknown.
    pub max_processes: u64,
    /// Kernel release.
    pub kernel: String,
    /// Machine name as in `uname -m`, such as `x86_64`.
    pub architecture: String,
    /// `PRETTY_NAME` from `os-release`.
    pub os: String,
    /// Number of CPUs that the process may use.
    pub cpus: u64,
    /// Memory in bytes.
    pub memory: u64,
    /// Version of the cgroup hierarchy: 1 or 2.
    pub cgroup_version: u8,
    /// True if SELinux is enforcing.
    pub selinux: bool,
    /// State of AppArmor.
    pub apparmor: AppArmor,
    /// The limits that the kernel supports.
    pub limits: LimitSupport,
    /// Why the kernel cannot restrict access to devices; `None` if it can.
    pub no_device_filter: Option<String>,
}

/// Notifications that a cgroup has run out of memory.
#[async_trait]
pub trait OomWatch: Send {
    /// Waits for the next notification.
    ///
    /// # Errors
    /// When the cgroup has been removed.
    async fn next(&mut self) -> std::io::Result<()>;
}

/// System calls for containers, except for networking.
#[async_trait]
pub trait Runtime: Send + Sync {
    /// Starts the shim of a bundle, sends it the contents of the container's secrets and configs, and returns its first
    /// message.
    ///
    /// # Errors
    /// When the shim cannot be started or ends without a message.
    async fn launch(&self, bundle: &Path, files: &[Bytes]) -> std::io::Result<Launch>;

    /// Returns the path of the compiled seccomp filter for a set of capabilities. `profile` is a profile in Docker's
    /// JSON format; `None` selects the default profile.
    ///
    /// # Errors
    /// `InvalidInput` if the profile cannot be compiled, another kind if the filter cannot be written.
    fn seccomp(&self, capabilities: &[String], profile: Option<&str>) -> std::io::Result<PathBuf>;

    /// Returns the rules of a seccomp profile for a set of capabilities, in the form of the OCI configuration.
    ///
    /// # Errors
    /// `InvalidInput` if the profile is malformed.
    fn seccomp_rules(&self, capabilities: &[String], profile: Option<&str>) -> std::io::Result<serde_json::Value>;

    /// True if the kernel has an AppArmor profile. Loads the default profile again if it was removed.
    ///
    /// # Errors
    /// When the profiles cannot be listed, or the default one cannot be loaded.
    fn provide_apparmor(&self, profile: &str) -> std::io::Result<bool>;

    /// Checks that containers with their files in `dir` can have user namespaces.
    ///
    /// # Errors
    /// The reason why they cannot.
    fn probe_userns(&self, dir: &Path) -> Result<(), String>;

    /// Returns the paths below `/sys/fs/cgroup` that must be read-only in containers on this host.
    fn readonly_cgroups(&self) -> Vec<String>;

    /// Returns the properties of the host.
    fn facts(&self) -> HostFacts;

    /// Kills the shim of a bundle and all processes of its container's cgroup, waits until they have ended, and removes
    /// the cgroup.
    fn clear(&self, bundle: &Path, cgroup: &str);

    /// Makes the shim of a bundle create its socket and files again after they were deleted. `pid` is the container's first process. Returns
    /// false if no such shim runs, or if an earlier release started it, which cannot do this.
    fn revive(&self, bundle: &Path, pid: i32) -> bool;

    /// Starts the helper that accesses a container's files. The helper reads a [`crate::reach::ReachRequest`] from standard
    /// input and is killed when the returned value is dropped.
    ///
    /// # Errors
    /// When the process cannot be started.
    fn reach(&self) -> std::io::Result<tokio::process::Child>;

    /// Returns the resource usage of a container's cgroup. Network counters are included only if the container has its
    /// own network namespace (`own_network`), which is found through its first process, `pid`.
    fn usage(&self, cgroup: &str, pid: i32, own_network: bool) -> Usage;

    /// Returns the counters of a container's cgroup from which its load follows. The values are those of [`Runtime::usage`].
    fn load(&self, cgroup: &str) -> LoadCounters;

    /// Returns the TCP connections in the network namespace of a process. `None` if the process has ended.
    fn tcp(&self, pid: i32) -> Option<TcpCounters>;

    /// Returns the counters of [`Runtime::load`] for the whole host.
    fn host_load(&self) -> LoadCounters;

    /// Returns the counters of the host and of containers, given as their cgroup and, if they have their own network namespace, their
    /// first process.
    fn counters(&self, containers: &[(String, Option<i32>)]) -> (ResourceCounters, Vec<ResourceCounters>);

    /// Lists the processes of a container's cgroup, ordered by process ID.
    fn processes(&self, cgroup: &str) -> Vec<Process>;

    /// Runs the host's program `ps`.
    ///
    /// # Errors
    /// When the program is missing or does not end in time.
    async fn ps(&self, arguments: &[&str]) -> std::io::Result<std::process::Output>;

    /// Freezes or thaws all processes of a cgroup.
    ///
    /// # Errors
    /// When the kernel refuses.
    fn freeze(&self, cgroup: &str, frozen: bool) -> std::io::Result<()>;

    /// Begins to watch a cgroup for a lack of memory.
    ///
    /// # Errors
    /// When the cgroup or its memory controller is missing.
    fn watch_oom(&self, cgroup: &str) -> std::io::Result<Box<dyn OomWatch>>;

    /// True if a cgroup is frozen.
    fn is_frozen(&self, cgroup: &str) -> bool;

    /// Returns the time since the host has booted, which never jumps. Shims use the same clock.
    fn uptime(&self) -> Duration;

    /// Begins to record the writes to the disk with a directory.
    ///
    /// # Errors
    /// When the file system or the kernel does not support it.
    fn watch_writes(&self, dir: &Path) -> std::io::Result<Box<dyn DiskWrites>>;

    /// Returns the files to which the processes of a cgroup can send asynchronous direct writes.
    fn direct_files(&self, cgroup: &str) -> Vec<Inode>;

    /// Changes the limits of a running container's cgroup from `before` to `after`.
    ///
    /// # Errors
    /// The limit that the kernel rejected, and the reason. The limits then stay as they were.
    fn limit(&self, cgroup: &str, before: &CgroupLimits, after: &CgroupLimits) -> std::io::Result<()>;
}

//! Properties of the daemon and its host.

use std::collections::BTreeMap;

use skep_types::metrics::EngineMeasurements;
use skep_types::resources::LimitSupport;

/// The daemon and its host.
pub trait Host: Send + Sync + 'static {
    /// Returns the current properties.
    fn info(&self) -> HostInfo;
    /// Returns the names of the devices that CDI files describe.
    fn devices(&self) -> Vec<String>;
    /// Returns measurements of the engine.
    fn measurements(&self) -> EngineMeasurements;
}

/// Properties of the daemon and its host, for `version` and `info`.
#[derive(Debug, Clone, Default)]
pub struct HostInfo {
    /// Unique ID of the daemon, which never changes.
    pub id: String,
    /// Skep's version.
    pub version: String,
    /// Commit that Skep was built from. Empty if it is unknown.
    pub commit: String,
    /// Time of that commit in RFC 3339 format.
    pub build_time: String,
    /// Host name.
    pub hostname: String,
    /// Kernel release.
    pub kernel: String,
    /// Architecture as reported by `uname`.
    pub architecture: String,
    /// Name of the operating system.
    pub os: String,
    /// Number of CPUs.
    pub cpus: u64,
    /// Memory in bytes.
    pub memory: u64,
    /// Version of the cgroup hierarchy: 1 or 2.
    pub cgroup_version: u8,
    /// The limits that the kernel supports.
    pub limits: LimitSupport,
    /// Path of the data root.
    pub root: String,
    /// True if debug logging is enabled.
    pub debug: bool,
    /// Labels of the daemon.
    pub labels: Vec<String>,
    /// Registries that are contacted without TLS, by name or as address ranges.
    pub insecure_registries: Vec<String>,
    /// Mirrors of Docker Hub.
    pub mirrors: Vec<String>,
    /// Number of images.
    pub images: usize,
    /// Kernel features that networks use, and whether the kernel has them.
    pub network_features: Vec<(String, bool)>,
    /// Default log driver of containers.
    pub log_driver: String,
    /// Security features of containers, in Docker's form: `name=seccomp,profile=builtin`.
    pub security: Vec<String>,
    /// Proxies for HTTP and HTTPS, without passwords, and the hosts that need none.
    pub proxies: [String; 3],
    /// True if containers keep running while the daemon is stopped.
    pub live_restore: bool,
    /// Plugins that provide a volume driver.
    pub volume_drivers: Vec<String>,
    /// Plugins that provide a network driver.
    pub network_drivers: Vec<String>,
    /// OCI runtimes besides the built-in one, by name: path and arguments.
    pub runtimes: BTreeMap<String, (String, Vec<String>)>,
    /// Runtime for containers that specify none. Empty means the built-in one.
    pub default_runtime: String,
    /// Directories with descriptions of devices (CDI).
    pub cdi_dirs: Vec<String>,
    /// Addresses of the swarm sockets.
    pub swarm_hosts: Vec<String>,
    /// Warnings for the operator.
    pub warnings: Vec<String>,
}

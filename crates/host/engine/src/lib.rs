//! Containers, volumes, networks and logs of one host.
//!
//! [`Engine`] is the entry point: `api` calls it (through the binary's wiring) for `docker run` and similar commands,
//! the agent's executor calls it for tasks. It stores a record of each container in the data root, runs the container
//! under a shim, and adopts running containers when the daemon restarts. It does not depend on managers, raft or HTTP,
//! and reaches the kernel only through the traits of `host-api`.

#![forbid(unsafe_code)]

mod adopt;
pub mod api;
mod attachments;
mod cdi;
pub mod container;
mod defaults;
pub mod dns;
mod each_host;
pub mod error;
pub mod events;
mod exec_root;
pub mod files;
pub mod leases;
mod load;
pub mod logs;
mod lookup;
pub mod metrics;
pub mod net;
pub mod oci;
pub mod plugin;
mod plugin_networks;
mod shim_client;
mod task_load;
pub mod volumes;

pub use defaults::ContainerDefaults;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex};

use skep_engine_api::{ContainerImages, OverlayAttachments};
use skep_host_api::runtime::{HostFacts, Runtime};
use skep_host_api::shim::OciRuntime;
use skep_types::clock::now;
use skep_types::container::ContainerInfo;
use skep_types::sync::lock;

use container::{Container, ExecTable};
use error::{Result, internal};
use events::EventLog;
use net::NetworkManager;
use plugin::Plugins;
use volumes::VolumeStore;

/// Configuration of the engine.
#[derive(Debug, Clone)]
pub struct EngineConfig {
    /// Directory for persistent data: records, logs, layers, volumes.
    pub data_root: PathBuf,
    /// Directory for data that is valid until the host reboots: shim sockets, network namespaces.
    pub exec_root: PathBuf,
    /// Parent of the containers' cgroups.
    pub cgroup_parent: String,
    /// Log driver for containers that specify none; empty means `json-file`.
    pub log_driver: String,
    /// Default options for that driver.
    pub log_opts: BTreeMap<String, String>,
    /// Settings for containers that do not specify them.
    pub defaults: ContainerDefaults,
    /// Runtimes besides the built-in one. [`Engine::set_runtimes`] changes them.
    pub runtimes: Runtimes,
    /// Directories with descriptions of devices (CDI). The later ones take precedence.
    pub cdi_dirs: Vec<PathBuf>,
    /// Directories that are searched for plugins.
    pub plugins: plugin::PluginDirs,
}

/// The OCI runtimes that containers can use besides the built-in one.
#[derive(Debug, Clone, Default)]
pub struct Runtimes {
    /// The runtimes by name.
    pub others: BTreeMap<String, OciRuntime>,
    /// Runtime for containers that specify none. Empty means the built-in one.
    pub default: String,
}

/// The container engine of this host.
pub struct Engine {
    pub(crate) config: EngineConfig,
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) images: Arc<dyn ContainerImages>,
    pub(crate) attachments: Arc<dyn OverlayAttachments>,
    /// Networks of this host.
    pub net: Arc<NetworkManager>,
    /// Volumes of this host.
    pub volumes: Arc<VolumeStore>,
    /// The volumes whose containers need a lease of their standby.
    pub leases: leases::Leases,
    /// Plugins that were found on this host.
    pub plugins: Arc<Plugins>,
    /// Events of this host, for `docker events`.
    pub events: Arc<EventLog>,
    /// Measurements of this engine.
    pub metrics: metrics::Metrics,
    /// Load of the last 24 hours.
    pub(crate) load: load::LoadTable,
    pub(crate) task_counters: task_load::TaskCounters,
    /// Processes that were started with `docker exec`.
    pub execs: Arc<ExecTable>,
    /// Background tasks that send container logs to remote servers.
    pub(crate) shippers: skep_logdriver::Shippers,
    registry: Mutex<lookup::ContainerRegistry>,
    /// Serialises the creation and removal of swarm networks that each host creates for itself.
    each_host: tokio::sync::Mutex<()>,
    /// Held while plugins change the networks of a container.
    plugin_networks: tokio::sync::Mutex<()>,
    /// The current runtimes.
    pub(crate) runtimes: Mutex<Runtimes>,
    /// Time in seconds that containers without their own timeout have to stop.
    pub(crate) stop_timeout: AtomicI64,
    /// Results of the containers that start with the daemon, for [`Engine::first_starts`].
    pub(crate) first_starts: Mutex<Vec<tokio::sync::oneshot::Receiver<Result<()>>>>,
    /// True while the host shuts down: containers are no longer restarted.
    pub(crate) closing: AtomicBool,
    /// Short IDs of the containers whose records could not be read.
    damaged_records: Vec<String>,
    users: container::UserNamespaces,
    volume_turns: container::VolumeTurns,
}

impl std::fmt::Debug for Engine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Engine").field("config", &self.config).finish_non_exhaustive()
    }
}

impl Engine {
    /// Returns the configuration.
    pub fn config(&self) -> &EngineConfig {
        &self.config
    }

    /// Returns the time since the host has started. Leases are measured with it, because it never jumps.
    pub fn uptime(&self) -> std::time::Duration {
        self.runtime.uptime()
    }

    /// Changes the runtimes. Running containers keep theirs.
    pub fn set_runtimes(&self, runtimes: Runtimes) {
        *lock(&self.runtimes) = runtimes;
    }

    /// Changes the time in seconds that containers without their own timeout have to stop. `None` restores Docker's default.
    pub fn set_stop_timeout(&self, seconds: Option<i64>) {
        self.stop_timeout.store(seconds.unwrap_or(container::DEFAULT_STOP_TIMEOUT), Ordering::Relaxed);
    }

    /// Returns the properties of the host, such as kernel, CPUs and memory.
    pub fn facts(&self) -> HostFacts {
        self.runtime.facts()
    }

    /// Explains the containers and volumes whose records could not be read.
    pub(crate) fn damage(&self) -> Vec<String> {
        let root = self.config.data_root.display();
        let containers = self.damaged_records.iter().map(|id| {
            format!(
                "Container {id} is not listed, because its record {root}/containers/{id}*/container.json is damaged: restore \
                 the file from a backup and restart the daemon, or delete the directory"
            )
        });
        self.volumes.damage().chain(containers).collect()
    }

    /// Returns warnings for `docker info`.
    pub fn warnings(&self) -> Vec<String> {
        let objects = self.damage().into_iter().chain(self.fence_notices()).map(|text| format!("WARNING: {text}"));
        let filter = self.facts().no_device_filter.map(|why| format!("WARNING: {}", without_device_filter(&why)));
        let remaps = self.config.defaults.userns;
        let unconfined = container::confinement_warning(&self.facts(), remaps);
        let unmapped = if remaps { self.without_userns() } else { None };
        let unmapped = unmapped.map(|why| format!("WARNING: userns-remap is set, but this host has no user namespaces: {why}"));
        filter.into_iter().chain(self.net.warnings()).chain(objects).chain(unconfined).chain(unmapped).collect()
    }

    /// Returns the path of a container's cgroup.
    pub(crate) fn cgroup(&self, container: &Container) -> String {
        oci::cgroup_path(&container.info().host, &self.config.cgroup_parent, &container.id)
    }

    pub(crate) fn container_event(
        &self,
        container: &Container,
        action: &str,
        more: impl IntoIterator<Item = (String, String)>,
    ) {
        self.events.publish(container.event(action, more));
    }

    /// Returns the IDs of the containers that use a volume.
    pub fn volume_users(&self, name: &str) -> Vec<String> {
        let has = |i: &ContainerInfo| i.mounts.iter().any(|m| m.kind == "volume" && m.name == name);
        self.list().into_iter().filter(has).map(|i| i.id).collect()
    }
}

/// Returns the warning for a kernel that does not support device filters.
fn without_device_filter(why: &str) -> String {
    format!("The kernel does not support device filters ({why}): only privileged containers have the capability MKNOD")
}

/// Checks the options of a log driver.
///
/// # Errors
/// 400 for an unknown driver or option, 501 for an option that is not supported yet.
pub fn check_log_driver(driver: &str, options: &BTreeMap<String, String>) -> Result<()> {
    let driver = if driver.is_empty() { skep_types::logdriver::DEFAULT } else { driver };
    skep_logdriver::check(driver, options).map(drop)
}

/// Runs an operation to its end, even if the caller is cancelled, for example because its client disconnects.
pub async fn uninterrupted<T: Send + 'static>(operation: impl Future<Output = Result<T>> + Send + 'static) -> Result<T> {
    tokio::spawn(operation).await.unwrap_or_else(|panic| Err(internal("complete the operation", panic)))
}

/// Returns random bytes from the kernel.
pub fn random<const N: usize>() -> Result<[u8; N]> {
    let mut bytes = [0u8; N];
    getrandom::fill(&mut bytes).map_err(|e| internal("draw random bytes", e))?;
    Ok(bytes)
}

/// Returns `N` random bytes as hexadecimal digits.
pub fn random_hex<const N: usize>() -> Result<String> {
    Ok(hex::encode(random::<N>()?))
}

//! Specs of swarms, nodes, services and networks: the settings that operators can change.
//!
//! Durations are [`std::time::Duration`], memory sizes are in bytes and CPU shares in nano-CPUs (one core is
//! 1,000,000,000).

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::hosts::HostOptions;
use crate::{NetworkId, Secret};

mod container;
mod host_ip;
mod network;
mod omitted;
mod settings;
mod tie;

pub use container::{BindOptions, ContainerSpec, DnsConfig, Mount, MountKind, Seccomp, SelinuxContext, Ulimit};
pub use network::{FurtherSubnet, NetworkSpec, NodeLocalDriver};
pub use omitted::OmittedParts;
pub use settings::HostSettings;

/// Labels of an object.
pub type Labels = BTreeMap<String, String>;

/// Role of a node. The spec contains the desired role, the certificate the current one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Default)]
pub enum Role {
    /// Runs tasks.
    #[default]
    Worker,
    /// Runs tasks and takes part in managing the swarm.
    Manager,
}

impl Role {
    /// Name in Docker's API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Worker => "worker",
            Self::Manager => "manager",
        }
    }
}

/// Whether tasks may run on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Default)]
pub enum Availability {
    /// The node accepts new tasks.
    #[default]
    Active,
    /// The node keeps its tasks but accepts no new ones.
    Pause,
    /// The node accepts no tasks, and its tasks move to other nodes.
    Drain,
}

impl Availability {
    /// Name in Docker's API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Pause => "pause",
            Self::Drain => "drain",
        }
    }

    /// Returns the availability with this name in Docker's API.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        [Self::Active, Self::Pause, Self::Drain].into_iter().find(|one| one.as_str() == name)
    }
}

/// Settings of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct NodeSpec {
    /// Name of the node. `None` uses the host name.
    #[serde(default)]
    pub name: Option<String>,
    /// Labels; constraints refer to them as `node.labels.*`.
    #[serde(default)]
    pub labels: Labels,
    /// Desired role.
    pub role: Role,
    /// Whether tasks may run on the node.
    pub availability: Availability,
    /// As a manager, the node has no vote.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub observer: bool,
}

impl NodeSpec {
    /// True for a manager without a vote.
    #[must_use]
    pub fn is_observer(&self) -> bool {
        self.role == Role::Manager && self.observer
    }

    /// True for a manager with a vote.
    #[must_use]
    pub fn is_voter(&self) -> bool {
        self.role == Role::Manager && !self.observer
    }

    /// Returns the name of the desired role in the API.
    #[must_use]
    pub fn role_name(&self) -> &'static str {
        if self.is_observer() { "observer" } else { self.role.as_str() }
    }
}

/// Settings of the swarm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterSpec {
    /// Labels.
    #[serde(default)]
    pub labels: Labels,
    /// Number of tasks to keep per slot, including the running one. Negative keeps all. Default: 5.
    pub task_history_limit: i64,
    /// Heartbeat period that the API shows. Default: 5 s. It has no effect on failure detection, which is faster.
    pub heartbeat_period: Duration,
    /// Lifetime of node certificates. Default: 90 days, minimum: 1 hour.
    pub node_cert_expiry: Duration,
    /// Number of raft log entries between snapshots. Default: 10,000.
    pub snapshot_interval: u64,
    /// Number of old snapshots that each manager keeps in addition to the current one. Default: 0.
    #[serde(default)]
    pub old_snapshots: u8,
    /// Number of log entries kept for slow managers that the API shows. Default: 500. It has no effect: managers that lack entries
    /// get a snapshot.
    #[serde(default = "slow_follower_entries")]
    pub slow_follower_entries: u64,
    /// Managers encrypt their keys on disk and need the unlock key after a restart (autolock). Default: off.
    #[serde(default)]
    pub auto_lock: bool,
    /// Settings for the root certificate.
    #[serde(default)]
    pub ca: CaSpec,
}

fn slow_follower_entries() -> u64 {
    500
}

/// Settings for the swarm's root certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct CaSpec {
    /// New root certificate, in PEM format. Empty keeps the current one. Only used in requests; never stored or
    /// returned.
    #[serde(default)]
    pub signing_cert: String,
    /// Private key of the new root certificate, in PEM format. Only used in requests; never stored or returned.
    #[serde(default)]
    pub signing_key: Secret,
    /// Counter. Raising it makes the managers generate a new root certificate.
    #[serde(default)]
    pub force_rotate: u64,
}

impl Default for ClusterSpec {
    fn default() -> Self {
        Self {
            labels: Labels::new(),
            task_history_limit: 5,
            heartbeat_period: Duration::from_secs(5),
            node_cert_expiry: Duration::from_secs(90 * 24 * 3600),
            snapshot_interval: 10_000,
            old_snapshots: 0,
            slow_follower_entries: slow_follower_entries(),
            auto_lock: false,
            ca: CaSpec::default(),
        }
    }
}

/// Spec of a service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceSpec {
    /// Unique name: a valid DNS label of at most 63 characters.
    pub name: String,
    /// Labels of the service. They are not applied to its containers.
    #[serde(default)]
    pub labels: Labels,
    /// Number and type of tasks.
    pub mode: ServiceMode,
    /// Settings of each task.
    pub task: TaskSpec,
    /// Settings for updates. `None` means the defaults of [`UpdateConfig`].
    #[serde(default)]
    pub update: Option<UpdateConfig>,
    /// Settings for rollbacks. `None` means the defaults of [`UpdateConfig`].
    #[serde(default)]
    pub rollback: Option<UpdateConfig>,
    /// Service discovery and published ports.
    #[serde(default)]
    pub endpoint: EndpointSpec,
    /// Host names that the leader has read from Traefik's labels when it accepted the spec. Releases may read these labels
    /// differently, but all managers must have the same host names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub traefik: Vec<HostOptions>,
    /// Optional parts that the client has left out.
    #[serde(default, skip_serializing_if = "OmittedParts::is_empty")]
    pub omitted: OmittedParts,
}

/// Number and type of a service's tasks. An update can change the numbers but not the mode.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceMode {
    /// A fixed number of identical tasks.
    Replicated {
        /// Number of tasks.
        replicas: u64,
    },
    /// One task on each suitable node.
    Global,
    /// Job: tasks run until enough of them have completed.
    ReplicatedJob {
        /// Maximum number of tasks that run at the same time.
        max_concurrent: u64,
        /// Number of tasks that must end with exit code 0.
        total_completions: u64,
    },
    /// Job that runs one task on each suitable node.
    GlobalJob,
}

impl Default for ServiceMode {
    /// Docker's default.
    fn default() -> Self {
        Self::Replicated { replicas: 1 }
    }
}

impl ServiceMode {
    /// Returns the number of replicas. 0 for modes other than `Replicated`.
    #[must_use]
    pub fn replicas(&self) -> u64 {
        match self {
            Self::Replicated { replicas } => *replicas,
            _ => 0,
        }
    }

    /// True for a service with 0 replicas: it sleeps, or a user has stopped it.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        matches!(self, Self::Replicated { replicas: 0 })
    }

    /// Name in Docker's CLI: `replicated`, `global`, `replicated-job`, `global-job`.
    #[must_use]
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Replicated { .. } => "replicated",
            Self::Global => "global",
            Self::ReplicatedJob { .. } => "replicated-job",
            Self::GlobalJob => "global-job",
        }
    }

    /// Returns true if each suitable node gets one task.
    #[must_use]
    pub fn is_global(&self) -> bool {
        matches!(self, Self::Global | Self::GlobalJob)
    }

    /// Returns true if the tasks are expected to end.
    #[must_use]
    pub fn is_job(&self) -> bool {
        matches!(self, Self::ReplicatedJob { .. } | Self::GlobalJob)
    }
}

/// Settings of a task. A change of these settings or of the endpoint replaces running tasks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct TaskSpec {
    /// Settings of the container.
    pub container: ContainerSpec,
    /// Resource limits and reservations.
    #[serde(default)]
    pub resources: Resources,
    /// Restart policy. `None` means the defaults of [`RestartPolicy`].
    #[serde(default)]
    pub restart: Option<RestartPolicy>,
    /// Rules for choosing a node.
    #[serde(default)]
    pub placement: Placement,
    /// Networks to connect to.
    #[serde(default)]
    pub networks: Vec<NetworkAttachmentSpec>,
    /// Counter. Raising it replaces all tasks (`service update --force`).
    #[serde(default)]
    pub force_update: u64,
    /// Registry credentials for pulling the image, as sent in `X-Registry-Auth`. The API never returns them.
    #[serde(default)]
    pub registry_auth: Option<String>,
    /// Log driver. `None` uses the node's default. The scheduler uses only nodes that have the driver.
    #[serde(default)]
    pub log_driver: Option<String>,
    /// Options of the log driver.
    #[serde(default)]
    pub log_options: BTreeMap<String, String>,
    /// The container's image, if no registry has it. Set by the leader.
    #[serde(default)]
    pub image_pin: Option<crate::image::ImagePin>,
    /// The health command reports whether the task is busy. The leader sets it from the labels of the service.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub can_be_busy: bool,
    /// User namespace of the containers; see [`Self::userns_mode`]. The leader sets it from the labels of the service.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub userns: String,
    /// The task stands for a container of the [swarm socket](crate::swarm_host). This spec has only what placement needs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_container: bool,
}

/// Resource limits and reservations of a task. 0 means none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct Resources {
    /// CPU limit in nano-CPUs.
    #[serde(default)]
    pub limit_nano_cpus: u64,
    /// Memory limit in bytes.
    #[serde(default)]
    pub limit_memory: u64,
    /// Maximum number of processes.
    #[serde(default)]
    pub limit_pids: u64,
    /// Reserved CPU in nano-CPUs. Only used for scheduling.
    #[serde(default)]
    pub reserve_nano_cpus: u64,
    /// Reserved memory in bytes. Only used for scheduling.
    #[serde(default)]
    pub reserve_memory: u64,
    /// Reserved generic resources: quantity by kind.
    #[serde(default)]
    pub reserve_generic: BTreeMap<String, u64>,
    /// Swap in bytes in addition to the memory limit. -1 means unlimited. `None` permits as much swap as memory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit_swap: Option<i64>,
    /// Tendency of the kernel to swap out the task's memory, from 0 to 100. Without effect on nodes with cgroup v2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub swappiness: Option<u8>,
}

/// A resource of a node other than CPU and memory. A node has either a quantity or named resources of one kind, not
/// both.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum GenericResource {
    /// A quantity of a kind.
    Discrete {
        /// Kind, for example `SSD`.
        kind: String,
        /// Quantity.
        count: u64,
    },
    /// A single, named resource.
    Named {
        /// Kind, for example `GPU`.
        kind: String,
        /// Name, for example `UUID1`.
        id: String,
    },
}

impl GenericResource {
    /// Returns the kind.
    #[must_use]
    pub fn kind(&self) -> &str {
        match self {
            Self::Discrete { kind, .. } | Self::Named { kind, .. } => kind,
        }
    }
}

/// Condition for replacing a task that has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
pub enum RestartCondition {
    /// Never.
    None,
    /// If the task failed: it did not end with exit code 0.
    OnFailure,
    /// Always.
    #[default]
    Any,
}

/// Rules for replacing tasks that have ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestartPolicy {
    /// Condition for a replacement. Default: any.
    pub condition: RestartCondition,
    /// Delay before the replacement starts. Default: 5 s.
    pub delay: Duration,
    /// Maximum number of replacements per slot and revision of the spec. Default: 0, unlimited.
    pub max_attempts: u64,
    /// Period in which replacements are counted for `max_attempts`. Default: 0, which counts all.
    pub window: Duration,
}

impl Default for RestartPolicy {
    fn default() -> Self {
        Self { condition: RestartCondition::Any, delay: Duration::from_secs(5), max_attempts: 0, window: Duration::ZERO }
    }
}

/// Rules for choosing nodes for a service's tasks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct Placement {
    /// Constraints such as `node.role == manager`. A node must satisfy all of them.
    #[serde(default)]
    pub constraints: Vec<String>,
    /// Maximum number of the service's tasks per node. 0 means unlimited.
    #[serde(default)]
    pub max_replicas: u64,
    /// Platforms that the image supports, as pairs of operating system and architecture. An empty list or string
    /// matches any platform.
    #[serde(default)]
    pub platforms: Vec<(String, String)>,
    /// Placement preferences: node labels such as `node.labels.zone` or `engine.labels.rack`. Tasks are spread evenly
    /// over the values of the first label, then within each value over the second, and so on. Best effort.
    #[serde(default)]
    pub preferences: Vec<String>,
}

/// Connection of a service to a network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkAttachmentSpec {
    /// Id of the network. Names were resolved when the spec was accepted.
    pub target: NetworkId,
    /// Additional names of the service on this network.
    #[serde(default)]
    pub aliases: Vec<String>,
    /// Options for the tasks' interfaces on this network, as in [`crate::container::NetworkJoin::driver_opts`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub driver_opts: BTreeMap<String, String>,
}

impl NetworkAttachmentSpec {
    /// The option that chooses the virtual address. Docker's clients would drop a field of its own.
    pub const ADDRESS: &str = "com.skep.virtual-address";
}

/// Reaction to a failed update.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
pub enum FailureAction {
    /// Pause the update.
    #[default]
    Pause,
    /// Continue the update.
    Continue,
    /// Roll back to the previous spec.
    Rollback,
}

/// Order in which an update stops old and starts new tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
pub enum UpdateOrder {
    /// Stop the old task before starting the new one.
    #[default]
    StopFirst,
    /// Start the new task first, and stop the old one when the new one is running.
    StartFirst,
}

/// Settings for replacing running tasks.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct UpdateConfig {
    /// Number of slots that are updated at the same time. Default: 1; 0 means all.
    pub parallelism: u64,
    /// Delay after each updated slot. Default: none.
    pub delay: Duration,
    /// Reaction to a failed update. Default: pause.
    pub failure_action: FailureAction,
    /// Time after the start of a new task during which its failure counts as a failure of the update. Default: 5 s.
    pub monitor: Duration,
    /// Fraction of failed tasks, from 0 to 1, that an update tolerates. Default: 0.
    pub max_failure_ratio: f32,
    /// Order of stopping and starting tasks. Default: stop first.
    pub order: UpdateOrder,
}

impl Eq for UpdateConfig {}

impl Default for UpdateConfig {
    fn default() -> Self {
        Self {
            parallelism: 1,
            delay: Duration::ZERO,
            failure_action: FailureAction::Pause,
            monitor: Duration::from_secs(5),
            max_failure_ratio: 0.0,
            order: UpdateOrder::StopFirst,
        }
    }
}

/// How DNS resolves the name of a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
pub enum EndpointMode {
    /// To a virtual IP address, one per network.
    #[default]
    Vip,
    /// To the addresses of all tasks.
    Dnsrr,
}

/// Transport protocol of a port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Default)]
pub enum Protocol {
    /// TCP.
    #[default]
    Tcp,
    /// UDP.
    Udp,
    /// SCTP.
    Sctp,
}

impl Protocol {
    /// Finds a protocol by its name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        [Self::Tcp, Self::Udp, Self::Sctp].into_iter().find(|p| p.as_str() == name)
    }

    /// Name in Docker's API: `tcp`, `udp` or `sctp`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::Sctp => "sctp",
        }
    }
}

/// Nodes on which a port is published.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
pub enum PublishMode {
    /// Every node of the swarm, through the ingress network.
    #[default]
    Ingress,
    /// Only nodes that run a task of the service.
    Host,
}

/// A published port of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortConfig {
    /// Name of the port. Empty if it has none.
    #[serde(default)]
    pub name: String,
    /// Protocol.
    pub protocol: Protocol,
    /// Port in the container, from 1 to 65535.
    pub target: u16,
    /// Published port. 0 lets the swarm choose one from 30000 to 32767.
    #[serde(default)]
    pub published: u16,
    /// Nodes on which the port is published.
    #[serde(default)]
    pub mode: PublishMode,
    /// Publish the port only on this address. `None` means all addresses. Docker has no such option for services. Only ports
    /// in host mode can have an IPv6 address.
    #[serde(default, with = "host_ip")]
    pub host_ip: Option<IpAddr>,
}

/// Service discovery and published ports of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct EndpointSpec {
    /// How DNS resolves the name of the service.
    pub mode: EndpointMode,
    /// Published ports.
    #[serde(default)]
    pub ports: Vec<PortConfig>,
}

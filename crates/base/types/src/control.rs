//! Control API of the managers: the operators' requests, plus the messages for joining, certificates and assignments.
//!
//! Any manager accepts a [`ControlRequest`] and forwards it to the leader, which processes it.

mod lists;
mod status;

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::alert::{AlertRequest, Alerts};
pub use crate::certificate::{CertificateRequest, IssuedCertificate};
use crate::deploy::{Deploy, DeployRequest};
use crate::file::{FileKind, FileSpec, StoredFile};
use crate::history::StackChange;
use crate::load::TaskLoad;
use crate::moving::{MoveRequest, MoveView};
use crate::object::{Cluster, Network, Service, Task, TaskState, TaskStatus, Version};
use crate::page::{PageAccess, PageRequest};
use crate::reason::Reason;
use crate::restore::{BackupAnswer, BackupRequest};
use crate::scale::ScaleTrial;
use crate::site::{EntryRequest, EntryStatus};
use crate::spec::{Availability, ClusterSpec, Labels, NetworkSpec, NodeSpec, Role, ServiceSpec, TaskSpec};
use crate::{FileId, NetworkId, NodeId, Secret, ServiceId, TaskId, Time};

pub use lists::{ManagerHealth, NodeTasks, NodeView, ServiceTaskCounts, TaskSelection, TaskSubset, TaskView};
pub use status::{ManagerPosition, SwarmStatus};

/// A request to the managers. A `target` is a full id, an exact name or a unique prefix of an id.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ControlRequest {
    /// Get the swarm.
    GetCluster,
    /// Change settings of the swarm, or replace join tokens.
    UpdateCluster {
        /// Version that the change is based on.
        version: Version,
        /// Complete new settings.
        spec: ClusterSpec,
        /// Generate a new join token for workers.
        rotate_worker: bool,
        /// Generate a new join token for managers.
        rotate_manager: bool,
        /// Generate a new unlock key. Requires autolock.
        #[serde(default)]
        rotate_unlock: bool,
    },
    /// Create a join token that expires.
    CreateJoinToken {
        /// Role of the nodes that join with the token.
        role: Role,
        /// Time until the token expires. `None` means [`crate::token::DEFAULT_LIFETIME`].
        lifetime: Option<Duration>,
        /// Number of nodes that may join with the token. `None` means any number.
        uses: Option<u32>,
    },
    /// List or change who may use the web page.
    PageAccess(PageRequest),
    /// Change the keys of stacks.
    StackKey(crate::stack_key::KeyRequest),
    /// Get the key that unlocks restarted managers.
    GetUnlockKey,
    /// Get the state of the managers.
    GetStatus,
    /// Get the log index up to which a manager must apply the raft log in order to see every write that was
    /// acknowledged before this request.
    GetApplied,
    /// List the nodes.
    ListNodes,
    /// Get a node.
    GetNode {
        /// Node to get.
        target: String,
    },
    /// Change the spec of a node.
    UpdateNode {
        /// Node to change.
        target: String,
        /// Version that the change is based on.
        version: Version,
        /// Complete new spec.
        spec: NodeSpec,
    },
    /// Remove a node from the swarm.
    RemoveNode {
        /// Node to remove.
        target: String,
        /// Remove the node even if it is still available.
        force: bool,
    },
    /// A node leaves the swarm.
    NodeLeaves {
        /// Id of the node.
        node: NodeId,
    },
    /// Create a service.
    CreateService {
        /// Spec of the service.
        spec: Box<ServiceSpec>,
    },
    /// List the services.
    ListServices,
    /// Get a service.
    GetService {
        /// Service to get.
        target: String,
    },
    /// Change the spec of a service.
    UpdateService {
        /// Service to change.
        target: String,
        /// Version that the change is based on.
        version: Version,
        /// Complete new spec. Ignored for a rollback.
        spec: Box<ServiceSpec>,
        /// Restore the previous spec.
        rollback: bool,
    },
    /// Remove a service.
    RemoveService {
        /// Service to remove.
        target: String,
    },
    /// Create or change the hidden job of a container.
    ChangeJob(ServiceId, crate::swarm_host::JobChange),
    /// Spread the tasks of a service over the nodes again.
    RebalanceService {
        /// Service whose tasks may move.
        target: String,
    },
    /// List the tasks, each with the spec that it runs.
    ListTasks,
    /// List a part of the tasks.
    SelectTasks(TaskSelection),
    /// Count the tasks of each service.
    CountTasks,
    /// Get a task.
    GetTask {
        /// Task to get.
        target: String,
    },
    /// Create a network.
    CreateNetwork {
        /// Spec of the network.
        spec: NetworkSpec,
    },
    /// List the networks.
    ListNetworks,
    /// Get a network.
    GetNetwork {
        /// Network to get.
        target: String,
    },
    /// Get the addresses that are in use on an overlay network.
    GetNetworkAddresses {
        /// Id of the network.
        network: NetworkId,
    },
    /// Remove a network.
    RemoveNetwork {
        /// Network to remove.
        target: String,
    },
    /// Create a secret or config.
    CreateFile {
        /// Spec of the secret or config.
        spec: Box<FileSpec>,
    },
    /// List the secrets or the configs.
    ListFiles {
        /// Secrets or configs.
        kind: FileKind,
    },
    /// Get a secret or config.
    GetFile {
        /// Secret or config.
        kind: FileKind,
        /// Secret or config to get.
        target: String,
    },
    /// Change the labels of a secret or config.
    UpdateFile {
        /// Secret or config to change.
        target: String,
        /// Version that the change is based on.
        version: Version,
        /// Complete new spec. Only the labels may differ from the old one. Empty data keeps the stored content.
        spec: Box<FileSpec>,
    },
    /// Remove a secret or config.
    RemoveFile {
        /// Secret or config.
        kind: FileKind,
        /// Secret or config to remove.
        target: String,
    },
    /// Get the latest changes of the services of a stack.
    GetStackHistory {
        /// Name of the stack.
        stack: String,
    },
    /// Get, start or cancel the deploy of a stack.
    Deploy {
        /// Name of the stack.
        stack: String,
        /// The operation.
        request: DeployRequest,
    },
    /// Get the latest load of the running tasks.
    GetLoads,
    /// Run the task that uses a volume on another node, which has other files of it.
    UseVolume {
        /// Name of the volume.
        volume: String,
        /// Node with the files to use.
        node: String,
        /// Use the copy of a standby on this node, if it is not older.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        accept_age: Option<std::time::Duration>,
        /// Volumes that the node does not have start empty.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        empty: bool,
    },
    /// Move a volume with its task to another node, or get or cancel such a move.
    MoveVolume(MoveRequest),
    /// Read or restore the backups of a volume.
    Backups(Box<BackupRequest>),
    /// Write an object of another swarm's backup.
    Recover(Box<crate::recovery::RecoveredObject>),
    /// Get or change the alerts, or send a test message.
    Alerts(AlertRequest),
    /// Get the host names of services, or change the settings for their certificates.
    Entry(EntryRequest),
    /// Get what autoscaling would have done to a service with other settings.
    TryScale {
        /// Service whose load is replayed.
        target: String,
        /// Labels that replace those of the service. An empty value removes a label.
        labels: Labels,
    },
    /// Returns the recorded load of a service with autoscaling.
    GetScaleHistory {
        /// Name or ID.
        target: String,
    },
}

/// Response to a [`ControlRequest`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ControlResponse {
    /// The request was carried out. There is nothing to return.
    Done,
    /// The swarm.
    Cluster(Arc<Cluster>),
    /// Nodes. Exactly one for `GetNode`.
    Nodes(Vec<NodeView>),
    /// The service was created.
    ServiceCreated {
        /// Id of the new service.
        id: ServiceId,
    },
    /// Services. Exactly one for `GetService`.
    Services(Vec<Arc<Service>>),
    /// Tasks. Exactly one for `GetTask`.
    Tasks(Vec<TaskView>),
    /// Numbers of tasks.
    TaskCounts(Vec<(ServiceId, ServiceTaskCounts)>),
    /// Networks. Exactly one for `GetNetwork` and `CreateNetwork`.
    Networks(Vec<Arc<Network>>),
    /// Addresses on a network, in their order.
    Addresses(Vec<Ipv4Addr>),
    /// The secret or config was created.
    FileCreated {
        /// Id of the new secret or config.
        id: FileId,
    },
    /// Secrets or configs. Exactly one for `GetFile`. Secrets have no content.
    Files(Vec<Arc<StoredFile>>),
    /// The join token was created.
    JoinTokenCreated {
        /// The token (`SWMTKN-1-…`). It cannot be read again.
        token: Secret,
        /// Time at which it expires.
        expires_at: Time,
    },
    /// Links and sessions of the web page. Exactly one after a change.
    PageAccess(Vec<PageAccess>),
    /// Unlock key (`SWMKEY-1-…`). Empty if autolock is off.
    UnlockKey(Secret),
    /// State of the managers.
    Status(Box<SwarmStatus>),
    /// Index of the last log entry that the leader has applied.
    Applied(u64),
    /// Changes of the services of a stack.
    StackHistory(Vec<StackChange>),
    /// The latest deploy of a stack, without its specs.
    Deploy(Box<Deploy>),
    /// Result of a replay.
    ScaleTrial(Box<ScaleTrial>),
    /// The recorded load of a service.
    ScaleHistory(Box<crate::scale::ScaleHistory>),
    /// Load of the tasks. Tasks without a reading are missing.
    Loads {
        /// The leader's time, with which the times of the readings can be compared.
        now: Time,
        /// The readings, ordered by task.
        tasks: Vec<(TaskId, TaskLoad)>,
    },
    /// The move of a volume.
    VolumeMove(Box<MoveView>),
    /// State of work on backups.
    Backups(Box<BackupAnswer>),
    /// Settings and state of the alerts. Of the address, it contains only the server.
    Alerts(Box<Alerts>),
    /// Host names of services and their certificates.
    Entry(Box<EntryStatus>),
}

/// Error class. `api` converts it to an HTTP status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Code {
    /// 400
    InvalidArgument,
    /// 400
    FailedPrecondition,
    /// 404
    NotFound,
    /// 409
    AlreadyExists,
    /// 403
    PermissionDenied,
    /// 401
    Unauthenticated,
    /// 501
    Unimplemented,
    /// 503
    Unavailable,
    /// 500
    Unknown,
    /// 500
    Internal,
    /// 409, for conflicts in the engine
    Conflict,
    /// 304, nothing to change
    NotModified,
}

/// Error response, with the text that clients see.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct ControlError {
    /// Error class.
    pub code: Code,
    /// Complete error text. It includes the gRPC prefix `rpc error: code = …` wherever Docker's text has one.
    pub message: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reason: Option<Reason>,
}

impl ControlError {
    /// Creates an error with the given text.
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), reason: None }
    }

    /// Adds the cause for code that handles the error.
    #[must_use]
    pub fn because(self, reason: impl Into<Option<Reason>>) -> Self {
        Self { reason: reason.into(), ..self }
    }

    /// Returns the cause, if it is one that code handles.
    #[must_use]
    pub fn reason(&self) -> Option<Reason> {
        self.reason
    }
}

/// A task with everything that its node needs to run it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// The task, with its status as last known to the managers.
    pub task: Task,
    /// Spec that the task runs.
    pub spec: TaskSpec,
    /// Published ports of the service with their port numbers, both in `host` and in `ingress` mode.
    #[serde(default)]
    pub ports: Vec<crate::spec::PortConfig>,
    /// Overlay networks of the task, including the ingress network.
    #[serde(default)]
    pub networks: Vec<AssignedNetwork>,
    /// Node-local networks of the task. The node creates them if necessary.
    #[serde(default)]
    pub each_host: Vec<NodeLocalNetwork>,
    /// Labels of the service. Set only if the spec contains templates.
    #[serde(default)]
    pub service_labels: crate::spec::Labels,
    /// Time for which a program without a health check must listen before it gets requests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trial: Option<std::time::Duration>,
    /// The answers that the task must give before it gets requests. With HTTP, they replace the trial.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probe: Option<Box<crate::answers::Probe>>,
    /// A task with this spec has run, so other nodes may provide the image if its registry now refuses it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_run: bool,
    /// The service has a host name or sleeps without clients, so its program is known to be a server.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_server: bool,
    /// The volumes of the task should have a journal.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_journal: bool,
}

/// An overlay network of a task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedNetwork {
    /// Id of the network.
    pub id: crate::NetworkId,
    /// Name of the network.
    pub name: String,
    /// Address of the task with the network's prefix length.
    pub addr: crate::Ipv4Net,
    /// This is the ingress network. The container gets no interface for it.
    pub ingress: bool,
    /// The network has no connection to the outside.
    pub internal: bool,
    /// Names of the service on this network.
    pub aliases: Vec<String>,
}

/// A node-local network of a task or of a standalone container.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NodeLocalNetwork {
    /// Id of the network.
    pub id: crate::NetworkId,
    /// Name of the network.
    pub name: String,
    /// Driver and configuration.
    pub how: crate::spec::NodeLocalDriver,
    /// The network has no connection to the outside.
    pub internal: bool,
    /// Names of the service on this network.
    pub aliases: Vec<String>,
}

/// Status of a task, reported by its agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusReport {
    /// Id of the task.
    pub task: TaskId,
    /// Observed status.
    pub status: TaskStatus,
}

/// Membership of this host in a swarm, as `docker info` shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
pub enum LocalState {
    /// Not a member of a swarm.
    #[default]
    Inactive,
    /// Joining a swarm, or starting.
    Pending,
    /// Member of a swarm.
    Active,
    /// Member of a swarm, but unable to take part. [`SwarmInfo::error`] contains the reason.
    Error,
    /// Manager whose keys are encrypted on disk. It needs the unlock key to start.
    Locked,
}

/// State of the swarm as this host sees it.
#[derive(Debug, Clone, Serialize, Deserialize, Default)]
pub struct SwarmInfo {
    /// Node id of this host.
    pub node_id: Option<NodeId>,
    /// Address that this host advertises to other nodes.
    pub node_addr: String,
    /// Membership of this host.
    pub state: LocalState,
    /// Role of this host. Only valid for members of a swarm.
    #[serde(default)]
    pub role: Role,
    /// This host is a running manager, so that it can process swarm requests.
    pub control_available: bool,
    /// Reason for the state [`LocalState::Error`]. Empty in other states.
    pub error: String,
    /// Known managers: node id and address (`ip:port`).
    pub managers: Vec<(NodeId, String)>,
    /// Number of nodes. Only on managers that can reach the leader.
    pub nodes: Option<u64>,
    /// This host is a manager without a vote.
    #[serde(default)]
    pub is_observer: bool,
    /// Number of managers with a vote. Only on managers that can reach the leader.
    pub manager_count: Option<u64>,
    /// The swarm. Only on managers that can reach the leader.
    pub cluster: Option<Arc<Cluster>>,
}

/// Origin of the advertised address. It decides whether the address follows changes of the host's interfaces.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub enum AdvertiseFrom {
    /// The operator specified an address. It never changes.
    #[default]
    Given,
    /// The operator specified an interface. Its current address is used.
    Interface(String),
    /// The host had a single address, which was detected.
    Found,
}

/// Request to create a swarm (`swarm init`).
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct InitRequest {
    /// Listen address for other nodes, `ip:port`. Default: `0.0.0.0:2377`.
    pub listen_addr: String,
    /// Address that other nodes use, `ip[:port]`. Required; `api` has already resolved interface names.
    pub advertise_addr: String,
    /// Origin of the advertised address.
    #[serde(default)]
    pub advertise_from: AdvertiseFrom,
    /// Address for VXLAN traffic. `None` uses the advertised address, which must then be an IPv4 address.
    pub data_path_addr: Option<Ipv4Addr>,
    /// UDP port for VXLAN traffic. 0 means 4789.
    pub data_path_port: u16,
    /// Whether tasks may run on this node.
    pub availability: Availability,
    /// Settings of the swarm.
    pub spec: ClusterSpec,
    /// Address pools for overlay networks and the prefix length of their subnets.
    pub address_pools: (Vec<crate::Ipv4Net>, u8),
    /// Recover from a lost quorum: create a new swarm with this manager's data and without the other managers.
    #[serde(default)]
    pub force_new_cluster: bool,
}

/// Request to join a swarm (`swarm join`).
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct JoinRequest {
    /// Listen address for other nodes, `ip:port`. Default: `0.0.0.0:2377`.
    pub listen_addr: String,
    /// See [`InitRequest::advertise_addr`].
    pub advertise_addr: String,
    /// See [`InitRequest::advertise_from`].
    #[serde(default)]
    pub advertise_from: AdvertiseFrom,
    /// See [`InitRequest::data_path_addr`].
    pub data_path_addr: Option<Ipv4Addr>,
    /// Addresses of managers, `host:port`.
    pub remote_addrs: Vec<String>,
    /// Join token (`SWMTKN-1-…`).
    pub token: String,
    /// Whether tasks may run on this node.
    pub availability: Availability,
}

/// A task that an agent knows from an earlier session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownTask {
    /// Id of the task.
    pub task: TaskId,
    /// Last desired state that the agent received.
    pub desired: TaskState,
    /// Current state.
    pub state: TaskState,
    /// Last published ports that the agent received.
    #[serde(default)]
    pub ports: Vec<crate::spec::PortConfig>,
}

/// Request to restore a swarm from a backup (`skep swarm restore`).
#[derive(Debug, Clone)]
pub struct RestoreRequest {
    /// See [`InitRequest::listen_addr`].
    pub listen_addr: String,
    /// See [`InitRequest::advertise_addr`].
    pub advertise_addr: String,
    /// See [`InitRequest::advertise_from`].
    pub advertise_from: AdvertiseFrom,
    /// See [`InitRequest::data_path_addr`].
    pub data_path_addr: Option<Ipv4Addr>,
    /// Unlock key of the backup. Empty if the backup is not encrypted.
    pub unlock_key: Secret,
    /// Content of the backup file.
    pub backup: Vec<u8>,
}

/// Returns true if status `a` replaces status `b` of the same task: its state is later, or the state is the same and
/// the status is more recent.
#[must_use]
pub fn newer(a: &TaskStatus, b: &TaskStatus) -> bool {
    a.state > b.state || (a.state == b.state && a.timestamp > b.timestamp && a != b)
}

//! Transactions: a list of operations, and the object versions that they are based on. The log contains these types, so
//! they must stay readable by neighbouring releases.

use std::net::Ipv4Addr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use skep_types::alert::Alerts;
use skep_types::control::StatusReport;
use skep_types::deploy::Deploy;
use skep_types::file::StoredFile;
use skep_types::history::ServiceHistory;
use skep_types::object::{Cluster, Network, Node, NodeState, Service, Task, Version};
use skep_types::site::{Issuer, Site};
use skep_types::spec::{Protocol, TaskSpec};
use skep_types::stack::StoredStack;
use skep_types::volume_set::VolumeSet;
use skep_types::{FileId, NetworkId, NodeId, ServiceId, SetId, TaskId, Time};

use crate::codec::Unknown;

/// Identifies an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ObjectKey {
    /// The cluster object.
    Cluster,
    /// A node.
    Node(NodeId),
    /// A service.
    Service(ServiceId),
    /// A task.
    Task(TaskId),
    /// A network.
    Network(NetworkId),
    /// The task spec of a service revision; it has no version of its own.
    Revision(ServiceId, u64),
    /// A secret or config.
    File(FileId),
    /// A set of volumes.
    Set(SetId),
}

/// A write operation. The store sets the versions and timestamps inside the objects, and ignores those it is given.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Op {
    /// Writes the cluster object.
    PutCluster(Box<Cluster>),
    /// Writes a node.
    PutNode(Box<Node>),
    /// Writes a service.
    PutService(Box<Service>),
    /// Writes a task.
    PutTask(Box<Task>),
    /// Writes a network.
    PutNetwork(Box<Network>),
    /// Stores the task spec of a service revision.
    PutRevision {
        /// The service.
        service: ServiceId,
        /// The revision number.
        revision: u64,
        /// The task spec.
        spec: Arc<TaskSpec>,
    },
    /// Deletes a node.
    DeleteNode(NodeId),
    /// Deletes a service. Its tasks remain until they have ended.
    DeleteService(ServiceId),
    /// Deletes a task.
    DeleteTask(TaskId),
    /// Deletes a network.
    DeleteNetwork(NetworkId),
    /// Deletes a revision that no task uses any more.
    DeleteRevision {
        /// The service.
        service: ServiceId,
        /// The revision number.
        revision: u64,
    },
    /// A task status reported by a node. Ignored if the task no longer exists, belongs to another node or is already in
    /// a later state; the rest of the transaction is still applied.
    Status {
        /// The reporting node.
        node: NodeId,
        /// The reported status.
        report: StatusReport,
    },
    /// Sets the state of a node. Ignored if the node no longer exists.
    NodeState {
        /// The node.
        node: NodeId,
        /// The new state.
        state: NodeState,
        /// The reason, shown to users.
        message: String,
    },
    /// Writes a secret or config.
    PutFile(Box<StoredFile>),
    /// Deletes a secret or config.
    DeleteFile(FileId),
    /// Writes the latest changes of a service in a stack. The service may have been removed.
    PutHistory(Box<ServiceHistory>),
    /// Deletes the changes of a service.
    DeleteHistory(ServiceId),
    /// Writes the settings and the state of the alerts.
    PutAlerts(Box<Alerts>),
    /// Writes the settings and the account for certificates of host names.
    PutIssuer(Box<Issuer>),
    /// Writes the certificate of a host name with its orders.
    PutSite(Box<Site>),
    /// Deletes the certificate of a host name.
    DeleteSite(String),
    /// Writes a set of volumes.
    PutSet(Box<VolumeSet>),
    /// Deletes a set of volumes.
    DeleteSet(SetId),
}

/// A transaction, stored as one entry of the log.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, Default)]
pub struct Transaction {
    /// Time on the clock of the proposing manager.
    pub time: Time,
    /// Object versions that must still be current. Version 0 means that the object must not exist.
    pub reads: Vec<(ObjectKey, Version)>,
    /// The operations, in order.
    pub ops: Vec<Op>,
    /// Fields of the written objects that the proposer does not know; see [`crate::Store::encode`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown: Vec<(ObjectKey, Unknown)>,
    /// Name of the client that requested the change, for the timeline. Empty if the managers made it on their own.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub client: String,
    /// Deploys to write or to delete, by the name of their stack.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deploys: Vec<(String, Option<Arc<Deploy>>)>,
    /// Stacks to write.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stacks: Vec<Arc<StoredStack>>,
}

impl Transaction {
    /// Creates a transaction.
    #[must_use]
    pub fn new(time: Time, reads: Vec<(ObjectKey, Version)>, ops: Vec<Op>) -> Self {
        Self { time, reads, ops, ..Self::default() }
    }
}

/// A changed object, with its value before and after the transaction.
#[derive(Debug, Clone, PartialEq)]
pub enum Change {
    /// The cluster object changed.
    Cluster {
        /// The value before the change.
        old: Option<Arc<Cluster>>,
        /// The value after the change.
        new: Arc<Cluster>,
    },
    /// A node was created, changed or deleted.
    Node {
        /// The node's id.
        id: NodeId,
        /// The value before the change.
        old: Option<Arc<Node>>,
        /// The value after the change.
        new: Option<Arc<Node>>,
    },
    /// A service was created, changed or deleted.
    Service {
        /// The service's id.
        id: ServiceId,
        /// The value before the change.
        old: Option<Arc<Service>>,
        /// The value after the change.
        new: Option<Arc<Service>>,
    },
    /// A task was created, changed or deleted.
    Task {
        /// The task's id.
        id: TaskId,
        /// The value before the change.
        old: Option<Arc<Task>>,
        /// The value after the change.
        new: Option<Arc<Task>>,
    },
    /// A network was created, changed or deleted.
    Network {
        /// The network's id.
        id: NetworkId,
        /// The value before the change.
        old: Option<Arc<Network>>,
        /// The value after the change.
        new: Option<Arc<Network>>,
    },
    /// A secret or config was created, changed or deleted.
    File {
        /// The id of the secret or config.
        id: FileId,
        /// The value before the change.
        old: Option<Arc<StoredFile>>,
        /// The value after the change.
        new: Option<Arc<StoredFile>>,
    },
    /// The certificate of a host name, or one of its orders, was created, changed or deleted.
    Site {
        /// The value before the change.
        old: Option<Arc<Site>>,
        /// The value after the change.
        new: Option<Arc<Site>>,
    },
    /// A set of volumes was created, changed or deleted.
    Set {
        /// The value before the change.
        old: Option<Arc<VolumeSet>>,
        /// The value after the change.
        new: Option<Arc<VolumeSet>>,
    },
}

/// The reason why a transaction was rejected. A rejected transaction has no effect.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum Rejection {
    /// An object has changed since the proposer read it.
    #[error("update out of sequence")]
    Stale {
        /// The changed object.
        key: ObjectKey,
    },
    /// Another object of the same kind has this name.
    #[error("name conflicts with an existing object: {kind} {name} already exists")]
    Name {
        /// `service`, `network`, `secret` or `config`.
        kind: String,
        /// The duplicate name.
        name: String,
    },
    /// Two services would publish the same port.
    #[error("port '{port}' is already in use by service '{name}' ({owner}) as an ingress port")]
    Port {
        /// Protocol.
        protocol: Protocol,
        /// Port.
        port: u16,
        /// The service that publishes the port.
        owner: ServiceId,
        /// The name of that service.
        name: String,
    },
    /// Two services would have the same host name.
    #[error("{host} is already used by service {name}")]
    Host {
        /// Host name with its path.
        host: String,
        /// The service that has it.
        owner: ServiceId,
        /// The name of that service.
        name: String,
    },
    /// An address would be assigned twice.
    #[error("address {addr} on network {network} is already held")]
    Address {
        /// Network.
        network: NetworkId,
        /// Address.
        addr: Ipv4Addr,
    },
    /// Two networks would use the same VXLAN network identifier.
    #[error("VXLAN network identifier {vni} is already used by network {owner}")]
    Vni {
        /// Identifier.
        vni: u32,
        /// The network that uses the identifier.
        owner: NetworkId,
    },
    /// The subnet overlaps that of another network.
    #[error("invalid pool request: Pool overlaps with other one on this address space")]
    Subnet {
        /// The other network.
        owner: NetworkId,
    },
    /// The network to be deleted is used by a container outside of services.
    #[error("in use by container {container} on node {node}")]
    Attached {
        /// The node of the container.
        node: NodeId,
        /// The short id of the container.
        container: String,
    },
    /// The object to be deleted is used by a service.
    #[error("in use by service {by}")]
    InUse {
        /// The service.
        by: ServiceId,
    },
    /// The state or desired state of a task would return to an earlier one.
    #[error("task {task} cannot return to an earlier state")]
    Backwards {
        /// The task.
        task: TaskId,
    },
}

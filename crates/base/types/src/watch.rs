//! The swarm's objects as clients follow them on a manager: all of them at one moment, then the changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::file::{FileKind, StoredFile};
use crate::object::{Network, Node, Service, Task};
use crate::{FileId, NetworkId, NodeId, ServiceId, TaskId};

/// State of the managers, as one of them sees it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ManagerGroup {
    /// The managers can accept changes, or are about to elect a leader.
    pub has_quorum: bool,
    /// The current leader.
    pub leader: Option<NodeId>,
    /// The managers with a vote, and whether each of them is reachable.
    pub reachable: BTreeMap<NodeId, bool>,
}

/// A state of the swarm that a client has seen. Two equal values mean that nothing has changed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SwarmMoment {
    /// Index of the last log entry that this manager has applied. 0 if this host is not a manager.
    pub index: u64,
    /// State of the managers.
    pub managers: ManagerGroup,
    /// Number of changes of this host's membership since the daemon started.
    pub membership: u64,
}

/// A task with the part of its spec that lists show.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedTask {
    /// The task.
    pub task: Arc<Task>,
    /// Image of the task, if it differs from the image of its service.
    pub own_image: Option<String>,
}

/// Identifies an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ObjectId {
    /// A service.
    Service(ServiceId),
    /// A task.
    Task(TaskId),
    /// A node.
    Node(NodeId),
    /// A network.
    Network(NetworkId),
    /// A secret or config.
    File(FileKind, FileId),
}

/// Objects of the swarm, each in its latest state.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct SwarmObjects {
    /// Services.
    pub services: Vec<Arc<Service>>,
    /// Tasks, grouped by service and ordered by slot.
    pub tasks: Vec<ListedTask>,
    /// Nodes.
    pub nodes: Vec<Arc<Node>>,
    /// Networks.
    pub networks: Vec<Arc<Network>>,
    /// Secrets and configs. Their content must not be sent to clients.
    pub files: Vec<Arc<StoredFile>>,
    /// Objects that no longer exist.
    pub removed: Vec<ObjectId>,
}

//! Tasks. A task is a single attempt to run one replica of a service.

use compact_str::CompactString;
use serde::{Deserialize, Serialize};

use crate::object::Meta;
use crate::reason::Wait;
use crate::spec::{GenericResource, PortConfig};
use crate::stamp::VolumeClaim;
use crate::volume_record::{Remedy, TaskVolumes};
use crate::{Ipv4Net, NetworkId, NodeId, ServiceId, TaskId, Time};

/// State of a task, in order of its life cycle. The observed state never moves backwards. The desired state uses the
/// same values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub enum TaskState {
    /// Created, without addresses.
    #[default]
    New,
    /// Addresses are allocated. The task waits for a node.
    Pending,
    /// The scheduler has chosen a node.
    Assigned,
    /// The agent has accepted the task.
    Accepted,
    /// The agent pulls the image and creates networks, volumes and the container.
    Preparing,
    /// The container is created but not started.
    Ready,
    /// The container is starting. With a health check, this state lasts until the first success.
    Starting,
    /// The container is running.
    Running,
    /// The container ended with exit code 0 without having been told to stop.
    Complete,
    /// The container was stopped on request.
    Shutdown,
    /// The container failed during or after its start.
    Failed,
    /// The container could not be started, for example because its image does not exist.
    Rejected,
    /// Only as desired state: stop the task, then delete it.
    Remove,
    /// The node has been unreachable for too long or was removed from the swarm.
    Orphaned,
}

impl TaskState {
    /// Name in Docker's API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::New => "new",
            Self::Pending => "pending",
            Self::Assigned => "assigned",
            Self::Accepted => "accepted",
            Self::Preparing => "preparing",
            Self::Ready => "ready",
            Self::Starting => "starting",
            Self::Running => "running",
            Self::Complete => "complete",
            Self::Shutdown => "shutdown",
            Self::Failed => "failed",
            Self::Rejected => "rejected",
            Self::Remove => "remove",
            Self::Orphaned => "orphaned",
        }
    }

    /// Returns true if the task has ended. Terminal states are final.
    #[must_use]
    pub fn is_terminal(self) -> bool {
        self > Self::Running
    }
}

/// Observed status of a task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct TaskStatus {
    /// Time of the observation.
    pub timestamp: Time,
    /// Observed state.
    pub state: TaskState,
    /// Description of the state.
    pub message: CompactString,
    /// Reason why the task is not running.
    #[serde(default)]
    pub err: Option<String>,
    /// Container of the task, if it was created.
    #[serde(default)]
    pub container: Option<ContainerStatus>,
    /// Ports that are published on the task's own node (`host` mode), with their port numbers.
    #[serde(default)]
    pub ports: Vec<PortConfig>,
    /// The node is about to stop the task. Load balancers no longer send it new requests.
    #[serde(default)]
    pub draining: bool,
    /// The task has ended with its host, which uses up no restart attempt.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_interrupted: bool,
    /// The type of `err` for a pending task. Read it with [`Self::waits_for`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait: Option<Wait>,
}

impl TaskStatus {
    /// Message of a running task whose health command reports work in progress.
    pub const BUSY: &str = "busy";

    /// Returns what a pending task needs, once the planner has examined it.
    #[must_use]
    pub fn waits_for(&self) -> Option<Wait> {
        let error = self.err.as_deref()?;
        (self.state == TaskState::Pending).then(|| self.wait.unwrap_or_else(|| Wait::of_text(error)))
    }

    /// True if the task runs and has work in progress.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        self.state == TaskState::Running && self.message == Self::BUSY && !self.draining
    }

    /// Records whether a running task is busy.
    pub fn set_busy(&mut self, is_busy: bool) {
        self.message = if is_busy { Self::BUSY } else { "started" }.into();
        // The time orders reports, but clients show it as the start of the task.
        self.timestamp = self.timestamp.after(std::time::Duration::from_nanos(1));
    }
}

/// Container of a task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct ContainerStatus {
    /// Container id, 64 hexadecimal digits.
    pub id: String,
    /// Process id on the host. 0 if the container is not running.
    pub pid: i32,
    /// Exit code. 0 while the container is running.
    pub exit_code: i32,
}

/// Address of a task on a network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attachment {
    /// Id of the network.
    pub network: NetworkId,
    /// Address with the network's prefix length.
    pub addr: Ipv4Net,
}

/// A task: a single attempt to run one replica of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    /// Id of the task.
    pub id: TaskId,
    /// Version and timestamps.
    pub meta: Meta,
    /// Id of the service.
    pub service: ServiceId,
    /// Name of the service. Stored here because the service may be deleted before the task.
    pub service_name: CompactString,
    /// Slot number. It starts at 1 for replicated services and at 0 for replicated jobs. Always 0 for tasks of global
    /// services and global jobs.
    pub slot: u64,
    /// The task belongs to a global service or job. Its node is fixed at creation and never changes.
    #[serde(default)]
    pub pinned: bool,
    /// Iteration of the job that created the task. `None` for services that are not jobs.
    #[serde(default)]
    pub iteration: Option<u64>,
    /// Revision of the service's spec that the task runs.
    pub revision: u64,
    /// Node of the task. `None` until the scheduler has chosen one.
    #[serde(default)]
    pub node: Option<NodeId>,
    /// Desired state.
    pub desired: TaskState,
    /// Observed status.
    pub status: TaskStatus,
    /// Addresses on overlay networks, including the ingress network.
    #[serde(default)]
    pub networks: Vec<Attachment>,
    /// For a replacement that waits in the desired state `ready`: earliest time at which it may start, because of a
    /// restart or update delay. After its release: time of the release. The task's deadline is measured from then, so
    /// that it does not include the wait.
    #[serde(default)]
    pub not_before: Option<Time>,
    /// Time at which the task was first observed running. An update uses it to find failures within its monitor period.
    #[serde(default)]
    pub running_since: Option<Time>,
    /// Ports to publish on the task's own node (`host` mode), from the spec revision that it runs.
    #[serde(default)]
    pub host_ports: Vec<PortConfig>,
    /// Generic resources of the node that are assigned to this task.
    #[serde(default)]
    pub generic: Vec<GenericResource>,
    /// Start time of the update that created the task. Only tasks of the current update count towards its success or
    /// failure.
    #[serde(default)]
    pub update: Option<Time>,
    /// Reason why the managers stopped the task. Shown if the task itself reports no error.
    #[serde(default)]
    pub given_up: Option<String>,
    /// The managers stopped the task because of its node or its volumes, so its end does not count as a restart attempt.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_evicted: bool,
    /// The task gets no requests, and runs only in case its replacement fails.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_spare: bool,
    /// Number of consecutive crashes of earlier tasks in the same slot. Only counted if the service's restart delay
    /// grows with each crash.
    #[serde(default)]
    pub crashes: u32,
    /// The task replaces one on a node that is being drained in update order, and is not running yet.
    #[serde(default)]
    pub takes_over: bool,
    /// Node with the files of the task's volumes. `None` if there are none yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub home: Option<Box<VolumeHome>>,
    /// The files that the task needs, or the remedies while it waits for them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volumes: Option<Box<TaskVolumes>>,
    /// Names of the containers whose namespaces the task joins. It is replaced together with their tasks.
    #[serde(default, skip_serializing_if = "<[String]>::is_empty")]
    pub joins: Box<[String]>,
    /// The earlier task whose writable layer this one continues with, if both are on one node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherits: Option<TaskId>,
}

/// The node with the files of a task's volumes: an earlier task of the same slot ran there.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeHome {
    /// The node.
    pub node: NodeId,
    /// Time since when a task has waited for the node.
    pub since: Time,
    /// Earlier files on another node, and the time since which no task uses them. That node did not return in time, so a task started
    /// elsewhere with empty volumes.
    #[serde(default)]
    pub left: Option<(NodeId, Time)>,
    /// An operator has chosen this node. A task on another node moves there.
    #[serde(default)]
    pub is_chosen: bool,
    /// The node comes from a backup of the swarm, and the files may have moved since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unconfirmed: bool,
}

impl VolumeHome {
    /// Returns a home without earlier files, which no operator has chosen.
    #[must_use]
    pub fn new(node: NodeId, since: Time) -> Self {
        Self { node, since, left: None, is_chosen: false, is_unconfirmed: false }
    }
}

/// Identifies a slot of a service: a number, or the node id for global services and jobs. All slots of a service are of
/// the same kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SlotKey(pub u128);

impl SlotKey {
    /// Returns the key of a numbered slot.
    #[must_use]
    pub fn number(n: u64) -> Self {
        Self(u128::from(n))
    }

    /// Returns the key of a node's slot in a global service.
    #[must_use]
    pub fn node(id: NodeId) -> Self {
        Self(id.0)
    }
}

impl Task {
    /// Creates a task for revision 1 with the desired state `running` and without a node or addresses.
    #[must_use]
    pub fn new(id: TaskId, service: ServiceId, service_name: &str) -> Self {
        Self {
            id,
            meta: Meta::default(),
            service,
            service_name: service_name.into(),
            slot: 0,
            pinned: false,
            iteration: None,
            revision: 1,
            node: None,
            desired: TaskState::Running,
            status: TaskStatus::default(),
            networks: vec![],
            not_before: None,
            running_since: None,
            host_ports: vec![],
            generic: vec![],
            update: None,
            given_up: None,
            crashes: 0,
            is_evicted: false,
            is_spare: false,
            takes_over: false,
            home: None,
            volumes: None,
            joins: Box::default(),
            inherits: None,
        }
    }

    /// Returns the files that the node of the task must have.
    #[must_use]
    pub fn claims(&self) -> &[VolumeClaim] {
        self.volumes.as_ref().map_or(&[], |volumes| &volumes.claims)
    }

    /// Returns what ends the wait of the task for its volumes, best first.
    #[must_use]
    pub fn remedies(&self) -> &[Remedy] {
        self.volumes.as_ref().map_or(&[], |volumes| &volumes.remedies)
    }

    /// Returns the slot that the task occupies.
    #[must_use]
    pub fn slot_key(&self) -> SlotKey {
        match self.node {
            Some(n) if self.pinned => SlotKey::node(n),
            _ => SlotKey::number(self.slot),
        }
    }

    /// The node that replaces the slot number in the task's name: for tasks of global services and, as in Docker, for slot 0 of
    /// replicated jobs.
    fn node_in_name(&self) -> Option<NodeId> {
        if self.pinned || self.slot == 0 { self.node } else { None }
    }

    /// Returns the name shown to users: `service.slot` or `service.node`.
    #[must_use]
    pub fn name(&self) -> String {
        match self.node_in_name() {
            Some(node) => format!("{}.{node}", self.service_name),
            None => format!("{}.{}", self.service_name, self.slot),
        }
    }

    /// Returns the name of the task's container: `service.slot.id` or `service.node.id`.
    #[must_use]
    pub fn container_name(&self) -> String {
        use std::fmt::Write;
        // Allocate only once, because the managers build the names of all tasks of a network at each of its changes.
        let mut out = String::with_capacity(self.service_name.len() + 2 * 26 + 1);
        // Writing to a string cannot fail.
        let _ = match self.node_in_name() {
            Some(node) => write!(out, "{}.{node}.{}", self.service_name, self.id),
            None => write!(out, "{}.{}.{}", self.service_name, self.slot, self.id),
        };
        out
    }

    /// Returns another node with earlier files of the task's volumes, and the time since which no task uses them. `None` if there is no
    /// such node.
    #[must_use]
    pub fn left_files(&self) -> Option<(NodeId, Time)> {
        let (home, node) = (self.home.as_deref()?, self.node?);
        let left = if home.node == node { home.left } else { Some((home.node, home.since)) };
        left.filter(|(other, _)| *other != node)
    }

    /// Returns true if an operator wants the task to use the files on another node than its own.
    #[must_use]
    pub fn must_move(&self) -> bool {
        self.home.as_ref().is_some_and(|home| home.is_chosen && self.node.is_some_and(|node| node != home.node))
    }

    /// Returns true if the task is expected to run or to complete, not to stop.
    #[must_use]
    pub fn is_desired(&self) -> bool {
        self.desired <= TaskState::Complete
    }
}

//! Rows of the lists of tasks and nodes, and the selection of a part of the tasks.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::object::{Node, Task};
use crate::spec::TaskSpec;
use crate::{NodeId, ServiceId, TaskId};

/// A task with the spec that it runs.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TaskView {
    /// The task.
    pub task: Arc<Task>,
    /// Spec of the task. `None` if this revision of the service is no longer stored.
    pub spec: Option<Arc<TaskSpec>>,
    /// The task runs an older revision, but the update did not replace it: only placement constraints changed, and the
    /// task's node satisfies the new ones.
    #[serde(default)]
    pub left_alone: bool,
}

/// State of a manager, as the leader sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagerHealth {
    /// The manager is the leader.
    pub leader: bool,
    /// The leader can reach the manager.
    pub reachable: bool,
}

/// A node with its state as a manager.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NodeView {
    /// The node.
    pub node: Arc<Node>,
    /// State as a manager. `None` for workers.
    pub health: Option<ManagerHealth>,
    /// Sums over its tasks.
    #[serde(default)]
    pub tasks: NodeTasks,
}

/// Sums over the tasks of a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeTasks {
    /// Tasks that run, and should do so.
    pub running: u64,
    /// Reserved CPU in nano-CPUs.
    pub nano_cpus: u64,
    /// Reserved memory in bytes.
    pub memory: u64,
}

/// A part of the tasks that is small even in a large swarm.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TaskSubset {
    /// Tasks that have failed, or do not run yet.
    Troubled,
    /// Tasks that hold ports or generic resources of a node.
    Exclusive,
    /// Tasks of removed services.
    Removed,
}

/// Numbers of a service's tasks, as shown by `service ls`. For a job, only the current iteration counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceTaskCounts {
    /// Tasks that run, and should do so.
    pub running: u64,
    /// Tasks that should be running.
    pub desired: u64,
    /// Completed tasks of a job.
    pub completed: u64,
}

/// A page of tasks, in the order of their ids. The default selects all tasks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskSelection {
    /// Only tasks of these services. Empty for all.
    pub services: BTreeSet<ServiceId>,
    /// Only tasks on these nodes. Empty for all.
    pub nodes: BTreeSet<NodeId>,
    /// Only this part.
    #[serde(default)]
    pub only: Option<TaskSubset>,
    /// Last task of the previous page.
    pub after: Option<TaskId>,
    /// Max number of tasks.
    pub limit: Option<usize>,
}

impl TaskSelection {
    /// True if the task is on this page or on a later one, regardless of [`TaskSelection::only`].
    #[must_use]
    pub fn contains(&self, task: &Task) -> bool {
        (self.services.is_empty() || self.services.contains(&task.service))
            && (self.nodes.is_empty() || task.node.is_some_and(|node| self.nodes.contains(&node)))
            && self.after.is_none_or(|after| task.id > after)
    }
}

//! `why`: the explanations of `skep why`.

use serde::{Deserialize, Serialize};

use crate::data::DataProblem;

/// The explanation of an object.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Explanation {
    /// Kind of the object.
    pub kind: Explained,
    /// Its name. Empty for the swarm and for its nodes together.
    pub name: String,
    /// Lines of text. Details are indented. For the swarm, they say that there are no problems, or are empty.
    pub lines: Vec<String>,
    /// The latest errors of its tasks, newest first. Identical errors are combined.
    pub errors: Vec<PastError>,
    /// The problems with the data of a service.
    pub data: Vec<DataProblem>,
    /// Its first tasks that have a node and do not run yet. Only that node may have the cause.
    pub starting: Vec<StartingTask>,
    /// True for a service with host names, whose problems `GET /skep/v1/entry` has.
    pub has_host_names: bool,
    /// The explanations of its services. For the swarm, those with problems, and then that of the nodes.
    pub parts: Vec<Explanation>,
    /// Further findings, which follow the parts.
    pub notes: Vec<String>,
}

/// The kind of an explained object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Explained {
    /// A service.
    #[default]
    Service,
    /// A task, or a container of the swarm socket.
    Task,
    /// A stack.
    Stack,
    /// One node, or all of them.
    Node,
    /// A host name. Only `skep why` finds its services.
    HostName,
    /// The whole swarm.
    Swarm,
}

/// An error of a task that has ended.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PastError {
    /// Time of the error.
    pub time: String,
    /// Name of the task.
    pub task: String,
    /// Name of the task's node. Empty if the task had none.
    pub node: String,
    /// Final state of the task, such as `failed`.
    pub state: String,
    /// Text of the error.
    pub error: String,
    /// Number of tasks with this error.
    pub count: usize,
}

/// A task that has a node, and does not run yet.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StartingTask {
    /// ID of the task.
    #[serde(rename = "ID")]
    pub id: String,
    /// Its node.
    #[serde(rename = "NodeID")]
    pub node_id: String,
    /// True if its container runs, and waits for its health check.
    pub is_probed: bool,
    /// True if it has secrets, which the output of that check may contain.
    pub has_secrets: bool,
}

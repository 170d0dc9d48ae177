//! `forecast`: what a change would do to the tasks. Nodes and services are IDs.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// One change: of a node, of a service, or of several services.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ForecastBody {
    /// The node, with `Availability`, `Remove` or `Lose`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub node: String,
    /// `active`, `pause` or `drain`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub availability: String,
    /// Tasks with volumes wait for the drained node.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub returns: bool,
    /// The node fails.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lose: bool,
    /// The service, with `Spec`, `Replicas` or `Remove`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub service: String,
    /// As for `/services/ID/update`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spec: Option<Value>,
    /// New number of tasks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u64>,
    /// The node or service is removed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub remove: bool,
    /// Several services at once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changes: Option<Vec<ChangeBody>>,
}

/// The change of one of several services.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ChangeBody {
    /// Empty for a new service.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub service: String,
    /// Its new spec.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spec: Option<Value>,
    /// The service is removed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub remove: bool,
}

/// The affected tasks.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Forecast {
    /// Tasks that are replaced, possibly on the same node.
    pub moves: Vec<TaskEffect>,
    /// Additional tasks.
    pub starts: Vec<TaskEffect>,
    /// Tasks without a replacement.
    pub stops: Vec<StoppedTask>,
    /// Tasks that find no node.
    pub waits: Vec<TaskEffect>,
    /// For a drain: slots that have files on the node, but no task, such as those of sleeping services and of scheduled jobs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub idle: Vec<TaskEffect>,
    /// For a drain: the standbys of the node's volumes, on the node `To`. One with `FailsOver` takes over at once, and its tasks are in
    /// `Moves`. One with a `Reason` does not, and the others must catch up first. Their tasks wait. `To` is missing for a volume that lacks its standby.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub standbys: Option<Vec<TaskEffect>>,
}

/// A task that starts or waits.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TaskEffect {
    /// Null for a service that does not exist yet.
    pub service: Option<String>,
    /// The name of such a service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// 0 in global services.
    pub slot: u64,
    /// Its current node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// Its next node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// Volumes whose files stay behind when the task leaves a drained, removed or lost node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<String>,
    /// Reason why it waits, or why a standby does not take over.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// A node to which the volumes that it waits for can move.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub move_to: Option<String>,
    /// The managers make that move without a command.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub follows: bool,
    /// It waits for the files of its volumes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub needs_files: bool,
    /// A standby provides the files of all its volumes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub fails_over: bool,
}

/// A task that ends.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StoppedTask {
    /// Its service.
    pub service: String,
    /// 0 in global services.
    pub slot: u64,
    /// Its node, if it has one.
    pub from: Option<String>,
}

impl ForecastBody {
    /// Returns the request for a drained node.
    #[must_use]
    pub fn drain(node: &str, returns: bool) -> Self {
        Self { node: node.to_owned(), availability: "drain".to_owned(), returns, ..Self::default() }
    }

    /// Returns the request for several services.
    #[must_use]
    pub fn services(changes: Vec<ChangeBody>) -> Self {
        Self { changes: Some(changes), ..Self::default() }
    }
}

impl Forecast {
    /// Returns the standbys that take over from a drained node, possibly after they have caught up.
    pub fn takeovers(&self) -> impl Iterator<Item = &TaskEffect> {
        self.standbys.iter().flatten().filter(|row| row.reason.is_none())
    }
}

impl TaskEffect {
    /// Returns the ID of the service, or an empty text for a new one.
    #[must_use]
    pub fn service_id(&self) -> &str {
        self.service.as_deref().unwrap_or_default()
    }
}

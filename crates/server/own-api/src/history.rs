//! `stacks/{name}/history` and `stacks/{name}/rollback`: earlier deploys.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A deploy of any client.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct HistoryEntry {
    /// Its start.
    pub time: String,
    /// Identifies it as long as it is listed.
    #[serde(rename = "ID")]
    pub id: String,
    /// Its number. Before the first deploy by the managers, it is counted from the oldest deploy that is known.
    pub number: u64,
    /// A [`crate::deploy::DeployState`]. Empty if a client has changed the services one by one.
    pub state: String,
    /// Name of the user, or else of the client. Empty if a client has changed the services one by one.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub author: String,
    /// The Git commit of the files, if they have one.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub commit: String,
    /// Number of the deploy to which a rollback has returned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restores: Option<u64>,
    /// A key has deployed it and the administrator asks, or the reverse. Each has its own names for builds.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_of_other_owner: bool,
    /// The services that it has changed, and those that it has inherited.
    pub services: Vec<ChangedService>,
}

/// A service in a deploy.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ChangedService {
    /// Empty if it is unknown.
    #[serde(rename = "ID")]
    pub id: String,
    /// Name of the service.
    pub name: String,
    /// `created`, `updated` or `removed`.
    pub change: String,
    /// The spec after the change. For a removal, the last one.
    pub spec: Value,
    /// True if the managers have taken the change back.
    pub reverted: bool,
    /// True if the change was made by an earlier deploy that is no longer listed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub inherited: bool,
}

/// A stack that has services, in the response of `GET stacks`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ListedStack {
    /// Name of the stack.
    pub name: String,
    /// The latest deploy that has neither failed nor is in progress, without its services. Null if none is known.
    pub current: Option<HistoryEntry>,
    /// The latest deploy, without its services. A failed one stays the latest until other files are deployed. Null if none is known.
    pub latest: Option<HistoryEntry>,
    /// The errors of the latest deploy, if it has failed.
    pub errors: Vec<String>,
}

/// The request to return to an earlier deploy.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RollbackBody {
    /// Its number or ID. Empty for the previous one.
    pub deploy: String,
    /// Removes services that were added later.
    pub prune: bool,
}

/// The response to a [`RollbackBody`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StartedRollback {
    /// Number of the deploy to which the stack returns.
    pub number: u64,
    /// Services that are not restored, each with the reason.
    pub warnings: Vec<String>,
    /// The new deploy.
    pub deploy: crate::deploy::DeployView,
}

//! `stacks/{name}/deploy`: deploys that the managers carry out.

use serde::{Deserialize, Serialize};
use serde_json::Value;
pub use skep_types::deploy::{DeployState, StepChange, StepState};

/// The request for a deploy.
///
/// [`skep_types::deploy::DeployOrder`] explains the fields.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct DeployBody {
    /// Identifies the request when it is repeated.
    pub key: String,
    /// Each service after its dependencies.
    pub services: Vec<ServiceBody>,
    /// Names of the services to remove.
    pub remove: Vec<String>,
    /// Ends a deploy in progress.
    pub replace: bool,
}

/// A service in a [`DeployBody`].
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct ServiceBody {
    /// Name of the service.
    pub name: String,
    /// Its complete spec. `None` if it stays as it is.
    pub spec: Option<Value>,
    /// As the header `X-Registry-Auth`. `None` keeps the current credentials.
    pub registry_auth: Option<String>,
    /// Services that must be healthy, or jobs that must be complete.
    pub after: Vec<String>,
    /// Services that must have started.
    pub after_start: Vec<String>,
}

/// A deploy for clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeployView {
    /// As in the history of the stack.
    #[serde(rename = "ID")]
    pub id: String,
    /// Name of the stack.
    pub stack: String,
    /// Current state.
    pub state: DeployState,
    /// Start time.
    pub started_at: String,
    /// End time.
    pub ended_at: Option<String>,
    /// All errors. A deploy that has succeeded has those of unchanged services.
    pub errors: Vec<String>,
    /// The steps in their order.
    pub steps: Vec<StepView>,
    /// Warnings about the specs. Only in the response to the request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The progress of a stop or restore, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// A step for clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StepView {
    /// Name of the service.
    pub service: String,
    /// The change.
    pub change: StepChange,
    /// The service runs to completion.
    pub is_job: bool,
    /// Services that it waits for.
    pub after: Vec<String>,
    /// Current state.
    pub state: StepState,
    /// Empty if it has not failed.
    pub error: String,
    /// ID of the task that has failed, or empty.
    pub task: String,
    /// The deploy has failed after the new version has run on the files of the service.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_written: bool,
}

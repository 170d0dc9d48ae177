//! The bodies of `/skep/v1/stacks/{name}/deploy`, for the daemon and its clients, and the description of a deploy.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use skep_types::deploy::{Deploy, DeployStep};
pub use skep_types::deploy::{DeployState, StepChange, StepState};

/// The request for a deploy. [`skep_types::deploy::DeployOrder`] explains the fields.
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
}

impl From<&Deploy> for DeployView {
    fn from(deploy: &Deploy) -> Self {
        let step = |step: &DeployStep| StepView {
            service: step.service.clone(),
            change: step.change,
            is_job: step.is_job,
            after: step.after.iter().map(|other| other.service.clone()).collect(),
            state: step.state,
            error: step.error.clone(),
            task: step.task.map(|task| task.to_string()).unwrap_or_default(),
        };
        let cancelled = deploy.is_cancelled.then_some("the deploy was cancelled");
        let errors = cancelled.into_iter().chain(deploy.steps.iter().flat_map(|step| step.error.lines()));
        Self {
            id: deploy.record.started.0.to_string(),
            stack: deploy.stack.clone(),
            state: deploy.record.state,
            started_at: deploy.record.started.rfc3339(),
            ended_at: deploy.record.ended.map(|time| time.rfc3339()),
            errors: errors.map(skep_units::text::printable).collect(),
            steps: deploy.steps.iter().map(step).collect(),
            warnings: Vec::new(),
        }
    }
}

impl StepView {
    /// Returns a line for each event that has led to the current state.
    #[must_use]
    pub fn events(&self) -> Vec<String> {
        let name = &self.service;
        let verb = match (self.change, self.state) {
            (_, StepState::Waiting | StepState::Skipped) => return Vec::new(),
            (StepChange::Keep, StepState::Applied) => "Waiting for",
            (StepChange::Keep, _) => return Vec::new(),
            (StepChange::Create, _) => "Creating",
            (StepChange::Update, _) => "Updating",
            (StepChange::Remove, _) => "Removing",
        };
        let result = match self.state {
            StepState::Done if self.change == StepChange::Remove || !self.error.is_empty() => None,
            StepState::Done if self.is_job => Some(format!("Job {name} completed")),
            StepState::Done => Some(format!("Service {name} converged")),
            StepState::Reverting | StepState::Reverted => Some(format!("Rolling back service {name}")),
            _ => None,
        };
        std::iter::once(format!("{verb} service {name}")).chain(result).collect()
    }
}

impl DeployView {
    /// Returns the errors, and what has become of the changed services that are not done.
    #[must_use]
    pub fn summary(&self) -> Vec<String> {
        let outcome = |step: &StepView| match (step.change, step.state) {
            (_, StepState::Applied) if step.error.is_empty() => Some("Starting"),
            (StepChange::Keep, _) | (_, StepState::Applied | StepState::Done) => None,
            (_, StepState::Waiting) => Some("Waiting for other services"),
            (_, StepState::Skipped) => Some("Not changed"),
            (_, StepState::Reverting) => Some("Returning to the previous version"),
            (StepChange::Create, StepState::Reverted) => Some("Removed again"),
            (_, StepState::Reverted) => Some("Returned to the previous version"),
            (StepChange::Remove, StepState::Kept) => Some("Removed"),
            (_, StepState::Kept) => (!step.is_job).then_some("Not rolled back"),
        };
        let mut groups = std::collections::BTreeMap::<&str, Vec<&str>>::new();
        for (outcome, step) in self.steps.iter().filter_map(|step| Some((outcome(step)?, step))) {
            groups.entry(outcome).or_default().push(&step.service);
        }
        let has_run = |step: &&StepView| {
            step.is_job && step.state == StepState::Kept && matches!(step.change, StepChange::Create | StepChange::Update)
        };
        let jobs = self
            .steps
            .iter()
            .filter(has_run)
            .map(|job| format!("Changes that {} has made to data are not undone", job.service));
        let groups = groups.into_iter().map(|(outcome, names)| format!("{outcome}: {}", names.join(", ")));
        self.errors.iter().cloned().chain(groups).chain(jobs).collect()
    }
}

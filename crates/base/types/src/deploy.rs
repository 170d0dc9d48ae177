//! A deploy: changes to the services of a stack, which the managers make in order, and take back together.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::answers::{Probe, WatchedAddress};
use crate::control::{Code, ControlError};
use crate::operation::{Operation, RestoreStage};
use crate::spec::ServiceSpec;
use crate::{TaskId, Time};

/// State of a deploy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DeployState {
    /// Services are being changed.
    #[default]
    Running,
    /// All changed services run.
    Succeeded,
    /// A step has failed, and the services return to their previous specs.
    Reverting,
    /// A step has failed, and nothing more is changed.
    Failed,
}

impl DeployState {
    /// True if the deploy changes nothing more.
    #[must_use]
    pub fn is_final(self) -> bool {
        matches!(self, Self::Succeeded | Self::Failed)
    }
}

/// The change that a step makes to its service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StepChange {
    /// None. The step only waits for the service.
    #[default]
    Keep,
    /// The service is created.
    Create,
    /// The service gets another spec.
    Update,
    /// The service is removed.
    Remove,
}

/// State of a step. `skep_plan::deploy` has the transitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StepState {
    /// It waits for its dependencies.
    #[default]
    Waiting,
    /// The change is made, and tasks are starting.
    Applied,
    /// The tasks have run for their monitor period, or have completed.
    Done,
    /// The change was not made, because the deploy has failed.
    Skipped,
    /// The change is taken back, and tasks are starting.
    Reverting,
    /// The change was taken back.
    Reverted,
    /// The change stays, although the deploy has failed.
    Kept,
}

/// An earlier step that a step waits for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepDependency {
    /// Name of its service.
    pub service: String,
    /// A started container is enough. Otherwise all tasks must be healthy, or the job complete.
    pub is_start_enough: bool,
}

/// The part of a deploy that concerns one service.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DeployStep {
    /// Name of the service.
    pub service: String,
    /// The change.
    pub change: StepChange,
    /// Earlier steps that it waits for.
    pub after: Vec<StepDependency>,
    /// The new spec, until the service has it.
    pub spec: Option<Arc<ServiceSpec>>,
    /// The spec to return to, from the change until the end of the deploy.
    pub previous: Option<Arc<ServiceSpec>>,
    /// Revision of the service after the change. Another one shows that a client has interfered.
    pub revision: u64,
    /// The service runs to completion at each change, so its effect cannot be taken back.
    pub is_job: bool,
    /// Current state.
    pub state: StepState,
    /// Time at which it reached this state.
    pub since: Time,
    /// First time in this state at which a task had failed or could not start.
    pub troubled: Option<Time>,
    /// Reason of its failure. Empty if it has not failed.
    pub error: String,
    /// The task that has failed.
    pub task: Option<TaskId>,
    /// The behaviour of the service before the change, if it was a server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub probe: Option<Probe>,
    /// The only task of the service listens on no port, so it stops before its replacement starts.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub stops_first: bool,
    /// The new version has run on the files of the service, and the previous one may be unable to read them. Set in a failed deploy.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_written: bool,
}

/// Time and result of a deploy. The history of a stack groups the changes of its services by these.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct DeployRecord {
    /// Start time, which also identifies the deploy.
    pub started: Time,
    /// End time.
    pub ended: Option<Time>,
    /// Current state.
    pub state: DeployState,
}

impl DeployRecord {
    /// True if the deploy was in progress at this time.
    #[must_use]
    pub fn covers(&self, time: Time) -> bool {
        self.started <= time && self.ended.is_none_or(|end| time <= end)
    }
}

/// The latest deploy of a stack.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Deploy {
    /// Name of the stack.
    pub stack: String,
    /// See [`DeployOrder::key`].
    pub key: String,
    /// Name of the client, for the timeline.
    pub client: String,
    /// The origin of its specs.
    pub origin: DeployOrigin,
    /// It returns to an earlier version.
    pub is_rollback: bool,
    /// Time and result.
    pub record: DeployRecord,
    /// A user has ended it.
    pub is_cancelled: bool,
    /// Removals first, then each service after its dependencies.
    pub steps: Vec<DeployStep>,
    /// Earlier deploys, newest first. Their number is limited.
    pub earlier: Vec<DeployRecord>,
    /// Addresses that still have to answer with the new version.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<WatchedAddress>,
    /// Set if it stops, starts or restores the stack.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<Operation>,
    /// The progress of that operation, for its user. Oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

impl Deploy {
    /// False for a stop or a start, which are no part of the history.
    #[must_use]
    pub fn makes_version(&self) -> bool {
        !matches!(self.operation, Some(Operation::Stop { .. } | Operation::Start))
    }

    /// True for a restore that has not begun to start the services.
    #[must_use]
    pub fn is_restoring(&self) -> bool {
        matches!(&self.operation, Some(Operation::Restore(restore)) if restore.stage != RestoreStage::Starting)
    }

    /// Returns this deploy and the earlier ones, as far as they make versions. Newest first.
    pub fn records(&self) -> impl Iterator<Item = DeployRecord> {
        self.makes_version().then_some(self.record).into_iter().chain(self.earlier.iter().copied())
    }

    /// Returns the error for another deploy of the stack before the end of this one.
    #[must_use]
    pub fn in_progress(&self) -> ControlError {
        let stack = &self.stack;
        let remedy = format!("wait for its end, or take it back with `skep stack rollback {stack}`");
        ControlError::new(Code::Conflict, format!("deploy stack {stack}: another deploy is in progress: {remedy}"))
    }

    /// Drops the specs of all steps.
    pub fn drop_specs(&mut self) {
        for step in &mut self.steps {
            (step.spec, step.previous) = (None, None);
        }
    }

    /// Returns the specs that services may still get.
    pub fn specs(&self) -> impl Iterator<Item = &ServiceSpec> {
        self.steps.iter().flat_map(|step| [step.spec.as_deref(), step.previous.as_deref()]).flatten()
    }
}

/// A service in the request for a deploy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderedService {
    /// Name of the service.
    pub name: String,
    /// `None` if the service stays as it is.
    pub spec: Option<ServiceSpec>,
    /// Earlier services of the request that it waits for.
    pub after: Vec<StepDependency>,
}

/// The request for a deploy.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct DeployOrder {
    /// Chosen by the client, which can then repeat a request whose answer was lost. May be empty.
    pub key: String,
    /// Each service after its dependencies.
    pub services: Vec<OrderedService>,
    /// Names of the services to remove.
    pub removals: Vec<String>,
    /// A deploy in progress ends where it is. Otherwise the request is refused. Only rollbacks set this.
    pub replaces: bool,
    /// The origin of the specs.
    #[serde(default)]
    pub origin: DeployOrigin,
    /// See [`Deploy::operation`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<Operation>,
}

/// The client's statement about a deploy, for the history. Each field may be empty.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DeployOrigin {
    /// Name of the user on the client's computer.
    pub author: String,
    /// The Git commit of the files.
    pub commit: String,
    /// Number of the version to which a rollback returns.
    pub restores: Option<u64>,
}

/// A request about the deploy of a stack.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeployRequest {
    /// Get the latest deploy.
    Get,
    /// Start a deploy.
    Start(DeployOrder),
    /// Take back the deploy in progress.
    Cancel,
}

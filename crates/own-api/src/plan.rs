//! `stacks/{name}/plan` and `stacks/{name}/apply`: the state that a stack should have, and the changes that lead to it.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::deploy::DeployView;
use crate::history::RollbackBody;

/// The goal of a stack: its files, or else `Rollback`.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct StackBody {
    /// Its own networks, as for `/networks/create`.
    pub networks: Vec<Value>,
    /// Its own secrets.
    pub secrets: Vec<FileBody>,
    /// Its own configs.
    pub configs: Vec<FileBody>,
    /// Each service after its dependencies.
    pub services: Vec<StackServiceBody>,
    /// Names of other services of the stack that stay. The remaining ones are removed.
    pub keep: Vec<String>,
    /// The earlier version to return to.
    pub rollback: Option<RollbackBody>,
    /// For `apply`: identifies the request when it is repeated.
    pub key: String,
    /// For `apply`: the name of the user, for the history.
    pub author: String,
    /// For `apply`: the Git commit of the files. A rollback has that of its version.
    pub commit: String,
    /// For `apply`: the questions that the user has accepted. A plan with another one is refused. `None` accepts all.
    pub accepted: Option<Vec<String>>,
}

/// A secret or config in a [`StackBody`].
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct FileBody {
    /// As for `/secrets/create`.
    pub spec: Value,
    /// The name that it gets if an object with other content has the one in `Spec`.
    pub version_name: String,
}

/// A service in a [`StackBody`].
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct StackServiceBody {
    /// As for `/services/create`. Networks, secrets and configs need only their names.
    pub spec: Value,
    /// As the header `X-Registry-Auth`. `None` keeps the current credentials.
    pub registry_auth: Option<String>,
    /// Services that must be healthy, or jobs that must be complete.
    pub after: Vec<String>,
    /// Services that must have started.
    pub after_start: Vec<String>,
    /// Services whose change also replaces its tasks.
    pub restarts_with: Vec<String>,
    /// The files set the number of tasks.
    pub has_replicas: bool,
}

/// The changes that lead to a [`StackBody`].
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PlanView {
    /// For a rollback: the number of the version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub number: Option<u64>,
    /// Networks, secrets and configs that are written.
    pub objects: Vec<ObjectChange>,
    /// Names of the services that are removed.
    pub remove: Vec<String>,
    /// The other services.
    pub services: Vec<PlannedService>,
    /// Settings that existing objects lack, and cannot get.
    pub fixed: Vec<FixedView>,
    /// Losses that the user must accept.
    pub questions: Vec<String>,
    /// Parts of the goal that have no effect, or that others defeat.
    pub warnings: Vec<String>,
}

impl PlanView {
    /// True if nothing would be written.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.objects.is_empty() && self.remove.is_empty() && self.services.iter().all(|one| one.change == PlannedChange::Keep)
    }
}

/// The change of a network, secret or config.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ObjectChange {
    /// `network`, `secret` or `config`.
    pub kind: String,
    /// Its name.
    pub name: String,
    /// The change.
    pub action: ObjectAction,
}

/// The kind of an [`ObjectChange`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ObjectAction {
    /// The object is created.
    Create,
    /// It is created beside one with an earlier content.
    NewVersion,
    /// It gets other labels.
    Relabel,
    /// It has an earlier content that nothing needs, and is removed.
    Remove,
}

/// A service in a [`PlanView`].
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PlannedService {
    /// Its name.
    pub name: String,
    /// The change.
    pub change: PlannedChange,
    /// For an update: the current spec.
    #[serde(skip_serializing_if = "Value::is_null")]
    pub old_spec: Value,
    /// For an update: the new spec.
    #[serde(skip_serializing_if = "Value::is_null")]
    pub spec: Value,
    /// For a restart: the reason.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub cause: String,
    /// Host names of the nodes of new tasks. Empty if the managers have a choice.
    pub nodes: Vec<String>,
    /// Number of tasks that are replaced.
    pub replaced: usize,
    /// Number of tasks that wait for a node.
    pub waits: usize,
    /// The reason of one of them.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// A task waits for the files of its volumes, or leaves them behind.
    pub is_separated: bool,
    /// Host names of the nodes between which the managers move its volumes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moves: Option<[String; 2]>,
}

/// The change of a [`PlannedService`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PlannedChange {
    /// None.
    #[default]
    Keep,
    /// It is created.
    Create,
    /// It gets another spec.
    Update,
    /// It is removed and created again, because its mode changes.
    Replace,
    /// It gets new tasks with its current spec.
    Restart,
}

/// A setting that differs from the files, and cannot be changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FixedView {
    /// `network`, `secret` or `config`.
    pub kind: String,
    /// Name of the object in the request.
    pub name: String,
    /// The key of Compose files for the setting.
    pub setting: String,
    /// Tasks would behave differently with it, so `apply` is refused.
    pub affects_tasks: bool,
}

/// The response of `apply`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AppliedView {
    /// The networks, secrets and configs that were changed.
    pub objects: Vec<ObjectChange>,
    /// The deploy of the services. `None` if there are none.
    pub deploy: Option<DeployView>,
}

//! `stacks/{name}/plan` and `stacks/{name}/apply`: the state that a stack should have, and the changes that lead to it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::backups::{Backup, BackupWork};
use crate::deploy::DeployView;
use crate::history::RollbackBody;
use crate::volumes::HostPath;

/// The goal of a stack: its files, or else one of `Rollback`, `Remove`, `Stop`, `Start` and `Restore`.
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
    /// Services of the files that are not deployed now. Their files also decide the nodes of the others.
    pub unselected: Vec<StackServiceBody>,
    /// With it, the services get the nodes of their files and the defaults of `skep up`. Without it, the specs are complete.
    pub files: Option<FilesBody>,
    /// The earlier version to return to.
    pub rollback: Option<RollbackBody>,
    /// Must be false. Release 0.3.0 sends it with each request.
    pub protect: bool,
    /// Removes the stack. Its volumes stay.
    pub remove: bool,
    /// Stops all tasks, and pauses the schedules.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub stop: bool,
    /// Starts a stopped stack.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub start: bool,
    /// Returns the volumes to their backups, and the services to the version of that time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreBody>,
    /// For `apply`: identifies the request when it is repeated.
    pub key: String,
    /// For `apply`: the name of the user, for the history.
    pub author: String,
    /// For `apply`: the Git commit of the files. A rollback has that of its version.
    pub commit: String,
    /// For `apply`: the questions that the user has accepted. A plan with another one is refused. `None` accepts all.
    pub accepted: Option<Vec<String>>,
}

/// The backups to which a stack returns.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct RestoreBody {
    /// Selects the files of this time, in seconds since 1970, or else the newest ones before it.
    pub until: Option<u64>,
    /// Selects instead the last files of the deploy with this number. If it is empty, those from before the latest deploy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deploy: Option<String>,
    /// By volume: selects backups with this origin.
    pub origins: BTreeMap<String, String>,
    /// The backups in `Restores` of an earlier plan. Newer ones do not replace them.
    pub backups: Vec<Backup>,
}

/// The places of files that the managers have no record of.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct FilesBody {
    /// ID of the manager that gets the request.
    pub manager: String,
    /// Directory of the project, if that manager has it.
    pub project: Option<String>,
    /// Volumes that get their first files on that manager.
    pub filled: BTreeSet<String>,
    /// For each of `UnknownPaths` in the plan: the answers by the ID of their node.
    pub paths: BTreeMap<String, BTreeMap<String, PathAnswer>>,
    /// The writable paths, each with the name of the volume that it becomes. Other paths stay bind mounts.
    pub volumes: BTreeMap<String, String>,
}

/// The result of `GET /skep/v1/paths` on a node.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum PathAnswer {
    /// Its response.
    Found(HostPath),
    /// Its error.
    Failed(String),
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
    /// Its key in the files.
    pub key: String,
    /// Paths of a node that it needs. It is tied to the node that has them.
    pub paths: BTreeSet<String>,
    /// `Tie` of the service in an earlier plan, which is kept if that is possible.
    pub tie: Option<String>,
}

/// The changes that lead to a [`StackBody`].
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PlanView {
    /// For a rollback: the number of the version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub number: Option<u64>,
    /// Networks, secrets and configs that are written or removed.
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
    /// Paths that all nodes must describe first. The rest of the plan is then missing.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unknown_paths: BTreeSet<String>,
    /// Reasons why the goal cannot be reached. The rest of the plan is then missing.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub obstacles: Vec<ObstacleView>,
    /// For a restore: the backups, each with the node that gets their files.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub restores: Vec<BackupWork>,
}

/// The reason why a service cannot be deployed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ObstacleView {
    /// Name of the service.
    pub service: String,
    /// The cause, and a remedy.
    pub text: String,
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
    /// `network`, `secret`, `config`, `directory` or `file`.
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
    /// A directory is used for a volume as it is.
    Adopt,
    /// It gets other labels.
    Relabel,
    /// It is removed: with its stack, or because nothing needs its earlier content.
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
    /// The reason for new tasks that the specs do not show.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub cause: String,
    /// Host names of the nodes of new tasks. Empty if the managers have a choice.
    pub nodes: Vec<String>,
    /// ID of the node that it is tied to, or that has its new directory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tie: Option<String>,
    /// The reasons for its node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub placement: Vec<String>,
    /// Number of tasks that are replaced.
    pub replaced: usize,
    /// The reason why each of them stops before its replacement starts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interruption: Option<String>,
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
    /// For `Remove`: the IDs of the services by their name. Their tasks may still be stopping.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub removed: BTreeMap<String, String>,
}

/// The output of `skep up --format json`. After an error, it has the parts that were known by then.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct UpReport {
    /// Name of the stack.
    pub stack: String,
    /// The plan. It has no specs, because their variables may be passwords.
    pub plan: Option<PlanView>,
    /// True if the plan or a build changes something.
    pub has_changes: bool,
    /// The questions of the managers and of the client.
    pub questions: Vec<String>,
    /// The deploy. `None` for a dry run, and if none was needed.
    pub deploy: Option<DeployView>,
    /// The addresses of the stack.
    pub addresses: Vec<AddressView>,
    /// The error with which the command has ended.
    pub error: Option<String>,
}

/// An address of a service, and the result of a request to it.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AddressView {
    /// Name of the service.
    pub service: String,
    /// The address.
    #[serde(rename = "URL")]
    pub url: String,
    /// The result.
    pub response: crate::entry::CheckResult,
}

//! Plans for stacks: the state that a user requests, and the changes, questions and effects that follow from it.

mod places;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use self::places::{FileFacts, NodeFiles, Obstacle, PathFact, PlacementCause, PlannedDirectory};
use crate::deploy::{DeployOrder, OrderedService, StepDependency};
use crate::file::{FileKind, FileSpec, StoredFile};
use crate::object::Service;
use crate::operation::{BackupSelection, Operation, VolumeRestore};
use crate::spec::ServiceSpec;
use crate::stack::{Stack, StackNetwork};
use crate::stored_backup::StoredBackup;
use crate::{FileId, NetworkId, NodeId, Time};

/// The state that a stack should have.
#[derive(Debug, Clone, PartialEq)]
pub enum StackGoal {
    /// That of Compose files.
    Files(StackSpec),
    /// That of an earlier version.
    Version {
        /// The versions.
        history: Stack,
        /// Number or ID of the version. Empty for the previous one.
        target: String,
        /// Services that were added later are removed.
        prunes: bool,
    },
    /// No services, networks, secrets and configs. Volumes stay.
    Removed,
    /// The present services, without tasks.
    Stopped,
    /// The present services, with the tasks that they had before they were stopped.
    Started,
    /// The files of backups, with the version of their time.
    Restored(RestoreGoal),
}

/// The backups to which a stack returns.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct RestoreGoal {
    /// The versions.
    pub history: Stack,
    /// The user's choice.
    pub selection: BackupSelection,
    /// The backups that an earlier plan has shown. Newer ones do not replace them.
    pub shown: Vec<StoredBackup>,
    /// By volume: the chosen backups, `None` if it has none, or an error. The manager that plans reads them from the targets.
    pub found: BTreeMap<String, Result<Option<VolumeRestore>, String>>,
}

/// The objects of Compose files.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct StackSpec {
    /// Networks that are not external.
    pub networks: Vec<StackNetwork>,
    /// Secrets and configs that are not external.
    pub files: Vec<StackFile>,
    /// Each service after its dependencies. Specs refer to secrets and configs by name only.
    pub services: Vec<StackService>,
    /// Names of other services of the stack that stay as they are. The remaining ones are removed.
    pub kept: BTreeSet<String>,
    /// Services of the files that are not deployed now. Their files also decide the nodes of the others.
    pub unselected: Vec<StackService>,
    /// With it, the services get the nodes of their files and the defaults of `skep up`. Without it, the specs are complete.
    pub facts: Option<FileFacts>,
}

/// A secret or config of Compose files.
#[derive(Debug, Clone, PartialEq)]
pub struct StackFile {
    /// Its content and labels, with the name by which services refer to it.
    pub spec: FileSpec,
    /// The name that it gets if an object with other content has the first one.
    pub version_name: String,
}

/// A service of Compose files.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct StackService {
    /// Its spec.
    pub spec: ServiceSpec,
    /// Earlier services that it waits for.
    pub after: Vec<StepDependency>,
    /// Services whose change also replaces its tasks.
    pub restarts_with: Vec<String>,
    /// The files set the number of tasks.
    pub has_replicas: bool,
    /// Its key in the files.
    pub key: String,
    /// Settings that the files have, and that therefore get no default.
    pub given: BTreeSet<GivenSetting>,
    /// Paths of a node that it needs. A path within another one counts as the outer one.
    pub paths: BTreeSet<String>,
    /// The node that an earlier plan has shown. It is preferred where the managers have a choice.
    pub shown_node: Option<NodeId>,
}

/// A setting for which a spec does not show whether the files have it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum GivenSetting {
    /// `update_config.failure_action`
    FailureAction,
    /// `update_config.max_failure_ratio`
    MaxFailureRatio,
    /// `update_config.order`
    Order,
    /// `healthcheck.start_period`
    StartPeriod,
}

/// The way from the tables to a [`StackGoal`].
#[derive(Debug, Clone, PartialEq, Default)]
pub struct StackPlan {
    /// Number of the version to which the stack returns.
    pub version: Option<u64>,
    /// Networks to create.
    pub networks: Vec<StackNetwork>,
    /// Secrets and configs to write. New ones have a provisional ID.
    pub files: Vec<(FileAction, StoredFile)>,
    /// Directories that their nodes must adopt.
    pub directories: Vec<PlannedDirectory>,
    /// Earlier contents of secrets and configs that no service and no version needs.
    pub unused: Vec<Arc<StoredFile>>,
    /// Names of the services to remove.
    pub removals: Vec<String>,
    /// Networks, secrets and configs to remove after the services, each with its name.
    pub ending: Vec<(StackObject, String)>,
    /// The other services, each after its dependencies.
    pub services: Vec<ServicePlan>,
    /// The reasons for the nodes of services, each with the name of its service.
    pub placements: Vec<(String, PlacementCause)>,
    /// Paths that the nodes must describe first. The rest of the plan is then missing.
    pub unknown_paths: BTreeSet<String>,
    /// Reasons why the goal cannot be reached, each with the name of its service. The rest of the plan is then missing.
    pub obstacles: Vec<(String, Obstacle)>,
    /// Settings that existing objects lack, and cannot get.
    pub fixed: Vec<FixedSetting>,
    /// Losses that the user must accept, each with the name of its service.
    pub questions: Vec<(String, Question)>,
    /// Parts of the goal that have no effect, each with the name of its object.
    pub notices: Vec<(String, Notice)>,
    /// Set if the plan stops, starts or restores the stack.
    pub operation: Option<Operation>,
}

impl StackPlan {
    /// True if the plan writes networks, secrets, configs or the records of directories.
    #[must_use]
    pub fn has_objects(&self) -> bool {
        !self.networks.is_empty() || !self.files.is_empty() || !self.directories.is_empty()
    }

    /// True if the plan changes or removes a service.
    #[must_use]
    pub fn has_services(&self) -> bool {
        !self.removals.is_empty() || self.services.iter().any(|service| service.action != ServiceAction::Keep)
    }

    /// Returns the volumes that it restores, as far as their backups are known before.
    #[must_use]
    pub fn restores(&self) -> &[VolumeRestore] {
        match &self.operation {
            Some(Operation::Restore(restore)) => &restore.open,
            _ => &[],
        }
    }

    /// Returns the request for the changes of services. Their networks, secrets and configs must exist.
    #[must_use]
    pub fn order(&self) -> DeployOrder {
        let ordered = |service: &ServicePlan| {
            // New credentials are no difference, but they go with a deploy.
            let is_sent = service.action != ServiceAction::Keep || service.spec.task.registry_auth.is_some();
            let spec = is_sent.then(|| service.spec.clone());
            OrderedService { name: service.spec.name.clone(), spec, after: service.after.clone() }
        };
        DeployOrder {
            services: self.services.iter().map(ordered).collect(),
            removals: self.removals.clone(),
            replaces: self.version.is_some() && self.operation.is_none(),
            operation: self.operation.clone(),
            ..DeployOrder::default()
        }
    }
}

/// An object of a stack, other than a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StackObject {
    /// A network.
    Network(NetworkId),
    /// A secret or config.
    File(FileKind, FileId),
}

impl StackObject {
    /// Returns its kind, as in commands.
    #[must_use]
    pub fn kind(self) -> &'static str {
        match self {
            Self::Network(_) => "network",
            Self::File(kind, _) => kind.as_str(),
        }
    }
}

/// The change of a secret or config.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileAction {
    /// It is created.
    Create,
    /// It is created beside one with an earlier content.
    NewVersion,
    /// It gets other labels.
    Relabel,
}

/// The part of a plan that concerns one service.
#[derive(Debug, Clone, PartialEq)]
pub struct ServicePlan {
    /// The change.
    pub action: ServiceAction,
    /// The service before the change.
    pub old: Option<Arc<Service>>,
    /// The spec after the change. It has credentials only if the goal has some.
    pub spec: ServiceSpec,
    /// Earlier services that it waits for.
    pub after: Vec<StepDependency>,
    /// The simulated effect on its tasks.
    pub effects: TaskEffects,
    /// The reason why an update leaves a slot without a task for a moment.
    pub interruption: Option<Interruption>,
}

/// The reason why the old task of a service stops before the new one starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Interruption {
    /// It writes to a volume or directory.
    WritesFiles,
    /// It has a port of its node.
    HostPort,
    /// It uses the network of its node.
    HostNetwork,
    /// It has a device.
    Device,
    /// The number of its tasks on a node is limited.
    MaxReplicas,
    /// It has reservations.
    Reservations,
    /// It is global.
    Global,
    /// It is a member of a group.
    Group,
    /// Its settings request this order.
    Order,
}

/// The change of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServiceAction {
    /// None.
    Keep,
    /// It is created.
    Create,
    /// It gets another spec.
    Update,
    /// It is removed and created again, because its mode changes.
    Replace,
    /// It gets new tasks, because it has failed and is not restarted.
    Retry,
    /// It is a job that runs again, because a restore has taken back its work.
    Repeat,
    /// It gets new tasks, because the service with this name changes.
    RestartWith(String),
}

/// The effect of a plan on the tasks of a service.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TaskEffects {
    /// Host names of the nodes of new tasks. Empty if the managers have a choice.
    pub nodes: BTreeSet<String>,
    /// Number of tasks that are replaced.
    pub replaced: usize,
    /// Number of tasks that wait for a node.
    pub waits: usize,
    /// The reason of one of them.
    pub reason: String,
    /// One of them waits for the files of its volumes, or a task leaves its files behind.
    pub is_separated: bool,
    /// Host names of the nodes between which the managers move its volumes.
    pub moves: Option<[String; 2]>,
}

/// A setting of a network, secret or config that differs from the goal. These objects keep the settings of their creation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FixedSetting {
    /// `None` for a network.
    pub kind: Option<FileKind>,
    /// Name of the object in the goal.
    pub name: String,
    /// The key of Compose files for the setting.
    pub setting: &'static str,
    /// Tasks would behave differently with it.
    pub affects_tasks: bool,
}

/// A loss for a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Question {
    /// The service is no longer in the files.
    Removed,
    /// It stops, and is created again with another mode.
    OtherMode,
    /// It is a migration that is still running.
    StopsMigration,
    /// A rollback leaves it out, because its spec in the version is no longer known.
    UnknownSpec,
    /// It loses a label that protects it.
    Unprotected(Protection),
    /// It loses the standby or the backups that the swarm gives it, for this reason.
    LeftOut(Protection, String),
    /// Its standby no longer takes over automatically, for this reason.
    Tied(String),
    /// This path had a volume without a name, and gets a named one.
    NamedVolume(String),
    /// The same for a volume that the image declares.
    NamedImageVolume(String),
    /// A path gets another volume or directory.
    OtherFiles {
        /// Path in the container.
        target: String,
        /// The volume or directory that it has.
        old: String,
        /// The one that it gets. Empty for a volume without a name.
        new: String,
    },
    /// The volume with this name exists with other options.
    VolumeOptions(String),
    /// This path is another directory than the one that had its files, or is missing.
    OtherDirectory(String),
    /// A directory of the files is not used, because an earlier checkout has its volume.
    EarlierDirectory {
        /// Its path.
        path: String,
        /// The directory that has the volume.
        used: String,
        /// Name of the node with that directory.
        node: String,
    },
    /// It begins to publish this port, the usual one of a database, on all addresses.
    OpenDatabase(u16),
    /// It begins to publish a port that leads past the passwords or permitted addresses of a host name.
    Bypass {
        /// The host name.
        host: String,
        /// The port in the container.
        port: u16,
    },
    /// The target of its backups could not be searched for those of its new volumes, for this reason.
    BackupsUnknown(String),
    /// A new volume has backups, and would start without their files.
    HasBackups {
        /// Name of the volume.
        volume: String,
        /// Their target.
        to: String,
        /// Time of the newest one.
        time: Time,
        /// Name of the node with the other volumes of its services, if they have any.
        node: Option<String>,
    },
    /// An effect of a restore. The name may also be that of a volume or of the stack.
    Restore(RestoreEffect),
}

/// An effect of a restore, besides the files of its backups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RestoreEffect {
    /// The volume has no backups.
    KeepsFiles,
    /// The volume belongs to another stack, but is tied to one of this stack.
    ForeignVolume,
    /// The service belongs to another stack, but shares files with this one.
    ForeignService,
    /// The service is bound to the holder, and will be bound to the node with this name.
    Rebound(String),
    /// The job has run after the backups.
    UndoesMigration,
    /// A deploy lies between the backups of the stack.
    OtherVersions,
    /// The backups of the stack are not of one night.
    Apart,
    /// The files of this volume are older than the deploy that is undone.
    LacksHistory,
    /// The volume has no history, and its files are at this path of the user.
    OwnFiles(String),
    /// The version of their time is no longer listed.
    UnknownVersion,
    /// The stack returns to the version with this number and time.
    Returns(u64, Time),
    /// The service was added after that version.
    Removed,
    /// The service was removed after that version.
    ComesBack,
    /// The service had the volume with this name in that version.
    MountsAgain(String),
}

/// A protection of a service or its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protection {
    /// Visitors need a password.
    Login,
    /// Only some addresses get answers.
    AllowedAddresses,
    /// Its volumes have backups.
    Backups,
    /// Its volumes have a standby.
    Standby,
}

/// The reason why an object does not get its state in the goal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notice {
    /// Its load determines the number of tasks.
    Scaled {
        /// The number that it keeps.
        replicas: u64,
        /// The number in the files.
        requested: u64,
    },
    /// It restarts, so that its volumes are mounted.
    GetsJournal,
    /// It was added after the version, and stays.
    AddedLater,
    /// It is a migration, which a rollback does not run again.
    Migration,
    /// No node reports the build with this name that the version has.
    BuildMissing(String),
    /// `stack stop` has stopped it, and the goal does not have it.
    Stopped,
    /// It is a job whose run continues while its stack is stopped.
    RunsToEnd,
    /// It is a member of the group of this service, which another stack has.
    FollowsMain(String),
    /// It is stopped, but has a task on the node with this name, which is down.
    StopsLater(String),
    /// Its tasks on these nodes have different files under the same names.
    SplitFiles(Vec<String>, Vec<NodeFiles>),
    /// The services with these keys communicate through their host, but no node suits all of them.
    NoCommonHost(Vec<String>),
    /// The directory at this path was replaced while no service used it.
    OtherDirectory(String),
    /// A directory of the files is not used, because its volume is elsewhere.
    DirectoryUnused {
        /// Its path.
        path: String,
        /// Name of the volume.
        volume: String,
        /// Name of the holder.
        node: String,
    },
    /// Its volumes are on the node with this name, which is also the target of their backups.
    BackupsOnHolder(String),
    /// It stays after the removal of its stack.
    InUse {
        /// The network, secret or config.
        object: StackObject,
        /// Name of a service of another stack that uses it. `None` for a container.
        service: Option<String>,
    },
}

//! The backup of a swarm's stacks, which its leader keeps beside those of the volumes, and the steps that bring them back on other hosts.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::alert::Webhook;
use crate::backup::{BackupAccess, BackupFailure};
use crate::deploy::StepDependency;
use crate::file::{FileKind, StoredFile};
use crate::image::ImagePin;
use crate::site::{Issuer, Site};
use crate::spec::{Labels, ServiceSpec};
use crate::stack::{StackNetwork, StoredStack};
use crate::stack_key::StackKey;
use crate::stored_backup::StoredBackup;
use crate::{IpNet, NodeId, OriginId, Secret, Time};

/// Name of the backups with a [`SwarmBackup`].
pub const STACKS: &str = "skep.swarm";
/// Name of the backups with the images.
pub const IMAGES: &str = "skep.images";
/// Format of a [`SwarmBackup`].
pub const FORMAT: u32 = 1;

/// True for the name of a backup that is not that of a volume.
#[must_use]
pub fn is_of_swarm(name: &str) -> bool {
    [STACKS, IMAGES].contains(&name)
}

/// Everything but the volumes and images that the stacks of a swarm need. It has no keys of the swarm, and no state that changes on its own.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SwarmBackup {
    /// See [`FORMAT`].
    pub format: u32,
    /// The nodes that services or volumes need.
    pub nodes: BTreeMap<NodeId, FormerNode>,
    /// Those with a subnet of the user come first, so that no other one gets it.
    pub networks: Vec<StackNetwork>,
    /// Secrets and configs, with those of the certificates.
    pub files: Vec<StoredFile>,
    /// The stacks by name.
    pub stacks: BTreeMap<String, SavedStack>,
    /// Their named volumes.
    pub volumes: BTreeMap<String, SavedVolume>,
    /// Names of the services outside of stacks, which are not included.
    pub others: Vec<String>,
    /// The certificates of host names.
    pub sites: Vec<Site>,
    /// The account at their authority.
    pub issuer: Option<Issuer>,
    /// See [`crate::object::Cluster::trusted_proxies`].
    pub trusted_proxies: Vec<IpNet>,
    /// The receiver of alerts.
    pub webhook: Option<Webhook>,
    /// The time zone of the backups, unless it is UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// The public keys of pipelines.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<StackKey>,
}

/// A node of the swarm that has made a backup.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FormerNode {
    /// Its host name.
    pub hostname: String,
    /// It was a manager.
    pub is_manager: bool,
    /// The labels that constraints can name.
    pub labels: Labels,
}

/// A stack in a [`SwarmBackup`].
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SavedStack {
    /// Each service after its dependencies.
    pub services: Vec<SavedService>,
    /// Its versions.
    pub versions: Option<StoredStack>,
}

/// A service in a [`SwarmBackup`].
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SavedService {
    /// Its spec.
    pub spec: ServiceSpec,
    /// Earlier services that it waits for.
    pub after: Vec<StepDependency>,
    /// The node with its files, or the only one that met its constraints.
    pub node: Option<NodeId>,
    /// No node met its constraints, as for a stopped global service. They stay as they are.
    pub is_excluded: bool,
    /// Names of its volumes.
    pub volumes: BTreeSet<String>,
}

/// A volume in a [`SwarmBackup`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SavedVolume {
    /// The node with its directory, or else its holder.
    pub node: Option<NodeId>,
    /// Origin of the files in use.
    pub origin: Option<OriginId>,
    /// Path of its directory.
    pub directory: Option<String>,
    /// The place of its backups.
    pub backups: VolumeBackups,
    /// The volumes whose backups are of the same moment, with this one.
    pub group: BTreeSet<String>,
}

/// The place of a volume's backups.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum VolumeBackups {
    /// It has none that outlive its swarm.
    #[default]
    None,
    /// There are only dumps, under this name.
    Dumps(String),
    /// The target of the swarm.
    OfSwarm,
    /// A target that labels have chosen.
    Own {
        /// The target.
        to: String,
        /// Name of the secret with its keys.
        secret: String,
    },
}

/// The part of a swarm's tables about its own backup.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RecoveryState {
    /// Origin of its backups, if it has replaced another swarm. Otherwise that is its ID.
    pub origin: Option<OriginId>,
    /// Origin of the swarm that it has brought back and does not replace, or not yet. Meanwhile it makes no backups, orders no
    /// certificates and starts no scheduled jobs.
    pub rehearses: Option<OriginId>,
    /// A user has asked for that rehearsal, so its services and files must never become the production.
    pub is_trial: bool,
    /// Origin of the swarm that it has replaced, while some stacks of that one have not come back.
    pub unfinished: Option<OriginId>,
    /// The latest backup of the stacks.
    pub stacks: Option<WrittenBackup>,
    /// The latest backup that has all images of the services.
    pub images: Option<WrittenBackup>,
    /// The latest failure since then, with the manager that has tried it.
    pub failure: Option<(NodeId, BackupFailure)>,
}

/// Advice for users of a rehearsal.
pub const END_REHEARSAL: &str = "To end it, run skep swarm leave --force and skep volume prune --all on its hosts";

/// A backup that the leader has made.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrittenBackup {
    /// Time of its content.
    pub at: Time,
    /// Digest of its content and its target.
    pub digest: u64,
    /// Digest of its target, with the time at which a user has named that. 0 if an earlier release has made the backup.
    #[serde(default)]
    pub target: u64,
}

/// The state of a swarm's own backup, for users.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RecoveryStatus {
    /// The target. `None` if the swarm has none.
    pub target: Option<String>,
    /// The state in the tables.
    pub state: RecoveryState,
    /// The target has all changes.
    pub is_current: bool,
}

/// An object of a [`SwarmBackup`] for the leader of another swarm. It keeps its ID, by which the versions of stacks name it. An object that
/// exists stays as it is.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum RecoveredObject {
    /// The swarm rehearses this origin from now on.
    Rehearsal {
        /// The swarm in the backup.
        origin: OriginId,
        /// See [`RecoveryState::is_trial`].
        is_trial: bool,
    },
    /// Labels for a node.
    Labels(NodeId, Labels),
    /// A network.
    Network(StackNetwork),
    /// A secret or config.
    File(StoredFile),
    /// The certificate of a host name.
    Site(Site),
    /// The settings for host names.
    Entry(Option<Issuer>, Vec<IpNet>),
    /// The versions of a stack.
    Versions(StoredStack),
    /// The swarm replaces another one.
    Replacement {
        /// That swarm.
        origin: OriginId,
        /// The receiver of its alerts.
        webhook: Option<Webhook>,
        /// The time zone of its backups.
        #[serde(default)]
        zone: Option<String>,
        /// The public keys of its pipelines.
        #[serde(default)]
        keys: Vec<StackKey>,
        /// Names of all its stacks.
        stacks: Vec<String>,
    },
}

/// A step of a recovery. Each one reads the target again, and can be repeated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveryRequest {
    /// Absolute path of a directory, or `s3://BUCKET/PREFIX`.
    pub target: String,
    /// Its keys.
    pub access: BackupAccess,
    /// The key of the backups [`STACKS`] and [`IMAGES`].
    pub stacks_key: Secret,
    /// Chooses among the swarms in the target.
    pub origin: Option<OriginId>,
    /// By volume: chooses among the origins of its backups.
    pub volume_origins: BTreeMap<String, OriginId>,
    /// Later backups are ignored.
    pub until: Option<Time>,
    /// Names of the stacks. Empty for all.
    pub stacks: BTreeSet<String>,
    /// The swarm takes the place of the one in the backup.
    pub replaces: bool,
    /// The work.
    pub step: RecoveryStep,
}

/// The work for a [`RecoveryRequest`], in its order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RecoveryStep {
    /// Choose the backups of the volumes. Nothing is written.
    Plan,
    /// Bring back the images and all objects that services need.
    Objects,
    /// Restore a volume with those of its group.
    Volume(String),
    /// Start a deploy of the services of a stack that do not exist.
    Stack(String),
    /// End the rehearsal.
    Replace,
}

/// The work that is left of a recovery.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct RecoveryPlan {
    /// The backup of the stacks.
    pub backup: StoredBackup,
    /// The specs of the missing services for this swarm, by stack. Complete stacks have none.
    pub stacks: BTreeMap<String, Vec<SavedService>>,
    /// The volumes that no node has, and that have a place for backups.
    pub volumes: BTreeMap<String, RecoveredVolume>,
    /// The objects to write.
    pub objects: Vec<RecoveredObject>,
    /// The images to load, those of the services first.
    pub images: Vec<SavedImage>,
    /// Differences from the swarm in the backup, each with the name of its object.
    pub differences: Vec<(String, Difference)>,
}

/// A volume in a [`RecoveryPlan`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RecoveredVolume {
    /// The node that gets it.
    pub node: NodeId,
    /// Its host name.
    pub hostname: String,
    /// Path of its directory.
    pub directory: Option<String>,
    /// Its backup, once that is chosen.
    pub backup: Option<StoredBackup>,
}

/// An image of a stack.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedImage {
    /// The image. `None` for one from a registry, whose name has its digest.
    pub pin: Option<ImagePin>,
    /// A service's name for it.
    pub name: String,
    /// A service has it at present. Others belong to earlier versions, and a user may have removed them.
    pub is_needed: bool,
}

/// A way in which the recovered swarm differs from the one in the backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Difference {
    /// The volume starts empty, because it has no backups.
    Empty,
    /// The volume starts empty. The dumps of its service have this name.
    OnlyDumps(String),
    /// The service stays stopped, because the volume with this name would start empty.
    Stopped(String),
    /// The node with this name has other files under the name of the volume, and they are used.
    OtherFiles(String),
    /// The service loses this constraint, which no node meets.
    Constraint(String),
    /// The service waits for a path of its node, which had no backups.
    Path(String),
    /// A secret or config with this name exists, and keeps its other content.
    OtherContent(FileKind),
    /// The service belonged to no stack, and does not come back.
    NoStack,
    /// The user has chosen other stacks.
    NotChosen,
    /// A rehearsal leaves the service out, because no rule can stop the connections from the network with this name.
    Unconfined(String),
}

impl crate::object::Cluster {
    /// True if the swarm is a rehearsal of a recovery, whose services must not reach other systems.
    #[must_use]
    pub fn is_trial(&self) -> bool {
        self.recovery.as_ref().is_some_and(|state| state.is_trial)
    }
}

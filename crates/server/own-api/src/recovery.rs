//! `recovery` and `recovery/{step}`: the backup of a swarm's stacks, and the steps that bring them back.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::backups::{Backup, BackupBody};

/// The request for the steps `plan`, `objects`, `volume`, `stack` and `replace`.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct RecoveryBody {
    /// The target with its keys. `Origin` and `Until` choose the backup of the stacks.
    pub source: BackupBody,
    /// The key of the backups of the stacks.
    pub stacks_key: String,
    /// Names of the stacks. Empty for all.
    pub stacks: Vec<String>,
    /// By volume: the origin of its backups, if they have several.
    pub volume_origins: BTreeMap<String, String>,
    /// The swarm takes the place of the one in the backup. Otherwise it is a rehearsal.
    pub replace: bool,
    /// For `volume` and `stack`: its name.
    pub name: String,
}

/// The work that was left before a step.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RecoveryView {
    /// The backup of the stacks.
    pub backup: Backup,
    /// Names of the missing services, by stack.
    pub stacks: BTreeMap<String, Vec<String>>,
    /// The missing volumes.
    pub volumes: Vec<MissingVolume>,
    /// For `plan`: the missing services that stay stopped, because their volumes have no backups.
    pub stopped: Vec<String>,
    /// Differences from the swarm in the backup.
    pub warnings: Vec<String>,
}

/// A volume in a [`RecoveryView`].
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct MissingVolume {
    /// Its name.
    pub name: String,
    /// Name of the node that gets it.
    pub hostname: String,
    /// Path of its directory.
    pub directory: Option<String>,
    /// Only for `plan`: its backup.
    pub backup: Option<Backup>,
}

/// The state of the backup of the stacks.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RecoveryReport {
    /// The target. `None` if the swarm has none.
    pub target: Option<String>,
    /// Time of the latest backup.
    pub time: Option<String>,
    /// The target has all changes.
    pub is_current: bool,
    /// The latest failure since then.
    pub error: Option<String>,
    /// The swarm runs the stacks of another one, and does not replace it.
    pub is_rehearsal: bool,
    /// The settings of `skep protect` give the stacks standbys. With a target, they also give them backups.
    pub is_protected: bool,
}

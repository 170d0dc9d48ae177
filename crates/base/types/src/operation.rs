//! The stop, start or restore of a stack. Each is stored as a part of a [deploy](crate::deploy), so a stack has one at a time.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::stored_backup::StoredBackup;
use crate::{MoveId, NodeId, OriginId, Time};

/// The purpose of a deploy whose steps are never taken back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// The steps stop the services.
    Stop {
        /// Time at which the last task had ended. The standbys then get their last copy.
        ended: Option<Time>,
    },
    /// The steps start the services.
    Start,
    /// The steps lead to the version that belongs to the backups.
    Restore(Box<StackRestore>),
}

/// Stage of a restore. `skep_plan::deploy::restore` has the transitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum RestoreStage {
    /// The tasks stop.
    #[default]
    Stopping,
    /// The volumes get the backups that the user has confirmed.
    Restoring,
    /// The services get the specs of the version, and stay stopped.
    Switching,
    /// The volumes that only this version mounts get their backups.
    Completing,
    /// After a failure, the restored volumes get their replaced files back.
    Undoing,
    /// The services start.
    Starting,
}

/// The restore of a stack.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StackRestore {
    /// Current stage.
    pub stage: RestoreStage,
    /// The choice among the backups of volumes that come back with the version.
    pub selection: BackupSelection,
    /// Names of the volumes that keep their files, because they have no backups.
    pub without_backups: Vec<String>,
    /// Names of the services that it has stopped. Only these start again after a failure.
    pub stopped: Vec<String>,
    /// The remaining volumes of the stage. The leader works on the first one.
    pub open: Vec<VolumeRestore>,
    /// The restored volumes.
    pub done: Vec<VolumeRestore>,
    /// The present attempt for the first open volume.
    pub attempt: Option<RestoreAttempt>,
    /// Times of its failed attempts.
    pub failures: Vec<Time>,
    /// Reasons why the restore has failed.
    pub errors: Vec<String>,
}

/// The user's choice among backups.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupSelection {
    /// Later backups are ignored.
    pub until: Option<Time>,
    /// By volume: backups of other origins are ignored.
    pub origins: BTreeMap<String, OriginId>,
}

/// The restore of volumes that are tied to each other.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeRestore {
    /// Name of the first volume.
    pub volume: String,
    /// The backup of each volume. Empty until they are chosen, together with the node.
    pub backups: Vec<StoredBackup>,
    /// The node that gets the files.
    pub node: NodeId,
    /// Its name.
    pub host: String,
    /// That node has the present files, and keeps them when they are replaced.
    pub is_holder: bool,
    /// The ID under which it keeps them.
    pub replaced: Option<MoveId>,
}

/// An attempt to restore volumes. It is stored before it begins, so a new leader recognizes its move.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreAttempt {
    /// The latest move of the volumes before the attempt.
    pub previous: Option<MoveId>,
}

//! Requests that let the managers read the backups of a volume, or restore them for the services that use it. Keys in secrets reach only
//! the node that does the work.

use serde::{Deserialize, Serialize};

use crate::backup::{BackupAccess, BackupMark};
use crate::moving::VolumeReport;
use crate::stored_backup::{Reading, StoredBackup};
use crate::{MoveId, NodeId, OriginId, ServiceId, Time};

/// Where the files of a restore are.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreSource {
    /// In the target of a service's scheduled backups.
    Scheduled(ServiceId),
    /// In a target that a user has named.
    Target {
        /// Absolute path of a directory on the node, or `s3://BUCKET/PREFIX`.
        location: String,
        /// Its keys.
        access: Box<BackupAccess>,
    },
    /// Among the replaced files of the node, under an ID that begins with this text.
    Kept(String),
}

/// The part of a move whose files come from backups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    /// Where the files are. Removed with its keys when the files are no longer needed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<RestoreSource>,
    /// The backup of each volume, as the user has confirmed it.
    pub backups: Vec<StoredBackup>,
    /// The node may have put the files in place.
    #[serde(default)]
    pub may_be_installed: bool,
}

/// A request about the backups of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupRequest {
    /// Name of the volume, or of a service's dump.
    pub volume: String,
    /// The node that does the work. Empty for the holder or, if that is lost, a node that can run its services.
    pub node: String,
    /// `None` for the scheduled backups of the service that uses the volume.
    pub source: Option<RestoreSource>,
    /// Later backups are ignored.
    pub until: Option<Time>,
    /// Backups of the volume with other origins are ignored.
    pub origin: Option<OriginId>,
    /// The volumes that are tied to this one stay as they are.
    pub is_alone: bool,
    /// Bind the services to the node if a constraint binds them to the holder.
    pub repin: bool,
    /// The work.
    pub goal: BackupGoal,
}

/// The work for a [`BackupRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupGoal {
    /// Let the node read backups. The caller repeats the request with the id and the node of the answer until the work has ended.
    Read(Reading, Option<MoveId>),
    /// Let the node forget such work.
    Release(MoveId),
    /// Begin to restore the backups that [`Reading::Choose`] has returned. The managers complete that, or roll it back.
    Restore(Vec<StoredBackup>),
    /// Make the scheduled backup now. The caller repeats the request with the mark of the latest answer until there is a result.
    Make(Option<BackupMark>),
    /// Prove the last backups of the volume's stack now. The caller repeats the request as for [`Make`](Self::Make).
    Prove(Option<BackupMark>),
}

/// The answer to a [`BackupRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct BackupAnswer {
    /// Identifies the work or the restore.
    pub id: MoveId,
    /// The node that does the work.
    pub node: NodeId,
    /// Its host name.
    pub host: String,
    /// The services that use the volumes, each with whether it has a task. Empty if the managers have no record of the volume.
    pub users: Vec<(String, bool)>,
    /// State of the work.
    pub report: VolumeReport,
    /// For [`BackupGoal::Make`] and [`BackupGoal::Prove`], as long as there is no result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mark: Option<BackupMark>,
    /// For [`BackupGoal::Prove`]: the result for each volume of the stack.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub proofs: Vec<(String, crate::proof::Proof)>,
}

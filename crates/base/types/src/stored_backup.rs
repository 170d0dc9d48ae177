//! Backups in a target, as the managers and nodes exchange them: the order to download some, and the report about each.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::backup::BackupAccess;
use crate::volume_history::History;
use crate::{NodeId, OriginId, Time};

/// An order to download the backups of the order's volumes. All are of one time: the newest that each of them has.
///
/// A daemon that restarts forgets the files, so `Install` fails. The order must then be repeated with the reported time and origins,
/// because some of the volumes may be installed already.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct FetchOrder {
    /// Absolute path of a directory, `s3://BUCKET/PREFIX` or `node:NAME`.
    pub from: String,
    /// The node that `from` names, with its address. It needs the order `KeepBackup` with the same id first, even if it is the node
    /// that fetches.
    #[serde(default)]
    pub node: Option<(NodeId, Ipv4Addr)>,
    /// Keys for the target.
    pub access: BackupAccess,
    /// The time of the files: the last backup before it, and its history up to then. Without it, the newest backup.
    #[serde(default)]
    pub until: Option<Time>,
    /// By volume: backups of other origins are ignored.
    #[serde(default)]
    pub origins: BTreeMap<String, OriginId>,
    /// By volume: the origin that is preferred if there are several, and neither `until` nor `origins` chooses. The default is that of
    /// the node's own volume. If it has no backups, the order fails with a list of the origins.
    #[serde(default)]
    pub preferred: BTreeMap<String, OriginId>,
    /// If this is not empty, the node copies its replaced files whose ID begins with it, and reads no backups.
    #[serde(default)]
    pub kept: String,
    /// By volume, for [`Reading::ToVolume`]: the directory that a new volume gets, unless it has files.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub directories: BTreeMap<String, String>,
}

/// Work on backups that a user has requested through the managers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reading {
    /// List them.
    List,
    /// Read all of their packs, and list them.
    Check,
    /// List the newest one of each volume that has any.
    Find,
    /// Delete those that `until` and `origins` of the order select, and all packs that the others do not need. List the others.
    Prune,
    /// Report those that a [`FetchOrder`] would download.
    Choose,
    /// Restore a volume that no container uses.
    ToVolume,
    /// Restore into an empty or missing directory with this absolute path.
    ToDirectory(String),
    /// List the entries of the directory with this path in the volume, or else that file.
    Files(String),
    /// Restore only some files and directories, while all others stay.
    Paths {
        /// Their paths in the volume.
        paths: Vec<String>,
        /// An absolute path, if they go there instead of into the volume.
        directory: Option<String>,
    },
    /// Restore them into new volumes of a preview.
    Copy(CopyOrder),
}

/// The new volumes for [`Reading::Copy`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyOrder {
    /// The name of each copy, by that of its volume. The work covers those that are restored together with the one of the request.
    pub names: BTreeMap<String, String>,
    /// The stack of the preview. The copies end with it.
    pub preview: String,
    /// All files must come from the target, and the node needs the memory to run their services a second time.
    pub is_proof: bool,
}

/// An entry of a directory in a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedFile {
    /// Its name.
    pub name: String,
    /// False for all other kinds.
    pub is_directory: bool,
    /// Bytes of a regular file.
    pub size: u64,
    /// Time of its last change, in whole seconds.
    pub modified: Time,
}

/// A backup of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupInfo {
    /// Name of the volume.
    pub volume: String,
    /// Time of its files.
    pub time: Time,
    /// Its history has each second from `time` until then.
    pub history_until: Option<Time>,
    /// Name of the host that made the backup.
    pub host: String,
    /// Number of files and directories.
    pub files: u64,
    /// Size of all files in bytes.
    pub size: u64,
    /// Bytes that were sent for it.
    pub sent: u64,
    /// True if the backup cannot be read. Then only its volume and time are known.
    pub is_damaged: bool,
    /// Origin of its files. 0 for volumes and backups of earlier releases.
    pub origin: OriginId,
    /// The other volumes that were read at the same moment.
    pub group: Vec<String>,
    /// The packs that it needs and that are missing, have another size, or were found damaged.
    pub damaged_packs: Vec<String>,
    /// Describes the damage in a sentence. Empty if none is known.
    pub damage: String,
    /// Only after a check: paths of the files that cannot be restored, at most 1,000. `damage` has their number.
    pub lost_files: Vec<String>,
}

/// A backup that a node has made or downloaded.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct StoredBackup {
    /// Name of the volume.
    pub volume: String,
    /// Time of its files. It has whole seconds if the backup has no history.
    pub time: Time,
    /// Origin of its files.
    pub origin: OriginId,
    /// Size of all files in bytes.
    pub size: u64,
    /// Bytes that were sent to the target for it.
    pub sent: u64,
    /// Number of packs of earlier backups that were found damaged while this one was made. It does not need them.
    #[serde(default)]
    pub damaged_packs: u64,
    /// For a dump, the end of the command's error output.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub errors: String,
    /// For a new backup, the history that continues it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<History>,
}

impl StoredBackup {
    /// Returns the time of a group's files. A volume without a history keeps the earlier time of its backup.
    pub fn time_of<'a>(group: impl IntoIterator<Item = &'a Self>) -> Option<Time> {
        group.into_iter().map(|backup| backup.time).max()
    }
}

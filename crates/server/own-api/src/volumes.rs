//! `volumes…`, `kept-volumes`, `preview-volumes`, `swarm-volumes` and `paths`: where files are. Nodes are IDs in responses.

use serde::{Deserialize, Serialize};
use skep_types::directory::{DirectoryId, Unfit};

/// Files on one host: a volume, the copy of a standby, or replaced files.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeVolume {
    /// Name of the volume.
    pub name: String,
    /// Its driver.
    pub driver: String,
    /// Bytes. Null if measuring takes long.
    pub size: Option<u64>,
    /// Names of the services whose containers mount it.
    pub services: Vec<String>,
    /// True if a running container mounts it.
    pub in_use: bool,
    /// Set for the copy of a standby.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub standby: Option<StandbyCopy>,
    /// Set for replaced files.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kept: Option<Kept>,
}

/// The copy of a standby.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StandbyCopy {
    /// The moment of its files. Null while it is incomplete.
    pub time: Option<String>,
}

/// Files that a move or restore has replaced.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Kept {
    /// ID of that move or restore.
    #[serde(rename = "ID")]
    pub id: String,
    /// Time of their deletion. Empty if only a user deletes them.
    pub until: String,
}

/// The volumes of a preview that were not removed.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RemainingVolumes {
    /// Names of those that containers still use.
    pub in_use: Vec<String>,
}

/// The managers' record of a volume.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SwarmVolume {
    /// Name of the volume.
    pub name: String,
    /// The holder.
    #[serde(rename = "NodeID")]
    pub node_id: String,
    /// Origin of the current files, if it is known.
    pub origin: Option<String>,
    /// Their generation.
    pub generation: u64,
    /// Time since which the node is the holder.
    pub since: String,
    /// Names of the services that mount it.
    pub services: Vec<String>,
    /// Constraints of these services.
    pub constraints: Vec<String>,
    /// True if they do not start without its files.
    pub protected: bool,
    /// Path of its directory, on the holder or else on the node to which it can return.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub directory: Option<String>,
    /// True if the holder has other files than the recorded ones, or none.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub missing: bool,
    /// Files with this name on other nodes.
    pub copies: Vec<VolumeCopy>,
    /// Time of its latest scheduled backup, also if no service makes further ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,
}

/// Files that a node reports.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct VolumeCopy {
    /// The node.
    #[serde(rename = "NodeID")]
    pub node_id: String,
    /// Origin in their stamp.
    pub origin: String,
    /// Generation in their stamp.
    pub generation: u64,
    /// True if they are in a directory of the user.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_directory: bool,
}

/// The request to continue with the files of another node.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct UseBody {
    /// That node.
    pub node: String,
    /// Max age of a standby's copy in nanoseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub accept_age: Option<u64>,
    /// Missing volumes start empty.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub empty: bool,
}

/// The request to move a volume.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct MoveBody {
    /// The target.
    pub node: String,
    /// The source, if several nodes have the volume.
    pub from: String,
    /// Puts a volume of the target aside.
    pub replace: bool,
    /// Changes constraints that name the source.
    pub repin: bool,
}

/// A move or restore. As the field `VolumeMove` of a service, it lacks the last four fields.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct MoveStatus {
    /// ID of the move.
    #[serde(rename = "ID")]
    pub id: String,
    /// True if the files come from backups or replaced files.
    pub is_restore: bool,
    /// Names of all volumes that move together.
    pub volumes: Vec<String>,
    /// The source.
    pub from: String,
    /// The target.
    pub to: String,
    /// Bytes, once they are measured.
    pub size: Option<u64>,
    /// `copying`, `preparing`, `stopping`, `last-pass`, `switched`, `done` or `cancelled`.
    pub step: String,
    /// Start of this step.
    pub since: String,
    /// The last error, or the reason for the cancellation.
    pub error: Option<String>,
    /// ID of the service.
    #[serde(rename = "ServiceID", skip_serializing_if = "String::is_empty")]
    pub service_id: String,
    /// Its name.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub service: String,
    /// Bytes that were copied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sent: Option<u64>,
    /// The move stops and starts no task: the service is stopped, sleeps or is a job.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_idle: bool,
}

/// A path of a host.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct HostPath {
    /// If it is false, the other fields are missing.
    pub exists: bool,
    /// True for a directory without entries, other than placeholders such as `.gitkeep`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub empty: Option<bool>,
    /// Number of its inode.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub inode: Option<u64>,
    /// Last change of the inode: seconds since 1970, and nanoseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changed: Option<(i64, i64)>,
    /// Bytes of a regular file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<u64>,
    /// Identifies a directory that can be a volume.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub directory: Option<DirectoryId>,
    /// The reason why the path cannot be a volume, also if it does not exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unfit: Option<Unfit>,
}

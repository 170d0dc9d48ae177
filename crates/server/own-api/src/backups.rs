//! `volumes/{name}/backup`, `backups…` and `swarm-backups/…`: backups of volumes.

use std::collections::BTreeMap;

use crate::data::ProofData;
use serde::{Deserialize, Serialize};

/// The request of all calls about backups. Without `Target` and `Kept`, the managers use the scheduled backups.
#[derive(Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct BackupBody {
    /// An absolute path, or `s3://BUCKET/PREFIX`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub target: String,
    /// The key of the backups.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub key: String,
    /// Other readings of the same key file, which old backups may need.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub former_keys: Vec<String>,
    /// Access to the object store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub s3: Option<ObjectStore>,
    /// For a new backup: the retention, such as `7d 4w`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub keep: String,
    /// For `backups…`: the volume, or empty for all.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub volume: String,
    /// Restores into this directory instead of the volume.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub directory: String,
    /// For the managers' `files` and `paths`: paths inside of the volume.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub paths: Vec<String>,
    /// Selects the files of this time, in seconds since 1970, or else the newest ones before it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<u64>,
    /// Selects backups with this origin.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
    /// Selects replaced files instead of a backup.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub kept: String,
    /// For `backups/restore`: selects another volume of the host instead of a backup.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub source: String,
    /// For the managers: the node that does the work.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub node: String,
    /// For the managers: leaves out the other volumes of its services.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub alone: bool,
    /// For the managers: changes constraints that name the holder.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub repin: bool,
    /// For the managers' `restore`: the result of `choose`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub backups: Vec<Backup>,
    /// For the managers' `copy`: the name of each new volume, by that of the original.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub copies: BTreeMap<String, String>,
    /// For the managers' `copy`: the stack of the preview with which the new volumes end.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub preview: String,
}

/// Access to a server with the API of S3.
#[derive(Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ObjectStore {
    /// Its address. Empty for Amazon.
    pub endpoint: String,
    /// Its region.
    pub region: String,
    /// ID of the access key.
    #[serde(rename = "ID")]
    pub id: String,
    /// The access key.
    pub secret: String,
    /// Token of temporary credentials.
    pub token: String,
    /// Root certificates as PEM.
    #[serde(rename = "CABundle", skip_serializing_if = "String::is_empty")]
    pub ca_bundle: String,
}

/// A backup. Only lists and checks have the fields after `Sent`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Backup {
    /// Name of the volume.
    pub volume: String,
    /// The moment of its files.
    pub time: String,
    /// Their origin.
    pub origin: String,
    /// Their size in bytes.
    pub size: Option<u64>,
    /// Bytes that the target did not have.
    pub sent: u64,
    /// Its history has each second from `Time` until then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history_until: Option<String>,
    /// Name of the host that has made it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// Number of files.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub files: Option<u64>,
    /// Volumes with backups of the same moment.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<Vec<String>>,
    /// True if its description cannot be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub damaged: Option<bool>,
    /// Description of any damage, or empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub damage: Option<String>,
    /// Paths that cannot be restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_files: Option<Vec<String>>,
}

/// The result of the work that the managers have ordered. A restore continues as a move.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct BackupWork {
    /// ID of the order, or of that move.
    #[serde(rename = "ID")]
    pub id: String,
    /// The node that does the work.
    #[serde(rename = "NodeID")]
    pub node_id: String,
    /// Its name.
    pub hostname: String,
    /// The services that mount the volume.
    pub services: Vec<VolumeUser>,
    /// The listed, chosen or new backups.
    pub backups: Vec<Backup>,
    /// For `files`: the entries of the directory, or the one file.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<BackupFile>,
    /// For `prove`: the result for each volume of the stack.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub proofs: BTreeMap<String, ProofData>,
    /// Number of older backups, or further files, beyond the limit of a list.
    pub omitted: u64,
}

/// An entry of a directory in a backup.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct BackupFile {
    /// Its name.
    pub name: String,
    /// False for all other kinds.
    pub is_directory: bool,
    /// Bytes of a regular file.
    pub size: u64,
    /// Time of its last change.
    pub modified: String,
}

/// A service that mounts a volume.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct VolumeUser {
    /// Name of the service.
    pub name: String,
    /// True if a restore stops a task of it.
    pub has_task: bool,
}

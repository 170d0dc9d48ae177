//! Calls on volumes.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use skep_types::container::VolumeInfo;
use skep_types::host::Progress;
use skep_types::spec::Labels;
use skep_types::standby::StandbyVolume;
pub use skep_types::stored_backup::BackupInfo;
use skep_types::volume::KeptFiles;
use skep_types::{OriginId, Secret, Time};
use tokio::sync::mpsc;

use crate::Result;

/// Volumes, identified by name.
#[async_trait]
pub trait Volumes: Send + Sync + 'static {
    /// Returns all volumes, and warnings for drivers that did not respond.
    async fn list(&self) -> (Vec<VolumeInfo>, Vec<String>);
    /// Returns a volume.
    async fn get(&self, name: &str) -> Result<VolumeInfo>;
    /// Creates a volume.
    async fn create(&self, volume: NewVolume) -> Result<VolumeInfo>;
    /// Removes a volume.
    async fn remove(&self, name: &str, force: bool) -> Result<()>;
    /// Returns the size of a volume's files in bytes.
    async fn size(&self, name: &str) -> Result<u64>;
    /// Returns the replaced files that this host keeps, with their sizes as for [`VolumeData::standbys`].
    async fn kept(&self, time: Duration) -> Vec<(KeptFiles, Option<u64>)>;
    /// Deletes replaced files of a volume: those whose ID begins with `id`, or `all`.
    async fn remove_kept(&self, name: &str, id: &str) -> Result<()>;
}

/// The backups of volumes, and the copies for other nodes.
#[async_trait]
pub trait VolumeData: Send + Sync + 'static {
    /// Returns the copies that this host keeps as a standby. Each has its size in bytes, unless measuring takes longer than `time`.
    async fn standbys(&self, time: Duration) -> Vec<(StandbyVolume, Option<u64>)>;
    /// Makes a backup, and deletes old ones if `keep` is not empty. Dropping the receiver cancels the backup. The last progress is
    /// `done`, with the sent bytes and the size of the volume, or an error.
    async fn back_up(&self, name: &str, target: BackupTarget, keep: &str) -> Result<mpsc::Receiver<Progress>>;
    /// Returns the backups of a volume, or of all volumes if the name is empty, oldest first.
    async fn backups(&self, name: &str, target: BackupTarget) -> Result<Vec<BackupInfo>>;
    /// Like [`backups`](Self::backups), but reads all packs that the backups need, which takes as long as a restore. Later backups store
    /// damaged blocks again. Dropping the future cancels the check.
    async fn check_backups(&self, name: &str, target: BackupTarget) -> Result<Vec<BackupInfo>>;
    /// Deletes the backups of a volume that `until` and `origin` of the order select, and all packs that the others do not need. Returns the
    /// others.
    async fn prune_backups(&self, order: RestoreOrder) -> Result<Vec<BackupInfo>>;
    /// Restores a backup. Dropping the receiver cancels that. The last progress is `done`, with the size of the files, or an error.
    async fn restore(&self, order: RestoreOrder) -> Result<mpsc::Receiver<Progress>>;
}

/// Where backups are stored.
#[derive(Debug, Clone, Default)]
pub struct BackupTarget {
    /// Absolute path of a directory, or `s3://BUCKET/PREFIX`.
    pub location: String,
    /// Text from which the key of the backups is derived.
    pub key: Secret,
    /// Other keys that version 0.1.0 took from the same file. Backups that were made with one of them keep it.
    pub former_keys: Vec<Secret>,
    /// Access to the object store.
    pub s3: S3Access,
    /// The origin of the swarm that writes. `None` if a user names the target.
    pub swarm: Option<skep_types::OriginId>,
}

/// Access to an object store with the protocol of Amazon S3.
#[derive(Debug, Clone, Default)]
pub struct S3Access {
    /// URL of the server. Empty means that of AWS for the region.
    pub endpoint: String,
    /// Name of the region. Empty means `us-east-1`.
    pub region: String,
    /// ID of the access key.
    pub id: String,
    /// The secret access key.
    pub secret: Secret,
    /// Token of temporary keys. May be empty.
    pub token: Secret,
    /// Further certificate authorities in PEM, or the absolute path of their file on this host. May be empty.
    pub ca_bundle: String,
}

/// A backup to restore.
#[derive(Debug, Clone, Default)]
pub struct RestoreOrder {
    /// Name of the volume. May be empty if `directory` is given and the target has backups of a single volume.
    pub volume: String,
    /// An empty or missing directory for the files. If this is empty, the volume gets them.
    pub directory: String,
    /// The newest backup until this time is restored. `None` means the newest one.
    pub until: Option<Time>,
    /// Backups of other origins are ignored. Without this and `until`, the origin of this host's volume is preferred. If that has no
    /// backups and there are several origins, the restore fails with a list of them.
    pub origin: Option<OriginId>,
    /// If this is not empty, the volume gets its replaced files whose ID begins with it, and no backup.
    pub kept: String,
    /// If this is not empty, the volume gets a copy of the volume with this name, and no backup.
    pub source: String,
    /// Where the backup is stored.
    pub target: BackupTarget,
}

/// A volume to create.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct NewVolume {
    /// Name of the volume. If it is empty, a name is generated.
    pub name: String,
    /// Name of the driver.
    pub driver: String,
    /// Labels of the volume.
    pub labels: Labels,
    /// Options for the driver.
    pub options: BTreeMap<String, String>,
}

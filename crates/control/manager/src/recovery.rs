//! The backup of the stacks, and their recovery on another swarm. `skep_plan::recovery` decides, and the daemon reaches the target.

mod restore;
mod save;

use async_trait::async_trait;
use skep_plan::recovery;
use skep_state::Store;
use skep_types::backup::BackupAccess;
use skep_types::control::{ControlError, ControlResponse};
use skep_types::recovery::{RecoveredObject, SavedImage};
use skep_types::stored_backup::{BackupInfo, StoredBackup};
use skep_types::{OriginId, Time};

pub(crate) use self::save::{NAME, run};
use crate::control::{DecisionError, add_network};
use crate::shared::Shared;

/// The backups of one swarm in a target.
#[derive(Debug, Clone)]
pub struct SwarmTarget {
    /// Absolute path of a directory, or `s3://BUCKET/PREFIX`.
    pub location: String,
    /// Its keys.
    pub access: BackupAccess,
    /// Identifies the swarm.
    pub origin: OriginId,
    /// Readers ignore later backups.
    pub until: Option<Time>,
    /// The swarm has written its stacks there, so writers must find them.
    pub has_stacks: bool,
}

/// Reaches the target of a swarm's backups from this host. Errors are texts for users.
#[async_trait]
pub trait SwarmBackups: Send + Sync + 'static {
    /// Makes a backup of the stacks, and keeps earlier ones by the rules in `keep`.
    async fn save_stacks(&self, target: &SwarmTarget, keep: &str, bytes: Vec<u8>) -> Result<(), String>;
    /// The same for images. Returns the reason if it lacks one that is needed.
    async fn save_images(&self, target: &SwarmTarget, keep: &str, images: &[SavedImage]) -> Result<Option<String>, String>;
    /// Returns the backups of the stacks of all swarms, oldest first.
    async fn list(&self, target: &SwarmTarget) -> Result<Vec<BackupInfo>, String>;
    /// Returns the newest backup of the stacks.
    async fn read_stacks(&self, target: &SwarmTarget) -> Result<(StoredBackup, Vec<u8>), String>;
    /// Gives this host those images of the newest backup that it lacks. Tasks report the ones that the backup lacks, too.
    async fn load_images(&self, target: &SwarmTarget, images: &[SavedImage]) -> Result<(), String>;
}

/// Writes an object of another swarm's backup, on the leader.
pub(crate) async fn answer(shared: &Shared, object: &RecoveredObject) -> Result<ControlResponse, ControlError> {
    let _turn = shared.certifying.lock().await;
    let decide = |store: &Store| -> Result<_, DecisionError> {
        let now = shared.clock.now();
        Ok((recovery::write(store, object, now, |network| add_network(store, network.id, &network.spec, now))?, ()))
    };
    shared.decide(decide).await?;
    Ok(ControlResponse::Done)
}

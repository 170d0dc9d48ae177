//! Backups of directories that the daemon has filled itself, in the format of volumes.

use std::path::Path;
use std::sync::Arc;

use skep_engine::Engine;
use skep_engine::error::Result;
use skep_engine_api::BackupTarget;
use skep_types::backup::BackupAccess;
use skep_types::stored_backup::{BackupInfo, StoredBackup};
use skep_types::{OriginId, Time};

use super::make::{Making, Tree};
use super::restore::Download;
use super::{failure, listed, ordered, until_dropped};

/// The backups with one name in a target. Dropping the future of a method cancels its work.
pub struct TreeBackups {
    engine: Arc<Engine>,
    name: String,
    target: BackupTarget,
}

impl TreeBackups {
    /// `location` is the absolute path of a directory, or `s3://BUCKET/PREFIX`.
    #[must_use]
    pub fn new(engine: &Arc<Engine>, name: &str, location: &str, access: &BackupAccess) -> Self {
        Self { engine: Arc::clone(engine), name: name.to_owned(), target: ordered::target(location, access) }
    }

    /// Makes a backup of a directory, with the retention `keep`. With `has_stacks`, the target must have a backup of the stacks.
    ///
    /// # Errors
    /// Those of the target.
    pub async fn back_up(self, directory: &Path, origin: OriginId, keep: &str, has_stacks: bool) -> Result<()> {
        let operation = format!("back up {} to {}", self.name, self.target.location);
        let tree = Tree { name: self.name, at: directory.to_owned(), origin };
        let mut making = Making::new(&self.engine, vec![tree], self.target, keep)?;
        making.expected.extend(has_stacks.then(|| skep_types::recovery::STACKS.to_owned()));
        until_dropped(Arc::clone(&making.counters), move || making.run()).await.map(drop).map_err(|e| failure(&operation, &e))
    }

    /// Returns the backups of all origins, oldest first.
    ///
    /// # Errors
    /// Those of the target, and 400 for another key.
    pub async fn list(self) -> Result<Vec<BackupInfo>> {
        let operation = format!("list the backups in {}", self.target.location);
        let download = Download::new(&self.engine, Vec::new(), self.target.clone(), Arc::default());
        let work = move || match super::repository(&download.storage()?, &self.name, &self.target) {
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
            opened => listed(&self.name, &opened?),
        };
        until_dropped(Arc::default(), work).await.map_err(|e| failure(&operation, &e))
    }

    /// Restores the newest backup of an origin until a time into an empty directory.
    ///
    /// # Errors
    /// Those of [`list`](Self::list), and 404 if there is no such backup.
    pub async fn restore(self, directory: &Path, origin: OriginId, until: Option<Time>) -> Result<StoredBackup> {
        let operation = format!("restore {} from {}", self.name, self.target.location);
        let mut download = Download::new(&self.engine, vec![self.name.clone()], self.target, Arc::default());
        download.origins.insert(self.name, origin);
        download.until = until;
        let directory = directory.to_owned();
        let restored = until_dropped(Arc::clone(&download.counters), move || download.to_directory(&directory)).await;
        restored.map_err(|e| failure(&operation, &e))
    }
}

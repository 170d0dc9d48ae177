//! Deletes backups at a user's request, and frees the space that no backup needs.

use std::io;
use std::sync::Arc;

use skep_backup::Backup;
use skep_engine::Engine;
use skep_engine::error::Result;
use skep_engine_api::{BackupInfo, RestoreOrder};

use super::make::writer;
use super::restore::Download;
use super::{failure, listed, origin_of, repository, until_dropped};

impl Download {
    /// Deletes the selected backups of the first volume, and returns the others. The newest one of the files in use stays. Blocks.
    pub(super) fn prune(&self) -> io::Result<Vec<BackupInfo>> {
        let name = &self.names[0];
        let storage = self.storage()?;
        let repository = repository(&storage, name, &self.target)?;
        super::claim(&*storage, &self.target)?;
        let origin = self.origins.get(name);
        let in_use = self.origin_in_use(name);
        let all = repository.backups()?;
        if let Some(origin) = origin.filter(|origin| all.iter().all(|backup| origin_of(backup) != **origin)) {
            let text = format!("there is no backup of {name} with origin {origin}: see skep volume backups {name}");
            return Err(io::Error::new(io::ErrorKind::NotFound, text));
        }
        // Another origin may be that of another swarm, so only its name selects its last backup.
        let is_last = |backup: &Backup| {
            let last = all.iter().rfind(|other| other.origin == backup.origin && other.is_intact());
            (origin.is_none() || Some(origin_of(backup)) == in_use) && last.is_some_and(|last| last.time <= backup.time)
        };
        let is_selected = |backup: &Backup| {
            (origin.is_some() || self.until.is_some())
                && origin.is_none_or(|origin| *origin == origin_of(backup))
                && self.until.is_none_or(|until| backup.moment() <= until.last_instant())
                && !is_last(backup)
        };
        repository.remove(&writer(&self.engine).map_err(io::Error::other)?, is_selected)?;
        listed(name, &repository)
    }
}

/// Deletes the backups that `until` and `origin` of an order select, and returns the others.
///
/// # Errors
/// 404 if there are none of the volume, 409 during a backup, 500 if the target reports an error.
pub(crate) async fn prune(engine: &Arc<Engine>, order: RestoreOrder) -> Result<Vec<BackupInfo>> {
    let RestoreOrder { volume, until, origin, target, .. } = order;
    skep_engine::volumes::check_name(&volume)?;
    let operation = format!("prune the backups of {volume} in {}", target.location);
    let mut download = Download::new(engine, vec![volume.clone()], target, Arc::default());
    download.until = until;
    download.origins.extend(origin.map(|origin| (volume, origin)));
    until_dropped(Arc::default(), move || download.prune()).await.map_err(|e| failure(&operation, &e))
}

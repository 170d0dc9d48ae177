//! The backups and standbys of this host, for the Engine API.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use skep_engine::{Engine, volumes};
use skep_engine_api::{BackupInfo, BackupTarget, RestoreOrder, Result, VolumeData};
use skep_types::host::Progress;
use skep_types::standby::StandbyVolume;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::{backups, standby};

/// The backups and standbys of an engine's volumes.
#[derive(Debug, Clone)]
pub struct LocalVolumeData(pub Arc<Engine>);

#[async_trait]
impl VolumeData for LocalVolumeData {
    async fn standbys(&self, time: Duration) -> Vec<(StandbyVolume, Option<u64>)> {
        let (mut all, deadline) = (Vec::new(), Instant::now() + time);
        for copy in standby::copies(&self.0.volumes) {
            let size = volumes::size_until(copy.path.clone(), deadline).await;
            all.push((copy, size));
        }
        all
    }

    async fn back_up(&self, name: &str, target: BackupTarget, keep: &str) -> Result<mpsc::Receiver<Progress>> {
        backups::back_up(&self.0, name, target, keep)
    }

    async fn backups(&self, name: &str, target: BackupTarget) -> Result<Vec<BackupInfo>> {
        backups::list(name.to_owned(), target).await
    }

    async fn check_backups(&self, name: &str, target: BackupTarget) -> Result<Vec<BackupInfo>> {
        backups::check(name.to_owned(), target).await
    }

    async fn prune_backups(&self, order: RestoreOrder) -> Result<Vec<BackupInfo>> {
        backups::prune(&self.0, order).await
    }

    async fn restore(&self, order: RestoreOrder) -> Result<mpsc::Receiver<Progress>> {
        backups::restore(&self.0, order)
    }
}

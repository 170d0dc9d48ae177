//! Volumes of this host.

use std::time::Duration;

use async_trait::async_trait;
use skep_engine_api::{NewVolume, Result, Volumes};
use skep_types::container::VolumeInfo;
use skep_types::volume::KeptFiles;
use tokio::time::Instant;

use super::LocalObjects;
use crate::volumes;

#[async_trait]
impl Volumes for LocalObjects {
    async fn list(&self) -> (Vec<VolumeInfo>, Vec<String>) {
        self.0.all_volumes().await
    }

    async fn get(&self, name: &str) -> Result<VolumeInfo> {
        self.0.volume(name).await
    }

    async fn create(&self, volume: NewVolume) -> Result<VolumeInfo> {
        let anonymous = volume.name.is_empty();
        let name = if anonymous { crate::random_hex::<32>()? } else { volume.name };
        let (driver, labels, options) = (volume.driver, volume.labels, volume.options);
        self.0.create_volume(volumes::VolumeParameters { name, driver, labels, anonymous, options }).await
    }

    async fn remove(&self, name: &str, force: bool) -> Result<()> {
        let users = self.0.volume_users(name);
        self.0.remove_volume(name, force, &users).await
    }

    async fn size(&self, name: &str) -> Result<u64> {
        self.0.volume_size(name).await
    }

    async fn kept(&self, time: Duration) -> Vec<(KeptFiles, Option<u64>)> {
        let (mut all, deadline) = (Vec::new(), Instant::now() + time);
        for kept in self.0.volumes.all_kept() {
            let size = volumes::size_until(kept.path.clone(), deadline).await;
            all.push((kept, size));
        }
        all
    }

    async fn remove_kept(&self, name: &str, id: &str) -> Result<()> {
        self.0.volumes.remove_kept(name, id)
    }
}

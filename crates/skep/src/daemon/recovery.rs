//! Connects the manager with the backups and images of this host, for the backup of the stacks.

use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use skep_engine::Engine;
use skep_image::HostImages;
use skep_node::{SwarmBackups, SwarmTarget};
use skep_types::recovery::{IMAGES, STACKS, SavedImage};
use skep_types::stored_backup::{BackupInfo, StoredBackup};
use skep_volume_data::trees::TreeBackups;

/// Name of the directories for the files of such a backup.
const SCRATCH: &str = "recovery";
/// Name of the only file in a backup of the stacks.
const FILE: &str = "swarm";

/// The targets of backups, as this host reaches them.
pub(super) struct HostBackups {
    engine: Arc<Engine>,
    images: Arc<HostImages>,
    /// Beside the images, which are linked into it.
    on_disk: PathBuf,
    /// For the secrets, which must not reach a disk.
    in_memory: PathBuf,
    directories: AtomicU64,
}

/// A directory that is deleted on drop, or by the next daemon.
struct Scratch(PathBuf);

impl Drop for Scratch {
    fn drop(&mut self) {
        remove(&self.0);
    }
}

fn remove(path: &Path) {
    match skep_archive::remove_tree(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(path = %path.display(), %error, "backups: temporary files were not deleted");
        }
        _ => {}
    }
}

impl HostBackups {
    pub(super) fn new(engine: Arc<Engine>, images: Arc<HostImages>, data_root: &Path, exec_root: &Path) -> Self {
        let [on_disk, in_memory] = [data_root, exec_root].map(|root| root.join(SCRATCH));
        remove(&on_disk);
        remove(&in_memory);
        Self { engine, images, on_disk, in_memory, directories: AtomicU64::new(0) }
    }

    fn scratch(&self, parent: &Path) -> Result<Scratch, String> {
        let path = parent.join(self.directories.fetch_add(1, Ordering::Relaxed).to_string());
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&path);
        created.map_err(|e| format!("create {}: {e}", path.display()))?;
        Ok(Scratch(path))
    }

    fn trees(&self, name: &str, target: &SwarmTarget) -> TreeBackups {
        TreeBackups::new(&self.engine, name, &target.location, &target.access)
    }
}

#[async_trait]
impl SwarmBackups for HostBackups {
    async fn save_stacks(&self, target: &SwarmTarget, keep: &str, bytes: Vec<u8>) -> Result<(), String> {
        let dir = self.scratch(&self.in_memory)?;
        std::fs::write(dir.0.join(FILE), bytes).map_err(|e| format!("write the stacks to {}: {e}", dir.0.display()))?;
        self.trees(STACKS, target).back_up(&dir.0, target.origin, keep, target.has_stacks).await.map_err(|e| e.message)
    }

    async fn save_images(&self, target: &SwarmTarget, keep: &str, images: &[SavedImage]) -> Result<Option<String>, String> {
        let dir = self.scratch(&self.on_disk)?;
        let mut lack = None;
        for SavedImage { pin, name, is_needed } in images {
            let Some(pin) = pin else {
                // Its registry usually has it, too. The next backup tries again.
                if let Err(error) = self.images.export_pulled(name, &dir.0).await {
                    tracing::warn!(image = name, %error, "backups: an image is only in its registry");
                }
                continue;
            };
            match self.images.export(pin, name, &dir.0).await {
                Err(error) if *is_needed => lack = Some(format!("it lacks an image: {}", error.message)),
                Err(error) => tracing::debug!(image = name, %error, "backups: the image of an earlier version is left out"),
                Ok(()) => {}
            }
        }
        self.trees(IMAGES, target).back_up(&dir.0, target.origin, keep, target.has_stacks).await.map_err(|e| e.message)?;
        Ok(lack)
    }

    async fn list(&self, target: &SwarmTarget) -> Result<Vec<BackupInfo>, String> {
        self.trees(STACKS, target).list().await.map_err(|e| e.message)
    }

    async fn read_stacks(&self, target: &SwarmTarget) -> Result<(StoredBackup, Vec<u8>), String> {
        let dir = self.scratch(&self.in_memory)?;
        let backup = self.trees(STACKS, target).restore(&dir.0, target.origin, target.until).await.map_err(|e| e.message)?;
        Ok((backup, std::fs::read(dir.0.join(FILE)).map_err(|e| format!("read the stacks in {}: {e}", target.location))?))
    }

    async fn load_images(&self, target: &SwarmTarget, images: &[SavedImage]) -> Result<(), String> {
        let is_here = |SavedImage { pin, name, .. }: &SavedImage| {
            pin.as_ref().map_or_else(|| self.images.id_of(name).is_some(), |pin| self.images.has_copy(pin, name))
        };
        if images.iter().all(is_here) {
            return Ok(());
        }
        let dir = self.scratch(&self.on_disk)?;
        let built = Vec::from_iter(images.iter().filter_map(|image| Some((image.pin.as_ref()?, &image.name))));
        match self.trees(IMAGES, target).restore(&dir.0, target.origin, target.until).await {
            Err(error) if built.is_empty() => tracing::warn!(%error, "recovery: the images must come from their registries"),
            restored => drop(restored.map_err(|e| e.message)?),
        }
        for (pin, name) in &built {
            // The platforms of a build got their name at the same moment.
            let of_build = built.iter().filter(|(other, same)| same == name && other.named == pin.named);
            let build = Vec::from_iter(of_build.map(|(other, _)| other.id.as_str()));
            self.images.import(pin, name, &build, &dir.0).await.map_err(|e| format!("load {name}: {}", e.message))?;
        }
        for SavedImage { name, .. } in images.iter().filter(|image| image.pin.is_none() && !is_here(image)) {
            if let Err(error) = self.images.import_pulled(name, &dir.0).await {
                tracing::warn!(image = name, %error, "recovery: an image must come from its registry");
            }
        }
        Ok(())
    }
}

//! The files of volumes: compared, copied, or moved from Docker to Skep.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::statvfs;
use skep_cli::app::Failure;
use skep_cli::output::human::size;

use super::inventory::{Inventory, text};
use super::plan::{ImportKind, ImportPlan};
use super::tree::{DirectoryContent, at};
use super::{copy, objects, tree};

/// Directories with the files of one volume.
#[derive(Debug, Clone)]
pub(super) struct Volume {
    pub(super) name: String,
    pub(super) docker: PathBuf,
    pub(super) skep: PathBuf,
}

/// Runs file operations in another thread.
pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> Result<T, Failure> {
    let done = tokio::task::spawn_blocking(work).await.map_err(|e| Failure::new(e.to_string()))?;
    done.map_err(|e| Failure::new(e.to_string()))
}

/// True if a volume has no files yet, only an unfinished copy, or not even a directory because its files were given back to Docker.
pub(super) fn is_unfilled(data: &Path) -> bool {
    match std::fs::read_dir(data) {
        Ok(mut entries) => entries.next().is_none(),
        Err(e) => e.kind() == ErrorKind::NotFound,
    }
}

/// Returns the names of the missing volumes whose files are on the same file system as Skep's data, so that they can be moved.
pub(super) fn movable(plan: &ImportPlan, skep: &Inventory) -> Vec<String> {
    let device = |path: &str| std::fs::symlink_metadata(path).map(|metadata| metadata.dev()).ok();
    let own = device(text(&skep.info["DockerRootDir"]));
    let volumes = plan.missing(ImportKind::Volume).into_iter().filter(|item| objects::has_own_files(&item.original));
    let movable = volumes.filter(|item| own.is_some() && device(text(&item.original["Mountpoint"])) == own);
    movable.map(|item| item.name.clone()).collect()
}

/// Returns the space that the files in a directory use on the disk, without holes. Files that cannot be read are reported when they
/// are copied.
fn used(dir: &Path) -> u64 {
    let of = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => used(&entry.path()),
        metadata => metadata.map_or(0, |metadata| metadata.blocks() * 512),
    };
    std::fs::read_dir(dir).into_iter().flatten().flatten().map(of).sum()
}

/// Describes how much space the copies of volumes need, so that users can plan the time and the disk.
pub(super) fn space(plan: &ImportPlan, moved: &[String], skep: &Inventory) -> Option<String> {
    let volumes = plan.missing(ImportKind::Volume).into_iter();
    let copied = volumes.filter(|item| objects::has_own_files(&item.original) && !moved.contains(&item.name));
    let needed: u64 = copied.map(|item| used(Path::new(text(&item.original["Mountpoint"])))).sum();
    let root = text(&skep.info["DockerRootDir"]);
    let free = statvfs(root).map(|disk| disk.f_bavail * disk.f_frsize).ok()?;
    let advice = if needed <= free {
        ""
    } else if movable(plan, skep).is_empty() {
        " Free some space first."
    } else {
        " --move needs no space for copies."
    };
    let [needed_text, free_text] = [needed, free].map(|bytes| size(i64::try_from(bytes).unwrap_or(i64::MAX)));
    let text = format!("Files of volumes to copy: {needed_text}. Free space in {root}: {free_text}.{advice}\n\n");
    (needed > 0).then_some(text)
}

impl Volume {
    /// Compares the files. Returns the first difference.
    pub(super) async fn compare(&self) -> Result<Option<String>, Failure> {
        let (docker, skep) = (self.docker.clone(), self.skep.clone());
        let other = tokio::task::spawn_blocking(move || tree::read(&skep, DirectoryContent::Volume));
        let docker = blocking(move || tree::read(&docker, DirectoryContent::Volume)).await?;
        let skep = other.await.map_err(|e| Failure::new(e.to_string()))?.map_err(|e| Failure::new(e.to_string()))?;
        Ok(tree::compare(&docker, &skep))
    }

    /// Copies the files and compares them.
    pub(super) async fn copy(&self) -> Result<(), Failure> {
        let (from, to) = (self.docker.clone(), self.skep.clone());
        blocking(move || copy::copy_volume(&from, &to)).await?;
        match self.compare().await? {
            Some(difference) => Err(Failure::new(format!("the copy differs: {difference}"))),
            None => Ok(()),
        }
    }

    /// Moves all files at once. They are in one of the two directories at any time, also after a loss of power.
    fn rename(&self) -> io::Result<()> {
        rename(&self.docker, &self.skep)
    }

    /// Moves the files back.
    fn restore(&self) -> io::Result<()> {
        rename(&self.skep, &self.docker)?;
        std::fs::create_dir(&self.skep)
    }
}

/// Renames a directory. An existing one must be empty.
fn rename(from: &Path, to: &Path) -> io::Result<()> {
    std::fs::rename(from, to).map_err(|e| at(from, e))?;
    for parent in [to, from].into_iter().filter_map(Path::parent) {
        File::open(parent)?.sync_all()?;
    }
    Ok(())
}

/// Moves the files of volumes, or none of them: after an error, all files are back in Docker.
pub(super) async fn move_all(volumes: &[Volume]) -> Result<(), Failure> {
    for (done, volume) in volumes.iter().enumerate() {
        let moved = match volume.rename() {
            // The same file system may be mounted twice.
            Err(e) if e.kind() == ErrorKind::CrossesDevices => volume.copy().await,
            moved => moved.map_err(|e| Failure::new(e.to_string())),
        };
        if let Err(failure) = moved {
            let mut message = format!("volume {}: {}", volume.name, failure.message);
            for volume in volumes[..=done].iter().filter(|volume| !volume.docker.exists()) {
                if let Err(e) = volume.restore() {
                    message += &format!("\nvolume {}: move its files back: {e}", volume.name);
                }
            }
            return Err(Failure::new(message));
        }
    }
    Ok(())
}

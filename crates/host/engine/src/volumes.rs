//! Volumes of this host: directories below `<data root>/volumes`, as with Docker's `local` driver.
//!
//! Filesystems that a volume's options name (`type`, `device`, `o`) are never mounted on the host. Each shim mounts
//! them for its own container (`skep_host_api::shim::VolumeMount`). For a volume of a plugin, Skep stores a record and the list
//! of its mounts. A mount is added to the list before the plugin is called, so that a crash cannot lose it
//! (`crate::container::plugin_volumes`).

mod directories;
mod disks;
mod in_place;
mod kept;
mod mounts;
mod previews;
pub mod replaced;
mod stamps;
mod writes;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use serde::{Deserialize, Serialize};
use skep_archive::remove_tree;
use skep_types::OriginId;
use skep_types::container::MountPoint;
use skep_types::container::VolumeInfo;
use skep_types::journal::PeriodicCause;
use skep_types::spec::Labels;
use skep_types::stamp::Stamp;
use skep_types::volume::{self, Filesystem};
use tokio::sync::{OwnedMutexGuard, watch};

pub use self::mounts::{FilesPath, MountDuty, VolumeMounts};
use crate::error::{EngineError, Result, conflict, internal, invalid, not_found};
use crate::files::{read_json, read_with_copy, write_json, write_with_copy};

/// Name of the file with the record of a volume.
const RECORD_FILE: &str = "volume.json";
/// Name of the file that lists the mounts of a plugin's volume.
const MOUNTS_FILE: &str = "mounts.json";

/// Directory of removed volumes whose files have not been deleted yet. Names of volumes do not begin with a dot.
const REMOVED: &str = ".removed";

/// A mount that was requested from a volume plugin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PluginMount {
    /// ID of the mount in requests to the plugin; random for each start of a container.
    pub(crate) id: String,
    /// ID of the container that uses the mount.
    pub(crate) container: String,
    /// Number of times the plugin has refused to unmount it.
    #[serde(default)]
    pub(crate) refusals: u32,
}

/// All volumes. Each directory contains `volume.json` and the content in `_data`.
#[derive(Debug)]
pub struct VolumeStore {
    root: PathBuf,
    /// The mounts of the volumes with a journal.
    pub mounts: Arc<VolumeMounts>,
    volumes: Mutex<BTreeMap<String, VolumeInfo>>,
    /// Mounts of plugin volumes, by volume name.
    plugin_mounts: Mutex<BTreeMap<String, Vec<PluginMount>>>,
    /// Locks by volume name. A starting container holds the lock of each volume that must be mounted, so that the next
    /// container can reuse the mount.
    starting: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>>,
    /// Files that a user has removed or replaced.
    discarded: Mutex<stamps::Discarded>,
    /// The volumes whose files are in a directory of the user.
    directories: Mutex<BTreeMap<String, directories::StoredDirectory>>,
    /// Their states at the last check.
    directory_states: Mutex<Vec<directories::DirectoryState>>,
    disk_errors: Mutex<disks::DiskErrors>,
    /// Held while such a directory or its content changes.
    replacing: Mutex<()>,
    changes: watch::Sender<()>,
    /// Volumes that had files and no readable record when the daemon started.
    unreadable: Vec<String>,
    /// Volumes whose directory of files was missing at the start.
    without_files: Vec<String>,
}

/// Parameters for creating a volume.
#[derive(Debug, Clone, Default)]
pub struct VolumeParameters {
    /// Name of the volume.
    pub name: String,
    /// Labels of the volume.
    pub labels: Labels,
    /// True if the volume is removed with its container.
    pub anonymous: bool,
    /// Driver options.
    pub options: BTreeMap<String, String>,
    /// Name of the driver. If empty, the driver of the existing volume with this name is used, or else `local`.
    pub driver: String,
}

fn valid(name: &str) -> bool {
    let mut chars = name.chars();
    name.len() <= 255
        && chars.next().is_some_and(|c| c.is_ascii_alphanumeric())
        && chars.all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-'))
}

/// Checks the name of a volume. It becomes a directory name.
pub fn check_name(name: &str) -> Result<()> {
    if valid(name) {
        return Ok(());
    }
    Err(invalid(format!(
        "create {name}: \"{name}\" includes invalid characters for a local volume name, only \
         \"[a-zA-Z0-9][a-zA-Z0-9_.-]\" are allowed. If you intended to pass a host directory, use absolute path"
    )))
}

/// Returns the size of the files in a directory, in bytes. `None` if measuring is not complete by the deadline.
pub async fn size_until(dir: PathBuf, deadline: tokio::time::Instant) -> Option<u64> {
    let measure = tokio::task::spawn_blocking(move || skep_archive::size(&dir));
    tokio::time::timeout_at(deadline, measure).await.ok()?.ok()?.ok()
}

/// Returns the error for a name that is used by a volume of another driver.
pub(crate) fn name_conflict(existing: &VolumeInfo) -> EngineError {
    let (name, driver) = (&existing.name, existing.driver());
    conflict(format!(
        "create {name}: conflict: volume name must be unique: the driver {driver} has a volume of this name: choose another name, or \
         remove it first"
    ))
}

/// False if the creation of a volume was interrupted. It was then never reported to a client.
fn is_complete(dir: &Path) -> bool {
    dir.join(RECORD_FILE).exists() || std::fs::read_dir(dir.join("_data")).is_ok_and(|mut files| files.next().is_some())
}

impl VolumeStore {
    /// Loads the existing volumes.
    ///
    /// # Errors
    /// When the directory cannot be created or read.
    pub fn open(data_root: &Path) -> std::io::Result<Self> {
        Self::with_mounts(data_root, VolumeMounts::default())
    }

    /// Like [`open`](Self::open), for a host on which volumes may be mounted.
    pub(crate) fn with_mounts(data_root: &Path, mounts: VolumeMounts) -> std::io::Result<Self> {
        let root = data_root.join("volumes");
        // Exists in advance, so that volumes can be removed when the disk is full.
        std::fs::create_dir_all(root.join(REMOVED))?;
        kept::forget_all_received(&root)?;
        complete_removals(&root.join(REMOVED))?;
        let mut volumes = BTreeMap::new();
        let mut plugin_mounts = BTreeMap::new();
        let mut unreadable = Vec::new();
        let mut without_files = Vec::new();
        let mut directories = BTreeMap::new();
        for entry in std::fs::read_dir(&root)?.flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            if let Ok(mut info) = read_with_copy::<VolumeInfo>(&entry.path().join(RECORD_FILE)) {
                if let Some(stored) = directories::read(&entry.path()) {
                    directories::describe(&mut info, &stored.directory.path);
                    directories.insert(name, stored);
                } else if info.driver() == "local" {
                    // The data root may have been moved.
                    info.mountpoint = entry.path().join("_data").display().to_string();
                    if !mounts.files(Path::new(&info.mountpoint)).exists() {
                        without_files.push(name);
                    }
                }
                if let Ok(mounts) = read_json::<Vec<PluginMount>>(&entry.path().join(MOUNTS_FILE)) {
                    plugin_mounts.insert(info.name.clone(), mounts);
                }
                volumes.insert(info.name.clone(), info);
            } else if valid(&name) && is_complete(&entry.path()) {
                unreadable.push(name);
            }
        }
        Ok(Self {
            unreadable,
            without_files,
            discarded: Mutex::new(stamps::read_discarded(&root)),
            root,
            mounts: Arc::new(mounts),
            volumes: Mutex::new(volumes),
            plugin_mounts: Mutex::new(plugin_mounts),
            starting: Mutex::default(),
            directories: Mutex::new(directories),
            directory_states: Mutex::default(),
            disk_errors: Mutex::default(),
            replacing: Mutex::default(),
            changes: watch::Sender::new(()),
        })
    }

    /// Returns the volumes that are not listed because of their record, each with an explanation.
    pub(crate) fn damaged(&self) -> impl Iterator<Item = (&str, String)> {
        self.unreadable.iter().filter(|name| self.get(name).is_err() && self.root.join(name).exists()).map(|name| {
            let record = self.root.join(name).join(RECORD_FILE);
            let text = format!(
                "Volume {name} is not listed, because its record {} is damaged. Its files are kept: restore the record and restart \
                 the daemon, or write a new one with `skep volume create {name}` on this host",
                record.display()
            );
            (name.as_str(), text)
        })
    }

    /// Returns an explanation for each volume whose record or directory is damaged.
    pub(crate) fn damage(&self) -> impl Iterator<Item = String> {
        self.damaged().map(|(_, text)| text).chain(self.without_files.iter().filter_map(|name| self.lost_directory(name)))
    }

    fn lost_directory(&self, name: &str) -> Option<String> {
        let dir = self.get(name).ok().filter(|volume| volume.driver() == "local")?.mountpoint;
        let text =
            || format!("Volume {name} has lost its directory {dir}: restore it, or run `skep volume rm {name}` on this host");
        (!self.mounts.files(Path::new(&dir)).exists()).then(text)
    }

    /// Fails for a volume without its directory, which the error of the runtime would not name.
    pub(crate) fn require_directories(&self, mounts: &[MountPoint]) -> Result<()> {
        let mut volumes = mounts.iter().filter(|mount| mount.kind == "volume");
        let problem = |mount: &MountPoint| self.directory_problem(&mount.name).or_else(|| self.lost_directory(&mount.name));
        volumes.find_map(problem).map_or(Ok(()), |text| Err(conflict(text)))
    }

    /// Creates a volume, or returns the existing one with the same name.
    ///
    /// # Errors
    /// 400 for an invalid name or option, 409 if the existing volume has different options, 500 when the disk reports
    /// an error.
    pub fn create(&self, new: VolumeParameters) -> Result<(VolumeInfo, bool)> {
        let VolumeParameters { name, labels, anonymous, options, driver } = new;
        check_name(&name)?;
        volume::read(&options).map_err(|why| invalid(format!("create {name}: {why}")))?;
        let mut volumes = crate::lock(&self.volumes);
        if let Some(existing) = volumes.get(&name) {
            if driver == "local" && existing.driver() != "local" {
                return Err(name_conflict(existing));
            }
            if !options.is_empty() && options != existing.options {
                return Err(conflict(format!(
                    "create {name}: volume name must be unique: the volume of this name has other options: choose another name, or \
                     remove it first"
                )));
            }
            return Ok((existing.clone(), false));
        }
        let dir = self.root.join(&name);
        let data = dir.join("_data");
        let info = VolumeInfo {
            name: name.clone(),
            mountpoint: data.display().to_string(),
            created: crate::now(),
            labels,
            anonymous,
            options,
            stamp: Stamp { origin: OriginId(u128::from_le_bytes(crate::random()?)), generation: 0 },
            ..VolumeInfo::default()
        };
        std::fs::create_dir_all(&data)
            .and_then(|()| write_with_copy(&dir.join(RECORD_FILE), &info, true))
            .map_err(|e| internal(&format!("create volume {name}"), e))?;
        volumes.insert(name, info.clone());
        self.note_change(&info);
        Ok((info, true))
    }

    /// Stores the record of a plugin's volume.
    ///
    /// # Errors
    /// 409 if a volume of another driver has the same name, 500 when the disk reports an error.
    pub(crate) fn adopt(&self, info: VolumeInfo) -> Result<VolumeInfo> {
        let mut volumes = crate::lock(&self.volumes);
        if let Some(existing) = volumes.get(&info.name) {
            return if existing.driver() == info.driver() { Ok(existing.clone()) } else { Err(name_conflict(existing)) };
        }
        let dir = self.root.join(&info.name);
        std::fs::create_dir_all(&dir)
            .and_then(|()| write_with_copy(&dir.join(RECORD_FILE), &info, true))
            .map_err(|e| internal(&format!("create volume {}", info.name), e))?;
        volumes.insert(info.name.clone(), info.clone());
        Ok(info)
    }

    /// Returns all mounts of plugin volumes, with the names of the volumes.
    pub(crate) fn plugin_mounts(&self) -> Vec<(String, PluginMount)> {
        let by_volume = crate::lock(&self.plugin_mounts);
        by_volume.iter().flat_map(|(name, mounts)| mounts.iter().map(|m| (name.clone(), m.clone()))).collect()
    }

    /// Changes the list of mounts of a plugin's volume, first on disk, then in memory.
    ///
    /// # Errors
    /// 500 when the disk reports an error. The list is then unchanged.
    pub(crate) fn change_plugin_mounts(&self, name: &str, change: impl FnOnce(&mut Vec<PluginMount>)) -> Result<()> {
        let mut by_volume = crate::lock(&self.plugin_mounts);
        let mut mounts = by_volume.get(name).cloned().unwrap_or_default();
        change(&mut mounts);
        write_json(&self.root.join(name).join(MOUNTS_FILE), &mounts, true)
            .map_err(|e| internal(&format!("record the mounts of volume {name}"), e))?;
        if mounts.is_empty() {
            by_volume.remove(name);
        } else {
            by_volume.insert(name.to_owned(), mounts);
        }
        Ok(())
    }

    /// Returns the filesystem that must be mounted for a volume; `None` if the volume is a plain directory.
    pub(crate) fn filesystem(&self, name: &str) -> Option<Filesystem> {
        let volumes = crate::lock(&self.volumes);
        // The options were validated when the volume was created.
        volumes.get(name).filter(|v| v.driver() == "local").and_then(|v| volume::read(&v.options).ok().flatten())
    }

    /// Locks a volume for the start of a container. Waits while another container that uses the volume is starting.
    pub(crate) async fn starting(&self, name: &str) -> OwnedMutexGuard<()> {
        let lock = Arc::clone(crate::lock(&self.starting).entry(name.to_owned()).or_default());
        lock.lock_owned().await
    }

    /// Returns all volumes, ordered by name.
    pub fn list(&self) -> Vec<VolumeInfo> {
        crate::lock(&self.volumes).values().cloned().collect()
    }

    /// Finds a volume by name.
    ///
    /// # Errors
    /// 404.
    pub fn get(&self, name: &str) -> Result<VolumeInfo> {
        crate::lock(&self.volumes).get(name).cloned().ok_or_else(|| not_found(format!("get {name}: no such volume")))
    }

    /// Removes a volume. `users` are the IDs of the containers that use it.
    ///
    /// # Errors
    /// 404, 409 if the volume is in use, 500 when the disk reports an error.
    pub fn remove(&self, name: &str, force: bool, users: &[String]) -> Result<()> {
        if users.is_empty() {
            self.uncover(name)?;
        }
        let mut volumes = crate::lock(&self.volumes);
        if !volumes.contains_key(name) {
            return if force { Ok(()) } else { Err(not_found(format!("get {name}: no such volume"))) };
        }
        if !users.is_empty() {
            return Err(conflict(format!("remove {name}: volume is in use - [{}]", users.join(", "))));
        }
        // The directory may have been deleted on the host.
        let unless_missing = |removed: std::io::Result<()>| match removed {
            Err(e) if e.kind() != std::io::ErrorKind::NotFound => Err(internal(&format!("remove volume {name}"), e)),
            _ => Ok(()),
        };
        if self.directory(name).is_some_and(|stored| stored.replacement.is_some()) {
            return Err(conflict(format!("remove {name}: the files in its directory are being replaced: try again")));
        }
        let aside = self.root.join(REMOVED).join(crate::random_hex::<16>()?);
        self.discard_stamp(name, volumes.get(name))?;
        unless_missing(self.set_aside(name, &aside))?;
        volumes.remove(name).inspect(|info| self.note_change(info));
        crate::lock(&self.plugin_mounts).remove(name);
        crate::lock(&self.starting).remove(name);
        crate::lock(&self.directories).remove(name);
        drop(volumes);
        unless_missing(remove_tree(&aside))
    }

    /// Removes the mount of a volume whose files are about to be replaced. No container may use it, and no other mount may be in it.
    fn uncover(&self, name: &str) -> Result<()> {
        self.hidden_mount(name).map_or(Ok(()), |text| Err(conflict(text)))?;
        self.mounts.note_obstacle(name, None);
        self.mounts.unmount(name, true).map_err(|e| internal(&format!("unmount volume {name}"), e))
    }

    /// Returns the path from which to read the files of a volume.
    pub fn files_of(&self, info: &VolumeInfo) -> FilesPath {
        self.mounts.files(Path::new(&info.mountpoint))
    }

    /// True if a volume has its mount. One of its name may have moved away with an earlier directory.
    pub fn is_mounted(&self, name: &str) -> bool {
        self.mounts.state(name).is_some() && self.get(name).is_ok_and(|info| self.files_of(&info).mounted() == Some(name))
    }

    /// Returns the reason why a container has not mounted a volume, or would not.
    pub fn periodic_cause(&self, name: &str) -> Option<PeriodicCause> {
        self.unmountable(name).or_else(|| self.mounts.obstacle(name))
    }

    /// Returns the reason why a volume without a mount has none. Unless a container `has_used` it so, it gets one with the next.
    pub fn unmounted_cause(&self, name: &str, has_used: bool) -> Option<PeriodicCause> {
        self.periodic_cause(name).or(has_used.then_some(PeriodicCause::AwaitsRestart))
    }

    /// Moves a volume away in one step. A new volume of the same name is then empty, even if the daemon is killed before all files are
    /// deleted.
    fn set_aside(&self, name: &str, to: &Path) -> std::io::Result<()> {
        std::fs::rename(self.root.join(name), to)
    }
}

/// Deletes the files of removed volumes that a killed daemon has left. There may be many, so the start does not wait for it.
fn complete_removals(removed: &Path) -> std::io::Result<()> {
    let left = std::fs::read_dir(removed)?.map(|entry| Ok(entry?.path())).collect::<std::io::Result<Vec<_>>>()?;
    if left.is_empty() {
        return Ok(());
    }
    let delete = move || {
        for path in left {
            if let Err(error) = remove_tree(&path) {
                tracing::warn!(path = %path.display(), %error, "files of a removed volume were not deleted; the next start tries again");
            }
        }
    };
    std::thread::Builder::new().name("volume-removal".to_owned()).spawn(delete).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volume_is_empty_after_an_interrupted_removal() {
        let root = tempfile::tempdir().expect("a directory");
        let new = || VolumeParameters { name: "v".to_owned(), ..VolumeParameters::default() };
        let volumes = VolumeStore::open(root.path()).expect("opened");
        let file = PathBuf::from(volumes.create(new()).expect("created").0.mountpoint).join("file");
        std::fs::write(&file, "old").expect("written");
        let removed = root.path().join("volumes").join(REMOVED);
        volumes.set_aside("v", &removed.join("x")).expect("moved");
        // The daemon is killed here.
        let volumes = VolumeStore::open(root.path()).expect("opened again");
        assert!(volumes.list().is_empty());
        volumes.create(new()).expect("created");
        assert!(!file.exists());
        let until = std::time::Instant::now() + std::time::Duration::from_secs(20);
        while removed.join("x").exists() {
            assert!(std::time::Instant::now() < until, "the old files are never deleted");
            std::thread::yield_now();
        }
        volumes.remove("v", false, &[]).expect("removed");
        assert!(!file.parent().expect("it has one").exists());
    }

    #[test]
    fn create_volume_again_requires_the_same_options() {
        let root = std::env::temp_dir().join(format!("skep-volumes-{}", std::process::id()));
        let options = |size: &str| {
            let all = [("type", "tmpfs"), ("device", "tmpfs"), ("o", size)];
            all.into_iter().map(|(k, v)| (k.to_owned(), v.to_owned())).collect::<BTreeMap<_, _>>()
        };
        let volumes = VolumeStore::open(&root).expect("opened");
        let new = |options| VolumeParameters { name: "v".to_owned(), options, ..VolumeParameters::default() };
        assert!(volumes.create(new(options("size=1m"))).expect("created").1);
        assert!(!volumes.create(new(options("size=1m"))).expect("the same").1);
        assert!(!volumes.create(new(BTreeMap::new())).expect("as it is").1);
        let other = volumes.create(new(options("size=2m"))).expect_err("other options");
        assert!(other.message.starts_with("create v: volume name must be unique"), "{}", other.message);
        let bad = BTreeMap::from([("type".to_owned(), "nfs".to_owned())]);
        let bad = volumes
            .create(VolumeParameters { name: "w".to_owned(), options: bad, ..VolumeParameters::default() })
            .expect_err("bad");
        assert_eq!(bad.message, "create w: missing required option: \"device\"");
        let again = VolumeStore::open(&root).expect("opened again");
        assert_eq!(again.filesystem("v").expect("kept").options, "size=1m");
        assert!(again.get("w").is_err());
        std::fs::remove_dir_all(root.join("volumes/v")).expect("deleted on the host");
        again.remove("v", false, &[]).expect("removed");
        assert!(again.get("v").is_err());
        std::fs::remove_dir_all(&root).expect("removed");
    }
}

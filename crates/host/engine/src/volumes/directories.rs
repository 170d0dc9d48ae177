//! Volumes whose files are in a directory of the user.
//!
//! ```text
//! volumes/NAME/directory.json   the path, and the directory that has the files
//! volumes/NAME/_data            a symlink to the path, for tools that expect the files of each volume there
//! ```
//!
//! Nothing is stored in the directory. Another one at its path counts as other files, so no task starts with a mount point or a new clone.
//! A single file is known by its directory, because editors replace files.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use skep_archive::{Access, Directory};
use skep_types::OriginId;
use skep_types::container::VolumeInfo;
use skep_types::directory::{DirectoryId, HostDirectory, belongs_to_host, is_file_volume, is_placeholder};
use skep_types::journal::PeriodicCause;
use skep_types::stamp::{Stamp, VolumeClaim};
use skep_types::volume::DIRECTORY_LABEL;

use super::in_place::Replacement;
use super::kept::{MOVED, sync, unless_missing};
use super::{VolumeParameters, VolumeStore};
use crate::error::{Result, conflict, internal};
use crate::files::{read_with_copy, write_with_copy};

/// Name of the file with the directory of a volume.
const FILE: &str = "directory.json";
/// The files that mark the directory of a project. Shells and editors stand in it, and would write below a mount.
const PROJECT_FILES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml"];

/// The directory of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StoredDirectory {
    pub(super) directory: HostDirectory,
    /// Set while its content is a mixture of two generations.
    #[serde(default)]
    pub(super) replacement: Option<Replacement>,
}

/// The result of looking at the path of a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DirectoryState {
    /// It has the files.
    Intact,
    /// It is this other directory.
    Replaced(DirectoryId),
    /// It does not exist.
    Missing,
    /// Its files are being exchanged; see [`Replacement`].
    Changing,
}

pub(super) fn identify(dir: &Directory) -> io::Result<DirectoryId> {
    dir.identity().map(|(inode, born)| DirectoryId { inode, born })
}

/// Opens the path of a volume.
pub(super) fn open(name: &str, path: &str) -> io::Result<Directory> {
    if is_file_volume(name) { Directory::around(Path::new(path)) } else { Directory::open(Path::new(path)) }
}

/// Returns the directory that has the files of a volume at this path.
pub(super) fn folder<'a>(name: &str, path: &'a str) -> &'a Path {
    Path::new(path).parent().filter(|_parent| is_file_volume(name)).unwrap_or(Path::new(path))
}

/// Like [`open`], but creates a missing directory as for a bind mount.
fn open_or_create(name: &str, path: &str) -> io::Result<Directory> {
    match open(name, path) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => fs::create_dir_all(folder(name, path)).and_then(|()| open(name, path)),
        opened => opened,
    }
}

/// Returns the last part of the path, if a volume is a single file.
pub(super) fn file_name<'a>(name: &str, path: &'a str) -> Option<&'a str> {
    path.rsplit('/').next().filter(|_last| is_file_volume(name))
}

/// True if a file is not empty, or a directory has more than placeholders.
pub(super) fn has_content(path: &Path) -> io::Result<bool> {
    let found = fs::metadata(path)?;
    let is_placeholder = |entry: fs::DirEntry| is_placeholder(entry.file_name().as_encoded_bytes());
    Ok(if found.is_dir() { !fs::read_dir(path)?.all(|entry| entry.is_ok_and(is_placeholder)) } else { found.len() > 0 })
}

/// Opens a directory for files that return to it. One above it may have been all that kept other users out, so missing ones get the access
/// in `parents`, or else are private.
pub(super) fn open_for_return(name: &str, path: &str, parents: &BTreeMap<String, Access>) -> io::Result<Directory> {
    let missing: Vec<&Path> = Path::new(path).ancestors().skip(1).take_while(|parent| !parent.exists()).collect();
    let created = missing.iter().rev().map(|parent| Directory::create(parent)).collect::<io::Result<Vec<_>>>()?;
    let dir = open_or_create(name, path)?;
    // The outermost one is the last, so that no other user can change the path meanwhile.
    for (parent, opened) in missing.iter().zip(created.iter().rev()) {
        if let Some(access) = parent.to_str().and_then(|parent| parents.get(parent)) {
            opened.set_access(*access)?;
        }
    }
    Ok(dir)
}

/// Reads the directory of the volume in `dir`. An earlier release may have put files in the place of the symlink.
pub(super) fn read(dir: &Path) -> Option<StoredDirectory> {
    let has_own_files = fs::symlink_metadata(dir.join("_data")).is_ok_and(|found| found.is_dir());
    if has_own_files { None } else { read_with_copy(&dir.join(FILE)).ok() }
}

/// Shows the directory of a volume in its description.
pub(super) fn describe(info: &mut VolumeInfo, path: &str) {
    path.clone_into(&mut info.mountpoint);
    info.labels.insert(DIRECTORY_LABEL.to_owned(), path.to_owned());
}

impl VolumeStore {
    pub(super) fn directory(&self, name: &str) -> Option<StoredDirectory> {
        crate::lock(&self.directories).get(name).cloned()
    }

    /// Returns the access to the directories above that of a volume, by their paths. Empty if its files are in the data root. Blocks.
    #[must_use]
    pub fn parents(&self, name: &str) -> BTreeMap<String, Access> {
        let Some(stored) = self.directory(name) else { return BTreeMap::new() };
        let describe = |parent: &Path| Some((parent.to_str()?.to_owned(), Directory::open(parent).ok()?.access().ok()?));
        Path::new(&stored.directory.path).ancestors().skip(1).filter_map(describe).collect()
    }

    /// Changes the directory of a volume, first on disk, then in memory.
    pub(super) fn store_directory(&self, name: &str, stored: StoredDirectory) -> io::Result<()> {
        write_with_copy(&self.root.join(name).join(FILE), &stored, true)?;
        crate::lock(&self.directories).insert(name.to_owned(), stored);
        self.changes.send_replace(());
        Ok(())
    }

    /// Describes an open directory for the managers.
    pub(super) fn locate(&self, path: &str, dir: &Directory) -> io::Result<HostDirectory> {
        let is_on_other_disk = !dir.has_mount_of(&Directory::of_daemon(&self.root)?)?;
        Ok(HostDirectory { path: path.to_owned(), id: identify(dir)?, is_on_other_disk })
    }

    /// Opens the directory below the mount at the path of a volume. `None` if there is no mount.
    fn below(&self, name: &str, path: &str) -> Option<io::Result<Directory>> {
        let files = self.mounts.files(Path::new(path));
        files.mounted().filter(|_volume| !is_file_volume(name)).map(|_| Directory::of_daemon(&files))
    }

    /// Returns the reason why a volume is never mounted.
    pub fn unmountable(&self, name: &str) -> Option<PeriodicCause> {
        let path = PathBuf::from(self.directory(name)?.directory.path);
        if is_file_volume(name) {
            return Some(PeriodicCause::File);
        }
        let is_project = PROJECT_FILES.iter().any(|file| path.join(file).exists());
        (is_project || belongs_to_host(&path)).then_some(PeriodicCause::SharedDirectory)
    }

    /// Looks at the path of a volume. `None` if its files are in the data root.
    pub(super) fn directory_state(&self, name: &str) -> Option<DirectoryState> {
        let StoredDirectory { directory, replacement } = self.directory(name)?;
        let found = self.below(name, &directory.path).unwrap_or_else(|| open(name, &directory.path)).and_then(|dir| {
            file_name(name, &directory.path).map(|file| dir.open_file(file)).transpose()?;
            identify(&dir)
        });
        Some(match found {
            _ if replacement.is_some() => DirectoryState::Changing,
            Ok(id) if id == directory.id => DirectoryState::Intact,
            Ok(id) => DirectoryState::Replaced(id),
            Err(_) => DirectoryState::Missing,
        })
    }

    /// True if another directory has taken the place of the one with the files of a volume.
    pub fn has_other_directory(&self, name: &str) -> bool {
        matches!(self.directory_state(name), Some(DirectoryState::Replaced(_)))
    }

    /// Announces a change if a directory has appeared, vanished or been replaced since the last call. Blocks.
    pub fn check_directories(&self) {
        let names: Vec<String> = crate::lock(&self.directories).keys().cloned().collect();
        let states: Vec<_> = names.iter().filter_map(|name| self.directory_state(name)).collect();
        if std::mem::replace(&mut *crate::lock(&self.directory_states), states.clone()) != states {
            self.changes.send_replace(());
        }
    }

    /// Returns the reason why the path of a volume does not have its files. `None` if it does, or if they are in the data root.
    pub(crate) fn directory_problem(&self, name: &str) -> Option<String> {
        let cause = match self.directory_state(name)? {
            DirectoryState::Intact => return None,
            DirectoryState::Replaced(_) => "is another directory than the one that had its files",
            DirectoryState::Missing | DirectoryState::Changing => "is missing",
        };
        let path = self.directory(name)?.directory.path;
        Some(format!("{path} of volume {name} {cause}: mount its disk, or run skep up in the project"))
    }

    /// Names a file system that a user has mounted in the directory of a volume, or on top of its journal's mount. Blocks.
    pub fn inner_mount(&self, name: &str) -> Option<String> {
        (!is_file_volume(name) && (self.directory(name).is_some() || self.is_mounted(name))).then_some(())?;
        let path = self.get(name).ok()?.mountpoint;
        let dir = self.below(name, &path).unwrap_or_else(|| open(name, &path)).and_then(|dir| dir.real_path());
        let point = skep_archive::mounts::first_below(&dir.ok()?).ok()??;
        Some(format!(
            "another file system is mounted at {}, in volume {name}: mount it elsewhere, and give it to the service as a volume of its own",
            point.display()
        ))
    }

    /// The same if copies would lack its files, because they read below the mount of a journal.
    pub(crate) fn hidden_mount(&self, name: &str) -> Option<String> {
        self.is_mounted(name).then(|| self.inner_mount(name))?
    }

    /// Fails if the path of a volume has the files of another directory.
    pub(crate) fn require_own_directory(&self, name: &str) -> Result<()> {
        self.directory_problem(name).map_or(Ok(()), |text| Err(conflict(text)))
    }

    /// True if a part of a volume is the single file at its mount point.
    pub(crate) fn is_whole_file(&self, name: &str, subpath: &str) -> bool {
        self.directory(name).is_some_and(|stored| file_name(name, &stored.directory.path) == Some(subpath))
    }

    /// Returns a missing path below the directory of a volume. It is created, as for a bind mount.
    pub(crate) fn missing_part(&self, name: &str, subpath: &str) -> Option<PathBuf> {
        let is_intact = self.directory_state(name)? == DirectoryState::Intact && !is_file_volume(name);
        let part = Path::new(&self.directory(name)?.directory.path).join(subpath);
        (is_intact && !part.exists()).then_some(part)
    }

    /// Continues with the directory that is at the path of a volume now, if a claim is for its files, or for any.
    pub(super) fn accept_directory(&self, claim: &VolumeClaim) -> Result<()> {
        let name = &claim.name;
        let is_chosen = match self.directory_state(name) {
            None | Some(DirectoryState::Intact) => false,
            Some(DirectoryState::Replaced(id)) => claim.files.origin().is_none_or(|origin| origin == id.origin()),
            Some(DirectoryState::Missing | DirectoryState::Changing) => claim.files.origin().is_none(),
        };
        match self.directory(name) {
            Some(stored) if is_chosen => self.adopt_directory(name, &stored.directory.path).map(drop),
            _ => self.require_own_directory(name),
        }
    }

    /// Gives a new volume the directory at a path, unless that has files or cannot be used. The volume is then in the data root.
    /// `parents` are those of its backup; see [`parents`](Self::parents). Blocks.
    ///
    /// # Errors
    /// Those of [`adopt_directory`](Self::adopt_directory).
    pub fn adopt_if_free(&self, name: &str, path: &str, parents: &BTreeMap<String, Access>) -> Result<()> {
        let is_free = || {
            let is_empty = |dir: Directory| Ok(dir.names()?.is_empty() || !has_content(Path::new(path))?);
            open_for_return(name, path, parents).and_then(is_empty).unwrap_or(false)
        };
        let is_taken = crate::lock(&self.directories).values().any(|other| Path::new(path).starts_with(&other.directory.path));
        let is_of_host = belongs_to_host(Path::new(path)) && Path::new(path).exists();
        if self.directory(name).is_none() && !is_taken && !is_of_host && is_free() {
            self.adopt_directory(name, path)?;
        }
        Ok(())
    }

    /// Uses a directory, as it is, for the files of a volume. Can be repeated. Blocks.
    ///
    /// # Errors
    /// 409 if the volume has files in the data root, 500 when the disk reports an error.
    pub fn adopt_directory(&self, name: &str, path: &str) -> Result<DirectoryId> {
        let failed = |e: io::Error| internal(&format!("use {path} for volume {name}"), e);
        let _turn = crate::lock(&self.replacing);
        let dir = self.below(name, path).unwrap_or_else(|| open_or_create(name, path)).map_err(failed)?;
        let directory = self.locate(path, &dir).map_err(failed)?;
        let missing = match file_name(name, path).map(|file| (file, dir.open_file(file))) {
            Some((file, Err(e))) if e.kind() == io::ErrorKind::NotFound => Some(file),
            Some((_, Err(e))) => return Err(failed(e)),
            _ => None,
        };
        let (info, _) = self.create(VolumeParameters { name: name.to_owned(), ..VolumeParameters::default() })?;
        let volume = self.root.join(name);
        let id = directory.id;
        let data = volume.join("_data");
        match self.directory(name) {
            Some(old) if old.replacement.is_some() => {
                return Err(conflict(format!("use {path} for volume {name}: its files are being replaced: try again")));
            }
            Some(old) if old.directory.id == id && missing.is_none() => {}
            Some(_) => {
                // The report has the stamp of another directory already, so an interruption changes nothing.
                let origin = if missing.is_some() { OriginId(u128::from_le_bytes(crate::random()?)) } else { id.origin() };
                unless_missing(fs::remove_file(volume.join(MOVED))).map_err(failed)?;
                self.stamp(name, |_| Stamp { origin, generation: 0 })?;
            }
            None if info.is_plain() && unless_missing(fs::remove_dir(&data)).is_ok() => {}
            None => {
                let text =
                    format!("use {path} for volume {name}: this node has other files under that name: remove the volume");
                return Err(conflict(text));
            }
        }
        if let Some(file) = missing {
            let created = dir.create_file(file).and_then(|file| file.set_permissions(fs::Permissions::from_mode(0o644)));
            created.map_err(failed)?;
        }
        self.store_directory(name, StoredDirectory { directory, replacement: None }).map_err(failed)?;
        crate::lock(&self.volumes).entry(name.to_owned()).and_modify(|info| describe(info, path));
        unless_missing(fs::remove_file(&data))
            .and_then(|()| symlink(path, &data))
            .and_then(|()| sync(&volume))
            .map_err(failed)?;
        self.changes.send_replace(());
        Ok(id)
    }
}

#[cfg(test)]
mod tests;

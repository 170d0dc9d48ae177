//! Files of volumes that move between nodes: received files that are not used yet, and replaced files, which are kept for a day.
//!
//! ```text
//! volumes/NAME/_data                     the files that containers use
//! volumes/NAME/moved                     the move that brought them
//! volumes/.moving/MOVE/NAME              received files until the managers order to use them
//! volumes/.kept/NAME@SECONDS@MOVE/_data  replaced files, and the time (since 1970) at which they are deleted
//! volumes/.kept/NAME@SECONDS@MOVE/stamp  their stamp, until a cancelled move returns to them
//! ```
//!
//! Each change is a rename, so files are never lost if the daemon is killed.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use skep_archive::pass::Stamps;
use skep_archive::remove_tree;
use skep_types::clock::boot_id;
use skep_types::stamp::Stamp;
use skep_types::{MoveId, OriginId, Time};

use super::directories::DirectoryState;
use super::{REMOVED, VolumeParameters, VolumeStore};
use crate::error::{Result, conflict, internal};
use crate::files::{read_json, write_json};

/// Directory of received files.
const MOVING: &str = ".moving";
/// Directory of the standbys; `skep_volume_data::standby` describes it.
const STANDBY: &str = ".standby";
/// Directory of replaced files.
pub(super) const KEPT: &str = ".kept";
/// Name of the file with the id of the move that brought a volume's files.
pub(super) const MOVED: &str = "moved";
/// Name of the file with the stamp of replaced files.
pub(super) const STAMP: &str = "stamp";
/// Name of the file with the state of a volume's files at its last backup.
const STAMPS: &str = "backed-up";
/// Name of the file that marks replaced files which only a user deletes.
pub(super) const LASTING: &str = "lasting";
/// Time in seconds for which replaced files are kept.
pub(super) const KEEP: i64 = 86_400;

/// Ignores that a file does not exist.
pub(super) fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

pub(super) fn sync(dir: &Path) -> io::Result<()> {
    fs::File::open(dir)?.sync_all()
}

impl VolumeStore {
    /// Returns the directory for the received files of a volume.
    pub fn received(&self, id: MoveId, name: &str) -> PathBuf {
        self.root.join(MOVING).join(id.to_string()).join(name)
    }

    /// Deletes received files that were not used.
    ///
    /// # Errors
    /// When the disk reports an error.
    pub fn forget_received(&self, id: MoveId) -> Result<()> {
        let discarded = self.discard(&self.root.join(MOVING).join(id.to_string()));
        discarded.map_err(|e| internal("delete the received files of a volume", e))
    }

    /// Returns the directory in which the changes of volumes wait for the targets of their backups, each under its name.
    pub fn spools(&self) -> PathBuf {
        self.root.join(".history")
    }

    /// Returns the state of a volume's files at its last backup, unless the host has booted since.
    pub fn stamps(&self, name: &str) -> Option<Stamps> {
        let bytes = fs::read(self.root.join(name).join(STAMPS)).ok()?;
        Some(Stamps(bytes.strip_prefix(boot_id()?.as_bytes())?.to_vec()))
    }

    /// Stores that state. If this fails, or there is no such volume, the next backup reads all files.
    pub fn keep_stamps(&self, name: &str, stamps: &Stamps) {
        let (Some(boot), Ok(new)) = (boot_id(), self.scratch_path()) else { return };
        let stored = fs::write(&new, [boot.as_bytes(), &stamps.0].concat());
        let _ = stored.and_then(|()| fs::rename(&new, self.root.join(name).join(STAMPS))).or_else(|_| fs::remove_file(&new));
    }

    /// Returns the directory of a standby.
    pub fn standby_dir(&self, id: MoveId) -> PathBuf {
        self.root.join(STANDBY).join(id.to_string())
    }

    /// Returns the directories of all standbys.
    pub(crate) fn standby_dirs(&self) -> Vec<PathBuf> {
        fs::read_dir(self.root.join(STANDBY)).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
    }

    /// Deletes the directory of a standby.
    ///
    /// # Errors
    /// When the disk reports an error.
    pub fn forget_standby(&self, id: MoveId) -> Result<()> {
        self.discard(&self.standby_dir(id)).map_err(|e| internal("delete the files of a standby", e))
    }

    /// Keeps the copy of a volume for a day, if it is still there. `time` is that of its files.
    ///
    /// # Errors
    /// When the disk reports an error.
    pub fn keep(&self, id: MoveId, name: &str, files: &Path, time: Time) -> Result<()> {
        if !files.exists() {
            return Ok(());
        }
        let kept = self.put_aside(id, name, files, None).and_then(|()| self.limit_copies(id, name, time));
        kept.map_err(|e| internal(&format!("put the copy of volume {name} aside"), e))
    }

    fn put_aside(&self, id: MoveId, name: &str, files: &Path, stamp: Option<Stamp>) -> io::Result<()> {
        let kept = self.kept(id, name);
        fs::create_dir_all(&kept)?;
        if let Some(stamp) = stamp {
            write_json(&kept.join(STAMP), &stamp, true)?;
        }
        fs::rename(files, kept.join("_data"))
    }

    /// Moves a directory away at once, and deletes it in the background. There may be many files.
    pub(super) fn discard(&self, path: &Path) -> io::Result<()> {
        let aside = self.root.join(REMOVED).join(crate::random_hex::<16>().map_err(io::Error::other)?);
        match fs::rename(path, &aside) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
            renamed => renamed?,
        }
        let delete = move || {
            if let Err(error) = remove_tree(&aside) {
                tracing::warn!(path = %aside.display(), %error, "volumes: files were not deleted; the next start tries again");
            }
        };
        std::thread::Builder::new().name("volume-removal".to_owned()).spawn(delete).map(drop)
    }

    /// Returns a path that does not exist yet. What the daemon leaves there when it is killed is deleted by the next one.
    pub fn scratch_path(&self) -> io::Result<PathBuf> {
        Ok(self.root.join(REMOVED).join(crate::random_hex::<16>().map_err(io::Error::other)?))
    }

    /// Returns an empty file without a name, which disappears with the process.
    pub fn scratch(&self) -> io::Result<fs::File> {
        let path = self.scratch_path()?;
        let file = fs::File::options().read(true).write(true).create_new(true).open(&path)?;
        fs::remove_file(&path)?;
        Ok(file)
    }

    /// True if a move has brought the current files of a volume.
    pub fn has_installed(&self, id: MoveId, name: &str) -> bool {
        let has_files = self.directory_state(name).map(|state| state == DirectoryState::Intact);
        has_files.unwrap_or_else(|| self.root.join(name).join("_data").exists()) && self.installed_by(name) == Some(id)
    }

    /// Returns the latest move, standby or restore that has brought files of a volume.
    pub(super) fn installed_by(&self, name: &str) -> Option<MoveId> {
        read_json(&self.root.join(name).join(MOVED)).ok()
    }

    /// Returns the directory of replaced files.
    pub(super) fn kept(&self, id: MoveId, name: &str) -> PathBuf {
        let until = crate::now().unix_seconds().saturating_add(KEEP);
        self.root.join(KEPT).join(format!("{name}@{until}@{id}"))
    }

    /// Finds the files that a move has replaced.
    pub(super) fn find_kept(&self, id: MoveId, name: &str) -> Option<PathBuf> {
        let entries = fs::read_dir(self.root.join(KEPT)).ok()?.flatten();
        let (start, end) = (format!("{name}@"), format!("@{id}"));
        let is_same = |path: &PathBuf| {
            path.file_name().and_then(|n| n.to_str()).is_some_and(|n| n.starts_with(&start) && n.ends_with(&end))
        };
        // Without files, it was left by a daemon that was killed.
        entries.map(|entry| entry.path()).find(|path| is_same(path) && path.join("_data").exists())
    }

    /// Uses received files as the content of a volume. Its previous files are kept. Can be repeated.
    ///
    /// # Errors
    /// When the received files are missing, or the disk reports an error.
    pub fn install(&self, id: MoveId, name: &str) -> Result<()> {
        self.install_from(id, name, &self.received(id, name))
    }

    /// Like [`install`](Self::install), for the files of another node. They get an origin of their own until a task claims them. With that
    /// of the replaced files, their backups would displace the last ones of those.
    ///
    /// # Errors
    /// Those of [`install`](Self::install).
    pub fn install_moved(&self, id: MoveId, name: &str) -> Result<()> {
        self.install(id, name)?;
        let replaced = self.replaced_stamp(id, name);
        let origin = OriginId(u128::from_le_bytes(crate::random()?));
        self.stamp(name, |old| if replaced == Some(old) { Stamp { origin, ..old } } else { old })
    }

    /// Returns the stamp of the files that a move has replaced.
    fn replaced_stamp(&self, id: MoveId, name: &str) -> Option<Stamp> {
        read_json(&self.find_kept(id, name)?.join(STAMP)).ok()
    }

    /// Returns the directory of a user that has the files of a volume.
    pub fn directory_path(&self, name: &str) -> Option<PathBuf> {
        Some(self.directory(name)?.directory.path.into())
    }

    /// Like [`install`](Self::install), with the files at a path, such as the copy of a standby.
    ///
    /// # Errors
    /// Those of [`install`](Self::install), and 409 if the volume has its files elsewhere.
    pub fn install_from(&self, id: MoveId, name: &str, received: &Path) -> Result<()> {
        let (info, _) = self.create(VolumeParameters { name: name.to_owned(), ..VolumeParameters::default() })?;
        if !info.is_plain() {
            return Err(conflict(format!("this node has a volume {name} whose options place its files elsewhere: remove it")));
        }
        if !self.has_installed(id, name) {
            self.uncover(name)?;
        }
        let installed = match self.directory(name) {
            Some(_) => self.install_in_place(id, name, received),
            None => self.swap_in(id, name, received),
        };
        installed.map_err(|e| internal(&format!("use the received files of volume {name}"), e))?;
        self.note_change(&info);
        Ok(())
    }

    fn swap_in(&self, id: MoveId, name: &str, received: &Path) -> io::Result<()> {
        let volume = self.root.join(name);
        let (data, moved) = (volume.join("_data"), volume.join(MOVED));
        if self.has_installed(id, name) {
            return Ok(());
        }
        if !received.exists() {
            return Err(io::Error::new(io::ErrorKind::NotFound, "they are no longer there"));
        }
        // This fails if there are files.
        if fs::remove_dir(&data).is_err() && data.exists() {
            self.put_aside(id, name, &data, self.get(name).ok().map(|info| info.stamp))?;
        }
        // Written first: the move has brought the files if both the record and the directory exist.
        write_json(&moved, &id, true)?;
        fs::rename(received, &data)?;
        sync(&volume)
    }

    /// Deletes the files that a cancelled move has brought, and returns to the previous ones. Can be repeated.
    ///
    /// # Errors
    /// When the disk reports an error.
    pub fn uninstall(&self, id: MoveId, name: &str) -> Result<()> {
        if self.installed_by(name) == Some(id) {
            self.uncover(name)?;
        }
        if let Some(stamp) = self.replaced_stamp(id, name).filter(|_| self.has_installed(id, name)) {
            self.stamp(name, |_| stamp)?;
        }
        self.swap_out(id, name).map_err(|e| internal(&format!("return to the previous files of volume {name}"), e))?;
        self.changes.send_replace(());
        Ok(())
    }

    fn swap_out(&self, id: MoveId, name: &str) -> io::Result<()> {
        if self.directory(name).is_some() {
            return self.uninstall_in_place(id, name);
        }
        let volume = self.root.join(name);
        let (data, moved) = (volume.join("_data"), volume.join(MOVED));
        if !volume.exists() {
            return Ok(());
        }
        if read_json::<MoveId>(&moved).is_ok_and(|last| last == id) {
            self.discard(&data)?;
            fs::remove_file(&moved)?;
        }
        if !data.exists() {
            match self.find_kept(id, name) {
                Some(kept) => {
                    fs::rename(kept.join("_data"), &data)?;
                    remove_tree(&kept)?;
                }
                None => fs::create_dir(&data)?,
            }
        }
        sync(&volume)
    }

    /// Removes a volume whose files have moved to another node, and keeps its files for a day. Can be repeated.
    ///
    /// # Errors
    /// When the disk reports an error.
    pub fn retire(&self, id: MoveId, name: &str) -> Result<()> {
        if self.find_kept(id, name).is_none() && self.directory(name).is_none() {
            self.uncover(name)?;
        }
        let mut volumes = crate::lock(&self.volumes);
        if self.find_kept(id, name).is_some() || self.directory(name).is_some() {
            // There may be a new volume of this name. The files in a directory stay the user's, and the volume may return to it.
            return Ok(());
        }
        let kept = self.kept(id, name);
        let moved = fs::create_dir_all(self.root.join(KEPT)).and_then(|()| fs::rename(self.root.join(name), kept));
        unless_missing(moved).map_err(|e| internal(&format!("put volume {name} aside"), e))?;
        volumes.remove(name).inspect(|info| self.note_change(info));
        Ok(())
    }

    /// Deletes replaced files whose time is over.
    pub fn expire(&self) {
        self.complete_replacements();
        let now = crate::now().unix_seconds();
        let Ok(entries) = fs::read_dir(self.root.join(KEPT)) else { return };
        for path in entries.flatten().map(|entry| entry.path()) {
            let until = path.file_name().and_then(|name| name.to_str()?.split('@').nth(1)?.parse::<i64>().ok());
            if until.is_some_and(|until| until <= now) && !(path.join(LASTING).exists() && path.join("_data").exists()) {
                match remove_tree(&path) {
                    Ok(()) => tracing::info!(path = %path.display(), "volumes: deleted files that were replaced a day ago"),
                    Err(error) => {
                        tracing::warn!(path = %path.display(), %error, "volumes: replaced files were not deleted; trying again")
                    }
                }
            }
        }
    }
}

/// Lets the next removal delete the received files that a killed daemon has left. Their move begins again.
pub(super) fn forget_all_received(root: &Path) -> io::Result<()> {
    let Ok(aside) = crate::random_hex::<16>() else { return Ok(()) };
    unless_missing(fs::rename(root.join(MOVING), root.join(REMOVED).join(aside)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOVE: MoveId = MoveId(7);

    fn store(root: &Path) -> VolumeStore {
        VolumeStore::open(root).expect("opened")
    }

    fn receive(volumes: &VolumeStore, text: &str) {
        let received = volumes.received(MOVE, "v");
        fs::create_dir_all(&received).expect("created");
        fs::write(received.join("file"), text).expect("written");
    }

    fn content(root: &Path) -> Option<String> {
        fs::read_to_string(root.join("volumes/v/_data/file")).ok()
    }

    #[test]
    fn received_files_replace_the_volume_until_the_move_is_cancelled() {
        let root = tempfile::tempdir().expect("a directory");
        let root = root.path();
        let volumes = store(root);
        for previous in [None, Some("old")] {
            volumes.create(VolumeParameters { name: "v".to_owned(), ..VolumeParameters::default() }).expect("created");
            if let Some(text) = previous {
                fs::write(root.join("volumes/v/_data/file"), text).expect("written");
            }
            assert!(volumes.install(MOVE, "v").is_err(), "nothing was received");
            receive(&volumes, "new");
            for _ in 0..2 {
                volumes.install(MOVE, "v").expect("installed");
                assert_eq!(content(root).as_deref(), Some("new"));
            }
            for _ in 0..2 {
                volumes.uninstall(MOVE, "v").expect("returned");
                assert_eq!(content(root).as_deref(), previous);
                assert!(root.join("volumes/v/_data").exists());
            }
        }
    }

    #[test]
    fn moved_files_do_not_inherit_the_origin_of_those_that_they_replace() {
        let root = tempfile::tempdir().expect("a directory");
        let volumes = store(root.path());
        let (old, _) =
            volumes.create(VolumeParameters { name: "v".to_owned(), ..VolumeParameters::default() }).expect("created");
        fs::write(root.path().join("volumes/v/_data/file"), "old").expect("written");
        receive(&volumes, "new");
        volumes.install_moved(MOVE, "v").expect("installed");
        let moved = volumes.get("v").expect("found").stamp;
        assert_ne!(moved.origin, old.stamp.origin);
        volumes.install_moved(MOVE, "v").expect("repeated");
        assert_eq!(store(root.path()).get("v").expect("found").stamp, moved);
        volumes.uninstall(MOVE, "v").expect("returned");
        assert_eq!(store(root.path()).get("v").expect("found").stamp, old.stamp);
    }

    #[test]
    fn replaced_files_are_deleted_after_a_day() {
        let root = tempfile::tempdir().expect("a directory");
        let volumes = store(root.path());
        volumes.create(VolumeParameters { name: "v".to_owned(), ..VolumeParameters::default() }).expect("created");
        for _ in 0..2 {
            volumes.retire(MOVE, "v").expect("put aside");
            assert!(volumes.get("v").is_err());
        }
        volumes.create(VolumeParameters { name: "v".to_owned(), ..VolumeParameters::default() }).expect("a new one");
        volumes.retire(MOVE, "v").expect("nothing changed");
        assert!(volumes.get("v").is_ok());
        let kept = volumes.find_kept(MOVE, "v").expect("kept");
        store(root.path()).expire();
        assert!(kept.join("_data").exists());
        fs::rename(&kept, kept.with_file_name("v@1@x")).expect("renamed");
        store(root.path()).expire();
        assert_eq!(fs::read_dir(root.path().join("volumes/.kept")).expect("there").count(), 0);
    }
}

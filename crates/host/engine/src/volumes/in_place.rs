//! Puts received files into the directory of a user. It stays the same directory, so this takes several steps, which are recorded:
//!
//! ```text
//! Emptying: its files go to .kept ──► Filling: the new files arrive ──► the volume has files again
//! ```
//!
//! Entries are renamed, or copied if the directory is on another disk. The next daemon completes the steps of one that was killed.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use skep_archive::Directory;
use skep_archive::pass::TreeReceiver;
use skep_types::MoveId;
use skep_types::directory::is_file_volume;

use super::VolumeStore;
use super::directories::{DirectoryState, StoredDirectory, file_name, folder, open, open_for_return};
use super::kept::{LASTING, MOVED, STAMP, unless_missing};
use super::replaced::copy_tree;
use crate::files::write_json;

/// Name of the directory with the new files, which outlasts a restart of the daemon.
const INCOMING: &str = "incoming";

/// The exchange of the files in a directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Replacement {
    /// The move, standby or restore.
    id: MoveId,
    /// The place of the new files. Without it, the directory stays empty.
    source: Option<PathBuf>,
    /// The place for the present files. `None` after a cancellation: they are those that it has brought, and are deleted.
    aside: Option<PathBuf>,
    /// The present files are safe.
    is_emptied: bool,
}

impl VolumeStore {
    fn record_step(&self, name: &str, replacement: Option<Replacement>) -> io::Result<()> {
        let stored = self.directory(name).ok_or_else(|| io::Error::other("the volume was removed"))?;
        self.store_directory(name, StoredDirectory { replacement, ..stored })
    }

    /// Replaces the files in the directory of a volume, and keeps the present ones. Can be repeated.
    pub(super) fn install_in_place(&self, id: MoveId, name: &str, received: &Path) -> io::Result<()> {
        let _turn = crate::lock(&self.replacing);
        let pending = self.directory(name).and_then(|stored| stored.replacement);
        let is_own = pending.is_some_and(|pending| pending.id == id && pending.aside.is_some());
        self.complete(name).or_else(|error| if is_own { self.take_back(name, received, error) } else { Err(error) })?;
        if self.has_installed(id, name) {
            return Ok(());
        }
        if !received.exists() {
            return Err(io::Error::new(io::ErrorKind::NotFound, "they are no longer there"));
        }
        if let Some(text) = self.inner_mount(name) {
            return Err(io::Error::other(text));
        }
        if let Some(stored) = self.directory(name)
            && let Some(file) = file_name(name, &stored.directory.path)
        {
            Directory::of_daemon(received)?.open_file(file).map_err(|e| io::Error::new(e.kind(), format!("{file}: {e}")))?;
        }
        let incoming = self.root.join(name).join(INCOMING);
        let kept = self.kept(id, name);
        self.discard(&incoming)?;
        Directory::create_of_daemon(&kept)?;
        // They may include the work of a user, such as a checkout.
        write_json(&kept.join(LASTING), &true, true)?;
        if let (Some(DirectoryState::Intact), Ok(info)) = (self.directory_state(name), self.get(name)) {
            write_json(&kept.join(STAMP), &info.stamp, true)?;
        }
        let replacement =
            Replacement { id, source: Some(incoming.clone()), aside: Some(kept.join("_data")), is_emptied: false };
        self.record_step(name, Some(replacement))?;
        fs::rename(received, &incoming)
            .and_then(|()| self.complete(name))
            .or_else(|error| self.take_back(name, received, error))
    }

    /// Takes back a replacement that has failed, and returns its error. Only a copy can lack space: renames are completed later.
    fn take_back(&self, name: &str, received: &Path, error: io::Error) -> io::Result<()> {
        if self.abandon(name)? || self.directory(name).is_some_and(|stored| stored.directory.is_on_other_disk) {
            // The copy of a standby may be the only one.
            unless_missing(fs::rename(self.root.join(name).join(INCOMING), received))?;
            self.complete(name)?;
        }
        Err(error)
    }

    /// Decides to return to the files that an order has put aside.
    fn record_return(&self, id: MoveId, name: &str) -> io::Result<()> {
        let source = self.find_kept(id, name).map(|kept| kept.join("_data"));
        self.record_step(name, Some(Replacement { id, source, aside: None, is_emptied: false }))
    }

    /// Returns to the files that an order has replaced. Can be repeated.
    pub(super) fn uninstall_in_place(&self, id: MoveId, name: &str) -> io::Result<()> {
        let _turn = crate::lock(&self.replacing);
        let pending = self.directory(name).and_then(|stored| stored.replacement).filter(|pending| pending.id == id);
        let has_files = match pending {
            Some(pending) if pending.aside.is_none() => false,
            Some(_) => !self.abandon(name)?,
            None => self.installed_by(name) == Some(id),
        };
        if has_files {
            self.record_return(id, name)?;
        }
        self.discard(&self.root.join(name).join(INCOMING))?;
        self.complete(name)
    }

    /// Takes back a replacement that has not brought any file yet. Returns false if it is too late for that.
    fn abandon(&self, name: &str) -> io::Result<bool> {
        let Some(StoredDirectory { directory, replacement: Some(replacement) }) = self.directory(name) else { return Ok(true) };
        let Replacement { aside: Some(aside), is_emptied: false, .. } = replacement else { return Ok(false) };
        if aside.exists() {
            let from = Directory::of_daemon(&aside)?;
            let dir = open(name, &directory.path)?;
            // A directory on another disk still has all of its files.
            if from.has_mount_of(&dir)? {
                from.move_contents(&dir)?;
            }
            self.discard(&aside)?;
        }
        self.record_step(name, None).map(|()| true)
    }

    /// Makes the remaining steps of a replacement, if there is one.
    fn complete(&self, name: &str) -> io::Result<()> {
        let Some(StoredDirectory { directory, replacement: Some(mut replacement) }) = self.directory(name) else {
            return Ok(());
        };
        if !replacement.is_emptied && replacement.source.as_ref().is_some_and(|source| !source.exists()) {
            // The daemon was killed before it had the new files.
            return self.record_step(name, None);
        }
        if replacement.aside.is_some() && replacement.source.as_ref().is_some_and(|source| !source.exists()) {
            // The new files were taken back.
            return self.record_return(replacement.id, name).and_then(|()| self.complete(name));
        }
        let dir = open_for_return(name, &directory.path, &Default::default())?;
        let found = self.locate(&directory.path, &dir)?;
        if found.id != directory.id {
            if replacement.is_emptied || replacement.aside.is_none() {
                // No copy of these files was made.
                return Err(io::Error::other(format!(
                    "{} has become another directory meanwhile: mount its disk",
                    directory.path
                )));
            }
            self.store_directory(name, StoredDirectory { directory: found.clone(), replacement: Some(replacement.clone()) })?;
        }
        if !replacement.is_emptied {
            match &replacement.aside {
                None => dir.clear()?,
                Some(_) if dir.names()?.is_empty() => {}
                Some(aside) if found.is_on_other_disk => {
                    copy_tree(dir.path(), TreeReceiver::new(aside.clone()), &|| false).map(drop)?
                }
                Some(aside) => dir.move_contents(&Directory::create_of_daemon(aside)?)?,
            }
            replacement.is_emptied = true;
            self.record_step(name, Some(replacement.clone()))?;
        }
        match &replacement.source {
            None => {}
            Some(source) if found.is_on_other_disk && is_file_volume(name) => {
                // A receiver would change the directory of the file, and could create any entry there.
                let (parent, step) = (folder(name, &directory.path), format!(".skep-{name}"));
                let leftover = Directory::around(&parent.join(&step))?;
                leftover.clear()?;
                copy_tree(source, TreeReceiver::into_empty(dir.create_below(&step)?), &|| false)?;
                dir.below(&step)?.move_contents(&dir)?;
                leftover.clear()?;
            }
            Some(source) if found.is_on_other_disk => {
                dir.clear()?;
                copy_tree(source, TreeReceiver::into_empty(dir), &|| false)?;
            }
            Some(source) => Directory::of_daemon(source)?.move_contents(&dir)?,
        }
        let moved = self.root.join(name).join(MOVED);
        match replacement.aside {
            Some(_) => write_json(&moved, &replacement.id, true)?,
            None => unless_missing(fs::remove_file(moved))?,
        }
        self.store_directory(name, StoredDirectory { directory: found, replacement: None })?;
        replacement.source.map_or(Ok(()), |source| self.discard(&source))
    }

    /// Completes the replacements that were interrupted. Blocks.
    pub(crate) fn complete_replacements(&self) {
        let _turn = crate::lock(&self.replacing);
        let names: Vec<String> = crate::lock(&self.directories).keys().cloned().collect();
        for name in names {
            if let Err(error) = self.complete(&name) {
                tracing::warn!(volume = name, %error, "volumes: the files of a directory are incomplete; trying again");
            }
        }
    }
}

#[cfg(test)]
mod tests;

//! Single files of a moment: lists them, and restores them while the volume is in use.

use std::io::{self, ErrorKind};
use std::path::Path;

use skep_archive::Directory;
use skep_archive::pass::Merge;
use skep_backup::{Backup, BackupTree, Repository};
use skep_journal::Preview;
use skep_types::moving::{OrderState, VolumeReport};
use skep_types::stored_backup::StoredBackup;

use super::history::Moment;
use super::restore::{Download, damaged};

/// Max entries in a report. With the longest names, it stays below the limit of a message.
const MAX_LISTED: usize = 4000;

fn refused(text: String) -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, text)
}

/// Returns a path as lists of files have it.
fn inside(text: &str) -> io::Result<Vec<u8>> {
    let parts = Vec::from_iter(text.split('/').filter(|part| !["", "."].contains(part)));
    if parts.contains(&"..") {
        return Err(refused(format!("the path {text:?} contains \"..\": name it from the top of the volume")));
    }
    Ok(parts.join("/").into())
}

impl Download {
    fn preview(&self) -> io::Result<(Moment, BackupTree, Preview)> {
        let moment = self.chosen()?.swap_remove(0);
        let tree = moment.repository.tree(&moment.backup)?;
        if !tree.losses().is_empty() {
            return Err(damaged(&self.names[0], &moment, tree.losses()));
        }
        moment.preview(&tree, &self.counters).map(|preview| (moment, tree, preview))
    }

    fn with_time(&self, moment: &Moment, error: &io::Error) -> io::Error {
        let (name, time) = (&self.names[0], jiff::Timestamp::from_second(moment.time.unix_seconds()).unwrap_or_default());
        io::Error::new(error.kind(), format!("{error} in the files of {time}: see skep volume files --at {time} {name}"))
    }

    /// Lists a directory of the only volume.
    pub(super) fn list_files(&self, path: &str) -> io::Result<VolumeReport> {
        let (path, (moment, _, preview)) = (inside(path)?, self.preview()?);
        let mut files = preview.list(&path).map_err(|error| self.with_time(&moment, &error))?;
        let omitted = files.drain(files.len().min(MAX_LISTED)..).count() as u64;
        Ok(VolumeReport { files, omitted, backups: vec![moment.stored(&self.names[0])], ..OrderState::Complete.into() })
    }

    /// Returns the directory of the only volume, and whether a history would keep the files that are replaced there.
    fn volume_directory(&self, repository: &Repository) -> io::Result<(Directory, bool)> {
        let name = &self.names[0];
        let volume =
            super::find(&self.engine, name).map_err(|error| refused(format!("{}: use --to DIRECTORY", error.message)))?;
        let journal = self.engine.volumes.mounts.state(name).and_then(|state| Some(state.history?.end.id));
        let is_base = |backup: &Backup| backup.is_intact() && backup.mark().is_some_and(|mark| Some(mark.id) == journal);
        let has_history = repository.backups()?.iter().any(is_base);
        Ok((Directory::open(Path::new(&volume.mountpoint))?, has_history))
    }

    /// Restores some paths of the only volume into it, or into a directory.
    pub(super) fn restore_paths(&self, paths: &[String], directory: Option<&Path>) -> io::Result<StoredBackup> {
        let (name, paths) = (&self.names[0], paths.iter().map(|path| inside(path)).collect::<io::Result<Vec<_>>>()?);
        if paths.is_empty() || paths.iter().any(Vec::is_empty) || directory.is_some_and(Path::is_relative) {
            return Err(refused("name a file or a directory inside of the volume, and an absolute path for --to".to_owned()));
        }
        let (moment, mut tree, preview) = self.preview()?;
        let selection = preview.select(&paths).map_err(|error| self.with_time(&moment, &error))?;
        tree.retain(|path| selection.has(path));
        let size = self.with_scratch(name, |at| {
            self.build(name, &moment, (tree, Some(&selection)), at)?;
            let (into, may_replace) = directory
                .map_or_else(|| self.volume_directory(&moment.repository), |to| Ok((Directory::create(to)?, false)))?;
            let merge = Merge::new(at, &paths, into)?;
            match merge.first_replaced()?.filter(|_path| !may_replace).map(String::from_utf8_lossy) {
                Some(path) => {
                    Err(refused(format!("{path:?} exists, and could not be brought back: move it away, or use another --to")))
                }
                None => merge.apply(),
            }
        })?;
        Ok(StoredBackup { size, ..moment.stored(name) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_from_the_top_of_the_volume() {
        for (text, expected) in
            [("a/b", Some("a/b")), ("/a//./b/", Some("a/b")), (".", Some("")), ("..a", Some("..a")), ("a/../b", None)]
        {
            assert_eq!(inside(text).ok(), expected.map(Vec::from), "{text}");
        }
    }
}

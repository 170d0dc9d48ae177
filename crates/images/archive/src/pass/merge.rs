//! Copies some paths of a tree into another one that programs are using. They see each file completely or not at all.

use std::ffi::OsStr;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::fs::{AtFlags, FileType, OFlags, renameat, statat, unlinkat, utimensat};
use rustix::io::Errno;

use super::list::{Entry, FileList, Kind};
use super::receive::{create_entry, times, update_entry};
use super::scan::{named, open_path, scan, split};
use crate::directory::{Directory, open_to_write};
use crate::root::reopen;

/// Name of a file until it is complete. The next merge replaces one that a crash has left.
const PARTIAL: &str = ".skep-restoring";

/// True if a path is another one, or below it.
#[must_use]
pub fn is_within(path: &[u8], top: &[u8]) -> bool {
    top.is_empty() || path.strip_prefix(top).is_some_and(|rest| rest.first().is_none_or(|byte| *byte == b'/'))
}

/// The files that are about to be copied. Others in the same directories stay, and hard links become separate files.
#[derive(Debug)]
pub struct Merge {
    from: Directory,
    into: Directory,
    list: FileList,
    /// The paths of the list that are wanted, or above a wanted one.
    paths: Vec<Vec<u8>>,
}

impl Merge {
    /// Reads the paths `wanted` in a directory of the daemon. Changes nothing.
    ///
    /// # Errors
    /// A file cannot be read.
    pub fn new(from: &Path, wanted: &[Vec<u8>], into: Directory) -> io::Result<Self> {
        let list = scan(Directory::of_daemon(from)?.into_fd(), 0, &|_, _| None)?;
        let is_needed =
            |path: &&Vec<u8>| !path.is_empty() && wanted.iter().any(|top| is_within(path, top) || is_within(top, path));
        let paths = list.entries.keys().filter(is_needed).cloned().collect();
        Ok(Self { from: Directory::of_daemon(from)?, into, list, paths })
    }

    fn entry(&self, path: &[u8]) -> &Entry {
        let entry = &self.list.entries[path];
        if let Kind::Link(first) = &entry.kind { &self.list.entries[first] } else { entry }
    }

    /// Returns the first file that would be replaced.
    ///
    /// # Errors
    /// `AlreadyExists` if a directory would replace something else, or the reverse. Those of the disk.
    pub fn first_replaced(&self) -> io::Result<Option<&[u8]>> {
        let mut first = None;
        for path in &self.paths {
            let (parent, name) = split(path);
            let dir = open_path(self.into.fd(), parent, OFlags::PATH | OFlags::DIRECTORY);
            let is_directory = match dir.and_then(|dir| statat(dir, name, AtFlags::SYMLINK_NOFOLLOW)) {
                Ok(found) => FileType::from_raw_mode(found.st_mode) == FileType::Directory,
                Err(Errno::NOENT) => continue,
                Err(error) => return Err(named(path, &error.into())),
            };
            if is_directory != (self.entry(path).kind == Kind::Directory) {
                return Err(named(
                    path,
                    &io::Error::new(io::ErrorKind::AlreadyExists, "it has another type now: move it away"),
                ));
            }
            first = first.or((!is_directory).then_some(path.as_slice()));
        }
        Ok(first)
    }

    /// Copies the files, and writes them to the disk. Returns their size in bytes.
    ///
    /// # Errors
    /// Those of the disk. The files before the named one are copied.
    pub fn apply(&self) -> io::Result<u64> {
        let size =
            self.paths.iter().map(|path| self.copy(path).map_err(|error| named(path, &error))).sum::<io::Result<u64>>()?;
        self.into.flush()?;
        // On the mount of a volume, this also waits for its standby.
        self.into.sync().map(|()| size)
    }

    fn copy(&self, path: &[u8]) -> io::Result<u64> {
        let (entry, (parent, name)) = (self.entry(path), split(path));
        let dir = open_path(self.into.fd(), parent, OFlags::RDONLY | OFlags::DIRECTORY)?;
        if entry.kind == Kind::Directory {
            return match create_entry(&dir, name, entry) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(0),
                created => created.and_then(|()| update_entry(&dir, name, entry)).map(|()| 0),
            };
        }
        let remove_partial = || unlinkat(&dir, PARTIAL, AtFlags::empty());
        // Usually there is none, and otherwise its creation reports the error.
        let _ = remove_partial();
        let copied = self.fill(path, &dir).and_then(|size| Ok(renameat(&dir, PARTIAL, &dir, name).map(|()| size)?));
        copied.inspect_err(|_| remove_partial().unwrap_or_default())
    }

    fn fill(&self, path: &[u8], dir: &OwnedFd) -> io::Result<u64> {
        let (entry, partial, mut size) = (self.entry(path), OsStr::new(PARTIAL), 0);
        create_entry(dir, partial, entry)?;
        if matches!(entry.kind, Kind::File { .. }) {
            let mut file = open_to_write(dir, partial)?;
            size = io::copy(&mut reopen(&open_path(self.from.fd(), path, OFlags::PATH | OFlags::NOFOLLOW)?)?, &mut file)?;
            // A power cut must not leave an empty file in the place of the previous one.
            file.sync_data()?;
        }
        update_entry(dir, partial, entry)?;
        Ok(utimensat(dir, partial, &times(entry), AtFlags::SYMLINK_NOFOLLOW).map(|()| size)?)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};

    use super::*;

    fn merge(dir: &Path, wanted: &str) -> Merge {
        Merge::new(&dir.join("from"), &[wanted.into()], Directory::of_daemon(&dir.join("into")).expect("opened")).expect("read")
    }

    fn trees() -> tempfile::TempDir {
        let dir = tempfile::tempdir().expect("a directory");
        let at = |path: &str| dir.path().join(path);
        ["from/a/b", "into", "outside"].iter().for_each(|path| fs::create_dir_all(at(path)).expect("created"));
        fs::write(at("from/a/first"), "old")
            .and_then(|()| fs::hard_link(at("from/a/first"), at("from/a/b/link")))
            .expect("written");
        fs::write(at("from/a/bc"), "").and_then(|()| symlink("missing", at("from/a/b/symlink"))).expect("written");
        fs::set_permissions(at("from/a/first"), fs::Permissions::from_mode(0o604)).expect("changed");
        dir
    }

    #[test]
    fn only_the_wanted_paths_are_copied_and_others_stay() {
        let dir = trees();
        let at = |path: &str| dir.path().join(path);
        assert_eq!(merge(dir.path(), "a/b").first_replaced().expect("compared"), None);
        assert_eq!(merge(dir.path(), "a/b").apply().expect("copied"), 3);
        assert!(!at("into/a/first").exists() && !at("into/a/bc").exists() && at("into/a/b/symlink").is_symlink());
        fs::write(at("into/a/b/link"), "new").and_then(|()| fs::write(at("into/a/b/later"), "")).expect("written");
        assert_eq!(merge(dir.path(), "a/b").first_replaced().expect("compared"), Some(&b"a/b/link"[..]));
        merge(dir.path(), "a/b").apply().expect("copied");
        let [old, new] = ["from/a/first", "into/a/b/link"].map(|path| fs::metadata(at(path)).expect("found"));
        assert_eq!(
            (new.mode(), new.mtime_nsec(), fs::read(at("into/a/b/link")).ok()),
            (old.mode(), old.mtime_nsec(), Some("old".into()))
        );
        assert_eq!(fs::read_dir(at("into/a/b")).expect("listed").count(), 3);
    }

    #[test]
    fn symlink_in_the_place_of_a_directory_is_not_followed() {
        let dir = trees();
        symlink(dir.path().join("outside"), dir.path().join("into/a")).expect("created");
        let merge = merge(dir.path(), "a/first");
        assert_eq!(merge.first_replaced().map_err(|error| error.kind()), Err(io::ErrorKind::AlreadyExists));
        assert!(merge.apply().is_err());
        assert_eq!(fs::read_dir(dir.path().join("outside")).expect("listed").count(), 0);
    }
}

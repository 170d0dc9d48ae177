//! Stores received files in a directory.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{
    AtFlags, CWD, FileType, Mode, OFlags, ResolveFlags, Timespec, Timestamps, XattrFlags, fchmod, fsetxattr, futimens, linkat,
    makedev, mkdirat, mknodat, openat, openat2, symlinkat, utimensat,
};
use rustix::io::Errno;

use super::mode;
use crate::message::FileStat;

/// Writes files below a directory that no other process changes. Names from the client never lead out of it: every directory
/// on the way is opened without following symbolic links.
pub(super) struct TreeWriter {
    root: OwnedFd,
    /// The directory that was used last. Files arrive sorted, so the next one is usually in the same directory.
    parent: Option<(PathBuf, OwnedFd)>,
    /// Files that receive data, by their position in the listing.
    open: BTreeMap<u32, (File, FileStat)>,
    /// Directories, whose permissions and times are set at the end.
    directories: Vec<FileStat>,
    /// Further names of files, which are created when the first names exist.
    links: Vec<FileStat>,
}

impl TreeWriter {
    pub(super) fn new(directory: &Path) -> io::Result<Self> {
        let root = openat(CWD, directory, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
        Ok(Self { root, parent: None, open: BTreeMap::new(), directories: Vec::new(), links: Vec::new() })
    }

    /// Creates an entry that has no contents.
    pub(super) fn create(&mut self, stat: FileStat) -> io::Result<()> {
        let (path, name) = split(&stat.path)?;
        let kind = mode::file_type(stat.mode);
        if kind == FileType::RegularFile {
            self.links.push(stat);
            return Ok(());
        }
        let parent = self.parent(&path)?;
        match kind {
            FileType::Directory => {
                mkdirat(parent, &name, Mode::RWXU)?;
                self.directories.push(stat);
            }
            FileType::Symlink => {
                symlinkat(stat.link.as_slice(), parent, &name)?;
                utimensat(parent, &name, &times(&stat), AtFlags::SYMLINK_NOFOLLOW)?;
            }
            FileType::Fifo | FileType::CharacterDevice | FileType::BlockDevice => {
                let number = |part: i64| u32::try_from(part).map_err(|_| io::Error::other("invalid device number"));
                let device = makedev(number(stat.device_major)?, number(stat.device_minor)?);
                mknodat(parent, &name, kind, Mode::from_raw_mode(mode::permissions(stat.mode)), device)?;
            }
            // Sockets are useless without the process that listens.
            _ => {}
        }
        Ok(())
    }

    /// Creates a file whose data follows.
    pub(super) fn open(&mut self, position: u32, stat: FileStat) -> io::Result<()> {
        let (path, name) = split(&stat.path)?;
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let file = openat(self.parent(&path)?, &name, flags, Mode::RUSR | Mode::WUSR)?;
        self.open.insert(position, (File::from(file), stat));
        Ok(())
    }

    /// Appends data to an open file. Empty data closes it.
    pub(super) fn write(&mut self, position: u32, data: &[u8]) -> io::Result<()> {
        if !data.is_empty() {
            let (file, _) = self.open.get_mut(&position).ok_or_else(|| io::Error::other("data of a file that is not open"))?;
            return file.write_all(data);
        }
        let (file, stat) = self.open.remove(&position).ok_or_else(|| io::Error::other("end of a file that is not open"))?;
        // Writing clears setuid bits and capabilities, and changes the time.
        apply(&file, &stat)
    }

    /// Creates the remaining names, and completes the directories.
    pub(super) fn finish(mut self) -> io::Result<()> {
        for link in std::mem::take(&mut self.links) {
            let (old_path, old_name) = split(&link.link)?;
            let (path, name) = split(&link.path)?;
            let old = open_directory(&self.root, &old_path)?;
            let named =
                |e: Errno| io::Error::new(io::Error::from(e).kind(), format!("{}: {e}", String::from_utf8_lossy(&link.path)));
            linkat(&old, &old_name, self.parent(&path)?, &name, AtFlags::empty()).map_err(named)?;
        }
        // Start with the last ones: a change in a directory also changes its time.
        for stat in self.directories.iter().rev() {
            let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
            let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
            apply(openat2(&self.root, stat.path.as_slice(), flags, Mode::empty(), resolve)?, stat)?;
        }
        Ok(())
    }

    /// Opens the directory of an entry.
    fn parent(&mut self, path: &Path) -> io::Result<&OwnedFd> {
        if self.parent.as_ref().is_none_or(|(known, _)| known != path) {
            self.parent = Some((path.to_owned(), open_directory(&self.root, path)?));
        }
        self.parent.as_ref().map(|(_, directory)| directory).ok_or_else(|| io::Error::other("no directory"))
    }
}

fn open_directory(root: &OwnedFd, path: &Path) -> io::Result<OwnedFd> {
    let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    Ok(openat2(root, path, flags, Mode::empty(), ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS)?)
}

/// Splits a path of the client into directory and name. Rejects paths that lead out of the directory.
fn split(path: &[u8]) -> io::Result<(PathBuf, OsString)> {
    let path = Path::new(OsStr::from_bytes(path));
    let parts: Vec<&OsStr> = path
        .components()
        .map(|part| match part {
            Component::Normal(name) => Ok(name),
            _ => Err(io::Error::other(format!("invalid path {path:?}"))),
        })
        .collect::<io::Result<_>>()?;
    match parts.split_last() {
        Some((name, directory)) => Ok((directory.iter().collect(), (*name).to_owned())),
        None => Err(io::Error::other("empty path")),
    }
}

fn times(stat: &FileStat) -> Timestamps {
    let time = Timespec { tv_sec: stat.modified.div_euclid(1_000_000_000), tv_nsec: stat.modified.rem_euclid(1_000_000_000) };
    Timestamps { last_access: time, last_modification: time }
}

/// Sets permissions, extended attributes and time. The owner is always root, because the client's users do not exist here.
fn apply(file: impl AsFd, stat: &FileStat) -> io::Result<()> {
    fchmod(&file, Mode::from_raw_mode(mode::permissions(stat.mode)))?;
    for (key, value) in &stat.xattrs {
        // Attributes such as `trusted.overlay.…` control the host's file systems.
        if !key.starts_with("user.") && key != "security.capability" {
            continue;
        }
        match fsetxattr(&file, key.as_str(), value, XattrFlags::empty()) {
            // Some file systems do not support them.
            Ok(()) | Err(Errno::NOTSUP) => {}
            Err(e) => return Err(e.into()),
        }
    }
    Ok(futimens(&file, &times(stat))?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt, PermissionsExt};

    use super::*;

    fn stat(path: &str, mode: u32, link: &str) -> FileStat {
        FileStat { path: path.into(), mode, link: link.into(), modified: 1_000_000_007, ..FileStat::default() }
    }

    /// Creates a directory for a test.
    fn directory(name: &str) -> PathBuf {
        let path = std::env::temp_dir().join(format!("skep-buildkit-{}-{name}", std::process::id()));
        std::fs::create_dir_all(&path).unwrap();
        path
    }

    #[test]
    fn files_get_contents_permissions_and_times() {
        let root = directory("files");
        let mut writer = TreeWriter::new(&root).unwrap();
        writer.create(stat("a", mode::DIRECTORY | 0o750, "")).unwrap();
        writer.create(stat("a/second", 0o640, "a/first")).unwrap();
        writer.open(3, stat("a/first", 0o640, "")).unwrap();
        writer.create(stat("link", mode::SYMLINK | 0o777, "a/first")).unwrap();
        writer.write(3, b"one ").unwrap();
        writer.write(3, b"two").unwrap();
        writer.write(3, b"").unwrap();
        writer.finish().unwrap();
        assert_eq!(std::fs::read(root.join("link")).unwrap(), b"one two");
        let second = root.join("a/second").metadata().unwrap();
        assert_eq!(
            (second.permissions().mode() & 0o7777, second.nlink(), second.mtime(), second.mtime_nsec()),
            (0o640, 2, 1, 7)
        );
        let parent = root.join("a").metadata().unwrap();
        assert_eq!((parent.permissions().mode() & 0o7777, parent.mtime()), (0o750, 1));
        std::fs::remove_dir_all(root).unwrap();
    }

    #[test]
    fn clients_cannot_set_attributes_of_overlayfs() {
        if !skep_testkit::has_root() {
            return;
        }
        let root = directory("attributes");
        let mut writer = TreeWriter::new(&root).unwrap();
        let keys = ["trusted.overlay.opaque", "trusted.other", "security.capability"];
        // Version 2 of file capabilities.
        let value = [&[0, 0, 0, 2][..], &[0; 16]].concat();
        let xattrs = keys.iter().map(|key| ((*key).to_owned(), value.clone())).collect();
        writer.open(0, FileStat { xattrs, ..stat("file", 0o755, "") }).unwrap();
        writer.write(0, b"").unwrap();
        let has = |key: &str| rustix::fs::getxattr(root.join("file"), key, &mut [0u8; 64][..]).is_ok();
        assert_eq!(keys.map(has), [false, false, true]);
        std::fs::remove_dir_all(root).unwrap();
    }

    #[test]
    fn names_need_not_be_text() {
        let root = directory("bytes");
        let mut writer = TreeWriter::new(&root).unwrap();
        writer.create(FileStat { path: b"caf\xe9".to_vec(), ..stat("", mode::SYMLINK, "x") }).unwrap();
        writer.finish().unwrap();
        assert!(root.join(OsStr::from_bytes(b"caf\xe9")).is_symlink());
        std::fs::remove_dir_all(root).unwrap();
    }

    #[test]
    fn paths_never_leave_the_directory() {
        let root = directory("escape");
        let mut writer = TreeWriter::new(&root).unwrap();
        for path in ["", "/etc/x", "../x", "a/../../x"] {
            assert!(writer.open(0, stat(path, 0o644, "")).is_err(), "{path}");
        }
        writer.create(stat("out", mode::SYMLINK, "/tmp")).unwrap();
        assert!(writer.open(1, stat("out/x", 0o644, "")).is_err());
        assert!(writer.create(stat("out/x", mode::DIRECTORY, "")).is_err());
        writer.create(stat("hard", 0o644, "out/x")).unwrap();
        assert!(writer.finish().is_err());
        std::fs::remove_dir_all(root).unwrap();
    }
}

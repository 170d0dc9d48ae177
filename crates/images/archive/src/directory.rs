//! Directories in which root works while other users or other hosts can create entries: targets of backups and restores, and copies
//! of volumes.
//!
//! A [`Directory`] is opened once, and everything below it is reached through its descriptor, without following any symlink.
//! `cargo xtask house` refuses calls with paths in the modules for passes and backups.

mod contents;

use std::ffi::{OsStr, OsString};
use std::fs::{DirBuilder, File};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use rustix::fs::{
    AtFlags, CWD, FileType, Gid, Mode, OFlags, PROC_SUPER_MAGIC, Stat, Uid, chmodat, chownat, fstat, fstatfs, mkdirat, openat,
    readlinkat, renameat, statat, unlinkat,
};
use rustix::io::Errno;
use rustix::process::geteuid;

pub use self::contents::{Access, BIRTH_ATTRIBUTE};
use crate::root::{names, open_entry, open_plain, open_root, os, reopen};

/// Max symlinks in a path, as in the kernel.
const MAX_LINKS: usize = 40;
/// Opens a directory for lookups. Unlike `O_PATH` alone, this also mounts a file system that is mounted on demand.
const LOOKUP: OFlags = OFlags::PATH.union(OFlags::DIRECTORY);

/// An open directory. It stays the same one if its path is changed.
#[derive(Debug)]
pub struct Directory {
    fd: OwnedFd,
    /// Only for messages.
    path: PathBuf,
    /// The only entry that is listed, moved or cleared.
    only: Option<OsString>,
}

/// True if only this user or root can have created a symlink.
fn is_trusted(parent: &Stat, link: &Stat) -> bool {
    let is_own = |stat: &Stat| stat.st_uid == 0 || stat.st_uid == geteuid().as_raw();
    let mode = Mode::from_raw_mode(parent.st_mode);
    // In a directory such as /tmp, others can add entries, but cannot rename those of root.
    is_own(parent) && (!mode.intersects(Mode::WGRP | Mode::WOTH) || (mode.contains(Mode::SVTX) && is_own(link)))
}

/// Returns the parts of a path, the last one first.
fn reversed(path: &Path) -> impl Iterator<Item = OsString> {
    path.components().rev().map(|part| part.as_os_str().to_owned())
}

fn unless_exists(result: Result<(), Errno>) -> io::Result<()> {
    match result {
        Ok(()) | Err(Errno::EXIST) => Ok(()),
        Err(e) => Err(e.into()),
    }
}

/// Checks that a name is that of an entry. Calls with a longer path would follow the symlinks in it.
fn single(name: &str) -> io::Result<&str> {
    if name.contains('/') || matches!(name, "" | "." | "..") {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, format!("invalid name of a file: {name:?}")));
    }
    Ok(name)
}

impl Directory {
    /// Opens a directory that a user has named. Its path may contain symlinks that no other user can have created.
    ///
    /// # Errors
    /// The path is not a directory. `PermissionDenied` for other symlinks.
    pub fn open(path: &Path) -> io::Result<Self> {
        let mut dir = Self { fd: open_root(Path::new("/"))?, path: PathBuf::from("/"), only: None };
        let (mut rest, mut links): (Vec<OsString>, usize) = (reversed(&std::path::absolute(path)?).collect(), 0);
        while let Some(name) = rest.pop() {
            match openat(&dir.fd, &name, LOOKUP | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty()) {
                Ok(fd) => dir = Self { fd, path: dir.path.join(name), only: None },
                Err(Errno::NOTDIR | Errno::LOOP) if links < MAX_LINKS => {
                    links += 1;
                    rest.extend(reversed(&dir.trusted_target(&name)?));
                }
                Err(e) => return Err(e.into()),
            }
        }
        Ok(dir)
    }

    /// Returns the target of a symlink in this directory, if it may be followed.
    fn trusted_target(&self, name: &OsStr) -> io::Result<PathBuf> {
        let link = open_entry(&self.fd, name)?;
        let stat = fstat(&link)?;
        if FileType::from_raw_mode(stat.st_mode) != FileType::Symlink {
            return Err(Errno::NOTDIR.into());
        }
        // The text of a link in /proc is not the place to which it leads.
        if !is_trusted(&fstat(&self.fd)?, &stat) || fstatfs(&self.fd)?.f_type == PROC_SUPER_MAGIC {
            let path = self.path.join(name);
            let text = format!("{} is a symlink that another user may have made: use a path without it", path.display());
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
        }
        Ok(PathBuf::from(os(readlinkat(&link, "", Vec::new())?.as_bytes())))
    }

    /// Like [`open`](Self::open), but first creates a missing directory, which only this user can enter. Its parent must exist.
    ///
    /// # Errors
    /// Those of [`open`](Self::open) and of the disk.
    pub fn create(path: &Path) -> io::Result<Self> {
        if let Some((parent, name)) = std::path::absolute(path)?.parent().zip(path.file_name()) {
            unless_exists(mkdirat(&Self::open(parent)?.fd, name, Mode::RWXU))?;
        }
        Self::open(path)
    }

    /// Opens a directory whose whole path is chosen by the daemon, such as one in its data root.
    ///
    /// # Errors
    /// The path is not a directory.
    pub fn of_daemon(path: &Path) -> io::Result<Self> {
        Ok(Self { fd: open_root(path)?, path: path.to_owned(), only: None })
    }

    /// Opens the directory of a user's file as if it had no other entries. The file need not exist.
    ///
    /// # Errors
    /// Those of [`open`](Self::open).
    pub fn around(file: &Path) -> io::Result<Self> {
        let (parent, name) = file.parent().zip(file.file_name()).ok_or(Errno::INVAL)?;
        Ok(Self { path: file.to_owned(), only: Some(name.to_owned()), ..Self::open(parent)? })
    }

    /// Opens the root of a tree. That of a single file has only this file.
    pub(crate) fn tree(path: &Path) -> io::Result<Self> {
        Self::of_daemon(path).or_else(|e| if e.kind() == io::ErrorKind::NotADirectory { Self::around(path) } else { Err(e) })
    }

    /// True if an entry counts as a part of the directory.
    pub(crate) fn shows(&self, name: &[u8]) -> bool {
        self.only.as_ref().is_none_or(|only| only == os(name))
    }

    /// Like [`of_daemon`](Self::of_daemon), but first creates the missing directories, which only this user can enter.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn create_of_daemon(path: &Path) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(path)?;
        Self::of_daemon(path)
    }

    /// Returns the path at which the directory was found, for messages.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Writes all changed pages of its file system.
    ///
    /// # Errors
    /// Those of the file system.
    pub fn flush(&self) -> io::Result<()> {
        Ok(rustix::fs::syncfs(crate::root::reopen(self.fd())?)?)
    }

    /// Returns the free space of its file system in bytes. Some file servers report no sizes.
    ///
    /// # Errors
    /// Those of the file system.
    pub fn free(&self) -> io::Result<Option<u64>> {
        let disk = rustix::fs::fstatvfs(self.fd())?;
        Ok((disk.f_blocks > 0).then(|| disk.f_bavail.saturating_mul(disk.f_frsize)))
    }

    pub(crate) fn fd(&self) -> &OwnedFd {
        &self.fd
    }

    pub(crate) fn into_fd(self) -> OwnedFd {
        self.fd
    }

    /// Opens a directory below this one. An empty path is this one.
    ///
    /// # Errors
    /// The path is not a directory. `PermissionDenied` if it contains a symlink.
    pub fn below(&self, relative: &str) -> io::Result<Self> {
        let path = self.path.join(relative);
        match open_plain(&self.fd, Path::new(relative), LOOKUP) {
            Ok(fd) => Ok(Self { fd, path, only: None }),
            Err(Errno::LOOP) => {
                let text =
                    format!("{} leads through a symlink, which is not followed: replace it by a directory", path.display());
                Err(io::Error::new(io::ErrorKind::PermissionDenied, text))
            }
            Err(e) => Err(e.into()),
        }
    }

    /// Like [`below`](Self::below), but first creates the missing directories, and writes them to the disk.
    ///
    /// # Errors
    /// Those of [`below`](Self::below) and of the disk.
    pub fn create_below(&self, relative: &str) -> io::Result<Self> {
        let mut dir = self.below("")?;
        for name in relative.split('/').filter(|name| !name.is_empty()) {
            unless_exists(mkdirat(&dir.fd, single(name)?, Mode::RWXU | Mode::RWXG | Mode::RWXO))?;
            // An existing directory may be that of an interrupted writer.
            dir.sync()?;
            dir = dir.below(name)?;
        }
        Ok(dir)
    }

    /// Opens a regular file for reading.
    ///
    /// # Errors
    /// `InvalidData` for any other entry. It is not opened, because a pipe would wait for its other end.
    pub fn open_file(&self, name: &str) -> io::Result<File> {
        let item = open_typed(&self.fd, OsStr::new(single(name)?), FileType::RegularFile).map_err(|e| match e.kind() {
            io::ErrorKind::InvalidData => io::Error::new(e.kind(), format!("{} is not a file", self.path.join(name).display())),
            _ => e,
        })?;
        reopen(&item)
    }

    /// Creates a file that only this user can read.
    ///
    /// # Errors
    /// `AlreadyExists` if there is any entry with this name.
    pub fn create_file(&self, name: &str) -> io::Result<File> {
        create_file(&self.fd, OsStr::new(single(name)?))
    }

    /// Returns the size of an entry in bytes.
    ///
    /// # Errors
    /// It does not exist.
    pub fn size(&self, name: &str) -> io::Result<u64> {
        Ok(u64::try_from(statat(&self.fd, single(name)?, AtFlags::SYMLINK_NOFOLLOW)?.st_size).unwrap_or(0))
    }

    /// Renames an entry. It replaces one with the new name.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        Ok(renameat(&self.fd, single(from)?, &self.fd, single(to)?)?)
    }

    /// Deletes an entry that is not a directory.
    ///
    /// # Errors
    /// It does not exist, or the disk reports an error.
    pub fn remove_file(&self, name: &str) -> io::Result<()> {
        Ok(unlinkat(&self.fd, single(name)?, AtFlags::empty())?)
    }

    /// Returns the names of the entries in byte order.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn names(&self) -> io::Result<Vec<Vec<u8>>> {
        Ok(names(&self.fd)?.into_iter().filter(|name| self.shows(name)).collect())
    }

    /// Writes the entries to the disk.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn sync(&self) -> io::Result<()> {
        reopen(&self.fd)?.sync_all()
    }
}

/// Moves a directory whose paths are chosen by the daemon.
pub(crate) fn move_of_daemon(from: &Path, to: &Path) -> io::Result<()> {
    std::fs::rename(from, to)
}

/// Opens an entry as `O_PATH`. Fails with `InvalidData` if it has another type.
pub(crate) fn open_typed(dir: &OwnedFd, name: &OsStr, kind: FileType) -> io::Result<OwnedFd> {
    let item = open_entry(dir, name)?;
    if FileType::from_raw_mode(fstat(&item)?.st_mode) != kind {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "it was replaced by another type of file"));
    }
    Ok(item)
}

/// Creates a file that only this user can read. `O_EXCL` follows no symlink.
pub(crate) fn create_file(dir: &OwnedFd, name: &OsStr) -> io::Result<File> {
    let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::CLOEXEC;
    Ok(openat(dir, name, flags, Mode::RUSR | Mode::WUSR)?.into())
}

/// Returns a path that leads to the file of a descriptor, for calls that do not accept `O_PATH`.
pub(crate) fn path_of(item: &OwnedFd) -> String {
    format!("/proc/self/fd/{}", item.as_raw_fd())
}

/// Opens an existing regular file for writing.
pub(crate) fn open_to_write(dir: &OwnedFd, name: &OsStr) -> io::Result<File> {
    let item = open_typed(dir, name, FileType::RegularFile)?;
    File::options().write(true).open(path_of(&item))
}

/// Sets the owner of an entry that is open as `O_PATH`.
pub(crate) fn set_owner(item: &OwnedFd, (uid, gid): (Option<Uid>, Option<Gid>)) -> io::Result<()> {
    Ok(chownat(item, "", uid, gid, AtFlags::EMPTY_PATH)?)
}

/// Sets the mode of an entry that is open as `O_PATH` and is not a symlink.
pub(crate) fn set_mode(item: &OwnedFd, mode: Mode) -> io::Result<()> {
    Ok(chmodat(CWD, path_of(item), mode, AtFlags::empty())?)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{PermissionsExt, lchown, symlink};

    use super::*;
    use crate::remove_tree;

    fn place(name: &str) -> PathBuf {
        let dir = std::env::temp_dir().join(format!("skep-directory-{name}-{}", std::process::id()));
        fs::create_dir_all(dir.join("real")).expect("created");
        fs::set_permissions(&dir, Permissions::from_mode(0o755)).expect("set");
        dir
    }

    #[test]
    fn path_of_a_user_follows_only_links_that_no_other_user_can_have_made() {
        let dir = place("user");
        let open = |path: &str| Directory::open(&dir.join(path)).map(drop).map_err(|e| e.kind());
        let refused = Err(io::ErrorKind::PermissionDenied);
        for (name, mode, expected) in [("own", 0o755, Ok(())), ("tmp", 0o1777, Ok(())), ("group", 0o775, refused)] {
            fs::create_dir(dir.join(name)).expect("created");
            fs::set_permissions(dir.join(name), Permissions::from_mode(mode)).expect("set");
            symlink("../real", dir.join(name).join("link")).expect("linked");
            assert_eq!([open(&format!("{name}/link")), open(&format!("{name}/link/../real"))], [expected; 2], "{name}");
        }
        symlink(dir.join("group/link"), dir.join("first")).expect("linked");
        assert_eq!(open("first"), refused, "the second link counts, too");
        assert!(Directory::create(&dir.join("group/link/new")).is_err() && !dir.join("real/new").exists());
        Directory::create(&dir.join("own/link/new")).expect("created");
        assert!(dir.join("real/new").is_dir());
        symlink("loop", dir.join("loop")).expect("linked");
        assert!(open("loop").is_err());
        if skep_testkit::has_root() {
            for path in ["own", "tmp/link"] {
                lchown(dir.join(path), Some(1000), None).expect("changed");
            }
            assert_eq!([open("own/link"), open("tmp/link")], [refused; 2]);
        }
        remove_tree(&dir).expect("removed");
    }

    #[test]
    fn no_link_is_followed_below_a_directory() {
        let path = place("below");
        fs::write(path.join("real/file"), "kept").expect("written");
        symlink("real", path.join("dir")).expect("linked");
        symlink("real/file", path.join("file")).expect("linked");
        let dir = Directory::open(&path).expect("opened");
        assert!(dir.below("dir").is_err() && dir.below("..").is_err() && dir.create_below("dir/new").is_err());
        assert!(dir.open_file("file").is_err() && dir.create_file("file").is_err());
        assert!(dir.open_file("dir/file").is_err() && dir.remove_file("dir/file").is_err());
        assert_eq!(dir.below("real").expect("opened").names().expect("listed"), [b"file"]);
        assert_eq!(fs::read(path.join("real/file")).expect("read"), b"kept");
        remove_tree(&path).expect("removed");
    }
}

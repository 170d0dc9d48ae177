//! Copies the files of a volume or a writable layer with owner, mode, times, extended attributes, hard links and holes.
//!
//! Containers may change the original at the same time. Directories are therefore walked by file descriptor, so that a
//! symlink never leads out of the volume.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{
    AtFlags, FileType, Gid, Mode, OFlags, SeekFrom, Stat, Timespec, Timestamps, Uid, XattrFlags, chmodat, chownat, linkat,
    lsetxattr, mkdirat, mknodat, openat, readlinkat, seek, statat, symlinkat, syncfs, utimensat,
};
use rustix::io::Errno;

use super::tree::{DirectoryContent, MAX_DEPTH, at, names, open_dir, open_file, open_root, proc_path, xattrs};

/// Name of the directory next to a volume's files that holds an unfinished copy.
const UNFINISHED: &str = "_import";

/// Returns the directory of a volume's unfinished copy.
pub(super) fn unfinished(data: &Path) -> PathBuf {
    data.with_file_name(UNFINISHED)
}

/// Copies the files of a volume into an empty volume. They appear there together when all are complete. An interrupted copy is
/// continued.
pub(super) fn copy_volume(from: &Path, to: &Path) -> io::Result<()> {
    let work = unfinished(to);
    match std::fs::create_dir(&work) {
        Err(e) if e.kind() != io::ErrorKind::AlreadyExists => return Err(at(&work, e)),
        _ => {}
    }
    copy_files(from, &work, DirectoryContent::Volume)?;
    // This succeeds only if the volume is still empty.
    std::fs::rename(&work, to).map_err(|e| at(to, e))
}

/// Copies the files of one directory into another one, which may already contain some of them. Removes all other files there.
pub(super) fn copy_files(from: &Path, to: &Path, content: DirectoryContent) -> io::Result<()> {
    let (source, target) = (open_root(from)?, open_root(to)?);
    let mut copy = Copy { root: open_root(to)?, links: BTreeMap::new(), content };
    copy.dir(&source, &target, Path::new(""), 0)?;
    let dot = OsStr::new(".");
    let stat = statat(&source, dot, AtFlags::empty()).map_err(|e| at(from, e))?;
    copy_metadata(&source, &target, dot, &stat, content).map_err(|e| at(to, e))?;
    // Docker's copy may be deleted soon, so this one must survive a loss of power.
    syncfs(&target).map_err(|e| at(to, e))
}

struct Copy {
    root: OwnedFd,
    /// Paths of files with several names, by device and inode in the original.
    links: BTreeMap<(u64, u64), PathBuf>,
    content: DirectoryContent,
}

impl Copy {
    fn dir(&mut self, from: &OwnedFd, to: &OwnedFd, path: &Path, depth: usize) -> io::Result<()> {
        if depth > MAX_DEPTH {
            return Err(at(path, io::Error::other("directories are nested too deeply")));
        }
        let entries = names(from).map_err(|e| at(path, e))?;
        // Files that were deleted in the original since an interrupted copy.
        for name in names(to).map_err(|e| at(path, e))?.iter().filter(|name| entries.binary_search(name).is_err()) {
            remove(to, OsStr::from_bytes(name)).map_err(|e| at(path, e))?;
        }
        for name in &entries {
            let name = OsStr::from_bytes(name);
            let full = path.join(name);
            let stat = match statat(from, name, AtFlags::SYMLINK_NOFOLLOW) {
                Ok(stat) => stat,
                // Removed since the directory was read.
                Err(Errno::NOENT) => continue,
                Err(e) => return Err(at(&full, e)),
            };
            if FileType::from_raw_mode(stat.st_mode) == FileType::Directory {
                make_dir(to, name).map_err(|e| at(&full, e))?;
                let open = |parent| open_dir(parent, name).map_err(|e| at(&full, e));
                self.dir(&open(from)?, &open(to)?, &full, depth + 1)?;
                copy_metadata(from, to, name, &stat, self.content).map_err(|e| at(&full, e))?;
            } else {
                self.file(from, to, name, &full, &stat).map_err(|e| at(&full, e))?;
            }
        }
        Ok(())
    }

    /// Copies anything except a directory.
    fn file(&mut self, from: &OwnedFd, to: &OwnedFd, name: &OsStr, path: &Path, stat: &Stat) -> io::Result<()> {
        let kind = FileType::from_raw_mode(stat.st_mode);
        let existing = statat(to, name, AtFlags::SYMLINK_NOFOLLOW).ok();
        let first = self.links.get(&(stat.st_dev, stat.st_ino)).cloned();
        if stat.st_nlink > 1 && first.is_none() {
            self.links.insert((stat.st_dev, stat.st_ino), path.to_owned());
        }
        // The time is set when a file is complete.
        if first.is_none() && existing.as_ref().is_some_and(|existing| is_same(existing, stat)) {
            return Ok(());
        }
        if existing.is_some() {
            remove(to, name)?;
        }
        if let Some(first) = first {
            return Ok(linkat(&self.root, &first, to, name, AtFlags::empty())?);
        }
        match kind {
            FileType::RegularFile => copy_content(from, to, name, stat)?,
            FileType::Symlink => symlinkat(readlinkat(from, name, Vec::new())?, to, name)?,
            kind => mknodat(to, name, kind, Mode::from_raw_mode(0o600), stat.st_rdev)?,
        }
        copy_metadata(from, to, name, stat, self.content)
    }
}

/// True if a file of an interrupted copy is complete.
fn is_same(copy: &Stat, original: &Stat) -> bool {
    let properties = |s: &Stat| (s.st_mode, s.st_uid, s.st_gid, s.st_size, s.st_mtime, s.st_mtime_nsec);
    properties(copy) == properties(original)
}

fn make_dir(parent: &OwnedFd, name: &OsStr) -> io::Result<()> {
    let make = || mkdirat(parent, name, Mode::from_raw_mode(0o700));
    match make() {
        Err(Errno::EXIST) if open_dir(parent, name).is_ok() => Ok(()),
        Err(Errno::EXIST) => {
            remove(parent, name)?;
            Ok(make()?)
        }
        made => Ok(made?),
    }
}

fn remove(parent: &OwnedFd, name: &OsStr) -> io::Result<()> {
    let path = proc_path(parent, name);
    if std::fs::symlink_metadata(&path)?.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) }
}

/// Copies the content of a file. Holes stay holes, and file systems with shared blocks (btrfs, XFS) share them.
fn copy_content(from: &OwnedFd, to: &OwnedFd, name: &OsStr, stat: &Stat) -> io::Result<()> {
    let mut source = open_file(from, name)?;
    let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let mut target = File::from(openat(to, name, flags, Mode::from_raw_mode(0o600))?);
    let size = u64::try_from(stat.st_size).unwrap_or(0);
    target.set_len(size)?;
    let mut position = 0;
    while position < size {
        let start = match seek(&source, SeekFrom::Data(position)) {
            Ok(start) => start,
            // Only a hole is left.
            Err(Errno::NXIO) => break,
            Err(e) => return Err(e.into()),
        };
        let end = seek(&source, SeekFrom::Hole(start))?.min(size);
        if end <= start {
            break;
        }
        source.seek(io::SeekFrom::Start(start))?;
        target.seek(io::SeekFrom::Start(start))?;
        // The standard library uses `copy_file_range` here.
        io::copy(&mut (&mut source).take(end - start), &mut target)?;
        position = end;
    }
    Ok(())
}

/// Copies owner, mode, extended attributes and times, in this order: a change of the owner clears file capabilities and
/// setuid bits, and the time marks a complete file.
fn copy_metadata(from: &OwnedFd, to: &OwnedFd, name: &OsStr, stat: &Stat, content: DirectoryContent) -> io::Result<()> {
    let owner = (Uid::from_raw(stat.st_uid), Gid::from_raw(stat.st_gid));
    chownat(to, name, Some(owner.0), Some(owner.1), AtFlags::SYMLINK_NOFOLLOW)?;
    if FileType::from_raw_mode(stat.st_mode) != FileType::Symlink {
        chmodat(to, name, Mode::from_raw_mode(stat.st_mode & 0o7777), AtFlags::empty())?;
    }
    let target = proc_path(to, name);
    for (key, value) in xattrs(&proc_path(from, name), content)? {
        lsetxattr(&target, OsStr::from_bytes(&key), &value, XattrFlags::empty())?;
    }
    let time = |seconds, nanoseconds| Timespec { tv_sec: seconds, tv_nsec: nanoseconds };
    let times = Timestamps {
        last_access: time(stat.st_atime, stat.st_atime_nsec as _),
        last_modification: time(stat.st_mtime, stat.st_mtime_nsec as _),
    };
    Ok(utimensat(to, name, &times, AtFlags::SYMLINK_NOFOLLOW)?)
}

//! Copies files from one tree to another, with owner, mode, times and file capabilities.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{
    AtFlags, FileType, Gid, Mode, OFlags, RawMode, Stat, Timespec, Timestamps, Uid, XattrFlags, chmodat, chownat, fchmod,
    fchown, fgetxattr, fsetxattr, fstat, futimens, linkat, mkdirat, mknodat, openat, readlinkat, seek, symlinkat, unlinkat,
    utimensat,
};
use rustix::io::Errno;

use crate::choice::Select;
use crate::pack::is;
use crate::root::{open_in, reopen};
use crate::walk::{Sink, TreeEntry, walk};

/// Max number of symlinks on the way to a path, as in the kernel.
const MAX_LINKS: usize = 40;
/// Max length of a file capability.
const MAX_CAPABILITY: usize = 256;
/// Max number of files with several names that are remembered, so that their content is copied only once.
const MAX_NAMES: usize = 1_000_000;
/// Name of the only extended attribute that image layers keep.
const CAPABILITY: &str = "security.capability";

/// Computes the new permissions of a file from its old ones. The flag is true for directories.
pub type ChangeMode = Box<dyn Fn(u32, bool) -> u32>;

/// Changes that a copy makes to the files.
#[derive(Default)]
pub struct TreeCopyOptions {
    /// New owner (user, group). `None` keeps the owner.
    pub owner: Option<(u32, u32)>,
    /// Change of the permissions. `None` keeps them.
    pub mode: Option<ChangeMode>,
}

impl TreeCopyOptions {
    fn owner_of(&self, stat: &Stat) -> (Uid, Gid) {
        let (uid, gid) = self.owner.unwrap_or((stat.st_uid, stat.st_gid));
        (Uid::from_raw(uid), Gid::from_raw(gid))
    }

    fn mode_of(&self, stat: &Stat) -> Mode {
        let mode = stat.st_mode & 0o7777;
        let changed = self.mode.as_ref().map_or(mode, |change| change(mode, is(stat.st_mode, FileType::Directory)));
        Mode::from_raw_mode(changed as RawMode)
    }
}

/// Resolves a path below a root without its symlinks. The last parts of the path need not exist.
///
/// # Errors
/// The path has too many symlinks, or the kernel denies access.
pub fn resolve(root: &OwnedFd, path: &Path) -> io::Result<PathBuf> {
    let parts = |path: &Path| path.components().rev().map(|c| c.as_os_str().to_owned()).collect::<Vec<_>>();
    let (mut resolved, mut rest, mut links) = (PathBuf::new(), parts(path), 0);
    while let Some(part) = rest.pop() {
        if part == "/" {
            resolved = PathBuf::new();
        } else if part == ".." {
            resolved.pop();
        } else if part != "." {
            let link = open_in(root, &resolved, OFlags::PATH | OFlags::DIRECTORY)
                .and_then(|dir| readlinkat(&dir, part.as_os_str(), Vec::new()));
            match link {
                Ok(_) if links == MAX_LINKS => return Err(Errno::LOOP.into()),
                Ok(target) => {
                    links += 1;
                    rest.extend(parts(Path::new(OsStr::from_bytes(target.as_bytes()))));
                }
                // It is not a symlink, or it does not exist.
                Err(Errno::INVAL | Errno::NOENT | Errno::NOTDIR) => resolved.push(part),
                Err(e) => return Err(e.into()),
            }
        }
    }
    Ok(resolved)
}

/// Opens a directory below a root. Creates missing directories with mode 0755 and the given owner (user, group).
///
/// # Errors
/// A part of the path is not a directory, or the disk reports an error.
pub fn make_dirs(root: &OwnedFd, path: &Path, owner: (u32, u32)) -> io::Result<OwnedFd> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY;
    let mut at = open_in(root, Path::new(""), flags)?;
    for part in resolve(root, path)?.components() {
        let Component::Normal(name) = part else { continue };
        match mkdirat(&at, name, Mode::from_raw_mode(0o755)) {
            Ok(()) => {
                at = open_dir(&at, name)?;
                fchown(&at, Some(Uid::from_raw(owner.0)), Some(Gid::from_raw(owner.1)))?;
                // `mkdir` has applied the umask of this process.
                fchmod(&at, Mode::from_raw_mode(0o755))?;
            }
            Err(Errno::EXIST) => {
                at = open_dir(&at, name).map_err(|_| invalid(format!("{} is not a directory", path.display())))?;
            }
            Err(e) => return Err(e.into()),
        }
    }
    Ok(at)
}

fn invalid(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, text)
}

fn open_dir(at: &OwnedFd, name: &OsStr) -> io::Result<OwnedFd> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(openat(at, name, flags, Mode::empty())?)
}

/// Copies the contents of a directory into another one. Directories that exist in both are merged.
///
/// # Errors
/// A file would replace a directory or vice versa, or a file cannot be read or written.
pub fn copy_contents(from: OwnedFd, to: OwnedFd, options: &TreeCopyOptions, select: Select<'_>) -> io::Result<()> {
    let top = to.try_clone()?;
    walk(&mut Copier { options, top, links: BTreeMap::new() }, Made { dir: to, is_kept: true }, from, select)
}

/// Copies a single file into a directory. An existing file of the same name is replaced.
///
/// # Errors
/// There is a directory of the same name, or the file cannot be read or written.
pub fn copy_file(from: &OwnedFd, to: &OwnedFd, name: &OsStr, options: &TreeCopyOptions) -> io::Result<()> {
    let stat = fstat(from)?;
    let mut copier = Copier { options, top: to.try_clone()?, links: BTreeMap::new() };
    copier.replace(to, &TreeEntry { path: Path::new(name), item: from, stat: &stat, is_taken: true })
}

/// A directory in the target.
struct Made {
    dir: OwnedFd,
    /// The directory existed before, and only entries below it are copied. Its owner, permissions and time do not change.
    is_kept: bool,
}

struct Copier<'a> {
    options: &'a TreeCopyOptions,
    /// The directory into which the tree is copied.
    top: OwnedFd,
    /// Copies of files with several names: path below `top` by device and inode.
    links: BTreeMap<(u64, u64), PathBuf>,
}

/// Copies the content of a file and keeps its holes.
fn copy_data(from: &mut File, to: &mut File) -> io::Result<()> {
    let size = from.metadata()?.len();
    let mut at = 0;
    while at < size {
        let start = match seek(&*from, rustix::fs::SeekFrom::Data(at)) {
            Ok(start) => start,
            // A hole up to the end.
            Err(Errno::NXIO) => break,
            // The file system does not report holes.
            Err(_) => at,
        };
        let end = seek(&*from, rustix::fs::SeekFrom::Hole(start)).unwrap_or(size).clamp(start, size);
        from.seek(SeekFrom::Start(start))?;
        to.seek(SeekFrom::Start(start))?;
        io::copy(&mut (&mut *from).take(end - start), to)?;
        // It is empty only if the file has become shorter.
        at = end.max(at + 1);
    }
    to.set_len(size)?;
    // The file may have grown, and some file systems report no size.
    from.seek(SeekFrom::Start(size))?;
    to.seek(SeekFrom::Start(size))?;
    io::copy(from, to).map(drop)
}

fn times(stat: &Stat) -> Timestamps {
    let time = Timespec { tv_sec: stat.st_mtime, tv_nsec: i64::try_from(stat.st_mtime_nsec).unwrap_or(0) };
    Timestamps { last_access: time, last_modification: time }
}

impl Copier<'_> {
    /// Links to an earlier copy of the same file. Returns false if there is none.
    fn link(&mut self, parent: &OwnedFd, entry: &TreeEntry<'_>) -> io::Result<bool> {
        if entry.stat.st_nlink < 2 {
            return Ok(false);
        }
        let file = (entry.stat.st_dev, entry.stat.st_ino);
        let Some(first) = self.links.get(&file) else {
            if self.links.len() < MAX_NAMES {
                self.links.insert(file, entry.path.to_owned());
            }
            return Ok(false);
        };
        let dir = open_in(&self.top, first.parent().unwrap_or(Path::new("")), OFlags::PATH | OFlags::DIRECTORY)?;
        linkat(&dir, first.file_name().unwrap_or_default(), parent, entry.name(), AtFlags::empty())?;
        Ok(true)
    }

    fn file(&self, parent: &OwnedFd, entry: &TreeEntry<'_>) -> io::Result<()> {
        let mut from = reopen(entry.item)?;
        let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let mut to = File::from(openat(parent, entry.name(), flags, Mode::from_raw_mode(0o600))?);
        copy_data(&mut from, &mut to)?;
        let (uid, gid) = self.options.owner_of(entry.stat);
        // A change of the owner clears the set-user-ID bits and the capabilities, so they are set later.
        fchown(&to, Some(uid), Some(gid))?;
        fchmod(&to, self.options.mode_of(entry.stat))?;
        let mut value = [0u8; MAX_CAPABILITY];
        if let Ok(length) = fgetxattr(&from, CAPABILITY, &mut value[..]) {
            match fsetxattr(&to, CAPABILITY, &value[..length], XattrFlags::empty()) {
                // Users other than root may not set them, and some file systems do not support them.
                Ok(()) | Err(Errno::NOTSUP | Errno::PERM) => {}
                Err(e) => return Err(e.into()),
            }
        }
        Ok(futimens(to.as_fd(), &times(entry.stat))?)
    }

    fn create(&mut self, parent: &OwnedFd, entry: &TreeEntry<'_>) -> io::Result<()> {
        let (uid, gid) = self.options.owner_of(entry.stat);
        let kind = FileType::from_raw_mode(entry.stat.st_mode as RawMode);
        match kind {
            FileType::RegularFile => return if self.link(parent, entry)? { Ok(()) } else { self.file(parent, entry) },
            FileType::Symlink => symlinkat(readlinkat(entry.item, "", Vec::new())?, parent, entry.name())?,
            FileType::Fifo | FileType::CharacterDevice | FileType::BlockDevice => {
                let mode = self.options.mode_of(entry.stat);
                mknodat(parent, entry.name(), kind, mode, entry.stat.st_rdev)?;
                chmodat(parent, entry.name(), mode, AtFlags::empty())?;
            }
            // Sockets are skipped: they are useless without the process that listens.
            _ => return Ok(()),
        }
        chownat(parent, entry.name(), Some(uid), Some(gid), AtFlags::SYMLINK_NOFOLLOW)?;
        Ok(utimensat(parent, entry.name(), &times(entry.stat), AtFlags::SYMLINK_NOFOLLOW)?)
    }

    /// Copies an entry that is not a directory, and replaces an existing one.
    fn replace(&mut self, parent: &OwnedFd, entry: &TreeEntry<'_>) -> io::Result<()> {
        let named = |e: io::Error| io::Error::new(e.kind(), format!("{}: {e}", entry.path.display()));
        match unlinkat(parent, entry.name(), AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => {}
            Err(Errno::ISDIR) => {
                return Err(invalid(format!("cannot replace to directory {} with file", entry.path.display())));
            }
            Err(e) => return Err(named(e.into())),
        }
        self.create(parent, entry).map_err(named)
    }
}

impl Sink for Copier<'_> {
    type Dir = Made;

    fn dir(&mut self, parent: &Made, entry: &TreeEntry<'_>) -> io::Result<Made> {
        let is_new = match mkdirat(&parent.dir, entry.name(), Mode::from_raw_mode(0o700)) {
            Ok(()) => true,
            Err(Errno::EXIST) => false,
            Err(e) => return Err(e.into()),
        };
        let dir = open_dir(&parent.dir, entry.name())
            .map_err(|_| invalid(format!("cannot copy to non-directory: {}", entry.path.display())))?;
        let is_kept = !is_new && !entry.is_taken;
        if !is_kept {
            let (uid, gid) = self.options.owner_of(entry.stat);
            fchown(&dir, Some(uid), Some(gid))?;
            fchmod(&dir, self.options.mode_of(entry.stat))?;
        }
        Ok(Made { dir, is_kept })
    }

    fn other(&mut self, parent: &Made, entry: &TreeEntry<'_>) -> io::Result<()> {
        self.replace(&parent.dir, entry)
    }

    fn leave(&mut self, made: Made, entry: &TreeEntry<'_>) -> io::Result<()> {
        if made.is_kept {
            return Ok(());
        }
        // The copied entries have changed the time of their directory.
        Ok(futimens(&made.dir, &times(entry.stat))?)
    }
}

#[cfg(test)]
mod tests;

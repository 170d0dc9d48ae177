//! Describes the files of a tree without reading their contents.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::{FileType, OFlags, RawMode, Stat, fstat, getxattr, listxattr, listxattr_query, readlinkat};
use rustix::io::Errno;

use super::frame::MAX_VALUE;
use super::list::{BlockHash, Entry, FileList, Kind, MAX_FILES};
use crate::choice::Choice;
use crate::directory::path_of;
use crate::root::{open_plain, os};
use crate::walk::{Sink, TreeEntry, walk};

/// Extended attributes that are copied. Others, such as SELinux labels, belong to the host.
const COPIED: [&[u8]; 4] = [b"user.", b"trusted.", b"security.capability", b"system.posix_acl_"];

/// Max length of a path that the kernel accepts.
const MAX_LOOKUP: usize = 4095;

/// Returns the hashes of a file's blocks if they are known.
pub(super) type Known<'a> = &'a dyn Fn(&[u8], &Stat) -> Option<Vec<BlockHash>>;

/// Returns the descriptions of a tree. Files whose hashes are not known have no blocks.
pub(super) fn scan(dir: OwnedFd, block: u64, known: Known<'_>) -> io::Result<FileList> {
    let mut scanner = Scanner { list: FileList::new(block), names: BTreeMap::new(), known };
    scanner.add(b"", &dir, &fstat(&dir)?)?;
    walk(&mut scanner, (), dir, &|_, _| Choice::Take)?;
    Ok(scanner.finish())
}

struct Scanner<'a> {
    list: FileList,
    /// The names of files that have several, by device and inode.
    names: BTreeMap<(u64, u64), Vec<Vec<u8>>>,
    known: Known<'a>,
}

impl Scanner<'_> {
    fn add(&mut self, path: &[u8], item: &OwnedFd, stat: &Stat) -> io::Result<()> {
        if self.list.entries.len() >= MAX_FILES {
            return Err(too_many());
        }
        let blocks = match FileType::from_raw_mode(stat.st_mode as RawMode) {
            FileType::RegularFile => (self.known)(path, stat).unwrap_or_default(),
            // They are useless without the process that listens.
            FileType::Socket => return Ok(()),
            _ => Vec::new(),
        };
        let entry = describe(item, stat, blocks)?;
        if stat.st_nlink > 1 && matches!(entry.kind, Kind::File { .. }) {
            self.names.entry((stat.st_dev, stat.st_ino)).or_default().push(path.to_vec());
        }
        self.list.entries.insert(path.to_vec(), entry);
        Ok(())
    }

    /// Lets all names of a file refer to the first one.
    fn finish(mut self) -> FileList {
        for mut names in std::mem::take(&mut self.names).into_values() {
            names.sort_unstable();
            let mut names = names.into_iter();
            let Some(first) = names.next() else { continue };
            for other in names {
                self.list.entries.insert(other, Entry::of_kind(Kind::Link(first.clone())));
            }
        }
        self.list
    }
}

impl Sink for Scanner<'_> {
    type Dir = ();

    fn dir(&mut self, (): &(), entry: &TreeEntry<'_>) -> io::Result<()> {
        self.other(&(), entry)
    }

    fn other(&mut self, (): &(), entry: &TreeEntry<'_>) -> io::Result<()> {
        let path = entry.path.as_os_str().as_bytes();
        self.add(path, entry.item, entry.stat).map_err(|e| named(path, &e))
    }

    fn leave(&mut self, (): (), _: &TreeEntry<'_>) -> io::Result<()> {
        Ok(())
    }
}

pub(super) fn too_many() -> io::Error {
    io::Error::other(format!("it has more than {MAX_FILES} files"))
}

/// Splits a path into its directory and its name.
#[must_use]
pub fn split(path: &[u8]) -> (&[u8], &OsStr) {
    match path.iter().rposition(|byte| *byte == b'/') {
        Some(at) => (&path[..at], os(&path[at + 1..])),
        None => (b"", os(path)),
    }
}

/// Opens a path of any length below a directory. A symlink on the way is an error (`ELOOP`).
///
/// # Errors
/// Those of `openat2`.
pub fn open_path(root: &OwnedFd, mut path: &[u8], flags: OFlags) -> Result<OwnedFd, Errno> {
    let mut dir = None;
    while path.len() > MAX_LOOKUP {
        let end = path[..MAX_LOOKUP].iter().rposition(|byte| *byte == b'/').ok_or(Errno::NAMETOOLONG)?;
        dir = Some(open_plain(dir.as_ref().unwrap_or(root), Path::new(os(&path[..end])), OFlags::PATH | OFlags::DIRECTORY)?);
        path = &path[end + 1..];
    }
    open_plain(dir.as_ref().unwrap_or(root), Path::new(os(path)), flags)
}

/// Adds the path to an error.
pub(super) fn named(path: &[u8], error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", os(path).display()))
}

/// Describes an open entry of a tree, without the content of a file.
///
/// # Errors
/// The disk reports an error.
pub fn describe_entry(item: &OwnedFd, stat: &Stat) -> io::Result<Entry> {
    describe(item, stat, Vec::new())
}

/// Describes an entry of a tree, opened as `O_PATH`.
pub(super) fn describe(item: &OwnedFd, stat: &Stat, blocks: Vec<BlockHash>) -> io::Result<Entry> {
    let kind = match FileType::from_raw_mode(stat.st_mode as RawMode) {
        FileType::Directory => Kind::Directory,
        FileType::RegularFile => Kind::File { size: u64::try_from(stat.st_size).unwrap_or(0), blocks },
        FileType::Symlink => Kind::Symlink(readlinkat(item, "", Vec::new())?.into_bytes()),
        _ => Kind::Special { kind: stat.st_mode & !0o7777, device: stat.st_rdev },
    };
    // Users cannot set attributes of other files.
    let has_attributes = matches!(kind, Kind::Directory | Kind::File { .. });
    Ok(Entry {
        kind,
        mode: stat.st_mode & 0o7777,
        owner: (stat.st_uid, stat.st_gid),
        time: (stat.st_mtime, u32::try_from(stat.st_mtime_nsec).unwrap_or(0)),
        attributes: if has_attributes { attributes(item)? } else { Vec::new() },
    })
}

/// Returns the extended attributes of a file or directory that are copied.
pub(super) fn attributes(item: &OwnedFd) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
    // Calls for attributes do not accept `O_PATH` descriptors.
    let path = path_of(item);
    // Most files have none.
    match listxattr_query(&path) {
        Ok(0) | Err(Errno::NOTSUP) => return Ok(Vec::new()),
        _ => {}
    }
    let mut buffer = vec![0u8; MAX_VALUE];
    let length = listxattr(&path, &mut buffer[..])?;
    let is_copied = |name: &&[u8]| COPIED.iter().any(|prefix| name.starts_with(prefix));
    let mut names: Vec<Vec<u8>> = buffer[..length].split(|byte| *byte == 0).filter(is_copied).map(<[u8]>::to_vec).collect();
    names.sort_unstable();
    let mut found = Vec::with_capacity(names.len());
    for name in names {
        match getxattr(&path, name.as_slice(), &mut buffer[..]) {
            Ok(length) => found.push((name, buffer[..length].to_vec())),
            // Removed meanwhile.
            Err(Errno::NODATA) => {}
            Err(e) => return Err(e.into()),
        }
    }
    Ok(found)
}

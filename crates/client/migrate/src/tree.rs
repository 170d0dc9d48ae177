//! Properties of the files in a directory, so that two trees can be compared.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, Dir, FileType, Mode, OFlags, Stat, lgetxattr, llistxattr, openat, readlinkat, statat};
use rustix::io::Errno;
use sha2::{Digest, Sha256};

/// Max depth of directories: each open level costs up to two file descriptors, and a process may open at least 1024.
pub(super) const MAX_DEPTH: usize = 450;
/// Bytes that are read at once.
const PIECE: usize = 256 << 10;
/// Max length of all names, or of a value, of a file's extended attributes in the kernel.
const MAX_XATTR: usize = 64 << 10;
/// Labels of SELinux, which depend on the engine.
const SELINUX: &[u8] = b"security.selinux";

/// Prefix of the attributes by which overlayfs describes how a layer changes those below it.
const OVERLAY: &[u8] = b"trusted.overlay.";
/// Mark of a directory that hides the one below it.
const OPAQUE: &[u8] = b"trusted.overlay.opaque";
/// Attributes of files whose content is in another layer.
const ELSEWHERE: [&[u8]; 2] = [b"trusted.overlay.redirect", b"trusted.overlay.metacopy"];

/// Kind of a file that a container has deleted from its image.
const DELETED: char = 'x';

/// Meaning of the files in a directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DirectoryContent {
    /// The files of a volume.
    Volume,
    /// The writable layer of a container. Some attributes belong to overlayfs.
    Layer,
}

/// Properties of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct FileProperties {
    /// File type, as in the first column of `ls -l`.
    pub(super) kind: char,
    /// Permissions.
    pub(super) mode: u32,
    /// User and group.
    pub(super) owner: (u32, u32),
    /// Size in bytes; 0 for everything except regular files.
    pub(super) size: u64,
    /// SHA-256 of the content, the target of a symlink or the number of a device, and of extended attributes.
    pub(super) digest: [u8; 32],
}

impl FileProperties {
    /// A file that a container has deleted from its image.
    pub(super) fn deleted() -> Self {
        Self { kind: DELETED, mode: 0, owner: (0, 0), size: 0, digest: [0; 32] }
    }
}

/// Files by their path relative to the root. The root itself has an empty path.
pub(super) type FileTree = BTreeMap<PathBuf, FileProperties>;

/// Returns the letter of a file type.
pub(super) fn letter(kind: FileType) -> char {
    match kind {
        FileType::Directory => 'd',
        FileType::Symlink => 'l',
        FileType::Fifo => 'p',
        FileType::CharacterDevice => 'c',
        FileType::BlockDevice => 'b',
        FileType::Socket => 's',
        _ => '-',
    }
}

/// Adds the path to an error.
pub(super) fn at(path: &Path, e: impl Into<io::Error>) -> io::Error {
    let e = e.into();
    io::Error::new(e.kind(), format!("{}: {e}", path.display()))
}

/// Opens a directory without following a symlink.
pub(super) fn open_dir(parent: &OwnedFd, name: &OsStr) -> rustix::io::Result<OwnedFd> {
    openat(parent, name, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())
}

/// Opens the root of a tree.
pub(super) fn open_root(path: &Path) -> io::Result<OwnedFd> {
    openat(CWD, path, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty()).map_err(|e| at(path, e))
}

/// Opens a regular file for reading without following a symlink. Reading does not change its time of access.
pub(super) fn open_file(parent: &OwnedFd, name: &OsStr) -> rustix::io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = match openat(parent, name, flags | OFlags::NOATIME, Mode::empty()) {
        // Only the owner and root may open a file in this way.
        Err(Errno::PERM) => openat(parent, name, flags, Mode::empty()),
        opened => opened,
    };
    file.map(File::from)
}

/// Returns the sorted names in a directory.
pub(super) fn names(dir: &OwnedFd) -> io::Result<Vec<Vec<u8>>> {
    let mut names = Vec::new();
    for entry in Dir::read_from(dir)? {
        let name = entry?.file_name().to_bytes().to_vec();
        if name != b"." && name != b".." {
            names.push(name);
        }
    }
    names.sort();
    Ok(names)
}

/// Returns a path for system calls that accept no directory descriptor. Only the last part can be a symlink.
pub(super) fn proc_path(parent: &OwnedFd, name: &OsStr) -> PathBuf {
    Path::new("/proc/self/fd").join(parent.as_raw_fd().to_string()).join(name)
}

/// Returns the extended attributes of a file that belong to its copy, sorted by name.
pub(super) fn xattrs(path: &Path, content: DirectoryContent) -> io::Result<BTreeMap<Vec<u8>, Vec<u8>>> {
    let mut list = vec![0u8; MAX_XATTR];
    let length = match llistxattr(path, &mut list[..]) {
        Ok(length) => length,
        Err(Errno::NOTSUP) => 0,
        Err(e) => return Err(e.into()),
    };
    let mut found = BTreeMap::new();
    for name in list[..length].split(|byte| *byte == 0).filter(|name| !name.is_empty() && *name != SELINUX) {
        if content == DirectoryContent::Layer && name.starts_with(OVERLAY) && name != OPAQUE {
            if ELSEWHERE.contains(&name) {
                return Err(io::Error::new(io::ErrorKind::Unsupported, "only Docker can read its content: start Docker"));
            }
            continue;
        }
        let mut value = vec![0u8; MAX_XATTR];
        match lgetxattr(path, OsStr::from_bytes(name), &mut value[..]) {
            Ok(length) => {
                value.truncate(length);
                found.insert(name.to_vec(), value);
            }
            // Removed since the names were listed.
            Err(Errno::NODATA) => {}
            Err(e) => return Err(e.into()),
        }
    }
    Ok(found)
}

/// Computes the digest of a node.
pub(super) struct NodeDigest(Sha256);

impl NodeDigest {
    pub(super) fn new() -> Self {
        Self(Sha256::new())
    }

    /// Adds a file's content and returns its size.
    pub(super) fn content(&mut self, reader: &mut impl Read) -> io::Result<u64> {
        let (mut piece, mut size) = (vec![0u8; PIECE], 0);
        loop {
            match reader.read(&mut piece) {
                Ok(0) => return Ok(size),
                Ok(length) => {
                    self.0.update(&piece[..length]);
                    size += length as u64;
                }
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
    }

    /// Adds the target of a symlink or the number of a device.
    pub(super) fn value(&mut self, value: &[u8]) {
        self.0.update(value);
    }

    /// Adds extended attributes and returns the digest.
    pub(super) fn finish(mut self, xattrs: &BTreeMap<Vec<u8>, Vec<u8>>) -> [u8; 32] {
        for (name, value) in xattrs {
            for part in [name, value] {
                self.0.update((part.len() as u64).to_le_bytes());
                self.0.update(part);
            }
        }
        self.0.finalize().into()
    }
}

fn node(parent: &OwnedFd, name: &OsStr, stat: &Stat, content: DirectoryContent) -> io::Result<FileProperties> {
    let kind = FileType::from_raw_mode(stat.st_mode);
    let (mut digest, mut size) = (NodeDigest::new(), 0);
    match kind {
        FileType::RegularFile => size = digest.content(&mut open_file(parent, name)?)?,
        FileType::Symlink => digest.value(readlinkat(parent, name, Vec::new())?.as_bytes()),
        FileType::CharacterDevice | FileType::BlockDevice => digest.value(&stat.st_rdev.to_le_bytes()),
        _ => {}
    }
    let mut xattrs = xattrs(&proc_path(parent, name), content)?;
    if content == DirectoryContent::Layer {
        // The files that the directory hides are compared as deleted files.
        xattrs.remove(OPAQUE);
    }
    let digest = digest.finish(&xattrs);
    Ok(FileProperties { kind: letter(kind), mode: stat.st_mode & 0o7777, owner: (stat.st_uid, stat.st_gid), size, digest })
}

/// Reads the properties of all files below a directory, and of the directory itself.
pub(super) fn read(root: &Path, content: DirectoryContent) -> io::Result<FileTree> {
    let dir = open_root(root)?;
    let mut tree = FileTree::new();
    let dot = OsStr::new(".");
    let stat = statat(&dir, dot, AtFlags::empty()).map_err(|e| at(root, e))?;
    tree.insert(PathBuf::new(), node(&dir, dot, &stat, content).map_err(|e| at(root, e))?);
    read_dir(&dir, Path::new(""), 0, content, &mut tree)?;
    Ok(tree)
}

fn read_dir(dir: &OwnedFd, path: &Path, depth: usize, content: DirectoryContent, tree: &mut FileTree) -> io::Result<()> {
    if depth > MAX_DEPTH {
        return Err(at(path, io::Error::other("directories are nested too deeply")));
    }
    for name in names(dir).map_err(|e| at(path, e))? {
        let name = OsStr::from_bytes(&name);
        let full = path.join(name);
        let stat = match statat(dir, name, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(stat) => stat,
            // Removed since the directory was read.
            Err(Errno::NOENT) => continue,
            Err(e) => return Err(at(&full, e)),
        };
        match node(dir, name, &stat, content) {
            Ok(node) => tree.insert(full.clone(), node),
            Err(e) if e.kind() == io::ErrorKind::NotFound => continue,
            Err(e) => return Err(at(&full, e)),
        };
        if FileType::from_raw_mode(stat.st_mode) == FileType::Directory {
            read_dir(&open_dir(dir, name).map_err(|e| at(&full, e))?, &full, depth + 1, content, tree)?;
        }
    }
    Ok(())
}

/// Describes the difference between two files, or returns `None` if they are equal.
fn difference(docker: Option<&FileProperties>, skep: Option<&FileProperties>) -> Option<String> {
    let (a, b) = match (docker, skep) {
        (Some(a), Some(b)) => (a, b),
        (Some(a), _) if a.kind == DELETED => return Some("is deleted only in Docker".to_owned()),
        (_, Some(b)) if b.kind == DELETED => return Some("is deleted only in Skep".to_owned()),
        (Some(_), _) => return Some("is missing in Skep".to_owned()),
        _ => return Some("exists only in Skep".to_owned()),
    };
    let changed = |what: &str, a: String, b: String| Some(format!("has {what} {a} in Docker, {b} in Skep"));
    match () {
        () if a.kind != b.kind => changed("type", a.kind.to_string(), b.kind.to_string()),
        () if a.owner != b.owner => {
            changed("owner", format!("{}:{}", a.owner.0, a.owner.1), format!("{}:{}", b.owner.0, b.owner.1))
        }
        () if a.mode != b.mode => changed("mode", format!("{:o}", a.mode), format!("{:o}", b.mode)),
        () if a.size != b.size => changed("size", a.size.to_string(), b.size.to_string()),
        () if a.digest != b.digest => Some("has other content or attributes".to_owned()),
        () => None,
    }
}

/// Describes the first difference between two trees and counts the others. Returns `None` if they are equal.
pub(super) fn compare(docker: &FileTree, skep: &FileTree) -> Option<String> {
    let only_in_skep = skep.keys().filter(|path| !docker.contains_key(*path));
    let found = docker.keys().chain(only_in_skep).filter_map(|path| {
        let difference = difference(docker.get(path), skep.get(path))?;
        Some(format!("/{} {difference}", path.display()))
    });
    summary(found)
}

/// Returns the first of several differences with the number of the others.
pub(super) fn summary(mut differences: impl Iterator<Item = String>) -> Option<String> {
    let first = differences.next()?;
    match differences.count() {
        0 => Some(first),
        more => Some(format!("{first}, and {more} more {}", if more == 1 { "difference" } else { "differences" })),
    }
}

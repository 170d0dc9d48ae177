//! Differences between a writable layer and the layers below it.

use std::collections::BTreeSet;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{FileType, Mode, OFlags, ResolveFlags, Stat, fgetxattr, fstat, openat2};
use rustix::io::Errno;

use crate::pack::is;
use crate::root::{names, open_entry, open_root, os, reopen};

/// Max depth of directories: each open level costs a file descriptor.
const MAX_DEPTH: usize = 900;
/// Paths that the engine creates in every container. They are no changes of the container as long as they are empty.
const ENGINE_PATHS: [&str; 11] = [
    "/.dockerenv",
    "/dev",
    "/dev/console",
    "/dev/pts",
    "/dev/shm",
    "/proc",
    "/sys",
    "/etc/hosts",
    "/etc/hostname",
    "/etc/resolv.conf",
    "/etc/mtab",
];

/// Kind of a difference.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TreeChangeKind {
    /// Different content, mode or owner.
    Modified,
    /// Absent from the layers below.
    Added,
    /// Deleted by the container.
    Deleted,
}

/// A changed path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TreeChange {
    /// Absolute path inside the container.
    pub path: PathBuf,
    /// Kind of the change.
    pub kind: TreeChangeKind,
}

/// True for a whiteout, the character device 0/0 by which overlayfs marks a deleted file.
pub(crate) fn is_whiteout(s: &Stat) -> bool {
    is(s.st_mode, FileType::CharacterDevice) && s.st_rdev == 0
}

/// True if the directory is opaque: it hides the same directory in the layers below.
pub(crate) fn is_opaque(dir: &OwnedFd) -> bool {
    let mut value = [0u8; 1];
    reopen(dir).is_ok_and(|d| fgetxattr(&d, "trusted.overlay.opaque", &mut value[..]).is_ok() && value == *b"y")
}

/// True if the engine created the path and it is still empty.
pub(crate) fn is_engine_path(path: &Path, item: &OwnedFd, s: &Stat) -> bool {
    ENGINE_PATHS.iter().any(|known| Path::new(known) == path)
        && match FileType::from_raw_mode(s.st_mode) {
            FileType::Directory => names(item)
                .is_ok_and(|all| all.iter().all(|n| ENGINE_PATHS.iter().any(|known| Path::new(known) == path.join(os(n))))),
            FileType::RegularFile => s.st_size == 0,
            _ => false,
        }
}

/// True if a directory contains only paths that the engine created.
fn has_only_engine_paths(dir: &OwnedFd, path: &Path) -> bool {
    let is_own = |name: &Vec<u8>| {
        let Ok(item) = open_entry(dir, os(name)) else { return false };
        fstat(&item).is_ok_and(|s| is_engine_path(&path.join(os(name)), &item, &s))
    };
    names(dir).is_ok_and(|all| !all.is_empty() && all.iter().all(is_own))
}

/// Looks a path up in the layers below, top first. Returns `None` if no layer has it, or if the topmost layer with an entry for
/// it marks it as deleted.
fn below(lower: &[OwnedFd], path: &Path) -> Option<Stat> {
    let relative = path.strip_prefix("/").unwrap_or(path);
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    for layer in lower {
        match openat2(layer, relative, flags, Mode::empty(), ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS) {
            Ok(found) => return fstat(&found).ok().filter(|s| !is_whiteout(s)),
            // A file or a whiteout in place of a parent directory hides the lower layers.
            Err(Errno::NOTDIR | Errno::LOOP) => return None,
            Err(_) => {}
        }
    }
    None
}

/// Returns the names that the layers below have in a directory, except those of the engine's own paths.
fn names_below(lower: &[OwnedFd], path: &Path) -> BTreeSet<Vec<u8>> {
    let relative = path.strip_prefix("/").unwrap_or(path);
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let (mut found, mut deleted) = (BTreeSet::new(), BTreeSet::new());
    for layer in lower {
        let dir = match openat2(layer, relative, flags, Mode::empty(), ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS) {
            Ok(dir) => dir,
            // A file or a whiteout hides the lower layers.
            Err(Errno::NOTDIR | Errno::LOOP) => break,
            Err(_) => continue,
        };
        for name in names(&dir).unwrap_or_default() {
            let item = open_entry(&dir, os(&name)).and_then(fstat);
            if item.is_ok_and(|s| is_whiteout(&s)) {
                deleted.insert(name);
            } else if !deleted.contains(&name) {
                found.insert(name);
            }
        }
        if is_opaque(&dir) {
            break;
        }
    }
    found.retain(|name| !ENGINE_PATHS.iter().any(|known| Path::new(known) == path.join(os(name))));
    found
}

/// Lists the differences between a writable layer and the layers below it (top first).
///
/// # Errors
/// A directory cannot be read or is nested too deeply.
pub fn changes(upper: &Path, lower: &[PathBuf]) -> io::Result<Vec<TreeChange>> {
    let lower = lower.iter().map(|l| open_root(l)).collect::<Result<Vec<_>, _>>()?;
    let mut out = Vec::new();
    walk(&open_root(upper)?, Path::new("/"), &lower, 0, true, &mut out)?;
    out.sort_by(|a, b| a.path.as_os_str().as_bytes().cmp(b.path.as_os_str().as_bytes()));
    Ok(out)
}

/// Adds the changes below a directory. `is_listed` is true if the directory itself has an entry or needs none.
fn walk(
    dir: &OwnedFd,
    path: &Path,
    lower: &[OwnedFd],
    depth: usize,
    mut is_listed: bool,
    out: &mut Vec<TreeChange>,
) -> io::Result<()> {
    if depth > MAX_DEPTH {
        return Err(io::Error::other(format!("{}: directories are nested too deeply", path.display())));
    }
    for name in names(dir)? {
        let full = path.join(os(&name));
        let item = match open_entry(dir, os(&name)) {
            Ok(item) => item,
            // Removed since the directory was read.
            Err(Errno::NOENT) => continue,
            Err(e) => return Err(e.into()),
        };
        let s = fstat(&item)?;
        if is_engine_path(&full, &item, &s) {
            continue;
        }
        let old = below(lower, &full);
        // The engine's own files change the time of their directory.
        let same = |o: &Stat| {
            is(o.st_mode, FileType::Directory)
                && is(s.st_mode, FileType::Directory)
                && (o.st_mode, o.st_uid, o.st_gid) == (s.st_mode, s.st_uid, s.st_gid)
                && (o.st_mtime == s.st_mtime || has_only_engine_paths(&item, &full))
        };
        let kind = match &old {
            _ if is_whiteout(&s) => Some(TreeChangeKind::Deleted),
            // Images without `/etc` get it from the engine.
            None if is(s.st_mode, FileType::Directory) && has_only_engine_paths(&item, &full) => None,
            None => Some(TreeChangeKind::Added),
            // Overlayfs copies a directory up as soon as one of its entries changes.
            Some(old) if same(old) => None,
            Some(_) => Some(TreeChangeKind::Modified),
        };
        if let Some(kind) = kind {
            if kind != TreeChangeKind::Modified && !is_listed {
                out.push(TreeChange { path: path.to_owned(), kind: TreeChangeKind::Modified });
                is_listed = true;
            }
            out.push(TreeChange { path: full.clone(), kind });
        }
        if is(s.st_mode, FileType::Directory) {
            let mut is_listed = kind.is_some();
            if old.is_some() && is_opaque(&item) {
                // The container has deleted the directory and created it again.
                let kept = names(&item)?;
                let hidden = names_below(lower, &full).into_iter().filter(|name| kept.binary_search(name).is_err());
                let hidden: Vec<_> =
                    hidden.map(|n| TreeChange { path: full.join(os(&n)), kind: TreeChangeKind::Deleted }).collect();
                if !is_listed && !hidden.is_empty() {
                    out.push(TreeChange { path: full.clone(), kind: TreeChangeKind::Modified });
                    is_listed = true;
                }
                out.extend(hidden);
            }
            walk(&item, &full, lower, depth + 1, is_listed, out)?;
        }
    }
    Ok(())
}

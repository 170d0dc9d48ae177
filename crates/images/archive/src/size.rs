//! Disk usage of a directory, and its latest changes.

use std::collections::BTreeSet;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use rustix::fs::{FileType, Mode, OFlags, SeekFrom, Stat, fstat, open, seek};
use rustix::io::Errno;

use crate::directory::Directory;
use crate::pack::is;
use crate::pass::block_size;
use crate::root::{names, open_entry, os, reopen};

/// Max depth of directories: each open level costs a file descriptor. Deeper levels are not counted.
const MAX_DEPTH: usize = 900;

/// Returns the size in bytes of all files below a directory. A file with several names counts once.
///
/// # Errors
/// The directory cannot be read. Files that disappear during the walk are ignored.
pub fn size(dir: &Path) -> io::Result<u64> {
    walk(&Directory::tree(dir)?, &|_, stat| length(stat))
}

/// Returns the bytes that a copy of a directory by passes needs: the size of its files without the blocks that are holes.
///
/// # Errors
/// Those of [`size`].
pub fn data_size(dir: &Path) -> io::Result<u64> {
    // The size of the blocks follows from the size of all files, which only sparse files need.
    let block = std::cell::LazyCell::new(|| block_size(size(dir).unwrap_or(0)));
    let measure = |item: &OwnedFd, stat: &Stat| {
        let is_sparse = stat.st_blocks.saturating_mul(512) < stat.st_size && length(stat) > block_size(0);
        is_sparse.then(|| data(item, *block).ok()).flatten().unwrap_or(u64::MAX).min(length(stat))
    };
    walk(&Directory::tree(dir)?, &measure)
}

/// Returns a file whose content has changed after a time, in nanoseconds since 1970, or else such a directory.
///
/// # Errors
/// Those of [`size`].
pub fn changed_after(dir: &Path, time: i64) -> io::Result<Option<PathBuf>> {
    fn find(item: &OwnedFd, depth: usize, time: i64) -> io::Result<Option<PathBuf>> {
        let stat = fstat(item)?;
        if is(stat.st_mode, FileType::Directory) && depth <= MAX_DEPTH {
            for name in names(item)? {
                let Ok(entry) = open_entry(item, os(&name)) else { continue };
                if let Some(inner) = find(&entry, depth + 1, time)? {
                    return Ok(Some(std::iter::once(os(&name)).chain(&inner).collect()));
                }
            }
        }
        // Unpacked files can have any `mtime`, and a change of the owner only sets `ctime`.
        let (seconds, rest) = (stat.st_mtime, stat.st_mtime_nsec).min((stat.st_ctime, stat.st_ctime_nsec));
        Ok((i128::from(seconds) * 1_000_000_000 + i128::from(rest) > i128::from(time)).then(PathBuf::new))
    }
    let found = find(&open(dir, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?, 0, time)?;
    Ok(found.map(|inner| dir.iter().chain(&inner).collect()))
}

fn length(stat: &Stat) -> u64 {
    u64::try_from(stat.st_size).unwrap_or(0)
}

/// Returns the size of a file's blocks that contain data. Its allocated space would be too little on a file system that compresses.
fn data(item: &OwnedFd, block: u64) -> io::Result<u64> {
    let (file, mut end, mut sum) = (reopen(item)?, 0, 0);
    loop {
        let start = match seek(&file, SeekFrom::Data(end)) {
            Err(Errno::NXIO) => return Ok(sum),
            start => start?,
        };
        end = seek(&file, SeekFrom::Hole(start))?.max(start + 1).next_multiple_of(block);
        sum += end - start / block * block;
    }
}

fn walk(tree: &Directory, measure: &dyn Fn(&OwnedFd, &Stat) -> u64) -> io::Result<u64> {
    Ok(sum(tree.fd(), &tree.names()?, 0, &mut BTreeSet::new(), measure))
}

fn sum(
    dir: &OwnedFd,
    entries: &[Vec<u8>],
    depth: usize,
    seen: &mut BTreeSet<(u64, u64)>,
    measure: &dyn Fn(&OwnedFd, &Stat) -> u64,
) -> u64 {
    let mut total = 0u64;
    for item in entries.iter().filter_map(|name| open_entry(dir, os(name)).ok()) {
        let Ok(s) = fstat(&item) else { continue };
        if is(s.st_mode, FileType::Directory) && depth < MAX_DEPTH {
            total += sum(&item, &names(&item).unwrap_or_default(), depth + 1, seen, measure);
        } else if is(s.st_mode, FileType::RegularFile) && (s.st_nlink == 1 || seen.insert((s.st_dev, s.st_ino))) {
            total += measure(&item, &s);
        }
    }
    total
}

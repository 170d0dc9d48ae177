//! The sending side of a pass.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rustix::fs::{FileType, OFlags, SeekFrom, Stat, fstat, seek, syncfs};
use rustix::io::Errno;

use super::frame::{Frame, FrameOutput, NOTHING};
use super::list::{BlockHash, Digest, Entry, FileList, HOLE, Kind, count, hash, is_changed, removed};
use super::scan::{describe, named, scan};
use super::written::{DiskWrites, Extent, WriteLog, Written, position};
use crate::pack::is;
use crate::root::{open_below, open_root, os, reopen};

/// The kernel rounds the times of files down, at most by 10 ms.
const ROUNDING: Duration = Duration::from_millis(20);

/// Min size of a file in bytes whose position on the disk is remembered. Reading a smaller one takes hardly longer.
const LARGE: u64 = 256 << 10;
/// Each pass reads one of this many megabytes of changed files although no write was reported there. This corrects a copy within a
/// day if the kernel has missed a write.
const CHECKED: u64 = 4096;

/// The reports about the disk with a tree.
#[derive(Debug, Clone)]
struct Watch {
    log: Arc<WriteLog>,
    /// Number of the first report that the next pass needs.
    first: u64,
    /// Number of passes so far.
    passes: u64,
}

/// The position of a file on the disk when it was read.
#[derive(Debug)]
struct Layout {
    inode: u64,
    size: u64,
    extents: Vec<Extent>,
}

/// The circumstances of the current pass.
struct Reading<'a> {
    began: SystemTime,
    is_over: &'a dyn Fn() -> bool,
    /// The parts of the disk that were written since the files were read.
    written: Option<Written>,
}

/// Identifies the content of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Stamp {
    inode: u64,
    size: i64,
    /// Time of the last change in nanoseconds (`ctime`), which programs cannot set.
    changed: i64,
}

impl Stamp {
    fn of(stat: &Stat) -> Self {
        let nanos = i64::try_from(stat.st_ctime_nsec).unwrap_or(0);
        let changed = stat.st_ctime.saturating_mul(1_000_000_000).saturating_add(nanos);
        Self { inode: stat.st_ino, size: stat.st_size, changed }
    }
}

/// Sends the files of a tree. It remembers what the receiver has.
#[derive(Debug, Clone)]
pub struct TreeSender {
    list: FileList,
    digest: Digest,
    /// Files that need not be read again as long as their stamp stays the same.
    stamps: BTreeMap<Vec<u8>, Stamp>,
    watch: Option<Watch>,
    /// The large files, if their disk is watched.
    layouts: BTreeMap<Vec<u8>, Arc<Layout>>,
}

impl TreeSender {
    /// Creates a sender for a receiver without files. [`block_size`](super::block_size) returns a suitable size for the blocks.
    #[must_use]
    pub fn new(block: u64) -> Self {
        Self { list: FileList::new(block), digest: NOTHING, stamps: BTreeMap::new(), watch: None, layouts: BTreeMap::new() }
    }

    /// Creates a sender for a receiver with these files. The first pass reads everything, and sends the differences.
    #[must_use]
    pub fn resume(list: FileList) -> Self {
        let empty = Self::new(list.block);
        Self { digest: list.digest(), list, ..empty }
    }

    /// Lets the passes after the next one read only the parts of changed files that were written.
    #[must_use]
    pub fn watching(self, disk: Box<dyn DiskWrites>) -> Self {
        Self {
            watch: Some(Watch { log: Arc::new(WriteLog::new(disk)), first: 0, passes: 0 }),
            layouts: BTreeMap::new(),
            ..self
        }
    }

    /// Returns the files that the receiver has.
    #[must_use]
    pub fn files(&self) -> &FileList {
        &self.list
    }

    /// Returns the digest of the files that the receiver has.
    #[must_use]
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// True if a file need not be read again unless it changes.
    #[cfg(test)]
    pub(super) fn remembers(&self, path: &[u8]) -> bool {
        self.stamps.contains_key(path)
    }

    /// Sends what has changed. Returns the sender for the next pass, which may be used only if the receiver has confirmed this
    /// one.
    ///
    /// # Errors
    /// A file cannot be read, or the connection is lost. Files that are removed meanwhile are no errors.
    pub fn pass(&self, dir: &Path, out: &mut impl FrameOutput) -> io::Result<Self> {
        self.pass_until(dir, &|| false, out)
    }

    /// Sends what has changed until `is_over` returns true. The receiver keeps what it has of the rest, so that a later pass continues
    /// there.
    ///
    /// # Errors
    /// Those of [`pass`](Self::pass).
    pub fn pass_until(&self, dir: &Path, is_over: &dyn Fn() -> bool, out: &mut impl FrameOutput) -> io::Result<Self> {
        let root = open_root(dir)?;
        let began = SystemTime::now();
        // Only the first write to a mapped page after a sync changes the time of its file.
        syncfs(reopen(&root)?)?;
        // After the sync, all changes so far have been reported.
        let read = |watch: &Watch| {
            let (written, first) = watch.log.read(watch.first, Instant::now());
            (written, Watch { log: Arc::clone(&watch.log), first, passes: watch.passes + 1 })
        };
        let (written, watch) = self.watch.as_ref().map(read).unzip();
        let reading = Reading { began, is_over, written };
        let still_valid = |path: &[u8], stat: &Stat| match (self.stamps.get(path), self.list.entries.get(path)) {
            (Some(stamp), Some(Entry { kind: Kind::File { blocks, .. }, .. })) if *stamp == Stamp::of(stat) => {
                Some(blocks.clone())
            }
            _ => None,
        };
        let found = scan(open_root(dir)?, self.list.block, &still_valid)?;
        out.put(Frame::Begin { base: self.digest, block: self.list.block })?;
        for path in removed(&self.list, &found) {
            out.put(Frame::Remove(path.to_vec()))?;
        }
        let mut next = Self { watch, ..Self::new(self.list.block) };
        for (path, entry) in found.entries {
            if is_over() {
                next.keep(self, path, &entry);
                continue;
            }
            let is_unread = matches!(&entry.kind, Kind::File { size, blocks } if *size > 0 && blocks.is_empty());
            let is_lost = matches!(&entry.kind, Kind::Link(first) if !next.list.entries.contains_key(first));
            let entry = if is_unread {
                self.file(&root, &path, &reading, &mut next, out)?
            } else {
                if !is_lost && is_changed(&self.list, &path, &entry) {
                    out.put(Frame::Put(path.clone(), entry.clone()))?;
                }
                if let Some(stamp) = self.stamps.get(&path).filter(|_| matches!(entry.kind, Kind::File { .. })) {
                    next.stamps.insert(path.clone(), *stamp);
                    next.layouts.extend(self.layouts.get(&path).map(|layout| (path.clone(), Arc::clone(layout))));
                }
                Some(entry).filter(|_| !is_lost)
            };
            match entry {
                Some(entry) => drop(next.list.entries.insert(path, entry)),
                // It was removed or replaced since the tree was read.
                None => out.put(Frame::Remove(path))?,
            }
        }
        next.digest = next.list.digest();
        out.put(Frame::End(next.digest))?;
        Ok(next)
    }

    /// Adds a path that was not sent, as the receiver has it. It was removed there if it has another type now.
    fn keep(&mut self, before: &Self, path: Vec<u8>, new: &Entry) {
        let Some(old) = before.list.entries.get(&path).filter(|old| new.continues(old)) else { return };
        if let Some(stamp) = before.stamps.get(&path) {
            self.stamps.insert(path.clone(), *stamp);
        }
        self.list.entries.insert(path, old.clone());
    }

    /// Sends the changed blocks of a file. Returns `None` if the file no longer exists.
    fn file(
        &self,
        root: &OwnedFd,
        path: &[u8],
        reading: &Reading<'_>,
        next: &mut Self,
        out: &mut impl FrameOutput,
    ) -> io::Result<Option<Entry>> {
        let item = match open_below(root, Path::new(os(path)), OFlags::PATH | OFlags::NOFOLLOW) {
            Ok(item) => item,
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::XDEV) => return Ok(None),
            Err(e) => return Err(named(path, &e.into())),
        };
        let stat = fstat(&item)?;
        if !is(stat.st_mode, FileType::RegularFile) {
            return Ok(None);
        }
        let read = |e: io::Error| named(path, &e);
        let file = reopen(&item).map_err(read)?;
        let mut entry = describe(&item, &stat, Vec::new()).map_err(read)?;
        out.put(Frame::Put(path.to_vec(), entry.clone()))?;
        let old = match self.list.entries.get(path) {
            Some(Entry { kind: Kind::File { blocks, .. }, .. }) => blocks.as_slice(),
            _ => &[],
        };
        let mut layout = None;
        if let Kind::File { size, blocks } = &mut entry.kind {
            let watch = self.watch.as_ref().filter(|_| *size >= LARGE);
            layout = watch.map(|watch| Layout { inode: stat.st_ino, size: *size, extents: watch.log.disk.extents(&file) });
            let known = self.layouts.get(path).filter(|known| known.inode == stat.st_ino);
            let is_unchanged = |start: u64, length: u64| {
                let (Some(watch), Some(old), Some(new), Some(written)) = (watch, known, &layout, &reading.written) else {
                    return false;
                };
                let is_checked = (start >> 20).wrapping_add(stat.st_ino.wrapping_mul(1021)) % CHECKED == watch.passes % CHECKED;
                let at = position(&new.extents, start, length).filter(|at| position(&old.extents, start, length) == Some(*at));
                !is_checked && start + length <= old.size.min(new.size) && at.is_some_and(|at| !written.contains(at, length))
            };
            let content =
                Content { file: &file, size: *size, data: (0, 0), is_over: reading.is_over, is_unchanged: &is_unchanged };
            *blocks = content.send(path, self.list.block, old, out)?;
        }
        if (reading.is_over)() {
            // The next pass reads it again, because the rest may be missing.
            return Ok(Some(entry));
        }
        next.layouts.extend(layout.map(|layout| (path.to_vec(), Arc::new(layout))));
        // A page that was written after the sync can change again without another sign of it.
        let synced = reading.began.duration_since(UNIX_EPOCH).unwrap_or_default().saturating_sub(ROUNDING).as_nanos();
        let stamp = Stamp::of(&stat);
        if i128::from(stamp.changed) < i128::try_from(synced).unwrap_or(0) {
            next.stamps.insert(path.to_vec(), stamp);
        }
        Ok(Some(entry))
    }
}

/// The content of an open file.
struct Content<'a> {
    file: &'a File,
    size: u64,
    /// Start and end of the last known part that is not a hole.
    data: (u64, u64),
    /// True if the remaining blocks must not be sent.
    is_over: &'a dyn Fn() -> bool,
    /// True if the block with this start and length is known to be the same as in the last pass.
    is_unchanged: &'a dyn Fn(u64, u64) -> bool,
}

impl Content<'_> {
    /// Sends the blocks that differ from the old ones, and returns the hashes of all.
    fn send(mut self, path: &[u8], block: u64, old: &[BlockHash], out: &mut impl FrameOutput) -> io::Result<Vec<BlockHash>> {
        let count = count(self.size, block).map_err(|e| named(path, &e))?;
        let mut blocks = Vec::with_capacity(count);
        let mut buffer = vec![0; usize::try_from(block).unwrap_or(usize::MAX)];
        for index in 0..count as u64 {
            if let Some(old) = old.get(blocks.len()).filter(|_| (self.is_unchanged)(index * block, block)) {
                blocks.push(*old);
                continue;
            }
            if (self.is_over)() {
                // The receiver keeps its blocks. New ones are holes there.
                blocks.extend(old.iter().copied().chain(std::iter::repeat(HOLE)).skip(blocks.len()).take(count - blocks.len()));
                break;
            }
            let start = index * block;
            let length = usize::try_from(block.min(self.size - start)).unwrap_or(buffer.len());
            let bytes = &mut buffer[..length];
            let new = match self.read(start, bytes).map_err(|e| named(path, &e))? {
                true => hash(bytes),
                false => HOLE,
            };
            match old.get(blocks.len()) {
                Some(old) if *old == new => {}
                None if new == HOLE => {}
                Some(_) if new == HOLE => out.put(Frame::Hole { index })?,
                _ => out.put(Frame::Data { index, bytes: bytes.to_vec() })?,
            }
            blocks.push(new);
        }
        Ok(blocks)
    }

    /// Reads a block. Returns false for a hole.
    fn read(&mut self, start: u64, bytes: &mut [u8]) -> io::Result<bool> {
        if start >= self.data.1 {
            let from = match seek(self.file, SeekFrom::Data(start)) {
                Ok(from) => from,
                // A hole up to the end.
                Err(Errno::NXIO) => self.size,
                // The file system does not report holes.
                Err(_) => start,
            };
            let end = seek(self.file, SeekFrom::Hole(from)).unwrap_or(self.size);
            self.data = (from, end.max(start + 1));
        }
        if start + bytes.len() as u64 <= self.data.0 {
            return Ok(false);
        }
        let mut filled = 0;
        while filled < bytes.len() {
            match self.file.read_at(&mut bytes[filled..], start + filled as u64) {
                Ok(0) => break,
                Ok(length) => filled += length,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        // The file has become shorter meanwhile.
        bytes[filled..].fill(0);
        Ok(true)
    }
}

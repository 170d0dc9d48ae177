//! The sending side of a pass.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use rustix::fs::{FileType, OFlags, fremovexattr, fstat, fstatfs, syncfs};
use rustix::io::Errno;

use super::content::Content;
use super::frame::{Frame, FrameOutput, NOTHING};
use super::list::{BlockHash, Digest, Entry, FileList, HOLE, Kind, MAX_BLOCKS, is_changed};
use super::scan::{describe, named, open_path, split};
use super::survey::{Changes, Sent, Source, Stamps, TMPFS, survey};
use super::written::{DirectWriters, DiskWrites, Inode, Layout, WriteLog, Written, position};
use crate::directory::Directory;
use crate::pack::is;
use crate::root::reopen;

/// Time within which an asynchronous direct write is assumed to be complete. The kernel reports a task as hung after two minutes.
const SLOWEST_WRITE: Duration = Duration::from_secs(600);
/// Min size of a file in bytes whose position on the disk is remembered. Reading a smaller one takes hardly longer.
const LARGE: u64 = 256 << 10;
/// A large file that has changed within this time is read in the first pass, whatever its stamp. Without its position, the next change
/// would cost all of it, perhaps while containers are frozen.
const SETTLED: Duration = Duration::from_hours(24);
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

/// The circumstances of the current pass.
struct Reading<'a> {
    root: &'a OwnedFd,
    sent: &'a Sent<'a>,
    began: SystemTime,
    is_over: &'a dyn Fn() -> bool,
    /// The parts of the disk that were written since the files were read.
    written: Option<Written>,
    /// The answer of [`DirectWriters`], when a file has needed it.
    direct: OnceCell<BTreeSet<Inode>>,
}

/// A pass that has read everything, and lacks only its end.
#[derive(Debug)]
pub struct OpenPass {
    changes: Changes,
    watch: Option<Watch>,
}

/// Sends the files of a tree. It remembers what the receiver has.
#[derive(Debug, Clone)]
pub struct TreeSender {
    list: FileList,
    digest: Digest,
    /// One for each entry of the list, in the same order.
    sources: Vec<Source>,
    watch: Option<Watch>,
    writers: Option<Arc<dyn DirectWriters>>,
}

/// Waits for the system calls that are writing to a file. They have set its time when they began, so they would leave no other sign.
fn await_writes(file: &File) {
    // The kernel takes the file's exclusive lock before it rejects this name, on every file system.
    let _ = fremovexattr(file, "skep.none");
}

impl TreeSender {
    /// Creates a sender for a receiver without files. [`block_size`](super::block_size) returns a suitable size for the blocks.
    #[must_use]
    pub fn new(block: u64) -> Self {
        Self { list: FileList::new(block), digest: NOTHING, sources: Vec::new(), watch: None, writers: None }
    }

    /// Creates a sender for a receiver with these files. The first pass reads everything, and sends the differences.
    #[must_use]
    pub fn resume(list: FileList) -> Self {
        let sources = vec![Source::default(); list.entries.len()];
        Self { digest: list.digest(), list, sources, watch: None, writers: None }
    }

    /// Like [`resume`](Self::resume), but files that still have their stamps are not read. Those with a block that the receiver lacks are
    /// sent whole. `None` if the stamps are those of another list.
    #[must_use]
    pub fn remembering(mut list: FileList, stamps: &Stamps, has: impl Fn(&BlockHash) -> bool) -> Option<Self> {
        let (digest, mut sources) = (list.digest(), stamps.sources());
        if stamps.digest() != Some(&digest) || sources.len() != list.entries.len() {
            return None;
        }
        let settled = SystemTime::now() - SETTLED;
        for (entry, source) in list.entries.values_mut().zip(&mut sources) {
            let Kind::File { size, blocks } = &mut entry.kind else { continue };
            if !blocks.iter().all(|hash| *hash == HOLE || has(hash)) {
                (*blocks, source.stamp) = (Vec::new(), None);
            }
            source.stamp.take_if(|stamp| *size >= LARGE && !stamp.is_before(settled));
        }
        Some(Self { list, digest, sources, watch: None, writers: None })
    }

    /// Returns what [`remembering`](Self::remembering) needs besides the files.
    #[must_use]
    pub fn stamps(&self) -> Stamps {
        Stamps::of(self.digest, &self.sources)
    }

    /// Lets the passes after the next one read only the parts of changed files that were written.
    #[must_use]
    pub fn watching(mut self, disk: Box<dyn DiskWrites>) -> Self {
        self.sources.iter_mut().for_each(|source| source.layout = None);
        Self { watch: Some(Watch { log: Arc::new(WriteLog::new(disk)), first: 0, passes: 0 }), ..self }
    }

    /// Lets the passes read files again while asynchronous writes may change them.
    #[must_use]
    pub fn written_by(self, writers: Arc<dyn DirectWriters>) -> Self {
        Self { writers: Some(writers), ..self }
    }

    /// Returns the files that the receiver has.
    #[must_use]
    pub fn files(&self) -> &FileList {
        &self.list
    }

    /// Returns the paths that the receiver has, each with its description and the file from which it was read.
    pub fn inodes(&self) -> impl Iterator<Item = (&[u8], &Entry, Inode)> {
        self.list.entries.iter().zip(&self.sources).map(|((path, entry), source)| (path.as_slice(), entry, source.inode))
    }

    /// Returns the digest of the files that the receiver has.
    #[must_use]
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// True if a file need not be read again unless it changes.
    #[cfg(test)]
    pub(super) fn remembers(&self, path: &[u8]) -> bool {
        Sent::new(&self.list, &self.sources).get(path).is_some_and(|source| source.stamp.is_some())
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
        let open = self.begin_pass(dir, is_over, out)?;
        self.end_pass(open, out)
    }

    /// The part of [`pass_until`](Self::pass_until) that reads the tree. Writers may continue after it.
    ///
    /// # Errors
    /// Those of [`pass`](Self::pass).
    pub fn begin_pass(&self, dir: &Path, is_over: &dyn Fn() -> bool, out: &mut impl FrameOutput) -> io::Result<OpenPass> {
        let tree = Directory::tree(dir)?;
        let root = tree.fd();
        let mut began = SystemTime::now();
        // Only the first write to a mapped page after a sync changes the time of its file.
        if !self.watch.as_ref().is_some_and(|watch| watch.log.disk.settle()) {
            syncfs(reopen(root)?)?;
            if fstatfs(root)?.f_type as u32 == TMPFS {
                // It writes no pages, so no time of a file counts.
                began = SystemTime::UNIX_EPOCH;
            }
        }
        // After the sync, all changes so far have been reported.
        let read = |watch: &Watch| {
            let (written, first) = watch.log.read(watch.first, Instant::now());
            (written, Watch { log: Arc::clone(&watch.log), first, passes: watch.passes + 1 })
        };
        let (written, watch) = self.watch.as_ref().map(read).unzip();
        let sent = Sent::new(&self.list, &self.sources);
        let found = survey(&tree, &sent, began, written.as_ref())?;
        let reading = Reading { root, sent: &sent, began, is_over, written, direct: OnceCell::new() };
        out.put(Frame::Begin { base: self.digest, block: self.list.block })?;
        let continued = |path: &[u8], new: &Entry| self.list.entries.get(path).filter(|old| new.continues(old));
        for (path, new) in found.iter().filter(|(path, _)| self.list.entries.contains_key(*path)) {
            if new.as_ref().is_none_or(|(entry, _)| continued(path, entry).is_none()) {
                out.put(Frame::Remove(path.clone()))?;
            }
        }
        let mut changes = Changes::new();
        for (path, new) in found {
            let result = match new {
                None => None,
                // The receiver keeps what it has.
                Some((entry, _)) if is_over() => continued(&path, &entry).cloned().zip(sent.get(&path).map(Source::unread)),
                Some(new) => self.send(&path, new, &reading, &changes, out)?,
            };
            changes.insert(path, result);
        }
        Ok(OpenPass { changes, watch })
    }

    /// Ends a pass that this sender has begun. Returns the sender for the next one.
    ///
    /// # Errors
    /// Those of [`pass`](Self::pass).
    pub fn end_pass(&self, pass: OpenPass, out: &mut impl FrameOutput) -> io::Result<Self> {
        let OpenPass { changes, watch } = pass;
        // A path that is left out may still exist. Only reading its directory finds it.
        let missing = changes.iter().filter(|(_, new)| new.is_none());
        let incomplete: BTreeSet<Vec<u8>> = missing.map(|(path, _)| split(path).0.to_vec()).collect();
        let unchanged = self.list.entries.iter().zip(&self.sources).filter(|((path, _), _)| !changes.contains_key(*path));
        let mut all: Vec<_> =
            unchanged.map(|((path, entry), source)| ((path.clone(), entry.clone()), source.clone())).collect();
        all.extend(changes.into_iter().filter_map(|(path, new)| new.map(|(entry, source)| ((path, entry), source))));
        all.sort_by(|((a, _), _), ((b, _), _)| a.cmp(b));
        all.iter_mut().filter(|((path, _), _)| incomplete.contains(path)).for_each(|(_, source)| source.stamp = None);
        let (entries, sources): (Vec<_>, _) = all.into_iter().unzip();
        let list = FileList { block: self.list.block, entries: entries.into_iter().collect() };
        if list.blocks() > MAX_BLOCKS {
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, "the files have grown too much since the first pass"));
        }
        let digest = list.digest();
        out.put(Frame::End(digest))?;
        Ok(Self { list, digest, sources, watch, writers: self.writers.clone() })
    }

    /// Sends a path that may have changed. Returns `None` if it was removed or replaced since the survey.
    fn send(
        &self,
        path: &[u8],
        (entry, source): (Entry, Source),
        reading: &Reading<'_>,
        earlier: &Changes,
        out: &mut impl FrameOutput,
    ) -> io::Result<Option<(Entry, Source)>> {
        let sent = match &entry.kind {
            Kind::File { .. } => self.file(path, &source, reading, out)?,
            Kind::Link(first) if earlier.get(first).is_none_or(Option::is_none) => None,
            _ => {
                if is_changed(&self.list, path, &entry) {
                    out.put(Frame::Put(path.to_vec(), entry.clone()))?;
                }
                Some((entry, source))
            }
        };
        if sent.is_none() {
            out.put(Frame::Remove(path.to_vec()))?;
        }
        Ok(sent)
    }

    /// True if an asynchronous write may still change a file without changing its stamp. Must be called before the file is read.
    fn is_unsettled(&self, source: &Source, reading: &Reading<'_>) -> bool {
        let is_recent = source.stamp.is_some_and(|stamp| !stamp.is_before(reading.began - SLOWEST_WRITE));
        let is_open = |writers: &Arc<dyn DirectWriters>| reading.direct.get_or_init(|| writers.files()).contains(&source.inode);
        is_recent && self.writers.as_ref().is_some_and(is_open)
    }

    /// Sends the changed blocks of a file. Returns `None` if the file no longer exists.
    fn file(
        &self,
        path: &[u8],
        surveyed: &Source,
        reading: &Reading<'_>,
        out: &mut impl FrameOutput,
    ) -> io::Result<Option<(Entry, Source)>> {
        let item = match open_path(reading.root, path, OFlags::PATH | OFlags::NOFOLLOW) {
            Ok(item) => item,
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => return Ok(None),
            Err(e) => return Err(named(path, &e.into())),
        };
        let stat = fstat(&item)?;
        if !is(stat.st_mode, FileType::RegularFile) {
            return Ok(None);
        }
        let read = |e: io::Error| named(path, &e);
        let file = reopen(&item).map_err(read)?;
        let mut source = Source::new(&stat, reading.began);
        if self.is_unsettled(&source, reading) {
            source.stamp = None;
        }
        await_writes(&file);
        let mut entry = describe(&item, &stat, Vec::new()).map_err(read)?;
        out.put(Frame::Put(path.to_vec(), entry.clone()))?;
        let old = match self.list.entries.get(path) {
            Some(Entry { kind: Kind::File { blocks, .. }, .. }) => blocks.as_slice(),
            _ => &[],
        };
        let mut layout = None;
        if let Kind::File { size, blocks } = &mut entry.kind {
            let watch = self.watch.as_ref().filter(|_| *size >= LARGE);
            layout = watch.map(|watch| Layout { size: *size, extents: watch.log.disk.extents(&file) });
            let known =
                reading.sent.get(path).filter(|known| known.inode == source.inode).and_then(|known| known.layout.as_ref());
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
        source.layout = layout.map(Arc::new);
        // The rest of the file may be missing, or it was replaced while its other names still refer to this one.
        let is_unread = (reading.is_over)() || source.inode != surveyed.inode;
        Ok(Some((entry, if is_unread { surveyed.unread() } else { source })))
    }
}

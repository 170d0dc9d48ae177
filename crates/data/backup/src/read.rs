//! Restores a backup: a stream of frames for a [`TreeReceiver`], which creates the files. Files with a lost block are left out.

use std::collections::BTreeSet;
use std::io;
use std::ops::Bound;
use std::sync::atomic::Ordering;
use std::sync::mpsc;

use rustix::process::{getegid, geteuid};
use skep_archive::pass::{
    BlockHash, Entry, FileList, Frame, HOLE, Kind, MAX_BLOCKS, MAX_FILES, NOTHING, SimilarTree, TreeReceiver,
};

use crate::blocks::{self, HASHES, Item};
use crate::index::BlockIndex;
use crate::lost::Losses;
use crate::repository::{Backup, Repository};
use crate::unhex;
use crate::write::Counters;

/// Bytes of the frames that are passed to the receiver at once, and those that a frame without data counts.
const BATCH: usize = 1 << 20;
const ENTRY: usize = 1 << 10;
/// Max batches that wait for the receiver: a pack, so that it has work during the download of the next one.
const AHEAD: usize = 16;

fn malformed(text: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the backup cannot be restored: {text}"))
}

/// Returns the hashes of a file's blocks, or `None` if some of them are lost.
fn hashes(index: &mut BlockIndex, count: usize, listed: Vec<BlockHash>) -> io::Result<Option<Vec<BlockHash>>> {
    if count <= HASHES {
        return Ok(Some(listed));
    }
    let mut all = Vec::with_capacity(count);
    for hash in listed {
        let expected = (all.len() + HASHES).min(count);
        if hash == HOLE {
            all.resize(expected, HOLE);
            continue;
        }
        let Some(part) = index.get(&hash)? else { return Ok(None) };
        all.extend(part.as_chunks().0);
        if all.len() != expected {
            return Err(malformed("wrong number of hashes"));
        }
    }
    Ok(Some(all))
}

/// Adds the directories above a path whose descriptions are lost. Only this user can enter them.
fn add_parents(list: &mut FileList, path: &[u8], time: i64) {
    let owner = (geteuid().as_raw(), getegid().as_raw());
    let slashes = path.iter().enumerate().filter(|(_, byte)| **byte == b'/').map(|(at, _)| at);
    for end in std::iter::once(0).chain(slashes) {
        let directory = || Entry { kind: Kind::Directory, mode: 0o700, owner, time: (time, 0), attributes: Vec::new() };
        list.entries.entry(path[..end].to_vec()).or_insert_with(directory);
    }
}

/// Reads the list of files, within the limits of a receiver. Returns what is left of it.
fn file_list(index: &mut BlockIndex, backup: &Backup) -> io::Result<(FileList, Losses)> {
    let parts = unhex(&backup.list).filter(|parts| parts.len() % HOLE.len() == 0);
    let parts = parts.ok_or_else(|| malformed("malformed list of blocks"))?;
    let mut begin = Vec::new();
    Frame::Begin { base: NOTHING, block: backup.block }.write(&mut begin)?;
    Frame::read(&mut begin.as_slice())?;
    let (mut list, mut losses, mut all) = (FileList::new(backup.block), Losses::default(), 0);
    for part in parts.as_chunks().0 {
        // Earlier releases have stored paths that cannot be read.
        let Some(Ok(items)) = index.get(part)?.map(|bytes| blocks::read(bytes, backup.block)) else {
            losses.is_list_damaged = true;
            add_parents(&mut list, b"", backup.time);
            continue;
        };
        for Item { path, mut entry, count, hashes: listed } in items {
            all += count as u64;
            if all > MAX_BLOCKS || list.entries.len() >= MAX_FILES {
                return Err(malformed(&format!("it has more than {MAX_FILES} files or {MAX_BLOCKS} blocks")));
            }
            if let Kind::File { blocks, .. } = &mut entry.kind {
                let Some(found) = hashes(index, count, listed)? else {
                    losses.add(&path);
                    continue;
                };
                *blocks = found;
            }
            if losses.is_list_damaged {
                add_parents(&mut list, &path, backup.time);
            }
            list.entries.insert(path, entry);
        }
    }
    if losses.is_empty() && hex::encode(list.digest()) != backup.digest {
        return Err(malformed("the file list does not match its digest"));
    }
    Ok((list, losses))
}

/// Returns what a restore would lack. Blocks in the `intact` packs are not read.
pub(crate) fn losses(index: &mut BlockIndex, backup: &Backup, intact: &BTreeSet<String>) -> io::Result<Losses> {
    let (list, mut losses) = file_list(index, backup)?;
    let mut lost = BTreeSet::new();
    for (path, entry) in &list.entries {
        let mut is_lost = matches!(&entry.kind, Kind::Link(first) if lost.contains(first) || !list.entries.contains_key(first));
        if let Kind::File { blocks, .. } = &entry.kind {
            for hash in blocks.iter().filter(|hash| **hash != HOLE) {
                is_lost = is_lost || !index.has(hash, intact)?;
            }
        }
        if is_lost {
            lost.insert(path);
            losses.add(path);
        }
    }
    losses.cause = index.damage.clone().unwrap_or_default();
    Ok(losses)
}

/// The files of a backup, whose contents are not read yet.
pub struct BackupTree {
    index: BlockIndex,
    list: FileList,
    losses: Losses,
    /// Blocks that these files have are not downloaded.
    pub similar: Option<SimilarTree>,
}

impl std::fmt::Debug for BackupTree {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BackupTree").field("losses", &self.losses).finish_non_exhaustive()
    }
}

impl Repository {
    /// Reads the list of a backup's files.
    ///
    /// # Errors
    /// Those of the storage, and a malformed list.
    pub fn tree(&self, backup: &Backup) -> io::Result<BackupTree> {
        let mut index = BlockIndex::open(self, backup)?;
        file_list(&mut index, backup).map(|(list, losses)| BackupTree { index, list, losses, similar: None })
    }
}

impl BackupTree {
    /// Returns the files.
    #[must_use]
    pub fn files(&self) -> &FileList {
        &self.list
    }

    pub(crate) fn into_files(self) -> FileList {
        self.list
    }

    /// Returns the files that the list has lost.
    #[must_use]
    pub fn losses(&self) -> &Losses {
        &self.losses
    }

    /// Leaves out some paths. Their directories and first names must stay if others need them.
    pub fn retain(&mut self, is_wanted: impl Fn(&[u8]) -> bool) {
        self.list.entries.retain(|path, _| is_wanted(path));
    }

    /// Returns the bytes that the files take on a disk, at least.
    #[must_use]
    pub fn space(&self) -> u64 {
        let of = |entry: &Entry| match &entry.kind {
            Kind::File { size, blocks } => {
                (blocks.iter().filter(|hash| **hash != HOLE).count() as u64 * self.list.block).min(*size)
            }
            _ => 0,
        };
        self.list.entries.values().map(of).sum()
    }

    /// Creates the intact files. Returns the others: unless there are none, the caller must report a failure.
    ///
    /// # Errors
    /// Those of the storage and the receiver, and a cancellation. The files are incomplete then.
    pub fn restore(self, files: &mut TreeReceiver, counters: &Counters) -> io::Result<Losses> {
        let Self { index, list, losses, similar } = self;
        let mut batch = vec![Frame::Begin { base: NOTHING, block: list.block }].into_iter();
        let mut stream = RestoreStream { index, similar, list, losses, counters, path: None, next: 0, has_ended: false };
        // One thread downloads and unpacks, while the other one writes.
        let (sender, batches) = mpsc::sync_channel(AHEAD);
        let next = move || loop {
            match batch.next() {
                Some(frame) => return Ok(frame),
                None => batch = batches.recv().map_err(io::Error::other).flatten().map(Vec::into_iter)?,
            }
        };
        let reading = &mut stream;
        std::thread::scope(|scope| {
            scope.spawn(move || while !reading.has_ended && sender.send(reading.next_batch()).is_ok() {});
            // Dropping the function ends the other thread.
            files.apply_frames(&mut { next }, u64::MAX)
        })?;
        Ok(Losses { cause: stream.index.damage.unwrap_or_default(), ..stream.losses })
    }
}

/// The frames that create the files of a backup.
struct RestoreStream<'a> {
    index: BlockIndex,
    similar: Option<SimilarTree>,
    /// The files. Lost ones are removed, so that the receiver can compare the digest of the others.
    list: FileList,
    losses: Losses,
    counters: &'a Counters,
    /// The latest path, and the number of its next block.
    path: Option<Vec<u8>>,
    next: usize,
    /// The last frame or an error was returned.
    has_ended: bool,
}

impl RestoreStream<'_> {
    /// Returns the next block of the latest file, or its removal if the block is lost.
    fn content(&mut self) -> io::Result<Option<Frame>> {
        let Some(path) = &self.path else { return Ok(None) };
        let Some(Entry { kind: Kind::File { blocks, size }, .. }) = self.list.entries.get(path) else { return Ok(None) };
        // A new file consists of holes.
        let Some((number, hash)) = blocks.iter().enumerate().skip(self.next).find(|(_, hash)| **hash != HOLE) else {
            return Ok(None);
        };
        self.next = number + 1;
        let start = number as u64 * self.list.block;
        let bytes =
            match self.similar.as_mut().and_then(|files| files.block(path, start, self.list.block.min(size - start), hash)) {
                None => self.index.get(hash)?.map(<[u8]>::to_vec),
                found => found,
            };
        if let Some(bytes) = bytes {
            self.counters.read.fetch_add(bytes.len() as u64, Ordering::Relaxed);
            return Ok(Some(Frame::Data { index: number as u64, bytes }));
        }
        self.list.entries.remove(path);
        self.losses.add(path);
        Ok(Some(Frame::Remove(path.clone())))
    }

    fn next_frame(&mut self) -> io::Result<Frame> {
        if let Some(frame) = self.content()? {
            return Ok(frame);
        }
        loop {
            let after = self.path.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
            let Some((path, entry)) = self.list.entries.range::<[u8], _>((after, Bound::Unbounded)).next() else {
                self.has_ended = true;
                return Ok(Frame::End(self.list.digest()));
            };
            let (path, entry) = (path.clone(), entry.clone());
            self.path = Some(path.clone());
            self.next = 0;
            if !matches!(&entry.kind, Kind::Link(first) if !self.list.entries.contains_key(first)) {
                return Ok(Frame::Put(path, entry));
            }
            self.list.entries.remove(&path);
            self.losses.add(&path);
        }
    }

    fn next_batch(&mut self) -> io::Result<Vec<Frame>> {
        let (mut frames, mut size) = (Vec::new(), 0);
        while !self.has_ended && size < BATCH {
            let is_cancelled = self.counters.is_cancelled.load(Ordering::Relaxed);
            let frame = if is_cancelled { Err(io::Error::other("the restore was cancelled")) } else { self.next_frame() };
            let frame = frame.inspect_err(|_| self.has_ended = true)?;
            size += if let Frame::Data { bytes, .. } = &frame { bytes.len() } else { ENTRY };
            frames.push(frame);
        }
        Ok(frames)
    }
}

//! Restores a backup: a stream of frames for a [`TreeReceiver`], which creates the files. Files with a lost block are left out.

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::ops::Bound;
use std::sync::atomic::Ordering;

use rustix::process::{getegid, geteuid};
use skep_archive::pass::{BlockHash, Entry, FileList, Frame, HOLE, Kind, MAX_BLOCKS, MAX_FILES, NOTHING, TreeReceiver};

use crate::blocks::{self, HASHES, Item};
use crate::index::BlockIndex;
use crate::lost::Losses;
use crate::repository::{Backup, Repository};
use crate::unhex;
use crate::write::Counters;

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

impl Repository {
    /// Creates the intact files of a backup. Returns the others: unless there are none, the caller must report a failure.
    ///
    /// # Errors
    /// Those of the storage and the receiver, and a cancellation. The files are incomplete then.
    pub fn restore(&self, backup: &Backup, files: &mut TreeReceiver, counters: &Counters) -> io::Result<Losses> {
        let mut index = BlockIndex::open(self, backup)?;
        let (list, losses) = file_list(&mut index, backup)?;
        let mut out = Vec::new();
        Frame::Begin { base: NOTHING, block: backup.block }.write(&mut out)?;
        let mut stream = RestoreStream { index, list, losses, counters, path: None, next: 0, out, at: 0, has_ended: false };
        files.apply(&mut stream, u64::MAX)?;
        Ok(Losses { cause: stream.index.damage.unwrap_or_default(), ..stream.losses })
    }
}

/// The frames that create the files of a backup.
struct RestoreStream<'a> {
    index: BlockIndex,
    /// The files. Lost ones are removed, so that the receiver can compare the digest of the others.
    list: FileList,
    losses: Losses,
    counters: &'a Counters,
    /// The latest path, and the number of its next block.
    path: Option<Vec<u8>>,
    next: usize,
    /// The frame that is being read.
    out: Vec<u8>,
    at: usize,
    has_ended: bool,
}

impl RestoreStream<'_> {
    /// Returns the next block of the latest file, or its removal if the block is lost.
    fn content(&mut self) -> io::Result<Option<Frame>> {
        let Some(path) = &self.path else { return Ok(None) };
        let Some(Entry { kind: Kind::File { blocks, .. }, .. }) = self.list.entries.get(path) else { return Ok(None) };
        // A new file consists of holes.
        let Some((number, hash)) = blocks.iter().enumerate().skip(self.next).find(|(_, hash)| **hash != HOLE) else {
            return Ok(None);
        };
        self.next = number + 1;
        if let Some(bytes) = self.index.get(hash)? {
            self.counters.read.fetch_add(bytes.len() as u64, Ordering::Relaxed);
            return Ok(Some(Frame::Data { index: number as u64, bytes: bytes.to_vec() }));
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
}

impl Read for RestoreStream<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.at == self.out.len() && !self.has_ended {
            if self.counters.is_cancelled.load(Ordering::Relaxed) {
                // Not `Interrupted`, after which readers try again.
                return Err(io::Error::other("the restore was cancelled"));
            }
            let frame = self.next_frame()?;
            self.at = 0;
            self.out.clear();
            frame.write(&mut self.out)?;
        }
        let length = buffer.len().min(self.out.len() - self.at);
        buffer[..length].copy_from_slice(&self.out[self.at..self.at + length]);
        self.at += length;
        Ok(length)
    }
}

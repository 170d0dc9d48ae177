//! Packs: objects with many blocks.
//!
//! ```text
//! segment … segment directory length
//! ```
//!
//! A segment contains blocks with their lengths. It is compressed and encrypted as a whole, and can be read without the rest of the
//! pack. The directory contains the length of each segment, and the hashes of its blocks. The last 4 bytes are the directory's length.

use std::io;

use skep_archive::pass::{BlockHash, hash};

use crate::damaged;
use crate::seal::ObjectKey;
use crate::storage::{Part, Storage};

/// Max size of a pack in bytes before its compression, unless a single block is larger.
pub(crate) const PACK: usize = 16 << 20;
/// Size in bytes at which a segment is complete. A restore of files that changed a little each day reads single segments of many packs,
/// so they are short.
const SEGMENT: usize = 256 << 10;
/// Max size of a block in bytes: a block of a file of 64 TiB, or a part of the file list.
pub(crate) const MAX_BLOCK: usize = 24 << 20;
/// Max number of blocks in a pack, so that directories stay below 2 MiB. Small files have small blocks.
const MAX_BLOCKS: usize = 64 << 10;
/// Max size of a directory in bytes: its hashes, and 8 bytes for each segment.
const MAX_DIRECTORY: u32 = 2 << 20;
/// Bytes that are read first. Most directories are shorter.
const TAIL: u64 = 64 << 10;
/// Number of the directory among the encrypted parts.
pub(crate) const DIRECTORY: u32 = u32::MAX;

/// A pack that is being filled. Compression and encryption follow at its end, so another thread can do them.
pub(crate) struct PackWriter {
    key: ObjectKey,
    /// The segments, each with the hashes of its blocks.
    segments: Vec<(Vec<u8>, Vec<BlockHash>)>,
    blocks: usize,
    size: usize,
}

fn number(length: usize) -> io::Result<u32> {
    u32::try_from(length).map_err(|_| io::Error::other("a block is larger than 4 GiB"))
}

impl PackWriter {
    pub(crate) fn new(key: ObjectKey) -> Self {
        Self { key, segments: Vec::new(), blocks: 0, size: 0 }
    }

    /// True if a block must go to another pack.
    pub(crate) fn is_full(&self, block: usize) -> bool {
        self.blocks >= MAX_BLOCKS || (self.blocks > 0 && self.size + block > PACK - SEGMENT)
    }

    pub(crate) fn add(&mut self, hash: BlockHash, block: &[u8]) -> io::Result<()> {
        let open = self.segments.pop_if(|(bytes, _)| bytes.len() < SEGMENT);
        let (mut bytes, mut hashes) = open.unwrap_or_else(|| (Vec::with_capacity(SEGMENT + 2 * block.len()), Vec::new()));
        bytes.extend(number(block.len())?.to_le_bytes());
        bytes.extend_from_slice(block);
        hashes.push(hash);
        self.segments.push((bytes, hashes));
        (self.blocks, self.size) = (self.blocks + 1, self.size + size_of::<u32>() + block.len());
        Ok(())
    }

    /// Returns the content of the object.
    pub(crate) fn finish(self) -> io::Result<Vec<u8>> {
        let (mut out, mut directory) = (Vec::with_capacity(self.size), Vec::new());
        for (index, (bytes, hashes)) in (0..).zip(self.segments) {
            let sealed = self.key.seal(index, &bytes)?;
            directory.extend(number(sealed.len())?.to_le_bytes());
            directory.extend(number(hashes.len())?.to_le_bytes());
            directory.extend(hashes.as_flattened());
            out.extend(sealed);
        }
        let directory = self.key.seal(DIRECTORY, &directory)?;
        out.extend(&directory);
        out.extend(number(directory.len())?.to_le_bytes());
        Ok(out)
    }
}

/// Position of a segment in its pack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Segment {
    pub(crate) start: u64,
    pub(crate) length: u32,
}

/// Takes a number from the beginning of some bytes.
fn take(bytes: &mut &[u8]) -> Option<u32> {
    let (number, rest) = bytes.split_first_chunk::<4>()?;
    *bytes = rest;
    Some(u32::from_le_bytes(*number))
}

/// The directory of a pack.
pub(crate) struct Directory {
    /// The segments with the hashes of their blocks.
    pub(crate) segments: Vec<(Segment, Vec<BlockHash>)>,
    /// Size in bytes that the pack had when it was written.
    pub(crate) size: u64,
}

/// Returns the number of bytes of the directory and its length, given the end of a pack.
fn directory_length(tail: &[u8], name: &str) -> io::Result<usize> {
    let length = tail.last_chunk::<4>().map(|length| u32::from_le_bytes(*length)).filter(|length| *length <= MAX_DIRECTORY);
    length.map(|length| length as usize + 4).ok_or_else(|| damaged(name, "it is incomplete"))
}

/// Reads the directory of a pack.
pub(crate) fn directory(storage: &dyn Storage, name: &str, key: &ObjectKey) -> io::Result<Directory> {
    let mut tail = storage.read(name, Part::Last(TAIL))?;
    let length = directory_length(&tail, name)?;
    if length > tail.len() {
        tail = storage.read(name, Part::Last(length as u64))?;
    }
    decode(&tail, name, key)
}

/// Decodes the directory at the end of some bytes.
fn decode(tail: &[u8], name: &str, key: &ObjectKey) -> io::Result<Directory> {
    let short = || damaged(name, "it is incomplete");
    let all = directory_length(tail, name)?;
    let from = tail.len().checked_sub(all).ok_or_else(short)?;
    let plain = key.open(DIRECTORY, &tail[from..tail.len() - 4], MAX_DIRECTORY as usize, name)?;
    let (mut bytes, mut segments, mut start) = (plain.as_slice(), Vec::new(), 0);
    while !bytes.is_empty() {
        let (length, count) = take(&mut bytes).zip(take(&mut bytes)).ok_or_else(short)?;
        let (hashes, rest) = bytes.split_at_checked(count as usize * size_of::<BlockHash>()).ok_or_else(short)?;
        bytes = rest;
        segments.push((Segment { start, length }, hashes.as_chunks().0.to_vec()));
        start += u64::from(length);
    }
    Ok(Directory { segments, size: start + all as u64 })
}

/// Reads a whole pack, and compares each block with its hash. Returns the size in bytes.
pub(crate) fn verify(storage: &dyn Storage, name: &str, key: &ObjectKey) -> io::Result<u64> {
    let bytes = storage.read(name, Part::All)?;
    let (found, mut rest) = (decode(&bytes, name, key)?, bytes.as_slice());
    if found.size != bytes.len() as u64 {
        return Err(damaged(name, "its size does not match the recorded one"));
    }
    for (number, (segment, hashes)) in (0..).zip(&found.segments) {
        let blocks = Blocks::open(key, number, rest.split_off(..segment.length as usize).unwrap_or_default(), name)?;
        if hashes.iter().any(|hash| blocks.get(hash).is_none()) {
            return Err(damaged(name, "a block does not match its digest"));
        }
    }
    Ok(found.size)
}

/// True if a pack has this size, for a storage that lists none: from its last byte on, there is exactly one.
pub(crate) fn has_size(storage: &dyn Storage, name: &str, size: u64) -> io::Result<bool> {
    Ok(storage.read(name, Part::Range { start: size.saturating_sub(1), length: 2 })?.len() == 1)
}

/// A decrypted segment.
pub(crate) struct Blocks {
    bytes: Vec<u8>,
    /// Start and end of each block, in the order of the hashes.
    places: Vec<(BlockHash, usize, usize)>,
}

impl Blocks {
    /// Decrypts a segment. The hashes are calculated from the blocks, so a block with a known hash is undamaged.
    pub(crate) fn open(key: &ObjectKey, number: u32, sealed: &[u8], name: &str) -> io::Result<Self> {
        let bytes = key.open(number, sealed, SEGMENT + MAX_BLOCK, name)?;
        let (mut rest, mut places) = (bytes.as_slice(), Vec::new());
        while !rest.is_empty() {
            let length = take(&mut rest).map(|length| length as usize).filter(|length| *length <= rest.len());
            let length = length.ok_or_else(|| damaged(name, "a block is incomplete"))?;
            let start = bytes.len() - rest.len();
            places.push((hash(&rest[..length]), start, start + length));
            rest = &rest[length..];
        }
        places.sort_unstable();
        Ok(Self { bytes, places })
    }

    /// Returns the size in memory.
    pub(crate) fn size(&self) -> usize {
        self.bytes.len() + self.places.len() * size_of::<(BlockHash, usize, usize)>()
    }

    pub(crate) fn get(&self, hash: &BlockHash) -> Option<&[u8]> {
        let at = self.places.binary_search_by(|(other, ..)| other.cmp(hash)).ok()?;
        self.bytes.get(self.places[at].1..self.places[at].2)
    }
}

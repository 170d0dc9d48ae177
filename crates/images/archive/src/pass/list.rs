//! Descriptions of file trees, and the difference between two of them. Pure.

use std::collections::BTreeMap;
use std::io;

use super::frame::{put_bytes, put_number};

/// Hash of a block. 16 bytes make an accidental collision as unlikely as a failure of the hardware.
pub type BlockHash = [u8; 16];
/// The hash of a block that contains only zeros. Such blocks are not sent, and become holes.
pub const HOLE: BlockHash = [0; 16];
/// Digest of a list of files.
pub type Digest = [u8; 32];

/// Smallest size of a block: the page size of PostgreSQL.
const MIN_BLOCK: u64 = 8 << 10;
/// Max number of blocks of a tree when its first pass begins. Their hashes take 64 MiB of memory on both hosts.
const FIRST_BLOCKS: u64 = 4 << 20;
/// Max number of blocks of a tree that grows during its passes.
pub const MAX_BLOCKS: u64 = 4 * FIRST_BLOCKS;
/// Max number of files of a tree. Their descriptions take about 500 MiB.
pub const MAX_FILES: usize = 2_000_000;

/// Returns the size of the blocks for a tree with files of this size in bytes.
#[must_use]
pub fn block_size(bytes: u64) -> u64 {
    (bytes / FIRST_BLOCKS).next_power_of_two().max(MIN_BLOCK)
}

/// Type of a path, with its content.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    /// A directory.
    Directory,
    /// A regular file.
    File {
        /// Size in bytes.
        size: u64,
        /// Hashes of its blocks.
        blocks: Vec<[u8; 16]>,
    },
    /// Another name of the file at this path, which is before it in the order of paths.
    Link(Vec<u8>),
    /// A symlink with its target.
    Symlink(Vec<u8>),
    /// A pipe or a device.
    Special {
        /// The type bits of its mode.
        kind: u32,
        /// Number of the device.
        device: u64,
    },
}

/// Description of a path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// Type and content.
    pub kind: Kind,
    /// Permissions with the set-user-ID, set-group-ID and sticky bits. For other names of a file, this and all following fields
    /// are 0.
    pub mode: u32,
    /// Owner: user and group.
    pub owner: (u32, u32),
    /// Time of the last modification: seconds and nanoseconds.
    pub time: (i64, u32),
    /// Extended attributes in the order of their names.
    pub attributes: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Entry {
    /// Returns a description without metadata.
    pub(super) fn of_kind(kind: Kind) -> Self {
        Self { kind, mode: 0, owner: (0, 0), time: (0, 0), attributes: Vec::new() }
    }

    /// True if the path in the copy keeps its inode when `old` becomes this entry. Otherwise it is removed and created again.
    pub(super) fn continues(&self, old: &Self) -> bool {
        match (&old.kind, &self.kind) {
            (Kind::Directory, Kind::Directory) | (Kind::File { .. }, Kind::File { .. }) => true,
            (old, new) => old == new,
        }
    }
}

/// Description of a file tree. Paths are relative to its top, which is the empty path.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FileList {
    /// Size of the blocks in bytes.
    pub block: u64,
    /// Entries by path. Directories are before their contents.
    pub entries: BTreeMap<Vec<u8>, Entry>,
}

impl FileList {
    /// Returns an empty list for blocks of this size.
    #[must_use]
    pub fn new(block: u64) -> Self {
        Self { block, entries: BTreeMap::new() }
    }

    /// Returns the size of all files in bytes.
    #[must_use]
    pub fn size(&self) -> u64 {
        let size = |entry: &Entry| if let Kind::File { size, .. } = entry.kind { size } else { 0 };
        self.entries.values().map(size).fold(0, u64::saturating_add)
    }

    /// Returns the number of blocks of all files.
    pub(super) fn blocks(&self) -> u64 {
        let count = |entry: &Entry| if let Kind::File { blocks, .. } = &entry.kind { blocks.len() as u64 } else { 0 };
        self.entries.values().map(count).sum()
    }

    /// Returns the digest of all descriptions and hashes.
    #[must_use]
    pub fn digest(&self) -> Digest {
        let (mut hash, mut text) = (blake3::Hasher::new(), Vec::new());
        put_number(&mut text, self.block);
        for (path, entry) in &self.entries {
            put_bytes(&mut text, path);
            entry.encode(&mut text);
            if let Kind::File { blocks, .. } = &entry.kind {
                text.extend(blocks.as_flattened());
            }
            hash.update(&text);
            text.clear();
        }
        *hash.finalize().as_bytes()
    }
}

/// Returns the paths that must be removed from a copy with the files `old` before it can get those of `new`.
pub fn removed<'a>(old: &'a FileList, new: &'a FileList) -> impl Iterator<Item = &'a [u8]> {
    let continues = |path: &Vec<u8>, entry: &Entry| new.entries.get(path).is_some_and(|new| new.continues(entry));
    old.entries.iter().filter(move |(path, entry)| !continues(path, entry)).map(|(path, _)| path.as_slice())
}

/// True if a path of a copy must be created or changed.
#[must_use]
pub fn is_changed(old: &FileList, path: &[u8], new: &Entry) -> bool {
    old.entries.get(path) != Some(new)
}

/// Returns the number of blocks of a file.
///
/// # Errors
/// The file has more than [`MAX_BLOCKS`].
pub fn count(size: u64, block: u64) -> io::Result<usize> {
    let count = size.div_ceil(block.max(1));
    let text = || io::Error::new(io::ErrorKind::FileTooLarge, "the file has grown too much since the first pass");
    usize::try_from(count).ok().filter(|_| count <= MAX_BLOCKS).ok_or_else(text)
}

/// Returns the hash of a block.
#[must_use]
pub fn hash(block: &[u8]) -> BlockHash {
    if is_zero(block) {
        return HOLE;
    }
    let mut out = HOLE;
    out.copy_from_slice(&blake3::hash(block).as_bytes()[..HOLE.len()]);
    out
}

/// True if a block contains only zeros.
pub(super) fn is_zero(block: &[u8]) -> bool {
    // Most other blocks differ in their first bytes.
    block.iter().all(|byte| *byte == 0)
}

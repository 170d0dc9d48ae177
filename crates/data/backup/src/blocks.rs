//! The file list of a backup as blocks.
//!
//! A block contains the frames of some paths, each followed by the hashes of the file's blocks. For large files, the hashes are in blocks
//! of their own, and the list contains the hashes of these. So a change stores only the blocks that lead to it.

use std::io::{self, Read};

use skep_archive::pass::{BlockHash, Entry, FileList, Frame, Kind, count, hash};

use crate::pack::MAX_BLOCK;

/// Number of hashes in a block with hashes. 8 KiB of changed content cost 1 KiB of hashes.
pub(crate) const HASHES: usize = 64;
/// Size in bytes at which a block of the list ends, unless a path ends it earlier.
const MAX_LIST: usize = 1 << 20;
/// Begins each block of the list, so that it does not consist of zeros only.
const LIST: u8 = 1;

/// True if a block of the list ends after this path. This depends only on the path, so the blocks after a new file stay the same.
fn ends(path: &[u8]) -> bool {
    blake3::hash(path).as_bytes()[0] == 0
}

/// Writes the file list. `store` stores a block and returns its hash.
pub(crate) fn write(list: &FileList, mut store: impl FnMut(&[u8]) -> io::Result<BlockHash>) -> io::Result<Vec<BlockHash>> {
    let (mut hashes, mut block) = (Vec::new(), vec![LIST]);
    for (path, entry) in &list.entries {
        let start = block.len();
        Frame::Put(path.clone(), entry.clone()).write(&mut block)?;
        // The limits of the reader apply, whatever they are.
        Frame::read(&mut &block[start..]).map_err(|e| {
            let path: String = String::from_utf8_lossy(path).chars().take(200).collect();
            io::Error::other(format!("{path:?} could not be restored ({e}): rename or remove it"))
        })?;
        if let Kind::File { blocks, .. } = &entry.kind {
            if blocks.len() <= HASHES {
                block.extend(blocks.as_flattened());
            } else {
                for part in blocks.chunks(HASHES) {
                    block.extend(store(part.as_flattened())?);
                }
            }
        }
        if block.len() > MAX_BLOCK {
            return Err(io::Error::other("the extended attributes of a file are too large"));
        }
        if block.len() >= MAX_LIST || ends(path) {
            hashes.push(store(&block)?);
            block.truncate(1);
        }
    }
    if block.len() > 1 {
        hashes.push(store(&block)?);
    }
    Ok(hashes)
}

/// A path of the list, with the hashes of its content.
pub(crate) struct Item {
    pub(crate) path: Vec<u8>,
    pub(crate) entry: Entry,
    /// Number of blocks of the file.
    pub(crate) count: usize,
    /// Hashes of the blocks, or of the blocks with their hashes if there are more than [`HASHES`].
    pub(crate) hashes: Vec<BlockHash>,
}

fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the file list of the backup is malformed")
}

/// Reads a block of the list.
pub(crate) fn read(bytes: &[u8], block: u64) -> io::Result<Vec<Item>> {
    let Some((&LIST, mut rest)) = bytes.split_first() else { return Err(malformed()) };
    let mut items = Vec::new();
    while !rest.is_empty() {
        let Frame::Put(path, entry) = Frame::read(&mut rest)? else { return Err(malformed()) };
        let (mut all, mut hashes) = (0, Vec::new());
        if let Kind::File { size, .. } = &entry.kind {
            all = count(*size, block)?;
            let here = if all <= HASHES { all } else { all.div_ceil(HASHES) };
            for _ in 0..here {
                let mut hash = BlockHash::default();
                rest.read_exact(&mut hash).map_err(|_| malformed())?;
                hashes.push(hash);
            }
        }
        items.push(Item { path, entry, count: all, hashes });
    }
    Ok(items)
}

/// Returns all hashes that a file list refers to: of contents, and of blocks with hashes.
pub(crate) fn references(list: &FileList) -> impl Iterator<Item = BlockHash> {
    list.entries.values().flat_map(|entry| {
        let blocks: &[BlockHash] = if let Kind::File { blocks, .. } = &entry.kind { blocks } else { &[] };
        let parts = if blocks.len() > HASHES { blocks.chunks(HASHES) } else { [].chunks(HASHES) };
        blocks.iter().copied().chain(parts.map(|part| hash(part.as_flattened())))
    })
}

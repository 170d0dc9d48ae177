//! Reads the blocks of one file for a pass.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;

use super::frame::{Frame, FrameOutput};
use super::list::{BlockHash, HOLE, count, hash};
use super::scan::named;

/// The content of an open file.
pub(super) struct Content<'a> {
    pub(super) file: &'a File,
    pub(super) size: u64,
    /// Start and end of the last known part that is not a hole.
    pub(super) data: (u64, u64),
    /// True if the remaining blocks must not be sent.
    pub(super) is_over: &'a dyn Fn() -> bool,
    /// True if the block with this start and length is known to be the same as in the last pass.
    pub(super) is_unchanged: &'a dyn Fn(u64, u64) -> bool,
}

impl Content<'_> {
    /// Sends the blocks that differ from the old ones, and returns the hashes of all.
    pub(super) fn send(
        mut self,
        path: &[u8],
        block: u64,
        old: &[BlockHash],
        out: &mut impl FrameOutput,
    ) -> io::Result<Vec<BlockHash>> {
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

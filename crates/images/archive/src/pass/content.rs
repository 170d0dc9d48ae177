//! Reads the blocks of one file for a pass.

use std::fs::File;
use std::io;
use std::num::NonZero;
use std::os::unix::fs::FileExt;
use std::sync::LazyLock;

use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;

use super::frame::{Frame, FrameOutput};
use super::list::{BlockHash, HOLE, count, hash};
use super::scan::named;

/// Max bytes that are read at once.
const BATCH: u64 = 4 << 20;
/// Min bytes for each thread, so that starting it costs less than it saves.
const PER_THREAD: usize = 1 << 20;

/// Consecutive blocks that were read.
#[derive(Default)]
struct Batch {
    first: u64,
    bytes: Vec<u8>,
    hashes: Vec<BlockHash>,
}

impl Batch {
    fn get(&self, index: u64, block: u64) -> Option<(BlockHash, &[u8])> {
        let at = usize::try_from(index.checked_sub(self.first)?).ok()?;
        Some((*self.hashes.get(at)?, self.bytes.chunks(usize::try_from(block).ok()?).nth(at)?))
    }
}

/// Reads some blocks and their hashes.
fn read_part(file: &File, start: u64, block: usize, (bytes, hashes): (&mut [u8], &mut [BlockHash])) -> io::Result<()> {
    let mut filled = 0;
    while filled < bytes.len() {
        match file.read_at(&mut bytes[filled..], start + filled as u64) {
            Ok(0) => break,
            Ok(length) => filled += length,
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    // The file has become shorter meanwhile.
    bytes[filled..].fill(0);
    hashes.iter_mut().zip(bytes.chunks(block)).for_each(|(out, bytes)| *out = hash(bytes));
    Ok(())
}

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
        let mut batch = Batch::default();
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
            if batch.get(index, block).is_none() {
                self.read(index, block, old.len() as u64, &mut batch).map_err(|e| named(path, &e))?;
            }
            let (new, bytes) = batch.get(index, block).unwrap_or((HOLE, &[]));
            match old.get(blocks.len()) {
                Some(old) if *old == new => {}
                None if new == HOLE => {}
                Some(_) if new == HOLE => out.put(Frame::Hole { index })?,
                _ => out.put_block(index, new, bytes)?,
            }
            blocks.push(new);
        }
        Ok(blocks)
    }

    /// Reads a block unless it is a hole, and those after it that must be read, too. The last pass had `known` blocks.
    fn read(&mut self, index: u64, block: u64, known: u64, batch: &mut Batch) -> io::Result<()> {
        static CORES: LazyLock<usize> = LazyLock::new(|| std::thread::available_parallelism().map_or(1, NonZero::get));
        let start = index * block;
        if self.size <= block {
            // Asking for holes would cost more than reading it.
            self.data = (0, self.size);
        } else if start >= self.data.1 {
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
        if self.size.min(start + block) <= self.data.0 {
            return Ok(());
        }
        let is_needed = |next: &u64| *next >= known || !(self.is_unchanged)(next * block, block);
        let further = (index + 1..self.data.1.min(start + BATCH).div_ceil(block)).take_while(is_needed).count();
        let [block, length] = [block, (self.size - start).min((further as u64 + 1) * block)]
            .map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        batch.first = index;
        batch.bytes.resize(length, 0);
        batch.hashes.resize(length.div_ceil(block), HOLE);
        let each = batch.hashes.len().div_ceil(*CORES).max(PER_THREAD.div_ceil(block));
        let parts = batch.bytes.chunks_mut(each * block).zip(batch.hashes.chunks_mut(each));
        let (file, mut parts) = (self.file, (start..).step_by(each * block).zip(parts));
        std::thread::scope(|scope| {
            let own = parts.next();
            let spawn = |(at, part)| std::thread::Builder::new().spawn_scoped(scope, move || read_part(file, at, block, part));
            let others = parts.map(spawn).collect::<io::Result<Vec<_>>>()?;
            own.map_or(Ok(()), |(at, part)| read_part(file, at, block, part))?;
            others.into_iter().try_for_each(|other| other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        })
    }
}

//! The journal on the standby's disk: segments whose names are their first positions.
//!
//! A sync of bytes that a file has had before needs no commit of the file system, which halves its time. So segments are filled with
//! zeros in advance, and are used again after their replay. The positions and checksums of the frames show where a segment ends.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Instant;

use skep_types::JournalId;
use skep_types::host::RESERVE;

use crate::invalid;
use crate::record::{Head, chain};

/// Bytes after which a segment is closed. A takeover replays it in a fraction of a second.
const SEGMENT: u64 = 8 << 20;
/// Bytes of zeros that are written at once.
const AHEAD: usize = 256 << 10;
/// Name of a segment that waits for its next use.
const SPARE: &str = "spare";

/// The segment that gets the next frames.
#[derive(Debug)]
struct OpenSegment {
    file: File,
    start: u64,
    /// Length of the file.
    filled: u64,
    began: Instant,
}

/// The segments of a journal.
#[derive(Debug)]
pub(crate) struct Log {
    dir: PathBuf,
    open: Option<OpenSegment>,
    /// The positions of the segments that wait for their replay.
    closed: VecDeque<Range<u64>>,
    /// The frames at the end that are not written yet.
    buffer: Vec<u8>,
    end: u64,
    synced: u64,
}

/// Returns the path of the segment that begins at a position.
pub(crate) fn segment_path(dir: &Path, start: u64) -> PathBuf {
    dir.join(format!("{start:020}"))
}

impl Log {
    /// Opens the segments in a directory, which may have none.
    pub(crate) fn open(dir: &Path, journal: JournalId) -> io::Result<Self> {
        let names = fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
        let mut starts: Vec<u64> = names.iter().filter_map(|name| name.to_str()?.parse().ok()).collect();
        starts.sort_unstable();
        let mut closed: VecDeque<_> = starts.array_windows().map(|[start, end]| *start..*end).collect();
        let mut end = 0;
        if let Some(&start) = starts.last() {
            let path = segment_path(dir, start);
            end = start + chain(&fs::read(&path)?, journal, start).map(|(_, frame)| frame.len() as u64).sum::<u64>();
            // A daemon that was killed may have left frames only in the cache.
            File::open(path)?.sync_all()?;
            closed.extend((end > start).then_some(start..end));
        }
        let mut log = Self { dir: dir.to_owned(), open: None, closed, buffer: Vec::new(), end, synced: end };
        // The name of the last segment is the only record of the end, also after all others are replayed.
        log.begin_segment().map(|()| log)
    }

    fn begin_segment(&mut self) -> io::Result<()> {
        let path = segment_path(&self.dir, self.end);
        if !path.exists() {
            // Without a spare one, the file is created.
            let _ = fs::rename(self.dir.join(SPARE), &path);
        }
        let file = File::options().write(true).create(true).truncate(false).open(path)?;
        File::open(&self.dir)?.sync_all()?;
        self.open = Some(OpenSegment { filled: file.metadata()?.len(), file, start: self.end, began: Instant::now() });
        Ok(())
    }

    pub(crate) fn synced(&self) -> u64 {
        self.synced
    }

    /// Returns the segments that wait for their replay.
    pub(crate) fn closed(&self) -> &VecDeque<Range<u64>> {
        &self.closed
    }

    /// Returns the time of the first frame in the open segment, if it has any.
    pub(crate) fn open_since(&self) -> Option<Instant> {
        self.open.as_ref().filter(|open| open.start < self.end).map(|open| open.began)
    }

    /// Adds a frame. One that the log has already is ignored: the primary sends all without an acknowledgement again.
    pub(crate) fn append(&mut self, head: &Head, frame: &[u8]) -> io::Result<()> {
        if head.position() < self.end {
            return Ok(());
        }
        if head.position() > self.end || !head.is_intact(frame) {
            return Err(invalid("a change is missing or damaged"));
        }
        if self.open.as_ref().is_some_and(|open| self.end - open.start >= SEGMENT) {
            self.close_segment()?;
        }
        if let Some(open) = self.open.as_mut().filter(|open| open.start == self.end) {
            let disk = rustix::fs::fstatvfs(&open.file)?;
            if disk.f_bavail.saturating_mul(disk.f_frsize) < RESERVE {
                return Err(io::Error::new(io::ErrorKind::StorageFull, "the disk has too little free space"));
            }
            open.began = Instant::now();
        }
        self.buffer.extend_from_slice(frame);
        self.end += frame.len() as u64;
        Ok(())
    }

    /// Passes the frames to the kernel.
    pub(crate) fn write(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let open = self.open.as_mut().ok_or_else(|| invalid("it has no open segment"))?;
        let (used, length) = (self.end - open.start, self.buffer.len());
        // Bulk writes would only be slower with the zeros.
        if used > open.filled && length < AHEAD {
            self.buffer.resize(length + AHEAD, 0);
        }
        let offset = used - length as u64;
        let written = open.file.write_all_at(&self.buffer, offset);
        open.filled = open.filled.max(offset + self.buffer.len() as u64);
        self.buffer.clear();
        written.inspect_err(|_| self.end -= length as u64)
    }

    /// Writes the frames to the disk.
    pub(crate) fn sync(&mut self) -> io::Result<()> {
        self.write()?;
        if let Some(open) = self.open.as_ref().filter(|_open| self.synced < self.end) {
            // A second sync would not report the error again.
            open.file.sync_data().inspect_err(|_| self.end = self.synced)?;
            self.synced = self.end;
        }
        Ok(())
    }

    /// Lets the replay have the open segment, if that has any frames.
    pub(crate) fn close_segment(&mut self) -> io::Result<()> {
        self.sync()?;
        if let Some(open) = self.open.take_if(|open| open.start < self.end) {
            self.closed.push_back(open.start..self.end);
            self.buffer = Vec::new();
        }
        if self.open.is_none() { self.begin_segment() } else { Ok(()) }
    }

    /// Removes the first closed segment after its replay.
    pub(crate) fn recycle(&mut self) -> io::Result<()> {
        let Some(segment) = self.closed.pop_front() else { return Ok(()) };
        fs::rename(segment_path(&self.dir, segment.start), self.dir.join(SPARE))
    }
}

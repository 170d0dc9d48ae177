//! Segment files of the log. Only the writer uses them.
//!
//! After a failed sync, the state of the file in the kernel's cache is unknown. The damaged end of the segment is
//! therefore cut off durably, and the next frame goes to a new segment.
//!
//! At least half a segment is allocated in advance. So a manager whose disk is full can still store an alert, and the removal of a service.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;

use super::LogError;
use super::end::{self, EndNote, LogEnd};
use super::frame::{self, FramePosition, LogChange};
use super::header::{HEAD, Header, VERSION};
use super::replay::{self, ReplayedLog};
use crate::keys::{KeyId, KeyRing, LogKey};
use crate::storage::read_all;
use crate::{Storage, StorageFile};

/// Directory of the segments.
pub(crate) const DIR: &str = "log";
const SUFFIX: &str = ".seg";
const NEW: &str = "log/new.tmp";

/// A closed segment.
#[derive(Debug)]
struct Closed {
    number: u64,
    highest: u64,
    size: u64,
    key: KeyId,
}

/// The segment that new frames are appended to.
#[derive(Debug)]
struct OpenSegment {
    file: Box<dyn StorageFile>,
    number: u64,
    size: u64,
    highest: u64,
    key: KeyId,
    /// There may be unacknowledged data after `size`.
    torn: bool,
    /// End of the blocks that this process has allocated in advance.
    reserved: u64,
}

impl OpenSegment {
    /// Allocates more blocks. Returns false if the disk is full.
    fn reserve(&mut self, bytes: u64) -> bool {
        let from = self.reserved.max(self.size);
        let result = self.file.reserve(from, bytes).inspect(|()| self.reserved = from + bytes);
        !result.as_ref().is_err_and(is_full)
    }
}

/// All segment files of the log.
#[derive(Debug)]
pub(crate) struct LogSegments {
    storage: Arc<dyn Storage>,
    key: LogKey,
    closed: VecDeque<Closed>,
    open: Option<OpenSegment>,
    segment_bytes: u64,
    end: EndNote,
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

fn segment_name(number: u64) -> String {
    format!("{DIR}/{number:016}{SUFFIX}")
}

pub(crate) fn fail<'a>(
    storage: &'a Arc<dyn Storage>,
    op: &'static str,
    name: &'a str,
) -> impl FnOnce(io::Error) -> LogError + 'a {
    move |source| LogError::Io { op, path: storage.locate(name), source }
}

impl LogSegments {
    /// Opens and reads the log. Creates the directory if necessary. The caller must hold the lock of the storage.
    pub(crate) fn open(
        storage: &Arc<dyn Storage>,
        keys: &KeyRing,
        segment_bytes: u64,
    ) -> Result<(Self, ReplayedLog), LogError> {
        storage.create_dir(DIR).map_err(fail(storage, "create directory", DIR))?;
        let mut numbers = Vec::new();
        for name in storage.list(DIR).map_err(fail(storage, "list directory", DIR))? {
            if let Some(n) = name.strip_suffix(SUFFIX).and_then(|n| n.parse::<u64>().ok()) {
                numbers.push(n);
            } else if NEW.ends_with(&name) {
                storage.remove(NEW).map_err(fail(storage, "remove", NEW))?;
            }
        }
        numbers.sort_unstable();
        let mut content = ReplayedLog::default();
        let mut disk = Self {
            storage: storage.clone(),
            key: keys.current.clone(),
            closed: VecDeque::new(),
            open: None,
            segment_bytes,
            end: EndNote::open(&**storage),
        };
        for (i, &number) in numbers.iter().enumerate() {
            let name = segment_name(number);
            let path = storage.locate(&name);
            if i > 0 && numbers[i - 1] + 1 != number {
                let what = format!("segment {} is missing", number - 1);
                return Err(LogError::Damaged { path, offset: 0, what });
            }
            let is_last = i + 1 == numbers.len();
            let file = storage.open(&name).map_err(fail(storage, "open", &name))?;
            let bytes = read_all(&*file).map_err(fail(storage, "read", &name))?;
            let read = replay::segment(&path, number, &bytes, is_last, keys, &mut content)?;
            if is_last {
                let torn = read.good < bytes.len() as u64 || read.good == 0;
                disk.open = Some(OpenSegment {
                    file,
                    number,
                    size: read.good,
                    highest: read.highest,
                    key: read.key,
                    torn,
                    reserved: 0,
                });
            } else {
                disk.closed.push_back(Closed { number, highest: read.highest, size: read.good, key: read.key });
            }
        }
        content.finish().map_err(|what| LogError::Damaged { path: storage.locate(DIR), offset: 0, what })?;
        let found = disk.open.as_ref().map_or(LogEnd::default(), |open| LogEnd { segment: open.number, size: open.size });
        if let Some(noted) = disk.end.read().filter(|noted| *noted > found) {
            return Err(LogError::Shortened {
                path: storage.locate(&segment_name(noted.segment)),
                note: storage.locate(end::FILE),
            });
        }
        // The member may now act on everything that was read, so it must survive the next power failure.
        if let Some(o) = &disk.open {
            o.file.sync().map_err(fail(storage, "sync", DIR))?;
        }
        storage.sync_dir(DIR).map_err(fail(storage, "sync directory", DIR))?;
        disk.mend()?;
        Ok((disk, content))
    }

    /// Writes the records as one frame and syncs the file. A new segment begins with `head`, the state that older
    /// segments may contain apart from entries. After an error, the records count as not written, although they may be
    /// found after a crash. The caller can retry with the same or with other records.
    pub(crate) fn commit(&mut self, records: &[LogChange], head: &[LogChange]) -> Result<(), LogError> {
        self.mend()?;
        let key = self.key.id();
        let ahead = self.segment_bytes / 2;
        // Without space for the next segment, this one continues into its reserve.
        let is_new = self.open.as_mut().is_none_or(|o| (o.size >= self.segment_bytes && o.reserve(ahead)) || o.key != key);
        if is_new {
            self.begin(head)?;
        }
        let Some(open) = &mut self.open else { return Err(self.none_open()) };
        if open.reserved < open.size + ahead {
            open.reserve(ahead);
        }
        let mut buf = Vec::new();
        let name = segment_name(open.number);
        let storage = &self.storage;
        let position = FramePosition { segment: open.number, offset: open.size };
        frame::encode(records, &self.key, position, &mut buf).map_err(fail(storage, "encode", &name))?;
        open.torn = true;
        let written = open.file.write_at(open.size, &buf);
        if is_new && written.as_ref().is_err_and(is_full) {
            // The segment only repeats the state of the older ones, so `mend` can remove it. Otherwise each attempt would leave one.
            open.size = 0;
        }
        written.map_err(fail(storage, "append to", &name))?;
        open.file.sync().map_err(fail(storage, "sync", &name))?;
        open.torn = false;
        open.size += buf.len() as u64;
        open.highest = open.highest.max(highest(records));
        self.end.write(LogEnd { segment: open.number, size: open.size });
        Ok(())
    }

    fn none_open(&self) -> LogError {
        fail(&self.storage, "append to", DIR)(io::Error::other("no segment is open"))
    }

    /// Starts a new segment with a header and its first frame.
    fn begin(&mut self, head: &[LogChange]) -> Result<(), LogError> {
        let number = self.open.as_ref().map(|o| o.number).or(self.closed.back().map(|c| c.number)).map_or(1, |n| n + 1);
        self.close();
        let name = segment_name(number);
        let storage = self.storage.clone();
        let file = storage.create(&name).map_err(fail(&storage, "create", &name))?;
        // Size 0 means that the first frame is not synced yet, and that `mend` removes the file.
        let open =
            self.open.insert(OpenSegment { file, number, size: 0, highest: 0, key: self.key.id(), torn: true, reserved: 0 });
        let mut buf = Header { version: VERSION, key: open.key, number }.encode().to_vec();
        let position = FramePosition { segment: number, offset: HEAD as u64 };
        frame::encode(head, &self.key, position, &mut buf).map_err(fail(&storage, "encode", &name))?;
        open.file.write_at(0, &buf).map_err(fail(&storage, "append to", &name))?;
        open.file.sync().map_err(fail(&storage, "sync", &name))?;
        storage.sync_dir(DIR).map_err(fail(&storage, "sync directory", DIR))?;
        open.size = buf.len() as u64;
        open.torn = false;
        Ok(())
    }

    fn close(&mut self) {
        if let Some(o) = self.open.take() {
            if o.reserved > o.size {
                // After an error, the reserve is freed with the file.
                let _ = o.file.truncate(o.size);
            }
            self.closed.push_back(Closed { number: o.number, highest: o.highest, size: o.size, key: o.key });
        }
    }

    /// Removes the remains of a failed write and closes the segment.
    fn mend(&mut self) -> Result<(), LogError> {
        let Some(open) = self.open.as_ref().filter(|o| o.torn) else { return Ok(()) };
        let name = segment_name(open.number);
        let storage = &self.storage;
        if open.size == 0 {
            match storage.remove(&name) {
                Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(fail(storage, "remove", &name)(e)),
                _ => {}
            }
            storage.sync_dir(DIR).map_err(fail(storage, "sync directory", DIR))?;
            self.open = None;
            return Ok(());
        }
        open.file.truncate(open.size).map_err(fail(storage, "truncate", &name))?;
        open.file.sync().map_err(fail(storage, "sync", &name))?;
        self.close();
        Ok(())
    }

    /// Deletes the oldest segment if it contains no entries after `purged`. Returns true if a segment was deleted. The
    /// newest segment is always kept, because it contains the vote and the purged index.
    pub(crate) fn drop_one(&mut self, purged: u64) -> Result<bool, LogError> {
        if self.open.is_none() && self.closed.len() < 2 {
            return Ok(false);
        }
        self.drop_oldest(|c| c.highest <= purged)
    }

    /// Deletes the oldest segment if `unneeded` returns true for it.
    fn drop_oldest(&mut self, unneeded: impl Fn(&Closed) -> bool) -> Result<bool, LogError> {
        let Some(c) = self.closed.front().filter(|c| unneeded(c)) else { return Ok(false) };
        let name = segment_name(c.number);
        match self.storage.remove(&name) {
            // An earlier attempt may have deleted the file and failed later.
            Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(fail(&self.storage, "remove", &name)(e)),
            _ => {}
        }
        self.storage.sync_dir(DIR).map_err(fail(&self.storage, "sync directory", DIR))?;
        self.closed.pop_front();
        Ok(true)
    }

    /// Writes the whole log into one new segment that is encrypted with `key`, and deletes the old segments. `frames`
    /// contains all records; the first one must invalidate everything before it. After a crash, either the old or the
    /// new log is complete.
    pub(crate) fn rewrite(&mut self, key: &LogKey, frames: &[Vec<LogChange>]) -> Result<(), LogError> {
        self.mend()?;
        self.close();
        let number = self.closed.back().map_or(1, |c| c.number + 1);
        let storage = self.storage.clone();
        let file = storage.create(NEW).map_err(fail(&storage, "create", NEW))?;
        let mut size = 0;
        let mut buf = Header { version: VERSION, key: key.id(), number }.encode().to_vec();
        for records in frames {
            let position = FramePosition { segment: number, offset: size + buf.len() as u64 };
            frame::encode(records, key, position, &mut buf).map_err(fail(&storage, "encode", NEW))?;
            file.write_at(size, &buf).map_err(fail(&storage, "append to", NEW))?;
            size += buf.len() as u64;
            buf.clear();
        }
        file.sync().map_err(fail(&storage, "sync", NEW))?;
        let name = segment_name(number);
        storage.rename(NEW, &name).map_err(fail(&storage, "rename", &name))?;
        // From here on, the new segment can be found after a crash, so nothing may be written to the old ones.
        let highest = frames.iter().map(|f| highest(f)).max().unwrap_or(0);
        self.key = key.clone();
        self.closed.push_back(Closed { number, highest, size, key: key.id() });
        storage.sync_dir(DIR).map_err(fail(&storage, "sync directory", DIR))?;
        self.end.write(LogEnd { segment: number, size });
        while self.drop_oldest(|c| c.number < number)? {}
        Ok(())
    }

    /// Returns the number of segments, their total size in bytes, and the keys that they are encrypted with.
    pub(crate) fn usage(&self) -> (u64, u64, BTreeSet<KeyId>) {
        let open = self.open.iter().map(|o| (o.size, o.key));
        let all: Vec<_> = self.closed.iter().map(|c| (c.size, c.key)).chain(open).collect();
        (all.len() as u64, all.iter().map(|(s, _)| s).sum(), all.into_iter().map(|(_, k)| k).collect())
    }
}

/// Returns the highest index of the entries; 0 if there are none.
fn highest(records: &[LogChange]) -> u64 {
    records.iter().map(|r| if let LogChange::Entry(e) = r { e.log_id.index } else { 0 }).max().unwrap_or(0)
}

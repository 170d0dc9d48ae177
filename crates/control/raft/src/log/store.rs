//! Log storage for the consensus library: a copy in memory for reading, and a writer for the disk.
//!
//! The copy in memory contains the entries that are not replaced by a snapshot; [`crate::RaftConfig::snapshot_every`]
//! and [`crate::RaftConfig::snapshot_bytes`] limit its size. Callbacks are invoked after the sync.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Mutex};

use openraft::OptionalSend;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

use super::LogError;
use super::disk::LogSegments;
use super::frame::LogChange;
use super::replay::{ReplayedLog, entry_size};
use super::status::DiskStatus;
use super::writer::{Completion, LogWriter, QUEUE, Write, WriterRequest, size_of};
use crate::config::{Entry, LogId, TypeConfig, Vote};
use crate::storage::blocking;
use crate::sync::lock;
use crate::{KeyRing, LogKey, Storage};

/// Maximum size of the entries in a replication message in bytes. A message always contains at least one entry.
const BATCH_BYTES: usize = 2 * 1024 * 1024;

/// Log storage. Clones refer to the same log.
#[derive(Clone)]
pub(crate) struct LogStore {
    content: Arc<Mutex<ReplayedLog>>,
    queue: mpsc::Sender<WriterRequest>,
    shared: Arc<DiskStatus>,
}

/// Reads entries from the copy in memory.
#[derive(Clone)]
pub(crate) struct LogReader {
    content: Arc<Mutex<ReplayedLog>>,
}

impl LogStore {
    /// Starts the writer for an opened log. It ends when the last clone is dropped. The writer is a separate thread, or
    /// a task in simulations.
    fn start(
        storage: Arc<dyn Storage>,
        disk: LogSegments,
        content: ReplayedLog,
        shared: Arc<DiskStatus>,
        lock: Arc<dyn Send + Sync>,
    ) -> Result<Self, LogError> {
        let content = Arc::new(Mutex::new(content));
        let (queue, rx) = mpsc::channel(QUEUE);
        let writer = LogWriter::new(storage.clone(), disk, content.clone(), shared.clone(), lock);
        if storage.is_simulated() {
            crate::spawn(writer.run(rx));
        } else {
            let runtime = Handle::current();
            std::thread::Builder::new()
                .name("raft-log".into())
                .spawn(move || runtime.block_on(writer.run(rx)))
                .map_err(|source| LogError::Io { op: "start writer thread for", path: storage.locate("log"), source })?;
        }
        Ok(Self { content, queue, shared })
    }

    /// Opens the log and starts its writer, which keeps the storage locked until its last write is finished.
    pub(crate) async fn open(
        storage: &Arc<dyn Storage>,
        keys: &KeyRing,
        segment_bytes: u64,
        shared: Arc<DiskStatus>,
        lock: Arc<dyn Send + Sync>,
    ) -> Result<Self, LogError> {
        let (s, k) = (storage.clone(), keys.clone());
        let opened = blocking(storage, move || Ok(LogSegments::open(&s, &k, segment_bytes))).await;
        let (disk, content) = opened.map_err(|source| LogError::Io { op: "open", path: storage.locate("log"), source })??;
        Self::start(storage.clone(), disk, content, shared, lock)
    }

    /// Writes records and waits until they are on disk.
    async fn write(&self, records: Vec<LogChange>) -> io::Result<()> {
        let (tx, rx) = oneshot::channel();
        self.send(records, Completion::Reply(tx)).await?;
        rx.await.map_err(|_| gone())?
    }

    /// Passes records to the writer.
    async fn send(&self, records: Vec<LogChange>, done: Completion) -> io::Result<()> {
        let bytes = records.iter().map(size_of).sum();
        self.shared.add_waiting(bytes);
        self.queue.send(WriterRequest::Write(Write { records, bytes, done })).await.map_err(|_| gone())
    }

    /// Returns the index of the last purged entry, if there is one.
    pub(crate) fn purged(&self) -> Option<u64> {
        lock(&self.content).purged.map(|p| p.index)
    }

    /// Returns a reference that does not keep the writer running.
    pub(crate) fn weak(&self) -> WeakLog {
        WeakLog { content: self.content.clone(), queue: self.queue.downgrade() }
    }
}

/// Reference to the log that does not keep the writer running.
#[derive(Clone)]
pub(crate) struct WeakLog {
    content: Arc<Mutex<ReplayedLog>>,
    queue: mpsc::WeakSender<WriterRequest>,
}

impl WeakLog {
    /// Returns true if the entries after `index` take more than `limit` bytes of memory.
    pub(crate) fn exceeds(&self, index: Option<u64>, limit: u64) -> bool {
        let content = lock(&self.content);
        let first = index.map_or(0, |i| i + 1);
        content.bytes > limit && content.entries.range(first..).map(|(_, e)| entry_size(e) as u64).sum::<u64>() > limit
    }

    /// Returns the index up to which entries must be removed, so that the rest takes at most `keep` bytes. `None` if
    /// nothing must be removed.
    pub(crate) fn excess(&self, keep: u64) -> Option<u64> {
        let content = lock(&self.content);
        if content.bytes <= keep {
            return None;
        }
        let mut bytes = 0;
        for (index, e) in content.entries.iter().rev() {
            bytes += entry_size(e) as u64;
            if bytes > keep {
                return Some(*index);
            }
        }
        None
    }

    /// Re-encrypts the whole log with `key`.
    pub(crate) async fn rekey(&self, key: LogKey) -> io::Result<()> {
        let (tx, rx) = oneshot::channel();
        let queue = self.queue.upgrade().ok_or_else(gone)?;
        queue.send(WriterRequest::Rekey(key, tx)).await.map_err(|_| gone())?;
        drop(queue);
        rx.await.map_err(|_| gone())?
    }
}

fn gone() -> io::Error {
    io::Error::other("the raft log's writer has stopped")
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        Ok(lock(&self.content).entries.range(bounds(&range)).map(|(_, e)| e.clone()).collect())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(lock(&self.content).vote)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        let content = lock(&self.content);
        let mut out = Vec::new();
        let mut bytes = 0;
        if start < end {
            for e in content.entries.range(start..end).map(|(_, e)| e) {
                bytes += entry_size(e);
                if !out.is_empty() && bytes > BATCH_BYTES {
                    break;
                }
                out.push(e.clone());
            }
        }
        Ok(out)
    }
}

/// Converts a range for `BTreeMap::range`, which panics if the start is after the end.
fn bounds<RB: RangeBounds<u64>>(range: &RB) -> std::ops::Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(&s) => s,
        Bound::Excluded(&s) => s.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(&e) => e.saturating_add(1),
        Bound::Excluded(&e) => e,
        Bound::Unbounded => u64::MAX,
    };
    start..end.max(start)
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let c = lock(&self.content);
        Ok(LogState { last_purged_log_id: c.purged, last_log_id: c.last() })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        LogReader { content: self.content.clone() }
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        self.write(vec![LogChange::Vote(*vote)]).await?;
        lock(&self.content).vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        // The writer stores the value together with the next records.
        lock(&self.content).committed = committed;
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(lock(&self.content).committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut records = Vec::new();
        {
            let mut c = lock(&self.content);
            for e in entries {
                let r = LogChange::Entry(e);
                c.apply(r.clone()).map_err(io::Error::other)?;
                records.push(r);
            }
        }
        self.send(records, Completion::Flushed(callback)).await
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        lock(&self.content).apply(LogChange::Truncate(last_log_id)).map_err(io::Error::other)?;
        self.write(vec![LogChange::Truncate(last_log_id)]).await
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        lock(&self.content).apply(LogChange::Purge(log_id)).map_err(io::Error::other)?;
        self.write(vec![LogChange::Purge(log_id)]).await
    }
}

#[cfg(test)]
mod tests;

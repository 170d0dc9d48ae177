//! Writes the log to disk. Waiting writes are combined, and failed ones are retried. Data is acknowledged only after a
//! successful sync.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use openraft::storage::IOFlushed;
use tokio::sync::{mpsc, oneshot};

use super::LogError;
use super::disk::LogSegments;
use super::frame::LogChange;
use super::replay::{ReplayedLog, entry_size};
use super::status::DiskStatus;
use crate::config::{LogId, TypeConfig, Vote};
use crate::sync::lock;
use crate::{LogKey, Storage};

/// Capacity of the writer's queue. The consensus library itself limits the number of its unfinished writes.
pub(crate) const QUEUE: usize = 1024;
/// Size in bytes after which no further writes are added to a group commit. It keeps frames well below their maximum
/// size.
const GROUP_BYTES: usize = 8 * 1024 * 1024;
/// Delays between attempts. The first ones are short, so that a brief problem goes unnoticed; later ones avoid loading
/// a failing disk.
const BACK_OFF: [Duration; 5] = [
    Duration::from_millis(20),
    Duration::from_millis(50),
    Duration::from_millis(100),
    Duration::from_millis(250),
    Duration::from_millis(500),
];

/// Receiver of the result of a write.
pub(crate) enum Completion {
    Flushed(IOFlushed<TypeConfig>),
    Reply(oneshot::Sender<io::Result<()>>),
}

/// Records to write, with their approximate size in bytes.
pub(crate) struct Write {
    pub(crate) records: Vec<LogChange>,
    pub(crate) bytes: usize,
    pub(crate) done: Completion,
}

/// Request to the writer.
pub(crate) enum WriterRequest {
    Write(Write),
    /// Encrypt all data with this key, including existing data.
    Rekey(LogKey, oneshot::Sender<io::Result<()>>),
}

pub(crate) fn size_of(r: &LogChange) -> usize {
    match r {
        LogChange::Entry(e) => entry_size(e),
        _ => 64,
    }
}

/// The writer. It runs until all senders of its queue are dropped.
pub(crate) struct LogWriter {
    pub(crate) storage: Arc<dyn Storage>,
    pub(crate) disk: LogSegments,
    pub(crate) content: Arc<Mutex<ReplayedLog>>,
    pub(crate) shared: Arc<DiskStatus>,
    vote: Option<Vote>,
    purged: Option<LogId>,
    /// There may be segments that are no longer needed. They are deleted one at a time between group commits, because
    /// deleting hundreds of megabytes takes tens of milliseconds and would delay writes.
    dropping: bool,
    committed: Option<LogId>,
    /// Index of the last written entry.
    last: Option<u64>,
    /// Keeps the directory locked until the last write is finished.
    _lock: Arc<dyn Send + Sync>,
}

impl LogWriter {
    pub(crate) fn new(
        storage: Arc<dyn Storage>,
        disk: LogSegments,
        content: Arc<Mutex<ReplayedLog>>,
        shared: Arc<DiskStatus>,
        directory_lock: Arc<dyn Send + Sync>,
    ) -> Self {
        let c = lock(&content).clone();
        shared.set_usage(disk.usage());
        let last = c.last().map(|l| l.index);
        Self {
            storage,
            disk,
            content,
            shared,
            vote: c.vote,
            purged: c.purged,
            committed: c.committed,
            last,
            dropping: true,
            _lock: directory_lock,
        }
    }

    pub(crate) async fn run(mut self, mut queue: mpsc::Receiver<WriterRequest>) {
        let mut next = None;
        loop {
            let first = match next.take().or_else(|| queue.try_recv().ok()) {
                Some(w) => w,
                None if self.dropping => {
                    self.drop_one().await;
                    continue;
                }
                None => match queue.recv().await {
                    Some(w) => w,
                    None => break,
                },
            };
            match first {
                WriterRequest::Rekey(key, reply) => {
                    let r = self.rekey(&key);
                    self.storage.pause().await;
                    self.shared.set_usage(self.disk.usage());
                    // The requester may no longer be waiting.
                    drop(reply.send(r.map_err(io::Error::other)));
                }
                WriterRequest::Write(first) => {
                    // Group commit: write everything that is waiting as one frame with one sync.
                    let mut bytes = first.bytes;
                    let mut group = vec![first];
                    while bytes < GROUP_BYTES {
                        match queue.try_recv() {
                            Ok(WriterRequest::Write(w)) => {
                                bytes += w.bytes;
                                group.push(w);
                            }
                            Ok(other) => {
                                next = Some(other);
                                break;
                            }
                            Err(_) => break,
                        }
                    }
                    self.group(group, &queue).await;
                    if self.dropping {
                        self.drop_one().await;
                    }
                }
            }
        }
        self.update_committed();
        if let Err(e) = self.disk.commit(&[LogChange::Committed(self.committed)], &self.head()) {
            tracing::warn!(error = %e, "raft log: last write at shutdown failed");
        }
    }

    /// Updates the committed index, if its entry is on disk. The index is written together with other records and never
    /// causes a sync of its own.
    fn update_committed(&mut self) {
        let now = lock(&self.content).committed;
        if now.map(|c| c.index) <= self.last {
            self.committed = now;
        }
    }

    /// Returns the state that earlier segments may contain apart from entries. Every new segment begins with it, so
    /// that old segments can be deleted.
    fn head(&self) -> Vec<LogChange> {
        let vote = self.vote.map(LogChange::Vote);
        vote.into_iter().chain(self.purged.map(LogChange::Purge)).chain([LogChange::Committed(self.committed)]).collect()
    }

    /// Updates the writer's own state after a record was added to a group commit.
    fn track(&mut self, r: &LogChange) {
        match r {
            LogChange::Entry(e) => self.last = Some(e.log_id.index),
            LogChange::Truncate(after) => self.last = after.map(|l| l.index),
            LogChange::Purge(p) => {
                self.dropping = true;
                self.purged = Some(*p);
                self.last = self.last.max(Some(p.index));
            }
            LogChange::Vote(v) => self.vote = Some(*v),
            LogChange::Committed(_) => {}
        }
    }

    /// Writes a group of waiting writes and reports the result to each of them.
    async fn group(&mut self, group: Vec<Write>, queue: &mpsc::Receiver<WriterRequest>) {
        // Use the state before this group: a new vote must not be on disk before the records that are written together
        // with it.
        let head = self.head();
        let mut records = Vec::new();
        let mut completions = Vec::new();
        for w in group {
            w.records.iter().for_each(|r| self.track(r));
            records.extend(w.records);
            completions.push((w.done, w.bytes));
        }
        self.update_committed();
        records.push(LogChange::Committed(self.committed));
        let result = self.write_with_retry(&records, &head, queue).await;
        // Delete segments only if the record of the purge is on disk.
        self.dropping &= result.is_ok();
        for (done, bytes) in completions {
            self.shared.remove_waiting(bytes);
            let r = result.clone().map_err(io::Error::other);
            match done {
                Completion::Flushed(cb) => cb.io_completed(r),
                // The requester may no longer be waiting.
                Completion::Reply(tx) => drop(tx.send(r)),
            }
        }
    }

    /// Writes the records and retries until it succeeds. Fails only if the member is being stopped.
    async fn write_with_retry(
        &mut self,
        records: &[LogChange],
        head: &[LogChange],
        queue: &mpsc::Receiver<WriterRequest>,
    ) -> Result<(), String> {
        let mut stop = self.shared.stopping();
        let mut attempt = 0;
        loop {
            self.shared.begin();
            let r = self.disk.commit(records, head);
            self.storage.pause().await;
            self.shared.set_usage(self.disk.usage());
            let Err(e) = r else {
                self.shared.done();
                if attempt > 0 {
                    tracing::info!(attempts = attempt, "raft log: writes succeed again");
                }
                return Ok(());
            };
            let cause = e.to_string();
            if attempt == 0 {
                tracing::error!(error = %cause, "raft log: write failed; retrying");
            }
            self.shared.failed(&cause);
            if *stop.borrow() || queue.is_closed() || self.storage.is_dead() {
                return Err(cause);
            }
            let pause = BACK_OFF[attempt.min(BACK_OFF.len() - 1)];
            attempt += 1;
            tokio::select! {
                biased;
                _ = stop.changed() => {}
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// Deletes one segment that is no longer needed. After an error, the next purge tries again.
    async fn drop_one(&mut self) {
        let dropped = self.purged.map_or(Ok(false), |p| self.disk.drop_one(p.index));
        if let Err(e) = &dropped {
            tracing::warn!(error = %e, "raft log: deleting an old segment failed");
        }
        self.storage.pause().await;
        self.shared.set_usage(self.disk.usage());
        self.dropping = dropped.unwrap_or(false);
    }

    /// Rewrites the log with a new key.
    fn rekey(&mut self, key: &LogKey) -> Result<(), LogError> {
        self.update_committed();
        let mut frames = vec![[vec![LogChange::Truncate(None)], self.head()].concat()];
        {
            let content = lock(&self.content);
            let mut bytes = 0;
            let mut frame = Vec::new();
            // Later entries are still in the queue and will be written as separate records.
            for e in content.entries.values().take_while(|e| Some(e.log_id.index) <= self.last) {
                bytes += entry_size(e);
                frame.push(LogChange::Entry(e.clone()));
                if bytes >= GROUP_BYTES {
                    frames.push(std::mem::take(&mut frame));
                    bytes = 0;
                }
            }
            frames.push(frame);
        }
        self.disk.rewrite(key, &frames)
    }
}

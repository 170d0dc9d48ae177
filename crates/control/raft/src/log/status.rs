//! State of the disk, as published by the writer of the log.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::KeyId;
use crate::sync::lock;

/// Duration after which an unfinished write counts as stalled.
const STALLED: Duration = Duration::from_secs(1);
/// Time after the last stalled write until the disk counts as healthy again.
const CALM: Duration = Duration::from_secs(5);

/// Disk usage of the log.
#[derive(Debug, Clone, Default)]
pub(crate) struct LogUsage {
    pub(crate) segments: u64,
    pub(crate) bytes: u64,
    pub(crate) keys: BTreeSet<KeyId>,
}

#[derive(Debug, Default)]
struct State {
    usage: LogUsage,
    /// Start of the current write, including its failed attempts.
    busy: Option<Instant>,
    /// Error of the last attempt.
    cause: Option<String>,
    /// The last stalled write: start and end.
    slow: Option<(Instant, Instant)>,
    /// Number of bytes and number of writes that are waiting for the disk.
    waiting: (u64, u64),
}

/// State of the disk, shared between the writer and its observers.
#[derive(Debug)]
pub(crate) struct DiskStatus {
    state: Mutex<State>,
    /// Notified of each new write.
    written: Notify,
    stop: watch::Sender<bool>,
}

impl DiskStatus {
    pub(crate) fn new() -> Self {
        Self { state: Mutex::default(), written: Notify::new(), stop: watch::channel(false).0 }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // Every update is a single assignment, so the state is still valid after a panic.
        lock(&self.state)
    }

    pub(crate) fn usage(&self) -> LogUsage {
        self.lock().usage.clone()
    }

    pub(crate) fn set_usage(&self, usage: (u64, u64, BTreeSet<KeyId>)) {
        let (segments, bytes, keys) = usage;
        self.lock().usage = LogUsage { segments, bytes, keys };
    }

    /// Notes the start of a write. Has no effect on further attempts.
    pub(crate) fn begin(&self) {
        self.lock().busy.get_or_insert_with(Instant::now);
    }

    /// Notes that an attempt failed.
    pub(crate) fn failed(&self, cause: &str) {
        self.lock().cause = Some(cause.to_owned());
    }

    /// Notes that a write succeeded.
    pub(crate) fn done(&self) {
        let mut s = self.lock();
        if let Some(since) = s.busy.take().filter(|t| t.elapsed() >= STALLED) {
            let began = s.slow.filter(|(_, over)| over.elapsed() < CALM).map_or(since, |(began, _)| began);
            s.slow = Some((began, Instant::now()));
        }
        s.cause = None;
    }

    /// Returns the start and the cause of a stall, if there is one. A disk that was stalled until recently still
    /// counts, so that leadership does not move back and forth.
    pub(crate) fn stalled(&self) -> Option<(Instant, Option<String>)> {
        let s = self.lock();
        let slow = s.slow.filter(|(_, over)| over.elapsed() < CALM).map(|(began, _)| began);
        let busy = s.busy.filter(|t| t.elapsed() >= STALLED);
        busy.or(slow).map(|t| (slow.unwrap_or(t), s.cause.clone()))
    }

    /// Returns the start of the current write and the error of its last attempt.
    pub(crate) fn trouble(&self) -> Option<(Instant, Option<String>)> {
        let s = self.lock();
        s.busy.map(|since| (since, s.cause.clone()))
    }

    /// Counts a write that was passed to the writer.
    pub(crate) fn add_waiting(&self, bytes: usize) {
        let mut s = self.lock();
        s.waiting = (s.waiting.0 + bytes as u64, s.waiting.1 + 1);
        drop(s);
        self.written.notify_one();
    }

    /// Waits for a write that was passed to the writer since the last call. Only one task may wait.
    pub(crate) async fn written(&self) {
        self.written.notified().await;
    }

    /// True if no write is waiting or running, and the last stall is long over. The disk's state then stays the same until
    /// the next write.
    pub(crate) fn is_idle(&self) -> bool {
        let s = self.lock();
        s.waiting.1 == 0 && s.busy.is_none() && s.slow.is_none_or(|(_, over)| over.elapsed() >= CALM)
    }

    /// Counts a write that is finished.
    pub(crate) fn remove_waiting(&self, bytes: usize) {
        let mut s = self.lock();
        s.waiting = (s.waiting.0.saturating_sub(bytes as u64), s.waiting.1.saturating_sub(1));
    }

    /// Returns the number of bytes and the number of writes that are waiting for the disk.
    pub(crate) fn waiting(&self) -> (u64, u64) {
        self.lock().waiting
    }

    /// Ends all retries, because the member is being stopped.
    pub(crate) fn stop(&self) {
        self.stop.send_replace(true);
    }

    pub(crate) fn stopping(&self) -> watch::Receiver<bool> {
        self.stop.subscribe()
    }
}

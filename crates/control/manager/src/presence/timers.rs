//! The times at which the sessions of a manager are due to run. Messages may wait unread for a session that is overdue, so the silence
//! of its node counts only up to that time.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use skep_types::NodeId;
use skep_types::sync::lock;
use tokio::time::Instant;

/// The timers of all sessions.
#[derive(Debug, Default)]
pub(crate) struct SessionTimers {
    /// By node and number of the timer. A node has two sessions while it replaces one.
    due: Mutex<BTreeMap<(NodeId, u64), Instant>>,
    count: AtomicU64,
}

impl SessionTimers {
    /// Creates a timer that is not set.
    pub(crate) fn add(&self, node: NodeId) -> SessionTimer<'_> {
        SessionTimer { all: self, key: (node, self.count.fetch_add(1, Ordering::Relaxed)) }
    }

    /// Returns the time up to which this manager has listened to a node.
    pub(super) fn listened_until(&self, node: NodeId, now: Instant) -> Instant {
        lock(&self.due).range((node, 0)..=(node, u64::MAX)).map(|(_, due)| *due).fold(now, Instant::min)
    }
}

/// The timer of one session. Cleared when dropped.
pub(crate) struct SessionTimer<'a> {
    all: &'a SessionTimers,
    key: (NodeId, u64),
}

impl SessionTimer<'_> {
    pub(crate) fn set(&self, due: Instant) {
        lock(&self.all.due).insert(self.key, due);
    }

    pub(crate) fn clear(&self) {
        lock(&self.all.due).remove(&self.key);
    }
}

impl Drop for SessionTimer<'_> {
    fn drop(&mut self) {
        self.clear();
    }
}

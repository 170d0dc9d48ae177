//! Tracks which table changes the networks of all agents have applied, so that a task is stopped only when no node
//! sends requests to it. Each session records what its agent received and applied. Each manager reports the minimum of
//! its sessions to the leader, which returns the minimum of all managers. A change never counts as applied while a
//! connected agent has not applied it.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use skep_state::Change;
use skep_types::NodeId;
use skep_types::sync::lock;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::dataplane::serves;
use super::entry;

/// A manager that has not reported for this long is ignored: its agents have moved to other managers, or are cut off as
/// well. Several times the report interval.
const STALE: Duration = Duration::from_millis(1500);

/// Returns the node of a task that the change removes from load balancing while it is still running.
pub(crate) fn drained_node(change: &Change) -> Option<NodeId> {
    let Change::Task { old: Some(old), new: Some(new), .. } = change else { return None };
    (serves(old) && !serves(new) && !new.status.state.is_terminal()).then_some(new.node)?
}

/// Returns whether the agents must confirm a change, and if so, whether it stops a task of `node`.
pub(crate) fn confirmation(change: &Change, node: NodeId) -> Option<bool> {
    match drained_node(change) {
        Some(drained) => Some(drained == node),
        None => entry::is_awaited(change).then_some(false),
    }
}

/// The progress of one agent.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct AgentProgress {
    /// All changes up to this index were sent.
    sent: u64,
    /// The agent was asked to confirm this index.
    requested: u64,
    /// The agent confirmed this index.
    confirmed: u64,
}

impl AgentProgress {
    fn sent(&mut self, index: u64, requested: bool) {
        if requested {
            // All earlier changes are confirmed, so continue from the last one that was sent.
            if self.confirmed >= self.requested {
                self.confirmed = self.sent;
            }
            self.requested = index;
        }
        self.sent = index;
    }

    fn applied(&self) -> u64 {
        if self.confirmed >= self.requested { self.sent } else { self.confirmed }
    }
}

#[derive(Debug, Default)]
struct ProgressState {
    sessions: BTreeMap<u64, AgentProgress>,
    next: u64,
    /// On the leader: the reports of other managers.
    managers: BTreeMap<NodeId, (u64, Instant)>,
    /// The last change that removed a running task from load balancing.
    drain: u64,
}

/// The progress of all agents.
#[derive(Debug)]
pub(crate) struct NetworkProgress {
    inner: Mutex<ProgressState>,
    /// All reachable agents have applied the changes up to this index.
    minimum: watch::Sender<u64>,
    /// Notified when the leader must be informed immediately.
    pub(crate) urgent: Notify,
}

impl Default for NetworkProgress {
    fn default() -> Self {
        Self { inner: Mutex::default(), minimum: watch::channel(0).0, urgent: Notify::new() }
    }
}

impl NetworkProgress {
    fn lock(&self) -> MutexGuard<'_, ProgressState> {
        // Each operation leaves the state consistent, so a poisoned lock can be used.
        lock(&self.inner)
    }

    /// Registers the session of a new agent.
    pub(crate) fn session(&self) -> SessionProgress<'_> {
        let mut inner = self.lock();
        inner.next += 1;
        let number = inner.next;
        inner.sessions.insert(number, AgentProgress::default());
        SessionProgress { progress: self, number }
    }

    /// The minimum of all agents on this manager. Without agents there is nothing to wait for.
    pub(crate) fn local_minimum(&self) -> u64 {
        self.lock().sessions.values().map(AgentProgress::applied).min().unwrap_or(u64::MAX)
    }

    /// Whether a task is waiting for agents.
    pub(crate) fn is_awaited(&self) -> bool {
        *self.minimum.borrow() < self.lock().drain
    }

    /// On the leader: records the report of a manager and returns the minimum of all.
    pub(crate) fn report(&self, manager: NodeId, applied: u64, leader_applied: u64, now: Instant) -> u64 {
        let mut inner = self.lock();
        inner.managers.retain(|_, (_, at)| now.saturating_duration_since(*at) < STALE);
        inner.managers.insert(manager, (applied, now));
        let local = inner.sessions.values().map(AgentProgress::applied);
        // Without any agents, the result is the index that the leader has applied.
        let all = inner.managers.values().map(|(f, _)| *f).chain(local).min().unwrap_or(leader_applied).min(leader_applied);
        drop(inner);
        self.update_minimum(all);
        *self.minimum.borrow()
    }

    /// Updates the minimum of all agents, as reported by the leader.
    pub(crate) fn update_minimum(&self, all: u64) {
        self.minimum.send_if_modified(|a| std::mem::replace(a, all.max(*a)) < all);
    }

    /// Subscribes to the minimum of all agents.
    pub(crate) fn minimum(&self) -> watch::Receiver<u64> {
        self.minimum.subscribe()
    }
}

/// The progress of one session. Removed when dropped.
#[derive(Debug)]
pub(crate) struct SessionProgress<'a> {
    progress: &'a NetworkProgress,
    number: u64,
}

impl SessionProgress<'_> {
    /// Records that the agent received all changes up to `index`. With `requested`, it was also asked to confirm them.
    pub(crate) fn sent(&self, index: u64, requested: bool) {
        let mut inner = self.progress.lock();
        if let Some(p) = inner.sessions.get_mut(&self.number) {
            p.sent(index, requested);
        }
        if requested && inner.drain < index {
            inner.drain = index;
            self.progress.urgent.notify_one();
        }
    }

    /// Records a confirmation.
    pub(crate) fn confirmed(&self, index: u64) {
        let mut inner = self.progress.lock();
        if let Some(p) = inner.sessions.get_mut(&self.number) {
            p.confirmed = p.confirmed.max(index);
        }
        let least = inner.sessions.values().map(AgentProgress::applied).min();
        if least.is_some_and(|l| l >= inner.drain) {
            self.progress.urgent.notify_one();
        }
    }
}

impl Drop for SessionProgress<'_> {
    fn drop(&mut self) {
        self.progress.lock().sessions.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn minimum_follows_slowest_agent() {
        let f = NetworkProgress::default();
        let (a, b) = (f.session(), f.session());
        a.sent(5, true);
        b.sent(5, true);
        assert_eq!(f.local_minimum(), 0);
        a.confirmed(5);
        a.sent(7, false);
        assert_eq!(f.local_minimum(), 0);
        b.confirmed(5);
        assert_eq!(f.local_minimum(), 5, "b has not received 7 yet");
        b.sent(8, true);
        a.sent(8, true);
        assert_eq!(f.local_minimum(), 5);
        a.confirmed(8);
        b.sent(9, false);
        assert_eq!(f.local_minimum(), 5, "8 is not confirmed yet");
        b.confirmed(8);
        assert_eq!(f.local_minimum(), 8);
        drop(a);
        assert_eq!(f.local_minimum(), 9);
        drop(b);
        assert_eq!(f.local_minimum(), u64::MAX);
    }

    #[test]
    fn silent_manager_is_ignored() {
        let f = NetworkProgress::default();
        let (s, now) = (f.session(), Instant::now());
        s.sent(3, true);
        assert!(f.is_awaited());
        s.confirmed(3);
        assert_eq!(f.report(NodeId(2), 1, 3, now), 1);
        assert_eq!(f.report(NodeId(3), 3, 3, now), 1);
        let later = now + STALE;
        assert_eq!(f.report(NodeId(3), 3, 3, later), 3);
        assert!(!f.is_awaited());
        // The minimum never decreases.
        assert_eq!(f.report(NodeId(2), 1, 3, later), 3);
    }
}

//! Tracks which table changes the networks of all agents have applied, so that a task is stopped only when no node
//! sends requests to it. Only the agents whose data plane has changed must confirm. Each manager reports the minimum of
//! its sessions to the leader, which returns the minimum of all managers. A change never counts as applied while a
//! connected agent has not applied it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use skep_state::Change;
use skep_types::NodeId;
use skep_types::sync::lock;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::dataplane::serves;

/// A manager that has not reported for this long is ignored: its agents have moved to other managers, or are cut off as
/// well. Several times the report interval.
const STALE: Duration = Duration::from_millis(1500);

/// Returns the node of a task that the change removes from load balancing while it is still running.
pub(crate) fn drained_node(change: &Change) -> Option<NodeId> {
    let Change::Task { old: Some(old), new: Some(new), .. } = change else { return None };
    (serves(old) && !serves(new) && !new.status.state.is_terminal()).then_some(new.node)?
}

/// The progress of an agent whose confirmation is missing.
#[derive(Debug, Clone, Copy)]
struct Unconfirmed {
    /// The agent has applied all changes up to this index.
    applied: u64,
    /// The agent must confirm this index.
    requested: u64,
}

#[derive(Debug, Default)]
struct ProgressState {
    /// Number of open sessions.
    sessions: usize,
    /// Number of the latest session.
    latest: u64,
    /// Index of the last change that was passed to the sessions. It is the progress of all agents that have nothing to confirm.
    dispatched: u64,
    /// The other agents, by session.
    unconfirmed: BTreeMap<u64, Unconfirmed>,
    /// The same as pairs of applied index and session, so that the first one is the minimum.
    by_applied: BTreeSet<(u64, u64)>,
    /// On the leader: the reports of other managers.
    managers: BTreeMap<NodeId, (u64, Instant)>,
    /// The last change that removed a running task from load balancing.
    drain: u64,
}

impl ProgressState {
    fn expect(&mut self, session: u64, open: Unconfirmed) {
        self.unconfirmed.insert(session, open);
        self.by_applied.insert((open.applied, session));
    }

    fn take(&mut self, session: u64) -> Option<Unconfirmed> {
        let open = self.unconfirmed.remove(&session)?;
        self.by_applied.remove(&(open.applied, session));
        Some(open)
    }

    fn minimum(&self) -> u64 {
        // Without agents there is nothing to wait for.
        let idle = if self.sessions == 0 { u64::MAX } else { self.dispatched };
        self.by_applied.first().map_or(idle, |(applied, _)| *applied)
    }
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

    /// Registers the session of a new agent, which must confirm its first data plane.
    pub(super) fn session(&self) -> SessionProgress<'_> {
        let mut inner = self.lock();
        inner.sessions += 1;
        inner.latest += 1;
        let (number, requested) = (inner.latest, inner.dispatched);
        inner.expect(number, Unconfirmed { applied: 0, requested });
        SessionProgress { progress: self, number }
    }

    /// Records that the changes up to `index` were passed to the sessions. If one of them is awaited, `confirming` has the sessions
    /// whose agents must confirm it.
    pub(super) fn dispatched(&self, index: u64, confirming: Option<&[u64]>) {
        let mut inner = self.lock();
        let before = std::mem::replace(&mut inner.dispatched, index);
        let Some(sessions) = confirming else { return };
        for session in sessions {
            let applied = inner.take(*session).map_or(before, |earlier| earlier.applied);
            inner.expect(*session, Unconfirmed { applied, requested: index });
        }
        inner.drain = index;
        self.urgent.notify_one();
    }

    /// The minimum of all agents on this manager.
    pub(crate) fn local_minimum(&self) -> u64 {
        self.lock().minimum()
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
        // Without any agents, the result is the index that the leader has applied.
        let all = inner.managers.values().map(|(index, _)| *index).fold(inner.minimum(), u64::min).min(leader_applied);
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
    pub(super) number: u64,
}

impl SessionProgress<'_> {
    /// Records a confirmation.
    pub(crate) fn confirmed(&self, index: u64) {
        let mut inner = self.progress.lock();
        let was_behind = inner.minimum() < inner.drain;
        if let Some(open) = inner.take(self.number).filter(|open| index < open.requested) {
            inner.expect(self.number, Unconfirmed { applied: open.applied.max(index), ..open });
        }
        let has_caught_up = was_behind && inner.minimum() >= inner.drain;
        drop(inner);
        if has_caught_up && self.progress.is_awaited() {
            self.progress.urgent.notify_one();
        }
    }
}

impl Drop for SessionProgress<'_> {
    fn drop(&mut self) {
        let mut inner = self.progress.lock();
        inner.take(self.number);
        inner.sessions -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn minimum_follows_slowest_agent() {
        let f = NetworkProgress::default();
        let (a, b) = (f.session(), f.session());
        let both = [a.number, b.number];
        f.dispatched(5, Some(&both));
        assert_eq!(f.local_minimum(), 0);
        a.confirmed(5);
        f.dispatched(7, None);
        assert_eq!(f.local_minimum(), 0);
        b.confirmed(5);
        assert_eq!(f.local_minimum(), 7, "7 needs no confirmation");
        f.dispatched(8, Some(&both));
        f.dispatched(9, Some(&[a.number]));
        a.confirmed(8);
        assert_eq!(f.local_minimum(), 7, "b has not confirmed 8 yet");
        b.confirmed(8);
        assert_eq!(f.local_minimum(), 8);
        drop(a);
        assert_eq!(f.local_minimum(), 9, "9 does not concern b");
        drop(b);
        assert_eq!(f.local_minimum(), u64::MAX);
    }

    #[test]
    fn silent_manager_is_ignored() {
        let f = NetworkProgress::default();
        let (s, now) = (f.session(), Instant::now());
        f.dispatched(3, Some(&[s.number]));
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

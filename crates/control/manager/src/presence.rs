//! Reports to the leader, several times a second, which agents are connected to this manager, and checks whether this
//! manager is connected to the leader and up to date. If it is not, it must not serve agents: the leader would consider
//! them down, and they would receive no updates. Only actual messages count as signs of life.
//!
//! Time limits are those of a small swarm, and grow with its [`Pace`].

mod steady;
mod timers;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use skep_state::Store;
use skep_types::NodeId;
use skep_types::control::Code;
use skep_types::object::NodeState;
use skep_types::pace::Pace;
use skep_types::sync::lock;
use skep_wire::{ControlAnswer, ControlCall, SteadyChanges};
use tokio::time::Instant;

use self::steady::SteadyList;
pub(crate) use self::steady::SteadyNodes;
pub(crate) use self::timers::{SessionTimer, SessionTimers};
use crate::liveness::SILENCE;
use crate::shared::Shared;

/// Interval of the reports. They contain times, so a longer interval does not delay the detection of a lost node. It is shorter
/// than the time after which the transport sends a ping, so idle managers need no pings.
const INTERVAL: Duration = Duration::from_millis(500);
/// Interval while the leader does not answer. A single lost report is insignificant compared to [`SILENCE`].
const RETRY: Duration = Duration::from_millis(300);
/// Heartbeats usually arrive within this time. The connection of a node matters only if there are none.
const QUIET: Duration = Duration::from_millis(1200);
/// Interval while a task waits for its removal from all load balancers.
const URGENT_INTERVAL: Duration = Duration::from_millis(25);
/// A leader that takes longer than this to answer counts as unavailable.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(1000);
/// After this time without an answer from the leader, agents are sent to other managers. Within the rest of [`SILENCE`]
/// they can connect to one. It is longer than an election, which should not disconnect agents.
const DETACHED: Duration = Duration::from_millis(2000);
/// If the tables have not reached the leader's state from this long ago, this manager has nothing new for its agents.
/// Its disk is full, or it does not receive log entries.
const BEHIND: Duration = Duration::from_secs(3);

/// Time of the last message from each node.
#[derive(Debug, Default)]
pub(crate) struct LastHeard(Mutex<BTreeMap<NodeId, Instant>>);

impl LastHeard {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Instant>> {
        // Each operation leaves the map consistent, so a poisoned lock can be used.
        lock(&self.0)
    }

    pub(crate) fn note(&self, node: NodeId) {
        self.note_at(node, Instant::now());
    }

    /// Records a time unless a later one is known.
    pub(crate) fn note_at(&self, node: NodeId, at: Instant) {
        let mut all = self.lock();
        let entry = all.entry(node).or_insert(at);
        *entry = (*entry).max(at);
    }

    pub(crate) fn len(&self) -> usize {
        self.lock().len()
    }

    pub(crate) fn forget(&self, node: NodeId) {
        self.lock().remove(&node);
    }

    pub(crate) fn replace(&self, all: BTreeMap<NodeId, Instant>) {
        *self.lock() = all;
    }

    /// Returns the time of the last message from a node. If there was none, the current time is recorded.
    pub(crate) fn last_or_now(&self, node: NodeId) -> Instant {
        *self.lock().entry(node).or_insert_with(Instant::now)
    }

    pub(crate) fn last(&self, node: NodeId) -> Option<Instant> {
        self.lock().get(&node).copied()
    }

    pub(crate) fn retain(&self, keep: impl Fn(NodeId) -> bool) {
        self.lock().retain(|id, _| keep(*id));
    }

    /// Ignores the time for which this process was `paused` and could not receive messages. Nodes that are down stay down until
    /// they send something.
    pub(crate) fn excuse(&self, store: &Store, paused: Duration, now: Instant) {
        let is_down = |id| store.node(id).is_some_and(|n| n.state == NodeState::Down);
        self.lock().iter_mut().filter(|(id, _)| !is_down(**id)).for_each(|(_, at)| *at = (*at + paused).min(now));
    }

    /// Returns the nodes that sent a message within [`SILENCE`], with its age in milliseconds, and forgets the others.
    /// The age of a late message excludes the time for which its session is overdue.
    fn heard_recently(&self, pace: Pace, timers: &SessionTimers) -> Vec<(NodeId, u32)> {
        let (now, mut ages) = (Instant::now(), Vec::new());
        let (quiet, silence) = (pace.stretch(QUIET), pace.stretch(SILENCE));
        self.lock().retain(|node, at| {
            let until = if now < *at + quiet { now } else { timers.listened_until(*node, now) };
            let age = until.saturating_duration_since(*at);
            // The value is below a minute, so the cast is safe.
            ages.extend((age < silence).then_some((*node, age.as_millis() as u32)));
            age < silence
        });
        ages
    }
}

/// Records the report of a manager: the last messages of nodes, and the last data of busy ones. Returns true if the leader has its
/// list of steady nodes.
pub(crate) fn take(
    shared: &Shared,
    manager: NodeId,
    nodes: &[(NodeId, u32)],
    busy: &[(NodeId, u32)],
    steady: Option<&SteadyChanges>,
) -> bool {
    let now = Instant::now();
    shared.known_nodes.add(nodes.iter().map(|(node, _)| *node));
    for (times, reported) in [(&shared.heard, nodes), (&shared.data, busy)] {
        for (node, ago) in reported {
            times.note_at(*node, now.checked_sub(Duration::from_millis(u64::from(*ago))).unwrap_or(now));
        }
    }
    shared.steady.take(manager, steady, &shared.heard, shared.pace().stretch(QUIET), now)
}

/// Returns the nodes that have delivered data after their last message, if that message is not recent.
fn busy(shared: &Shared, nodes: &[(NodeId, u32)], pace: Pace) -> Vec<(NodeId, u32)> {
    let mut all = shared.received.heard_recently(pace, &shared.timers);
    // Both lists are sorted by node.
    let is_recent = |id: &NodeId| {
        let found = nodes.binary_search_by_key(id, |(node, _)| *node);
        found.is_ok_and(|i| Duration::from_millis(nodes[i].1.into()) < pace.stretch(QUIET))
    };
    all.retain(|(id, _)| !is_recent(id));
    all
}

pub(crate) async fn run(shared: Arc<Shared>) {
    let mut stop = shared.stop.subscribe();
    let mut leadership = shared.raft.leadership();
    let mut leading = shared.leading.subscribe();
    let mut last = Instant::now();
    // The index that the leader had applied, and the time at which it reported it.
    let mut leader_applied = (0, last);
    let mut list = SteadyList::default();
    loop {
        shared.update_advice();
        let pace = shared.pace();
        let mut nodes = shared.sessions.heard_recently(pace, &shared.timers);
        let busy = busy(&shared, &nodes, pace);
        let term = leadership.borrow().term;
        let images = shared.images.next_lists(term, &nodes);
        // The list is kept only if the leader confirms it.
        let mut sent = std::mem::take(&mut list);
        // Small swarms report all times, which detects the loss of a manager's own node a little sooner.
        let steady = (pace != Pace::FASTEST).then(|| sent.update(&mut nodes, pace.stretch(QUIET)));
        // Do not wait beyond the moment at which agents must be sent away, because they have little time left to find
        // another manager.
        let left = (last + pace.stretch(DETACHED)).saturating_duration_since(Instant::now());
        let before_detached = |most: Duration| if left.is_zero() { most } else { most.min(left) };
        if shared.is_leading() {
            if take(&shared, shared.config.node, &nodes, &busy, steady.as_ref()) {
                list = sent;
            }
            shared.take_loads(shared.loads.next_report(&shared.store(), shared.clock.now()));
            let store = shared.store();
            shared.images.reported(term, &images);
            shared.images.take(&store, images);
            shared.progress.report(shared.config.node, shared.progress.local_minimum(), shared.tables.applied(), last);
            last = Instant::now();
            leader_applied = (0, last);
            shared.attached.send_if_modified(|a| !std::mem::replace(a, true));
        } else if let Some(leader) = shared.target() {
            let follows = shared.progress.local_minimum();
            let loads = shared.loads.next_report(&shared.store(), shared.clock.now());
            let manager = shared.config.node;
            let call = ControlCall::Presence { manager, nodes, steady, busy, follows, loads, images: images.clone() };
            tokio::select! {
                biased;
                _ = stop.wait_for(|stopped| *stopped) => return,
                c = leadership.changed() => match c {
                    Ok(()) => continue,
                    Err(_) => return,
                },
                answer = shared.call_manager(&leader, call, before_detached(pace.stretch(ANSWER_TIMEOUT))) => match answer {
                    Ok(ControlAnswer::Noted { applied, drained, has_steady }) => {
                        if has_steady {
                            list = sent;
                        }
                        shared.progress.update_minimum(drained);
                        shared.images.reported(term, &images);
                        last = Instant::now();
                        if shared.tables.applied() >= leader_applied.0 {
                            leader_applied = (applied, last);
                        }
                        let follows = last - leader_applied.1 < pace.stretch(BEHIND);
                        shared.attached.send_if_modified(|a| std::mem::replace(a, follows) != follows);
                    }
                    // This manager was demoted or removed. Its agents are sent away at once: the leader ignores its
                    // reports, so they would be marked as down before the usual timeout.
                    Ok(ControlAnswer::Error(e)) if e.code == Code::PermissionDenied => {
                        shared.attached.send_if_modified(std::mem::take);
                    }
                    Ok(_) => {}
                    Err(e) => tracing::debug!(error = %e, "presence: the leader does not answer"),
                },
            }
        }
        let left = pace.stretch(DETACHED).saturating_sub(last.elapsed());
        if left.is_zero() {
            shared.attached.send_if_modified(|a| std::mem::replace(a, false));
        }
        let now = Instant::now();
        let term = shared.attached.borrow().then(|| leadership.borrow().term);
        shared.known_nodes.follow(&shared.store(), term, now);
        let next = if shared.progress.is_awaited() {
            now + URGENT_INTERVAL
        } else if last.elapsed() < RETRY {
            shared.next_turn(INTERVAL)
        } else {
            now + RETRY
        };
        tokio::select! {
            biased;
            _ = stop.wait_for(|stopped| *stopped) => return,
            // Report to a new leader immediately.
            c = leadership.changed() => if c.is_err() { return },
            _ = leading.changed() => {}
            () = tokio::time::sleep_until(if left.is_zero() { next } else { next.min(now + left) }) => {}
            () = shared.progress.urgent.notified() => {}
        }
    }
}

//! Node liveness: the leader marks a node as down if no manager has received anything from it for a while, by default for
//! [`SILENCE`]. A node whose connections still deliver data is only busy. Nodes are not blamed for delays of this process.
//!
//! A leader that only makes outgoing connections, for example after its address has changed, hears nothing. It hands over instead.
//!
//! A daemon that announces its stop gets [`RESTART`] to return if its containers keep running, and less time than usual if they do not.
//!
//! Time limits are those of a small swarm: the ages of messages are converted from the [`Pace`] of a larger one. There, only nodes that are
//! not [steady](SteadyNodes) are checked.

mod judge;
mod lateness;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use skep_state::{Change, ObjectKey, Op, Store, Transaction};
use skep_types::object::{DaemonStop, Node, NodeState};
pub(crate) use skep_types::pace::HEARTBEAT;
use skep_types::pace::Pace;
use skep_types::spec::ClusterSpec;
use skep_types::sync::lock;
use skep_types::{NodeId, Time};
use tokio::time::Instant;

use self::judge::{Condition, Evidence, RECENT, judge, next_change, replacement};
use self::lateness::Lateness;
use crate::error::WriteError;
use crate::pace;
use crate::presence::{LastHeard, SteadyNodes};
use crate::shared::Shared;
use crate::tables::TableUpdate;

/// A node is down after this time without a message. It equals six heartbeats: a connection with 1 % packet loss, a
/// pause of 500 ms or a busy disk never lose that many in a row, and an agent whose manager failed has found another
/// one by then.
pub(crate) const SILENCE: Duration = Duration::from_millis(3000);
/// Docker's message for a node that stopped responding.
const FAILURE: &str = "heartbeat failure";
/// Time for which the tasks of a node that is down are not replaced, if its daemon has left them running.
const RESTART: Duration = Duration::from_secs(60);
/// Message of a busy node.
const BUSY: &str = "overloaded: it sends no heartbeats, but its connections are alive; it gets no new tasks until it recovers";
/// Minimum and maximum time between two checks. While all nodes send messages, checks are only needed to notice that this
/// process was paused.
const PAUSE: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(500));
/// If a check is this late, the whole process was stopped, not only busy.
const PAUSED: Duration = Duration::from_millis(1000);
/// Min time between two transfers by a leader that hears no node. If no manager hears one, the second turn marks the nodes as down.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(30);
/// Time for another manager to take over.
pub(crate) const TRANSFER: Duration = Duration::from_secs(1);
/// Max nodes in one transaction, which has room for 1.5 MiB. A node usually takes less than 3 KiB.
const MAX_CHANGES: usize = 400;

/// Returns the time without a message after which a node is down. A longer heartbeat period than the default lengthens it in
/// proportion, for hosts that need more time to restart a daemon.
fn silence_limit(period: Duration) -> Duration {
    SILENCE.mul_f64((period.as_secs_f64() / ClusterSpec::default().heartbeat_period.as_secs_f64()).max(1.0))
}

/// True if the daemon of a silent node is expected to return to its containers. An outdated daemon did not announce its stop, and is
/// assumed to be stopped for its upgrade.
fn is_restarting(node: &Node) -> bool {
    node.description.stop == Some(DaemonStop::KeepsContainers) || node.description.is_outdated()
}

/// Returns the reason why the tasks of a node that is down are replaced later.
pub(crate) fn reason_of_delay(node: &Node) -> &'static str {
    match node.description.stop {
        Some(DaemonStop::KeepsContainers) => "its daemon was stopped while its containers keep running",
        _ if is_restarting(node) => "its daemon may be restarting for an upgrade",
        _ => "more than half of the nodes are silent",
    }
}

impl Shared {
    /// The next time to do periodic work. Tasks with the same period do it together, so that an idle process wakes up less often.
    pub(crate) fn next_turn(&self, period: Duration) -> Instant {
        self.config.turns.next(period)
    }

    /// The last time for periodic work up to `at`.
    pub(crate) fn last_turn(&self, at: Instant, period: Duration) -> Instant {
        self.config.turns.last(at, period)
    }
}

/// Starts the liveness checks of a new leader.
pub(crate) fn begin(shared: &Shared) {
    let now = Instant::now();
    shared.heard.replace(initial(&shared.store(), |raft_id| shared.contacts.last(raft_id), now));
    shared.data.replace(BTreeMap::new());
    shared.steady.clear();
    shared.loads.clear();
    *lock(&shared.began) = Some(now);
}

/// Returns the initial time of the last message for all nodes that are not down, so that each has the full time to reach a
/// new leader. Managers that raft has not heard from recently get only half of it: usually that is the previous leader. So do
/// busy nodes, which otherwise would seem to have recovered.
fn initial(store: &Store, contact: impl Fn(u64) -> Option<Instant>, now: Instant) -> BTreeMap<NodeId, Instant> {
    let half = now.checked_sub(pace::of(store).stretch(SILENCE / 2)).unwrap_or(now);
    let at = |n: &Node| {
        let contact = n.manager.as_ref().and_then(|m| contact(m.raft_id));
        if n.busy { half } else { contact.map_or(now, |c| c.max(half)) }
    };
    store.nodes().filter(|n| n.state != NodeState::Down).map(|n| (n.id, at(n))).collect()
}

/// The state that the leader keeps between checks.
#[derive(Debug, Default)]
struct Checks {
    /// All nodes except those that are ready and steady.
    watched: BTreeSet<NodeId>,
    pace: Pace,
    lateness: Lateness,
    /// Until then, nodes have twice as much time: thousands of agents may be connecting to other managers.
    grace: Option<Instant>,
}

impl Checks {
    fn new(store: &Store, now: Instant) -> Self {
        let mut checks =
            Self { watched: store.nodes().map(|node| node.id).collect(), pace: pace::of(store), ..Self::default() };
        // The previous leader may be lost.
        checks.grant_grace(now);
        checks
    }

    fn grant_grace(&mut self, now: Instant) {
        self.grace = (self.pace != Pace::FASTEST).then(|| now + self.pace.stretch(2 * SILENCE));
    }

    /// Takes the changes of the tables and of the steady nodes into account.
    fn follow(&mut self, shared: &Shared, update: &TableUpdate, store: &Store, now: Instant) {
        if shared.steady.expire(&shared.heard, self.pace.stretch(RECENT), now) {
            self.grant_grace(now);
        }
        let before = std::mem::replace(&mut self.pace, pace::of(store));
        if self.pace < before {
            // Agents learn of the faster pace only with their next heartbeat.
            let until = now + before.stretch(RECENT);
            store.nodes().filter(|n| n.state == NodeState::Ready && !n.busy).for_each(|n| shared.heard.note_at(n.id, until));
        }
        self.watched.extend(shared.steady.take_released());
        match update {
            TableUpdate::Changes(all) => {
                let node = |change: &Change| if let Change::Node { id, .. } = change { Some(*id) } else { None };
                self.watched.extend(all.iter().flat_map(|changes| changes.iter()).filter_map(node));
            }
            TableUpdate::Restart => self.watched.extend(store.nodes().map(|node| node.id)),
        }
        self.watched.retain(|id| {
            store.node(*id).is_some_and(|node| node.state != NodeState::Ready || node.busy || shared.steady.last(*id).is_none())
        });
    }
}

/// The leader's view of the watched nodes at one moment.
struct LivenessView<'a> {
    store: &'a Store,
    heard: &'a LastHeard,
    data: &'a LastHeard,
    steady: &'a SteadyNodes,
    own: NodeId,
    checks: &'a Checks,
    now: Instant,
}

impl<'a> LivenessView<'a> {
    fn new(shared: &'a Shared, store: &'a Store, checks: &'a Checks, now: Instant) -> Self {
        Self { store, heard: &shared.heard, data: &shared.data, steady: &shared.steady, own: shared.config.node, checks, now }
    }

    fn watched(&self) -> impl Iterator<Item = &'a Arc<Node>> {
        self.checks.watched.iter().filter_map(|id| self.store.node(*id))
    }

    /// Time without a message after which a node is lost.
    fn limit(&self, node: &Node) -> Duration {
        if node.description.stop == Some(DaemonStop::WithContainers) {
            // Not at once: if all hosts shut down together, no task should be replaced.
            return RECENT;
        }
        let limit = self.store.cluster().map_or(SILENCE, |cluster| silence_limit(cluster.spec.heartbeat_period));
        let has_grace = self.checks.grace.is_some_and(|until| self.now < until);
        self.checks.lateness.extend(limit) + if has_grace { SILENCE } else { Duration::ZERO }
    }

    /// Returns the current condition of a node, or `None` if it is down for another reason than its silence.
    fn condition(node: &Node) -> Option<Condition> {
        match node.state {
            NodeState::Ready | NodeState::Unknown if node.busy => Some(Condition::Busy),
            NodeState::Ready | NodeState::Unknown => Some(Condition::Ready),
            NodeState::Down if node.message == FAILURE => Some(Condition::Down),
            NodeState::Down | NodeState::Disconnected => None,
        }
    }

    fn evidence(&self, node: &Node) -> Evidence {
        let age = |at: Instant| self.checks.pace.shrink(self.now.saturating_duration_since(at));
        // Nodes that were down when this leader was elected have no entry until they send something.
        let message = match self.steady.last(node.id).max(self.heard.last(node.id)) {
            None if node.state == NodeState::Down => Duration::MAX,
            None => age(self.heard.last_or_now(node.id)),
            Some(at) => age(at),
        };
        let data = self.data.last(node.id).map_or(message, |at| age(at).min(message));
        Evidence { message, data, is_own: node.id == self.own }
    }

    /// Returns the nodes whose condition has changed, with their new values.
    fn changes(&self, time: Time) -> Vec<Node> {
        let judged = self.watched().filter_map(|node| {
            let before = Self::condition(node)?;
            let after = judge(before, self.evidence(node), self.limit(node));
            (after != before).then_some((node, after))
        });
        let judged: Vec<_> = judged.take(MAX_CHANGES).collect();
        let is_paced = |n: &&Arc<Node>| n.replace_at.is_some_and(|at| at > time) && !is_restarting(n);
        let delayed: Vec<_> = self.watched().filter(is_paced).collect();
        if judged.is_empty() && delayed.is_empty() {
            return Vec::new();
        }
        let silent = self.watched().filter(|n| self.evidence(n).data >= RECENT).count();
        let is_mass_failure = silent * 2 > self.store.node_counts().1;
        let mut changed = self.apply(&judged, time, is_mass_failure);
        if !is_mass_failure {
            // The others have returned, so there is no reason to wait any longer.
            let unchanged = delayed.into_iter().filter(|n| judged.iter().all(|(other, _)| other.id != n.id));
            changed.extend(unchanged.take(MAX_CHANGES - judged.len()).map(|n| Node { replace_at: None, ..(**n).clone() }));
        }
        changed
    }

    /// Returns the nodes in their new conditions.
    fn apply(&self, judged: &[(&Arc<Node>, Condition)], time: Time, is_mass_failure: bool) -> Vec<Node> {
        let lost = || self.watched().filter(|n| Self::condition(n) == Some(Condition::Down) && !is_restarting(n));
        let (mut down, mut last) = (lost().count(), lost().map(|n| n.replace_at.unwrap_or(n.state_since)).max());
        let mut changed = Vec::with_capacity(judged.len());
        for (node, after) in judged {
            let mut new = (***node).clone();
            (new.busy, new.replace_at) = (*after == Condition::Busy, None);
            let (state, message) = match after {
                Condition::Ready => (NodeState::Ready, ""),
                Condition::Busy => (node.state, BUSY),
                Condition::Down => (NodeState::Down, FAILURE),
            };
            (new.state, new.message) = (state, message.into());
            // A node without tasks does not delay others.
            if *after == Condition::Down && self.store.tasks_of_node(node.id).any(|task| task.is_desired()) {
                if is_restarting(node) {
                    new.replace_at = Some(time.after(RESTART));
                } else {
                    down += 1;
                    new.replace_at = replacement(time, last, is_mass_failure, down);
                    last = Some(new.replace_at.unwrap_or(time));
                }
            }
            changed.push(new);
        }
        changed
    }

    /// True if the fault is probably that others cannot connect to this leader: all other nodes are silent, although a manager among
    /// them stores the log.
    fn is_unreachable(&self, changed: &[Node], answers: impl Fn(u64) -> bool) -> bool {
        let is_alive =
            |node: &Node| node.description.stop.is_none() && node.manager.as_ref().is_some_and(|m| answers(m.raft_id));
        changed.iter().any(|node| node.state == NodeState::Down)
            && self.store.managers().any(|node| node.id != self.own && is_alive(node))
            && self.store.nodes().all(|node| node.id == self.own || self.evidence(node).data >= RECENT)
    }

    /// Returns the time until the next check: when the next node can become busy or down.
    fn pause(&self) -> Duration {
        let next = |n: &Arc<Node>| next_change(Self::condition(n)?, self.evidence(n), self.limit(n));
        let first = self.watched().filter_map(next).min().unwrap_or(PAUSE.1);
        // A node is down after more than this time, and timers have a resolution of a millisecond.
        self.checks.pace.stretch((first + Duration::from_millis(1)).max(PAUSE.0)).min(PAUSE.1)
    }
}

/// Records changes in the log of this process.
fn log(changed: &[Node]) {
    for node in changed {
        let (id, hostname) = (node.id, &node.description.hostname);
        match node.state {
            NodeState::Down => match node.replace_at {
                Some(at) => tracing::warn!(
                    node = %id, hostname, at = at.rfc3339(),
                    "node is down: {FAILURE}; its tasks are replaced later, because {}", reason_of_delay(node)
                ),
                None => tracing::info!(node = %id, hostname, "node is down: {FAILURE}"),
            },
            _ if node.busy => tracing::warn!(node = %id, hostname, "node is {BUSY}"),
            _ => tracing::info!(node = %id, hostname, "node responds again"),
        }
    }
}

/// Stores the changed conditions. If the nodes are too large for one transaction, the next check stores the rest.
async fn write(shared: &Shared, checks: &Checks, now: Instant) -> Result<Vec<Node>, WriteError> {
    let mut max = MAX_CHANGES;
    loop {
        let written = shared.decide(move |store| {
            let time = shared.clock.now();
            let mut changed = LivenessView::new(shared, store, checks, now).changes(time);
            changed.truncate(max);
            let reads = changed.iter().map(|n| (ObjectKey::Node(n.id), store.version(ObjectKey::Node(n.id)))).collect();
            let ops = changed.iter().map(|n| Op::PutNode(Box::new(n.clone()))).collect();
            Ok((Transaction::new(time, reads, ops), changed))
        });
        match written.await {
            Err(WriteError::TooLarge { .. }) if max > 1 => max /= 2,
            result => return result,
        }
    }
}

/// Returns true if another manager has taken over.
async fn hand_over(shared: &Arc<Shared>, pace: Pace, now: Instant) -> bool {
    if lock(&shared.handed_over).is_some_and(|at| now < at + pace.stretch(TRANSFER_INTERVAL)) {
        return false;
    }
    *lock(&shared.handed_over) = Some(now);
    tracing::warn!("no node reaches this leader, although the other managers answer it: another one takes over");
    shared.raft.hand_over(TRANSFER).await
}

pub(crate) async fn run(shared: &Arc<Shared>) {
    let mut watcher = shared.tables.follow();
    let mut last = Instant::now();
    let mut checks = Checks::new(&shared.store(), last);
    loop {
        let pause = LivenessView::new(shared, &shared.store(), &checks, last).pause();
        let next = if pause == PAUSE.1 { shared.next_turn(pause) } else { last + pause };
        tokio::time::sleep_until(next).await;
        let now = Instant::now();
        let (update, store) = watcher.take(&shared.tables);
        checks.follow(shared, &update, &store, now);
        let late = now.saturating_duration_since(next);
        checks.lateness.note(late, now - last);
        if late > PAUSED {
            // Nothing could be received in this time.
            shared.heard.excuse(&store, late, now);
        }
        last = now;
        if shared.heard.len() > store.node_counts().1 {
            shared.heard.retain(|id| store.node(id).is_some());
            shared.data.retain(|id| store.node(id).is_some());
        }
        let view = LivenessView::new(shared, &store, &checks, now);
        let changed = view.changes(shared.clock.now());
        if changed.is_empty() {
            continue;
        }
        let answers = |id| shared.raft.members().iter().any(|m| m.peer.id == id && m.voter && m.reachable);
        if view.is_unreachable(&changed, answers) && hand_over(shared, checks.pace, now).await {
            continue;
        }
        match write(shared, &checks, now).await {
            Ok(changed) => log(&changed),
            Err(e) => tracing::warn!(error = %e, "liveness: write failed"),
        }
        // A slow write does not make the next check late.
        last = Instant::now();
    }
}

#[cfg(test)]
mod tests;

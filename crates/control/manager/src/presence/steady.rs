//! Lists of steady nodes: those whose heartbeats are punctual. In a large swarm, each manager reports only the changes to its list, and
//! every report counts as a message from all nodes on it. The leader has no work for these nodes.
//!
//! A digest shows whether both sides have the same list. If they do not, both start again with an empty one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use skep_types::NodeId;
use skep_types::sync::lock;
use skep_wire::SteadyChanges;
use tokio::time::Instant;

use super::LastHeard;

/// The steady nodes of one manager.
#[derive(Debug, Default)]
pub(super) struct SteadyList {
    nodes: BTreeSet<NodeId>,
    digest: u64,
}

/// Returns the part of a node in the digest. Ids are random, so the cast keeps enough.
fn digest(node: NodeId) -> u64 {
    (node.0 ^ (node.0 >> 64)) as u64
}

impl SteadyList {
    fn apply(&mut self, changes: &SteadyChanges) {
        for node in &changes.removed {
            if self.nodes.remove(node) {
                self.digest = self.digest.wrapping_sub(digest(*node));
            }
        }
        for node in &changes.added {
            if self.nodes.insert(*node) {
                self.digest = self.digest.wrapping_add(digest(*node));
            }
        }
    }

    /// Replaces the list by the nodes whose last message is more recent than `quiet`, and returns the changes. `ages` is in milliseconds and
    /// sorted by node. Nodes that stay on the list are removed from `ages`.
    pub(super) fn update(&mut self, ages: &mut Vec<(NodeId, u32)>, quiet: Duration) -> SteadyChanges {
        let is_steady = |age: u32| Duration::from_millis(age.into()) < quiet;
        let steady: BTreeSet<NodeId> = ages.iter().filter(|(_, age)| is_steady(*age)).map(|(node, _)| *node).collect();
        let added: Vec<NodeId> = steady.difference(&self.nodes).copied().collect();
        ages.retain(|(node, age)| !is_steady(*age) || added.binary_search(node).is_ok());
        let changes = SteadyChanges { added, removed: self.nodes.difference(&steady).copied().collect(), digest: 0 };
        self.apply(&changes);
        SteadyChanges { digest: self.digest, ..changes }
    }
}

/// The leader's copies of the lists of all managers.
#[derive(Debug, Default)]
pub(crate) struct SteadyNodes(Mutex<Copies>);

#[derive(Debug, Default)]
struct Copies {
    /// The list of each manager, with the time of its last report.
    lists: BTreeMap<NodeId, (SteadyList, Instant)>,
    /// Nodes that have left a list since the last liveness check.
    released: BTreeSet<NodeId>,
}

impl Copies {
    fn release(&mut self, nodes: impl IntoIterator<Item = NodeId>, at: Instant, heard: &LastHeard) {
        for node in nodes {
            heard.note_at(node, at);
            self.released.insert(node);
        }
    }
}

impl SteadyNodes {
    /// Applies the report of a manager. Returns true if the copy then equals its list. Nodes that leave the list get a time in `heard`.
    pub(super) fn take(
        &self,
        manager: NodeId,
        changes: Option<&SteadyChanges>,
        heard: &LastHeard,
        quiet: Duration,
        now: Instant,
    ) -> bool {
        let mut copies = lock(&self.0);
        let (mut list, previous) = copies.lists.remove(&manager).unwrap_or_else(|| (SteadyList::default(), now));
        if let Some(changes) = changes {
            // The earliest possible time. The report has the exact one, unless it is long ago.
            let removed = changes.removed.iter().copied().filter(|node| list.nodes.contains(node));
            copies.release(removed, previous.checked_sub(quiet).unwrap_or(previous), heard);
            list.apply(changes);
            if list.digest == changes.digest {
                copies.lists.insert(manager, (list, now));
                return true;
            }
        }
        copies.release(list.nodes, previous, heard);
        false
    }

    /// Drops the lists of managers that have not reported within `limit`. Returns true if there was such a list.
    pub(crate) fn expire(&self, heard: &LastHeard, limit: Duration, now: Instant) -> bool {
        let mut copies = lock(&self.0);
        let (current, expired): (_, BTreeMap<_, _>) =
            std::mem::take(&mut copies.lists).into_iter().partition(|(_, (_, at))| *at + limit > now);
        copies.lists = current;
        let has_expired = !expired.is_empty();
        for (list, at) in expired.into_values() {
            copies.release(list.nodes, at, heard);
        }
        has_expired
    }

    /// Returns the nodes that have left a list since the last call.
    pub(crate) fn take_released(&self) -> BTreeSet<NodeId> {
        std::mem::take(&mut lock(&self.0).released)
    }

    /// Returns the time of the last report for which the node was steady. `None` if it is on no list.
    pub(crate) fn last(&self, node: NodeId) -> Option<Instant> {
        lock(&self.0).lists.values().filter(|(list, _)| list.nodes.contains(&node)).map(|(_, at)| *at).max()
    }

    pub(crate) fn clear(&self) {
        *lock(&self.0) = Copies::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUIET: Duration = Duration::from_secs(1);
    const MANAGER: NodeId = NodeId(1);

    /// Returns the report about 10,000 nodes of which some are late.
    fn report(list: &mut SteadyList, late: &[u128]) -> (Vec<(NodeId, u32)>, SteadyChanges) {
        let mut ages = (1..=10_000).map(|id| (NodeId(id), if late.contains(&id) { 1500 } else { 100 })).collect();
        let changes = list.update(&mut ages, QUIET);
        (ages, changes)
    }

    #[test]
    fn reports_contain_only_changes_and_a_lost_one_is_detected() {
        let (mut list, leader, heard) = (SteadyList::default(), SteadyNodes::default(), LastHeard::default());
        let now = Instant::now();
        let take = |changes: &SteadyChanges| leader.take(MANAGER, Some(changes), &heard, QUIET, now);
        let (ages, changes) = report(&mut list, &[]);
        assert_eq!(ages.len(), 10_000, "the first report names all nodes");
        assert!(take(&changes) && take(&changes), "a repeated report does no harm");

        let (ages, changes) = report(&mut list, &[7]);
        assert_eq!((ages, changes.added.len(), changes.removed.len()), (vec![(NodeId(7), 1500)], 0, 1));
        assert!(take(&changes));
        assert_eq!([7, 8].map(|id| leader.last(NodeId(id))), [None, Some(now)]);
        assert_eq!(leader.take_released(), BTreeSet::from([NodeId(7)]));

        report(&mut list, &[7, 8]);
        assert!(!take(&report(&mut list, &[7, 8]).1));
        assert_eq!((leader.last(NodeId(8)), heard.last(NodeId(8))), (None, Some(now)));
        assert_eq!(leader.take_released().len(), 9_999);
    }

    #[test]
    fn nodes_of_a_silent_manager_keep_the_time_of_its_last_report() {
        let (leader, heard, now) = (SteadyNodes::default(), LastHeard::default(), Instant::now());
        assert!(leader.take(MANAGER, Some(&report(&mut SteadyList::default(), &[]).1), &heard, QUIET, now));
        assert!(!leader.expire(&heard, QUIET, now + QUIET / 2));
        assert!(leader.expire(&heard, QUIET, now + QUIET));
        assert_eq!((leader.last(NodeId(8)), heard.last(NodeId(8))), (None, Some(now)));
        assert_eq!(leader.take_released().len(), 10_000);
    }
}

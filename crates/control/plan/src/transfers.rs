//! Chooses from where each node gets a large image, so that it leaves its registry once.
//!
//! ```text
//!   registry ──► node 1 ──┬──► node 2 ──┬──► node 4
//!                         └──► node 3   └──► node 5
//! ```
//!
//! A node passes an image on while it still receives it. It gets data only from nodes that have the whole image, or that began before it:
//! no node waits for itself.

use std::collections::BTreeMap;
use std::time::Duration;

use skep_types::{NodeId, Time};

/// Number of nodes that get an image from the same node at once. With more, each of them would wait longer for the first byte that it can
/// pass on.
const RECEIVERS: usize = 2;
/// Number of nodes that a node may try before it asks again.
const SOURCES: usize = 2;
/// Time after which a fetch counts as ended. Then, the tables show which nodes have the image.
const ENDED: Duration = Duration::from_secs(3600);
/// Max fetches of an image that are remembered: more nodes than a swarm has. Further nodes replace the oldest fetches.
const MAX_FETCHES: usize = 10_000;

/// A node that fetches an image.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Fetch {
    node: NodeId,
    /// Sources in the order in which the node tries them. Empty if it uses the registry.
    from: Vec<NodeId>,
    /// Time of the node's last request.
    asked: Time,
}

/// The fetches of one image, in the order in which the nodes began.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Fetches(Vec<Fetch>);

/// A node's request for sources of an image.
#[derive(Debug, Clone, Copy)]
pub struct SourceRequest<'a> {
    /// The node.
    pub node: NodeId,
    /// Nodes that have sent it nothing for a while, or wrong data.
    pub failed: &'a [NodeId],
    /// Nodes that have the whole image.
    pub complete: &'a [NodeId],
    /// Current time.
    pub now: Time,
}

impl Fetches {
    /// Returns the nodes from which a node gets the image, in the order in which it should try them. Without any, it uses the registry.
    pub fn assign(&mut self, request: SourceRequest<'_>, is_ready: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
        let SourceRequest { node, failed, complete, now } = request;
        self.0.retain(|fetch| now.since(fetch.asked) < ENDED);
        let earlier = self.0.iter().take_while(|fetch| fetch.node != node).map(|fetch| fetch.node);
        let mut sources: Vec<NodeId> = complete.to_vec();
        // A few nodes at most are complete.
        sources.extend(earlier.filter(|id| !complete.contains(id)));
        sources.retain(|id| *id != node && !failed.contains(id) && is_ready(*id));
        let mut receivers: BTreeMap<NodeId, usize> = BTreeMap::new();
        for first in self.0.iter().filter(|fetch| fetch.node != node).filter_map(|fetch| fetch.from.first()) {
            *receivers.entry(*first).or_default() += 1;
        }
        // The sort is stable: the nodes that have received most come first.
        sources.sort_by_key(|id| receivers.get(id).is_some_and(|receivers| *receivers >= RECEIVERS));
        sources.truncate(SOURCES);
        let fetch = Fetch { node, from: sources.clone(), asked: now };
        match self.0.iter_mut().find(|fetch| fetch.node == node) {
            Some(known) => *known = fetch,
            None => {
                if self.0.len() >= MAX_FETCHES {
                    self.0.remove(0);
                }
                self.0.push(fetch);
            }
        }
        sources
    }

    /// Returns the time of the last request, or `None` if all fetches have ended.
    #[must_use]
    pub fn last(&self, now: Time) -> Option<Time> {
        self.0.iter().map(|fetch| fetch.asked).max().filter(|asked| now.since(*asked) < ENDED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A request: node, failed nodes, nodes with the whole image, nodes that are down, expected sources.
    type Case = (u128, &'static [u128], &'static [u128], &'static [u128], &'static [u128]);

    fn check(name: &str, cases: &[Case]) {
        let mut fetches = Fetches::default();
        let ids = |ids: &[u128]| ids.iter().copied().map(NodeId).collect::<Vec<_>>();
        for (i, (node, failed, complete, down, expected)) in cases.iter().enumerate() {
            let (failed, complete, down) = (ids(failed), ids(complete), ids(down));
            let request = SourceRequest { node: NodeId(*node), failed: &failed, complete: &complete, now: Time(1) };
            let found = fetches.assign(request, |id| !down.contains(&id));
            assert_eq!(found, ids(expected), "{name}: request {i}");
        }
    }

    #[test]
    fn only_the_first_node_uses_the_registry() {
        let start: [Case; 5] = [
            (1, &[], &[], &[], &[]),
            (2, &[], &[], &[], &[1]),
            (3, &[], &[], &[], &[1, 2]),
            // Node 1 has two receivers.
            (4, &[], &[], &[], &[2, 3]),
            (5, &[], &[], &[], &[2, 3]),
        ];
        check("start", &start);
        check("again", &[start.as_slice(), &[(6, &[], &[], &[], &[3, 4]), (3, &[], &[], &[], &[1, 2])]].concat());
        check("complete", &[(1, &[], &[8, 9], &[], &[8, 9]), (2, &[], &[8, 9], &[9], &[8, 1]), (8, &[], &[8], &[], &[1, 2])]);
    }

    #[test]
    fn a_silent_node_is_replaced_by_the_next_one() {
        let start: [Case; 4] =
            [(1, &[], &[], &[], &[]), (2, &[], &[], &[], &[1]), (3, &[], &[], &[], &[1, 2]), (4, &[], &[], &[], &[2, 3])];
        // Node 4 notices first that node 2 has no data. It must not ask the registry, too.
        let lost: [Case; 3] = [(4, &[2], &[], &[1], &[3]), (2, &[1], &[], &[1], &[]), (3, &[1], &[], &[1], &[2])];
        check("the first node is lost", &[start.as_slice(), &lost].concat());
        check("all others have failed", &[start.as_slice(), &[(3, &[1, 2], &[], &[], &[])]].concat());
        check("the first node begins again", &[start.as_slice(), &[(1, &[], &[], &[], &[])]].concat());
    }

    #[test]
    fn ended_fetches_are_forgotten() {
        let mut fetches = Fetches::default();
        let mut ask =
            |node, now| fetches.assign(SourceRequest { node: NodeId(node), failed: &[], complete: &[], now }, |_| true);
        let later = Time(1).after(ENDED);
        assert_eq!((ask(1, Time(1)), ask(2, later)), (vec![], vec![]));
        assert_eq!(ask(3, later), [NodeId(2)]);
        assert_eq!((fetches.last(later), fetches.last(later.after(ENDED))), (Some(later), None));
    }
}

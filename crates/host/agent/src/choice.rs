//! The order in which an agent contacts the managers. Each node computes its own order from the IDs (rendezvous
//! hashing). Agents therefore spread evenly, and only the agents of an added or removed manager move.

use std::cmp::Reverse;

use skep_types::NodeId;
use skep_types::digest::mix;

/// Observers that are contacted before the managers with a vote. A search tries six managers in time, and must reach voters even if all
/// observers are lost.
const FIRST_OBSERVERS: usize = 3;

/// Sorts the managers by preference: this node, some observers, the voters, and the other observers, each by score. Managers without a
/// known ID come last.
pub(crate) fn order(node: NodeId, mut managers: Vec<(NodeId, String)>, observers: &[NodeId]) -> Vec<(NodeId, String)> {
    let mut first = observers.to_vec();
    first.sort_by_key(|id| Reverse(score(node, *id)));
    first.truncate(FIRST_OBSERVERS);
    managers.sort_by_key(|(id, addr)| {
        let unknown = *id == NodeId::default();
        (unknown, *id != node, !first.contains(id), observers.contains(id), Reverse(score(node, *id)), addr.clone())
    });
    managers
}

/// Computes a pseudo-random number from both IDs (SplitMix64 over their halves).
fn score(node: NodeId, manager: NodeId) -> u64 {
    // Each cast keeps 64 bits of an ID.
    let parts = [node.0 as u64, (node.0 >> 64) as u64, manager.0 as u64, (manager.0 >> 64) as u64];
    parts.into_iter().fold(0x9e37_79b9_7f4a_7c15, |h: u64, p| mix(h.wrapping_add(p)))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn observers_come_first_but_never_hide_the_voters() {
        let managers: Vec<_> = (1..=13).map(|i| (NodeId(i), format!("10.0.0.{i}:2377"))).collect();
        let observers: Vec<_> = (4..=13).map(NodeId).collect();
        for node in 100..200 {
            let kinds: Vec<bool> =
                order(NodeId(node), managers.clone(), &observers).iter().map(|(id, _)| observers.contains(id)).collect();
            assert_eq!(kinds[..6], [true, true, true, false, false, false]);
        }
        assert_eq!(order(NodeId(2), managers, &observers)[0].0, NodeId(2));
    }

    #[test]
    fn agents_spread_evenly_and_move_only_from_a_lost_manager() {
        let managers: Vec<_> = (1..=5).map(|i| (NodeId(i), format!("10.0.0.{i}:2377"))).collect();
        let first = |node, managers: &[(NodeId, String)]| order(NodeId(node), managers.to_vec(), &[]).remove(0).0;
        let mut share = [0usize; 6];
        for node in 1000..2000 {
            let chosen = first(node, &managers);
            share[usize::try_from(chosen.0).unwrap()] += 1;
            let after = first(node, &managers[1..]);
            assert!(after == chosen || chosen == NodeId(1));
        }
        assert!(share[1..].iter().all(|n| (140..260).contains(n)), "{share:?}");
        assert_eq!(first(3, &managers), NodeId(3));
    }
}

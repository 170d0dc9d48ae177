//! Chooses the running task whose move to another node makes the tasks of a service most evenly spread.
//!
//! Tasks are spread over the values of the placement preferences first, then over nodes, like new tasks. A move goes to a branch that has at
//! least two tasks less, so it never causes a move back.

use std::collections::BTreeMap;

use skep_types::NodeId;
use skep_types::object::{Service, Task};

use super::filter::Group;
use crate::draft::Draft;

/// A node as a place for the tasks of one service.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Place<'a> {
    /// The values of the labels over which the tasks are spread.
    branch: Vec<&'a str>,
    node: NodeId,
    tasks: u32,
    /// Its tasks may move.
    is_source: bool,
    /// It can run another task.
    is_target: bool,
}

/// A node, and a node that should run one of its tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Move {
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
}

/// Returns the next move of a service whose tasks all run. `task` is one of them. `accepts` decides whether a node may get tasks now.
pub(crate) fn next_move(
    draft: &Draft<'_>,
    service: &Service,
    task: &Task,
    mut accepts: impl FnMut(NodeId) -> bool,
) -> Option<Move> {
    let store = &draft.tables;
    let group = Group::with_ports(store, service.id, service.revision, &task.host_ports)?;
    let most = store.spread_of(service.id).map(|(_, tasks)| tasks).max()?;
    if !group.has_preferences() && most < store.min_live_per_node(service.id) + 2 {
        return None;
    }
    let mut places: Vec<Place<'_>> = Vec::new();
    for node in store.nodes() {
        let tasks = store.live_on(service.id, node.id);
        let is_active = node.accepts_tasks();
        if tasks == 0 && !is_active {
            continue;
        }
        // Without preferences, only a node with two tasks less than another one is a target.
        let is_candidate = is_active && (group.has_preferences() || tasks + 2 <= most);
        let is_target = is_candidate && group.first_failing(store, node).is_none() && accepts(node.id);
        places.push(Place { branch: group.branch(node), node: node.id, tasks, is_source: is_active && tasks > 0, is_target });
    }
    best_move(&places.iter().collect::<Vec<_>>(), 0)
}

/// Groups nodes by their value at a level. After the last preference, each node is a group of its own.
fn branches<'a, 'b>(places: &[&'b Place<'a>], level: usize) -> Vec<Vec<&'b Place<'a>>> {
    let mut all: BTreeMap<(&str, Option<NodeId>), Vec<&Place<'_>>> = BTreeMap::new();
    for place in places {
        let key = place.branch.get(level).map_or(("", Some(place.node)), |value| (*value, None));
        all.entry(key).or_default().push(place);
    }
    all.into_values().collect()
}

fn count(branch: &[&Place<'_>]) -> u32 {
    branch.iter().map(|place| place.tasks).sum()
}

/// Returns the move from the fullest branch to the emptiest one, at the first level where that makes a difference.
fn best_move(places: &[&Place<'_>], level: usize) -> Option<Move> {
    let all = branches(places, level);
    if let Some((from, to)) = fullest(&all).zip(emptiest(&all)).filter(|(from, to)| count(from) >= count(to) + 2) {
        return Some(Move { from: descend(from, level + 1, fullest)?, to: descend(to, level + 1, emptiest)? });
    }
    let is_last = places.iter().all(|place| place.branch.len() <= level);
    if is_last { None } else { all.iter().find_map(|branch| best_move(branch, level + 1)) }
}

/// Returns the branch with the most tasks among those whose tasks may move.
fn fullest<'c, 'a, 'b>(all: &'c [Vec<&'b Place<'a>>]) -> Option<&'c Vec<&'b Place<'a>>> {
    all.iter().filter(|branch| branch.iter().any(|place| place.is_source)).max_by_key(|branch| count(branch))
}

/// Returns the branch with the fewest tasks among those that can run another one.
fn emptiest<'c, 'a, 'b>(all: &'c [Vec<&'b Place<'a>>]) -> Option<&'c Vec<&'b Place<'a>>> {
    all.iter().filter(|branch| branch.iter().any(|place| place.is_target)).min_by_key(|branch| count(branch))
}

/// Chooses a branch at each level, and returns the node at the end.
fn descend<'a, 'b>(
    branch: &[&'b Place<'a>],
    level: usize,
    choose: impl for<'c> Fn(&'c [Vec<&'b Place<'a>>]) -> Option<&'c Vec<&'b Place<'a>>>,
) -> Option<NodeId> {
    let (mut branch, mut level) = (branch.to_vec(), level);
    while branch.len() > 1 {
        branch = choose(&branches(&branch, level))?.clone();
        level += 1;
    }
    branch.first().map(|place| place.node)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn place(node: u128, branch: &[&'static str], tasks: u32) -> Place<'static> {
        Place { branch: branch.to_vec(), node: NodeId(node), tasks, is_source: tasks > 0, is_target: true }
    }

    fn choose(places: &[Place<'_>]) -> Option<(u128, u128)> {
        best_move(&places.iter().collect::<Vec<_>>(), 0).map(|next| (next.from.0, next.to.0))
    }

    #[test]
    fn fullest_node_gives_a_task_to_the_emptiest() {
        let spread = |tasks: &[u32]| choose(&(1..).zip(tasks).map(|(id, tasks)| place(id, &[], *tasks)).collect::<Vec<_>>());
        assert_eq!(spread(&[3, 3, 0]), Some((2, 3)));
        assert_eq!(spread(&[2, 1, 1]), None, "a move would only exchange the nodes");
        assert_eq!(spread(&[2, 1, 0]), Some((1, 3)));
        assert_eq!((spread(&[5]), spread(&[])), (None, None));

        let mut full = [place(1, &[], 4), place(2, &[], 0), place(3, &[], 1)];
        full[1].is_target = false;
        assert_eq!(choose(&full), Some((1, 3)));
        full[0].is_source = false;
        assert_eq!(choose(&full), None);
    }

    #[test]
    fn preferences_come_before_nodes() {
        // Zone `b` has two tasks less, although its node has as many as the others.
        let zones = [place(1, &["a"], 2), place(2, &["a"], 2), place(3, &["b"], 2), place(4, &["b"], 0)];
        assert_eq!(choose(&zones), Some((2, 4)));
        let zones = [place(1, &["a"], 1), place(2, &["a"], 1), place(3, &["b"], 2), place(4, &["b"], 0)];
        assert_eq!(choose(&zones), Some((3, 4)), "within a zone");
        let zones = [place(1, &["a"], 1), place(2, &["a"], 1), place(3, &["b"], 2)];
        assert_eq!(choose(&zones), None);
    }

    proptest! {
        /// Moves end, and no node or zone has two tasks more than another one that could run them.
        #[test]
        fn moves_come_to_an_end(nodes in prop::collection::vec((0..4_usize, 0..3_usize, 0..9_u32, any::<bool>(), any::<bool>()), 1..12)) {
            const VALUES: [&str; 4] = ["a", "b", "c", "d"];
            let mut places: Vec<Place<'_>> = (1..).zip(nodes).map(|(id, (zone, rack, tasks, is_source, is_target))| Place {
                is_source: is_source && tasks > 0, is_target, ..place(id, &[VALUES[zone], VALUES[rack]], tasks)
            }).collect();
            let movable: Vec<bool> = places.iter().map(|place| place.is_source).collect();
            let total: u32 = places.iter().map(|place| place.tasks).sum();
            for step in 0.. {
                let Some((from, to)) = choose(&places) else { break };
                prop_assert!(from != to && step <= total * 3, "step {step}: {places:?}");
                let at = |id: u128| usize::try_from(id - 1).unwrap_or(0);
                prop_assert!(places[at(from)].is_source && places[at(to)].is_target);
                places[at(from)].tasks -= 1;
                places[at(from)].is_source = movable[at(from)] && places[at(from)].tasks > 0;
                places[at(to)].tasks += 1;
                places[at(to)].is_source = movable[at(to)] || places[at(to)].is_source;
            }
            let counts = |level: usize| {
                let mut all: BTreeMap<Vec<&str>, (u32, bool, bool)> = BTreeMap::new();
                for place in &places {
                    let branch = all.entry(place.branch[..level].to_vec()).or_default();
                    *branch = (branch.0 + place.tasks, branch.1 || place.is_source, branch.2 || place.is_target);
                }
                all
            };
            let zones = counts(1);
            let most = zones.values().filter(|zone| zone.1).map(|zone| zone.0).max().unwrap_or(0);
            let least = zones.values().filter(|zone| zone.2).map(|zone| zone.0).min().unwrap_or(most);
            prop_assert!(most < least + 2, "{zones:?}");
        }
    }
}

//! The volumes of a drained node whose services have no task there: they sleep, are stopped, wait, or run on a schedule. A simulation
//! shows no effect on them, but their next tasks meet the same fate as running ones.

use std::collections::{BTreeMap, BTreeSet};

use skep_state::Store;
use skep_types::NodeId;
use skep_types::forecast::{ForecastOutcome, TaskForecast};
use skep_types::object::{Node, NodeState};

use crate::placement::may_have_files;
use crate::standby;
use crate::volume::{self, Ties, User};

/// Max suitable nodes that are compared, so that the cost does not grow with the swarm.
const MAX_CHOICES: usize = 16;

/// Returns the slots that have files on a node, but no task. `drained` is the node as it would be after the change.
#[must_use]
pub fn idle_slots(store: &Store, drained: &Node) -> Vec<TaskForecast> {
    let (mut found, mut seen, mut planned) = (Vec::new(), BTreeSet::new(), BTreeMap::new());
    for name in drained.volumes.keys() {
        if !seen.contains(name) {
            let ties = volume::tied(store, [name.clone()]);
            found.extend(of_ties(store, &ties, drained, &mut planned));
            seen.extend(ties.volumes);
        }
    }
    found
}

fn of_ties(store: &Store, ties: &Ties, drained: &Node, planned: &mut BTreeMap<NodeId, usize>) -> Vec<TaskForecast> {
    let names = |user: &User| store.volume_names(&user.service, user.slot);
    let (busy, idle): (Vec<&User>, Vec<&User>) =
        ties.users.iter().partition(|user| user.tasks(store).any(|task| task.node == Some(drained.id)));
    // The simulation has the volumes of running tasks.
    let open = &ties.held_by(store, drained.id) - &busy.into_iter().flat_map(names).collect();
    if open.is_empty() {
        return Vec::new();
    }
    let move_to = target(store, ties, drained, planned).inspect(|node| *planned.entry(*node).or_default() += open.len());
    let is_taken_over = |name: &String| {
        standby::of_volume(store, name).is_some_and(|standby| standby::takes_over_from(store, standby, drained))
    };
    let effect = |user: &User| {
        let volumes = &names(user) & &open;
        (!volumes.is_empty() && !user.service.is_hidden()).then(|| TaskForecast {
            service: user.service.id,
            slot: user.slot,
            from: Some(drained.id),
            move_to,
            follows: false,
            needs_files: volume::wait(&user.service, &volumes).is_none(),
            fails_over: drained.state == NodeState::Ready && volumes.iter().all(is_taken_over),
            outcome: ForecastOutcome::Idle(volumes.into_iter().collect()),
        })
    };
    idle.into_iter().filter_map(effect).collect()
}

/// Returns the node with the fewest volumes that can run all users. `planned` are those that earlier moves add.
fn target(store: &Store, ties: &Ties, drained: &Node, planned: &BTreeMap<NodeId, usize>) -> Option<NodeId> {
    if drained.state != NodeState::Ready {
        return None;
    }
    let others = store.ranked().filter_map(|(_, id)| store.node(id)).filter(|node| node.id != drained.id);
    let suitable = others.filter(|node| ties.users.iter().all(|user| standby::could_run(store, &user.service, node)));
    // A move to a node with files needs `--replace`, and an earlier copy is the smaller loss.
    let is_taken = |node: &Node| ties.volumes.iter().any(|name| volume::has_unrelated_files(store, node, name));
    let count = |node: &Node| node.volumes.len() + planned.get(&node.id).unwrap_or(&0);
    suitable
        .take(MAX_CHOICES)
        .min_by_key(|node| (is_taken(node), may_have_files(node, &ties.volumes), count(node)))
        .map(|node| node.id)
}

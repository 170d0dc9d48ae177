//! Moves tasks off nodes that their peers do not reach. A task stays if it has files there or no other node can run it: it may still
//! serve the clients of its own node.

use std::collections::BTreeSet;

use skep_state::{NodeTag, Store};
use skep_types::object::{Service, Task};
use skep_types::spec::MountKind;
use skep_types::{NodeId, ServiceId};

use crate::placement::{Move, can_run};

fn stranded(store: &Store) -> impl Iterator<Item = &Task> {
    let tasks = store.nodes_with(NodeTag::CutOff).flat_map(|node| store.tasks_of_node(node.id));
    tasks.map(|task| &**task).filter(|task| task.is_desired() && !task.networks.is_empty())
}

/// Returns the services whose tasks cannot be reached.
pub(crate) fn services(store: &Store) -> BTreeSet<ServiceId> {
    stranded(store).map(|task| task.service).collect()
}

/// Returns the node of a task of this service that should move.
pub(crate) fn source(store: &Store, service: &Service) -> Option<NodeId> {
    let has_task =
        |node: &NodeId| store.tasks_of_service_on(service.id, *node).any(|task| task.is_desired() && !task.networks.is_empty());
    let node = store.nodes_with(NodeTag::CutOff).map(|node| node.id).find(has_task)?;
    let writes_to_host =
        service.spec.task.container.mounts.iter().any(|mount| mount.kind == MountKind::Bind && !mount.read_only);
    (!writes_to_host && crate::rebalance::check(&service.spec).is_ok()).then_some(node)
}

/// Returns the move to the emptiest node that can be reached. `accepts` decides whether a node may get tasks now.
pub(crate) fn next_move(
    store: &Store,
    service: &Service,
    from: NodeId,
    mut accepts: impl FnMut(NodeId) -> bool,
) -> Option<Move> {
    let usable =
        store.ranked().filter(|(_, id)| store.node(*id).is_some_and(|node| can_run(store, service, node)) && accepts(*id));
    usable.min_by_key(|(tasks, id)| (store.live_on(service.id, *id), *tasks)).map(|(_, to)| Move { from, to })
}

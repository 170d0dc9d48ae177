//! Drains nodes that have the label `skep.drain=update`. A running replicated task stays on such a node until the
//! update order of its service allows it to leave: with start-first when its replacement runs elsewhere, with
//! stop-first when fewer tasks than the parallelism are being replaced. Never removes more tasks than that from a
//! service at once.
//!
//! A running update has priority, because it replaces the same tasks. A task that is not running leaves at once. If the
//! replacement fails to start, another one is created after the restart delay; the old task keeps running meanwhile.

use std::sync::Arc;

use skep_types::object::{Node, Service, Task, TaskState};
use skep_types::spec::{Availability, ServiceMode, UpdateOrder};
use skep_types::{NodeId, ServiceId, TaskId};

use crate::create::{TaskSlot, create};
use crate::draft::Draft;
use crate::rolling_update::NOT_YET;
use crate::slot::{Slot, read_slot};
use crate::{reaper, restart, volume};

/// Whether the node is drained in the update order of its services.
pub(crate) fn is_drained_in_order(node: &Node) -> bool {
    node.spec.availability == Availability::Drain && skep_options::drains_by_update(&node.spec.labels)
}

/// Whether a task may stay on a drained node for now.
pub(crate) fn stays(service: &Service, node: &Node, task: &Task) -> bool {
    matches!(service.spec.mode, ServiceMode::Replicated { .. })
        && task.status.state == TaskState::Running
        && is_drained_in_order(node)
        // A replacement would start without the files of its volumes. It waits for the node instead.
        && !volume::waits(service)
}

/// Checks one slot: stops the old task once its replacement is running, and records whether the service has tasks to
/// move.
pub(crate) fn note(draft: &mut Draft<'_>, service: &Service, slot: &Slot) {
    let on_its_way = |t: &Arc<Task>| {
        t.takes_over || (t.is_desired() && t.node.and_then(|n| draft.tables.node(n)).is_some_and(|n| stays(service, n, t)))
    };
    let Some(key) = slot.tasks.iter().find(|t| on_its_way(t)).map(|t| t.slot_key()) else { return };
    draft.moving.insert(service.id);
    let slot = read_slot(&draft.tables, service.id, key);
    for t in slot.tasks.iter().filter(|t| t.takes_over) {
        if !t.is_desired() || t.status.state != TaskState::Running {
            continue;
        }
        let before = |o: &&Arc<Task>| (o.meta.created_at, o.id) < (t.meta.created_at, t.id);
        for o in slot.desired_tasks().filter(before) {
            draft.edit(o.id, |o| o.desired = TaskState::Shutdown);
        }
        draft.edit(t.id, |t| t.takes_over = false);
    }
}

/// Moves tasks of a service, up to its parallelism. Does nothing unless [`note`] found tasks to move.
pub(crate) fn run(draft: &mut Draft<'_>, id: ServiceId) {
    if !draft.moving.remove(&id) {
        return;
    }
    let Some(service) = draft.tables.service(id).cloned() else { return };
    // Members of a group leave when their main task has left.
    if service.update_status.as_ref().is_some_and(|u| u.state.is_under_way())
        || crate::group::main_of(&draft.tables, &service).is_some()
    {
        return;
    }
    let config = service.spec.update.clone().unwrap_or_default();
    let limit = match usize::try_from(config.parallelism) {
        Ok(0) | Err(_) => usize::MAX,
        Ok(n) => n,
    };
    let not_yet = draft.tables.desired_tasks(id, service.revision, NOT_YET..=NOT_YET);
    let mut under_way = not_yet.filter(|t| t.takes_over && !t.status.state.is_terminal()).count();
    for n in draft.nodes_drained_in_order() {
        let all: Vec<Arc<Task>> = draft.tables.tasks_of_service_on(id, n).cloned().collect();
        for t in all {
            let node = draft.tables.node(n).cloned();
            if !t.is_desired() || !node.is_some_and(|n| stays(&service, &n, &t)) {
                continue;
            }
            let s = read_slot(&draft.tables, id, t.slot_key());
            // If nodes were drained and activated in turn, any running task on a node that is not drained is enough,
            // whichever of them was created as the replacement.
            let may_stay = |n: NodeId| draft.tables.node(n).is_some_and(|n| n.spec.availability != Availability::Drain);
            let serves = |o: &Arc<Task>| o.status.state == TaskState::Running && o.node.is_some_and(may_stay);
            if s.desired_tasks().any(|o| o.id != t.id && serves(o)) {
                draft.edit(t.id, |t| t.desired = TaskState::Shutdown);
                continue;
            }
            let stays = |o: &Arc<Task>| !o.status.state.is_terminal() || restart::held_until(draft, &service, o).is_some();
            if under_way >= limit || s.desired_tasks().any(|o| o.id != t.id && stays(o)) {
                continue;
            }
            if draft.is_full() {
                draft.rest.slots.insert((id, t.slot_key()));
                return;
            }
            under_way += 1;
            replace(draft, &service, &s, &t, config.order);
        }
    }
}

/// Creates the replacement of a running task in the update order of its service. Returns `None` if that is not possible.
pub(crate) fn replace(
    draft: &mut Draft<'_>,
    service: &Service,
    slot: &Slot,
    task: &Task,
    order: UpdateOrder,
) -> Option<TaskId> {
    let order = crate::deploy::overlap::order(&draft.tables, service, order);
    // The previous replacement failed: wait for the restart delay.
    let failed = slot.tasks.iter().filter(|o| o.takes_over && o.status.state.is_terminal()).map(|o| o.status.timestamp).max();
    let delay = restart::policy(draft, service, task).delay;
    let not_before = failed.map(|at| at.after(delay)).filter(|at| *at > draft.now);
    let waits = not_before.is_some() || order == UpdateOrder::StopFirst;
    let desired = if waits { TaskState::Ready } else { service.desired_state() };
    let new = create(draft, service, TaskSlot::of(task), desired, not_before)?;
    draft.edit(new, |n| n.takes_over = true);
    if order == UpdateOrder::StopFirst {
        draft.edit(task.id, |task| task.desired = TaskState::Shutdown);
    }
    restart::release(draft, service, task.slot_key());
    reaper::run(draft, service.id, task.slot_key());
    Some(new)
}

/// Returns the nodes that are drained in update order.
pub(crate) fn nodes_drained_in_order<'a>(nodes: impl Iterator<Item = &'a Arc<Node>>) -> Vec<NodeId> {
    nodes.filter(|n| is_drained_in_order(n)).map(|n| n.id).collect()
}

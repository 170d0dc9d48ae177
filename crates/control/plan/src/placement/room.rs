//! Distinguishes tasks that will find a node as soon as other services use less, or the node with their volumes returns, from tasks that
//! cannot find one.

use std::sync::Arc;

use skep_state::Store;
use skep_types::object::{Node, Task};
use skep_types::spec::{GenericResource, Protocol};
use skep_types::{NodeId, ServiceId, Time};

use super::filter::Group;
use super::home::{Cause, Destination};
use super::needs::Occupants;

/// Whether a node would have room for the task if no other service used it. The tasks of the same service still count: a
/// start-first update that needs their resources can never continue. A task that waits for the node with its volumes can only run there.
pub(crate) fn is_taken_by_others(store: &Store, now: Time, task: &Task) -> bool {
    let Some(group) = Group::of(store, task.service, task.revision) else { return false };
    let home = match Destination::of(store, now, &group, task) {
        Destination::Wait { node, cause: Cause::Unavailable, .. } => Some(node),
        // The files move, or a user must decide. Another version of the service would wait as well.
        Destination::Wait { .. } => return true,
        Destination::Home(_) | Destination::Any => None,
    };
    if home.is_some_and(|home| store.node(home).is_none_or(|n| !n.accepts_tasks())) {
        return true;
    }
    let only = home.or(task.node.filter(|_| task.pinned));
    let may_run = |n: &&Arc<Node>| n.accepts_tasks() && only.is_none_or(|only| only == n.id);
    let is_free = |n: &Arc<Node>| {
        let own = OwnTasks { store, node: n.id, service: task.service };
        group.needs.first_failing(n, &own).is_none()
    };
    group.preselect(store).filter(may_run).any(is_free)
}

/// The tasks of one service on a node.
struct OwnTasks<'a> {
    store: &'a Store,
    node: NodeId,
    service: ServiceId,
}

impl OwnTasks<'_> {
    fn live(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.store.tasks_of_node(self.node).filter(|t| t.service == self.service && !t.status.state.is_terminal())
    }
}

impl Occupants for OwnTasks<'_> {
    fn reserved(&self) -> (u64, u64) {
        let specs = self.live().filter_map(|t| self.store.revision(t.service, t.revision));
        specs.fold((0, 0), |(cpus, memory), spec| {
            (cpus + spec.resources.reserve_nano_cpus, memory + spec.resources.reserve_memory)
        })
    }

    fn generic(&self) -> impl Iterator<Item = &GenericResource> {
        self.live().flat_map(|t| &t.generic)
    }

    fn uses_port(&self, protocol: Protocol, port: u16) -> bool {
        let user = self.store.host_port_user(self.node, protocol, port).and_then(|id| self.store.task(id));
        user.is_some_and(|t| t.service == self.service)
    }

    fn port_user(&self, _: Protocol, _: u16) -> String {
        self.service.to_string()
    }

    fn same_service(&self) -> u64 {
        self.store.live_on(self.service, self.node).into()
    }
}

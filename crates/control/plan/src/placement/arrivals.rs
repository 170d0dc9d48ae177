//! Room for the tasks that follow their volumes to a node. Each of them may fit alone, but they arrive together.

use std::sync::Arc;

use skep_state::Store;
use skep_types::object::Node;
use skep_types::spec::{GenericResource, Protocol, TaskSpec};

use super::filter::{Group, Stored};
use super::needs::{Needs, Occupants};
use crate::volume::User;

/// A task that has found room on the node.
struct Arrival<'a> {
    user: &'a User,
    needs: Needs,
    generic: Vec<GenericResource>,
}

/// The tasks of a node, and those that arrive before the task of `user`.
struct Expected<'a> {
    stored: Stored<'a>,
    earlier: &'a [Arrival<'a>],
    user: &'a User,
}

/// Names the first user whose task cannot run on a node, with the cause. The caller checks constraints, because a move can change them.
#[must_use]
pub fn lack_of_room(store: &Store, users: &[User], node: &Node) -> Option<String> {
    let mut earlier: Vec<Arrival<'_>> = Vec::new();
    for user in users.iter().filter(|user| user.tasks(store).any(|task| task.node != Some(node.id))) {
        let service = &user.service;
        let Some(group) = Group::alone(store, service.id, service.revision, &service.ports) else { continue };
        let here = Expected { stored: group.occupants(store, node), earlier: &earlier, user };
        let mut spec = TaskSpec::clone(&group.needs.spec);
        spec.placement.constraints.clear();
        let needs = Needs::new(Arc::new(spec), group.needs.host_ports);
        let lacks = needs.lacks(node, &here).join(", ");
        if !lacks.is_empty() {
            let fits_alone = needs.lacks(node, &here.stored).is_empty();
            let others = if fits_alone { " beside the tasks that move with it" } else { "" };
            return Some(format!("{} cannot run on {}{others} ({lacks})", service.spec.name, node.name()));
        }
        let generic = needs.claim(node, &here);
        earlier.push(Arrival { user, needs, generic });
    }
    None
}

/// The same with the present constraints.
pub(crate) fn unfit_user(store: &Store, users: &[User], node: &Node) -> Option<String> {
    let excluded = |user: &User| {
        let constraint = user.excludes(node)?;
        Some(format!("{} cannot run on {} (does not meet {constraint})", user.service.spec.name, node.name()))
    };
    users
        .iter()
        .filter(|user| user.tasks(store).next().is_some())
        .find_map(excluded)
        .or_else(|| lack_of_room(store, users, node))
}

impl Expected<'_> {
    fn publisher(&self, protocol: Protocol, port: u16) -> Option<&User> {
        self.earlier.iter().find(|task| task.needs.host_ports.contains(&(protocol, port))).map(|task| task.user)
    }
}

impl Occupants for Expected<'_> {
    fn reserved(&self) -> (u64, u64) {
        self.earlier.iter().map(|task| &task.needs.spec.resources).fold(self.stored.reserved(), |(cpus, memory), more| {
            (cpus.saturating_add(more.reserve_nano_cpus), memory.saturating_add(more.reserve_memory))
        })
    }

    fn generic(&self) -> impl Iterator<Item = &GenericResource> {
        self.stored.generic().chain(self.earlier.iter().flat_map(|task| &task.generic))
    }

    fn uses_port(&self, protocol: Protocol, port: u16) -> bool {
        self.stored.uses_port(protocol, port) || self.publisher(protocol, port).is_some()
    }

    fn port_user(&self, protocol: Protocol, port: u16) -> String {
        match self.publisher(protocol, port) {
            Some(user) => format!("{}.{}", user.service.spec.name, user.slot),
            None => self.stored.port_user(protocol, port),
        }
    }

    fn same_service(&self) -> u64 {
        let own = self.earlier.iter().filter(|task| task.user.service.id == self.user.service.id);
        self.stored.same_service() + own.count() as u64
    }
}

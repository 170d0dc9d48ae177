//! Manual standbys: the second copy of volumes whose services are stopped, removed, or tied to their node.
//!
//! A takeover would not help such a service, and a lease could only freeze it. So both nodes treat the standby as outdated, whatever its
//! step: the primary sends copies and needs no lease, and only `skep volume use` lets the standby take over.

use std::sync::Arc;

use skep_options::standby::is_requested;
use skep_options::volume::slot_volumes;
use skep_state::{Op, Store};
use skep_types::ServiceId;
use skep_types::object::{Node, NodeState, Service, Task};
use skep_types::spec::ServiceSpec;
use skep_types::standby::{Standby, StandbyStep};

use crate::constraint::{admits, bound_to, fits_all};
use crate::moving::{require_binds, revise};
use crate::sets::Users;
use crate::volume::User;

/// True if no task uses the volumes of a standby any more.
pub(super) fn is_idle(store: &Store, users: &Users, standby: &Standby) -> bool {
    let is_ending = |task: &Arc<Task>| {
        !task.is_desired()
            && !task.status.state.is_terminal()
            && task.claims().iter().any(|claim| standby.volumes.contains(&claim.name))
    };
    users.is_idle() && !store.tasks_of_node(standby.primary).any(is_ending)
}

/// Returns the reason why a standby takes over only on request. The text is for the service `reader`.
pub(crate) fn cause(store: &Store, users: &Users, standby: &Standby, reader: Option<ServiceId>) -> Option<String> {
    // Only its primary can make a standby current again. Without it, leaving the mode would hide that the copy is complete.
    let is_stranded = standby.is_manual && store.node(standby.primary).is_none_or(|node| node.state == NodeState::Down);
    cause_in_users(store, users, standby, reader)
        .or_else(|| is_stranded.then(|| "the node with the files has failed while no service could fail over".to_owned()))
}

fn cause_in_users(store: &Store, users: &Users, standby: &Standby, reader: Option<ServiceId>) -> Option<String> {
    if is_idle(store, users, standby) {
        return Some(match users.requesting().find(|user| Some(user.service.id) == reader).or(users.first()) {
            Some(user) if user.service.spec.mode.is_stopped() => format!("{} is stopped", user.service.spec.name),
            Some(user) => format!("{} was scaled down", user.service.spec.name),
            None if users.all().next().is_some() => "no service requests a failover".to_owned(),
            None => "its services were removed".to_owned(),
        });
    }
    let lacks = |user: &User| {
        slot_volumes(&user.service, user.slot)
            .into_iter()
            .find(|name| !standby.volumes.contains(name) && store.volume(name).is_some())
    };
    if let Some(name) = users.active().map(lacks).reduce(Option::and).flatten() {
        return Some(format!("its copy lacks the volume {name}"));
    }
    let node = store.node(standby.node);
    // A user may have tied a service to the node of its standby, which then takes over with all changes.
    let is_chosen = |service: &Service| {
        let placement = &service.spec.task.placement;
        placement.pin().is_some() && node.is_some_and(|node| fits_all(&placement.constraints, node))
    };
    let tie = |user: &User| user.service.tie().filter(|_cause| !is_chosen(&user.service)).map(str::to_owned);
    // A failover of the others would lose changes of a tied service, which could not even follow. A label may request that.
    if users.active().any(|user| is_requested(&user.service.spec.labels) && tie(user).is_none()) {
        return None;
    }
    let own = users.all().filter(|user| Some(user.service.id) == reader).find_map(tie);
    own.or_else(|| {
        users.all().find_map(|user| Some(format!("{} shares its volumes, and {}", user.service.spec.name, tie(user)?)))
    })
}

/// True if a node may have the copy of a service's volumes. All constraints apply, except those that tie it.
#[must_use]
pub fn may_keep(service: &Service, node: &Node) -> bool {
    if service.tie().is_none() {
        return admits(&service.spec.task, node);
    }
    let mut task = service.spec.task.clone();
    task.placement.constraints = bound_to(&task.placement.constraints, node);
    admits(&task, node)
}

/// Lets a standby enter or leave the manual mode, if it is outdated.
pub fn set_manual(standby: &mut Standby, is_manual: bool) {
    if standby.step == StandbyStep::Outdated {
        standby.is_manual = is_manual;
    }
}

/// Returns a standby as its nodes must see it.
#[must_use]
pub fn for_nodes(standby: &Standby) -> Standby {
    let is_unleased = standby.is_manual && standby.step == StandbyStep::Current;
    Standby { step: if is_unleased { StandbyStep::Outdated } else { standby.step }, ..standby.clone() }
}

/// Ties a service to the node that has taken over at a user's request. `None` if the service was not tied.
pub(super) fn tie_to(service: &mut Service, node: &Node) -> Option<Op> {
    let edit = |spec: &mut ServiceSpec| {
        spec.task.placement.constraints = bound_to(&spec.task.placement.constraints, node);
        require_binds(spec);
    };
    (service.tie().is_some() || service.spec.task.placement.pin().is_some()).then(|| revise(service, edit))
}

//! Manual standbys: the second copy of a service that is stopped, or tied to its node.
//!
//! A takeover would not help such a service, and a lease could only freeze it. So both nodes treat the standby as outdated, whatever its
//! step: the primary sends copies and needs no lease, and only `skep volume use` lets the standby take over.

use skep_options::standby::is_requested;
use skep_state::{Op, Store};
use skep_types::NodeId;
use skep_types::object::{Node, Service};
use skep_types::path::is_system;
use skep_types::spec::{MountKind, ServiceSpec};
use skep_types::standby::{Standby, StandbyStep};

use super::other_users;
use crate::constraint::{admits, bound_to, fits_all};
use crate::moving::{in_progress, revise, slot_volumes};
use crate::protection::{has_previous_manager, pin};
use crate::{backups, volume};

/// True if a user has stopped a service, and its volumes keep their standbys.
pub(super) fn is_parked(store: &Store, service: &Service) -> bool {
    service.spec.mode.is_stopped() && !service.is_asleep() && !has_previous_manager(store)
}

/// Returns the reason why the standby of a service takes over only on request.
pub(super) fn cause(store: &Store, service: &Service, standby: &Standby) -> Option<String> {
    // The primary sends a copy when the mode changes, which then has the last changes.
    if is_parked(store, service) && store.tasks_of_service(service.id).all(|task| task.status.state.is_terminal()) {
        return Some(format!("{} is stopped", service.spec.name));
    }
    let node = store.node(standby.node);
    // A user may have tied a service to the node of its standby, which then takes over with all changes.
    let is_chosen =
        |spec: &ServiceSpec| pin(spec).is_some() && node.is_some_and(|node| fits_all(&spec.task.placement.constraints, node));
    let tie = |service: &Service| service.tie().filter(|_cause| !is_chosen(&service.spec)).map(str::to_owned);
    if let Some(own) = tie(service) {
        return Some(own);
    }
    // A failover of the others would lose changes of a tied service, which could not even follow. A label may request that.
    let others = other_users(store, service, standby);
    let mut all = others.iter().map(|user| &*user.service).chain([service]);
    if all.any(|user| is_requested(&user.spec.labels) && tie(user).is_none()) {
        return None;
    }
    others.iter().find_map(|user| Some(format!("{} shares its volumes, and {}", user.service.spec.name, tie(&user.service)?)))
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

/// Returns the node with the files of a stopped service's slot, if they can be copied now.
pub(super) fn holder(store: &Store, service: &Service, slot: u64) -> Option<NodeId> {
    let names = slot_volumes(service, slot);
    let holder = store.volume(names.first()?)?.holder;
    let is_settled = |name: &String| {
        store.volume(name).is_some_and(|record| record.holder == holder && record.claim.files.origin().is_some())
            && volume::has_intact(store, name)
            && in_progress(store, name).is_none()
            && !backups::is_being_replaced(store, name)
    };
    let is_recorded = names == volume::names(store, service, slot) && volume::first_disputed(store, &names).is_none();
    (is_recorded && names.iter().all(is_settled)).then_some(holder)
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

/// Ties a service to the node that has taken over at a user's request. Its bind mounts have no copy, so the node must not create them
/// empty. `None` if the service was not tied.
pub(super) fn tie_to(service: &mut Service, node: &Node) -> Option<Op> {
    let edit = |spec: &mut ServiceSpec| {
        spec.task.placement.constraints = bound_to(&spec.task.placement.constraints, node);
        let binds = spec.task.container.mounts.iter_mut().filter(|mount| mount.kind == MountKind::Bind);
        binds.filter(|mount| !is_system(mount.source.as_ref())).for_each(|mount| mount.bind.create_source = false);
    };
    (service.tie().is_some() || pin(&service.spec).is_some()).then(|| revise(service, edit))
}

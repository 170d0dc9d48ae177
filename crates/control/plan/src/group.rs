//! Groups: the members (`skep.group`) run beside the tasks of a main service, slot by slot.
//!
//! Only the main task chooses a node, with the needs and the volumes of the whole group (`placement::beside`, `volume::ties`). The
//! members follow it. A member that joins a namespace is bound to the task that lends it, and is replaced together with that task.

use std::collections::BTreeSet;
use std::sync::Arc;

use skep_options::main_service;
use skep_state::Store;
use skep_types::object::{Service, SlotKey, Task, TaskState};
use skep_types::spec::ServiceMode;
use skep_types::{NodeId, ServiceId};

use crate::draft::Draft;
use crate::slot::read_slots;
use crate::{placement, replicated};

/// Returns the main service of a member.
pub(crate) fn main_of<'a>(store: &'a Store, member: &Service) -> Option<&'a Arc<Service>> {
    store.service_by_name(main_service(&member.spec)?)
}

/// Returns the name of a service's group, which is that of its main service.
pub(crate) fn name(service: &Service) -> &str {
    main_service(&service.spec).unwrap_or(&service.spec.name)
}

/// True for members, and for services that have some.
pub(crate) fn is_grouped(store: &Store, service: &Service) -> bool {
    store.has_groups() && store.members(name(service)).next().is_some()
}

/// Returns the other services of a group that have the same slots. Jobs have their own.
pub(crate) fn partners<'a>(store: &'a Store, service: &Service) -> Vec<&'a Arc<Service>> {
    if !store.has_groups() || service.spec.mode.is_job() {
        return Vec::new();
    }
    let all = main_of(store, service).into_iter().chain(store.members(name(service)));
    all.filter(|other| other.id != service.id && !other.spec.mode.is_job()).collect()
}

/// Marks the whole group of each marked service and slot.
pub(crate) fn mark(store: &Store, services: &mut BTreeSet<ServiceId>, slots: &mut BTreeSet<(ServiceId, SlotKey)>) {
    if !store.has_groups() {
        return;
    }
    let group = |id: ServiceId| {
        let of_removed = || store.tasks_of_service(id).next().map(|task| task.service_name.as_str());
        let name = store.service(id).map(|service| name(service)).or_else(of_removed).unwrap_or_default();
        store.members(name).chain(store.service_by_name(name)).filter(move |other| other.id != id)
    };
    services.extend(services.iter().flat_map(|id| group(*id)).map(|other| other.id).collect::<Vec<_>>());
    let related: Vec<_> = slots.iter().flat_map(|(id, key)| group(*id).map(|other| (other.id, *key))).collect();
    slots.extend(related);
}

/// Gives a member the number of replicas of its main service.
pub(crate) fn follow_scale(draft: &mut Draft<'_>, service: Arc<Service>) -> Arc<Service> {
    let mode = main_of(&draft.tables, &service).map(|main| &main.spec.mode);
    match (&service.spec.mode, mode) {
        (ServiceMode::Replicated { replicas: own }, Some(&ServiceMode::Replicated { replicas })) if *own != replicas => {
            let mut next = Service::clone(&service);
            next.spec.mode = ServiceMode::Replicated { replicas };
            draft.put_service(next);
            draft.tables.service(service.id).cloned().unwrap_or(service)
        }
        _ => service,
    }
}

/// Returns the slots that a member must have. Scaling down leaves gaps in their numbers.
pub(crate) fn slots(draft: &Draft<'_>, member: &Service) -> Option<BTreeSet<SlotKey>> {
    let main = main_of(&draft.tables, member).filter(|main| matches!(main.spec.mode, ServiceMode::Replicated { .. }))?;
    let all = read_slots(&draft.tables, main.id).into_iter();
    Some(all.filter(|(_, slot)| replicated::is_filled(draft, main, slot)).map(|(key, _)| key).collect())
}

/// Returns the assigned tasks of another service that a task can run beside: those of its slot, or all for a replicated job.
pub(crate) fn beside<'a>(store: &'a Store, other: &Service, task: &Task) -> Vec<&'a Arc<Task>> {
    let is_live = |one: &&Arc<Task>| one.is_desired() && (TaskState::Assigned..=TaskState::Running).contains(&one.status.state);
    let mut all: Vec<_> = match task.iteration.is_some() && !task.pinned {
        true => store.tasks_of_service(other.id).filter(is_live).collect(),
        false => store.tasks_of_slot(other.id, task.slot_key()).filter(is_live).collect(),
    };
    // The new task of a start-first update comes first. It may need the members to become healthy.
    all.sort_by_key(|one| (one.slot_key(), one.revision != other.revision, std::cmp::Reverse((one.meta.created_at, one.id))));
    all
}

/// Returns the names of the containers on a node whose namespaces a task joins.
///
/// # Errors
/// Returns the name of a service that has no such container.
pub(crate) fn lenders(store: &Store, task: &Task, node: NodeId) -> Result<Box<[String]>, String> {
    let settings = store.revision(task.service, task.revision).and_then(|spec| spec.container.settings.as_ref());
    let container = |name: &str| {
        let tasks = store.service_by_name(name).map(|lender| beside(store, lender, task)).unwrap_or_default();
        let first = tasks.first().filter(|lender| lender.node == Some(node));
        first.map(|lender| lender.container_name()).ok_or_else(|| name.to_owned())
    };
    settings.into_iter().flat_map(|settings| settings.lenders()).map(container).collect()
}

/// Returns the reason why an assigned task must be replaced because of its group. A job that has begun runs to its end.
pub(crate) fn displacement(draft: &Draft<'_>, service: &Service, task: &Task) -> Option<&'static str> {
    let (store, state) = (&draft.tables, task.status.state);
    let has_begun = service.spec.mode.is_job() && state >= TaskState::Running;
    if !is_grouped(store, service) || state < TaskState::Assigned || state.is_terminal() || has_begun {
        return None;
    }
    if main_service(&service.spec).is_none() {
        return placement::must_make_room(store, draft.now, task).then_some("its group does not fit on this node");
    }
    if !lenders(store, task, task.node?).is_ok_and(|current| current == task.joins) {
        return Some("the task whose namespace it shared was replaced");
    }
    let main = beside(store, main_of(store, service)?, task);
    (!main.is_empty() && main.iter().all(|main| main.node != task.node)).then_some("its group has moved to another node")
}

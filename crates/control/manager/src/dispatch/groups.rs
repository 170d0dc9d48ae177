//! Keeps requests away from the slots of a group in which a member is missing. Pure.
//!
//! The addresses and ports belong to the task that lends its network, but any member in that network may be the one that listens. So
//! only the tasks with the most running members get requests. If a member is missing everywhere, all tasks keep them.

use std::collections::{BTreeMap, BTreeSet};

use skep_options::main_service;
use skep_state::Store;
use skep_types::object::{Service, Task};
use skep_types::spec::HostSettings;
use skep_types::{ServiceId, TaskId};

use super::dataplane::serves;

fn group_name(service: &Service) -> &str {
    main_service(&service.spec).unwrap_or(&service.spec.name)
}

/// Returns the services in the group of a service, including itself. Empty if there is no such group.
pub(super) fn services(store: &Store, id: ServiceId) -> Vec<ServiceId> {
    let Some(name) = store.service(id).map(|service| group_name(service)) else { return Vec::new() };
    let mut all: Vec<ServiceId> = store.members(name).map(|member| member.id).collect();
    if !all.is_empty() {
        all.extend(store.service_by_name(name).map(|main| main.id));
    }
    all
}

/// True if a task runs in the network of a service.
fn joins_network(store: &Store, task: &Task, lender: &Service) -> bool {
    let settings = store.revision(task.service, task.revision).and_then(|spec| spec.container.settings.as_ref());
    settings.is_some_and(|settings| HostSettings::lender(&settings.host.network_mode) == Some(lender.spec.name.as_str()))
}

/// Returns the running tasks of a service that get no requests, because others have more running members.
pub(super) fn incomplete_tasks(store: &Store, id: ServiceId) -> BTreeSet<TaskId> {
    let Some(service) = store.service(id) else { return BTreeSet::new() };
    let mut members: BTreeMap<&str, BTreeSet<ServiceId>> = BTreeMap::new();
    let tasks = store.members(group_name(service)).flat_map(|member| store.tasks_of_service(member.id));
    // Jobs come and go without serving requests.
    for task in tasks.filter(|task| task.iteration.is_none() && serves(task) && joins_network(store, task, service)) {
        for container in &task.joins {
            members.entry(container.as_str()).or_default().insert(task.service);
        }
    }
    if members.is_empty() {
        return BTreeSet::new();
    }
    let lenders = store.tasks_of_service(id).filter(|task| serves(task) && !task.networks.is_empty());
    let counts: Vec<(TaskId, usize)> =
        lenders.map(|task| (task.id, members.get(task.container_name().as_str()).map_or(0, BTreeSet::len))).collect();
    let max = counts.iter().map(|(_, count)| *count).max().unwrap_or(0);
    counts.into_iter().filter(|(_, count)| *count < max).map(|(task, _)| task).collect()
}

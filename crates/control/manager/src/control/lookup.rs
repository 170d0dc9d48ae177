//! Finds an object by its full id, its exact name or a unique id prefix. Ambiguous references are rejected.

use std::ops::RangeInclusive;
use std::sync::Arc;

use skep_state::{NodeTag, Store};
use skep_types::control::{Code, ControlError};
use skep_types::file::{FileKind, StoredFile};
use skep_types::object::{Network, Node, Service, SlotKey, Task};
use skep_types::{ServiceId, id};

/// Finds the object that `target` refers to. A full id takes precedence over a name, and a name over an id prefix: names can
/// look like ids, and must not hide the objects with these ids.
fn find<'a, T: 'a, I: Iterator<Item = &'a Arc<T>>>(
    kind: &str,
    target: &str,
    by_id: Option<&'a Arc<T>>,
    by_name: impl IntoIterator<Item = &'a Arc<T>>,
    with_ids: impl FnOnce(RangeInclusive<u128>) -> I,
) -> Result<Arc<T>, ControlError> {
    if let Some(found) = by_id {
        return Ok(found.clone());
    }
    let mut found: Vec<_> = by_name.into_iter().collect();
    // A range of one id is a full id.
    if found.is_empty()
        && let Some(ids) = id::with_prefix(target).filter(|ids| ids.start() < ids.end())
    {
        found.extend(with_ids(ids));
    }
    match found.as_slice() {
        [] => Err(ControlError::new(Code::NotFound, format!("{kind} {target} not found"))),
        [object] => Ok((*object).clone()),
        many => Err(ControlError::new(
            Code::InvalidArgument,
            format!("{kind} {target} is ambiguous ({} matches found)", many.len()),
        )),
    }
}

/// Finds a node. Names of nodes are not unique.
pub(crate) fn node(store: &Store, target: &str) -> Result<Arc<Node>, ControlError> {
    let is_named = |n: &&Arc<Node>| n.description.hostname == target || n.spec.name.as_deref() == Some(target);
    let named = store.nodes_with(NodeTag::Name(target.to_lowercase())).filter(is_named);
    find("node", target, target.parse().ok().and_then(|id| store.node(id)), named, |ids| store.nodes_in(ids))
}

pub(crate) fn service(store: &Store, target: &str) -> Result<Arc<Service>, ControlError> {
    let by_id = target.parse().ok().and_then(|id| store.service(id));
    find("service", target, by_id, store.service_by_name(target), |ids| store.services_in(ids))
}

/// Finds a task. The tasks of a slot share a name, which stands for the one that should run.
pub(crate) fn task(store: &Store, target: &str) -> Result<Arc<Task>, ControlError> {
    let by_id = target.parse().ok().and_then(|id| store.task(id));
    find("task", target, by_id, named_tasks(store, target), |ids| store.tasks_in(ids))
}

/// Returns the tasks with a name, or the task whose container has it. Tasks of removed services count only if there is no other one.
fn named_tasks<'a>(store: &'a Store, name: &str) -> Vec<&'a Arc<Task>> {
    let Some((service, last)) = name.rsplit_once('.') else { return Vec::new() };
    if let Some(task) = last.parse().ok().and_then(|id| store.task(id)).filter(|task| task.container_name() == name) {
        return vec![task];
    }
    let of_service = |id: ServiceId| {
        let mut tasks: Vec<_> = match (last.parse(), last.parse()) {
            (Ok(node), _) => store.tasks_of_service_on(id, node).collect(),
            (_, Ok(slot)) => store.tasks_of_slot(id, SlotKey::number(slot)).collect(),
            _ => Vec::new(),
        };
        tasks.retain(|task| task.name() == name);
        if tasks.iter().any(|task| task.is_desired()) {
            tasks.retain(|task| task.is_desired());
        }
        tasks
    };
    let found = store.service_by_name(service).map(|service| of_service(service.id)).unwrap_or_default();
    if found.is_empty() { store.removed_services().flat_map(of_service).collect() } else { found }
}

pub(crate) fn network(store: &Store, target: &str) -> Result<Arc<Network>, ControlError> {
    let by_id = target.parse().ok().and_then(|id| store.network(id));
    find("network", target, by_id, store.network_by_name(target), |ids| store.networks_in(ids))
}

pub(crate) fn file(store: &Store, kind: FileKind, target: &str) -> Result<Arc<StoredFile>, ControlError> {
    let is_visible = |file: &&Arc<StoredFile>| file.spec.kind == kind && !file.is_managed();
    let by_id = target.parse().ok().and_then(|id| store.file(id)).filter(is_visible);
    let by_name = store.file_by_name(kind, target).filter(is_visible);
    find(kind.as_str(), target, by_id, by_name, |ids| store.files_in(ids).filter(is_visible))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use proptest::prelude::*;
    use skep_state::{Op, Transaction};
    use skep_types::file::FileSpec;
    use skep_types::object::{Meta, TaskState};
    use skep_types::spec::{Availability, Labels, NetworkSpec, Role, ServiceMode, ServiceSpec};
    use skep_types::{FileId, NetworkId, NodeId, TaskId, Time};

    /// Two objects of each kind. The name of the second is the id of the first.
    fn store() -> Store {
        let service = |id, name: String| {
            let spec = ServiceSpec { name, mode: ServiceMode::Global, ..ServiceSpec::default() };
            Op::PutService(Box::new(Service::new(ServiceId(id), spec, Time(0))))
        };
        let network = |id, name: String| {
            let subnet: skep_types::Ipv4Net = format!("10.0.{id}.0/24").parse().unwrap();
            let spec = NetworkSpec { name, ..NetworkSpec::default() };
            let (meta, gateway, vni) = (Meta::default(), subnet.nth(1).unwrap(), 4096 + id as u32);
            Op::PutNetwork(Box::new(Network { id: NetworkId(id), meta, spec, subnet, gateway, vni, v6: None }))
        };
        let file = |id, kind, name: String| {
            let spec = FileSpec { kind, name, labels: Labels::new(), data: vec![1].into(), template: false, driver: None };
            Op::PutFile(Box::new(StoredFile { id: FileId(id), meta: Meta::default(), spec }))
        };
        let node = |id, hostname: String| {
            let mut node = Node::new(NodeId(id), Role::Worker, Availability::Active);
            node.description.hostname = hostname;
            Op::PutNode(Box::new(node))
        };
        let ops = vec![
            service(1, "web".into()),
            service(2, ServiceId(1).to_string()),
            network(1, "back".into()),
            network(2, NetworkId(1).to_string()),
            file(1, FileKind::Secret, "one".into()),
            file(2, FileKind::Secret, FileId(1).to_string()),
            file(3, FileKind::Config, FileId(1).to_string()),
            node(1, "host".into()),
            node(2, NodeId(1).to_string()),
        ];
        let mut store = Store::default();
        store.apply(1, &Transaction::new(Time(0), vec![], ops)).unwrap();
        store
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(64) })]
        #[test]
        fn tasks_are_found_as_by_comparing_all_texts(
            tasks in prop::collection::vec((any::<u128>(), 0..3_u64, 0..3_u128, any::<[bool; 2]>()), 1..16),
        ) {
            let put = |(id, slot, node, [is_removed, is_global]): (u128, u64, u128, [bool; 2])| {
                let (service, name) = if is_removed { (9, "old.web") } else { (1, "web") };
                let (node, new) = ((node > 0).then_some(NodeId(node)), Task::new(TaskId(id), ServiceId(service), name));
                Op::PutTask(Box::new(Task { slot, node, pinned: is_global && node.is_some(), ..new }))
            };
            let mut store = store();
            store.apply(2, &Transaction::new(Time(0), vec![], tasks.into_iter().map(put).collect())).unwrap();
            let texts = |t: &Arc<Task>| [t.name(), t.container_name(), t.id.short(), t.id.short()[..1].to_owned()];
            for target in store.tasks().flat_map(texts).chain(["", "f", "z", "é", "web.01", "web."].map(str::to_owned)) {
                let all: Vec<_> = store.tasks().filter(|t| texts(t).contains(&target)).collect();
                let expected = match all[..] {
                    [] => Err(format!("task {target} not found")),
                    [only] => Ok(only.id),
                    _ => Err(format!("task {target} is ambiguous ({} matches found)", all.len())),
                };
                prop_assert_eq!(task(&store, &target).map(|t| t.id).map_err(|e| e.message), expected);
            }
        }
    }

    #[test]
    fn name_of_a_slot_finds_its_current_task() {
        let put =
            |(id, desired)| Op::PutTask(Box::new(Task { slot: 1, desired, ..Task::new(TaskId(id), ServiceId(1), "web") }));
        let tasks = [(71, TaskState::Shutdown), (72, TaskState::Running), (73, TaskState::Shutdown)];
        let mut store = store();
        store.apply(2, &Transaction::new(Time(0), vec![], tasks.map(put).into())).unwrap();
        assert_eq!(task(&store, "web.1").unwrap().id, TaskId(72));
    }

    #[test]
    fn full_id_takes_precedence_over_name() {
        let store = store();
        let id = ServiceId(1).to_string();
        assert_eq!(service(&store, &id).unwrap().id, ServiceId(1));
        assert_eq!(network(&store, &id).unwrap().id, NetworkId(1));
        assert_eq!(file(&store, FileKind::Secret, &id).unwrap().id, FileId(1));
        assert_eq!(node(&store, &id).unwrap().id, NodeId(1));
        // No config has this id, so the name is used.
        assert_eq!(file(&store, FileKind::Config, &id).unwrap().id, FileId(3));
    }

    #[test]
    fn name_takes_precedence_over_id_prefix_and_ambiguous_prefixes_are_rejected() {
        let store = store();
        assert_eq!(service(&store, "web").unwrap().id, ServiceId(1));
        let prefix = &ServiceId(1).to_string()[..12];
        assert_eq!(service(&store, prefix).unwrap_err().message, format!("service {prefix} is ambiguous (2 matches found)"));
        assert_eq!(service(&store, "none").unwrap_err().message, "service none not found");
    }
}

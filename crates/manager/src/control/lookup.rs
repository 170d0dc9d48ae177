//! Finds an object by its full id, its exact name or a unique id prefix. Ambiguous references are rejected.

use std::sync::Arc;

use skep_state::{NodeTag, Store};
use skep_types::control::{Code, ControlError};
use skep_types::file::{FileKind, StoredFile};
use skep_types::object::{Network, Node, Service, Task};

/// The object with a full id, and the one with a unique name, found through the indexes of the store.
struct Exact<'a, T> {
    by_id: Option<&'a Arc<T>>,
    by_name: Option<&'a Arc<T>>,
}

/// Finds the object that `target` refers to. A full id takes precedence over a name, and a name over an id prefix: names can
/// look like ids, and must not hide the objects with these ids.
fn find<'a, T: 'a>(
    kind: &str,
    target: &str,
    exact: Exact<'a, T>,
    all: impl Iterator<Item = &'a Arc<T>>,
    id: impl Fn(&T) -> String,
    names: impl Fn(&T) -> Vec<String>,
) -> Result<Arc<T>, ControlError> {
    if let Some(found) = exact.by_id.or(exact.by_name) {
        return Ok(found.clone());
    }
    let (mut by_name, mut by_prefix) = (Vec::new(), Vec::new());
    for object in all {
        if names(object).iter().any(|n| n == target) {
            by_name.push(object);
        } else if !target.is_empty() && id(object).starts_with(target) {
            by_prefix.push(object);
        }
    }
    let found = if by_name.is_empty() { by_prefix } else { by_name };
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
    let named: Vec<_> = store.nodes_with(NodeTag::Name(target.to_lowercase())).filter(is_named).collect();
    let by_name = if let [only] = named[..] { Some(only) } else { None };
    let exact = Exact { by_id: target.parse().ok().and_then(|id| store.node(id)), by_name };
    let names = |n: &Node| n.spec.name.iter().cloned().chain([n.description.hostname.clone()]).collect();
    find("node", target, exact, store.nodes(), |n| n.id.to_string(), names)
}

pub(crate) fn service(store: &Store, target: &str) -> Result<Arc<Service>, ControlError> {
    let by_id = target.parse().ok().and_then(|id| store.service(id));
    let exact = Exact { by_id, by_name: store.service_by_name(target) };
    find("service", target, exact, store.services(), |s| s.id.to_string(), |_| vec![])
}

/// Finds a task. Several tasks of a slot share its name.
pub(crate) fn task(store: &Store, target: &str) -> Result<Arc<Task>, ControlError> {
    let exact = Exact { by_id: target.parse().ok().and_then(|id| store.task(id)), by_name: None };
    let names = |t: &Task| vec![t.container_name(), t.name()];
    find("task", target, exact, store.tasks(), |t| t.id.to_string(), names)
}

pub(crate) fn network(store: &Store, target: &str) -> Result<Arc<Network>, ControlError> {
    let by_id = target.parse().ok().and_then(|id| store.network(id));
    let exact = Exact { by_id, by_name: store.network_by_name(target) };
    find("network", target, exact, store.networks(), |n| n.id.to_string(), |_| vec![])
}

pub(crate) fn file(store: &Store, kind: FileKind, target: &str) -> Result<Arc<StoredFile>, ControlError> {
    let by_id = target.parse().ok().and_then(|id| store.file(id)).filter(|f| f.spec.kind == kind && !f.is_managed());
    let exact = Exact { by_id, by_name: store.file_by_name(kind, target).filter(|f| !f.is_managed()) };
    let all = store.files(kind).filter(|f| !f.is_managed());
    find(kind.as_str(), target, exact, all, |f| f.id.to_string(), |_| vec![])
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use skep_state::{Op, Transaction};
    use skep_types::file::FileSpec;
    use skep_types::object::Meta;
    use skep_types::spec::{Availability, Labels, NetworkSpec, Role, ServiceMode, ServiceSpec};
    use skep_types::{FileId, NetworkId, NodeId, ServiceId, Time};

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

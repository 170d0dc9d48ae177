//! Selects the objects for clients that follow the swarm: all of them, or those that changed, each in its latest state.

use std::collections::BTreeSet;
use std::sync::Arc;

use skep_state::{Change, Store};
use skep_types::file::FileKind;
use skep_types::object::{Service, Task};
use skep_types::watch::{ListedTask, ManagerGroup, ObjectId, SwarmObjects};

use crate::{Manager, TableUpdate};

impl Manager {
    /// Returns all objects and the log index that they correspond to. Also works without a quorum.
    #[must_use]
    pub fn objects(&self) -> (u64, SwarmObjects) {
        let store = self.store();
        (store.applied(), all(&store))
    }

    /// Returns the objects that changed after the log entry `index`, and the new index. Nodes whose manager differs between
    /// `seen` and `now` count as changed. Returns `None` if the changes are no longer known.
    #[must_use]
    pub fn objects_since(&self, index: u64, seen: &ManagerGroup, now: &ManagerGroup) -> Option<(u64, SwarmObjects)> {
        let (TableUpdate::Changes(changes), store) = self.shared.tables.changes_since(index) else { return None };
        let mut ids: BTreeSet<ObjectId> = BTreeSet::new();
        changes.iter().flat_map(|transaction| transaction.iter()).for_each(|change| note(change, &store, &mut ids));
        let shown = |group: &ManagerGroup, id| (group.leader == Some(id), group.reachable.get(&id).copied());
        let managers = seen.reachable.keys().chain(now.reachable.keys()).copied();
        let other = managers.filter(|id| shown(seen, *id) != shown(now, *id) && store.node(*id).is_some());
        ids.extend(other.map(ObjectId::Node));
        Some((store.applied(), latest(&store, &ids)))
    }
}

/// Returns the part of an image's name that lists show.
fn without_digest(image: &str) -> &str {
    image.split('@').next().unwrap_or_default()
}

fn listed(store: &Store, task: &Arc<Task>) -> ListedTask {
    let service = store.service(task.service).map(|service| without_digest(&service.spec.task.container.image));
    let own = store.revision(task.service, task.revision).map(|spec| without_digest(&spec.container.image));
    let own_image = own.filter(|own| service != Some(*own)).map(str::to_owned);
    ListedTask { task: task.clone(), own_image }
}

fn all(store: &Store) -> SwarmObjects {
    let services = store.services_with_tasks(skep_types::ServiceId(0), usize::MAX);
    SwarmObjects {
        services: store.visible_services().map(|service| store.shown(service)).collect(),
        tasks: services
            .into_iter()
            .flat_map(|id| store.tasks_of_service(id))
            .filter(|task| !task.is_container())
            .map(|task| listed(store, task))
            .collect(),
        nodes: store.nodes().cloned().collect(),
        networks: store.networks().cloned().collect(),
        files: [FileKind::Secret, FileKind::Config]
            .into_iter()
            .flat_map(|kind| store.files(kind))
            .filter(|file| !file.is_managed())
            .cloned()
            .collect(),
        removed: Vec::new(),
    }
}

/// Adds the objects whose rows a change affects.
fn note(change: &Change, store: &Store, ids: &mut BTreeSet<ObjectId>) {
    let id = match change {
        Change::Cluster { .. } | Change::Site { .. } => return,
        Change::File { old, new, .. } if new.iter().chain(old).any(|file| file.is_managed()) => return,
        Change::Task { old, new, .. } if new.iter().chain(old).any(|task| task.is_container()) => return,
        Change::Service { old, new, .. } if new.iter().chain(old).any(|service| service.is_hidden()) => return,
        Change::Set { old, new } => {
            let users = old.iter().chain(new).flat_map(|set| store.users_of_set(set));
            return ids.extend(users.filter(|(user, _)| !user.is_hidden()).map(|(user, _)| ObjectId::Service(user.id)));
        }
        Change::Node { id, .. } => ObjectId::Node(*id),
        Change::Task { id, .. } => ObjectId::Task(*id),
        Change::Network { id, .. } => ObjectId::Network(*id),
        Change::File { id, old, new } => match new.iter().chain(old).next() {
            Some(file) => ObjectId::File(file.spec.kind, *id),
            None => return,
        },
        Change::Service { id, old, new } => {
            let image = |service: &Arc<Service>| without_digest(&service.spec.task.container.image).to_owned();
            // The rows of tasks contain their image only if it differs from this one.
            if old.is_some() && old.as_ref().map(image) != new.as_ref().map(image) {
                ids.extend(store.tasks_of_service(*id).map(|task| ObjectId::Task(task.id)));
            }
            ObjectId::Service(*id)
        }
    };
    ids.insert(id);
}

/// Returns the latest state of some objects.
fn latest(store: &Store, ids: &BTreeSet<ObjectId>) -> SwarmObjects {
    let mut out = SwarmObjects::default();
    for id in ids {
        let is_there = match id {
            ObjectId::Service(id) => store.service(*id).map(|service| out.services.push(store.shown(service))),
            ObjectId::Task(id) => store.task(*id).map(|task| out.tasks.push(listed(store, task))),
            ObjectId::Node(id) => store.node(*id).map(|node| out.nodes.push(node.clone())),
            ObjectId::Network(id) => store.network(*id).map(|network| out.networks.push(network.clone())),
            ObjectId::File(_, id) => store.file(*id).map(|file| out.files.push(file.clone())),
        };
        if is_there.is_none() {
            out.removed.push(*id);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use skep_state::{Op, Transaction};
    use skep_types::object::Node;
    use skep_types::spec::{Availability, Role, ServiceSpec, TaskSpec};
    use skep_types::{NodeId, ServiceId, TaskId, Time};

    use super::*;

    fn service(image: &str, revision: u64) -> Vec<Op> {
        let mut task = TaskSpec::default();
        task.container.image = image.to_owned();
        let spec = ServiceSpec { name: "web".into(), task: task.clone(), ..ServiceSpec::default() };
        let service = Service { revision, ..Service::new(ServiceId(1), spec, Time(1)) };
        vec![Op::PutService(Box::new(service)), Op::PutRevision { service: ServiceId(1), revision, spec: Arc::new(task) }]
    }

    fn apply(store: &mut Store, ops: Vec<Op>) -> Vec<Change> {
        store.apply(store.applied() + 1, &Transaction::new(Time(1), vec![], ops)).unwrap()
    }

    fn changed(store: &Store, changes: &[Change]) -> SwarmObjects {
        let mut ids = BTreeSet::new();
        changes.iter().for_each(|change| note(change, store, &mut ids));
        latest(store, &ids)
    }

    #[test]
    fn object_with_several_changes_is_listed_once_in_its_latest_state() {
        let mut store = Store::default();
        let node = |availability| Op::PutNode(Box::new(Node::new(NodeId(1), Role::Worker, availability)));
        let mut changes = apply(&mut store, vec![node(Availability::Active)]);
        changes.extend(apply(&mut store, vec![node(Availability::Drain)]));
        let found = changed(&store, &changes);
        assert_eq!(found.nodes.iter().map(|n| n.spec.availability).collect::<Vec<_>>(), [Availability::Drain]);
        changes.extend(apply(&mut store, vec![Op::DeleteNode(NodeId(1))]));
        let removed = SwarmObjects { removed: vec![ObjectId::Node(NodeId(1))], ..SwarmObjects::default() };
        assert_eq!(changed(&store, &changes), removed);
    }

    #[test]
    fn tasks_of_an_older_image_are_listed_again_after_an_update() {
        let mut store = Store::default();
        apply(&mut store, service("app:1@sha256:a", 1));
        apply(&mut store, vec![Op::PutTask(Box::new(Task::new(TaskId(7), ServiceId(1), "web")))]);
        assert_eq!(all(&store).tasks[0].own_image, None);
        let changes = apply(&mut store, service("app:2", 2));
        let images = |found: SwarmObjects| found.tasks.into_iter().map(|task| task.own_image).collect::<Vec<_>>();
        assert_eq!(images(changed(&store, &changes)), [Some("app:1".to_owned())]);
        assert_eq!(images(all(&store)), [Some("app:1".to_owned())]);
        let changes = apply(&mut store, service("app:2", 2));
        assert!(changed(&store, &changes).tasks.is_empty(), "only a different image affects the rows of tasks");
    }
}

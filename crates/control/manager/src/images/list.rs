//! The list of the swarm's images: those that no registry has, from the reports of all nodes, and those of services, from the tables.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use skep_plan::copies;
use skep_state::Store;
use skep_types::NodeId;
use skep_types::control::{Code, ControlError};
use skep_types::image::{HeldImage, ImageSource, SwarmImage};
use skep_types::object::NodeState;
use skep_types::reference::{Reference, familiar};
use skep_wire::{ControlAnswer, ControlCall};

use super::sources::nodes_with_image;
use super::{Images, lock};
use crate::Manager;
use crate::callers::is_manager;
use crate::error::rpc;

/// Max images in a list. With 1,000 nodes that all have them, the list has about 20 MB, less than a message may have.
const MAX_LISTED: usize = 1000;

/// Returns the host names of nodes, and whether the nodes are ready.
fn hosts(store: &Store, nodes: impl IntoIterator<Item = NodeId>) -> Vec<(String, bool)> {
    let host = |id| store.node(id).map(|node| (node.description.hostname.clone(), node.state == NodeState::Ready));
    let mut hosts: Vec<_> = nodes.into_iter().filter_map(host).collect();
    hosts.sort_unstable();
    hosts
}

/// An image with the nodes that have it.
type Reports<'a> = BTreeMap<&'a str, Vec<(NodeId, &'a HeldImage)>>;

/// Describes an image that no registry has. `needed` contains the names that services use for it, or is `None` if no service needs it.
fn describe(store: &Store, id: &str, reports: &[(NodeId, &HeldImage)], needed: Option<&BTreeSet<String>>) -> SwarmImage {
    let trusted: Vec<_> = reports.iter().filter(|(node, _)| is_manager(store, *node)).collect();
    let full = || trusted.iter().flat_map(|(_, image)| &image.names);
    let tags = full().filter(|name| !name.contains('@')).map(|name| familiar(name).to_owned());
    let names: BTreeSet<String> = tags.chain(needed.into_iter().flatten().cloned()).collect();
    let digest = full().find_map(|name| name.split_once('@')).map(|(_, digest)| digest.to_owned());
    // Nodes that have fetched the image have no tag for it.
    let tagged = trusted.iter().filter(|(_, image)| image.names.iter().any(|name| !name.contains('@')));
    let builder = tagged.min_by_key(|(_, image)| image.named);
    let keepers = if needed.is_some() { copies::managers(store, id) } else { Vec::new() };
    let mut platforms = trusted.iter().flat_map(|(_, image)| image.platforms.values().flatten());
    let kept = keepers.iter().filter(|keeper| reports.iter().any(|(node, _)| node == *keeper)).count();
    SwarmImage {
        id: id.to_owned(),
        names: names.into_iter().collect(),
        digest: digest.unwrap_or_default(),
        size: trusted.iter().copied().chain(reports).map(|(_, image)| image.size).find(|size| *size > 0),
        nodes: hosts(store, reports.iter().map(|(node, _)| *node)),
        source: ImageSource::Swarm {
            builder: builder.and_then(|(node, _)| Some(store.node(*node)?.description.hostname.clone())).unwrap_or_default(),
            named: builder.map(|(_, image)| image.named).unwrap_or_default(),
            copies: (kept, keepers.len()),
        },
        architecture: platforms.find(|(_, member)| *member == id).map(|(architecture, _)| architecture.clone()),
    }
}

/// Returns the images that services got from registries, with the nodes that run them.
fn of_registries(store: &Store) -> Vec<SwarmImage> {
    let mut found: BTreeMap<(String, String), (String, BTreeSet<NodeId>)> = BTreeMap::new();
    for service in store.visible_services().filter(|service| service.spec.task.image_pin.is_none()) {
        let Ok(name) = Reference::parse(&service.spec.task.container.image) else { continue };
        let mut name = name.with_default_tag();
        let digest = name.digest.take().unwrap_or_default();
        let entry = found.entry((name.to_string(), digest)).or_insert_with(|| (name.registry.clone(), BTreeSet::new()));
        let image = &service.spec.task.container.image;
        entry.1.extend(nodes_with_image(store, service.id, |spec| spec.container.image == *image));
    }
    let image = |((name, digest), (registry, nodes))| SwarmImage {
        id: String::new(),
        names: vec![name],
        digest,
        size: None,
        nodes: hosts(store, nodes),
        source: ImageSource::Registry(registry),
        architecture: None,
    };
    found.into_iter().map(image).collect()
}

/// Gives all images of a tag its name and its platforms. Nodes report these only for the one that it selects there.
fn with_shared_tags(images: &Arc<Vec<HeldImage>>) -> Arc<Vec<HeldImage>> {
    let mut out = Arc::clone(images);
    for (tag, ids) in images.iter().flat_map(|image| &image.platforms).filter(|(name, _)| !name.contains('@')) {
        let lacks = |image: &&mut HeldImage| ids.values().any(|id| *id == image.id) && !image.names.contains(tag);
        for image in Arc::make_mut(&mut out).iter_mut().filter(lacks) {
            image.names.push(tag.clone());
            image.platforms.insert(tag.clone(), ids.clone());
        }
    }
    out
}

impl Images {
    /// Returns the images that no registry has and that a manager has or a service needs, those with the latest builds first.
    pub(crate) fn list(&self, store: &Store) -> Vec<SwarmImage> {
        let all = Arc::clone(&lock(&self.all));
        let shared = |node, images| if is_manager(store, node) { with_shared_tags(images) } else { Arc::clone(images) };
        let all = Vec::from_iter(all.iter().map(|(node, images)| (*node, shared(*node, images))));
        let mut reports = Reports::new();
        for (node, image) in all.iter().flat_map(|(node, images)| images.iter().map(move |image| (*node, image))) {
            reports.entry(&image.id).or_default().push((node, image));
        }
        let needed = copies::needed(store);
        // `None` if only workers have the image.
        let latest = |reports: &[(NodeId, &HeldImage)]| {
            reports.iter().filter(|(node, _)| is_manager(store, *node)).map(|(_, image)| image.named).max()
        };
        let mut reports: Vec<_> =
            reports.into_iter().filter(|(id, reports)| latest(reports).is_some() || needed.contains_key(*id)).collect();
        reports.sort_by_cached_key(|(_, reports)| std::cmp::Reverse(latest(reports)));
        reports.truncate(MAX_LISTED);
        reports.iter().map(|(id, reports)| describe(store, id, reports, needed.get(*id))).collect()
    }
}

impl Manager {
    /// Returns the images that no registry has, and those that services got from registries.
    ///
    /// # Errors
    /// [`ControlError`] if there is no quorum.
    pub async fn images(&self) -> Result<Vec<SwarmImage>, ControlError> {
        let store = self.shared.store();
        match self.shared.call(ControlCall::ListImages).await? {
            ControlAnswer::ImageList(built) => Ok([built, of_registries(&store)].concat()),
            ControlAnswer::Error(e) => Err(e),
            _ => Err(rpc(Code::Internal, "unexpected answer from the leader")),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use skep_state::{Op, Transaction};
    use skep_types::image::ImagePin;
    use skep_types::object::{Node, Service, Task, TaskState};
    use skep_types::spec::{Availability, Role, ServiceSpec};
    use skep_types::{ServiceId, TaskId, Time};

    use super::*;

    const DIGEST: &str = "sha256:00000000000000000000000000000000000000000000000000000000000000aa";

    /// Managers 1 to 3, of which the third is down, and worker 4.
    fn tables() -> Store {
        let node = |id: u128| {
            let mut node = Node::new(NodeId(id), if id < 4 { Role::Manager } else { Role::Worker }, Availability::Active);
            node.state = if id == 3 { NodeState::Down } else { NodeState::Ready };
            node.description.hostname = format!("node{id}");
            Op::PutNode(Box::new(node))
        };
        let mut store = Store::default();
        store.apply(1, &Transaction::new(Time(1), vec![], (1..=4).map(node).collect())).unwrap();
        store
    }

    fn service(id: u128, image: &str, pin: Option<&str>) -> Service {
        let mut spec = ServiceSpec { name: format!("s{id}"), ..ServiceSpec::default() };
        image.clone_into(&mut spec.task.container.image);
        spec.task.image_pin = pin.map(|pin| ImagePin::new(pin.to_owned(), NodeId(4), Time(5)));
        Service::new(ServiceId(id), spec, Time(1))
    }

    fn held(names: &[&str], named: i64) -> HeldImage {
        let names = names.iter().map(|name| format!("docker.io/library/{name}")).collect();
        HeldImage { id: "one".to_owned(), names, named: Time(named), size: 7, ..HeldImage::default() }
    }

    #[test]
    fn built_image_has_its_builder_and_the_copies_of_managers() {
        let (mut store, images) = (tables(), Images::default());
        let by_digest = format!("api@{DIGEST}");
        let of_worker = vec![held(&["shop:1", &by_digest], 1), HeldImage { id: "two".to_owned(), ..held(&["api:1"], 9) }];
        images.take(&store, vec![(NodeId(3), vec![held(&["api:1", &by_digest], 5)]), (NodeId(4), of_worker)]);
        let expected = |nodes: &[(&str, bool)], copies| SwarmImage {
            id: "one".to_owned(),
            names: vec!["api:1".to_owned()],
            digest: DIGEST.to_owned(),
            size: Some(7),
            nodes: nodes.iter().map(|(name, ready)| ((*name).to_owned(), *ready)).collect(),
            source: ImageSource::Swarm { builder: "node3".to_owned(), named: Time(5), copies },
            architecture: None,
        };
        assert_eq!(images.list(&store), [expected(&[("node3", false), ("node4", true)], (0, 0))], "no service needs it");
        let service = Op::PutService(Box::new(service(1, &format!("api:1@{DIGEST}"), Some("one"))));
        store.apply(2, &Transaction::new(Time(2), vec![], vec![service])).unwrap();
        images.take(&store, vec![(NodeId(1), vec![held(&[&by_digest], 0)])]);
        let nodes = [("node1", true), ("node3", false), ("node4", true)];
        assert_eq!(images.list(&store), [expected(&nodes, (1, 2))], "managers 1 and 2 have to keep a copy");
    }

    #[test]
    fn images_of_registries_are_on_the_nodes_that_run_them() {
        let mut store = tables();
        let web = service(1, &format!("quay.io/web:1@{DIGEST}"), None);
        let revision = Op::PutRevision { service: web.id, revision: 1, spec: Arc::new(web.spec.task.clone()) };
        let task = |id, node, state| {
            let mut task = Task { node: Some(NodeId(node)), ..Task::new(TaskId(id), web.id, "web") };
            task.status.state = state;
            Op::PutTask(Box::new(task))
        };
        let tasks = [task(1, 1, TaskState::Running), task(2, 2, TaskState::Preparing), task(3, 4, TaskState::Ready)];
        let ops = [revision, Op::PutService(Box::new(web.clone()))].into_iter().chain(tasks).collect();
        store.apply(2, &Transaction::new(Time(2), vec![], ops)).unwrap();
        let found = of_registries(&store);
        assert_eq!(
            (found.len(), &found[0].names, &found[0].digest),
            (1, &vec!["quay.io/web:1".to_owned()], &DIGEST.to_owned())
        );
        assert_eq!(found[0].nodes, [("node1".to_owned(), true), ("node4".to_owned(), true)]);
        assert_eq!(found[0].source, ImageSource::Registry("quay.io".to_owned()));
    }
}

//! From where nodes get a large image that a registry has. The leader remembers the running fetches; the tables show who has the image.

use std::collections::BTreeSet;

use skep_plan::transfers::SourceRequest;
use skep_state::{ServiceTag, Store};
use skep_types::image::{HeldImage, ImageHolder};
use skep_types::object::{NodeState, TaskState};
use skep_types::spec::TaskSpec;
use skep_types::{NodeId, ServiceId, Time};
use skep_wire::ImageFetcher;

use super::{Images, holder, lock};

/// Max images whose fetches are remembered: more than a swarm deploys within an hour. Beyond it, the oldest is forgotten, and one more node
/// may use the registry.
const MAX_IMAGES: usize = 1000;
/// Max nodes with the whole image that are considered. It is enough to serve twice as many nodes at once, which then serve others.
const MAX_COMPLETE: usize = 16;

/// True if a task refers to its image by this digest.
pub(super) fn refers_to(spec: &TaskSpec, digest: &str) -> bool {
    spec.container.image.split_once('@').is_some_and(|(_, own)| own == digest)
}

/// Returns the nodes whose tasks show that they have a service's image. `refers` selects the specs with this image.
pub(super) fn nodes_with_image(
    store: &Store,
    service: ServiceId,
    refers: impl Fn(&TaskSpec) -> bool,
) -> impl Iterator<Item = NodeId> {
    let has_image = |state: TaskState| (TaskState::Ready..=TaskState::Running).contains(&state);
    let tasks = store.tasks_of_service(service).filter(move |task| {
        has_image(task.status.state) && store.revision(service, task.revision).is_some_and(|spec| refers(spec))
    });
    tasks.filter_map(|task| task.node)
}

/// Returns nodes that have an image.
fn complete(store: &Store, digest: &str) -> Vec<NodeId> {
    let mut nodes = BTreeSet::new();
    for service in store.services_with(ServiceTag::Digest(digest.to_owned())) {
        for node in nodes_with_image(store, service.id, |spec| refers_to(spec, digest)) {
            nodes.insert(node);
            if nodes.len() == MAX_COMPLETE {
                return nodes.into_iter().collect();
            }
        }
    }
    if nodes.is_empty() {
        // After a drain, the only task may have stopped already. Its node keeps the image for a while.
        let tasks =
            store.services_with(ServiceTag::Digest(digest.to_owned())).flat_map(|service| store.tasks_of_service(service.id));
        let ended = tasks.filter(|task| {
            task.running_since.is_some()
                && store.revision(task.service, task.revision).is_some_and(|spec| refers_to(spec, digest))
        });
        nodes.extend(ended.filter_map(|task| task.node).take(MAX_COMPLETE));
    }
    nodes.into_iter().collect()
}

impl Images {
    /// Returns the nodes from which a node gets an image. Without any, it uses the registry.
    pub(super) fn assign(&self, store: &Store, digest: &str, fetcher: &ImageFetcher, now: Time) -> Vec<ImageHolder> {
        let mut complete = complete(store, digest);
        // They come last, because they have no copy if no task has run.
        let mut keepers = skep_plan::copies::keepers(store, digest);
        keepers.retain(|manager| !complete.contains(manager));
        complete.extend(keepers);
        let mut fetches = lock(&self.fetches);
        fetches.retain(|_, fetches| fetches.last(now).is_some());
        if fetches.len() >= MAX_IMAGES && !fetches.contains_key(digest) {
            let oldest = fetches.iter().min_by_key(|(_, fetches)| fetches.last(now)).map(|(digest, _)| digest.clone());
            if let Some(oldest) = oldest {
                fetches.remove(&oldest);
            }
        }
        let can_send = |id| store.node(id).is_some_and(|n| n.state == NodeState::Ready && n.addr.is_some());
        let request = SourceRequest { node: fetcher.node, failed: &fetcher.failed, complete: &complete, now };
        let chosen = fetches.entry(digest.to_owned()).or_default().assign(request, can_send);
        let image = HeldImage { id: digest.to_owned(), ..HeldImage::default() };
        chosen.into_iter().filter_map(|id| Some(holder(store.node(id)?, image.clone()))).collect()
    }
}

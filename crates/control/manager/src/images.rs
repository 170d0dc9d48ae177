//! Images that no registry has: which node has which image, the choice for a service, and who may fetch them. Agents report their
//! images to the manager of their session, which passes the lists on to the leader. They stay in memory: a new leader gets all lists again
//! with the next presence reports.
//!
//! Only the reports of managers say what a name means. Workers count only as sources of an image with a given ID, which the receiver
//! verifies.

mod list;
mod sources;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use skep_plan::moving;
use skep_plan::transfers::Fetches;
use skep_state::Store;
use skep_types::NodeId;
use skep_types::control::{Code, ControlError};
use skep_types::image::{HeldImage, ImageHolder, ImagePin, MAX_REPORTED, NeededImages};
use skep_types::object::{Node, NodeState, Service, TaskState};
use skep_types::reference::{Reference, is_same_image};
use skep_types::spec::TaskSpec;
use skep_types::sync::lock;
use skep_wire::{ControlAnswer, ControlCall, FindImages};

use crate::dispatch::keep_within;
use crate::error::rpc;
use crate::shared::Shared;
use crate::{Manager, ca, callers, reads};

/// A presence report takes no further list after this many bytes. The others follow with the next one.
const REPORT_BYTES: usize = 4 << 20;
/// Bytes of an image or a list in a report, besides IDs and names.
const OVERHEAD: usize = 100;
/// Max bytes of the IDs and names in a list: five times those of a usual full list. Presence reports carry the lists, and a manager
/// whose reports are too large for the leader loses all its agents.
const MAX_LIST_BYTES: usize = 512 << 10;

/// The images of the agents that have had a session on this manager.
#[derive(Debug, Default)]
struct AgentImages {
    lists: BTreeMap<NodeId, Vec<HeldImage>>,
    /// Nodes whose list the leader of `term` lacks.
    unreported: BTreeSet<NodeId>,
    term: u64,
}

/// The lists of images that a manager has.
#[derive(Debug, Default)]
pub(crate) struct Images {
    agents: Mutex<AgentImages>,
    /// On the leader: the images of all nodes. Those of nodes that were lost in an earlier term may be outdated.
    all: Mutex<Arc<BTreeMap<NodeId, Arc<Vec<HeldImage>>>>>,
    /// The IDs in `all`, each with the nodes that have it. Only changed while `all` is locked.
    holders: Mutex<BTreeSet<(String, NodeId)>>,
    /// On the leader: large images that nodes get from registries, by the digest in the tasks' specs.
    fetches: Mutex<BTreeMap<String, Fetches>>,
}

/// Images that the leader does not have yet, by node.
pub(crate) type NewLists = Vec<(NodeId, Vec<HeldImage>)>;

/// Returns the bytes of an image's ID and names.
fn text_bytes(image: &HeldImage) -> usize {
    let platforms = image.platforms.iter().flat_map(|(name, ids)| ids.iter().flat_map(<[_; 2]>::from).chain([name]));
    image.id.len() + image.names.iter().chain(platforms).map(|text| text.len() + 8).sum::<usize>()
}

impl Images {
    /// Replaces the list of an agent.
    pub(crate) fn receive(&self, store: &Store, node: NodeId, mut images: Vec<HeldImage>) {
        images.truncate(MAX_REPORTED);
        keep_within(&mut images, MAX_LIST_BYTES, text_bytes);
        let mut agents = lock(&self.agents);
        if agents.lists.len() > store.node_counts().1 {
            agents.lists.retain(|node, _| store.node(*node).is_some());
            agents.unreported.retain(|node| store.node(*node).is_some());
        }
        agents.lists.insert(node, images);
        agents.unreported.insert(node);
    }

    /// Returns lists that the leader of this term lacks. `connected` are the nodes with a session on this manager, sorted: others may have
    /// sent a newer list to another manager.
    pub(crate) fn next_lists(&self, term: u64, connected: &[(NodeId, u32)]) -> NewLists {
        let mut agents = lock(&self.agents);
        if agents.term != term {
            agents.term = term;
            agents.unreported = agents.lists.keys().copied().collect();
        }
        let (mut lists, mut bytes) = (Vec::new(), 0);
        for node in agents.unreported.iter().filter(|node| connected.binary_search_by_key(*node, |(id, _)| *id).is_ok()) {
            let images = agents.lists.get(node).cloned().unwrap_or_default();
            bytes += OVERHEAD + images.iter().map(|image| OVERHEAD + text_bytes(image)).sum::<usize>();
            lists.push((*node, images));
            if bytes >= REPORT_BYTES {
                break;
            }
        }
        lists
    }

    /// Records that the leader has received lists.
    pub(crate) fn reported(&self, term: u64, lists: &[(NodeId, Vec<HeldImage>)]) {
        let mut agents = lock(&self.agents);
        for (node, images) in lists {
            if agents.term == term && agents.lists.get(node) == Some(images) {
                agents.unreported.remove(node);
            }
        }
    }

    /// Adds the lists of a manager on the leader.
    pub(crate) fn take(&self, store: &Store, lists: NewLists) {
        if lists.is_empty() {
            return;
        }
        let mut guard = lock(&self.all);
        let all = Arc::make_mut(&mut guard);
        let mut holders = lock(&self.holders);
        for (node, images) in lists {
            let images = Arc::new(images);
            for old in all.insert(node, images.clone()).iter().flat_map(|list| list.iter()) {
                holders.remove(&(old.id.clone(), node));
            }
            holders.extend(images.iter().map(|image| (image.id.clone(), node)));
        }
        if all.len() > store.node_counts().1 {
            all.retain(|node, _| store.node(*node).is_some());
            holders.retain(|(_, node)| all.contains_key(node));
        }
    }

    /// Returns the nodes that have an image, those with the latest build first. For a name, these are only managers.
    fn find(&self, store: &Store, request: &FindImages) -> Vec<ImageHolder> {
        let all = lock(&self.all).clone();
        // Full names begin with their registry. A worker could report one as an ID, too.
        let nodes: Vec<NodeId> = if request.target.contains('/') {
            store.managers().map(|node| node.id).filter(|node| callers::is_manager(store, *node)).collect()
        } else {
            let range = (request.target.clone(), NodeId(0))..=(request.target.clone(), NodeId(u128::MAX));
            lock(&self.holders).range(range).map(|(_, node)| *node).collect()
        };
        let held =
            |node| Some(holder(store.node(node)?, all.get(&node)?.iter().find(|image| image.is(&request.target))?.clone()));
        let mut found: Vec<ImageHolder> = nodes.into_iter().filter_map(held).collect();
        let is_known = |node: NodeId| found.iter().any(|holder| holder.node == node);
        if let Some(node) = request.node.filter(|node| !is_known(*node)).and_then(|node| store.node(node)) {
            let image = HeldImage { id: request.target.clone(), ..HeldImage::default() };
            found.push(holder(node, image));
        }
        found.sort_by_key(|holder| std::cmp::Reverse(holder.image.named));
        found
    }

    /// Returns the image that a service gets for a reference. If managers have different builds, it is the newest.
    fn choose(&self, store: &Store, reference: &str) -> Option<ImagePin> {
        let name = Reference::parse(reference).ok()?.with_default_tag();
        let target = match &name.digest {
            Some(digest) => format!("{}@{digest}", name.name()),
            None => format!("{}:{}", name.name(), name.tag.as_deref()?),
        };
        let request = FindImages { target, ..FindImages::default() };
        Some(self.find(store, &request).first()?.pin(&request.target))
    }

    /// Sets the image of a service with a new spec. `old` is the service before an update. The request contains the image that the
    /// manager which received it found on its own host.
    ///
    /// A tag is looked up again only if the image in the spec changes, or if the user forces an update. Scaling a service never deploys
    /// another build.
    pub(crate) fn pin(&self, store: &Store, old: Option<&Service>, task: &mut TaskSpec) {
        let requested = task.image_pin.take();
        let image = &task.container.image;
        if skep_types::program::is_program(image) {
            return;
        }
        let has_digest = image.contains('@');
        let is_same = |old: &TaskSpec| is_same_image(&old.container.image, image);
        if let Some(old) = old.map(|old| &old.spec.task).filter(|old| is_same(old))
            && (old.force_update == task.force_update || has_digest && old.image_pin.is_some())
        {
            task.image_pin.clone_from(&old.image_pin);
            return;
        }
        let chosen = [requested, self.choose(store, image)].into_iter().flatten().max_by_key(|pin| pin.named);
        // The service may return to an image that all nodes have dropped from their lists.
        let former = || {
            let revisions = store.revisions(old?.id).map(|(_, spec)| spec);
            revisions.filter(|spec| has_digest && is_same(spec)).find_map(|spec| spec.image_pin.clone())
        };
        task.image_pin = chosen.or_else(former);
    }
}

fn holder(node: &Node, image: HeldImage) -> ImageHolder {
    ImageHolder {
        node: node.id,
        hostname: node.description.hostname.clone(),
        addr: node.dial_addr(),
        ready: node.state == NodeState::Ready,
        image,
        ticket: None,
    }
}

/// True if a task of the node needs the image, which is given by its ID or by the digest in the task's spec. Tasks that are being stopped
/// no longer need it. A task that moves to the node with its volumes, or has its standby there, needs it in advance.
fn needs(store: &Store, node: NodeId, image: &str) -> bool {
    let has_image = |spec: &TaskSpec| spec.pins().any(|(pin, _)| pin.id == image) || sources::refers_to(spec, image);
    let moving = store
        .moves()
        .filter(|(_, state)| state.to == node && !state.step.is_final())
        .filter_map(|(_, state)| moving::service(store, state));
    let copied = store.standbys().filter(|(_, standby)| standby.node == node).flat_map(|(set, _)| store.users_of_set(set));
    let mut tasks =
        store.tasks_of_node(node).filter(|task| task.desired <= TaskState::Complete && !task.status.state.is_terminal());
    tasks.any(|task| store.revision(task.service, task.revision).is_some_and(|spec| has_image(spec)))
        || moving
            .chain(copied.map(|(service, _)| service))
            .any(|service| store.revision(service.id, service.revision).is_some_and(|spec| has_image(spec)))
}

impl Shared {
    /// Answers [`ControlCall::FindImages`] on the leader.
    pub(crate) fn find_images(&self, request: &FindImages) -> Vec<ImageHolder> {
        let store = self.store();
        match &request.fetcher {
            Some(fetcher) => self.images.assign(&store, &request.target, fetcher, self.clock.now()),
            None => self.images.find(&store, request),
        }
    }
}

impl Manager {
    /// Returns the nodes that have an image which no registry has, those with the latest build first; or the nodes from which a node gets a
    /// large image of a registry.
    ///
    /// # Errors
    /// [`ControlError`] if there is no quorum.
    pub async fn find_images(&self, request: FindImages) -> Result<Vec<ImageHolder>, ControlError> {
        match self.shared.call(ControlCall::FindImages(request)).await? {
            ControlAnswer::Images(found) => Ok(found),
            ControlAnswer::Error(e) => Err(e),
            _ => Err(rpc(Code::Internal, "unexpected answer from the leader")),
        }
    }

    /// Checks that a node may read an image: managers may read all images, other nodes those of their tasks.
    ///
    /// # Errors
    /// [`ControlError`] with [`Code::PermissionDenied`].
    pub async fn check_image_reader(&self, node: NodeId, image: &str) -> Result<(), ControlError> {
        let may_read =
            |store: &Store| callers::is_manager(store, node) || (!ca::is_removed(store, node) && needs(store, node, image));
        // These tables may lack the newest tasks.
        if may_read(&self.shared.store()) || may_read(&*reads::current_store(&self.shared).await?) {
            return Ok(());
        }
        tracing::warn!(%node, image, "images: refused to send an image to a node that has no task with it");
        Err(rpc(Code::PermissionDenied, format!("node {node} has no task with image {image}")))
    }

    /// Returns the images that the swarm needs.
    ///
    /// # Errors
    /// [`ControlError`] if there is no quorum: the tables may then lack the latest versions.
    pub async fn needed_images(&self) -> Result<NeededImages, ControlError> {
        let store = reads::current_store(&self.shared).await?;
        // This unpacks all histories.
        tokio::task::spawn_blocking(move || crate::control::needed_images(&store)).await.map_err(|e| rpc(Code::Internal, e))?
    }

    /// Returns the images of which this manager has to keep a copy, with the services' names for them.
    #[must_use]
    pub fn images_to_keep(&self) -> Vec<(ImagePin, String)> {
        skep_plan::copies::of_manager(&self.shared.store(), self.shared.config.node)
    }

    /// Returns the IDs and digests of the images that the versions of stacks name.
    #[must_use]
    pub fn version_images(&self) -> Vec<String> {
        skep_plan::copies::of_versions(&self.shared.store(), self.shared.config.node)
    }

    /// Returns the images from registries of which this manager has to keep a copy.
    #[must_use]
    pub fn pulled_to_keep(&self) -> BTreeSet<String> {
        skep_plan::copies::pulled_of_manager(&self.shared.store(), self.shared.config.node)
    }
}

#[cfg(test)]
mod tests;

//! Chooses the managers that keep a copy of each image which no registry has, and of those in the versions of stacks. The choice follows
//! from the tables alone, so nothing is stored, and all managers agree on it.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher;

use skep_state::Store;
use skep_types::NodeId;
use skep_types::digest::{Fnv, mix};
use skep_types::history::COMPOSE_LABEL;
use skep_types::image::ImagePin;
use skep_types::object::{Node, NodeState};
use skep_types::reference::Reference;
use skep_types::spec::{Role, TaskSpec};
use skep_types::stack::Stack;

/// Number of copies of each image, besides those of the nodes that run it.
pub const COPIES: usize = 2;

/// Ranks a manager for an image (rendezvous hashing): if a manager is lost, only its own copies move.
fn score(node: NodeId, image: &str) -> u64 {
    let mut hash = Fnv::default();
    hash.write(image.as_bytes());
    hash.write(&node.0.to_le_bytes());
    // The last bytes hardly change the upper half of this hash, which decides the order. So its bits are mixed (SplitMix64).
    mix(hash.finish())
}

/// Returns the managers that keep a copy of an image.
#[must_use]
pub fn managers(store: &Store, image: &str) -> Vec<NodeId> {
    let may_keep = |n: &Node| n.role == Role::Manager && n.state == NodeState::Ready;
    let mut all: Vec<NodeId> = store.managers().filter(|n| may_keep(n)).map(|n| n.id).collect();
    all.sort_by_key(|id| (std::cmp::Reverse(score(*id, image)), *id));
    all.truncate(COPIES);
    all
}

/// Returns the images that services need and that no registry has, with the services' names for them. Services need the image of their current
/// spec, and that of the previous one for a rollback. Deploys need those of their later steps, and stacks those of their versions.
fn pins(store: &Store) -> impl Iterator<Item = (ImagePin, &str)> {
    let listed = store.stacks().flat_map(|stack| &stack.images).map(|(pin, name)| (pin.clone(), name.as_str()));
    let coming = store.deploys().flat_map(|deploy| deploy.specs()).flat_map(|spec| spec.task.pins());
    store.visible_services().flat_map(|service| service.pins()).chain(coming).chain(listed)
}

/// Returns the images of which a manager keeps a copy, with a service's name for each.
#[must_use]
pub fn of_manager(store: &Store, manager: NodeId) -> Vec<(ImagePin, String)> {
    let mut needed = BTreeMap::new();
    for (pin, name) in pins(store) {
        needed.entry(pin.id.clone()).or_insert((pin, name));
    }
    let own = needed.into_values().filter(|(pin, _)| managers(store, &pin.id).contains(&manager));
    own.map(|(pin, name)| (pin, name.to_owned())).collect()
}

/// Returns the images without a registry that the versions of a stack name, each with its name.
#[must_use]
pub fn pins_of(stack: &Stack) -> Vec<(ImagePin, String)> {
    let pins = stack.specs().flat_map(|spec| spec.task.pins());
    let by_id: BTreeMap<_, _> = pins.map(|(pin, name)| (pin.id.clone(), (pin, name.to_owned()))).collect();
    by_id.into_values().collect()
}

/// Returns the images from registries that `skep up` has deployed in the versions of a stack. They have no tag, because a copy must not
/// move the tags of its manager.
#[must_use]
pub fn pulled_of(stack: &Stack) -> Vec<String> {
    let name = |task: &TaskSpec| {
        let is_pulled = task.image_pin.is_none() && !skep_types::program::is_program(&task.container.image);
        if !is_pulled || !task.container.labels.contains_key(COMPOSE_LABEL) {
            return None;
        }
        let name = Reference::parse(&task.container.image).ok()?;
        Some(format!("{}@{}", name.name(), name.digest.as_ref()?))
    };
    let changes = stack.versions.iter().flat_map(|version| &version.changes).filter(|change| !change.is_reverted);
    let names: BTreeSet<String> = changes.filter_map(|change| name(&change.spec.task)).collect();
    names.into_iter().collect()
}

/// Returns the images from registries in all versions, each with its digest.
fn pulled(store: &Store) -> impl Iterator<Item = (&String, &str)> {
    store.stacks().flat_map(|stack| &stack.pulled).filter_map(|name| Some((name, name.split_once('@')?.1)))
}

/// Returns the images from registries of which a manager keeps a copy.
#[must_use]
pub fn pulled_of_manager(store: &Store, manager: NodeId) -> BTreeSet<String> {
    pulled(store).filter(|(_, digest)| managers(store, digest).contains(&manager)).map(|(name, _)| name.clone()).collect()
}

/// Returns the images that a manager must not prune: the IDs of the builds and files of all versions, because their copies may still be on
/// their way, and the digests of its copies from registries.
#[must_use]
pub fn of_versions(store: &Store, manager: NodeId) -> Vec<String> {
    let own = pulled(store).filter(|(_, digest)| managers(store, digest).contains(&manager));
    let ids = store.stacks().flat_map(|stack| &stack.images).map(|(pin, _)| pin.id.clone());
    ids.chain(own.map(|(_, digest)| digest.to_owned())).collect()
}

/// Returns the managers that keep a copy of the image which a registry has under this digest.
#[must_use]
pub fn keepers(store: &Store, digest: &str) -> Vec<NodeId> {
    if pulled(store).any(|(_, other)| other == digest) { managers(store, digest) } else { Vec::new() }
}

/// Returns the tags under which services use images that no registry has, by the ID of the image.
#[must_use]
pub fn needed(store: &Store) -> BTreeMap<String, BTreeSet<String>> {
    let mut needed: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (pin, name) in pins(store) {
        let names = needed.entry(pin.id).or_default();
        let name = Reference::parse(name).map(Reference::with_default_tag);
        names.extend(name.ok().filter(|name| name.tag.is_some()).map(|name| Reference { digest: None, ..name }.to_string()));
    }
    needed
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use skep_state::{Op, Transaction};
    use skep_types::object::Service;
    use skep_types::spec::{Availability, ServiceSpec};
    use skep_types::{ServiceId, Time};

    use super::*;

    /// Tables with managers 1 to 5 and worker 6, and the services 1 to `services`, each with its own image.
    fn tables(services: u128) -> Store {
        let node = |id| {
            let mut node = Node::new(NodeId(id), if id < 6 { Role::Manager } else { Role::Worker }, Availability::Active);
            node.state = NodeState::Ready;
            Op::PutNode(Box::new(node))
        };
        let service = |id: u128| {
            let mut spec = ServiceSpec { name: format!("s{id}"), ..ServiceSpec::default() };
            spec.task.container.image = format!("app:{id}");
            spec.task.image_pin = Some(ImagePin::new(format!("sha256:{id:064x}"), NodeId(1), Time(1)));
            Op::PutService(Box::new(Service::new(ServiceId(id), spec, Time(1))))
        };
        let ops = (1..=6).map(node).chain((1..=services).map(service)).collect();
        let mut store = Store::default();
        store.apply(1, &Transaction::new(Time(1), vec![], ops)).unwrap();
        store
    }

    #[test]
    fn each_image_has_two_copies_that_spread_over_the_managers() {
        let store = tables(500);
        let kept: Vec<usize> = (1..=6).map(|id| of_manager(&store, NodeId(id)).len()).collect();
        assert_eq!(kept.iter().sum::<usize>(), 500 * COPIES);
        assert!(kept[..5].iter().all(|n| (140..260).contains(n)) && kept[5] == 0, "{kept:?}");
    }

    #[test]
    fn copies_on_a_lost_manager_move_and_others_stay() {
        let mut store = tables(50);
        let images: Vec<String> = (1..=50).map(|id| format!("sha256:{id:064x}")).collect();
        let before: Vec<_> = images.iter().map(|image| managers(&store, image)).collect();
        let lost = Op::NodeState { node: NodeId(1), state: NodeState::Down, message: String::new() };
        store.apply(2, &Transaction::new(Time(2), vec![], vec![lost])).unwrap();
        for (image, before) in images.iter().zip(before) {
            let after = managers(&store, image);
            assert!(after.len() == COPIES && !after.contains(&NodeId(1)));
            assert!(before.iter().all(|id| *id == NodeId(1) || after.contains(id)), "{before:?} {after:?}");
        }
    }
}

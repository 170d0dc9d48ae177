//! Finds the node with the files for a task. Records decide. Without one, the stamps that nodes report and the earlier tasks of the slot do.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use skep_state::Store;
use skep_types::NodeId;
use skep_types::object::{Node, Service, SlotKey, Task};
use skep_types::spec::ServiceMode;
use skep_types::stamp::{Admission, NodeVolume, Stamp};
use skep_types::volume_record::{MAX_SLOT, VolumeRecord};

use super::restored::{is_unconfirmed, restored_at};
use crate::constraint::fits_all;
use crate::moving;

/// The place of a task's files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Location {
    /// There are none yet.
    Nowhere,
    /// A user has created an empty volume on this node.
    Prepared(NodeId),
    /// They are on this node.
    At(NodeId),
    /// Two volumes are on different nodes.
    Split([(String, NodeId); 2]),
    /// It is not known which files of a volume are the newest ones. The likeliest node comes first.
    Unclear(String, Vec<NodeId>),
}

/// Returns the record with which the next tasks start. While tasks are held for a move, it is the one that the move will write.
pub(crate) fn expected(store: &Store, name: &str) -> Option<VolumeRecord> {
    let record = store.volume(name)?;
    Some(moving::arriving(store, record).unwrap_or_else(|| record.clone()))
}

/// True if the holder of a volume reports that it has other files than the recorded ones, or none.
#[must_use]
pub fn is_missing(store: &Store, record: &VolumeRecord) -> bool {
    let reported = store.node(record.holder).and_then(|holder| holder.volume(&record.claim.name));
    reported.is_some_and(|volume| record.claim.admit(&volume) == Admission::Refused)
}

/// True if the holder of a volume has the recorded files, as far as the managers know. A record can precede its directory.
pub(crate) fn has_intact(store: &Store, name: &str) -> bool {
    store.volume(name).is_some_and(|record| {
        let reported = store.node(record.holder).map(|holder| holder.volume(name));
        !is_missing(store, record) && reported.is_some_and(|volume| volume.is_none_or(|volume| volume.files.is_some()))
    })
}

/// Returns the highest generation of the files that a node has or had.
pub(crate) fn generation(volume: &NodeVolume) -> u64 {
    volume.files.iter().chain(&volume.discarded).map(|files| files.stamp.generation).max().unwrap_or(0)
}

/// True if a node has a volume that may contain data.
#[must_use]
pub fn has_files(volume: &NodeVolume) -> bool {
    volume.files.is_some() && !volume.is_empty
}

/// True for files from a backup that no task has used since. A restore discards the files that it replaces, and keeps their generation.
pub(super) fn is_restored(volume: &NodeVolume) -> bool {
    let both = volume.files.zip(volume.discarded);
    both.is_some_and(|(files, replaced)| files.installed.is_some() && files.stamp.generation <= replaced.stamp.generation)
}

/// Returns the next slots that a service has never had, as far as their volumes were restored, with the nodes of these. After a recovery,
/// no task leads to the files of a stopped service or a removed slot.
pub(super) fn restored_slots(store: &Store, service: &Service) -> Vec<(u64, NodeId)> {
    let replicas = match service.spec.mode {
        ServiceMode::Replicated { replicas } if super::has_volumes(service) => replicas,
        _ => return Vec::new(),
    };
    let is_new = |slot: &u64| {
        service.volume_nodes.iter().all(|(known, _)| known != slot)
            && store.tasks_of_slot(service.id, SlotKey::number(*slot)).next().is_none()
    };
    let restored = |name: &String| match search(store, name, None, &[]) {
        Location::At(node) | Location::Prepared(node) => is_restored(&store.node(node)?.volume(name)?).then_some(node),
        _ => None,
    };
    let home = |slot: u64| {
        let shared = if slot == 1 { BTreeSet::new() } else { store.volume_names(service, 1) };
        Some((
            slot,
            store
                .volume_names(service, slot)
                .difference(&shared)
                .filter(|name| store.volume(name).is_none())
                .find_map(restored)?,
        ))
    };
    (replicas.saturating_add(1)..=MAX_SLOT).filter(is_new).map_while(home).collect()
}

/// True if a node has files under the name of a volume that are no earlier copy of it.
pub(crate) fn has_unrelated_files(store: &Store, node: &Node, name: &str) -> bool {
    let origin = store.volume(name).and_then(|record| record.claim.files.origin());
    node.volume(name).is_some_and(|volume| volume.is_unrelated(origin))
}

/// Finds the files of a volume without a record. `home` is the node of the slot's earlier tasks.
pub(super) fn search(store: &Store, name: &str, home: Option<NodeId>, constraints: &[String]) -> Location {
    let mut all: Vec<(&Node, NodeVolume)> = store.nodes_with_volume(name).map(|(node, volume)| (&**node, volume)).collect();
    all.sort_by_key(|(_, volume)| Reverse(volume.files.map(|files| files.stamp.generation)));
    let nodes = |keep: &dyn Fn(&Node, &NodeVolume) -> bool| -> Vec<NodeId> {
        all.iter().filter(|(node, volume)| keep(node, volume)).map(|(node, _)| node.id).collect()
    };
    let with_files = nodes(&|_, volume| has_files(volume));
    if is_unconfirmed(store, name) {
        return Location::Unclear(name.to_owned(), with_files);
    }
    let newest = all.iter().map(|(_, volume)| generation(volume)).max().unwrap_or(0);
    if let [node] = nodes(&|_, volume| newest > 0 && generation(volume) == newest)[..]
        && !with_files.is_empty()
    {
        // If a user has removed the newest files, the task starts with a restored backup, or else empty, but not with an old copy.
        let restored = if with_files.contains(&node) { Vec::new() } else { nodes(&|_, volume| is_restored(volume)) };
        return match restored[..] {
            [] => Location::At(node),
            [node] => Location::At(node),
            _ => Location::Unclear(name.to_owned(), restored),
        };
    }
    // With Docker, a constraint is the way to choose between files.
    let permitted = nodes(&|node, volume| has_files(volume) && fits_all(constraints, node));
    match (home, &with_files[..], &permitted[..]) {
        (Some(node), _, _) | (_, &[node], _) | (_, _, &[node]) => Location::At(node),
        (_, [], _) => match nodes(&|_, volume| volume.files.is_some())[..] {
            [node] => Location::Prepared(node),
            _ => Location::Nowhere,
        },
        _ => Location::Unclear(name.to_owned(), with_files),
    }
}

/// True if the next task of a volume gets no files. The old copies of one that a user has removed do not count.
pub(crate) fn starts_empty(store: &Store, name: &str) -> bool {
    let mut with_files = store.nodes_with_volume(name).filter(|(_, volume)| has_files(volume));
    store.volume(name).is_none()
        && match search(store, name, None, &[]) {
            Location::At(chosen) => with_files.all(|(node, _)| node.id != chosen),
            _ => with_files.next().is_none(),
        }
}

/// True if a volume ties no task to another node than this one: it starts empty anyway, and this node has no old copy.
pub(crate) fn starts_empty_on(store: &Store, name: &str, node: NodeId) -> bool {
    let lacks_files = store.node(node).and_then(|node| node.volume(name)).is_some_and(|volume| !has_files(&volume));
    lacks_files && !is_unconfirmed(store, name) && starts_empty(store, name)
}

/// Compares a record with the stamps of other nodes. They are newer if the managers' tables were restored from a backup.
fn check(store: &Store, record: &VolumeRecord) -> Location {
    let name = &record.claim.name;
    // Restored tables issue a generation again if the host with its files was not among their nodes.
    let is_rival = |stamp: &Stamp| {
        stamp.generation == record.claim.generation
            && record.claim.files.origin().is_some_and(|origin| origin != stamp.origin)
            && restored_at(store).is_some()
    };
    let reported = store.nodes_with_volume(name).filter_map(|(node, volume)| Some((volume.files?.stamp, node.id)));
    let newer = reported.filter(|(stamp, _)| stamp.generation > record.claim.generation || is_rival(stamp));
    let mut newer: Vec<(u64, NodeId)> = newer.map(|(stamp, node)| (stamp.generation, node)).collect();
    if !record.is_unconfirmed && newer.iter().all(|(_, node)| *node == record.holder) {
        return Location::At(record.holder);
    }
    newer.sort_by_key(|(generation, node)| (Reverse(*generation), *node));
    let mut nodes: Vec<NodeId> = newer.into_iter().map(|(_, node)| node).collect();
    if !nodes.contains(&record.holder) {
        nodes.push(record.holder);
    }
    Location::Unclear(name.clone(), nodes)
}

/// True if a record may be outdated: another node reports newer files, or no user has confirmed it since the tables were restored.
#[must_use]
pub fn is_disputed(store: &Store, record: &VolumeRecord) -> bool {
    check(store, record) != Location::At(record.holder)
}

/// Returns the first of some volumes whose record [may be outdated](is_disputed). A copy of its files would pass for the newest ones.
pub fn first_disputed<'a>(store: &Store, names: impl IntoIterator<Item = &'a String>) -> Option<&'a String> {
    names.into_iter().find(|name| store.volume(name).is_some_and(|record| is_disputed(store, record)))
}

/// Finds the files for a task without a node. `names` are its volumes to which records apply.
pub(crate) fn locate(store: &Store, task: &Task, names: &BTreeSet<String>) -> Location {
    let spec = store.revision(task.service, task.revision);
    let constraints = spec.map_or(&[][..], |spec| &spec.placement.constraints);
    let recorded: Vec<VolumeRecord> = names.iter().filter_map(|name| expected(store, name)).collect();
    let home = task.home.as_ref().map(|home| home.node);
    // A volume that is added to a service belongs beside the others, unless it exists elsewhere.
    let beside = |name: &String| {
        let has_it =
            |node: &NodeId| store.node(*node).and_then(|node| node.volume(name)).is_none_or(|volume| has_files(&volume));
        recorded.first().map_or(home, |first| Some(first.holder).filter(has_it))
    };
    let follows = |name: &String| recorded.first().is_some_and(|first| starts_empty_on(store, name, first.holder));
    let others = names.iter().filter(|name| store.volume(name).is_none() && !follows(name));
    let found = recorded.iter().map(|record| (&record.claim.name, check(store, record)));
    let found = found.chain(others.map(|name| (name, search(store, name, beside(name), constraints))));
    let (mut first, mut prepared) = (None, None);
    for (name, location) in found {
        match (location, first) {
            (Location::At(node), None) => first = Some((name, node)),
            (Location::At(node), Some((other, there))) if node != there => {
                return Location::Split([(other.clone(), there), (name.clone(), node)]);
            }
            (Location::Prepared(node), _) => prepared = Some(node),
            (unclear @ Location::Unclear(..), _) => return unclear,
            _ => {}
        }
    }
    first.map(|(_, node)| node).or(home).map(Location::At).or(prepared.map(Location::Prepared)).unwrap_or(Location::Nowhere)
}

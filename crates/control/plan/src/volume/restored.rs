//! Prepares the tables of a backup for hosts that have kept their volumes.
//!
//! A volume may have moved or failed over since the backup, even to a node that the tables lack, and its former holder may still have the
//! old files. No report can rule that out, so a user chooses the files. That includes volumes without a record: those that were created
//! after the backup, and those of which each replica has its own files.

use std::collections::BTreeSet;
use std::sync::Arc;

use skep_options::VOLUME_WAIT;
use skep_options::volume::requests_protection;
use skep_options::volume::slot_volumes;
use skep_state::{Op, Store, Transaction, VolumeChanges};
use skep_types::object::{Cluster, Node, NodeState, Service, Task};
use skep_types::stamp::{ClaimedFiles, NodeVolume, Stamp};
use skep_types::volume_record::VolumeRecord;
use skep_types::volume_set::VolumeSet;
use skep_types::{NodeId, ServiceId, Time};

use super::locate::{generation, is_restored};
use super::{names_of, waits};

/// More changes of its holder than a volume has while a backup is kept.
const UNREACHED_GENERATIONS: u64 = 1 << 20;

/// Returns the transaction after which tasks and backups wait until a user has chosen the files of their volumes.
#[must_use]
pub fn open_choices(store: &Store, now: Time) -> Transaction {
    let records = store.volumes().filter(|record| matters(store, &record.claim.name));
    let records = records.map(|record| VolumeRecord { is_unconfirmed: true, ..record.clone() });
    let mut transaction = transaction(store, now, records, &BTreeSet::new());
    let cluster = store.cluster().map(|cluster| Cluster { restored_at: Some(now), ..Cluster::clone(cluster) });
    transaction.ops.extend(cluster.map(|cluster| Op::PutCluster(Box::new(cluster))));
    transaction
}

/// Like [`open_choices`], for tables that the previous release restores. That release ignores [`VolumeRecord::is_unconfirmed`], so the
/// records claim files that do not exist, and their services get the label with which they wait without a limit.
#[must_use]
pub fn open_choices_for_previous(store: &Store, now: Time) -> Transaction {
    let mut records: Vec<VolumeRecord> =
        store.volumes().filter(|record| waiting_users(store, &record.claim.name).next().is_some()).cloned().collect();
    let users = records.iter().flat_map(|record| waiting_users(store, &record.claim.name));
    let impatient = users.filter(|service| !requests_protection(&service.spec.labels)).map(|service| service.id).collect();
    for claim in records.iter_mut().map(|record| &mut record.claim) {
        claim.generation += UNREACHED_GENERATIONS;
        claim.files =
            ClaimedFiles::Stamped(Stamp { origin: claim.files.origin().unwrap_or_default(), generation: claim.generation });
    }
    transaction(store, now, records.into_iter(), &impatient)
}

/// Returns the services that may mount a volume, except those whose label says that their files do not matter.
fn waiting_users<'a>(store: &'a Store, name: &str) -> impl Iterator<Item = &'a Arc<Service>> + use<'a> {
    store.services_near_volume(name).filter(|service| waits(service))
}

/// True if the files of a volume need a choice after a restore. A volume without services waits for the next one.
fn matters(store: &Store, name: &str) -> bool {
    store.services_near_volume(name).next().is_none() || waiting_users(store, name).next().is_some()
}

/// Returns the time at which the tables were last restored from a backup.
#[must_use]
pub fn restored_at(store: &Store) -> Option<Time> {
    store.cluster()?.restored_at
}

/// True if a node has not returned since the tables were restored, so that its report of volumes is as old as the backup.
pub(crate) fn is_absent(store: &Store, node: &Node) -> bool {
    node.state != NodeState::Ready && Some(node.state_since) <= restored_at(store)
}

/// Returns the nodes that have not returned since the tables were restored.
pub(crate) fn absent_nodes(store: &Store) -> Vec<NodeId> {
    if restored_at(store).is_none() {
        return Vec::new();
    }
    store.nodes().filter(|node| is_absent(store, node)).map(|node| node.id).collect()
}

/// True if a volume may have moved since the backup of the tables, and no user has chosen its files.
pub(crate) fn is_unconfirmed(store: &Store, name: &str) -> bool {
    if let Some(record) = store.volume(name) {
        return record.is_unconfirmed;
    }
    if restored_at(store).is_none() {
        return false;
    }
    // A generation shows that there was a record. If a user has removed or replaced the newest files, that was the choice.
    let reports = || store.nodes_with_volume(name).map(|(_, volume)| volume);
    let newest = reports().map(|volume| generation(&volume)).max().unwrap_or(0);
    let has_newest =
        |volume: NodeVolume| volume.files.is_some_and(|files| files.stamp.generation == newest) && !is_restored(&volume);
    newest > 0 && reports().any(has_newest) && matters(store, name)
}

/// True if a node has the highest generation of a volume, and all nodes of the tables have reported theirs.
pub(crate) fn has_newest(store: &Store, node: &Node, name: &str) -> bool {
    let own = node.volume(name).and_then(|volume| volume.files).map_or(0, |files| files.stamp.generation);
    own >= store.volume(name).map_or(1, |record| record.claim.generation)
        && store.nodes_with_volume(name).all(|(other, volume)| other.id == node.id || generation(&volume) < own)
        && absent_nodes(store).is_empty()
}

/// Returns a volume of a replica without a node, if its files have left the home that the restored tables name. A replica has no claim, so
/// that node would start it empty.
#[must_use]
pub fn moved_since_backup(store: &Store, task: &Task) -> Option<String> {
    let home = task.home.as_deref().filter(|home| home.is_unconfirmed || Some(home.since) < restored_at(store))?;
    let service = store.service(task.service).filter(|service| waits(service))?;
    let mut volumes = slot_volumes(service, task.slot);
    let lacks = |node: &Node, name: &String| node.volume(name).is_some_and(|volume| volume.files.is_none());
    let has_none = |node: &Arc<Node>| !is_absent(store, node) && volumes.iter().all(|name| lacks(node, name));
    let has_left = task.node.is_none() && store.node(home.node).is_none_or(has_none) && names_of(store, task).is_empty();
    if has_left { volumes.pop_first() } else { None }
}

/// Writes records, and makes the volumes of some services required. Standbys and moves end, because they would forestall the choice.
fn transaction(
    store: &Store,
    now: Time,
    records: impl Iterator<Item = VolumeRecord>,
    required: &BTreeSet<ServiceId>,
) -> Transaction {
    let mut transaction = Transaction::new(now, Vec::new(), Vec::new());
    let mut changes = VolumeChanges::new(store);
    for record in records {
        changes.put(record);
    }
    changes.add_to(&mut transaction);
    for set in store.sets().filter(|set| set.standby.is_some() || set.volume_move.is_some()) {
        transaction.put_set(VolumeSet { standby: None, volume_move: None, ..VolumeSet::clone(set) });
    }
    for old in required.iter().filter_map(|id| store.service(*id)) {
        let mut service = Service::clone(old);
        service.spec.labels.insert(VOLUME_WAIT.to_owned(), "forever".to_owned());
        transaction.ops.push(Op::PutService(Box::new(service)));
    }
    transaction
}

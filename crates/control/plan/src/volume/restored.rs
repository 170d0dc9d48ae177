//! Prepares the tables of a backup for hosts that have kept their volumes.
//!
//! A volume may have moved or failed over since the backup, even to a node that the tables lack, and its former holder may still have the
//! old files. No report can rule that out, so a user chooses the files.

use std::collections::BTreeSet;
use std::sync::Arc;

use skep_options::VOLUME_WAIT;
use skep_options::volume::is_required;
use skep_state::{Op, Store, Transaction, VolumeChanges};
use skep_types::object::Service;
use skep_types::stamp::{ClaimedFiles, Stamp};
use skep_types::volume_record::VolumeRecord;
use skep_types::{ServiceId, Time};

use super::waits;

/// More changes of its holder than a volume has while a backup is kept.
const UNREACHED_GENERATIONS: u64 = 1 << 20;

/// Returns the transaction after which tasks and backups wait until a user has chosen the files of their volumes.
#[must_use]
pub fn open_choices(store: &Store, now: Time) -> Transaction {
    let records = store.volumes().filter(|record| {
        // A volume without services waits for the next one.
        store.services_near_volume(&record.claim.name).next().is_none() || waiting_users(store, record).next().is_some()
    });
    transaction(store, now, records.map(|record| VolumeRecord { is_unconfirmed: true, ..record.clone() }), &BTreeSet::new())
}

/// Like [`open_choices`], for tables that the previous release restores. That release ignores [`VolumeRecord::is_unconfirmed`], so the
/// records claim files that do not exist, and their services get the label with which they wait without a limit.
#[must_use]
pub fn open_choices_for_previous(store: &Store, now: Time) -> Transaction {
    let mut records: Vec<VolumeRecord> =
        store.volumes().filter(|record| waiting_users(store, record).next().is_some()).cloned().collect();
    let users = records.iter().flat_map(|record| waiting_users(store, record));
    let impatient = users.filter(|service| !is_required(service)).map(|service| service.id).collect();
    for claim in records.iter_mut().map(|record| &mut record.claim) {
        claim.generation += UNREACHED_GENERATIONS;
        claim.files =
            ClaimedFiles::Stamped(Stamp { origin: claim.files.origin().unwrap_or_default(), generation: claim.generation });
    }
    transaction(store, now, records.into_iter(), &impatient)
}

/// Returns the services that may mount a volume, except those whose label says that their files do not matter.
fn waiting_users<'a>(store: &'a Store, record: &VolumeRecord) -> impl Iterator<Item = &'a Arc<Service>> + use<'a> {
    store.services_near_volume(&record.claim.name).filter(|service| waits(service))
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
    for old in store.services() {
        let mut service = Service { standbys: Vec::new(), volume_move: None, ..Service::clone(old) };
        if required.contains(&service.id) {
            service.spec.labels.insert(VOLUME_WAIT.to_owned(), "forever".to_owned());
        }
        if service != **old {
            transaction.ops.push(Op::PutService(Box::new(service)));
        }
    }
    transaction
}

//! The backups that the swarm has written to its targets. The latest one is beside the record of its volume, and outlives its service.

use skep_options::backup::Backup;
use skep_state::{Store, VolumeChanges};
use skep_types::backup::{BackupItem, BackupSchedule, LastBackup, NODE};
use skep_types::object::Service;
use skep_types::recovery::STACKS;
use skep_types::volume_record::{RecordedBackup, VolumeRecord};
use skep_types::{NodeId, Time};

use super::makers::partners;
use super::sources;
use crate::recovery;

/// Returns the record that applies to a service.
fn record<'a>(store: &'a Store, service: &Service, volume: &str) -> Option<&'a VolumeRecord> {
    store.volume(volume).filter(|record| !record.apart.contains(&service.id))
}

/// Returns the changes that note the latest backups of a service beside the records of its volumes.
#[must_use]
pub fn note_in_records<'a>(store: &'a Store, service: &Service) -> VolumeChanges<'a> {
    let mut changes = VolumeChanges::new(store);
    let Some((state, settings)) = service.backup.as_deref().zip(store.options(service.id).backup()) else { return changes };
    for (volume, last) in state.items.iter().filter_map(|(volume, item)| Some((volume, item.last?))) {
        if let Some(record) = record(store, service, volume)
            && store.recorded_backup(volume).is_none_or(|known| known.last.at < last.at)
        {
            changes.note_backup(record, RecordedBackup { to: settings.to.clone(), last });
        }
    }
    changes
}

/// Returns the names of the backups that a node must find in the target before it adds those with `names`. Without them, it may be writing
/// to the mount point of a file server, on its own disk.
#[must_use]
pub fn expected(store: &Store, service: &Service, settings: &Backup, names: &[String], node: NodeId) -> Vec<String> {
    let is_of_swarm =
        recovery::target(store).is_some_and(|target| target.to == settings.to && target.secret == settings.secret);
    let is_there = |last: LastBackup| {
        if is_of_swarm {
            last.at.unix_seconds() > recovery::named_at(store)
        } else if settings.to.starts_with(NODE) {
            // That node has a directory for each service.
            last.at >= service.meta.created_at
        } else {
            // Each node may have its own directory at this path.
            last.node == node || !settings.to.starts_with('/')
        }
    };
    let last = |name: &String| service.backup.as_ref()?.items.get(name)?.last;
    let mut expected: Vec<String> = names.iter().filter(|name| last(name).is_some_and(is_there)).cloned().collect();
    if is_of_swarm && recovery::has_stacks(store) {
        expected.push(STACKS.to_owned());
    }
    expected
}

/// Adds the backups that other services have made in the same target to a new schedule.
pub(super) fn inherit(store: &Store, service: &Service, settings: &Backup, state: &mut BackupSchedule, now: Time) {
    let mut others = partners(store, service);
    others.retain(|other| store.options(other.id).backup().is_some_and(|own| own.to == settings.to));
    for volume in sources(store, service, settings).into_keys() {
        // It also knows about failures and damage.
        if let Some(item) = others.iter().find_map(|other| other.backup.as_ref()?.items.get(&volume)) {
            state.items.insert(volume, BackupItem { attempt: None, together: Vec::new(), unchanged: None, ..item.clone() });
            continue;
        }
        let known = record(store, service, &volume).and(store.recorded_backup(&volume));
        if let Some(known) = known.filter(|known| known.to == settings.to) {
            // No backup was due while the volume had no schedule.
            let overdue_at = settings.overdue(&state.zone, now);
            state.items.insert(volume, BackupItem { last: Some(known.last), overdue_at, ..BackupItem::default() });
        }
    }
}

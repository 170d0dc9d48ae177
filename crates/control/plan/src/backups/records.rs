//! The latest backup beside the record of a volume. It outlives the service that has made it.

use skep_options::backup::Backup;
use skep_state::{Store, VolumeChanges};
use skep_types::Time;
use skep_types::backup::{BackupItem, BackupSchedule};
use skep_types::object::Service;
use skep_types::volume_record::{RecordedBackup, VolumeRecord};

use super::sources;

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

/// Adds the backups that earlier services have made in the same target to a new schedule.
pub(super) fn inherit(store: &Store, service: &Service, settings: &Backup, state: &mut BackupSchedule, now: Time) {
    for volume in sources(store, service, settings).into_keys() {
        let known = record(store, service, &volume).and(store.recorded_backup(&volume));
        if let Some(known) = known.filter(|known| known.to == settings.to) {
            // No backup was due while the volume had no schedule.
            let overdue_at = settings.overdue(&state.zone, now);
            state.items.insert(volume, BackupItem { last: Some(known.last), overdue_at, ..BackupItem::default() });
        }
    }
}

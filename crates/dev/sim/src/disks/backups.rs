//! The target of the simulated hosts' backups, with the real rules of retention. Packs and their damage are not simulated: the tests of
//! the crate `backup` cover them.

use skep_backup::Keep;
use skep_types::backup::BackupOrder;
use skep_types::moving::{OrderState, VolumeReport};
use skep_types::stored_backup::{FetchOrder, StoredBackup};
use skep_types::{MoveId, Time};

use super::{AllDisks, Volume, Volumes, complete};

/// The backup of one volume.
#[derive(Debug, Clone)]
pub(crate) struct Backup {
    pub(crate) name: String,
    pub(crate) host: usize,
    pub(crate) time: Time,
    pub(crate) volume: Volume,
    /// All volumes that were read at the same moment.
    group: Vec<String>,
    /// Retention has deleted it.
    pub(crate) is_deleted: bool,
}

impl Backup {
    /// Returns what a real target has about the backup.
    fn stored(&self) -> skep_backup::Backup {
        let mut stored = skep_backup::Backup::default();
        (stored.time, stored.origin) = (self.time.unix_seconds(), self.volume.stamp.origin.to_string());
        stored.group = self.group.iter().filter(|name| **name != self.name).cloned().collect();
        stored
    }

    /// Returns what the managers learn about the backup.
    fn reported(&self) -> StoredBackup {
        let time = Time(self.time.unix_seconds() * 1_000_000_000);
        let origin = self.volume.stamp.origin;
        StoredBackup { volume: self.name.clone(), time, origin, ..StoredBackup::default() }
    }
}

/// All backups that were ever made, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct BackupStore {
    pub(crate) all: Vec<Backup>,
}

impl BackupStore {
    /// Returns the existing backups of a volume.
    pub(crate) fn of<'a>(&'a self, name: &'a str) -> impl DoubleEndedIterator<Item = &'a Backup> {
        self.all.iter().filter(move |backup| backup.name == name && !backup.is_deleted)
    }

    /// Returns the newest backups that an order permits and that were made together.
    fn choose(&self, names: &[String], order: &FetchOrder) -> Result<Vec<Backup>, String> {
        let fits = |backup: &&Backup| {
            let (name, origin) = (&backup.name, backup.volume.stamp.origin);
            let is_only = || self.of(name).all(|other| other.volume.stamp.origin == origin);
            let has_origin = match order.origins.get(name) {
                Some(wanted) => *wanted == origin,
                None => order.until.is_some() || order.preferred.get(name) == Some(&origin) || is_only(),
            };
            has_origin
                && names.iter().all(|other| backup.group.contains(other))
                && order.until.is_none_or(|until| backup.reported().time <= until)
        };
        let at = |time: Time| -> Option<Vec<Backup>> {
            names.iter().map(|name| self.of(name).filter(fits).find(|backup| backup.time == time).cloned()).collect()
        };
        let mut times = names.iter().take(1).flat_map(|first| self.of(first).rev()).map(|backup| backup.time);
        times
            .find_map(at)
            .ok_or_else(|| format!("no backups of {names:?} with the origins {:?} were made together", order.preferred))
    }

    fn prune(&mut self, name: &str, keep: &Keep, now: Time) {
        let stored: Vec<skep_backup::Backup> = self.of(name).map(Backup::stored).collect();
        let kept = keep.among(&stored.iter().collect::<Vec<_>>(), now.unix_seconds());
        for backup in self.all.iter_mut().filter(|backup| backup.name == name) {
            let stored = backup.stored();
            backup.is_deleted |= !kept.contains(&(stored.origin, stored.time));
        }
    }
}

/// An order for backups in the memory of a daemon.
#[derive(Debug)]
pub(super) struct Ordered {
    report: VolumeReport,
    /// The files of a download.
    pub(super) fetched: Option<Volumes>,
}

impl AllDisks {
    /// Does the work of an order once. As on a real host, only the next order learns the result.
    fn once(
        &mut self,
        (host, id): (usize, MoveId),
        is_download: bool,
        work: impl FnOnce(&mut Self) -> Result<Vec<Backup>, OrderState>,
    ) -> VolumeReport {
        if let Some(known) = self.hosts[host].memory.backups.get(&id) {
            return known.report.clone();
        }
        if is_download && self.hosts[host].is_slow() {
            return VolumeReport::default();
        }
        let room = if is_download { self.hosts[host].accept() } else { Ok(()) };
        let ordered = match room.map_err(OrderState::Failed).and_then(|()| work(self)) {
            Ok(backups) => Ordered {
                report: VolumeReport { backups: backups.iter().map(Backup::reported).collect(), ..complete() },
                fetched: is_download.then(|| backups.into_iter().map(|backup| (backup.name, backup.volume)).collect()),
            },
            Err(state) => Ordered { report: state.into(), fetched: None },
        };
        self.hosts[host].memory.backups.insert(id, ordered);
        VolumeReport::default()
    }

    /// Makes a backup of volumes.
    pub(super) fn back_up(
        &mut self,
        (host, id): (usize, MoveId),
        names: &[String],
        order: &BackupOrder,
        time: Time,
    ) -> VolumeReport {
        self.once((host, id), false, |all| {
            let disk = &mut all.hosts[host];
            let volumes = disk.claim(&order.claims).and_then(|()| disk.read(names)).map_err(OrderState::Failed)?;
            let backup = |(name, volume)| Backup { name, host, time, volume, group: names.to_vec(), is_deleted: false };
            let made: Vec<Backup> = volumes.into_iter().map(backup).collect();
            all.backups.all.extend(made.iter().cloned());
            if let Ok(keep) = order.keep.parse() {
                names.iter().for_each(|name| all.backups.prune(name, &keep, time));
            }
            Ok(made)
        })
    }

    /// Chooses the backups for a restore, and downloads them if requested.
    pub(super) fn fetch(
        &mut self,
        order_of: (usize, MoveId),
        names: &[String],
        order: &FetchOrder,
        is_download: bool,
    ) -> VolumeReport {
        self.once(order_of, is_download, |all| all.backups.choose(names, order).map_err(OrderState::Impossible))
    }
}

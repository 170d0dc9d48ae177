//! The target of the simulated hosts' backups, with the real rules of retention. Packs and their damage are not simulated: the tests of
//! the crate `backup` cover them.

use std::collections::BTreeMap;

use skep_backup::Keep;
use skep_types::backup::BackupOrder;
use skep_types::moving::OrderState;
use skep_types::{MoveId, Time};

use super::{AllDisks, Volume};

/// The backup of one volume.
#[derive(Debug, Clone)]
pub(crate) struct Backup {
    pub(crate) name: String,
    pub(crate) host: usize,
    pub(crate) time: Time,
    pub(crate) volume: Volume,
    /// Retention has deleted it.
    pub(crate) is_deleted: bool,
}

impl Backup {
    /// Returns what a real target has about the backup.
    fn stored(&self) -> skep_backup::Backup {
        let mut stored = skep_backup::Backup::default();
        (stored.time, stored.origin) = (self.time.unix_seconds(), self.volume.stamp.origin.to_string());
        stored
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

    fn prune(&mut self, name: &str, keep: &Keep) {
        let stored: Vec<skep_backup::Backup> = self.of(name).map(Backup::stored).collect();
        let kept = keep.among(&stored.iter().collect::<Vec<_>>());
        for backup in self.all.iter_mut().filter(|backup| backup.name == name) {
            let stored = backup.stored();
            backup.is_deleted |= !kept.contains(&(stored.origin, stored.time));
        }
    }
}

impl AllDisks {
    /// Makes a backup. As on a real host, only the next order learns the result.
    pub(super) fn back_up(&mut self, host: usize, id: MoveId, names: &[String], order: &BackupOrder, time: Time) -> OrderState {
        let states: &BTreeMap<MoveId, OrderState> = &self.hosts[host].memory.backups;
        if let Some(state) = states.get(&id) {
            return state.clone();
        }
        let state = match self.hosts[host].read(names) {
            Ok(volumes) => {
                for (name, volume) in volumes {
                    self.backups.all.push(Backup { name: name.clone(), host, time, volume, is_deleted: false });
                    order.keep.parse().into_iter().for_each(|keep| self.backups.prune(&name, &keep));
                }
                OrderState::Complete
            }
            Err(error) => OrderState::Failed(error),
        };
        self.hosts[host].memory.backups.insert(id, state);
        OrderState::Working
    }
}

//! The history of a mount: a second journal with the same changes, which waits on this host for the target of the backups.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use skep_journal::control::HistoryState;
use skep_journal::spool::Spool;
use skep_types::sync::lock;
use skep_types::volume_history::HistoryMark;
use skep_types::{JournalId, Time};

use crate::mount::Mount;
use crate::server::Server;

impl Mount {
    pub(crate) fn history(&self) -> Option<HistoryState> {
        lock(&self.spool).as_ref().map(Spool::state)
    }

    /// Works on the history, if there is one. An error ends it, because it would lack a change.
    pub(crate) fn change_history<T>(&self, work: impl FnOnce(&mut Spool) -> io::Result<T>) -> Option<T> {
        let mut spool = lock(&self.spool);
        let result = work(spool.as_mut()?);
        if let Err(error) = &result {
            eprintln!("skep {}: the history of {} ends until its next backup: {error}", crate::COMMAND, self.volume);
            *spool = None;
        }
        result.ok()
    }

    /// Returns the position for a backup of the files as they are, and begins a history if there is none. No change may be under way.
    pub(crate) fn mark_history(&self, new: JournalId, spools: &Path, time: Time) -> Option<HistoryMark> {
        lock(&self.spool).get_or_insert_with(|| Spool::new(spools.join(&self.volume), new));
        self.change_history(|spool| {
            spool.group = new;
            spool.cut(time)
        })
    }

    pub(crate) fn confirm_history(&self) {
        lock(&self.spool).iter_mut().for_each(|spool| spool.current = skep_types::clock::now());
    }

    /// Returns the group of the history, and the time until which it can vouch for the files.
    fn current(&self) -> Option<(JournalId, Time)> {
        lock(&self.spool).as_ref().map(|spool| (spool.group, spool.current))
    }
}

impl Server {
    /// Lets the daemon have the changes so far of some mounts, and of those that are restored with them.
    ///
    /// The last record does not have the present time: another node may have taken over, and these files would pass for later ones.
    pub(crate) fn cut_histories(&self, is_wanted: impl Fn(&Mount) -> bool) {
        let all = Vec::from_iter(self.mounts().into_iter().filter_map(|mount| Some((mount.current()?, mount))));
        let groups = BTreeSet::from_iter(all.iter().filter(|(_, mount)| is_wanted(mount)).map(|((group, _), _)| *group));
        for group in groups {
            let members = || all.iter().filter(|((own, _), _)| *own == group);
            let time = members().map(|((_, time), _)| *time).max().unwrap_or_default();
            for (_, mount) in members() {
                mount.change_history(|spool| spool.cut(time));
            }
        }
    }

    /// Ends the history of a mount, with all of its changes on the disk.
    pub(crate) fn end_history(&self, mount: &Mount) {
        self.cut_histories(|other| other.id == mount.id);
        lock(&mount.spool).take();
    }
}

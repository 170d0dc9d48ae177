//! The history of a mount: a second journal with the same changes, which waits on this host for the target of the backups.

use std::io;
use std::path::Path;

use skep_journal::control::HistoryState;
use skep_journal::spool::Spool;
use skep_types::sync::lock;
use skep_types::volume_history::HistoryMark;
use skep_types::{JournalId, Time};

use crate::mount::Mount;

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
        self.change_history(|spool| spool.cut(time))
    }

    /// Lets the daemon have the changes so far.
    pub(crate) fn cut_history(&self) {
        self.change_history(|spool| spool.cut(skep_types::clock::now()));
    }

    /// Ends the history of this mount, with all of its changes on the disk.
    pub(crate) fn take_history(&self) -> Option<Spool> {
        self.cut_history();
        lock(&self.spool).take()
    }
}

//! Remembers the parts of files that have changed, so that passes over a mounted volume read only those.

use std::sync::{Arc, Mutex, Weak};

use rustix::fs::Stat;
use skep_archive::pass::{GRAIN, WORDS};
use skep_journal::control::written_position;
use skep_types::sync::lock;

/// The words of [`skep_archive::pass::Written`] since a watcher has last taken them.
#[derive(Debug)]
pub(crate) struct Watcher(Mutex<Vec<u64>>);

impl Watcher {
    /// Returns the words that are not zero, and clears them.
    pub(crate) fn take(&self) -> Vec<(usize, u64)> {
        let words = std::mem::replace(&mut *lock(&self.0), vec![0; WORDS]);
        words.into_iter().enumerate().filter(|(_, word)| *word != 0).collect()
    }
}

/// The watchers of a mount.
#[derive(Debug, Default)]
pub(crate) struct Watchers(Mutex<Vec<Weak<Watcher>>>);

impl Watchers {
    /// Adds a watcher, which lasts until it is dropped.
    pub(crate) fn add(&self) -> Arc<Watcher> {
        let watcher = Arc::new(Watcher(Mutex::new(vec![0; WORDS])));
        lock(&self.0).push(Arc::downgrade(&watcher));
        watcher
    }

    /// Notes that some bytes of a file have changed, or no longer exist.
    pub(crate) fn mark(&self, file: &Stat, offset: u64, length: u64) {
        let start = written_position((file.st_dev, file.st_ino)).saturating_add(offset);
        let (first, end) = (start / GRAIN, start.saturating_add(length).div_ceil(GRAIN));
        lock(&self.0).retain(|watcher| {
            let Some(watcher) = watcher.upgrade() else { return false };
            let mut words = lock(&watcher.0);
            // Positions repeat after all words.
            for grain in (first..end).take(WORDS * 64) {
                words[(grain / 64) as usize % WORDS] |= 1 << (grain % 64);
            }
            true
        });
    }
}

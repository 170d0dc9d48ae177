//! Removes images that were fetched from other nodes and that nothing needs any more. Images that a user has built, pulled or tagged stay.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use rustix::fs::statvfs;
use skep_types::Time;
use skep_types::host::low_space;

use crate::error::Result;
use crate::index::Index;
use crate::store::ImageStore;

/// Time for which an unused image stays. A service may return to it, for example after a failed update.
const PATIENCE: Duration = Duration::from_secs(24 * 3600);
/// The same if the disk is almost full.
const HURRY: Duration = Duration::from_secs(60);
/// Precision of the time at which an image was last in use. A higher one would cost more writes.
const PRECISION: Duration = Duration::from_secs(3600);
/// Precision of the time at which a task last requested an image. Its container must exist before the image can be removed.
pub(crate) const REQUESTED: Duration = Duration::from_secs(20);

impl Index {
    /// Records that an image is in use, if it was fetched from another node.
    pub(crate) fn needed(&mut self, id: &str, now: Time, precision: Duration) {
        if let Some(last) = self.fetched.get_mut(id).filter(|last| now.since(**last) >= precision) {
            *last = now;
        }
    }

    /// Returns the fetched images that have not been in use for longer than `patience`.
    fn unused(&self, used: &BTreeSet<String>, now: Time, patience: Duration) -> Vec<String> {
        let is_old = |(id, last): &(&String, &Time)| !used.contains(*id) && now.since(**last) >= patience;
        self.fetched.iter().filter(is_old).map(|(id, _)| id.clone()).collect()
    }
}

impl ImageStore {
    pub(crate) fn is_almost_full(&self) -> bool {
        statvfs(&self.root).is_ok_and(|disk| {
            let [used, free] =
                [disk.f_blocks.saturating_sub(disk.f_bfree), disk.f_bavail].map(|n| n.saturating_mul(disk.f_frsize));
            free < low_space(used, free)
        })
    }

    /// Removes the images that were fetched from other nodes and are no longer needed. Returns their IDs.
    pub(crate) fn clean(&self, used: &BTreeSet<String>, now: Time) -> Result<Vec<String>> {
        self.delete_abandoned_layers(SystemTime::now());
        let patience = if self.is_almost_full() { HURRY } else { PATIENCE };
        let removed = self.change(|index| {
            used.iter().for_each(|id| index.needed(id, now, PRECISION));
            let unused = index.unused(used, now, patience);
            unused.iter().for_each(|id| index.forget(id, &|other| self.is_native(other)));
            Ok(unused)
        })?;
        if !removed.is_empty() {
            self.collect()?;
        }
        Ok(removed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_fetched_images_are_removed_and_only_after_their_last_use() {
        let hours = |hours: u64| Time(1).after(Duration::from_secs(hours * 3600));
        let fetched = ["used", "idle"].map(|id| (id.to_owned(), hours(0))).into();
        let mut index = Index { fetched, ..Index::default() };
        let used = BTreeSet::from(["used".to_owned(), "built".to_owned()]);
        for hour in 1..24 {
            used.iter().for_each(|id| index.needed(id, hours(hour), PRECISION));
            assert_eq!(index.unused(&used, hours(hour), PATIENCE), Vec::<String>::new());
        }
        assert_eq!(index.unused(&used, hours(24), PATIENCE), ["idle"]);
        // Its last task has ended at hour 23.
        let none = BTreeSet::new();
        assert_eq!(index.unused(&none, hours(46), PATIENCE), ["idle"]);
        assert_eq!(index.unused(&none, hours(47), PATIENCE), ["idle", "used"]);
        assert_eq!(index.fetched.len(), 2, "images of users are not recorded");
    }
}

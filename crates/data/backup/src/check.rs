//! Reads packs back, to find damage while the volume still has the blocks.
//!
//! A damaged pack gets a mark, the object `damaged/NAME`. Lists of backups show it, and later backups do not use the pack.

use std::collections::BTreeSet;
use std::io;

use crate::index::BlockIndex;
use crate::lost::Losses;
use crate::repository::{Backup, Repository};
use crate::write::Counters;
use crate::{is_damage, pack, read};

/// Time in seconds in which each pack has one turn to be read.
const ROUND: i64 = 28 * 86_400;
/// Bytes of earlier packs that each backup reads at least, and of its own packs at most. It takes seconds, and covers small volumes.
pub(crate) const SAMPLE: u64 = 64 << 20;

/// True if the turn of a pack is after one time, and not after another. The name decides, so no state is needed.
pub(crate) fn is_due(pack: &str, after: i64, until: i64) -> bool {
    let [a, b, c, d, ..] = *blake3::hash(pack.as_bytes()).as_bytes();
    let turn = i64::from(u32::from_le_bytes([a, b, c, d]));
    let round = |time: i64| time.saturating_sub(turn).div_euclid(ROUND);
    round(until) > round(after)
}

/// A backup whose packs were read.
#[derive(Debug, Clone)]
pub struct CheckedBackup {
    /// The backup with its damaged packs.
    pub backup: Backup,
    /// The files that a restore would not bring back.
    pub losses: Losses,
}

impl Repository {
    pub(crate) fn mark(&self, pack: &str) -> String {
        format!("{}/damaged/{pack}", self.volume)
    }

    /// Returns the packs that were found damaged.
    pub(crate) fn marked(&self) -> io::Result<BTreeSet<String>> {
        Ok(self.storage.list(&format!("{}/damaged", self.volume))?.into_iter().collect())
    }

    /// Reads a whole pack. Returns its size in bytes, or `None` if it is damaged or missing.
    pub(crate) fn read_pack(&self, name: &str) -> io::Result<Option<u64>> {
        let object = self.pack(name);
        match pack::verify(&*self.storage, &object, &self.key.object(&object)?) {
            Err(e) if is_damage(&e) => Ok(None),
            verified => verified.map(Some),
        }
    }

    /// Marks a pack as damaged.
    pub(crate) fn set_mark(&self, pack: &str) -> io::Result<()> {
        self.storage.write(&self.mark(pack), b"damaged\n")
    }

    /// Reads all packs that the backups need, and the list of files of each backup. Returns the backups, oldest first, and the error
    /// that prevented marking the damaged packs. A check also works with keys that may only read.
    ///
    /// # Errors
    /// Those of the storage, and a cancellation.
    pub fn check(&self, counters: &Counters) -> io::Result<(Vec<CheckedBackup>, Option<io::Error>)> {
        let (backups, marked) = (self.backups()?, self.marked()?);
        let (mut intact, mut unmarked) = (BTreeSet::new(), None);
        for name in backups.iter().flat_map(|backup| backup.packs.keys()).collect::<BTreeSet<_>>() {
            counters.continues()?;
            let recorded = match (self.read_pack(name)?, marked.contains(name)) {
                (None, false) => self.set_mark(name),
                (None, true) => Ok(()),
                (Some(_), is_marked) => {
                    intact.insert(name.clone());
                    // It was brought back from a copy, or the storage had failed only once.
                    if is_marked { self.storage.delete(&self.mark(name)) } else { Ok(()) }
                }
            };
            unmarked = unmarked.or(recorded.err());
        }
        let mut checked = Vec::new();
        for mut backup in backups {
            counters.continues()?;
            backup.damaged_packs = backup.packs.keys().filter(|name| !intact.contains(*name)).cloned().collect();
            let losses = match backup.is_damaged {
                true => Losses::of_list(),
                false => read::losses(&mut BlockIndex::open(self, &backup)?, &backup, &intact)?,
            };
            checked.push(CheckedBackup { backup, losses });
        }
        Ok((checked, unmarked))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_pack_has_one_turn_in_four_weeks_whatever_the_schedule() {
        let start = 1_767_236_400;
        for interval in [3600, 86_400, 7 * 86_400, ROUND] {
            let runs: Vec<i64> = (0..ROUND / interval).map(|run| start + run * interval).collect();
            let due = |pack: u32, run: i64| is_due(&format!("pack{pack}"), run, run + interval);
            assert!((0..280).all(|pack| runs.iter().filter(|run| due(pack, **run)).count() == 1), "{interval}");
            if interval == 86_400 {
                assert!(runs.iter().all(|run| (0..280).filter(|pack| due(*pack, *run)).count() < 25), "the turns are spread");
            }
        }
        assert!(!is_due("pack", start + ROUND, start), "the clock was set back");
    }
}

//! The changes after a backup: segments of its volume's journal. This crate only stores them.
//!
//! Their names have all that a choice needs, so no list of them is kept, and their writer needs no lock.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use serde::{Deserialize, Serialize};
use skep_types::host::RESERVE;
use skep_types::volume_history::{HistoryMark, WINDOW};
use skep_types::{JournalId, Time};

use crate::index::BlockIndex;
use crate::lock::Lock;
use crate::repository::{Backup, Repository};
use crate::storage::{MAX_OBJECT, Part};
use crate::{damaged, random, unhex};

/// The history of a volume may have this many bytes in the target, or that many times its size if that is more.
const MAX_SIZE: (u64, u64) = (64 << 30, 10);
/// In a directory, it takes at most this fraction of the space that would be free without it.
const SHARE: u64 = 4;

/// The place of a backup in the history of its volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct HistoryBase {
    /// The position of the next change.
    pub(crate) mark: HistoryMark,
    /// The time of the files.
    pub(crate) time: Time,
    /// Hashes of the blocks with the table by which changes name files, in hexadecimal.
    pub(crate) names: String,
}

/// An object with changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistorySegment {
    name: String,
    start: HistoryMark,
    /// Bytes of its changes.
    length: u64,
    /// Bytes of the object, or else `length`.
    size: u64,
    /// The time of its last record.
    pub time: Time,
}

impl HistorySegment {
    fn of(name: String, size: Option<u64>) -> Option<Self> {
        let [id, position, length, time, _random] = <[&str; 5]>::try_from(Vec::from_iter(name.split('-'))).ok()?;
        let start = HistoryMark { id: id.parse().ok()?, position: position.parse().ok()? };
        let (length, time) = (length.parse().ok().filter(|length| *length > 0)?, Time(time.parse().ok()?));
        Some(Self { name, start, length, size: size.unwrap_or(length), time })
    }

    fn end(&self) -> Option<HistoryMark> {
        Some(HistoryMark { position: self.start.position.checked_add(self.length)?, ..self.start })
    }
}

/// The segments of a volume by their start. A repeated request may have stored one twice.
#[derive(Debug, Default)]
pub struct Segments(BTreeMap<HistoryMark, Vec<HistorySegment>>);

impl FromIterator<HistorySegment> for Segments {
    fn from_iter<I: IntoIterator<Item = HistorySegment>>(segments: I) -> Self {
        let mut all = Self::default();
        segments.into_iter().for_each(|segment| all.0.entry(segment.start).or_default().push(segment));
        all
    }
}

impl Segments {
    fn at(&self, start: HistoryMark) -> Option<&HistorySegment> {
        self.0.get(&start)?.first()
    }

    fn size(&self) -> u64 {
        self.0.values().flatten().map(|segment| segment.size).sum()
    }

    /// Returns the segments that follow a backup without a gap.
    pub fn after(&self, backup: &Backup) -> impl Iterator<Item = &HistorySegment> + use<'_> {
        std::iter::successors(backup.mark().and_then(|mark| self.at(mark)), |segment| self.at(segment.end()?))
    }

    /// Returns for each backup the segments that lead from it to the next one, or to the end of its journal.
    #[must_use]
    pub fn between(&self, backups: &[&Backup]) -> Vec<Vec<&HistorySegment>> {
        let marks: BTreeSet<HistoryMark> = backups.iter().filter_map(|backup| backup.mark()).collect();
        let of = |backup: &&Backup| {
            let is_own = |segment: &&HistorySegment| Some(segment.start) == backup.mark() || !marks.contains(&segment.start);
            self.after(backup).take_while(is_own).collect()
        };
        backups.iter().map(of).collect()
    }

    /// Returns the starts of the segments that stay. `backups` are those that stay, oldest first. `free` is the space of a directory.
    ///
    /// The changes after the newest backup of an origin are its latest files, so they stay as long as that backup.
    fn kept(&self, backups: &[&Backup], free: Option<u64>, now: Time) -> BTreeSet<HistoryMark> {
        let size = |segments: &[&HistorySegment]| segments.iter().map(|segment| segment.size).sum::<u64>();
        let limit = MAX_SIZE.0.max(backups.last().map_or(0, |newest| newest.size.saturating_mul(MAX_SIZE.1)));
        let limit = free.map_or(limit, |free| limit.min(free.saturating_add(self.size()) / SHARE));
        let (mut kept, mut origins, mut total) = (BTreeSet::new(), BTreeSet::new(), 0);
        for (backup, segments) in backups.iter().zip(self.between(backups)).rev() {
            let is_recent = segments.last().is_some_and(|last| now.since(last.time) < WINDOW);
            total += if is_recent { size(&segments) } else { 0 };
            let is_newest = backup.history.is_some() && origins.insert(&backup.origin);
            if is_newest || (is_recent && total <= limit) {
                kept.extend(segments.iter().map(|segment| segment.start));
            }
        }
        kept
    }
}

impl Backup {
    /// Returns the time of its files. It has whole seconds unless a history continues them.
    #[must_use]
    pub fn moment(&self) -> Time {
        self.history.as_ref().map_or_else(|| Time::from_unix_seconds(u64::try_from(self.time).unwrap_or(0)), |base| base.time)
    }

    /// Returns the position at which its history begins.
    #[must_use]
    pub fn mark(&self) -> Option<HistoryMark> {
        Some(self.history.as_ref()?.mark)
    }
}

impl Repository {
    fn segment(&self, name: &str) -> String {
        format!("{}/history/{name}", self.volume)
    }

    /// Returns the bytes that the history may add to a directory before the next backup trims it. It leaves as much as it takes.
    ///
    /// # Errors
    /// Those of the storage.
    pub fn history_room(&self) -> io::Result<u64> {
        let Some(free) = self.storage.free() else { return Ok(u64::MAX) };
        Ok(free.saturating_sub(RESERVE).saturating_sub(self.segments()?.size()) / 2)
    }

    /// Stores changes that begin at a position. `time` is that of their last record. Returns the size of the object.
    ///
    /// # Errors
    /// Those of the storage.
    pub fn add_segment(&self, start: HistoryMark, changes: &[u8], time: Time) -> io::Result<u64> {
        let (HistoryMark { id, position }, length) = (start, changes.len());
        // The name gives the key, which must never encrypt two contents.
        let object = self.segment(&format!("{id}-{position:020}-{length}-{}-{}", time.0.max(0), hex::encode(random::<8>()?)));
        let sealed = self.key.object(&object)?.seal(0, changes)?;
        self.storage.write(&object, &sealed).map(|()| sealed.len() as u64)
    }

    /// Lists the history.
    ///
    /// # Errors
    /// Those of the storage.
    pub fn segments(&self) -> io::Result<Segments> {
        let listed = self.storage.sizes(&format!("{}/history", self.volume))?;
        Ok(listed.into_iter().filter_map(|(name, size)| HistorySegment::of(name, size)).collect())
    }

    /// Returns the changes in a segment.
    ///
    /// # Errors
    /// `InvalidData` or `NotFound` if it is lost, and those of the storage.
    pub fn read_segment(&self, segment: &HistorySegment) -> io::Result<Vec<u8>> {
        let object = self.segment(&segment.name);
        self.key.object(&object)?.open(0, &self.storage.read(&object, Part::All)?, MAX_OBJECT, &object)
    }

    /// Returns the pieces of the table with which the changes after a backup name its files.
    ///
    /// # Errors
    /// `InvalidData` if one is lost, and those of the storage.
    pub fn history_names(&self, backup: &Backup) -> io::Result<Vec<Vec<u8>>> {
        let lost = || damaged("the history", "its table of files is lost");
        let hashes = backup.history.as_ref().and_then(|base| unhex(&base.names)).ok_or_else(lost)?;
        let mut index = BlockIndex::open(self, backup)?;
        hashes.as_chunks().0.iter().map(|hash| index.get(hash)?.map(<[u8]>::to_vec).ok_or_else(lost)).collect()
    }

    /// Deletes the segments that are too old or too many, or continue none of these backups. With the lock, no further backup has begun.
    /// Returns the start of each history that stays.
    pub(crate) fn trim_history(&self, backups: &[&Backup], lock: &mut Lock<'_>) -> io::Result<BTreeMap<JournalId, Time>> {
        let segments = self.segments()?;
        let kept = segments.kept(backups, self.storage.free(), skep_types::clock::now());
        let newest = backups.iter().rev().find_map(|backup| backup.mark());
        // A list need not show a segment that was stored meanwhile, so those after a gap may still be needed.
        let is_next = |start: &HistoryMark| newest.is_some_and(|mark| mark.id == start.id && mark <= *start);
        for segment in segments.0.iter().filter(|(start, _)| !kept.contains(start) && !is_next(start)).flat_map(|(_, all)| all)
        {
            lock.renew()?;
            self.storage.delete(&self.segment(&segment.name))?;
        }
        let start = |backup: &&Backup| Some((backup.mark().filter(|mark| kept.contains(mark))?.id, backup.moment()));
        Ok(backups.iter().rev().filter_map(start).collect())
    }
}

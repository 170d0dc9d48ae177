//! Finds the changed blocks of large files without reading them.
//!
//! The kernel reports which parts of the disk were written. A block of a file is unchanged if it is still at the same position on the
//! disk, and nothing was written there. A database with 10 GB then needs a few megabytes of reading for a pass, instead of all files.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::fs::File;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Size in bytes of the part of a disk for which one bit stands.
pub const GRAIN: u64 = 4096;
/// Number of words with 64 bits each: 2 MiB. Positions that are 64 GiB apart share a bit, which only causes additional reading.
pub const WORDS: usize = 1 << 18;
/// Time within which a pass sees a direct write after the disk has completed it: the kernel then still has to drop the old content from its
/// cache. Reports therefore count for each pass until one begins this much later.
pub const SETTLING: Duration = Duration::from_secs(2);
/// Max reports that are kept apart. Older ones are merged.
const MAX_REPORTS: usize = 4;

/// A part of a file whose bytes are in a row on the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extent {
    /// Position in the file in bytes.
    pub start: u64,
    /// Position on the disk in bytes.
    pub position: u64,
    /// Length in bytes.
    pub length: u64,
}

/// Device and number of a file.
pub type Inode = (u64, u64);

/// The programs that write to a tree.
pub trait DirectWriters: Debug + Send + Sync {
    /// Returns the files to which an asynchronous direct write may be on its way. No system call waits for such a write.
    fn files(&self) -> BTreeSet<Inode>;
}

/// The position of a file on the disk when it was read.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) size: u64,
    pub(super) extents: Vec<Extent>,
}

impl Layout {
    /// True if a part of the file may have been written.
    pub(super) fn is_in(&self, written: &Written) -> bool {
        self.extents.iter().any(|extent| written.contains(extent.position, extent.length))
    }
}

/// The kernel's view of the disk with a tree.
pub trait DiskWrites: Debug + Send + Sync {
    /// Returns [`WORDS`] words, with a bit for each [`GRAIN`] that was written since the last call.
    fn take(&self) -> Vec<u64>;
    /// Returns the parts of a file whose content is on the disk as it is, in the order of the file. Other parts are left out.
    fn extents(&self, file: &File) -> Vec<Extent>;
    /// Makes sure that all changes so far are in the files and in the next report. Returns false if that needs a sync of the disk.
    fn settle(&self) -> bool {
        false
    }
}

/// The parts of a disk that were written during some time.
#[derive(Debug, Clone)]
pub struct Written(pub Vec<u64>);

impl Written {
    /// True if any of these bytes of the disk may have been written.
    #[must_use]
    pub fn contains(&self, position: u64, length: u64) -> bool {
        let (first, end) = (position / GRAIN, (position + length).div_ceil(GRAIN));
        first < end
            && (first / 64..end.div_ceil(64)).any(|index| {
                let mask = (u64::MAX << first.saturating_sub(index * 64)) & (u64::MAX >> (index * 64 + 64).saturating_sub(end));
                self.0.get((index % WORDS as u64) as usize).is_none_or(|word| word & mask != 0)
            })
    }

    fn add(&mut self, report: &Report) {
        report.words.iter().for_each(|(index, word)| self.0[*index] |= word);
    }

    fn words(&self) -> Vec<(usize, u64)> {
        self.0.iter().copied().enumerate().filter(|(_, word)| *word != 0).collect()
    }
}

#[derive(Debug)]
struct Report {
    number: u64,
    at: Instant,
    /// The words other than zero, with their positions. Each standby keeps several reports, and most have few of them.
    words: Vec<(usize, u64)>,
}

/// Keeps the kernel's reports until a pass that has used them is confirmed.
#[derive(Debug)]
pub(super) struct WriteLog {
    pub(super) disk: Box<dyn DiskWrites>,
    reports: Mutex<Vec<Report>>,
}

impl WriteLog {
    pub(super) fn new(disk: Box<dyn DiskWrites>) -> Self {
        Self { disk, reports: Mutex::default() }
    }

    /// Returns everything in the reports from the number `first` on, and the first report that the next pass needs.
    pub(super) fn read(&self, first: u64, now: Instant) -> (Written, u64) {
        // The list is valid after each step.
        let mut reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        let number = reports.last().map_or(0, |last| last.number + 1);
        reports.retain(|report| report.number >= first);
        let mut all = Written(self.disk.take());
        let newest = Report { number, at: now, words: all.words() };
        reports.iter().for_each(|report| all.add(report));
        reports.push(newest);
        if reports.len() > MAX_REPORTS {
            let mut merged = Written(vec![0; all.0.len()]);
            merged.add(&reports.remove(0));
            merged.add(&reports[0]);
            reports[0].words = merged.words();
        }
        let unsettled = reports.iter().find(|report| now.duration_since(report.at) < SETTLING);
        (all, unsettled.map_or(number, |report| report.number))
    }
}

/// Returns the position of a part of a file on the disk, if a single extent contains it.
pub(super) fn position(extents: &[Extent], start: u64, length: u64) -> Option<u64> {
    let extent = extents[..extents.partition_point(|extent| extent.start <= start)].last()?;
    (start + length <= extent.start + extent.length).then(|| extent.position + (start - extent.start))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    /// Reports the next grain at each call.
    #[derive(Debug, Default)]
    struct Counting(AtomicU64);

    impl DiskWrites for Counting {
        fn take(&self) -> Vec<u64> {
            let mut words = vec![0; WORDS];
            words[0] = 1 << self.0.fetch_add(1, Ordering::Relaxed);
            words
        }

        fn extents(&self, _: &File) -> Vec<Extent> {
            Vec::new()
        }
    }

    #[test]
    fn reports_count_until_a_later_pass_is_confirmed() {
        let (log, start) = (WriteLog::new(Box::new(Counting::default())), Instant::now());
        let read = |first, seconds| {
            let (written, next) = log.read(first, start + Duration::from_secs(seconds));
            (written.0[0], next)
        };
        assert_eq!(read(0, 0), (0b1, 0));
        assert_eq!(read(0, 1), (0b11, 0), "the first write may not have arrived");
        assert_eq!(read(0, 10), (0b111, 2));
        // Passes that fail do not advance.
        assert_eq!((read(2, 20).0, read(2, 30).0, read(2, 40).0, read(2, 50).0), (0b1100, 0b1_1100, 0b11_1100, 0b111_1100));
        assert_eq!(read(2, 60), (0b1111_1100, 7));
        assert_eq!(read(7, 70), (0b1_1000_0000, 8));
    }

    #[test]
    fn written_grain_is_found_in_exactly_the_ranges_with_it() {
        for grain in [0, 63, 64, 130] {
            let mut written = Written(vec![0; WORDS]);
            written.0[grain as usize / 64] = 1 << (grain % 64);
            for (first, count) in (0..140).flat_map(|first| (0..140).map(move |count| (first, count))) {
                assert_eq!(written.contains(first * GRAIN, count * GRAIN), (first..first + count).contains(&grain));
            }
        }
    }

    #[test]
    fn only_parts_within_an_extent_have_a_position() {
        let extents = [Extent { start: 10, position: 100, length: 10 }, Extent { start: 20, position: 500, length: 5 }];
        let all =
            [(0, 5), (10, 10), (15, 5), (15, 6), (22, 3), (25, 1)].map(|(start, length)| position(&extents, start, length));
        assert_eq!(all, [None, Some(100), Some(105), None, Some(502), None]);
    }
}

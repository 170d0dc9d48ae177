//! The kernel skips a program if the completion of a write interrupts another one. Only the start of that write was then reported.

use std::collections::VecDeque;
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::{Duration, Instant};

/// Max duration of a write: twice the time after which Linux gives up on a disk.
const LONGEST_WRITE: Duration = Duration::from_secs(60);

/// Returns how often the kernel has skipped some programs. Older kernels do not count that.
pub(super) fn skipped_runs(programs: &[OwnedFd]) -> u64 {
    let of = |program: &OwnedFd| {
        let info = std::fs::read_to_string(format!("/proc/self/fdinfo/{}", program.as_raw_fd())).ok()?;
        info.lines().find_map(|line| line.strip_prefix("recursion_misses:")?.trim().parse::<u64>().ok())
    };
    programs.iter().filter_map(of).sum()
}

/// The reports of writes that may not be complete yet.
#[derive(Debug, Default)]
pub(super) struct RecentWrites {
    skipped: u64,
    /// The words that were not zero, with their positions.
    reports: VecDeque<(Instant, Vec<(usize, u64)>)>,
}

impl RecentWrites {
    /// Adds the earlier reports to a new one if further runs were skipped. Busy disks cause that too often to read all files instead.
    pub(super) fn complete(&mut self, words: &mut [u64], skipped: u64, now: Instant) {
        let own = words.iter().copied().enumerate().filter(|(_, word)| *word != 0).collect();
        if std::mem::replace(&mut self.skipped, skipped) != skipped {
            self.reports.iter().flat_map(|(_, report)| report).for_each(|(index, word)| words[*index] |= word);
        }
        self.reports.retain(|(time, _)| now < *time + LONGEST_WRITE);
        self.reports.push_back((now, own));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skipped_run_repeats_the_writes_that_can_have_been_under_way() {
        let (mut recent, start) = (RecentWrites::default(), Instant::now());
        let mut report = |mut words: [u64; 2], skipped, seconds| {
            recent.complete(&mut words, skipped, start + Duration::from_secs(seconds));
            words
        };
        assert_eq!(report([1, 0], 0, 0), [1, 0]);
        assert_eq!(report([2, 0], 0, 10), [2, 0]);
        assert_eq!(report([0, 1], 1, 500), [3, 1]);
        assert_eq!(report([0, 0], 1, 501), [0, 0]);
        assert_eq!(report([0, 0], 2, 502), [0, 1]);
    }
}

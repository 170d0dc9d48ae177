//! Finds the services whose tasks run, but answer mostly with errors.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Errors before a verdict. Fewer may be one visitor of one broken page.
const MIN_ERRORS: u64 = 5;
/// Time for which errors count. Without visitors, a repair would otherwise never show.
const MEMORY: Duration = Duration::from_secs(600);

/// The responses of a service since it last worked.
#[derive(Debug)]
struct Streak<T> {
    tasks: T,
    counts: [u64; 5],
    errors: u64,
    last_error: Instant,
}

/// The verdicts. `T` describes the tasks of a service: other tasks begin without errors.
#[derive(Debug)]
pub(crate) struct Failing<T>(BTreeMap<String, Streak<T>>);

impl<T> Default for Failing<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T: PartialEq> Failing<T> {
    /// Takes the tasks and the numbers of responses of all services, and returns the names of those that fail.
    pub(crate) fn judge(&mut self, services: BTreeMap<&str, (T, [u64; 5])>, now: Instant) -> Vec<String> {
        let mut known = std::mem::take(&mut self.0);
        for (name, (tasks, counts)) in services {
            let mut next = Streak { tasks, counts, errors: 0, last_error: now };
            if let Some(old) = known.remove(name).filter(|old| old.tasks == next.tasks) {
                let new = |class: usize| counts[class - 1].saturating_sub(old.counts[class - 1]);
                // The entry itself gives many redirects and refusals, so they say nothing about the tasks.
                if new(5) > new(2) {
                    next.errors = old.errors + new(5);
                } else if new(2) == 0 && now.duration_since(old.last_error) < MEMORY {
                    next = Streak { counts, ..old };
                }
            }
            self.0.insert(name.to_owned(), next);
        }
        self.0.iter().filter(|(_, streak)| streak.errors >= MIN_ERRORS).map(|(name, _)| name.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_count_until_a_success_other_tasks_or_a_long_silence() {
        let begin = Instant::now();
        let mut failing = Failing::default();
        // Seconds, tasks, successes, errors, verdict.
        let readings = [
            (0, 1, 0, 90, false),
            (20, 1, 0, 94, false),
            (40, 1, 1, 96, true),
            (60, 1, 1, 96, true),
            (80, 1, 2, 96, false),
            (100, 1, 50, 110, false),
            (120, 1, 50, 120, true),
            (140, 2, 50, 130, false),
            (160, 2, 50, 140, true),
            (800, 2, 50, 140, false),
        ];
        for (seconds, tasks, good, bad, fails) in readings {
            let found = failing.judge([("web", (tasks, [0, good, 0, 0, bad]))].into(), begin + Duration::from_secs(seconds));
            assert_eq!(found == ["web"], fails, "after {seconds} s");
        }
    }
}

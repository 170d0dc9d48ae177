//! Measures how late the checks of this process run. If this process itself is late, the silence of other nodes proves nothing,
//! so it waits longer for them.

use std::time::Duration;

/// A check that runs this late shows that the process lacks processor time.
const LATE: Duration = Duration::from_millis(250);
/// The score decreases by one after this time without a late check.
const RECOVERY: Duration = Duration::from_secs(1);
/// Limits the patience to eight times the normal limit.
const MAX_SCORE: u32 = 7;

/// The number of recent late checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Lateness {
    score: u32,
    /// Time without a late check since the last change of the score.
    punctual: Duration,
}

impl Lateness {
    /// Records a check that ran `late` after its deadline, and `since` after the previous check.
    pub(super) fn note(&mut self, late: Duration, since: Duration) {
        if late > LATE {
            *self = Self { score: (self.score + 1).min(MAX_SCORE), punctual: Duration::ZERO };
            return;
        }
        self.punctual += since;
        if self.punctual >= RECOVERY {
            *self = Self { score: self.score.saturating_sub(1), punctual: Duration::ZERO };
        }
    }

    /// Extends a time limit according to the score.
    pub(super) fn extend(self, limit: Duration) -> Duration {
        limit * (self.score + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_checks_extend_the_limit_until_checks_are_punctual_again() {
        let (mut lateness, second) = (Lateness::default(), Duration::from_secs(1));
        let mut limits = Vec::new();
        // Each step is a delay in milliseconds, half a second after the previous one.
        for late in [0, 300, 2000, 0, 0, 250, 0, 0, 0] {
            lateness.note(Duration::from_millis(late), Duration::from_millis(500));
            limits.push(lateness.extend(second).as_secs());
        }
        assert_eq!(limits, [1, 2, 3, 3, 2, 2, 1, 1, 1]);
        (0..100).for_each(|_| lateness.note(second, second));
        assert_eq!(lateness.extend(second), 8 * second);
    }
}

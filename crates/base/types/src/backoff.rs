//! Delays that double with each attempt.

use std::time::Duration;

/// The limits of a delay that doubles.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    /// The first delay.
    pub first: Duration,
    /// The longest delay.
    pub max: Duration,
}

impl Backoff {
    /// Returns the delay after `attempts` earlier ones.
    #[must_use]
    pub fn nth(self, attempts: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(attempts)).min(self.max)
    }

    /// Returns the delay that follows `previous`.
    #[must_use]
    pub fn after(self, previous: Duration) -> Duration {
        previous.saturating_mul(2).max(self.first).min(self.max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_limit() {
        let backoff = Backoff { first: Duration::from_secs(3), max: Duration::from_secs(20) };
        assert_eq!([0, 1, 2, 3, u32::MAX].map(|attempts| backoff.nth(attempts).as_secs()), [3, 6, 12, 20, 20]);
        assert_eq!([0, 3, 12, u64::MAX].map(|previous| backoff.after(Duration::from_secs(previous)).as_secs()), [3, 6, 20, 20]);
    }
}

//! The time for which the containers of a volume may be frozen for a copy. It grows with the volume, unless a user has chosen it: a longer
//! pause is better than no standby.

use std::time::Duration;

use skep_types::standby::CopyTimes;

/// The default of half a second grows to four seconds. Clients of a database that is silent for longer begin to give up.
const MAX_DOUBLINGS: u32 = 3;

/// The limit for the next copy of a standby.
#[derive(Debug, Clone, Copy, Default)]
pub struct FreezeLimit {
    doublings: u32,
}

impl FreezeLimit {
    /// Returns the limit.
    #[must_use]
    pub fn of(self, times: CopyTimes) -> Duration {
        if times.can_grow { times.freeze * (1 << self.doublings) } else { times.freeze }
    }

    /// Notes how long a copy with this limit has frozen the containers, whether or not it has succeeded.
    pub fn note(&mut self, limit: Duration, took: Duration) {
        if took >= limit {
            self.doublings = (self.doublings + 1).min(MAX_DOUBLINGS);
        } else if took < limit / 4 {
            self.doublings = self.doublings.saturating_sub(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the limits in milliseconds for copies that need these times.
    fn limits(can_grow: bool, needed: &[u64]) -> Vec<u128> {
        let times = CopyTimes { interval: Duration::from_secs(60), freeze: Duration::from_millis(500), can_grow };
        let mut freeze = FreezeLimit::default();
        let copy = |needed: &u64| {
            let limit = freeze.of(times);
            freeze.note(limit, Duration::from_millis(*needed).min(limit));
            limit.as_millis()
        };
        needed.iter().map(copy).collect()
    }

    #[test]
    fn default_follows_the_time_that_copies_need() {
        assert_eq!(limits(true, &[1500, 1500, 1500, 1500, 10, 10, 10]), [500, 1000, 2000, 2000, 2000, 1000, 500]);
        assert_eq!(limits(true, &[9000; 5]), [500, 1000, 2000, 4000, 4000]);
        assert_eq!(limits(false, &[1500; 3]), [500; 3]);
    }
}

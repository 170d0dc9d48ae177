//! The heartbeat period of a swarm, which grows with the number of its nodes.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Heartbeat period of a small swarm.
pub const HEARTBEAT: Duration = Duration::from_millis(500);
/// The period doubles above each of these numbers of nodes. 50,000 nodes then send 12,500 heartbeats a second.
const STEPS: [usize; 3] = [250, 2_500, 25_000];

/// The factor for the heartbeat period, and for all time limits that depend on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(from = "Duration", into = "Duration")]
pub struct Pace {
    doublings: usize,
}

impl Pace {
    /// The pace of small swarms.
    pub const FASTEST: Self = Self { doublings: 0 };

    /// Returns the pace of a swarm with this number of nodes.
    #[must_use]
    pub fn for_nodes(nodes: usize) -> Self {
        Self { doublings: STEPS.iter().filter(|step| nodes > **step).count() }
    }

    /// Returns the time between two heartbeats.
    #[must_use]
    pub fn period(self) -> Duration {
        self.stretch(HEARTBEAT)
    }

    /// Converts a time of a small swarm to this pace.
    #[must_use]
    pub fn stretch(self, time: Duration) -> Duration {
        time.saturating_mul(1 << self.doublings)
    }

    /// Converts a time at this pace to that of a small swarm.
    #[must_use]
    pub fn shrink(self, time: Duration) -> Duration {
        time / (1 << self.doublings)
    }
}

impl From<Duration> for Pace {
    /// Returns the fastest pace with at least this period, or the slowest one.
    fn from(period: Duration) -> Self {
        Self { doublings: (0..STEPS.len()).filter(|&doublings| Self { doublings }.period() < period).count() }
    }
}

impl From<Pace> for Duration {
    fn from(pace: Pace) -> Self {
        pace.period()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn period_grows_with_the_swarm() {
        for (nodes, millis) in [(3, 500), (250, 500), (251, 1000), (10_000, 2000), (50_000, 4000), (usize::MAX, 4000)] {
            let pace = Pace::for_nodes(nodes);
            assert_eq!(pace.period(), Duration::from_millis(millis));
            assert_eq!(Pace::from(pace.period()), pace);
        }
        assert_eq!([Duration::ZERO, Duration::MAX].map(Pace::from), [3, 50_000].map(Pace::for_nodes));
    }
}

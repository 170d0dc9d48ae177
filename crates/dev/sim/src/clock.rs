//! The simulated clock, time zones and random numbers of a host.

use std::sync::Mutex;
use std::sync::atomic::{AtomicI64, Ordering};

use skep_manager::TimeZones;
use skep_types::Time;
use skep_types::clock::Clock;
use skep_types::schedule::OffsetChange;
use skep_types::sync::lock;
use tokio::time::Instant;

use crate::rng::Rng;

/// The time at which every simulation starts: 2027-01-01.
const EPOCH: i64 = 1_798_761_600_000_000_000;

/// The clock of one host.
#[derive(Debug)]
pub(crate) struct SimClock {
    start: Instant,
    skew: AtomicI64,
    rng: Mutex<Rng>,
}

impl SimClock {
    pub(crate) fn new(start: Instant, rng: Rng) -> Self {
        Self { start, skew: AtomicI64::new(0), rng: Mutex::new(rng) }
    }

    /// The time at which the simulation started.
    pub(crate) fn start(&self) -> Instant {
        self.start
    }

    /// Sets the deviation from the true time in milliseconds.
    pub(crate) fn set_skew(&self, ms: i64) {
        self.skew.store(ms.saturating_mul(1_000_000), Ordering::Relaxed);
    }
}

/// Returns the time without any deviation, in a simulation that began at `start`.
pub(crate) fn true_time(start: Instant) -> Time {
    Time(EPOCH).after(start.elapsed())
}

impl Clock for SimClock {
    fn now(&self) -> Time {
        Time(true_time(self.start).0.saturating_add(self.skew.load(Ordering::Relaxed)))
    }

    fn fill(&self, bytes: &mut [u8]) {
        lock(&self.rng).fill(bytes);
    }

    fn is_simulated(&self) -> bool {
        true
    }
}

/// The time zone of some simulated jobs.
pub(crate) const ZONE: &str = "Sim/Zigzag";

/// An invented time zone: during the first hour, its clocks go forward and back by three minutes every two minutes.
#[derive(Debug)]
pub(crate) struct SimTimeZones;

impl TimeZones for SimTimeZones {
    fn changes(&self, name: &str, from: Time, _: Time) -> Option<Vec<OffsetChange>> {
        let change = |n: i64| OffsetChange { at: Time(EPOCH + n * 120_000_000_000), offset: if n % 2 == 1 { 180 } else { 0 } };
        (name == ZONE).then(|| [OffsetChange { at: from, offset: 0 }].into_iter().chain((1..30).map(change)).collect())
    }

    fn names(&self) -> Vec<String> {
        vec![ZONE.to_owned()]
    }
}

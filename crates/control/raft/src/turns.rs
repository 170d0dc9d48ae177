//! Moments for periodic work. Each wake-up of an idle process costs more than the work itself, so all tasks of a manager do their
//! periodic work at the same moments.
//!
//! The moments also suit the timers of tokio, which are sorted into slots of 64 ms. A timer that ends within a later slot causes two
//! wake-ups: one at the start of the slot, to sort it again, and one at its end. For a timer that ends at the start of a slot, one is
//! enough.

use std::time::Duration;

use tokio::time::Instant;

/// Length of a slot in milliseconds.
const SLOT: u64 = 64;

/// Moments for periodic work. Those of a period are also moments of its fractions: work that is done once a second needs no wake-up of
/// its own beside work that is done twice a second.
#[derive(Debug, Clone, Copy)]
pub struct Turns {
    start: Instant,
}

impl Turns {
    /// Creates the moments for a runtime whose timers have started at `start`.
    #[must_use]
    pub fn new(start: Instant) -> Self {
        Self { start }
    }

    fn turn(&self, number: u64, period: u64) -> Instant {
        let at = number.saturating_mul(period);
        self.start + Duration::from_millis(at - at % SLOT)
    }

    /// Returns the last moment up to `at`, and the next one. The time between two moments deviates from the period by less than a slot.
    fn around(&self, at: Instant, period: Duration) -> (Instant, Instant) {
        // Both numbers are far below 2^64.
        let period = (period.as_millis() as u64).max(SLOT);
        let number = at.saturating_duration_since(self.start).as_millis() as u64 / period;
        let [last, next, later] = [0, 1, 2].map(|more| self.turn(number + more, period));
        // Moments are up to a slot early.
        if next <= at { (next, later) } else { (last, next) }
    }

    /// Returns the last moment for work with this period up to `at`.
    #[must_use]
    pub fn last(&self, at: Instant, period: Duration) -> Instant {
        self.around(at, period).0
    }

    /// Returns the next moment for work with this period.
    #[must_use]
    pub fn next(&self, period: Duration) -> Instant {
        self.around(Instant::now(), period).1
    }

    /// Returns a cheaper moment shortly before `at`, unless it is over. For deadlines that are usually extended before they expire.
    #[must_use]
    pub fn before(&self, at: Instant) -> Instant {
        let before = self.last(at, Duration::from_millis(SLOT));
        if before > Instant::now() { before } else { at }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(n: u64) -> Duration {
        Duration::from_millis(n)
    }

    #[test]
    fn moments_are_at_starts_of_slots_and_follow_the_period() {
        let start = Instant::now();
        let turns = Turns::new(start);
        for period in [250, 500, 1000] {
            let (mut at, mut count) = (start, 0);
            while at < start + ms(100_000) {
                let next = turns.around(at, ms(period)).1;
                let between = next - at;
                assert!(between.abs_diff(ms(period)) < ms(SLOT), "{between:?} instead of {period} ms");
                assert_eq!((next - start).as_millis() % u128::from(SLOT), 0);
                assert_eq!(turns.last(next, ms(period)), next);
                assert_eq!(turns.last(next - ms(1), ms(period)), at);
                assert_eq!(turns.last(next, ms(250)), next, "work with a shorter period happens at the same time");
                (at, count) = (next, count + 1);
            }
            assert_eq!(count, 100_000_u64.div_ceil(period) + 1, "the average is the period");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn deadline_is_checked_before_it_expires_and_then_at_its_end() {
        let turns = Turns::new(Instant::now());
        let deadline = Instant::now() + ms(850);
        let early = turns.before(deadline);
        assert_eq!(early, Instant::now() + ms(832));
        tokio::time::sleep_until(early).await;
        assert_eq!(turns.before(deadline), deadline);
    }
}

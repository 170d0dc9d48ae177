//! The positions of a journal on its primary: when to request a sync of the standby, when a sync call may return, and when writers wait.
//!
//! ```text
//!   ──── on both disks ────┬──── in a barrier ────┬──── only appended ────┐
//!                    acknowledged               asked                    end
//! ```
//!
//! A position is a number of bytes since the start of the journal. A barrier requests that the standby syncs everything before it.

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Time after which a barrier without an answer ends the wait for the standby. The leader then needs up to a second to learn that.
pub const STALL: Duration = Duration::from_millis(1500);
/// Max time for which changes that no program syncs are only in the memory of the standby.
const LAZY: Duration = Duration::from_millis(200);
/// Limits of the bytes without an acknowledgement. The lower one takes 0.2 s at 100 Mbit/s, and the upper one fills 8 Gbit/s at 30 ms.
const WINDOW: (u64, u64) = (2 << 20, 32 << 20);
/// Delay that bulk writes may add to a barrier.
const QUEUEING: Duration = Duration::from_millis(100);
/// Max barriers whose times are kept. Later ones count as a part of the last one.
const MAX_BARRIERS: usize = 1024;

/// The positions of a journal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Flow {
    acknowledged: u64,
    end: u64,
    /// The barriers without an answer, with their times.
    barriers: VecDeque<(u64, Duration)>,
    /// Time of the first change after the last barrier.
    appended: Option<Duration>,
    /// Time of the last acknowledgement.
    answered: Duration,
    /// The shortest time that a barrier has taken.
    fastest: Duration,
    /// The bytes without an acknowledgement that the link carries without a queue.
    window: u64,
    /// The same while a backlog shrinks.
    ceiling: u64,
    /// The same while no sync call waits. A program that saves its state at its end would otherwise be killed on a slow link.
    burst: u64,
    /// Barriers up to this position were sent before the window last shrank.
    shrunk: u64,
}

impl Default for Flow {
    fn default() -> Self {
        Self {
            acknowledged: 0,
            end: 0,
            barriers: VecDeque::new(),
            appended: None,
            answered: Duration::ZERO,
            fastest: STALL,
            window: WINDOW.0,
            ceiling: WINDOW.0,
            burst: WINDOW.1,
            shrunk: 0,
        }
    }
}

impl Flow {
    /// Returns the position after the last change.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.end
    }

    /// Returns the position up to which the standby has synced. A sync call returns when this reaches the end that it has found.
    #[must_use]
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    /// Returns the bytes without an acknowledgement.
    #[must_use]
    pub fn backlog(&self) -> u64 {
        self.end - self.acknowledged
    }

    fn asked(&self) -> u64 {
        self.barriers.back().map_or(self.acknowledged, |(position, _)| *position)
    }

    /// Adds a change of this length. Returns its position.
    pub fn append(&mut self, length: u64, now: Duration) -> u64 {
        self.appended.get_or_insert(now);
        self.end += length;
        self.end - length
    }

    /// Notes a barrier at the end. Returns false if none needs to be sent, because nothing has changed since the last one.
    pub fn ask(&mut self, now: Duration) -> bool {
        if self.asked() == self.end {
            return false;
        }
        let merged = if self.barriers.len() >= MAX_BARRIERS { self.barriers.pop_back() } else { None };
        self.barriers.push_back((self.end, merged.map_or(now, |(_, time)| time)));
        self.appended = None;
        true
    }

    /// True if a barrier should be sent although no program has requested one.
    #[must_use]
    pub fn is_due(&self, now: Duration) -> bool {
        self.appended.is_some_and(|first| now >= first + LAZY || self.end - self.asked() >= self.window / 2)
    }

    /// Notes that the standby has synced up to a position.
    pub fn acknowledge(&mut self, position: u64, now: Duration) {
        let position = position.min(self.end);
        if position <= self.acknowledged {
            return;
        }
        let was_limited = self.backlog() >= self.window;
        let gained = position - std::mem::replace(&mut self.acknowledged, position);
        while let Some((asked, sent)) = self.barriers.pop_front_if(|(asked, _)| *asked <= position) {
            let took = now.saturating_sub(sent);
            self.fastest = self.fastest.min(took);
            if took > self.fastest + QUEUEING && asked > self.shrunk {
                (self.window, self.shrunk) = ((self.window / 2).max(WINDOW.0), self.end);
            } else if was_limited && took < self.fastest + QUEUEING / 2 {
                self.window = (self.window + self.window / 4).min(WINDOW.1);
            }
        }
        self.appended.take_if(|_first| position == self.end);
        // Writers get half of the link, so a backlog shrinks without stopping them.
        (self.answered, self.ceiling) = (now, self.window.max(self.backlog() + gained / 2));
        self.burst = if position == self.end { WINDOW.1 } else { self.burst.saturating_sub(gained / 2) };
    }

    /// Limits writers to the window until the standby has caught up.
    pub fn forbid_burst(&mut self) {
        self.burst = 0;
    }

    /// True if a sync call would have waited too long.
    #[must_use]
    pub fn is_stalled(&self, now: Duration) -> bool {
        self.barriers.front().is_some_and(|(_, sent)| now >= *sent + STALL)
    }

    /// Returns the time for which the standby has owed an answer without giving any.
    #[must_use]
    pub fn silence(&self, now: Duration) -> Duration {
        self.barriers.front().map_or(Duration::ZERO, |(_, sent)| now.saturating_sub(self.answered.max(*sent)))
    }

    /// True if writers must wait. Unless sync calls wait, too, a silent standby does not stop them.
    #[must_use]
    pub fn is_full(&self, is_waiting: bool, now: Duration) -> bool {
        self.backlog() > self.ceiling && (is_waiting || (self.backlog() > self.burst && self.silence(now) < STALL))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const MILLISECOND: Duration = Duration::from_millis(1);

    /// Writes as fast as permitted over a link with a rate in bytes for each millisecond. Returns the share of the rate that the last ten
    /// seconds have used, and their longest barrier.
    fn bulk(rate: u64, delay: Duration) -> (f64, Duration) {
        let (mut flow, mut sent, mut answers) = (Flow::default(), 0, VecDeque::new());
        let (mut asked, mut longest, mut halfway) = (VecDeque::new(), Duration::ZERO, 0);
        for now in (0..20_000).map(|tick| MILLISECOND * tick) {
            while !flow.is_full(true, now) {
                flow.append(128 << 10, now);
                if flow.is_due(now) && flow.ask(now) {
                    asked.push_back((flow.end(), now));
                }
            }
            sent = flow.end().min(sent + rate);
            while let Some(barrier) = asked.pop_front_if(|(position, _)| *position <= sent) {
                answers.push_back((now + delay, barrier));
            }
            while let Some((_, (position, began))) = answers.pop_front_if(|(arrival, _)| *arrival <= now) {
                flow.acknowledge(position, now);
                longest = longest.max(now - began);
            }
            if now == Duration::from_secs(10) {
                (longest, halfway) = (Duration::ZERO, sent);
            }
        }
        ((sent - halfway) as f64 / (rate * 10_000) as f64, longest)
    }

    #[test]
    fn bulk_writes_fill_the_link_without_a_long_queue() {
        for (rate, delay) in [(12_500, 1), (12_500, 30), (125_000, 1), (125_000, 30), (500_000, 30)] {
            let (share, longest) = bulk(rate, MILLISECOND * delay);
            assert!(share > 0.85 && longest < MILLISECOND * 500, "{rate} bytes, {delay} ms: {share}, {longest:?}");
        }
    }

    #[test]
    fn silent_standby_stops_writers_only_while_sync_calls_wait() {
        let mut flow = Flow::default();
        flow.append(WINDOW.1 + 1, Duration::ZERO);
        assert!(flow.ask(Duration::ZERO) && !flow.ask(Duration::ZERO));
        assert!(flow.is_full(false, MILLISECOND) && !flow.is_stalled(MILLISECOND));
        assert!(flow.is_stalled(STALL) && flow.is_full(true, STALL) && !flow.is_full(false, STALL));
        flow.acknowledge(1 << 20, STALL);
        assert!(flow.is_stalled(STALL) && !flow.is_full(true, STALL));
        flow.append(1 << 20, STALL);
        assert!(flow.is_full(false, STALL), "the backlog must shrink");
    }

    #[test]
    fn outdated_standby_delays_no_burst_and_still_catches_up() {
        let mut flow = Flow::default();
        flow.append(WINDOW.1 / 2, Duration::ZERO);
        assert!(flow.is_full(true, MILLISECOND) && !flow.is_full(false, MILLISECOND));
        for _ in 0..600 {
            while !flow.is_full(false, MILLISECOND) {
                flow.append(4096, MILLISECOND);
            }
            flow.acknowledge(flow.acknowledged() + (128 << 10), MILLISECOND);
        }
        assert!(flow.backlog() <= WINDOW.0, "{}", flow.backlog());
    }

    proptest! {
        #[test]
        fn each_change_gets_a_barrier_and_no_acknowledgement_passes_the_end(
            steps in prop::collection::vec((0u8..3, 1u64..3_000_000), 0..80),
        ) {
            let (mut flow, mut now) = (Flow::default(), Duration::ZERO);
            for (kind, number) in steps {
                now += MILLISECOND * 30;
                let before = flow.acknowledged();
                match kind {
                    0 => drop(flow.append(number, now)),
                    1 => drop(flow.ask(now)),
                    _ => flow.acknowledge(number * 4, now),
                }
                prop_assert!((before..=flow.end()).contains(&flow.acknowledged()));
                prop_assert_eq!(flow.backlog() > 0, flow.is_due(now + LAZY) || flow.is_stalled(now + STALL));
            }
        }
    }
}

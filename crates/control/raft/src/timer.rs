//! Sends the heartbeats of a leader together with other periodic work, so that an idle member wakes up less often. Allows a follower
//! to start elections only when its leader has been silent for a while.
//!
//! A follower that wakes up late was itself stalled, and messages of the leader may still be waiting. It gives the leader one more
//! election timeout before it may become a candidate.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::RaftConfig;
use crate::config::{Inner, TypeConfig};
use crate::sync::lock;

/// A timer that fires this late shows that the process was stalled.
const LATE: Duration = Duration::from_millis(250);

/// The time of the last message from the current leader.
#[derive(Debug, Clone, Default)]
pub(crate) struct LeaderContact(Arc<Mutex<Option<Instant>>>);

impl LeaderContact {
    pub(crate) fn note(&self) {
        *lock(&self.0) = Some(Instant::now());
    }

    pub(crate) fn last(&self) -> Option<Instant> {
        *lock(&self.0)
    }
}

/// Next task of the timer of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Duty {
    /// A leader without other members needs neither heartbeats nor elections.
    None,
    Heartbeats,
    Elections,
}

fn duty(m: &RaftServerMetrics<TypeConfig>) -> Duty {
    match m.state {
        ServerState::Leader if m.membership_config.nodes().count() == 1 => Duty::None,
        ServerState::Leader => Duty::Heartbeats,
        _ => Duty::Elections,
    }
}

/// Decides how long a follower relies on its leader.
#[derive(Debug)]
struct Patience {
    /// No election can start earlier after the leader's last message.
    quiet: Duration,
    /// Additional time that was granted because this member was stalled.
    more: Duration,
    /// The deadline that the follower is waiting for.
    waits_for: Option<Instant>,
    /// The leader's last message for which there was additional time, and the end of that time.
    extended: Option<(Instant, Instant)>,
}

impl Patience {
    fn new(config: &RaftConfig) -> Self {
        // The lease of a leader lasts for the maximum election timeout.
        let quiet = config.election_max + config.election_min;
        Self { quiet, more: config.election_max, waits_for: None, extended: None }
    }

    /// Returns the time until which no election is necessary. `last` is the time of the leader's last message.
    fn until(&mut self, last: Instant, now: Instant) -> Instant {
        let due = last + self.quiet;
        if now < due {
            self.waits_for = Some(due);
            return due;
        }
        // Only the first check after the deadline shows whether the timer was late.
        if self.waits_for.take() == Some(due) && now > due + LATE {
            self.extended = Some((last, now + self.more));
        }
        self.extended.filter(|(of, _)| *of == last).map_or(due, |(_, end)| end)
    }
}

/// Background task that runs the timers of a member.
pub(crate) struct Timer {
    pub(crate) raft: Inner,
    pub(crate) leader: LeaderContact,
    pub(crate) removed: watch::Receiver<bool>,
    pub(crate) config: RaftConfig,
}

impl Timer {
    /// Runs until all senders of `alive` are dropped.
    pub(crate) async fn run(self, mut alive: watch::Receiver<()>) {
        let mut server = self.raft.server_metrics();
        let mut patience = Patience::new(&self.config);
        loop {
            let (duty, now) = (duty(&server.borrow_watched()), Instant::now());
            let last = self.leader.last().filter(|_| duty == Duty::Elections);
            let quiet = last.map(|last| patience.until(last, now)).filter(|until| *until > now);
            if last.is_none() {
                patience.waits_for = None;
            }
            // A leader becomes a candidate only after a transfer that has failed. A removed member would only disturb the group.
            let may_elect = quiet.is_none() && !*self.removed.borrow();
            // Each change wakes the consensus library.
            if self.raft.runtime_config().is_elect_enabled() != may_elect {
                self.raft.runtime_config().elect(may_elect);
            }
            let next = match duty {
                Duty::None => None,
                Duty::Heartbeats => Some(self.config.turns.next(self.config.heartbeat)),
                Duty::Elections => Some(match quiet {
                    // Usually, the leader has sent another message by then.
                    Some(until) => self.config.turns.before(until),
                    // While elections are possible, check regularly whether there is a leader again.
                    None => now + self.config.heartbeat,
                }),
            };
            let sleep = async {
                match next {
                    Some(at) => tokio::time::sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                _ = alive.changed() => return,
                // Fails only if the consensus library has stopped.
                Ok(()) = server.changed() => {}
                () = sleep => if duty == Duty::Heartbeats {
                    drop(self.raft.trigger().heartbeat().await);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(n: u64) -> Duration {
        Duration::from_millis(n)
    }

    #[test]
    fn follower_waits_once_more_after_its_own_delay() {
        let (mut patience, begin) = (Patience::new(&RaftConfig::new(1)), Instant::now());
        assert_eq!(patience.until(begin, begin), begin + ms(900));
        // Punctual: elections may start.
        assert_eq!(patience.until(begin, begin + ms(901)), begin + ms(900));
        // The leader sends another message, and then this process is stalled for 2 s.
        let last = begin + ms(950);
        assert_eq!(patience.until(last, last), last + ms(900));
        let late = last + ms(2900);
        assert_eq!(patience.until(last, late), late + ms(600));
        // The leader is still silent. There is no second extension, however late the timer is.
        assert_eq!(patience.until(last, late + ms(5000)), late + ms(600));
    }

    #[test]
    fn former_leader_does_not_wait_for_an_old_message() {
        let (mut patience, begin) = (Patience::new(&RaftConfig::new(1)), Instant::now());
        // It was a follower long ago, and has not waited for this deadline.
        assert_eq!(patience.until(begin, begin + ms(60_000)), begin + ms(900));
    }
}

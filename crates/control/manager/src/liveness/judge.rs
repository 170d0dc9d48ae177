//! Decides from the age of a node's messages and data whether it is ready, busy or down, and when the tasks of lost nodes are
//! replaced. Pure: all times are arguments.
//!
//! ```text
//!           no message within the limit,
//!           but recent data                  no data within the limit,
//!         ┌──────────────────────────► Busy ─────────┐ or no message for `BUSY_LIMIT`
//!         │            message               │       ▼
//!       Ready ◄──────────────────────────────┘     Down
//!         │ ▲                                        ▲ │
//!         │ └─────────────── message ────────────────┼─┘
//!         └── no message and no data within the limit┘
//! ```

use std::time::Duration;

use skep_types::Time;

/// A node that sends no messages for this long is down, even if its connections still deliver data.
pub(super) const BUSY_LIMIT: Duration = Duration::from_secs(30);
/// A message or data within this time proves that a node is alive now. A living connection delivers something at least every
/// 600 ms, because the managers send pings.
pub(super) const RECENT: Duration = Duration::from_millis(1500);
/// Time between the replacement of two nodes if more than half of all nodes are silent. Kubernetes evicts at the same rate.
const PACE: Duration = Duration::from_secs(10);

/// How the leader treats a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    /// Sends messages.
    Ready,
    /// Alive, but too busy to send messages. Keeps its tasks and gets no new ones.
    Busy,
    /// Its tasks are replaced.
    Down,
}

/// Signs of life that the leader has received from a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Evidence {
    /// Time since the node's last message to any manager.
    pub(super) message: Duration,
    /// Time since any of its connections last delivered data. At most `message`.
    pub(super) data: Duration,
    /// The leader runs on this node.
    pub(super) is_own: bool,
}

/// Returns the new condition of a node. `limit` is the time without a message after which a node is lost.
pub(super) fn judge(before: Condition, evidence: Evidence, limit: Duration) -> Condition {
    let Evidence { message, data, is_own } = evidence;
    match before {
        Condition::Busy | Condition::Down if message < RECENT => Condition::Ready,
        Condition::Ready if message <= limit => Condition::Ready,
        Condition::Down => Condition::Down,
        // This process is running, even if its agent is silent.
        _ if is_own => Condition::Busy,
        _ if data > limit || message > limit.max(BUSY_LIMIT) => Condition::Down,
        Condition::Ready if data >= RECENT => Condition::Ready,
        _ => Condition::Busy,
    }
}

/// Returns the time until the result of [`judge`] can change because the node remains silent.
pub(super) fn next_change(before: Condition, evidence: Evidence, limit: Duration) -> Option<Duration> {
    let Evidence { message, data, is_own } = evidence;
    match before {
        Condition::Down => None,
        Condition::Ready if message <= limit => Some(limit - message),
        _ if is_own => None,
        _ => Some(limit.saturating_sub(data).min(limit.max(BUSY_LIMIT).saturating_sub(message))),
    }
}

/// Returns the time from which the tasks of a node that is lost at `now` are replaced, or `None` for at once. `last` is the
/// time at which the tasks of the previous lost node are replaced, and `down` the number of nodes that are down.
pub(super) fn replacement(now: Time, last: Option<Time>, is_mass_failure: bool, down: usize) -> Option<Time> {
    let at = last.filter(|_| is_mass_failure)?.after(PACE);
    // The clock of the previous leader may have been fast.
    let latest = now.after(PACE.saturating_mul(u32::try_from(down).unwrap_or(u32::MAX)));
    Some(at.min(latest)).filter(|at| *at > now)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::liveness::SILENCE;

    const LIMIT: Duration = SILENCE;

    fn evidence(message: u64, data: u64) -> Evidence {
        Evidence { message: Duration::from_millis(message), data: Duration::from_millis(data), is_own: false }
    }

    #[test]
    fn condition_follows_from_messages_and_data() {
        use Condition::{Busy, Down, Ready};
        let cases = [
            (Ready, 400, 400, Ready),
            (Ready, 3000, 3000, Ready),
            (Ready, 3001, 3001, Down),
            // A host that lost power must not count as busy before it is down.
            (Ready, 3001, 2600, Ready),
            (Ready, 3001, 600, Busy),
            (Busy, 12_000, 600, Busy),
            (Busy, 12_000, 2900, Busy),
            (Busy, 12_000, 3001, Down),
            (Busy, 30_001, 100, Down),
            (Busy, 200, 200, Ready),
            (Down, 60_000, 100, Down),
            (Down, 1600, 100, Down),
            (Down, 200, 200, Ready),
        ];
        for (before, message, data, after) in cases {
            assert_eq!(judge(before, evidence(message, data), LIMIT), after, "{before:?}, {message} ms, {data} ms");
        }
    }

    /// All ages in steps of 100 ms, with `data <= message`.
    fn ages() -> impl Iterator<Item = Evidence> {
        (0..400).flat_map(|message| (0..=message).step_by(3).map(move |data| evidence(message * 100, data * 100)))
    }

    #[test]
    fn leader_never_considers_its_own_node_down() {
        for e in ages() {
            for before in [Condition::Ready, Condition::Busy] {
                assert_ne!(judge(before, Evidence { is_own: true, ..e }, LIMIT), Condition::Down, "{e:?}");
            }
        }
    }

    #[test]
    fn connected_node_is_down_only_after_the_busy_limit() {
        for e in ages().filter(|e| e.data < RECENT && e.message <= BUSY_LIMIT) {
            for before in [Condition::Ready, Condition::Busy] {
                assert_ne!(judge(before, e, LIMIT), Condition::Down, "{e:?}");
            }
        }
    }

    #[test]
    fn silent_node_changes_exactly_at_the_predicted_time() {
        let later = |e: Evidence, by: Duration| Evidence { message: e.message + by, data: e.data + by, ..e };
        for e in ages() {
            for before in [Condition::Ready, Condition::Busy] {
                let now = judge(before, e, LIMIT);
                let Some(next) = next_change(now, e, LIMIT).filter(|next| *next > Duration::ZERO) else { continue };
                assert_eq!(judge(now, later(e, next / 2), LIMIT), now, "{e:?} {now:?}");
                let after = later(e, next + Duration::from_millis(1));
                // A ready node with recent data becomes busy; without it, it stays ready until the data is too old as well.
                assert!(judge(now, after, LIMIT) != now || after.data >= RECENT, "{e:?} {now:?}");
            }
        }
    }

    #[test]
    fn first_lost_node_is_replaced_at_once_and_others_follow_in_steps() {
        let at = |seconds: i64| Time(seconds * 1_000_000_000);
        let cases = [
            // The first one, and one that is lost while most nodes are alive.
            (None, true, None),
            (Some(at(100)), false, None),
            (Some(at(100)), true, Some(at(110))),
            (Some(at(110)), true, Some(at(120))),
            // The previous node was lost long ago.
            (Some(at(80)), true, None),
            // Written by a leader whose clock was fast.
            (Some(at(500)), true, Some(at(130))),
        ];
        for (last, is_mass_failure, expected) in cases {
            assert_eq!(replacement(at(100), last, is_mass_failure, 3), expected, "{last:?} {is_mass_failure}");
        }
    }
}

//! Transfers leadership to another member. If none takes over, the consensus library starts an election.

use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::config::Inner;
use crate::{Leadership, RaftConfig};

/// Asks the other voters to take over, starting with the most up-to-date one, until one of them is the leader. Returns
/// true if another member is the leader.
pub(crate) async fn to_best(
    raft: &Inner,
    config: &RaftConfig,
    leadership: &watch::Receiver<Leadership>,
    within: Duration,
) -> bool {
    let end = Instant::now() + within;
    let mut leadership = leadership.clone();
    while leadership.borrow_and_update().is_leader && Instant::now() < end {
        let candidates = candidates(raft, config);
        if candidates.is_empty() {
            break;
        }
        for to in candidates {
            if raft.trigger().transfer_leader(to).await.is_err() {
                return false;
            }
            // A suitable voter takes over within milliseconds. Ask the next one after the maximum election timeout.
            let turn = end.min(Instant::now() + config.election_max);
            let other = leadership.wait_for(|l| !l.is_leader && l.leader.is_some());
            if matches!(tokio::time::timeout_at(turn, other).await, Ok(Ok(_))) {
                return true;
            }
            if Instant::now() >= end || !leadership.borrow().is_leader {
                break;
            }
        }
    }
    let l = leadership.borrow();
    !l.is_leader && l.leader.is_some()
}

/// True if a majority has entries on its disks that this leader has not written yet. Members answer heartbeats while their disks stall, but
/// could not store their votes.
pub(crate) fn is_overtaken(raft: &Inner) -> bool {
    let rx = raft.metrics();
    let m = rx.borrow_watched();
    let written = |id: &u64| m.replication.as_ref().and_then(|progress| *progress.get(id)?).map(|log| log.index);
    let ahead = m.membership_config.voter_ids().filter(|id| written(id) > written(&m.id)).count();
    2 * ahead > m.membership_config.voter_ids().count()
}

/// Returns the voters that responded recently, the most up-to-date one first.
fn candidates(raft: &Inner, config: &RaftConfig) -> Vec<u64> {
    let rx = raft.metrics();
    let m = rx.borrow_watched();
    let (Some(beats), Some(progress)) = (&m.heartbeat, &m.replication) else { return Vec::new() };
    let fresh = |id: &u64| beats.get(id).and_then(|t| t.as_ref()).is_some_and(|t| t.elapsed() < config.election_max);
    let mut all: Vec<u64> = m.membership_config.voter_ids().filter(|id| *id != m.id && fresh(id)).collect();
    all.sort_by_key(|id| (std::cmp::Reverse(progress.get(id).and_then(|l| l.map(|l| l.index))), *id));
    all
}

//! Publishes the current leader. A member that has been replaced must never be reported as leader.

use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::{RaftMetrics, ServerState};
use tokio::sync::watch;

use crate::Leadership;
use crate::config::{Inner, TypeConfig};
use crate::facade::peer;

/// Publishes changes of the leader to `tx` until the consensus library stops. `seen` is the newest leader (term, id)
/// that has sent a message. It takes precedence over the state of the consensus library, which may be waiting for its
/// disk.
pub(crate) async fn follow(raft: Inner, tx: watch::Sender<Leadership>, mut seen: watch::Receiver<Option<(u64, u64)>>) {
    let (mut metrics, mut server) = (raft.metrics(), raft.server_metrics());
    // Otherwise this task would keep the consensus library running.
    drop(raft);
    let mut is_running = true;
    loop {
        let (now, is_complete) = {
            let m = metrics.borrow_watched();
            let seen = *seen.borrow_and_update();
            (with_seen_leader(of(&m), &m, seen), contains(&m, &server.borrow_watched()))
        };
        tx.send_if_modified(|old| {
            let changed = *old != now;
            *old = now;
            changed
        });
        if !is_running {
            return;
        }
        // All metrics change with every message, but the leader only when the state of the server does.
        is_running = tokio::select! {
            biased;
            r = metrics.changed(), if !is_complete => r.is_ok(),
            r = server.changed(), if is_complete => r.is_ok(),
            r = seen.changed() => r.is_ok(),
        };
    }
}

/// Whether the metrics contain the state of the server. The consensus library publishes that state first.
fn contains(m: &RaftMetrics<TypeConfig>, server: &RaftServerMetrics<TypeConfig>) -> bool {
    (m.vote, m.state, m.current_leader) == (server.vote, server.state, server.current_leader)
        && m.membership_config.log_id() == server.membership_config.log_id()
}

fn with_seen_leader(own: Leadership, m: &RaftMetrics<TypeConfig>, seen: Option<(u64, u64)>) -> Leadership {
    match seen {
        Some((term, id)) if term > own.term => {
            let leader = m.membership_config.get_node(&id).map(|n| peer(id, n));
            Leadership { term, leader, is_leader: false }
        }
        _ => own,
    }
}

/// Returns the leadership according to the consensus library. A member counts as leader only after its own vote is on
/// disk, because it accepts no proposals before.
pub(crate) fn of(m: &RaftMetrics<TypeConfig>) -> Leadership {
    let leader = m.current_leader.and_then(|id| m.membership_config.get_node(&id).map(|n| peer(id, n)));
    Leadership { term: m.current_term, leader, is_leader: m.state == ServerState::Leader && m.current_leader == Some(m.id) }
}

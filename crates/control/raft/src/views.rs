//! Read-only views of the group and of this member. None of them blocks.

use std::collections::BTreeSet;

use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, ServerState};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::config::TypeConfig;
use crate::facade::peer;
use crate::monitor::DiskHealth;
use crate::{KeyId, Leadership, Member, MemberAddress, Raft, RaftMetrics};

impl Raft {
    /// Returns the current leader, if known.
    #[must_use]
    pub fn leader(&self) -> Option<MemberAddress> {
        self.leadership.borrow().leader.clone()
    }

    /// Returns a channel that reports changes of the leader.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    /// Returns true if this member is the leader and has heard from a quorum within twice the maximum election timeout.
    #[must_use]
    pub fn has_quorum(&self) -> bool {
        self.quorum_until().is_some()
    }

    /// Returns the time until which this member has a quorum as the leader, even if no other member sends another message: twice
    /// the maximum election timeout after the last messages of a quorum. Returns `None` if that time is over, or if this member
    /// is not the leader.
    #[must_use]
    pub fn quorum_until(&self) -> Option<Instant> {
        let rx = self.raft.metrics();
        let m = rx.borrow_watched();
        let (now, lasts) = (Instant::now(), self.config.election_max * 2);
        let is_alone = m.membership_config.voter_ids().count() <= 1;
        let until =
            if is_alone { Some(now + lasts) } else { m.last_quorum_acked.map(|t| now + lasts - t.elapsed().min(lasts)) };
        until.filter(|until| m.state == ServerState::Leader && *until > now)
    }

    /// Returns the members of the group.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        let rx = self.raft.metrics();
        let m = rx.borrow_watched();
        self.members_in(&m)
    }

    /// Returns the node id of the member with a raft id, if there is one.
    #[must_use]
    pub fn node_of(&self, raft_id: u64) -> Option<String> {
        let rx = self.raft.server_metrics();
        let m = rx.borrow_watched();
        m.membership_config.get_node(&raft_id).map(|n| n.node_id.clone())
    }

    fn members_in(&self, m: &openraft::RaftMetrics<TypeConfig>) -> Vec<Member> {
        let voters: BTreeSet<u64> = m.membership_config.voter_ids().collect();
        let fresh = self.config.election_max * 2;
        m.membership_config
            .nodes()
            .map(|(&id, n)| Member {
                peer: peer(id, n),
                voter: voters.contains(&id),
                reachable: id == m.id
                    || m.heartbeat
                        .as_ref()
                        .is_none_or(|h| h.get(&id).and_then(|t| t.as_ref()).is_some_and(|t| t.elapsed() < fresh)),
                leader: m.current_leader == Some(id),
                matched: if id == m.id {
                    m.last_log_index
                } else {
                    m.replication.as_ref().and_then(|r| r.get(&id)).and_then(|l| l.map(|l| l.index))
                },
            })
            .collect()
    }

    /// Returns the state of the group and of this member. [`Raft::members`] is much cheaper.
    #[must_use]
    pub fn metrics(&self) -> RaftMetrics {
        let rx = self.raft.metrics();
        let m = rx.borrow_watched();
        let usage = self.disk.usage();
        let snapshot = self.snapshots.current();
        RaftMetrics {
            members: self.members_in(&m),
            term: m.current_term,
            last_log: m.last_log_index.unwrap_or(0),
            committed: m.local_committed.map_or(0, |l| l.index),
            last_applied: m.last_applied.map_or(0, |l| l.index),
            snapshot: snapshot.as_ref().and_then(|h| h.meta.last_log_id).map_or(0, |l| l.index),
            snapshot_age: self.snapshots.age(),
            snapshot_bytes: snapshot.map_or(0, |h| h.size()),
            segments: usage.segments,
            log_bytes: usage.bytes,
            waiting_bytes: self.disk.waiting().0,
            quorum_ack: m.last_quorum_acked.map(|t| t.elapsed()),
            key: Some(self.snapshots.keys().current.id()),
        }
    }

    /// Changes the number of entries (at least 1) after which a snapshot is written.
    /// [`crate::RaftConfig::snapshot_every`] applies as well, and should be set to a very large value if this function
    /// is used.
    pub fn set_snapshot_every(&self, entries: u64) {
        self.snapshot_every.store(entries.max(1), std::sync::atomic::Ordering::Relaxed);
    }

    /// Sets the number of old snapshots to keep in addition to the current one. They are for operators; this member
    /// never reads them. They are deleted when the key changes.
    pub fn set_snapshots_kept(&self, old: usize) {
        self.snapshots.set_keep(old);
    }

    /// Returns a channel that reports the state of this member's disk.
    #[must_use]
    pub fn health(&self) -> watch::Receiver<DiskHealth> {
        self.health.clone()
    }

    /// Returns a channel that becomes true when another member reports that this one was removed from the group. It
    /// then no longer starts elections.
    #[must_use]
    pub fn removed(&self) -> watch::Receiver<bool> {
        self.removed.clone()
    }

    /// Returns the ids of all keys that files on this disk need.
    #[must_use]
    pub fn keys_in_use(&self) -> BTreeSet<KeyId> {
        let mut all = self.disk.usage().keys;
        all.extend(self.snapshots.current().map(|h| h.key()));
        all
    }
}

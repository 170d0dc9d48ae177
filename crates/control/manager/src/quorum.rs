//! Determines whether a quorum of managers is reachable, based on the messages that this manager has received. Never
//! blocks.

use std::time::Duration;

use skep_raft::{DiskHealth, Member};
use skep_types::NodeId;
use skep_types::control::ControlError;
use skep_types::object::NodeState;
use skep_types::watch::ManagerGroup;

use crate::error::{disk_failure, no_leader};
use crate::shared::Shared;

/// A member without messages for this long is unreachable. It is longer than the delay between two election attempts.
const FRESH: Duration = Duration::from_millis(2500);
/// The same for a leader, which receives several messages from each follower within this time.
const FRESH_TO_LEADER: Duration = Duration::from_millis(1000);

/// The number of managers, and how many of them are reachable, including this one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Quorum {
    pub(crate) reachable: usize,
    pub(crate) voters: usize,
}

impl Quorum {
    /// Whether a leader can be elected.
    pub(crate) fn is_met(self) -> bool {
        self.reachable > self.voters / 2
    }
}

/// True if the leader reaches a majority of the voters other than `node`.
pub(crate) fn remains_without(members: &[Member], node: NodeId) -> bool {
    let id = node.to_string();
    let others = || members.iter().filter(|member| member.voter && member.peer.node_id != id);
    Quorum { reachable: others().filter(|member| member.reachable).count(), voters: others().count() }.is_met()
}

impl Shared {
    /// The error for a call that needs a leader while there is none.
    pub(crate) fn no_leader(&self) -> ControlError {
        if *self.raft.removed().borrow() {
            return crate::error::no_longer_manager();
        }
        let (quorum, store) = (self.quorum(), self.store());
        if let (true, Some(cause)) = (quorum.is_met(), self.disk_trouble()) {
            return disk_failure(&self.hostname(), &cause);
        }
        let name = |m: &Member| {
            let node = m.peer.node_id.parse().ok().and_then(|id| store.node(id));
            node.map_or_else(|| m.peer.addr.clone(), |n| n.description.hostname.clone())
        };
        let members = self.raft.members();
        let silent: Vec<String> = members.iter().filter(|m| m.voter && !self.hears(m.peer.id)).map(name).collect();
        no_leader(quorum, &silent)
    }

    /// The reason why the disk of this manager has not accepted writes for at least a second, if so.
    pub(crate) fn disk_trouble(&self) -> Option<String> {
        match &*self.raft.health().borrow() {
            DiskHealth::Ok => None,
            DiskHealth::Stalled { cause, .. } => Some(cause.clone()),
        }
    }

    /// The host name of this manager.
    pub(crate) fn hostname(&self) -> String {
        let node = self.config.node;
        self.store().node(node).map_or_else(|| node.to_string(), |n| n.description.hostname.clone())
    }

    /// True if the member is this manager or has sent a message recently.
    pub(crate) fn hears(&self, raft_id: u64) -> bool {
        self.has_heard(raft_id, if self.is_leading() { FRESH_TO_LEADER } else { FRESH })
    }

    fn has_heard(&self, raft_id: u64, limit: Duration) -> bool {
        raft_id == self.config.raft_id || self.contacts.last(raft_id).is_some_and(|at| at.elapsed() < limit)
    }

    pub(crate) fn quorum(&self) -> Quorum {
        self.quorum_of(|raft_id| self.hears(raft_id))
    }

    fn quorum_of(&self, is_reachable: impl Fn(u64) -> bool) -> Quorum {
        let voters: Vec<_> = self.raft.members().into_iter().filter(|m| m.voter).collect();
        let reachable = voters.iter().filter(|m| is_reachable(m.peer.id)).count();
        Quorum { reachable, voters: voters.len() }
    }

    /// Whether there can be no leader at the moment. Followers exchange messages only during elections, so the answer
    /// is reliable only after this manager has missed the leader for a while.
    pub(crate) fn quorum_is_lost(&self) -> bool {
        let knows = self.is_leading() || (!*self.attached.borrow() && self.started.elapsed() > FRESH);
        // Calls fail because of this answer, so a leader, too, waits for a follower that only stalls.
        knows && !self.quorum_of(|raft_id| self.has_heard(raft_id, FRESH)).is_met()
    }

    /// Returns the state of the managers as clients see it.
    pub(crate) fn group(&self) -> ManagerGroup {
        let (members, store) = (self.raft.members(), self.store());
        let (is_leading, has_quorum) = (self.is_leading(), !self.quorum_is_lost());
        let is_reachable = |member: &Member, node: NodeId| {
            if is_leading {
                member.reachable
            } else if has_quorum && member.peer.id != self.config.raft_id {
                // Followers receive nothing from each other. The leader records the state of each node in the tables.
                store.node(node).is_some_and(|node| node.state == NodeState::Ready)
            } else {
                self.hears(member.peer.id)
            }
        };
        let node_of = |member: &Member| member.peer.node_id.parse::<NodeId>().ok();
        // Raft still names a leader that has lost its quorum.
        let leads = |member: &&Member| member.leader && has_quorum && (is_leading || member.peer.id != self.config.raft_id);
        ManagerGroup {
            has_quorum,
            leader: members.iter().find(leads).and_then(node_of),
            reachable: members
                .iter()
                .filter(|member| member.voter)
                .filter_map(|member| node_of(member).map(|node| (node, is_reachable(member, node))))
                .collect(),
        }
    }

    /// Waits until the quorum is lost.
    pub(crate) async fn quorum_lost(&self) {
        while !self.quorum_is_lost() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

//! Membership changes and leadership transfers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use async_recursion::async_recursion as boxed;
use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};

use crate::config::{NodeInfo, TypeConfig};
use crate::facade::info;
use crate::sync::lock;
use crate::{MemberAddress, ProposeError, Raft, handover};

/// Delay before a membership change is retried. A change takes a few milliseconds.
const CHANGE_PAUSE: Duration = Duration::from_millis(20);

impl Raft {
    /// Adds a member. It receives the log first, and gets a vote after it has caught up. If it does not catch up, it is
    /// removed again.
    ///
    /// # Errors
    /// Returns [`ProposeError`]. If the member did not catch up, [`ProposeError::Members`] contains its address.
    #[boxed]
    pub async fn add_learner_then_voter(&self, peer: &MemberAddress) -> Result<(), ProposeError> {
        self.add(peer, true).await
    }

    /// Like [`Raft::add_learner_then_voter`], but the member gets no vote.
    ///
    /// # Errors
    /// See [`Raft::add_learner_then_voter`].
    #[boxed]
    pub async fn add_learner(&self, peer: &MemberAddress) -> Result<(), ProposeError> {
        self.add(peer, false).await
    }

    async fn add(&self, peer: &MemberAddress, with_vote: bool) -> Result<(), ProposeError> {
        // The member may need a snapshot, so allow more time than for a proposal.
        let wait = self.config.propose_timeout * 3;
        let added = match self.change(wait, || self.raft.add_learner(peer.id, info(peer), false)).await {
            Ok(()) if !self.caught_up(peer.id, wait).await => Err(ProposeError::NoQuorum),
            Ok(()) if with_vote => self.change_voters(ChangeMembers::AddVoterIds(BTreeSet::from([peer.id]))).await,
            result => result,
        };
        let Err(e) = added else { return Ok(()) };
        let Some((_, reachable)) = self.known(peer.id).filter(|(voter, _)| !voter) else { return Err(e) };
        let cleaned = self.remove(peer.id).await;
        if e != ProposeError::NoQuorum || !self.has_quorum() {
            return Err(e);
        }
        let why = if reachable { "did not catch up" } else { "cannot be reached" };
        let left = if cleaned.is_err() { "; it is still listed as a member without a vote and must be removed" } else { "" };
        Err(ProposeError::Members(format!(
            "the manager at {} {why} within {} s: check that the other managers can connect to this address, then try again{left}",
            peer.addr,
            wait.as_secs()
        )))
    }

    /// Gives a member a vote after it has caught up, or takes its vote. It keeps receiving the log in every case.
    ///
    /// # Errors
    /// Returns [`ProposeError`].
    #[boxed]
    pub async fn set_vote(&self, id: u64, has_vote: bool) -> Result<(), ProposeError> {
        if has_vote && !self.caught_up(id, self.config.propose_timeout).await {
            return Err(ProposeError::Members("the member has not caught up with the log".into()));
        }
        let ids = BTreeSet::from([id]);
        self.change_voters(if has_vote { ChangeMembers::AddVoterIds(ids) } else { ChangeMembers::RemoveVoters(ids) }).await
    }

    async fn change_voters(&self, change: ChangeMembers<u64, NodeInfo>) -> Result<(), ProposeError> {
        self.change(self.config.propose_timeout, || self.raft.change_membership(change.clone(), true)).await
    }

    /// Waits until a member has all entries that this leader has now. Giving a vote to an unreachable member could cost
    /// the quorum.
    async fn caught_up(&self, id: u64, within: Duration) -> bool {
        let target = self.raft.metrics().borrow_watched().last_log_index;
        let wait = self.raft.wait(Some(within));
        let there = wait.metrics(
            |m| m.replication.as_ref().is_none_or(|r| r.get(&id).is_some_and(|l| l.map(|l| l.index) >= target)),
            "a new member catches up",
        );
        there.await.is_ok_and(|m| m.replication.is_some())
    }

    /// Returns whether a member has a vote and whether it is reachable. `None` if there is no such member.
    fn known(&self, id: u64) -> Option<(bool, bool)> {
        self.members().iter().find(|m| m.peer.id == id).map(|m| (m.voter, m.reachable))
    }

    /// Changes the address of a member. Does nothing if the address is already correct.
    ///
    /// # Errors
    /// Returns [`ProposeError`]; [`ProposeError::Members`] if there is no such member.
    #[boxed]
    pub async fn update_peer(&self, id: u64, addr: &str) -> Result<(), ProposeError> {
        let node = {
            let rx = self.raft.metrics();
            let m = rx.borrow_watched();
            let node = m.membership_config.get_node(&id).cloned();
            node.ok_or_else(|| ProposeError::Members(format!("no member has the raft id {id}")))?
        };
        if node.addr == addr {
            return Ok(());
        }
        let new = BTreeMap::from([(id, NodeInfo { addr: addr.to_owned(), ..node })]);
        self.change(self.config.propose_timeout, || self.raft.change_membership(ChangeMembers::SetNodes(new.clone()), true))
            .await
    }

    /// Uses another address for a member until a new one is stored for it. This is for members that moved while there
    /// is no leader: without a connection to them, there may never be a leader that could store the new address.
    pub fn try_address(&self, id: u64, addr: &str) {
        let mut known = lock(&self.directory);
        if let Some(peer) = known.get_mut(&id).filter(|p| p.addr != addr) {
            tracing::info!(member = peer.node_id, from = peer.addr, to = addr, "raft: using new address of member");
            addr.clone_into(&mut peer.addr);
        }
    }

    /// Removes a member, with or without a vote. Does nothing if there is no such member.
    ///
    /// # Errors
    /// Returns [`ProposeError`].
    #[boxed]
    pub async fn remove(&self, id: u64) -> Result<(), ProposeError> {
        let membership = self.raft.metrics().borrow_watched().membership_config.clone();
        let ids = BTreeSet::from([id]);
        let change = if membership.voter_ids().any(|v| v == id) {
            ChangeMembers::RemoveVoters(ids)
        } else if membership.get_node(&id).is_some() {
            ChangeMembers::RemoveNodes(ids)
        } else {
            return Ok(());
        };
        self.change(self.config.propose_timeout, || self.raft.change_membership(change.clone(), false)).await
    }

    /// Performs a membership change. Retries while another change is in progress, or while this member is becoming
    /// leader.
    async fn change<T, F>(&self, limit: Duration, f: impl Fn() -> F) -> Result<(), ProposeError>
    where
        F: Future<Output = Result<T, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>>,
    {
        let end = tokio::time::Instant::now() + limit;
        loop {
            let e = match tokio::time::timeout_at(end, f()).await {
                Ok(Ok(_)) => return Ok(()),
                Ok(Err(e)) => e,
                Err(_) => return Err(ProposeError::NoQuorum),
            };
            let again = match &e {
                RaftError::APIError(ClientWriteError::ChangeMembershipError(
                    ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
                )) => true,
                RaftError::APIError(ClientWriteError::ForwardToLeader(f)) => {
                    f.leader_id.is_none_or(|id| id == self.config.id) && self.leadership.borrow().is_leader
                }
                _ => false,
            };
            if !again || tokio::time::Instant::now() + CHANGE_PAUSE >= end {
                return Err(self.write_error(e));
            }
            tokio::time::sleep(CHANGE_PAUSE).await;
        }
    }

    /// Asks a member to take over leadership. Returns when the request has been sent; [`Raft::leadership`] reports the
    /// result.
    ///
    /// # Errors
    /// Returns [`ProposeError::Stopped`].
    #[boxed]
    pub async fn transfer_leader(&self, to: u64) -> Result<(), ProposeError> {
        self.raft.trigger().transfer_leader(to).await.map_err(|e| ProposeError::Stopped(e.to_string()))
    }

    /// If this member is the leader, transfers leadership to the most up-to-date voter and waits for at most `within`.
    /// Returns true if another member is the leader. Proposals are rejected during the transfer, usually for a few
    /// milliseconds.
    #[boxed]
    pub async fn hand_over(&self, within: Duration) -> bool {
        handover::to_best(&self.raft, &self.config, &self.leadership, within).await
    }
}

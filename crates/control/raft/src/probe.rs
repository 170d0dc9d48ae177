//! Lets a member without a vote contact the others while its leader is silent. Voters do so in elections. Only the answers show which
//! members are reachable, and whether this one was removed while it was away.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::VoteRequest;
use tokio::sync::watch;

use crate::config::{Inner, TypeConfig, Vote};
use crate::facade::peer;
use crate::network::encode;
use crate::timer::LeaderContact;
use crate::{MemberAddress, MessageKind, RaftConfig, Transport, TransportError};

/// Interval and time limit of the probes. Elections are about as frequent.
const INTERVAL: Duration = Duration::from_millis(500);

/// Background task that sends the probes.
pub(crate) struct Prober {
    pub(crate) raft: Inner,
    pub(crate) leader: LeaderContact,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) removed: Arc<watch::Sender<bool>>,
    pub(crate) config: RaftConfig,
}

impl Prober {
    /// Runs until all senders of `alive` are dropped.
    pub(crate) async fn run(self, mut alive: watch::Receiver<()>) {
        let mut server = self.raft.server_metrics();
        loop {
            let is_learner = server.borrow_watched().state == ServerState::Learner && !*self.removed.borrow();
            tokio::select! {
                biased;
                _ = alive.changed() => return,
                // Fails only if the consensus library has stopped.
                Ok(()) = server.changed() => {}
                () = self.round(), if is_learner => {}
            }
        }
    }

    async fn round(&self) {
        tokio::time::sleep_until(self.config.turns.next(INTERVAL)).await;
        if self.leader.last().is_some_and(|at| at.elapsed() < self.config.election_max) {
            return;
        }
        let membership = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let mut others: Vec<MemberAddress> = membership.nodes().map(|(&id, node)| peer(id, node)).collect();
        others.retain(|member| member.id != self.config.id);
        join_all(others.iter().map(|member| self.probe(member))).await;
    }

    async fn probe(&self, member: &MemberAddress) {
        // A pre-vote changes nothing on its receiver.
        let Ok(request) = encode(&VoteRequest::<TypeConfig>::new(Vote::new(0, self.config.id), None)) else { return };
        let answer = tokio::time::timeout(INTERVAL, self.transport.call(member, MessageKind::PreVote, request)).await;
        if matches!(answer, Ok(Err(TransportError::Removed { .. }))) {
            self.removed.send_replace(true);
        }
    }
}

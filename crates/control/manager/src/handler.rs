//! Serves calls from other nodes according to their roles. Calls that need the leader are forwarded to it, but only
//! once: two managers that consider each other the leader would otherwise forward a call forever.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_recursion::async_recursion as boxed;
use async_trait::async_trait;
use skep_pki::Identity;
use skep_raft::{Leadership, Member, MemberAddress, MessageKind, ProposeError, TransportError};
use skep_types::NodeId;
use skep_types::backoff::Backoff;
use skep_types::control::{CertificateRequest, Code, ControlError, ControlRequest, IssuedCertificate};
use skep_types::migrations::PREVIOUS;
use skep_types::object::{ManagerStatus, Node};
use skep_types::session::ManagerMessage;
use skep_types::spec::Role;
use skep_types::sync::lock;
use skep_types::tunnel::TunnelMessage;
use skep_wire::{
    AgentStream, ControlAnswer, ControlCall, Handler, LogStream, Payload, RaftMessage, RootAnswer, TunnelStream, WireError,
};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::error::{WriteError, another_leads, answer_lost, not_a_manager, rpc};
use crate::shared::{CALL_TIMEOUT, Shared};
use crate::{ca, callers, client, control, dispatch, presence, reads, statuses};

/// Maximum time for reaching a new manager at its advertised address, as in Docker.
const REACHABLE_TIMEOUT: Duration = Duration::from_secs(5);

/// First and maximum delay before a call without a leader is retried.
const RETRY_DELAY: Backoff = Backoff { first: Duration::from_millis(5), max: Duration::from_millis(100) };

/// Time that a replaced leader has to answer. One that is still running learns about its successor within milliseconds.
const LAST_ANSWER: Duration = Duration::from_millis(50);

/// The handler for the wire server.
pub(crate) struct ManagerHandler(pub(crate) Arc<Shared>);

impl Shared {
    /// Answers a call if this manager is the leader. Boxed, because it is awaited in several places, each of which would
    /// otherwise contain a copy of all control calls.
    #[boxed]
    pub(crate) async fn answer(&self, call: ControlCall) -> ControlAnswer {
        let (client, call) = match call {
            ControlCall::ClientRequest { client, request } => (client, ControlCall::Request(request)),
            call => (String::new(), call),
        };
        let call = match call {
            // Any manager can have the session of the node.
            ControlCall::Logs { node, ask } => {
                self.mailboxes.pass_on(node, &ManagerMessage::Logs(ask));
                return self.noted();
            }
            ControlCall::Tunnel { node, ask } => {
                self.mailboxes.pass_on(node, &ManagerMessage::Tunnel(ask));
                return self.noted();
            }
            call => call,
        };
        if !self.is_leading() {
            if let ControlCall::JoinRaft { node, raft_id, addr, .. } = &call
                && !self.is_foreign(*raft_id, *node)
                && !self.has_leader()
            {
                self.raft.try_address(*raft_id, addr);
            }
            return ControlAnswer::NotLeader { leader: self.leader_addr() };
        }
        let result = match call {
            ControlCall::Request(r) => match control::catch_up(self, &r).await {
                Ok(true) => {
                    let answer = client::on_behalf(client, control::answer(self, *r)).await;
                    answer.map(|r| ControlAnswer::Response(Box::new(r)))
                }
                Ok(false) => return ControlAnswer::NotLeader { leader: self.leader_addr() },
                Err(e) => Err(e),
            },
            ControlCall::GetNodeHealth => match control::catch_up(self, &ControlRequest::ListNodes).await {
                Ok(true) => {
                    let store = self.store();
                    Ok(ControlAnswer::NodeHealth(control::lists::health(self, &store, store.nodes())))
                }
                Ok(false) => Err(another_leads()),
                Err(e) => Err(e),
            },
            ControlCall::JoinRaft { node, raft_id, addr, format } => {
                self.add_manager(node, raft_id, addr, format).await.map(|()| ControlAnswer::Joined)
            }
            ControlCall::Renew { node, csr } => ca::renew(self, node, &csr).map(ControlAnswer::Certificate),
            ControlCall::Issue(r) => ca::issue(self, &r).await.map(ControlAnswer::Certificate),
            ControlCall::Register(r) => return dispatch::register(self, &r).await,
            ControlCall::Presence { manager, nodes, steady, busy, follows, loads, images } => {
                tracing::trace!(%manager, nodes = nodes.len(), "presence");
                let has_steady = presence::take(self, manager, &nodes, &busy, steady.as_ref());
                self.take_loads(loads);
                let store = self.store();
                self.images.take(&store, images);
                let applied = store.applied();
                let drained = self.progress.report(manager, follows, applied, Instant::now());
                Ok(ControlAnswer::Noted { applied, drained, has_steady })
            }
            ControlCall::Statuses { reports } => statuses::write(self, reports).await.map(|()| self.noted()),
            ControlCall::Attach { node, list } => dispatch::attach(self, node, &list).await.map(ControlAnswer::Attached),
            ControlCall::FindImages(request) => Ok(ControlAnswer::Images(self.find_images(&request))),
            ControlCall::ListImages => Ok(ControlAnswer::ImageList(self.images.list(&self.store()))),
            ControlCall::Logs { .. } | ControlCall::Tunnel { .. } | ControlCall::ClientRequest { .. } => Ok(self.noted()),
        };
        match result {
            Ok(answer) => answer,
            // This manager is transferring leadership, for example before a planned stop.
            Err(e) if e == another_leads() => ControlAnswer::NotLeader { leader: self.leader_addr() },
            Err(e) => ControlAnswer::Error(e),
        }
    }

    pub(crate) fn noted(&self) -> ControlAnswer {
        ControlAnswer::Noted { applied: self.store().applied(), drained: 0, has_steady: false }
    }

    /// Returns the manager to send a leader's call to: the leader known by raft, or the one reported by another
    /// manager, or a random manager that may know it.
    pub(crate) fn target(&self) -> Option<String> {
        let hint = || lock(&self.hint).clone();
        self.leader_addr().or_else(hint).or_else(|| {
            let members = self.raft.members();
            let others: Vec<_> = members.into_iter().filter(|m| m.peer.id != self.config.raft_id).collect();
            let which = u64::from_le_bytes(self.clock.random());
            // The remainder is smaller than the length, so the cast is safe.
            (!others.is_empty()).then(|| others[(which % others.len() as u64) as usize].peer.addr.clone())
        })
    }

    /// Calls another manager and remembers which manager it considers the leader. Fails early if a third manager becomes the
    /// leader: then `addr` may have lost power, and would never answer.
    pub(crate) async fn call_manager(
        &self,
        addr: &str,
        call: ControlCall,
        within: Duration,
    ) -> Result<ControlAnswer, WireError> {
        let mut leadership = self.raft.leadership();
        let answer = tokio::select! {
            biased;
            answer = self.links.control(addr, call, within) => answer,
            () = replaced(&mut leadership, addr) => {
                let cause = "another manager has become the leader".to_owned();
                Err(WireError::Connect { addr: addr.to_owned(), cause })
            }
        };
        let hint = match &answer {
            Ok(ControlAnswer::NotLeader { leader }) => leader.clone().filter(|l| *l != self.config.addr),
            Ok(_) => Some(addr.to_owned()),
            Err(_) => None,
        };
        *lock(&self.hint) = hint;
        answer
    }

    /// Answers a call here or on the leader. Does not wait if there is no leader.
    pub(crate) async fn call_once(&self, call: ControlCall) -> Result<ControlAnswer, ControlError> {
        if self.is_leading() {
            return Ok(self.answer(call).await);
        }
        let Some(leader) = self.target() else { return Ok(ControlAnswer::NotLeader { leader: None }) };
        self.call_manager(&leader, call, CALL_TIMEOUT).await.map_err(|e| rpc(Code::Unavailable, e))
    }

    /// Answers a call here or on the leader. Waits for an election, unless there is no quorum.
    ///
    /// If the answer is lost, the call is repeated. Object versions and unique names prevent it from being executed
    /// twice. The second attempt may fail only because the first one succeeded, so its error is not returned.
    pub(crate) async fn call(&self, call: ControlCall) -> Result<ControlAnswer, ControlError> {
        let end = tokio::time::Instant::now() + CALL_TIMEOUT;
        let writes =
            matches!(&call, ControlCall::Request(r) | ControlCall::ClientRequest { request: r, .. } if control::writes(r));
        let mut lost = false;
        let mut leadership = self.raft.leadership();
        let mut pause = RETRY_DELAY.first;
        loop {
            leadership.mark_unchanged();
            match self.answer(call.clone()).await {
                ControlAnswer::NotLeader { .. } => {}
                ControlAnswer::Error(_) if lost => return Err(answer_lost()),
                other => return Ok(other),
            }
            // Without a quorum there can be no leader, so do not wait for a manager that may be off. A leader whose followers
            // answer late tries again itself.
            if !self.quorum_is_lost()
                && !self.is_leading()
                && let Some(addr) = self.target()
            {
                let left = end.saturating_duration_since(tokio::time::Instant::now());
                match self.call_manager(&addr, call.clone(), left).await {
                    Ok(ControlAnswer::NotLeader { .. }) => {}
                    Ok(ControlAnswer::Error(_)) if lost => return Err(answer_lost()),
                    Ok(other) => return Ok(other),
                    Err(e) => {
                        lost |= writes;
                        tracing::debug!(node = %self.config.node, error = %e, "call to the leader failed");
                    }
                }
            }
            // A transferred leadership is taken over within milliseconds; an election takes a second or two.
            if tokio::time::Instant::now() + pause >= end || self.quorum_is_lost() {
                return Err(self.no_leader());
            }
            tokio::select! {
                biased;
                Ok(()) = leadership.changed() => pause = RETRY_DELAY.first,
                () = tokio::time::sleep(pause) => pause = RETRY_DELAY.after(pause),
            }
        }
    }

    /// Whether this manager leads, or has recently heard from the leader.
    fn has_leader(&self) -> bool {
        self.raft.leader().is_some_and(|l| if l.id == self.config.raft_id { self.raft.has_quorum() } else { self.hears(l.id) })
    }

    /// Whether a raft id belongs to another node than `node`.
    fn is_foreign(&self, raft_id: u64, node: NodeId) -> bool {
        self.raft.members().iter().any(|m| m.peer.id == raft_id && m.peer.node_id != node.to_string())
    }

    /// Checks that the manager of this node answers at this address.
    pub(crate) async fn knock(&self, peer: &MemberAddress) -> Result<(), String> {
        // No member has the raft id 0, so the other side rejects the message. Any answer proves that it is reachable.
        let (kind, from) = (MessageKind::PreVote.code(), self.config.raft_id);
        let probe = RaftMessage { kind, from, target: 0, bytes: Payload::default() };
        match self.links.raft(peer, probe).await {
            Err(TransportError::Unreachable { cause, .. }) => Err(cause),
            _ => Ok(()),
        }
    }

    /// Checks that a new manager is reachable at its advertised address before anything is changed for it.
    async fn check_reachable(&self, peer: &MemberAddress) -> Result<(), ControlError> {
        let end = Instant::now() + REACHABLE_TIMEOUT;
        loop {
            let cause = match tokio::time::timeout_at(end, self.knock(peer)).await {
                Ok(Err(cause)) => cause,
                Ok(Ok(())) => return Ok(()),
                Err(_) => format!("{} does not answer within {} s", peer.addr, REACHABLE_TIMEOUT.as_secs()),
            };
            if Instant::now() + REACHABLE_TIMEOUT / 10 >= end {
                let text = format!(
                    "could not connect to prospective new cluster member using its advertised address: {cause}: check the address \
                     (--advertise-addr), and that no firewall blocks it"
                );
                return Err(rpc(Code::FailedPrecondition, text));
            }
            tokio::time::sleep(REACHABLE_TIMEOUT / 10).await;
        }
    }

    /// Adds a new manager to the raft group.
    async fn add_manager(&self, node: NodeId, raft_id: u64, addr: String, format: u32) -> Result<(), ControlError> {
        if self.is_foreign(raft_id, node) {
            return Err(rpc(Code::PermissionDenied, format!("the raft id of node {node} belongs to another manager")));
        }
        let peer = MemberAddress { id: raft_id, node_id: node.to_string(), addr: addr.clone() };
        if !self.raft.members().iter().any(|m| m.peer.id == raft_id) {
            // Check this before taking the lock, so that other managers can join and leave in the meantime.
            self.check_reachable(&peer).await?;
        }
        let _one_at_a_time = self.membership.lock().await;
        let is_manager =
            |n: &&Arc<Node>| n.role == Role::Manager && n.spec.role == Role::Manager && n.retired_raft_id != raft_id;
        let stored = self.store().node(node).filter(is_manager).cloned().ok_or_else(|| not_a_manager(node))?;
        let has_joined = stored.manager.as_ref().is_some_and(|m| m.raft_id == raft_id);
        if format == 0 && !has_joined {
            // The leader then writes only what that release reads, also before the node has described itself.
            self.edit_node(node, |n| n.description.form = PREVIOUS.objects).await.map_err(WriteError::into_control)?;
            control::check_old_manager(&self.store(), "the new manager")?;
        }
        let has_moved = has_joined && stored.manager.as_ref().is_some_and(|status| status.addr != addr);
        let ip = skep_types::hostport::split(&addr).0.parse();
        if has_moved && ip.is_ok_and(|ip| dispatch::duplicates::is_foreign_address(self, &stored, ip)) {
            return Err(rpc(
                Code::Unavailable,
                format!("the machine that runs as node {node} does not have the address {addr}"),
            ));
        }
        let is_new = !self.raft.members().iter().any(|m| m.peer.id == raft_id && (m.voter || has_joined));
        let add = if stored.spec.observer { self.raft.add_learner(&peer) } else { self.raft.add_learner_then_voter(&peer) };
        if !is_new {
            // The manager is already a member; its address may have changed.
            self.raft.update_peer(raft_id, &addr).await.map_err(|e| rpc(Code::Unavailable, e))?;
        } else if let Err(e) = add.await {
            if !matches!(e, ProposeError::NotLeader { .. })
                && let Err(e) = self.raft.remove(raft_id).await
            {
                tracing::warn!(error = %e, "raft: cannot remove a member that failed to join");
            }
            let code = if matches!(e, ProposeError::Members(_)) { Code::FailedPrecondition } else { Code::Unavailable };
            return Err(rpc(code, format!("cannot add manager at {addr}: {e}")));
        }
        // A node that lost its disk returns with a new raft id, or as a new node at the same address. Since the new
        // member has caught up, it has replaced the old one, which must no longer count towards the quorum.
        let replaced = |m: &Member| m.peer.node_id == peer.node_id || (is_new && m.peer.addr == addr);
        for m in self.raft.members().into_iter().filter(|m| m.peer.id != raft_id && replaced(m)) {
            self.raft.remove(m.peer.id).await.map_err(|e| rpc(Code::Unavailable, e))?;
            let Some(old) = m.peer.node_id.parse().ok().filter(|id| *id != node) else { continue };
            tracing::info!(%old, new = %node, addr, "raft: a new manager replaced another one at the same address");
            let gone = self.edit_node(old, |n| {
                (n.role, n.spec.role, n.retired_raft_id, n.manager) = (Role::Worker, Role::Worker, m.peer.id, None);
                n.spec.observer = false;
            });
            gone.await.map_err(WriteError::into_control)?;
        }
        let status = Some(ManagerStatus { raft_id, addr });
        self.edit_node(node, |n| n.manager.clone_from(&status)).await.map_err(WriteError::into_control)
    }
}

/// Waits until another manager than the one at `addr` is the leader, and gives `addr` time for a last answer.
async fn replaced(leadership: &mut watch::Receiver<Leadership>, addr: &str) {
    let is_other = |l: &Leadership| l.leader.as_ref().is_some_and(|l| l.addr != addr);
    if leadership.wait_for(is_other).await.is_err() {
        std::future::pending::<()>().await;
    }
    tokio::time::sleep(LAST_ANSWER).await;
}

fn certificate(a: Result<ControlAnswer, ControlError>) -> Result<IssuedCertificate, ControlError> {
    match a? {
        ControlAnswer::Certificate(c) => Ok(c),
        ControlAnswer::Error(e) => Err(e),
        _ => Err(rpc(Code::Internal, "unexpected answer from the leader")),
    }
}

#[async_trait]
impl Handler for ManagerHandler {
    async fn root(&self) -> RootAnswer {
        // The tables may contain a newer root than this node uses. Before the first log entry they contain none.
        let pem = self.0.store().cluster().map_or_else(|| self.0.config.root_pem.clone(), |c| c.root_ca_cert.clone());
        RootAnswer { pem, time: self.0.clock.now() }
    }

    async fn issue(&self, request: CertificateRequest) -> Result<IssuedCertificate, ControlError> {
        certificate(self.0.call(ControlCall::Issue(request)).await)
    }

    async fn renew(&self, who: Identity, csr: String) -> Result<IssuedCertificate, ControlError> {
        certificate(self.0.call(ControlCall::Renew { node: who.node, csr }).await)
    }

    async fn raft(&self, who: Identity, message: RaftMessage) -> Result<Vec<u8>, String> {
        let shared = &self.0;
        let member = shared.raft.node_of(message.from);
        callers::check_raft_id(&shared.store(), member.as_deref(), || shared.has_leader(), who.node, message.from)?;
        if message.target != shared.config.raft_id {
            return Err("the message is meant for another member".into());
        }
        let kind = MessageKind::from_code(message.kind).ok_or("unknown kind of message")?;
        shared.contacts.heard(message.from);
        shared.raft.handle(message.from, kind, &message.bytes.0).await.map_err(|e| e.to_string())
    }

    async fn control(&self, who: Identity, call: ControlCall) -> ControlAnswer {
        let refused = || ControlAnswer::Error(not_a_manager(who.node));
        let store = self.0.store();
        if ca::is_removed(&store, who.node) || !callers::speaks_for_itself(who.node, &call) {
            return refused();
        }
        if !callers::is_manager(&store, who.node) {
            // The leader's tables are complete. Those of other managers may lack a promotion.
            if self.0.is_leading() {
                return refused();
            }
            let is_answered_here = matches!(call, ControlCall::Logs { .. } | ControlCall::Tunnel { .. });
            if !is_answered_here {
                return ControlAnswer::NotLeader { leader: self.0.leader_addr() };
            }
            match reads::current_store(&self.0).await {
                Ok(store) if callers::is_manager(&store, who.node) => {}
                _ => return refused(),
            }
        }
        // While a snapshot is held, each write copies the parts of the tables that it changes.
        drop(store);
        self.0.answer(call).await
    }

    fn received(&self, who: Identity) {
        self.0.received.note(who.node);
    }

    async fn session(&self, who: Identity, peer: SocketAddr, incoming: AgentStream, out: mpsc::Sender<ManagerMessage>) {
        dispatch::session(&self.0, who, peer, incoming, out).await;
    }

    async fn logs(&self, who: Identity, incoming: LogStream) {
        self.0.logs.take(who.node, incoming).await;
    }

    async fn tunnel(&self, who: Identity, incoming: TunnelStream, out: mpsc::Sender<TunnelMessage>) {
        self.0.tunnels.take(who.node, incoming, out).await;
    }
}

//! The session of one agent: receives heartbeats and reports, and sends assignments and the data plane. Every manager that
//! is connected to the leader serves sessions.
//!
//! ```text
//!              hello             registered              tables caught up
//! Connected ─────────► Greeted ─────────────► Registered ────────────────► Active
//!     │ goodbye           │ node was removed       │ too far behind          │ goodbye, silence or lost connection: end
//!     ▼                   ▼                        ▼                         │ node was removed: `Removed`
//!  node left          `Removed`               `Redirect`                     │ leader lost: `Redirect`
//! ```
//!
//! `Redirect` tells the agent to connect to another manager. In the first two states it is also sent if there is no leader.
//! A session never continues after this manager has lost the leader or the node was removed.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use skep_pki::Identity;
use skep_types::NodeId;
use skep_types::attach::{AttachmentRequests, AttachmentResponse};
use skep_types::control::{Code, ControlRequest};
use skep_types::reason::Reason;
use skep_types::session::{AgentMessage, ManagerMessage};
use skep_wire::{AgentStream, ControlAnswer, ControlCall, Registration};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_stream::StreamExt;

use super::agent_view::AgentView;
use super::attach::limit_requests;
use super::claims::{address, source};
use super::limits::{MAX_STATUSES, limit_description};
use super::mailboxes::Mailbox;
use super::secrets::{self, SecretAnswer};
use crate::liveness::HEARTBEAT;
use crate::pace::Heartbeats;
use crate::presence::SessionTimer;
use crate::shared::Shared;
use crate::statuses::Batch;

/// Maximum time until an agent sends its first message.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time for connecting to the leader, and for catching up with it. A manager that takes longer cannot serve agents.
const CATCH_UP: Duration = Duration::from_millis(1000);
/// An agent that accepts no message for this long is considered lost.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);
/// After this time without data the session ends, even if the agent still receives messages. The agent then has time to
/// find another manager before the leader marks its node as down.
const MAX_SILENCE: Duration = Duration::from_millis(1700);
/// Delay before a list of attachments is sent to the leader again.
const RETRY: Duration = Duration::from_millis(100);
/// Maximum number of acknowledgements in flight. An agent has only one open batch at a time.
const MAX_ACKNOWLEDGEMENTS: usize = 4;
/// Maximum number of messages that wait while an earlier one is handled by the leader. Agents usually have at most one batch
/// and one description in flight.
const MAX_QUEUED: usize = 8;

/// The session is over.
struct Ended;

/// Sends messages to the agent.
struct Outbox<'a> {
    sender: mpsc::Sender<ManagerMessage>,
    /// Time of the next heartbeat.
    timer: SessionTimer<'a>,
}

impl Outbox<'_> {
    async fn send(&self, message: ManagerMessage) -> Result<(), Ended> {
        match self.sender.try_send(message) {
            Ok(()) => Ok(()),
            Err(TrySendError::Full(message)) => {
                // The agent causes this delay, so it does not excuse its silence.
                self.timer.clear();
                self.sender.send_timeout(message, SEND_TIMEOUT).await.map_err(|_| Ended)
            }
            Err(TrySendError::Closed(_)) => Err(Ended),
        }
    }

    /// Sends the last message of a session.
    async fn end(&self, message: ManagerMessage) -> Ended {
        // The agent may be gone already.
        let _ = self.send(message).await;
        Ended
    }
}

/// Serves an agent until it disconnects or has to connect to another manager.
pub(crate) async fn session(
    shared: &Arc<Shared>,
    identity: Identity,
    peer: SocketAddr,
    mut incoming: AgentStream,
    out: mpsc::Sender<ManagerMessage>,
) {
    let node = identity.node;
    let outbox = Outbox { sender: out, timer: shared.timers.add(node) };
    if let Ok((session, committed)) = AgentSession::open(shared, identity, peer, &mut incoming, outbox).await {
        // Every session ends with `Ended`.
        let _ = session.run(incoming, committed).await;
        tracing::debug!(%node, "session ended");
    }
}

/// An active session.
struct AgentSession<'a> {
    shared: &'a Arc<Shared>,
    node: NodeId,
    outbox: Outbox<'a>,
    agent: AgentView,
    mailbox: Mailbox<'a>,
    /// True for the agent of this host, whose messages cannot be lost. Its heartbeats are answered, and nothing else is sent or
    /// checked regularly, so that an idle manager wakes up less often.
    is_local: bool,
    /// Time of the agent's last message, or of later data if the agent is too busy to send messages.
    heard: Instant,
    heartbeats: Heartbeats,
    /// Messages that must be handled in order.
    queue: VecDeque<AgentMessage>,
    /// Handles the message before those in `queue`. This can take as long as a commit, and the session continues meanwhile.
    handling: Option<BoxFuture<'a, Result<(), Ended>>>,
    /// Processes a list of attachments. An agent sends the next list only after the answer.
    attaching: Option<BoxFuture<'a, Option<AttachmentResponse>>>,
    /// Requests to secret drivers.
    secrets: FuturesUnordered<BoxFuture<'static, SecretAnswer>>,
    /// Receives the numbers of committed batches.
    committed: mpsc::Sender<u64>,
}

impl<'a> AgentSession<'a> {
    /// Registers the agent and sends it the initial state. Returns the session with the numbers of its committed batches.
    async fn open(
        shared: &'a Arc<Shared>,
        identity: Identity,
        peer: SocketAddr,
        incoming: &mut AgentStream,
        outbox: Outbox<'a>,
    ) -> Result<(Self, mpsc::Receiver<u64>), Ended> {
        let node = identity.node;
        let redirect = || ManagerMessage::Redirect { leader: shared.leader_addr() };
        let mut attached = shared.attached.subscribe();
        if tokio::time::timeout(CATCH_UP, becomes(&mut attached, true)).await.is_err() {
            return Err(outbox.end(redirect()).await);
        }
        let (mut description, addr, known, plane, files, edits) =
            match tokio::time::timeout(HELLO_TIMEOUT, incoming.next()).await {
                Ok(Some(AgentMessage::Hello { description, addr, known, plane, files, edits, .. })) => {
                    (description, addr, known, plane, files, edits)
                }
                Ok(Some(AgentMessage::Goodbye)) => {
                    // The node has a certificate but could not join.
                    leave(shared, node).await;
                    return Err(Ended);
                }
                _ => return Err(Ended),
            };
        let heartbeats = Heartbeats::new(shared);
        let source = source(peer.ip());
        let addr = address(&shared.store(), node, addr, peer.ip());
        limit_description(&mut description);
        let registration = ControlCall::Register(Box::new(Registration { node, description, addr, source }));
        let applied = match shared.call_once(registration).await {
            Ok(ControlAnswer::Noted { applied, .. }) => applied,
            Ok(ControlAnswer::Removed) => return Err(outbox.end(ManagerMessage::Removed).await),
            Ok(ControlAnswer::Error(refusal)) if refusal.code == Code::AlreadyExists => {
                return Err(outbox.end(ManagerMessage::Duplicate(refusal.message)).await);
            }
            other => {
                tracing::debug!(%node, ?other, "session: cannot register node");
                return Err(outbox.end(redirect()).await);
            }
        };
        // The agent must not receive an older state than it already has.
        if tokio::time::timeout(shared.pace().stretch(CATCH_UP), shared.mailboxes.reached(applied)).await.is_err() {
            return Err(outbox.end(redirect()).await);
        }
        tracing::debug!(%node, %peer, "session started");
        shared.sessions.note(node);
        outbox.send(ManagerMessage::Welcome { heartbeat: heartbeats.pace.period(), images: true }).await?;
        let mailbox = shared.mailboxes.open(node, &shared.progress);
        let mut agent = AgentView::new(node, identity.role, known, plane, files).with_edits(edits);
        let (current, _, requests) = mailbox.take(&mut agent);
        let store = current.store.clone();
        if store.node(node).is_none() {
            // The node was removed after it had been registered.
            return Err(outbox.end(ManagerMessage::Removed).await);
        }
        let (committed, commits) = mpsc::channel(MAX_ACKNOWLEDGEMENTS);
        let mut session = Self {
            shared,
            node,
            outbox,
            agent,
            mailbox,
            is_local: node == shared.config.node,
            heard: Instant::now(),
            heartbeats,
            queue: VecDeque::new(),
            handling: None,
            attaching: None,
            secrets: FuturesUnordered::new(),
            committed,
        };
        let messages = session.agent.initial_messages(current);
        session.send_all(messages, requests).await?;
        session.request_secrets(&store);
        Ok((session, commits))
    }

    async fn run(mut self, mut incoming: AgentStream, mut commits: mpsc::Receiver<u64>) -> Result<(), Ended> {
        let shared = self.shared;
        let (mut stop, mut attached) = (shared.stop.subscribe(), shared.attached.subscribe());
        let mut applied_by_all = shared.progress.minimum();
        // These futures are kept between iterations: registering them again for every message would be most of the work.
        let mut silence = std::pin::pin!(tokio::time::sleep(MAX_SILENCE));
        let mut heartbeat = std::pin::pin!(tokio::time::sleep(Duration::ZERO));
        let mut stopped = std::pin::pin!(becomes(&mut stop, true));
        let mut detached = std::pin::pin!(becomes(&mut attached, false));
        let wake = self.mailbox.wake.clone();
        let mut changed = std::pin::pin!(wake.notified());
        let mut closed = false;
        self.outbox.timer.set(heartbeat.deadline());
        loop {
            self.handle_next();
            if closed && self.handling.is_none() {
                return Err(Ended);
            }
            tokio::select! {
                biased;
                () = stopped.as_mut() => return Err(Ended),
                () = detached.as_mut() => {
                    return Err(self.outbox.end(ManagerMessage::Redirect { leader: shared.leader_addr() }).await);
                }
                message = incoming.next(), if !closed && self.queue.len() < MAX_QUEUED => match message {
                    Some(message) => self.receive(message).await?,
                    // The messages in the queue are still handled.
                    None => closed = true,
                },
                result = completion(&mut self.handling) => {
                    self.handling = None;
                    result?;
                }
                answer = completion(&mut self.attaching) => {
                    self.attaching = None;
                    if let Some(answer) = answer {
                        self.outbox.send(ManagerMessage::Attached(answer)).await?;
                    }
                }
                index = reaches(&mut applied_by_all, self.agent.drain) => {
                    self.agent.drain = None;
                    self.outbox.send(ManagerMessage::Drained { index }).await?;
                }
                Some(answer) = self.secrets.next(), if !self.secrets.is_empty() => self.send_secret(answer).await?,
                Some(batch) = commits.recv() => self.outbox.send(ManagerMessage::Acknowledged { batch }).await?,
                // An agent is silent after its goodbye, until that is stored.
                () = silence.as_mut(), if self.handling.is_none() && !self.is_local => {
                    self.check_silence()?;
                    // The agent has usually sent something by then, so the first check can share a wake-up with the heartbeats.
                    let end = self.heard + self.heartbeats.pace.stretch(MAX_SILENCE);
                    silence.as_mut().reset(Some(shared.last_turn(end, HEARTBEAT)).filter(|at| *at > Instant::now()).unwrap_or(end));
                }
                () = heartbeat.as_mut() => heartbeat.as_mut().reset(self.send_heartbeat().await?),
                () = changed.as_mut() => {
                    changed.set(wake.notified());
                    self.send_changes().await?;
                }
            }
        }
    }

    /// Sends a heartbeat and the news that have waited for it. Returns the time of the next one.
    async fn send_heartbeat(&mut self) -> Result<Instant, Ended> {
        if let Some(advice) = self.heartbeats.advice(self.shared) {
            self.outbox.send(advice).await?;
        }
        self.outbox.send(ManagerMessage::Heartbeat).await?;
        if self.mailbox.has_news() {
            self.send_changes().await?;
        }
        let next = self.heartbeats.next(self.shared);
        self.outbox.timer.set(next);
        Ok(next)
    }

    /// Processes a message, or queues it if the leader must handle it.
    async fn receive(&mut self, message: AgentMessage) -> Result<(), Ended> {
        self.heard = Instant::now();
        self.shared.sessions.note(self.node);
        match message {
            AgentMessage::Heartbeat => {}
            AgentMessage::Followed { index } => self.mailbox.progress.confirmed(index),
            AgentMessage::Attach(list) => self.attaching = Some(Box::pin(attach(self.shared, self.node, list))),
            AgentMessage::Load(report) => {
                let shared = self.shared;
                if !report.ports.is_empty() || !report.services.is_empty() {
                    // Clients wait for a service without tasks.
                    shared.progress.urgent.notify_one();
                }
                shared.loads.receive(&shared.store(), self.node, report, shared.clock.now());
            }
            AgentMessage::Images(images) => self.shared.images.receive(&self.shared.store(), self.node, images),
            message => self.queue.push_back(message),
        }
        Ok(())
    }

    /// Starts to handle the next message in the queue if no other one is being handled.
    fn handle_next(&mut self) {
        if self.handling.is_none()
            && let Some(message) = self.queue.pop_front()
        {
            self.handling = Some(Box::pin(handle(self.shared, self.node, message, self.committed.clone())));
        }
    }

    /// Ends the session if the agent has been silent for too long.
    fn check_silence(&mut self) -> Result<(), Ended> {
        self.heard = self.shared.received.last(self.node).map_or(self.heard, |at| at.max(self.heard));
        let silence = self.heartbeats.pace.shrink(self.heard.elapsed());
        if silence >= MAX_SILENCE + HEARTBEAT {
            // The timer fired late: this process was stalled, not the agent.
            self.heard = Instant::now();
        } else if silence >= MAX_SILENCE {
            return Err(Ended);
        }
        Ok(())
    }

    /// Sends the content of the mailbox.
    async fn send_changes(&mut self) -> Result<(), Ended> {
        let (current, news, requests) = self.mailbox.take(&mut self.agent);
        let store = current.store.clone();
        if store.node(self.node).is_none() {
            return Err(self.outbox.end(ManagerMessage::Removed).await);
        }
        let messages = self.agent.changes(current, news);
        self.send_all(messages, requests).await?;
        self.request_secrets(&store);
        Ok(())
    }

    async fn send_all(&mut self, messages: Vec<ManagerMessage>, requests: Vec<ManagerMessage>) -> Result<(), Ended> {
        for message in messages.into_iter().chain(requests) {
            self.outbox.send(message).await?;
        }
        Ok(())
    }

    /// Requests the secrets that the agent's new tasks need from their drivers.
    fn request_secrets(&mut self, store: &Arc<skep_state::Store>) {
        for request in self.agent.take_secret_requests() {
            self.secrets.push(Box::pin(secrets::request(self.shared.clone(), store.clone(), request)));
        }
    }

    async fn send_secret(&mut self, (request, answer): SecretAnswer) -> Result<(), Ended> {
        let store = self.shared.tables.snapshot();
        match self.agent.secret(&store, request, answer) {
            Some(message) => self.outbox.send(message).await,
            None => Ok(()),
        }
    }
}

/// Waits until the work is complete. Never completes if there is none.
async fn completion<T>(work: &mut Option<BoxFuture<'_, T>>) -> T {
    match work {
        Some(work) => work.await,
        None => std::future::pending().await,
    }
}

/// Sends a list of attachments to the leader until it answers. Returns `None` when this manager loses the leader, which also
/// ends the session.
async fn attach(shared: &Shared, node: NodeId, mut list: AttachmentRequests) -> Option<AttachmentResponse> {
    limit_requests(&mut list);
    while *shared.attached.borrow() {
        match shared.call_once(ControlCall::Attach { node, list: list.clone() }).await {
            Ok(ControlAnswer::Attached(answer)) => return Some(answer),
            other => tracing::debug!(%node, ?other, "attachments: not stored yet"),
        }
        tokio::time::sleep(RETRY).await;
    }
    None
}

/// Waits until all agents have applied the change at `index`. Never completes if `index` is `None`.
async fn reaches(applied_by_all: &mut watch::Receiver<u64>, index: Option<u64>) -> u64 {
    if let Some(index) = index
        && let Ok(applied) = applied_by_all.wait_for(|applied| *applied >= index).await
    {
        return *applied;
    }
    std::future::pending().await
}

/// Waits until a flag has this value. Never completes if its sender is gone.
async fn becomes(flag: &mut watch::Receiver<bool>, value: bool) {
    if flag.wait_for(|f| *f == value).await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// Handles a message that must be stored by the leader.
async fn handle(shared: &Arc<Shared>, node: NodeId, message: AgentMessage, committed: mpsc::Sender<u64>) -> Result<(), Ended> {
    match message {
        AgentMessage::Heartbeat
        | AgentMessage::Followed { .. }
        | AgentMessage::Attach(_)
        | AgentMessage::Load(_)
        | AgentMessage::Images(_) => Ok(()),
        // The address stays the same during a session.
        AgentMessage::Hello { mut description, .. } | AgentMessage::Description(mut description) => {
            limit_description(&mut description);
            let registration = ControlCall::Register(Box::new(Registration { node, description, addr: None, source: None }));
            // The agent sends each description once, and begins its next session with the latest one.
            match shared.call_once(registration).await.map_err(|_| Ended)? {
                ControlAnswer::NotLeader { .. } => Err(Ended),
                ControlAnswer::Error(error) if error.reason() == Some(Reason::NoLeader) => Err(Ended),
                _ => Ok(()),
            }
        }
        AgentMessage::Statuses { batch, reports } => {
            if reports.len() > MAX_STATUSES {
                tracing::warn!(%node, count = reports.len(), "session: the node has sent too many statuses at once; ending it");
                return Err(Ended);
            }
            let batch = Batch { node, number: batch, reports, done: committed };
            shared.statuses.send(batch).await.map_err(|_| Ended)
        }
        AgentMessage::Goodbye => {
            leave(shared, node).await;
            Err(Ended)
        }
    }
}

/// Records that the node has left the swarm.
async fn leave(shared: &Shared, node: NodeId) {
    let request = ControlRequest::NodeLeaves { node };
    if let Err(e) = shared.call(ControlCall::Request(Box::new(request))).await {
        tracing::warn!(%node, error = %e, "session: cannot store that the node has left");
    }
    shared.sessions.forget(node);
}

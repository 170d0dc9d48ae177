//! State that all parts of a manager share. Locks are never held across an await point.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use skep_plan::protection::has_previous_manager;
use skep_plan::sets::migrations::for_previous;
use skep_raft::{MAX_PROPOSAL_BYTES, ProposeError, Raft};
use skep_state::{ObjectKey, Op, Store, Transaction};
use skep_types::clock::Clock;
use skep_types::object::{Node, Service};
use skep_types::session::SessionAdvice;
use skep_types::sync::lock;
use skep_types::watch::ManagerGroup;
use skep_types::{NodeId, ServiceId, Time};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::barrier::SharedBarrier;
use crate::client;
use crate::counts::Measurements;
use crate::dispatch::{Mailboxes, NetworkProgress};
use crate::error::WriteError;
use crate::images::Images;
use crate::links::{Contacts, Links};
use crate::loads::Loads;
use crate::logs::Broker;
use crate::manager::ManagerConfig;
use crate::moving::Moves;
use crate::presence::{LastHeard, SessionTimers, SteadyNodes};
use crate::records::LoadRecords;
use crate::standby::ReportedStandbys;
use crate::statuses::Batch;
use crate::tables::{AppliedEntry, Tables};

/// Maximum time that a call waits for a leader. The command line waits for at most 20 s.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of attempts if the tables change during a decision. Each failed attempt means that another write
/// succeeded.
const MAX_ATTEMPTS: usize = 10;

pub(crate) struct Shared {
    pub(crate) config: ManagerConfig,
    pub(crate) raft: Raft,
    pub(crate) tables: Arc<Tables>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) links: Arc<dyn Links>,
    /// Time of the last message from each member.
    pub(crate) contacts: Arc<Contacts>,
    /// The term in which this manager is the leader and has caught up.
    pub(crate) leading: watch::Sender<Option<u64>>,
    /// The leader's address as reported by another manager, `ip:port`.
    pub(crate) hint: Mutex<Option<String>>,
    /// Held while a raft member is added or removed together with changing the role of its node. Without it, a node
    /// that is demoted while it joins could remain a member.
    pub(crate) membership: tokio::sync::Mutex<()>,
    /// Start time of this manager.
    pub(crate) started: Instant,
    /// Start time of this manager's leadership.
    pub(crate) began: Mutex<Option<Instant>>,
    /// The last time at which it gave up its leadership because no node reached it.
    pub(crate) handed_over: Mutex<Option<Instant>>,
    /// Whether this manager is connected to the leader, or is the leader. Only then may it serve agents.
    pub(crate) attached: watch::Sender<bool>,
    /// Time of the last message from each agent with a session on this manager.
    pub(crate) sessions: LastHeard,
    /// The times at which these sessions are due to run.
    pub(crate) timers: SessionTimers,
    /// Time of the last data from each node that has a connection to this manager. Data also arrives from an agent that is too
    /// busy to send messages.
    pub(crate) received: LastHeard,
    /// On the leader: time of the last message from each node to any manager.
    pub(crate) heard: LastHeard,
    /// On the leader: time of the last data from nodes that send no messages, to any manager.
    pub(crate) data: LastHeard,
    /// On the leader: the nodes whose heartbeats are punctual. Their times in `heard` are outdated.
    pub(crate) steady: SteadyNodes,
    /// Settings for all sessions.
    pub(crate) advice: watch::Sender<Arc<SessionAdvice>>,
    /// Load of the tasks.
    pub(crate) loads: Loads,
    /// On the leader: load of the services during the last day.
    pub(crate) records: LoadRecords,
    /// Images that no registry has.
    pub(crate) images: Images,
    /// Nodes that have had a session since this manager was started.
    pub(crate) known_nodes: crate::dispatch::KnownNodes,
    /// On the leader: machines that try to run as a node that is up.
    pub(crate) rivals: crate::dispatch::duplicates::Rivals,
    /// Durations for monitoring systems.
    pub(crate) measurements: Measurements,
    /// Changes and requests for the sessions.
    pub(crate) mailboxes: Mailboxes,
    /// Progress of the agents in applying network changes.
    pub(crate) progress: NetworkProgress,
    /// The read barrier of requests that write.
    pub(crate) barrier: SharedBarrier,
    /// Held while a decision is retried.
    pub(crate) turns: tokio::sync::Mutex<()>,
    /// Held while a request changes a service with host names.
    pub(crate) host_turns: tokio::sync::Mutex<()>,
    /// Log streams to clients.
    pub(crate) logs: Broker,
    pub(crate) tunnels: crate::tunnel::Tunnels,
    /// Limits the number of concurrent requests to secret drivers.
    pub(crate) secret_requests: tokio::sync::Semaphore,
    pub(crate) statuses: mpsc::Sender<Batch>,
    /// Held during a plan and its write, or to keep the planner waiting.
    pub(crate) planning: tokio::sync::Mutex<()>,
    /// Held during a forecast, so that forecasts occupy at most one core.
    pub(crate) forecasting: tokio::sync::Mutex<()>,
    /// Held while the alerts change.
    pub(crate) alerting: tokio::sync::Mutex<()>,
    /// Held while the certificates of host names change.
    pub(crate) certifying: tokio::sync::Mutex<()>,
    /// Held while a deploy changes. True if the result of the last change is not known.
    pub(crate) deploying: tokio::sync::Mutex<bool>,
    /// On the leader: volumes that move to other nodes.
    pub(crate) moves: Moves,
    /// Signals that a user waits for a backup.
    pub(crate) backup_requested: tokio::sync::Notify,
    /// On the leader: the state of the standbys on their nodes.
    pub(crate) standbys: ReportedStandbys,
    /// State of the managers, for clients that follow the swarm.
    pub(crate) group: watch::Sender<ManagerGroup>,
    pub(crate) stop: watch::Sender<bool>,
}

impl Shared {
    pub(crate) fn store(&self) -> Arc<Store> {
        self.tables.snapshot()
    }

    pub(crate) fn is_leading(&self) -> bool {
        self.leading.borrow().is_some()
    }

    /// The leader's address, if the leader is another manager.
    pub(crate) fn leader_addr(&self) -> Option<String> {
        self.raft.leader().filter(|l| l.id != self.config.raft_id).map(|l| l.addr)
    }

    /// Start time of this manager's leadership.
    pub(crate) fn leading_since(&self) -> Option<Instant> {
        *lock(&self.began)
    }

    /// Whether any manager has received a message from the node since this manager became the leader.
    pub(crate) fn heard_in_this_term(&self, node: NodeId) -> bool {
        self.leading_since().is_none_or(|b| self.last_heard(node).is_some_and(|at| at > b))
    }

    /// Returns the time at which any manager has last received a message from the node.
    pub(crate) fn last_heard(&self, node: NodeId) -> Option<Instant> {
        self.heard.last(node).max(self.steady.last(node))
    }

    /// Writes a transaction, and waits until it is committed and applied on this manager.
    pub(crate) async fn write(&self, mut t: Transaction) -> Result<(), WriteError> {
        t.client = client::name();
        let bytes = {
            let store = self.store();
            if t.writes_sets() && has_previous_manager(&store) {
                t = for_previous(&store, t)?;
            }
            store.encode(&t).map_err(|e| WriteError::Encode(e.to_string()))?
        };
        if bytes.len() > MAX_PROPOSAL_BYTES {
            return Err(WriteError::TooLarge { bytes: bytes.len() });
        }
        let began = Instant::now();
        let (_, answer) = self.raft.propose(bytes).await.map_err(|e| match (e, self.disk_trouble()) {
            (e @ (ProposeError::NoQuorum | ProposeError::Stalled(_)), Some(cause)) if self.quorum().is_met() => {
                WriteError::Disk { manager: self.hostname(), cause, is_queued: matches!(e, ProposeError::NoQuorum) }
            }
            (e, _) => e.into(),
        })?;
        self.measurements.transaction(began.elapsed());
        match skep_msgpack::from_slice(&answer) {
            Ok(AppliedEntry::Done) => Ok(()),
            Ok(AppliedEntry::Refused(r)) => Err(r.into()),
            Ok(AppliedEntry::Unreadable(e)) => Err(WriteError::Encode(e)),
            Err(e) => Err(WriteError::Encode(e.to_string())),
        }
    }

    /// Writes operations that cannot conflict with others.
    pub(crate) async fn write_ops(&self, ops: Vec<Op>) -> Result<(), WriteError> {
        self.write(Transaction::new(self.clock.now(), vec![], ops)).await
    }

    /// Replaces a service by what `next` returns. `None` leaves it as it is.
    pub(crate) async fn change_service(
        &self,
        id: ServiceId,
        mut next: impl FnMut(&Service, &Store, Time) -> Option<Service>,
    ) -> Result<(), WriteError> {
        let write = |store: &Store| -> Result<_, WriteError> {
            let now = self.clock.now();
            let mut transaction = Transaction::new(now, vec![], vec![]);
            if let Some(old) = store.service(id)
                && let Some(new) = next(old, store, now)
            {
                transaction.reads.push((ObjectKey::Service(id), old.meta.version));
                transaction.ops.push(Op::PutService(Box::new(new)));
            }
            Ok((transaction, ()))
        };
        self.decide(write).await
    }

    /// Makes a decision based on the tables and writes it. If the tables have changed, the decision is made again.
    /// Retries run one at a time: otherwise, concurrent requests for the next free address of a network would collide
    /// in every round.
    pub(crate) async fn decide<T, E: From<WriteError>>(
        &self,
        mut f: impl FnMut(&Store) -> Result<(Transaction, T), E>,
    ) -> Result<T, E> {
        let (mut last, mut turn) = (None, None);
        for _ in 0..MAX_ATTEMPTS {
            let (t, out) = f(&self.store())?;
            if t.ops.is_empty() && t.deploys.is_empty() && t.stacks.is_empty() {
                return Ok(out);
            }
            match self.write(t).await {
                Ok(()) => return Ok(out),
                Err(e @ WriteError::Rejected(_)) => {
                    last = Some(e);
                    if turn.is_none() {
                        turn = Some(self.turns.lock().await);
                    }
                }
                Err(e) => return Err(e.into()),
            }
        }
        // `last` is always set here, because the loop runs at least once.
        Err(last.unwrap_or_else(|| WriteError::Encode("no attempt was made".into())).into())
    }

    /// Changes a node in the tables. Writes nothing if the node does not exist or is unchanged.
    pub(crate) async fn edit_node(&self, id: NodeId, edit: impl Fn(&mut Node)) -> Result<(), WriteError> {
        self.decide(|store| {
            let mut t = Transaction { time: self.clock.now(), ..Transaction::default() };
            if let Some(old) = store.node(id) {
                let mut n = (**old).clone();
                edit(&mut n);
                if n != **old {
                    t.reads.push((ObjectKey::Node(id), store.version(ObjectKey::Node(id))));
                    t.ops.push(Op::PutNode(Box::new(n)));
                }
            }
            Ok((t, ()))
        })
        .await
    }
}

//! Starting and stopping an agent, and the events that it reports to its process. Stopping an agent does not stop its
//! tasks.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_recursion::async_recursion as boxed;
use skep_types::NodeId;
use skep_types::clock::Clock;
use skep_types::gossip::Gossip;
use skep_types::object::{DaemonStop, TaskState};
use skep_types::pace::Pace;
use skep_types::session::SessionAdvice;
use skep_types::spec::{Availability, Role};
use skep_types::sync::lock;
use skep_types::underlay::Probing;
use skep_wire::{GossipHandler, Identity};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinHandle;

use crate::description::Description;
use crate::driver::{addresses, is_out_of_service, wait_for_requests};
use crate::files::{AgentFiles, FileStore};
use crate::load::{LatestLoads, LatestPorts, LatestServices};
use crate::plane::Plane;
use crate::reporter::Reporter;
use crate::session::{self, distinct};
use crate::worker::Worker;
use crate::{Attachments, Executor, HostFacts, Uplink};
use crate::{choice, gossip, load, logs, tunnel, underlay};

const MANAGERS: &str = "managers.json";
/// Max buffered events. The process handles them one by one. A missed role change is repeated in the next session.
const EVENTS: usize = 16;
/// Delay before a failed write is repeated.
const DISK_RETRY: Duration = Duration::from_secs(10);
/// Max time for announcing a stop. It includes the election of a leader, which may have stopped just before.
const ANNOUNCING: Duration = Duration::from_secs(3);

/// Configuration of an agent.
#[derive(Clone)]
pub struct AgentConfig {
    /// ID of this node.
    pub node: NodeId,
    /// Storage for the agent's state.
    pub memory: Arc<dyn FileStore>,
    /// Connections to the managers.
    pub uplink: Arc<dyn Uplink>,
    /// Clock and random numbers.
    pub clock: Arc<dyn Clock>,
    /// Initial managers as `ip:port`. Managers learned earlier are stored on disk.
    pub managers: Vec<(NodeId, String)>,
    /// The manager of this host as `ip:port`. It is always tried, because the leader's list may still have its former address, and the
    /// next list only arrives through a session.
    pub own_manager: Option<String>,
    /// Address of this host's data path, as advertised to other nodes.
    pub addr: Option<Ipv4Addr>,
    /// Expected pace of the swarm. If a manager names another one, the agent replaces its connection.
    pub pace: Pace,
    /// Requested availability.
    pub availability: Availability,
    /// Runs the containers.
    pub executor: Arc<dyn Executor>,
    /// The host's key and network.
    pub host: HostFacts,
}

/// An event that the agent's process must handle.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AgentEvent {
    /// The node's role changed. Its certificate must be renewed.
    RoleChanged(Role),
    /// The list of managers changed.
    Managers(Vec<(NodeId, String)>),
    /// The trusted root certificates changed (PEM).
    Roots(String),
    /// The certificate must be renewed now.
    Renew,
    /// The node was removed from the swarm.
    Removed,
    /// The named machine runs as this node. The agent has stopped.
    Duplicate(String),
}

pub(crate) struct AgentState {
    pub(crate) config: AgentConfig,
    /// Runtime for everything except the session.
    pub(crate) runtime: Handle,
    managers: Mutex<Vec<(NodeId, String)>>,
    /// The manager that an operator has named last.
    introduced: Mutex<Option<String>>,
    /// Latest list from the managers, to be written to disk.
    managers_to_save: watch::Sender<Vec<(NodeId, String)>>,
    /// Latest advice from a manager.
    pub(crate) advice: watch::Sender<Arc<SessionAdvice>>,
    files: AgentFiles,
    events: mpsc::Sender<AgentEvent>,
    pub(crate) connected: watch::Sender<bool>,
    pub(crate) reconnect: watch::Sender<u64>,
    pub(crate) description: Arc<Description>,
    /// Latest load of this host's tasks.
    pub(crate) loads: LatestLoads,
    pub(crate) ports: LatestPorts,
    pub(crate) services: LatestServices,
    pub(crate) goodbye: watch::Sender<bool>,
    /// The leader has stored that this daemon stops.
    pub(crate) has_announced: watch::Sender<bool>,
    /// Attachments of standalone containers to overlay networks.
    pub(crate) attachments: Arc<Attachments>,
    /// Slots for clients that read logs.
    pub(crate) readers: Arc<Semaphore>,
    /// Slots for clients with a tunnel.
    pub(crate) tunnels: Arc<Semaphore>,
    pub(crate) stop: watch::Sender<bool>,
}

impl AgentState {
    pub(crate) fn managers(&self) -> Vec<(NodeId, String)> {
        lock(&self.managers).clone()
    }

    /// Returns the managers in the order in which this node contacts them.
    pub(crate) fn preferred_managers(&self) -> Vec<(NodeId, String)> {
        let mut all = choice::order(self.config.node, self.managers(), &self.advice.borrow().observers);
        for addr in self.config.own_manager.clone().into_iter().chain(lock(&self.introduced).clone()) {
            if all.iter().all(|(_, known)| *known != addr) {
                all.push((NodeId::default(), addr));
            }
        }
        all
    }

    /// Returns the last known pace of the swarm.
    pub(crate) fn pace(&self) -> Pace {
        self.advice.borrow().pace
    }

    pub(crate) fn set_managers(&self, m: Vec<(NodeId, String)>) {
        let m = distinct(m);
        if m.is_empty() || m == self.managers() {
            return;
        }
        self.managers_to_save.send_replace(m.clone());
        lock(&self.managers).clone_from(&m);
        self.emit(AgentEvent::Managers(m));
    }

    /// Adds a manager until the leader sends the complete list.
    pub(crate) fn add_manager(&self, addr: String) {
        let mut known = lock(&self.managers);
        if known.iter().all(|(_, a)| *a != addr) {
            known.push((NodeId::default(), addr));
        }
    }

    pub(crate) fn emit(&self, e: AgentEvent) {
        if self.events.try_send(e).is_err() {
            tracing::warn!("agent: event dropped: too many pending events");
        }
    }
}

/// Writes the list of managers to disk whenever it changes, until the agent ends. The session must not wait for the disk.
async fn save_managers(files: AgentFiles, mut managers: watch::Receiver<Vec<(NodeId, String)>>) {
    while managers.changed().await.is_ok() {
        let latest = managers.borrow_and_update().clone();
        if !files.put_named(MANAGERS, &latest, true) {
            if let Ok(Err(_)) = tokio::time::timeout(DISK_RETRY, managers.changed()).await {
                return;
            }
            managers.mark_changed();
        }
    }
}

/// Receives the reports of other nodes about their tasks while no manager is reachable.
#[derive(Clone)]
pub struct GossipReceiver(Plane);

impl GossipHandler for GossipReceiver {
    fn receive(&self, sender: Identity, gossip: Gossip) {
        self.0.receive_report(sender.node, gossip);
    }
}

/// A running agent. Its tasks keep running when it is dropped.
pub struct Agent {
    inner: Arc<AgentState>,
    plane: Plane,
    pub(crate) reporter: Arc<Reporter>,
    join: JoinHandle<()>,
    /// Work beside the session, which ends with the agent.
    background: [JoinHandle<()>; 6],
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.inner.stop.send_replace(true);
        self.join.abort();
        self.background.iter().for_each(JoinHandle::abort);
        self.inner.attachments.open(false);
    }
}

impl Agent {
    /// Starts an agent and resumes its earlier tasks.
    #[boxed]
    pub async fn start(config: AgentConfig) -> (Self, mpsc::Receiver<AgentEvent>) {
        let files = AgentFiles::new(config.memory.clone());
        let mut managers: Vec<(NodeId, String)> = files.named(MANAGERS).unwrap_or_default();
        managers.extend(config.managers.iter().cloned());
        managers.extend(config.own_manager.clone().map(|addr| (config.node, addr)));
        let (events, rx) = mpsc::channel(EVENTS);
        let (managers_to_save, changed_managers) = watch::channel(Vec::new());
        tokio::spawn(save_managers(files.clone(), changed_managers));
        let description = Arc::new(Description::new(config.uplink.clone(), config.host.clone()));
        let attachments = config.executor.attachments().unwrap_or_default();
        attachments.open(true);
        let advice = SessionAdvice { pace: config.pace, ..SessionAdvice::default() };
        let inner = Arc::new(AgentState {
            config,
            runtime: Handle::current(),
            attachments,
            managers: Mutex::new(distinct(managers)),
            introduced: Mutex::default(),
            managers_to_save,
            advice: watch::channel(Arc::new(advice)).0,
            files: files.clone(),
            events,
            connected: watch::channel(false).0,
            reconnect: watch::channel(0).0,
            description,
            loads: watch::channel(Vec::new()).0,
            ports: watch::channel(Vec::new()).0,
            services: watch::channel(Vec::new()).0,
            goodbye: watch::channel(false).0,
            has_announced: watch::channel(false).0,
            readers: Arc::new(Semaphore::new(logs::CLIENTS)),
            tunnels: Arc::new(Semaphore::new(tunnel::CLIENTS)),
            stop: watch::channel(false).0,
        });
        let worker = Worker::start(inner.config.executor.clone(), inner.config.clock.clone(), files).await;
        let (plane, reporter) = (worker.plane.clone(), worker.reporter.clone());
        let gossip = tokio::spawn(gossip::run(inner.config.uplink.clone(), plane.clone()));
        let describing = tokio::spawn(inner.description.clone().follow(inner.config.executor.clone(), plane.lag.clone()));
        let (executor, clock) = (inner.config.executor.clone(), inner.config.clock.clone());
        let measuring = tokio::spawn(load::follow(inner.loads.clone(), executor.clone(), clock));
        let counting = tokio::spawn(load::follow_ports(inner.ports.clone(), executor.clone()));
        let waking = tokio::spawn(load::follow_services(inner.services.clone(), executor));
        let probing = tokio::spawn(underlay::run(inner.clone(), plane.clone()));
        let runtime = inner.config.executor.session_runtime().unwrap_or_else(Handle::current);
        let join = runtime.spawn(session::run(inner.clone(), worker));
        (Self { inner, plane, reporter, join, background: [gossip, describing, measuring, counting, waking, probing] }, rx)
    }

    /// Returns the receiver for reports of other nodes.
    #[must_use]
    pub fn gossip_receiver(&self) -> GossipReceiver {
        GossipReceiver(self.plane.clone())
    }

    /// Returns the known managers with their node ID and `ip:port`.
    #[must_use]
    pub fn managers(&self) -> Vec<(NodeId, String)> {
        self.inner.managers()
    }

    /// Adds a manager as `ip:port`. It stays the last one to try, because its own list may still have its former address.
    pub fn add_manager(&self, addr: String) {
        *lock(&self.inner.introduced) = Some(addr.clone());
        self.inner.add_manager(addr);
    }

    /// True if a peer that is not down advertises the address.
    #[must_use]
    pub fn has_peer_at(&self, addr: Ipv4Addr) -> bool {
        self.plane
            .applied_plane()
            .borrow()
            .plane
            .peers
            .iter()
            .any(|peer| peer.addr == addr && peer.path.probing != Probing::Down)
    }

    /// Reports a problem with the host's address to the managers. An empty text ends it.
    pub fn report_address(&self, problem: String) {
        self.inner.description.report(|own| own.address_error = problem);
    }

    /// True while the agent has a session with a manager.
    #[must_use]
    pub fn connected(&self) -> watch::Receiver<bool> {
        self.inner.connected.subscribe()
    }

    /// Opens a new session with the current certificate.
    pub fn reconnect(&self) {
        self.inner.reconnect.send_modify(|n| *n += 1);
    }

    /// Sends the host's description to the managers now if it has changed.
    pub fn describe(&self) {
        self.inner.description.refresh();
    }

    /// Removes this host's tasks from all load balancers because the host is shutting down. Returns when no node sends
    /// them requests any more, or after at most six seconds. The tasks keep running.
    #[boxed]
    pub async fn withdraw(&self) {
        let before = self.plane.last_request();
        let mut all = BTreeSet::new();
        let mut tasks = Vec::new();
        for a in self.inner.files.tasks() {
            let mut status = a.task.status.clone();
            if status.state != TaskState::Running || is_out_of_service(&status) || a.networks.is_empty() {
                continue;
            }
            (status.draining, status.timestamp) = (true, self.inner.config.clock.now());
            self.reporter.put(a.task.id, &status);
            self.plane.ended(a.task.id, addresses(&a));
            all.extend(addresses(&a));
            tasks.push(a.task.id);
        }
        if !all.is_empty() {
            // The managers learn about it from the status report. Without managers, the other nodes are informed
            // directly.
            self.plane.wait_until_drained(before).await;
            self.plane.wait_until_announced(&all).await;
            wait_for_requests(&*self.inner.config.executor, &tasks).await;
        }
    }

    /// Reports that this daemon stops, and waits until the leader has stored that. Without an answer, the stop counts as a failure.
    pub async fn announce_stop(&self, stop: DaemonStop) {
        if !*self.inner.connected.borrow() && self.inner.files.tasks().is_empty() {
            return;
        }
        self.inner.description.stop.get_or_init(|| stop);
        // A manager of any release accepts a session only after the leader has stored its description.
        self.reconnect();
        let mut has_announced = self.inner.has_announced.subscribe();
        if tokio::time::timeout(ANNOUNCING, has_announced.wait_for(|done| *done)).await.is_err() {
            tracing::warn!("agent: no manager has received that this daemon stops");
        }
    }

    /// Tells the leader that this node leaves, waiting at most two seconds, and stops the agent.
    #[boxed]
    pub async fn leave(self) {
        if *self.inner.connected.borrow() {
            self.inner.goodbye.send_replace(true);
            let mut connected = self.inner.connected.subscribe();
            // After a timeout, the managers notice the missing heartbeats.
            let _ = tokio::time::timeout(Duration::from_secs(2), connected.wait_for(|c| !*c)).await;
        }
    }
}

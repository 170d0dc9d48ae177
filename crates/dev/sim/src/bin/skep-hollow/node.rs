//! A hollow node: a real agent without disk or kernel, whose containers start at once and do nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::StreamExt;
use skep_agent::{
    Agent, AgentConfig, ContainerEvent, ExecError, Executor, FileStore, ObservedTask, Started, TaskExit, TlsUplink, Uplink,
};
use skep_manager::Manager;
use skep_types::control::Assignment;
use skep_types::dataplane::DataPlane;
use skep_types::file::StoredFile;
use skep_types::host::{LogOptions, LogRecord};
use skep_types::load::TaskLoad;
use skep_types::logs::LogMessage;
use skep_types::object::{ContainerStatus, NodeDescription, OBJECT_FORMAT};
use skep_types::pace::Pace;
use skep_types::session::{AgentMessage, ManagerMessage};
use skep_types::spec::Availability;
use skep_types::sync::lock;
use skep_types::{NodeId, TaskId};
use skep_wire::{Identity, SessionStream, SystemClock, Tls, WireError};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;

use crate::Result;
use crate::managers::LocalManager;
use crate::turns::take_turns;

/// The engine label that distinguishes hollow nodes from real hosts. Its value is `true`.
pub(crate) const LABEL: &str = "hollow";
/// Address of the first node. Real hosts in the swarm drop packets to this range.
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 1);
/// Messages on their way to an agent, as in the server for TLS.
const IN_FLIGHT: usize = 16;
/// Max time until an agent has its first session.
const CONNECTING: Duration = Duration::from_secs(120);

/// The managers that agents can reach through channels, and what all managers have sent to agents besides heartbeats.
#[derive(Default)]
pub(crate) struct Network {
    /// Threads for the agents' ends of sessions.
    pub(crate) threads: Vec<Handle>,
    pub(crate) managers: Mutex<BTreeMap<String, (NodeId, Arc<Manager>)>>,
    /// The pace for which each agent has opened its latest connection.
    pub(crate) paces: Mutex<BTreeMap<NodeId, Pace>>,
    pub(crate) sessions: AtomicU64,
    pub(crate) messages: AtomicU64,
    /// Encoded size of the messages while `counts_bytes` is set.
    pub(crate) bytes: AtomicU64,
    pub(crate) counts_bytes: AtomicBool,
}

impl Network {
    pub(crate) fn add(&self, local: &LocalManager) {
        lock(&self.managers).insert(local.addr.clone(), (local.identity.node, local.manager.clone()));
    }

    fn count(&self, message: &ManagerMessage) {
        match message {
            ManagerMessage::Heartbeat => return,
            ManagerMessage::Welcome { .. } => drop(self.sessions.fetch_add(1, Relaxed)),
            _ => {}
        }
        self.messages.fetch_add(1, Relaxed);
        if self.counts_bytes.load(Relaxed) {
            self.bytes.fetch_add(skep_msgpack::to_vec(message).map_or(0, |bytes| bytes.len() as u64), Relaxed);
        }
    }
}

/// Starts the agent of a node, and waits for its session. Without `tls`, sessions use channels.
pub(crate) async fn start(
    network: Arc<Network>,
    number: u32,
    identity: Identity,
    tls: Option<Tls>,
    pace: Pace,
) -> Result<Agent> {
    let addr = Ipv4Addr::from(u32::from(FIRST_ADDRESS) + number);
    let managers = lock(&network.managers).iter().map(|(addr, (node, _))| (*node, addr.clone())).collect();
    let session = (number as usize).checked_rem(network.threads.len()).map(|index| network.threads[index].clone());
    let config = AgentConfig {
        host: Default::default(),
        node: identity.node,
        memory: Arc::new(NoDisk),
        uplink: Arc::new(CountedUplink { network, identity, addr, tls: tls.map(TlsUplink) }),
        clock: Arc::new(SystemClock),
        managers,
        own_manager: None,
        addr: Some(addr),
        pace,
        availability: Availability::Active,
        executor: Arc::new(HollowHost { number, session, running: watch::Sender::default() }),
    };
    let (agent, mut events) = Agent::start(config).await;
    tokio::spawn(async move { while events.recv().await.is_some() {} });
    let mut connected = agent.connected();
    let waiting = tokio::time::timeout(CONNECTING, connected.wait_for(|is_connected| *is_connected));
    waiting.await.map_err(|_| format!("node {number} got no session within {CONNECTING:?}"))??;
    Ok(agent)
}

struct CountedUplink {
    network: Arc<Network>,
    identity: Identity,
    addr: Ipv4Addr,
    tls: Option<TlsUplink>,
}

impl CountedUplink {
    fn open_channels(&self, addr: &str, outgoing: mpsc::Receiver<AgentMessage>) -> Option<SessionStream> {
        let (_, manager) = lock(&self.network.managers).get(addr)?.clone();
        let handler = manager.handler();
        let identity = self.identity;
        let peer = SocketAddr::from((self.addr, 0));
        let (sender, incoming) = mpsc::channel(IN_FLIGHT);
        manager
            .runtime()
            .spawn(async move { handler.session(identity, peer, Box::pin(ReceiverStream::new(outgoing)), sender).await });
        Some(Box::pin(ReceiverStream::new(incoming).map(Ok)))
    }
}

fn unreachable(addr: &str) -> WireError {
    WireError::Connect {
        addr: addr.to_owned(),
        cause: "hollow nodes have only sessions, with managers of their process".into(),
    }
}

#[async_trait]
impl Uplink for CountedUplink {
    async fn session(
        &self,
        addr: &str,
        outgoing: mpsc::Receiver<AgentMessage>,
        period: Duration,
    ) -> Result<SessionStream, WireError> {
        let incoming = match &self.tls {
            Some(tls) => tls.session(addr, outgoing, period).await?,
            None => self.open_channels(addr, outgoing).ok_or_else(|| unreachable(addr))?,
        };
        lock(&self.network.paces).insert(self.identity.node, period.into());
        let network = self.network.clone();
        Ok(Box::pin(take_turns(incoming).inspect(move |message| message.iter().for_each(|message| network.count(message)))))
    }

    async fn logs(&self, addr: &str, _: mpsc::Receiver<LogMessage>) -> Result<(), WireError> {
        Err(unreachable(addr))
    }
}

struct NoDisk;

impl FileStore for NoDisk {
    fn put(&self, _: &str, _: &[u8], _: bool) -> std::io::Result<()> {
        Ok(())
    }

    fn get(&self, _: &str) -> std::io::Result<Option<Vec<u8>>> {
        Ok(None)
    }

    fn delete(&self, _: &str) -> std::io::Result<()> {
        Ok(())
    }

    fn list(&self, _: &str) -> Vec<String> {
        Vec::new()
    }
}

struct HollowHost {
    session: Option<Handle>,
    number: u32,
    /// Notifies only when a task stops.
    running: watch::Sender<BTreeSet<TaskId>>,
}

fn container(task: TaskId) -> ContainerStatus {
    ContainerStatus { id: format!("{:064x}", { task.0 }), pid: 1, ..ContainerStatus::default() }
}

#[async_trait]
impl Executor for HollowHost {
    fn session_runtime(&self) -> Option<Handle> {
        self.session.clone()
    }

    async fn describe(&self) -> NodeDescription {
        NodeDescription {
            hostname: format!("hollow{}", self.number),
            os: "linux".into(),
            architecture: "x86_64".into(),
            nano_cpus: 4_000_000_000,
            memory: 8 << 30,
            engine_version: env!("CARGO_PKG_VERSION").into(),
            engine_labels: [(LABEL.to_owned(), "true".to_owned())].into(),
            form: OBJECT_FORMAT,
            ..NodeDescription::default()
        }
    }

    async fn set_dataplane(&self, _: DataPlane) -> Result<(), ExecError> {
        Ok(())
    }

    async fn dataplane(&self) -> Option<DataPlane> {
        None
    }

    async fn prepare(&self, assignment: &Assignment) -> Result<ContainerStatus, ExecError> {
        Ok(container(assignment.task.id))
    }

    async fn start(&self, assignment: &Assignment, _: &[Arc<StoredFile>]) -> Result<Started, ExecError> {
        self.running.send_if_modified(|running| {
            running.insert(assignment.task.id);
            false
        });
        Ok(Started { container: container(assignment.task.id), ports: Vec::new() })
    }

    async fn healthy(&self, _: &Assignment) -> Result<ContainerEvent, ExecError> {
        Ok(ContainerEvent::Healthy)
    }

    async fn wait(&self, task: TaskId) -> Result<ContainerEvent, ExecError> {
        // The sender lives as long as `self`.
        let _ = self.running.subscribe().wait_for(|running| !running.contains(&task)).await;
        Ok(ContainerEvent::Ended(TaskExit::default()))
    }

    async fn shutdown(&self, task: TaskId) -> Result<(), ExecError> {
        self.remove(task).await
    }

    async fn remove(&self, task: TaskId) -> Result<(), ExecError> {
        self.running.send_if_modified(|running| running.remove(&task));
        Ok(())
    }

    async fn logs(&self, _: TaskId, _: LogOptions) -> Result<mpsc::Receiver<LogRecord>, ExecError> {
        Ok(mpsc::channel(1).1)
    }

    async fn loads(&self) -> Vec<(TaskId, TaskLoad)> {
        self.running.borrow().iter().map(|task| (*task, TaskLoad::default())).collect()
    }

    async fn observe(&self) -> Vec<ObservedTask> {
        Vec::new()
    }
}

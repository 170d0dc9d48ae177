//! The components of a host that is in a swarm.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use skep_agent::{Agent, AgentConfig, AgentEvent, DirMemory, HostFacts, TlsUplink};
use skep_manager::{DirStorage, HostTimeZones, Manager, ManagerConfig, TlsLinks, Turns};
use skep_types::control::{Code, ControlError};
use skep_types::gossip::PORT;
use skep_types::hostport;
use skep_wire::{Server, SystemClock, Tls};
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::SwarmNode;
use crate::address::is_own;
use crate::error::internal;
use crate::files::NodeRecord;
use crate::keys::Keys;
use crate::local::{HostUplink, LocalManager};
use crate::node::NodeContext;
use crate::runtime::ManagerRuntime;

/// Max time until a manager that was just stopped releases its port.
const BIND_TIMEOUT: Duration = Duration::from_secs(2);

/// Delay before opening the port for other nodes is retried.
const BIND_RETRY: Duration = Duration::from_secs(1);

/// Max connections that wait to be accepted: the agents of a lost manager arrive together. The kernel's default limit is the same.
const BACKLOG: u32 = 4096;

/// Listens on the first address of a name that this host has.
async fn bind(addr: &str) -> std::io::Result<TcpListener> {
    bind_first(tokio::net::lookup_host(addr).await?)
}

fn bind_first(addresses: impl IntoIterator<Item = SocketAddr>) -> std::io::Result<TcpListener> {
    let mut last = std::io::ErrorKind::AddrNotAvailable.into();
    for addr in addresses {
        match bind_to(addr) {
            // The caller waits for an address in use. Otherwise a restart could move the listener to another one.
            Err(error) if error.kind() != std::io::ErrorKind::AddrInUse => last = error,
            result => return result,
        }
    }
    Err(last)
}

fn bind_to(addr: SocketAddr) -> std::io::Result<TcpListener> {
    let socket = if addr.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(addr)?;
    socket.listen(BACKLOG)
}

async fn listen(addr: &str) -> Result<TcpListener, ControlError> {
    let until = Instant::now() + BIND_TIMEOUT;
    loop {
        match bind(addr).await {
            Ok(l) => return Ok(l),
            Err(e) if e.kind() == std::io::ErrorKind::AddrInUse && Instant::now() < until => {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            Err(e) => return Err(internal("listen for swarm connections", format!("could not bind to {addr}: {e}"))),
        }
    }
}

/// A manager and the server for its connections.
pub(crate) struct ManagerPart {
    pub(crate) manager: Arc<Manager>,
    server: Server,
    /// Accepts sessions of this host's agent.
    local: Option<Arc<LocalManager>>,
    /// Runs the manager and its server. Dropped last.
    _runtime: ManagerRuntime,
}

impl ManagerPart {
    /// Opens the listen port and starts the manager.
    pub(crate) async fn start(shared: &NodeContext, disk: &NodeRecord, keys: &Keys, tls: &Tls) -> Result<Self, ControlError> {
        let runtime = ManagerRuntime::start()?;
        let config = {
            let _context = runtime.enter();
            ManagerConfig { turns: runtime.turns(), ..Self::config(shared, disk, keys, tls)? }
        };
        crate::backup::save_before_upgrade(&shared.files, &config, keys).await?;
        let (listen_at, advertised, tls, local) =
            (disk.listen.clone(), disk.advertise.clone(), tls.clone(), Arc::clone(&shared.local));
        let started = runtime.run(async move {
            let listener = listen(&listen_at).await?;
            let manager = Arc::new(Manager::start(config).await.map_err(|e| ControlError::new(Code::Internal, e.to_string()))?);
            let server =
                Server::start(listener, tls, manager.handler()).map_err(|e| internal("listen for swarm connections", e))?;
            let local = local.serve(&advertised, manager.handler());
            Ok((manager, server, local))
        });
        let (manager, server, local) = started.await?;
        if !shared.files.has_current_log() {
            // Without the mark, the next start only reads the log twice.
            let _ = shared.files.mark_log_as_current();
        }
        Ok(Self { manager, server, local, _runtime: runtime })
    }

    /// Returns the configuration of this host's manager.
    pub(crate) fn config(
        shared: &NodeContext,
        disk: &NodeRecord,
        keys: &Keys,
        tls: &Tls,
    ) -> Result<ManagerConfig, ControlError> {
        Ok(ManagerConfig {
            storage: Arc::new(DirStorage::new(shared.files.raft())),
            keys: keys.ring()?,
            node: disk.node,
            raft_id: disk.raft_id,
            addr: disk.advertise.clone(),
            links: Arc::new(TlsLinks::new(tls.clone())),
            clock: Arc::new(SystemClock),
            root_pem: keys.root().to_owned(),
            snapshot_every: 10_000,
            observer: None,
            events: Some(shared.events.clone()),
            secrets: shared.secrets.clone(),
            scale_sources: shared.scale_sources.clone(),
            prober: shared.prober.clone(),
            zones: Arc::new(HostTimeZones),
            alerts: shared.alerts.clone(),
            authority: shared.authority.clone(),
            backups: shared.backups.clone(),
            turns: Turns::new(Instant::now()),
        })
    }

    /// Stops the server and the manager, and closes its log.
    pub(crate) async fn stop(self) {
        // The server is still running, so pending calls to this leader receive their responses.
        self.manager.hand_over().await;
        drop((self.server, self.local));
        self.manager.stop().await;
    }
}

/// All components that this host runs for its swarm.
pub(crate) struct RunningNode {
    pub(crate) disk: NodeRecord,
    pub(crate) keys: Keys,
    pub(crate) tls: Tls,
    pub(crate) agent: Agent,
    pub(crate) manager: Option<ManagerPart>,
    /// Stops when it is dropped.
    pub(crate) _peers: PeerServer,
}

impl RunningNode {
    /// Stops all components. Files and containers are kept.
    pub(crate) async fn stop(self) {
        drop(self.agent);
        if let Some(manager) = self.manager {
            manager.stop().await;
        }
    }
}

/// Receives reports and volumes of other nodes, and sends them images. Stops when dropped.
pub(crate) struct PeerServer(JoinHandle<()>);

impl Drop for PeerServer {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl PeerServer {
    /// Starts the server as soon as its port is free. Startup does not wait for it, because nodes repeat their reports and requests.
    pub(crate) fn open(shared: &Arc<NodeContext>, agent: &Agent, tls: &Tls) -> Self {
        let node = SwarmNode { shared: Arc::clone(shared) };
        let (receiver, tls) = (agent.gossip_receiver(), tls.clone());
        let (images, volumes) = (node.image_handler(), node.volume_handler());
        Self(tokio::spawn(async move {
            let mut warned = false;
            loop {
                let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)).await;
                let serve = |l| Server::start_peer(l, tls.clone(), Arc::new(receiver.clone()), images.clone(), volumes.clone());
                match listener.and_then(serve) {
                    Ok(_server) => return std::future::pending().await,
                    Err(error) if warned => tracing::debug!(%error, "swarm: cannot listen for other nodes, retrying"),
                    Err(error) => {
                        warned = true;
                        tracing::info!(%error, port = PORT, "swarm: cannot listen for other nodes, retrying");
                    }
                }
                tokio::time::sleep(BIND_RETRY).await;
            }
        }))
    }
}

/// Starts the agent of this host. A manager's own address is the first one that it contacts.
pub(crate) async fn start_agent(
    shared: &NodeContext,
    disk: &NodeRecord,
    tls: &Tls,
) -> Result<(Agent, mpsc::Receiver<AgentEvent>), ControlError> {
    let advertised = hostport::split(&disk.advertise).0.parse().ok();
    let translated = disk.data_path.into_iter().chain(advertised).filter(|addr| !is_own(*addr));
    // Another machine may have got an address that this host has lost.
    let translated = translated.filter(|addr| !disk.has_had_address || disk.data_path != Some(*addr));
    let listening = hostport::split(&disk.listen).0.parse().ok().filter(|addr: &IpAddr| !addr.is_unspecified());
    tls.set_translated(translated.clone().map(IpAddr::from), listening.unwrap_or(Ipv4Addr::LOCALHOST.into()));
    let memory = DirMemory::open(&shared.files.worker()).map_err(|e| internal("create the agent's directory", e))?;
    let config = AgentConfig {
        node: disk.node,
        memory: Arc::new(memory),
        uplink: Arc::new(HostUplink { remote: TlsUplink(tls.clone()), local: Arc::clone(&shared.local) }),
        clock: Arc::new(SystemClock),
        managers: disk.managers.clone(),
        own_manager: (disk.role == skep_types::spec::Role::Manager).then(|| disk.advertise.clone()),
        addr: disk.data_path,
        pace: disk.pace,
        availability: disk.availability,
        executor: shared.executor.clone(),
        host: HostFacts {
            key: crate::identity::key(shared),
            is_translated: translated.clone().any(|addr| disk.data_path == Some(addr)),
            underlay: shared.underlay.clone(),
        },
    };
    Ok(Agent::start(config).await)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn foreign_addresses_are_skipped_but_busy_ones_are_not() {
        let [foreign, own] = [[203, 0, 113, 77], [127, 0, 0, 1]].map(|ip| SocketAddr::from((ip, 0)));
        let listener = bind_first([foreign, own]).unwrap();
        let busy = listener.local_addr().unwrap();
        assert_eq!(busy.ip(), own.ip());
        assert_eq!(bind_first([busy, own]).unwrap_err().kind(), std::io::ErrorKind::AddrInUse);
    }
}

//! Starts real managers, each with its own threads, log on disk and TLS server.

use std::io::{BufRead, BufReader};
use std::net::Ipv4Addr;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use skep_manager::{Bootstrap, DirStorage, HostTimeZones, KeyRing, LogKey, Manager, ManagerConfig, TlsLinks, Turns};
use skep_pki::{JoinToken, RootCa};
use skep_types::clock::Clock;
use skep_types::control::CertificateRequest;
use skep_types::pace::Pace;
use skep_types::spec::{Availability, ClusterSpec, Role};
use skep_types::{ClusterId, Ipv4Net, NodeId, Secret};
use skep_wire::{Credentials, Identity, Server, SystemClock, Tls, fetch_root, request_certificate};
use tempfile::TempDir;
use tokio::net::TcpSocket;
use tokio::sync::broadcast;

use crate::Result;
use crate::node::{self, Network};
use crate::usage::{FOLLOWER, LEADER, Threads};

/// Number of a manager's threads, as in the daemon on a host with up to 11 cores.
const THREADS: usize = 2;
/// Max connections that wait to be accepted, as in the daemon.
const BACKLOG: u32 = 4096;
/// Events that wait for the benchmark. A transaction has at most a few thousand.
const EVENTS: usize = 1 << 16;

/// A manager in this process. Dropping it is like killing its daemon.
pub(crate) struct LocalManager {
    _threads: Threads,
    pub(crate) manager: Arc<Manager>,
    pub(crate) identity: Identity,
    pub(crate) tls: Tls,
    pub(crate) addr: String,
    pub(crate) events: broadcast::Sender<skep_types::container::Event>,
    _server: Server,
    _log: TempDir,
}

impl LocalManager {
    async fn start(name: &str, listen: Ipv4Addr, identity: Identity, credentials: Credentials) -> Result<Self> {
        let threads = Threads::start(name, THREADS)?;
        let runtime = tokio::runtime::Handle::clone(&threads);
        let start = async move {
            let socket = TcpSocket::new_v4()?;
            socket.bind((listen, 0).into())?;
            let listener = socket.listen(BACKLOG)?;
            let addr = listener.local_addr()?.to_string();
            let (tls, log, events) =
                (Tls::new(&credentials)?, TempDir::with_prefix("skep-hollow-")?, broadcast::Sender::new(EVENTS));
            let config = ManagerConfig {
                storage: Arc::new(DirStorage::new(log.path())),
                keys: KeyRing { current: LogKey::new([7; 32]), older: vec![] },
                node: identity.node,
                raft_id: identity.node.0 as u64,
                addr: addr.clone(),
                links: Arc::new(TlsLinks::new(tls.clone())),
                clock: Arc::new(SystemClock),
                root_pem: credentials.root,
                snapshot_every: ClusterSpec::default().snapshot_interval,
                observer: None,
                events: Some(events.clone()),
                secrets: None,
                scale_sources: None,
                prober: None,
                zones: Arc::new(HostTimeZones),
                alerts: None,
                authority: None,
                backups: None,
                turns: Turns::new(tokio::time::Instant::now()),
            };
            let manager = Arc::new(Manager::start(config).await?);
            let server = Server::start(listener, tls.clone(), manager.handler())?;
            Result::Ok(Self { _threads: threads, manager, identity, tls, addr, events, _server: server, _log: log })
        };
        runtime.spawn(start).await?
    }

    /// Creates a swarm with the default settings. Returns its leader, and what further managers need.
    pub(crate) async fn first(listen: Ipv4Addr) -> Result<(Self, Invitation)> {
        let root = RootCa::create(SystemTime::now())?;
        let clock: &dyn Clock = &SystemClock;
        let identity = Identity { node: NodeId(clock.new_id()), role: Role::Manager, cluster: ClusterId(clock.new_id()) };
        let (key, request) = skep_pki::key_pair()?;
        let chain = root.issue(&request, &identity, SystemTime::now(), Duration::from_secs(24 * 3600))?;
        let first = Self::start(LEADER, listen, identity, Credentials { root: root.cert_pem().to_owned(), chain, key }).await?;
        let swarm = Bootstrap {
            cluster: identity.cluster,
            spec: ClusterSpec::default(),
            root_key: root.key_pem().to_owned(),
            address_pools: (vec![Ipv4Net::new([10, 0, 0, 0].into(), 8)], 24),
            data_path_port: 4789,
            availability: Availability::Drain,
            unlock_key: Secret::default(),
        };
        first.manager.bootstrap(swarm).await?;
        let token = first.manager.store().cluster().ok_or("the swarm was not created")?.manager_token.clone();
        let invitation = Invitation { token, addr: first.addr.clone() };
        Ok((first, invitation))
    }

    /// Adds a manager with a vote.
    pub(crate) async fn join(listen: Ipv4Addr, Invitation { token, addr }: &Invitation) -> Result<Self> {
        let root = fetch_root(addr, &JoinToken::parse(token)?).await?.pem;
        let (key, csr) = skep_pki::key_pair()?;
        let request = CertificateRequest {
            csr,
            token: token.clone(),
            availability: Availability::Drain,
            expired: String::new(),
            returning: None,
        };
        let issued = request_certificate(addr, &root, request).await??;
        let identity = Identity { node: issued.node, role: issued.role, cluster: issued.cluster };
        let joined = Self::start(FOLLOWER, listen, identity, Credentials { root, chain: issued.chain, key }).await?;
        joined.manager.join(std::slice::from_ref(addr)).await?;
        Ok(joined)
    }
}

/// The token for managers, and the address of the leader.
pub(crate) struct Invitation {
    token: String,
    addr: String,
}

/// The process of a leader. It ends when its input is closed, so also if the benchmark is killed.
pub(crate) struct LeaderProcess(pub(crate) Child);

impl LeaderProcess {
    pub(crate) fn start(listen: Ipv4Addr) -> Result<(Self, Invitation)> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["--leader-process", "--listen", &listen.to_string()]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = Self(command.spawn()?);
        let mut line = String::new();
        BufReader::new(process.0.stdout.take().ok_or("the leader has no output")?).read_line(&mut line)?;
        let (token, addr) = line.trim().split_once(' ').ok_or("the process of the leader did not start")?;
        Ok((process, Invitation { token: token.to_owned(), addr: addr.to_owned() }))
    }
}

impl Drop for LeaderProcess {
    fn drop(&mut self) {
        // This closes the input first.
        let _ = self.0.wait();
    }
}

/// Runs the leader in a [`LeaderProcess`], until standard input is closed.
pub(crate) async fn lead(listen: Ipv4Addr) -> Result {
    let (leader, invitation) = LocalManager::first(listen).await?;
    let network = Arc::new(Network::default());
    network.add(&leader);
    let _agent = node::start(network, 0, leader.identity, Some(leader.tls.clone()), Pace::FASTEST).await?;
    println!("{} {}", invitation.token, invitation.addr);
    tokio::task::spawn_blocking(|| std::io::stdin().lines().next()).await?;
    Ok(())
}

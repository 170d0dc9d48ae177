//! Starts and stops a manager. None of its tasks keeps running after [`Manager::stop`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_recursion::async_recursion as boxed;
use skep_plan::allocate;
use skep_raft::{KeyRing, LogKey, Member, MemberAddress, Raft, RaftConfig, Storage, Turns, spawn};
use skep_state::{Op, Store};
use skep_types::clock::Clock;
use skep_types::container::Event;
use skep_types::control::{Code, ControlError, ControlRequest, ControlResponse, IssuedCertificate};
use skep_types::host::LogOptions;
use skep_types::logs::{LogItem, LogTarget};
use skep_types::object::{Cluster, ManagerStatus, Meta, Network, Node, OBJECT_FORMAT, TlsInfo};
use skep_types::spec::{Availability, ClusterSpec, NetworkSpec, Role};
use skep_types::watch::ManagerGroup;
use skep_types::{ClusterId, Ipv4Net, NetworkId, NodeId, Secret};
use skep_wire::{ControlAnswer, ControlCall, Handler};
use tokio::runtime::Handle;
use tokio::sync::{broadcast, mpsc, watch};
use tokio::time::Instant;

use crate::dispatch;
use crate::error::{not_a_manager, rpc};
use crate::events::EventPublisher;
use crate::handler::ManagerHandler;
use crate::links::{Contacts, Links, RaftLinks};
use crate::presence::{self, LastHeard};
use crate::scale_sources::ScaleSources;
use crate::shared::Shared;
use crate::tables::Tables;
use crate::topics::Topic;
use crate::zones::TimeZones;
use crate::{
    AlertSender, CertificateAuthority, ManagerError, Observer, Prober, SecretDrivers, ca, leader, logs, reachability, reads,
    statuses, tunnel,
};

/// Everything that a manager needs to start.
#[derive(Clone)]
pub struct ManagerConfig {
    /// Storage of the raft log.
    pub storage: Arc<dyn Storage>,
    /// Keys that encrypt the log.
    pub keys: KeyRing,
    /// The id of this node.
    pub node: NodeId,
    /// The raft id of this member; a new random one for each join.
    pub raft_id: u64,
    /// The address at which other managers reach this one, `ip:port`.
    pub addr: String,
    /// Connections to other managers.
    pub links: Arc<dyn Links>,
    /// Clock and random numbers.
    pub clock: Arc<dyn Clock>,
    /// The cluster's root certificate, PEM.
    pub root_pem: String,
    /// Number of log entries between two snapshots.
    pub snapshot_every: u64,
    /// Notified of every step; used by the simulator.
    pub observer: Option<Arc<dyn Observer>>,
    /// Receives events about nodes, services, networks, secrets and configs.
    pub events: Option<broadcast::Sender<Event>>,
    /// Drivers for secrets that are stored outside of the cluster.
    pub secrets: Option<Arc<dyn SecretDrivers>>,
    /// Reads the numbers that services follow. `None` if they cannot be read.
    pub scale_sources: Option<Arc<dyn ScaleSources>>,
    /// Sends the requests by which deploys are judged.
    pub prober: Option<Arc<dyn Prober>>,
    /// Time zones of scheduled jobs.
    pub zones: Arc<dyn TimeZones>,
    /// Sends alerts.
    pub alerts: Option<Arc<dyn AlertSender>>,
    /// Requests certificates for host names. `None` if this manager cannot do so.
    pub authority: Option<Arc<dyn CertificateAuthority>>,
    /// Backs up the stacks, and reads the backups of other swarms.
    pub backups: Option<Arc<dyn crate::SwarmBackups>>,
    /// Moments for periodic work.
    pub turns: Turns,
}

/// Parameters of a new swarm.
#[derive(Debug, Clone)]
pub struct Bootstrap {
    /// The cluster id.
    pub cluster: ClusterId,
    /// The cluster's settings.
    pub spec: ClusterSpec,
    /// The private key of the root certificate, PEM.
    pub root_key: String,
    /// Address pools of the cluster's networks, and the prefix length of their subnets.
    pub address_pools: (Vec<Ipv4Net>, u8),
    /// The UDP port of VXLAN.
    pub data_path_port: u16,
    /// Availability of the first node.
    pub availability: Availability,
    /// The unlock key (`SWMKEY-1-…`) if managers are to be locked, otherwise empty.
    pub unlock_key: Secret,
}

/// A running manager. Stops when dropped.
pub struct Manager {
    pub(crate) shared: Arc<Shared>,
    runtime: Handle,
}

impl std::fmt::Debug for Manager {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Manager({})", self.shared.config.node)
    }
}

impl Drop for Manager {
    fn drop(&mut self) {
        self.shared.stop.send_replace(true);
    }
}

impl Manager {
    /// Starts a manager from its storage. A new manager becomes active with [`Manager::bootstrap`] or
    /// [`Manager::join`].
    ///
    /// # Errors
    /// [`ManagerError::Open`] if the log cannot be read.
    #[boxed]
    pub async fn start(config: ManagerConfig) -> Result<Self, ManagerError> {
        let publisher = config.events.clone().map(|out| EventPublisher { out, since: config.clock.now() });
        let tables = Arc::new(Tables::new(config.observer.clone(), publisher));
        let (links, clock) = (config.links.clone(), config.clock.clone());
        let contacts = Arc::new(Contacts::default());
        let way = RaftLinks { links: links.clone(), contacts: contacts.clone(), from: config.raft_id };
        let mut rc = RaftConfig::new(config.raft_id);
        // Set from the cluster's settings; see `follow_settings`.
        rc.snapshot_every = u64::MAX;
        rc.older_disks = config.observer.is_none();
        rc.turns = config.turns;
        let snapshot_every = config.snapshot_every.max(100);
        let raft = Raft::open(rc, config.storage.clone(), config.keys.clone(), Arc::new(way), tables.clone()).await?;
        raft.set_snapshot_every(snapshot_every);
        let (tx, rx) = mpsc::channel(statuses::QUEUE);
        let shared = Arc::new(Shared {
            config,
            raft,
            tables,
            clock,
            links,
            contacts,
            leading: watch::channel(None).0,
            hint: std::sync::Mutex::default(),
            membership: tokio::sync::Mutex::default(),
            started: Instant::now(),
            began: std::sync::Mutex::default(),
            handed_over: std::sync::Mutex::default(),
            attached: watch::channel(false).0,
            sessions: LastHeard::default(),
            timers: Default::default(),
            received: LastHeard::default(),
            heard: LastHeard::default(),
            data: LastHeard::default(),
            steady: Default::default(),
            advice: watch::channel(Arc::default()).0,
            loads: Default::default(),
            records: Default::default(),
            images: Default::default(),
            known_nodes: Default::default(),
            rivals: Default::default(),
            measurements: Default::default(),
            mailboxes: Default::default(),
            progress: Default::default(),
            barrier: Default::default(),
            turns: Default::default(),
            host_turns: Default::default(),
            logs: Default::default(),
            tunnels: Default::default(),
            secret_requests: tokio::sync::Semaphore::new(dispatch::MAX_SECRET_REQUESTS),
            statuses: tx,
            planning: Default::default(),
            forecasting: Default::default(),
            alerting: Default::default(),
            deploying: Default::default(),
            certifying: Default::default(),
            moves: Default::default(),
            backup_requested: Default::default(),
            standbys: Default::default(),
            group: watch::channel(ManagerGroup::default()).0,
            stop: watch::channel(false).0,
        });
        spawn(leader::run(shared.clone()));
        spawn(presence::run(shared.clone()));
        spawn(crate::alerts::quorum::run(shared.clone()));
        spawn(statuses::run(shared.clone(), rx));
        let (reader, mut stop) = (shared.clone(), shared.stop.subscribe());
        spawn(async move {
            tokio::select! {
                biased;
                _ = stop.wait_for(|stopped| *stopped) => {}
                () = reader.mailboxes.run(&reader.tables, &reader.progress) => {}
            }
        });
        spawn(follow_settings(shared.clone()));
        if let Some(out) = shared.config.events.clone() {
            spawn(reachability::run(shared.clone(), out));
        }
        Ok(Self { shared, runtime: Handle::current() })
    }

    /// Creates a new swarm with this node as its first manager.
    ///
    /// # Errors
    /// [`ManagerError::Bootstrap`].
    #[boxed]
    pub async fn bootstrap(&self, b: Bootstrap) -> Result<(), ManagerError> {
        let fail = |e: &dyn std::fmt::Display| ManagerError::Bootstrap(e.to_string());
        let c = &self.shared.config;
        let me = MemberAddress { id: c.raft_id, node_id: c.node.to_string(), addr: c.addr.clone() };
        self.shared.raft.initialize(&me).await.map_err(|e| fail(&e))?;
        let mut leadership = self.shared.raft.leadership();
        let elected = leadership.wait_for(|l| l.is_leader);
        tokio::time::timeout(Duration::from_secs(10), elected)
            .await
            .map_err(|_| fail(&"no leader within 10 s"))?
            .map_err(|e| fail(&e))?;
        let (pools, size) = b.address_pools;
        let subnet = allocate::ingress_subnet(&Store::default(), &pools, size).map_err(|e| fail(&e))?;
        let gateway = subnet.nth(1).ok_or_else(|| fail(&"the address pool is too small"))?;
        let token = |secret| skep_pki::JoinToken::new(&c.root_pem, secret).map(|t| t.to_string());
        let cluster = Cluster {
            id: b.cluster,
            meta: Meta::default(),
            spec: b.spec,
            root_ca_cert: c.root_pem.clone(),
            root_ca_key: b.root_key.into(),
            worker_token: token(self.shared.clock.random()).map_err(|e| fail(&e))?,
            manager_token: token(self.shared.clock.random()).map_err(|e| fail(&e))?,
            address_pools: pools,
            subnet_size: size,
            data_path_port: b.data_path_port,
            intermediate: String::new(),
            root_rotation: None,
            last_forced_rotation: 0,
            unlock_key: b.unlock_key,
            blacklist: BTreeMap::new(),
            limited_tokens: Vec::new(),
            stack_keys: Vec::new(),
            page_access: Vec::new(),
            trusted_proxies: Vec::new(),
            entry_nodes: Vec::new(),
            lost_volumes: Vec::new(),
            lost_holders: BTreeMap::new(),
            restored_at: None,
            // No node can join before the guard. The leader ends it for the setting `never`.
            tunnel: skep_types::underlay::SwarmTunnel { guards_public_links: true, ..Default::default() },
            way_in: Box::default(),
            recovery: None,
            tls: TlsInfo::default(),
        };
        // The first ingress network always supports IPv4 and IPv6, because there is no way to configure it at this
        // point.
        let spec = NetworkSpec { name: "ingress".into(), ingress: true, ipv6: true, ..NetworkSpec::default() };
        let v6 = allocate::side6(&Store::default(), b.cluster, &spec, subnet).map_err(|e| fail(&e))?;
        let ingress = Network {
            id: NetworkId(self.shared.clock.new_id()),
            meta: Meta::default(),
            spec,
            subnet,
            gateway,
            vni: 4096,
            v6: Some(v6),
        };
        let status = ManagerStatus { raft_id: c.raft_id, addr: c.addr.clone() };
        let node = Node { manager: Some(status), ..Node::new(c.node, Role::Manager, b.availability) };
        let ops = vec![Op::PutCluster(Box::new(cluster)), Op::PutNetwork(Box::new(ingress)), Op::PutNode(Box::new(node))];
        self.shared.write_ops(ops).await.map_err(|e| fail(&e))
    }

    /// Requests from the swarm's managers in turn to add this one, and retries while there is no leader.
    ///
    /// # Errors
    /// [`ManagerError::Join`] with the error of the last manager that was contacted.
    #[boxed]
    pub async fn join(&self, managers: &[String]) -> Result<(), ManagerError> {
        let c = &self.shared.config;
        let call = ControlCall::JoinRaft { node: c.node, raft_id: c.raft_id, addr: c.addr.clone(), format: OBJECT_FORMAT };
        let end = tokio::time::Instant::now() + Duration::from_secs(18);
        let unavailable = |text: String| rpc(Code::Unavailable, text);
        let mut last = unavailable("no other manager is known".to_owned());
        let mut queue: Vec<String> = managers.iter().filter(|m| **m != c.addr).cloned().collect();
        let mut at = 0;
        while tokio::time::Instant::now() < end && !queue.is_empty() {
            let addr = queue[at % queue.len()].clone();
            at += 1;
            match self.shared.links.control(&addr, call.clone(), Duration::from_secs(16)).await {
                Ok(ControlAnswer::Joined) => return Ok(()),
                Ok(ControlAnswer::NotLeader { leader: Some(l) }) => {
                    // Ask the leader next. The list stays bounded, because it contains each address only once.
                    queue.retain(|a| *a != l);
                    queue.insert(0, l);
                    at = 0;
                }
                Ok(ControlAnswer::Error(e)) if e.code == Code::FailedPrecondition => return Err(ManagerError::Join(e)),
                Ok(ControlAnswer::Error(e)) => last = e,
                Ok(_) => last = unavailable(format!("{addr} does not know a leader")),
                Err(e) => last = unavailable(e.to_string()),
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Err(ManagerError::Join(last))
    }

    /// Finds out which member answers at an address, and uses that address until the leader stores one.
    #[boxed]
    pub async fn locate(&self, addr: &str) {
        let shared = &self.shared;
        let others =
            self.members().into_iter().filter(|member| member.peer.id != shared.config.raft_id && member.peer.addr != addr);
        let attempts = others.map(|member| async move {
            let peer = MemberAddress { addr: addr.to_owned(), ..member.peer };
            if shared.knock(&peer).await.is_ok() {
                shared.raft.try_address(peer.id, addr);
            }
        });
        futures_util::future::join_all(attempts).await;
    }

    /// Updates the address of this manager, which is already a member, in the swarm.
    ///
    /// # Errors
    /// [`ManagerError::Join`] if there is no leader or it rejects the change.
    #[boxed]
    pub async fn report_address(&self) -> Result<(), ManagerError> {
        let c = &self.shared.config;
        let known = |m: &Member| m.peer.id == c.raft_id && m.peer.addr == c.addr;
        // The local tables may be outdated, but only this manager changes its own address.
        let noted = self.shared.store().node(c.node).is_some_and(|n| n.manager.as_ref().is_some_and(|m| m.addr == c.addr));
        if noted && self.members().iter().any(known) {
            return Ok(());
        }
        let call = ControlCall::JoinRaft { node: c.node, raft_id: c.raft_id, addr: c.addr.clone(), format: OBJECT_FORMAT };
        let mut stop = self.shared.stop.subscribe();
        let answer = tokio::select! {
            biased;
            _ = stop.wait_for(|stopped| *stopped) => return Err(ManagerError::Join(rpc(Code::Unavailable, "this manager is stopping"))),
            a = self.shared.call(call) => a,
        };
        match answer {
            Ok(ControlAnswer::Joined) => Ok(()),
            Ok(ControlAnswer::Error(e)) | Err(e) => Err(ManagerError::Join(e)),
            Ok(_) => Err(ManagerError::Join(rpc(Code::Internal, "unexpected answer from the leader"))),
        }
    }

    /// Returns the runtime in which this manager was started.
    #[must_use]
    pub fn runtime(&self) -> &Handle {
        &self.runtime
    }

    /// Returns the handler for the wire server.
    #[must_use]
    pub fn handler(&self) -> Arc<dyn Handler> {
        Arc::new(ManagerHandler(self.shared.clone()))
    }

    /// Executes a request on the leader, which may be this manager.
    ///
    /// # Errors
    /// [`ControlError`] with the message for the client.
    #[boxed]
    pub async fn call(&self, request: ControlRequest) -> Result<ControlResponse, ControlError> {
        self.call_for("", request).await
    }

    /// Like [`Manager::call`], with the name of the client for the timeline of the swarm.
    ///
    /// # Errors
    /// See [`Manager::call`].
    #[boxed]
    pub async fn call_for(&self, client: &str, request: ControlRequest) -> Result<ControlResponse, ControlError> {
        if let Some(response) = reads::answer(&self.shared, &request).await? {
            return Ok(response);
        }
        let call = crate::client::call(request, client, &self.shared.hostname());
        match self.shared.call(call).await? {
            ControlAnswer::Response(r) => Ok(*r),
            ControlAnswer::Error(e) => Err(e),
            _ => Err(rpc(Code::Internal, "unexpected answer from the leader")),
        }
    }

    /// Returns the session of the web page with these keys, as far as this manager knows.
    #[must_use]
    pub fn page_session(&self, keys: &[[u8; 32]; 2]) -> Option<skep_types::page::PageAccess> {
        crate::page_access::find(&self.shared.store(), keys, self.shared.clock.now())
    }

    /// Whether an error means that this node is no longer a manager. The node itself may be the last one to learn about
    /// it.
    #[must_use]
    pub fn is_demotion(&self, refusal: &ControlError) -> bool {
        *refusal == not_a_manager(self.shared.config.node)
    }

    /// Opens a stream of task logs from all nodes that have them.
    ///
    /// # Errors
    /// [`ControlError`] if the service or task does not exist, or if there is no quorum.
    #[boxed]
    pub async fn logs(&self, target: &LogTarget, options: LogOptions) -> Result<mpsc::Receiver<LogItem>, ControlError> {
        logs::open(&self.shared, target, options).await
    }

    /// Opens a tunnel to the container of a task on any node. It serves the Engine API for this container only.
    ///
    /// # Errors
    /// [`ControlError`] if the task does not exist or is not running, if its node does not respond, or if there is no
    /// quorum.
    #[boxed]
    pub async fn tunnel(&self, task: &str) -> Result<tokio::io::DuplexStream, ControlError> {
        tunnel::open(&self.shared, task).await
    }

    /// Opens a tunnel for inspecting the network of a node. It serves the `/skep/v1/network/…` endpoints.
    ///
    /// # Errors
    /// [`ControlError`] if the node does not exist, is not ready or does not respond, or if there is no quorum.
    #[boxed]
    pub async fn network_tunnel(&self, node: &str) -> Result<tokio::io::DuplexStream, ControlError> {
        tunnel::network(&self.shared, node).await
    }

    /// Issues a certificate for this node from the local tables. This is needed when the certificates of all managers
    /// expired while they were off: then no leader can be elected to issue one. It grants nothing new, because the
    /// root's private key is on this manager's disk. `csr` is PEM.
    ///
    /// # Errors
    /// [`ControlError`] if the tables do not contain this node, or are not available within a few seconds.
    #[boxed]
    pub async fn reissue(&self, csr: &str) -> Result<IssuedCertificate, ControlError> {
        let mut changed = self.watch();
        let there = async { while self.store().cluster().is_none() && changed.changed().await.is_ok() {} };
        // On a timeout, the call below reports what is missing.
        let _ = tokio::time::timeout(Duration::from_secs(5), there).await;
        ca::renew(&self.shared, self.shared.config.node, csr)
    }

    /// True if this manager is the leader.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.shared.raft.leadership().borrow().is_leader
    }

    /// The local tables, which may be behind those of the leader.
    #[must_use]
    pub fn store(&self) -> Arc<Store> {
        self.shared.store()
    }

    /// Encrypts the log and the snapshots with a new key; see [`Raft::rotate_key`].
    ///
    /// # Errors
    /// [`ManagerError::Open`] if a write fails. The previous keys are then still needed.
    #[boxed]
    pub async fn rotate_key(&self, key: LogKey) -> Result<(), ManagerError> {
        Ok(self.shared.raft.rotate_key(key).await?)
    }

    /// Notifies of every change of the tables.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.shared.tables.watch()
    }

    /// Reports the state of the managers. It is up to date within a second while this manager publishes events.
    #[must_use]
    pub fn group(&self) -> watch::Receiver<ManagerGroup> {
        self.shared.group.subscribe()
    }

    /// Becomes true when another manager reports that this one was permanently removed from raft.
    #[must_use]
    pub fn removed(&self) -> watch::Receiver<bool> {
        self.shared.raft.removed()
    }

    /// Completes when raft has stopped, after [`Manager::stop`] or because of an error.
    pub fn ended(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut leadership = self.shared.raft.leadership();
        async move { while leadership.changed().await.is_ok() {} }
    }

    /// The term in which this manager is the leader, or `None`.
    #[must_use]
    pub fn leads_in(&self) -> Option<u64> {
        *self.shared.leading.borrow()
    }

    /// The reason why the disk has not accepted writes for at least a second, if so. The manager cannot follow the
    /// leader then.
    #[must_use]
    pub fn disk_trouble(&self) -> Option<String> {
        self.shared.disk_trouble().map(|cause| format!("the disk of this manager does not accept writes: {cause}"))
    }

    /// Whether this manager is the leader.
    #[must_use]
    pub fn is_leading(&self) -> bool {
        self.shared.is_leading()
    }

    /// The number of agents that have sent a message to this manager within the last six heartbeat periods.
    #[must_use]
    pub fn sessions(&self) -> usize {
        self.shared.sessions.len()
    }

    /// The members of the raft group.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        self.shared.raft.members()
    }

    /// Transfers leadership to another manager, if this one is the leader. Writes are then delayed by milliseconds
    /// instead of an election.
    #[boxed]
    pub async fn hand_over(&self) {
        self.shared.raft.hand_over(crate::liveness::TRANSFER).await;
    }

    /// Stops the manager after transferring leadership.
    #[boxed]
    pub async fn stop(&self) {
        self.hand_over().await;
        self.shared.stop.send_replace(true);
        self.shared.raft.shutdown().await;
    }
}

/// Applies the cluster's snapshot settings to this manager.
async fn follow_settings(shared: Arc<Shared>) {
    let mut changed = shared.tables.topics.watch(Topic::Cluster);
    let mut stop = shared.stop.subscribe();
    loop {
        changed.mark_unchanged();
        if let Some(c) = shared.store().cluster() {
            shared.raft.set_snapshot_every(c.spec.snapshot_interval);
            shared.raft.set_snapshots_kept(usize::from(c.spec.old_snapshots));
        }
        tokio::select! {
            biased;
            _ = stop.wait_for(|stopped| *stopped) => return,
            r = changed.changed() => {
                if r.is_err() {
                    return;
                }
            }
        }
    }
}

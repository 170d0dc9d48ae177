//! The public interface of this crate. Membership changes run one at a time, and no lock is held during calls to the
//! cluster.

use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::sync::{Arc, Mutex as StdMutex};

use async_recursion::async_recursion as boxed;
use skep_agent::{Executor, Underlay};
use skep_manager::{AlertSender, CertificateAuthority, Manager, Prober, ScaleSources, SecretDrivers, SwarmBackups};
use skep_types::certificate::RenewRequest;
use skep_types::container::Event;
use skep_types::control::{
    ControlError, ControlRequest, ControlResponse, InitRequest, JoinRequest, LocalState, RestoreRequest, SwarmInfo, SwarmStatus,
};
use skep_types::host::LogOptions;
use skep_types::image::SwarmImage;
use skep_types::logs::{LogItem, LogTarget};
use skep_types::metrics::SwarmCounts;
use skep_types::spec::Role;
use skep_types::sync::lock;
use skep_types::{NodeId, hostport};
use skep_wire::Tls;
use tokio::sync::{Mutex, broadcast, mpsc, watch};

use crate::error::{
    JOIN_AGAIN, certificates_expired, internal, invalid, locked, no_manager_inactive, no_manager_worker, no_manager_yet,
};
use crate::files::NodeFiles;
use crate::local::LocalSlot;
use crate::running::RunningNode;
use crate::{address, backup, join, leave, lock, renew, repair, resume, runtime};

/// Max swarm events buffered for a receiver. A slower receiver misses events.
const EVENTS: usize = 1024;

/// Current state, available without waiting.
#[derive(Default, Clone)]
pub(crate) struct MembershipView {
    pub(crate) state: LocalState,
    pub(crate) node: Option<NodeId>,
    pub(crate) addr: String,
    pub(crate) role: Role,
    pub(crate) manager: Option<Arc<Manager>>,
    pub(crate) managers: Vec<(NodeId, String)>,
    pub(crate) error: String,
    /// A problem with an address, which the host survives.
    pub(crate) notice: String,
    /// True if this host's certificate has expired.
    pub(crate) expired: bool,
    /// Certificates for connections to other nodes.
    pub(crate) tls: Option<Tls>,
}

impl MembershipView {
    /// Returns the problem of this node with its remedy, or an empty text.
    pub(crate) fn problem(&self) -> String {
        if self.error.is_empty() { self.notice.clone() } else { self.error.clone() }
    }

    /// True if the managers list this node as one of them. The certificate of a former manager remains valid until it expires, so the
    /// role in it is not sufficient.
    pub(crate) fn is_manager(&self, node: NodeId) -> bool {
        self.managers.iter().any(|(manager, _)| *manager == node)
    }
}

pub(crate) struct NodeContext {
    pub(crate) files: NodeFiles,
    pub(crate) executor: Arc<dyn Executor>,
    /// The network between the hosts.
    pub(crate) underlay: Option<Arc<dyn Underlay>>,
    /// Swarm events reported by this host's manager.
    pub(crate) events: broadcast::Sender<Event>,
    /// Source of secrets that have a driver.
    pub(crate) secrets: Option<Arc<dyn SecretDrivers>>,
    /// Sends alerts while this host is the leader.
    pub(crate) alerts: Option<Arc<dyn AlertSender>>,
    /// Requests certificates for host names while this host is the leader.
    pub(crate) authority: Option<Arc<dyn CertificateAuthority>>,
    /// Reaches the target of the swarm's backups.
    pub(crate) backups: Option<Arc<dyn SwarmBackups>>,
    /// Reads the numbers that services follow.
    pub(crate) scale_sources: Option<Arc<dyn ScaleSources>>,
    /// Sends the requests by which deploys are judged.
    pub(crate) prober: Option<Arc<dyn Prober>>,
    /// This host's manager, for the session of its agent.
    pub(crate) local: Arc<LocalSlot>,
    /// Locked only during membership changes.
    pub(crate) running: Mutex<Option<RunningNode>>,
    view: StdMutex<MembershipView>,
    /// Number of changes of `view`.
    pub(crate) membership: watch::Sender<u64>,
}

impl NodeContext {
    pub(crate) fn view(&self) -> MembershipView {
        lock(&self.view).clone()
    }

    pub(crate) fn set_view(&self, f: impl FnOnce(&mut MembershipView)) {
        f(&mut lock(&self.view));
        self.membership.send_modify(|changes| *changes += 1);
    }

    /// Updates the view from the running components.
    pub(crate) fn show(&self, r: &RunningNode, error: &str) {
        self.set_view(|v| {
            *v = MembershipView {
                state: if error.is_empty() { LocalState::Active } else { LocalState::Error },
                node: Some(r.disk.node),
                addr: hostport::split(&r.disk.advertise).0.to_owned(),
                role: r.disk.role,
                manager: r.manager.as_ref().map(|m| m.manager.clone()),
                managers: r.agent.managers(),
                error: error.to_owned(),
                notice: String::new(),
                expired: false,
                tls: Some(r.tls.clone()),
            };
        });
    }
}

/// Returns the listen address and the advertised address as `ip:port`, and the address for VXLAN traffic.
pub(crate) fn addresses(
    listen: &str,
    advertise: &str,
    data_path: Option<Ipv4Addr>,
) -> Result<(String, String, Ipv4Addr), ControlError> {
    let (listening, port) = hostport::split(if listen.is_empty() { "0.0.0.0" } else { listen });
    let port = port.unwrap_or("2377");
    let (ip, own_port) = hostport::split(advertise);
    let advertised: IpAddr = ip.parse().map_err(|_| {
        invalid(format!(
            "advertise address must be a non-zero IP address or network interface (with optional port number): {advertise:?}"
        ))
    })?;
    let data_path = match (data_path, advertised) {
        (Some(path), _) | (None, IpAddr::V4(path)) => path,
        (None, IpAddr::V6(_)) => return Err(invalid(format!("{ip}: the data path needs an IPv4 address"))),
    };
    Ok((hostport::join(listening, port), hostport::join(ip, own_port.unwrap_or(port)), data_path))
}

/// Returns a new random raft ID.
pub(crate) fn raft_id() -> Result<u64, ControlError> {
    let mut bytes = [0; 8];
    getrandom::fill(&mut bytes).map_err(|e| internal("draw raft id", e))?;
    // Zero means "none".
    Ok(u64::from_le_bytes(bytes).max(1))
}

/// Functions of the daemon that managers use.
#[derive(Clone, Default)]
pub struct ManagerExtensions {
    /// Provides secrets with a driver.
    pub secrets: Option<Arc<dyn SecretDrivers>>,
    /// Reads the numbers that services follow.
    pub scale_sources: Option<Arc<dyn ScaleSources>>,
    /// Sends the requests by which deploys are judged.
    pub prober: Option<Arc<dyn Prober>>,
    /// Sends alerts.
    pub alerts: Option<Arc<dyn AlertSender>>,
    /// Requests certificates for host names.
    pub authority: Option<Arc<dyn CertificateAuthority>>,
    /// Reaches the target of the swarm's backups.
    pub backups: Option<Arc<dyn SwarmBackups>>,
}

/// This host's membership in a swarm. Dropping it stops all components. Files and tasks are kept.
#[derive(Clone)]
pub struct SwarmNode {
    pub(crate) shared: Arc<NodeContext>,
}

impl SwarmNode {
    /// Opens the directory and resumes the previous state.
    ///
    /// # Errors
    /// Fails only if the directory cannot be used. If the swarm cannot be resumed, [`SwarmNode::info`] returns the
    /// reason.
    #[boxed]
    pub async fn open(dir: &Path, executor: Arc<dyn Executor>) -> Result<Self, ControlError> {
        Self::open_at(dir, executor, None, ManagerExtensions::default()).await
    }

    /// Like [`SwarmNode::open`], but with the host's network. An advertised address that the
    /// operator did not specify follows it. `extensions` are used while this host is a manager.
    ///
    /// # Errors
    /// See [`SwarmNode::open`].
    #[boxed]
    pub async fn open_at(
        dir: &Path,
        executor: Arc<dyn Executor>,
        underlay: Option<Arc<dyn Underlay>>,
        extensions: ManagerExtensions,
    ) -> Result<Self, ControlError> {
        std::fs::create_dir_all(dir).map_err(|e| internal("create swarm directory", e))?;
        let files = NodeFiles(dir.to_path_buf());
        let events = broadcast::channel(EVENTS).0;
        let shared = Arc::new(NodeContext {
            files: files.clone(),
            executor,
            underlay: underlay.clone(),
            events,
            secrets: extensions.secrets,
            scale_sources: extensions.scale_sources,
            prober: extensions.prober,
            alerts: extensions.alerts,
            authority: extensions.authority,
            backups: extensions.backups,
            local: Arc::default(),
            running: Mutex::default(),
            view: StdMutex::default(),
            membership: watch::channel(0).0,
        });
        match files.load() {
            // Remove the files of a failed attempt to join.
            Ok(None) => files.wipe().map_err(|e| internal("clean swarm directory", e))?,
            Ok(Some(mut disk)) => {
                if let Some(moved) = underlay.as_ref().and_then(|underlay| address::moved(&disk, &underlay.interfaces())) {
                    tracing::warn!(from = disk.advertise, to = moved.advertise, "swarm: the address of this host has changed");
                    files.save(&moved).map_err(|e| internal("write swarm state", e))?;
                    disk = moved;
                }
                resume::resume_or_report(&shared, disk).await;
            }
            // Continue: standalone containers do not need the swarm.
            Err(e) => {
                let error = format!("read swarm state: {e}. Put the file back, or {JOIN_AGAIN}");
                tracing::error!(error, "swarm: cannot resume the previous state");
                shared.set_view(|v| (v.state, v.role, v.error) = (LocalState::Error, Role::Manager, error));
            }
        }
        if let Some(underlay) = underlay {
            tokio::spawn(address::follow(Arc::downgrade(&shared), underlay));
        }
        tokio::spawn(crate::backup::expire(Arc::downgrade(&shared)));
        Ok(Self { shared })
    }

    /// Creates a swarm with this host as its first manager. Returns the node's ID.
    ///
    /// # Errors
    /// Returns the error text for the client. The host is then not in a swarm.
    #[boxed]
    pub async fn init(&self, r: InitRequest) -> Result<NodeId, ControlError> {
        join::init(&self.shared, r).await
    }

    /// Joins a swarm with the role of the token. Returns the node's ID.
    ///
    /// # Errors
    /// Returns the error text for the client. The host is then not in a swarm.
    #[boxed]
    pub async fn join(&self, r: JoinRequest) -> Result<NodeId, ControlError> {
        join::join(&self.shared, r).await
    }

    /// Leaves the swarm, removes its tasks from this host and deletes the state.
    ///
    /// # Errors
    /// Fails on a manager without `force`, or if this host is not in a swarm.
    #[boxed]
    pub async fn leave(&self, force: bool) -> Result<(), ControlError> {
        leave::leave(&self.shared, force).await
    }

    /// Unlocks and starts a manager that started locked.
    ///
    /// # Errors
    /// Fails if the key is wrong or the host is not locked.
    #[boxed]
    pub async fn unlock(&self, key: &str) -> Result<(), ControlError> {
        lock::unlock(&self.shared, key).await
    }

    /// Renews the certificate of this host, and uses the new addresses in the request. The node keeps its ID and role. A manager without
    /// a token issues the certificate itself.
    ///
    /// # Errors
    /// Returns the managers' error.
    #[boxed]
    pub async fn renew(&self, request: RenewRequest) -> Result<(), ControlError> {
        renew::renew(&self.shared, request).await
    }

    /// Returns the state of the managers. Without a leader, returns what this manager knows.
    ///
    /// # Errors
    /// Fails if this host is not a manager.
    #[boxed]
    pub async fn status(&self) -> Result<SwarmStatus, ControlError> {
        Ok(self.manager()?.status().await)
    }

    /// Returns a backup of the managers' replicated state, including keys. It is encrypted with `key`, or else with the unlock
    /// key or that of `skep protect`.
    ///
    /// # Errors
    /// Fails if this host is not a manager, or there is no leader or no key.
    #[boxed]
    pub async fn backup(&self, key: skep_types::Secret) -> Result<Vec<u8>, ControlError> {
        backup::make(&*self.manager()?, &key).await
    }

    /// Restores a swarm from a backup, with the same tokens and services and with this host as its only manager.
    ///
    /// # Errors
    /// Fails if the backup is damaged or this host is already in a swarm.
    #[boxed]
    pub async fn restore(&self, r: RestoreRequest) -> Result<NodeId, ControlError> {
        repair::restore(&self.shared, r).await
    }

    /// Returns this host's state in the swarm without waiting for the cluster.
    #[must_use]
    pub fn info(&self) -> SwarmInfo {
        let v = self.shared.view();
        let mut info = SwarmInfo {
            error: v.problem(),
            node_id: v.node,
            node_addr: v.addr,
            state: v.state,
            role: v.role,
            control_available: v.manager.is_some(),
            managers: v.managers,
            ..SwarmInfo::default()
        };
        if let Some(m) = v.manager {
            if info.error.is_empty() {
                info.error = m.disk_trouble().unwrap_or_default();
            }
            let store = m.store();
            info.nodes = Some(store.node_counts().1 as u64);
            info.manager_count = Some(store.managers().filter(|n| n.is_voter()).count() as u64);
            info.is_observer = v.node.and_then(|id| store.node(id)).is_some_and(|n| n.spec.is_observer());
            info.cluster = store.cluster().map(|c| Arc::new(skep_manager::shown(c)));
        }
        info
    }

    /// Returns the ID of this node, if it is in a swarm.
    #[must_use]
    pub fn id(&self) -> Option<NodeId> {
        self.shared.view().node
    }

    /// Returns the number of objects in the swarm, if this host is a manager.
    #[must_use]
    pub fn counts(&self) -> Option<SwarmCounts> {
        Some(self.shared.view().manager?.counts())
    }

    /// Sends a request to the cluster.
    ///
    /// # Errors
    /// Returns the error text for the client. Also fails if this host is not a manager.
    pub async fn call(&self, r: ControlRequest) -> Result<ControlResponse, ControlError> {
        self.call_for("", r).await
    }

    /// Like [`SwarmNode::call`], with the name of the client for the timeline of the swarm.
    ///
    /// # Errors
    /// See [`SwarmNode::call`].
    #[boxed]
    pub async fn call_for(&self, client: &str, r: ControlRequest) -> Result<ControlResponse, ControlError> {
        let manager = self.manager()?;
        let answer = match skep_manager::writes(&r) {
            true => runtime::write(Arc::clone(&manager), client.to_owned(), r).await,
            false => manager.call_for(client, r).await,
        };
        answer.map_err(|e| if manager.is_demotion(&e) { no_manager_worker() } else { e })
    }

    /// Returns the timeline of the swarm after the transaction `after`, and the index of the last transaction that it contains.
    ///
    /// # Errors
    /// Fails if this host is not a manager.
    pub fn timeline(&self, after: u64) -> Result<(u64, Vec<Event>), ControlError> {
        let store = self.manager()?.store();
        Ok((store.applied(), store.timeline(after)))
    }

    /// Returns the images of the swarm.
    ///
    /// # Errors
    /// [`ControlError`] if this host is not a manager, or there is no quorum.
    pub async fn images(&self) -> Result<Vec<SwarmImage>, ControlError> {
        self.manager()?.images().await
    }

    /// Returns the session of the web page with these keys. Returns `None` on hosts that are not managers.
    #[must_use]
    pub fn page_session(&self, keys: &[[u8; 32]; 2]) -> Option<skep_types::page::PageAccess> {
        self.manager().ok()?.page_session(keys)
    }

    /// Returns the logs of tasks from all nodes.
    ///
    /// # Errors
    /// Fails if the service or task does not exist, there is no quorum, or this host is not a manager.
    #[boxed]
    pub async fn logs(&self, target: &LogTarget, options: LogOptions) -> Result<mpsc::Receiver<LogItem>, ControlError> {
        self.manager()?.logs(target, options).await
    }

    /// Opens a connection to the container of a task on any node.
    ///
    /// # Errors
    /// Fails if the task does not exist or does not run, its node does not respond, there is no quorum, or this host is
    /// not a manager.
    #[boxed]
    pub async fn tunnel(&self, task: &str) -> Result<tokio::io::DuplexStream, ControlError> {
        self.manager()?.tunnel(task).await
    }

    /// Opens a connection to a node that serves its network state.
    ///
    /// # Errors
    /// Fails if the node does not exist, is not ready or does not respond, there is no quorum, or this host is not a
    /// manager.
    #[boxed]
    pub async fn network_tunnel(&self, node: &str) -> Result<tokio::io::DuplexStream, ControlError> {
        self.manager()?.network_tunnel(node).await
    }

    /// Returns a receiver for events of nodes, services and networks. Events are sent while this host is a manager.
    #[must_use]
    pub fn events(&self) -> broadcast::Receiver<Event> {
        self.shared.events.subscribe()
    }

    /// Returns this host's manager.
    ///
    /// # Errors
    /// Fails with the reason why this host is not a running manager.
    pub fn manager(&self) -> Result<Arc<Manager>, ControlError> {
        let v = self.shared.view();
        match (v.manager, v.state, v.role) {
            (Some(m), _, _) => Ok(m),
            (None, LocalState::Locked, _) => Err(locked()),
            (None, LocalState::Error, _) if v.expired => Err(certificates_expired(v.role)),
            (None, LocalState::Inactive, _) => Err(no_manager_inactive()),
            (None, LocalState::Pending, _) | (None, _, Role::Manager) => Err(no_manager_yet(&v.error)),
            (None, _, Role::Worker) => Err(no_manager_worker()),
        }
    }

    /// True if the state in `dir` belongs to a member of a swarm.
    #[must_use]
    pub fn is_member(dir: &Path) -> bool {
        NodeFiles(dir.to_path_buf()).is_member()
    }

    /// Sends this host's description to the managers now if it has changed.
    #[boxed]
    pub async fn describe(&self) {
        if let Some(r) = &*self.shared.running.lock().await {
            r.agent.describe();
        }
    }

    /// Removes this host's tasks from all load balancers before the host shuts down. Takes at most a few seconds. Call
    /// [`SwarmNode::stop`] next.
    #[boxed]
    pub async fn withdraw(&self) {
        if let Some(r) = &*self.shared.running.lock().await {
            r.agent.withdraw().await;
        }
    }

    /// Reports to the managers that this daemon stops. Takes at most a few seconds. Call [`SwarmNode::stop`] next.
    pub async fn announce_stop(&self, stop: skep_types::object::DaemonStop) {
        if let Some(r) = &*self.shared.running.lock().await {
            r.agent.announce_stop(stop).await;
        }
    }

    /// Stops the agent and the manager. Files and containers are kept, and [`SwarmNode::open`] resumes them.
    #[boxed]
    pub async fn stop(&self) {
        let running = self.shared.running.lock().await.take();
        self.shared.set_view(|v| *v = MembershipView::default());
        if let Some(running) = running {
            running.stop().await;
        }
    }
}

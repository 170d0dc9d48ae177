//! Asynchronous interface of the network manager. Each call runs on a blocking thread, one at a time.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use async_recursion::async_recursion as boxed;
use skep_host_api::net::NetHost;
use skep_types::NodeId;
use skep_types::backoff::Backoff;
use skep_types::dataplane::DataPlane;
use skep_types::sync::lock;
use skep_types::wireguard::PublicKey;
use tokio::sync::{Notify, watch};

use super::connections::ConnectionCounts;
use super::core::{Core, FixedAddresses};
use super::data_path::BlockedPort;
use super::shown::{self, Shown};
use super::{LocalNetwork, LocalNetworkSpec, NetConfig, NetError, NetworkRequest, Sandbox, SandboxRequest};

/// Length of a short ID.
const SHORT_ID: usize = 12;
/// Time to wait for an overlay network that is not in the data plane yet. Assignments and data planes are sent
/// separately, so one may arrive a little later.
const PLANE_WAIT: Duration = Duration::from_secs(10);
/// Minimum and maximum delay before failed changes are retried. The minimum suits a port that is released shortly; the
/// maximum limits the number of log messages.
const RETRY: Backoff = Backoff { first: Duration::from_millis(500), max: Duration::from_secs(60) };
/// Interval for looking for failed changes that were not announced.
const LOOK: Duration = Duration::from_secs(30);

/// Manages the networks of this host.
pub struct NetworkManager {
    core: Arc<Mutex<Core>>,
    /// State for readers, who do not wait for the lock of `core`.
    pub(super) shown: Arc<Shown>,
    /// Number of data planes received so far. Containers wait for a change if their network is missing.
    pub(super) planes: watch::Sender<u64>,
    pub(super) host: Arc<dyn NetHost>,
    pub(super) connections: ConnectionCounts,
    /// Differences from the usual setup that users should know about.
    warnings: Vec<String>,
    blocked_port: Arc<BlockedPort>,
    firewall_fault: super::guard::SharedFault,
    /// Number of repairs after changes by other programs.
    repairs: Arc<AtomicU64>,
    /// Addresses that `host-gateway` stands for.
    host_gateways: Vec<IpAddr>,
    /// True if the default bridge exists.
    default_bridge: bool,
    /// True if containers on the default bridge may reach each other (`--icc`).
    icc: bool,
    /// Default options of new networks by driver.
    network_options: BTreeMap<String, BTreeMap<String, String>>,
}

impl fmt::Debug for NetworkManager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NetworkManager").finish_non_exhaustive()
    }
}

impl NetworkManager {
    /// Opens the networks of a host. `alive` are the sandboxes of running containers: they are adopted without changes.
    /// Skep's other network objects are removed.
    ///
    /// # Errors
    /// The stored state cannot be read, or the existing objects cannot be listed.
    #[boxed]
    pub async fn open(host: Arc<dyn NetHost>, config: NetConfig, alive: Vec<Sandbox>) -> Result<Self, NetError> {
        let runtime = tokio::runtime::Handle::current();
        let (shared, default_bridge) = (host.clone(), config.default_bridge);
        let icc = config.icc;
        let network_options = config.network_options.clone();
        let open = move || {
            let core = Core::open(shared, config, alive, runtime)?;
            // Programs such as fail2ban add rules as soon as the daemon has started. The guard repeats this, and reports errors.
            let _ = core.connect_docker_user();
            Ok(core)
        };
        let core = Arc::new(Mutex::new(blocking(open).await?));
        let shown = Arc::<Shown>::default();
        let (warnings, host_gateways, failed, blocked_port, repairs) = {
            let core = lock(&core);
            shown.follow(&core);
            (
                core.bridge_warnings(),
                core.host_gateways(),
                Arc::clone(&core.failed),
                Arc::clone(&core.blocked_port),
                Arc::clone(&core.repairs),
            )
        };
        tokio::spawn(catch_up(Arc::downgrade(&core), failed));
        let firewall_fault = super::guard::SharedFault::default();
        super::guard::start(Arc::downgrade(&core), &host, Arc::clone(&firewall_fault));
        let planes = watch::channel(0).0;
        let connections = ConnectionCounts::default();
        Ok(Self {
            core,
            shown,
            planes,
            host,
            connections,
            warnings,
            blocked_port,
            firewall_fault,
            repairs,
            host_gateways,
            default_bridge,
            icc,
            network_options,
        })
    }

    /// Returns the interface to the kernel.
    #[must_use]
    pub fn host(&self) -> &Arc<dyn NetHost> {
        &self.host
    }

    /// Sets the source of fixed addresses, which are not assigned to other containers as long as a network has free ones.
    #[boxed]
    pub async fn set_fixed_addresses(&self, source: impl Fn() -> Vec<NetworkRequest> + Send + Sync + 'static) {
        let source: FixedAddresses = Arc::new(source);
        let set = self.with(move |core| {
            core.fixed_addresses = Some(source);
            Ok(())
        });
        // Setting a field cannot fail.
        let _ = set.await;
    }

    /// True if the default network `bridge` exists. Without it, containers that name no network have only the loopback device.
    #[must_use]
    pub fn has_default_bridge(&self) -> bool {
        self.default_bridge
    }

    /// True if containers on the default bridge may reach each other.
    #[must_use]
    pub fn has_icc(&self) -> bool {
        self.icc
    }

    /// Returns the daemon's default options for new networks with this driver.
    #[must_use]
    pub fn default_options(&self, driver: &str) -> BTreeMap<String, String> {
        self.network_options.get(driver).cloned().unwrap_or_default()
    }

    /// Returns the addresses that `host-gateway` stands for in a container's hosts.
    #[must_use]
    pub fn host_gateways(&self) -> &[IpAddr] {
        &self.host_gateways
    }

    /// Returns the number of times that the network state was restored after another program had changed it.
    #[must_use]
    pub fn repairs(&self) -> u64 {
        self.repairs.load(Ordering::Relaxed)
    }

    /// Describes the traffic of this node that the host's firewall drops.
    pub(crate) fn firewall_fault(&self) -> Option<skep_netplan::doctor::FirewallFault> {
        lock(&self.firewall_fault).clone()
    }

    /// Warnings for `docker info`.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        self.warnings.iter().cloned().chain(self.blocked_port.warning()).collect()
    }

    pub(super) async fn with<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Core) -> Result<T, NetError> + Send + 'static,
    ) -> Result<T, NetError> {
        let shown = Arc::clone(&self.shown);
        let followed = move |core: &mut Core| {
            let done = work(core);
            shown.follow(core);
            done
        };
        with(self.core.clone(), followed).await
    }

    /// Creates a local network.
    ///
    /// # Errors
    /// The name or subnet is in use, or the kernel reported an error. Then nothing is left behind.
    #[boxed]
    pub async fn create_network(&self, spec: LocalNetworkSpec) -> Result<LocalNetwork, NetError> {
        self.with(move |core| {
            let network = core.create(spec)?;
            if network.spec.config_only { Ok(network) } else { core.settle_network(network) }
        })
        .await
    }

    /// Returns `docker_gwbridge`, through which containers on overlay networks reach other networks. Creates it if
    /// necessary.
    ///
    /// # Errors
    /// As for [`NetworkManager::create_network`].
    #[boxed]
    pub async fn ensure_gwbridge(&self) -> Result<LocalNetwork, NetError> {
        self.with(|core| {
            let network = core.gwbridge()?;
            core.settle_network(network)
        })
        .await
    }

    /// Removes a local network without containers.
    ///
    /// # Errors
    /// The network is unknown, predefined or in use.
    #[boxed]
    pub async fn remove_network(&self, name_or_id: &str) -> Result<(), NetError> {
        let text = name_or_id.to_owned();
        self.with(move |core| {
            core.remove(&text)?;
            let host = std::collections::BTreeSet::from([skep_netplan::Ns::Host]);
            NetError::collect(core.reconcile(Some(&host)))
        })
        .await
    }

    /// Lists the local networks, including the predefined ones.
    #[boxed]
    pub async fn networks(&self) -> Vec<LocalNetwork> {
        self.shown.get().networks.values().cloned().collect()
    }

    /// Lets the resolvers of all containers use the host's current name servers.
    pub(crate) async fn refresh_resolvers(&self) {
        let refresh = self.with(|core| {
            core.refresh_tables();
            Ok(())
        });
        // Building the tables cannot fail.
        let _ = refresh.await;
    }

    /// Finds a local network by ID, name or ID prefix.
    ///
    /// # Errors
    /// No network matches, or several do.
    #[boxed]
    pub async fn network(&self, text: &str) -> Result<LocalNetwork, NetError> {
        shown::find(&self.shown.get().networks, text).cloned()
    }

    /// True if the text is the name, the ID or the short ID of a local network.
    #[boxed]
    pub async fn is_local(&self, text: &str) -> bool {
        // A short text may match an ID prefix by accident although it is the name of a swarm network.
        let surely = |n: &LocalNetwork| n.name == text || n.id == text || text.len() >= SHORT_ID;
        self.network(text).await.is_ok_and(|n| n.spec.swarm_id.is_empty() && surely(&n))
    }

    /// Returns the sandbox of a container.
    #[boxed]
    pub async fn sandbox(&self, container_id: &str) -> Option<Sandbox> {
        let id = container_id.to_owned();
        self.with(move |core| Ok(core.sandboxes.get(&id).cloned())).await.ok().flatten()
    }

    /// Lists the existing sandboxes.
    #[boxed]
    pub async fn sandboxes(&self) -> Vec<Sandbox> {
        self.with(|core| Ok(core.sandboxes.values().cloned().collect())).await.unwrap_or_default()
    }

    /// Creates the namespace of a container with its interfaces. If an overlay network is not in the data plane yet,
    /// waits for it for a limited time.
    ///
    /// # Errors
    /// A network, address or port is unavailable, or the kernel reported an error. Then nothing is left behind.
    #[boxed]
    pub async fn attach(&self, request: SandboxRequest) -> Result<Sandbox, NetError> {
        self.announced(move |core| core.attach(request.clone())).await
    }

    /// Runs work that connects a container, and announces its addresses in the background.
    async fn announced(
        &self,
        work: impl Fn(&mut Core) -> Result<Sandbox, NetError> + Clone + Send + 'static,
    ) -> Result<Sandbox, NetError> {
        let both = move |core: &mut Core| -> Result<_, NetError> {
            let sandbox = work(core)?;
            let announcements = core.announcements(&sandbox);
            Ok((sandbox, announcements))
        };
        let (sandbox, announcements) = self.wait_for_network(both).await?;
        for announcement in announcements {
            tokio::spawn(announcement.send(Arc::clone(&self.host)));
        }
        Ok(sandbox)
    }

    /// Runs `work`, and repeats it when a new data plane arrives if a network was not found.
    async fn wait_for_network<T: Send + 'static>(
        &self,
        work: impl Fn(&mut Core) -> Result<T, NetError> + Clone + Send + 'static,
    ) -> Result<T, NetError> {
        let deadline = tokio::time::Instant::now() + PLANE_WAIT;
        let mut planes = self.planes.subscribe();
        loop {
            match self.with(work.clone()).await {
                Err(NetError::NotFound(network)) => {
                    let member = self.with(|core| Ok(core.member.is_some())).await?;
                    let update = tokio::time::timeout_at(deadline, planes.changed()).await;
                    if !member || update.is_err() {
                        return Err(NetError::NotFound(network));
                    }
                }
                other => return other,
            }
        }
    }

    /// Connects a running container to another network and returns the new sandbox. Waits as [`NetworkManager::attach`]
    /// does.
    ///
    /// # Errors
    /// The network or address is unavailable, or the kernel reported an error. Then nothing has changed.
    #[boxed]
    pub async fn connect(&self, container_id: &str, requested: NetworkRequest) -> Result<Sandbox, NetError> {
        let id = container_id.to_owned();
        self.announced(move |core| core.connect(&id, &requested)).await
    }

    /// Disconnects a running container from a network and returns the new sandbox.
    ///
    /// # Errors
    /// The container is not on that network, or the kernel reported an error.
    #[boxed]
    pub async fn disconnect(&self, container_id: &str, network_id: &str) -> Result<Sandbox, NetError> {
        let (id, network) = (container_id.to_owned(), network_id.to_owned());
        self.with(move |core| core.disconnect(&id, &network)).await
    }

    /// Updates the DNS records after a container was renamed. Does nothing if it has no sandbox.
    ///
    /// # Errors
    /// Currently none.
    #[boxed]
    pub async fn rename(&self, container_id: &str, name: &str) -> Result<(), NetError> {
        let (id, name) = (container_id.to_owned(), name.to_owned());
        self.with(move |core| {
            if let Some(sandbox) = core.sandboxes.get_mut(&id) {
                sandbox.request.name = name;
                core.refresh_tables();
            }
            Ok(())
        })
        .await
    }

    /// Removes the namespace of a container, if there is one.
    ///
    /// # Errors
    /// All failures; they are retried automatically.
    #[boxed]
    pub async fn detach(&self, container_id: &str) -> Result<(), NetError> {
        let id = container_id.to_owned();
        self.with(move |core| core.detach(&id)).await
    }

    /// Removes the namespace of a container that will never have another one. This is faster than [`NetworkManager::detach`].
    ///
    /// # Errors
    /// All failures; they are retried automatically.
    #[boxed]
    pub async fn detach_for_good(&self, container_id: &str) -> Result<(), NetError> {
        let id = container_id.to_owned();
        self.with(move |core| {
            core.abandon_links(&id);
            core.detach(&id)
        })
        .await
    }

    /// Applies a data plane from the managers. Only differences are applied. `addr` is this node's underlay address;
    /// the MTU of overlay networks is derived from the link with that address.
    ///
    /// # Errors
    /// All failed steps; they are retried automatically.
    #[boxed]
    pub async fn set_dataplane(&self, node: NodeId, addr: Ipv4Addr, plane: DataPlane) -> Result<(), NetError> {
        let done = self.with(move |core| core.set_dataplane(node, addr, plane)).await;
        self.planes.send_modify(|count| *count += 1);
        done
    }

    /// Lists the swarm's networks that this host knows.
    #[boxed]
    pub async fn overlays(&self) -> Vec<skep_types::object::Network> {
        let shown = |plane: DataPlane| plane.shown.iter().map(|n| (**n).clone()).collect();
        self.dataplane().await.map(shown).unwrap_or_default()
    }

    /// Returns this host's public key for encrypted networks. Does not wait for other calls.
    ///
    /// # Errors
    /// The key can be neither read nor created.
    #[boxed]
    pub async fn wireguard_key(&self) -> Result<PublicKey, NetError> {
        let host = Arc::clone(&self.host);
        blocking(move || Ok(host.wireguard_key()?)).await
    }

    /// True if containers on this host can use IPv6.
    #[must_use]
    pub fn has_ipv6(&self) -> bool {
        self.host.features().ipv6
    }

    /// Returns the last data plane from the managers; `None` outside a swarm.
    #[boxed]
    pub async fn dataplane(&self) -> Option<DataPlane> {
        self.shown.get().plane.as_deref().cloned()
    }

    /// Removes all network state of the swarm. Containers on overlay networks should be gone already.
    ///
    /// # Errors
    /// All failures.
    #[boxed]
    pub async fn clear_swarm(&self) -> Result<(), NetError> {
        self.with(|core| {
            core.member = None;
            core.save_member()?;
            core.networks.retain(|_, n| n.spec.swarm_id.is_empty());
            core.save_networks()?;
            let errors = core.reconcile(None);
            core.refresh_tables();
            NetError::collect(errors)
        })
        .await
    }
}

impl Core {
    /// Applies a new network. If its link cannot be created, removes the network again.
    fn settle_network(&mut self, network: LocalNetwork) -> Result<LocalNetwork, NetError> {
        let host = std::collections::BTreeSet::from([skep_netplan::Ns::Host]);
        let errors = self.reconcile(Some(&host));
        let made = self.applied.get(&skep_netplan::Ns::Host).is_some_and(|h| h.links.contains_key(&network.link));
        if !made && !errors.is_empty() {
            self.networks.remove(&network.id);
            self.save_networks()?;
            NetError::collect(errors)?;
        }
        Ok(network)
    }
}

/// Retries failed changes until the network manager is dropped.
async fn catch_up(core: Weak<Mutex<Core>>, failed: Arc<Notify>) {
    let mut pause = RETRY.first;
    loop {
        tokio::time::sleep(pause).await;
        let Some(core) = core.upgrade() else { return };
        if with(core, |core| Ok(core.catch_up())).await.unwrap_or(true) {
            pause = RETRY.after(pause);
        } else {
            pause = RETRY.first;
            // After a timeout, check again for failed changes.
            let _ = tokio::time::timeout(LOOK, failed.notified()).await;
        }
    }
}

async fn with<T: Send + 'static>(
    core: Arc<Mutex<Core>>,
    work: impl FnOnce(&mut Core) -> Result<T, NetError> + Send + 'static,
) -> Result<T, NetError> {
    blocking(move || {
        // A panic in another thread cannot leave the maps inconsistent: every change is one insertion or removal.
        let mut core = lock(&core);
        work(&mut core)
    })
    .await
}

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, NetError> + Send + 'static,
) -> Result<T, NetError> {
    let joined = tokio::task::spawn_blocking(work).await;
    joined.unwrap_or_else(|e| Err(NetError::host("run", "network work", std::io::Error::other(e))))
}

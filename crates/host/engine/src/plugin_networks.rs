//! Networks whose driver or addresses come from plugins: calls the plugins before and after the steps of the network manager.
//!
//! Calls run one at a time and outside of the network manager. So a plugin that hangs delays only containers on networks of plugins.

use std::collections::BTreeMap;
use std::net::IpAddr;

use async_recursion::async_recursion as boxed;
use serde_json::json;
use skep_types::{IpNet, Ipv4Net, Ipv6Net};

use crate::Engine;
use crate::container::{Container, ContainerRecord, Intent};
use crate::error::{Result, invalid};
use crate::net::{
    LocalNetwork, LocalNetworkSpec, NetError, NetworkRequest, PluginPool, Sandbox, SandboxEndpoint, SandboxRequest,
};
use crate::plugin::PluginFault;

/// Drivers that are no plugins.
const DRIVERS: [&str; 4] = ["", "bridge", "macvlan", "ipvlan"];
/// IPAM drivers that are no plugins.
const IPAM_DRIVERS: [&str; 3] = ["", "default", "null"];

/// Logs the failure of a clean-up call, which must not prevent the removal of a container or network.
fn log(what: &'static str, result: std::result::Result<(), PluginFault>) {
    if let Err(fault) = result {
        tracing::warn!(error = fault.text(), "{what}");
    }
}

/// True if a container whose process has ended will be removed, not started again.
fn is_removed_next(record: &ContainerRecord) -> bool {
    match record.intent {
        Some(Intent::Remove { .. }) => true,
        Some(Intent::Stop(_)) | None => record.info.host.auto_remove,
        Some(Intent::Start | Intent::Restart(_)) => false,
    }
}

/// Returns the auxiliary addresses of a network that belong to a pool.
fn auxiliary(spec: &LocalNetworkSpec, pool: &PluginPool) -> Vec<IpAddr> {
    if pool.net.addr.is_ipv4() {
        spec.auxiliary.values().copied().map(IpAddr::from).collect()
    } else {
        spec.auxiliary6.values().copied().map(IpAddr::from).collect()
    }
}

impl Engine {
    /// Creates a network of this host.
    ///
    /// # Errors
    /// The network manager's, or that of a plugin.
    #[boxed]
    pub(crate) async fn create_network(&self, mut spec: LocalNetworkSpec) -> Result<LocalNetwork> {
        let by_driver = !DRIVERS.contains(&spec.driver.as_str());
        let by_ipam = !IPAM_DRIVERS.contains(&spec.ipam_driver.as_str());
        if spec.config_only || !(by_driver || by_ipam) {
            return Ok(self.net.create_network(spec).await?);
        }
        let _turn = self.plugin_networks.lock().await;
        spec.plugin = by_driver;
        if by_ipam {
            self.request_pools(&mut spec).await?;
        }
        let network = match self.net.create_network(spec.clone()).await {
            Ok(network) => network,
            Err(error) => {
                self.release_pools(&spec).await;
                return Err(error.into());
            }
        };
        if by_driver && let Err(fault) = self.plugins.create_network(&network).await {
            // Report the plugin's error.
            let _ = self.net.remove_network(&network.id).await;
            self.release_pools(&spec).await;
            return Err(fault.error("failed to create network"));
        }
        Ok(network)
    }

    /// Removes a network of this host without containers.
    ///
    /// # Errors
    /// The network is unknown, predefined or in use.
    #[boxed]
    pub(crate) async fn remove_network(&self, network: &LocalNetwork) -> Result<()> {
        self.net.remove_network(&network.id).await?;
        if network.spec.plugin {
            log("network plugin did not delete its network", self.plugins.delete_network(&network.driver, &network.id).await);
        }
        self.release_pools(&network.spec).await;
        Ok(())
    }

    /// Requests the subnets of a new network from its IPAM plugin, with the network's own addresses. On failure, releases what the
    /// plugin has granted until then.
    async fn request_pools(&self, spec: &mut LocalNetworkSpec) -> Result<()> {
        if !spec.more.is_empty() {
            return Err(invalid("a network with an ipam plugin can have only one subnet of each family"));
        }
        let mut granted = Vec::new();
        for (ipv6, _) in [(false, !spec.no_ipv4), (true, spec.ipv6)].into_iter().filter(|(_, is_enabled)| *is_enabled) {
            if let Err(error) = self.request_family(spec, ipv6, &mut granted).await {
                for (pool, addr) in &granted {
                    self.release_one(&spec.ipam_driver, pool, *addr).await;
                }
                self.release_subnets(spec).await;
                return Err(error);
            }
        }
        Ok(())
    }

    /// Requests the subnet of one address family, its gateway and its auxiliary addresses. Adds the addresses to `granted`.
    async fn request_family(
        &self,
        spec: &mut LocalNetworkSpec,
        ipv6: bool,
        granted: &mut Vec<(PluginPool, IpAddr)>,
    ) -> Result<()> {
        let driver = spec.ipam_driver.clone();
        let failed = |fault: PluginFault| fault.error("failed to allocate addresses for the network");
        let requested = if ipv6 {
            (spec.subnet6.map(IpNet::from), spec.ip_range6.map(IpNet::from))
        } else {
            (spec.subnet.map(IpNet::from), spec.ip_range.map(IpNet::from))
        };
        let given = self.plugins.request_pool(&driver, requested, &spec.ipam_options, ipv6).await.map_err(failed)?;
        let pool = PluginPool { id: given.id, net: given.net };
        spec.pools.push(pool.clone());
        let asked = if ipv6 { spec.gateway6.map(IpAddr::from) } else { spec.gateway.map(IpAddr::from) };
        let gateway = match given.gateway {
            // The gateway of the request has priority over the plugin's, as in Docker.
            Some(gateway) if asked.is_none() => gateway,
            _ => self.plugins.request_address(&driver, &pool, asked, true).await.map_err(failed)?,
        };
        granted.push((pool.clone(), gateway));
        match (pool.net.addr, gateway) {
            (IpAddr::V4(addr), IpAddr::V4(gateway)) if !ipv6 => {
                (spec.subnet, spec.gateway) = (Some(Ipv4Net::new(addr, pool.net.prefix)), Some(gateway));
            }
            (IpAddr::V6(addr), IpAddr::V6(gateway)) if ipv6 => {
                (spec.subnet6, spec.gateway6) = (Some(Ipv6Net::new(addr, pool.net.prefix)), Some(gateway));
            }
            _ => return Err(invalid(format!("ipam plugin {driver} returned a subnet of the wrong family: {}", pool.net))),
        }
        for addr in auxiliary(spec, &pool) {
            self.plugins.request_address(&driver, &pool, Some(addr), false).await.map_err(failed)?;
            granted.push((pool.clone(), addr));
        }
        Ok(())
    }

    /// Releases the address pools of a network that is gone, with the network's own addresses.
    async fn release_pools(&self, spec: &LocalNetworkSpec) {
        for pool in &spec.pools {
            let gateway =
                if pool.net.addr.is_ipv4() { spec.gateway.map(IpAddr::from) } else { spec.gateway6.map(IpAddr::from) };
            for addr in gateway.into_iter().chain(auxiliary(spec, pool)) {
                self.release_one(&spec.ipam_driver, pool, addr).await;
            }
        }
        self.release_subnets(spec).await;
    }

    async fn release_subnets(&self, spec: &LocalNetworkSpec) {
        for pool in &spec.pools {
            log("ipam plugin did not release a subnet", self.plugins.release_pool(&spec.ipam_driver, &pool.id).await);
        }
    }

    async fn release_one(&self, driver: &str, pool: &PluginPool, addr: IpAddr) {
        log("ipam plugin did not release an address", self.plugins.release_address(driver, pool, addr).await);
    }

    /// Requests a container's addresses from the network's IPAM plugin, if it has one. On failure, none stays reserved.
    async fn reserve_addresses(&self, network: &LocalNetwork, requested: &mut NetworkRequest) -> Result<()> {
        let mut granted = Vec::new();
        for pool in &network.spec.pools {
            let asked = if pool.net.addr.is_ipv4() {
                requested.address.map(IpAddr::from)
            } else {
                requested.address6.map(IpAddr::from)
            };
            match self.plugins.request_address(&network.spec.ipam_driver, pool, asked, false).await {
                Ok(addr) => granted.push(addr),
                Err(fault) => {
                    self.release_reserved(network, granted).await;
                    return Err(fault.error("failed to allocate an address"));
                }
            }
        }
        requested.reserved = !granted.is_empty();
        for addr in granted {
            match addr {
                IpAddr::V4(addr) => requested.address = Some(addr),
                IpAddr::V6(addr) => requested.address6 = Some(addr),
            }
        }
        Ok(())
    }

    async fn release_reserved(&self, network: &LocalNetwork, addresses: impl IntoIterator<Item = IpAddr>) {
        for addr in addresses {
            if let Some(pool) = network.spec.pools.iter().find(|pool| pool.net.contains(addr)) {
                self.release_one(&network.spec.ipam_driver, pool, addr).await;
            }
        }
    }

    /// Creates the namespace of a container with its interfaces.
    ///
    /// # Errors
    /// The network manager's, or that of a plugin.
    #[boxed]
    pub(crate) async fn attach_networks(&self, request: SandboxRequest) -> Result<Sandbox> {
        match self.net.attach(request.clone()).await {
            Err(NetError::ByPlugin(_)) => {}
            done => return Ok(done?),
        }
        let _turn = self.plugin_networks.lock().await;
        let mut usual = Vec::new();
        let mut later = Vec::new();
        let mut networks = BTreeMap::new();
        let mut failure = None;
        for mut requested in request.networks.clone() {
            // Overlay networks are unknown here.
            let Ok(network) = self.net.network(&requested.network).await else {
                usual.push(requested);
                continue;
            };
            let reserved = self.reserve_addresses(&network, &mut requested).await;
            let all = if network.spec.plugin { &mut later } else { &mut usual };
            all.push(requested.clone());
            networks.insert(requested.network, network);
            if let Err(error) = reserved {
                failure = Some(error);
                break;
            }
        }
        let id = request.container_id.clone();
        let made = match failure {
            Some(error) => Err(error),
            None => {
                let attached = self.net.attach(SandboxRequest { networks: usual.clone(), ..request }).await;
                self.join_plugins(&id, attached, &later, &networks).await
            }
        };
        if made.is_err() {
            // An error of the cleanup would hide the cause.
            let _ = self.net.detach(&id).await;
            for requested in usual.iter().chain(&later).filter(|requested| requested.reserved) {
                if let Some(network) = networks.get(&requested.network) {
                    let four = requested.address.map(IpAddr::from);
                    self.release_reserved(network, four.into_iter().chain(requested.address6.map(IpAddr::from))).await;
                }
            }
        }
        made
    }

    /// Connects a new sandbox to the networks of plugins. On failure, leaves those that it has joined.
    async fn join_plugins(
        &self,
        id: &str,
        attached: std::result::Result<Sandbox, NetError>,
        requested: &[NetworkRequest],
        networks: &BTreeMap<String, LocalNetwork>,
    ) -> Result<Sandbox> {
        let mut sandbox = attached?;
        for one in requested {
            let Some(network) = networks.get(&one.network) else { continue };
            match self.join_plugin(id, network, one.clone()).await {
                Ok(joined) => sandbox = joined,
                Err(error) => {
                    for endpoint in &sandbox.endpoints {
                        self.leave_plugin(id, endpoint).await;
                    }
                    return Err(error);
                }
            }
        }
        Ok(sandbox)
    }

    /// Connects a running container to the network of a plugin.
    async fn join_plugin(&self, id: &str, network: &LocalNetwork, requested: NetworkRequest) -> Result<Sandbox> {
        let endpoint = self.net.plan_link(id, &requested).await?;
        let netns = self.net.host().ns_path(&crate::net::ns_of(id));
        let options = json!(requested.driver_opts);
        let netns = netns.display().to_string();
        let joined = self.plugins.join_network(&network.driver, endpoint, &options, &netns, requested.mac).await;
        let joined = joined.map_err(|fault| fault.error("failed to create endpoint"))?;
        match self.net.take_link(id, requested, joined.clone()).await {
            Ok(sandbox) => Ok(sandbox),
            Err(error) => {
                log(
                    "network plugin did not delete an endpoint",
                    self.plugins.leave_network(&network.driver, &joined.0, true).await,
                );
                Err(error.into())
            }
        }
    }

    /// Ends a container's connection to the network of a plugin. Other connections are not affected.
    async fn leave_plugin(&self, id: &str, endpoint: &SandboxEndpoint) {
        let Some(plugin) = &endpoint.plugin else { return };
        self.net.return_link(id, endpoint).await;
        log("network plugin did not delete an endpoint", self.plugins.leave_network(&plugin.driver, endpoint, true).await);
    }

    /// Connects a running container to a network.
    ///
    /// # Errors
    /// The network manager's, or that of a plugin.
    #[boxed]
    pub(crate) async fn connect_network(&self, id: &str, mut requested: NetworkRequest) -> Result<Sandbox> {
        match self.net.connect(id, requested.clone()).await {
            Err(NetError::ByPlugin(_)) => {}
            done => return Ok(done?),
        }
        let _turn = self.plugin_networks.lock().await;
        let network = self.net.network(&requested.network).await?;
        let reserved = self.reserve_addresses(&network, &mut requested).await;
        let joined = match reserved {
            Err(error) => Err(error),
            Ok(()) if network.spec.plugin => self.join_plugin(id, &network, requested.clone()).await,
            Ok(()) => self.net.connect(id, requested.clone()).await.map_err(Into::into),
        };
        if joined.is_err() && requested.reserved {
            let four = requested.address.map(IpAddr::from);
            self.release_reserved(&network, four.into_iter().chain(requested.address6.map(IpAddr::from))).await;
        }
        joined
    }

    /// Disconnects a running container from a network.
    ///
    /// # Errors
    /// The container is not on the network, or the kernel reported an error.
    #[boxed]
    pub(crate) async fn disconnect_network(&self, container: &Container, network_id: &str) -> Result<Sandbox> {
        let reserved = self.leave_plugins(container, Some(network_id)).await;
        let sandbox = self.net.disconnect(&container.id, network_id).await?;
        self.release_all(reserved).await;
        Ok(sandbox)
    }

    /// Removes the namespace of a container, if there is one.
    ///
    /// # Errors
    /// All failures; they are retried automatically.
    #[boxed]
    pub(crate) async fn detach_networks(&self, container: &Container) -> Result<()> {
        let reserved = self.leave_plugins(container, None).await;
        let detached = if is_removed_next(&container.record()) {
            self.net.detach_for_good(&container.id).await
        } else {
            self.net.detach(&container.id).await
        };
        self.release_all(reserved).await;
        Ok(detached?)
    }

    /// Ends the connections of a container to one network or to all, if plugins provide them. Returns the addresses that can be
    /// released when the interfaces are gone.
    async fn leave_plugins(&self, container: &Container, network_id: Option<&str>) -> Vec<SandboxEndpoint> {
        // A container that could not be started has no record of its interfaces.
        let sandbox = match container.record().sandbox {
            Some(sandbox) => Some(sandbox),
            None => self.net.sandbox(&container.id).await,
        };
        let Some(sandbox) = sandbox else { return Vec::new() };
        let is_left = |e: &SandboxEndpoint| network_id.is_none_or(|id| e.network_id == id);
        let endpoints: Vec<SandboxEndpoint> = sandbox.endpoints.into_iter().filter(is_left).collect();
        for endpoint in endpoints.iter().filter(|e| e.plugin.is_some()) {
            let _turn = self.plugin_networks.lock().await;
            self.leave_plugin(&container.id, endpoint).await;
        }
        let is_reserved = sandbox.request.networks.iter().any(|requested| requested.reserved);
        if is_reserved { endpoints } else { Vec::new() }
    }

    async fn release_all(&self, endpoints: Vec<SandboxEndpoint>) {
        for endpoint in endpoints {
            if let Ok(network) = self.net.network(&endpoint.network_id).await {
                self.release_reserved(&network, endpoint.addresses()).await;
            }
        }
    }
}

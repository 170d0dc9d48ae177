//! State of the network manager, and its blocking operations on local networks. Only one thread uses it at a time.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use skep_host_api::net::NetHost;
use skep_netplan::doctor::Features;
use skep_netplan::facts::{Bridge, ContainerNetworks, Endpoint, EndpointNetwork, Facts, Published, Side, SwarmMember};
use skep_netplan::state::{ChildKind, IpvlanMode};
use skep_netplan::version::IpVersion;
use skep_netplan::{Instance, NetnsState, Ns, Planner};
use skep_types::IpNet;
use tokio::sync::Notify;

use super::data_path::BlockedPort;
use super::denied::Denials;
use super::member_files::{self, StoredMember};
use super::proxy::Proxies;
use super::store::NetworkStore;
use super::swarm_names::SwarmNames;
use super::{LocalNetwork, LocalNetworkSpec, NetConfig, NetError, NetworkRequest, Sandbox, options, shown};
use crate::dns::Resolver;

/// Name of the default bridge network.
pub(super) const BRIDGE: &str = "bridge";
/// Name of the network and link through which containers on overlay networks reach other networks.
pub(super) const GWBRIDGE: &str = "docker_gwbridge";
const NETWORKS: &str = "networks.json";

/// Returns the requests with fixed addresses of all containers, including stopped ones.
pub(super) type FixedAddresses = Arc<dyn Fn() -> Vec<NetworkRequest> + Send + Sync>;

/// State of the network manager.
pub(super) struct Core {
    pub(super) host: Arc<dyn NetHost>,
    pub(super) config: NetConfig,
    pub(super) instance: Instance,
    /// True if another engine on this host needs its IP rules for bridged packets.
    pub(super) foreign_bridge_filter: bool,
    pub(super) denials: Denials,
    /// True if the kernel supports IPv6.
    pub(super) ipv6: bool,
    /// True if the kernel supports nftables egress hooks.
    egress: bool,
    pub(super) store: NetworkStore,
    pub(super) runtime: tokio::runtime::Handle,
    pub(super) networks: BTreeMap<String, LocalNetwork>,
    pub(super) sandboxes: BTreeMap<String, Sandbox>,
    pub(super) member: Option<SwarmMember>,
    stored_member: Option<StoredMember>,
    /// Results of earlier plans. Readers use it as well, because it has the numbering of the backends.
    pub(super) planner: RefCell<Planner>,
    /// DNS records from the data plane, by network ID.
    pub(super) swarm_names: RefCell<BTreeMap<String, SwarmNames>>,
    pub(super) applied: BTreeMap<Ns, NetnsState>,
    /// Namespaces that differed from their applied state, or could not be read, when they were last checked.
    pub(super) unsettled: BTreeSet<Ns>,
    /// Earliest times at which the guard reads namespaces again.
    pub(super) next_checks: BTreeMap<Ns, Instant>,
    /// True if a change failed and must be tried again.
    pub(super) behind: bool,
    /// Set while another engine uses the port of the routing mesh.
    pub(super) blocked_port: Arc<BlockedPort>,
    /// Number of times that a namespace was restored after another program had changed it.
    pub(super) repairs: Arc<AtomicU64>,
    /// Notified when `behind` becomes true.
    pub(super) failed: Arc<Notify>,
    pub(super) resolvers: BTreeMap<String, Resolver>,
    /// Listeners on published ports by container.
    pub(super) proxies: BTreeMap<String, Proxies>,
    pub(super) fixed_addresses: Option<FixedAddresses>,
}

/// Returns the namespace of a container.
pub(crate) fn ns_of(container_id: &str) -> Ns {
    Ns::Sandbox(container_id.chars().take(12).collect())
}

/// Returns a random ID of 64 hexadecimal digits, as in Docker.
pub(super) fn new_id() -> Result<String, NetError> {
    let mut bytes = [0u8; 32];
    getrandom::fill(&mut bytes).map_err(|e| NetError::host("draw random bytes", "", std::io::Error::other(e)))?;
    Ok(hex::encode(bytes))
}

impl Core {
    pub(super) fn open(
        host: Arc<dyn NetHost>,
        config: NetConfig,
        alive: Vec<Sandbox>,
        runtime: tokio::runtime::Handle,
    ) -> Result<Self, NetError> {
        let store = NetworkStore::open(&config.data_root)?;
        let saved: Vec<LocalNetwork> = store.load_with_copy(NETWORKS)?.unwrap_or_default();
        let member = member_files::load(&store).unwrap_or_else(|error| {
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                "network: cannot load the last data plane; waiting for the managers to send it again"
            );
            None
        });
        let sandboxes = alive.into_iter().map(|s| (s.request.container_id.clone(), s)).collect();
        let networks = saved.into_iter().map(|n| (n.id.clone(), n)).collect();
        let (applied, resolvers) = (BTreeMap::new(), BTreeMap::new());
        let instance = host.claim()?;
        let Features { ipv6, egress, .. } = host.features();
        let mut core = Self {
            host,
            config,
            instance,
            foreign_bridge_filter: false,
            denials: Denials::default(),
            ipv6,
            egress,
            store,
            runtime,
            networks,
            sandboxes,
            member,
            stored_member: None,
            planner: RefCell::default(),
            swarm_names: RefCell::default(),
            applied,
            unsettled: BTreeSet::new(),
            next_checks: BTreeMap::new(),
            behind: false,
            blocked_port: Arc::default(),
            repairs: Arc::default(),
            failed: Arc::default(),
            resolvers,
            proxies: BTreeMap::new(),
            fixed_addresses: None,
        };
        core.restore_user_rules();
        core.avoid_foreign_bridges()?;
        core.predefined()?;
        core.adopt()?;
        Ok(core)
    }

    /// Stores a network without addresses and without its own link.
    pub(super) fn insert_bare(&mut self, spec: LocalNetworkSpec, driver: &str) -> Result<LocalNetwork, NetError> {
        let network = LocalNetwork {
            id: new_id()?,
            name: spec.name.clone(),
            driver: driver.to_owned(),
            created: now(),
            subnet: None,
            gateway: None,
            link: String::new(),
            shared: None,
            spec,
            v6: None,
            more: Vec::new(),
            user_link: None,
        };
        self.insert(network.clone())?;
        Ok(network)
    }

    pub(super) fn insert(&mut self, network: LocalNetwork) -> Result<(), NetError> {
        let id = network.id.clone();
        self.networks.insert(id.clone(), network);
        self.save_networks().inspect_err(|_| {
            self.networks.remove(&id);
        })
    }

    pub(super) fn save_networks(&self) -> Result<(), NetError> {
        self.store.save_with_copy(NETWORKS, &self.networks.values().collect::<Vec<_>>())
    }

    pub(super) fn save_member(&mut self) -> Result<(), NetError> {
        let stored = self.stored_member.take();
        let Some(member) = &self.member else { return member_files::remove(&self.store) };
        self.stored_member = Some(member_files::save(&self.store, stored, member)?);
        Ok(())
    }

    pub(super) fn by_name(&self, name: &str) -> Option<&LocalNetwork> {
        self.networks.values().find(|n| n.name == name)
    }

    /// Finds a local network by ID, name or ID prefix, in this order.
    pub(super) fn find(&self, text: &str) -> Result<&LocalNetwork, NetError> {
        shown::find(&self.networks, text)
    }

    /// Removes a network without applying the change.
    pub(super) fn remove(&mut self, text: &str) -> Result<LocalNetwork, NetError> {
        let network = self.find(text)?.clone();
        if matches!(network.name.as_str(), "bridge" | "host" | "none") {
            return Err(NetError::Predefined(network.name));
        }
        self.unused(&network)?;
        if self.sandboxes.values().flat_map(|s| &s.endpoints).any(|e| e.network_id == network.id) {
            return Err(NetError::InUse(format!("{} id {}", network.name, network.id)));
        }
        self.networks.remove(&network.id);
        self.save_networks()?;
        Ok(network)
    }

    /// Returns the MTU for overlay networks: that of the daemon's default options, or of the link with this address. Behind NAT,
    /// no link has it, and that of the default route counts.
    pub(super) fn underlay_mtu(&self, addr: Ipv4Addr) -> Result<u32, NetError> {
        if let Some(mtu) = self.overlay_mtu_option() {
            return Ok(mtu);
        }
        let found = self.host.found(&Ns::Host)?;
        let is_on_uplink =
            |own: &Ipv4Addr| found.addresses.iter().any(|a| a.net.addr == *own && Some(&a.dev) == found.uplink.as_ref());
        let of_uplink = || found.mtus.iter().find(|(own, _)| is_on_uplink(own)).map(|(_, mtu)| mtu);
        Ok(found.mtus.get(&addr).or_else(of_uplink).copied().unwrap_or(self.config.mtu))
    }

    /// Returns the MTU in the default options of overlay networks.
    pub(super) fn overlay_mtu_option(&self) -> Option<u32> {
        options::mtu(self.config.network_options.get("overlay")?)
    }

    pub(super) fn mtu_of(&self, network: &LocalNetwork) -> u32 {
        options::mtu(&network.spec.options).unwrap_or(self.config.mtu)
    }

    /// Collects the inputs for `netplan`.
    pub(super) fn facts(&self) -> Facts {
        let bridges = self.networks.values().filter_map(|n| self.bridge(n)).collect();
        let containers = self.sandboxes.values().map(|s| self.container(s)).collect();
        let parents = self.networks.values().filter_map(|n| n.shared.as_ref()?.made.clone()).collect();
        Facts {
            instance: self.instance,
            foreign_bridge_filter: self.foreign_bridge_filter,
            managed: self.config.managed,
            accept_mark: self.config.accept_mark,
            denied: self.denials.denied.clone(),
            member: self.member.clone(),
            bridges,
            parents,
            containers,
            ipv6: self.ipv6,
            egress: self.egress,
        }
    }

    fn container(&self, sandbox: &Sandbox) -> ContainerNetworks {
        // The MTU of an overlay network follows that of the underlay.
        let now = |e: &super::SandboxEndpoint| {
            self.member.as_ref().zip(self.overlay_view(&e.network_id)).map(|(m, v)| m.overlay_mtu(v))
        };
        // ipvlan devices in layer 3 mode need no gateway.
        let by_route =
            |e: &super::SandboxEndpoint| matches!(e.share, Some((_, ChildKind::Ipvlan(IpvlanMode::L3 | IpvlanMode::L3s, _))));
        let outside6 = sandbox.outside6();
        let leads6 = |e: &super::SandboxEndpoint| outside6.is_some_and(|o| o.endpoint_id == e.endpoint_id) && !by_route(e);
        // The plugin itself configures such an interface.
        let is_absent = |e: &super::SandboxEndpoint| e.plugin.as_ref().is_some_and(|plugin| plugin.link.is_empty());
        let endpoint = |e: &super::SandboxEndpoint| Endpoint {
            attach: match &e.share {
                _ if e.plugin.is_some() => EndpointNetwork::Plugin,
                Some((link, kind)) => EndpointNetwork::Link(link.clone(), *kind),
                None if e.bridge.is_empty() => EndpointNetwork::Overlay(e.network_id.clone()),
                None => EndpointNetwork::Bridge(e.bridge.clone()),
            },
            ifname: e.ifname.clone(),
            veth: Some(e.veth.clone()).filter(|name| !name.is_empty()),
            net: e.net4(),
            gateway: if e.default_route && !by_route(e) { e.gateway } else { None },
            direct: e.default_route && by_route(e),
            mtu: now(e).filter(|_| e.is_overlay()).unwrap_or(e.mtu),
            net6: e.net6,
            gateway6: if leads6(e) { e.gateway6 } else { None },
            mac: Some(e.mac),
            link_local: e.link_local.clone(),
            sysctls: e.sysctls.clone(),
            routes: e.plugin.as_ref().map(|plugin| plugin.routes.clone()).unwrap_or_default(),
        };
        let outside = sandbox.endpoints.iter().find(|e| e.default_route).or(sandbox.endpoints.first());
        let addr = outside.filter(|e| !e.bridge.is_empty()).and_then(|e| e.address).map(IpAddr::from);
        let addr6 = outside6.filter(|e| !e.bridge.is_empty()).and_then(|e| e.net6).map(|n| IpAddr::from(n.addr));
        let published = |p: &super::PublishedPort| {
            let at = [Some(p.host_ip), p.both.then_some(Ipv6Addr::UNSPECIFIED.into())];
            let one = |host_ip: IpAddr| {
                let addr = if host_ip.is_ipv4() { addr } else { addr6 }?;
                Some(Published { protocol: p.protocol, host_ip, host_port: p.host_port, addr, port: p.container_port })
            };
            at.into_iter().flatten().filter_map(one).collect::<Vec<_>>()
        };
        ContainerNetworks {
            ns: ns_of(&sandbox.request.container_id),
            endpoints: sandbox.endpoints.iter().filter(|e| !is_absent(e)).map(endpoint).collect(),
            ports: sandbox.ports.iter().filter(|p| !p.routed).flat_map(published).collect(),
            open: self.open_ports(sandbox),
            ingress: sandbox.request.ingress_address,
            ingress_ports: sandbox.request.ingress_ports.clone(),
            dns_port: sandbox.resolver,
            is_isolated: sandbox.request.is_isolated,
        }
    }

    fn bridge(&self, network: &LocalNetwork) -> Option<Bridge> {
        let settings = &network.spec.options;
        let is = |key: &str| options::flag(settings, key);
        if network.link.is_empty() {
            return None;
        }
        let side = |version: IpVersion| {
            let subnet = network.subnets(version).into_iter().next()?;
            let is_bare = match (version, network.user_link) {
                (IpVersion::V4, link) => is("inhibit_ipv4") == Some(true) || link.is_some_and(|link| !link.assign),
                (IpVersion::V6, link) => link.is_some_and(|link| !link.assign6),
            };
            let addr = subnet.gateway.unwrap_or(subnet.net.addr);
            Some(Side {
                net: IpNet { addr, prefix: subnet.net.prefix },
                assigned: subnet.gateway.is_some() && !is_bare,
                mode: options::connection(settings, version),
                source: options::source(settings, version),
            })
        };
        Some(Bridge {
            link: network.link.clone(),
            given: network.user_link.is_some(),
            v4: side(IpVersion::V4),
            v6: if self.ipv6 { side(IpVersion::V6) } else { None },
            internal: network.spec.internal,
            masquerade: is("enable_ip_masquerade").unwrap_or(true),
            // For the default bridge, the daemon's flag takes precedence.
            isolated: if network.name == BRIDGE { !self.config.icc } else { is("enable_icc") == Some(false) },
            mtu: self.mtu_of(network),
            gwbridge: network.name == GWBRIDGE,
            trusted: options::trusted(settings),
        })
    }
}

pub(super) fn now() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

//! Creates local networks: chooses their subnets, gateways and links.

use std::net::IpAddr;

use skep_host_api::net::FoundObjects;
use skep_netplan::Ns;
use skep_netplan::facts::IPV6_MTU;
use skep_netplan::instance::{is_daemon_link, needs_bridge_filter};
use skep_netplan::state::{LinkAddress, LinkKind};
use skep_netplan::version::IpVersion;
use skep_types::net::{Subnet, V6Range};
use skep_types::{IpNet, Ipv4Net, Ipv6Net};

use super::core::{BRIDGE, Core, new_id, now};
use super::{LocalNetwork, LocalNetworkSpec, NetError, UserLink, ipam, options};

/// IPAM driver for networks without addresses.
const NO_ADDRESSES: &str = "null";

fn invalid(text: impl Into<String>) -> NetError {
    NetError::Invalid(text.into())
}

/// Returns an IPv4 network; `None` for IPv6.
fn four(net: IpNet) -> Option<Ipv4Net> {
    if let IpAddr::V4(addr) = net.addr { Some(Ipv4Net::new(addr, net.prefix)) } else { None }
}

/// Returns an IPv6 network; `None` for IPv4.
fn six(net: IpNet) -> Option<Ipv6Net> {
    if let IpAddr::V6(addr) = net.addr { Some(Ipv6Net::new(addr, net.prefix)) } else { None }
}

/// Returns the first subnet of a family as requested. `None` if the daemon chooses it.
fn requested(spec: &LocalNetworkSpec, version: IpVersion) -> Option<Subnet> {
    match version {
        IpVersion::V4 => spec.subnet.map(|net| Subnet {
            net: net.into(),
            gateway: spec.gateway.map(IpAddr::from),
            range: spec.ip_range.map(IpNet::from),
            auxiliary: spec.auxiliary.iter().map(|(name, addr)| (name.clone(), IpAddr::from(*addr))).collect(),
        }),
        IpVersion::V6 => spec.subnet6.map(|net| Subnet {
            net: net.into(),
            gateway: spec.gateway6.map(IpAddr::from),
            range: spec.ip_range6.map(IpNet::from),
            auxiliary: spec.auxiliary6.iter().map(|(name, addr)| (name.clone(), IpAddr::from(*addr))).collect(),
        }),
    }
}

/// Link of a new bridge network.
struct BridgeLink {
    name: String,
    /// Addresses of the link, if the user has created it.
    of_user: Option<Vec<IpNet>>,
}

impl BridgeLink {
    /// Returns the address of the user's link in a family, preferably one in the given network.
    fn address(&self, version: IpVersion, range: Option<IpNet>) -> Option<IpNet> {
        let wants_automatic = range.is_some_and(|range| is_automatic(range.addr));
        let counts = move |net: &&IpNet| IpVersion::of(net.addr) == version && (wants_automatic || !is_automatic(net.addr));
        let all = || self.of_user.iter().flatten().filter(counts);
        let in_range = |net: &&IpNet| range.is_none_or(|range| net.covers(&range) || range.contains(net.addr));
        all().find(in_range).or_else(|| all().next()).copied()
    }

    /// True if Skep must assign the gateway's address to the link.
    fn lacks(&self, gateway: Option<IpAddr>) -> bool {
        gateway.is_some_and(|gateway| !self.of_user.iter().flatten().any(|net| net.addr == gateway))
    }
}

impl Core {
    /// Creates a local network without applying it.
    pub(super) fn create(&mut self, spec: LocalNetworkSpec) -> Result<LocalNetwork, NetError> {
        if spec.name.is_empty() {
            return Err(invalid("invalid network name: name is empty"));
        }
        if self.by_name(&spec.name).is_some() {
            return Err(NetError::Exists(spec.name));
        }
        let spec = self.configured(spec)?;
        if spec.config_only {
            return self.configuration(spec);
        }
        let network = self.design(spec, None)?;
        self.insert(network.clone())?;
        Ok(network)
    }

    /// Chooses the properties of a new network without storing it. `former` is the network that it replaces: ID, creation
    /// time and automatically chosen subnets stay the same. It must not be among the stored networks.
    pub(super) fn design(&self, spec: LocalNetworkSpec, former: Option<&LocalNetwork>) -> Result<LocalNetwork, NetError> {
        let driver = if spec.driver.is_empty() { "bridge".to_owned() } else { spec.driver.clone() };
        if !matches!(driver.as_str(), "bridge" | "macvlan" | "ipvlan") && !spec.plugin {
            return Err(invalid(format!("could not find plugin {} in v1 plugin registry", spec.driver)));
        }
        if !matches!(spec.ipam_driver.as_str(), "" | NO_ADDRESSES) && spec.pools.is_empty() {
            return Err(invalid(format!("a configuration cannot use the ipam plugin {}", spec.ipam_driver)));
        }
        options::check(&driver, &spec.options, spec.internal)?;
        let id = match former {
            Some(former) => former.id.clone(),
            None if spec.swarm_id.is_empty() => new_id()?,
            None => spec.swarm_id.clone(),
        };
        let shared = match options::child(&driver, &spec.options)? {
            Some(kind) => Some(self.shared_link(&id, kind, &spec)?),
            None => None,
        };
        let found = self.host.found(&Ns::Host)?;
        let link = if shared.is_none() && !spec.plugin { Some(self.bridge_link(&id, &spec, &found)?) } else { None };
        let mut network = LocalNetwork {
            id,
            name: spec.name.clone(),
            driver,
            created: former.map_or_else(now, |former| former.created),
            subnet: None,
            gateway: None,
            link: link.as_ref().map(|link| link.name.clone()).unwrap_or_default(),
            shared,
            spec,
            v6: None,
            more: Vec::new(),
            user_link: None,
        };
        let is_of_user = link.as_ref().is_some_and(|link| link.of_user.is_some());
        network.user_link = is_of_user.then_some(UserLink { assign: false, assign6: false });
        if network.spec.ipam_driver == NO_ADDRESSES {
            if network.spec.subnet.is_some() || network.spec.subnet6.is_some() {
                return Err(invalid("null ipam driver does not handle specific address pool requests"));
            }
            return Ok(network);
        }
        if network.spec.no_ipv4 && !network.spec.ipv6 {
            return Err(invalid("IPv4 or IPv6 must be enabled"));
        }
        let mut used: Vec<IpNet> = Vec::new();
        for version in [IpVersion::V4, IpVersion::V6] {
            used.extend(self.networks.values().flat_map(|other| other.subnets(version)).map(|subnet| subnet.net));
        }
        if let Some(subnet) = self.first_subnet(&network, IpVersion::V4, &used, &found, link.as_ref(), former)? {
            used.push(subnet.net);
            network.subnet = four(subnet.net);
            network.gateway = subnet.gateway.and_then(|ip| if let IpAddr::V4(ip) = ip { Some(ip) } else { None });
        }
        if let Some(subnet) = self.first_subnet(&network, IpVersion::V6, &used, &found, link.as_ref(), former)? {
            used.push(subnet.net);
            let gateway = subnet.gateway.and_then(|ip| if let IpAddr::V6(ip) = ip { Some(ip) } else { None });
            network.v6 = six(subnet.net).zip(gateway).map(|(subnet, gateway)| V6Range { subnet, gateway });
        }
        if !network.spec.more.is_empty() && network.shared.is_none() && !network.spec.plugin {
            return Err(NetError::Forbidden("bridge driver doesn't support multiple subnets".to_owned()));
        }
        for subnet in network.spec.more.clone() {
            let subnet = ipam::complete(subnet, &used)?;
            used.push(subnet.net);
            network.more.push(subnet);
        }
        let is_isolated =
            |version| options::gateway_mode(&network.spec.options, version) == Some(options::GatewayOption::Isolated);
        // Neither the bridge nor a router would use the address.
        let is_unused = network.spec.internal
            && network.spec.gateway.is_none()
            && options::flag(&network.spec.options, "inhibit_ipv4") == Some(true);
        if is_isolated(IpVersion::V4) || is_unused {
            network.gateway = None;
        }
        if let (Some(own), Some(link)) = (&mut network.user_link, link) {
            own.assign = link.lacks(network.gateway.map(IpAddr::from));
            own.assign6 = link.lacks(network.v6.map(|v6| v6.gateway.into()));
        }
        Ok(network)
    }

    /// Returns the first subnet of a new network in one family, or `None` if the network does not have the family.
    fn first_subnet(
        &self,
        network: &LocalNetwork,
        version: IpVersion,
        used: &[IpNet],
        found: &FoundObjects,
        link: Option<&BridgeLink>,
        former: Option<&LocalNetwork>,
    ) -> Result<Option<Subnet>, NetError> {
        let spec = &network.spec;
        let subnet_request = requested(spec, version);
        let is_enabled = match version {
            IpVersion::V4 => !spec.no_ipv4,
            IpVersion::V6 => spec.ipv6,
        };
        if !is_enabled {
            return match subnet_request {
                None => Ok(None),
                Some(subnet) => {
                    let (name, flag) = if version == IpVersion::V4 { ("IPv4", "--ipv4") } else { ("IPv6", "--ipv6") };
                    Err(invalid(format!(
                        "invalid subnet {}: {name} is disabled for this network. Use {flag} to enable it",
                        subnet.net
                    )))
                }
            };
        }
        if version == IpVersion::V6 {
            if !self.ipv6 {
                return Err(invalid("cannot create a network with IPv6: the kernel of this host does not support IPv6"));
            }
            if let Some(mtu) = options::mtu(&spec.options).filter(|mtu| *mtu < IPV6_MTU) {
                return Err(invalid(format!("invalid MTU {mtu}: a network with IPv6 needs at least {IPV6_MTU} bytes")));
            }
        }
        let range = match version {
            IpVersion::V4 => spec.ip_range.map(IpNet::from),
            IpVersion::V6 => spec.ip_range6.map(IpNet::from),
        };
        // As in current Docker releases, `0.0.0.0/24` and `::/64` stand for any free subnet of this size.
        let size = subnet_request.as_ref().map(|subnet| subnet.net).filter(|net| net.addr.is_unspecified() && net.prefix > 0);
        let subnet_request = subnet_request.filter(|_| size.is_none());
        let size = size.map(|net| net.prefix);
        // The user's link determines subnet and gateway, unless the request contains them.
        if let Some(address) = link.and_then(|link| link.address(version, range)) {
            let mut subnet = subnet_request.unwrap_or_else(|| Subnet { range, ..Subnet::new(address.network()) });
            if subnet.gateway.is_none() && subnet.net.contains(address.addr) {
                subnet.gateway = Some(address.addr);
            }
            if subnet.range.is_some_and(|range| !subnet.net.covers(&range)) && network.name == BRIDGE {
                // As in Docker, this mistake is tolerated only for IPv4.
                if let (IpVersion::V6, Some(range)) = (version, subnet.range) {
                    return Err(invalid(format!(
                        "fixed-cidr-v6={range} is outside any subnet implied by addresses on the user-managed default bridge. \
                         Choose a part of {}",
                        subnet.net
                    )));
                }
                tracing::warn!(link = network.link, "network: fixed-cidr is not in the subnet of the link; ignoring it");
                subnet.range = None;
            }
            return ipam::complete(subnet, used).map(Some);
        }
        if let Some(subnet) = subnet_request {
            let subnet = ipam::complete(subnet, used)?;
            if network.shared.is_none() {
                spare_host(found, subnet.net)?;
            }
            return Ok(Some(subnet));
        }
        let mut others = used.to_vec();
        // The bridges of Skep are also among the networks.
        others.extend(found.nets.iter().copied().map(IpNet::from));
        others.extend(found.addresses.iter().filter(|a| a.net.addr.is_ipv6() && !found.own.contains(&a.dev)).map(|a| a.net));
        let is_free =
            |net: &IpNet| range.is_none_or(|range| net.covers(&range)) && !others.iter().any(|other| other.overlaps(net));
        let former = former.filter(|former| !former.has_chosen_subnet(version));
        let kept = former.and_then(|former| former.subnets(version).first().map(|subnet| subnet.net)).filter(is_free);
        let net = match (kept, range) {
            (Some(net), _) => net,
            (None, Some(range)) => range,
            (None, None) => ipam::free_subnet(&self.config.pools, version, size, &others, &network.id)?,
        };
        let auxiliary = match version {
            IpVersion::V4 => spec.auxiliary.iter().map(|(name, addr)| (name.clone(), IpAddr::from(*addr))).collect(),
            IpVersion::V6 => spec.auxiliary6.iter().map(|(name, addr)| (name.clone(), IpAddr::from(*addr))).collect(),
        };
        let gateway = match version {
            IpVersion::V4 => spec.gateway.map(IpAddr::from),
            IpVersion::V6 => spec.gateway6.map(IpAddr::from),
        };
        ipam::complete(Subnet { net, gateway, range, auxiliary }, used).map(Some)
    }

    /// Returns the link for a new bridge network. An existing bridge is used if the user has created it, but never one of
    /// another engine.
    fn bridge_link(&self, id: &str, spec: &LocalNetworkSpec, found: &FoundObjects) -> Result<BridgeLink, NetError> {
        let Some(name) = spec.options.get(options::BRIDGE_NAME) else {
            return Ok(BridgeLink { name: format!("br-{}", id.chars().take(12).collect::<String>()), of_user: None });
        };
        if !options::is_link_name(name) {
            return Err(invalid(format!("invalid bridge name: {name}")));
        }
        if let Some(other) = self.networks.values().find(|other| other.link == *name) {
            return Err(NetError::Forbidden(format!(
                "cannot create network {id} ({name}): conflicts with network {} ({name}): networks have same bridge name",
                other.id
            )));
        }
        let of_user = match found.links.get(name) {
            Some(_) if found.own.contains(name) => None,
            None if self.config.bridge_link.as_ref() == Some(name) && spec.name == BRIDGE => {
                return Err(invalid(format!("bridge device with non default name {name} must be created manually")));
            }
            None => None,
            Some((LinkKind::Bridge, _)) if !needs_bridge_filter(name) && !is_daemon_link(name) => {
                let on_link = found.addresses.iter().filter(|address| address.dev == *name).map(|address| address.net);
                Some(on_link.collect())
            }
            Some(_) => {
                return Err(invalid(format!(
                    "invalid bridge name: link {name} exists and belongs to another program. Choose another name"
                )));
            }
        };
        Ok(BridgeLink { name: name.clone(), of_user })
    }
}

/// True for addresses in fe80::/64, of which the kernel assigns one to every link.
fn is_automatic(addr: IpAddr) -> bool {
    matches!(addr, IpAddr::V6(addr) if addr.segments().starts_with(&[0xfe80, 0, 0, 0]))
}

/// Rejects a bridge whose subnet contains an address of this host: the host could no longer reach its neighbours. A copy of a
/// network of another engine is allowed (`skep import docker`): the other bridge has the older route, which stays in use until
/// that bridge is deleted.
fn spare_host(found: &FoundObjects, net: IpNet) -> Result<(), NetError> {
    let is_copied = |address: &LinkAddress| address.net.network() == net && needs_bridge_filter(&address.dev);
    let mut others = found.addresses.iter().filter(|address| !found.own.contains(&address.dev) && !is_copied(address));
    match others.find(|address| net.contains(address.net.addr) && !is_automatic(address.net.addr)) {
        Some(address) => Err(NetError::Forbidden(format!(
            "invalid pool request: subnet {net} contains this host's address {}, so a bridge would disconnect the \
             host. Choose another subnet, or use the driver macvlan to attach containers to the host's own network",
            address.net.addr
        ))),
        None => Ok(()),
    }
}

impl LocalNetwork {
    /// True if the request contained the first subnet of this family.
    fn has_chosen_subnet(&self, version: IpVersion) -> bool {
        requested(&self.spec, version).is_some()
    }
}

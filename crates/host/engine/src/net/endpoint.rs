//! Chooses the interfaces of containers: names, addresses and gateways.

use std::collections::BTreeSet;
use std::net::IpAddr;

use skep_netplan::Mac;
use skep_netplan::version::IpVersion;
use skep_types::dataplane::OverlayView;
use skep_types::net::Subnet;
use skep_types::swarm_host::DEFAULT_NETWORK;
use skep_types::{IpNet, Ipv4Net, Ipv6Net};

use super::core::{BRIDGE, Core, GWBRIDGE, new_id};
use super::options::{self, InterfaceOptions};
use super::{LocalNetwork, NetError, NetworkRequest, SandboxEndpoint, SandboxRequest, ipam};

/// Docker's names for reserved addresses that replace the bridge as the default gateway of containers.
pub(super) const GATEWAY_NAMES: [&str; 2] = ["DefaultGatewayIPv4", "DefaultGatewayIPv6"];

/// Returns the default gateway of the containers in a subnet.
fn gateway(network: &LocalNetwork, subnet: &Subnet) -> Option<IpAddr> {
    let other = GATEWAY_NAMES.iter().find_map(|name| subnet.auxiliary.get(*name)).filter(|_| network.driver == "bridge");
    other.copied().or(subnet.gateway)
}

impl Core {
    /// Returns the interfaces for a new container.
    pub(super) fn endpoints(&mut self, request: &SandboxRequest) -> Result<Vec<SandboxEndpoint>, NetError> {
        let mut out: Vec<SandboxEndpoint> = Vec::new();
        let mut needs_gwbridge = request.ingress_address.is_some();
        let mut bridged = false;
        for requested in &request.networks {
            let endpoint = match self.overlay_endpoint(request, requested, &out)? {
                Some((endpoint, internal)) => {
                    needs_gwbridge |= !internal;
                    endpoint
                }
                None => {
                    let network = self.find(&requested.network)?.clone();
                    network.needs_plugin(requested)?;
                    bridged |= !network.spec.internal;
                    self.local_endpoint(request, &network, requested, &out)?
                }
            };
            if out.iter().any(|e| e.network_id == endpoint.network_id) {
                return Err(NetError::Invalid(format!("network {} is specified twice", endpoint.network_name)));
            }
            check_subnets(&out, &endpoint)?;
            out.push(endpoint);
        }
        // Published ports of the routing mesh always use `docker_gwbridge`. Otherwise another bridge is sufficient.
        if needs_gwbridge && (!bridged || request.ingress_address.is_some()) {
            let gateway = self.gwbridge()?;
            let endpoint = self.local_endpoint(request, &gateway, &NetworkRequest::default(), &out)?;
            out.push(endpoint);
        }
        self.route(&mut out);
        Ok(out)
    }

    /// Returns an overlay network from the data plane.
    pub(super) fn overlay_view(&self, id: &str) -> Option<&OverlayView> {
        self.member.as_ref()?.plane.networks.iter().find(|n| n.id.to_string() == id).map(|v| &**v)
    }

    /// Creates an interface on an overlay network, and returns whether the network is internal. `None` if it is not in
    /// the data plane. `others` are the container's other interfaces.
    pub(super) fn overlay_endpoint(
        &self,
        request: &SandboxRequest,
        requested: &NetworkRequest,
        others: &[SandboxEndpoint],
    ) -> Result<Option<(SandboxEndpoint, bool)>, NetError> {
        let Some(member) = &self.member else { return Ok(None) };
        // Compare only IDs: a local network may have the same name.
        let Some(view) = self.overlay_view(&requested.network) else { return Ok(None) };
        let missing = || NetError::Invalid(format!("no address was assigned on network {}", view.name));
        let address = requested.address.ok_or_else(missing)?;
        let subnet = view.subnets().find(|subnet| subnet.contains(address));
        let subnet = subnet.ok_or(NetError::OutsideSubnet(address.into()))?;
        let mut endpoint = self.interface(request, requested, others, "eth")?;
        endpoint.mtu = member.overlay_mtu(view);
        endpoint.network_id = view.id.to_string();
        endpoint.network_name = if requested.is_default { BRIDGE } else { &view.name }.to_owned();
        (endpoint.address, endpoint.prefix) = (Some(address), subnet.prefix);
        endpoint.mac = requested.mac.unwrap_or_else(|| Mac::of(address));
        if view.name != DEFAULT_NETWORK && !self.by_bridge(&endpoint.network_id) {
            endpoint.veth.clear();
        }
        endpoint.gateway = Some(subnet.addr);
        let pairing = if self.ipv6 && !request.no_ipv6 && !disables_ipv6(&endpoint) { member.pairing(view) } else { None };
        endpoint.net6 = pairing.and_then(|p| {
            let six = requested.address6.filter(|six| p.is_unpaired(*six)).or_else(|| p.to_v6(address))?;
            Some(Ipv6Net::new(six, p.v6.subnet.prefix))
        });
        endpoint.gateway6 = pairing.map(|p| p.v6.gateway);
        if let Some(other) = requested.address6.filter(|a| endpoint.net6.is_none_or(|n| n.addr != *a)) {
            return Err(NetError::OutsideSubnet(other.into()));
        }
        Ok(Some((endpoint, view.internal)))
    }

    /// True if containers are attached to an overlay network through a bridge: existing ones are, or the kernel has no
    /// macvlan.
    fn by_bridge(&self, network_id: &str) -> bool {
        let mut there = self.sandboxes.values().flat_map(|s| &s.endpoints).filter(|e| e.network_id == network_id);
        there.next().map_or_else(|| !self.host.features().macvlan, |e| !e.veth.is_empty())
    }

    /// Returns the fixed addresses of all containers on a network, including stopped containers: they need them at their next start.
    fn fixed_on(&self, network: &LocalNetwork) -> BTreeSet<IpAddr> {
        let requests = self.fixed_addresses.as_ref().map(|all| all()).unwrap_or_default();
        let on_network = |text: &str| self.find(text).is_ok_and(|found| found.id == network.id);
        let addresses = |request: NetworkRequest| {
            request.address.map(IpAddr::from).into_iter().chain(request.address6.map(IpAddr::from)).collect::<Vec<_>>()
        };
        requests.into_iter().filter(|request| on_network(&request.network)).flat_map(addresses).collect()
    }

    /// Creates an interface on a local network. `others` are the container's other interfaces.
    pub(super) fn local_endpoint(
        &self,
        request: &SandboxRequest,
        network: &LocalNetwork,
        requested: &NetworkRequest,
        others: &[SandboxEndpoint],
    ) -> Result<SandboxEndpoint, NetError> {
        network.takes_containers()?;
        if network.link.is_empty() && network.shared.is_none() && !network.spec.plugin {
            return Err(NetError::Invalid(format!("cannot connect a container to network {}", network.name)));
        }
        let on = self.sandboxes.values().flat_map(|s| &s.endpoints).filter(|e| e.network_id == network.id);
        let taken: BTreeSet<IpAddr> = on.flat_map(SandboxEndpoint::addresses).collect();
        let fixed = self.fixed_on(network);
        let assign = |version, requested: Option<IpAddr>| -> Result<Option<(IpNet, Option<IpAddr>)>, NetError> {
            let subnets = network.subnets(version);
            match requested {
                Some(addr) if subnets.is_empty() => Err(NetError::OutsideSubnet(addr)),
                None if subnets.is_empty() => Ok(None),
                _ => {
                    let (net, subnet) = ipam::address(&subnets, &taken, &fixed, requested)?;
                    Ok(Some((net, gateway(network, subnet))))
                }
            }
        };
        let mut endpoint = self.interface(request, requested, others, options::interface_prefix(&network.spec.options))?;
        endpoint.network_id.clone_from(&network.id);
        endpoint.network_name.clone_from(&network.name);
        endpoint.share = network.shared.as_ref().map(|s| (s.link.clone(), s.kind));
        match endpoint.share {
            Some(_) => {
                endpoint.veth.clear();
                // Without an MTU option, the interface keeps the MTU of the shared link.
                endpoint.mtu = options::mtu(&network.spec.options).unwrap_or(0);
            }
            None if network.spec.plugin => {
                endpoint.veth.clear();
                endpoint.mtu = options::mtu(&network.spec.options).unwrap_or(0);
            }
            None => {
                endpoint.bridge.clone_from(&network.link);
                endpoint.mtu = self.mtu_of(network);
            }
        }
        if let Some((IpNet { addr: IpAddr::V4(addr), prefix }, gateway)) =
            assign(IpVersion::V4, requested.address.map(IpAddr::from))?
        {
            (endpoint.address, endpoint.prefix) = (Some(addr), prefix);
            endpoint.gateway = gateway.and_then(|ip| if let IpAddr::V4(ip) = ip { Some(ip) } else { None });
        }
        if !self.ipv6 || request.no_ipv6 || disables_ipv6(&endpoint) {
            if let Some(other) = requested.address6 {
                return Err(NetError::OutsideSubnet(other.into()));
            }
        } else if let Some((IpNet { addr: IpAddr::V6(addr), prefix }, gateway)) =
            assign(IpVersion::V6, requested.address6.map(IpAddr::from))?
        {
            endpoint.net6 = Some(Ipv6Net::new(addr, prefix));
            let gateway = gateway.filter(|_| !network.spec.internal);
            endpoint.gateway6 = gateway.and_then(|ip| if let IpAddr::V6(ip) = ip { Some(ip) } else { None });
        }
        let derived = || match endpoint.address {
            Some(address) => Mac::of(address),
            None => Mac::named(&format!("{}{}", request.container_id, network.id)),
        };
        endpoint.mac = requested.mac.unwrap_or_else(derived);
        Ok(endpoint)
    }

    /// Returns an interface without network and addresses. `prefix` is the first part of its name, if the request contains none.
    fn interface(
        &self,
        request: &SandboxRequest,
        requested: &NetworkRequest,
        others: &[SandboxEndpoint],
        prefix: &str,
    ) -> Result<SandboxEndpoint, NetError> {
        let settings = InterfaceOptions::read(&requested.driver_opts)?;
        let is_used = |name: &String| others.iter().any(|e| e.ifname == *name);
        let ifname = match &settings.name {
            Some(name) if is_used(name) => {
                let text =
                    format!("error renaming interface to {name:?}: file exists: choose a name that the container does not use");
                return Err(NetError::Invalid(text));
            }
            Some(name) => name.clone(),
            None => free_name(prefix, request, others),
        };
        // The name has 15 characters at most: a letter, one character for the number, and the short ID.
        let short: String = request.container_id.chars().take(12).collect();
        let mut veths = (0..36).filter_map(|n| char::from_digit(n, 36)).map(|digit| format!("v{digit}{short}"));
        let veth = veths.find(|name| others.iter().all(|e| e.veth != *name));
        let veth = veth.ok_or_else(|| NetError::Invalid("a container can join at most 36 networks".to_owned()))?;
        if let Some(address) = requested.link_local.iter().find(|address| address.is_ipv6() && !self.ipv6) {
            return Err(NetError::Invalid(format!("cannot assign {address}: the kernel of this host does not support IPv6")));
        }
        let is_link_local = |address: &IpAddr| match address {
            IpAddr::V4(address) => address.is_link_local(),
            IpAddr::V6(address) => address.is_unicast_link_local(),
        };
        if let Some(address) = requested.link_local.iter().find(|address| !is_link_local(address)) {
            return Err(NetError::Invalid(format!("invalid link local IP address: {address}")));
        }
        let link_local = |address: &IpAddr| IpNet { addr: *address, prefix: if address.is_ipv4() { 16 } else { 64 } };
        Ok(SandboxEndpoint {
            network_id: String::new(),
            network_name: String::new(),
            endpoint_id: new_id()?,
            sysctls: settings.sysctls(&ifname),
            ifname,
            veth,
            bridge: String::new(),
            share: None,
            mac: Mac([0; 6]),
            address: None,
            prefix: 0,
            gateway: None,
            default_route: false,
            mtu: 0,
            aliases: requested.aliases.clone(),
            links: requested.links.clone(),
            net6: None,
            gateway6: None,
            link_local: requested.link_local.iter().map(link_local).collect(),
            priority: requested.gateway_priority,
            plugin: None,
        })
    }
}

/// True if the options of the endpoint disable IPv6 on its interface, which can then have no IPv6 address.
fn disables_ipv6(endpoint: &SandboxEndpoint) -> bool {
    endpoint.sysctls.iter().any(|(key, value)| key.ends_with("/disable_ipv6") && value.trim() != "0")
}

/// Returns the first free name of an interface that starts with `prefix`.
pub(super) fn free_name(prefix: &str, request: &SandboxRequest, others: &[SandboxEndpoint]) -> String {
    let is_used = |name: &String| others.iter().any(|e| e.ifname == *name);
    let is_requested = |name: &String| request.networks.iter().any(|n| options::interface_name(n) == Some(name));
    let mut names = (0u32..).map(|n| format!("{prefix}{n}"));
    names.find(|name| !is_used(name) && !is_requested(name)).unwrap_or_default()
}

/// Rejects an interface whose subnet overlaps with that of another one: the kernel would use only one of them.
pub(super) fn check_subnets(others: &[SandboxEndpoint], new: &SandboxEndpoint) -> Result<(), NetError> {
    let clash = |e: &&SandboxEndpoint| {
        let four = e.net4().zip(new.net4()).is_some_and(|(a, b)| a.overlaps(&b));
        let six = e.net6.zip(new.net6).is_some_and(|(a, b)| a.overlaps(&b));
        // `docker_gwbridge` is attached automatically, so it is exempt.
        e.network_name != GWBRIDGE && (four || six)
    };
    let shown = |e: &SandboxEndpoint| {
        let four = e.net4().map(|net: Ipv4Net| net.network().to_string());
        four.or_else(|| e.net6.map(|net| net.network().to_string())).unwrap_or_default()
    };
    match others.iter().find(clash) {
        Some(other) => Err(NetError::Forbidden(format!(
            "networks {} ({}) and {} ({}) have overlapping subnets: a container can join only one of them",
            other.network_name,
            shown(other),
            new.network_name,
            shown(new)
        ))),
        None => Ok(()),
    }
}

//! Inputs of network planning: this node's membership, the data plane from the managers, bridges and containers.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde::{Deserialize, Serialize};
use skep_types::dataplane::{DataPlane, IngressBackend, IngressPort, OverlayView};
use skep_types::entry::backend_changes;
use skep_types::list::{ItemChange, List, optional_changes};
use skep_types::net::Pairing;
use skep_types::spec::Protocol;
use skep_types::underlay::TunnelStage;
use skep_types::{IpNet, Ipv4Net, Ipv6Net, NodeId};

use crate::instance::Instance;
use crate::state::{ChildKind, Mac, Ns};
use crate::version::IpVersion;

/// Overhead of VXLAN over IPv4 in bytes (outer IP 20, UDP 8, VXLAN 8, inner Ethernet 14).
pub const VXLAN_OVERHEAD: u32 = 50;

/// Overhead of WireGuard over IPv4 in bytes (outer IP 20, UDP 8, header 16, tag 16).
pub const WIREGUARD_OVERHEAD: u32 = 60;

/// Minimum MTU for IPv6 (RFC 8200, 5). The kernel disables IPv6 on links with a smaller one.
pub const IPV6_MTU: u32 = 1280;

/// This node as a member of its swarm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SwarmMember {
    /// ID of the node.
    pub node: NodeId,
    /// Underlay address, to which other nodes send.
    pub addr: Ipv4Addr,
    /// MTU of the underlay.
    pub mtu: u32,
    /// Latest data plane from the managers.
    pub plane: DataPlane,
    /// Tasks on the ingress network that receive requests, or did so earlier: open connections still need a route to them. An arrival
    /// is removed when its address is reused or the ingress network is gone, so the list is limited by the size of that network.
    pub routed: List<IngressBackend>,
}

impl SwarmMember {
    /// Creates a member with its first data plane.
    #[must_use]
    pub fn new(node: NodeId, addr: Ipv4Addr, mtu: u32, plane: DataPlane) -> Self {
        Self { node, addr, mtu, routed: plane.ingress_backends().copied().collect(), plane }
    }

    /// Replaces the data plane, and adds its new backends to `routed`.
    pub fn advance(&mut self, plane: DataPlane) {
        let old = std::mem::replace(&mut self.plane, plane);
        let new = &self.plane;
        let subnet = |plane: &DataPlane| plane.ingress.as_ref().map(|view| view.subnet);
        if subnet(&old) != subnet(new) {
            self.routed = new.ingress_backends().copied().collect();
            return;
        }
        for peer in old.peers.changes(&new.peers).into_iter().filter_map(|(_, new)| new) {
            self.routed.remove(&peer.ingress_addr);
        }
        let mut add = |changes: Vec<ItemChange<'_, IngressBackend>>| {
            changes.into_iter().filter_map(|(_, new)| new).for_each(|backend| self.routed.put(*backend));
        };
        if let (Some(old), Some(new)) = (&old.ingress, &new.ingress) {
            let backends = |port: Option<&IngressPort>| port.map(|port| port.backends.clone()).unwrap_or_default();
            for (old, new) in old.ports.changes(&new.ports) {
                add(backends(old).changes(&backends(new)));
            }
        }
        let [old, new] = [&old, new].map(|plane| plane.entry.as_ref().map(|view| &view.routes));
        optional_changes(old, new).into_iter().map(backend_changes).for_each(add);
    }
}

/// How the containers of a bridge network are connected to other networks, for one address family.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum GatewayMode {
    /// Outgoing packets get an address of the host. Containers are reachable only through published ports.
    #[default]
    Nat,
    /// As `Nat`, but other machines with a route to the containers reach all their ports.
    Unprotected,
    /// No translation. Other machines with a route to the containers reach their published ports.
    Routed,
}

/// A bridge network's addresses of one family.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Side {
    /// The bridge's address, which is the gateway of its containers, with the prefix of the network.
    pub net: IpNet,
    /// False if the bridge itself has no address: the network has no gateway, or another machine is the gateway, or
    /// the user has assigned the address.
    pub assigned: bool,
    /// Connection to other networks.
    pub mode: GatewayMode,
    /// Source address of outgoing packets. `None` stands for the address that the host uses for the destination.
    pub source: Option<IpAddr>,
}

impl Side {
    /// Returns the usual settings for a bridge with this address.
    #[must_use]
    pub fn new(net: IpNet) -> Self {
        Self { net, assigned: true, mode: GatewayMode::Nat, source: None }
    }
}

/// A bridge of this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bridge {
    /// Name of the link.
    pub link: String,
    /// True if the user has created the link. Skep attaches containers to it, but never deletes it.
    pub given: bool,
    /// IPv4 addresses, if the network has IPv4.
    pub v4: Option<Side>,
    /// IPv6 addresses, if the network has IPv6.
    pub v6: Option<Side>,
    /// True if no traffic may pass between the bridge and other networks.
    pub internal: bool,
    /// True if outgoing packets get the host's address.
    pub masquerade: bool,
    /// True if its containers cannot reach each other.
    pub isolated: bool,
    /// MTU in bytes.
    pub mtu: u32,
    /// True if containers on overlay networks reach other networks through this bridge.
    pub gwbridge: bool,
    /// Links of the host from which all ports of the containers are reachable.
    pub trusted: Vec<String>,
}

impl Bridge {
    /// The network's addresses of the given family.
    #[must_use]
    pub fn side(&self, version: IpVersion) -> Option<&Side> {
        match version {
            IpVersion::V4 => self.v4.as_ref(),
            IpVersion::V6 => self.v6.as_ref(),
        }
    }

    /// MAC address of the link. `None` if the user has created it, because its address is unknown.
    #[must_use]
    pub fn mac(&self) -> Option<Mac> {
        let of_address = |side: &Side| if let IpAddr::V4(addr) = side.net.addr { Some(Mac::of(addr)) } else { None };
        // In a subnet with two addresses and no gateway, a container has the first one, and its Ethernet address.
        let is_own = |side: &&Side| side.assigned || side.net.prefix < 31 || side.net != side.net.network();
        let own = || self.v4.as_ref().filter(is_own).and_then(of_address).unwrap_or_else(|| Mac::named(&self.link));
        (!self.given).then(own)
    }
}

/// Network that an interface of a container is attached to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EndpointNetwork {
    /// A bridge of this host, by link name.
    Bridge(String),
    /// An overlay network, by ID.
    Overlay(String),
    /// A shared link of this host (macvlan or ipvlan).
    Link(String, ChildKind),
    /// The network of a plugin, which has created the link. It is already in the container.
    Plugin,
}

/// An interface of a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// Network that the interface is attached to.
    pub attach: EndpointNetwork,
    /// Name inside the container.
    pub ifname: String,
    /// Name of the host end of the veth pair, unique in its namespace. `None` if the interface shares a link.
    pub veth: Option<String>,
    /// IPv4 address with the prefix of the network, if the network has IPv4.
    pub net: Option<Ipv4Net>,
    /// Gateway, if the default route uses this interface.
    pub gateway: Option<Ipv4Addr>,
    /// True if the default route uses this interface without a gateway.
    pub direct: bool,
    /// MTU in bytes; 0 keeps that of the shared link.
    pub mtu: u32,
    /// IPv6 address, if the network has one.
    pub net6: Option<Ipv6Net>,
    /// IPv6 gateway, if the IPv6 default route uses this interface.
    pub gateway6: Option<Ipv6Addr>,
    /// MAC address. `None` derives it from the IPv4 address.
    pub mac: Option<Mac>,
    /// Additional link-local addresses.
    pub link_local: Vec<IpNet>,
    /// Sysctls of this interface: paths below `/proc/sys` with their values.
    pub sysctls: Vec<(String, String)>,
    /// Further routes through this interface: destination and next hop.
    pub routes: Vec<(IpNet, Option<IpAddr>)>,
}

impl Endpoint {
    /// Returns the MAC address.
    pub(crate) fn mac(&self) -> Mac {
        self.mac.unwrap_or_else(|| self.net.map_or_else(|| Mac::named(&self.ifname), |net| Mac::of(net.addr)))
    }

    /// True if the MTU is large enough for IPv6.
    pub(crate) fn carries_ipv6(&self) -> bool {
        self.mtu == 0 || self.mtu >= IPV6_MTU
    }
}

/// A container port that is published on the host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Published {
    /// Protocol.
    pub protocol: Protocol,
    /// Host address; `0.0.0.0` and `::` stand for all addresses of their family.
    pub host_ip: IpAddr,
    /// Host port.
    pub host_port: u16,
    /// Container address, of the same family.
    pub addr: IpAddr,
    /// Container port.
    pub port: u16,
}

/// A container port that other machines reach at the container's own address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenPort {
    /// Protocol.
    pub protocol: Protocol,
    /// Container address.
    pub addr: IpAddr,
    /// Container port.
    pub port: u16,
}

/// A published port that a rule of the host's firewall denies.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct DeniedPort {
    /// Protocol.
    pub protocol: Protocol,
    /// Host port.
    pub port: u16,
    /// IP version of the clients.
    pub version: IpVersion,
    /// Link on which their packets arrive.
    pub link: String,
    /// The address of the host that they call. `None` stands for any.
    pub address: Option<IpAddr>,
}

/// A container with its own network namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContainerNetworks {
    /// Its namespace.
    pub ns: Ns,
    /// Its interfaces.
    pub endpoints: Vec<Endpoint>,
    /// Ports published on this host.
    pub ports: Vec<Published>,
    /// Ports that other machines reach without translation.
    pub open: Vec<OpenPort>,
    /// Address on the ingress network.
    pub ingress: Option<Ipv4Addr>,
    /// Ports on the ingress network. The container accepts requests for them as long as it exists: other nodes may
    /// receive a change of the data plane earlier or later than this node.
    pub ingress_ports: Vec<(Protocol, u16)>,
    /// Port of the DNS resolver on 127.0.0.11, if the container has one.
    pub dns_port: Option<u16>,
    /// It opens connections only on its overlay networks.
    pub is_isolated: bool,
}

/// Route of ingress requests to a container, for one address family.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WayIn<'a> {
    /// Bridge that delivers the requests.
    pub(crate) bridge: &'a Bridge,
    /// The container's interface on that bridge.
    pub(crate) endpoint: &'a Endpoint,
    /// The interface's address.
    pub(crate) own: IpAddr,
    /// Gateway for the responses, if the default route uses this interface.
    pub(crate) gateway: Option<IpAddr>,
}

/// A link that Skep creates for macvlan and ipvlan networks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Parent {
    /// A link without a connection to other networks: only containers on it reach each other.
    Alone(String),
    /// A VLAN of another link (IEEE 802.1Q).
    Vlan {
        /// Name of the link.
        link: String,
        /// Name of the parent link.
        of: String,
        /// VLAN tag.
        id: u16,
    },
}

/// Parts of the host's configuration that Skep manages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Managed {
    /// nftables rules for IPv4 bridge networks. The rules of the routing mesh are always managed.
    pub rules: bool,
    /// The same for IPv6.
    pub rules6: bool,
    /// Forwarding of packets between links.
    pub forwarding: bool,
}

impl Default for Managed {
    fn default() -> Self {
        Self { rules: true, rules6: true, forwarding: true }
    }
}

impl Managed {
    /// True if Skep manages the nftables rules for bridge networks of this family.
    #[must_use]
    pub fn has_rules(self, version: IpVersion) -> bool {
        match version {
            IpVersion::V4 => self.rules,
            IpVersion::V6 => self.rules6,
        }
    }
}

/// A firewall mark with its mask.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MarkMatch {
    /// Value of the masked mark.
    pub mark: u32,
    /// Mask.
    pub mask: u32,
}

/// All inputs of network planning for one host.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Facts {
    /// The daemon's instance in the host's network namespace.
    pub instance: Instance,
    /// True if another engine on this host needs its IP rules for bridged packets.
    pub foreign_bridge_filter: bool,
    /// Parts of the host's configuration that Skep manages.
    pub managed: Managed,
    /// Packets with this mark reach all ports of containers.
    pub accept_mark: Option<MarkMatch>,
    /// Published ports that stay closed.
    pub denied: BTreeSet<DeniedPort>,
    /// Membership; `None` outside a swarm.
    pub member: Option<SwarmMember>,
    /// Bridges of this host.
    pub bridges: Vec<Bridge>,
    /// Links created for macvlan and ipvlan networks.
    pub parents: Vec<Parent>,
    /// Containers of this host.
    pub containers: Vec<ContainerNetworks>,
    /// True if the kernel supports IPv6. Otherwise IPv6 addresses of networks are ignored.
    pub ipv6: bool,
    /// True if the kernel supports nftables egress hooks. Otherwise each arrival node needs its own routing rule.
    pub egress: bool,
}

impl SwarmMember {
    /// MTU of an overlay network's interfaces: the MTU of the underlay, or that of the network's options, minus the
    /// overhead of VXLAN and encryption.
    #[must_use]
    pub fn overlay_mtu(&self, view: &OverlayView) -> u32 {
        view.mtu.unwrap_or(self.mtu).saturating_sub(overhead(view.encrypted || self.seals_all()))
    }

    /// MTU of the ingress network, calculated in the same way.
    #[must_use]
    pub fn mesh_mtu(&self) -> u32 {
        let mtu = self.plane.ingress.as_ref().and_then(|view| view.mtu);
        mtu.unwrap_or(self.mtu).saturating_sub(overhead(self.seals_mesh()))
    }

    /// True if the packets of the ingress network take the tunnel.
    #[must_use]
    pub fn seals_mesh(&self) -> bool {
        self.seals_all() || self.plane.ingress.as_ref().is_some_and(|view| view.encrypted)
    }

    /// True if the packets of all networks take the tunnel.
    #[must_use]
    pub fn seals_all(&self) -> bool {
        self.plane.underlay.stage >= TunnelStage::Used
    }

    /// Source address of the VXLAN packets.
    pub(crate) fn source(&self) -> Ipv4Addr {
        self.plane.underlay.source(self.addr)
    }
}

/// Overhead of each packet between nodes, in bytes.
#[must_use]
pub fn overhead(encrypted: bool) -> u32 {
    VXLAN_OVERHEAD + if encrypted { WIREGUARD_OVERHEAD } else { 0 }
}

impl SwarmMember {
    /// Returns the mapping from IPv4 to IPv6 addresses of an overlay network, if it has both families and its MTU is
    /// large enough for IPv6.
    #[must_use]
    pub fn pairing<'a>(&self, view: &'a OverlayView) -> Option<&'a Pairing> {
        view.pairing.as_ref().filter(|_| self.overlay_mtu(view) >= IPV6_MTU)
    }
}

impl Facts {
    /// Returns an overlay network from the data plane.
    #[must_use]
    pub fn overlay(&self, id: &str) -> Option<&OverlayView> {
        self.member.as_ref()?.plane.networks.iter().find(|n| n.id.to_string() == id).map(|v| &**v)
    }

    /// Returns the address mapping of an overlay network, if IPv6 is available on this host.
    #[must_use]
    pub fn pairing<'a>(&self, view: &'a OverlayView) -> Option<&'a Pairing> {
        self.member.as_ref().filter(|_| self.ipv6)?.pairing(view)
    }

    /// Returns the address mapping of the ingress network, if IPv6 is available on this host.
    #[must_use]
    pub fn mesh_pairing(&self) -> Option<&Pairing> {
        let member = self.member.as_ref().filter(|m| self.ipv6 && m.mesh_mtu() >= IPV6_MTU)?;
        member.plane.ingress.as_ref()?.pairing.as_ref()
    }

    /// Converts an ingress address to the given family.
    pub(crate) fn in_mesh(&self, addr: Ipv4Addr, version: IpVersion) -> Option<IpAddr> {
        match version {
            IpVersion::V4 => Some(addr.into()),
            IpVersion::V6 => self.mesh_pairing()?.to_v6(addr).map(IpAddr::from),
        }
    }

    /// Returns the routes of ingress requests to a container, one for each address family.
    pub(crate) fn ways_in<'a>(&'a self, container: &'a ContainerNetworks) -> Vec<WayIn<'a>> {
        let mesh = if container.ingress.is_some() { self.member.as_ref().and_then(|m| m.plane.ingress.as_ref()) } else { None };
        let gw = self.bridges.iter().find(|b| b.gwbridge);
        let (Some(_), Some(bridge)) = (mesh, gw) else { return Vec::new() };
        let there = |e: &&Endpoint| matches!(&e.attach, EndpointNetwork::Bridge(name) if *name == bridge.link);
        let Some(endpoint) = container.endpoints.iter().find(there) else { return Vec::new() };
        let way = |own: IpAddr, gateway: Option<IpAddr>| WayIn { bridge, endpoint, own, gateway };
        let four = endpoint.net.map(|net| way(net.addr.into(), endpoint.gateway.map(IpAddr::from)));
        let carries = if bridge.mtu >= IPV6_MTU && endpoint.carries_ipv6() { self.mesh_pairing().and(bridge.v6) } else { None };
        let six = carries.and(endpoint.net6).map(|net| way(net.addr.into(), endpoint.gateway6.map(IpAddr::from)));
        four.into_iter().chain(six).collect()
    }

    /// Address families that need host tables.
    pub(crate) fn versions(&self) -> &'static [IpVersion] {
        let six = self.ipv6 && (self.bridges.iter().any(|b| b.v6.is_some()) || self.mesh_pairing().is_some());
        if six { &[IpVersion::V4, IpVersion::V6] } else { &[IpVersion::V4] }
    }

    /// Interfaces attached to the given network.
    pub(crate) fn attached<'a>(
        &'a self,
        to: &'a EndpointNetwork,
    ) -> impl Iterator<Item = (&'a ContainerNetworks, &'a Endpoint)> {
        self.containers.iter().flat_map(|c| c.endpoints.iter().map(move |e| (c, e))).filter(move |(_, e)| e.attach == *to)
    }
}

/// Protocol number in the IP header.
#[must_use]
pub fn proto_number(protocol: Protocol) -> u8 {
    match protocol {
        Protocol::Tcp => crate::nft::rule::TCP,
        Protocol::Udp => crate::nft::rule::UDP,
        Protocol::Sctp => crate::nft::rule::SCTP,
    }
}

//! Plans the host's namespace: bridges, the routing mesh, and the nftables tables for both.
//!
//! An arrival node forwards client packets through the link [`Instance::mesh`], a VXLAN device without a bridge. It changes only
//! the destination. The task's node marks the connection with the arrival node, and sends the responses back to it.
//! Published ports and tasks are map elements, so the number of rules depends only on the number of bridges.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr};

use skep_types::net::Pairing;
use skep_types::underlay::{Nat, PlainLinks, TunnelStage};
use skep_types::{IpNet, Ipv4Net, Ipv6Net, NodeId};

use crate::arrival;
use crate::facts::{Bridge, ContainerNetworks, Endpoint, EndpointNetwork, Facts, IPV6_MTU, Parent, SwarmMember};
use crate::instance::Instance;
use crate::state::{Link, LinkAddress, LinkKind, Mac, NetnsState, PortMode, Route};
use crate::version::IpVersion;

mod closed;
mod members;
mod mesh;
mod ports;
pub mod probes;
mod remote;
mod tables;
pub mod tunnel;

pub use ports::counted_port;
pub use tables::USER_TABLE;

/// Gateway that stands for the arrival node of a connection. It is never sent, so any link-local address is suitable.
const PLACEHOLDER: Ipv4Addr = Ipv4Addr::new(169, 254, 89, 254);
/// The same for IPv6.
const PLACEHOLDER6: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0x89, 0x254);
/// Routing table of the host's own addresses.
pub(crate) const LOCAL_TABLE: u32 = 255;
/// The main routing table.
const MAIN_TABLE: u32 = 254;

/// UDP port of VXLAN: the swarm's data path port, or the default.
#[must_use]
pub(crate) fn vxlan_port(member: &SwarmMember) -> u16 {
    if member.plane.data_path_port == 0 { 4789 } else { member.plane.data_path_port }
}

/// UDP port that must be open between nodes for the ingress network: that of VXLAN, or that of the tunnel.
#[must_use]
pub fn mesh_port(member: &SwarmMember) -> u16 {
    if member.seals_mesh() { tunnel::port(member) } else { vxlan_port(member) }
}

/// UDP port of a network's VXLAN packets. The packets of encrypted networks use it only inside the tunnel.
#[must_use]
pub(crate) fn frames_port(member: &SwarmMember, encrypted: bool) -> u16 {
    if encrypted { tunnel::inner_port(member) } else { vxlan_port(member) }
}

/// Returns the host end of a container's veth pair as a port of `bridge`, if the interface has one.
pub(crate) fn veth(container: &ContainerNetworks, endpoint: &Endpoint, bridge: &str, mode: PortMode) -> Option<(String, Link)> {
    let kind = LinkKind::Veth { peer_ns: container.ns.clone(), peer_name: endpoint.ifname.clone(), peer_mac: endpoint.mac() };
    let link = Link { kind, mtu: Some(endpoint.mtu), mac: None, master: Some(bridge.to_owned()), mode };
    endpoint.veth.clone().map(|name| (name, link))
}

/// Returns the desired state of the host's namespace.
#[must_use]
pub fn host(facts: &Facts) -> NetnsState {
    plan(facts, &mut Kept::default())
}

/// Results of earlier plans.
#[derive(Debug, Default)]
pub(crate) struct Kept {
    /// The inputs on which all results depend.
    basis: (Instance, Option<NodeId>, Option<Pairing>),
    /// The same for the way to other nodes: the stage, the plain links, this node's translation, and the relay.
    way: Option<(TunnelStage, PlainLinks, Nat, Option<NodeId>)>,
    remote: remote::RemoteEntries,
    ports: BTreeMap<IpVersion, ports::PortMaps>,
}

pub(crate) fn plan(facts: &Facts, kept: &mut Kept) -> NetnsState {
    let basis = (facts.instance, facts.member.as_ref().map(|member| member.node), facts.mesh_pairing().copied());
    let way = facts
        .member
        .as_ref()
        .map(|member| member.plane.underlay)
        .map(|own| (own.stage, own.plain_links, own.path.nat, own.relay));
    if kept.basis != basis || kept.way != way {
        *kept = Kept { basis, way, ..Kept::default() };
    }
    let mut state = NetnsState::default();
    for bridge in &facts.bridges {
        add_bridge(facts, bridge, &mut state);
    }
    for parent in &facts.parents {
        let (name, kind) = match parent {
            // A bridge without ports exists in every kernel, and drops everything sent to it.
            Parent::Alone(name) => (name, LinkKind::Bridge),
            Parent::Vlan { link, of, id } => (link, LinkKind::Vlan { parent: of.clone(), id: *id }),
        };
        state.links.insert(name.clone(), Link { kind, mtu: None, mac: None, master: None, mode: PortMode::Usual });
    }
    let forwards = facts.managed.forwarding;
    if !facts.bridges.is_empty() {
        if forwards {
            state.sysctls.insert("net/ipv4/ip_forward".to_owned(), "1".to_owned());
        }
        // Bridged packets must not pass through the host's forward rules. Other engines rely on exactly that.
        for (key, version) in [("iptables", IpVersion::V4), ("ip6tables", IpVersion::V6)] {
            if facts.managed.has_rules(version) && !facts.foreign_bridge_filter {
                state.sysctls.insert(format!("net/bridge/bridge-nf-call-{key}"), "0".to_owned());
            }
        }
    }
    if forwards && facts.versions().contains(&IpVersion::V6) {
        state.sysctls.insert("net/ipv6/conf/all/forwarding".to_owned(), "1".to_owned());
    }
    if let Some(member) = &facts.member {
        kept.remote.follow(facts, member);
        add_mesh(facts, member, kept, &mut state);
        probes::add(facts, member, &mut state);
        tunnel::add(facts, member, &kept.remote, &mut state);
    }
    tables::add(facts, &kept.remote, &mut state);
    state
}

fn add_bridge(facts: &Facts, bridge: &Bridge, state: &mut NetnsState) {
    let link = &bridge.link;
    let kind = if bridge.given { LinkKind::Given } else { LinkKind::Bridge };
    let mtu = (!bridge.given).then_some(bridge.mtu);
    // Without a fixed address, the bridge takes that of one of its ports, and changes it when ports come and go.
    let made = Link { kind, mtu, mac: bridge.mac(), master: None, mode: PortMode::Usual };
    state.links.insert(link.clone(), made);
    if let Some(side) = bridge.v4.filter(|side| side.assigned) {
        state.addresses.insert(LinkAddress { dev: link.clone(), net: side.net });
    }
    if !bridge.given {
        // Ignore router advertisements from containers.
        state.sysctls.insert(format!("net/ipv6/conf/{link}/accept_ra"), "0".to_owned());
    }
    if facts.ipv6
        && bridge.mtu >= IPV6_MTU
        && let Some(side) = bridge.v6
    {
        if side.assigned {
            add_ipv6(link, side.net, state);
        }
        if tables::has_rules(facts, bridge, IpVersion::V6) {
            accept_loopback(link, state);
        }
    }
    if tables::has_rules(facts, bridge, IpVersion::V4) {
        // Lets packets to 127.0.0.1:PORT be forwarded to a container. Chain `raw` drops packets for 127.0.0.0/8 from
        // other hosts.
        state.sysctls.insert(format!("net/ipv4/conf/{link}/route_localnet"), "1".to_owned());
    }
    let mode = if bridge.isolated { PortMode::Isolated } else { PortMode::Usual };
    let to = EndpointNetwork::Bridge(link.clone());
    state.links.extend(facts.attached(&to).filter_map(|(container, endpoint)| veth(container, endpoint, link, mode)));
}

/// Adds an IPv6 address to a link.
fn add_ipv6(link: &str, net: IpNet, state: &mut NetnsState) {
    // IPv6 may be disabled by default.
    state.sysctls.insert(format!("net/ipv6/conf/{link}/disable_ipv6"), "0".to_owned());
    // Without this, the link-local address is unusable for two seconds while the kernel looks for duplicates, and
    // published ports do not respond. Duplicates are impossible because the address is derived from an Ethernet address
    // that Skep assigns.
    state.sysctls.insert(format!("net/ipv6/conf/{link}/accept_dad"), "0".to_owned());
    state.addresses.insert(LinkAddress { dev: link.to_owned(), net });
}

/// Lets packets to [::1]:PORT be forwarded to a container, as `route_localnet` does for 127.0.0.1. The reply is
/// addressed to ::1 after the translation is undone, and the kernel accepts loopback addresses only if the receiving
/// link has a route for them. It never accepts packets to or from ::1 from outside the host.
fn accept_loopback(link: &str, state: &mut NetnsState) {
    let dest = IpVersion::V6.loopback();
    state.routes.insert(Route { table: LOCAL_TABLE, dest, gateway: None, dev: link.to_owned(), onlink: false });
}

fn add_mesh(facts: &Facts, member: &SwarmMember, kept: &mut Kept, state: &mut NetnsState) {
    let plane = &member.plane;
    let (Some(view), Some(own)) = (&plane.ingress, plane.ingress_addr) else {
        // The maps would miss the changes of peers in the meantime.
        kept.ports.clear();
        return;
    };
    let mesh = facts.instance.mesh();
    let dev = || mesh.clone();
    let port = frames_port(member, view.encrypted);
    let kind = LinkKind::Vxlan { id: view.vni, local: member.source(), port, answers: false, learns: false };
    let mtu = Some(member.mesh_mtu());
    let link = Link { kind, mtu, mac: Some(Mac::of(own)), master: None, mode: PortMode::Usual };
    state.links.insert(dev(), link);
    state.addresses.insert(LinkAddress { dev: dev(), net: Ipv4Net::new(own, view.subnet.prefix).into() });
    state.sysctls.insert(format!("net/ipv6/conf/{mesh}/accept_ra"), "0".to_owned());
    if let Some((pairing, six)) = facts.mesh_pairing().and_then(|p| Some((p, p.to_v6(own)?))) {
        add_ipv6(&mesh, Ipv6Net::new(six, pairing.v6.subnet.prefix).into(), state);
        accept_loopback(&mesh, state);
    }
    state.fdb = kept.remote.fdb.clone();
    state.neighbours = kept.remote.neighbours.clone();
    let versions = if facts.mesh_pairing().is_some() { &[IpVersion::V4, IpVersion::V6][..] } else { &[IpVersion::V4] };
    mesh::answers(facts, member, &kept.remote, versions, state);
    for version in versions.iter().copied() {
        let inputs = ports::PortInputs { facts, member, view, remote: &kept.remote, version };
        mesh::add(&inputs, kept.ports.entry(version).or_default(), state);
    }
    for way in facts.containers.iter().flat_map(|c| facts.ways_in(c)) {
        let dest = arrival::range(facts.instance, way.own);
        let dev = way.bridge.link.clone();
        state.routes.insert(Route { table: MAIN_TABLE, dest, gateway: Some(way.own), dev, onlink: false });
    }
    // Clients' addresses may be routed through other links, so the source check must be loose.
    state.sysctls.insert(format!("net/ipv4/conf/{mesh}/rp_filter"), "2".to_owned());
    state.sysctls.insert(format!("net/ipv4/conf/{mesh}/route_localnet"), "1".to_owned());
}

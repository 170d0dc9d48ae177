//! Probes between nodes: ARP requests in VXLAN packets, which take the path and the port of the containers' packets.
//!
//! The peer's kernel answers them, also while its daemon is busy or restarts. Its device learns where a request came from, so the answer
//! returns on the same path. The Ethernet addresses name the two nodes and the path.

use std::net::Ipv4Addr;

use skep_types::{Ipv4Net, NodeId};

use super::vxlan_port;
use crate::facts::{Facts, SwarmMember};
use crate::state::{Link, LinkAddress, LinkKind, Mac, NetnsState, PortMode};

/// Network identifier: the last one below those of networks.
const VNI: u32 = 4095;
/// The address for which probes ask. It is the same on all nodes.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(169, 254, 89, 252);
/// It is too small for IPv6, so the link sends nothing by itself.
const MTU: u32 = 576;
/// First bytes of the Ethernet addresses: of a node that answers, and of one that asks outside and inside the tunnel.
const RESPONDER: u8 = 0x06;
const PLAIN: u8 = 0x0a;
const TUNNEL: u8 = 0x0e;

fn mac(first: u8, node: NodeId) -> Mac {
    let [a, b, c, d, e, ..] = node.0.to_le_bytes();
    Mac([first, a, b, c, d, e])
}

/// Adds the link that answers probes, and receives the answers of others.
pub(super) fn add(facts: &Facts, member: &SwarmMember, state: &mut NetnsState) {
    let dev = facts.instance.probes();
    let kind = LinkKind::Vxlan { id: VNI, local: member.source(), port: vxlan_port(member), answers: false, learns: true };
    let link = Link { kind, mtu: Some(MTU), mac: Some(mac(RESPONDER, member.node)), master: None, mode: PortMode::Usual };
    state.links.insert(dev.clone(), link);
    state.addresses.insert(LinkAddress { dev, net: Ipv4Net::new(ADDRESS, 32).into() });
}

/// Returns the payload of a node's probes. It is an ARP probe (RFC 5227), which leaves no entry in the peer's table of neighbours.
#[must_use]
pub fn request(own: NodeId, uses_tunnel: bool) -> Vec<u8> {
    let source = mac(if uses_tunnel { TUNNEL } else { PLAIN }, own).0;
    let vxlan = [[0x08, 0, 0, 0], (VNI << 8).to_be_bytes()].concat();
    // ARP for Ethernet and IPv4, the lengths of their addresses, and the operation "request".
    let arp = [0x08, 0x06, 0, 1, 8, 0, 6, 4, 0, 1];
    [&vxlan[..], &[0xff; 6], &source, &arp, &source, &[0; 10], &ADDRESS.octets()].concat()
}

/// Returns the first 12 bytes of the frame with which a peer answers.
#[must_use]
pub fn answer(own: NodeId, peer: NodeId, uses_tunnel: bool) -> Vec<u8> {
    [mac(if uses_tunnel { TUNNEL } else { PLAIN }, own).0, mac(RESPONDER, peer).0].concat()
}

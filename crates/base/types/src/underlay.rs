//! The network between the hosts: how each one is reached, what its probes have found, and the tunnel that encrypts the traffic.
//!
//! ```text
//!        is needed            all probes pass through it       all nodes send through it
//! Off ─────────────► Prepared ──────────────────────────► Used ─────────────────────────► Required
//! ```
//!
//! Nodes of neighbouring stages reach each other, and the managers go on only when all nodes have the present one. So the change loses
//! no packet in either direction. Public links do not wait for the stages: see [`PlainLinks`].

use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::object::{Node, NodeState};
use crate::{Ipv4Net, NodeId, Secret};

/// Max items in each list that a node reports. They are stored with each change of the node.
pub const MAX_REPORTED: usize = 32;

/// True if serde may leave a value out.
pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// True for an address whose packets may cross the Internet.
#[must_use]
pub fn is_public(addr: Ipv4Addr) -> bool {
    // Carrier-grade NAT and VPNs (RFC 6598), and benchmarks (RFC 2544).
    let others = [Ipv4Net::new(Ipv4Addr::new(100, 64, 0, 0), 10), Ipv4Net::new(Ipv4Addr::new(198, 18, 0, 0), 15)];
    let is_local = addr.is_private() || addr.is_loopback() || addr.is_link_local() || addr.is_unspecified();
    !is_local && !others.iter().any(|net| net.contains(addr))
}

/// Returns the subnet of the nodes' addresses inside the tunnel. It is in the reserved block (RFC 1112, 4), which no network uses, and
/// follows from the port, which differs between swarms that share a host.
#[must_use]
pub fn tunnel_subnet(data_path_port: u16) -> Ipv4Net {
    Ipv4Net::new(Ipv4Addr::new(255, (data_path_port % 255) as u8, 0, 0), 16)
}

/// The use of the tunnel for all traffic between nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub enum TunnelStage {
    /// Only networks with the option `encrypted` use it.
    #[default]
    Off,
    /// Nodes accept packets from it, and probe it.
    Prepared,
    /// Nodes send through it.
    Used,
    /// Nodes accept no other packets.
    Required,
}

/// The translation of a node's address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub enum Nat {
    /// The host has the address at which others reach it.
    #[default]
    None,
    /// Others reach it at an address that it lacks, as in most clouds.
    OneToOne,
    /// Others can only answer its packets.
    Router,
}

/// True if the packets for a node with this address may cross the Internet.
fn is_exposed(addr: Ipv4Addr, nat: Nat) -> bool {
    is_public(addr) || nat != Nat::None
}

/// The peers to which a node sends unencrypted packets before the stage [`TunnelStage::Used`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub enum PlainLinks {
    /// All of them.
    #[default]
    All,
    /// Those with a private address that is not translated.
    Private,
    /// None of them.
    None,
}

/// The meaning of a peer's silence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub enum Probing {
    /// None: it is this node, or a peer in a data plane that was stored before 0.3.0.
    #[default]
    Unsupported,
    /// It should answer.
    Expected,
    /// It is down, so its silence is no news for the managers.
    Down,
}

/// The way to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct NodePath {
    /// Its address inside the tunnel.
    pub tunnel: Option<Ipv4Addr>,
    /// The translation of its own address.
    pub nat: Nat,
    /// The meaning of its silence.
    pub probing: Probing,
    /// Its firewall drops packets of its containers. Probes end before that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub blocks_containers: bool,
}

impl NodePath {
    /// Returns the address for TCP connections to a node with this address.
    #[must_use]
    pub fn dial(self, addr: Ipv4Addr) -> Ipv4Addr {
        if self.nat == Nat::Router { self.tunnel.unwrap_or(addr) } else { addr }
    }
}

/// The addresses and routes of a host, without those of its containers.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct HostNetwork {
    /// Its addresses, each with the prefix of its link.
    pub addresses: Vec<Ipv4Net>,
    /// Other subnets to which it has a route.
    pub routes: Vec<Ipv4Net>,
    /// It has never had the address that it advertises.
    pub is_translated: bool,
    /// Set while it is the holder of the floating address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub floating: Option<FloatingReport>,
}

/// The result of a claim to the floating address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FloatingReport {
    /// The address.
    pub addr: Ipv4Addr,
    /// The reason why the host does not have it.
    pub error: Option<String>,
}

/// The results of a node's probes. They name only peers that are not down.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Reach {
    /// The stage that the node has applied.
    pub stage: TunnelStage,
    /// Peers that do not answer on the path of requests.
    pub silent: Vec<NodeId>,
    /// Number of the peers, reduced in the same proportion as `silent` if that list is cut. So that a new peer changes few reports, it
    /// is 0 if none is silent, and at most twice [`MAX_REPORTED`].
    pub peers: usize,
    /// Peers that do not answer through a tunnel that is being prepared.
    pub closed: Vec<NodeId>,
    /// All peers have answered through it.
    pub is_prepared: bool,
}

impl Reach {
    /// True if more than half of the peers are silent.
    #[must_use]
    pub fn misses_most(&self) -> bool {
        self.silent.len() * 2 > self.peers
    }
}

/// A probe for a peer, or its answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Probe {
    /// The peer.
    pub node: NodeId,
    /// Its own address, or that inside the tunnel.
    pub addr: Ipv4Addr,
    /// True in the second case.
    pub uses_tunnel: bool,
}

/// The probes that a node sends at one time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProbeRound {
    /// The sender.
    pub node: NodeId,
    /// Source of the probes outside the tunnel. 0.0.0.0 lets the host choose.
    pub source: Ipv4Addr,
    /// UDP port of VXLAN.
    pub port: u16,
    /// The probes.
    pub probes: Vec<Probe>,
}

/// The claim of a host to the floating address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FloatingClaim {
    /// It gives up the address.
    None,
    /// It keeps the address if it has it, until another host announces it.
    Keep(Ipv4Addr),
    /// It takes the address, and announces that.
    Take(Ipv4Addr),
}

/// Digest of the key that a host keeps when it leaves a swarm.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HostKey(pub [u8; 32]);

/// The managers' knowledge about the way to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeUnderlay {
    /// Its address inside the tunnel.
    pub tunnel: Option<Ipv4Addr>,
    /// The source of its last session, if it neither has nor advertises that address.
    pub seen_at: Option<Ipv4Addr>,
    /// See [`Nat::Router`].
    pub is_behind_router: bool,
    /// Most of its peers do not reach it, although they reach each other.
    pub is_cut_off: bool,
}

/// The state of the tunnel.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SwarmTunnel {
    /// The setting or the addresses of the nodes call for it.
    pub is_needed: bool,
    /// The stage that nodes must apply.
    pub stage: TunnelStage,
    /// The node that forwards the packets between nodes behind routers.
    pub relay: Option<NodeId>,
    /// Public links carry packets only through the tunnel, at any stage. False with the setting `never`, and while links that are
    /// already in use wait for the tunnel.
    #[serde(skip_serializing_if = "is_default")]
    pub guards_public_links: bool,
}

impl SwarmTunnel {
    /// Returns the peers to which a node may send unencrypted packets before the tunnel is used.
    #[must_use]
    pub fn plain_links(self, node: &Node) -> PlainLinks {
        match (self.guards_public_links, node.is_exposed()) {
            (false, _) => PlainLinks::All,
            (true, false) => PlainLinks::Private,
            (true, true) => PlainLinks::None,
        }
    }
}

/// The ways by which visitors find a node that works.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct WayIn {
    /// An address that one of the nodes with an entry has.
    pub floating: Option<Ipv4Addr>,
    /// That node.
    pub holder: Option<NodeId>,
    /// URL that gets the addresses of the ready entries. It can contain a password.
    pub hook: Secret,
    /// The addresses that the hook has accepted last.
    pub published: Vec<Ipv4Addr>,
    /// The reason why it has not accepted the present ones.
    pub error: String,
}

/// The part of a data plane that concerns the network between the hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PlaneUnderlay {
    /// See [`SwarmTunnel::stage`].
    pub stage: TunnelStage,
    /// See [`SwarmTunnel::relay`]. Only nodes behind routers need it.
    pub relay: Option<NodeId>,
    /// The way to this node.
    pub path: NodePath,
    /// The floating address, if this node is its holder.
    pub floating: Option<Ipv4Addr>,
    /// See [`Node::wants_visitors`].
    pub is_withdrawn: bool,
    /// See [`SwarmTunnel::plain_links`].
    #[serde(skip_serializing_if = "is_default")]
    pub plain_links: PlainLinks,
    /// The containers of this node must not connect to anything outside of the swarm, which is a rehearsal.
    #[serde(skip_serializing_if = "is_default")]
    pub is_confined: bool,
}

impl PlaneUnderlay {
    /// Returns the source of the packets of containers, for a node with this address. 0.0.0.0 lets the host choose.
    #[must_use]
    pub fn source(&self, addr: Ipv4Addr) -> Ipv4Addr {
        if self.path.nat == Nat::None { addr } else { Ipv4Addr::UNSPECIFIED }
    }

    /// True if the packets for a peer with this address must take the tunnel.
    #[must_use]
    pub fn encrypts(&self, addr: Ipv4Addr, nat: Nat) -> bool {
        match self.plain_links {
            _ if self.stage >= TunnelStage::Used => true,
            PlainLinks::All => false,
            PlainLinks::Private => is_exposed(addr, nat),
            PlainLinks::None => true,
        }
    }

    /// Returns the address to which this node sends the packets of containers for a peer. There is none while they lack the tunnel.
    #[must_use]
    pub fn destination(&self, peer: &crate::dataplane::Peer) -> Option<Ipv4Addr> {
        match (self.encrypts(peer.addr, peer.path.nat), self.stage) {
            (false, _) => Some(peer.addr),
            (true, TunnelStage::Off) => None,
            (true, _) => peer.path.tunnel,
        }
    }
}

impl Node {
    /// True if its packets for other nodes may cross the Internet.
    #[must_use]
    pub fn is_exposed(&self) -> bool {
        self.addr.is_some_and(|addr| is_exposed(addr, self.path().nat))
    }

    /// Returns the way to the node.
    #[must_use]
    pub fn path(&self) -> NodePath {
        let nat = match self.description.network.is_translated {
            _ if self.underlay.is_behind_router => Nat::Router,
            true => Nat::OneToOne,
            false => Nat::None,
        };
        let probing = if self.state == NodeState::Down { Probing::Down } else { Probing::Expected };
        NodePath { tunnel: self.underlay.tunnel, nat, probing, blocks_containers: self.description.blocks_containers }
    }

    /// Returns the address for TCP connections to the node.
    #[must_use]
    pub fn dial_addr(&self) -> Option<Ipv4Addr> {
        self.addr.map(|addr| self.path().dial(addr))
    }

    /// False if visitors should use other nodes: this one is drained, or does not reach their tasks.
    #[must_use]
    pub fn wants_visitors(&self) -> bool {
        self.spec.availability != crate::spec::Availability::Drain && !self.underlay.is_cut_off
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_of_the_internet_are_public() {
        let public = |text: &str| is_public(text.parse().expect("an address"));
        assert!(["203.0.113.7", "172.32.0.1", "100.128.0.1"].into_iter().all(public));
        assert!(!["10.1.2.3", "172.31.0.1", "192.168.1.5", "100.100.1.1", "127.0.0.1", "169.254.1.1"].into_iter().any(public));
    }

    #[test]
    fn swarms_on_one_host_have_different_tunnel_subnets() {
        assert!(!tunnel_subnet(4789).overlaps(&tunnel_subnet(4792)));
        assert!((1024..=49151).all(|port| !tunnel_subnet(port).contains(Ipv4Addr::BROADCAST)));
    }
}

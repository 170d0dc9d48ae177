//! Network configuration of a node: everything it needs to connect its tasks. The managers send it once, and then
//! its [differences](crate::edits).

use std::hash::{Hash, Hasher};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::Deref;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::attach::HeldAddress;
use crate::digest::Fnv;
use crate::entry::EntryView;
use crate::list::{List, keyed};
use crate::net::Pairing;
use crate::object::Network;
use crate::spec::Protocol;
use crate::underlay::{NodePath, PlaneUnderlay, is_default};
use crate::wireguard::PublicKey;
use crate::{Ipv4Net, NetworkId, NodeId, TaskId};

/// Network configuration of a node. If two values are equal, there is nothing to change.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize, Default)]
pub struct DataPlane {
    /// Node that this configuration is for.
    #[serde(default)]
    pub node: Option<NodeId>,
    /// Address of the node on the underlay network.
    #[serde(default)]
    pub addr: Option<Ipv4Addr>,
    /// Address of the node on the ingress network.
    pub ingress_addr: Option<Ipv4Addr>,
    /// UDP port for VXLAN traffic.
    pub data_path_port: u16,
    /// Other members of the swarm, whether available or not. In a large swarm, only those with which this node exchanges packets.
    pub peers: List<Peer>,
    /// Overlay networks that have at least one container on this node, sorted by id.
    pub networks: Vec<SharedPart<OverlayView>>,
    /// Ports that are published on every node.
    pub ingress: Option<SharedPart<IngressView>>,
    /// Overlay addresses of this node's standalone containers.
    #[serde(default)]
    pub attached: Vec<HeldAddress>,
    /// Specs of these networks and of the ingress network, for API requests on this host.
    #[serde(default)]
    pub shown: Vec<SharedPart<Network>>,
    /// Host names of services. `None` if the node has no entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entry: Option<SharedPart<EntryView>>,
    /// Addresses of the tasks with a standby that were lost with their node. Their connections cannot be completed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost: Vec<IpAddr>,
    /// The tunnel, and the way to this node.
    #[serde(default, skip_serializing_if = "is_default")]
    pub underlay: PlaneUnderlay,
}

impl DataPlane {
    /// Returns a hash of the configuration, never 0. Another release may compute a different hash. The managers then
    /// send the configuration once more than necessary.
    #[must_use]
    pub fn digest(&self) -> u64 {
        let mut h = Fnv::default();
        self.hash(&mut h);
        h.finish().max(1)
    }

    /// Returns the configuration without the parts that grow with the swarm.
    #[must_use]
    pub fn head(&self) -> Self {
        Self { peers: List::default(), networks: Vec::new(), ingress: None, entry: None, ..self.clone() }
    }

    /// Removes this node from its peers. The managers use one list, and the same edits, for many nodes.
    #[must_use]
    pub fn without_own_peer(mut self) -> Self {
        if let Some(node) = self.node {
            self.peers.remove(&node);
        }
        self
    }

    /// Returns all tasks that other nodes reach through the ingress network. Some are listed several times.
    pub fn ingress_backends(&self) -> impl Iterator<Item = &IngressBackend> {
        self.backend_lists().flatten()
    }

    /// Returns the tasks of each published port and of each route.
    pub(crate) fn backend_lists(&self) -> impl Iterator<Item = &List<IngressBackend>> {
        let published = self.ingress.iter().flat_map(|view| &view.ports).map(|port| &port.backends);
        published.chain(self.entry.iter().flat_map(|view| &view.routes).map(|route| &route.backends))
    }
}

keyed! {
    Peer => NodeId: |peer| peer.node;
    SharedPart<OverlayView> => NetworkId: |view| view.id;
    OverlayEndpoint => Ipv4Addr: |endpoint| endpoint.addr;
    ServiceView => String: |service| service.name.clone();
    IngressPort => (Protocol, u16, Option<Ipv4Addr>): |port| (port.protocol, port.published, port.host_ip);
    IngressBackend => Ipv4Addr: |backend| backend.addr;
}

/// A part of the configuration that is the same for many nodes. Cloning, hashing and comparing are cheap, because the
/// content is shared and its hash is computed only once.
#[derive(Debug, Clone)]
pub struct SharedPart<T>(Arc<(u64, T)>);

impl<T: Hash> SharedPart<T> {
    /// Creates a view and computes its hash.
    pub fn new(value: T) -> Self {
        let mut h = Fnv::default();
        value.hash(&mut h);
        Self(Arc::new((h.finish(), value)))
    }
}

impl<T: Hash + Clone> SharedPart<T> {
    /// Returns a modified copy.
    #[must_use]
    pub fn with(&self, change: impl FnOnce(&mut T)) -> Self {
        let mut value = self.0.1.clone();
        change(&mut value);
        Self::new(value)
    }
}

impl<T> Deref for SharedPart<T> {
    type Target = T;
    fn deref(&self) -> &T {
        &self.0.1
    }
}

impl<T: PartialEq> PartialEq for SharedPart<T> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || *self.0 == *other.0
    }
}

impl<T: Eq> Eq for SharedPart<T> {}

impl<T> Hash for SharedPart<T> {
    fn hash<H: Hasher>(&self, h: &mut H) {
        self.0.0.hash(h);
    }
}

impl<T: Serialize> Serialize for SharedPart<T> {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        self.0.1.serialize(s)
    }
}

impl<'de, T: Deserialize<'de> + Hash> Deserialize<'de> for SharedPart<T> {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        T::deserialize(d).map(Self::new)
    }
}

/// Another node of the swarm.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Peer {
    /// Id of the node.
    pub node: NodeId,
    /// Address of the node on the underlay network.
    pub addr: Ipv4Addr,
    /// Address of the node on the ingress network, or 0.0.0.0. The node's MAC address and packet mark there are derived from it.
    pub ingress_addr: Ipv4Addr,
    /// Public key for the tunnel. Without it, no encrypted packets are sent to this node. It is left out while the swarm needs no tunnel.
    #[serde(default)]
    pub wireguard: Option<PublicKey>,
    /// IPv6 addresses of the node. `None` if its containers cannot have IPv6.
    #[serde(default)]
    pub ipv6: Option<Vec<Ipv6Addr>>,
    /// The way to the node.
    #[serde(default)]
    pub path: NodePath,
}

impl Peer {
    /// Returns the address on the ingress network. There is none if that network is missing or full.
    #[must_use]
    pub fn on_ingress(&self) -> Option<Ipv4Addr> {
        Some(self.ingress_addr).filter(|addr| !addr.is_unspecified())
    }
}

/// An overlay network.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct OverlayView {
    /// Id of the network.
    pub id: NetworkId,
    /// Name of the network.
    pub name: String,
    /// VXLAN network identifier.
    pub vni: u32,
    /// IPv4 subnet.
    pub subnet: Ipv4Net,
    /// IPv4 gateway address.
    pub gateway: Ipv4Addr,
    /// Further IPv4 subnets, each as the address of its gateway.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub more_subnets: Vec<Ipv4Net>,
    /// The network has no connection to the outside.
    pub internal: bool,
    /// Traffic between nodes is encrypted.
    #[serde(default)]
    pub encrypted: bool,
    /// MTU of the underlay network, if the options of the overlay network set it. `None` uses the MTU of the underlay
    /// interface.
    #[serde(default)]
    pub mtu: Option<u32>,
    /// Tasks and standalone containers on the network, on all nodes. Tasks that have ended are omitted.
    pub endpoints: List<OverlayEndpoint>,
    /// Services on the network.
    pub services: List<ServiceView>,
    /// Mapping from IPv4 to IPv6 addresses; it applies to endpoints, virtual IPs and backends. `None` if the network
    /// has no IPv6.
    #[serde(default)]
    pub pairing: Option<Pairing>,
}

impl OverlayView {
    /// Returns the network without its endpoints and services.
    #[must_use]
    pub fn head(&self) -> Self {
        Self { endpoints: List::default(), services: List::default(), ..self.clone() }
    }

    /// Returns the IPv4 subnets, each as the address of its gateway.
    pub fn subnets(&self) -> impl Iterator<Item = Ipv4Net> {
        std::iter::once(Ipv4Net::new(self.gateway, self.subnet.prefix)).chain(self.more_subnets.iter().copied())
    }
}

/// A container's connection to an overlay network.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct OverlayEndpoint {
    /// IPv4 address.
    pub addr: Ipv4Addr,
    /// Node that runs the container.
    pub node: NodeId,
    /// Name of the container; for tasks `service.slot.id`.
    pub task_name: String,
    /// Short container id, if already known.
    #[serde(default)]
    pub container: Option<String>,
    /// Additional names of a standalone container. Empty for tasks.
    #[serde(default)]
    pub aliases: Vec<String>,
    /// See [`HeldAddress::addr6`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub addr6: Option<Ipv6Addr>,
}

/// A service on an overlay network.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ServiceView {
    /// Name of the service.
    pub name: String,
    /// Additional names of the service on this network.
    pub aliases: Vec<String>,
    /// Virtual IP address. `None` in `dnsrr` mode.
    pub vip: Option<Ipv4Addr>,
    /// Addresses of running tasks that accept requests.
    pub backends: List<Ipv4Addr>,
    /// Named ports of the service, for SRV records: name, protocol and container port.
    #[serde(default)]
    pub ports: Vec<(String, Protocol, u16)>,
}

impl ServiceView {
    /// Returns the service without its backends.
    #[must_use]
    pub fn head(&self) -> Self {
        Self { backends: List::default(), ..self.clone() }
    }
}

/// The ingress network with all published ports.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct IngressView {
    /// VXLAN network identifier.
    pub vni: u32,
    /// Subnet of the network.
    pub subnet: Ipv4Net,
    /// All published ports.
    pub ports: List<IngressPort>,
    /// Mapping from IPv4 to IPv6 addresses of nodes and tasks. `None` if the network has no IPv6.
    #[serde(default)]
    pub pairing: Option<Pairing>,
    /// Traffic between nodes is encrypted.
    #[serde(default)]
    pub encrypted: bool,
    /// MTU of the underlay network; see [`OverlayView::mtu`].
    #[serde(default)]
    pub mtu: Option<u32>,
}

impl IngressView {
    /// Returns the network without its ports.
    #[must_use]
    pub fn head(&self) -> Self {
        Self { ports: List::default(), ..self.clone() }
    }
}

/// A port that is published on every node.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct IngressPort {
    /// Protocol.
    pub protocol: Protocol,
    /// Published port number.
    pub published: u16,
    /// Port number in the containers.
    pub target: u16,
    /// Running tasks that accept requests.
    pub backends: List<IngressBackend>,
    /// If set, the port is published only on this address of the node that has it.
    #[serde(default)]
    pub host_ip: Option<Ipv4Addr>,
    /// Nodes that run tasks of the service forward requests only to these tasks.
    #[serde(default)]
    pub prefer_local: bool,
    /// Nodes report new connections. While there are no backends, they drop them, and clients try again.
    #[serde(default)]
    pub counted: bool,
}

/// A task that receives requests to a published port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct IngressBackend {
    /// Address of the task on the ingress network.
    pub addr: Ipv4Addr,
    /// Node that runs the task.
    pub node: NodeId,
    /// Id of the task. It distinguishes the task from an earlier one with the same address. `None` in data planes that early
    /// releases have stored.
    #[serde(default)]
    pub task: Option<TaskId>,
}

//! Converts objects of the tables to their parts of a data plane, and tells which changes affect those. Tasks that are being stopped
//! are never listed as backends.

use std::net::{IpAddr, Ipv4Addr};

use skep_options::standby::fails_over;
use skep_state::{Change, Store};
use skep_types::attach::HeldAddress;
use skep_types::dataplane::{IngressBackend, IngressPort, IngressView, OverlayEndpoint, OverlayView, Peer, ServiceView};
use skep_types::list::List;
use skep_types::object::{Cluster, DaemonStop, Network, Node, NodeState, Service, Task, TaskState};
use skep_types::spec::{NetworkAttachmentSpec, PortConfig, Protocol, PublishMode};
use skep_types::underlay::{NodePath, PlaneUnderlay, Probing};
use skep_types::{Ipv4Net, NodeId};

use super::entry;

/// Whether a task receives requests: it is running and neither the managers nor its node are stopping it.
pub(crate) fn serves(t: &Task) -> bool {
    t.status.state == TaskState::Running && t.is_desired() && !t.status.draining && !t.is_spare
}

/// Whether a task would receive requests if the managers had not replaced it.
fn is_replaced(t: &Task) -> bool {
    t.status.state == TaskState::Running && !t.is_desired()
}

/// See [`skep_types::dataplane::DataPlane::lost`].
pub(super) fn lost(store: &Store) -> Vec<IpAddr> {
    let is_down = |t: &Task| t.node.and_then(|id| store.node(id)).is_some_and(|n| n.state == NodeState::Down);
    let tasks = store.with_standbys().filter(|s| fails_over(s)).flat_map(|s| store.tasks_of_service(s.id));
    let mut all = Vec::new();
    for attachment in tasks.filter(|t| is_replaced(t) && is_down(t)).flat_map(|t| &t.networks) {
        all.push(attachment.addr.addr.into());
        all.extend(store.network(attachment.network).and_then(|n| n.pairing()?.to_v6(attachment.addr.addr)).map(IpAddr::V6));
    }
    all
}

/// The fields of a task that the data plane contains.
fn shown(t: &Task) -> impl PartialEq + '_ {
    let container = t.status.container.as_ref().map(|c| c.id.as_str());
    // Ended tasks, including orphaned ones, hold no addresses.
    (
        serves(t),
        is_replaced(t),
        t.status.state.is_terminal(),
        t.status.state >= TaskState::Assigned,
        (t.node, t.slot, &t.service_name),
        (&t.networks, &t.joins),
        container,
    )
}

/// The fields of a node that the data plane contains.
fn shown_of_node(n: &Node) -> impl PartialEq + '_ {
    (
        n.addr,
        n.ingress_addr,
        n.description.wireguard,
        &n.description.ipv6,
        &n.attached,
        n.state == NodeState::Down,
        n.path(),
        has_lost_containers(n),
    )
}

/// Whether the managers need to know when clients connect: the service may have no task, and no user has stopped it.
pub(super) fn counts_connections(s: &Service) -> bool {
    let scale = s.scale.as_ref().filter(|scale| scale.is_asleep || !s.spec.mode.is_stopped());
    scale.is_some() && skep_options::scales_to_zero(&s.spec.labels)
}

/// Whether a change can affect the data plane of any node.
pub(crate) fn affected(c: &Change) -> bool {
    match c {
        Change::Task { old, new, .. } => {
            // The members of a group decide which tasks of its network get requests.
            let is_reachable = old.iter().chain(new).any(|t| !t.networks.is_empty() || !t.joins.is_empty());
            is_reachable && old.as_deref().map(shown) != new.as_deref().map(shown)
        }
        Change::Service { old, new, .. } => match (old, new) {
            (Some(a), Some(b)) => {
                a.ports != b.ports
                    || a.spec.loopback_node() != b.spec.loopback_node()
                    || a.vips != b.vips
                    || a.spec.name != b.spec.name
                    || skep_options::main_service(&a.spec) != skep_options::main_service(&b.spec)
                    || skep_options::prefers_local(&a.spec.labels) != skep_options::prefers_local(&b.spec.labels)
                    || fails_over(a) != fails_over(b)
                    || counts_connections(a) != counts_connections(b)
                    || a.spec.task.networks != b.spec.task.networks
                    || entry::differs(a, b)
            }
            _ => true,
        },
        Change::Node { old, new, .. } => match (old, new) {
            (Some(a), Some(b)) => shown_of_node(a) != shown_of_node(b),
            _ => true,
        },
        Change::Network { .. } | Change::Cluster { .. } => true,
        // Routes refer to files by name.
        Change::File { old, new, .. } => old.is_none() || new.is_none(),
        Change::Set { .. } => false,
        Change::Site { old, new } => entry::affected(old.as_deref(), new.as_deref()),
    }
}

pub(super) fn peer(n: &Node, with_key: bool) -> Option<Peer> {
    let wireguard = if with_key { n.description.wireguard } else { None };
    let ipv6 = n.description.ipv6.clone();
    let ingress_addr = n.ingress_addr.unwrap_or(Ipv4Addr::UNSPECIFIED);
    Some(Peer { node: n.id, addr: n.addr?, ingress_addr, wireguard, ipv6, path: n.path() })
}

pub(super) fn underlay(cluster: &Cluster, node: &Node) -> PlaneUnderlay {
    PlaneUnderlay {
        stage: cluster.tunnel.stage,
        relay: cluster.tunnel.relay.filter(|_relay| node.underlay.is_behind_router),
        // A node does not probe itself.
        path: NodePath { probing: Probing::default(), ..node.path() },
        floating: cluster.way_in.floating.filter(|_addr| cluster.way_in.holder == Some(node.id)),
        is_withdrawn: !node.wants_visitors(),
        plain_links: cluster.tunnel.plain_links(node),
        is_confined: cluster.is_trial(),
    }
}

/// The short id of a container, which hosts use.
fn short(id: &str) -> String {
    id.char_indices().nth(12).map_or(id, |(end, _)| &id[..end]).to_owned()
}

/// The network option for the MTU of the interfaces.
const MTU: &str = "com.docker.network.driver.mtu";

fn mtu(n: &Network) -> Option<u32> {
    n.spec.options.get(MTU)?.parse().ok()
}

/// The named ports of a service.
fn named_ports(s: &Service) -> Vec<(String, Protocol, u16)> {
    let named = s.ports.iter().filter(|p| !p.name.is_empty());
    named.map(|p| (p.name.clone(), p.protocol, p.target)).collect()
}

pub(super) fn task_endpoint(t: &Task, node: NodeId, addr: Ipv4Addr) -> OverlayEndpoint {
    let container = t.status.container.as_ref().map(|c| short(&c.id));
    OverlayEndpoint { addr, node, task_name: t.container_name(), container, aliases: Vec::new(), addr6: None }
}

/// True if the node is down, and has not announced that its containers keep running.
fn has_lost_containers(n: &Node) -> bool {
    n.state == NodeState::Down && n.description.stop != Some(DaemonStop::KeepsContainers)
}

/// The container of a lost node keeps its address, because the node may return, but its names no longer lead there.
pub(super) fn held_endpoint(node: &Node, held: &HeldAddress) -> OverlayEndpoint {
    let id = short(&held.container);
    let names = if has_lost_containers(node) { std::slice::from_ref(&id) } else { &held.names };
    OverlayEndpoint {
        addr: held.addr.addr,
        node: node.id,
        task_name: names.first().cloned().unwrap_or_default(),
        aliases: names.iter().skip(1).cloned().collect(),
        container: Some(id),
        addr6: held.addr6,
    }
}

pub(super) fn service_view(s: &Service, attachment: &NetworkAttachmentSpec, backends: List<Ipv4Addr>) -> ServiceView {
    ServiceView {
        name: s.spec.name.clone(),
        aliases: attachment.aliases.clone(),
        vip: s.vips.iter().find(|v| v.network == attachment.target).map(|v| v.addr.addr),
        backends,
        ports: named_ports(s),
    }
}

pub(super) fn overlay(n: &Network, endpoints: List<OverlayEndpoint>, services: List<ServiceView>) -> OverlayView {
    OverlayView {
        id: n.id,
        name: n.spec.name.clone(),
        vni: n.vni,
        subnet: n.subnet,
        gateway: n.gateway,
        more_subnets: n.subnets().skip(1).map(|subnet| Ipv4Net::new(subnet.gateway, subnet.net.prefix)).collect(),
        internal: n.spec.internal,
        encrypted: n.spec.is_encrypted(),
        mtu: mtu(n),
        endpoints,
        services,
        pairing: n.pairing(),
    }
}

pub(super) fn ingress(n: &Network, ports: List<IngressPort>) -> IngressView {
    let encrypted = n.spec.is_encrypted();
    IngressView { vni: n.vni, subnet: n.subnet, ports, pairing: n.pairing(), encrypted, mtu: mtu(n) }
}

/// The ports that a service publishes on every node.
fn published(s: &Service) -> impl Iterator<Item = &PortConfig> {
    s.ports.iter().filter(|p| p.mode == PublishMode::Ingress && p.published != 0)
}

pub(super) fn ports(s: &Service, backends: &List<IngressBackend>) -> Vec<IngressPort> {
    let port = |p: &PortConfig| IngressPort {
        protocol: p.protocol,
        published: p.published,
        target: p.target,
        backends: backends.clone(),
        host_ip: match p.host_ip {
            Some(std::net::IpAddr::V4(address)) => Some(address),
            // Only ports in host mode can have an IPv6 address.
            Some(std::net::IpAddr::V6(_)) | None => None,
        },
        prefer_local: skep_options::prefers_local(&s.spec.labels),
        counted: counts_connections(s),
    };
    published(s).map(port).collect()
}

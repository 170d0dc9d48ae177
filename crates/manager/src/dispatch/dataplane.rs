//! Builds the data plane of a node from the tables. Equal tables give equal results in the same order. Tasks that are
//! being stopped are never listed as backends.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};

use skep_options::standby::is_requested;
use skep_state::{Change, Store};
use skep_types::dataplane::{
    DataPlane, IngressBackend, IngressPort, IngressView, OverlayEndpoint, OverlayView, Peer, ServiceView, SharedPart,
};
use skep_types::object::{Network, Node, NodeState, Service, Task, TaskState};
use skep_types::peers::Peers;
use skep_types::spec::{PortConfig, Protocol, PublishMode, ServiceMode};
use skep_types::{Feature, Ipv4Net, NetworkId, NodeId, ServiceId};

use super::entry::{self, Entries};
use crate::tables::{TableUpdate, Tables, Watcher};

/// Whether a task receives requests: it is running and neither the managers nor its node are stopping it.
pub(crate) fn serves(t: &Task) -> bool {
    t.status.state == TaskState::Running && t.is_desired() && !t.status.draining
}

/// Whether a task would receive requests if the managers had not replaced it.
fn is_replaced(t: &Task) -> bool {
    t.status.state == TaskState::Running && !t.is_desired()
}

/// See [`DataPlane::lost`].
fn lost(store: &Store) -> Vec<IpAddr> {
    let is_down = |t: &Task| t.node.and_then(|id| store.node(id)).is_some_and(|n| n.state == NodeState::Down);
    let tasks = store.with_standbys().filter(|s| is_requested(&s.spec.labels)).flat_map(|s| store.tasks_of_service(s.id));
    let mut all = Vec::new();
    for attachment in tasks.filter(|t| is_replaced(t) && is_down(t)).flat_map(|t| &t.networks) {
        all.push(attachment.addr.addr.into());
        all.extend(store.network(attachment.network).and_then(|n| n.pairing()?.to_v6(attachment.addr.addr)).map(IpAddr::V6));
    }
    all
}

fn addr_on(t: &Task, network: NetworkId) -> Option<std::net::Ipv4Addr> {
    t.networks.iter().find(|a| a.network == network).map(|a| a.addr.addr)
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
        t.node,
        &t.networks,
        container,
    )
}

/// The fields of a node that the data plane contains.
fn shown_of_node(n: &Node) -> impl PartialEq + '_ {
    (n.addr, n.ingress_addr, n.description.wireguard, &n.description.ipv6, &n.attached, n.state == NodeState::Down)
}

/// Whether the managers need to know when clients connect: the service may have no task, and no user has stopped it.
pub(super) fn counts_connections(s: &Service) -> bool {
    let is_stopped = matches!(s.spec.mode, ServiceMode::Replicated { replicas: 0 });
    let scale = s.scale.as_ref().filter(|scale| scale.is_asleep || !is_stopped);
    scale.is_some() && skep_options::scales_to_zero(&s.spec.labels)
}

/// Whether a change can affect the data plane of any node.
pub(crate) fn affected(c: &Change) -> bool {
    match c {
        Change::Task { old, new, .. } => old.as_deref().map(shown) != new.as_deref().map(shown),
        Change::Service { old, new, .. } => match (old, new) {
            (Some(a), Some(b)) => {
                a.ports != b.ports
                    || a.vips != b.vips
                    || a.spec.name != b.spec.name
                    || skep_options::prefers_local(&a.spec.labels) != skep_options::prefers_local(&b.spec.labels)
                    || is_requested(&a.spec.labels) != is_requested(&b.spec.labels)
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
        Change::File { .. } => false,
        Change::Site { old, new } => entry::affected(old.as_deref(), new.as_deref()),
    }
}

/// The parts that many nodes share. Each is built once for all sessions, and again only after a relevant change.
#[derive(Debug, Default)]
pub(crate) struct Views {
    networks: BTreeMap<NetworkId, SharedPart<OverlayView>>,
    ingress: Option<SharedPart<IngressView>>,
    /// The published ports of each service, so that a change of one task does not require reading those of all
    /// services.
    ports: BTreeMap<ServiceId, Vec<IngressPort>>,
    objects: BTreeMap<NetworkId, SharedPart<Network>>,
    /// All nodes.
    peers: Option<Peers>,
    entries: Entries,
    lost: Option<Vec<IpAddr>>,
}

impl Views {
    /// Drops the parts that a change affects.
    pub(crate) fn note(&mut self, c: &Change) {
        if !affected(c) {
            return;
        }
        self.entries.note(c);
        self.lost = None;
        match c {
            Change::Task { old, new, .. } => {
                for t in old.iter().chain(new) {
                    self.ports.remove(&t.service);
                    t.networks.iter().for_each(|a| self.forget(a.network));
                }
            }
            Change::Service { id, old, new } => {
                self.ports.remove(id);
                for s in old.iter().chain(new) {
                    s.spec.task.networks.iter().for_each(|a| self.forget(a.target));
                }
                self.ingress = None;
            }
            Change::Network { .. } | Change::Cluster { .. } => *self = Self::default(),
            Change::Node { old, new, .. } => {
                self.peers = None;
                let held = |n: &Option<Arc<Node>>| n.iter().flat_map(|n| n.attached.held.clone()).collect::<Vec<_>>();
                let (old, new) = (held(old), held(new));
                let differs = old.iter().filter(|h| !new.contains(h)).chain(new.iter().filter(|h| !old.contains(h)));
                differs.for_each(|h| self.forget(h.network));
            }
            Change::File { .. } | Change::Site { .. } => {}
        }
    }

    fn forget(&mut self, network: NetworkId) {
        if self.networks.remove(&network).is_none() {
            // The network is not cached as an overlay: it is unused, or the ingress network.
            self.ingress = None;
        }
    }

    fn object(&mut self, store: &Store, id: NetworkId) -> Option<SharedPart<Network>> {
        let n = store.network(id)?;
        Some(self.objects.entry(id).or_insert_with(|| SharedPart::new((**n).clone())).clone())
    }

    /// Builds the data plane of a node. `store` must include exactly the changes that were passed to
    /// [`note`](Self::note).
    pub(crate) fn of_node(&mut self, store: &Store, node: NodeId) -> DataPlane {
        let live = store.tasks_of_node(node).filter(|t| !t.status.state.is_terminal());
        // There are few networks with many tasks each.
        let mut mine = BTreeSet::new();
        mine.extend(live.flat_map(|t| t.networks.iter().map(|a| a.network)));
        let attached = store.node(node).map(|n| n.attached.held.clone()).unwrap_or_default();
        mine.extend(attached.iter().map(|h| h.network));
        let mut networks = Vec::with_capacity(mine.len());
        for n in mine.iter().filter_map(|id| store.network(*id)).filter(|n| !n.spec.ingress && n.spec.each_host.is_none()) {
            networks.push(self.networks.entry(n.id).or_insert_with(|| SharedPart::new(overlay(store, n))).clone());
        }
        if self.ingress.is_none() {
            self.ingress = store.ingress().map(|n| SharedPart::new(ingress(store, n, &mut self.ports)));
        }
        let peers = self.peers.get_or_insert_with(|| store.nodes().filter_map(|n| peer(n)).collect()).without(node);
        // Other nodes, including workers of an earlier release, do not need the private keys.
        let has_entry =
            store.node(node).is_some_and(|n| n.description.supports(Feature::HostNames) && entry::has_entry(store, n));
        DataPlane {
            node: Some(node),
            addr: store.node(node).and_then(|n| n.addr),
            ingress_addr: store.node(node).and_then(|n| n.ingress_addr),
            data_path_port: store.cluster().map_or(4789, |c| c.data_path_port),
            peers,
            shown: networks
                .iter()
                .map(|n| n.id)
                .chain(store.ingress().map(|n| n.id))
                .filter_map(|id| self.object(store, id))
                .collect(),
            networks,
            ingress: self.ingress.clone(),
            attached,
            entry: if has_entry { self.entries.view(store) } else { None },
            lost: self.lost.get_or_insert_with(|| lost(store)).clone(),
        }
    }
}

fn peer(n: &Node) -> Option<Peer> {
    let (wireguard, ipv6) = (n.description.wireguard, n.description.ipv6.clone());
    Some(Peer { node: n.id, addr: n.addr?, ingress_addr: n.ingress_addr?, wireguard, ipv6 })
}

/// The short id of a container, which hosts use.
fn short(id: &str) -> String {
    id.char_indices().nth(12).map_or(id, |(end, _)| &id[..end]).to_owned()
}

/// The views for all sessions of a manager, kept up to date with the tables.
pub(crate) struct DataPlanes(Mutex<(Watcher, Views)>);

impl DataPlanes {
    pub(crate) fn new(tables: &Tables) -> Self {
        Self(Mutex::new((tables.follow(), Views::default())))
    }

    /// Builds the data plane of a node. It is at least as new as any snapshot taken before.
    pub(crate) fn of_node(&self, tables: &Tables, node: NodeId) -> DataPlane {
        let mut inner = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (watcher, views) = &mut *inner;
        let (news, store) = watcher.take(tables);
        match news {
            TableUpdate::Restart => *views = Views::default(),
            TableUpdate::Changes(c) => c.iter().flat_map(|c| c.iter()).for_each(|c| views.note(c)),
        }
        views.of_node(&store, node)
    }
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

fn overlay(store: &Store, n: &Network) -> OverlayView {
    let mut endpoints = Vec::new();
    let mut by_service: BTreeMap<_, Vec<&Task>> = BTreeMap::new();
    for t in store.tasks_of_network(n.id) {
        let (Some(addr), Some(node)) = (addr_on(t, n.id), t.node) else { continue };
        let container = t.status.container.as_ref().map(|c| short(&c.id));
        endpoints.push(OverlayEndpoint { addr, node, task_name: t.container_name(), container, aliases: Vec::new() });
        by_service.entry(t.service).or_default().push(t);
    }
    endpoints.extend(store.attached(n.id).map(|(node, h)| OverlayEndpoint {
        addr: h.addr.addr,
        node,
        task_name: h.names.first().cloned().unwrap_or_default(),
        container: Some(short(&h.container)),
        aliases: h.names.iter().skip(1).cloned().collect(),
    }));
    endpoints.sort_by_key(|e| e.addr);
    let services = store
        .services()
        .filter_map(|s| {
            let attached = s.spec.task.networks.iter().find(|a| a.target == n.id)?;
            let tasks = by_service.get(&s.id).map(Vec::as_slice).unwrap_or_default();
            let mut backends: Vec<_> = tasks.iter().filter(|t| serves(t)).filter_map(|t| addr_on(t, n.id)).collect();
            backends.sort_unstable();
            Some(ServiceView {
                name: s.spec.name.clone(),
                aliases: attached.aliases.clone(),
                vip: s.vips.iter().find(|v| v.network == n.id).map(|v| v.addr.addr),
                backends,
                ports: named_ports(s),
            })
        })
        .collect();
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

/// Builds the ingress view. `kept` caches the published ports of each service.
fn ingress(store: &Store, n: &Network, kept: &mut BTreeMap<ServiceId, Vec<IngressPort>>) -> IngressView {
    let mut ports = Vec::new();
    for s in store.services().filter(|s| published(s).next().is_some()) {
        ports.extend_from_slice(kept.entry(s.id).or_insert_with(|| ports_of(store, s, n.id)));
    }
    ports.sort_by_key(|p| (p.protocol, p.published));
    let encrypted = n.spec.is_encrypted();
    IngressView { vni: n.vni, subnet: n.subnet, ports, pairing: n.pairing(), encrypted, mtu: mtu(n) }
}

/// The ports that a service publishes on every node.
fn published(s: &Service) -> impl Iterator<Item = &PortConfig> {
    s.ports.iter().filter(|p| p.mode == PublishMode::Ingress && p.published != 0)
}

/// The tasks of a service that accept requests over the ingress network.
pub(super) fn backends(store: &Store, s: &Service, mesh: NetworkId) -> Vec<IngressBackend> {
    let mut backends: Vec<IngressBackend> = store
        .tasks_of_service(s.id)
        .filter(|t| serves(t))
        .filter_map(|t| Some(IngressBackend { addr: addr_on(t, mesh)?, node: t.node?, task: Some(t.id) }))
        .collect();
    backends.sort_unstable();
    backends
}

fn ports_of(store: &Store, s: &Service, mesh: NetworkId) -> Vec<IngressPort> {
    let backends = backends(store, s, mesh);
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

//! The parts of the data planes that many nodes share, kept up to date with the tables. Pure.
//!
//! An update removes what the changed objects had contributed, and adds what they contribute now. The first one adds all objects.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use skep_state::{Change, Store};
use skep_types::dataplane::{
    DataPlane, IngressBackend, IngressPort, IngressView, OverlayEndpoint, OverlayView, Peer, ServiceView, SharedPart,
};
use skep_types::digest::Fnv;
use skep_types::edits::PlaneEdits;
use skep_types::entry::EntryView;
use skep_types::list::{Keyed, List};
use skep_types::object::{Network, Node, Service, Task};
use skep_types::underlay::TunnelStage;
use skep_types::{FileId, NetworkId, NodeId, ServiceId, TaskId};

use super::{dataplane, entry, groups};

/// Up to this number of nodes, each one knows all others. That costs little, and lets `network doctor` test every path in advance.
const SMALL_SWARM: usize = 32;

/// The objects whose changes matter to data planes.
#[derive(Debug, Default)]
struct Touched {
    tasks: BTreeSet<TaskId>,
    services: BTreeSet<ServiceId>,
    nodes: BTreeSet<NodeId>,
    networks: BTreeSet<NetworkId>,
    /// Routes or certificates may have changed, not only their tasks.
    entry: bool,
}

/// The networks that may have changed, each with the nodes that may have joined it, left it or changed.
type Memberships = BTreeMap<NetworkId, BTreeSet<NodeId>>;

/// The nodes whose data planes may have changed.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Concerned {
    All,
    Nodes(BTreeSet<NodeId>),
}

/// Everything on one network. The ingress network has only `nodes`, `peers` and `object`.
#[derive(Debug, Default)]
struct NetworkParts {
    /// The nodes with a container on the network.
    nodes: BTreeSet<NodeId>,
    peers: List<Peer>,
    endpoints: List<OverlayEndpoint>,
    services: List<ServiceView>,
    backends: BTreeMap<ServiceId, List<Ipv4Addr>>,
    view: Option<SharedPart<OverlayView>>,
    object: Option<SharedPart<Network>>,
}

/// The parts that all nodes get.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Common {
    peers: List<Peer>,
    ingress: Option<SharedPart<IngressView>>,
    object: Option<SharedPart<Network>>,
    entry: Option<SharedPart<EntryView>>,
    entry_files: Arc<Vec<FileId>>,
    lost: Vec<IpAddr>,
}

/// The shared parts for one version of the tables.
#[derive(Default)]
pub(super) struct Views {
    pub(super) store: Arc<Store>,
    ingress: Option<NetworkId>,
    /// The swarm has a tunnel, so peers have their keys.
    needs_keys: bool,
    all_peers: List<Peer>,
    /// Number of a node's containers on each network.
    containers: BTreeMap<(NodeId, NetworkId), usize>,
    networks: BTreeMap<NetworkId, NetworkParts>,
    /// Backends on the ingress network.
    backends: BTreeMap<ServiceId, List<IngressBackend>>,
    /// See [`groups::incomplete_tasks`]. Only services that have some.
    incomplete: BTreeMap<ServiceId, BTreeSet<TaskId>>,
    /// The ports that all nodes open.
    ports: List<IngressPort>,
    /// The ports that only one node opens, on its loopback addresses.
    own_ports: BTreeMap<NodeId, List<IngressPort>>,
    common: Common,
    /// Unions of two lists, by their digests. Like `edits`, it is cleared by each update, so it is limited by the number of sessions.
    unions: BTreeMap<[u64; 2], List<Peer>>,
    /// Edits by the digests of the shared parts before and after them.
    edits: BTreeMap<[u64; 2], PlaneEdits>,
}

fn needs_keys(store: &Store) -> bool {
    store.cluster().is_some_and(|cluster| cluster.tunnel.stage != TunnelStage::Off)
        || store.networks().any(|network| network.spec.is_encrypted())
}

fn set<T: Keyed>(list: &mut List<T>, item: T, is_present: bool) {
    if is_present {
        list.put(item);
    } else {
        list.remove(&item.key());
    }
}

fn set_in<K: Ord + Copy, T: Keyed>(lists: &mut BTreeMap<K, List<T>>, key: K, item: T, is_present: bool) {
    let list = lists.entry(key).or_default();
    set(list, item, is_present);
    if list.is_empty() {
        lists.remove(&key);
    }
}

/// Builds the data plane of a node from the tables alone. The simulator compares it with what the agents have.
pub fn complete_planes(store: Arc<Store>) -> impl FnMut(NodeId) -> DataPlane {
    let mut views = Views::new(store);
    move |node| views.of_node(node).without_own_peer()
}

impl Views {
    pub(super) fn new(store: Arc<Store>) -> Self {
        let touched = Touched {
            tasks: store.networks().flat_map(|network| store.tasks_of_network(network.id)).map(|task| task.id).collect(),
            services: store.services().map(|service| service.id).collect(),
            nodes: store.nodes().map(|node| node.id).collect(),
            networks: store.networks().map(|network| network.id).collect(),
            entry: true,
        };
        let mut views = Self { ingress: store.ingress().map(|n| n.id), needs_keys: needs_keys(&store), ..Self::default() };
        views.replace(store, touched);
        views
    }

    /// Moves on to newer tables. `changes` must be all changes since the previous ones.
    pub(super) fn update<'a>(&mut self, store: Arc<Store>, changes: impl Iterator<Item = &'a Change>) -> Concerned {
        let (mut touched, mut is_affected) = (Touched::default(), false);
        for change in changes.filter(|change| dataplane::affected(change)) {
            is_affected = true;
            touched.entry |= entry::needs_rebuild(change);
            match change {
                Change::Task { id, .. } => _ = touched.tasks.insert(*id),
                Change::Service { id, .. } => _ = touched.services.insert(*id),
                Change::Node { id, .. } => _ = touched.nodes.insert(*id),
                Change::Network { id, .. } => _ = touched.networks.insert(*id),
                Change::Cluster { .. } | Change::File { .. } | Change::Site { .. } | Change::Set { .. } => {}
            }
        }
        if !is_affected {
            self.store = store;
            return Concerned::Nodes(BTreeSet::new());
        }
        let stage = |store: &Store| store.cluster().map(|cluster| cluster.tunnel.stage);
        if (!touched.networks.is_empty() || stage(&store) != stage(&self.store))
            && (store.ingress().map(|n| n.id) != self.ingress || needs_keys(&store) != self.needs_keys)
        {
            *self = Self::new(store);
            return Concerned::All;
        }
        self.replace(store, touched)
    }

    fn replace(&mut self, store: Arc<Store>, mut touched: Touched) -> Concerned {
        let old = std::mem::replace(&mut self.store, store.clone());
        self.unions.clear();
        self.edits.clear();
        let peers_before = self.all_peers.digest();
        self.refresh_groups(&old, &mut touched);
        // All removals come first, because addresses, names and ports can pass to other objects.
        let versions = [(&old, false), (&store, true)];
        let mut memberships: Memberships = touched.networks.iter().map(|id| (*id, BTreeSet::new())).collect();
        for (tables, is_present) in versions {
            for task in touched.tasks.iter().filter_map(|id| tables.task(*id)) {
                touched.services.insert(task.service);
                self.set_task(task, is_present, &mut memberships);
            }
            for node in touched.nodes.iter().filter_map(|id| tables.node(*id)) {
                self.set_node(node, is_present, &mut memberships);
            }
        }
        let mut nodes = touched.nodes.clone();
        for (tables, is_present) in versions {
            for service in touched.services.iter().filter_map(|id| tables.service(*id)) {
                self.set_service(service, is_present, &mut memberships);
                nodes.extend(service.spec.loopback_node());
            }
        }
        for (network, members) in memberships {
            if self.refresh_network(network, &members) {
                nodes.extend(self.nodes_on(Some(network)));
            }
            if store.network(network).is_none() {
                self.networks.remove(&network);
            }
            nodes.extend(members);
        }
        if self.all_peers.digest() != peers_before {
            nodes.extend(self.nodes_on(self.ingress));
        }
        let common = self.common(&touched);
        if common == self.common {
            return Concerned::Nodes(nodes);
        }
        self.common = common;
        Concerned::All
    }

    /// Updates the incomplete tasks of the touched groups, and touches those that gain or lose their requests.
    fn refresh_groups(&mut self, old: &Store, touched: &mut Touched) {
        let mut grouped = BTreeSet::new();
        for tables in [old, &*self.store].into_iter().filter(|tables| tables.has_groups()) {
            let of_tasks = touched.tasks.iter().filter_map(|id| tables.task(*id)).map(|task| task.service);
            let services: BTreeSet<ServiceId> = of_tasks.chain(touched.services.iter().copied()).collect();
            grouped.extend(services.into_iter().flat_map(|id| groups::services(tables, id)));
        }
        for service in grouped {
            let tasks = groups::incomplete_tasks(&self.store, service);
            touched.tasks.extend(self.incomplete.remove(&service).unwrap_or_default().symmetric_difference(&tasks));
            if !tasks.is_empty() {
                self.incomplete.insert(service, tasks);
            }
        }
    }

    fn set_task(&mut self, task: &Task, is_present: bool, memberships: &mut Memberships) {
        // Ended tasks, including orphaned ones, hold no addresses.
        let (Some(node), false) = (task.node, task.status.state.is_terminal()) else { return };
        let serves = dataplane::serves(task);
        let is_complete = self.incomplete.get(&task.service).is_none_or(|tasks| !tasks.contains(&task.id));
        let is_backend = is_present && serves && is_complete;
        for attachment in &task.networks {
            let (network, addr) = (attachment.network, attachment.addr.addr);
            self.count_container(node, network, is_present, memberships);
            if Some(network) != self.ingress {
                let parts = self.networks.entry(network).or_default();
                set(&mut parts.endpoints, dataplane::task_endpoint(task, node, addr), is_present);
                set_in(&mut parts.backends, task.service, addr, is_backend);
            } else if serves {
                set_in(&mut self.backends, task.service, IngressBackend { addr, node, task: Some(task.id) }, is_backend);
            }
        }
    }

    fn set_node(&mut self, node: &Node, is_present: bool, memberships: &mut Memberships) {
        if let Some(peer) = dataplane::peer(node, self.needs_keys) {
            set(&mut self.all_peers, peer, is_present);
        }
        // Only its own packets open its router, so it must know all nodes, and these must know it.
        if let Some(ingress) = self.ingress.filter(|_ingress| node.underlay.is_behind_router) {
            self.count_container(node.id, ingress, is_present, memberships);
        }
        for network in self.networks_of(node.id) {
            memberships.entry(network).or_default().insert(node.id);
        }
        for held in &node.attached.held {
            self.count_container(node.id, held.network, is_present, memberships);
            set(
                &mut self.networks.entry(held.network).or_default().endpoints,
                dataplane::held_endpoint(node, held),
                is_present,
            );
        }
    }

    fn count_container(&mut self, node: NodeId, network: NetworkId, is_present: bool, memberships: &mut Memberships) {
        memberships.entry(network).or_default().insert(node);
        let count = self.containers.entry((node, network)).or_default();
        *count = if is_present { *count + 1 } else { count.saturating_sub(1) };
        if *count == 0 {
            self.containers.remove(&(node, network));
        }
    }

    fn set_service(&mut self, service: &Service, is_present: bool, memberships: &mut Memberships) {
        for port in dataplane::ports(service, &self.backends.get(&service.id).cloned().unwrap_or_default()) {
            match service.spec.loopback_node() {
                Some(node) if port.host_ip.is_some_and(|address| address.is_loopback()) => {
                    set_in(&mut self.own_ports, node, port, is_present);
                }
                _ => set(&mut self.ports, port, is_present),
            }
        }
        for attachment in &service.spec.task.networks {
            memberships.entry(attachment.target).or_default();
            let parts = self.networks.entry(attachment.target).or_default();
            let backends = parts.backends.get(&service.id).cloned().unwrap_or_default();
            set(&mut parts.services, dataplane::service_view(service, attachment, backends), is_present);
        }
    }

    /// Updates the view of a network, and the membership of these nodes. Returns true if anything has changed for its members.
    fn refresh_network(&mut self, id: NetworkId, nodes: &BTreeSet<NodeId>) -> bool {
        let Some(network) = self.store.network(id) else { return true };
        let parts = self.networks.entry(id).or_default();
        let before = (parts.peers.digest(), parts.view.take(), parts.object.take());
        for node in nodes {
            parts.nodes.remove(node);
            parts.peers.remove(node);
            if self.containers.contains_key(&(*node, id)) {
                parts.nodes.insert(*node);
                self.all_peers.get(node).into_iter().for_each(|peer| parts.peers.put(peer.clone()));
            }
        }
        parts.object = Some(SharedPart::new((**network).clone()));
        if !network.spec.ingress && network.spec.each_host.is_none() {
            parts.view = Some(SharedPart::new(dataplane::overlay(network, parts.endpoints.clone(), parts.services.clone())));
        }
        before != (parts.peers.digest(), parts.view.clone(), parts.object.clone())
    }

    fn common(&self, touched: &Touched) -> Common {
        let store = &*self.store;
        let parts = self.ingress.and_then(|id| self.networks.get(&id));
        // Each node is an arrival node, and needs those that run the tasks.
        let with_tasks = || parts.map(|parts| parts.peers.clone()).unwrap_or_default();
        let (entry, entry_files) = if touched.entry {
            let view = entry::view(store, &self.backends);
            let files: Vec<_> = view.iter().flat_map(|view| view.files()).filter(|id| store.file(*id).is_some()).collect();
            (view, Arc::new(files))
        } else {
            let view = self.common.entry.as_ref();
            (view.map(|view| entry::with_backends(view, store, &touched.services, &self.backends)), self.entry_files())
        };
        Common {
            peers: if self.all_peers.len() <= SMALL_SWARM { self.all_peers.clone() } else { with_tasks() },
            ingress: store.ingress().map(|network| SharedPart::new(dataplane::ingress(network, self.ports.clone()))),
            object: parts.and_then(|parts| parts.object.clone()),
            entry,
            entry_files,
            lost: dataplane::lost(store),
        }
    }

    /// Returns the files that the entries need, as far as they exist.
    pub(super) fn entry_files(&self) -> Arc<Vec<FileId>> {
        self.common.entry_files.clone()
    }

    fn networks_of(&self, node: NodeId) -> impl Iterator<Item = NetworkId> {
        self.containers.range((node, NetworkId(0))..=(node, NetworkId(u128::MAX))).map(|((_, network), _)| *network)
    }

    fn nodes_on(&self, network: Option<NetworkId>) -> impl Iterator<Item = NodeId> {
        network.and_then(|id| self.networks.get(&id)).into_iter().flat_map(|parts| parts.nodes.iter().copied())
    }

    /// Returns the nodes with which a node may exchange packets. If one node has another as a peer, the reverse holds, too.
    fn peers_of(&mut self, node: NodeId) -> List<Peer> {
        // Requests for its tasks can enter at any node.
        if self.ingress.is_some_and(|ingress| self.containers.contains_key(&(node, ingress))) {
            return self.all_peers.clone();
        }
        let overlays = self.networks_of(node).filter_map(|id| self.networks.get(&id));
        let mut lists: Vec<List<Peer>> = overlays.map(|parts| parts.peers.clone()).chain([self.common.peers.clone()]).collect();
        // The longest lists are those that most nodes have, so their union is computed once.
        lists.sort_by_key(|list| std::cmp::Reverse(list.len()));
        let unite = |mut long: List<Peer>, short: List<Peer>| {
            let union = self.unions.entry([long.digest(), short.digest()]).or_insert_with(|| {
                long.put_all(&short);
                long
            });
            union.clone()
        };
        lists.into_iter().reduce(unite).unwrap_or_default()
    }

    /// Returns the data plane of a node. Its peers may include the node itself; see [`DataPlane::without_own_peer`].
    pub(super) fn of_node(&mut self, id: NodeId) -> DataPlane {
        let peers = self.peers_of(id);
        let Common { mut ingress, object, entry, lost, .. } = self.common.clone();
        if let Some(own) = self.own_ports.get(&id) {
            ingress = ingress.map(|view| view.with(|view| view.ports.put_all(own)));
        }
        let overlays = self.networks_of(id).filter_map(|network| self.networks.get(&network));
        let (networks, mut shown): (Vec<_>, Vec<_>) =
            overlays.filter_map(|parts| parts.view.clone().zip(parts.object.clone())).unzip();
        shown.extend(object);
        let node = self.store.node(id);
        // Other nodes do not need the private keys.
        let has_entry = node.is_some_and(|n| entry::has_entry(&self.store, n));
        DataPlane {
            node: Some(id),
            addr: node.and_then(|n| n.addr),
            ingress_addr: node.and_then(|n| n.ingress_addr),
            data_path_port: self.store.cluster().map_or(4789, |c| c.data_path_port),
            peers,
            networks,
            ingress,
            attached: node.map(|n| n.attached.held.clone()).unwrap_or_default(),
            shown,
            entry: if has_entry { entry } else { None },
            lost,
            underlay: self
                .store
                .cluster()
                .zip(node)
                .map(|(cluster, node)| dataplane::underlay(cluster, node))
                .unwrap_or_default(),
        }
    }

    /// Returns the edits between two results of [`Views::of_node`]. Nodes with the same shared parts get the same value.
    pub(super) fn edits(&mut self, old: &DataPlane, new: &DataPlane) -> PlaneEdits {
        if old.head() != new.head() {
            return PlaneEdits::between(old, new);
        }
        let key = [old, new].map(|plane| {
            let mut hasher = Fnv::default();
            (&plane.peers, &plane.networks, &plane.ingress, &plane.entry).hash(&mut hasher);
            hasher.finish()
        });
        self.edits.entry(key).or_insert_with(|| PlaneEdits::between(old, new)).clone()
    }
}

#[cfg(test)]
mod tests;

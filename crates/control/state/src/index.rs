//! Secondary indexes: lookups by other keys, uniqueness checks and sums. They are derived from the tables and never
//! stored. All checks are made before an index is changed.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use skep_options::ServiceOptions;
use skep_types::entry::{HTTP, HTTPS};
use skep_types::file::{FileKind, StoredFile};
use skep_types::hosts::{HostOptions, HostPath};
use skep_types::object::{Network, Node, Service, SlotKey, Task, TaskState};
use skep_types::spec::{PortConfig, Protocol, PublishMode, TaskSpec};
use skep_types::volume::on_node;
use skep_types::{FileId, NetworkId, NodeId, ServiceId, TaskId, Time};

use crate::table::{KeyTable, Table};
use crate::{NodeTag, Rejection, ServiceTag, TaskClass};

/// The owner of an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddressOwner {
    /// The network itself: this is its gateway.
    Gateway,
    /// A service: this is its virtual address.
    Service(ServiceId),
    /// A task that has not ended.
    Task(TaskId),
    /// A node: on the ingress network for the node itself, on other networks for a container outside of services.
    Node(NodeId),
}

/// The tasks and reservations assigned to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct NodeReservations {
    /// Number of tasks that should be running and have not ended.
    pub tasks: u32,
    /// CPU reserved by tasks that have not ended, in nano-CPUs.
    pub nano_cpus: u64,
    /// Memory reserved by them, in bytes.
    pub memory: u64,
}

/// Sort key of tasks that are not running yet: later than any time.
const NOT_YET: Time = Time(i64::MAX);

#[derive(Debug, Clone, Default)]
#[cfg_attr(test, derive(PartialEq))]
pub(crate) struct Indexes {
    pub(crate) service_names: OrdMap<String, ServiceId>,
    pub(crate) network_names: OrdMap<String, NetworkId>,
    pub(crate) file_names: OrdMap<(FileKind, String), FileId>,
    /// The parsed labels of the services that have options.
    pub(crate) options: OrdMap<ServiceId, Arc<ServiceOptions>>,
    pub(crate) node_tags: OrdSet<(NodeTag, NodeId)>,
    pub(crate) service_tags: OrdSet<(ServiceTag, ServiceId)>,
    pub(crate) task_counts: OrdMap<TaskClass, u64>,
    /// Number of tasks on each node that run, and should do so.
    pub(crate) running: OrdMap<NodeId, u64>,
    /// Members of groups, by the name of their main service.
    pub(crate) members: OrdSet<(String, ServiceId)>,
    /// The nodes with records of volumes. While a transaction changes the holder, a name has two.
    pub(crate) holders: OrdSet<(String, NodeId)>,
    /// The nodes that report a name of a volume.
    pub(crate) reported_volumes: OrdSet<(String, NodeId)>,
    /// The services that mount a volume of a node. Names with placeholders are listed under the empty name.
    pub(crate) mounts: OrdSet<(String, ServiceId)>,
    pub(crate) by_slot: KeyTable<(ServiceId, SlotKey, TaskId)>,
    /// Number of tasks of each revision.
    pub(crate) of_revision: OrdMap<(ServiceId, u64), u64>,
    pub(crate) by_node: KeyTable<(NodeId, ServiceId, TaskId)>,
    pub(crate) by_network: KeyTable<(NetworkId, TaskId)>,
    /// Tasks that should be running, by revision and by the time since when they run.
    pub(crate) desired_tasks: KeyTable<(ServiceId, u64, Time, TaskId)>,
    /// Tasks that ended on their own.
    pub(crate) ended: KeyTable<(ServiceId, u64, TaskId)>,
    /// Assigned tasks that were told to stop but have not ended yet.
    pub(crate) stopping: KeyTable<(ServiceId, TaskId)>,
    /// Tasks without a node, and tasks of global services whose node is not confirmed yet.
    pub(crate) unplaced: KeyTable<(ServiceId, u64, TaskId)>,
    pub(crate) host_ports: KeyTable<(NodeId, Protocol, u16, TaskId)>,
    pub(crate) loads: OrdMap<NodeId, NodeReservations>,
    /// Nodes that accept tasks, those with the fewest tasks first.
    pub(crate) ranked: OrdSet<(u32, NodeId)>,
    /// Number of live tasks for each service and node.
    pub(crate) spread: Table<(ServiceId, NodeId), u32>,
    /// The same data, ordered by that number.
    pub(crate) spread_ranked: KeyTable<(ServiceId, u32, NodeId)>,
    /// Number of nodes that run tasks of each service.
    pub(crate) spread_nodes: OrdMap<ServiceId, u32>,
    pub(crate) ports: OrdMap<(Protocol, u16), ServiceId>,
    /// Host names of services.
    pub(crate) hosts: OrdMap<HostPath, ServiceId>,
    pub(crate) addresses: Table<(NetworkId, Ipv4Addr), AddressOwner>,
    /// Free addresses that follow one in use.
    gaps: KeyTable<(NetworkId, Ipv4Addr)>,
    pub(crate) vnis: OrdMap<u32, NetworkId>,
    pub(crate) ingress: Option<NetworkId>,
}

fn published(service: &Service) -> impl Iterator<Item = (Protocol, u16)> {
    service.ports.iter().filter(|p| p.mode == PublishMode::Ingress && p.published != 0).map(|p| (p.protocol, p.published))
}

/// The host names in all groups of a service.
fn host_names(groups: &[HostOptions]) -> Vec<HostPath> {
    groups.iter().flat_map(|options| options.names.iter().cloned()).collect()
}

/// The keys of a service in [`Indexes::mounts`].
fn mounts(service: &Service) -> impl Iterator<Item = (String, ServiceId)> {
    let key = |name: &str| if name.contains("{{") { String::new() } else { name.to_owned() };
    on_node(&service.spec.task.container).map(move |name| (key(name), service.id))
}

/// The keys of a node in [`Indexes::reported_volumes`].
fn reported_volumes(node: &Node) -> impl Iterator<Item = (String, NodeId)> {
    node.description.volumes.iter().flat_map(|volumes| volumes.by_name.keys()).map(|name| (name.clone(), node.id))
}

fn is_assigned(task: &Task) -> bool {
    task.status.state >= TaskState::Assigned && !task.status.state.is_terminal()
}

/// Replaces a task's entry in an index. `key` returns `None` if the index does not contain the task.
fn swap<K: Ord + Clone>(set: &mut KeyTable<K>, old: Option<&Task>, new: Option<&Task>, key: impl Fn(&Task) -> Option<K>) {
    let (old, new) = (old.and_then(&key), new.and_then(&key));
    if old != new {
        old.iter().for_each(|k| set.remove(k));
        new.into_iter().for_each(|k| set.put(k, ()));
    }
}

/// Moves a task from one counter to another. Counters at zero are removed.
fn count<K: Ord + Clone>(
    counts: &mut OrdMap<K, u64>,
    old: Option<&Task>,
    new: Option<&Task>,
    key: impl Fn(&Task) -> Option<K>,
) {
    let (old, new) = (old.and_then(&key), new.and_then(&key));
    if old == new {
        return;
    }
    if let Some(key) = old {
        match counts.get_mut(&key) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(counts.remove(&key)),
        }
    }
    if let Some(key) = new {
        *counts.entry(key).or_default() += 1;
    }
}

/// Returns the address at a distance from another one.
fn beside(addr: Ipv4Addr, distance: i32) -> Ipv4Addr {
    u32::from(addr).wrapping_add_signed(distance).into()
}

impl Indexes {
    /// Creates a copy for a draft. Indexes that grow with the number of tasks get a separate layer for changes; the
    /// others are small or rarely written.
    pub(crate) fn draft(&self) -> Self {
        Self {
            by_slot: self.by_slot.draft(),
            by_node: self.by_node.draft(),
            by_network: self.by_network.draft(),
            desired_tasks: self.desired_tasks.draft(),
            ended: self.ended.draft(),
            stopping: self.stopping.draft(),
            unplaced: self.unplaced.draft(),
            host_ports: self.host_ports.draft(),
            spread: self.spread.draft(),
            spread_ranked: self.spread_ranked.draft(),
            addresses: self.addresses.draft(),
            gaps: self.gaps.draft(),
            ..self.clone()
        }
    }

    /// Fails if an address belongs to another owner than `owner`.
    fn is_free(&self, network: NetworkId, addr: Ipv4Addr, owner: AddressOwner) -> Result<(), Rejection> {
        match self.addresses.get(&(network, addr)) {
            Some(other) if *other != owner => Err(Rejection::Address { network, addr }),
            _ => Ok(()),
        }
    }

    fn hold(&mut self, network: NetworkId, addr: Ipv4Addr, owner: AddressOwner) {
        self.addresses.put((network, addr), owner);
        self.gaps.remove(&(network, addr));
        let next = (network, beside(addr, 1));
        if self.addresses.get(&next).is_none() {
            self.gaps.put(next, ());
        }
    }

    fn release(&mut self, network: NetworkId, addr: Ipv4Addr) {
        self.addresses.remove(&(network, addr));
        self.gaps.remove(&(network, beside(addr, 1)));
        if self.addresses.get(&(network, beside(addr, -1))).is_some() {
            self.gaps.put((network, addr), ());
        }
    }

    /// Returns the first address without an owner, beginning at `from`.
    pub(crate) fn next_unused(&self, network: NetworkId, from: Ipv4Addr) -> Option<Ipv4Addr> {
        if self.addresses.get(&(network, from)).is_none() {
            return Some(from);
        }
        self.gaps.keys_in((network, from)..=(network, Ipv4Addr::BROADCAST)).next().map(|(_, addr)| *addr)
    }

    pub(crate) fn check_service(
        &self,
        service: &Service,
        parsed: &ServiceOptions,
        name_of: impl Fn(ServiceId) -> String,
    ) -> Result<(), Rejection> {
        if self.service_names.get(&service.spec.name).is_some_and(|o| *o != service.id) {
            return Err(Rejection::Name { kind: "service".into(), name: service.spec.name.clone() });
        }
        for (i, (protocol, port)) in published(service).enumerate() {
            let twice = published(service).take(i).any(|p| p == (protocol, port));
            let owner = self.ports.get(&(protocol, port)).copied().filter(|o| *o != service.id).or(twice.then_some(service.id));
            if let Some(owner) = owner {
                return Err(Rejection::Port { protocol, port, owner, name: name_of(owner) });
            }
        }
        self.check_hosts(service, parsed, name_of)?;
        service.vips.iter().try_for_each(|v| self.is_free(v.network, v.addr.addr, AddressOwner::Service(service.id)))
    }

    /// Fails if another service has one of the host names, or if a service would publish a port of the entries. The leader checks
    /// both before with messages for users, so this only concerns requests at the same time.
    fn check_hosts(
        &self,
        service: &Service,
        parsed: &ServiceOptions,
        name_of: impl Fn(ServiceId) -> String,
    ) -> Result<(), Rejection> {
        let names = host_names(parsed.hosts());
        for host in &names {
            if let Some(owner) = self.hosts.get(host).copied().filter(|owner| *owner != service.id) {
                return Err(Rejection::Host { host: host.to_string(), owner, name: name_of(owner) });
            }
        }
        for port in [HTTP, HTTPS] {
            let key = (Protocol::Tcp, port);
            let publisher = if names.is_empty() { None } else { self.ports.get(&key).copied() };
            let publishes = published(service).any(|own| own == key);
            let other_host = if publishes { self.hosts.values().copied().find(|owner| *owner != service.id) } else { None };
            if let Some(owner) = publisher.filter(|owner| *owner != service.id).or(other_host) {
                return Err(Rejection::Port { protocol: Protocol::Tcp, port, owner, name: name_of(owner) });
            }
        }
        Ok(())
    }

    pub(crate) fn add_service(&mut self, service: &Service, parsed: ServiceOptions) {
        self.service_names.insert(service.spec.name.clone(), service.id);
        for host in host_names(parsed.hosts()) {
            self.hosts.insert(host, service.id);
        }
        if parsed != ServiceOptions::NONE {
            self.options.insert(service.id, Arc::new(parsed));
        }
        self.service_tags.extend(ServiceTag::of(service).map(|tag| (tag, service.id)));
        self.mounts.extend(mounts(service));
        self.members.extend(skep_options::main_service(&service.spec).map(|main| (main.to_owned(), service.id)));
        for port in published(service) {
            self.ports.insert(port, service.id);
        }
        for v in &service.vips {
            self.hold(v.network, v.addr.addr, AddressOwner::Service(service.id));
        }
    }

    pub(crate) fn remove_service(&mut self, service: &Service) {
        self.service_names.remove(&service.spec.name);
        for host in self.options.remove(&service.id).iter().flat_map(|parsed| host_names(parsed.hosts())) {
            self.hosts.remove(&host);
        }
        for tag in ServiceTag::of(service) {
            self.service_tags.remove(&(tag, service.id));
        }
        if let Some(main) = skep_options::main_service(&service.spec) {
            self.members.remove(&(main.to_owned(), service.id));
        }
        for key in mounts(service) {
            self.mounts.remove(&key);
        }
        for port in published(service) {
            self.ports.remove(&port);
        }
        for v in &service.vips {
            self.release(v.network, v.addr.addr);
        }
    }

    pub(crate) fn check_task(&self, task: &Task) -> Result<(), Rejection> {
        // A task that has ended holds no addresses.
        if task.status.state.is_terminal() {
            return Ok(());
        }
        task.networks.iter().try_for_each(|a| self.is_free(a.network, a.addr.addr, AddressOwner::Task(task.id)))
    }

    pub(crate) fn add_task(&mut self, t: &Task, spec: Option<&TaskSpec>) {
        self.replace_task(None, Some(t), spec);
    }

    pub(crate) fn remove_task(&mut self, t: &Task, spec: Option<&TaskSpec>) {
        self.replace_task(Some(t), None, spec);
    }

    /// Replaces a task by its new value. Only the indexes in which the two values differ are changed.
    pub(crate) fn replace_task(&mut self, old: Option<&Task>, new: Option<&Task>, spec: Option<&TaskSpec>) {
        swap(&mut self.by_slot, old, new, |t| Some((t.service, t.slot_key(), t.id)));
        swap(&mut self.desired_tasks, old, new, |t| {
            t.is_desired().then(|| (t.service, t.revision, t.running_since.unwrap_or(NOT_YET), t.id))
        });
        swap(&mut self.unplaced, old, new, |t| {
            (t.is_desired() && t.status.state < TaskState::Assigned).then_some((t.service, t.revision, t.id))
        });
        swap(&mut self.ended, old, new, |t| {
            let state = t.status.state;
            (state.is_terminal() && state != TaskState::Shutdown).then_some((t.service, t.revision, t.id))
        });
        swap(&mut self.stopping, old, new, |t| (!t.is_desired() && is_assigned(t)).then_some((t.service, t.id)));
        swap(&mut self.by_node, old, new, |t| t.node.map(|n| (n, t.service, t.id)));
        count(&mut self.of_revision, old, new, |t| Some((t.service, t.revision)));
        count(&mut self.task_counts, old, new, |t| Some(TaskClass::of(t)));
        count(&mut self.running, old, new, |t| match (t.desired, t.status.state) {
            (TaskState::Running, TaskState::Running) => t.node,
            _ => None,
        });
        self.change_ports(old, new);
        self.change_addresses(old, new);
        let taken =
            |t: Option<&Task>| t.filter(|t| is_assigned(t)).and_then(|t| t.node.map(|n| (n, t.is_desired(), t.revision)));
        if taken(old) != taken(new) {
            for (t, add) in [(old, false), (new, true)] {
                if let (Some(t), Some((n, ..))) = (t, taken(t)) {
                    self.change_load(n, t, spec, add);
                }
            }
        }
    }

    fn change_ports(&mut self, old: Option<&Task>, new: Option<&Task>) {
        let ports = |t: &Task| {
            let node = if is_assigned(t) { t.node } else { None };
            let key = move |n, p: &PortConfig| (n, p.protocol, p.published, t.id);
            node.map(|n| t.host_ports.iter().map(|p| key(n, p)).collect()).unwrap_or_default()
        };
        let (old, new): (Vec<_>, Vec<_>) = (old.map(ports).unwrap_or_default(), new.map(ports).unwrap_or_default());
        if old != new {
            old.iter().for_each(|p| self.host_ports.remove(p));
            new.into_iter().for_each(|p| self.host_ports.put(p, ()));
        }
    }

    /// Updates the held addresses. Tasks that have ended hold none.
    fn change_addresses(&mut self, old: Option<&Task>, new: Option<&Task>) {
        let held = |t: &Task| !t.status.state.is_terminal();
        let (old, new) = (old.filter(|t| held(t)), new.filter(|t| held(t)));
        if old.map(|t| &t.networks) == new.map(|t| &t.networks) {
            return;
        }
        for (t, a) in old.iter().flat_map(|t| t.networks.iter().map(move |a| (t, a))) {
            self.by_network.remove(&(a.network, t.id));
            self.release(a.network, a.addr.addr);
        }
        for (t, a) in new.iter().flat_map(|t| t.networks.iter().map(move |a| (t, a))) {
            self.by_network.put((a.network, t.id), ());
            self.hold(a.network, a.addr.addr, AddressOwner::Task(t.id));
        }
    }

    /// Adds the reservations of a task to the load of its node, or subtracts them.
    fn change_load(&mut self, node: NodeId, task: &Task, spec: Option<&TaskSpec>, add: bool) {
        let old = self.loads.get(&node).copied().unwrap_or_default();
        let reserved = spec.map(|s| &s.resources);
        let change = NodeReservations {
            tasks: u32::from(task.is_desired()),
            nano_cpus: reserved.map_or(0, |reserved| reserved.reserve_nano_cpus),
            memory: reserved.map_or(0, |reserved| reserved.reserve_memory),
        };
        let new = if add {
            NodeReservations {
                tasks: old.tasks.saturating_add(change.tasks),
                nano_cpus: old.nano_cpus.saturating_add(change.nano_cpus),
                memory: old.memory.saturating_add(change.memory),
            }
        } else {
            NodeReservations {
                tasks: old.tasks.saturating_sub(change.tasks),
                nano_cpus: old.nano_cpus.saturating_sub(change.nano_cpus),
                memory: old.memory.saturating_sub(change.memory),
            }
        };
        if new == old {
            return;
        }
        if new == NodeReservations::default() {
            self.loads.remove(&node);
        } else {
            self.loads.insert(node, new);
        }
        if new.tasks != old.tasks {
            self.change_spread(task.service, node, add);
        }
        if new.tasks != old.tasks && self.ranked.remove(&(old.tasks, node)).is_some() {
            self.ranked.insert((new.tasks, node));
        }
    }

    /// Updates the number of live tasks of a service on a node.
    fn change_spread(&mut self, service: ServiceId, node: NodeId, add: bool) {
        let old = self.spread.get(&(service, node)).copied().unwrap_or(0);
        let new = if add { old + 1 } else { old.saturating_sub(1) };
        if old > 0 {
            self.spread_ranked.remove(&(service, old, node));
        }
        if new > 0 {
            self.spread.put((service, node), new);
            self.spread_ranked.put((service, new, node), ());
        } else {
            self.spread.remove(&(service, node));
        }
        let (before, after) = (u32::from(old > 0), u32::from(new > 0));
        if before != after {
            let nodes = self.spread_nodes.get(&service).copied().unwrap_or(0) + after - before;
            if nodes == 0 {
                self.spread_nodes.remove(&service);
            } else {
                self.spread_nodes.insert(service, nodes);
            }
        }
    }

    pub(crate) fn check_network(&self, network: &Network, mut others: impl Iterator<Item = Network>) -> Result<(), Rejection> {
        if self.network_names.get(&network.spec.name).is_some_and(|o| *o != network.id) {
            return Err(Rejection::Name { kind: "network".into(), name: network.spec.name.clone() });
        }
        if network.spec.each_host.is_some() {
            // Each host creates this network itself, so it has no cluster-wide subnet or identifier.
            return Ok(());
        }
        if let Some(owner) = self.vnis.get(&network.vni).filter(|o| **o != network.id) {
            return Err(Rejection::Vni { vni: network.vni, owner: *owner });
        }
        // Overlay networks are isolated, so their subnets may overlap. The ingress network connects to containers of
        // all networks, so its subnet may not.
        let clash = |o: &Network| o.id != network.id && (o.spec.ingress || network.spec.ingress) && o.overlaps(network);
        if let Some(o) = others.find(clash) {
            return Err(Rejection::Subnet { owner: o.id });
        }
        self.is_free(network.id, network.gateway, AddressOwner::Gateway)
    }

    pub(crate) fn add_network(&mut self, network: &Network) {
        self.network_names.insert(network.spec.name.clone(), network.id);
        if network.spec.each_host.is_some() {
            return;
        }
        self.vnis.insert(network.vni, network.id);
        self.hold(network.id, network.gateway, AddressOwner::Gateway);
        if network.spec.ingress {
            self.ingress = Some(network.id);
        }
    }

    pub(crate) fn remove_network(&mut self, network: &Network) {
        self.network_names.remove(&network.spec.name);
        if network.spec.each_host.is_some() {
            return;
        }
        self.vnis.remove(&network.vni);
        self.release(network.id, network.gateway);
        if self.ingress == Some(network.id) {
            self.ingress = None;
        }
    }

    pub(crate) fn check_file(&self, file: &StoredFile) -> Result<(), Rejection> {
        let owner = self.file_names.get(&(file.spec.kind, file.spec.name.clone()));
        if owner.is_some_and(|o| *o != file.id) {
            return Err(Rejection::Name { kind: file.spec.kind.as_str().into(), name: file.spec.name.clone() });
        }
        Ok(())
    }

    pub(crate) fn add_file(&mut self, file: &StoredFile) {
        self.file_names.insert((file.spec.kind, file.spec.name.clone()), file.id);
    }

    pub(crate) fn remove_file(&mut self, file: &StoredFile) {
        self.file_names.remove(&(file.spec.kind, file.spec.name.clone()));
    }

    /// Returns the addresses that a node holds.
    fn addresses_of_node<'a>(&self, node: &'a Node) -> impl Iterator<Item = (NetworkId, Ipv4Addr)> + use<'a> {
        let attached = node.attached.held.iter().map(|h| (h.network, h.addr.addr));
        self.ingress.zip(node.ingress_addr).into_iter().chain(attached)
    }

    pub(crate) fn check_node(&self, node: &Node) -> Result<(), Rejection> {
        let mut own = BTreeSet::new();
        self.addresses_of_node(node).try_for_each(|(network, addr)| {
            if !own.insert((network, addr)) {
                return Err(Rejection::Address { network, addr });
            }
            self.is_free(network, addr, AddressOwner::Node(node.id))
        })
    }

    pub(crate) fn add_node(&mut self, node: &Node) {
        self.node_tags.extend(NodeTag::of(node).map(|tag| (tag, node.id)));
        self.holders.extend(node.volumes.keys().map(|name| (name.clone(), node.id)));
        self.reported_volumes.extend(reported_volumes(node));
        for (network, addr) in self.addresses_of_node(node) {
            self.hold(network, addr, AddressOwner::Node(node.id));
        }
        if node.accepts_tasks() {
            self.ranked.insert((self.loads.get(&node.id).map_or(0, |l| l.tasks), node.id));
        }
    }

    pub(crate) fn remove_node(&mut self, node: &Node) {
        for tag in NodeTag::of(node) {
            self.node_tags.remove(&(tag, node.id));
        }
        for name in node.volumes.keys() {
            self.holders.remove(&(name.clone(), node.id));
        }
        for key in reported_volumes(node) {
            self.reported_volumes.remove(&key);
        }
        for (network, addr) in self.addresses_of_node(node) {
            self.release(network, addr);
        }
        self.ranked.remove(&(self.loads.get(&node.id).map_or(0, |l| l.tasks), node.id));
    }
}

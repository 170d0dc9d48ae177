//! The tables and their queries. Only [`Store::apply`] and [`Store::stage`] change them.

use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::sync::Arc;

use imbl::OrdMap;
use skep_options::ServiceOptions;
use skep_types::alert::Alerts;
use skep_types::attach::HeldAddress;
use skep_types::deploy::Deploy;
use skep_types::file::{FileKind, StoredFile};
use skep_types::history::ServiceHistory;
use skep_types::hosts::HostPath;
use skep_types::object::{Cluster, Network, Node, OverlaySubnet, Service, SlotKey, Task, Version};
use skep_types::site::{Issuer, Site};
use skep_types::spec::{Protocol, TaskSpec};
use skep_types::stack::StoredStack;
use skep_types::{FileId, Ipv4Net, NetworkId, NodeId, ServiceId, TaskId, Time};

use crate::codec::Unknown;
use crate::index::{AddressOwner, Indexes, NodeReservations};
use crate::sets::Sets;
use crate::table::Table;
use crate::timeline::Timeline;
use crate::{ObjectKey, ServiceTag};

/// All tables of a cluster. Cloning takes O(1), and a clone is not affected by later changes.
#[derive(Debug, Clone, Default)]
pub struct Store {
    pub(crate) cluster: Option<Arc<Cluster>>,
    pub(crate) nodes: OrdMap<NodeId, Arc<Node>>,
    pub(crate) services: OrdMap<ServiceId, Arc<Service>>,
    pub(crate) tasks: Table<TaskId, Arc<Task>>,
    pub(crate) networks: OrdMap<NetworkId, Arc<Network>>,
    pub(crate) files: OrdMap<FileId, Arc<StoredFile>>,
    pub(crate) revisions: OrdMap<(ServiceId, u64), Arc<TaskSpec>>,
    pub(crate) histories: OrdMap<ServiceId, Arc<ServiceHistory>>,
    pub(crate) deploys: OrdMap<String, Arc<Deploy>>,
    pub(crate) stacks: OrdMap<String, Arc<StoredStack>>,
    pub(crate) alerts: Option<Arc<Alerts>>,
    pub(crate) issuer: Option<Arc<Issuer>>,
    pub(crate) sites: OrdMap<String, Arc<Site>>,
    pub(crate) sets: Sets,
    pub(crate) timeline: Timeline,
    pub(crate) index: Indexes,
    /// Fields written by a newer release that this release does not know.
    pub(crate) unknown: OrdMap<ObjectKey, Arc<Unknown>>,
    /// Log index of the last applied transaction.
    pub(crate) applied: u64,
}

impl Store {
    /// Creates a draft for [`Store::stage`]. It shares the data of this store and keeps its own changes separate.
    #[must_use]
    pub fn draft(&self) -> Self {
        Self { tasks: self.tasks.draft(), index: self.index.draft(), ..self.clone() }
    }

    /// Whether both stores contain the same data. Indexes are not compared, because they are derived from the tables.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        self.applied == other.applied
            && self.cluster == other.cluster
            && self.nodes == other.nodes
            && self.services == other.services
            && self.tasks == other.tasks
            && self.networks == other.networks
            && self.files == other.files
            && self.revisions == other.revisions
            && self.histories == other.histories
            && self.deploys == other.deploys
            && self.stacks == other.stacks
            && self.alerts == other.alerts
            && self.issuer == other.issuer
            && self.sites == other.sites
            && (self.sets == other.sets || !(self.sets.are_stored || other.sets.are_stored))
            && self.timeline == other.timeline
            && self.unknown == other.unknown
    }

    /// Log index of the last applied transaction.
    #[must_use]
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// The cluster object; `None` before the swarm is initialized.
    #[must_use]
    pub fn cluster(&self) -> Option<&Arc<Cluster>> {
        self.cluster.as_ref()
    }

    /// Returns a node.
    #[must_use]
    pub fn node(&self, id: NodeId) -> Option<&Arc<Node>> {
        self.nodes.get(&id)
    }

    /// Returns a service.
    #[must_use]
    pub fn service(&self, id: ServiceId) -> Option<&Arc<Service>> {
        self.services.get(&id)
    }

    /// Returns the parsed labels of a service, with the options that the swarm gives it. A service that does not exist has none.
    #[must_use]
    pub fn options(&self, id: ServiceId) -> &ServiceOptions {
        static NONE: ServiceOptions = ServiceOptions::NONE;
        self.index.options.get(&id).map_or(&NONE, |options| options)
    }

    /// Returns a task.
    #[must_use]
    pub fn task(&self, id: TaskId) -> Option<&Arc<Task>> {
        self.tasks.get(&id)
    }

    /// Returns a network.
    #[must_use]
    pub fn network(&self, id: NetworkId) -> Option<&Arc<Network>> {
        self.networks.get(&id)
    }

    /// Returns a secret or config.
    #[must_use]
    pub fn file(&self, id: FileId) -> Option<&Arc<StoredFile>> {
        self.files.get(&id)
    }

    /// Returns the task spec of a service revision.
    #[must_use]
    pub fn revision(&self, service: ServiceId, revision: u64) -> Option<&Arc<TaskSpec>> {
        self.revisions.get(&(service, revision))
    }

    /// Returns the recorded changes of a service in a stack.
    #[must_use]
    pub fn history(&self, service: ServiceId) -> Option<&Arc<ServiceHistory>> {
        self.histories.get(&service)
    }

    /// Iterates over the recorded changes of all services, including removed ones.
    pub fn histories(&self) -> impl Iterator<Item = &Arc<ServiceHistory>> {
        self.histories.values()
    }

    /// Returns the latest deploy of a stack.
    #[must_use]
    pub fn deploy(&self, stack: &str) -> Option<&Arc<Deploy>> {
        self.deploys.get(stack)
    }

    /// The latest deploy of each stack.
    pub fn deploys(&self) -> impl Iterator<Item = &Arc<Deploy>> {
        self.deploys.values()
    }

    /// The settings and the state of the alerts. `None` if there never were any.
    #[must_use]
    pub fn alerts(&self) -> Option<&Arc<Alerts>> {
        self.alerts.as_ref()
    }

    /// The certificate authority for host names. `None` if the user has not chosen one.
    #[must_use]
    pub fn issuer(&self) -> Option<&Arc<Issuer>> {
        self.issuer.as_ref()
    }

    /// Returns the certificate of a host name with its orders.
    #[must_use]
    pub fn site(&self, name: &str) -> Option<&Arc<Site>> {
        self.sites.get(name)
    }

    /// All host names for which the swarm requests certificates, ordered by name.
    pub fn sites(&self) -> impl Iterator<Item = &Arc<Site>> {
        self.sites.values()
    }

    /// The host names of all services, ordered by host and path.
    pub fn hosts(&self) -> impl Iterator<Item = (&HostPath, ServiceId)> {
        self.index.hosts.iter().map(|(name, service)| (name, *service))
    }

    /// Returns the service with a host name.
    #[must_use]
    pub fn host_owner(&self, name: &HostPath) -> Option<&Arc<Service>> {
        self.services.get(self.index.hosts.get(name)?)
    }

    /// Returns the stored revisions of a service, lowest number first.
    pub fn revisions(&self, service: ServiceId) -> impl Iterator<Item = (u64, &Arc<TaskSpec>)> {
        self.revisions.range((service, 0)..=(service, u64::MAX)).map(|((_, r), s)| (*r, s))
    }

    /// All nodes, ordered by id.
    pub fn nodes(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes.values()
    }

    /// All services, ordered by id.
    pub fn services(&self) -> impl Iterator<Item = &Arc<Service>> {
        self.services.values()
    }

    /// All services with an id of at least `from`, ordered by id.
    pub fn services_from(&self, from: ServiceId) -> impl Iterator<Item = &Arc<Service>> {
        self.services.range(from..).map(|(_, s)| s)
    }

    /// The hidden jobs of the swarm socket's containers.
    pub fn container_jobs(&self) -> impl Iterator<Item = &Arc<Service>> {
        let from = self.index.service_names.range(skep_types::swarm_host::job_name("")..);
        from.filter_map(|(_, id)| self.service(*id)).take_while(|service| service.is_hidden())
    }

    /// All services except hidden jobs.
    pub fn visible_services(&self) -> impl Iterator<Item = &Arc<Service>> {
        self.services().filter(|service| !service.is_hidden())
    }

    /// All tasks, ordered by id.
    pub fn tasks(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks.values()
    }

    /// All tasks with an id of at least `from`, ordered by id.
    pub fn tasks_from(&self, from: TaskId) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks.range(from..).map(|(_, task)| task)
    }

    /// All networks, ordered by id.
    pub fn networks(&self) -> impl Iterator<Item = &Arc<Network>> {
        self.networks.values()
    }

    /// Whether any secret or config exists.
    #[must_use]
    pub fn has_files(&self) -> bool {
        !self.files.is_empty()
    }

    /// All secrets or all configs, ordered by name.
    pub fn files(&self, kind: FileKind) -> impl Iterator<Item = &Arc<StoredFile>> {
        let names = self.index.file_names.range((kind, String::new())..).take_while(move |((k, _), _)| *k == kind);
        names.filter_map(|(_, id)| self.files.get(id))
    }

    /// Returns the secret or config with this name.
    #[must_use]
    pub fn file_by_name(&self, kind: FileKind, name: &str) -> Option<&Arc<StoredFile>> {
        self.files.get(self.index.file_names.get(&(kind, name.to_owned()))?)
    }

    /// Returns the service with this name.
    #[must_use]
    pub fn service_by_name(&self, name: &str) -> Option<&Arc<Service>> {
        self.services.get(self.index.service_names.get(name)?)
    }

    /// Returns the network with this name.
    #[must_use]
    pub fn network_by_name(&self, name: &str) -> Option<&Arc<Network>> {
        self.networks.get(self.index.network_names.get(name)?)
    }

    /// The ingress network.
    #[must_use]
    pub fn ingress(&self) -> Option<&Arc<Network>> {
        self.networks.get(&self.index.ingress?)
    }

    /// Tasks of a service, ordered by slot. Also works for a deleted service.
    pub fn tasks_of_service(&self, id: ServiceId) -> impl Iterator<Item = &Arc<Task>> {
        self.slots(id, SlotKey(0), SlotKey(u128::MAX))
    }

    /// Tasks in one slot of a service.
    pub fn tasks_of_slot(&self, id: ServiceId, slot: SlotKey) -> impl Iterator<Item = &Arc<Task>> {
        self.slots(id, slot, slot)
    }

    fn slots(&self, id: ServiceId, from: SlotKey, to: SlotKey) -> impl Iterator<Item = &Arc<Task>> {
        let range = (id, from, TaskId(0))..=(id, to, TaskId(u128::MAX));
        self.index.by_slot.keys_in(range).filter_map(|(_, _, t)| self.tasks.get(t))
    }

    /// The slot of every task of a service, in order. A slot with several tasks is repeated.
    pub fn slots_of_service(&self, id: ServiceId) -> impl Iterator<Item = SlotKey> {
        let range = (id, SlotKey(0), TaskId(0))..=(id, SlotKey(u128::MAX), TaskId(u128::MAX));
        self.index.by_slot.keys_in(range).map(|(_, place, _)| *place)
    }

    /// Whether any task has this revision.
    #[must_use]
    pub fn is_in_use(&self, id: ServiceId, revision: u64) -> bool {
        self.index.of_revision.contains_key(&(id, revision))
    }

    /// Tasks assigned to a node, including ended ones and those of global services that are not confirmed yet.
    pub fn tasks_of_node(&self, id: NodeId) -> impl Iterator<Item = &Arc<Task>> {
        self.on(id, ServiceId(0), ServiceId(u128::MAX))
    }

    /// Tasks of one service on a node; see [`Store::tasks_of_node`].
    pub fn tasks_of_service_on(&self, service: ServiceId, node: NodeId) -> impl Iterator<Item = &Arc<Task>> {
        self.on(node, service, service)
    }

    fn on(&self, id: NodeId, from: ServiceId, to: ServiceId) -> impl Iterator<Item = &Arc<Task>> {
        let range = (id, from, TaskId(0))..=(id, to, TaskId(u128::MAX));
        self.index.by_node.keys_in(range).filter_map(|(_, _, t)| self.tasks.get(t))
    }

    /// Ids of all nodes that have tasks, including deleted nodes.
    #[must_use]
    pub fn nodes_with_tasks(&self) -> Vec<NodeId> {
        let mut out = Vec::new();
        let mut from = Some(NodeId(0));
        while let Some((n, _, _)) = from.and_then(|f| self.index.by_node.keys_in((f, ServiceId(0), TaskId(0))..).next()) {
            out.push(*n);
            from = n.0.checked_add(1).map(NodeId);
        }
        out
    }

    /// Tasks that hold an address on a network.
    pub fn tasks_of_network(&self, id: NetworkId) -> impl Iterator<Item = &Arc<Task>> {
        let range = (id, TaskId(0))..=(id, TaskId(u128::MAX));
        self.index.by_network.keys_in(range).filter_map(|(_, t)| self.tasks.get(t))
    }

    /// Tasks of a revision that should be running, ordered by the time since when they run. Only returns those whose
    /// time is in the range `since`; tasks that are not running yet have the time `Time(i64::MAX)`.
    pub fn desired_tasks(&self, id: ServiceId, revision: u64, since: RangeInclusive<Time>) -> impl Iterator<Item = &Arc<Task>> {
        let range = (id, revision, *since.start(), TaskId(0))..=(id, revision, *since.end(), TaskId(u128::MAX));
        self.index.desired_tasks.keys_in(range).filter_map(|(_, _, _, t)| self.tasks.get(t))
    }

    /// Tasks of a revision that ended on their own.
    pub fn ended(&self, id: ServiceId, revision: u64) -> impl Iterator<Item = &Arc<Task>> {
        let range = (id, revision, TaskId(0))..=(id, revision, TaskId(u128::MAX));
        self.index.ended.keys_in(range).filter_map(|(_, _, t)| self.tasks.get(t))
    }

    /// Tasks of a service that were told to stop but have not ended. They still hold ports and resources of their
    /// nodes.
    pub fn stopping(&self, id: ServiceId) -> impl Iterator<Item = &Arc<Task>> {
        let range = (id, TaskId(0))..=(id, TaskId(u128::MAX));
        self.index.stopping.keys_in(range).filter_map(|(_, t)| self.tasks.get(t))
    }

    /// Tasks without a node, and tasks of global services whose node is not confirmed yet.
    pub fn unplaced(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.index.unplaced.keys_in(..).filter_map(|(_, _, t)| self.tasks.get(t))
    }

    /// The [`unplaced`](Self::unplaced) tasks of one service revision.
    pub fn unplaced_of(&self, id: ServiceId, revision: u64) -> impl Iterator<Item = &Arc<Task>> {
        let range = (id, revision, TaskId(0))..=(id, revision, TaskId(u128::MAX));
        self.index.unplaced.keys_in(range).filter_map(|(_, _, t)| self.tasks.get(t))
    }

    /// The revisions that have [`unplaced`](Self::unplaced) tasks, of one service or of all.
    #[must_use]
    pub fn unplaced_groups(&self, of: Option<ServiceId>) -> Vec<(ServiceId, u64)> {
        let mut out = Vec::new();
        let mut from = Some((of.unwrap_or(ServiceId(0)), 0, TaskId(0)));
        while let Some((s, r, _)) = from.and_then(|f| self.index.unplaced.keys_in(f..).next()) {
            if of.is_some_and(|of| of != *s) {
                break;
            }
            out.push((*s, *r));
            from = r.checked_add(1).map(|r| (*s, r, TaskId(0)));
        }
        out
    }

    /// The tasks and reservations assigned to a node.
    #[must_use]
    pub fn load(&self, id: NodeId) -> NodeReservations {
        self.index.loads.get(&id).copied().unwrap_or_default()
    }

    /// Nodes that accept tasks, each with its number of tasks, lowest number first.
    pub fn ranked(&self) -> impl Iterator<Item = (u32, NodeId)> {
        self.index.ranked.iter().copied()
    }

    /// Number of live tasks of a service on a node.
    #[must_use]
    pub fn live_on(&self, service: ServiceId, node: NodeId) -> u32 {
        self.index.spread.get(&(service, node)).copied().unwrap_or(0)
    }

    /// Nodes with live tasks of a service, each with their number.
    pub fn spread_of(&self, service: ServiceId) -> impl Iterator<Item = (NodeId, u32)> {
        let range = (service, NodeId(0))..=(service, NodeId(u128::MAX));
        self.index.spread.range(range).map(|((_, n), count)| (*n, *count))
    }

    /// A lower bound for the number of live tasks of a service on any node that accepts tasks.
    #[must_use]
    pub fn min_live_per_node(&self, service: ServiceId) -> u32 {
        let nodes = self.index.spread_nodes.get(&service).map_or(0, |n| *n as usize);
        if nodes < self.index.ranked.len() {
            return 0;
        }
        let range = (service, 0, NodeId(0))..;
        self.index.spread_ranked.keys_in(range).next().filter(|(s, _, _)| *s == service).map_or(0, |(_, n, _)| *n)
    }

    /// Number of nodes that accept tasks, and of all nodes.
    #[must_use]
    pub fn node_counts(&self) -> (usize, usize) {
        (self.index.ranked.len(), self.nodes.len())
    }

    /// The task on the node that publishes this port in host mode.
    #[must_use]
    pub fn host_port_user(&self, node: NodeId, protocol: Protocol, port: u16) -> Option<TaskId> {
        let range = (node, protocol, port, TaskId(0))..=(node, protocol, port, TaskId(u128::MAX));
        self.index.host_ports.keys_in(range).next().map(|(_, _, _, task)| *task)
    }

    /// All global services.
    pub fn globals(&self) -> impl Iterator<Item = ServiceId> {
        self.services_with(ServiceTag::Global).map(|service| service.id)
    }

    /// All jobs that run after other jobs.
    pub fn followers(&self) -> impl Iterator<Item = &Arc<Service>> {
        self.services_with(ServiceTag::Follower)
    }

    /// Services whose tasks move to nodes that have fewer of them.
    pub fn rebalanced(&self) -> impl Iterator<Item = ServiceId> {
        self.services_with(ServiceTag::Rebalanced).map(|service| service.id)
    }

    /// Services that request standbys.
    pub fn with_standbys(&self) -> impl Iterator<Item = &Arc<Service>> {
        self.services_with(ServiceTag::Standbys)
    }

    /// Ids of up to `max` services that have tasks, starting at `from`. Includes deleted services.
    #[must_use]
    pub fn services_with_tasks(&self, from: ServiceId, max: usize) -> Vec<ServiceId> {
        let mut out = Vec::new();
        let mut from = Some(from);
        while let Some((s, _, _)) = from.and_then(|f| self.index.by_slot.keys_in((f, SlotKey(0), TaskId(0))..).next()) {
            if out.len() == max {
                break;
            }
            out.push(*s);
            from = s.0.checked_add(1).map(ServiceId);
        }
        out
    }

    /// Returns the lowest free address of a network's first subnet that has one. The search starts at `from`, an earlier result.
    /// Only host addresses inside the configured IP ranges are returned, without gateways and auxiliary addresses.
    #[must_use]
    pub fn free_address(&self, network: &Network, from: Option<Ipv4Addr>) -> Option<Ipv4Net> {
        let spec = &network.spec;
        // IPv4 addresses whose IPv6 counterparts are reserved.
        let mut reserved = Vec::new();
        if (spec.ip_range6.is_some() || !spec.auxiliary6.is_empty())
            && let Some(pairing) = network.pairing()
        {
            let own = pairing.v6.subnet.network().addr;
            reserved.extend(spec.auxiliary6.values().copied().chain([own]).filter_map(|addr| pairing.to_v4(addr)));
        }
        let is_passed = |subnet: &OverlaySubnet<'_>| from.is_some_and(|from| !subnet.net.contains(from));
        let found = |subnet| self.free_in(network, subnet, from, &reserved);
        network.subnets().skip_while(is_passed).find_map(found)
    }

    /// Like [`Store::free_address`], for one subnet.
    fn free_in(
        &self,
        network: &Network,
        subnet: OverlaySubnet<'_>,
        from: Option<Ipv4Addr>,
        reserved: &[Ipv4Addr],
    ) -> Option<Ipv4Net> {
        let net = subnet.net;
        let range = subnet.range.unwrap_or(net);
        let start = u32::from(range.network().addr);
        // The first and the last address of a subnet are not host addresses.
        let first = start.max(u32::from(net.network().addr).checked_add(1)?);
        let first = from.filter(|from| net.contains(*from)).map_or(first, |from| first.max(from.into()));
        let last = u32::from(range.broadcast()).min(u32::from(net.broadcast()).saturating_sub(1));
        let most6 = network.spec.ip_range6.map_or(u32::MAX, |range| u32::try_from(!range.mask()).unwrap_or(u32::MAX));
        let last = last.min(start.saturating_add(most6));
        let is_reserved = |address: u32| {
            let is = |other: &Ipv4Addr| u32::from(*other) == address;
            is(&subnet.gateway) || subnet.auxiliary.values().any(is) || reserved.iter().any(is)
        };
        let next_unused =
            |from: u32| self.index.next_unused(network.id, from.into()).map(u32::from).filter(|next| *next <= last);
        let mut address = next_unused(first)?;
        while is_reserved(address) {
            address = next_unused(address.checked_add(1)?)?;
        }
        Some(Ipv4Net::new(address.into(), net.prefix))
    }

    /// The service that publishes an ingress port.
    #[must_use]
    pub fn port_owner(&self, protocol: Protocol, port: u16) -> Option<ServiceId> {
        self.index.ports.get(&(protocol, port)).copied()
    }

    /// Containers outside of services that are attached to a network, each with its node, ordered by address.
    pub fn attached(&self, network: NetworkId) -> impl Iterator<Item = (NodeId, &HeldAddress)> {
        let all = (network, Ipv4Addr::UNSPECIFIED)..=(network, Ipv4Addr::BROADCAST);
        self.index.addresses.range(all).filter_map(move |((_, addr), owner)| {
            let AddressOwner::Node(id) = owner else { return None };
            let held = &self.nodes.get(id)?.attached.held;
            held.iter().find(|h| h.network == network && h.addr.addr == *addr).map(|h| (*id, h))
        })
    }

    /// The addresses of a network that have an owner, in their order.
    pub fn used_addresses(&self, network: NetworkId) -> impl Iterator<Item = Ipv4Addr> {
        let all = (network, Ipv4Addr::UNSPECIFIED)..=(network, Ipv4Addr::BROADCAST);
        self.index.addresses.range(all).map(|((_, addr), _)| *addr)
    }

    /// The owner of an address.
    #[must_use]
    pub fn address_owner(&self, network: NetworkId, addr: Ipv4Addr) -> Option<AddressOwner> {
        self.index.addresses.get(&(network, addr)).copied()
    }

    /// The network that uses a VXLAN network identifier.
    #[must_use]
    pub fn vni_owner(&self, vni: u32) -> Option<NetworkId> {
        self.index.vnis.get(&vni).copied()
    }

    /// The version of an object, or 0 if it does not exist.
    #[must_use]
    pub fn version(&self, key: ObjectKey) -> Version {
        let meta = match key {
            ObjectKey::Cluster => self.cluster.as_ref().map(|o| o.meta),
            ObjectKey::Node(id) => self.nodes.get(&id).map(|o| o.meta),
            ObjectKey::Service(id) => self.services.get(&id).map(|o| o.meta),
            ObjectKey::Task(id) => self.tasks.get(&id).map(|o| o.meta),
            ObjectKey::Network(id) => self.networks.get(&id).map(|o| o.meta),
            ObjectKey::File(id) => self.files.get(&id).map(|o| o.meta),
            ObjectKey::Set(id) => self.set(id).map(|o| o.meta),
            // Revisions are written once, together with their service.
            ObjectKey::Revision(..) => None,
        };
        meta.map_or(Version(0), |m| m.version)
    }
}

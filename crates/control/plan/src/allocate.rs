//! Allocates addresses, ports and network identifiers: always the lowest free value, computed from the tables. The
//! manager uses the same functions when it creates networks and services. Values in use are never returned; the store
//! would also reject them.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use skep_state::{AddressOwner, ObjectKey, Op, Store};
use skep_types::net::V6Range;
use skep_types::object::{Attachment, Network, Service, Task, VirtualIp};
use skep_types::spec::{EndpointMode, NetworkAttachmentSpec, NetworkSpec, PublishMode, TaskSpec};
use skep_types::{ClusterId, Ipv4Net, Ipv6Net, NetworkId, NodeId};

use crate::draft::Draft;

/// First VXLAN network identifier, as in Docker.
const FIRST_VNI: u32 = 4096;
/// First port of the range for automatically published ports.
const FIRST_PORT: u16 = 30_000;
/// Last port of that range.
const LAST_PORT: u16 = 32_767;

/// The resource that is exhausted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Exhausted {
    /// No subnet is free in the swarm's pool.
    Subnets,
    /// No VXLAN identifier is free.
    Vnis,
    /// No port is free to be published.
    Ports,
    /// The network has no free address. Contains its name and subnet.
    Addresses(String),
    /// The virtual address that a service has chosen is not available.
    ChosenAddress {
        /// The address, as written.
        address: String,
        /// Name and subnet of the network.
        network: String,
    },
}

impl std::fmt::Display for Exhausted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Subnets => f.write_str(
                "could not find an available, non-overlapping IPv4 address pool among the defaults to assign to the network",
            ),
            Self::Vnis => f.write_str("no free VXLAN network identifier"),
            Self::Ports => f.write_str("no published port is free"),
            Self::ChosenAddress { address, network } => {
                write!(f, "{address} is not a free address of network {network}: choose another one")
            }
            Self::Addresses(n) => write!(
                f,
                "could not find an available IP while allocating an address on network {n}; use a network with a larger subnet \
                 (network create --subnet, or ipam in the Compose file)"
            ),
        }
    }
}

impl std::error::Error for Exhausted {}

/// Subnet of the ingress network in a swarm with Docker's default address pool. Every node, every published service and each
/// of its tasks needs an address there, so one of the pool's small subnets would end at 253 nodes. Hosts have a route to the
/// subnet, so it must not contain addresses of other networks. This block is reserved for benchmarks of network devices (RFC 2544).
const INGRESS: Ipv4Net = Ipv4Net { addr: Ipv4Addr::new(198, 18, 0, 0), prefix: 15 };

/// True for the address pool of a swarm that was created without one.
fn is_default(pools: &[Ipv4Net], prefix: u8) -> bool {
    pools == [Ipv4Net { addr: Ipv4Addr::new(10, 0, 0, 0), prefix: 8 }] && prefix == 24
}

/// Returns the subnet for a new ingress network: from the pools if the user has chosen them.
///
/// # Errors
/// [`Exhausted::Subnets`].
pub fn ingress_subnet(store: &Store, pools: &[Ipv4Net], prefix: u8) -> Result<Ipv4Net, Exhausted> {
    let is_free = !store.networks().any(|n| n.uses(&INGRESS));
    if is_default(pools, prefix) && is_free { Ok(INGRESS) } else { subnet(store, pools, prefix) }
}

/// Returns the next free subnet with this prefix length. The pools are used in order, each one until it is full. Containers could not
/// reach the machines in a subnet of their hosts, so those come last.
///
/// # Errors
/// [`Exhausted::Subnets`].
pub fn subnet(store: &Store, pools: &[Ipv4Net], prefix: u8) -> Result<Ipv4Net, Exhausted> {
    // In Docker, the ingress network has the first subnet of the default pool. It stays free, so that user-defined networks get
    // the same subnets as in Docker.
    let start = |pool: &Ipv4Net| if is_default(pools, prefix) { pool.nth(1 << (32 - prefix)) } else { None };
    let hosts = || store.nodes().map(|node| &node.description.network);
    let links: BTreeSet<Ipv4Net> = hosts().flat_map(|host| &host.addresses).map(Ipv4Net::network).collect();
    let routes = hosts().flat_map(|host| &host.routes).chain(&links).copied().collect();
    let free = |avoided: &BTreeSet<Ipv4Net>| {
        pools.iter().find_map(|pool| subnet_of(store, *pool, prefix, start(pool).unwrap_or(pool.network().addr), avoided))
    };
    [routes, links, BTreeSet::new()].iter().find_map(free).ok_or(Exhausted::Subnets)
}

/// Returns the next free IPv6 subnet of the swarm's unique local range (RFC 4193). The range is derived from the
/// cluster id.
///
/// # Errors
/// [`Exhausted::Subnets`].
pub fn subnet6(store: &Store, cluster: ClusterId) -> Result<Ipv6Net, Exhausted> {
    // Fold the whole id, because its parts are not equally random.
    let id = cluster.0;
    let global = (id ^ (id >> 40) ^ (id >> 80) ^ (id >> 120)) as u64;
    let free = |net: &Ipv6Net| !store.networks().any(|n| n.v6.is_some_and(|v6| v6.subnet.overlaps(net)));
    (0..=u16::MAX).map(|subnet| Ipv6Net::unique_local(global, subnet)).find(free).ok_or(Exhausted::Subnets)
}

/// Determines the IPv6 subnet and gateway of a network with the given IPv4 subnet.
///
/// # Errors
/// A message for the user: the requested range is invalid, or none is free.
pub fn side6(store: &Store, cluster: ClusterId, spec: &NetworkSpec, subnet: Ipv4Net) -> Result<V6Range, String> {
    let subnet6 = match spec.subnet6 {
        Some(net) => net.network(),
        None => subnet6(store, cluster).map_err(|e| e.to_string())?,
    };
    if 128 - subnet6.prefix < 32 - subnet.prefix {
        return Err(format!(
            "subnet {subnet6} is too small: it needs an address for each one in {subnet}, so its prefix length can be at most {}",
            96 + subnet.prefix
        ));
    }
    let gateway = spec.gateway6.or_else(|| subnet6.nth(1)).filter(|g| subnet6.contains(*g) && *g != subnet6.addr);
    let gateway = gateway.ok_or_else(|| format!("no matching subnet for gateway {:?}", spec.gateway6))?;
    if let Some(range) = spec.ip_range6.filter(|range| range.prefix < subnet6.prefix || !subnet6.contains(range.addr)) {
        return Err(format!("invalid network config: ip-range {range} is not in subnet {subnet6}"));
    }
    if let Some(address) = spec.auxiliary6.values().find(|address| !subnet6.contains(**address)) {
        return Err(format!("no matching subnet for aux-address {address}"));
    }
    Ok(V6Range { subnet: subnet6, gateway })
}

/// Returns the next free subnet of a pool, at or after the address `from`.
fn subnet_of(store: &Store, pool: Ipv4Net, prefix: u8, from: Ipv4Addr, avoided: &BTreeSet<Ipv4Net>) -> Option<Ipv4Net> {
    let mut at = u32::from(from);
    let last = u32::from(pool.broadcast());
    while at <= last {
        let candidate = Ipv4Net::new(Ipv4Addr::from(at), prefix);
        let used = store.networks().flat_map(|n| n.subnets()).map(|subnet| subnet.net);
        let clash = used.chain(avoided.iter().copied()).find(|subnet| subnet.overlaps(&candidate));
        let Some(clash) = clash else { return Some(candidate) };
        // Skip the whole conflicting network, and at least one candidate.
        let past = u32::from(clash.broadcast()).max(u32::from(candidate.broadcast()));
        let next = past.checked_add(1)?;
        let size = u32::from(candidate.broadcast()) - u32::from(candidate.network().addr);
        at = next.checked_add(size).map_or(u32::MAX, |x| x & !size);
    }
    None
}

/// The lowest free VXLAN identifier from 4096.
///
/// # Errors
/// [`Exhausted::Vnis`].
pub fn vni(store: &Store) -> Result<u32, Exhausted> {
    (FIRST_VNI..1 << 24).find(|v| store.vni_owner(*v).is_none()).ok_or(Exhausted::Vnis)
}

fn described(network: &Network) -> String {
    let subnets: Vec<String> = network.subnets().map(|subnet| subnet.net.to_string()).collect();
    format!("{} ({})", network.spec.name, subnets.join(", "))
}

fn no_address(network: &Network) -> Exhausted {
    Exhausted::Addresses(described(network))
}

/// Returns the virtual address that a service has chosen on a network.
fn chosen_address(store: &Store, service: &Service, network: &Network) -> Result<Option<Ipv4Net>, Exhausted> {
    let attachment = service.spec.task.networks.iter().find(|attachment| attachment.target == network.id);
    let Some(written) = attachment.and_then(|one| one.driver_opts.get(NetworkAttachmentSpec::ADDRESS)) else { return Ok(None) };
    let usable = |addr: Ipv4Addr| {
        let subnet = network.subnets().find(|subnet| subnet.net.contains(addr))?;
        let is_host = ![subnet.net.network().addr, subnet.net.broadcast(), subnet.gateway].contains(&addr);
        let is_free = store.address_owner(network.id, addr).is_none_or(|owner| owner == AddressOwner::Service(service.id));
        (is_host && is_free).then(|| Ipv4Net::new(addr, subnet.net.prefix))
    };
    let refusal = || Exhausted::ChosenAddress { address: written.clone(), network: described(network) };
    written.parse().ok().and_then(usable).map(Some).ok_or_else(refusal)
}

/// Returns the lowest free address of a network, excluding the gateway, the network address and the broadcast address.
///
/// # Errors
/// [`Exhausted::Addresses`].
pub fn address(store: &Store, network: &Network) -> Result<Ipv4Net, Exhausted> {
    store.free_address(network, None).ok_or_else(|| no_address(network))
}

/// Returns the network if the managers allocate its addresses. They do not for node-local networks.
fn addressed(store: &Store, id: NetworkId) -> Option<&Arc<Network>> {
    store.network(id).filter(|n| n.spec.each_host.is_none())
}

/// Returns the networks that the tasks of a service join. The ingress network comes first if the service publishes
/// ports there.
#[must_use]
pub fn networks_of(store: &Store, service: &Service) -> Vec<NetworkId> {
    let publishes = service.ports.iter().any(|p| p.mode == PublishMode::Ingress);
    let ingress = if publishes { store.ingress().map(|n| n.id) } else { None };
    ingress.into_iter().chain(service.spec.task.networks.iter().map(|n| n.target)).collect()
}

/// Allocates missing published ports and virtual addresses of a service according to its spec, and keeps existing ones.
///
/// # Errors
/// [`Exhausted`]; the service is then unchanged.
pub fn service(store: &Store, service: &mut Service) -> Result<(), Exhausted> {
    let mut next = service.clone();
    next.ports.clone_from(&service.spec.endpoint.ports);
    for i in 0..next.ports.len() {
        if next.ports[i].published != 0 || next.ports[i].mode == PublishMode::Host {
            continue;
        }
        let (protocol, target) = (next.ports[i].protocol, next.ports[i].target);
        let taken = |ports: &[skep_types::spec::PortConfig], p: u16| {
            ports.iter().any(|x| x.protocol == protocol && x.published == p)
                || store.port_owner(protocol, p).is_some_and(|o| o != service.id)
        };
        // Keep the previous port number if this port already existed.
        let kept =
            service.ports.iter().find(|o| o.protocol == protocol && o.target == target && o.mode == PublishMode::Ingress);
        let kept = kept.map(|o| o.published).filter(|p| *p != 0 && !taken(&next.ports, *p));
        let chosen = kept.or_else(|| (FIRST_PORT..=LAST_PORT).find(|p| !taken(&next.ports, *p)));
        next.ports[i].published = chosen.ok_or(Exhausted::Ports)?;
    }
    let networks = if next.spec.endpoint.mode == EndpointMode::Vip { networks_of(store, &next) } else { vec![] };
    next.vips.retain(|v| networks.contains(&v.network));
    for id in networks {
        let Some(n) = addressed(store, id) else { continue };
        let chosen = chosen_address(store, &next, n)?;
        next.vips.retain(|v| v.network != id || chosen.is_none_or(|chosen| v.addr == chosen));
        if next.vips.iter().all(|v| v.network != id) {
            next.vips.push(VirtualIp { network: id, addr: chosen.map_or_else(|| address(store, n), Ok)? });
        }
    }
    *service = next;
    Ok(())
}

/// Allocates an address for a new task on each of its networks.
///
/// # Errors
/// [`Exhausted::Addresses`]; the task is then unchanged.
pub(crate) fn task(draft: &mut Draft<'_>, ingress: bool, spec: &TaskSpec, task: &mut Task) -> Result<(), Exhausted> {
    let ingress = if ingress { draft.tables.ingress().map(|n| n.id) } else { None };
    let mut out = Vec::new();
    for id in ingress.into_iter().chain(spec.networks.iter().map(|n| n.target)) {
        if let Some(n) = addressed(&draft.tables, id).cloned() {
            out.push(Attachment { network: id, addr: draft.address(&n).ok_or_else(|| no_address(&n))? });
        }
    }
    task.networks = out;
    Ok(())
}

/// Allocates an ingress address for every node that has none.
pub(crate) fn ingress_addresses(draft: &mut Draft<'_>, nodes: &[NodeId]) {
    for id in nodes {
        let Some(ingress) = draft.tables.ingress().cloned() else { return };
        let Some(node) = draft.tables.node(*id).filter(|n| n.ingress_addr.is_none()).cloned() else { continue };
        if draft.is_full() {
            draft.rest.nodes.insert(*id);
            continue;
        }
        if let Some(a) = draft.address(&ingress) {
            let mut node = (*node).clone();
            node.ingress_addr = Some(a.addr);
            draft.put(ObjectKey::Node(*id), &Op::PutNode(Box::new(node)));
        }
    }
}

//! Networks: created with all of their addresses and identifiers at once, and removed only if unused.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use skep_plan::allocate;
use skep_state::{ObjectKey, Op, ServiceTag, Store, Transaction};
use skep_types::control::{Code, ControlError, ControlResponse};
use skep_types::object::{Meta, Network, Node, TaskState};
use skep_types::spec::NetworkSpec;
use skep_types::swarm_host::OWNER_LABEL;
use skep_types::{Ipv4Net, NetworkId, Time};

use super::service::DecisionError;
use super::{expiry, lookup, validate};
use crate::error::{invalid, rpc};
use crate::shared::Shared;

/// Max nodes that lose their ingress address in one transaction, which then has 7 KiB for each.
const MAX_NODES: usize = 200;
/// The network option for the MTU of the underlay.
const MTU: &str = "com.docker.network.driver.mtu";
/// Minimum MTU for IPv6: 1280 bytes plus 50 for VXLAN.
const MIN_IPV6_MTU: u32 = 1330;
/// Additional bytes for WireGuard.
const WIREGUARD_OVERHEAD: u32 = 60;

/// Maximum number of auxiliary addresses. Each of them is compared with every address that is allocated.
const MAX_AUXILIARY: usize = 256;
/// Maximum number of IPv4 subnets of a network. Each container gets a route for each of them.
const MAX_SUBNETS: usize = 32;
/// Maximum length of a name in DNS.
const MAX_HOST_NAME: usize = 253;

/// Checks an IPv4 subnet of a new network and returns its gateway.
fn gateway(
    subnet: Ipv4Net,
    gateway: Option<Ipv4Addr>,
    range: Option<Ipv4Net>,
    auxiliary: &BTreeMap<String, Ipv4Addr>,
) -> Result<Ipv4Addr, ControlError> {
    // A network needs at least a gateway and one task, in addition to the network and broadcast addresses.
    if subnet.prefix > 29 {
        return Err(invalid(format!("subnet {subnet} is too small")));
    }
    if let Some(range) = range.filter(|range| !subnet.covers(range)) {
        return Err(invalid(format!("invalid network config: ip-range {range} is not in subnet {subnet}")));
    }
    if let Some(address) = auxiliary.values().find(|address| !subnet.contains(**address)) {
        return Err(invalid(format!("no matching subnet for aux-address {address}")));
    }
    let chosen = gateway.or_else(|| subnet.nth(1)).filter(|address| subnet.contains(*address));
    chosen.ok_or_else(|| invalid(format!("no matching subnet for gateway {gateway:?}")))
}

/// Checks the further IPv4 subnets of a new network with the first subnet `first`.
fn check_more(first: Ipv4Net, spec: &NetworkSpec) -> Result<(), ControlError> {
    if spec.more_subnets.len() >= MAX_SUBNETS {
        return Err(invalid(format!("a network can have at most {MAX_SUBNETS} subnets")));
    }
    if spec.ingress || spec.ipv6 {
        let which = if spec.ingress { "the ingress network" } else { "a network of the swarm with IPv6" };
        return Err(invalid(format!("{which} can have only one IPv4 subnet: specify a larger one")));
    }
    let mut seen = vec![first];
    for other in &spec.more_subnets {
        gateway(other.subnet, other.gateway, other.ip_range, &other.auxiliary)?;
        if let Some(earlier) = seen.iter().find(|net| net.overlaps(&other.subnet)) {
            return Err(invalid(format!("subnets {earlier} and {} overlap", other.subnet)));
        }
        seen.push(other.subnet);
    }
    Ok(())
}

/// Clients of the swarm socket expect the rules of one host, where names may be long and contain any printable character.
fn check_name(spec: &NetworkSpec) -> Result<(), ControlError> {
    let is_host_name = !spec.name.contains(char::is_control) && spec.name.len() <= MAX_HOST_NAME;
    if is_host_name && spec.labels.contains_key(OWNER_LABEL) { Ok(()) } else { validate::name(&spec.name) }
}

/// Returns the operation that creates a network.
pub(crate) fn add(store: &Store, id: NetworkId, spec: &NetworkSpec, now: Time) -> Result<Op, ControlError> {
    if spec.name.is_empty() {
        return Err(invalid("name must be provided"));
    }
    check_name(spec)?;
    expiry::check(&spec.labels, None, now)?;
    if store.network_by_name(&spec.name).is_some() {
        let text = format!("network with name {} already exists", spec.name);
        return Err(ControlError::new(Code::AlreadyExists, text));
    }
    if spec.ingress && spec.attachable {
        return Err(invalid("ingress network cannot be attachable"));
    }
    if spec.ingress
        && let Some(other) = store.ingress()
    {
        return Err(rpc(Code::AlreadyExists, format!("ingress network ({}) is already present", other.id)));
    }
    if spec.each_host.is_some() {
        return Ok(Op::PutNetwork(Box::new(Network::node_local(id, spec.clone()))));
    }
    let c = store.cluster().ok_or_else(|| rpc(Code::Internal, "the swarm is not set up yet"))?;
    let exhausted = |e| rpc(Code::FailedPrecondition, e);
    let subnet = match spec.subnet {
        Some(given) => given.network(),
        None if spec.ingress => allocate::ingress_subnet(store, &c.address_pools, c.subnet_size).map_err(exhausted)?,
        None => allocate::subnet(store, &c.address_pools, c.subnet_size).map_err(exhausted)?,
    };
    let gateway = gateway(subnet, spec.gateway, spec.ip_range, &spec.auxiliary)?;
    if !spec.more_subnets.is_empty() {
        check_more(subnet, spec)?;
    }
    let more = spec.more_subnets.iter().map(|other| other.auxiliary.len()).sum::<usize>();
    if spec.auxiliary.len() + spec.auxiliary6.len() + more > MAX_AUXILIARY {
        return Err(invalid(format!("more than {MAX_AUXILIARY} auxiliary addresses: reserve a range with --ip-range instead")));
    }
    // The ingress network always supports IPv4 and IPv6, so that published ports accept both.
    let spec = NetworkSpec { ipv6: spec.ipv6 || spec.ingress, ..spec.clone() };
    if !spec.ipv6
        && let Some(net) = spec.subnet6
    {
        return Err(invalid(format!("invalid subnet {net}: the network has no IPv6: create it with --ipv6")));
    }
    let min_mtu = MIN_IPV6_MTU + if spec.is_encrypted() { WIREGUARD_OVERHEAD } else { 0 };
    let mtu = spec.options.get(MTU).and_then(|v| v.parse::<u32>().ok());
    if let Some(mtu) = mtu.filter(|mtu| *mtu < min_mtu && spec.ipv6 && !spec.ingress) {
        return Err(invalid(format!("invalid MTU {mtu} for a network with IPv6: it needs {min_mtu} bytes at least")));
    }
    let v6 = match spec.ipv6 {
        true => Some(allocate::side6(store, c.id, &spec, subnet).map_err(invalid)?),
        false => None,
    };
    let vni = allocate::vni(store).map_err(exhausted)?;
    let n = Network { id, meta: Meta::default(), spec, subnet, gateway, vni, v6 };
    Ok(Op::PutNetwork(Box::new(n)))
}

pub(crate) async fn create(shared: &Shared, spec: &NetworkSpec) -> Result<ControlResponse, ControlError> {
    let id = NetworkId(shared.clock.new_id());
    shared
        .decide(|store| -> Result<_, DecisionError> {
            let now = shared.clock.now();
            Ok((Transaction::new(now, vec![], vec![add(store, id, spec, now)?]), ()))
        })
        .await?;
    lookup::network(&shared.store(), &id.to_string()).map(|n| ControlResponse::Networks(vec![n]))
}

/// Fails if a service, task or container needs the network.
fn require_unused(store: &Store, n: &Network) -> Result<(), ControlError> {
    let used = |by: String| rpc(Code::FailedPrecondition, format!("network {} is in use by {by}", n.id));
    if let Some(x) =
        store.services_with(ServiceTag::Network(n.id)).find(|x| x.spec.task.networks.iter().any(|a| a.target == n.id))
    {
        return Err(used(format!("service {}", x.id)));
    }
    if n.spec.ingress
        && let Some(x) = store.services_with(ServiceTag::Network(n.id)).find(|x| x.vips.iter().any(|v| v.network == n.id))
    {
        let text = format!("ingress network cannot be removed because service {} depends on it", x.id);
        return Err(rpc(Code::FailedPrecondition, text));
    }
    if n.spec.ingress
        && let Some((name, service)) = store.hosts().next()
    {
        let host = &name.host;
        let text =
            format!("ingress network cannot be removed because service {service} depends on it for the host name {host}");
        return Err(rpc(Code::FailedPrecondition, text));
    }
    // Tasks of a deleted service are about to be stopped.
    let live = |t: &skep_types::object::Task| {
        t.is_desired() && t.status.state <= TaskState::Running && store.service(t.service).is_some()
    };
    if let Some(t) = store.tasks_of_network(n.id).find(|t| live(t)) {
        return Err(used(format!("task {}", t.id)));
    }
    if let Some((node, held)) = store.attached(n.id).next() {
        let container: String = held.container.chars().take(12).collect();
        return Err(used(format!("container {container} on node {node}")));
    }
    Ok(())
}

/// Removes a network. Before the ingress network, the nodes lose their addresses in several transactions, while the planner waits. If the
/// removal does not complete, the planner of this or the next leader gives them addresses again.
pub(crate) async fn remove(shared: &Shared, target: &str) -> Result<ControlResponse, ControlError> {
    let network = lookup::network(&shared.store(), target)?;
    let _pause = if network.spec.ingress { Some(shared.planning.lock().await) } else { None };
    let step = |store: &Store| -> Result<_, DecisionError> {
        require_unused(store, &*lookup::network(store, &network.id.to_string())?)?;
        let (mut reads, mut ops) = (Vec::new(), Vec::new());
        if network.spec.ingress {
            for node in store.nodes().filter(|node| node.ingress_addr.is_some()).take(MAX_NODES) {
                reads.push((ObjectKey::Node(node.id), node.meta.version));
                ops.push(Op::PutNode(Box::new(Node { ingress_addr: None, ..(**node).clone() })));
            }
        }
        let is_last = ops.len() < MAX_NODES;
        ops.extend(is_last.then_some(Op::DeleteNetwork(network.id)));
        Ok((Transaction::new(shared.clock.now(), reads, ops), is_last))
    };
    while !shared.decide(step).await? {}
    Ok(ControlResponse::Done)
}

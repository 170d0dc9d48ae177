//! Connects containers outside of services to overlay networks. The leader allocates their addresses and stores them in
//! the node object. Addresses in use are never allocated, and outdated lists are ignored.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use skep_plan::allocate;
use skep_state::{ObjectKey, Op, Store, Transaction};
use skep_types::attach::{AttachmentRequest, AttachmentRequests, AttachmentResponse, HeldAddress, HeldAddresses};
use skep_types::control::{Code, ControlError, NodeLocalNetwork};
use skep_types::object::{Network, Node};
use skep_types::{Ipv4Net, NodeId, Time};

use crate::control::DecisionError;
use crate::control::find_network;
use crate::error::rpc;
use crate::shared::Shared;

/// Maximum number of containers per node, which keeps the node object far below the transaction size limit.
const MAX_CONTAINERS: usize = 1000;
/// Stands for the addresses of containers on node-local networks, which the managers do not know. The numbers show that the
/// network is in use.
const NUMBERS: Ipv4Net = Ipv4Net { addr: Ipv4Addr::UNSPECIFIED, prefix: 8 };
/// Maximum number of names per container.
const MAX_NAMES: usize = 32;
/// Maximum length of a DNS name.
const MAX_NAME_LENGTH: usize = 253;
/// Max bytes of the names of all containers of a node: eight long ones each. They are stored in the node object, too.
const MAX_NAME_BYTES: usize = 256 << 10;
/// Max entries of a list. A container may name its network in two ways, and a list may contain requests that fail.
const MAX_REQUESTS: usize = 4 * MAX_CONTAINERS;

/// Drops the entries that no Skep node sends, so that the leader can receive the list, and is not kept busy by it.
pub(super) fn limit_requests(list: &mut AttachmentRequests) {
    list.desired.truncate(MAX_REQUESTS);
    let mut bytes = 0;
    for desired in &mut list.desired {
        if check(desired).is_ok() {
            bytes += desired.names.iter().map(|name| name.len() + 2).sum::<usize>();
        }
        if check(desired).is_err() || bytes > MAX_NAME_BYTES {
            // The entry keeps its position, and is answered with an error.
            (desired.container, desired.network, desired.names) = Default::default();
        }
    }
}

/// Processes the list of attachments that a node requests, on the leader.
pub(crate) async fn attach(
    shared: &Shared,
    node: NodeId,
    list: &AttachmentRequests,
) -> Result<AttachmentResponse, ControlError> {
    let decided = shared.decide(|store| -> Result<_, DecisionError> {
        let old = store.node(node).ok_or_else(|| rpc(Code::NotFound, format!("node {node} not found")))?;
        let (reads, ops, answer) = decide(store, old, list, shared.clock.now());
        Ok((Transaction::new(shared.clock.now(), reads, ops), answer))
    });
    Ok(decided.await?)
}

type Decision = (Vec<(ObjectKey, skep_types::object::Version)>, Vec<Op>, AttachmentResponse);

/// Decides what to write and what to answer.
fn decide(store: &Store, old: &Arc<Node>, list: &AttachmentRequests, now: Time) -> Decision {
    if list.number <= old.attached.number {
        return (vec![], vec![], AttachmentResponse::Late { noted: old.attached.number });
    }
    let mut node = (**old).clone();
    node.attached.number = list.number;
    // Process existing attachments first, so that their addresses are not given to new ones.
    let kept: Vec<Option<HeldAddress>> = list.desired.iter().map(|w| kept(store, &old.attached, w)).collect();
    node.attached.held.clear();
    for held in kept.iter().flatten() {
        let same = |h: &HeldAddress| h.container == held.container && h.network == held.network;
        if !node.attached.held.iter().any(same) {
            node.attached.held.push(held.clone());
        }
    }
    let mut work = store.clone();
    let mut reads = vec![(ObjectKey::Node(old.id), store.version(ObjectKey::Node(old.id)))];
    let mut given = Vec::with_capacity(list.desired.len());
    let mut rewritten = BTreeSet::new();
    for (desired, kept) in list.desired.iter().zip(kept) {
        given.push(match kept {
            Some(held) => Ok(held),
            None => match self::kept(store, &node.attached, desired) {
                // The network is in the list twice, by name and by id.
                Some(held) => Ok(held),
                None => admit(&mut work, &mut node, desired, now).inspect(|held| {
                    let network = ObjectKey::Network(held.network);
                    reads.push((network, store.version(network)));
                    rewritten.extend(held.addr6.map(|_| held.network));
                }),
            },
        });
    }
    // The tables have no index of IPv6 addresses. A new version of the network rejects a concurrent request for the same one.
    let networks = rewritten.into_iter().filter_map(|id| store.network(id));
    let ops = networks.map(|network| Op::PutNetwork(Box::new(Network::clone(network)))).chain([Op::PutNode(Box::new(node))]);
    (reads, ops.collect(), AttachmentResponse::Given { number: list.number, given })
}

/// Returns the existing attachment of a container if it meets the request.
fn kept(store: &Store, held: &HeldAddresses, desired: &AttachmentRequest) -> Option<HeldAddress> {
    let network = find_network(store, &desired.network).ok()?;
    let same = |h: &&HeldAddress| h.container == desired.container && h.network == network.id;
    let requested_ipv4 = requested_ipv4(&network, desired).ok()?;
    let held = held.held.iter().find(same).filter(|h| requested_ipv4.is_none_or(|a| a == h.addr.addr))?;
    if desired.addr6.is_some() && held.addr6 != unpaired_ipv6(&network, desired) {
        return None;
    }
    check(desired).ok()?;
    Some(HeldAddress { names: desired.names.clone(), ..held.clone() })
}

/// Allocates an address for a container that is not yet attached to the network.
fn admit(work: &mut Store, node: &mut Node, desired: &AttachmentRequest, now: Time) -> Result<HeldAddress, ControlError> {
    check(desired)?;
    let network = find_network(work, &desired.network)?;
    if !network.spec.attachable || network.spec.ingress {
        let name = &desired.network;
        let why = rpc(Code::PermissionDenied, format!("network {name} not manually attachable")).message;
        return Err(ControlError::new(Code::PermissionDenied, format!("Could not attach to network {name}: {why}")));
    }
    if node.attached.held.len() >= MAX_CONTAINERS {
        return Err(failed(
            Code::FailedPrecondition,
            format!("node {} already has {MAX_CONTAINERS} containers on overlay networks", node.id),
        ));
    }
    // The node object no longer contains the addresses that this list releases, so they are free.
    stage(work, node, now)?;
    let each_host = network.spec.each_host.clone().map(|how| NodeLocalNetwork {
        id: network.id,
        name: network.spec.name.clone(),
        how,
        internal: network.spec.internal,
        aliases: Vec::new(),
    });
    let free = |network: &Network| allocate::address(work, network).map_err(|e| failed(Code::FailedPrecondition, e));
    let addr = match requested_ipv4(&network, desired)? {
        Some(number) if each_host.is_some() && work.address_owner(network.id, number).is_none() => Ipv4Net::new(number, 8),
        _ if each_host.is_some() => free(&Network { subnet: NUMBERS, ..(*network).clone() })?,
        Some(addr) => check_address(work, &network, addr)?,
        None => free(&network)?,
    };
    let addr6 = unpaired_ipv6(&network, desired).map(|six| check_unpaired(work, &network, six)).transpose()?;
    let (container, names) = (desired.container.clone(), desired.names.clone());
    let held = HeldAddress { container, network: network.id, addr, names, each_host, addr6 };
    node.attached.held.push(held.clone());
    stage(work, node, now)?;
    Ok(held)
}

fn stage(work: &mut Store, node: &Node, now: Time) -> Result<(), ControlError> {
    work.stage(&Op::PutNode(Box::new(node.clone())), now).map_err(|e| failed(Code::FailedPrecondition, e))
}

fn unpaired_ipv6(network: &Network, desired: &AttachmentRequest) -> Option<Ipv6Addr> {
    desired.addr6.filter(|six| network.pairing().is_some_and(|pairing| pairing.is_unpaired(*six)))
}

fn check_unpaired(store: &Store, network: &Network, six: Ipv6Addr) -> Result<Ipv6Addr, ControlError> {
    if store.attached(network.id).any(|(_, held)| held.addr6 == Some(six)) {
        return Err(failed(
            Code::FailedPrecondition,
            format!("address already in use: {six} on network {}", network.spec.name),
        ));
    }
    Ok(six)
}

/// Returns the requested IPv4 address. A requested IPv6 address implies the IPv4 address that it is paired with, if there is one.
fn requested_ipv4(network: &Network, desired: &AttachmentRequest) -> Result<Option<Ipv4Addr>, ControlError> {
    if network.spec.each_host.is_some() {
        // The first request contains the address that the host will give to the container.
        return Ok(desired.addr.filter(|addr| NUMBERS.contains(*addr)));
    }
    let Some(six) = desired.addr6 else { return Ok(desired.addr) };
    let refused = |text: String| failed(Code::InvalidArgument, text);
    if unpaired_ipv6(network, desired).is_some() {
        return Ok(desired.addr);
    }
    let four = network.pairing().and_then(|pairing| pairing.to_v4(six));
    let four = four.ok_or_else(|| refused(format!("no configured subnet contains IP address {six}")))?;
    match desired.addr.filter(|a| *a != four) {
        Some(other) => Err(refused(format!("IPv6 address {six} is paired with {four} on this network, not with {other}"))),
        None => Ok(Some(four)),
    }
}

fn check_address(store: &Store, network: &Network, addr: Ipv4Addr) -> Result<Ipv4Net, ControlError> {
    let is_own = |net: &Ipv4Net| addr == net.network().addr || addr == net.broadcast();
    let subnet = network.subnets().map(|subnet| subnet.net).find(|net| net.contains(addr) && !is_own(net));
    let Some(subnet) = subnet else {
        let text = format!("no configured subnet contains IP address {addr}");
        return Err(failed(Code::InvalidArgument, text));
    };
    if store.address_owner(network.id, addr).is_some() {
        return Err(failed(
            Code::FailedPrecondition,
            format!("address already in use: {addr} on network {}", network.spec.name),
        ));
    }
    Ok(Ipv4Net::new(addr, subnet.prefix))
}

/// Docker's error text, extended by the reason, which Docker only logs.
fn failed(code: Code, why: impl std::fmt::Display) -> ControlError {
    let text = "attaching to network failed, make sure your network options are correct and check manager logs";
    ControlError::new(code, format!("{text}: {why}"))
}

/// Rejects requests that no Skep node sends.
fn check(desired: &AttachmentRequest) -> Result<(), ControlError> {
    let id = desired.container.len() == 64 && desired.container.bytes().all(|b| b.is_ascii_hexdigit());
    let names = !desired.names.is_empty()
        && desired.names.len() <= MAX_NAMES
        && desired.names.iter().all(|n| n.len() <= MAX_NAME_LENGTH);
    if id && names && desired.network.len() <= MAX_NAME_LENGTH {
        return Ok(());
    }
    Err(failed(
        Code::InvalidArgument,
        format!(
            "a container must have an id, and up to {MAX_NAMES} names of up to {MAX_NAME_LENGTH} bytes, with at most {} KiB of names on its node",
            MAX_NAME_BYTES >> 10
        ),
    ))
}

#[cfg(test)]
mod tests;

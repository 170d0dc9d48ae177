//! Decides about the network between the hosts, from the reports of the nodes: who is cut off or behind a router, the stage of the
//! tunnel, and the holder of the floating address.

mod messages;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use skep_options::encryption::Encryption;
use skep_state::{ObjectKey, Op, Store, Transaction};
use skep_types::hosts::is_local_name;
use skep_types::object::{Cluster, Node, NodeState};
use skep_types::spec::Role;
use skep_types::underlay::{NodeUnderlay, SwarmTunnel, TunnelStage, is_public, tunnel_subnet};
use skep_types::{NodeId, Time};

pub use self::messages::problem;
use crate::constraint::fits_all;

/// Max nodes in one transaction, which then has 7 KiB for each.
const MAX_NODES: usize = 200;
/// Time for which a node shows that its clone was refused. The clone stops, so nothing else ends the message.
const CLONE_SHOWN: Duration = Duration::from_secs(3600);

/// Returns the next changes. If many nodes change, the following call returns more of them.
#[must_use]
pub fn decide(store: &Store, now: Time) -> Transaction {
    let mut transaction = Transaction { time: now, ..Transaction::default() };
    let Some(cluster) = store.cluster() else { return transaction };
    let mut addresses = Addresses::new(store, cluster);
    for node in store.nodes() {
        let underlay = NodeUnderlay {
            tunnel: node.underlay.tunnel.or_else(|| addresses.as_mut()?.0.next()),
            is_behind_router: is_behind_router(store, node, cluster.tunnel.stage),
            is_cut_off: is_cut_off(store, node),
            ..node.underlay
        };
        let forgets_clone = node.message.starts_with(Node::CLONED) && now.since(node.meta.updated_at) > CLONE_SHOWN;
        if (underlay != node.underlay || forgets_clone) && transaction.ops.len() < MAX_NODES {
            let message = if forgets_clone { String::new() } else { node.message.clone() };
            transaction.reads.push((ObjectKey::Node(node.id), node.meta.version));
            transaction.ops.push(Op::PutNode(Box::new(Node { underlay, message, ..Node::clone(node) })));
        }
    }
    let tunnel = tunnel(store, cluster);
    let holder = holder(store, cluster);
    if tunnel != cluster.tunnel || holder != cluster.way_in.holder {
        let mut next = Cluster { tunnel, ..Cluster::clone(cluster) };
        next.way_in.holder = holder;
        transaction.reads.push((ObjectKey::Cluster, cluster.meta.version));
        transaction.ops.push(Op::PutCluster(Box::new(next)));
    }
    transaction
}

/// The free addresses inside the tunnel.
struct Addresses(Box<dyn Iterator<Item = Ipv4Addr>>);

impl Addresses {
    /// Returns `None` if no node needs one.
    fn new(store: &Store, cluster: &Cluster) -> Option<Self> {
        if cluster.tunnel.stage == TunnelStage::Off || store.nodes().all(|node| node.underlay.tunnel.is_some()) {
            return None;
        }
        let used: BTreeSet<Ipv4Addr> = store.nodes().filter_map(|node| node.underlay.tunnel).collect();
        let subnet = tunnel_subnet(cluster.data_path_port);
        let all = (1..!subnet.mask()).filter_map(move |number| subnet.nth(number));
        Some(Self(Box::new(all.filter(move |addr| !used.contains(addr)))))
    }
}

/// True for a worker that only makes outgoing connections. A session from a foreign address is no proof, because it may come through a
/// proxy while the packets of containers take a private network. A wrong guess does no harm inside the tunnel, or while
/// the tunnel is prepared for a node without tasks.
fn is_behind_router(store: &Store, node: &Node, stage: TunnelStage) -> bool {
    let is_new = || stage == TunnelStage::Prepared && store.running_on(node.id) == 0 && !node.addr.is_some_and(is_public);
    let reach = &node.description.reach;
    let reaches_none = !reach.silent.is_empty() && reach.silent.len() >= reach.peers;
    node.underlay.seen_at.is_some()
        && node.spec.role == Role::Worker
        && (node.underlay.is_behind_router || stage >= TunnelStage::Used || reaches_none || is_new())
}

/// True if a node misses most of its peers, and these confirm it. Peers that miss most of their own have no say, so neither a broken
/// prober nor a firewall on all hosts moves a task.
fn is_cut_off(store: &Store, node: &Node) -> bool {
    let reach = &node.description.reach;
    let confirms = |peer: &&NodeId| {
        store.node(**peer).is_some_and(|peer| {
            let theirs = &peer.description.reach;
            peer.state == NodeState::Ready && theirs.silent.contains(&node.id) && !theirs.misses_most()
        })
    };
    node.state == NodeState::Ready && reach.silent.iter().filter(confirms).count() * 2 > reach.peers
}

/// Returns the nodes that may exchange packets: those that are up, and those whose tasks continue without their daemon.
fn active(store: &Store) -> impl Iterator<Item = &Node> {
    let all = store.nodes().map(|node| &**node).filter(|node| node.addr.is_some());
    all.filter(|node| node.state != NodeState::Down || store.running_on(node.id) > 0)
}

fn is_needed(store: &Store, cluster: &Cluster) -> bool {
    match Encryption::read(&cluster.spec.labels).unwrap_or_default() {
        Encryption::Always => true,
        Encryption::Never => false,
        Encryption::Auto => {
            cluster.tunnel.stage >= TunnelStage::Used || active(store).nth(1).is_some() && active(store).any(Node::is_exposed)
        }
    }
}

/// True if public links must not carry plain packets. The guard begins before the first of them exists. Links that are already plain, by
/// the setting `never` or from 0.3.0, work until the tunnel does: closing them would split a running swarm.
fn guards_public_links(store: &Store, cluster: &Cluster) -> bool {
    // A node that is down, as during its upgrade, returns to its links.
    let nodes = || store.nodes().filter(|node| node.addr.is_some() && !node.has_left());
    let has_public_link = || nodes().nth(1).is_some() && nodes().any(|node| node.is_exposed());
    Encryption::read(&cluster.spec.labels) != Ok(Encryption::Never)
        && (cluster.tunnel.guards_public_links || cluster.tunnel.stage >= TunnelStage::Used || !has_public_link())
}

fn tunnel(store: &Store, cluster: &Cluster) -> SwarmTunnel {
    use TunnelStage::{Off, Prepared, Required, Used};
    let is_needed = is_needed(store, cluster);
    let stage = cluster.tunnel.stage;
    let is_applied = || active(store).all(|node| node.description.reach.stage == stage);
    let is_prepared = |node: &Node| node.underlay.tunnel.is_some() && node.description.reach.is_prepared;
    let next = match (stage, is_needed) {
        (Off, true) => Prepared,
        (Prepared, true) if is_applied() && active(store).all(is_prepared) => Used,
        (Used, true) if is_applied() => Required,
        (Required, false) => Used,
        (Used, false) if is_applied() => Prepared,
        (Prepared, false) if is_applied() => Off,
        _ => stage,
    };
    let relay = relay(store, cluster.tunnel.relay);
    SwarmTunnel { is_needed, stage: next, relay, guards_public_links: guards_public_links(store, cluster) }
}

/// Chooses a manager, because no manager is behind a router. It stays as long as it works.
fn relay(store: &Store, present: Option<NodeId>) -> Option<NodeId> {
    store.nodes().filter(|node| node.underlay.is_behind_router).nth(1)?;
    let works = |node: &Node| node.manager.is_some() && node.state != NodeState::Down && !node.underlay.is_cut_off;
    let usable = store.managers().filter(|node| works(node));
    usable.min_by_key(|node| (Some(node.id) != present, node.id)).map(|node| node.id).or(present)
}

/// Returns the nodes to which visitors should be sent. A fault of the firewall counts only if other nodes have none, because the same rule
/// on all hosts may be intended.
pub fn ready_entries<'a>(store: &'a Store, cluster: &'a Cluster) -> impl Iterator<Item = &'a Node> {
    let ready = || {
        store.nodes().map(|node| &**node).filter(|node| {
            node.state == NodeState::Ready
                && node.wants_visitors()
                && node.description.entry_error.is_empty()
                && fits_all(&cluster.entry_nodes, node)
        })
    };
    let have_all_faults = ready().all(|node| node.description.has_firewall_fault);
    ready().filter(move |node| have_all_faults || !node.description.has_firewall_fault)
}

/// Returns the address at which visitors from the Internet reach a node. On the private network of a provider, nodes advertise another one.
#[must_use]
pub fn public_address(node: &Node) -> Option<Ipv4Addr> {
    let own = node.addr.into_iter().chain(node.description.network.addresses.iter().map(|own| own.addr));
    let floating = node.description.network.floating.as_ref().map(|report| report.addr);
    let mut public = own.filter(|addr| is_public(*addr) && Some(*addr) != floating);
    skep_options::address(&node.spec.labels).or_else(|| public.next())
}

/// Returns the addresses for the hook. It replaces the records of a site, so it gets private addresses only if all host names are local.
///
/// # Errors
/// Returns a text for the user if nodes are ready, but none has a suitable address.
pub fn hook_addresses(store: &Store, cluster: &Cluster) -> Result<BTreeSet<Ipv4Addr>, String> {
    let nodes: Vec<&Node> = ready_entries(store, cluster).filter(|node| !node.underlay.is_behind_router).collect();
    let is_local = store.hosts().next().is_some() && store.hosts().all(|(name, _)| is_local_name(&name.host));
    let address =
        |node: &&Node| if is_local { skep_options::address(&node.spec.labels).or(node.addr) } else { public_address(node) };
    let addresses: BTreeSet<Ipv4Addr> = nodes.iter().filter_map(address).collect();
    match nodes.iter().find(|node| node.addr.is_some()) {
        Some(node) if addresses.is_empty() => Err(format!(
            "the nodes have only private addresses, which visitors from the Internet cannot reach. Name the address of each: \
             skep node update --label-add {}=ADDRESS {}",
            skep_options::ADDRESS,
            node.name()
        )),
        _ => Ok(addresses),
    }
}

/// True if a node is on the link of an address.
#[must_use]
pub fn is_on_link(node: &Node, addr: Ipv4Addr) -> bool {
    node.description.network.addresses.iter().any(|own| own.contains(addr))
}

/// Chooses the node for the floating address. It stays there as long as possible, because a move ends its connections.
fn holder(store: &Store, cluster: &Cluster) -> Option<NodeId> {
    let addr = cluster.way_in.floating?;
    let present = cluster.way_in.holder;
    let best = ready_entries(store, cluster).filter(|node| is_on_link(node, addr));
    // A drained node is better than none.
    let last = || present.filter(|id| store.node(*id).is_some_and(|node| !node.has_left()));
    best.min_by_key(|node| (Some(node.id) != present, node.id)).map(|node| node.id).or_else(last)
}

//! Describes why a node that is ready does not exchange packets with the others as it should.

use skep_options::encryption::Encryption;
use skep_state::Store;
use skep_types::NodeId;
use skep_types::object::{Cluster, Node, NodeState};
use skep_types::underlay::{Nat, PlaneUnderlay, TunnelStage, is_public};

/// Max peers that a message names.
const MAX_NAMED: usize = 3;
const DOCTOR: &str = "`skep network doctor` names the firewall and the commands";

/// Lists the peers that are ready, and that have no message of their own. `None` if there are none.
fn named(store: &Store, peers: &[NodeId]) -> Option<String> {
    let all = peers.iter().filter_map(|id| store.node(*id));
    let all: Vec<_> = all.filter(|peer| peer.state == NodeState::Ready && !peer.underlay.is_cut_off).collect();
    let name =
        |peer: &Node| format!("{} ({})", store.node_name(peer.id), peer.addr.map(|addr| addr.to_string()).unwrap_or_default());
    let names: Vec<String> = all.iter().take(MAX_NAMED).map(|peer| name(peer)).collect();
    let more = if all.len() > MAX_NAMED { " and others" } else { "" };
    (!names.is_empty()).then(|| names.join(", ") + more)
}

/// True if the probes that a node misses take the tunnel.
fn misses_tunnel(store: &Store, cluster: &Cluster, node: &Node) -> bool {
    let own = PlaneUnderlay {
        stage: cluster.tunnel.stage,
        plain_links: cluster.tunnel.plain_links(node),
        ..PlaneUnderlay::default()
    };
    let mut silent = node.description.reach.silent.iter().filter_map(|id| store.node(*id));
    silent.any(|peer| peer.addr.is_some_and(|addr| own.encrypts(addr, peer.path().nat)))
}

fn remedy(store: &Store, cluster: &Cluster, node: &Node) -> String {
    let port = cluster.data_path_port;
    let tunnel_port = port.saturating_add(1);
    match (misses_tunnel(store, cluster, node), node.underlay.seen_at) {
        (true, Some(router)) if node.underlay.is_behind_router => {
            format!(
                "its router ({router}) must let packets to UDP port {tunnel_port} out, and the other nodes must accept them; {DOCTOR}"
            )
        }
        (true, _) => format!("allow UDP port {tunnel_port} between the nodes; {DOCTOR}"),
        (false, None) => format!("allow UDP port {port} between the nodes; {DOCTOR}"),
        (false, Some(router)) if Encryption::read(&cluster.spec.labels) == Ok(Encryption::Never) => {
            format!("it is behind a router ({router}), which needs `skep swarm update --encryption auto`")
        }
        (false, Some(router)) => {
            format!(
                "it is behind a router ({router}), and waits until all nodes reach each other through UDP port {tunnel_port}"
            )
        }
    }
}

/// A host cannot notice that its cloud has given it another public address.
fn new_address(node: &Node) -> Option<String> {
    let addr = node.addr.filter(|_addr| node.path().nat == Nat::OneToOne && node.description.reach.misses_most())?;
    let new = node.underlay.seen_at.map_or_else(|| "ADDRESS".to_owned(), |seen| seen.to_string());
    Some(format!("if its public address is no longer {addr}, run `skep swarm renew --advertise-addr {new}` on it. Otherwise "))
}

/// A manager in a cloud finds only its private address, which a worker on the Internet cannot use.
fn private_manager(store: &Store, node: &Node) -> Option<String> {
    node.underlay.seen_at.filter(|source| is_public(*source))?;
    let mut silent = node.description.reach.silent.iter().filter_map(|id| store.node(*id));
    let name = silent.find(|peer| peer.manager.is_some() && peer.addr.is_some_and(|addr| !is_public(addr)))?.name();
    Some(format!(
        "{name} advertises a private address: run `skep swarm renew --advertise-addr PUBLIC-ADDRESS` on it. Otherwise "
    ))
}

/// Returns the problem of a node that is ready.
#[must_use]
pub fn problem(store: &Store, node: &Node) -> Option<String> {
    let cluster = store.cluster().filter(|_cluster| node.state == NodeState::Ready)?;
    let reach = &node.description.reach;
    if let Some(peers) = named(store, &reach.silent) {
        let remedy =
            private_manager(store, node).or_else(|| new_address(node)).unwrap_or_default() + &remedy(store, cluster, node);
        return Some(format!("it exchanges no packets of containers with {peers}: {remedy}"));
    }
    if node.message.starts_with(Node::CLONED) {
        return Some(format!("{}. This message ends an hour after the last attempt", node.message));
    }
    // The tunnel has followed it, as if it were behind a router.
    if node.description.network.is_translated
        && node.underlay.is_behind_router
        && let Some((addr, seen)) = node.addr.zip(node.underlay.seen_at)
    {
        return Some(format!(
            "it advertises {addr}, but connects from {seen}, so it gets no visitors. If that is its public address now, run `skep \
             swarm renew --advertise-addr {seen}` on it"
        ));
    }
    let peers = named(store, &reach.closed).filter(|_peers| cluster.tunnel.stage == TunnelStage::Prepared)?;
    Some(format!(
        "it does not reach {peers} through the tunnel, so traffic between them is not encrypted: allow UDP port {}; {DOCTOR}. To \
         accept plain traffic: skep swarm update --encryption never",
        cluster.data_path_port.saturating_add(1)
    ))
}

//! The addresses of other nodes: those from which VXLAN packets are accepted, and those that each key of the tunnel stands for.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use imbl::OrdMap;
use skep_types::NodeId;
use skep_types::dataplane::Peer;
use skep_types::list::{ItemChange, List};
use skep_types::underlay::{Nat, PlaneUnderlay, Probing};
use skep_types::wireguard::PublicKey;

use crate::nft::{Datum, Elements};
use crate::planner::set;
use crate::state::TunnelPeer;

/// The entries, with indexes of the peers. A host that has joined again as a new node is several peers with one address, or one key.
#[derive(Debug, Default)]
pub(super) struct Members {
    by_addr: BTreeSet<(Ipv4Addr, NodeId)>,
    by_key: BTreeSet<(PublicKey, NodeId)>,
    /// Peers that are reached through the relay.
    relayed: BTreeSet<NodeId>,
    pub(super) wireguard: OrdMap<(String, PublicKey), TunnelPeer>,
    pub(super) addresses: Elements,
}

/// Returns the addresses of a peer. Its own one means nothing outside of its router's network.
fn addresses(peer: &Peer) -> impl Iterator<Item = Ipv4Addr> {
    endpoint(peer).into_iter().chain(peer.path.tunnel)
}

fn endpoint(peer: &Peer) -> Option<Ipv4Addr> {
    (peer.path.nat != Nat::Router).then_some(peer.addr)
}

fn with<'a, K: Ord + Copy>(index: &'a BTreeSet<(K, NodeId)>, key: K, peers: &'a List<Peer>) -> impl Iterator<Item = &'a Peer> {
    index.range((key, NodeId(0))..=(key, NodeId(u128::MAX))).filter_map(|(_, node)| peers.get(node))
}

fn toggle<T: Ord>(index: &mut BTreeSet<T>, item: T, is_present: bool) {
    if is_present {
        index.insert(item);
    } else {
        index.remove(&item);
    }
}

/// Prefers nodes that are up.
fn rank(peer: &&Peer) -> impl Ord + use<> {
    (peer.path.probing != Probing::Down, peer.node)
}

impl Members {
    /// Applies the changes that have led to `peers`. `link` is the name of the tunnel.
    pub(super) fn follow(&mut self, changes: &[ItemChange<'_, Peer>], peers: &List<Peer>, own: &PlaneUnderlay, link: &str) {
        let is_relayed = |peer: &Peer| own.path.nat == Nat::Router && peer.path.nat == Nat::Router;
        let relay = own.relay.and_then(|node| peers.get(&node)?.wireguard);
        let mut changed_keys: BTreeSet<PublicKey> = BTreeSet::new();
        let mut changed_addresses = BTreeSet::new();
        for (old, new) in changes {
            for (peer, is_present) in [old.map(|peer| (peer, false)), new.map(|peer| (peer, true))].into_iter().flatten() {
                addresses(peer).for_each(|addr| toggle(&mut self.by_addr, (addr, peer.node), is_present));
                changed_addresses.extend(addresses(peer));
                changed_keys.extend(peer.wireguard);
                if is_relayed(peer) {
                    toggle(&mut self.relayed, peer.node, is_present);
                    changed_keys.extend(relay);
                } else if let Some(key) = peer.wireguard {
                    toggle(&mut self.by_key, (key, peer.node), is_present);
                }
            }
        }
        for addr in changed_addresses {
            changed_keys.extend(with(&self.by_addr, addr, peers).filter_map(|peer| peer.wireguard));
            set(&mut self.addresses, addr.octets().to_vec(), with(&self.by_addr, addr, peers).next().map(|_peer| Datum::None));
        }
        for key in changed_keys {
            let mut entry = self.tunnel_peer(key, peers, own);
            if let Some(entry) = entry.as_mut().filter(|_entry| relay == Some(key)) {
                entry.addresses.extend(self.relayed.iter().filter_map(|node| peers.get(node)?.path.tunnel));
            }
            set(&mut self.wireguard, (link.to_owned(), key), entry);
        }
    }

    fn tunnel_peer(&self, key: PublicKey, peers: &List<Peer>, own: &PlaneUnderlay) -> Option<TunnelPeer> {
        let nodes = || with(&self.by_key, key, peers);
        // WireGuard gives an address to one key only.
        let owner = |addr| with(&self.by_addr, addr, peers).filter(|peer| peer.wireguard.is_some()).max_by_key(rank)?.wireguard;
        Some(TunnelPeer {
            endpoint: endpoint(nodes().max_by_key(rank)?),
            addresses: nodes().flat_map(addresses).filter(|addr| owner(*addr) == Some(key)).collect(),
            keeps_alive: own.path.nat == Nat::Router,
        })
    }
}

#[cfg(test)]
mod tests {
    use skep_types::underlay::NodePath;

    use super::*;

    fn peer(number: u8, host: u8, nat: Nat, probing: Probing) -> Peer {
        Peer {
            node: NodeId(number.into()),
            addr: Ipv4Addr::new(192, 168, 0, host),
            ingress_addr: Ipv4Addr::UNSPECIFIED,
            wireguard: Some(PublicKey([number; 32])),
            ipv6: None,
            path: NodePath { tunnel: Some(Ipv4Addr::new(255, 0, 0, number)), nat, probing, blocks_containers: false },
        }
    }

    /// Returns each key with its endpoint and addresses.
    fn planned(own: &PlaneUnderlay, peers: &[Peer]) -> Vec<String> {
        let mut members = Members::default();
        let mut before = List::default();
        for peer in peers {
            let mut after = List::clone(&before);
            after.put(peer.clone());
            members.follow(&before.changes(&after), &after, own, "skwg");
            before = after;
        }
        members
            .wireguard
            .iter()
            .map(|((_, key), peer)| format!("{} {:?} {:?}", key.0[0], peer.endpoint, peer.addresses))
            .collect()
    }

    #[test]
    fn nodes_behind_routers_have_no_endpoint_and_meet_at_the_relay() {
        let peers = [(1, Nat::None), (2, Nat::Router), (3, Nat::Router)];
        let peers = peers.map(|(number, nat)| peer(number, number.min(2), nat, Probing::Expected));
        let outside = ["1 Some(192.168.0.1) {192.168.0.1, 255.0.0.1}", "2 None {255.0.0.2}", "3 None {255.0.0.3}"];
        assert_eq!(planned(&PlaneUnderlay::default(), &peers), outside);
        let path = NodePath { nat: Nat::Router, ..NodePath::default() };
        let at_home = PlaneUnderlay { path, relay: Some(NodeId(1)), ..PlaneUnderlay::default() };
        assert_eq!(planned(&at_home, &peers), ["1 Some(192.168.0.1) {192.168.0.1, 255.0.0.1, 255.0.0.2, 255.0.0.3}"]);
    }

    #[test]
    fn address_belongs_to_the_node_that_is_up() {
        let peers = [peer(1, 7, Nat::None, Probing::Expected), peer(2, 7, Nat::None, Probing::Down)];
        let expected = ["1 Some(192.168.0.7) {192.168.0.7, 255.0.0.1}", "2 Some(192.168.0.7) {255.0.0.2}"];
        assert_eq!(planned(&PlaneUnderlay::default(), &peers), expected);
    }
}

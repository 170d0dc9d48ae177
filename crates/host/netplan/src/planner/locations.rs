//! Follows which peer has which address. This changes with the list of addresses, and with the list of peers.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr};

use skep_types::NodeId;
use skep_types::dataplane::{IngressBackend, OverlayEndpoint, Peer};
use skep_types::list::{Keyed, List};

/// An address on a node.
pub(crate) trait Located: Keyed<Key = Ipv4Addr> {
    fn node(&self) -> NodeId;

    /// Returns an IPv6 address that does not follow from the key.
    fn addr6(&self) -> Option<Ipv6Addr> {
        None
    }
}

impl Located for IngressBackend {
    fn node(&self) -> NodeId {
        self.node
    }
}

impl Located for OverlayEndpoint {
    fn node(&self) -> NodeId {
        self.node
    }

    fn addr6(&self) -> Option<Ipv6Addr> {
        self.addr6
    }
}

/// An address with its peer before and after a change. There is none if the address is unused, on this node or on an unknown one.
pub(crate) struct Move {
    pub(crate) addr: Ipv4Addr,
    pub(crate) old: Option<Peer>,
    pub(crate) new: Option<Peer>,
    /// See [`Located::addr6`].
    pub(crate) old6: Option<Ipv6Addr>,
    pub(crate) new6: Option<Ipv6Addr>,
}

/// The last version of both lists.
#[derive(Debug)]
pub(crate) struct Locations<T: Located> {
    items: List<T>,
    peers: List<Peer>,
    by_node: BTreeSet<(NodeId, Ipv4Addr)>,
}

impl<T: Located> Default for Locations<T> {
    fn default() -> Self {
        Self { items: List::default(), peers: List::default(), by_node: BTreeSet::new() }
    }
}

impl<T: Located> Locations<T> {
    /// Returns the addresses whose peer or IPv6 address differs from last time.
    pub(crate) fn follow(&mut self, items: &List<T>, peers: &List<Peer>) -> Vec<Move> {
        let mut changed = BTreeSet::new();
        for peer in self.peers.changes(peers).into_iter().filter_map(|(old, new)| old.or(new)) {
            let on_peer = self.by_node.range((peer.node, Ipv4Addr::UNSPECIFIED)..=(peer.node, Ipv4Addr::BROADCAST));
            changed.extend(on_peer.map(|(_, addr)| *addr));
        }
        for (old, new) in self.items.changes(items) {
            if let Some(old) = old {
                self.by_node.remove(&(old.node(), old.key()));
            }
            self.by_node.extend(new.map(|new| (new.node(), new.key())));
            changed.extend(old.or(new).map(T::key));
        }
        let find = |items: &List<T>, peers: &List<Peer>, addr: Ipv4Addr| peers.get(&items.get(&addr)?.node()).cloned();
        let of = |addr| Move {
            addr,
            old: find(&self.items, &self.peers, addr),
            new: find(items, peers, addr),
            old6: self.items.get(&addr).and_then(T::addr6),
            new6: items.get(&addr).and_then(T::addr6),
        };
        let moves = changed.into_iter().map(of).filter(|moved| moved.old != moved.new || moved.old6 != moved.new6).collect();
        self.items = items.clone();
        self.peers = peers.clone();
        moves
    }
}

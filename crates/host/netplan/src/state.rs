//! The desired or applied state of one network namespace.
//!
//! It contains only objects of Skep: its links with their addresses, and its nftables tables. Other objects in the same
//! namespace are not part of the state, so they are never changed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::str::FromStr;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use serde::{Deserialize, Serialize};
use skep_types::IpNet;
use skep_types::wireguard::PublicKey;

use crate::nft::{Family, Table};
use crate::version::IpVersion;

/// A network namespace that Skep works in.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Ns {
    /// Namespace of the daemon, which is not necessarily the host's initial one.
    Host,
    /// Namespace of an overlay network's VXLAN device, named by the first 12 characters of the network ID.
    Overlay(String),
    /// Namespace of a container, named by the first 12 characters of its ID.
    Sandbox(String),
    /// Any other namespace, by file name. Used for the hosts of a playground.
    Named(String),
}

impl fmt::Display for Ns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Host => f.write_str("host"),
            Self::Overlay(id) => write!(f, "ov-{id}"),
            Self::Sandbox(id) => write!(f, "ct-{id}"),
            Self::Named(name) => f.write_str(name),
        }
    }
}

impl Ns {
    /// Returns the namespace of an overlay network.
    #[must_use]
    pub fn of_overlay(network_id: &str) -> Self {
        Self::Overlay(network_id.chars().take(12).collect())
    }

    /// Parses the file name of a pinned namespace, as written by `Display`.
    #[must_use]
    pub fn from_file_name(name: &str) -> Option<Self> {
        let (kind, id) = name.split_once('-')?;
        match kind {
            "ov" => Some(Self::Overlay(id.to_owned())),
            "ct" => Some(Self::Sandbox(id.to_owned())),
            _ => None,
        }
    }
}

/// An Ethernet address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Mac(pub [u8; 6]);

impl Mac {
    /// The Ethernet address for an IPv4 address: `02:42` followed by the four bytes. All nodes derive the same address,
    /// so it is never transmitted.
    #[must_use]
    pub fn of(addr: Ipv4Addr) -> Self {
        let [a, b, c, d] = addr.octets();
        Self([0x02, 0x42, a, b, c, d])
    }

    /// An Ethernet address for a link without an IPv4 address. Different names give different addresses, except by an
    /// improbable coincidence.
    #[must_use]
    pub fn named(name: &str) -> Self {
        // FNV-1a
        let hash = name.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
        let [a, b, c, d] = hash.to_be_bytes();
        Self([0x02, 0x42, a, b, c, d])
    }
}

impl fmt::Display for Mac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [a, b, c, d, e, g] = self.0;
        write!(f, "{a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}:{g:02x}")
    }
}

impl FromStr for Mac {
    type Err = ();

    /// Parses six hexadecimal numbers separated by colons.
    fn from_str(text: &str) -> Result<Self, ()> {
        let mut parts = text.split(':');
        let mut bytes = [0; 6];
        for byte in &mut bytes {
            *byte = parts.next().and_then(|part| u8::from_str_radix(part, 16).ok()).ok_or(())?;
        }
        if parts.next().is_none() { Ok(Self(bytes)) } else { Err(()) }
    }
}

impl fmt::Debug for Mac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Temporary name of a new link. If the daemon dies before it renames the link, the next daemon deletes it.
pub const UNNAMED: &str = "sk-new";

/// Kind of a link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkKind {
    /// A learning bridge.
    Bridge,
    /// A VXLAN device. Its packets leave through the daemon's namespace, even if the device is in another one.
    Vxlan {
        /// VXLAN network identifier.
        id: u32,
        /// Source address of the packets. 0.0.0.0 lets the host choose.
        local: Ipv4Addr,
        /// UDP port.
        port: u16,
        /// True if the device answers ARP and neighbour solicitations itself instead of forwarding them.
        answers: bool,
        /// True if it learns its forwarding entries. Otherwise Skep sets them.
        learns: bool,
    },
    /// A WireGuard link with the peers in [`NetnsState::wireguard`].
    WireGuard {
        /// UDP port of the encrypted packets, on this host and on the peers.
        port: u16,
    },
    /// One end of a veth pair. The same step creates the other end in another namespace.
    Veth {
        /// Namespace of the other end.
        peer_ns: Ns,
        /// Name of the other end.
        peer_name: String,
        /// Ethernet address of the other end.
        peer_mac: Mac,
    },
    /// A macvlan or ipvlan device on a link in another namespace. The kernel deletes it together with that link.
    Child {
        /// Namespace of the parent link.
        ns: Ns,
        /// Name of the parent link; empty if the device was read from the kernel, which does not return the name.
        parent: String,
        /// Driver and mode.
        kind: ChildKind,
    },
    /// A VLAN of another link (IEEE 802.1Q).
    Vlan {
        /// Name of the parent link.
        parent: String,
        /// VLAN tag, 1 to 4094.
        id: u16,
    },
    /// A link that exists already, such as the loopback device or the other end of a veth pair. It is configured, but
    /// never created or deleted.
    Given,
}

impl LinkKind {
    /// True if the link read from the kernel has this kind, as far as the kernel returns its properties.
    #[must_use]
    pub fn is(&self, found: &Self) -> bool {
        match (self, found) {
            (Self::Given, _) | (Self::Veth { .. }, Self::Veth { .. }) => true,
            (Self::Child { kind, .. }, Self::Child { kind: other, .. }) => kind == other,
            (Self::Vlan { id, .. }, Self::Vlan { id: other, .. }) => id == other,
            // The port is set again in any case.
            (Self::WireGuard { .. }, Self::WireGuard { .. }) => true,
            (one, other) => one == other,
        }
    }
}

/// How containers share a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChildKind {
    /// macvlan: each device has its own Ethernet address.
    Macvlan(MacvlanMode),
    /// ipvlan: all devices have the link's Ethernet address.
    Ipvlan(IpvlanMode, IpvlanFlag),
}

/// Traffic allowed between the macvlan devices on one link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum MacvlanMode {
    /// Direct traffic.
    Bridge,
    /// No traffic.
    Private,
    /// Only traffic that the external switch returns.
    Vepa,
    /// The only device on the link, which it controls completely.
    Passthru,
}

/// Layer at which ipvlan devices are connected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum IpvlanMode {
    /// Layer 2, like an Ethernet segment.
    L2,
    /// Layer 3: routed, without broadcasts.
    L3,
    /// Layer 3, with the host's firewall rules.
    L3s,
}

/// Traffic allowed between the ipvlan devices on one link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum IpvlanFlag {
    /// Direct traffic.
    Bridge,
    /// No traffic.
    Private,
    /// Only traffic that the external switch returns.
    Vepa,
}

/// Mode of a bridge port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum PortMode {
    /// A normal port.
    #[default]
    Usual,
    /// Cannot reach other isolated ports of the bridge (`enable_icc=false`).
    Isolated,
    /// Forwards only known unicast traffic: no learning, no flooding, and ARP is answered from the bridge's neighbour
    /// table.
    Static,
}

/// A link. All desired links are set up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    /// Kind of the link.
    pub kind: LinkKind,
    /// MTU in bytes; `None` leaves it unchanged.
    pub mtu: Option<u32>,
    /// Ethernet address; `None` leaves it unchanged.
    pub mac: Option<Mac>,
    /// Bridge that the link is a port of.
    pub master: Option<String>,
    /// Port mode; ignored without a master.
    pub mode: PortMode,
}

/// An address of a link.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct LinkAddress {
    /// Name of the link.
    pub dev: String,
    /// Address with the prefix of its network.
    pub net: IpNet,
}

/// A route.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Route {
    /// Routing table. 254 is the main table. In table 255, the local one, `dest` is an address that this host accepts
    /// on the link.
    pub table: u32,
    /// Destination; `0.0.0.0/0` and `::/0` for default routes.
    pub dest: IpNet,
    /// Gateway, of the same family.
    pub gateway: Option<IpAddr>,
    /// Name of the link.
    pub dev: String,
    /// True if the gateway need not be in a network of the link.
    pub onlink: bool,
}

/// A routing rule that selects a table.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RoutingRule {
    /// Priority; the rule with the lowest value is checked first.
    pub priority: u32,
    /// Address family.
    pub version: IpVersion,
    /// Packets that the rule matches.
    pub of: Selector,
    /// Routing table to use.
    pub table: u32,
}

/// Packets that a routing rule matches.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Selector {
    /// Packets with this mark.
    Mark {
        /// Value of the masked mark.
        mark: u32,
        /// Mask.
        mask: u32,
    },
    /// Packets from this host to a UDP port.
    OwnUdp(u16),
}

/// Location of an Ethernet address behind a VXLAN device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FdbEntry {
    /// Underlay address of the node.
    pub dst: Ipv4Addr,
    /// True if the bridge also needs an entry for the address.
    pub bridged: bool,
}

/// A peer of a WireGuard link.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TunnelPeer {
    /// Where its first packets are sent. WireGuard then follows the source of its answers, so only `addresses` can be compared with
    /// a link.
    pub endpoint: Option<Ipv4Addr>,
    /// The destinations that lead to it, and the only sources that it may use.
    pub addresses: BTreeSet<Ipv4Addr>,
    /// True if regular packets keep a router open for it.
    pub keeps_alive: bool,
}

/// The addresses of the peers that WireGuard links have, by link and key.
pub type FoundPeers = BTreeMap<(String, PublicKey), BTreeSet<Ipv4Addr>>;

/// All objects of Skep in one network namespace.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NetnsState {
    /// Links by name (at most 15 bytes).
    pub links: BTreeMap<String, Link>,
    /// Addresses.
    pub addresses: BTreeSet<LinkAddress>,
    /// Routes, except those that the kernel adds for addresses.
    pub routes: BTreeSet<Route>,
    /// Routing rules.
    pub rules: BTreeSet<RoutingRule>,
    /// Permanent neighbours by link and address.
    pub neighbours: OrdMap<(String, IpAddr), Mac>,
    /// Forwarding entries of VXLAN links by link and Ethernet address.
    pub fdb: OrdMap<(String, Mac), FdbEntry>,
    /// Peers of WireGuard links by link and key.
    pub wireguard: OrdMap<(String, PublicKey), TunnelPeer>,
    /// Files below `/proc/sys` by relative path. Missing files are skipped.
    pub sysctls: BTreeMap<String, String>,
    /// nftables tables.
    pub tables: BTreeMap<(Family, String), Table>,
}

impl NetnsState {
    /// Replaces the large maps by those of `other` where they are equal. Comparisons with later versions of `other` then skip the parts
    /// that have not changed since.
    pub fn share(&mut self, other: &Self) {
        fn share<T: Clone + PartialEq>(own: &mut T, other: &T) {
            if own == other {
                own.clone_from(other);
            }
        }
        share(&mut self.neighbours, &other.neighbours);
        share(&mut self.fdb, &other.fdb);
        share(&mut self.wireguard, &other.wireguard);
        for (key, table) in &mut self.tables {
            for (name, set) in &mut table.sets {
                if let Some(other) = other.tables.get(key).and_then(|table| table.sets.get(name)) {
                    share(&mut set.elements, &other.elements);
                }
            }
        }
    }
}

/// Returns the keys that differ between two maps, with the old and the new value. Shared parts take no time.
pub fn changes<'a, K: Ord, V: PartialEq>(
    old: &'a OrdMap<K, V>,
    new: &'a OrdMap<K, V>,
) -> impl Iterator<Item = (&'a K, Option<&'a V>, Option<&'a V>)> {
    old.diff(new).map(|item| match item {
        DiffItem::Add(key, new) => (key, None, Some(new)),
        DiffItem::Update { old, new } => (new.0, Some(old.1), Some(new.1)),
        DiffItem::Remove(key, old) => (key, Some(old), None),
    })
}

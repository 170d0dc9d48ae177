//! Compares the observed state of a namespace with the desired state, and corrects the recorded state so that the next pass
//! repairs each difference.
//!
//! Links, addresses, routes and tables of other programs are ignored. Everything in Skep's own tables and on its VXLAN
//! devices belongs to Skep. A container's processes may change its addresses, routes, sysctls and link names.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use skep_types::wireguard::PublicKey;

use crate::diff::forget_link;
use crate::instance::is_daemon_link;
use crate::nft::{Family, Table, words};
use crate::state::{
    FdbEntry, FoundPeers, Link, LinkAddress, LinkKind, Mac, NetnsState, Ns, PortMode, Route, RoutingRule, Selector, TunnelPeer,
    UNNAMED,
};

mod table;

/// An observed link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SeenLink {
    /// Kind. The other end of a veth pair is unknown.
    pub kind: LinkKind,
    /// MTU in bytes.
    pub mtu: u32,
    /// Ethernet address.
    pub mac: Option<Mac>,
    /// Bridge that the link is a port of.
    pub master: Option<String>,
    /// Port mode; `None` if its settings match no mode of Skep's.
    pub mode: Option<PortMode>,
    /// True if the link is up.
    pub up: bool,
    /// True if this daemon created the link.
    pub own: bool,
}

/// Everything observed in a namespace, including objects of other programs.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ObservedNetwork {
    /// Links by name.
    pub links: BTreeMap<String, SeenLink>,
    /// Addresses.
    pub addresses: BTreeSet<LinkAddress>,
    /// Unicast routes, and the local routes of the local table.
    pub routes: BTreeSet<Route>,
    /// Routing rules of the kinds that Skep creates.
    pub rules: BTreeSet<RoutingRule>,
    /// Permanent neighbours.
    pub neighbours: BTreeMap<(String, IpAddr), Mac>,
    /// Peers of the WireGuard link.
    pub wireguard: FoundPeers,
    /// Forwarding entries of VXLAN links.
    pub fdb: BTreeMap<(String, Mac), FdbEntry>,
    /// The requested files below `/proc/sys` that exist.
    pub sysctls: BTreeMap<String, String>,
    /// The requested tables that exist. A rule with an expression that Skep never writes is empty. A chain whose policy
    /// is not accept has no hook.
    pub tables: BTreeMap<(Family, String), Table>,
}

/// A difference from the desired state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Difference {
    /// A link is missing.
    LinkMissing(String),
    /// An unexpected link of Skep's exists.
    LinkLeft(String, LinkKind),
    /// A link has the wrong kind or Ethernet address, and must be created again.
    LinkOther(String, LinkKind, Option<Mac>),
    /// Another program created a link with the name of a desired one. It must not be changed.
    LinkForeign(String),
    /// A link has the wrong settings, described in words.
    LinkSet(String, String),
    /// An address is missing.
    Address(LinkAddress),
    /// A route is missing.
    Route(Route),
    /// A routing rule is missing.
    Rule(RoutingRule),
    /// A neighbour is missing (`None`), or has the given unexpected address.
    Neighbour(String, IpAddr, Option<Mac>),
    /// A forwarding entry is missing (`None`), or has the given unexpected destination.
    Fdb(String, Mac, Option<FdbEntry>),
    /// A WireGuard peer is missing (`None`), or has the given unexpected addresses.
    Peer(String, PublicKey, Option<BTreeSet<Ipv4Addr>>),
    /// A file below `/proc/sys` has the wrong value.
    Sysctl {
        /// Path below `/proc/sys`.
        key: String,
        /// Wanted value.
        desired: String,
        /// Observed value.
        found: String,
    },
    /// A table differs, as described in words.
    Table(Family, String, Vec<String>),
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LinkMissing(name) => write!(f, "link {name} is missing"),
            Self::LinkLeft(name, _) => write!(f, "link {name} is no longer needed"),
            Self::LinkOther(name, ..) => write!(f, "link {name} has the wrong kind or Ethernet address"),
            Self::LinkForeign(name) => write!(f, "the name {name} is used by a link of another program"),
            Self::LinkSet(name, how) => write!(f, "link {name} {how}"),
            Self::Address(a) => write!(f, "address {} of {} is missing", a.net, a.dev),
            Self::Route(r) => write!(f, "the route to {} through {} in table {} is missing", r.dest, r.dev, r.table),
            Self::Rule(r) => match r.of {
                Selector::Mark { mark, mask } => write!(f, "the routing rule for mark {mark:#x}/{mask:#x} is missing"),
                Selector::OwnUdp(port) => write!(f, "the routing rule for UDP port {port} is missing"),
            },
            Self::Neighbour(dev, addr, None) => write!(f, "neighbour {addr} of {dev} is missing"),
            Self::Neighbour(dev, addr, Some(mac)) => write!(f, "neighbour {addr} of {dev} has the unexpected address {mac}"),
            Self::Fdb(dev, mac, None) => write!(f, "forwarding entry {mac} of {dev} is missing"),
            Self::Fdb(dev, mac, Some(to)) => {
                write!(f, "forwarding entry {mac} of {dev} has the unexpected destination {}", to.dst)
            }
            Self::Peer(dev, key, None) => write!(f, "peer {key} of {dev} is missing"),
            Self::Peer(dev, key, Some(found)) => write!(f, "peer {key} of {dev} has the unexpected addresses {found:?}"),
            Self::Sysctl { key, desired, found } => write!(f, "{} is {found} instead of {desired}", key.replace('/', ".")),
            Self::Table(family, name, what) => {
                write!(f, "table {} {name}: {}", words::family(*family), what.join("; "))
            }
        }
    }
}

/// Returns all differences of one namespace. Links of this daemon are also reported if they are not desired.
#[must_use]
pub fn differences(ns: &Ns, desired: &NetnsState, seen: &ObservedNetwork) -> Vec<Difference> {
    let mut out = Vec::new();
    let is_sandbox = matches!(ns, Ns::Sandbox(_));
    // A container may rename its interface, which then still has its Ethernet address.
    let renamed = |link: &Link| is_sandbox && link.mac.is_some() && seen.links.values().any(|l| l.mac == link.mac);
    for (name, link) in desired.links.iter().filter(|(name, link)| seen.links.contains_key(*name) || !renamed(link)) {
        let found = seen.links.get(name);
        if *ns == Ns::Host && link.kind != LinkKind::Given && found.is_some_and(|found| !found.own) {
            out.push(Difference::LinkForeign(name.clone()));
            continue;
        }
        out.extend(link_difference(name, link, found, is_sandbox));
    }
    // A daemon in a container has links with the same names and group. They belong to that daemon.
    let is_ours = |name: &str| if is_sandbox { name == UNNAMED } else { is_daemon_link(name) };
    let left = seen.links.iter().filter(|(name, link)| link.own && is_ours(name) && !desired.links.contains_key(*name));
    out.extend(left.map(|(name, link)| Difference::LinkLeft(name.clone(), link.kind.clone())));
    if !is_sandbox {
        out.extend(desired.addresses.difference(&seen.addresses).cloned().map(Difference::Address));
        out.extend(desired.routes.difference(&seen.routes).cloned().map(Difference::Route));
        out.extend(desired.rules.difference(&seen.rules).cloned().map(Difference::Rule));
        carried(desired, seen, &mut out);
        for (key, value) in &desired.sysctls {
            if let Some(found) = seen.sysctls.get(key).filter(|found| *found != value) {
                let (key, desired, found) = (key.clone(), value.clone(), found.clone());
                out.push(Difference::Sysctl { key, desired, found });
            }
        }
    }
    for ((family, name), table) in &desired.tables {
        let what = table::differences(table, seen.tables.get(&(*family, name.clone())));
        if !what.is_empty() {
            out.push(Difference::Table(*family, name.clone(), what));
        }
    }
    out
}

fn link_difference(name: &str, desired: &Link, found: Option<&SeenLink>, is_sandbox: bool) -> Option<Difference> {
    let Some(found) = found else { return Some(Difference::LinkMissing(name.to_owned())) };
    if is_sandbox {
        return None;
    }
    let same = desired.kind.is(&found.kind);
    let mac = desired.mac.is_none() || desired.mac == found.mac;
    if !same || !mac {
        return Some(Difference::LinkOther(name.to_owned(), found.kind.clone(), found.mac));
    }
    let mut settings = Vec::new();
    if !found.up {
        settings.push("is down".to_owned());
    }
    if let Some(mtu) = desired.mtu.filter(|mtu| *mtu != found.mtu) {
        settings.push(format!("has an MTU of {} instead of {mtu} bytes", found.mtu));
    }
    if let Some(master) = &desired.master {
        if found.master.as_ref() != Some(master) {
            settings.push(format!("is not a port of {master}"));
        } else if found.mode != Some(desired.mode) {
            settings.push(format!("has the wrong port settings on {master}"));
        }
    }
    (!settings.is_empty()).then(|| Difference::LinkSet(name.to_owned(), settings.join(", ")))
}

/// Compares neighbours, forwarding entries and peers. On VXLAN devices and their bridges, unexpected entries are differences,
/// too.
fn carried(desired: &NetnsState, seen: &ObservedNetwork, out: &mut Vec<Difference>) {
    let vxlan = |link: &&Link| matches!(link.kind, LinkKind::Vxlan { .. });
    let devices = desired.links.iter().filter(|(_, link)| vxlan(link));
    let whole: BTreeSet<&str> =
        devices.flat_map(|(name, link)| [Some(name.as_str()), link.master.as_deref()]).flatten().collect();
    for (key, mac) in &desired.neighbours {
        let found = seen.neighbours.get(key).copied();
        if found != Some(*mac) {
            out.push(Difference::Neighbour(key.0.clone(), key.1, found));
        }
    }
    for (key, mac) in seen.neighbours.iter().filter(|(key, _)| whole.contains(key.0.as_str())) {
        if !desired.neighbours.contains_key(key) {
            out.push(Difference::Neighbour(key.0.clone(), key.1, Some(*mac)));
        }
    }
    for (key, peer) in &desired.wireguard {
        let found = seen.wireguard.get(key);
        if found != Some(&peer.addresses) {
            out.push(Difference::Peer(key.0.clone(), key.1, found.cloned()));
        }
    }
    let strange = seen.wireguard.iter().filter(|(key, _)| !desired.wireguard.contains_key(*key));
    out.extend(strange.map(|(key, found)| Difference::Peer(key.0.clone(), key.1, Some(found.clone()))));
    for (key, entry) in &desired.fdb {
        let found = seen.fdb.get(key).copied();
        if found != Some(*entry) {
            out.push(Difference::Fdb(key.0.clone(), key.1, found));
        }
    }
    for (key, entry) in seen.fdb.iter().filter(|(key, _)| whole.contains(key.0.as_str())) {
        if !desired.fdb.contains_key(key) {
            out.push(Difference::Fdb(key.0.clone(), key.1, Some(*entry)));
        }
    }
}

/// Corrects the recorded state, so that its difference from the desired state repairs what was found.
pub fn unlearn(applied: &mut NetnsState, found: &[Difference]) {
    for difference in found {
        match difference {
            Difference::LinkMissing(name) | Difference::LinkForeign(name) => forget_link(applied, name),
            Difference::LinkLeft(name, kind) => {
                let (kind, mode) = (kind.clone(), PortMode::Usual);
                applied.links.insert(name.clone(), Link { kind, mtu: None, mac: None, master: None, mode });
            }
            Difference::LinkOther(name, kind, mac) => {
                let master = applied.links.get(name).and_then(|l| l.master.clone());
                forget_link(applied, name);
                let (kind, mac, mode) = (kind.clone(), *mac, PortMode::Usual);
                applied.links.insert(name.clone(), Link { kind, mtu: None, mac, master, mode });
            }
            Difference::LinkSet(name, _) => match applied.links.get_mut(name) {
                Some(link) if link.mtu.is_some() => link.mtu = None,
                _ => forget_link(applied, name),
            },
            Difference::Address(address) => _ = applied.addresses.remove(address),
            Difference::Route(route) => _ = applied.routes.remove(route),
            Difference::Rule(rule) => _ = applied.rules.remove(rule),
            Difference::Neighbour(dev, addr, found) => {
                let key = (dev.clone(), *addr);
                match found {
                    Some(mac) => _ = applied.neighbours.insert(key, *mac),
                    None => _ = applied.neighbours.remove(&key),
                }
            }
            Difference::Fdb(dev, mac, found) => {
                let key = (dev.clone(), *mac);
                match found {
                    Some(entry) => _ = applied.fdb.insert(key, *entry),
                    None => _ = applied.fdb.remove(&key),
                }
            }
            Difference::Peer(dev, key, found) => {
                let key = (dev.clone(), *key);
                match found.clone() {
                    Some(addresses) => _ = applied.wireguard.insert(key, TunnelPeer { addresses, ..TunnelPeer::default() }),
                    None => _ = applied.wireguard.remove(&key),
                }
            }
            Difference::Sysctl { key, .. } => _ = applied.sysctls.remove(key),
            // The next pass replaces the table in one batch, so that no packet meets an incomplete one.
            Difference::Table(family, name, _) => _ = applied.tables.remove(&(*family, name.clone())),
        }
    }
}

#[cfg(test)]
mod tests;

//! Computes the ordered steps from the applied state to the desired state, and records the steps that succeeded.
//!
//! Steps are idempotent. A failed step is not recorded, so the next difference contains it again.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use imbl::OrdMap;
use skep_types::wireguard::PublicKey;

use crate::nft::delta::{self, NftOp};
use crate::nft::{Family, Table};
use crate::state::{FdbEntry, Link, LinkAddress, LinkKind, Mac, NetnsState, Route, RoutingRule, TunnelPeer, changes};

/// One change of one network namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NetworkStep {
    /// Deletes a table.
    DelTable(Family, String),
    /// Deletes a routing rule.
    DelRule(RoutingRule),
    /// Deletes a route.
    DelRoute(Route),
    /// Deletes a forwarding entry.
    DelFdb(String, Mac, FdbEntry),
    /// Deletes a neighbour.
    DelNeighbour(String, IpAddr),
    /// Deletes a peer of a WireGuard link.
    DelPeer(String, PublicKey),
    /// Deletes an address.
    DelAddress(LinkAddress),
    /// Deletes a link.
    DelLink(String),
    /// Records that a link ended with its other end; the kernel needs no change.
    Forget(String),
    /// Creates a link and configures it completely.
    AddLink(String, Link),
    /// Updates the settings of an existing link.
    SetLink(String, Link),
    /// Writes a file below `/proc/sys`. Skipped if the file does not exist.
    Sysctl(String, String),
    /// Adds an address.
    AddAddress(LinkAddress),
    /// Adds or replaces a permanent neighbour.
    SetNeighbour(String, IpAddr, Mac),
    /// Adds or replaces a forwarding entry.
    SetFdb(String, Mac, FdbEntry),
    /// Adds or replaces a peer of a WireGuard link.
    SetPeer(String, PublicKey, TunnelPeer),
    /// Adds or replaces a route.
    AddRoute(Route),
    /// Adds a routing rule.
    AddRule(RoutingRule),
    /// Changes a table in one atomic batch.
    Nft(Family, String, Vec<NftOp>),
}

impl NetworkStep {
    /// True if the step changes the given link, or attaches another one to it.
    #[must_use]
    pub fn needs_link(&self, name: &str) -> bool {
        match self {
            Self::AddLink(_, link) | Self::SetLink(_, link) if link.master.as_deref() == Some(name) => true,
            Self::SetLink(dev, _)
            | Self::SetNeighbour(dev, ..)
            | Self::SetFdb(dev, ..)
            | Self::SetPeer(dev, ..)
            | Self::AddAddress(LinkAddress { dev, .. })
            | Self::AddRoute(Route { dev, .. }) => dev == name,
            Self::Sysctl(key, _) => key.split('/').any(|part| part == name),
            _ => false,
        }
    }
}

/// Returns the steps that turn `applied` into `desired`. Dependants are removed before the objects they need, and
/// created after them.
#[must_use]
pub fn diff(applied: &NetnsState, desired: &NetnsState) -> Vec<NetworkStep> {
    let fresh = fresh_links(applied, desired);
    let mut steps = Vec::new();
    for (family, name) in applied.tables.keys().filter(|key| !desired.tables.contains_key(key)) {
        steps.push(NetworkStep::DelTable(*family, name.clone()));
    }
    steps.extend(applied.rules.difference(&desired.rules).cloned().map(NetworkStep::DelRule));
    deletions(applied, desired, &fresh, &mut steps);
    additions(applied, desired, &fresh, &mut steps);
    for ((family, name), table) in &desired.tables {
        let old = applied.tables.get(&(*family, name.clone())).filter(|old| !hooks_into(old, &fresh));
        let ops = delta::delta(old, table);
        if !ops.is_empty() {
            steps.push(NetworkStep::Nft(*family, name.clone(), ops));
        }
    }
    steps
}

/// Links that will be created again: everything recorded about them is void.
fn fresh_links<'a>(applied: &NetnsState, desired: &'a NetnsState) -> BTreeSet<&'a str> {
    // A changed Ethernet address requires a new link: the neighbours would be lost anyway.
    let same =
        |name: &String, link: &Link| applied.links.get(name).is_some_and(|old| old.kind == link.kind && old.mac == link.mac);
    desired.links.iter().filter(|(name, link)| !same(name, link)).map(|(name, _)| name.as_str()).collect()
}

fn hooks_into(table: &Table, fresh: &BTreeSet<&str>) -> bool {
    let mut devices = table.chains.values().filter_map(|chain| chain.hook.as_ref()?.device.as_deref());
    devices.any(|device| fresh.contains(device))
}

fn deletions(applied: &NetnsState, desired: &NetnsState, fresh: &BTreeSet<&str>, steps: &mut Vec<NetworkStep>) {
    // The kernel removes everything on a deleted link. Links of kind `Given` may outlive the objects on them.
    let is_deleted = |dev: &str| applied.links.get(dev).is_some_and(|link| link.kind != LinkKind::Given);
    let stays = |dev: &str| desired.links.contains_key(dev) && !fresh.contains(dev) || !is_deleted(dev);
    let routes = applied.routes.difference(&desired.routes).filter(|r| stays(&r.dev));
    steps.extend(routes.cloned().map(NetworkStep::DelRoute));
    for ((dev, mac), old, _) in changes(&applied.fdb, &desired.fdb).filter(|(key, _, new)| stays(&key.0) && new.is_none()) {
        steps.extend(old.map(|entry| NetworkStep::DelFdb(dev.clone(), *mac, *entry)));
    }
    let neighbours = changes(&applied.neighbours, &desired.neighbours).filter(|(key, _, new)| stays(&key.0) && new.is_none());
    steps.extend(neighbours.map(|((dev, addr), ..)| NetworkStep::DelNeighbour(dev.clone(), *addr)));
    let peers = changes(&applied.wireguard, &desired.wireguard).filter(|(key, _, new)| stays(&key.0) && new.is_none());
    steps.extend(peers.map(|((dev, key), ..)| NetworkStep::DelPeer(dev.clone(), *key)));
    let addresses = applied.addresses.difference(&desired.addresses).filter(|a| stays(&a.dev));
    steps.extend(addresses.cloned().map(NetworkStep::DelAddress));
    // Ports go before their bridge. Links of kind `Given` are never deleted, only forgotten.
    let gone = |name: &String| fresh.contains(name.as_str()) || !desired.links.contains_key(name);
    let mut links: Vec<_> = applied.links.iter().filter(|(n, l)| gone(n) && l.kind != LinkKind::Given).collect();
    links.sort_by_key(|(_, link)| link.master.is_none());
    steps.extend(links.into_iter().map(|(name, _)| NetworkStep::DelLink(name.clone())));
    let given = applied.links.iter().filter(|(n, l)| l.kind == LinkKind::Given && !desired.links.contains_key(*n));
    steps.extend(given.map(|(name, _)| NetworkStep::Forget(name.clone())));
}

fn additions(applied: &NetnsState, desired: &NetnsState, fresh: &BTreeSet<&str>, steps: &mut Vec<NetworkStep>) {
    let mut links: Vec<_> = desired.links.iter().collect();
    links.sort_by_key(|(_, link)| link.master.is_some());
    for (name, link) in links {
        let remade = |master: &String| fresh.contains(master.as_str());
        if fresh.contains(name.as_str()) {
            steps.push(NetworkStep::AddLink(name.clone(), link.clone()));
        } else if applied.links.get(name) != Some(link) || link.master.as_ref().is_some_and(remade) {
            steps.push(NetworkStep::SetLink(name.clone(), link.clone()));
        }
    }
    for (key, value) in &desired.sysctls {
        let on_fresh = key.split('/').any(|part| fresh.contains(part));
        if applied.sysctls.get(key) != Some(value) || on_fresh {
            steps.push(NetworkStep::Sysctl(key.clone(), value.clone()));
        }
    }
    let new = |dev: &String| fresh.contains(dev.as_str());
    let addresses = desired.addresses.iter().filter(|a| new(&a.dev) || !applied.addresses.contains(a));
    steps.extend(addresses.cloned().map(NetworkStep::AddAddress));
    steps.extend(set_entries(&applied.neighbours, &desired.neighbours, fresh, NetworkStep::SetNeighbour));
    steps.extend(set_entries(&applied.fdb, &desired.fdb, fresh, NetworkStep::SetFdb));
    steps.extend(set_entries(&applied.wireguard, &desired.wireguard, fresh, NetworkStep::SetPeer));
    let routes = desired.routes.iter().filter(|r| new(&r.dev) || !applied.routes.contains(r));
    steps.extend(routes.cloned().map(NetworkStep::AddRoute));
    steps.extend(desired.rules.difference(&applied.rules).cloned().map(NetworkStep::AddRule));
}

/// The address by which a link's entries are sorted.
trait EntryAddress: Ord + Copy {
    const LOWEST: Self;
}

impl EntryAddress for PublicKey {
    const LOWEST: Self = Self([0; 32]);
}

impl EntryAddress for IpAddr {
    const LOWEST: Self = Self::V4(Ipv4Addr::UNSPECIFIED);
}

impl EntryAddress for Mac {
    const LOWEST: Self = Self([0; 6]);
}

/// Removes the entries of one link, without visiting those of the others.
fn remove_entries<A: EntryAddress, V: Clone>(entries: &mut OrdMap<(String, A), V>, link: &str) {
    let first = (link.to_owned(), A::LOWEST);
    while let Some(key) = entries.get_next(&first).map(|(key, _)| key.clone()).filter(|key| key.0 == link) {
        entries.remove(&key);
    }
}

/// Returns a step for each entry that is new, changed or on a fresh link.
fn set_entries<A: EntryAddress, V: Clone + PartialEq>(
    applied: &OrdMap<(String, A), V>,
    desired: &OrdMap<(String, A), V>,
    fresh: &BTreeSet<&str>,
    step: fn(String, A, V) -> NetworkStep,
) -> Vec<NetworkStep> {
    let mut kept = applied.clone();
    fresh.iter().for_each(|link| remove_entries(&mut kept, link));
    changes(&kept, desired).filter_map(|((dev, addr), _, new)| Some(step(dev.clone(), *addr, new?.clone()))).collect()
}

/// Records a successful step in `applied`.
pub fn absorb(applied: &mut NetnsState, step: &NetworkStep) {
    match step {
        NetworkStep::DelTable(family, name) => {
            applied.tables.remove(&(*family, name.clone()));
        }
        NetworkStep::DelRule(rule) => {
            applied.rules.remove(rule);
        }
        NetworkStep::DelRoute(route) => {
            applied.routes.remove(route);
        }
        NetworkStep::DelFdb(dev, mac, _) => {
            applied.fdb.remove(&(dev.clone(), *mac));
        }
        NetworkStep::DelNeighbour(dev, addr) => {
            applied.neighbours.remove(&(dev.clone(), *addr));
        }
        NetworkStep::DelPeer(dev, key) => {
            applied.wireguard.remove(&(dev.clone(), *key));
        }
        NetworkStep::SetPeer(dev, key, peer) => {
            applied.wireguard.insert((dev.clone(), *key), peer.clone());
        }
        NetworkStep::DelAddress(address) => {
            applied.addresses.remove(address);
        }
        NetworkStep::DelLink(name) | NetworkStep::Forget(name) => forget_link(applied, name),
        NetworkStep::AddLink(name, link) => {
            forget_link(applied, name);
            applied.links.insert(name.clone(), link.clone());
        }
        NetworkStep::SetLink(name, link) => {
            applied.links.insert(name.clone(), link.clone());
        }
        NetworkStep::Sysctl(key, value) => {
            applied.sysctls.insert(key.clone(), value.clone());
        }
        NetworkStep::AddAddress(address) => {
            applied.addresses.insert(address.clone());
        }
        NetworkStep::SetNeighbour(dev, addr, mac) => {
            applied.neighbours.insert((dev.clone(), *addr), *mac);
        }
        NetworkStep::SetFdb(dev, mac, entry) => {
            applied.fdb.insert((dev.clone(), *mac), *entry);
        }
        NetworkStep::AddRoute(route) => {
            applied.routes.insert(route.clone());
        }
        NetworkStep::AddRule(rule) => {
            applied.rules.insert(rule.clone());
        }
        NetworkStep::Nft(family, name, ops) => {
            let key = (*family, name.clone());
            let old = applied.tables.remove(&key);
            if let Some(table) = delta::absorb(old, ops) {
                applied.tables.insert(key, table);
            }
        }
    }
}

/// Removes a link and everything on it.
pub(crate) fn forget_link(applied: &mut NetnsState, name: &str) {
    applied.links.remove(name);
    applied.addresses.retain(|a| a.dev != name);
    applied.routes.retain(|r| r.dev != name);
    remove_entries(&mut applied.neighbours, name);
    remove_entries(&mut applied.fdb, name);
    remove_entries(&mut applied.wireguard, name);
    applied.sysctls.retain(|key, _| !key.split('/').any(|part| part == name));
}

#[cfg(test)]
pub(crate) mod tests;

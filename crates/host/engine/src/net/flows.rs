//! Finds the flows that a change of a namespace has outdated, from the changed elements of its maps.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use skep_host_api::net::FlowTarget;
use skep_netplan::NetnsState;
use skep_netplan::nft::rule::{SCTP, UDP};
use skep_netplan::nft::{Datum, Elements, Family};
use skep_netplan::state::changes;
use skep_types::spec::Protocol;

/// Maps that lead to the containers of this host.
const LOCAL: [&str; 4] = ["local", "entries", "hostany", "hostone"];
/// Maps with the backends of virtual addresses and of published ports, which grow with the swarm.
const BALANCED: [&str; 2] = ["be", "pubbe"];
/// Maps with the ports that have a destination.
const PORTS: [&str; 4] = ["pub", "pubone", "hostany", "hostone"];

/// The maps that translate destinations, by family and name.
pub(super) struct Translations(BTreeMap<(Family, &'static str), Elements>);

impl Translations {
    pub(super) fn of(state: &NetnsState) -> Self {
        let mut maps = BTreeMap::new();
        for ((family, _), table) in &state.tables {
            for name in LOCAL.into_iter().chain(BALANCED).chain(PORTS) {
                maps.extend(table.sets.get(name).map(|set| ((*family, name), set.elements.clone())));
            }
        }
        Self(maps)
    }

    /// Returns the ports that have got a destination, of the protocols whose flows are not updated automatically.
    pub(super) fn opened_ports(&self, after: &Self) -> BTreeSet<(Protocol, u16)> {
        let (mut opened, none) = (BTreeSet::new(), Elements::new());
        for (map, new) in after.0.iter().filter(|((_, name), _)| PORTS.contains(name)) {
            let added = changes(self.0.get(map).unwrap_or(&none), new).filter(|(_, old, _)| old.is_none());
            opened.extend(added.filter_map(|(key, ..)| port(key)).filter(|(protocol, _)| *protocol != Protocol::Tcp));
        }
        opened
    }

    /// Returns the addresses that no destination is translated to any more.
    pub(super) fn removed_targets(&self, after: &Self) -> Vec<FlowTarget> {
        let mut gone = BTreeSet::new();
        let mut used = BTreeSet::new();
        let none = Elements::new();
        // A task leaves all its published ports at once. So the others matter only if a port has lost all backends, down to number 0.
        let mut has_closed_port = false;
        for (&(family, name), old) in &self.0 {
            for (key, old, new) in changes(old, after.0.get(&(family, name)).unwrap_or(&none)) {
                gone.extend(old.and_then(|old| address(old, family)).map(|addr| (addr, protocol_in(name, key))));
                used.extend(new.and_then(|new| address(new, family)));
                has_closed_port |= name == "pubbe" && new.is_none() && key.ends_with(&[0; 4]);
            }
        }
        let mut unused: BTreeSet<IpAddr> = gone.iter().map(|(addr, _)| *addr).filter(|addr| !used.contains(addr)).collect();
        for (&(family, name), map) in &after.0 {
            if !unused.is_empty() && (LOCAL.contains(&name) || name == "pubbe" && has_closed_port) {
                for addr in map.values().filter_map(|datum| address(datum, family)) {
                    unused.remove(&addr);
                }
            }
        }
        gone.into_iter().filter(|(addr, _)| unused.contains(addr)).collect()
    }
}

fn address(datum: &Datum, family: Family) -> Option<IpAddr> {
    match (datum, family) {
        (Datum::Value(bytes), Family::Ip6) => bytes.first_chunk::<16>().map(|octets| IpAddr::from(*octets)),
        (Datum::Value(bytes), _) => bytes.first_chunk::<4>().map(|octets| IpAddr::from(*octets)),
        _ => None,
    }
}

/// Reads the protocol and the port in the last two fields of a key.
fn port(key: &[u8]) -> Option<(Protocol, u16)> {
    let [number, _, _, _, high, low, _, _] = *key.last_chunk::<8>()?;
    let protocol = match number {
        UDP => Protocol::Udp,
        SCTP => Protocol::Sctp,
        _ => Protocol::Tcp,
    };
    Some((protocol, u16::from_be_bytes([high, low])))
}

/// Returns the protocol that an element of a map applies to, or `None` for all.
fn protocol_in(map: &str, key: &[u8]) -> Option<Protocol> {
    match map {
        "be" => None,
        "entries" => Some(Protocol::Tcp),
        "pubbe" => Some(port(key.get(..8)?)?.0),
        _ => Some(port(key)?.0),
    }
}

#[cfg(test)]
mod tests {
    use skep_netplan::nft::bytes;

    use super::*;

    /// Returns the backends of UDP ports, each given as port, number and last byte of the address.
    fn published(backends: &[(u8, u32, u8)]) -> Translations {
        let element = |(port, number, host): &(u8, u32, u8)| {
            (bytes(&[&[UDP], &[0, *port], &number.to_ne_bytes()]), Datum::Value(vec![10, 0, 0, *host]))
        };
        Translations([((Family::Ip, "pubbe"), backends.iter().map(element).collect())].into())
    }

    #[test]
    fn backends_with_another_number_or_port_keep_their_flows() {
        let before = published(&[(53, 0, 1), (53, 1, 2), (54, 0, 1), (54, 1, 2)]);
        let first = (IpAddr::from([10, 0, 0, 1]), Some(Protocol::Udp));
        assert_eq!(before.removed_targets(&published(&[(53, 0, 2), (54, 0, 2)])), [first]);
        assert!(before.removed_targets(&published(&[(53, 0, 1), (53, 1, 2)])).is_empty());
        assert_eq!(before.removed_targets(&published(&[])).len(), 2);
    }
}

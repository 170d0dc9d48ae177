//! The maps of the routing mesh that lead from published ports to tasks, and from the ingress network to this node's containers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use skep_types::dataplane::{IngressBackend, IngressPort, IngressView};
use skep_types::list::List;
use skep_types::spec::Protocol;

use super::remote::RemoteEntries;
use crate::arrival;
use crate::facts::{ContainerNetworks, Facts, SwarmMember, proto_number};
use crate::nft::rule::{dnat, join, key, map};
use crate::nft::{Chain, Datum, Elements, Expr, Field, LoadedProperty, Set, SetData, Table, Verdict, bytes};
use crate::planner::Slots;
use crate::version::{IpVersion, octets};

/// Start of the names of chains that count the new connections to a published TCP port, whose number follows.
const COUNTED: &str = "count";

/// Returns the published TCP port whose new connections a chain counts.
#[must_use]
pub fn counted_port(chain: &str) -> Option<u16> {
    chain.strip_prefix(COUNTED)?.parse().ok()
}

/// The inputs for one address family.
pub(super) struct PortInputs<'a> {
    pub(super) facts: &'a Facts,
    pub(super) member: &'a SwarmMember,
    pub(super) view: &'a IngressView,
    pub(super) remote: &'a RemoteEntries,
    pub(super) version: IpVersion,
}

/// Bridge addresses of this node's containers, by ingress address.
type BridgeAddresses = BTreeMap<Ipv4Addr, IpAddr>;

/// Ports of this node's containers, by ingress address.
type LocalPorts = BTreeSet<(Ipv4Addr, Protocol, u16)>;

/// The maps of one address family, with the inputs that they were computed from.
#[derive(Debug, Default)]
pub(super) struct PortMaps {
    ports: BTreeMap<(Protocol, u16), Targets>,
    backends: Elements,
    /// Inputs of `local` and `entries`. The last part has the groups of arrival nodes.
    local_inputs: (LocalPorts, BridgeAddresses, Vec<u8>),
    local: Elements,
    entries: Elements,
}

impl PortMaps {
    /// Adds the maps, and the chains that they lead to.
    pub(super) fn add(&mut self, inputs: &PortInputs<'_>, table: &mut Table) {
        let (version, field) = (inputs.version, inputs.version.field());
        let here = bridge_addresses(inputs);
        let mut local = local_ports(inputs);
        let mut any = Set::new(&[Field::Proto, Field::Port], SetData::Verdict);
        let mut one = Set::new(&[field, Field::Proto, Field::Port], SetData::Verdict);
        let mut unused: BTreeSet<(Protocol, u16)> = self.ports.keys().copied().collect();
        // A published IPv4 address has no IPv6 rules.
        for port in inputs.view.ports.iter().filter(|port| port.host_ip.is_none() || version == IpVersion::V4) {
            unused.remove(&(port.protocol, port.published));
            let targets = self.ports.entry((port.protocol, port.published)).or_default();
            targets.follow(inputs, port, &here, &mut self.backends);
            local.extend(targets.own.iter().map(|addr| (*addr, port.protocol, port.target)));
            let Some(verdict) = add_chains(port, targets.slots.count(), version, table).map(Datum::Verdict) else { continue };
            match port.host_ip {
                Some(ip) => one.elements.insert(bytes(&[&ip.octets(), &port_key(port)]), verdict),
                None => any.elements.insert(port_key(port), verdict),
            };
        }
        for mut targets in unused.iter().filter_map(|port| self.ports.remove(port)) {
            targets.slots.clear(&mut self.backends);
        }
        let local_inputs = (local, here, inputs.remote.groups());
        if self.local_inputs != local_inputs {
            self.local_inputs = local_inputs;
            self.fill_local(inputs);
        }
        let to_task = |key: &[Field], elements| Set::new(key, SetData::Value(vec![field, Field::Port])).with(elements);
        table.sets.insert("pub".to_owned(), any);
        table.sets.insert("pubone".to_owned(), one);
        table.sets.insert("pubbe".to_owned(), to_task(&[Field::Proto, Field::Port, Field::Mark], &self.backends));
        table.sets.insert("local".to_owned(), to_task(&[field, Field::Proto, Field::Port], &self.local));
        table.sets.insert("entries".to_owned(), to_task(&[field, Field::Port, Field::Ether], &self.entries));
    }

    fn fill_local(&mut self, inputs: &PortInputs<'_>) {
        let (ports, here, groups) = &self.local_inputs;
        self.local.clear();
        self.entries.clear();
        for (addr, protocol, port) in ports {
            let (Some(inner), Some(addr)) = (here.get(addr), inputs.facts.in_mesh(*addr, inputs.version)) else { continue };
            let (addr, port) = (octets(addr), port.to_be_bytes());
            let to = |inner: IpAddr| Datum::Value(bytes(&[&octets(inner), &port]));
            self.local.insert(bytes(&[&addr, &[proto_number(*protocol)], &port]), to(*inner));
            if *protocol == Protocol::Tcp {
                for group in groups {
                    let key = bytes(&[&addr, &port, &[0, 0, 0, 0, 0, *group]]);
                    self.entries.insert(key, to(arrival::at(inputs.facts.instance, *inner, *group)));
                }
            }
        }
    }
}

/// The destinations of a published port: local tasks by their bridge address, others by their ingress address.
#[derive(Debug, Default)]
struct Targets {
    backends: List<IngressBackend>,
    /// Ingress addresses of the backends on this node.
    own: BTreeSet<Ipv4Addr>,
    /// Their bridge addresses.
    local: BTreeSet<IpAddr>,
    /// The port in the containers, and whether only local tasks get requests.
    settings: Option<(u16, bool)>,
    slots: Slots,
}

impl Targets {
    fn follow(&mut self, inputs: &PortInputs<'_>, port: &IngressPort, here: &BridgeAddresses, map: &mut Elements) {
        let mut changed = Vec::new();
        for (old, new) in self.backends.changes(&port.backends) {
            if let Some(old) = old {
                self.own.remove(&old.addr);
            }
            self.own.extend(new.filter(|new| new.node == inputs.member.node).map(|new| new.addr));
            changed.extend(old.or(new).map(|backend| backend.addr));
        }
        self.backends = port.backends.clone();
        let local: BTreeSet<IpAddr> = self.own.iter().filter_map(|addr| here.get(addr).copied()).collect();
        let is_local_only = port.prefer_local && !local.is_empty();
        let is_new = self.settings.replace((port.target, is_local_only)) != self.settings;
        if is_new {
            self.slots.clear(map);
            self.slots = Slots::new(port_key(port), Some(port.target));
        }
        if is_new || port.backends.len() < inputs.remote.moved.len() {
            changed.extend(port.backends.iter().map(|backend| backend.addr));
        } else {
            changed.extend(&inputs.remote.moved);
        }
        for addr in changed {
            let Some(target) = inputs.facts.in_mesh(addr, inputs.version) else { continue };
            let peer = port.backends.get(&addr).and_then(|backend| inputs.member.plane.peers.get(&backend.node));
            // Tasks on a node without IPv6 are unreachable by IPv6.
            let is_reachable = peer.is_some_and(|peer| target.is_ipv4() || peer.ipv6.is_some());
            self.slots.set(target, is_reachable && !is_local_only, map);
        }
        for addr in self.local.union(&local) {
            self.slots.set(*addr, local.contains(addr), map);
        }
        self.local = local;
    }
}

fn port_key(port: &IngressPort) -> Vec<u8> {
    bytes(&[&[proto_number(port.protocol)], &port.published.to_be_bytes()])
}

fn bridge_addresses(inputs: &PortInputs<'_>) -> BridgeAddresses {
    let of = |container: &ContainerNetworks| {
        let way = inputs.facts.ways_in(container).into_iter().find(|way| IpVersion::of(way.own) == inputs.version)?;
        Some((container.ingress?, way.own))
    };
    inputs.facts.containers.iter().filter_map(of).collect()
}

/// Returns the ports from the assignments of this node's tasks, and those that the proxies for host names use. A task that no longer
/// gets new requests keeps the ports of all routes, because other nodes may learn about it later.
fn local_ports(inputs: &PortInputs<'_>) -> LocalPorts {
    let member = inputs.member;
    let (mut ports, mut of_routes) = (LocalPorts::new(), BTreeSet::new());
    for route in member.plane.entry.iter().flat_map(|view| &view.routes) {
        of_routes.insert(route.port);
        ports.extend(route.backends.iter().filter(|b| b.node == member.node).map(|b| (b.addr, Protocol::Tcp, route.port)));
    }
    let serving: BTreeSet<Ipv4Addr> = ports.iter().map(|(addr, ..)| *addr).collect();
    let is_drained = |addr: &Ipv4Addr| {
        member.routed.get(addr).is_some_and(|backend| backend.node == member.node)
            && !serving.contains(addr)
            && inputs.view.ports.iter().all(|port| port.backends.get(addr).is_none())
    };
    for container in &inputs.facts.containers {
        let Some(addr) = container.ingress else { continue };
        ports.extend(container.ingress_ports.iter().map(|(protocol, port)| (addr, *protocol, *port)));
        if !of_routes.is_empty() && is_drained(&addr) {
            ports.extend(of_routes.iter().map(|port| (addr, Protocol::Tcp, *port)));
        }
    }
    ports
}

/// Adds the chains of a port with `count` targets, and returns the verdict for its packets. `None` leaves them to the host.
fn add_chains(port: &IngressPort, count: usize, version: IpVersion, table: &mut Table) -> Option<Verdict> {
    let mut next = None;
    if count > 0 {
        let chain = format!("p{count}");
        table.chains.entry(chain.clone()).or_insert_with(|| spread(count, version));
        next = Some(Verdict::Goto(chain));
    }
    if port.counted && port.protocol == Protocol::Tcp {
        let chain = format!("{COUNTED}{}", port.published);
        let rule = vec![Expr::Count, Expr::Verdict(next.unwrap_or(Verdict::Drop))];
        table.chains.insert(chain.clone(), Chain { hook: None, rules: vec![rule] });
        next = Some(Verdict::Goto(chain));
    }
    next
}

fn spread(count: usize, version: IpVersion) -> Chain {
    let modulus = u32::try_from(count).unwrap_or(u32::MAX);
    let pick = key(&[
        (LoadedProperty::L4Proto, Field::Proto),
        (LoadedProperty::ThDport, Field::Port),
        (LoadedProperty::Random(modulus), Field::Mark),
    ]);
    Chain { hook: None, rules: vec![join(vec![pick, map("pubbe"), dnat(version, true)])] }
}

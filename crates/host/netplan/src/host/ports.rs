//! The maps of the routing mesh that lead from published ports to tasks, and from the ingress network to this node's containers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use skep_types::dataplane::{IngressBackend, IngressPort, IngressView};
use skep_types::entry::LocalBackends;
use skep_types::list::{Keyed, List, optional_changes};
use skep_types::spec::Protocol;

use super::remote::RemoteEntries;
use crate::arrival;
use crate::facts::{ContainerNetworks, Facts, SwarmMember, proto_number};
use crate::nft::rule::{dnat, join, key, map};
use crate::nft::{Chain, Datum, Elements, Expr, Field, LoadedProperty, Rule, Set, SetData, Table, Verdict, bytes};
use crate::planner::spread::{self, Sizes, size_for};
use crate::planner::{Slots, set};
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

type PortId = <IngressPort as Keyed>::Key;

/// The maps of one address family, with the inputs that they were computed from.
#[derive(Debug, Default)]
pub(super) struct PortMaps {
    ports: List<IngressPort>,
    targets: BTreeMap<PortId, Targets>,
    /// Ports by the ingress addresses of their backends.
    by_backend: BTreeMap<Ipv4Addr, Vec<PortId>>,
    /// Ports with a backend on this node.
    served: BTreeSet<PortId>,
    routed: LocalBackends,
    sizes: Sizes,
    /// The chains that count connections, by name.
    counters: BTreeMap<String, Chain>,
    /// Verdicts for the ports on all addresses.
    any: Elements,
    /// Verdicts for the ports on one address.
    one: Elements,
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
        // A published IPv4 address has no IPv6 rules.
        let outdated = self.follow_ports(inputs).into_iter().filter_map(|id| inputs.view.ports.get(&id));
        for port in outdated.filter(|port| port.host_ip.is_none() || version == IpVersion::V4) {
            self.update_port(inputs, port, &here);
        }
        table
            .chains
            .extend(self.sizes.used().map(|size| (spread_name(size), spread::chain(size, |limit| draw(limit, version)))));
        table.chains.extend(self.counters.clone());
        let any = Set::new(&[Field::Proto, Field::Port], SetData::Verdict).with(&self.any);
        let one = Set::new(&[field, Field::Proto, Field::Port], SetData::Verdict).with(&self.one);
        let local_inputs = (self.local_ports(inputs), here, inputs.remote.groups());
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

    /// Removes the ports that are gone. Returns those whose targets may have changed.
    fn follow_ports(&mut self, inputs: &PortInputs<'_>) -> BTreeSet<PortId> {
        // These also depend on the containers.
        let mut outdated = std::mem::take(&mut self.served);
        for (old, new) in std::mem::replace(&mut self.ports, inputs.view.ports.clone()).changes(&inputs.view.ports) {
            let Some(port) = new.or(old) else { continue };
            outdated.insert(port.key());
            for (before, after) in optional_changes(old.map(|port| &port.backends), new.map(|port| &port.backends)) {
                let Some(backend) = before.or(after) else { continue };
                let ports = self.by_backend.entry(backend.addr).or_default();
                ports.retain(|id| *id != port.key());
                ports.extend(after.map(|_| port.key()));
                if ports.is_empty() {
                    self.by_backend.remove(&backend.addr);
                }
            }
            if new.is_none()
                && let Some(mut targets) = self.targets.remove(&port.key())
            {
                self.sizes.change(targets.slots.count(), 0);
                targets.slots.clear(&mut self.backends);
                self.set_verdict(port, 0, false);
            }
        }
        outdated.extend(inputs.remote.moved.iter().filter_map(|addr| self.by_backend.get(addr)).flatten());
        outdated
    }

    fn update_port(&mut self, inputs: &PortInputs<'_>, port: &IngressPort, here: &BridgeAddresses) {
        let targets = self.targets.entry(port.key()).or_default();
        let before = targets.slots.count();
        targets.follow(inputs, port, here, &mut self.backends);
        if !targets.own.is_empty() {
            self.served.insert(port.key());
        }
        let count = targets.slots.count();
        self.sizes.change(before, count);
        self.set_verdict(port, count, port.counted);
    }

    /// Leads the packets of a port to the chain for `count` targets. Without targets and a counter, they are left to the host.
    fn set_verdict(&mut self, port: &IngressPort, count: usize, is_counted: bool) {
        let mut verdict = (count > 0).then(|| Verdict::Goto(spread_name(count)));
        if port.protocol == Protocol::Tcp {
            let name = format!("{COUNTED}{}", port.published);
            self.counters.remove(&name);
            if is_counted {
                let rule = vec![Expr::Count, Expr::Verdict(verdict.unwrap_or(Verdict::Drop))];
                self.counters.insert(name.clone(), Chain { hook: None, rules: vec![rule] });
                verdict = Some(Verdict::Goto(name));
            }
        }
        match port.host_ip {
            Some(ip) => set(&mut self.one, bytes(&[&ip.octets(), &port_key(port)]), verdict.map(Datum::Verdict)),
            None => set(&mut self.any, port_key(port), verdict.map(Datum::Verdict)),
        }
    }

    /// Returns the ports of this node's tasks according to routes, published ports and assignments. A task that no longer gets new
    /// requests keeps the ports of all routes, because other nodes may learn about it later.
    fn local_ports(&mut self, inputs: &PortInputs<'_>) -> LocalPorts {
        let member = inputs.member;
        let routes = member.plane.entry.as_ref().map(|view| view.routes.clone()).unwrap_or_default();
        let routed = self.routed.find(member.node, &routes);
        let mut ports: LocalPorts = routed.iter().map(|(route, backend)| (backend.addr, Protocol::Tcp, route.port)).collect();
        let serving: BTreeSet<Ipv4Addr> = routed.iter().map(|(_, backend)| backend.addr).collect();
        for (port, targets) in self.served.iter().filter_map(|id| self.ports.get(id).zip(self.targets.get(id))) {
            ports.extend(targets.own.iter().map(|addr| (*addr, port.protocol, port.target)));
        }
        for container in &inputs.facts.containers {
            let Some(addr) = container.ingress else { continue };
            ports.extend(container.ingress_ports.iter().map(|(protocol, port)| (addr, *protocol, *port)));
            let has_served = member.routed.get(&addr).is_some_and(|backend| backend.node == member.node);
            if has_served && !serving.contains(&addr) && !self.by_backend.contains_key(&addr) {
                ports.extend(routes.iter().map(|route| (addr, Protocol::Tcp, route.port)));
            }
        }
        ports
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

/// Returns the name of the chain for a number of backends.
fn spread_name(backends: usize) -> String {
    format!("p{}", size_for(backends))
}

fn draw(limit: u32, version: IpVersion) -> Rule {
    let pick = key(&[
        (LoadedProperty::L4Proto, Field::Proto),
        (LoadedProperty::ThDport, Field::Port),
        (LoadedProperty::Random(limit), Field::Mark),
    ]);
    join(vec![pick, map("pubbe"), dnat(version, true)])
}

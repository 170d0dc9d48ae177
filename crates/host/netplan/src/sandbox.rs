//! Plans a container's namespace: interfaces, routes, and tables that translate virtual addresses (VIPs) to backends.
//!
//! VIPs are resolved in the client's namespace, so backends see the client's real address, and a change of backends
//! updates only a few map elements.

mod vips;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use skep_types::IpNet;
use skep_types::swarm_host::DEFAULT_NETWORK;

use crate::facts::{ContainerNetworks, Endpoint, EndpointNetwork, Facts};
use crate::host::LOCAL_TABLE;
use crate::nft::rule::{NEW, base, bits, dnat, dport, is, join, l4proto, oif, verdict};
use crate::nft::{ChainKind, Expr, HookPoint, LoadedProperty, Table, Verdict};
use crate::state::{ChildKind, Link, LinkAddress, LinkKind, MacvlanMode, NetnsState, Ns, PortMode, Route};
use crate::version::IpVersion;
use crate::{arrival, overlay};

/// Address of the DNS resolver in each container, as in Docker.
pub const DNS_ADDR: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);

/// Results of earlier plans, by the IDs of a container's overlay networks.
pub(crate) type Kept = BTreeMap<(Vec<String>, IpVersion), vips::Vips>;

/// Returns the desired state of a container's namespace.
#[must_use]
pub fn sandbox(facts: &Facts, container: &ContainerNetworks) -> NetnsState {
    plan(facts, container, &mut Kept::new())
}

pub(crate) fn plan(facts: &Facts, container: &ContainerNetworks, kept: &mut Kept) -> NetnsState {
    let mut state = NetnsState::default();
    let lo = Link { kind: LinkKind::Given, mtu: None, mac: None, master: None, mode: PortMode::Usual };
    state.links.insert("lo".to_owned(), lo);
    // When a network leaves the data plane, its containers are about to end, and the kernel deletes their interfaces with the network.
    let exists = |e: &&Endpoint| !matches!(&e.attach, EndpointNetwork::Overlay(id) if facts.overlay(id).is_none());
    for endpoint in container.endpoints.iter().filter(exists) {
        let dev = endpoint.ifname.clone();
        state.links.insert(dev.clone(), interface(endpoint));
        let own = endpoint.net.map(IpNet::from).into_iter().chain(endpoint.link_local.iter().copied());
        state.addresses.extend(own.map(|net| LinkAddress { dev: dev.clone(), net }));
        let route = |dest: IpNet, gateway| Route { table: 254, dest, gateway, dev: dev.clone(), onlink: false };
        let mut default = |version: IpVersion, gateway: Option<IpAddr>| {
            if gateway.is_some() || endpoint.direct {
                state.routes.insert(route(version.everything(), gateway));
            }
        };
        if endpoint.net.is_some() {
            default(IpVersion::V4, endpoint.gateway.map(IpAddr::from));
        }
        if facts.ipv6
            && endpoint.carries_ipv6()
            && let Some(net) = endpoint.net6
        {
            default(IpVersion::V6, endpoint.gateway6.map(IpAddr::from));
            state.addresses.insert(LinkAddress { dev: dev.clone(), net: net.into() });
            state.sysctls.insert(format!("net/ipv6/conf/{dev}/disable_ipv6"), "0".to_owned());
            if !matches!(endpoint.attach, EndpointNetwork::Link(..)) {
                // Ignore router advertisements from other containers.
                state.sysctls.insert(format!("net/ipv6/conf/{dev}/accept_ra"), "0".to_owned());
            }
        }
        // Without an IPv6 address from its network, the interface would listen to IPv6 routers and neighbours.
        let has_link_local = endpoint.link_local.iter().any(|net| net.addr.is_ipv6());
        if has_link_local || facts.ipv6 && endpoint.net6.is_none() {
            let disabled = if has_link_local { "0" } else { "1" };
            state.sysctls.insert(format!("net/ipv6/conf/{dev}/disable_ipv6"), disabled.to_owned());
        }
        if let (EndpointNetwork::Overlay(id), Some(own)) = (&endpoint.attach, endpoint.net) {
            // All subnets of an overlay network are on the same link.
            let others = facts.overlay(id).into_iter().flat_map(|view| view.subnets()).filter(|net| !net.contains(own.addr));
            state.routes.extend(others.map(|net| route(net.network().into(), None)));
        }
        state.routes.extend(endpoint.routes.iter().map(|(dest, gateway)| route(*dest, *gateway)));
        // The user's own settings take precedence.
        state.sysctls.extend(endpoint.sysctls.iter().cloned());
    }
    for way in facts.ways_in(container) {
        let dest = arrival::range(facts.instance, way.own);
        state.routes.insert(Route { table: LOCAL_TABLE, dest, gateway: None, dev: "lo".to_owned(), onlink: false });
        // Add the gateway as a permanent neighbour: the interface may have no IPv6 address yet that it could use to
        // look for it.
        let gateway = way.gateway.zip(way.bridge.mac());
        let gateway = gateway.map(|(gateway, mac)| ((way.endpoint.ifname.clone(), gateway), mac));
        state.neighbours.extend(gateway);
    }
    // Docker's defaults: unprivileged processes may use all ports, and ping needs no CAP_NET_RAW.
    for (key, value) in [("ip_unprivileged_port_start", "0"), ("ping_group_range", "0 2147483647")] {
        state.sysctls.insert(format!("net/ipv4/{key}"), value.to_owned());
    }
    for version in [IpVersion::V4, IpVersion::V6] {
        let table = table(facts, container, version, kept);
        if !table.chains.is_empty() {
            state.tables.insert((version.family(), TABLE.to_owned()), table);
        }
    }
    state
}

/// Name of the tables of containers.
pub const TABLE: &str = "skep";
/// Chain in these tables that counts outgoing SCTP packets. Without any, the flows to a removed backend are much cheaper to delete.
pub const SCTP_CHAIN: &str = "filt";
/// Chain in the tables of containers that sends queries to the resolver. Tables of hosts have none with this name.
pub const DNS_CHAIN: &str = "dns";

/// Returns the interface: the container's end of a veth pair, or a macvlan or ipvlan device.
fn interface(endpoint: &Endpoint) -> Link {
    let share = |ns: Ns, parent: &str, kind: ChildKind| {
        // ipvlan devices and macvlan devices in passthru mode have the Ethernet address of the shared link.
        let own = matches!(kind, ChildKind::Macvlan(mode) if mode != MacvlanMode::Passthru);
        (LinkKind::Child { ns, parent: parent.to_owned(), kind }, own.then(|| endpoint.mac()))
    };
    let (kind, mac) = match &endpoint.attach {
        EndpointNetwork::Link(parent, kind) => share(Ns::Host, parent, *kind),
        EndpointNetwork::Overlay(id) if endpoint.veth.is_none() => {
            share(Ns::of_overlay(id), overlay::VXLAN, ChildKind::Macvlan(MacvlanMode::Bridge))
        }
        EndpointNetwork::Bridge(_) | EndpointNetwork::Overlay(_) | EndpointNetwork::Plugin => (LinkKind::Given, None),
    };
    let mtu = Some(endpoint.mtu).filter(|mtu| *mtu > 0);
    Link { kind, mtu, mac, master: None, mode: PortMode::Usual }
}

fn table(facts: &Facts, container: &ContainerNetworks, version: IpVersion, kept: &mut Kept) -> Table {
    let mut table = Table::default();
    if version == IpVersion::V4
        && let Some(port) = container.dns_port
    {
        let resolver = |proto| {
            let to = [Expr::Imm(8, DNS_ADDR.octets().to_vec()), Expr::Imm(9, port.to_be_bytes().to_vec())];
            join(vec![
                is(LoadedProperty::IpDaddr, false, &DNS_ADDR.octets()),
                l4proto(proto),
                dport(53),
                to.to_vec(),
                dnat(version, true),
            ])
        };
        let rules = vec![resolver(crate::nft::rule::UDP), resolver(crate::nft::rule::TCP)];
        table.chains.insert(DNS_CHAIN.to_owned(), base(ChainKind::Nat, HookPoint::Output, -101, rules));
    }
    if container.is_isolated && (version == IpVersion::V4 || facts.ipv6) {
        let ways_out = container.endpoints.iter().filter(|e| !matches!(e.attach, EndpointNetwork::Overlay(_)));
        let close =
            |e: &Endpoint| join(vec![oif(&e.ifname), bits(LoadedProperty::CtState, NEW, false), verdict(Verdict::Drop)]);
        table
            .chains
            .insert("isolated".to_owned(), base(ChainKind::Filter, HookPoint::Postrouting, 0, ways_out.map(close).collect()));
    }
    let overlays: BTreeSet<&str> = container
        .endpoints
        .iter()
        .filter(|e| version == IpVersion::V4 || (facts.ipv6 && e.net6.is_some() && e.carries_ipv6()))
        .filter_map(|e| match &e.attach {
            EndpointNetwork::Overlay(id) => Some(id.as_str()),
            EndpointNetwork::Bridge(_) | EndpointNetwork::Link(..) | EndpointNetwork::Plugin => None,
        })
        // No service can join it, and a table would slow down each `docker run` of the swarm socket.
        .filter(|id| facts.overlay(id).is_none_or(|view| view.name != DEFAULT_NETWORK))
        .collect();
    if !overlays.is_empty() {
        let (ids, views): (Vec<_>, Vec<_>) =
            overlays.into_iter().filter_map(|id| Some((id.to_owned(), facts.overlay(id)?))).unzip();
        let vips = kept.entry((ids, version)).or_default();
        vips.follow(facts, &views, version);
        vips.add(version, &mut table);
    }
    table
}

//! nftables rules and maps of the routing mesh.

use std::net::{IpAddr, Ipv4Addr};

use super::ports::{PortInputs, PortMaps};
use super::remote::RemoteEntries;
use super::{PLACEHOLDER, PLACEHOLDER6};
use crate::arrival;
use crate::facts::{Facts, SwarmMember};
use crate::instance::{Instance, MARK_MASK};
use crate::nft::rule::{
    NEW, STATUS_DNAT, TCP, base, bits, dnat, iif, iif_not, in_set, is, join, key, l4proto, map, masked, oif, registers, store,
    tcp_syn, to_local, udp_to, verdict, vmap,
};
use crate::nft::{
    Chain, ChainKind, Expr, Family, Field, Hook, HookPoint, LoadedProperty, LookupResult, Rule, Set, SetData, StoredProperty,
    Table, Verdict,
};
use crate::state::{Mac, NetnsState, Route, RoutingRule, Selector};
use crate::version::IpVersion;

/// Mark of an arrival node. It is derived from the address, so it never changes during a connection.
pub(super) fn mark_of(instance: Instance, ingress: Ipv4Addr) -> u32 {
    instance.mark() | (u32::from(ingress) & !MARK_MASK)
}

/// Conntrack zone of an arrival node. Nodes whose addresses have the same lower half share a zone. This matters only if a
/// client uses the same source port for both nodes.
pub(super) fn zone_of(ingress: Ipv4Addr) -> u32 {
    u32::from(ingress) & 0xffff
}

/// Adds marks, zones and port maps.
pub(super) fn add(inputs: &PortInputs<'_>, ports: &mut PortMaps, state: &mut NetnsState) {
    let PortInputs { facts, remote, version, .. } = inputs;
    let table = state.tables.entry((version.family(), facts.instance.table())).or_default();
    let by_mac = |elements| Set::new(&[Field::Ether], SetData::Value(vec![Field::Mark])).with(elements);
    table.sets.insert("peer".to_owned(), by_mac(&remote.marks));
    table.sets.insert("peerz".to_owned(), by_mac(&remote.zones));
    let loops = remote.loops.get(version).cloned().unwrap_or_default();
    table.sets.insert("loops".to_owned(), Set::new(&[version.field(); 2], SetData::None).with(&loops));
    ports.add(inputs, table);
}

/// Adds the routes for responses to the arrival nodes. With egress hooks, one route with a placeholder as its gateway is
/// sufficient. Otherwise each arrival node needs its own route.
pub(super) fn answers(
    facts: &Facts,
    member: &SwarmMember,
    remote: &RemoteEntries,
    versions: &[IpVersion],
    state: &mut NetnsState,
) {
    let (instance, mesh) = (facts.instance, facts.instance.mesh());
    let mut lead = |version: IpVersion, (mark, mask), table, gateway| {
        state.rules.insert(RoutingRule { priority: 5000, version, of: Selector::Mark { mark, mask }, table });
        // IPv6 link-local addresses are always on the link.
        let onlink = version == IpVersion::V4;
        let dest = version.everything();
        state.routes.insert(Route { table, dest, gateway: Some(gateway), dev: mesh.clone(), onlink });
    };
    for version in versions.iter().copied() {
        if facts.egress {
            let placeholder = match version {
                IpVersion::V4 => IpAddr::from(PLACEHOLDER),
                IpVersion::V6 => PLACEHOLDER6.into(),
            };
            lead(version, (instance.mark(), MARK_MASK), instance.mesh_table(), placeholder);
            state.neighbours.insert((mesh.clone(), placeholder), Mac::of(PLACEHOLDER));
            continue;
        }
        for node in member.plane.peers.iter().filter_map(|peer| peer.on_ingress()) {
            if let Some(gateway) = facts.in_mesh(node, version) {
                let mark = mark_of(instance, node);
                lead(version, (mark, u32::MAX), mark, gateway);
            }
        }
    }
    if facts.egress {
        state.tables.insert((Family::Netdev, instance.table()), egress(instance, remote));
    }
}

/// Table that sends each outgoing packet to the arrival node of its mark.
fn egress(instance: Instance, remote: &RemoteEntries) -> Table {
    let mac_of = Set::new(&[Field::Mark], SetData::Value(vec![Field::Ether])).with(&remote.macs);
    let hook = Hook { kind: ChainKind::Filter, point: HookPoint::Egress, priority: 0, device: Some(instance.mesh()) };
    let chain = Chain { hook: Some(hook), rules: vec![leave()] };
    Table { sets: [("mac_of".to_owned(), mac_of)].into(), chains: [("eg".to_owned(), chain)].into(), ..Table::default() }
}

/// Chain `unmark` for kernels without egress hooks. It clears the mark, because VXLAN would route its outer packet by
/// it.
pub(super) fn unmark(link: &str) -> Chain {
    let rule = join(vec![oif(link), vec![Expr::Imm(8, vec![0; 4])], store(StoredProperty::Mark)]);
    base(ChainKind::Filter, HookPoint::Postrouting, 0, vec![rule])
}

/// Replaces the placeholder with the arrival node's Ethernet address. Clears the mark, because VXLAN would route its
/// outer packet by it.
fn leave() -> Rule {
    join(vec![
        is(LoadedProperty::EtherDaddr, false, &Mac::of(PLACEHOLDER).0),
        key(&[(LoadedProperty::Mark, Field::Mark)]),
        map("mac_of"),
        store(StoredProperty::EtherDaddr),
        vec![Expr::Imm(8, vec![0; 4])],
        store(StoredProperty::Mark),
    ])
}

/// Chain `raw`: assigns connections from different arrival nodes to separate conntrack zones.
pub(super) fn raw(link: &str) -> Rule {
    let mut rule = join(vec![iif(link), key(&[(LoadedProperty::EtherSaddr, Field::Ether)]), map("peerz")]);
    rule.push(Expr::Store(StoredProperty::CtZoneOriginal, 8));
    rule
}

/// Chain `mangle`: stores the arrival node in the connection mark, and routes the responses by it.
pub(super) fn mangle(instance: Instance, gwbridge: Option<&str>) -> Chain {
    let remember = join(vec![
        iif(&instance.mesh()),
        bits(LoadedProperty::CtState, NEW, false),
        key(&[(LoadedProperty::EtherSaddr, Field::Ether)]),
        map("peer"),
        store(StoredProperty::CtMark),
    ]);
    let mut rules = vec![remember];
    if let Some(gw) = gwbridge {
        rules.push(join(vec![
            iif(gw),
            is(LoadedProperty::CtDirection, false, &[1]),
            masked(LoadedProperty::CtMark, MARK_MASK, instance.mark()),
            vec![Expr::Load(LoadedProperty::CtMark, 8)],
            store(StoredProperty::Mark),
        ]));
    }
    base(ChainKind::Filter, HookPoint::Prerouting, -150, rules)
}

/// Chain `pre`: forwards packets from other arrival nodes to the container. TCP uses the address for the arrival node.
pub(super) fn pre_from_mesh(link: &str, version: IpVersion) -> [Rule; 2] {
    let address = (version.destination(), version.field());
    let port = (LoadedProperty::ThDport, Field::Port);
    let from = (LoadedProperty::EtherSaddr, Field::Ether);
    let reg = registers(&[address.1, port.1]);
    let group = vec![Expr::And { reg, mask: vec![0, 0, 0, 0, 0, arrival::MASK] }];
    [
        join(vec![iif(link), l4proto(TCP), key(&[address, port, from]), group, map("entries"), dnat(version, true)]),
        join(vec![
            iif(link),
            key(&[address, (LoadedProperty::L4Proto, Field::Proto), port]),
            map("local"),
            dnat(version, true),
        ]),
    ]
}

/// Chains `pre` and `out`: match published ports on a single address, then on all addresses. Excludes packets from the
/// link `mesh`.
pub(super) fn published(mesh: Option<&str>, version: IpVersion) -> [Rule; 2] {
    let fields = [
        (version.destination(), version.field()),
        (LoadedProperty::L4Proto, Field::Proto),
        (LoadedProperty::ThDport, Field::Port),
    ];
    let from = || mesh.map(iif_not).unwrap_or_default();
    [
        join(vec![from(), to_local(), key(&fields), vmap("pubone")]),
        join(vec![from(), to_local(), key(&fields[1..]), vmap("pub")]),
    ]
}

/// Chain `forw`, before established connections are accepted: limits TCP segments to the MTU of the ingress network.
pub(super) fn segment_size(link: &str, mtu: u32, version: IpVersion) -> Vec<Rule> {
    let mss = u16::try_from(mtu.saturating_sub(version.tcp_headers())).unwrap_or(u16::MAX);
    let out = vec![Expr::Load(LoadedProperty::RtTcpMss, 8), Expr::Hton16(8)];
    vec![
        join(vec![oif(link), tcp_syn(), out, store(StoredProperty::TcpMss)]),
        join(vec![iif(link), tcp_syn(), vec![Expr::Imm(8, mss.to_be_bytes().to_vec())], store(StoredProperty::TcpMss)]),
    ]
}

/// Chain `forw`: only requests to published ports are routed into or out of the ingress network. Others would reach a task without the
/// checks of the entry.
pub(super) fn forward(link: &str) -> [Rule; 2] {
    [iif(link), oif(link)]
        .map(|side| join(vec![side, bits(LoadedProperty::CtStatus, STATUS_DNAT, true), verdict(Verdict::Drop)]))
}

/// Chain `forw`: drops the VXLAN packets of containers. After masquerading, other members would accept them as those of this host.
pub(super) fn forged(port: u16) -> Rule {
    let from_container = in_set(LoadedProperty::IifName, "bridges", true);
    join(vec![from_container, udp_to(port), in_set(LoadedProperty::IpDaddr, "members", true), verdict(Verdict::Drop)])
}

/// Chain `post`: masquerades requests that another node sends back to a task on this node. Otherwise, they would arrive with
/// one of this node's own addresses as the source, which IPv4 drops, and IPv6 answers directly instead of through the arrival
/// node.
pub(super) fn masquerade(link: &str, version: IpVersion) -> Rule {
    let field = version.field();
    let mut rule = join(vec![oif(link), key(&[(version.source(), field), (version.destination(), field)])]);
    rule.push(Expr::Lookup { set: "loops".to_owned(), reg: 0, found: LookupResult::Member });
    rule.push(Expr::Masquerade);
    rule
}

/// Chain `input`: drops VXLAN packets from hosts that are not members.
pub(super) fn input(port: u16) -> Rule {
    join(vec![udp_to(port), in_set(LoadedProperty::IpSaddr, "members", false), verdict(Verdict::Drop)])
}

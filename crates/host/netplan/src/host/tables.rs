//! Tables `ip skep` and `ip6 skep` of the host: rules for bridges, published ports and the routing mesh.

use super::remote::RemoteEntries;
use super::{closed, mesh, tunnel, vxlan_port};
use crate::facts::{Bridge, Facts, GatewayMode, MarkMatch, SwarmMember, proto_number};
use crate::nft::rule::{
    ESTABLISHED_RELATED, STATUS_DNAT, base, bits, dnat, iif, iif_not, in_net, in_set, join, key, l4proto, map, masked, oif,
    oif_not, to_local, verdict,
};
use crate::nft::{
    ChainKind, Datum, Expr, Field, HookPoint, LoadedProperty, LookupResult, Rule, Set, SetData, Table, Verdict, bytes, if_name,
};
use crate::state::NetnsState;
use crate::version::{IpVersion, octets};

/// Table for the administrator's own rules.
pub const USER_TABLE: &str = "skep-user";
/// Chain in this table, comparable to Docker's DOCKER-USER. Forwarded packets pass through it before all rules of Skep.
/// Packets of the routing mesh have the client's address as the source and the task's address as the destination.
const USER_CHAIN: &str = "SKEP-USER";

/// Adds the tables if there are bridges, or if the host is in a swarm.
pub(super) fn add(facts: &Facts, remote: &RemoteEntries, state: &mut NetnsState) {
    if facts.bridges.is_empty() && facts.member.is_none() {
        return;
    }
    for version in facts.versions() {
        if facts.managed.has_rules(*version) || facts.member.is_some() {
            of_version(facts, remote, *version, state);
        }
    }
}

/// True if there are rules for a bridge in the given family. The routing mesh always needs those for its own bridge.
pub(super) fn has_rules(facts: &Facts, bridge: &Bridge, version: IpVersion) -> bool {
    facts.managed.has_rules(version) || bridge.gwbridge && facts.member.is_some()
}

fn of_version(facts: &Facts, remote: &RemoteEntries, version: IpVersion, state: &mut NetnsState) {
    if facts.managed.has_rules(version) {
        let user = base(ChainKind::Filter, HookPoint::Forward, -10, Vec::new());
        let user = Table { chains: [(USER_CHAIN.to_owned(), user)].into(), shared: true, ..Table::default() };
        state.tables.insert((version.family(), USER_TABLE.to_owned()), user);
    }
    let bridges: Vec<&Bridge> = facts.bridges.iter().filter(|bridge| has_rules(facts, bridge, version)).collect();
    let instance = facts.instance;
    let link = instance.mesh();
    let mesh = (version == IpVersion::V4 || facts.mesh_pairing().is_some()) && state.links.contains_key(&link);
    let mesh = mesh.then_some(link.as_str());
    let gw = facts.bridges.iter().find(|b| b.gwbridge).map(|b| b.link.as_str());
    let table = state.tables.entry((version.family(), instance.table())).or_default();
    links(&bridges, table);
    host_ports(facts, version, table);
    closed::add(facts, version, table);
    let mut raw = Vec::new();
    if version == IpVersion::V4 {
        // The kernel always drops such IPv6 packets.
        raw.push(join(vec![iif_not("lo"), in_net(LoadedProperty::IpDaddr, version.loopback()), verdict(Verdict::Drop)]));
    }
    let mut pre = Vec::new();
    let mut out = host_port_rules(None, version);
    if let Some(link) = mesh {
        raw.push(mesh::raw(link));
        pre.extend(mesh::pre_from_mesh(link, version));
        table.chains.insert("mangle".to_owned(), mesh::mangle(instance, gw));
        if !facts.egress {
            table.chains.insert("unmark".to_owned(), mesh::unmark(link));
        }
    }
    pre.extend(host_port_rules(mesh, version));
    if mesh.is_some() {
        pre.extend(mesh::published(mesh, version));
        out.extend(mesh::published(None, version));
    }
    let sized = mesh.zip(facts.member.as_ref().map(SwarmMember::mesh_mtu));
    let mut forwarded = forward(&bridges, sized, version, direct(facts, &bridges, version, table));
    // Nodes communicate only over IPv4.
    if version == IpVersion::V4
        && let Some(member) = facts.member.as_ref()
    {
        table.sets.insert("members".to_owned(), Set::new(&[Field::Ipv4], SetData::None).with(&remote.members.addresses));
        forwarded.push(mesh::forged(vxlan_port(member)));
        forwarded.extend(tunnel::forward(instance, member));
        raw.push(join(vec![iif(&instance.probes()), verdict(Verdict::Drop)]));
        raw.push(tunnel::plain_in(instance, member));
        raw.extend(tunnel::untracked(member, LoadedProperty::IpSaddr));
        let leaving = tunnel::untracked(member, LoadedProperty::IpDaddr).into();
        table.chains.insert("rawout".to_owned(), base(ChainKind::Filter, HookPoint::Output, -300, leaving));
        let mut rules = vec![mesh::input(vxlan_port(member)), tunnel::plain_in(instance, member)];
        rules.extend(tunnel::required_in(instance, member));
        table.chains.insert("input".to_owned(), base(ChainKind::Filter, HookPoint::Input, 0, rules));
        let mut rules = vec![tunnel::plain_out(instance, member)];
        rules.extend(tunnel::required_out(instance, member));
        table.chains.insert("output".to_owned(), base(ChainKind::Filter, HookPoint::Output, 0, rules));
    }
    let mut chain = |name: &str, chain| table.chains.insert(name.to_owned(), chain);
    chain("raw", base(ChainKind::Filter, HookPoint::Prerouting, -300, raw));
    chain("pre", base(ChainKind::Nat, HookPoint::Prerouting, -100, pre));
    chain("out", base(ChainKind::Nat, HookPoint::Output, -100, out));
    chain("forw", base(ChainKind::Filter, HookPoint::Forward, 0, forwarded));
    chain("post", base(ChainKind::Nat, HookPoint::Postrouting, 100, masquerade(&bridges, mesh, version)));
}

fn links(all: &[&Bridge], table: &mut Table) {
    let mut bridges = Set::new(&[Field::IfName], SetData::None);
    let mut internal = bridges.clone();
    for bridge in all {
        let set = if bridge.internal { &mut internal } else { &mut bridges };
        set.elements.insert(if_name(&bridge.link), Datum::None);
    }
    table.sets.insert("bridges".to_owned(), bridges);
    table.sets.insert("internal".to_owned(), internal);
}

fn host_ports(facts: &Facts, version: IpVersion, table: &mut Table) {
    let to = SetData::Value(vec![version.field(), Field::Port]);
    let mut any = Set::new(&[Field::Proto, Field::Port], to.clone());
    let mut one = Set::new(&[version.field(), Field::Proto, Field::Port], to);
    // Without rules, the daemon forwards the connections.
    let managed = facts.containers.iter().filter(|_| facts.managed.has_rules(version));
    let ports = managed.flat_map(|c| &c.ports);
    for port in ports.filter(|p| IpVersion::of(p.host_ip) == version && IpVersion::of(p.addr) == version) {
        let proto = [proto_number(port.protocol)];
        let outside = port.host_port.to_be_bytes();
        let value = Datum::Value(bytes(&[&octets(port.addr), &port.port.to_be_bytes()]));
        if port.host_ip.is_unspecified() {
            any.elements.insert(bytes(&[&proto, &outside]), value);
        } else {
            one.elements.insert(bytes(&[&octets(port.host_ip), &proto, &outside]), value);
        }
    }
    table.sets.insert("hostany".to_owned(), any);
    table.sets.insert("hostone".to_owned(), one);
}

/// Rules for ports published by this host's containers: a specific address takes precedence.
fn host_port_rules(mesh: Option<&str>, version: IpVersion) -> Vec<Rule> {
    let one = [
        (version.destination(), version.field()),
        (LoadedProperty::L4Proto, Field::Proto),
        (LoadedProperty::ThDport, Field::Port),
    ];
    let from = || mesh.map(iif_not).unwrap_or_default();
    vec![
        join(vec![from(), to_local(), key(&one), map("hostone"), dnat(version, true)]),
        join(vec![from(), to_local(), key(&one[1..]), map("hostany"), dnat(version, true)]),
    ]
}

/// Adds the set of container ports that are reachable without translation. Returns the rules that accept packets to
/// containers which the last rules of chain `forw` would drop. Most hosts have no such networks.
fn direct(facts: &Facts, bridges: &[&Bridge], version: IpVersion, table: &mut Table) -> Vec<Rule> {
    let accept = || verdict(Verdict::Accept);
    let outside = |bridge: &&&Bridge| !bridge.internal;
    let mut rules = Vec::new();
    if let Some(MarkMatch { mark, mask }) = facts.accept_mark {
        rules.push(join(vec![
            in_set(LoadedProperty::OifName, "bridges", true),
            masked(LoadedProperty::Mark, mask, mark),
            accept(),
        ]));
    }
    for bridge in bridges.iter().filter(outside) {
        let to = || oif(&bridge.link);
        rules.extend(bridge.trusted.iter().map(|link| join(vec![iif(link), to(), accept()])));
        match bridge.side(version).map(|side| side.mode) {
            None | Some(GatewayMode::Nat) => {}
            Some(GatewayMode::Unprotected) => rules.push(join(vec![to(), accept()])),
            Some(GatewayMode::Routed) => rules.push(join(vec![to(), l4proto(version.icmp()), accept()])),
        }
    }
    let mut open = Set::new(&[version.field(), Field::Proto, Field::Port], SetData::None);
    let managed = facts.containers.iter().filter(|_| facts.managed.has_rules(version));
    for port in managed.flat_map(|c| &c.open).filter(|port| IpVersion::of(port.addr) == version) {
        let key = bytes(&[&octets(port.addr), &[proto_number(port.protocol)], &port.port.to_be_bytes()]);
        open.elements.insert(key, Datum::None);
    }
    if !open.elements.is_empty() {
        let fields = [
            (version.destination(), version.field()),
            (LoadedProperty::L4Proto, Field::Proto),
            (LoadedProperty::ThDport, Field::Port),
        ];
        let is_open = vec![Expr::Lookup { set: "open".to_owned(), reg: 0, found: LookupResult::Member }];
        rules.push(join(vec![in_set(LoadedProperty::OifName, "bridges", true), key(&fields), is_open, accept()]));
        table.sets.insert("open".to_owned(), open);
    }
    rules
}

fn forward(bridges: &[&Bridge], mesh: Option<(&str, u32)>, version: IpVersion, direct: Vec<Rule>) -> Vec<Rule> {
    let mut rules = mesh.map(|(link, mtu)| mesh::segment_size(link, mtu, version)).unwrap_or_default();
    rules.push(join(vec![bits(LoadedProperty::CtState, ESTABLISHED_RELATED, false), verdict(Verdict::Accept)]));
    if let Some((link, _)) = mesh {
        rules.extend(mesh::forward(link));
    }
    for bridge in bridges {
        let same = join(vec![iif(&bridge.link), oif(&bridge.link)]);
        if bridge.isolated {
            let direct = bits(LoadedProperty::CtStatus, STATUS_DNAT, true);
            rules.push(join(vec![same, direct, verdict(Verdict::Drop)]));
        } else {
            rules.push(join(vec![same, verdict(Verdict::Accept)]));
        }
    }
    rules.push(join(vec![in_set(LoadedProperty::IifName, "internal", true), verdict(Verdict::Drop)]));
    rules.push(join(vec![in_set(LoadedProperty::OifName, "internal", true), verdict(Verdict::Drop)]));
    let published = bits(LoadedProperty::CtStatus, STATUS_DNAT, false);
    rules.push(join(vec![in_set(LoadedProperty::OifName, "bridges", true), published, verdict(Verdict::Accept)]));
    rules.extend(direct);
    rules.push(join(vec![in_set(LoadedProperty::OifName, "bridges", true), verdict(Verdict::Drop)]));
    rules
}

fn masquerade(bridges: &[&Bridge], mesh: Option<&str>, version: IpVersion) -> Vec<Rule> {
    let outside = bridges.iter().filter(|b| !b.internal);
    let mut rules: Vec<Rule> = outside.flat_map(|b| bridge_masquerade(b, version)).collect();
    // Loopback addresses are meaningless outside this host.
    let own = |to| join(vec![in_net(version.source(), version.loopback()), to, vec![Expr::Masquerade]]);
    rules.push(own(in_set(LoadedProperty::OifName, "bridges", true)));
    if let Some(link) = mesh {
        rules.push(own(oif(link)));
        rules.push(mesh::masquerade(link, version));
    }
    rules
}

fn bridge_masquerade(bridge: &Bridge, version: IpVersion) -> Vec<Rule> {
    let Some(side) = bridge.side(version) else { return Vec::new() };
    let from = || in_net(version.source(), side.net);
    // Masquerade requests from a container to a port published on the same bridge, so that the responses return through
    // the host.
    let hairpin = bits(LoadedProperty::CtStatus, STATUS_DNAT, false);
    let mut rules = vec![join(vec![oif(&bridge.link), from(), hairpin, vec![Expr::Masquerade]])];
    if bridge.gwbridge || bridge.masquerade && side.mode != GatewayMode::Routed {
        let translate = match side.source {
            Some(source) => vec![Expr::Imm(8, octets(source)), Expr::Snat { addr: 8 }],
            None => vec![Expr::Masquerade],
        };
        rules.push(join(vec![oif_not(&bridge.link), from(), translate]));
    }
    rules
}

#[cfg(test)]
mod tests {
    use skep_types::spec::Protocol;
    use skep_types::{IpNet, Ipv4Net};

    use super::*;
    use crate::diff::diff;
    use crate::facts::{ContainerNetworks, Managed, OpenPort, Side};
    use crate::host::host;
    use crate::nft::{Family, words};
    use crate::state::LinkKind;
    use crate::{NetworkStep, Ns};

    fn facts(side: Side) -> Facts {
        let bridge = Bridge {
            link: "b".to_owned(),
            given: false,
            v4: Some(side),
            v6: None,
            internal: false,
            masquerade: true,
            isolated: false,
            mtu: 1500,
            gwbridge: false,
            trusted: Vec::new(),
        };
        let open = vec![OpenPort { protocol: Protocol::Tcp, addr: [10, 0, 0, 2].into(), port: 80 }];
        let container = ContainerNetworks {
            ns: Ns::Sandbox("c".to_owned()),
            endpoints: Vec::new(),
            ports: Vec::new(),
            open: if side.mode == GatewayMode::Routed { open } else { Vec::new() },
            ingress: None,
            ingress_ports: Vec::new(),
            dns_port: None,
            is_isolated: false,
        };
        Facts { bridges: vec![bridge], containers: vec![container], ..Facts::default() }
    }

    fn side() -> Side {
        Side::new(IpNet::from(Ipv4Net::new([10, 0, 0, 1].into(), 24)))
    }

    /// Actions that translate the source address.
    fn translations(facts: &Facts) -> Vec<Expr> {
        let table = &host(facts).tables[&(Family::Ip, "skep".to_owned())];
        let outgoing = table.chains["post"].rules.iter().filter(|rule| rule.contains(&Expr::Load(LoadedProperty::IpSaddr, 0)));
        outgoing.filter_map(|rule| rule.last().cloned()).collect()
    }

    #[test]
    fn gateway_mode_decides_about_translation_and_open_ports() {
        let count = |mode| translations(&facts(Side { mode, ..side() })).len();
        assert_eq!(count(GatewayMode::Nat), count(GatewayMode::Unprotected));
        assert_eq!(count(GatewayMode::Nat), count(GatewayMode::Routed) + 1);
        let table = |mode| host(&facts(Side { mode, ..side() })).tables[&(Family::Ip, "skep".to_owned())].clone();
        let routed = table(GatewayMode::Routed);
        let open: Vec<String> = routed.sets["open"].elements.keys().map(|k| words::key(&routed.sets["open"].key, k)).collect();
        assert_eq!(open, ["10.0.0.2 . tcp . 80"]);
        assert!(!table(GatewayMode::Nat).sets.contains_key("open"));
        let rules = |mode| table(mode).chains["forw"].rules.len();
        assert_eq!(
            (rules(GatewayMode::Unprotected), rules(GatewayMode::Routed)),
            (rules(GatewayMode::Nat) + 1, rules(GatewayMode::Nat) + 2)
        );
        let source = Some([192, 0, 2, 7].into());
        assert!(translations(&facts(Side { source, ..side() })).contains(&Expr::Snat { addr: 8 }));
    }

    #[test]
    fn unmanaged_rules_and_forwarding_are_left_alone() {
        let managed = Managed { rules: false, rules6: false, forwarding: false };
        let state = host(&Facts { managed, ..facts(side()) });
        assert!(state.tables.is_empty(), "{:?}", state.tables);
        let keys: Vec<&String> = state.sysctls.keys().collect();
        assert_eq!(keys, ["net/ipv6/conf/b/accept_ra"]);
        assert_eq!(state.addresses.len(), 1);
    }

    #[test]
    fn bridge_of_the_user_is_never_created_or_deleted() {
        let mut facts = facts(side());
        facts.bridges[0].given = true;
        let with = host(&facts);
        assert_eq!((&with.links["b"].kind, with.links["b"].mac, with.links["b"].mtu), (&LinkKind::Given, None, None));
        let without = host(&Facts::default());
        let steps = diff(&with, &without);
        assert!(!steps.iter().any(|step| matches!(step, NetworkStep::DelLink(_))), "{steps:?}");
        // The address that Skep has added to it is removed again.
        assert!(steps.iter().any(|step| matches!(step, NetworkStep::DelAddress(a) if a.net == side().net)), "{steps:?}");
    }
}

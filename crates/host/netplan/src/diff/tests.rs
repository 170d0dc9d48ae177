//! Property tests on thousands of generated swarms: equal states need no steps, and the steps lead from any state to
//! any other.

use std::net::{Ipv4Addr, Ipv6Addr};

use skep_types::dataplane::{
    DataPlane, IngressBackend, IngressPort, IngressView, OverlayEndpoint, OverlayView, Peer, ServiceView, SharedPart,
};
use skep_types::digest::mix;
use skep_types::entry::{BackendProtocol, EntryView, Route as HostRoute, Rules};
use skep_types::net::{Pairing, V6Range};
use skep_types::spec::Protocol;
use skep_types::{Ipv4Net, Ipv6Net, NetworkId, NodeId};

use super::*;
use crate::facts::{
    Bridge, ContainerNetworks, Endpoint, EndpointNetwork, Facts, GatewayMode, Managed, MarkMatch, OpenPort, Published, Side,
    SwarmMember,
};
use crate::instance::Instance;
use crate::nft::rule::TCP;
use crate::nft::{Datum, Field, bytes};
use crate::state::Ns;
use crate::version::IpVersion;
use crate::{host, overlay, sandbox};

/// Deterministic generator (SplitMix64), so that every run tests the same cases.
pub(crate) struct Gen(pub(crate) u64);

impl Gen {
    pub(crate) fn below(&mut self, n: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        mix(self.0) % n
    }

    pub(crate) fn byte(&mut self, n: u8) -> u8 {
        u8::try_from(self.below(u64::from(n))).unwrap_or(0)
    }
}

const PROTOCOLS: [Protocol; 3] = [Protocol::Tcp, Protocol::Udp, Protocol::Sctp];

/// The protocol that belongs to a number.
fn protocol(n: u16) -> Protocol {
    PROTOCOLS[usize::from(n % 3)]
}

fn net(text: &str) -> Ipv4Net {
    text.parse().expect("valid")
}

fn net6(text: &str) -> Ipv6Net {
    text.parse().expect("valid")
}

/// Addresses of an overlay network that has both families.
fn pairing(v4: Ipv4Net, v6: &str) -> Pairing {
    let subnet = net6(v6);
    let gateway = subnet.nth(1).expect("inside");
    Pairing { v4, gateway: v4.nth(1).expect("inside"), v6: V6Range { subnet, gateway }, first: None }
}

pub(crate) fn facts(g: &mut Gen) -> Facts {
    let (dual, dual_mesh, dual_bridge) = (g.below(2) > 0, g.below(2) > 0, g.below(2) > 0);
    let nodes = 1 + g.byte(4);
    let tasks: Vec<(u8, u8)> = (10..10 + g.byte(8)).map(|t| (t, 1 + g.byte(nodes))).collect();
    let taking: Vec<(u8, u8)> = tasks.iter().filter(|_| g.below(3) > 0).copied().collect();
    let node = |n: u8| NodeId(u128::from(n));
    let ingress = |n: u8| Ipv4Addr::new(10, 255, 0, n);
    let plane = DataPlane {
        node: Some(node(1)),
        addr: Some(Ipv4Addr::new(192, 168, 0, 1)),
        ingress_addr: Some(ingress(1)),
        data_path_port: 4789,
        peers: (2..=nodes)
            .map(|n| {
                let ipv6 = (n != 3).then(|| vec![Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, u16::from(n))]);
                Peer {
                    node: node(n),
                    addr: Ipv4Addr::new(192, 168, 0, n),
                    ingress_addr: ingress(n),
                    wireguard: None,
                    ipv6,
                    path: Default::default(),
                }
            })
            .collect(),
        networks: vec![SharedPart::new(OverlayView {
            id: NetworkId(5),
            name: "n".to_owned(),
            vni: 4097,
            subnet: net("10.0.1.0/24"),
            gateway: Ipv4Addr::new(10, 0, 1, 1),
            more_subnets: if g.below(4) == 0 { vec![net("10.0.2.1/24")] } else { Vec::new() },
            internal: false,
            encrypted: false,
            mtu: None,
            endpoints: tasks
                .iter()
                .map(|(t, n)| OverlayEndpoint {
                    addr: Ipv4Addr::new(10, 0, 1, *t),
                    node: node(*n),
                    task_name: format!("t{t}"),
                    container: None,
                    aliases: Vec::new(),
                    addr6: None,
                })
                .collect(),
            services: [ServiceView {
                name: "s".to_owned(),
                aliases: Vec::new(),
                vip: Some(Ipv4Addr::new(10, 0, 1, 2)),
                backends: taking.iter().map(|(t, _)| Ipv4Addr::new(10, 0, 1, *t)).collect(),
                ports: Vec::new(),
            }]
            .into(),
            pairing: dual.then(|| pairing(net("10.0.1.0/24"), "fd00:1::/64")),
        })],
        ingress: (g.below(4) > 0).then(|| {
            let published = 8000 + u16::from(g.byte(2));
            SharedPart::new(IngressView {
                vni: 4096,
                subnet: net("10.255.0.0/24"),
                ports: [IngressPort {
                    protocol: protocol(published),
                    published,
                    target: 80,
                    backends: taking
                        .iter()
                        .map(|(t, n)| IngressBackend { addr: ingress(*t), node: node(*n), task: None })
                        .collect(),
                    host_ip: (g.below(4) == 0).then_some(Ipv4Addr::new(192, 168, 0, 1)),
                    prefer_local: g.below(4) == 0,
                    counted: g.below(4) == 0,
                }]
                .into(),
                pairing: dual_mesh.then(|| pairing(net("10.255.0.0/24"), "fd00:ff::/64")),
                encrypted: g.below(4) == 0,
                mtu: (g.below(4) == 0).then_some(1400),
            })
        }),
        ..DataPlane::default()
    };
    let own = Ipv4Addr::new(192, 168, 0, 1);
    let member = SwarmMember::new(node(1), own, 1500, plane);
    let bridge = |link: &str, gwbridge, third| Bridge {
        link: link.to_owned(),
        given: false,
        v4: Some(Side::new(Ipv4Net::new(Ipv4Addr::new(172, third, 0, 1), 16).into())),
        v6: dual_bridge.then(|| Side::new(Ipv6Net::new(Ipv6Addr::new(0xfd00, 0x172, third.into(), 0, 0, 0, 0, 1), 64).into())),
        internal: false,
        masquerade: true,
        isolated: gwbridge,
        mtu: 1500,
        gwbridge,
        trusted: Vec::new(),
    };
    let mut bridges = vec![bridge("gw", true, 18)];
    if g.below(2) > 0 {
        let mode = [GatewayMode::Nat, GatewayMode::Unprotected, GatewayMode::Routed][usize::from(g.byte(3))];
        let mut other = bridge("b", g.below(9) == 0, 19);
        other.v4 = other.v4.filter(|_| g.below(4) > 0).map(|side| Side { mode, assigned: g.below(4) > 0, ..side });
        other.given = g.below(4) == 0;
        bridges.push(other);
    }
    let local = tasks.iter().filter(|(_, n)| *n == 1);
    let bridged = g.below(3) == 0;
    let containers = local.map(|(t, _)| container(*t, g.below(3) == 0, dual, dual_bridge, bridged)).collect();
    let parents = match g.below(3) {
        0 => vec![crate::facts::Parent::Vlan { link: "eth0.7".to_owned(), of: "eth0".to_owned(), id: 7 }],
        1 => vec![crate::facts::Parent::Alone("dm-1".to_owned())],
        _ => Vec::new(),
    };
    Facts {
        instance: Instance::default(),
        foreign_bridge_filter: false,
        managed: Managed { rules: g.below(8) > 0, rules6: g.below(8) > 0, forwarding: g.below(8) > 0 },
        accept_mark: (g.below(8) == 0).then_some(MarkMatch { mark: 1, mask: 3 }),
        denied: [].into(),
        member: (g.below(8) > 0).then_some(member),
        bridges,
        parents,
        containers,
        ipv6: g.below(4) > 0,
        egress: g.below(4) > 0,
    }
}

fn container(t: u8, published: bool, dual: bool, dual_bridge: bool, bridged: bool) -> ContainerNetworks {
    let endpoint = |attach, index: u8, net, gateway| Endpoint {
        attach,
        ifname: format!("eth{index}"),
        veth: Some(format!("v{index}c{t}")),
        net: Some(net),
        gateway,
        direct: false,
        mtu: 1450,
        net6: None,
        gateway6: None,
        mac: None,
        link_local: Vec::new(),
        sysctls: Vec::new(),
        routes: Vec::new(),
    };
    let outside = Ipv4Addr::new(172, 18, 0, t);
    let outside6 = Ipv6Addr::new(0xfd00, 0x172, 18, 0, 0, 0, 0, t.into());
    let port = Published {
        protocol: protocol(t.into()),
        host_ip: Ipv4Addr::UNSPECIFIED.into(),
        host_port: 9000 + u16::from(t),
        addr: outside.into(),
        port: 53,
    };
    let port6 = Published { host_ip: Ipv6Addr::UNSPECIFIED.into(), addr: outside6.into(), ..port };
    let mut inner =
        endpoint(EndpointNetwork::Overlay(NetworkId(5).to_string()), 0, Ipv4Net::new(Ipv4Addr::new(10, 0, 1, t), 24), None);
    inner.veth = inner.veth.filter(|_| bridged);
    inner.net6 = dual.then(|| Ipv6Net::new(Ipv6Addr::new(0xfd00, 1, 0, 0, 0, 0, 0, t.into()), 64));
    let gateway = Some(Ipv4Addr::new(172, 18, 0, 1));
    let mut outer = endpoint(EndpointNetwork::Bridge("gw".to_owned()), 1, Ipv4Net::new(outside, 16), gateway);
    outer.net6 = dual_bridge.then(|| Ipv6Net::new(outside6, 64));
    outer.gateway6 = dual_bridge.then(|| Ipv6Addr::new(0xfd00, 0x172, 18, 0, 0, 0, 0, 1));
    ContainerNetworks {
        ns: Ns::Sandbox(format!("c{t}")),
        endpoints: vec![inner, outer],
        ports: if published { vec![port, port6] } else { Vec::new() },
        open: if t.is_multiple_of(3) {
            vec![OpenPort { protocol: protocol(t.into()), addr: outside.into(), port: 53 }]
        } else {
            Vec::new()
        },
        ingress: Some(Ipv4Addr::new(10, 255, 0, t)),
        ingress_ports: vec![(protocol(t.into()), 80)],
        dns_port: Some(4000),
        is_isolated: false,
    }
}

pub(crate) fn states(facts: &Facts) -> Vec<NetnsState> {
    let mut out = vec![host::host(facts)];
    out.push(overlay::overlay(facts, &NetworkId(5).to_string()).unwrap_or_default());
    out.push(facts.containers.first().map(|c| sandbox::sandbox(facts, c)).unwrap_or_default());
    out
}

#[test]
fn diff_leads_from_any_state_to_any_other() {
    let mut g = Gen(1);
    for _ in 0..2_000 {
        let (from, to) = (states(&facts(&mut g)), states(&facts(&mut g)));
        for (from, to) in from.iter().zip(&to) {
            assert_eq!(diff(to, to), []);
            let mut state = from.clone();
            for step in diff(from, to) {
                absorb(&mut state, &step);
            }
            assert_eq!(diff(&state, to), [], "from {from:#?}");
            assert_eq!(state.tables, to.tables);
            assert_eq!(state.links, to.links);
            assert_eq!(state.fdb, to.fdb);
        }
    }
}

/// Chains for the usual numbers of backends always exist, so that only set elements change. Powers of two are the
/// exception.
#[test]
fn changed_backend_changes_set_elements_only() {
    let mut g = Gen(1);
    let usable = |f: &Facts| {
        let services = f.member.as_ref().map(|m| m.plane.networks[0].services.first().unwrap().backends.len());
        services.is_some_and(|n| n > 1 && !(n > 2 && n.is_power_of_two())) && !f.containers.is_empty()
    };
    for before in std::iter::repeat_with(|| facts(&mut g)).filter(usable).take(50) {
        let mut after = before.clone();
        let networks = &mut after.member.as_mut().expect("checked").plane.networks;
        networks[0] = networks[0].with(|n| {
            n.services.change_each(|s| s.backends = s.backends.iter().take(s.backends.len() - 1).copied().collect());
        });
        let (one, two) = (&states(&before)[2], &states(&after)[2]);
        for (from, to) in [(one, two), (two, one)] {
            let of = |s: NetworkStep| if let NetworkStep::Nft(_, _, ops) = s { ops } else { panic!("{s:?}") };
            let ops: Vec<NftOp> = diff(from, to).into_iter().flat_map(of).collect();
            assert!(!ops.is_empty());
            let elements = |op: &NftOp| matches!(op, NftOp::AddElements(..) | NftOp::DelElements(..));
            assert!(ops.iter().all(elements), "{ops:?}");
        }
    }
}

/// The same port number published for three protocols gives three independent ports, in the routing mesh and on a
/// container.
#[test]
fn port_keys_include_the_protocol() {
    let mut g = Gen(17);
    let usable = |f: &Facts| {
        let port = f.member.as_ref().and_then(|m| m.plane.ingress.as_ref()).map(|i| i.ports.first().unwrap().clone());
        !f.containers.is_empty() && port.is_some_and(|p| p.host_ip.is_none() && !p.prefer_local && p.backends.len() > 1)
    };
    let mut facts = std::iter::repeat_with(|| facts(&mut g)).find(usable).expect("one in a few");
    facts.managed = Managed::default();
    let plane = &mut facts.member.as_mut().expect("checked").plane;
    plane.ingress = plane.ingress.as_ref().map(|view| {
        view.with(|view| {
            let port = view.ports.first().unwrap().clone();
            view.ports = PROTOCOLS.map(|protocol| IngressPort { protocol, published: 9999, ..port.clone() }).into();
        })
    });
    let (of, addr) = (&mut facts.containers[0], Ipv4Addr::new(172, 18, 0, 77).into());
    let any = Ipv4Addr::UNSPECIFIED.into();
    of.ports = PROTOCOLS.map(|protocol| Published { protocol, host_ip: any, host_port: 9998, addr, port: 53 }).into();
    of.ingress_ports = PROTOCOLS.map(|protocol| (protocol, 80)).into();
    let table = &states(&facts)[0].tables[&(Family::Ip, "skep".to_owned())];
    let keys = |set: &str, fields: &[Field]| -> Vec<String> {
        table.sets[set].elements.keys().map(|k| crate::nft::words::key(fields, k)).collect()
    };
    let port = [Field::Proto, Field::Port];
    assert_eq!(keys("pub", &port), ["tcp . 9999", "udp . 9999", "sctp . 9999"]);
    let own = keys("hostany", &port);
    assert_eq!(own.iter().filter(|k| k.ends_with(" . 9998")).collect::<Vec<_>>(), ["tcp . 9998", "udp . 9998", "sctp . 9998"]);
    let inside = facts.containers[0].ingress.expect("each has one");
    for name in ["tcp", "udp", "sctp"] {
        let local = keys("local", &[Field::Ipv4, Field::Proto, Field::Port]);
        assert!(local.contains(&format!("{inside} . {name} . 80")), "{local:?}");
        let backends = keys("pubbe", &[Field::Proto, Field::Port, Field::Mark]);
        assert!(backends.iter().any(|k| k.starts_with(&format!("{name} . 9999 . "))), "{backends:?}");
    }
}

/// Other nodes may learn later than this one that a task gets no more requests.
#[test]
fn tasks_of_host_names_accept_requests_without_published_ports() {
    let mut g = Gen(23);
    let usable = |f: &Facts| !f.containers.is_empty() && f.member.as_ref().is_some_and(|m| m.plane.ingress.is_some());
    let mut facts = std::iter::repeat_with(|| facts(&mut g)).find(usable).expect("one in a few");
    let addr = facts.containers[0].ingress.expect("each has one");
    let route = |backends| HostRoute {
        host: "app.test".to_owned(),
        path: "/".to_owned(),
        service: "web".to_owned(),
        port: 8000,
        protocol: BackendProtocol::Http,
        redirects: true,
        rules: Rules::default(),
        backends,
    };
    let mut accepts = |routes: Vec<HostRoute>| {
        let member = facts.member.as_mut().expect("checked");
        let entry = Some(SharedPart::new(EntryView { routes: routes.into_iter().collect(), ..EntryView::default() }));
        member.advance(DataPlane { entry, ..member.plane.clone() });
        let local = &states(&facts)[0].tables[&(Family::Ip, "skep".to_owned())].sets["local"];
        let key = bytes(&[&addr.octets(), &[TCP], &8000u16.to_be_bytes()]);
        local.elements.contains_key(&key)
    };
    assert!(!accepts(Vec::new()));
    assert!(accepts(vec![route([IngressBackend { addr, node: NodeId(1), task: None }].into())]));
    assert!(accepts(vec![route([].into())]), "the task is ending");
    assert!(!accepts(Vec::new()), "the service has no host name");
}

/// Converts the IPv4 address in a set's key to the IPv6 address that belongs to it.
fn in_v6(pairing: &Pairing, addr: &[u8]) -> Vec<u8> {
    let addr = Ipv4Addr::from(addr_of::<4>(&addr[..4]));
    pairing.to_v6(addr).expect("on the network").octets().to_vec()
}

#[test]
fn ipv6_tables_lead_to_the_same_tasks_as_ipv4() {
    let mut g = Gen(11);
    let (mut inner, mut outer) = (0, 0);
    for _ in 0..500 {
        let facts = facts(&mut g);
        let states = states(&facts);
        let table = |n: usize, family| states[n].tables.get(&(family, "skep".to_owned()));
        let Some(member) = &facts.member else { continue };
        // Virtual addresses inside a container.
        let view = &member.plane.networks[0];
        let (four, six) = (table(2, Family::Ip), table(2, Family::Ip6));
        match (facts.pairing(view), four.filter(|t| t.sets.contains_key("count"))) {
            (Some(pairing), Some(four)) => {
                let six = six.expect("a table of IPv6");
                for set in ["count", "empty"] {
                    let desired: Vec<_> = four.sets[set].elements.iter().map(|(k, v)| (in_v6(pairing, k), v.clone())).collect();
                    assert_eq!(six.sets[set].elements, desired.into_iter().collect());
                }
                assert_eq!(six.sets["be"].elements.len(), four.sets["be"].elements.len());
                inner += 1;
            }
            _ => assert_eq!(six, None),
        }
        // Neighbours and the routing mesh.
        let neighbours = |n: usize, v6: bool| states[n].neighbours.iter().filter(|(k, _)| k.1.is_ipv6() == v6).count();
        assert_eq!(neighbours(1, true), if facts.pairing(view).is_some() { neighbours(1, false) } else { 0 });
        assert_eq!(neighbours(0, true), if facts.mesh_pairing().is_some() { neighbours(0, false) } else { 0 });
        let published = |family| table(0, family).and_then(|t| t.sets.get("pubbe")).map_or(0, |s| s.elements.len());
        if let (Some(_), Some(mesh)) = (facts.mesh_pairing(), &member.plane.ingress) {
            // Node 3 has no IPv6. Without an IPv6 bridge, this node's tasks are not reachable by IPv6 either.
            let port = mesh.ports.first().unwrap();
            let bridge6 = facts.bridges[0].v6.is_some();
            let reached = |b: &&IngressBackend| if b.node == member.node { bridge6 } else { b.node != NodeId(3) };
            let own = port.prefer_local && bridge6 && port.backends.iter().any(|b| b.node == member.node);
            let count = port.backends.iter().filter(reached).filter(|b| !own || b.node == member.node).count();
            assert_eq!(published(Family::Ip6), if port.host_ip.is_some() { 0 } else { count });
            outer += usize::from(count > 0);
        } else {
            assert_eq!(published(Family::Ip6), 0);
        }
        let any = states.iter().any(|s| s.addresses.iter().any(|a| IpVersion::of(a.net.addr) == IpVersion::V6));
        assert!(facts.ipv6 || !any, "nothing of IPv6 without the kernel's");
    }
    assert!(inner > 50 && outer > 50, "{inner} and {outer} cases");
}

/// The bytes of an address in a set element.
fn addr_of<const N: usize>(bytes: &[u8]) -> [u8; N] {
    bytes.try_into().expect("an address")
}

#[test]
fn each_container_has_a_route_for_every_arrival_node() {
    let mut g = Gen(17);
    let (mut four, mut six) = (0, 0);
    for _ in 0..1_000 {
        let facts = facts(&mut g);
        let Some(member) = &facts.member else { continue };
        let states = states(&facts);
        for (family, size) in [(Family::Ip, 4), (Family::Ip6, 16)] {
            let table = states[0].tables.get(&(family, "skep".to_owned()));
            let Some(entries) = table.and_then(|t| t.sets.get("entries")).map(|set| &set.elements) else { continue };
            let tcp = |t: &Table| t.sets["local"].elements.keys().filter(|key| key[size] == TCP).count();
            let ways = table.map_or(0, tcp) * member.plane.peers.iter().count();
            assert_eq!(entries.len(), ways, "no two nodes of a kind here");
            for to in entries.values() {
                let Datum::Value(to) = to else { panic!("{to:?}") };
                let leads = |r: &&Route| match (r.dest.addr, family) {
                    (IpAddr::V4(net), Family::Ip) => Ipv4Net::new(net, r.dest.prefix).contains(addr_of(&to[..size]).into()),
                    (IpAddr::V6(net), Family::Ip6) => Ipv6Net::new(net, r.dest.prefix).contains(addr_of(&to[..size]).into()),
                    _ => false,
                };
                let leads = |r: &&Route| r.dest.prefix > 0 && leads(r);
                // One route to the container. Its local route is checked below.
                assert_eq!(states[0].routes.iter().filter(leads).filter(|r| r.gateway.is_some()).count(), 1, "{to:?}");
                let inside = facts.containers.iter().flat_map(|c| sandbox::sandbox(&facts, c).routes).collect::<BTreeSet<_>>();
                assert_eq!(inside.iter().filter(leads).filter(|r| r.dev == "lo" && r.table == 255).count(), 1, "{to:?}");
                *(if family == Family::Ip { &mut four } else { &mut six }) += 1;
            }
        }
    }
    assert!(four > 50 && six > 50, "{four} and {six} ways");
}

#[test]
fn links_below_the_minimum_mtu_get_no_ipv6() {
    let mut g = Gen(13);
    let facts = std::iter::repeat_with(|| facts(&mut g));
    let mut facts =
        facts.into_iter().find(|f| f.mesh_pairing().is_some() && f.containers.iter().any(|c| c.endpoints[0].net6.is_some()));
    let mut facts = facts.take().expect("one in a few");
    let six =
        |facts: &Facts| states(facts).iter().map(|s| s.addresses.iter().filter(|a| a.net.addr.is_ipv6()).count()).collect();
    let before: Vec<usize> = six(&facts);
    assert!(before[0] > 0 && before[2] > 0);
    facts.bridges.iter_mut().for_each(|b| b.mtu = 1279);
    facts.containers.iter_mut().flat_map(|c| &mut c.endpoints).for_each(|e| e.mtu = 1279);
    if let Some(member) = &mut facts.member {
        member.mtu = 1329;
    }
    let after: Vec<usize> = six(&facts);
    assert_eq!(after, [0, 0, 0]);
    assert!(states(&facts).iter().all(|s| !s.neighbours.keys().any(|k| k.1.is_ipv6())));
}

#[test]
fn shared_table_is_created_but_never_emptied() {
    let mut g = Gen(1);
    let facts = std::iter::repeat_with(|| facts(&mut g)).find(|f| !f.bridges.is_empty());
    let desired = host::host(&facts.expect("some have bridges"));
    let key = (Family::Ip, "skep-user".to_owned());
    let ops = |steps: &[NetworkStep]| {
        let of = |s: &NetworkStep| match s {
            NetworkStep::Nft(family, name, ops) if (*family, name) == (key.0, &key.1) => Some(ops.clone()),
            _ => None,
        };
        steps.iter().find_map(of)
    };
    // A new daemon, or one whose table was deleted, must not delete a table that may exist.
    let mut applied = NetnsState::default();
    let steps = diff(&applied, &desired);
    let made = ops(&steps).expect("it is wanted");
    assert!(matches!(made.as_slice(), [NftOp::NewTable { shared: true }, NftOp::NewChain(..)]), "{made:?}");
    steps.iter().for_each(|s| absorb(&mut applied, s));
    assert_eq!(applied.tables.get(&key), desired.tables.get(&key));
    assert!(diff(&applied, &desired).is_empty());
}

#[test]
fn interface_of_a_removed_network_is_not_missing() {
    let mut g = Gen(21);
    let usable = |f: &Facts| f.member.is_some() && !f.containers.is_empty();
    let mut facts = std::iter::repeat_with(|| facts(&mut g)).find(usable).expect("one in a few");
    let interfaces = |facts: &Facts| sandbox::sandbox(facts, &facts.containers[0]).links.into_keys().collect::<Vec<_>>();
    assert_eq!(interfaces(&facts), ["eth0", "eth1", "lo"]);
    // `stack rm` removes the network while its last containers are still ending.
    facts.member.as_mut().expect("checked").plane.networks.clear();
    assert_eq!(interfaces(&facts), ["eth1", "lo"]);
}

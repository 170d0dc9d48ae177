//! Tests that planning step by step equals complete planning, and that a change in a large swarm needs few steps.

use std::net::Ipv4Addr;

use skep_types::dataplane::{DataPlane, IngressBackend, Peer};
use skep_types::wireguard::PublicKey;
use skep_types::{NetworkId, NodeId};

use super::*;
use crate::diff::tests::{Gen, facts, states};
use crate::nft::NftOp;
use crate::{NetworkStep, absorb, diff};

fn planned(planner: &mut Planner, facts: &Facts) -> [NetnsState; 3] {
    [
        planner.host(facts),
        planner.overlay(facts, &NetworkId(5).to_string()).unwrap_or_default(),
        facts.containers.first().map(|container| planner.sandbox(facts, container)).unwrap_or_default(),
    ]
}

/// Sorts the backends of each load balancer. The keys stay as they are.
fn renumbered(mut state: NetnsState) -> NetnsState {
    let sets = state.tables.values_mut().flat_map(|table| &mut table.sets);
    for (_, set) in sets.filter(|(name, _)| matches!(name.as_str(), "be" | "pubbe")) {
        let mut sorted: Vec<_> = set.elements.clone().into_iter().collect();
        sorted.sort_by_cached_key(|(key, value)| (key[..key.len() - 4].to_vec(), format!("{value:?}")));
        set.elements = set.elements.keys().cloned().zip(sorted.into_iter().map(|(_, value)| value)).collect();
    }
    state
}

/// Changes one part of a data plane, or takes it from an unrelated one.
fn change(g: &mut Gen, plane: &mut DataPlane, other: DataPlane) {
    match g.below(8) {
        0 => plane.peers = other.peers,
        1 => plane.networks = other.networks,
        2 => plane.ingress = other.ingress,
        3 => {
            let ports = other.ingress.map(|view| view.ports.clone()).unwrap_or_default();
            plane.ingress = plane.ingress.take().map(|view| view.with(|view| view.ports = ports));
        }
        4 => plane.peers.remove(&NodeId(g.below(5).into())),
        5 => {
            // Peers swap ingress addresses, and share underlay addresses.
            let shift = g.byte(3);
            plane.peers.change_each(|peer| {
                peer.ingress_addr = Ipv4Addr::new(10, 255, 0, 2 + (peer.node.0 as u8 + shift) % 3);
                peer.addr = Ipv4Addr::new(192, 168, 0, 2 + g.byte(2));
                peer.wireguard = (g.below(3) > 0).then(|| PublicKey([g.byte(9); 32]));
            });
        }
        6 => {
            // One port of several changes.
            let (Some(view), Some(mut port)) = (&plane.ingress, other.ingress.and_then(|view| view.ports.first().cloned()))
            else {
                return;
            };
            port.published = 9000 + u16::from(g.byte(3));
            port.counted = g.below(3) == 0;
            port.host_ip = (g.below(3) == 0).then_some(Ipv4Addr::LOCALHOST);
            // An address is on the same node in all ports.
            port.backends.change_each(|backend| {
                *backend = *plane.ingress_backends().find(|b| b.addr == backend.addr).unwrap_or(backend)
            });
            plane.ingress = Some(view.with(|view| {
                view.ports = view.ports.iter().filter(|other| other.published != port.published).cloned().collect();
                view.ports.put(port);
            }));
        }
        _ => {
            let mut service = other.networks[0].services.first().unwrap().clone();
            service.name = format!("s{}", g.below(3));
            service.vip = (g.below(5) > 0).then(|| Ipv4Addr::new(10, 0, 1, 2 + g.byte(3)));
            plane.networks[0] = plane.networks[0].with(|view| {
                view.services = view.services.iter().filter(|other| other.vip != service.vip).cloned().collect();
                view.services.put(service);
            });
        }
    }
}

#[test]
fn incremental_plans_equal_complete_plans() {
    for seed in 0..60 {
        let mut g = Gen(seed);
        let (mut planner, mut current) = (Planner::default(), facts(&mut g));
        let mut applied: [NetnsState; 3] = Default::default();
        for round in 0..40 {
            let other = facts(&mut g);
            match (g.below(12), &mut current.member, &other.member) {
                (0, ..) => current.containers = other.containers,
                (2.., Some(member), Some(unrelated)) => {
                    let mut plane = member.plane.clone();
                    change(&mut g, &mut plane, unrelated.plane.clone());
                    member.advance(plane);
                }
                _ => current = other,
            }
            for ((state, complete), applied) in
                planned(&mut planner, &current).into_iter().zip(states(&current)).zip(&mut applied)
            {
                diff(applied, &state).iter().for_each(|step| absorb(applied, step));
                assert_eq!(diff(applied, &state), [], "seed {seed}, round {round}");
                applied.share(&state);
                assert_eq!(renumbered(state), renumbered(complete), "seed {seed}, round {round}");
            }
        }
    }
}

fn with_ingress() -> Facts {
    let mut g = Gen(3);
    let is_usable = |facts: &Facts| facts.member.as_ref().is_some_and(|member| member.plane.ingress.is_some());
    Facts { ipv6: false, containers: Vec::new(), ..std::iter::repeat_with(|| facts(&mut g)).find(is_usable).unwrap() }
}

fn set_backends(facts: &mut Facts, hosts: std::ops::Range<u8>) {
    let member = facts.member.as_mut().unwrap();
    let backend = |n| IngressBackend { addr: Ipv4Addr::new(10, 255, 0, n), node: NodeId(2), task: None };
    let ingress = member.plane.ingress.as_ref().unwrap();
    let ingress = ingress.with(|view| view.ports.change_each(|port| port.backends = hosts.clone().map(backend).collect()));
    member.advance(DataPlane { ingress: Some(ingress), peers: [peer(2)].into(), ..member.plane.clone() });
}

fn peer(n: u8) -> Peer {
    Peer {
        path: Default::default(),
        node: NodeId(n.into()),
        addr: [192, 168, 0, n].into(),
        ingress_addr: [10, 255, 0, n].into(),
        wireguard: None,
        ipv6: None,
    }
}

#[test]
fn removed_backend_changes_two_elements_and_keeps_its_route_until_the_address_is_reused() {
    let (mut planner, mut facts) = (Planner::default(), with_ingress());
    set_backends(&mut facts, 20..250);
    let before = planner.host(&facts);
    set_backends(&mut facts, 21..250);
    let steps = diff(&before, &planner.host(&facts));
    let [NetworkStep::Nft(_, _, ops)] = &steps[..] else { panic!("{steps:?}") };
    let size = |op: &NftOp| match op {
        NftOp::DelElements(set, elements) | NftOp::AddElements(set, elements) if set == "pubbe" => Some(elements.len()),
        _ => None,
    };
    assert_eq!(ops.iter().filter_map(size).collect::<Vec<_>>(), [2, 1]);
    assert_eq!(ops.len(), 2, "the chain stays: {ops:?}");

    let member = facts.member.as_mut().unwrap();
    member.advance(DataPlane { peers: [peer(2), peer(20)].into(), ..member.plane.clone() });
    let addr = peer(20).ingress_addr;
    let key = (facts.instance.mesh(), std::net::IpAddr::from(addr));
    assert_eq!(planner.host(&facts).neighbours.get(&key), Some(&crate::Mac::of(addr)));
}

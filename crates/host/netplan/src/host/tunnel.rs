//! The WireGuard link. If the swarm encrypts all traffic, VXLAN packets are sent to the addresses that nodes have on it. The packets of
//! networks with the option `encrypted` use a separate UDP port, which a routing rule sends through it at any stage.
//!
//! Between nodes, only WireGuard packets are visible, on the port after the VXLAN port. Packets of encrypted networks
//! are never sent or accepted unencrypted: without the WireGuard link they have no route, and nftables rules drop them
//! on all other links.

use std::net::Ipv4Addr;

use skep_types::Ipv4Net;
use skep_types::underlay::{Nat, TunnelStage, tunnel_subnet};

use super::remote::RemoteEntries;
use super::vxlan_port;
use crate::facts::{EndpointNetwork, Facts, SwarmMember, WIREGUARD_OVERHEAD};
use crate::instance::Instance;
use crate::nft::rule::{iif, iif_not, in_net, in_set, join, oif, oif_not, udp_to, verdict};
use crate::nft::{Expr, LoadedProperty, Rule as NftRule, Verdict};
use crate::state::{Link, LinkAddress, LinkKind, NetnsState, PortMode, Route, RoutingRule, Selector};
use crate::version::IpVersion;

/// Address of the link. It is never sent, and is the same on all nodes.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(169, 254, 89, 253);

/// UDP port of WireGuard, which must be open between nodes: the one after the VXLAN port.
#[must_use]
pub fn port(member: &SwarmMember) -> u16 {
    vxlan_port(member).saturating_add(1)
}

/// UDP port of VXLAN packets inside the tunnel.
#[must_use]
pub(crate) fn inner_port(member: &SwarmMember) -> u16 {
    vxlan_port(member).saturating_add(2)
}

/// Adds the WireGuard link with its peers and routes, if the swarm, the ingress network or the network of a local container is
/// encrypted.
pub(super) fn add(facts: &Facts, member: &SwarmMember, remote: &RemoteEntries, state: &mut NetnsState) {
    let attached = |id: String| facts.attached(&EndpointNetwork::Overlay(id)).next().is_some();
    let own = &member.plane.underlay;
    let has_network = || member.plane.networks.iter().any(|n| n.encrypted && attached(n.id.to_string()));
    if own.stage == TunnelStage::Off && !member.seals_mesh() && !has_network() {
        return;
    }
    let (link, table) = (facts.instance.tunnel(), facts.instance.tunnel_table());
    let dev = || link.clone();
    let kind = LinkKind::WireGuard { port: port(member) };
    let mtu = Some(member.mtu.saturating_sub(WIREGUARD_OVERHEAD));
    state.links.insert(dev(), Link { kind, mtu, mac: None, master: None, mode: PortMode::Usual });
    state.wireguard = remote.members.wireguard.clone();
    if let Some(addr) = own.path.tunnel {
        let prefix = tunnel_subnet(vxlan_port(member)).prefix;
        state.addresses.insert(LinkAddress { dev: dev(), net: Ipv4Net::new(addr, prefix).into() });
    }
    // Behind a translation, only the route of the tunnel's subnet gives packets a source that peers accept.
    if own.path.nat == Nat::None {
        let dest = IpVersion::V4.everything();
        state.routes.insert(Route { table, dest, gateway: None, dev: dev(), onlink: false });
        let of = Selector::OwnUdp(inner_port(member));
        state.rules.insert(RoutingRule { priority: 5001, version: IpVersion::V4, of, table });
    }
    // Peers are reached through other links, so the source check must be loose. The kernel supports this only on links
    // with an address.
    state.addresses.insert(LinkAddress { dev: dev(), net: Ipv4Net::new(ADDRESS, 32).into() });
    state.sysctls.insert(format!("net/ipv4/conf/{link}/rp_filter"), "2".to_owned());
}

/// Drops unencrypted incoming packets of encrypted networks. Other tables cannot override this.
pub(super) fn plain_in(instance: Instance, member: &SwarmMember) -> NftRule {
    join(vec![iif_not(&instance.tunnel()), udp_to(inner_port(member)), verdict(Verdict::Drop)])
}

/// Drops unencrypted outgoing packets of encrypted networks.
pub(super) fn plain_out(instance: Instance, member: &SwarmMember) -> NftRule {
    join(vec![oif_not(&instance.tunnel()), udp_to(inner_port(member)), verdict(Verdict::Drop)])
}

/// Drops all VXLAN packets that arrive outside of the tunnel. Their source proves nothing.
pub(super) fn required_in(instance: Instance, member: &SwarmMember) -> Option<NftRule> {
    (member.plane.underlay.stage == TunnelStage::Required)
        .then(|| join(vec![iif_not(&instance.tunnel()), udp_to(vxlan_port(member)), verdict(Verdict::Drop)]))
}

/// Drops VXLAN packets that would take the default route because the tunnel is missing.
pub(super) fn required_out(instance: Instance, member: &SwarmMember) -> Option<NftRule> {
    let port = vxlan_port(member);
    let destination = match member.plane.underlay.stage {
        TunnelStage::Off => return None,
        // Peers at the previous stage still probe outside of it.
        TunnelStage::Prepared | TunnelStage::Used => in_net(LoadedProperty::IpDaddr, tunnel_subnet(port).into()),
        TunnelStage::Required => Vec::new(),
    };
    Some(join(vec![oif_not(&instance.tunnel()), udp_to(port), destination, verdict(Verdict::Drop)]))
}

/// Chain `forw`: the tunnel connects hosts. Only a relay forwards its packets, and only back into it.
pub(super) fn forward(instance: Instance, member: &SwarmMember) -> Vec<NftRule> {
    if member.plane.underlay.stage == TunnelStage::Off {
        return Vec::new();
    }
    let link = instance.tunnel();
    let sides = [[iif(&link), oif_not(&link)], [iif_not(&link), oif(&link)]];
    sides.map(|[from, to]| join(vec![from, to, verdict(Verdict::Drop)])).into()
}

/// Excludes VXLAN packets between members from connection tracking. Each inner flow has its own source port, so
/// tracking would add two entries for every connection between tasks, and look up each one in the port maps.
pub(super) fn untracked(member: &SwarmMember, other: LoadedProperty) -> [NftRule; 2] {
    [vxlan_port(member), inner_port(member)]
        .map(|port| join(vec![udp_to(port), in_set(other, "members", true), vec![Expr::NoTrack]]))
}

#[cfg(test)]
mod tests {
    use skep_types::dataplane::{DataPlane, OverlayView, Peer, SharedPart};
    use skep_types::wireguard::PublicKey;
    use skep_types::{NetworkId, NodeId};

    use super::*;
    use crate::facts::{ContainerNetworks, Endpoint};
    use crate::state::Ns;
    use crate::{NetworkStep, absorb, diff, host, overlay};

    const NET: NetworkId = NetworkId(5);
    const LINK: &str = "skwg";

    fn facts(encrypted: bool, key: Option<u8>) -> Facts {
        let view = OverlayView {
            id: NET,
            name: "n".to_owned(),
            vni: 4097,
            subnet: Ipv4Net::new(Ipv4Addr::new(10, 0, 1, 0), 24),
            gateway: Ipv4Addr::new(10, 0, 1, 1),
            more_subnets: Vec::new(),
            internal: false,
            encrypted,
            mtu: None,
            endpoints: [].into(),
            services: [].into(),
            pairing: None,
        };
        let peer = Peer {
            node: NodeId(2),
            addr: Ipv4Addr::new(192, 168, 0, 2),
            ingress_addr: Ipv4Addr::new(10, 255, 0, 2),
            wireguard: key.map(|k| PublicKey([k; 32])),
            ipv6: None,
            path: Default::default(),
        };
        let plane =
            DataPlane { peers: [peer].into_iter().collect(), networks: vec![SharedPart::new(view)], ..DataPlane::default() };
        let addr = Ipv4Addr::new(192, 168, 0, 1);
        let endpoint = Endpoint {
            attach: EndpointNetwork::Overlay(NET.to_string()),
            ifname: "eth0".to_owned(),
            veth: None,
            net: Some(Ipv4Net::new(Ipv4Addr::new(10, 0, 1, 3), 24)),
            gateway: None,
            mtu: 1390,
            direct: false,
            net6: None,
            gateway6: None,
            mac: None,
            link_local: Vec::new(),
            sysctls: Vec::new(),
            routes: Vec::new(),
        };
        let container = ContainerNetworks {
            ns: Ns::Sandbox("c".to_owned()),
            endpoints: vec![endpoint],
            ports: Vec::new(),
            open: Vec::new(),
            ingress: None,
            ingress_ports: Vec::new(),
            dns_port: None,
            is_isolated: false,
        };
        let member = SwarmMember::new(NodeId(1), addr, 1500, plane);
        Facts { member: Some(member), containers: vec![container], ..Facts::default() }
    }

    fn apply(applied: &mut NetnsState, desired: &NetnsState) -> Vec<NetworkStep> {
        let steps = diff(applied, desired);
        steps.iter().for_each(|s| absorb(applied, s));
        assert_eq!(diff(applied, desired), []);
        steps
    }

    #[test]
    fn wireguard_link_exists_while_a_container_needs_it() {
        let plain = host::host(&facts(false, Some(1)));
        assert!(!plain.links.contains_key(LINK) && plain.wireguard.is_empty());
        let mut none = facts(true, Some(1));
        none.containers.clear();
        assert!(!host::host(&none).links.contains_key(LINK));
        let desired = host::host(&facts(true, Some(1)));
        assert_eq!(desired.links[LINK].mtu, Some(1440));
        assert_eq!(desired.links[LINK].kind, LinkKind::WireGuard { port: 4790 });
        let mut applied = NetnsState::default();
        let _ = apply(&mut applied, &desired);
        assert_eq!(applied, desired);
        let steps = apply(&mut applied, &plain);
        assert!(steps.contains(&NetworkStep::DelLink(LINK.to_owned())), "{steps:?}");
        assert_eq!(applied, plain, "everything on the link is removed with it");
    }

    #[test]
    fn encrypted_network_has_its_own_port_and_a_smaller_mtu() {
        for (encrypted, port, mtu) in [(false, 4789, 1450), (true, 4791, 1390)] {
            let state = overlay::overlay(&facts(encrypted, None), &NET.to_string()).unwrap();
            let link = &state.links[overlay::VXLAN];
            assert!(matches!(link.kind, LinkKind::Vxlan { port: p, .. } if p == port), "{link:?}");
            assert_eq!(link.mtu, Some(mtu));
        }
        // Unencrypted packets at the inner port are always dropped, even without an encrypted network on this host.
        let state = host::host(&facts(false, None));
        let member = facts(false, None).member.unwrap();
        let table = state.tables.values().find(|t| t.chains.contains_key("raw")).unwrap();
        let has = |chain: &str, rule: NftRule| table.chains[chain].rules.contains(&rule);
        assert!(
            has("raw", plain_in(Instance::default(), &member))
                && has("input", plain_in(Instance::default(), &member))
                && has("output", plain_out(Instance::default(), &member))
        );
        let untracked = |from_or_to| untracked(&member, from_or_to);
        assert_eq!(table.chains["rawout"].rules, untracked(LoadedProperty::IpDaddr));
        assert!(table.chains["raw"].rules.ends_with(&untracked(LoadedProperty::IpSaddr)));
    }

    #[test]
    fn changed_wireguard_key_replaces_the_peer() {
        let mut applied = NetnsState::default();
        let _ = apply(&mut applied, &host::host(&facts(true, Some(1))));
        let at = Ipv4Addr::new(192, 168, 0, 2);
        let steps = apply(&mut applied, &host::host(&facts(true, Some(2))));
        let (old, new) = (PublicKey([1; 32]), PublicKey([2; 32]));
        let peer = crate::state::TunnelPeer { endpoint: Some(at), addresses: [at].into(), keeps_alive: false };
        assert_eq!(steps, [NetworkStep::DelPeer(LINK.to_owned(), old), NetworkStep::SetPeer(LINK.to_owned(), new, peer)]);
        // A node without a key is not a peer: no packets are sent to it.
        let steps = apply(&mut applied, &host::host(&facts(true, None)));
        assert_eq!(steps, [NetworkStep::DelPeer(LINK.to_owned(), new)]);
    }

    #[test]
    fn packets_for_a_public_peer_take_the_tunnel_or_no_way() {
        use skep_types::dataplane::OverlayEndpoint;
        use skep_types::underlay::PlainLinks;

        let (private, public, inside) = ([10, 9, 0, 2], [203, 0, 113, 2], [255, 199, 0, 2]);
        let sent_to = |stage, plain_links, addr: [u8; 4]| {
            let mut facts = facts(false, Some(1));
            let plane = &mut facts.member.as_mut().unwrap().plane;
            (plane.underlay.stage, plane.underlay.plain_links) = (stage, plain_links);
            plane.peers.change_each(|peer| (peer.addr, peer.path.tunnel) = (addr.into(), Some(inside.into())));
            let (addr, task_name) = (Ipv4Addr::new(10, 0, 1, 4), String::new());
            let task = OverlayEndpoint { addr, node: NodeId(2), task_name, container: None, aliases: Vec::new(), addr6: None };
            plane.networks[0] = plane.networks[0].with(|view| view.endpoints = [task].into());
            overlay::overlay(&facts, &NET.to_string()).unwrap().fdb.values().next().map(|entry| entry.dst.octets())
        };
        assert_eq!(sent_to(TunnelStage::Off, PlainLinks::Private, public), None);
        assert_eq!(sent_to(TunnelStage::Prepared, PlainLinks::Private, public), Some(inside));
        assert_eq!(sent_to(TunnelStage::Prepared, PlainLinks::None, private), Some(inside));
        assert_eq!(sent_to(TunnelStage::Prepared, PlainLinks::Private, private), Some(private));
        assert_eq!(sent_to(TunnelStage::Prepared, PlainLinks::All, public), Some(public));
    }

    #[test]
    fn stages_of_the_tunnel_replace_no_link_and_no_peer() {
        let at = |stage| {
            let mut facts = facts(false, Some(1));
            let plane = &mut facts.member.as_mut().unwrap().plane;
            plane.underlay.stage = stage;
            plane.underlay.path.tunnel = Some(Ipv4Addr::new(255, 199, 0, 1));
            plane.peers.change_each(|peer| peer.path.tunnel = Some(Ipv4Addr::new(255, 199, 0, 2)));
            [host::host(&facts), overlay::overlay(&facts, &NET.to_string()).unwrap()]
        };
        let mut applied = at(TunnelStage::Prepared);
        for stage in [TunnelStage::Used, TunnelStage::Required] {
            for (applied, desired) in applied.iter_mut().zip(at(stage)) {
                let steps = apply(applied, &desired);
                assert!(steps.iter().all(|step| matches!(step, NetworkStep::SetLink(..) | NetworkStep::Nft(..))), "{steps:?}");
            }
        }
        assert_eq!(applied[1].links[overlay::VXLAN].mtu, Some(1390));
    }
}

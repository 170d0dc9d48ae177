//! Plans an overlay network on one host: a VXLAN device in its own namespace. The container interfaces are macvlan
//! devices on it.
//!
//! There is no learning or flooding. Each endpoint on another host has a neighbour entry and a forwarding entry, and
//! the device answers ARP and neighbour solicitations itself. Broadcasts never leave the host.
//!
//! Kernels without macvlan need veth pairs and a bridge instead. Containers created by an old release of Skep also have
//! them. As long as the host has such a container, all containers on the network use the bridge, which then has the
//! neighbour entries.
//!
//! The default network of the swarm socket always has the bridge, and outlasts its last container. The kernel needs tens of milliseconds
//! to delete a link, for which `docker run --rm` would wait. Unlike a macvlan device, a veth pair can be left to the kernel.

use std::net::IpAddr;

use imbl::OrdMap;
use skep_types::dataplane::{DataPlane, OverlayEndpoint};
use skep_types::list::List;
use skep_types::net::Pairing;
use skep_types::swarm_host::DEFAULT_NETWORK;
use skep_types::underlay::{PlainLinks, TunnelStage};

use crate::facts::{EndpointNetwork, Facts};
use crate::host;
use crate::planner::{Locations, set};
use crate::state::{FdbEntry, Link, LinkKind, Mac, NetnsState, PortMode};

/// Name of the optional bridge in an overlay namespace.
pub const BRIDGE: &str = "br0";
/// Name of the VXLAN device in an overlay namespace.
pub const VXLAN: &str = "vx0";

/// Returns the desired state of the namespace for the overlay network `id`; `None` if no local container needs it, or if the
/// network is not in the data plane.
#[must_use]
pub fn overlay(facts: &Facts, id: &str) -> Option<NetnsState> {
    plan(facts, id, &mut Entries::default())
}

pub(crate) fn plan(facts: &Facts, id: &str, kept: &mut Entries) -> Option<NetnsState> {
    let member = facts.member.as_ref()?;
    let view = facts.overlay(id)?;
    let to = EndpointNetwork::Overlay(id.to_owned());
    let is_default = view.name == DEFAULT_NETWORK;
    if !is_default && facts.attached(&to).next().is_none() {
        return None;
    }
    let bridged = is_default || facts.attached(&to).any(|(_, endpoint)| endpoint.veth.is_some());
    let mtu = Some(member.overlay_mtu(view));
    let mut state = NetnsState::default();
    let port = host::frames_port(member, view.encrypted);
    let kind = LinkKind::Vxlan { id: view.vni, local: member.source(), port, answers: !bridged, learns: false };
    let mut vxlan = Link { kind, mtu, mac: None, master: None, mode: PortMode::Usual };
    if bridged {
        // The bridge needs a fixed Ethernet address. Otherwise it takes that of one of its ports, and the kernel
        // deletes all neighbours when the address changes.
        let mac = Some(Mac::of(view.subnet.network().addr));
        let bridge = Link { kind: LinkKind::Bridge, mtu, mac, master: None, mode: PortMode::Usual };
        state.links.insert(BRIDGE.to_owned(), bridge);
        (vxlan.master, vxlan.mode) = (Some(BRIDGE.to_owned()), PortMode::Static);
        let port = |(container, endpoint)| host::veth(container, endpoint, BRIDGE, PortMode::Usual);
        state.links.extend(facts.attached(&to).filter_map(port));
        for key in ["iptables", "ip6tables"] {
            state.sysctls.insert(format!("net/bridge/bridge-nf-call-{key}"), "0".to_owned());
        }
    }
    state.links.insert(VXLAN.to_owned(), vxlan);
    kept.follow(&member.plane, &view.endpoints, facts.pairing(view).copied(), bridged);
    Some(NetnsState { neighbours: kept.neighbours.clone(), fdb: kept.fdb.clone(), ..state })
}

/// The entries for endpoints on other hosts, with the inputs that they were computed from.
#[derive(Debug, Default)]
pub(crate) struct Entries {
    pairing: Option<Pairing>,
    bridged: bool,
    way: (TunnelStage, PlainLinks),
    endpoints: Locations<OverlayEndpoint>,
    neighbours: OrdMap<(String, IpAddr), Mac>,
    fdb: OrdMap<(String, Mac), FdbEntry>,
}

impl Entries {
    fn follow(&mut self, plane: &DataPlane, endpoints: &List<OverlayEndpoint>, pairing: Option<Pairing>, bridged: bool) {
        let way = (plane.underlay.stage, plane.underlay.plain_links);
        if self.pairing != pairing || self.bridged != bridged || self.way != way {
            *self = Self { pairing, bridged, way, ..Self::default() };
        }
        let neighbour_dev = if bridged { BRIDGE } else { VXLAN };
        let moves = self.endpoints.follow(endpoints, &plane.peers);
        // All removals come first, because an IPv6 address can pass to another endpoint.
        for six in moves.iter().filter_map(|moved| moved.old6.or_else(|| pairing?.to_v6(moved.addr))) {
            self.neighbours.remove(&(neighbour_dev.to_owned(), six.into()));
        }
        for moved in moves {
            let mac = Mac::of(moved.addr);
            let six = pairing.and_then(|pairing| moved.new6.or_else(|| pairing.to_v6(moved.addr))).map(IpAddr::from);
            for addr in six.into_iter().chain([IpAddr::from(moved.addr)]) {
                set(&mut self.neighbours, (neighbour_dev.to_owned(), addr), moved.new.is_some().then_some(mac));
            }
            set(
                &mut self.fdb,
                (VXLAN.to_owned(), mac),
                moved.new.and_then(|peer| plane.underlay.destination(&peer)).map(|dst| FdbEntry { dst, bridged }),
            );
        }
    }
}

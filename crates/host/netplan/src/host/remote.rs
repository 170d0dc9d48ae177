//! The entries of the host's namespace for other nodes and for their tasks on the ingress network.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use imbl::OrdMap;
use skep_types::dataplane::{IngressBackend, Peer};
use skep_types::list::List;

use super::members::Members;
use super::mesh::{mark_of, zone_of};
use crate::arrival;
use crate::facts::{Facts, SwarmMember};
use crate::nft::{Datum, Elements, bytes};
use crate::planner::{Locations, set};
use crate::state::{FdbEntry, Mac};
use crate::version::{IpVersion, octets};

/// The entries, with the lists that they were computed from.
#[derive(Debug, Default)]
pub(super) struct RemoteEntries {
    peers: List<Peer>,
    tasks: Locations<IngressBackend>,
    /// Number of peers in each group of arrival nodes.
    groups: BTreeMap<u8, usize>,
    /// Ingress addresses of the tasks whose peer has changed in the last update.
    pub(super) moved: Vec<Ipv4Addr>,
    pub(super) neighbours: OrdMap<(String, IpAddr), Mac>,
    pub(super) fdb: OrdMap<(String, Mac), FdbEntry>,
    pub(super) members: Members,
    /// Marks by Ethernet address.
    pub(super) marks: Elements,
    /// Conntrack zones by Ethernet address.
    pub(super) zones: Elements,
    /// Ethernet addresses by mark.
    pub(super) macs: Elements,
    /// Addresses of nodes, each with one of its tasks.
    pub(super) loops: BTreeMap<IpVersion, Elements>,
}

impl RemoteEntries {
    /// Updates the entries of the peers and tasks that have changed.
    pub(super) fn follow(&mut self, facts: &Facts, member: &SwarmMember) {
        let before = std::mem::replace(&mut self.peers, member.plane.peers.clone());
        let peers = before.changes(&member.plane.peers);
        let tasks = self.tasks.follow(&member.routed, &member.plane.peers);
        // All removals come first, because an address can pass from any node or task to any other.
        for is_present in [false, true] {
            for peer in peers.iter().filter_map(|(old, new)| if is_present { *new } else { *old }) {
                if let Some(addr) = peer.on_ingress() {
                    self.set_arrival_node(facts, addr, member.plane.underlay.destination(peer), is_present);
                }
            }
            for task in &tasks {
                if let Some(peer) = if is_present { &task.new } else { &task.old } {
                    self.set_task(facts, task.addr, peer, is_present);
                }
            }
        }
        self.members.follow(&peers, &member.plane.peers, &member.plane.underlay, &facts.instance.tunnel());
        self.moved = tasks.iter().map(|task| task.addr).collect();
    }

    /// Returns the groups that have an arrival node.
    pub(super) fn groups(&self) -> Vec<u8> {
        self.groups.iter().filter(|(_, count)| **count > 0).map(|(group, _)| *group).collect()
    }

    fn set_arrival_node(&mut self, facts: &Facts, addr: Ipv4Addr, dst: Option<Ipv4Addr>, is_present: bool) {
        let mac = Mac::of(addr);
        let mark = mark_of(facts.instance, addr).to_ne_bytes();
        let value = |bytes: &[u8]| is_present.then(|| Datum::Value(bytes.to_vec()));
        set(&mut self.marks, mac.0.to_vec(), value(&mark));
        set(&mut self.zones, mac.0.to_vec(), value(&zone_of(addr).to_ne_bytes()));
        set(&mut self.macs, mark.to_vec(), value(&mac.0));
        let entry = if is_present { dst.map(|dst| FdbEntry { dst, bridged: false }) } else { None };
        set(&mut self.fdb, (facts.instance.mesh(), mac), entry);
        self.set_neighbours(facts, addr, is_present.then_some(mac));
        let count = self.groups.entry(arrival::group(addr)).or_default();
        *count = if is_present { *count + 1 } else { count.saturating_sub(1) };
    }

    fn set_task(&mut self, facts: &Facts, addr: Ipv4Addr, peer: &Peer, is_present: bool) {
        self.set_neighbours(facts, addr, is_present.then_some(Mac::of(peer.ingress_addr)));
        for source in peer.ipv6.iter().flatten().map(|six| IpAddr::from(*six)).chain([IpAddr::from(peer.addr)]) {
            let version = IpVersion::of(source);
            if let Some(task) = facts.in_mesh(addr, version) {
                let key = bytes(&[&octets(source), &octets(task)]);
                set(self.loops.entry(version).or_default(), key, is_present.then_some(Datum::None));
            }
        }
    }

    fn set_neighbours(&mut self, facts: &Facts, addr: Ipv4Addr, mac: Option<Mac>) {
        for addr in [IpVersion::V4, IpVersion::V6].into_iter().filter_map(|version| facts.in_mesh(addr, version)) {
            set(&mut self.neighbours, (facts.instance.mesh(), addr), mac);
        }
    }
}

//! Applies a data plane from the managers to the namespaces that its changes concern.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use skep_netplan::Ns;
use skep_netplan::facts::SwarmMember;
use skep_types::NodeId;
use skep_types::dataplane::DataPlane;

use super::NetError;
use super::core::{Core, GWBRIDGE, ns_of};

/// Returns everything in a data plane except the lists of peers, tasks, services and routes.
fn settings(plane: &DataPlane) -> impl PartialEq + use<> {
    let networks: Vec<_> = plane.networks.iter().map(|view| view.head()).collect();
    (plane.head(), networks, plane.ingress.as_ref().map(|view| view.head()))
}

impl Core {
    pub(super) fn set_dataplane(&mut self, node: NodeId, addr: Ipv4Addr, plane: DataPlane) -> Result<(), NetError> {
        let is_same = |old: &SwarmMember| old.node == node && old.addr == addr && settings(&old.plane) == settings(&plane);
        let comparable = self.member.clone().filter(is_same);
        // Reading the MTU reads all entries of the host. In between, the guard follows it.
        let mtu = match &self.member {
            Some(old) if old.addr == addr => self.overlay_mtu_option().unwrap_or(old.mtu),
            _ => self.underlay_mtu(addr)?,
        };
        let is_settled = !self.behind && self.by_name(GWBRIDGE).is_some_and(|network| network.v6.is_some() || !self.ipv6);
        let concerned = match &comparable {
            // The same version comes again after a failure.
            Some(old) if is_settled && old.plane != plane => Some(self.concerned(&old.plane, &plane)),
            _ => None,
        };
        let has_same_names = concerned.is_some() && comparable.is_some_and(|old| old.plane.networks == plane.networks);
        self.member = Some(match self.member.take() {
            Some(mut member) => {
                member.advance(plane);
                SwarmMember { node, addr, mtu, ..member }
            }
            None => SwarmMember::new(node, addr, mtu, plane),
        });
        // The next version is compared with this one, so it is applied even after these errors.
        let mut errors: Vec<NetError> = self.save_member().err().into_iter().chain(self.gwbridge().err()).collect();
        errors.extend(self.reconcile(concerned.as_ref()));
        if !has_same_names {
            self.refresh_tables();
        }
        NetError::collect(errors)
    }

    /// Returns the namespaces that differ between two data planes with the same settings.
    fn concerned(&self, old: &DataPlane, new: &DataPlane) -> BTreeSet<Ns> {
        let mut concerned = BTreeSet::new();
        let has_other_peers = old.peers != new.peers;
        if has_other_peers || old.ingress != new.ingress || old.entry != new.entry {
            concerned.insert(Ns::Host);
        }
        for (old, new) in old.networks.iter().zip(&new.networks) {
            let id = new.id.to_string();
            if has_other_peers || old.endpoints != new.endpoints {
                concerned.insert(Ns::of_overlay(&id));
            }
            if old.services != new.services {
                let attached =
                    self.sandboxes.iter().filter(|(_, sandbox)| sandbox.endpoints.iter().any(|e| e.network_id == id));
                concerned.extend(attached.map(|(container, _)| ns_of(container)));
            }
        }
        concerned
    }
}

//! Gossip between nodes that have lost contact with all managers: each node reports which of its own tasks no longer
//! accept requests, so that load balancers on the other nodes skip them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::dataplane::{DataPlane, IngressView, OverlayView, Peer};
use crate::entry::EntryView;
use crate::list::{Keyed, List};
use crate::{NetworkId, NodeId, TaskId};

/// TCP port on which every node listens for gossip. Docker uses the same port for its gossip.
pub const PORT: u16 = 7946;

/// Addresses of a node's tasks that have ended or become unhealthy since the managers last sent the data plane.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gossip {
    /// Pairs of network and address, including the ingress network; at most [`Gossip::MAX`].
    pub ended: BTreeSet<(NetworkId, Ipv4Addr)>,
}

impl Gossip {
    /// Maximum number of addresses. It is sufficient for several thousand tasks on a few networks each.
    pub const MAX: usize = 16 * 1024;
}

/// Task or container that uses an address. Addresses are reused, so a report about an address applies only as long as
/// the same task or container uses it.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Holder<'a> {
    /// Container name. For a task, it contains the task id.
    Named(&'a str),
    /// Task id. `None` in data planes that early releases have stored.
    Task(Option<TaskId>),
}

/// Returns true if `node` reported that its task at `addr` no longer accepts requests. Reports from other nodes are
/// ignored.
fn is_out(ended: &BTreeMap<NodeId, Gossip>, network: NetworkId, node: NodeId, addr: Ipv4Addr) -> bool {
    ended.get(&node).is_some_and(|g| g.ended.contains(&(network, addr)))
}

/// Returns the addresses that are in both collections. Reads only the shorter one.
fn common<T: Keyed<Key = Ipv4Addr>>(list: &List<T>, addresses: &BTreeSet<Ipv4Addr>) -> Vec<Ipv4Addr> {
    if list.len() < addresses.len() {
        list.iter().map(T::key).filter(|addr| addresses.contains(addr)).collect()
    } else {
        addresses.iter().copied().filter(|addr| list.get(addr).is_some()).collect()
    }
}

fn has_any<T: Keyed<Key = Ipv4Addr>>(list: &List<T>, addresses: &BTreeSet<Ipv4Addr>) -> bool {
    !common(list, addresses).is_empty()
}

fn remove_all<T: Keyed<Key = Ipv4Addr>>(list: &mut List<T>, gone: &BTreeSet<Ipv4Addr>) {
    common(list, gone).iter().for_each(|addr| list.remove(addr));
}

/// Removes addresses from the endpoints and load balancers of an overlay network.
fn remove(view: &mut OverlayView, gone: &BTreeSet<Ipv4Addr>) {
    remove_all(&mut view.endpoints, gone);
    view.services.change_where(|service| has_any(&service.backends, gone), |service| remove_all(&mut service.backends, gone));
}

impl DataPlane {
    /// Returns the id of the ingress network, if the managers have sent it.
    fn ingress_network(&self) -> Option<NetworkId> {
        self.shown.iter().find(|n| n.spec.ingress).map(|n| n.id)
    }

    /// Returns the peers that may send requests to any of these addresses: all of them for the ingress network, and otherwise those
    /// with a container on the network.
    pub fn users_of<'a>(&self, addresses: impl Iterator<Item = &'a (NetworkId, Ipv4Addr)>) -> Vec<&Peer> {
        let networks: BTreeSet<NetworkId> = addresses.map(|(network, _)| *network).collect();
        if self.ingress_network().is_some_and(|id| networks.contains(&id)) {
            return self.peers.iter().collect();
        }
        let endpoints = self.networks.iter().filter(|view| networks.contains(&view.id)).flat_map(|view| &view.endpoints);
        let nodes: BTreeSet<NodeId> = endpoints.map(|endpoint| endpoint.node).collect();
        nodes.iter().filter_map(|node| self.peers.get(node)).collect()
    }

    /// Returns the task or container that uses an address.
    fn holder(&self, network: NetworkId, addr: Ipv4Addr) -> Option<Holder<'_>> {
        if self.ingress_network() == Some(network) {
            return self.backend_lists().find_map(|list| list.get(&addr)).map(|b| Holder::Task(b.task));
        }
        let view = self.networks.iter().find(|v| v.id == network)?;
        view.endpoints.get(&addr).map(|e| Holder::Named(&e.task_name))
    }

    /// Returns true if the same task or container uses an address in both data planes.
    #[must_use]
    pub fn same_holder(&self, other: &Self, network: NetworkId, addr: Ipv4Addr) -> bool {
        self.holder(network, addr) == other.holder(network, addr)
    }

    /// Returns the data plane without the endpoints and backends that their own nodes reported as ended or unhealthy.
    /// `known` is the data plane to which the reports refer: if an address was given to another task since then, the
    /// report no longer applies to it.
    #[must_use]
    pub fn without(mut self, ended: &BTreeMap<NodeId, Gossip>, known: &Self) -> Self {
        let reported: BTreeSet<Ipv4Addr> = ended.values().flat_map(|gossip| &gossip.ended).map(|(_, addr)| *addr).collect();
        if reported.is_empty() {
            return self;
        }
        for i in 0..self.networks.len() {
            let view = &self.networks[i];
            let gone: BTreeSet<Ipv4Addr> = reported
                .iter()
                .filter_map(|addr| view.endpoints.get(addr))
                .filter(|e| is_out(ended, view.id, e.node, e.addr) && self.same_holder(known, view.id, e.addr))
                .map(|e| e.addr)
                .collect();
            if !gone.is_empty() {
                self.networks[i] = view.with(|v| remove(v, &gone));
            }
        }
        if let Some(id) = self.ingress_network() {
            let gone: BTreeSet<Ipv4Addr> = self
                .backend_lists()
                .flat_map(|list| common(list, &reported).into_iter().filter_map(move |addr| list.get(&addr)))
                .filter(|b| is_out(ended, id, b.node, b.addr) && self.same_holder(known, id, b.addr))
                .map(|b| b.addr)
                .collect();
            if !gone.is_empty() {
                let published = |v: &mut IngressView| {
                    v.ports.change_where(|p| has_any(&p.backends, &gone), |p| remove_all(&mut p.backends, &gone))
                };
                let routed = |v: &mut EntryView| {
                    v.routes.change_where(|r| has_any(&r.backends, &gone), |r| remove_all(&mut r.backends, &gone))
                };
                self.ingress = self.ingress.map(|view| view.with(published));
                self.entry = self.entry.map(|view| view.with(routed));
            }
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dataplane::{IngressBackend, IngressPort, OverlayEndpoint, ServiceView, SharedPart};
    use crate::entry::{BackendProtocol, Route, Rules};
    use crate::object::Network;
    use crate::spec::{NetworkSpec, Protocol};

    const A: Ipv4Addr = Ipv4Addr::new(10, 0, 1, 3);
    const B: Ipv4Addr = Ipv4Addr::new(10, 0, 1, 4);

    fn plane() -> DataPlane {
        let endpoint = |addr, node| OverlayEndpoint {
            addr,
            node: NodeId(node),
            task_name: format!("web.{node}"),
            container: None,
            aliases: Vec::new(),
            addr6: None,
        };
        let service =
            ServiceView { name: "web".into(), aliases: Vec::new(), vip: None, backends: [A, B].into(), ports: Vec::new() };
        let network = OverlayView {
            id: NetworkId(1),
            name: "net".into(),
            vni: 4097,
            subnet: crate::Ipv4Net::new(Ipv4Addr::new(10, 0, 1, 0), 24),
            gateway: Ipv4Addr::new(10, 0, 1, 1),
            more_subnets: Vec::new(),
            internal: false,
            encrypted: false,
            mtu: None,
            endpoints: [endpoint(A, 1), endpoint(B, 2)].into(),
            services: [service].into(),
            pairing: None,
        };
        let backend = |addr, node| IngressBackend { addr, node: NodeId(node), task: Some(TaskId(node)) };
        let port = IngressPort {
            protocol: Protocol::Tcp,
            published: 80,
            target: 8000,
            backends: [backend(A, 1), backend(B, 2)].into(),
            host_ip: None,
            prefer_local: false,
            counted: false,
        };
        let (subnet, gateway) = (crate::Ipv4Net::new(Ipv4Addr::new(10, 0, 0, 0), 24), Ipv4Addr::new(10, 0, 0, 1));
        let spec = NetworkSpec { ingress: true, ..NetworkSpec::default() };
        let (id, meta) = (NetworkId(9), crate::object::Meta::default());
        let shown = Network { id, meta, spec, subnet, gateway, vni: 4096, v6: None };
        DataPlane {
            networks: vec![SharedPart::new(network)],
            ingress: Some(SharedPart::new(IngressView {
                vni: 4096,
                subnet,
                ports: [port].into(),
                pairing: None,
                encrypted: false,
                mtu: None,
            })),
            shown: vec![SharedPart::new(shown)],
            ..DataPlane::default()
        }
    }

    fn report(node: u128, ended: &[(u128, Ipv4Addr)]) -> BTreeMap<NodeId, Gossip> {
        [(NodeId(node), Gossip { ended: ended.iter().map(|(n, a)| (NetworkId(*n), *a)).collect() })].into()
    }

    #[test]
    fn ended_tasks_are_removed_from_all_their_networks() {
        let left = plane().without(&report(1, &[(1, A), (9, A)]), &plane());
        let network = &left.networks[0];
        assert_eq!(network.endpoints.iter().map(|e| e.addr).collect::<Vec<_>>(), [B]);
        assert_eq!(network.services.first().unwrap().backends, [B].into());
        assert_eq!(left.ingress.unwrap().ports.first().unwrap().backends.iter().map(|b| b.addr).collect::<Vec<_>>(), [B]);
        // The same address on another network belongs to another endpoint.
        let left = plane().without(&report(1, &[(9, A)]), &plane());
        assert_eq!((left.networks[0].endpoints.len(), left.ingress.unwrap().ports.first().unwrap().backends.len()), (2, 1));
    }

    #[test]
    fn ended_tasks_are_removed_from_host_names() {
        let mut routed = plane();
        let backends = routed.ingress.take().expect("published").ports.first().unwrap().backends.iter().copied().collect();
        let route = Route {
            host: "app.test".into(),
            path: "/".into(),
            service: "web".into(),
            port: 8000,
            protocol: BackendProtocol::Http,
            redirects: true,
            rules: Rules::default(),
            backends,
        };
        routed.entry = Some(SharedPart::new(EntryView { routes: [route].into(), ..EntryView::default() }));
        let left = routed.clone().without(&report(1, &[(9, A)]), &routed);
        assert_eq!(left.ingress_backends().map(|b| b.addr).collect::<Vec<_>>(), [B]);
    }

    #[test]
    fn tasks_of_silent_nodes_get_no_requests_unless_they_are_the_last_ones() {
        let left = plane().avoiding(&[NodeId(1)].into());
        assert_eq!(left.networks[0].services.first().unwrap().backends, [B].into());
        assert_eq!(left.ingress_backends().map(|b| b.addr).collect::<Vec<_>>(), [B]);
        assert_eq!(left.networks[0].endpoints.len(), 2, "open connections keep their path");
        assert_eq!(plane().avoiding(&[NodeId(1), NodeId(2)].into()), plane());
    }

    #[test]
    fn reports_go_only_to_nodes_on_the_network() {
        let peer =
            |n| Peer { node: NodeId(n), addr: A, ingress_addr: B, wireguard: None, ipv6: None, path: Default::default() };
        let plane = DataPlane { peers: [peer(2), peer(3)].into(), ..plane() };
        let users = |network| plane.users_of([(NetworkId(network), A)].iter()).iter().map(|p| p.node.0).collect::<Vec<_>>();
        assert_eq!([users(1), users(9), users(5)], [vec![2], vec![2, 3], vec![]]);
    }

    #[test]
    fn reports_about_tasks_of_other_nodes_are_ignored() {
        assert_eq!(plane().without(&report(2, &[(1, A), (9, A)]), &plane()), plane());
        assert_eq!(plane().without(&report(1, &[]), &plane()), plane());
    }

    #[test]
    fn reports_do_not_apply_to_reused_addresses() {
        let mut new = plane();
        new.networks[0] = new.networks[0].with(|v| v.endpoints.change_each(|e| e.task_name.push_str(".new")));
        let both = report(1, &[(1, A), (9, A)]);
        let left = new.clone().without(&both, &plane());
        assert_eq!((left.networks[0].endpoints.len(), left.ingress.unwrap().ports.first().unwrap().backends.len()), (2, 1));
        new.ingress =
            new.ingress.map(|v| v.with(|v| v.ports.change_each(|p| p.backends.change_each(|b| b.task = Some(TaskId(7))))));
        assert_eq!(new.clone().without(&both, &plane()), new);
        // The same holds if the address was not in use when the report was made.
        let none = DataPlane { shown: plane().shown, ..DataPlane::default() };
        assert_eq!(plane().without(&both, &none), plane());
    }
}

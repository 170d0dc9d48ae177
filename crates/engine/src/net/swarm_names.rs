//! The DNS records of the services and endpoints on an overlay network. A changed task changes only its own records.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use skep_types::dataplane::{OverlayEndpoint, OverlayView, ServiceView};
use skep_types::list::{ItemChange, List};
use skep_types::net::Pairing;

use crate::dns::NetNames;

/// The records, with the inputs that they were computed from.
#[derive(Debug, Default)]
pub(super) struct SwarmNames {
    pairing: Option<Pairing>,
    services: List<ServiceView>,
    endpoints: List<OverlayEndpoint>,
    /// Names that belong to services, in lower case.
    reserved: BTreeSet<String>,
    pub(super) records: NetNames,
}

fn names_of(service: &ServiceView) -> impl Iterator<Item = &String> {
    [&service.name].into_iter().chain(&service.aliases)
}

/// Returns the names of a service's SRV records with their ports.
fn named_ports(service: &ServiceView) -> impl Iterator<Item = (String, u16)> {
    service.ports.iter().flat_map(move |(port, protocol, number)| {
        names_of(service).map(move |name| (format!("_{port}._{}.{name}", protocol.as_str()).to_ascii_lowercase(), *number))
    })
}

/// Returns the items after their changes, or before.
fn side<T>(changes: Vec<ItemChange<'_, T>>, is_after: bool) -> impl Iterator<Item = &T> {
    changes.into_iter().filter_map(move |(old, new)| if is_after { new } else { old })
}

impl SwarmNames {
    /// Updates the records. All of them are built again if the services themselves have changed.
    pub(super) fn follow(&mut self, view: &OverlayView, pairing: Option<Pairing>) {
        let is_same = |(old, new): &ItemChange<'_, ServiceView>| old.map(ServiceView::head) == new.map(ServiceView::head);
        if self.pairing != pairing || !self.services.changes(&view.services).iter().all(is_same) {
            *self = Self { pairing, ..Self::default() };
            view.services.iter().for_each(|service| self.add_service(service));
        }
        let services = std::mem::replace(&mut self.services, view.services.clone());
        let endpoints = std::mem::replace(&mut self.endpoints, view.endpoints.clone());
        // All removals come first, because an address can pass to another task.
        for is_present in [false, true] {
            for (old, new) in services.changes(&view.services).into_iter().filter_map(|(old, new)| old.zip(new)) {
                side(old.backends.changes(&new.backends), is_present).for_each(|addr| self.set_backend(new, *addr, is_present));
            }
            side(endpoints.changes(&view.endpoints), is_present).for_each(|endpoint| self.set_endpoint(endpoint, is_present));
        }
    }

    /// True if a name belongs to a service. Containers cannot take it.
    pub(super) fn is_reserved(&self, name: &str) -> bool {
        self.reserved.contains(&name.to_ascii_lowercase())
    }

    /// Returns an address in each family that the network has.
    fn both(&self, addr: Ipv4Addr) -> impl Iterator<Item = IpAddr> + use<> {
        [IpAddr::from(addr)].into_iter().chain(self.pairing.and_then(|pairing| pairing.to_v6(addr)).map(IpAddr::from))
    }

    /// Adds a service without its backends.
    fn add_service(&mut self, service: &ServiceView) {
        let vips: Vec<IpAddr> = service.vip.into_iter().flat_map(|vip| self.both(vip)).collect();
        for name in names_of(service) {
            let tasks = format!("tasks.{name}");
            self.records.add(name, vips.iter().copied());
            self.records.add(&tasks, []);
            self.reserved.extend([name.to_ascii_lowercase(), tasks.to_ascii_lowercase()]);
        }
        for (name, port) in named_ports(service) {
            self.records.services.entry(name).or_insert_with(|| (port, Arc::default()));
        }
        self.records.reverse.extend(vips.into_iter().map(|vip| (vip, service.name.clone())));
        self.services.put(service.head());
    }

    fn set_backend(&mut self, service: &ServiceView, addr: Ipv4Addr, is_present: bool) {
        for name in names_of(service) {
            self.set_name(&format!("tasks.{name}"), addr, is_present);
            if service.vip.is_none() {
                self.set_name(name, addr, is_present);
            }
        }
        for (name, port) in named_ports(service) {
            // Services with the same alias may give the same name to different ports.
            if let Some((_, tasks)) = self.records.services.get_mut(&name).filter(|record| record.0 == port) {
                let tasks = Arc::make_mut(tasks);
                if is_present {
                    tasks.insert(addr);
                } else {
                    tasks.remove(&addr);
                }
            }
        }
    }

    fn set_endpoint(&mut self, endpoint: &OverlayEndpoint, is_present: bool) {
        let short = endpoint.container.as_ref().map(|id| id.chars().take(12).collect::<String>());
        for name in [&endpoint.task_name].into_iter().chain(&endpoint.aliases).chain(&short) {
            if !self.is_reserved(name) {
                self.set_name(name, endpoint.addr, is_present);
            }
        }
        for addr in self.both(endpoint.addr) {
            if is_present {
                self.records.reverse.insert(addr, endpoint.task_name.clone());
            } else {
                self.records.reverse.remove(&addr);
            }
        }
    }

    fn set_name(&mut self, name: &str, addr: Ipv4Addr, is_present: bool) {
        let addresses = self.both(addr);
        if is_present {
            self.records.add(name, addresses);
            return;
        }
        let name = name.to_ascii_lowercase();
        let Some(known) = self.records.names.get_mut(&name).map(Arc::make_mut) else { return };
        for addr in addresses {
            known.remove(&addr);
        }
        if known.is_empty() && !self.reserved.contains(&name) {
            self.records.names.remove(&name);
        }
    }
}

#[cfg(test)]
mod tests {
    use skep_types::spec::Protocol;
    use skep_types::{Ipv4Net, NetworkId, NodeId};

    use super::*;

    /// Returns one of 32 networks: two bits for each of two tasks, and one for an alias.
    fn view(case: u8) -> OverlayView {
        let addr = |n: u8| Ipv4Addr::new(10, 0, 1, n);
        let tasks = [(addr(10), case & 3), (addr(11), (case >> 2) & 3)];
        let endpoint = |(addr, owner): &(Ipv4Addr, u8)| OverlayEndpoint {
            addr: *addr,
            node: NodeId(1),
            task_name: format!("t{owner}"),
            container: None,
            aliases: vec!["Shared".to_owned()],
        };
        let service = |n: u8| ServiceView {
            name: format!("s{n}"),
            aliases: if case >= 16 { vec!["shared".to_owned()] } else { Vec::new() },
            vip: (n == 2).then(|| addr(2)),
            backends: tasks.iter().filter(|(_, owner)| *owner == n).map(|(addr, _)| *addr).collect(),
            ports: vec![("http".to_owned(), Protocol::Tcp, 80)],
        };
        OverlayView {
            id: NetworkId(1),
            name: "net".to_owned(),
            vni: 4097,
            subnet: Ipv4Net::new(addr(0), 24),
            gateway: addr(1),
            more_subnets: Vec::new(),
            internal: false,
            encrypted: false,
            mtu: None,
            endpoints: tasks.iter().filter(|(_, owner)| *owner > 0).map(endpoint).collect(),
            services: [service(2), service(3)].into(),
            pairing: None,
        }
    }

    #[test]
    fn updated_records_equal_new_ones() {
        let after = |cases: &[u8]| {
            let mut names = SwarmNames::default();
            cases.iter().for_each(|case| names.follow(&view(*case), None));
            names.records
        };
        for (from, to) in (0..32).flat_map(|from| (0..32).map(move |to| (from, to))) {
            assert_eq!(after(&[from, to]), after(&[to]), "{from} to {to}");
        }
        let names = after(&[0b1111, 0b0010]).names;
        let sizes = ["s2", "tasks.s2", "s3", "t2", "t3"].map(|name| names.get(name).map(|addresses| addresses.len()));
        assert_eq!(sizes, [Some(1), Some(1), Some(0), Some(1), None]);
    }
}

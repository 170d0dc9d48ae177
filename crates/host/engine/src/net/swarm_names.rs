//! The DNS records of the services and endpoints on an overlay network. A changed task or service changes only its own records.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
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
    /// Those of them that a second service or an endpoint has claimed since all records were built.
    contested: BTreeSet<String>,
    pub(super) records: NetNames,
}

fn names_of(service: &ServiceView) -> impl Iterator<Item = &String> {
    [&service.name].into_iter().chain(&service.aliases)
}

/// Returns the names of a service's address records, in lower case.
fn claims(service: &ServiceView) -> BTreeSet<String> {
    names_of(service).map(|name| name.to_ascii_lowercase()).flat_map(|name| [format!("tasks.{name}"), name]).collect()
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
    /// Updates the records.
    pub(super) fn follow(&mut self, view: &OverlayView, pairing: Option<Pairing>) {
        if self.pairing != pairing || self.services.changes(&view.services).iter().any(|change| self.affects_others(*change)) {
            *self = Self { pairing, ..Self::default() };
        }
        let services = std::mem::replace(&mut self.services, view.services.clone());
        let endpoints = std::mem::replace(&mut self.endpoints, view.endpoints.clone());
        // All removals come first, because an address can pass to another task.
        for is_present in [false, true] {
            for change in services.changes(&view.services) {
                match change {
                    (Some(old), Some(new)) if old.head() == new.head() => {
                        side(old.backends.changes(&new.backends), is_present)
                            .for_each(|addr| self.set_backend(new, *addr, is_present));
                    }
                    (Some(old), _) if !is_present => self.remove_service(old),
                    (_, Some(new)) if is_present => self.add_service(new),
                    _ => {}
                }
            }
            side(endpoints.changes(&view.endpoints), is_present).for_each(|endpoint| self.set_endpoint(endpoint, is_present));
        }
    }

    /// True if a service takes or releases a name that others have, too. All records are then built again.
    fn affects_others(&self, (old, new): ItemChange<'_, ServiceView>) -> bool {
        if old.map(ServiceView::head) == new.map(ServiceView::head) {
            return false;
        }
        let [old, new] = [old, new].map(|service| service.map(claims).unwrap_or_default());
        !old.is_disjoint(&self.contested) || new.difference(&old).any(|name| self.records.names.contains_key(name))
    }

    /// True if a name belongs to a service. Containers cannot take it.
    pub(super) fn is_reserved(&self, name: &str) -> bool {
        self.reserved.contains(&name.to_ascii_lowercase())
    }

    /// Returns an address in each family that the network has. `own6` replaces the counterpart of the IPv4 address.
    fn both(&self, addr: Ipv4Addr, own6: Option<Ipv6Addr>) -> impl Iterator<Item = IpAddr> + use<> {
        let six = self.pairing.and_then(|pairing| own6.or_else(|| pairing.to_v6(addr)));
        [IpAddr::from(addr)].into_iter().chain(six.map(IpAddr::from))
    }

    fn add_service(&mut self, service: &ServiceView) {
        let vips: Vec<IpAddr> = service.vip.into_iter().flat_map(|vip| self.both(vip, None)).collect();
        for name in names_of(service) {
            self.records.add(name, vips.iter().copied());
        }
        for name in claims(service) {
            self.records.add(&name, []);
            self.contested.extend(self.reserved.replace(name));
        }
        for (name, port) in named_ports(service) {
            self.records.services.entry(name).or_insert_with(|| (port, Arc::default()));
        }
        self.records.reverse.extend(vips.into_iter().map(|vip| (vip, service.name.clone())));
        service.backends.iter().for_each(|addr| self.set_backend(service, *addr, true));
    }

    /// Removes a service without contested names.
    fn remove_service(&mut self, service: &ServiceView) {
        for name in claims(service) {
            self.records.names.remove(&name);
            self.reserved.remove(&name);
        }
        for (name, _) in named_ports(service) {
            self.records.services.remove(&name);
        }
        for vip in service.vip.map(|vip| self.both(vip, None)).into_iter().flatten() {
            self.records.reverse.remove(&vip);
        }
    }

    fn set_backend(&mut self, service: &ServiceView, addr: Ipv4Addr, is_present: bool) {
        for name in names_of(service) {
            self.set_name(&format!("tasks.{name}"), self.both(addr, None), is_present);
            if service.vip.is_none() {
                self.set_name(name, self.both(addr, None), is_present);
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
            if self.is_reserved(name) {
                self.contested.insert(name.to_ascii_lowercase());
            } else {
                self.set_name(name, self.both(endpoint.addr, endpoint.addr6), is_present);
            }
        }
        for addr in self.both(endpoint.addr, endpoint.addr6) {
            if is_present {
                self.records.reverse.insert(addr, endpoint.task_name.clone());
            } else {
                self.records.reverse.remove(&addr);
            }
        }
    }

    fn set_name(&mut self, name: &str, addresses: impl Iterator<Item = IpAddr>, is_present: bool) {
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

    /// Returns one of 64 networks: two bits for each of two tasks, one for an alias, and one for a missing service.
    fn view(case: u8) -> OverlayView {
        let addr = |n: u8| Ipv4Addr::new(10, 0, 1, n);
        let tasks = [(addr(10), case & 3), (addr(11), (case >> 2) & 3)];
        let endpoint = |(addr, owner): &(Ipv4Addr, u8)| OverlayEndpoint {
            addr: *addr,
            node: NodeId(1),
            task_name: format!("t{owner}"),
            container: None,
            aliases: vec!["Shared".to_owned()],
            addr6: None,
        };
        let service = |n: u8| ServiceView {
            name: format!("s{n}"),
            aliases: if case & 16 != 0 { vec!["shared".to_owned()] } else { Vec::new() },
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
            services: (2 + case / 32..=3).map(service).collect(),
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
        for (from, to) in (0..64).flat_map(|from| (0..64).map(move |to| (from, to))) {
            assert_eq!(after(&[from, to]), after(&[to]), "{from} to {to}");
        }
        let names = after(&[0b1111, 0b0010]).names;
        let sizes = ["s2", "tasks.s2", "s3", "t2", "t3"].map(|name| names.get(name).map(|addresses| addresses.len()));
        assert_eq!(sizes, [Some(1), Some(1), Some(0), Some(1), None]);
    }
}

//! Builds the DNS records of each container from the local containers and the data plane.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use skep_types::sharing::ContainerLink;

use super::core::{Core, GWBRIDGE};
use super::swarm_names::SwarmNames;
use super::{Sandbox, SandboxEndpoint};
use crate::dns::{DnsTable, NetNames, Upstream, read_dns};

impl Core {
    /// Updates the records of all resolvers.
    pub(super) fn refresh_tables(&self) {
        let mut networks = BTreeMap::new();
        for (id, resolver) in &self.resolvers {
            if let Some(sandbox) = self.sandboxes.get(id) {
                resolver.set(self.table_with(sandbox, &mut networks));
            }
        }
        self.swarm_names.borrow_mut().retain(|id, _| networks.contains_key(id));
    }

    /// Returns the records of a container.
    pub(super) fn table(&self, sandbox: &Sandbox) -> DnsTable {
        self.table_with(sandbox, &mut BTreeMap::new())
    }

    /// Returns the records of a container. `networks` keeps the names on each network for further containers.
    fn table_with(&self, sandbox: &Sandbox, networks: &mut BTreeMap<String, NetNames>) -> DnsTable {
        let joined = sandbox.endpoints.iter().filter(|e| e.network_name != GWBRIDGE || e.is_overlay());
        let names = |endpoint: &SandboxEndpoint| {
            let mut names = networks.entry(endpoint.network_id.clone()).or_insert_with(|| self.names(endpoint)).clone();
            if let Some(stack) = &sandbox.request.stack {
                stack.add_own(&mut names, &endpoint.aliases, &Vec::from_iter(endpoint.addresses()));
            }
            add_links(&endpoint.links, &mut names);
            names
        };
        DnsTable {
            networks: joined.map(names).collect(),
            upstream: self.upstream(sandbox),
            stack: sandbox.request.stack.clone(),
        }
    }

    /// Returns the names on the network of an endpoint.
    fn names(&self, endpoint: &SandboxEndpoint) -> NetNames {
        let mut kept = self.swarm_names.borrow_mut();
        let swarm = kept.entry(endpoint.network_id.clone()).or_default();
        match self.member.as_ref().zip(self.overlay_view(&endpoint.network_id)) {
            Some((member, view)) if endpoint.is_overlay() => {
                swarm.follow(view, if self.ipv6 { member.pairing(view).copied() } else { None });
            }
            _ => *swarm = SwarmNames::default(),
        }
        let mut names = NetNames { network: endpoint.network_name.clone(), ..swarm.records.clone() };
        for sandbox in self.sandboxes.values() {
            let on = sandbox.endpoints.iter().filter(|e| e.network_id == endpoint.network_id);
            for e in on {
                let short: String = sandbox.request.container_id.chars().take(12).collect();
                let own = [&sandbox.request.name, &short, &sandbox.request.hostname];
                // The names of a service are resolved by the data plane, which knows all tasks.
                for name in own.into_iter().chain(&e.aliases).filter(|n| !swarm.is_reserved(n)) {
                    names.add(name, e.addresses());
                }
                for address in e.addresses() {
                    names.reverse.entry(address).or_insert_with(|| sandbox.request.name.clone());
                }
            }
        }
        names
    }

    /// Returns the upstream servers of a container. On internal networks, only servers specified for the container are queried, and only
    /// from its own network: a query through the host could send data out of the internal network.
    fn upstream(&self, sandbox: &Sandbox) -> Vec<Upstream> {
        let upstream = |servers: Vec<IpAddr>, from_container| {
            let one = |ip| Upstream { server: SocketAddr::from((ip, 53)), from_container };
            servers.into_iter().map(one).collect()
        };
        if !sandbox.request.dns.servers.is_empty() {
            return upstream(sandbox.request.dns.servers.clone(), true);
        }
        if sandbox.request.is_isolated || !sandbox.endpoints.iter().any(|e| e.default_route) {
            return Vec::new();
        }
        // Read the file each time: it changes when the host moves to another network.
        upstream(read_dns(&self.config.resolv_conf).servers, false)
    }
}

/// Adds the further names that a container has chosen for others. They take precedence over the names that all containers can use.
fn add_links(links: &[ContainerLink], names: &mut NetNames) {
    let known = |link: &ContainerLink| names.names.get(&link.container.to_ascii_lowercase()).cloned();
    let found: Vec<_> = links.iter().filter_map(|link| Some((link.alias.to_ascii_lowercase(), known(link)?))).collect();
    names.names.extend(found);
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn links_name_known_containers_only() {
        let address = |last| IpAddr::from([10, 0, 0, last]);
        let mut names = NetNames::default();
        names.add("db", [address(2)]);
        names.add("store", [address(3)]);
        let link = |container: &str, alias: &str| ContainerLink { container: container.to_owned(), alias: alias.to_owned() };
        add_links(&[link("DB", "Store"), link("db", "data"), link("gone", "x")], &mut names);
        let found = |name: &str| names.names.get(name).map(|addresses| (**addresses).clone());
        assert_eq!([found("store"), found("data")], [Some(BTreeSet::from([address(2)])), Some(BTreeSet::from([address(2)]))]);
        assert_eq!(found("x"), None);
    }
}

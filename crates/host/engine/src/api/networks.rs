//! Networks of this host.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use async_trait::async_trait;
use skep_engine_api::{Networks, Result};
use skep_netplan::version::IpVersion;
use skep_types::container::NetworkJoin;
use skep_types::dataplane::DataPlane;
use skep_types::host::{Addressing, LocalNetworkInfo};
use skep_types::net::Subnet;
use skep_types::netreport::NetworkReport;
use skep_types::object::Network;
use skep_types::spec::{NetworkSpec, NodeLocalDriver};
use skep_types::{IpNet, Ipv4Net, Ipv6Net, NodeId, Time};

use super::LocalObjects;
use crate::error::{invalid, not_found};
use crate::net::{self, LocalNetwork, LocalNetworkSpec};

#[async_trait]
impl Networks for LocalObjects {
    async fn list(&self) -> Vec<LocalNetworkInfo> {
        let is_local = |n: &LocalNetwork| n.spec.swarm_id.is_empty();
        self.0.net.networks().await.into_iter().filter(is_local).map(info).collect()
    }

    async fn overlays(&self) -> Vec<Network> {
        let mut networks = self.0.net.overlays().await;
        networks.extend(self.0.net.networks().await.into_iter().filter_map(swarm_network));
        networks
    }

    async fn dataplane(&self) -> Option<DataPlane> {
        self.0.net.dataplane().await
    }

    async fn create(&self, network: LocalNetworkInfo) -> Result<String> {
        let defaults = self.0.net.default_options(&network.driver);
        let created = self.0.create_network(spec(with_defaults(network, &defaults)?)).await?;
        let attributes = [("name".to_owned(), created.name.clone()), ("type".to_owned(), created.driver.clone())];
        self.0.events.emit("network", "create", &created.id, attributes);
        Ok(created.id)
    }

    async fn remove(&self, target: &str) -> Result<()> {
        let network = self.0.net.network(target).await.map_err(|_| not_found(format!("network {target} not found")))?;
        self.0.remove_network(&network).await?;
        let attributes = [("name".to_owned(), network.name), ("type".to_owned(), network.driver)];
        self.0.events.emit("network", "destroy", &network.id, attributes);
        Ok(())
    }

    async fn connect(&self, network: &str, container: &str, join: NetworkJoin) -> Result<()> {
        self.0.connect(network, container, join).await
    }

    async fn disconnect(&self, network: &str, container: &str, force: bool) -> Result<()> {
        self.0.disconnect(network, container, force).await
    }

    async fn report(&self, probe: bool, managers: Vec<(NodeId, String)>) -> NetworkReport {
        self.0.net.report(probe, managers).await
    }
}

/// Option that enables or disables an address family if the request does not.
const ENABLE: [&str; 2] = ["com.docker.network.enable_ipv4", "com.docker.network.enable_ipv6"];

/// Adds the daemon's default options for the driver, and determines the address families.
fn with_defaults(mut network: LocalNetworkInfo, defaults: &BTreeMap<String, String>) -> Result<LocalNetworkInfo> {
    if network.config_from.is_empty() {
        for (key, value) in defaults {
            network.options.entry(key.clone()).or_insert_with(|| value.clone());
        }
    }
    let addressing = &mut network.addressing;
    for (key, family, usual) in [(ENABLE[0], &mut addressing.ipv4, true), (ENABLE[1], &mut addressing.ipv6, false)] {
        if family.is_some() {
            // The request takes precedence, so `inspect` must not show another value.
            network.options.remove(key);
            continue;
        }
        *family = Some(match network.options.get(key) {
            Some(text) => net::truth(text).ok_or_else(|| invalid(format!("driver-opt {key:?} is not a valid bool")))?,
            None => usual,
        });
    }
    Ok(network)
}

/// Converts a request, in which both address families are already determined.
fn spec(network: LocalNetworkInfo) -> LocalNetworkSpec {
    let mut spec = LocalNetworkSpec {
        name: network.name,
        driver: network.driver,
        no_ipv4: network.addressing.ipv4 == Some(false),
        ipv6: network.addressing.ipv6 == Some(true),
        ipam_driver: network.addressing.ipam_driver,
        ipam_options: network.addressing.ipam_options,
        internal: network.internal,
        attachable: network.attachable,
        options: network.options,
        labels: network.labels,
        config_only: network.config_only,
        config_from: network.config_from,
        ..LocalNetworkSpec::default()
    };
    for subnet in network.addressing.subnets {
        match subnet.net.addr {
            IpAddr::V4(addr) if spec.subnet.is_none() => {
                spec.subnet = Some(Ipv4Net::new(addr, subnet.net.prefix));
                spec.gateway = subnet.gateway.and_then(four);
                spec.ip_range = subnet.range.and_then(|range| Some(Ipv4Net::new(four(range.addr)?, range.prefix)));
                spec.auxiliary = subnet.auxiliary.into_iter().filter_map(|(name, addr)| Some((name, four(addr)?))).collect();
            }
            IpAddr::V6(addr) if spec.subnet6.is_none() => {
                spec.subnet6 = Some(Ipv6Net::new(addr, subnet.net.prefix));
                spec.gateway6 = subnet.gateway.and_then(six);
                spec.ip_range6 = subnet.range.and_then(|range| Some(Ipv6Net::new(six(range.addr)?, range.prefix)));
                spec.auxiliary6 = subnet.auxiliary.into_iter().filter_map(|(name, addr)| Some((name, six(addr)?))).collect();
            }
            _ => spec.more.push(subnet),
        }
    }
    spec
}

fn four(addr: IpAddr) -> Option<Ipv4Addr> {
    if let IpAddr::V4(addr) = addr { Some(addr) } else { None }
}

fn six(addr: IpAddr) -> Option<Ipv6Addr> {
    if let IpAddr::V6(addr) = addr { Some(addr) } else { None }
}

/// Returns the subnets of a configuration as requested: it has no addresses of its own.
fn requested(spec: &LocalNetworkSpec) -> Vec<Subnet> {
    let first = spec.subnet.map(|net| Subnet {
        net: net.into(),
        gateway: spec.gateway.map(IpAddr::from),
        range: spec.ip_range.map(IpNet::from),
        auxiliary: spec.auxiliary.iter().map(|(name, addr)| (name.clone(), IpAddr::from(*addr))).collect(),
    });
    let first6 = spec.subnet6.map(|net| Subnet {
        net: net.into(),
        gateway: spec.gateway6.map(IpAddr::from),
        range: spec.ip_range6.map(IpNet::from),
        auxiliary: spec.auxiliary6.iter().map(|(name, addr)| (name.clone(), IpAddr::from(*addr))).collect(),
    });
    first.into_iter().chain(first6).chain(spec.more.iter().cloned()).collect()
}

fn info(network: LocalNetwork) -> LocalNetworkInfo {
    let is_config = network.spec.config_only;
    let subnets = match is_config {
        true => requested(&network.spec),
        false => [IpVersion::V4, IpVersion::V6].into_iter().flat_map(|version| network.subnets(version)).collect(),
    };
    let has_ipv6 = network.v6.is_some() || is_config && network.spec.ipv6;
    LocalNetworkInfo {
        id: network.id,
        name: network.name,
        driver: network.driver,
        created: Time(i64::try_from(network.created).unwrap_or(0)),
        addressing: Addressing {
            ipv4: Some(!network.spec.no_ipv4),
            ipv6: Some(has_ipv6),
            subnets,
            ipam_driver: network.spec.ipam_driver,
            ipam_options: network.spec.ipam_options,
        },
        internal: network.spec.internal,
        attachable: network.spec.attachable,
        options: network.spec.options,
        labels: network.spec.labels,
        config_only: is_config,
        config_from: network.spec.config_from,
    }
}

/// Converts a network of the swarm that this host has created for itself. Returns `None` for a network of this host.
fn swarm_network(network: LocalNetwork) -> Option<Network> {
    let each_host = Some(NodeLocalDriver { driver: network.driver, config_from: network.spec.config_from });
    let spec = NetworkSpec { name: network.name, internal: network.spec.internal, each_host, ..NetworkSpec::default() };
    let mut out = Network::node_local(network.spec.swarm_id.parse().ok()?, spec);
    out.meta.created_at = Time(i64::try_from(network.created).unwrap_or(0));
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(list: &[(&str, &str)]) -> BTreeMap<String, String> {
        list.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn default_options_apply_unless_the_request_contains_them() {
        let defaults = pairs(&[("a", "1"), ("b", "1"), (ENABLE[1], "true")]);
        let requested = LocalNetworkInfo { options: pairs(&[("a", "2")]), ..LocalNetworkInfo::default() };
        let made = with_defaults(requested.clone(), &defaults).expect("valid");
        assert_eq!(made.options, pairs(&[("a", "2"), ("b", "1"), (ENABLE[1], "true")]));
        assert_eq!((made.addressing.ipv4, made.addressing.ipv6), (Some(true), Some(true)));
        let addressing = Addressing { ipv6: Some(false), ..Addressing::default() };
        let without = with_defaults(LocalNetworkInfo { addressing, ..requested.clone() }, &defaults).expect("valid");
        assert_eq!((without.addressing.ipv6, without.options.contains_key(ENABLE[1])), (Some(false), false));
        let based = LocalNetworkInfo { config_from: "c".to_owned(), ..requested };
        assert_eq!(with_defaults(based, &defaults).expect("valid").options, pairs(&[("a", "2")]));
        let wrong = with_defaults(LocalNetworkInfo::default(), &pairs(&[(ENABLE[0], "maybe")]));
        assert!(wrong.is_err_and(|e| e.message.contains("is not a valid bool")));
    }

    #[test]
    fn subnets_are_kept_in_order() {
        let subnets: Vec<Subnet> = ["10.1.0.0/24", "fd00:1::/64", "10.2.0.0/24", "fd00:2::/64"]
            .map(|text| Subnet::new(text.parse().expect("valid")))
            .into();
        let addressing = Addressing { subnets: subnets.clone(), ipv6: Some(true), ..Addressing::default() };
        let spec = spec(LocalNetworkInfo { addressing, ..LocalNetworkInfo::default() });
        assert_eq!((spec.more.len(), requested(&spec)), (2, subnets));
    }
}

//! Docker's protocols for plugins that provide networks (`NetworkDriver`) or their addresses (`IpamDriver`).

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use serde_json::{Value, json};
use skep_netplan::Mac;
use skep_netplan::version::IpVersion;
use skep_types::{IpNet, Ipv4Net, Ipv6Net};

use super::{PluginFault, Plugins};
use crate::net::{LocalNetwork, PluginLink, PluginPool, SandboxEndpoint};

/// Interface name of network drivers.
pub(super) const NETWORKS: &str = "NetworkDriver";
/// Interface name of IPAM drivers.
const ADDRESSES: &str = "IpamDriver";
/// Timeout of all calls. A container waits for them when it starts and ends.
const LIMIT: Duration = Duration::from_secs(30);
/// Option of a request for the gateway's address.
const GATEWAY: &str = "com.docker.network.gateway";

/// Response to a request for an address pool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Pool {
    pub(crate) id: String,
    pub(crate) net: IpNet,
    /// Gateway, if the plugin has chosen it.
    pub(crate) gateway: Option<IpAddr>,
}

fn text<'a>(value: &'a Value, key: &str) -> &'a str {
    value[key].as_str().unwrap_or_default()
}

/// Parses an address with or without a prefix length.
fn address(text: &str) -> Option<IpAddr> {
    text.split('/').next()?.parse().ok()
}

/// Converts a static route. Routes of type 1 have no next hop.
fn route(value: &Value) -> Option<(IpNet, Option<IpAddr>)> {
    let net: IpNet = text(value, "Destination").parse().ok()?;
    let hop = if value["RouteType"].as_u64() == Some(1) { None } else { address(text(value, "NextHop")) };
    Some((net.network(), hop))
}

impl Plugins {
    /// Lists the network drivers found by the last search.
    #[must_use]
    pub fn network_drivers(&self) -> Vec<String> {
        self.named(NETWORKS)
    }

    async fn network_call(&self, driver: &str, call: &str, body: Value) -> Result<Value, PluginFault> {
        self.call((driver, NETWORKS, "network"), &format!("NetworkDriver.{call}"), &body, LIMIT).await
    }

    async fn ipam_call(&self, driver: &str, call: &str, body: Value) -> Result<Value, PluginFault> {
        self.call((driver, ADDRESSES, "ipam"), &format!("IpamDriver.{call}"), &body, LIMIT).await
    }

    /// Creates a network. Fails if the driver's networks span several hosts: the managers do not support plugins.
    pub(crate) async fn create_network(&self, network: &LocalNetwork) -> Result<(), PluginFault> {
        let driver = &network.driver;
        let capabilities = self.network_call(driver, "GetCapabilities", json!({})).await?;
        if text(&capabilities, "Scope").eq_ignore_ascii_case("global") {
            let why = "its networks span several hosts, which is not built yet in Skep. Use an overlay network";
            return Err(PluginFault::Refused(format!("network plugin {driver}: {why}")));
        }
        let data = |version: IpVersion| -> Vec<Value> {
            let one = |subnet: skep_types::net::Subnet| {
                let with_prefix = |addr: IpAddr| IpNet { addr, prefix: subnet.net.prefix }.to_string();
                let auxiliary = subnet.auxiliary.iter().map(|(name, addr)| (name.clone(), with_prefix(*addr).into()));
                json!({
                    "AddressSpace": "LocalDefault", "Pool": subnet.net.to_string(),
                    "Gateway": subnet.gateway.map(with_prefix).unwrap_or_default(),
                    "AuxAddresses": auxiliary.collect::<serde_json::Map<_, _>>(),
                })
            };
            network.subnets(version).into_iter().map(one).collect()
        };
        let options = json!({
            "com.docker.network.enable_ipv4": !network.spec.no_ipv4, "com.docker.network.enable_ipv6": network.spec.ipv6,
            "com.docker.network.internal": network.spec.internal, "com.docker.network.generic": network.spec.options,
        });
        let (four, six) = (data(IpVersion::V4), data(IpVersion::V6));
        let body = json!({"NetworkID": network.id, "Options": options, "IPv4Data": four, "IPv6Data": six});
        self.network_call(driver, "CreateNetwork", body).await.map(drop)
    }

    pub(crate) async fn delete_network(&self, driver: &str, id: &str) -> Result<(), PluginFault> {
        self.network_call(driver, "DeleteNetwork", json!({"NetworkID": id})).await.map(drop)
    }

    /// Creates the link for a container. Returns the complete endpoint, and the Ethernet address that the link must get, if any.
    /// `netns` is the file of the container's namespace, and `mac` the requested Ethernet address.
    pub(crate) async fn join_network(
        &self,
        driver: &str,
        mut endpoint: SandboxEndpoint,
        options: &Value,
        netns: &str,
        mac: Option<Mac>,
    ) -> Result<(SandboxEndpoint, Option<Mac>), PluginFault> {
        let ids = json!({"NetworkID": endpoint.network_id, "EndpointID": endpoint.endpoint_id});
        let interface = json!({
            "Address": endpoint.net4().map(|net| net.to_string()).unwrap_or_default(),
            "AddressIPv6": endpoint.net6.map(|net| net.to_string()).unwrap_or_default(),
            "MacAddress": mac.map(|mac| mac.to_string()).unwrap_or_default(),
        });
        let mut body = ids.clone();
        (body["Options"], body["Interface"]) = (options.clone(), interface);
        let made = self.network_call(driver, "CreateEndpoint", body).await?;
        let made = &made["Interface"];
        // The driver chooses only what the request does not contain.
        if let (None, Ok(net)) = (endpoint.address, text(made, "Address").parse::<Ipv4Net>()) {
            (endpoint.address, endpoint.prefix) = (Some(net.addr), net.prefix);
        }
        if let (None, Ok(net)) = (endpoint.net6, text(made, "AddressIPv6").parse::<Ipv6Net>()) {
            endpoint.net6 = Some(net);
        }
        let mac = mac.or_else(|| text(made, "MacAddress").parse().ok());
        let mut body = ids;
        (body["SandboxKey"], body["Options"]) = (netns.into(), options.clone());
        let joined = match self.network_call(driver, "Join", body).await {
            Ok(joined) => joined,
            Err(fault) => {
                // Report the first error.
                let _ = self.leave_network(driver, &endpoint, false).await;
                return Err(fault);
            }
        };
        let gateway = |key: &str| address(text(&joined, key));
        endpoint.gateway = gateway("Gateway").and_then(|addr| if let IpAddr::V4(addr) = addr { Some(addr) } else { None });
        endpoint.gateway6 = gateway("GatewayIPv6").and_then(|addr| if let IpAddr::V6(addr) = addr { Some(addr) } else { None });
        let names = &joined["InterfaceName"];
        let routes: Vec<_> = joined["StaticRoutes"].as_array().into_iter().flatten().filter_map(route).collect();
        let is_default = |(net, _): &(IpNet, _)| net.prefix == 0;
        let leads = endpoint.gateway.is_some() || endpoint.gateway6.is_some() || routes.iter().any(is_default);
        endpoint.plugin = Some(PluginLink {
            driver: driver.to_owned(),
            link: text(names, "SrcName").to_owned(),
            prefix: text(names, "DstPrefix").to_owned(),
            needs_gateway: !leads && joined["DisableGatewayService"] != true,
            routes,
        });
        Ok((endpoint, mac))
    }

    /// Ends a container's connection to a network. `joined` is false if only its endpoint exists.
    pub(crate) async fn leave_network(
        &self,
        driver: &str,
        endpoint: &SandboxEndpoint,
        joined: bool,
    ) -> Result<(), PluginFault> {
        let ids = json!({"NetworkID": endpoint.network_id, "EndpointID": endpoint.endpoint_id});
        let left = if joined { self.network_call(driver, "Leave", ids.clone()).await.map(drop) } else { Ok(()) };
        self.network_call(driver, "DeleteEndpoint", ids).await.map(drop).and(left)
    }

    /// Requests an address pool. `requested` is the subnet of the request, if it contains one.
    pub(crate) async fn request_pool(
        &self,
        driver: &str,
        (requested, range): (Option<IpNet>, Option<IpNet>),
        options: &BTreeMap<String, String>,
        ipv6: bool,
    ) -> Result<Pool, PluginFault> {
        let spaces = self.ipam_call(driver, "GetDefaultAddressSpaces", json!({})).await?;
        let shown = |net: Option<IpNet>| net.map(|net| net.to_string()).unwrap_or_default();
        let body = json!({
            "AddressSpace": text(&spaces, "LocalDefaultAddressSpace"), "Pool": shown(requested), "SubPool": shown(range),
            "Options": options, "V6": ipv6,
        });
        let given = self.ipam_call(driver, "RequestPool", body).await?;
        let net = text(&given, "Pool").parse::<IpNet>().map_err(|e| {
            PluginFault::Broken(format!("ipam plugin {driver}: IpamDriver.RequestPool returned no subnet: {e}"))
        })?;
        let gateway = address(text(&given["Data"], GATEWAY));
        Ok(Pool { id: text(&given, "PoolID").to_owned(), net: net.network(), gateway })
    }

    pub(crate) async fn release_pool(&self, driver: &str, id: &str) -> Result<(), PluginFault> {
        self.ipam_call(driver, "ReleasePool", json!({"PoolID": id})).await.map(drop)
    }

    /// Requests an address, for a container or for the gateway. `None` lets the plugin choose.
    pub(crate) async fn request_address(
        &self,
        driver: &str,
        pool: &PluginPool,
        requested: Option<IpAddr>,
        for_gateway: bool,
    ) -> Result<IpAddr, PluginFault> {
        let options = if for_gateway { json!({"RequestAddressType": GATEWAY}) } else { json!({}) };
        let requested = requested.map(|addr| addr.to_string()).unwrap_or_default();
        let given = self
            .ipam_call(driver, "RequestAddress", json!({"PoolID": pool.id, "Address": requested, "Options": options}))
            .await?;
        address(text(&given, "Address")).filter(|addr| pool.net.contains(*addr)).ok_or_else(|| {
            let found = text(&given, "Address");
            PluginFault::Broken(format!(
                "ipam plugin {driver}: IpamDriver.RequestAddress returned {found:?}, which is not in {}",
                pool.net
            ))
        })
    }

    pub(crate) async fn release_address(&self, driver: &str, pool: &PluginPool, addr: IpAddr) -> Result<(), PluginFault> {
        self.ipam_call(driver, "ReleaseAddress", json!({"PoolID": pool.id, "Address": addr.to_string()})).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};

    use super::*;

    #[test]
    fn routes_and_addresses_of_plugins_are_parsed() {
        let hop = json!({"Destination": "10.7.0.0/16", "RouteType": 0, "NextHop": "10.1.0.1"});
        assert_eq!(route(&hop), Some(("10.7.0.0/16".parse().expect("valid"), Some(Ipv4Addr::new(10, 1, 0, 1).into()))));
        let direct = json!({"Destination": "fd00::5/64", "RouteType": 1, "NextHop": ""});
        assert_eq!(route(&direct), Some(("fd00::/64".parse().expect("valid"), None)));
        assert_eq!(route(&json!({"Destination": "x"})), None);
        assert_eq!(address("fd00::1/64"), Some(Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, 1).into()));
        assert_eq!(address(""), None);
    }
}

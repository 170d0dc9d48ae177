//! Requests to the network manager, and its results.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use skep_netplan::Mac;
use skep_netplan::facts::Parent;
use skep_netplan::sandbox::DNS_ADDR;
use skep_netplan::state::ChildKind;
use skep_netplan::version::IpVersion;
use skep_types::net::{Subnet, V6Range};
use skep_types::resolv_conf::HostDns;
use skep_types::sharing::ContainerLink;
use skep_types::spec::Protocol;
use skep_types::{IpNet, Ipv4Net, Ipv6Net};

use super::options;
use crate::dns::reachable_servers;

/// Specification of a local network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct LocalNetworkSpec {
    /// Name.
    pub name: String,
    /// Driver: `bridge` (the default), `macvlan`, `ipvlan`, or the name of a plugin.
    #[serde(default)]
    pub driver: String,
    /// Subnet; by default the next free one.
    #[serde(default)]
    pub subnet: Option<Ipv4Net>,
    /// Gateway; by default the first address.
    #[serde(default)]
    pub gateway: Option<Ipv4Addr>,
    /// Part of the subnet for automatically assigned addresses.
    #[serde(default)]
    pub ip_range: Option<Ipv4Net>,
    /// Reserved addresses by name. They are not assigned automatically.
    #[serde(default)]
    pub auxiliary: BTreeMap<String, Ipv4Addr>,
    /// True to prevent traffic to and from other networks.
    #[serde(default)]
    pub internal: bool,
    /// Attachable flag, stored for `inspect`.
    #[serde(default)]
    pub attachable: bool,
    /// Driver options, see [`super::options`].
    #[serde(default)]
    pub options: BTreeMap<String, String>,
    /// Labels.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// True to enable IPv6.
    #[serde(default)]
    pub ipv6: bool,
    /// IPv6 subnet; by default derived from the network ID.
    #[serde(default)]
    pub subnet6: Option<Ipv6Net>,
    /// IPv6 gateway; by default the first address.
    #[serde(default)]
    pub gateway6: Option<Ipv6Addr>,
    /// True for a configuration that other networks are based on.
    #[serde(default)]
    pub config_only: bool,
    /// Name of the configuration that provides all settings except the driver, `internal` and `attachable`. Empty for
    /// none.
    #[serde(default)]
    pub config_from: String,
    /// True for a network without IPv4.
    #[serde(default)]
    pub no_ipv4: bool,
    /// Part of the IPv6 subnet for automatically assigned addresses.
    #[serde(default)]
    pub ip_range6: Option<Ipv6Net>,
    /// Reserved IPv6 addresses by name. They are not assigned automatically.
    #[serde(default)]
    pub auxiliary6: BTreeMap<String, Ipv6Addr>,
    /// Subnets after the first one of each family.
    #[serde(default)]
    pub more: Vec<Subnet>,
    /// IPAM driver: empty for the built-in one, `null` for a network without addresses, or the name of a plugin.
    #[serde(default)]
    pub ipam_driver: String,
    /// Options of the IPAM driver.
    #[serde(default)]
    pub ipam_options: BTreeMap<String, String>,
    /// ID of the swarm network that this local network belongs to, which is also its own ID. Empty for local networks.
    #[serde(default)]
    pub swarm_id: String,
    /// True if a plugin provides the driver.
    #[serde(default)]
    pub plugin: bool,
    /// Address pools that the IPAM plugin has allocated for the subnets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pools: Vec<PluginPool>,
}

/// An address pool of an IPAM plugin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PluginPool {
    /// ID that the plugin has chosen.
    pub id: String,
    /// Subnet.
    pub net: IpNet,
}

/// A local network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalNetwork {
    /// ID: 64 hexadecimal digits, or 25 characters for a swarm network.
    pub id: String,
    /// Name.
    pub name: String,
    /// Driver: `bridge`, `macvlan`, `ipvlan`, `host`, or `null`, which configurations also have.
    pub driver: String,
    /// Creation time in nanoseconds since 1970.
    pub created: u64,
    /// First IPv4 subnet, if the network has IPv4.
    pub subnet: Option<Ipv4Net>,
    /// Gateway in this subnet. `None` if the bridge has no address.
    pub gateway: Option<Ipv4Addr>,
    /// Name of the bridge link (`bridge` only).
    pub link: String,
    /// Link shared by the containers (`macvlan` and `ipvlan` only).
    #[serde(default)]
    pub shared: Option<SharedLink>,
    /// Specification, as requested.
    pub spec: LocalNetworkSpec,
    /// IPv6 subnet and gateway, if IPv6 is enabled.
    #[serde(default)]
    pub v6: Option<V6Range>,
    /// Subnets after the first one of each family, with their gateways.
    #[serde(default)]
    pub more: Vec<Subnet>,
    /// Set if the user has created the link (`bridge` only).
    #[serde(default)]
    pub user_link: Option<UserLink>,
}

/// A bridge link that the user has created. It is never deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserLink {
    /// True if the link had no IPv4 address, so that Skep assigns the gateway's.
    pub assign: bool,
    /// The same for IPv6.
    pub assign6: bool,
}

impl LocalNetwork {
    /// Returns the subnets of one family with their gateways, in the order of their use.
    #[must_use]
    pub fn subnets(&self, version: IpVersion) -> Vec<Subnet> {
        let spec = &self.spec;
        let has_gateway = options::gateway_mode(&spec.options, version) != Some(options::GatewayOption::Isolated);
        let first = match version {
            IpVersion::V4 => self.subnet.map(|subnet| Subnet {
                net: subnet.into(),
                gateway: self.gateway.map(IpAddr::from),
                range: spec.ip_range.map(IpNet::from),
                auxiliary: spec.auxiliary.iter().map(|(name, addr)| (name.clone(), (*addr).into())).collect(),
            }),
            IpVersion::V6 => self.v6.map(|v6| Subnet {
                net: v6.subnet.into(),
                gateway: has_gateway.then(|| v6.gateway.into()),
                range: spec.ip_range6.map(IpNet::from),
                auxiliary: spec.auxiliary6.iter().map(|(name, addr)| (name.clone(), (*addr).into())).collect(),
            }),
        };
        let more = self.more.iter().filter(|subnet| IpVersion::of(subnet.net.addr) == version);
        first.into_iter().chain(more.cloned()).collect()
    }
}

/// A link shared by containers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedLink {
    /// Name of the link.
    pub link: String,
    /// Driver and mode.
    pub kind: ChildKind,
    /// How to create the link, if it did not exist before the network.
    pub made: Option<Parent>,
}

/// A published port of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishedPort {
    /// Protocol.
    pub protocol: Protocol,
    /// Host address; `0.0.0.0` and `::` stand for all addresses of their family.
    pub host_ip: IpAddr,
    /// True if a port published on `0.0.0.0` is also published for IPv6.
    #[serde(default)]
    pub both: bool,
    /// Host port; 0 to assign one automatically.
    pub host_port: u16,
    /// End of the range of acceptable host ports; 0 if only `host_port` is acceptable.
    #[serde(default)]
    pub host_port_end: u16,
    /// Container port.
    pub container_port: u16,
    /// True if other machines reach the port at the container's own address. Then there is no host port.
    #[serde(default)]
    pub routed: bool,
}

/// A container's request to join a network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct NetworkRequest {
    /// Name, ID or ID prefix of a local network, or the ID of an overlay network.
    pub network: String,
    /// IPv4 address: required on an overlay network, optional on a local one.
    #[serde(default)]
    pub address: Option<Ipv4Addr>,
    /// Aliases on this network.
    #[serde(default)]
    pub aliases: Vec<String>,
    /// Requested IPv6 address. On an overlay network, it must be the counterpart of the IPv4 address, or of none.
    #[serde(default)]
    pub address6: Option<Ipv6Addr>,
    /// Requested MAC address. `None` derives it from the IPv4 address, as is required on an overlay network.
    #[serde(default)]
    pub mac: Option<Mac>,
    /// Additional link-local addresses.
    #[serde(default)]
    pub link_local: Vec<IpAddr>,
    /// Options for the interface, see [`super::options`].
    #[serde(default)]
    pub driver_opts: BTreeMap<String, String>,
    /// The default route uses the network with the highest value.
    #[serde(default)]
    pub gateway_priority: i64,
    /// Further names for other containers on this network, which only this container can use.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<ContainerLink>,
    /// True if the network's IPAM plugin has reserved the addresses.
    #[serde(default)]
    pub reserved: bool,
    /// True if an overlay network takes the place of the default bridge, with its name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_default: bool,
}

/// DNS settings of a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct DnsOptions {
    /// Name servers; by default those of the host.
    #[serde(default)]
    pub servers: Vec<IpAddr>,
    /// Search domains.
    #[serde(default)]
    pub search: Vec<String>,
    /// Options of `resolv.conf`.
    #[serde(default)]
    pub options: Vec<String>,
}

/// Request for a container's network namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct SandboxRequest {
    /// Container ID, at least 12 characters.
    pub container_id: String,
    /// Container name, without a slash.
    pub name: String,
    /// Host name.
    pub hostname: String,
    /// Networks in order of priority. Without any, the namespace has only the loopback device.
    pub networks: Vec<NetworkRequest>,
    /// Address on the ingress network, for tasks of services with published ports.
    #[serde(default)]
    pub ingress_address: Option<Ipv4Addr>,
    /// Container ports on the ingress network.
    #[serde(default)]
    pub ingress_ports: Vec<(Protocol, u16)>,
    /// Ports published on this host.
    #[serde(default)]
    pub ports: Vec<PublishedPort>,
    /// DNS settings.
    #[serde(default)]
    pub dns: DnsOptions,
    /// IDs of the user namespace to which the network namespace belongs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ids: Option<skep_types::userns::IdRange>,
    /// True if the container's sysctls disable IPv6: it gets no IPv6 addresses.
    #[serde(default)]
    pub no_ipv6: bool,
    /// It opens connections only on its overlay networks, and resolves only their names.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_isolated: bool,
    /// The stack of a task, which decides the meaning of names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stack: Option<crate::dns::StackMember>,
}

/// A container's interface.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SandboxEndpoint {
    /// Network ID.
    pub network_id: String,
    /// Network name. For `docker_gwbridge`, this is its own name.
    pub network_name: String,
    /// Endpoint ID: 64 hexadecimal digits.
    pub endpoint_id: String,
    /// Interface name in the container.
    pub ifname: String,
    /// Name of the veth pair's host end; empty if the interface shares a link.
    pub veth: String,
    /// Name of the host's bridge; empty on other networks.
    #[serde(default)]
    pub bridge: String,
    /// Shared link of the host and the mode, for macvlan and ipvlan.
    #[serde(default)]
    pub share: Option<(String, ChildKind)>,
    /// Ethernet address.
    pub mac: Mac,
    /// IPv4 address, if the network has IPv4.
    pub address: Option<Ipv4Addr>,
    /// Prefix length of the IPv4 network.
    pub prefix: u8,
    /// Gateway of the network, used only with [`SandboxEndpoint::default_route`].
    pub gateway: Option<Ipv4Addr>,
    /// True if the default route uses this interface.
    pub default_route: bool,
    /// MTU in bytes.
    pub mtu: u32,
    /// Aliases on this network.
    #[serde(default)]
    pub aliases: Vec<String>,
    /// IPv6 address with the prefix length of the network.
    #[serde(default)]
    pub net6: Option<Ipv6Net>,
    /// IPv6 gateway; `None` on internal networks.
    #[serde(default)]
    pub gateway6: Option<Ipv6Addr>,
    /// Additional link-local addresses.
    #[serde(default)]
    pub link_local: Vec<IpNet>,
    /// Sysctls of the interface: paths below `/proc/sys` with their values.
    #[serde(default)]
    pub sysctls: Vec<(String, String)>,
    /// The default route uses the network with the highest value.
    #[serde(default)]
    pub priority: i64,
    /// Further names for other containers, as requested.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<ContainerLink>,
    /// The plugin's part, if a plugin provides the network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plugin: Option<PluginLink>,
}

/// Result of a network plugin for an interface.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PluginLink {
    /// Name of the plugin.
    pub driver: String,
    /// Name that the link had on the host. Empty if the plugin itself configures the container's namespace.
    pub link: String,
    /// First part of the interface's name in the container.
    pub prefix: String,
    /// True if the container reaches other networks only through `docker_gwbridge`.
    pub needs_gateway: bool,
    /// Routes through the interface: destination and next hop.
    pub routes: Vec<(IpNet, Option<IpAddr>)>,
}

impl SandboxEndpoint {
    /// Returns the addresses, IPv4 first.
    pub fn addresses(&self) -> impl Iterator<Item = IpAddr> + use<> {
        self.address.map(IpAddr::from).into_iter().chain(self.net6.map(|n| n.addr.into()))
    }

    /// Returns the IPv4 address with the prefix length of the network.
    #[must_use]
    pub fn net4(&self) -> Option<Ipv4Net> {
        self.address.map(|address| Ipv4Net::new(address, self.prefix))
    }

    /// True if the interface is on an overlay network.
    #[must_use]
    pub fn is_overlay(&self) -> bool {
        self.bridge.is_empty() && self.share.is_none() && self.plugin.is_none()
    }

    /// True if the interface leads to no other network, so that the container may need `docker_gwbridge`.
    #[must_use]
    pub fn needs_gateway(&self) -> bool {
        self.is_overlay() || self.plugin.as_ref().is_some_and(|plugin| plugin.needs_gateway)
    }
}

/// Name servers for containers on hosts without a usable one, as in Docker.
const DEFAULT_SERVERS: [Ipv4Addr; 2] = [Ipv4Addr::new(8, 8, 8, 8), Ipv4Addr::new(8, 8, 4, 4)];

/// A container's network namespace. It is stored with the container, so that the next daemon can adopt it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sandbox {
    /// The original request.
    pub request: SandboxRequest,
    /// File that the namespace is pinned to.
    pub netns: PathBuf,
    /// Interfaces in order.
    pub endpoints: Vec<SandboxEndpoint>,
    /// Published ports with their assigned host ports.
    pub ports: Vec<PublishedPort>,
    /// Port of the DNS resolver on 127.0.0.11 in the namespace. Without one, `resolv.conf` names the upstream servers.
    #[serde(default)]
    pub resolver: Option<u16>,
}

impl Sandbox {
    /// Returns the interface for incoming and outgoing IPv6 traffic: that of the IPv4 default route if it has an IPv6
    /// gateway, or the first one with the highest priority.
    #[must_use]
    pub fn outside6(&self) -> Option<&SandboxEndpoint> {
        let leads = |e: &&SandboxEndpoint| e.gateway6.is_some() && !e.is_overlay();
        let all = || self.endpoints.iter().filter(leads);
        // `max_by_key` returns the last of several maxima.
        all().find(|e| e.default_route).or_else(|| all().rev().max_by_key(|e| e.priority))
    }

    /// Returns the contents of the container's `resolv.conf`.
    #[must_use]
    pub fn resolv_conf(&self, host: &HostDns) -> String {
        let dns = &self.request.dns;
        let has_ipv6 = self.endpoints.iter().any(|e| e.net6.is_some());
        let servers: Vec<IpAddr> = if self.resolver.is_some() {
            vec![DNS_ADDR.into()]
        } else if dns.servers.is_empty() {
            reachable_servers(host).into_iter().filter(|ip| ip.is_ipv4() || has_ipv6).collect()
        } else {
            dns.servers.clone()
        };
        let servers = if servers.is_empty() { DEFAULT_SERVERS.map(IpAddr::from).to_vec() } else { servers };
        let mut out: String = servers.iter().map(|server| format!("nameserver {server}\n")).collect();
        let search = if dns.search.is_empty() { host.search.join(" ") } else { dns.search.join(" ") };
        if !search.is_empty() && search != "." {
            out.push_str(&format!("search {search}\n"));
        }
        let mut options = if dns.options.is_empty() { host.options.clone() } else { dns.options.clone() };
        if self.resolver.is_some() && !options.iter().any(|option| option.starts_with("ndots:")) {
            options.push("ndots:0".to_owned());
        }
        if !options.is_empty() {
            out.push_str(&format!("options {}\n", options.join(" ")));
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use skep_types::dataplane::DataPlane;

    use super::*;

    /// Records written by releases without IPv6 support.
    #[test]
    fn records_without_ipv6_fields_are_readable() {
        let sandbox = r#"{
            "request": {"container_id": "c", "name": "web", "hostname": "c", "networks": [{"network": "n", "address": "10.0.1.2"}],
                "ports": [{"protocol": "Tcp", "host_ip": "0.0.0.0", "host_port": 80, "container_port": 8000}],
                "dns": {"servers": ["192.0.2.1"]}},
            "netns": "/run/skep/netns/ct-c",
            "endpoints": [{"network_id": "n", "network_name": "net", "endpoint_id": "e", "ifname": "eth0", "veth": "v0c",
                "bridge": "br-n", "mac": [2, 66, 10, 0, 1, 2], "address": "10.0.1.2", "prefix": 24, "gateway": "10.0.1.1",
                "default_route": true, "mtu": 1500}],
            "ports": [{"protocol": "Tcp", "host_ip": "0.0.0.0", "host_port": 80, "container_port": 8000}]
        }"#;
        let read: Sandbox = serde_json::from_str(sandbox).expect("readable");
        assert_eq!((read.outside6(), read.endpoints[0].net6), (None, None));
        assert_eq!((read.ports[0].host_ip, read.ports[0].both), (Ipv4Addr::UNSPECIFIED.into(), false));
        assert_eq!(read.endpoints[0].addresses().collect::<Vec<_>>(), [IpAddr::from([10, 0, 1, 2])]);
        let network = r#"{"id": "n", "name": "net", "driver": "bridge", "created": 1, "subnet": {"addr": "10.0.1.0", "prefix": 24},
            "gateway": "10.0.1.1", "link": "br-n", "spec": {"name": "net"}}"#;
        let read: LocalNetwork = serde_json::from_str(network).expect("readable");
        assert_eq!((read.v6, read.spec.ipv6), (None, false));
        let plane = r#"{"ingress_addr": "10.0.0.2", "data_path_port": 4789,
            "peers": [{"node": "1111111111111111111111111", "addr": "192.0.2.2", "ingress_addr": "10.0.0.3"}], "networks": [],
            "ingress": {"vni": 4096, "subnet": {"addr": "10.0.0.0", "prefix": 24}, "ports": []}}"#;
        let read: DataPlane = serde_json::from_str(plane).expect("readable");
        let ipv6: Vec<_> = read.peers.iter().map(|p| &p.ipv6).collect();
        assert_eq!((ipv6, read.ingress.and_then(|view| view.pairing)), (vec![&None], None));
    }

    #[test]
    fn resolv_conf_has_only_servers_that_the_container_can_reach() {
        let mut sandbox = Sandbox {
            request: SandboxRequest::default(),
            netns: PathBuf::new(),
            endpoints: Vec::new(),
            ports: Vec::new(),
            resolver: None,
        };
        let servers = ["127.0.0.1", "10.0.0.1", "2001:db8::1"].map(|ip| ip.parse().expect("an address")).to_vec();
        let host = HostDns { servers, search: vec!["a.example".to_owned()], options: vec!["rotate".to_owned()] };
        assert_eq!(sandbox.resolv_conf(&host), "nameserver 10.0.0.1\nsearch a.example\noptions rotate\n");
        assert_eq!(sandbox.resolv_conf(&HostDns::default()), "nameserver 8.8.8.8\nnameserver 8.8.4.4\n");
        sandbox.resolver = Some(4000);
        let text = "nameserver 127.0.0.11\nsearch a.example\noptions rotate ndots:0\n";
        assert_eq!(sandbox.resolv_conf(&host), text);
    }
}

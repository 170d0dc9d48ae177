//! Networks of swarm scope.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr};

use serde::{Deserialize, Serialize};

use super::Labels;
use crate::{Ipv4Net, Ipv6Net};

/// Spec of a network of swarm scope.
#[derive(Debug, Clone, PartialEq, Eq, Default, Hash, Serialize, Deserialize)]
pub struct NetworkSpec {
    /// Unique name.
    pub name: String,
    /// Labels.
    #[serde(default)]
    pub labels: Labels,
    /// IPv4 subnet. `None` uses the next free subnet of the address pools.
    #[serde(default)]
    pub subnet: Option<Ipv4Net>,
    /// IPv4 gateway. `None` uses the first address of the subnet.
    #[serde(default)]
    pub gateway: Option<Ipv4Addr>,
    /// Range from which addresses are allocated automatically. `None` means the whole subnet. Containers may request
    /// addresses outside of this range.
    #[serde(default)]
    pub ip_range: Option<Ipv4Net>,
    /// Reserved addresses (`--aux-address`) by name. They are allocated only to containers that request them.
    #[serde(default)]
    pub auxiliary: BTreeMap<String, Ipv4Addr>,
    /// Further IPv4 subnets. Their addresses are allocated when the previous subnets are full.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub more_subnets: Vec<FurtherSubnet>,
    /// The network has no connection to the outside.
    #[serde(default)]
    pub internal: bool,
    /// Standalone containers may connect to the network.
    #[serde(default)]
    pub attachable: bool,
    /// This is the ingress network, which carries requests to published ports. A swarm has at most one.
    #[serde(default)]
    pub ingress: bool,
    /// Driver options, as given by the operator.
    #[serde(default)]
    pub options: BTreeMap<String, String>,
    /// Enable IPv6 in addition to IPv4.
    #[serde(default)]
    pub ipv6: bool,
    /// IPv6 subnet. `None` uses one from the swarm's unique local range (RFC 4193).
    #[serde(default)]
    pub subnet6: Option<Ipv6Net>,
    /// IPv6 gateway. `None` uses the first address of the subnet.
    #[serde(default)]
    pub gateway6: Option<Ipv6Addr>,
    /// Range from which IPv6 addresses are allocated automatically.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip_range6: Option<Ipv6Net>,
    /// Reserved IPv6 addresses by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub auxiliary6: BTreeMap<String, Ipv6Addr>,
    /// Options for the allocation of addresses. The built-in allocator has none, so they are only shown.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub ipam_options: BTreeMap<String, String>,
    /// Driver of a node-local network. Each host then allocates its own subnet and addresses. `None` for overlay
    /// networks.
    #[serde(default)]
    pub each_host: Option<NodeLocalDriver>,
}

/// A further IPv4 subnet of an overlay network. The fields correspond to those of [`NetworkSpec`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FurtherSubnet {
    /// Subnet.
    pub subnet: Ipv4Net,
    /// Gateway. `None` uses the first address of the subnet.
    #[serde(default)]
    pub gateway: Option<Ipv4Addr>,
    /// Range from which addresses are allocated automatically.
    #[serde(default)]
    pub ip_range: Option<Ipv4Net>,
    /// Reserved addresses by name.
    #[serde(default)]
    pub auxiliary: BTreeMap<String, Ipv4Addr>,
}

/// Driver settings of a node-local network: a network of swarm scope that each host creates independently, without a
/// connection between the hosts.
#[derive(Debug, Clone, PartialEq, Eq, Default, Hash, Serialize, Deserialize)]
pub struct NodeLocalDriver {
    /// Driver: `bridge`, `macvlan` or `ipvlan`.
    pub driver: String,
    /// Name of a network on each host that contains the configuration (`docker network create --config-only`). Empty if
    /// there is none.
    pub config_from: String,
}

impl NetworkSpec {
    /// Start of the names of auxiliary addresses that are reserved for the fixed addresses of services.
    pub const SERVICE_ADDRESS: &str = "service-";

    /// Returns true if traffic between nodes is encrypted.
    #[must_use]
    pub fn is_encrypted(&self) -> bool {
        self.options.contains_key(crate::wireguard::OPTION)
    }
}

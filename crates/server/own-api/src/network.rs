//! `network/dump` and `network/doctor`: the networks of a host in its kernel.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// The report of one host.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NetworkState {
    /// Null outside of a swarm.
    #[serde(rename = "NodeID")]
    pub node_id: Option<String>,
    /// Its address for traffic between nodes.
    pub addr: Option<String>,
    /// Max size of packets between nodes.
    #[serde(rename = "MTU")]
    pub mtu: u32,
    /// Functions of the kernel, and whether it has them.
    pub features: BTreeMap<String, bool>,
    /// Network namespaces.
    pub spaces: Vec<Namespace>,
    /// Names in DNS.
    pub names: Vec<DnsNames>,
    /// Results of the doctor.
    pub findings: Vec<NetworkFinding>,
}

/// The objects in a network namespace, each with its description.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Namespace {
    /// Name of the namespace.
    pub name: String,
    /// Interfaces.
    pub links: BTreeMap<String, String>,
    /// Entries of the neighbour tables.
    pub neighbours: BTreeMap<String, String>,
    /// Entries of the forwarding databases.
    pub forwarding: BTreeMap<String, String>,
    /// Elements of nftables' sets and maps.
    pub sets: BTreeMap<String, BTreeMap<String, String>>,
    /// Number of rules in each chain.
    pub chains: BTreeMap<String, usize>,
    /// Differences from the expected state.
    pub differences: Vec<String>,
}

/// The names that a container can resolve on a network.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DnsNames {
    /// The container.
    pub container: String,
    /// The network.
    pub network: String,
    /// Addresses by name.
    pub names: BTreeMap<String, Vec<IpAddr>>,
}

/// The result of one check.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NetworkFinding {
    /// `ok`, `note` or `fault`.
    pub level: String,
    /// The subject, for programs.
    pub about: String,
    /// ID of the other node, for checks of connections.
    pub peer: Option<String>,
    /// Description for people.
    pub text: String,
    /// Commands that repair it.
    pub commands: Vec<String>,
}

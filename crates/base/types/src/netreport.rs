//! Report on a host's network: kernel state, differences from the expected state, and findings. The host itself creates
//! the report; the API and `skep network doctor` display it.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use crate::NodeId;

/// Severity of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// No problem.
    Good,
    /// Information. Nothing fails because of it.
    Note,
    /// Something does not work, or will stop working.
    Fault,
}

impl Severity {
    /// Name in the report: `ok`, `note` or `fault`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Good => "ok",
            Self::Note => "note",
            Self::Fault => "fault",
        }
    }
}

/// A result of the network diagnostics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// Severity.
    pub level: Severity,
    /// Checked area: `tables`, `underlay`, `managers`, `firewall` or `kernel`.
    pub about: &'static str,
    /// The other node that the finding concerns, if any.
    pub peer: Option<NodeId>,
    /// Description with a recommended action.
    pub text: String,
    /// Commands that remove the cause, for one shell of root on the host.
    pub commands: Vec<String>,
}

/// State of a network namespace, limited to the objects that Skep manages.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NamespaceReport {
    /// Name: `host`, `ov-<network>` or `ct-<container>`.
    pub name: String,
    /// Description of each link, by name.
    pub links: BTreeMap<String, String>,
    /// Permanent neighbour entries: `address dev link` → Ethernet address.
    pub neighbours: BTreeMap<String, String>,
    /// Forwarding entries of VXLAN links: `address dev link` → address of the node.
    pub forwarding: BTreeMap<String, String>,
    /// Sets and maps in Skep's nftables tables: `family table set` → key → value.
    pub sets: BTreeMap<String, BTreeMap<String, String>>,
    /// Chains in Skep's nftables tables: `family table chain` → number of rules.
    pub chains: BTreeMap<String, usize>,
    /// Differences from the expected state, or the error that prevented reading the state.
    pub differences: Vec<String>,
}

/// Names that a container's DNS resolver knows on one network.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NamesReport {
    /// Id of the container.
    pub container: String,
    /// Name of the network.
    pub network: String,
    /// Addresses by name.
    pub names: BTreeMap<String, Vec<IpAddr>>,
}

/// State of a host's network.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NetworkReport {
    /// Node id of the host. `None` outside of a swarm.
    pub node: Option<NodeId>,
    /// Address of the host on the underlay network.
    pub addr: Option<Ipv4Addr>,
    /// MTU of the underlay network.
    pub mtu: u32,
    /// Kernel features, and whether they are available.
    pub features: BTreeMap<String, bool>,
    /// Network namespaces.
    pub spaces: Vec<NamespaceReport>,
    /// Names that the containers' DNS resolvers know.
    pub names: Vec<NamesReport>,
    /// Findings. Empty if only a dump was requested.
    pub findings: Vec<Finding>,
}

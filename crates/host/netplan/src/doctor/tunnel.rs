//! Checks of encrypted networks. A node has its tunnel only while it has a container on such a network, so probes go from a
//! container to those of other nodes.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use skep_types::NodeId;
use skep_types::netreport::Severity;

use super::Out;
use crate::facts::{EndpointNetwork, Facts};
use crate::host::tunnel::{inner_port, port};
use crate::state::Ns;

/// Max containers that are tried for each node. One is not enough, because it may have a firewall of its own.
const TARGETS: usize = 3;

/// The probes for the tunnels to other nodes, and their results.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TunnelCheck {
    /// Name of the WireGuard link.
    link: String,
    /// UDP port between the nodes, and the port inside the tunnel.
    ports: (u16, u16),
    /// The probes for each node that shares an encrypted network with this one.
    pub peers: BTreeMap<NodeId, TunnelProbes>,
}

/// The probes for the tunnel to one node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TunnelProbes {
    /// Namespaces of local containers, each with the address of a container on the other node.
    pub paths: Vec<(Ns, Ipv4Addr)>,
    /// True if none of these addresses has answered.
    pub is_silent: bool,
}

impl TunnelCheck {
    /// Chooses the probes.
    #[must_use]
    pub fn plan(facts: &Facts) -> Self {
        let Some(member) = &facts.member else { return Self::default() };
        let mut peers: BTreeMap<NodeId, TunnelProbes> = BTreeMap::new();
        for network in member.plane.networks.iter().filter(|network| network.encrypted) {
            let attach = EndpointNetwork::Overlay(network.id.to_string());
            let Some((container, _)) = facts.attached(&attach).next() else { continue };
            for endpoint in network.endpoints.iter().filter(|endpoint| endpoint.node != member.node) {
                let paths = &mut peers.entry(endpoint.node).or_default().paths;
                if paths.len() < TARGETS {
                    paths.push((container.ns.clone(), endpoint.addr));
                }
            }
        }
        Self { link: facts.instance.tunnel(), ports: (port(member), inner_port(member)), peers }
    }

    /// Adds the findings.
    pub(super) fn report(&self, out: &mut Out) {
        let (link, (outer, inner)) = (&self.link, self.ports);
        for (node, _) in self.peers.iter().filter(|(_, probes)| probes.is_silent) {
            let text = format!(
                "containers on encrypted networks do not answer. Allow UDP port {outer} between the nodes, and on both hosts UDP \
                 port {inner} on the link {link}"
            );
            out.of(*node, Severity::Fault, "underlay", text);
        }
        if !self.peers.is_empty() && self.peers.values().all(|probes| !probes.is_silent) {
            out.add(Severity::Good, "underlay", format!("containers on encrypted networks answer through UDP port {outer}"));
        }
    }
}

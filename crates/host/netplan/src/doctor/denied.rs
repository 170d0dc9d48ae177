//! Finds the published ports that the host's firewall denies by their number, as after `ufw deny 5432`. A policy or a rule for all ports does
//! not count: as in Docker, a published port needs no rule in the input chain.

use std::collections::BTreeSet;

use skep_types::spec::Protocol;

use super::{Obstacle, TracedPacket};
use crate::facts::DeniedPort;
use crate::version::IpVersion;

/// The packets to trace.
#[derive(Debug)]
pub struct DenialCheck(Vec<DeniedPort>);

impl DenialCheck {
    /// Chooses a packet for each port on each link.
    #[must_use]
    pub fn plan(ports: &BTreeSet<(Protocol, u16)>, links: &BTreeSet<String>) -> Self {
        let mut all = Vec::new();
        for &(protocol, port) in ports {
            for version in [IpVersion::V4, IpVersion::V6] {
                all.extend(links.iter().map(|link| DeniedPort { protocol, port, version, link: link.clone() }));
            }
        }
        Self(all)
    }

    /// Returns the packets, as the input chains would see them if the ports belonged to the host.
    #[must_use]
    pub fn packets(&self) -> Vec<TracedPacket> {
        let packet = |one: &DeniedPort| TracedPacket {
            protocol: one.protocol,
            port: Some(one.port),
            ..TracedPacket::incoming(one.version, &one.link)
        };
        self.0.iter().map(packet).collect()
    }

    /// Judges the obstacles of each packet. Exceptions for some clients are unknown here, so such a port is closed for all of them.
    #[must_use]
    pub fn denied(self, obstacles: &[Vec<Obstacle>]) -> BTreeSet<DeniedPort> {
        let traced = self.0.into_iter().zip(obstacles);
        traced.filter(|(_, found)| found.iter().any(|obstacle| obstacle.names_port)).map(|(port, _)| port).collect()
    }
}

//! Finds the published ports that the host's firewall denies by their number, as after `ufw deny 5432`. A policy or a rule for all ports does
//! not count: as in Docker, a published port needs no rule in the input chain.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use skep_types::spec::Protocol;

use super::{Obstacle, TracedPacket};
use crate::facts::DeniedPort;
use crate::version::IpVersion;

/// The packets to trace.
#[derive(Debug)]
pub struct DenialCheck(Vec<DeniedPort>);

impl DenialCheck {
    /// Chooses a packet for each port on each link, and one for each address of the link, which a rule may name.
    #[must_use]
    pub fn plan(ports: &BTreeSet<(Protocol, u16)>, links: &BTreeMap<String, Vec<IpAddr>>) -> Self {
        let mut all = Vec::new();
        for &(protocol, port) in ports {
            for version in [IpVersion::V4, IpVersion::V6] {
                for (link, addresses) in links {
                    let own = addresses.iter().copied().filter(|address| address.is_ipv4() == (version == IpVersion::V4));
                    let denied = |address| DeniedPort { protocol, port, version, link: link.clone(), address };
                    all.extend(own.map(Some).chain([None]).map(denied));
                }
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
            destination: one.address,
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

//! New connections to published ports of services that may have no task. The managers start such a service again when a client connects.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use skep_netplan::host::counted_port;
use skep_netplan::nft::Family;
use skep_netplan::version::IpVersion;
use skep_types::dataplane::DataPlane;
use skep_types::sync::lock;

use super::manager::blocking;
use super::{NetError, NetworkManager};

/// Interval between two readings, if there are such services. Clients repeat their first packet after a second.
const POLL: Duration = Duration::from_millis(250);

/// Number of new connections by family and port. `None` before the first reading.
#[derive(Debug, Default)]
pub(super) struct ConnectionCounts(Mutex<Option<BTreeMap<(Family, u16), u64>>>);

impl ConnectionCounts {
    /// Replaces the counts. Returns the ports with new connections since the last call.
    fn update(&self, counts: BTreeMap<(Family, u16), u64>) -> Vec<u16> {
        let mut known = lock(&self.0);
        let mut ports: Vec<u16> = match &*known {
            // Connections from before the start of this daemon.
            None => Vec::new(),
            Some(known) => {
                // A count starts again when its rule is replaced.
                let is_new = |key: &(Family, u16), count: u64| {
                    count > known.get(key).copied().filter(|last| *last <= count).unwrap_or(0)
                };
                counts.iter().filter(|(key, count)| is_new(key, **count)).map(|((_, port), _)| *port).collect()
            }
        };
        ports.sort_unstable();
        ports.dedup();
        *known = Some(counts);
        ports
    }
}

fn has_counted_ports(plane: &DataPlane) -> bool {
    plane.ingress.iter().flat_map(|view| &view.ports).any(|port| port.counted)
}

impl NetworkManager {
    /// Waits for new connections to published TCP ports whose connections are counted. Returns these ports.
    pub async fn connected_ports(&self) -> Vec<u16> {
        let mut planes = self.planes.subscribe();
        loop {
            planes.mark_unchanged();
            let is_needed = self.shown.get().plane.as_deref().is_some_and(has_counted_ports);
            while is_needed && !planes.has_changed().unwrap_or(true) {
                tokio::time::sleep(POLL).await;
                match self.read_connections().await {
                    Ok(ports) if !ports.is_empty() => return ports,
                    Ok(_) => {}
                    Err(error) => {
                        tracing::warn!(error = &error as &dyn std::error::Error, "network: cannot count connections");
                    }
                }
            }
            // Fails only if the network manager is dropped, together with this future.
            if !is_needed && planes.changed().await.is_err() {
                return Vec::new();
            }
        }
    }

    async fn read_connections(&self) -> Result<Vec<u16>, NetError> {
        let host = Arc::clone(&self.host);
        let has_ipv6 = self.has_ipv6();
        let counts = blocking(move || {
            let mut all = BTreeMap::new();
            for version in [IpVersion::V4, IpVersion::V6].into_iter().filter(|v| *v == IpVersion::V4 || has_ipv6) {
                let counts = host.counts(version.family())?;
                let ports = counts.into_iter().filter_map(|(chain, count)| Some((counted_port(&chain)?, count)));
                all.extend(ports.map(|(port, count)| ((version.family(), port), count)));
            }
            Ok(all)
        });
        Ok(self.connections.update(counts.await?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_connections_are_reported() {
        let counts = ConnectionCounts::default();
        let update = |four: u64, six: u64| {
            counts.update([((Family::Ip, 80), four), ((Family::Ip6, 80), six), ((Family::Ip, 81), 0)].into())
        };
        assert_eq!(update(5, 0), [0; 0], "from before the start");
        assert_eq!(update(5, 0), [0; 0]);
        assert_eq!(update(6, 1), [80]);
        assert_eq!(update(0, 1), [0; 0], "the rule was replaced");
        assert_eq!(update(1, 1), [80]);
        assert_eq!(counts.update([((Family::Ip, 90), 1)].into()), [90], "a new port");
    }
}

//! Events of the networks and volumes that a container uses while it runs.

use skep_netplan::state::ChildKind;
use skep_types::container::ContainerInfo;

use super::ContainerRecord;
use super::network::{DEFAULT, GWBRIDGE, mode};
use crate::Engine;
use crate::net::SandboxEndpoint;

impl Engine {
    /// Publishes the events `network connect` and `volume mount` of a container that is starting.
    pub(super) async fn publish_connected(&self, record: &ContainerRecord) {
        self.network_events("connect", record).await;
        self.volume_events("mount", &record.info);
    }

    /// Publishes the events `network disconnect` and `volume unmount` of a container that has ended.
    pub(super) async fn publish_disconnected(&self, record: &ContainerRecord) {
        self.network_events("disconnect", record).await;
        self.volume_events("unmount", &record.info);
    }

    async fn network_events(&self, action: &str, record: &ContainerRecord) {
        let container = &record.info.id;
        for endpoint in record.sandbox.iter().flat_map(|s| &s.endpoints).filter(|e| e.network_name != GWBRIDGE) {
            self.network_event(action, [&endpoint.network_id, &endpoint.network_name, driver(endpoint)], container);
        }
        // These two networks have no endpoints.
        let mode = mode(&record.info.host.network_mode);
        if matches!(mode, "host" | "none")
            && let Ok(network) = self.net.network(mode).await
        {
            self.network_event(action, [&network.id, &network.name, &network.driver], container);
        }
    }

    fn volume_events(&self, action: &str, info: &ContainerInfo) {
        for mount in info.mounts.iter().filter(|m| m.kind == "volume") {
            let driver = if mount.driver.is_empty() { "local" } else { &mount.driver };
            let mut attributes = vec![("container", info.id.clone()), ("driver", driver.to_owned())];
            if action == "mount" {
                attributes.extend([
                    ("destination", mount.destination.clone()),
                    ("propagation", String::new()),
                    ("read/write", mount.rw.to_string()),
                ]);
            }
            self.events.emit("volume", action, &mount.name, attributes.into_iter().map(|(key, value)| (key.to_owned(), value)));
        }
    }
}

/// Returns the driver of an endpoint's network.
fn driver(endpoint: &SandboxEndpoint) -> &'static str {
    match endpoint.share {
        Some((_, ChildKind::Macvlan(_))) => "macvlan",
        Some((_, ChildKind::Ipvlan(..))) => "ipvlan",
        None if endpoint.is_overlay() && endpoint.network_name != DEFAULT => "overlay",
        None => "bridge",
    }
}

//! Announces the addresses of new containers, because their neighbours may remember the Ethernet address of a former container with
//! the same address for a while.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use skep_host_api::net::NetHost;
use skep_netplan::{Mac, Ns};

use super::core::{Core, ns_of};
use super::manager::blocking;
use super::{Sandbox, SandboxEndpoint, options};

/// Default number of announcements, as in Docker.
const USUAL: u32 = 3;

/// Announcements for one interface.
pub(super) struct Announcement {
    ns: Ns,
    dev: String,
    mac: Mac,
    addresses: Vec<IpAddr>,
    count: u32,
    interval: Duration,
}

/// True if another interface with the same IPv4 address would have the same Ethernet address. Then other hosts have no new address to learn.
fn is_derived(endpoint: &SandboxEndpoint) -> bool {
    endpoint.net6.is_none() && endpoint.address.is_none_or(|address| endpoint.mac == Mac::of(address))
}

impl Core {
    /// Returns the announcements for a new container.
    pub(super) fn announcements(&self, sandbox: &Sandbox) -> Vec<Announcement> {
        let one = |endpoint: &SandboxEndpoint| {
            let network = self.networks.get(&endpoint.network_id)?;
            let (count, interval) = options::announcements(&network.spec.options);
            // ipvlan interfaces have the Ethernet address of the host.
            let count =
                if network.driver == "ipvlan" { 0 } else { count.unwrap_or(if is_derived(endpoint) { 0 } else { USUAL }) };
            (count > 0).then(|| Announcement {
                ns: ns_of(&sandbox.request.container_id),
                dev: endpoint.ifname.clone(),
                mac: endpoint.mac,
                addresses: endpoint.addresses().collect(),
                count,
                interval,
            })
        };
        sandbox.endpoints.iter().filter_map(one).collect()
    }
}

impl Announcement {
    /// Sends the announcements. Ends early if one cannot be sent: the container may have ended.
    pub(super) async fn send(self, host: Arc<dyn NetHost>) {
        let this = Arc::new(self);
        for index in 0..this.count {
            if index > 0 {
                tokio::time::sleep(this.interval).await;
            }
            let (this, host) = (Arc::clone(&this), Arc::clone(&host));
            if let Err(error) = blocking(move || Ok(host.announce(&this.ns, &this.dev, this.mac, &this.addresses)?)).await {
                tracing::debug!(error = &error as &dyn std::error::Error, "network: addresses were not announced");
                return;
            }
        }
    }
}

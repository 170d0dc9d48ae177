//! Gives the agent access to the network between the hosts.

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use skep_linux::underlay::{Floating, Probes, host_network};
use skep_node::Underlay;
use skep_types::sync::lock;
use skep_types::underlay::{FloatingClaim, HostNetwork, Probe, ProbeRound};

/// The network of the daemon's namespace.
pub(super) struct HostUnderlay {
    probes: Mutex<Probes>,
    floating: Arc<Mutex<Floating>>,
}

impl HostUnderlay {
    pub(super) fn new(probes: Probes) -> Self {
        Self { probes: Mutex::new(probes), floating: Arc::default() }
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> std::io::Result<T> + Send + 'static) -> Result<T, String> {
    tokio::task::spawn_blocking(work).await.map_err(|panic| panic.to_string())?.map_err(|error| error.to_string())
}

#[async_trait]
impl Underlay for HostUnderlay {
    fn probe(&self, round: &ProbeRound) -> Result<Vec<Probe>, String> {
        lock(&self.probes).exchange(round).map_err(|error| error.to_string())
    }

    async fn float(&self, claim: FloatingClaim) -> Result<(), String> {
        let floating = Arc::clone(&self.floating);
        blocking(move || lock(&floating).follow(claim)).await
    }

    async fn network(&self) -> Result<HostNetwork, String> {
        blocking(host_network).await
    }

    fn interfaces(&self) -> Vec<(String, Ipv4Addr)> {
        skep_linux::runtime::interface_addresses()
    }
}

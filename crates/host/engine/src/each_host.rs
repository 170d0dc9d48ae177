//! Swarm networks that each host creates for itself. A network is created before the first container that needs it, and
//! removed after the last one has ended. Must never remove a network that a container uses or is about to use.

use std::collections::BTreeSet;

use async_recursion::async_recursion as boxed;
use skep_types::container::ContainerState;
use skep_types::control::NodeLocalNetwork;
use tokio::sync::MutexGuard;

use crate::Engine;
use crate::error::{EngineError, Result};
use crate::net::{LocalNetwork, LocalNetworkSpec, NetError};

impl Engine {
    /// Creates the missing networks. None is removed while the returned guard is held, so keep it until the container
    /// has been created.
    ///
    /// # Errors
    /// This host lacks the configuration network (`--config-from`), a network of the same name exists, or the network
    /// cannot be created.
    pub async fn make_networks(&self, desired: &[NodeLocalNetwork]) -> Result<MutexGuard<'_, ()>> {
        let changing = self.each_host.lock().await;
        self.remove_unneeded().await;
        for network in desired {
            let id = network.id.to_string();
            if self.net.networks().await.iter().any(|n| n.id == id) {
                continue;
            }
            let spec = LocalNetworkSpec {
                name: network.name.clone(),
                driver: network.how.driver.clone(),
                internal: network.internal,
                config_from: network.how.config_from.clone(),
                swarm_id: id,
                ..LocalNetworkSpec::default()
            };
            match self.net.create_network(spec).await {
                Ok(_) => {}
                Err(e @ NetError::NoConfiguration(_)) => {
                    let EngineError { code, message, .. } = e.into();
                    let hint = format!("make it there with docker network create --config-only {}", network.how.config_from);
                    return Err(EngineError::new(code, format!("{message} on this host: {hint}")));
                }
                Err(e) => return Err(e.into()),
            }
        }
        Ok(changing)
    }

    /// Removes the networks that no container needs any more.
    #[boxed]
    pub async fn tidy_networks(&self) {
        let _changing = self.each_host.lock().await;
        self.remove_unneeded().await;
    }

    async fn remove_unneeded(&self) {
        let mut ours: Vec<LocalNetwork> = self.net.networks().await;
        ours.retain(|n| !n.spec.swarm_id.is_empty());
        if ours.is_empty() {
            return;
        }
        let mut needed = BTreeSet::new();
        for container in self.containers() {
            let record = container.record();
            needed.extend(record.places.iter().map(|place| place.held.network.to_string()));
            if !matches!(record.info.state, ContainerState::Exited | ContainerState::Dead) {
                needed.extend(record.networks.into_iter().map(|n| n.network));
            }
        }
        for network in ours.iter().filter(|n| !needed.contains(&n.id)) {
            if let Err(error) = self.net.remove_network(&network.id).await {
                // The next container that ends triggers another attempt.
                tracing::warn!(
                    network = network.name,
                    error = &error as &dyn std::error::Error,
                    "unused network could not be removed; will retry"
                );
            }
        }
    }
}

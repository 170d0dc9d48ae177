//! Plain containers (not tasks) on overlay networks, whose addresses the managers assign.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use skep_types::attach::{AttachmentRequest, HeldAddress};
use skep_types::container::NetworkJoin;
use skep_types::swarm_host::{DEFAULT_NETWORK, is_swarm_container};

use crate::Engine;
use crate::container::{Container, ContainerRecord, DEFAULT_BRIDGE, request_of};
use crate::error::{Code, EngineError, Result};
use crate::net::NetworkRequest;

/// An address that a container holds on an overlay network.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct OverlayAddress {
    /// The network as named by the user.
    pub asked: String,
    /// The address that the managers assigned.
    pub held: HeldAddress,
}

/// Max time to wait for the managers; Docker uses the same limit.
const WAIT: Duration = Duration::from_secs(20);

impl Engine {
    /// Resolves a network that a container joins. For a plain container on an overlay network, the managers assign the
    /// address. Local networks and tasks need no request.
    pub(crate) async fn resolve_network(
        &self,
        container: &Container,
        record: &ContainerRecord,
        join: &NetworkJoin,
    ) -> Result<NetworkRequest> {
        let request = request_of(join);
        let is_default = self.shares_default_network(record, join);
        if !is_default && (join.assigned || self.net.is_local(&request.network).await) {
            return Ok(request);
        }
        match self.request_address(container, record, join).await {
            Ok(held) => self.admitted(&held, NetworkRequest { is_default, ..request }).await,
            // The name may be an ID prefix of a local network. Containers that 0.2.0 has created have no default network.
            Err(e) if e.code == Code::NotFound => match self.net.network(&request.network).await {
                Ok(_) => Ok(request),
                Err(_) => Err(e),
            },
            Err(e) => Err(e),
        }
    }

    /// True if a container of the swarm socket gets the default network of all nodes instead of this host's bridge. Overlay networks
    /// can neither separate their containers nor give them a chosen MAC address.
    fn shares_default_network(&self, record: &ContainerRecord, join: &NetworkJoin) -> bool {
        is_swarm_container(&record.info.id, &record.info.config.labels)
            && request_of(join).network == DEFAULT_BRIDGE
            && join.mac.is_none()
            && self.net.has_icc()
    }

    /// Completes the request for a network to which the managers have admitted a container. Creates the network if each host
    /// has its own.
    pub(crate) async fn admitted(&self, held: &HeldAddress, request: NetworkRequest) -> Result<NetworkRequest> {
        let network = held.network.to_string();
        match &held.each_host {
            Some(own) => {
                // The network is not removed meanwhile, because the container's record refers to it.
                drop(self.make_networks(std::slice::from_ref(own)).await?);
                Ok(NetworkRequest { network, ..request })
            }
            // Other nodes derive the MAC address from the IPv4 address.
            None => Ok(NetworkRequest { network, address: Some(held.addr.addr), mac: None, ..request }),
        }
    }

    /// Requests an address on an overlay network and stores it in the container's record.
    pub(crate) async fn request_address(
        &self,
        container: &Container,
        record: &ContainerRecord,
        join: &NetworkJoin,
    ) -> Result<HeldAddress> {
        let short = container.id[..12].to_owned();
        let mut names = vec![record.info.name.clone(), short];
        names.extend([record.info.config.hostname.clone()].into_iter().filter(|h| !h.is_empty()));
        names.extend(join.aliases.iter().cloned());
        let mut seen = std::collections::BTreeSet::new();
        names.retain(|n| seen.insert(n.clone()));
        let mut network = join.network.clone();
        if self.shares_default_network(record, join) {
            // As on one host, the names of containers do not lead to the default network.
            (network, names) = (DEFAULT_NETWORK.to_owned(), vec![container.id[..12].to_owned()]);
        }
        // On a restart, use the ID of the network: the existing address can then be reused even if no manager is
        // reachable.
        let kept = record.places.iter().find(|p| p.asked == join.network).map(|p| p.held.network.to_string());
        let network = kept.unwrap_or(network);
        let request =
            AttachmentRequest { container: container.id.clone(), network, addr: join.address, names, addr6: join.address6 };
        let held = match tokio::time::timeout(WAIT, self.attachments.hold(request)).await {
            Ok(held) => held?,
            Err(_) => {
                let text = "attaching to network failed, make sure your network options are correct and check manager logs";
                return Err(EngineError::new(Code::Internal, format!("{text}: no manager answered within 20 s")));
            }
        };
        container.update(false, |r| {
            r.places.retain(|p| p.held.network != held.network);
            r.places.push(OverlayAddress { asked: join.network.clone(), held: held.clone() });
        })?;
        Ok(held)
    }

    /// Sends the current names of a container to the other nodes of all its overlay networks. Returns the first error.
    pub(crate) async fn renew_names(&self, container: &Container) -> Result<()> {
        let record = container.record();
        let mut result = Ok(());
        for place in &record.places {
            // The network of `--network` may have no settings of its own.
            let spellings = [place.asked.clone(), place.held.network.to_string()];
            let settings = record.networks.iter().find(|join| spellings.contains(&join.network)).cloned().unwrap_or_default();
            let join = NetworkJoin { network: place.asked.clone(), ..settings };
            result = result.and(self.request_address(container, &record, &join).await.map(drop));
        }
        result
    }

    /// Releases all addresses that a container holds on overlay networks.
    pub(crate) fn release_addresses(self: &Arc<Self>, container: &Container) {
        self.attachments.release(&container.id, None);
        let places = container.record().places;
        if places.is_empty() {
            return;
        }
        if let Err(e) = container.update(false, |r| r.places.clear()) {
            // The next daemon will restore the addresses, find that the container has ended, and release them.
            tracing::warn!(container = %container.id, error = %e, "released overlay addresses remain in the container's record");
        }
        if places.iter().any(|place| place.held.each_host.is_some()) {
            let engine = Arc::clone(self);
            tokio::spawn(async move { engine.tidy_networks().await });
        }
    }

    /// Disconnects a container from an overlay network on which it has lost its address.
    pub fn evict<'a>(self: &'a Arc<Self>, held: &'a HeldAddress, why: &'a EngineError) -> BoxFuture<'a, ()> {
        self.evict_from(held, why, false)
    }

    /// With `forget`, the container does not join the network at its next start either.
    fn evict_from<'a>(self: &'a Arc<Self>, held: &'a HeldAddress, why: &'a EngineError, forget: bool) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let network = held.network.to_string();
            tracing::warn!(container = %held.container, %network, error = %why, "disconnecting container from overlay network");
            let Ok(container) = self.find(&held.container) else { return };
            let _guard = container.ops.lock().await;
            if let Err(e) = self.leave_overlay(&container, &network, forget).await {
                tracing::warn!(container = %held.container, %network, error = %e, "container could not be disconnected from overlay network");
            }
        })
    }

    /// Disconnects all plain containers from the overlay networks of a swarm that this host has left.
    pub fn evict_all<'a>(self: &'a Arc<Self>) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let why = EngineError::new(Code::NotFound, "this host has left the swarm");
            for info in self.list() {
                let Ok(container) = self.find(&info.id) else { continue };
                for OverlayAddress { held, .. } in container.record().places {
                    self.attachments.release(&held.container, Some(held.network));
                    self.evict_from(&held, &why, true).await;
                }
            }
        })
    }
}

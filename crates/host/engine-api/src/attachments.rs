//! Addresses of plain containers (not tasks) on the overlay networks of a swarm.

use async_trait::async_trait;
use skep_types::NetworkId;
use skep_types::attach::{AttachmentRequest, HeldAddress};

use crate::Result;

/// Assigns addresses on overlay networks. The managers decide; the agent forwards the requests.
#[async_trait]
pub trait OverlayAttachments: Send + Sync + 'static {
    /// Requests an address for a container. Returns at once if the container already holds one. Dropping the future
    /// withdraws the request. Fails with the managers' error, or with 404 if this host is not part of a swarm.
    async fn hold(&self, desired: AttachmentRequest) -> Result<HeldAddress>;

    /// Releases a container's address on one network, or on all networks. If no manager is reachable, they are informed
    /// later.
    fn release(&self, container: &str, network: Option<NetworkId>);

    /// Restores the addresses that containers held before the daemon restarted.
    fn adopt(&self, held: &[HeldAddress]);
}

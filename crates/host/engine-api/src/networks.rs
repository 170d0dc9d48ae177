//! Calls on the networks of this host. The managers create and remove the networks of the swarm.

use async_trait::async_trait;
use skep_types::NodeId;
use skep_types::container::NetworkJoin;
use skep_types::dataplane::DataPlane;
use skep_types::host::LocalNetworkInfo;
use skep_types::netreport::NetworkReport;
use skep_types::object::Network;

use crate::Result;

/// Networks, identified by name, ID or a unique prefix of the ID.
#[async_trait]
pub trait Networks: Send + Sync + 'static {
    /// Returns the networks of this host.
    async fn list(&self) -> Vec<LocalNetworkInfo>;
    /// Returns the swarm's networks that are currently present on this host.
    async fn overlays(&self) -> Vec<Network>;
    /// Returns the network configuration that the managers sent last; `None` outside a swarm.
    async fn dataplane(&self) -> Option<DataPlane>;
    /// Creates a network and returns its ID. The ID and creation time in `network` are ignored.
    async fn create(&self, network: LocalNetworkInfo) -> Result<String>;
    /// Removes a network.
    async fn remove(&self, target: &str) -> Result<()>;
    /// Connects a container to a network of this host or of the swarm.
    async fn connect(&self, network: &str, container: &str, join: NetworkJoin) -> Result<()>;
    /// Disconnects a container from a network. `force` also removes the connection if the network or the container no longer exists.
    async fn disconnect(&self, network: &str, container: &str, force: bool) -> Result<()>;
    /// Compares the kernel's network state with the expected one. With `probe`, also checks whether other nodes and the given
    /// managers are reachable, and explains the findings.
    async fn report(&self, probe: bool, managers: Vec<(NodeId, String)>) -> NetworkReport;
}

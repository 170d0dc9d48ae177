//! The network `bridge` of all nodes, and the gateway that clients see.
//!
//! `bridge` is the overlay network [`DEFAULT_NETWORK`], which the engine of each node gives to the socket's containers in place of its own
//! bridge. Nothing answers at the gateway of an overlay network. Clients use a gateway to reach published ports, so they see an address
//! of their own host instead.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use skep_api::ApiState;
use skep_engine_api::Result;
use skep_state::Store;
use skep_types::Ipv4Net;
use skep_types::control::ControlRequest;
use skep_types::net::Subnet;
use skep_types::object::Network;
use skep_types::spec::NetworkSpec;
use skep_types::swarm_host::{DEFAULT_NETWORK, OWNER_LABEL};

use crate::links::Link;
use crate::protocol::Call;
use crate::{NodeServer, SwarmHost};

/// The name of the default network for clients.
pub(crate) const BRIDGE: &str = "bridge";
/// Longest prefix of a bridge's subnet that is shared with the default network. Each half then has room for the 1,023 ports of a bridge.
const MAX_SHARED_PREFIX: u8 = 21;

pub(crate) fn find(store: &Store) -> Option<&Arc<Network>> {
    store.network_by_name(DEFAULT_NETWORK)
}

/// Returns the upper half of a host's default bridge. The bridge assigns its lowest addresses, and containers have never reached other
/// machines in its subnet.
fn upper_half(bridge: &Subnet) -> Option<Ipv4Net> {
    let IpAddr::V4(last) = bridge.net.last() else { return None };
    let half = Ipv4Net::new(last, bridge.net.prefix + 1).network();
    let has_gateway = matches!(bridge.gateway, Some(IpAddr::V4(gateway)) if half.contains(gateway));
    (bridge.net.prefix <= MAX_SHARED_PREFIX && !has_gateway).then_some(half)
}

impl NodeServer {
    /// Returns the IPv4 subnet of one of this host's networks.
    async fn subnet_of(&self, name: &str) -> Option<Subnet> {
        let network = self.local.networks.list().await.into_iter().find(|network| network.name == name)?;
        network.addressing.subnets.into_iter().find(|subnet| subnet.net.addr.is_ipv4())
    }

    /// Returns an address at which this host and its containers reach the routing mesh. Most hosts have the same one.
    pub(crate) async fn gateway(&self) -> Option<Ipv4Addr> {
        for name in [BRIDGE, "docker_gwbridge"] {
            if let Some(IpAddr::V4(gateway)) = self.subnet_of(name).await.and_then(|subnet| subnet.gateway) {
                return Some(gateway);
            }
        }
        None
    }
}

impl SwarmHost {
    /// Returns the gateway for the clients of this view.
    pub(crate) async fn gateway(&self) -> Option<Ipv4Addr> {
        if self.client_gateway.is_some() { self.client_gateway } else { self.own.gateway().await }
    }

    /// Returns the API for the containers of a node.
    pub(crate) async fn seen_from(&self, node: skep_types::NodeId, link: &Link, app: &ApiState) -> ApiState {
        // If the tunnel is broken, no container uses this view.
        let client_gateway = link.call::<Option<Ipv4Addr>>(Call::Gateway).await.ok().flatten();
        let view = Arc::new(Self { client_gateway, client_node: Some(node), ..self.clone() });
        ApiState { containers: view.clone(), networks: view, ..app.clone() }
    }

    /// Creates the default network unless it exists.
    pub(crate) async fn provide_default_network(&self) -> Result<()> {
        if find(&*self.store()?).is_some() {
            return Ok(());
        }
        let spec = NetworkSpec {
            name: DEFAULT_NETWORK.to_owned(),
            labels: [(OWNER_LABEL.to_owned(), BRIDGE.to_owned())].into(),
            subnet: self.own.subnet_of(BRIDGE).await.as_ref().and_then(upper_half),
            attachable: true,
            ..NetworkSpec::default()
        };
        let Err(error) = self.write(ControlRequest::CreateNetwork { spec }).await else { return Ok(()) };
        // Another start may have been faster.
        find(&*self.current_store().await?).map(drop).ok_or(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_bridge_shares_its_subnet() {
        let half = |net: &str, gateway: &str| {
            let bridge = Subnet { gateway: gateway.parse().ok(), ..Subnet::new(net.parse().unwrap()) };
            upper_half(&bridge).map(|half| half.to_string())
        };
        assert_eq!(half("172.17.0.0/16", "172.17.0.1").as_deref(), Some("172.17.128.0/17"));
        assert_eq!(half("172.17.0.0/16", "172.17.255.254"), None);
        assert_eq!(half("192.168.9.0/24", "192.168.9.1"), None);
    }
}

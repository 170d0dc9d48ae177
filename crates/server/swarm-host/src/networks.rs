//! The networks of the swarm socket. Each is an attachable overlay network, also if the client has requested a bridge, so that its containers can
//! run on any node.

use std::net::Ipv4Addr;
use std::sync::Arc;

use async_trait::async_trait;
use skep_engine_api::{Containers, Networks, Result};
use skep_state::Store;
use skep_types::NodeId;
use skep_types::container::{ContainerInfo, CreateContainer, EndpointInfo, NetworkJoin};
use skep_types::control::{Code, ControlError, ControlRequest, ControlResponse};
use skep_types::dataplane::DataPlane;
use skep_types::host::{Addressing, LocalNetworkInfo};
use skep_types::netreport::NetworkReport;
use skep_types::object::Network;
use skep_types::sharing::other_container;
use skep_types::spec::NetworkSpec;
use skep_types::swarm_host::{DEFAULT_NETWORK, OWNER_LABEL};

use crate::default_network::{self, BRIDGE};
use crate::protocol::ContainerCall;
use crate::{Allowed, SwarmHost, denied, guard};

/// The networks that each node knows by name.
const PREDEFINED: [&str; 3] = [BRIDGE, "host", "none"];

/// Finds a network that clients may use, by its ID, its name or a unique prefix of its ID.
fn find(store: &Store, allowed: Allowed, target: &str) -> Result<Arc<Network>> {
    let by_prefix = || {
        let mut all = store.networks().filter(|network| network.id.to_string().starts_with(target));
        all.next().xor(all.next())
    };
    let found =
        target.parse().ok().and_then(|id| store.network(id)).or_else(|| store.network_by_name(target)).or_else(by_prefix);
    let network = found.ok_or_else(|| ControlError::new(Code::NotFound, format!("network {target} not found")))?;
    guard::network(allowed, store, network)?;
    Ok(Arc::clone(network))
}

/// Replaces the IDs with which the container was created by names, and hides the ingress network.
pub(crate) fn show_names(store: &Store, info: &mut ContainerInfo) {
    for text in info.networks.iter_mut().map(|join| &mut join.network).chain([&mut info.host.network_mode]) {
        if let Some(network) = text.parse().ok().and_then(|id| store.network(id)) {
            text.clone_from(&network.spec.name);
        }
    }
    info.endpoints.retain(|endpoint| store.ingress().is_none_or(|ingress| ingress.spec.name != endpoint.network));
}

/// Shows the gateway that answers, and one ID for the default network of all nodes.
pub(crate) fn show_endpoints(store: &Store, gateway: Option<Ipv4Addr>, endpoints: &mut [EndpointInfo]) {
    for endpoint in endpoints {
        if endpoint.network == BRIDGE
            && let Some(network) = default_network::find(store)
        {
            endpoint.network_id = network.id.to_string();
        }
        let network = endpoint.network_id.parse().ok().and_then(|id| store.network(id));
        if network.is_some_and(|network| !network.spec.internal && network.spec.each_host.is_none()) {
            endpoint.gateway = gateway.or(endpoint.gateway);
        }
    }
}

/// Finds a removed network among those of a container. A container that has never run has only its ID, so `force` accepts any name.
fn removed_network(store: &Store, joins: &[NetworkJoin], target: &str, force: bool) -> Option<String> {
    let all = || joins.iter().map(|join| &join.network);
    let is_removed = |text: &str| !PREDEFINED.contains(&text) && store.network_by_name(text).is_none();
    all().find(|text| *text == target).or_else(|| all().find(|text| force && is_removed(text))).cloned()
}

/// Replaces the network ID in a node's error with the name that the client used.
fn as_named(error: &ControlError, id: &str, name: &str) -> ControlError {
    ControlError::new(error.code, error.message.replace(id, name))
}

/// Shows a network like one of a single host. The owner label has the driver that the client has requested.
fn shown(network: &Network, gateway: Option<Ipv4Addr>) -> LocalNetworkInfo {
    let mut subnets = skep_api::subnets(network);
    // Clients compare a subnet that they have chosen with their configuration.
    let is_chosen = network.spec.subnet.is_some() && network.spec.name != DEFAULT_NETWORK;
    if !is_chosen
        && !network.spec.internal
        && let Some((subnet, gateway)) = subnets.first_mut().zip(gateway)
    {
        subnet.gateway = Some(gateway.into());
    }
    let NetworkSpec { name, mut labels, options, internal, .. } = network.spec.clone();
    LocalNetworkInfo {
        id: network.id.to_string(),
        name,
        created: network.meta.created_at,
        driver: labels.remove(OWNER_LABEL).filter(|driver| driver == "bridge").unwrap_or_else(|| "overlay".to_owned()),
        addressing: Addressing { subnets, ipv6: Some(network.v6.is_some()), ..Addressing::default() },
        internal,
        attachable: true,
        labels,
        options,
        ..LocalNetworkInfo::default()
    }
}

impl SwarmHost {
    async fn predefined(&self) -> Vec<LocalNetworkInfo> {
        let mut all = self.own.local.networks.list().await;
        all.retain(|network| PREDEFINED.contains(&network.name.as_str()));
        let gateway = self.gateway().await;
        let shared = default_network::find(&self.store().unwrap_or_default()).map(|network| shown(network, gateway));
        if let Some((bridge, shared)) = all.iter_mut().find(|network| network.name == BRIDGE).zip(shared) {
            (bridge.id, bridge.addressing) = (shared.id, shared.addressing);
        }
        all
    }

    /// Returns the text under which every node finds a network.
    async fn on_nodes(&self, target: &str) -> Result<String> {
        let name = match target {
            "" | "default" | "bridge" | "host" | "none" => target.to_owned(),
            // Until the first container starts, clients see the ID of this host's bridge.
            _ => match self
                .predefined()
                .await
                .into_iter()
                .chain(self.own.local.networks.list().await)
                .find(|network| network.id == target && PREDEFINED.contains(&network.name.as_str()))
            {
                Some(network) => network.name,
                None => self.look_up(|store| find(store, self.allowed, target)).await?.id.to_string(),
            },
        };
        guard::network_mode(self.allowed, &name)?;
        Ok(name)
    }

    pub(crate) async fn resolve_networks(&self, request: &mut CreateContainer) -> Result<()> {
        if other_container(&request.host.network_mode).is_some() {
            // Clients repeat the mode in this list.
            request.networks.retain(|join| join.network != request.host.network_mode);
        } else {
            request.host.network_mode = self.on_nodes(&request.host.network_mode).await?;
        }
        for join in &mut request.networks {
            join.network = self.on_nodes(&join.network).await?;
        }
        Ok(())
    }

    pub(crate) async fn create_network(&self, mut spec: NetworkSpec, driver: &str) -> Result<Arc<Network>> {
        guard::new_network(&spec)?;
        spec.attachable = true;
        spec.labels.insert(OWNER_LABEL.to_owned(), driver.to_owned());
        let created = match self.write(ControlRequest::CreateNetwork { spec }).await? {
            ControlResponse::Networks(mut created) => created.pop(),
            _ => None,
        };
        let network =
            created.ok_or_else(|| ControlError::new(Code::Internal, "create a network: unexpected answer from the leader"))?;
        self.network_event("create", &network);
        Ok(network)
    }

    fn network_event(&self, action: &str, network: &Network) {
        let LocalNetworkInfo { id, name, driver, .. } = shown(network, None);
        self.events.emit("network", action, &id, &[("name", &name), ("type", &driver)]);
    }
}

#[async_trait]
impl Networks for SwarmHost {
    async fn list(&self) -> Vec<LocalNetworkInfo> {
        let mut all = self.predefined().await;
        let gateway = self.gateway().await;
        let store = self.store().unwrap_or_default();
        all.extend(
            store
                .networks()
                .filter(|network| guard::network(self.allowed, &store, network).is_ok())
                .map(|network| shown(network, gateway)),
        );
        all
    }

    async fn create(&self, network: LocalNetworkInfo) -> Result<String> {
        if network.driver != "bridge" || network.config_only {
            return Err(guard::other_driver());
        }
        Ok(self.create_network(skep_api::overlay_for(network)?, "bridge").await?.id.to_string())
    }

    async fn remove(&self, target: &str) -> Result<()> {
        if let Some(network) = self.predefined().await.iter().find(|network| network.id == target) {
            return Err(denied(format!("{} is a pre-defined network and cannot be removed", network.name)));
        }
        let network = self.look_up(|store| find(store, self.allowed, target)).await?;
        guard::network_removal(&network)?;
        let (id, name) = (network.id.to_string(), &network.spec.name);
        let is_connected =
            |info: &ContainerInfo| info.pid != 0 && info.endpoints.iter().any(|endpoint| endpoint.network_id == id);
        if Containers::list(self).await?.iter().any(is_connected) {
            return Err(denied(format!("error while removing network: network {name} has active endpoints")));
        }
        // Nodes release the addresses of stopped containers in the background.
        self.settle(|store| store.attached(network.id).next().is_none()).await;
        self.write(ControlRequest::RemoveNetwork { target: id }).await?;
        self.network_event("destroy", &network);
        Ok(())
    }

    async fn connect(&self, network: &str, container: &str, join: NetworkJoin) -> Result<()> {
        let id = self.on_nodes(network).await?;
        let call = ContainerCall::Connect(Box::new(NetworkJoin { network: id.clone(), ..join }));
        let Err(error) = self.call_container::<()>(container, call).await else { return Ok(()) };
        // Docker has another status and text for overlay networks, but clients expect those for a bridge.
        if error.code == Code::Conflict
            && let Ok(info) = Containers::get(self, container).await
            && let Some(endpoint) = info.endpoints.iter().find(|endpoint| endpoint.network_id == id)
        {
            return Err(denied(format!("endpoint with name {} already exists in network {}", info.name, endpoint.network)));
        }
        Err(as_named(&error, &id, network))
    }

    async fn disconnect(&self, network: &str, container: &str, force: bool) -> Result<()> {
        let id = match self.on_nodes(network).await {
            Err(error) if error.code == Code::NotFound => {
                let joins = Containers::get(self, container).await?.networks;
                removed_network(&*self.store()?, &joins, network, force).ok_or(error)?
            }
            // Leaving needs no switch.
            Err(error) => self.store()?.network_by_name(network).ok_or(error)?.id.to_string(),
            Ok(id) => id,
        };
        let call = ContainerCall::Disconnect { network: id.clone(), force };
        self.call_container(container, call).await.map_err(|error| as_named(&error, &id, network))
    }

    async fn overlays(&self) -> Vec<Network> {
        Vec::new()
    }

    async fn dataplane(&self) -> Option<DataPlane> {
        None
    }

    async fn report(&self, _: bool, _: Vec<(NodeId, String)>) -> NetworkReport {
        NetworkReport::default()
    }
}

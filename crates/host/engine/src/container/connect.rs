//! `network connect` and `network disconnect`. Changes apply to a running container at once, and to a stopped one at
//! its next start.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use skep_archive::record::overwrite;
use skep_types::container::NetworkJoin;
use skep_types::swarm_host::is_swarm_container;

use super::network::{DEFAULT, check_default_bridge, endpoint_infos, mode, own_addresses, ports, request_of};
use super::{Container, ContainerRecord, etc};
use crate::dns::host_dns;
use crate::error::{Code, EngineError, Result, conflict, internal, invalid, not_found};
use crate::net::{LocalNetwork, Sandbox, SandboxEndpoint};
use crate::{Engine, uninterrupted};

/// Driver name of the swarm's overlay networks.
const OVERLAY: &str = "overlay";

/// Rejects networks that containers cannot join or leave, with Docker's texts. `verb` is `connect` or `disconnect`.
fn check_driver(driver: &str, mode: &str, verb: &str) -> Result<()> {
    if driver == "host" {
        return Err(invalid(match (verb, mode) {
            ("connect", _) => "cannot connect container to host network - container must be created in host network mode",
            (_, "host") => "cannot disconnect container from host network - container was created in host network mode",
            _ => "cannot disconnect container from host network",
        }));
    }
    if mode == "host" || super::shared::target(mode).is_some() {
        return Err(invalid(
            "container sharing network namespace with another container or host cannot be connected to any other network",
        ));
    }
    if driver == "null" || mode == "none" {
        return Err(invalid(
            "container cannot be connected to multiple networks with one of the networks in private (none) mode",
        ));
    }
    Ok(())
}

/// Returns the mode that restricts which networks a container can join. A container that has left the network `none` can join others.
fn restriction(record: &ContainerRecord) -> &str {
    match mode(&record.info.host.network_mode) {
        "none" if record.explicit => "",
        mode => mode,
    }
}

/// Returns all networks of a container, including the one selected with `--network`.
fn all(record: &ContainerRecord) -> Vec<NetworkJoin> {
    let mut all = record.networks.clone();
    let given = &record.info.host.network_mode;
    let own = mode(given);
    let named = all.iter().any(|n| mode(&n.network) == own);
    if !record.explicit && own != "none" && !named && (all.is_empty() || !given.is_empty()) {
        all.insert(0, NetworkJoin { network: own.to_owned(), ..NetworkJoin::default() });
    }
    all
}

/// Returns the networks of a container by name, as `inspect` shows them. `networks` are the networks of this host.
pub(crate) fn named_networks(record: &ContainerRecord, networks: &[LocalNetwork]) -> Vec<NetworkJoin> {
    let name = |join: &NetworkJoin| {
        let endpoint = record.info.endpoints.iter().find(|e| e.network_id == join.network).map(|e| &e.network);
        let name = endpoint.or_else(|| networks.iter().find(|n| n.id == join.network).map(|n| &n.name));
        name.map_or(mode(&join.network), String::as_str).to_owned()
    };
    // A container that shares the network of another one has none of its own.
    let own = all(record).into_iter().filter(|join| super::shared::target(&join.network).is_none());
    own.map(|join| NetworkJoin { network: name(&join), ..join }).collect()
}

/// Adds a network to those of a container. A stopped container that already joins the network gets the new settings.
fn put(container: &Container, networks: &mut Vec<NetworkJoin>, join: NetworkJoin, name: &str) -> Result<()> {
    match networks.iter_mut().find(|n| mode(&n.network) == name || n.network == join.network) {
        Some(_) if container.is_running() => {
            let container = container.info().name;
            return Err(crate::net::NetError::Connected { container, network: name.to_owned() }.into());
        }
        Some(existing) => *existing = join,
        None => networks.push(join),
    }
    Ok(())
}

impl Engine {
    /// True if the container joins a network that is not local to this host.
    pub(crate) async fn uses_remote_network(&self, container: &Container) -> bool {
        for join in all(&container.record()) {
            if !self.net.is_local(mode(&join.network)).await {
                return true;
            }
        }
        false
    }

    /// Connects a container to a local network, or to an overlay network if the managers assign an address.
    ///
    /// # Errors
    /// 400 and 403 with Docker's texts, 404 if the network or container does not exist, 500.
    pub fn connect<'a>(self: &'a Arc<Self>, network: &'a str, target: &'a str, join: NetworkJoin) -> BoxFuture<'a, Result<()>> {
        let engine = Arc::clone(self);
        let network = network.to_owned();
        let target = target.to_owned();
        Box::pin(uninterrupted(async move {
            let container = engine.find(&target)?;
            if !engine.net.is_local(&network).await {
                match engine.join_overlay(&container, &network, &join).await {
                    // The name may be an ID prefix of a local network.
                    Err(e) if e.code == Code::NotFound => {}
                    done => return done,
                }
            }
            engine.metrics.network("connect", engine.join_local(&container, &network, join)).await
        }))
    }

    async fn join_local(&self, container: &Container, network: &str, join: NetworkJoin) -> Result<()> {
        let network = self.net.network(network).await?;
        network.takes_containers()?;
        let _guard = container.ops.lock().await;
        let record = container.record();
        let mut networks = all(&record);
        if network.driver == "null" && networks.is_empty() && !container.is_running() {
            return store_networks(container, networks, None);
        }
        if matches!(network.name.as_str(), "bridge" | "host" | "none") {
            check_default_bridge(&join)?;
        }
        check_driver(&network.driver, restriction(&record), "connect")?;
        // For containers of the swarm socket, this name can stand for an overlay network.
        let by_name = network.name == DEFAULT && is_swarm_container(&record.info.id, &record.info.config.labels);
        let join = NetworkJoin { network: if by_name { &network.name } else { &network.id }.clone(), ..join };
        put(container, &mut networks, join.clone(), &network.name)?;
        let sandbox = match &record.sandbox {
            Some(_) if container.is_running() => {
                let request = self.resolve_network(container, &record, &join).await?;
                Some(self.connect_network(&container.id, request).await?)
            }
            _ => None,
        };
        let is_running = sandbox.is_some();
        store_networks(container, networks, sandbox)?;
        // A stopped container is connected when it starts.
        if is_running {
            self.network_event("connect", [&network.id, &network.name, &network.driver], &container.id);
        }
        Ok(())
    }

    async fn join_overlay(self: &Arc<Self>, container: &Container, network: &str, join: &NetworkJoin) -> Result<()> {
        let _guard = container.ops.lock().await;
        let record = container.record();
        check_driver(OVERLAY, restriction(&record), "connect")?;
        let mut networks = all(&record);
        let join = NetworkJoin { network: network.to_owned(), ..join.clone() };
        let refuse_twice = |target: &str| {
            let is_joined = record.places.iter().any(|p| p.asked == target || p.held.network.to_string() == target);
            if container.is_running() && is_joined {
                return Err(conflict(format!("{} is already attached to network {network}", record.info.name)));
            }
            Ok(())
        };
        // A request would replace the aliases of the existing connection. Only its answer reveals another spelling of the network.
        refuse_twice(network)?;
        let held = self.request_address(container, &record, &join).await?;
        let id = held.network.to_string();
        refuse_twice(&id)?;
        put(container, &mut networks, NetworkJoin { network: id.clone(), ..join.clone() }, network)?;
        let joined = match &record.sandbox {
            Some(_) if container.is_running() => match self.admitted(&held, request_of(&join)).await {
                Ok(request) => self.connect_network(&container.id, request).await.map(Some),
                Err(e) => Err(e),
            },
            _ => Ok(None),
        };
        if !matches!(joined, Ok(Some(_))) {
            // A stopped container requests an address again when it starts.
            self.attachments.release(&container.id, Some(held.network));
            container.update(false, |r| r.places.retain(|p| p.held.network != held.network))?;
        }
        let sandbox = joined?;
        let on = sandbox.iter().flat_map(|s| &s.endpoints).find(|e| e.network_id == id);
        let name = on.map_or(network, |e| &e.network_name).to_owned();
        let is_running = sandbox.is_some();
        store_networks(container, networks, sandbox)?;
        if is_running {
            let driver = held.each_host.as_ref().map_or(OVERLAY, |own| &own.how.driver);
            self.network_event("connect", [&id, &name, driver], &container.id);
        }
        Ok(())
    }

    /// Disconnects a container from a network. `force` also removes the connection if the network or the container no longer exists.
    ///
    /// # Errors
    /// 400, 404 if the network or container does not exist or they are not connected, 500.
    pub fn disconnect<'a>(self: &'a Arc<Self>, network: &'a str, target: &'a str, force: bool) -> BoxFuture<'a, Result<()>> {
        let engine = Arc::clone(self);
        let network = network.to_owned();
        let target = target.to_owned();
        Box::pin(uninterrupted(async move {
            let container = match engine.find(&target) {
                Err(missing) if force => return engine.remove_endpoint(&network, &target).await.unwrap_or(Err(missing)),
                found => found?,
            };
            let _guard = container.ops.lock().await;
            let record = container.record();
            if let Some(id) = record.overlay(&network) {
                if record.networks.iter().any(|n| n.assigned && n.network == id) {
                    let text =
                        format!("container {} is a task of the swarm, which stays on its service's networks", container.id);
                    return Err(EngineError::new(Code::PermissionDenied, text));
                }
                return engine.leave_overlay(&container, &id, true).await;
            }
            engine.leave_local(&container, record, &network, force).await
        }))
    }

    /// Removes the endpoint of a container that no longer exists. Returns `None` if there is none.
    async fn remove_endpoint(&self, network: &str, container: &str) -> Option<Result<()>> {
        let sandboxes = self.net.sandboxes().await;
        let sandbox = sandboxes.iter().find(|s| s.request.container_id == container || s.request.name == container)?;
        let endpoint = sandbox.endpoints.iter().find(|e| e.network_id == network || e.network_name == network)?;
        let removed = self.net.disconnect(&sandbox.request.container_id, &endpoint.network_id).await;
        Some(removed.map(drop).map_err(EngineError::from))
    }

    async fn leave_local(&self, container: &Container, record: ContainerRecord, network: &str, force: bool) -> Result<()> {
        let mut networks = all(&record);
        let count = networks.len();
        let network = match self.net.network(network).await {
            Ok(network) => network,
            Err(e) if container.is_running() && !force => return Err(e.into()),
            Err(e) => {
                // The network has been removed, but the container would still try to join it at its next start.
                let endpoint = record.info.endpoints.iter().find(|e| e.network == network || e.network_id == network);
                let id = endpoint.map_or(network, |e| &e.network_id);
                networks.retain(|n| n.network != network && n.network != id);
                return if networks.len() < count { store_networks(container, networks, None) } else { Err(e.into()) };
            }
        };
        if network.driver == "null" && networks.is_empty() {
            return store_networks(container, networks, None);
        }
        check_driver(&network.driver, restriction(&record), "disconnect")?;
        networks.retain(|n| mode(&n.network) != network.name && n.network != network.id);
        if networks.len() == count {
            return Err(not_found(format!("container {} is not connected to network {}", container.id, network.name)));
        }
        let sandbox = match &record.sandbox {
            Some(_) if container.is_running() => Some(self.disconnect_network(container, &network.id).await?),
            _ => None,
        };
        store_networks(container, networks, sandbox)?;
        self.network_event("disconnect", [&network.id, &network.name, &network.driver], &container.id);
        Ok(())
    }

    /// Disconnects a container from an overlay network. With `forget`, it does not join the network at its next start
    /// either. The caller must hold the container's `ops` lock.
    pub(crate) async fn leave_overlay(&self, container: &Container, id: &str, forget: bool) -> Result<()> {
        let record = container.record();
        let on = record.sandbox.iter().flat_map(|s| &s.endpoints).find(|e| e.network_id == id);
        let name = on.map_or(id, |e| &e.network_name).to_owned();
        let sandbox = match on {
            Some(_) if container.is_running() => Some(self.net.disconnect(&container.id, id).await?),
            _ => None,
        };
        let mut networks = all(&record);
        if forget {
            // The user may have named the network by a part of its ID.
            let asked = record.places.iter().find(|p| p.held.network.to_string() == id).map(|p| &p.asked);
            networks.retain(|n| n.network != name && n.network != id && Some(&n.network) != asked);
        }
        store_networks(container, networks, sandbox)?;
        self.attachments.release(&container.id, id.parse().ok());
        container.update(false, |r| r.places.retain(|p| p.held.network.to_string() != id))?;
        let own = record.places.iter().find(|p| p.held.network.to_string() == id).and_then(|p| p.held.each_host.as_ref());
        self.network_event("disconnect", [id, &name, own.map_or(OVERLAY, |own| &own.how.driver)], &container.id);
        if own.is_some() {
            self.tidy_networks().await;
        }
        Ok(())
    }

    pub(super) fn network_event(&self, action: &str, [id, name, driver]: [&str; 3], container: &str) {
        let attributes = [("container", container), ("name", name), ("type", driver)];
        let attributes = attributes.map(|(k, v)| (k.to_owned(), v.to_owned()));
        self.events.emit("network", action, id, attributes);
    }
}

impl ContainerRecord {
    /// Finds the ID of a swarm network that the container is connected to, by name or ID.
    fn overlay(&self, network: &str) -> Option<String> {
        let is_held = |id: &String| self.places.iter().any(|place| place.held.network.to_string() == *id);
        let is_assigned = |id: &String| self.networks.iter().any(|join| join.assigned && join.network == *id);
        let of_swarm = |e: &&SandboxEndpoint| e.is_overlay() || is_held(&e.network_id) || is_assigned(&e.network_id);
        let mut endpoints = self.sandbox.iter().flat_map(|s| &s.endpoints).filter(of_swarm);
        let on = endpoints.find(|e| e.network_id == network || e.network_name == network);
        on.map(|e| e.network_id.clone())
    }
}

/// Stores a container's networks in its record, and updates its files in `/etc`.
fn store_networks(container: &Container, networks: Vec<NetworkJoin>, sandbox: Option<Sandbox>) -> Result<()> {
    if let Some(sandbox) = &sandbox {
        let former = container.record().sandbox;
        let dir = container.etc();
        let before = former.as_ref().map(own_addresses).unwrap_or_default();
        let names = etc::own_names(&container.info(), &sandbox.request.hostname);
        let hosts = rewrite(&dir.join("hosts"), &names, &before, &own_addresses(sandbox));
        let host = host_dns();
        let former = former.map(|former| former.resolv_conf(&host)).unwrap_or_default();
        let resolver = super::name_servers::update(&dir, former, &sandbox.resolv_conf(&host));
        if let Err(e) = hosts.and(resolver) {
            tracing::warn!(container = %container.id, error = %e, "the container's /etc files could not be updated after a network change");
        }
    }
    let done = container.update(true, |r| {
        r.networks = networks;
        r.explicit = true;
        if let Some(sandbox) = sandbox {
            r.info.endpoints = endpoint_infos(&sandbox);
            r.info.ports = ports(&sandbox);
            r.sandbox = Some(sandbox);
        }
    });
    done.map_err(|e| internal("record the networks", e))
}

/// Replaces the lines with the container's own addresses in its hosts file. Other lines are kept, because the user may
/// have added them.
fn rewrite(path: &Path, names: &str, before: &[IpAddr], now: &[IpAddr]) -> std::io::Result<()> {
    let text = std::fs::read_to_string(path)?;
    let line = |a: &IpAddr| format!("{a}\t{names}");
    let gone: Vec<String> = before.iter().filter(|a| !now.contains(a)).map(line).collect();
    let mut lines: Vec<String> = text.lines().filter(|l| !gone.iter().any(|g| g == l)).map(str::to_owned).collect();
    lines.extend(now.iter().filter(|a| !before.contains(a)).map(line));
    overwrite(path, (lines.join("\n") + "\n").as_bytes())
}

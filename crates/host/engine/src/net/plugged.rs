//! Interfaces on networks whose driver is a plugin. The plugin creates a link on the host, and Skep moves it into the container.
//!
//! The plugin is called between the two steps here, while no lock is held.

use async_recursion::async_recursion as boxed;
use skep_netplan::{Mac, Ns};

use super::core::{Core, ns_of};
use super::endpoint::{check_subnets, free_name};
use super::{NetError, NetworkManager, NetworkRequest, Sandbox, SandboxEndpoint, options};

impl Core {
    /// Chooses the interface of a running container on a plugin's network.
    fn plan_link(&self, id: &str, requested: &NetworkRequest) -> Result<SandboxEndpoint, NetError> {
        let sandbox = self.sandboxes.get(id).ok_or_else(|| NetError::NotFound(format!("of container {id}")))?;
        let network = self.find(&requested.network)?;
        if sandbox.endpoints.iter().any(|e| e.network_id == network.id) {
            return Err(NetError::Connected { container: sandbox.request.name.clone(), network: network.name.clone() });
        }
        let endpoint = self.local_endpoint(&sandbox.request, network, requested, &sandbox.endpoints)?;
        check_subnets(&sandbox.endpoints, &endpoint)?;
        Ok(endpoint)
    }

    /// Moves the plugin's link into the container and configures it. On failure, moves it back. Without `mac`, the link keeps its
    /// Ethernet address.
    fn take_link(
        &mut self,
        id: &str,
        requested: &NetworkRequest,
        mut endpoint: SandboxEndpoint,
        mac: Option<Mac>,
    ) -> Result<Sandbox, NetError> {
        let before = self.sandboxes.get(id).cloned().ok_or_else(|| NetError::NotFound(format!("of container {id}")))?;
        let Some(plugin) = endpoint.plugin.clone() else { return Err(NetError::ByPlugin(endpoint.network_name)) };
        if !plugin.prefix.is_empty() && options::interface_name(requested).is_none() {
            endpoint.ifname = free_name(&plugin.prefix, &before.request, &before.endpoints);
        }
        let ns = ns_of(id);
        if !plugin.link.is_empty() {
            let own = || self.host.found(&Ns::Host).ok()?.links.get(&plugin.link)?.1;
            endpoint.mac = mac.or_else(own).unwrap_or(endpoint.mac);
            self.host.move_link((&Ns::Host, &plugin.link), (&ns, &endpoint.ifname), mac)?;
        }
        self.join(before, requested, endpoint.clone()).inspect_err(|_| self.return_link(id, &endpoint))
    }

    /// Moves a link back to the host, where the plugin expects it.
    fn return_link(&self, id: &str, endpoint: &SandboxEndpoint) {
        let Some(plugin) = endpoint.plugin.as_ref().filter(|plugin| !plugin.link.is_empty()) else { return };
        let moved = self.host.move_link((&ns_of(id), &endpoint.ifname), (&Ns::Host, &plugin.link), None);
        if let Err(error) = moved {
            // The plugin may have deleted it already.
            tracing::debug!(
                link = plugin.link,
                error = &error as &dyn std::error::Error,
                "link of a network plugin is missing"
            );
        }
    }
}

impl NetworkManager {
    /// Chooses the interface of a running container on a plugin's network.
    ///
    /// # Errors
    /// The network or an address is unavailable.
    #[boxed]
    pub async fn plan_link(&self, container_id: &str, requested: &NetworkRequest) -> Result<SandboxEndpoint, NetError> {
        let (id, requested) = (container_id.to_owned(), requested.clone());
        self.with(move |core| core.plan_link(&id, &requested)).await
    }

    /// Adds the interface that a plugin has created, and returns the new sandbox.
    ///
    /// # Errors
    /// The link does not exist, or the kernel reported an error. Then nothing has changed.
    #[boxed]
    pub async fn take_link(
        &self,
        container_id: &str,
        requested: NetworkRequest,
        (endpoint, mac): (SandboxEndpoint, Option<Mac>),
    ) -> Result<Sandbox, NetError> {
        let id = container_id.to_owned();
        self.with(move |core| core.take_link(&id, &requested, endpoint, mac)).await
    }

    /// Moves the link of a plugin's network back to the host.
    #[boxed]
    pub async fn return_link(&self, container_id: &str, endpoint: &SandboxEndpoint) {
        let (id, endpoint) = (container_id.to_owned(), endpoint.clone());
        // Failures are logged.
        let _ = self
            .with(move |core| {
                core.return_link(&id, &endpoint);
                Ok(())
            })
            .await;
    }
}

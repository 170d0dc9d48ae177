//! Connects running containers to networks, and disconnects them.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use skep_netplan::{NetworkStep, Ns, diff};

use super::core::{Core, GWBRIDGE, ns_of};
use super::endpoint::check_subnets;
use super::sandbox::wants_resolver;
use super::{NetError, NetworkRequest, Sandbox, SandboxEndpoint};
use crate::dns::Resolver;

impl Core {
    /// Connects a running container to a network. On failure, restores the previous state.
    pub(super) fn connect(&mut self, id: &str, requested: &NetworkRequest) -> Result<Sandbox, NetError> {
        let before = self.sandboxes.get(id).cloned().ok_or_else(|| NetError::NotFound(format!("of container {id}")))?;
        let endpoint = match self.overlay_endpoint(&before.request, requested, &before.endpoints)? {
            Some((endpoint, _)) => endpoint,
            None => {
                let network = self.find(&requested.network)?.clone();
                network.needs_plugin(requested)?;
                self.local_endpoint(&before.request, &network, requested, &before.endpoints)?
            }
        };
        if before.endpoints.iter().any(|e| e.network_id == endpoint.network_id) {
            return Err(NetError::Connected { container: before.request.name, network: endpoint.network_name });
        }
        check_subnets(&before.endpoints, &endpoint)?;
        self.join(before, requested, endpoint)
    }

    /// Adds an interface to the namespace of a running container. On failure, restores the previous state.
    pub(super) fn join(
        &mut self,
        before: Sandbox,
        requested: &NetworkRequest,
        mut endpoint: SandboxEndpoint,
    ) -> Result<Sandbox, NetError> {
        let mut sandbox = before.clone();
        // The link of the default route may be down. The new one then takes its place, unless its priority is lower.
        let applied = self.applied.get(&ns_of(&before.request.container_id));
        if applied.is_some_and(|state| state.routes.iter().all(|route| route.dest.prefix > 0)) {
            sandbox.endpoints.iter_mut().for_each(|other| other.default_route = false);
            endpoint.default_route = true;
        }
        sandbox.endpoints.push(endpoint);
        sandbox.request.networks.push(requested.clone());
        self.update_gwbridge(&mut sandbox, &[])?;
        self.route(&mut sandbox.endpoints);
        self.update_ports(&mut sandbox)?;
        match self.apply_sandbox(sandbox) {
            Ok(sandbox) => Ok(sandbox),
            Err(e) => {
                // Report the first error; the restoring pass logs its own.
                let _ = self.apply_sandbox(before);
                Err(e)
            }
        }
    }

    /// Removes an interface from a running container.
    pub(super) fn disconnect(&mut self, id: &str, network: &str) -> Result<Sandbox, NetError> {
        let mut sandbox = self.sandboxes.get(id).cloned().ok_or_else(|| NetError::NotFound(format!("of container {id}")))?;
        let named = |e: &SandboxEndpoint| e.network_id == network || e.network_name == network;
        if !sandbox.endpoints.iter().any(named) {
            return Err(NetError::NotFound(network.to_owned()));
        }
        sandbox.request.networks.retain(|n| n.network != network);
        let gone: Vec<SandboxEndpoint> = sandbox.endpoints.extract_if(.., |e| named(e)).collect();
        self.update_gwbridge(&mut sandbox, &gone)?;
        self.route(&mut sandbox.endpoints);
        self.update_ports(&mut sandbox)?;
        match self.apply_sandbox(sandbox) {
            // For example, the container has renamed another interface.
            Err(error) if !gone.iter().any(|endpoint| self.has_interface(id, endpoint)) => {
                tracing::warn!(
                    container = id,
                    network,
                    error = &error as &dyn std::error::Error,
                    "container disconnected, but its other networks could not be adapted"
                );
                self.sandboxes.get(id).cloned().ok_or(error)
            }
            done => done,
        }
    }

    /// True if the interface of a container exists.
    fn has_interface(&self, id: &str, endpoint: &SandboxEndpoint) -> bool {
        let has = |ns: &Ns, name: &str| self.applied.get(ns).is_some_and(|state| state.links.contains_key(name));
        has(&ns_of(id), &endpoint.ifname) || has(&Ns::Host, &endpoint.veth)
    }

    /// Adds `docker_gwbridge` to a container that needs it to reach other networks from an overlay network, and removes
    /// it when it is no longer needed. `gone` are the interfaces that the same change removes.
    fn update_gwbridge(&mut self, sandbox: &mut Sandbox, gone: &[SandboxEndpoint]) -> Result<(), NetError> {
        let internal = |e: &SandboxEndpoint| match e.is_overlay() {
            true => self.overlay_view(&e.network_id).is_none_or(|v| v.internal),
            false => self.networks.get(&e.network_id).is_none_or(|n| n.spec.internal),
        };
        let gate = |e: &SandboxEndpoint| e.network_name == GWBRIDGE && !e.bridge.is_empty();
        let mut overlay = sandbox.request.ingress_address.is_some();
        let mut bridged = false;
        for e in sandbox.endpoints.iter().filter(|e| !gate(e) && !internal(e)) {
            overlay |= e.needs_gateway();
            bridged |= !e.needs_gateway();
        }
        let stands = sandbox.endpoints.iter().any(gate);
        let is_requested = sandbox.request.networks.iter().any(|n| self.find(&n.network).is_ok_and(|n| n.name == GWBRIDGE));
        let needed = sandbox.request.ingress_address.is_some() || (overlay && !bridged);
        if needed && !stands {
            let gateway = self.gwbridge()?;
            let requested = NetworkRequest::default();
            // With the names of a removed interface, the new one would count as configured already.
            let others = [&sandbox.endpoints[..], gone].concat();
            let endpoint = self.local_endpoint(&sandbox.request, &gateway, &requested, &others)?;
            sandbox.endpoints.push(endpoint);
        } else if !overlay && stands && !is_requested && (sandbox.ports.is_empty() || !bridged) {
            sandbox.endpoints.retain(|e| !gate(e));
        }
        Ok(())
    }

    /// Chooses the interface of the default route: that of the network with the highest priority. Among equal ones, an existing
    /// default route is kept; otherwise `docker_gwbridge` or the first network is used.
    pub(super) fn route(&self, endpoints: &mut [SandboxEndpoint]) {
        let is_gate = |e: &SandboxEndpoint| e.network_name == GWBRIDGE && !e.bridge.is_empty();
        // Packets from overlay networks leave through `docker_gwbridge`.
        let of_overlays = endpoints.iter().filter(|e| e.needs_gateway()).map(|e| e.priority).max();
        let priority = |e: &SandboxEndpoint| if is_gate(e) { of_overlays.unwrap_or(e.priority) } else { e.priority };
        let internal = |e: &SandboxEndpoint| self.networks.get(&e.network_id).is_none_or(|n| n.spec.internal);
        let leads = endpoints.iter().enumerate().filter(|(_, e)| is_gate(e) || !e.needs_gateway() && !internal(e));
        // A network without IPv4 has the default route only if no other network has an IPv4 gateway.
        let key = |(index, e): &(usize, &SandboxEndpoint)| {
            (e.gateway.is_some(), priority(e), e.default_route, is_gate(e), Reverse(*index))
        };
        let best = leads.max_by_key(key).map(|(index, _)| index);
        for (index, endpoint) in endpoints.iter_mut().enumerate() {
            endpoint.default_route = best == Some(index);
        }
    }

    /// True if a namespace is in the desired state, except for routes on its `earlier` interfaces. The container may have set
    /// these down; later passes add the routes when that is possible.
    fn is_connected(&self, ns: &Ns, earlier: &[SandboxEndpoint]) -> bool {
        let desired = self.desired(&self.facts(), &|other| other == ns);
        let can_wait =
            |step: &NetworkStep| matches!(step, NetworkStep::AddRoute(route) if earlier.iter().any(|e| e.ifname == route.dev));
        self.applied.get(ns).zip(desired.get(ns)).is_some_and(|(applied, desired)| diff(applied, desired).iter().all(can_wait))
    }

    /// Applies a changed sandbox to the running container's namespace.
    fn apply_sandbox(&mut self, mut sandbox: Sandbox) -> Result<Sandbox, NetError> {
        let id = sandbox.request.container_id.clone();
        let ns = ns_of(&id);
        let mut sockets = None;
        if sandbox.resolver.is_none() && wants_resolver(&sandbox) {
            let (port, made) = self.sockets(&ns, 0)?;
            sandbox.resolver = Some(port);
            sockets = Some(made);
        }
        let mut touched: BTreeSet<Ns> = self.touched(&sandbox);
        let mut earlier = Vec::new();
        if let Some(before) = self.sandboxes.insert(id.clone(), sandbox.clone()) {
            touched.extend(self.touched(&before));
            self.update_proxies(&before, &sandbox);
            earlier = before.endpoints;
        }
        let errors = self.reconcile(Some(&touched));
        if !self.is_connected(&ns, &earlier) {
            return NetError::collect(errors).map(|()| sandbox);
        }
        if let Some(sockets) = sockets {
            let started = Resolver::start(sockets, self.table(&sandbox), self.dns_network(&id), &self.runtime);
            let resolver = started.map_err(|e| NetError::host("start resolver of", id.clone(), e))?;
            self.resolvers.insert(id, resolver);
        }
        self.refresh_tables();
        Ok(sandbox)
    }
}

//! Creates and removes containers' namespaces.

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use skep_host_api::net::NetHost;
use skep_netplan::state::{Link, LinkKind, PortMode};
use skep_netplan::{NetworkStep, Ns, absorb, sandbox::DNS_ADDR};

use super::core::{BRIDGE, Core, GWBRIDGE, ns_of};
use super::{NetError, Sandbox, SandboxEndpoint, SandboxRequest};
use crate::dns::{self, DnsSockets, Resolver};

/// Number of attempts to find a port that is free for both UDP and TCP in a new namespace.
const PORT_TRIES: usize = 16;

/// Opens sockets in a container's network namespace.
struct ContainerNetwork {
    host: Arc<dyn NetHost>,
    ns: Ns,
}

impl fmt::Debug for ContainerNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ContainerNetwork").field("ns", &self.ns).finish_non_exhaustive()
    }
}

impl dns::SocketOpener for ContainerNetwork {
    fn udp(&self, local: SocketAddr) -> io::Result<UdpSocket> {
        self.host.udp_socket(&self.ns, local).map_err(io::Error::other)
    }

    fn tcp(&self, server: SocketAddr, timeout: Duration) -> io::Result<TcpStream> {
        self.host.tcp_stream(&self.ns, server, timeout).map_err(io::Error::other)
    }
}

impl Core {
    /// Creates the namespace of a container with its interfaces. On failure, removes it again.
    pub(super) fn attach(&mut self, request: SandboxRequest) -> Result<Sandbox, NetError> {
        let id = request.container_id.clone();
        if id.len() < 12 || !id.bytes().all(|b| b.is_ascii_alphanumeric()) {
            return Err(NetError::Invalid(format!("invalid container id {id:?}")));
        }
        // A previous attempt may have been abandoned.
        if self.sandboxes.contains_key(&id) {
            self.detach(&id)?;
        }
        let mut sandbox = Sandbox {
            netns: self.host.ns_path(&ns_of(&id)),
            endpoints: self.endpoints(&request)?,
            ports: Vec::new(),
            resolver: None,
            request,
        };
        // Compose files give ports to services on internal networks, and connect other networks later.
        if sandbox.endpoints.iter().all(|e| e.bridge.is_empty()) && !sandbox.request.ports.is_empty() {
            let text = "published ports need a bridge network that is not internal. Attach the container to one";
            return Err(NetError::Invalid(text.to_owned()));
        }
        self.update_ports(&mut sandbox)?;
        let made = self.build(&mut sandbox);
        if made.is_err() {
            // Report the first error; the cleanup logs its own.
            let _ = self.detach(&id);
        }
        made.map(|()| sandbox)
    }

    fn build(&mut self, sandbox: &mut Sandbox) -> Result<(), NetError> {
        let id = sandbox.request.container_id.clone();
        let ns = ns_of(&id);
        match sandbox.request.ids {
            Some(ids) => self.host.create_owned_ns(&ns, ids)?,
            None => self.host.create_ns(&ns)?,
        }
        self.applied.entry(ns.clone()).or_default();
        let sockets = if wants_resolver(sandbox) { Some(self.sockets(&ns, 0)?) } else { None };
        sandbox.resolver = sockets.as_ref().map(|(port, _)| *port);
        self.sandboxes.insert(id.clone(), sandbox.clone());
        let touched = self.touched(sandbox);
        let errors = self.reconcile(Some(&touched));
        let facts = self.facts();
        if !touched.iter().all(|ns| *ns == Ns::Host || self.settled(ns, &facts)) {
            return NetError::collect(errors);
        }
        let host = self.applied.get(&Ns::Host);
        let missing = |e: &&SandboxEndpoint| !e.bridge.is_empty() && !host.is_some_and(|h| h.links.contains_key(&e.veth));
        if sandbox.endpoints.iter().any(|e| missing(&e)) {
            return NetError::collect(errors);
        }
        if let Some((_, sockets)) = sockets {
            let started = Resolver::start(sockets, self.table(sandbox), self.dns_network(&id), &self.runtime);
            let resolver = started.map_err(|e| NetError::host("start resolver of", id.clone(), e))?;
            self.resolvers.insert(id, resolver);
        }
        self.start_proxies(sandbox);
        self.refresh_tables();
        Ok(())
    }

    /// Leaves the links of a container on this host's bridges to the kernel. Their names must not be needed again.
    pub(super) fn abandon_links(&mut self, id: &str) {
        let Some(sandbox) = self.sandboxes.get(id) else { return };
        for endpoint in &sandbox.endpoints {
            let ns = if endpoint.is_overlay() { Ns::of_overlay(&endpoint.network_id) } else { Ns::Host };
            let Some(applied) = self.applied.get_mut(&ns) else { continue };
            let is_veth = applied.links.get(&endpoint.veth).is_some_and(|link| matches!(link.kind, LinkKind::Veth { .. }));
            // After an error, the link is deleted like any other.
            if is_veth && self.host.abandon_link(&ns, &endpoint.veth).is_ok() {
                absorb(applied, &NetworkStep::Forget(endpoint.veth.clone()));
            }
        }
    }

    /// Removes the namespace of a container, if there is one.
    pub(super) fn detach(&mut self, id: &str) -> Result<(), NetError> {
        self.resolvers.remove(id);
        self.close_proxies(id);
        let ns = ns_of(id);
        let mut touched = BTreeSet::from([ns.clone()]);
        match self.sandboxes.remove(id) {
            Some(sandbox) => touched.extend(self.touched(&sandbox)),
            None if !self.applied.contains_key(&ns) => return Ok(()),
            None => {}
        }
        let errors = self.reconcile(Some(&touched));
        self.refresh_tables();
        NetError::collect(errors)
    }

    /// Returns the namespaces that change when a container is attached or detached.
    pub(super) fn touched(&self, sandbox: &Sandbox) -> BTreeSet<Ns> {
        let mut touched = BTreeSet::from([ns_of(&sandbox.request.container_id), Ns::Host]);
        let overlays = sandbox.endpoints.iter().filter(|e| e.is_overlay());
        touched.extend(overlays.map(|e| Ns::of_overlay(&e.network_id)));
        touched
    }

    /// Binds the resolver's UDP and TCP sockets to the same port of 127.0.0.11.
    pub(super) fn sockets(&self, ns: &Ns, port: u16) -> Result<(u16, DnsSockets), NetError> {
        // The loopback device must be up before its addresses can be bound.
        let lo = Link { kind: LinkKind::Given, mtu: None, mac: None, master: None, mode: PortMode::Usual };
        self.host.apply(ns, &[NetworkStep::SetLink("lo".to_owned(), lo)]).into_iter().collect::<Result<(), _>>()?;
        let mut last = None;
        for _ in 0..PORT_TRIES {
            let udp = self.host.udp_socket(ns, SocketAddr::from((DNS_ADDR, port)))?;
            let bound = udp.local_addr().map_err(|e| NetError::host("bind resolver in", ns.to_string(), e))?.port();
            match self.host.tcp_listener(ns, SocketAddr::from((DNS_ADDR, bound))) {
                Ok(tcp) => return Ok((bound, DnsSockets { udp, tcp })),
                Err(error) => last = Some(error.into()),
            }
        }
        Err(last.unwrap_or_else(|| NetError::Invalid("no free port for the DNS resolver".to_owned())))
    }

    /// Returns the network of a container, for its DNS resolver.
    pub(super) fn dns_network(&self, container_id: &str) -> Arc<dyn dns::SocketOpener> {
        Arc::new(ContainerNetwork { host: Arc::clone(&self.host), ns: ns_of(container_id) })
    }

    /// Starts missing resolvers: after a restart of the daemon, or if the port was in use. Returns whether any were
    /// missing.
    pub(super) fn restart_resolvers(&mut self) -> bool {
        let without =
            |(id, s): (&String, &Sandbox)| Some((id.clone(), s.resolver.filter(|_| !self.resolvers.contains_key(id))?));
        let missing: Vec<(String, u16)> = self.sandboxes.iter().filter_map(without).collect();
        for (id, port) in &missing {
            let started = self.sockets(&ns_of(id), *port).and_then(|(_, sockets)| {
                Resolver::start(sockets, self.table(&self.sandboxes[id]), self.dns_network(id), &self.runtime)
                    .map_err(|e| NetError::host("start resolver of", id.clone(), e))
            });
            match started {
                Ok(resolver) => {
                    self.resolvers.insert(id.clone(), resolver);
                }
                Err(error) => {
                    tracing::warn!(
                        container = %id, error = &error as &dyn std::error::Error,
                        "DNS resolver failed to start; retrying"
                    );
                }
            }
        }
        !missing.is_empty()
    }
}

/// True if the container uses Skep's DNS resolver. As in Docker, containers with only the default bridge query the
/// host's name servers.
pub(super) fn wants_resolver(sandbox: &Sandbox) -> bool {
    sandbox.endpoints.iter().any(|e| e.network_name != BRIDGE && e.network_name != GWBRIDGE)
}

//! Follows which published ports the host's firewall denies. A new port is traced before it opens, and the guard repeats that for all ports.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use skep_host_api::net::NetHost;
use skep_netplan::Ns;
use skep_netplan::doctor::DenialCheck;
use skep_netplan::facts::DeniedPort;
use skep_types::spec::Protocol;
use skep_types::sync::lock;

use super::NetError;
use super::core::Core;

type Ports = BTreeSet<(Protocol, u16)>;
/// The addresses of links, by their names.
type Links = BTreeMap<String, Vec<IpAddr>>;

/// The results of the traces.
#[derive(Debug, Default)]
pub(super) struct Denials {
    traced: Ports,
    /// Kept because listing them would delay each container with a port.
    links: Links,
    pub(super) denied: BTreeSet<DeniedPort>,
}

/// Returns the links on which clients arrive.
fn client_links(host: &dyn NetHost) -> Result<Links, NetError> {
    let found = host.found(&Ns::Host)?;
    // The host's ends of veth pairs have only link-local addresses, of IPv6.
    let with_address = found.addresses.iter().filter(|address| address.net.addr.is_ipv4() && !address.net.addr.is_loopback());
    let links = with_address.map(|address| &address.dev).chain(&found.uplink);
    let addresses = |link: &String| found.addresses.iter().filter(|one| one.dev == *link).map(|one| one.net.addr).collect();
    Ok(links.filter(|link| !found.own.contains(*link)).map(|link| (link.clone(), addresses(link))).collect())
}

/// Reads the `links` if there are none yet.
fn trace(host: &dyn NetHost, ports: &Ports, links: &mut Links) -> Result<BTreeSet<DeniedPort>, NetError> {
    if ports.is_empty() {
        return Ok(BTreeSet::new());
    }
    if links.is_empty() {
        *links = client_links(host)?;
    }
    let check = DenialCheck::plan(ports, links);
    let obstacles = host.trace(&check.packets())?;
    Ok(check.denied(&obstacles))
}

/// Traces all ports without the lock, and opens or closes those whose result has changed.
pub(super) fn refresh(core: &Mutex<Core>) -> Result<(), NetError> {
    let (host, ports) = {
        let core = lock(core);
        (Arc::clone(&core.host), core.denials.traced.clone())
    };
    let mut links = Links::new();
    let mut denied = trace(&*host, &ports, &mut links)?;
    let mut core = lock(core);
    core.denials.links = links;
    // These were published in the meantime.
    denied.extend(core.denials.denied.iter().filter(|one| !ports.contains(&(one.protocol, one.port))).cloned());
    if denied != core.denials.denied {
        core.denials.denied = denied;
        // Errors are logged and retried.
        core.reconcile(Some(&[Ns::Host].into()));
    }
    Ok(())
}

impl Core {
    /// Traces the ports that were published since the last call.
    pub(super) fn trace_new_ports(&mut self) {
        let own = self.sandboxes.values().flat_map(|sandbox| &sandbox.ports).map(|port| (port.protocol, port.host_port));
        let mesh = self.member.iter().filter_map(|member| member.plane.ingress.as_ref()).flat_map(|view| &view.ports);
        let ports: Ports = own.chain(mesh.map(|port| (port.protocol, port.published))).collect();
        let Denials { traced, links, denied } = &mut self.denials;
        denied.retain(|one| ports.contains(&(one.protocol, one.port)));
        match trace(&*self.host, &(&ports - &*traced), links) {
            Ok(found) => denied.extend(found),
            Err(error) => tracing::warn!(
                error = &error as &dyn std::error::Error,
                "network: cannot check whether the firewall denies a published port; retrying"
            ),
        }
        *traced = ports;
    }
}

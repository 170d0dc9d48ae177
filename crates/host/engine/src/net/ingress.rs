//! The ingress network as `inspect` shows it for the containers of a service with published ports.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use skep_netplan::Mac;
use skep_types::container::EndpointInfo;

use super::core::GWBRIDGE;
use super::{NetworkManager, Sandbox};

/// Properties of the ingress network.
#[derive(Debug, Clone)]
pub(crate) struct Ingress {
    id: String,
    name: String,
    prefix: u8,
}

impl Ingress {
    /// Returns the connection of a task with the given address. Requests arrive through `docker_gwbridge`, so the connection has the ID of
    /// that interface.
    pub(crate) fn endpoint(&self, address: Ipv4Addr, sandbox: &Sandbox) -> EndpointInfo {
        let gate = sandbox.endpoints.iter().find(|e| e.network_name == GWBRIDGE);
        EndpointInfo {
            network: self.name.clone(),
            network_id: self.id.clone(),
            endpoint_id: gate.map(|e| e.endpoint_id.clone()).unwrap_or_default(),
            mac: Mac::of(address).to_string(),
            address: Some(address),
            prefix: self.prefix,
            ..EndpointInfo::default()
        }
    }
}

impl NetworkManager {
    /// Returns the addresses at which this host reaches its own tasks, by their address on the ingress network.
    pub(crate) async fn task_addresses(&self) -> BTreeMap<Ipv4Addr, Ipv4Addr> {
        let find = self.with(|core| {
            let own = |sandbox: &Sandbox| sandbox.endpoints.iter().find(|e| e.network_name == GWBRIDGE)?.address;
            Ok(core.sandboxes.values().filter_map(|s| Some((s.request.ingress_address?, own(s)?))).collect())
        });
        // Reading fields cannot fail.
        find.await.unwrap_or_default()
    }

    /// Returns the ingress network, if this host is in a swarm that has one.
    pub(crate) async fn ingress(&self) -> Option<Ingress> {
        let find = self.with(|core| {
            let shown = core.member.as_ref().and_then(|m| m.plane.shown.iter().find(|n| n.spec.ingress));
            Ok(shown.map(|n| Ingress { id: n.id.to_string(), name: n.spec.name.clone(), prefix: n.subnet.prefix }))
        });
        // Reading a field cannot fail.
        find.await.ok().flatten()
    }
}

//! Keeps the services on one node that communicate through their host: its loopback addresses, its network or its sockets.

use std::net::IpAddr;
use std::path::Path;

use serde_json::Value;
use skep_compose::{Stack, StackService};

use super::{TieFinder, add_tie, constraints, hostname, is_usable, local_volumes, tie_of, volume_nodes};
use crate::app::Failure;
use crate::commands::stack::split::has_many_tasks;
use crate::commands::up::defaults::uses_host_network;
use crate::commands::up::mounts::{MountNeeds, is_global, is_runtime, is_socket, mounts};
use crate::commands::up::text;
use crate::output::warn;

/// True if a service communicates through its host, and the file has not prepared it for several.
fn needs_host(spec: &Value) -> bool {
    let is_loopback = |port: &Value| text(&port["HostIP"]).parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    let mut paths = mounts(spec).filter(|mount| mount["Type"] == "bind").map(|mount| Path::new(text(&mount["Source"])));
    let uses_host = uses_host_network(spec)
        || spec["EndpointSpec"]["Ports"].as_array().into_iter().flatten().any(is_loopback)
        || paths.any(|path| is_runtime(path) || is_socket(path));
    let is_for_swarm = is_global(spec)
        || has_many_tasks(spec)
        || spec["Labels"][skep_options::standby::COPIES].is_string()
        || !spec["TaskTemplate"]["Resources"]["Reservations"]["NanoCPUs"].is_null();
    uses_host && !is_for_swarm
}

impl TieFinder<'_> {
    /// Adds the ties, and a note for each.
    pub(in crate::commands::up) async fn share_host(&self, stack: &mut Stack, needs: &mut MountNeeds) -> Result<(), Failure> {
        let members: Vec<&StackService> = stack.services.iter().filter(|service| needs_host(&service.body)).collect();
        let is_placed = |service: &&StackService| constraints(&service.body).next().is_some();
        let runs_untied =
            |one: &&StackService| self.deployed.spec(&one.name).is_some_and(|old| needs_host(old) && tie_of(old).is_none());
        if members.iter().all(is_placed) || members.iter().all(runs_untied) {
            return Ok(());
        }
        let nodes = self.app.client().await?.call("GET", "/nodes", None).await?;
        let nodes = nodes.as_array().map(Vec::as_slice).unwrap_or_default();
        let Some(node) = self.host_of(&members, nodes).await? else {
            let keys = members.iter().map(|service| service.key.as_str()).collect::<Vec<_>>().join(", ");
            warn(&format!(
                "WARNING: {keys} use the network or sockets of their host, but their constraints and files permit no common node"
            ));
            return Ok(());
        };
        for service in stack.services.iter_mut().filter(|service| needs_host(&service.body)) {
            if add_tie(&mut service.body, &node) {
                let note = format!("stays on {}, whose network or sockets it uses", hostname(nodes, &node));
                needs.notes.entry(service.name.clone()).or_default().push(note);
            }
        }
        Ok(())
    }

    /// Prefers the node that the services have, then that of their volumes, then the manager.
    async fn host_of(&self, members: &[&StackService], nodes: &[Value]) -> Result<Option<String>, Failure> {
        let tie = members.iter().find_map(|service| tie_of(self.deployed.spec(&service.name)?)).map(str::to_owned);
        let is_member = nodes.iter().any(|node| node["ID"].as_str() == tie.as_deref());
        if is_member
            && !is_usable(nodes, tie.as_ref())
            && members.iter().all(|service| constraints(&service.body).next().is_none())
        {
            return Ok(tie);
        }
        let mut candidates = Vec::from_iter(tie);
        for volume in members.iter().flat_map(|service| local_volumes(&service.body)) {
            candidates.extend(volume_nodes(self.app, volume).await?);
        }
        for node in candidates.iter().map(String::as_str).chain([self.manager]) {
            if let Some(node) = self.place(members, Some(node)).await? {
                return Ok(Some(node));
            }
        }
        self.place(members, None).await
    }
}

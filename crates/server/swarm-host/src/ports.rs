//! Published ports, on the routing mesh. As on one host, they conflict only between running containers: a container claims its ports when it
//! starts, and keeps them until another one needs them. The choice from a range is made at that time, too.

use std::net::IpAddr;

use futures_util::future::join3;
use skep_engine_api::Result;
use skep_state::Store;
use skep_types::container::{ContainerState, CreateContainer, PortMap};
use skep_types::control::{Code, ControlError};
use skep_types::dataplane::DataPlane;
use skep_types::sharing::other_container;
use skep_types::spec::{PortConfig, Protocol, PublishMode};
use skep_types::swarm_host::JobChange;
use skep_types::{NodeId, TaskId};

use crate::jobs::{Job, REPORTED, as_named};
use crate::listeners::BusyPorts;
use crate::protocol::{Call, ContainerCall};
use crate::{NodeServer, SwarmHost, invalid};

fn ingress(protocol: Protocol, target: u16) -> PortConfig {
    PortConfig { name: String::new(), protocol, target, published: 0, mode: PublishMode::Ingress, host_ip: None }
}

/// Returns the ports for the job of a new container. `exposed` are those of its image.
pub(crate) fn requested(store: &Store, request: &CreateContainer, exposed: &[String]) -> Result<Vec<PortConfig>> {
    let (host, mut ports) = (&request.host, Vec::<PortConfig>::new());
    if matches!(host.network_mode.as_str(), "host" | "none") || other_container(&host.network_mode).is_some() {
        return Ok(ports);
    }
    for map in &host.ports {
        let host_ip = map.host_ip.filter(|address| !address.is_unspecified());
        if let Some(address) = host_ip.filter(IpAddr::is_ipv6) {
            return Err(invalid(format!(
                "the routing mesh cannot publish a port only on {address}: use an IPv4 address, or none"
            )));
        }
        let is_free =
            |port: &u16| store.port_owner(map.protocol, *port).is_none() && ports.iter().all(|own| own.published != *port);
        let published = (map.host_port..=map.host_port_end).find(is_free).unwrap_or(map.host_port);
        let port = PortConfig { published, host_ip, ..ingress(map.protocol, map.container_port) };
        // Clients may name a port once for IPv4 and once for IPv6.
        if !ports.contains(&port) {
            ports.push(port);
        }
    }
    if host.publish_all {
        for text in request.config.exposed_ports.iter().chain(exposed) {
            let (number, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
            if let Some((protocol, target)) = Protocol::named(protocol).zip(number.parse().ok())
                && !ports.iter().any(|port| (port.protocol, port.target) == (protocol, target))
            {
                ports.push(ingress(protocol, target));
            }
        }
    }
    Ok(ports)
}

/// Returns the ports of a running container for clients.
pub(crate) fn shown(job: &Job) -> Vec<PortMap> {
    let published = job.service.ports.iter().filter(|port| port.published != 0);
    let map = |port: &PortConfig| PortMap {
        protocol: port.protocol,
        container_port: port.target,
        host_ip: port.host_ip,
        host_port: port.published,
        host_port_end: 0,
    };
    published.map(map).collect()
}

/// Returns the other containers that have one of a job's fixed ports.
fn holders(store: &Store, job: &Job, ports: &[PortConfig]) -> Vec<Job> {
    let owners = ports.iter().filter_map(|port| store.port_owner(port.protocol, port.published));
    let others: std::collections::BTreeSet<_> = owners.filter(|id| *id != job.service.id).collect();
    others.into_iter().filter_map(|id| Job::of(store, store.service(id)?)).collect()
}

impl SwarmHost {
    /// Makes a call that starts a container. Before it, the ports lead to the container from this host, from its own, and from that of the client.
    pub(crate) async fn start_published(&self, target: &str, call: ContainerCall) -> Result<()> {
        let mut job = self.job(target).await?;
        self.provide_default_network().await?;
        let mut _turn = None;
        if job.service.spec.endpoint.ports.iter().any(|port| port.published != 0) {
            _turn = Some(self.publishing.lock().await);
            job = self.job(target).await?;
        }
        if job.service.ports.iter().any(|port| port.published == 0)
            && let Err(error) = self.publish(&job).await
        {
            // As after any failed start, `run --rm` waits for the removal.
            if self.container_of(&job).await?.is_some_and(|info| info.host.auto_remove) {
                self.call_job::<()>(&job, ContainerCall::Remove { force: false, volumes: true }).await?;
            }
            return Err(error);
        }
        self.call_job(&job, call).await.map_err(|error| as_named(error, &job, target))
    }

    /// True if a container does not need its ports.
    async fn is_stopped(&self, job: &Job) -> Result<bool> {
        let state = self.container_of(job).await?.map(|info| info.state);
        Ok(!matches!(state, Some(ContainerState::Running | ContainerState::Restarting)))
    }

    /// Returns an unused port of a range, or else that of a stopped container. `chosen` are the container's other ports.
    async fn free_port(&self, map: &PortMap, chosen: &[PortConfig], busy: &BusyPorts) -> Result<Option<u16>> {
        let store = self.store()?;
        let is_chosen = |number: &u16| chosen.iter().any(|own| (own.protocol, own.published) == (map.protocol, *number));
        let range: Vec<u16> = (map.host_port..=map.host_port_end).filter(|number| !is_chosen(number)).collect();
        let owner = |number: u16| store.port_owner(map.protocol, number);
        if let Some(unused) = range.iter().find(|number| owner(**number).is_none() && !busy.contains(map.protocol, **number)) {
            return Ok(Some(*unused));
        }
        for number in range {
            if let Some(holder) = owner(number).and_then(|id| Job::of(&store, store.service(id)?))
                && self.is_stopped(&holder).await?
            {
                return Ok(Some(number));
            }
        }
        Ok(None)
    }

    /// Returns the ports of a job, with another choice from its range for each one that is in use.
    async fn choose_ports(&self, job: &Job, busy: &BusyPorts) -> Result<Vec<PortConfig>> {
        let mut ports = job.service.spec.endpoint.ports.clone();
        let store = self.store()?;
        let is_used = |port: &PortConfig| {
            store.port_owner(port.protocol, port.published).is_some() || busy.contains(port.protocol, port.published)
        };
        let used: Vec<usize> = (0..ports.len()).filter(|at| is_used(&ports[*at])).collect();
        if used.is_empty() {
            return Ok(ports);
        }
        // Only the node has the ranges.
        let maps = self.container_of(job).await?.map(|info| info.host.ports).unwrap_or_default();
        for at in used {
            let PortConfig { protocol, target, published, .. } = ports[at];
            let is_source = |map: &&PortMap| {
                (map.protocol, map.container_port) == (protocol, target)
                    && (map.host_port..=map.host_port_end).contains(&published)
            };
            if let Some(map) = maps.iter().find(is_source) {
                ports[at].published = self.free_port(map, &ports, busy).await?.unwrap_or(published);
            }
        }
        Ok(ports)
    }

    async fn publish(&self, job: &Job) -> Result<()> {
        let busy = self.busy_ports(&job.service.spec.endpoint.ports).await?;
        let ports = self.choose_ports(job, &busy).await?;
        busy.check(&*self.store()?, &ports)?;
        let mut stopped = Vec::new();
        for holder in self.store().map(|store| holders(&store, job, &ports))? {
            if self.is_stopped(&holder).await? {
                stopped.push(holder.service.id);
            }
        }
        self.change(job, JobChange::Publish { stopped, ports }).await?;
        let task = job.task.id;
        let elsewhere = async |node: Option<NodeId>| {
            if let Some(node) = node.filter(|node| Some(*node) != self.node.id()) {
                // A lost node makes the start fail, or has no client any more.
                let _ = async { self.link(node).await?.call::<()>(Call::Routed(task)).await }.await;
            }
        };
        let routed = join3(self.own.await_routes(task), elsewhere(self.client_node), elsewhere(Some(job.node)));
        let late =
            |_| ControlError::new(Code::Unavailable, "the routing mesh does not have the ports yet: start the container again");
        // A busy host needs longer to apply its network than to report.
        tokio::time::timeout(10 * REPORTED, routed).await.map(drop).map_err(late)
    }
}

impl NodeServer {
    /// Waits until the routing mesh of this node leads to a task.
    pub(crate) async fn await_routes(&self, task: TaskId) {
        let is_routed = |plane: &DataPlane| {
            let ports = plane.ingress.iter().flat_map(|ingress| ingress.ports.iter());
            ports.flat_map(|port| port.backends.iter()).any(|backend| backend.task == Some(task))
        };
        self.runner.wait_for_plane(is_routed).await;
    }
}

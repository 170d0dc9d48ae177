//! A container's networks: converts its configuration to requests for the network manager, and the result to the fields
//! of `inspect`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use skep_host_api::net::KernelError;
use skep_types::container::{CreateContainer, EndpointInfo, NetworkJoin, PortMap};
use skep_types::host::ImageInfo;
use skep_types::sharing::ContainerLink;
use skep_types::swarm_host::is_swarm_container;

use super::{Container, ContainerRecord, etc, shared};
use crate::Engine;
use crate::defaults::own_or;
use crate::error::{Code, EngineError, Result, invalid};
use crate::net::{self, DnsOptions, NetError, NetworkRequest, Sandbox, SandboxRequest};

/// Error text for a requested address on a network that has no settings of its own.
const NO_ADDRESS: &str = "user-specified IP address is supported on user-defined networks only";
/// The default network of containers.
pub(crate) const DEFAULT: &str = "bridge";
/// The bridge that gives containers on overlay networks access to the outside. `inspect` does not show it.
pub(super) const GWBRIDGE: &str = "docker_gwbridge";

/// Maps network errors to Docker's status codes.
impl From<NetError> for EngineError {
    fn from(error: NetError) -> Self {
        let code = match &error {
            NetError::NotFound(_) | NetError::NoConfiguration(_) => Code::NotFound,
            NetError::Ambiguous(_) | NetError::OutsideSubnet(_) | NetError::Invalid(_) => Code::InvalidArgument,
            NetError::Exists(_) => Code::Conflict,
            NetError::Connected { .. }
            | NetError::InUse(_)
            | NetError::Predefined(_)
            | NetError::Forbidden(_)
            | NetError::Overlaps
            | NetError::AddressTaken => Code::PermissionDenied,
            NetError::Host(_)
            | NetError::PoolsFull
            | NetError::AddressesFull(_)
            | NetError::PortTaken { .. }
            | NetError::PortBusy { .. }
            | NetError::ByPlugin(_)
            | NetError::Many(_) => Code::Internal,
        };
        let mut message = error.to_string();
        if let NetError::Host(KernelError { cause, .. }) = &error {
            message = format!("{message}: {cause}");
        }
        Self::new(code, message)
    }
}

/// Returns the network that the value of `--network` refers to.
pub(super) fn mode(given: &str) -> &str {
    match given {
        "" | "default" => DEFAULT,
        other => other,
    }
}

impl Engine {
    /// Validates the network options of a create request.
    pub(super) fn check_networks(&self, request: &CreateContainer, image: &ImageInfo) -> Result<()> {
        let mode = mode(&request.host.network_mode);
        if shared::target(mode).is_some() {
            return shared::check(request, image);
        }
        if matches!(mode, "host" | "none") {
            let has_address = |n: &NetworkJoin| n.address.is_some() || n.address6.is_some();
            if request.networks.iter().any(|n| self::mode(&n.network) == mode && has_address(n)) {
                return Err(invalid(NO_ADDRESS));
            }
            if !request.host.ports.is_empty() && mode == "none" {
                return Err(invalid("conflicting options: port publishing and the none type network mode"));
            }
            return Ok(());
        }
        request.networks.iter().filter(|join| self::mode(&join.network) == DEFAULT).try_for_each(check_default_bridge)
    }

    /// Creates the container's network namespace and endpoints. Returns `None` if it uses the namespace of the host or
    /// of another container.
    pub(super) async fn join_networks(&self, container: &Container, record: &ContainerRecord) -> Result<Option<Sandbox>> {
        let info = &record.info;
        let mode = mode(&info.host.network_mode);
        if mode == "host" || shared::target(mode).is_some() {
            return Ok(None);
        }
        let is_disabled = info.config.network_disabled;
        let mut joins = if is_disabled { Vec::new() } else { record.networks.clone() };
        let known = |n: &NetworkJoin| self::mode(&n.network) == mode;
        // On the default bridge, other containers would reach a task without the checks of the entry.
        let is_on_ingress = record.ingress_address.is_some() && !is_swarm_container(&info.id, &info.config.labels);
        let has_no_network = joins.is_empty() && !is_on_ingress;
        if mode != "none"
            && !is_disabled
            && !record.explicit
            && !joins.iter().any(known)
            && (has_no_network || !info.host.network_mode.is_empty())
        {
            joins.insert(0, NetworkJoin { network: mode.to_owned(), ..NetworkJoin::default() });
        }
        if !self.net.has_default_bridge() {
            joins.retain(|join| self::mode(&join.network) != DEFAULT);
        }
        let mut networks = Vec::with_capacity(joins.len());
        for join in &joins {
            networks.push(self.resolve_network(container, record, join).await?);
        }
        let hostname =
            if info.config.hostname.is_empty() { container.id[..12].to_owned() } else { info.config.hostname.clone() };
        let defaults = &self.config.defaults;
        // The routing mesh publishes the ports of the swarm socket's containers.
        let ports = if is_swarm_container(&info.id, &info.config.labels) { &[][..] } else { &info.host.ports };
        let request = SandboxRequest {
            container_id: container.id.clone(),
            name: info.name.clone(),
            hostname,
            networks,
            ingress_address: record.ingress_address,
            ingress_ports: record.ingress_ports.clone(),
            ports: ports.iter().map(port_request).collect(),
            no_ipv6: etc::disables_ipv6(&info.host.sysctls),
            ids: info.ids,
            is_isolated: info.config.labels.contains_key(skep_types::host_access::ISOLATED_LABEL),
            stack: crate::dns::StackMember::of(&info.config.labels),
            dns: DnsOptions {
                servers: own_or(&info.host.dns, &defaults.dns).iter().filter_map(|s| s.parse().ok()).collect(),
                search: own_or(&info.host.dns_search, &defaults.dns_search),
                options: own_or(&info.host.dns_options, &defaults.dns_options),
            },
        };
        let attached = self.metrics.network("allocate", self.attach_networks(request)).await;
        attached
            .map(Some)
            .map_err(|e| EngineError::new(e.code, format!("failed to set up container networking: {}", e.message)))
    }
}

impl Engine {
    /// Returns the networks on which containers have fixed addresses.
    pub(crate) fn fixed_addresses(&self) -> Vec<NetworkRequest> {
        let fixed = |join: &&NetworkJoin| (join.address.is_some() || join.address6.is_some()) && !join.assigned;
        let of =
            |container: &Arc<Container>| container.record().networks.iter().filter(fixed).map(request_of).collect::<Vec<_>>();
        self.containers().iter().flat_map(of).collect()
    }
}

/// Rejects addresses and aliases, which the default bridge does not support.
pub(super) fn check_default_bridge(join: &NetworkJoin) -> Result<()> {
    if join.address.is_some() || join.address6.is_some() {
        return Err(invalid(NO_ADDRESS));
    }
    if !join.aliases.is_empty() {
        return Err(invalid("network-scoped aliases are only supported for user-defined networks"));
    }
    Ok(())
}

pub(crate) fn request_of(join: &NetworkJoin) -> NetworkRequest {
    NetworkRequest {
        network: mode(&join.network).to_owned(),
        address: join.address,
        aliases: join.aliases.clone(),
        address6: join.address6,
        mac: join.mac.as_deref().and_then(|text| text.parse().ok()),
        link_local: join.link_local.clone(),
        driver_opts: join.driver_opts.clone(),
        gateway_priority: join.gateway_priority,
        // The API has checked them.
        links: join.links.iter().filter_map(|text| ContainerLink::parse(text).ok()).collect(),
        reserved: false,
        is_default: false,
    }
}

fn port_request(port: &PortMap) -> net::PublishedPort {
    net::PublishedPort {
        protocol: port.protocol,
        host_ip: port.host_ip.unwrap_or(Ipv4Addr::UNSPECIFIED.into()),
        both: port.host_ip.is_none(),
        host_port: port.host_port,
        host_port_end: port.host_port_end,
        container_port: port.container_port,
        routed: false,
    }
}

/// Returns the published ports with the host ports that were chosen.
pub(super) fn ports(sandbox: &Sandbox) -> Vec<PortMap> {
    let shown = |p: &net::PublishedPort| {
        let one = |host_ip| PortMap {
            protocol: p.protocol,
            container_port: p.container_port,
            host_ip: Some(host_ip).filter(|ip| *ip != IpAddr::from(Ipv4Addr::UNSPECIFIED)),
            host_port: p.host_port,
            host_port_end: 0,
        };
        [one(p.host_ip)].into_iter().chain(p.both.then(|| one(Ipv6Addr::UNSPECIFIED.into())))
    };
    sandbox.ports.iter().flat_map(shown).collect()
}

/// Returns the container's own addresses for `/etc/hosts`, on the networks that the user named.
pub(super) fn own_addresses(sandbox: &Sandbox) -> Vec<IpAddr> {
    sandbox.endpoints.iter().filter(|e| e.network_name != GWBRIDGE).flat_map(net::SandboxEndpoint::addresses).collect()
}

/// Returns the endpoints as `inspect` shows them.
pub(super) fn endpoint_infos(sandbox: &Sandbox) -> Vec<EndpointInfo> {
    let shown = |e: &net::SandboxEndpoint| EndpointInfo {
        network: e.network_name.clone(),
        network_id: e.network_id.clone(),
        endpoint_id: e.endpoint_id.clone(),
        mac: e.mac.to_string(),
        address: e.address,
        prefix: e.prefix,
        gateway: e.gateway,
        aliases: e.aliases.clone(),
        address6: e.net6,
        gateway6: e.gateway6,
    };
    sandbox.endpoints.iter().filter(|e| e.network_name != GWBRIDGE).map(shown).collect()
}

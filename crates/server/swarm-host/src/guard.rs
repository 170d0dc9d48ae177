//! Decides what clients of the swarm socket may do. Without a switch, they reach neither a host nor the objects of services. All checks are pure.

#[cfg(test)]
mod tests;

use std::fmt::Display;

use skep_engine_api::{NewVolume, Result};
use skep_state::{ServiceTag, Store};
use skep_types::container::{CreateContainer, ExecConfig, ExecInfo, HostConfig, VolumeInfo};
use skep_types::control::ControlError;
use skep_types::history::STACK_LABEL;
use skep_types::host_access::{self, AccessKind, HostAccess};
use skep_types::object::Network;
use skep_types::resources::Limits;
use skep_types::spec::NetworkSpec;
use skep_types::swarm_host::{DEFAULT_NETWORK, OWNER_LABEL};
use skep_types::volume_names::VolumeNames;

use crate::links::is_ready;
use crate::mounts::DOCKER_SOCKET;
use crate::{denied, execs, not_offered};

/// First parts of the paths that the socket offers.
const ROUTES: [&str; 15] = [
    "auth",
    "build",
    "commit",
    "containers",
    "distribution",
    "events",
    "exec",
    "grpc",
    "images",
    "info",
    "networks",
    "plugins",
    "session",
    "system",
    "volumes",
];
/// Ports of SSH, the API and the swarm. On the routing mesh, a container would get their connections on every node.
const HOST_PORTS: [u16; 6] = [22, 2375, 2376, 2377, 4789, 7946];

/// A value of `--swarm-host-allow`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Switch {
    /// Files of the nodes: bind mounts, volume drivers and their options, log drivers, and `dir:`.
    Binds,
    /// Devices of the nodes.
    Devices,
    /// Attachable networks that were not created through the socket, or that services use.
    Networks,
    /// Everything else that weakens the isolation of a container, and `host:`.
    Privileged,
}

impl Switch {
    const ALL: [Self; 4] = [Self::Binds, Self::Devices, Self::Networks, Self::Privileged];

    fn as_str(self) -> &'static str {
        match self {
            Self::Binds => "binds",
            Self::Devices => "devices",
            Self::Networks => "networks",
            Self::Privileged => "privileged",
        }
    }

    fn of(access: AccessKind) -> Self {
        use AccessKind::*;
        match access {
            DirectoryProgram | MountedProgram | BindMount | VolumeDriver | VolumeOption | TmpfsOption | LogDriver
            | LogOption => Self::Binds,
            Device | DeviceLimit => Self::Devices,
            HostProgram | Setting | OomScore | Capability | Sysctl | Network => Self::Privileged,
        }
    }
}

/// The switches that the administrator has turned on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Allowed([bool; Switch::ALL.len()]);

impl Allowed {
    /// Parses names that are separated by commas.
    ///
    /// # Errors
    /// A name is unknown.
    pub fn parse(text: &str) -> std::result::Result<Self, String> {
        let mut allowed = Self::default();
        for name in text.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            let unknown = || format!("unknown value {name:?}: use {}", Switch::ALL.map(Switch::as_str).join(", "));
            allowed.0[Switch::ALL.into_iter().find(|switch| switch.as_str() == name).ok_or_else(unknown)? as usize] = true;
        }
        Ok(allowed)
    }

    /// True if clients may use the ports and the loopback addresses of the nodes.
    #[must_use]
    pub fn has_host_network(self) -> bool {
        self.0[Switch::Privileged as usize]
    }

    /// Refuses the first of some settings, unless a switch is on.
    fn require(self, switch: Switch, what: &str, settings: impl IntoIterator<Item = impl Display>) -> Result<()> {
        settings.into_iter().try_for_each(|setting| self.require_one(switch, format_args!("{what} {setting}")))
    }

    fn require_one(self, switch: Switch, setting: impl Display) -> Result<()> {
        if !self.0[switch as usize] {
            return Err(denied(format!(
                "the swarm socket does not allow {setting}: an administrator can permit it with --swarm-host-allow {}",
                switch.as_str()
            )));
        }
        Ok(())
    }

    fn require_access(self, found: Vec<HostAccess>) -> Result<()> {
        // Containers get the swarm socket in its place.
        let mut found = found.iter().filter(|access| !access.is_bind_of(DOCKER_SOCKET));
        found.try_for_each(|access| self.require_one(Switch::of(access.kind), access))
    }
}

pub(crate) fn route(path: &str) -> Result<()> {
    let is_offered = path.split('/').nth(1).is_some_and(|first| ROUTES.contains(&first)) || path == "/skep/v1/build";
    if is_offered { Ok(()) } else { not_offered() }
}

pub(crate) fn container(allowed: Allowed, request: &CreateContainer) -> Result<()> {
    allowed.require_access(host_access::of_container(&request.config.image, &request.host))?;
    let is_published =
        |port: &u16| request.host.ports.iter().any(|map| (map.host_port..=map.host_port.max(map.host_port_end)).contains(port));
    allowed.require(Switch::Privileged, "publishing the port", HOST_PORTS.into_iter().filter(is_published))
}

fn isolation(allowed: Allowed, host: &HostConfig) -> Result<()> {
    allowed.require_access(host_access::of_container("", host))
}

pub(crate) fn network_mode(allowed: Allowed, mode: &str) -> Result<()> {
    isolation(allowed, &HostConfig { network_mode: mode.to_owned(), ..HostConfig::default() })
}

pub(crate) fn limits(allowed: Allowed, limits: &Limits) -> Result<()> {
    isolation(allowed, &HostConfig { limits: limits.clone(), ..HostConfig::default() })
}

/// Steps run on the manager, where other names would be networks and containers of that host.
pub(crate) fn build(allowed: Allowed, settings: &HostConfig) -> Result<()> {
    match settings.network_mode.as_str() {
        "" | "default" | "bridge" | "none" | "host" => isolation(allowed, settings),
        other => Err(denied(format!("builds of the swarm socket cannot use the network {other}: use default or none"))),
    }
}

pub(crate) fn exec(allowed: Allowed, config: &ExecConfig) -> Result<()> {
    allowed.require(Switch::Privileged, "an exec with", config.privileged.then_some("--privileged"))
}

/// A client could combine the ID of its own container with that of another container's exec.
pub(crate) fn own_exec(exec: &ExecInfo, container: &str) -> Result<()> {
    if exec.container == container { Ok(()) } else { Err(execs::no_exec(&exec.id)) }
}

/// `top` selects rows of the host's `ps` by the column PID. Own titles and formats could fake it, and show other processes.
pub(crate) fn ps(allowed: Allowed, arguments: &str) -> Result<()> {
    let has_format = arguments.replace("%cpu", "").replace("%mem", "").contains(['=', '%']);
    allowed.require(Switch::Privileged, "the format of ps", has_format.then_some(arguments))
}

pub(crate) fn volume(allowed: Allowed, volume: &NewVolume) -> Result<()> {
    allowed.require_access(host_access::of_volume(&volume.driver, &volume.options))
}

fn foreign_volume(name: &str) -> ControlError {
    denied(format!("the volume {name} belongs to a service or a node, not to the swarm socket: use another name"))
}

/// Checks that a volume of a node was created through the socket, and returns it as clients see it.
pub(crate) fn own_volume(mut volume: VolumeInfo) -> Result<VolumeInfo> {
    volume.labels.remove(OWNER_LABEL).ok_or_else(|| foreign_volume(&volume.name))?;
    Ok(volume)
}

/// The names of the volumes that belong to others, as far as the managers know.
pub(crate) struct ForeignVolumes<'a> {
    store: &'a Store,
    of_services: VolumeNames<'a>,
}

impl<'a> ForeignVolumes<'a> {
    pub(crate) fn of(store: &'a Store) -> Self {
        let mut of_services = VolumeNames::default();
        store.visible_services().for_each(|service| of_services.add(&service.spec, service.id));
        Self { store, of_services }
    }

    /// Checks that a volume is none of them.
    pub(crate) fn check(&self, name: &str) -> Result<()> {
        // Nodes that are ready answer for themselves. Their last report may have a volume that is gone.
        let is_on_silent_node = self.store.nodes_with_volume(name).any(|(node, volume)| {
            volume.files.is_some() && !is_ready(self.store, node.id) && !node.description.has_socket_volume(name)
        });
        let is_used = self.of_services.contains(name) || is_on_silent_node;
        // The planner would expand a placeholder to the name of another volume.
        if is_used || name.contains("{{") { Err(foreign_volume(name)) } else { Ok(()) }
    }
}

/// Checks that containers may join a network.
pub(crate) fn network(allowed: Allowed, store: &Store, network: &Network) -> Result<()> {
    let name = &network.spec.name;
    check_not_default(name)?;
    if !network.spec.attachable {
        return Err(denied(format!("network {name} not manually attachable")));
    }
    let has_services = store.services_with(ServiceTag::Network(network.id)).next().is_some();
    let is_foreign = has_services || !network.spec.labels.contains_key(OWNER_LABEL);
    allowed.require(Switch::Networks, "the network", is_foreign.then_some(name))
}

/// Clients know the default network only as `bridge`.
fn check_not_default(name: &str) -> Result<()> {
    if name == DEFAULT_NETWORK {
        return Err(denied(format!("operation is not permitted on predefined {name} network: its name here is bridge")));
    }
    Ok(())
}

pub(crate) fn network_removal(network: &Network) -> Result<()> {
    if network.spec.labels.contains_key(OWNER_LABEL) {
        return Ok(());
    }
    Err(denied(format!("the network {} was not created through the swarm socket: remove it on a manager", network.spec.name)))
}

pub(crate) fn other_driver() -> ControlError {
    denied("the swarm socket creates only ordinary networks of the drivers bridge and overlay: create others on a manager")
}

pub(crate) fn new_network(spec: &NetworkSpec) -> Result<()> {
    check_not_default(&spec.name)?;
    if spec.ingress || spec.each_host.is_some() {
        return Err(other_driver());
    }
    // `stack deploy` would connect services to an existing network with this label.
    if spec.labels.contains_key(STACK_LABEL) {
        return Err(denied(format!("the swarm socket cannot create networks of stacks: remove the label {STACK_LABEL}")));
    }
    Ok(())
}

//! Decides what clients of the swarm socket may do. Without a switch, they reach neither a host nor the objects of services. All checks are pure.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt::Display;

use skep_engine_api::{NewVolume, Result};
use skep_state::{ServiceTag, Store};
use skep_types::container::{CreateContainer, ExecConfig, ExecInfo, HostConfig, VolumeInfo};
use skep_types::control::ControlError;
use skep_types::history::STACK_LABEL;
use skep_types::object::Network;
use skep_types::program::{Program, reaches_host};
use skep_types::resources::Limits;
use skep_types::runtime::DEFAULT_CAPABILITIES;
use skep_types::spec::{HostSettings, NetworkSpec};
use skep_types::swarm_host::OWNER_LABEL;
use skep_types::volume::on_node;
use skep_types::volume_record::{MAX_SLOT, slot_name};

use crate::mounts::{self, DOCKER_SOCKET};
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
/// Kernel parameters of which each container has its own.
const OWN_SYSCTLS: [&str; 6] = ["net.", "fs.mqueue.", "kernel.shm", "kernel.msg", "kernel.sem", "kernel.domainname"];
/// Log options that name no file or socket of the host.
const LOG_OPTIONS: [&str; 10] =
    ["max-size", "max-file", "compress", "mode", "max-buffer-size", "labels", "labels-regex", "env", "env-regex", "tag"];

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

    /// Refuses the first of some settings, unless a switch is on.
    fn require(self, switch: Switch, what: &str, settings: impl IntoIterator<Item = impl Display>) -> Result<()> {
        match settings.into_iter().next() {
            Some(setting) if !self.0[switch as usize] => Err(denied(format!(
                "the swarm socket does not allow {what} {setting}: an administrator can permit it with --swarm-host-allow {}",
                switch.as_str()
            ))),
            _ => Ok(()),
        }
    }
}

pub(crate) fn route(path: &str) -> Result<()> {
    let is_offered = path.split('/').nth(1).is_some_and(|first| ROUTES.contains(&first)) || path == "/skep/v1/build";
    if is_offered { Ok(()) } else { not_offered() }
}

pub(crate) fn container(allowed: Allowed, request: &CreateContainer) -> Result<()> {
    let image = &request.config.image;
    let switch = if matches!(Program::parse(image), Ok(Some(Program::Dir(_)))) { Switch::Binds } else { Switch::Privileged };
    allowed.require(switch, "the image", reaches_host(image).then_some(image))?;
    files(allowed, &request.host)?;
    isolation(allowed, &request.host)
}

fn is_bind(option: &str) -> bool {
    matches!(option.trim(), "bind" | "rbind" | "remount" | "move")
}

fn files(allowed: Allowed, host: &HostConfig) -> Result<()> {
    let paths = mounts::host_paths(host).into_iter().filter(|path| *path != DOCKER_SOCKET);
    allowed.require(Switch::Binds, "the bind mount of", paths)?;
    allowed.require(
        Switch::Binds,
        "the mount of",
        host.mounts.iter().map(|mount| &mount.source).filter(|source| reaches_host(source)),
    )?;
    // The driver also applies to the volumes of the image.
    volume(allowed, &NewVolume { driver: host.volume_driver.clone(), ..NewVolume::default() })?;
    mounts::volumes(host).iter().try_for_each(|new| volume(allowed, new))?;
    let tmpfs = host.tmpfs.values().chain(host.mounts.iter().flat_map(|mount| &mount.tmpfs_options));
    allowed.require(
        Switch::Binds,
        "the tmpfs option",
        tmpfs.flat_map(|text| text.split(',')).filter(|option| is_bind(option)),
    )?;
    let is_own_file = matches!(host.log_driver.as_str(), "" | "json-file" | "local" | "none");
    allowed.require(Switch::Binds, "the log driver", (!is_own_file).then_some(&host.log_driver))?;
    allowed.require(Switch::Binds, "the log option", host.log_opts.keys().filter(|key| !LOG_OPTIONS.contains(&key.as_str())))
}

fn isolation(allowed: Allowed, host: &HostConfig) -> Result<()> {
    for name in (HostSettings { host: host.clone(), ..HostSettings::default() }).reaching_the_host() {
        allowed.require(
            if name.starts_with("Device") { Switch::Devices } else { Switch::Privileged },
            "the setting",
            [name],
        )?;
    }
    allowed.require(
        Switch::Devices,
        "limits for the device",
        host.limits.devices().into_iter().flatten().map(|limit| &limit.path),
    )?;
    allowed.require(Switch::Privileged, "the setting", host.readonly_paths.is_some().then_some("ReadonlyPaths"))?;
    allowed.require(Switch::Privileged, "the OomScoreAdj", (host.oom_score_adj < 0).then_some(host.oom_score_adj))?;
    let is_default =
        |name: &str| DEFAULT_CAPABILITIES.iter().any(|cap| [*cap, &cap[4..]].iter().any(|cap| cap.eq_ignore_ascii_case(name)));
    allowed.require(Switch::Privileged, "the capability", host.cap_add.iter().filter(|name| !is_default(name)))?;
    let is_own = |key: &str| OWN_SYSCTLS.iter().any(|start| key.starts_with(start)) && !key.contains('/');
    allowed.require(Switch::Privileged, "the sysctl", host.sysctls.keys().filter(|key| !is_own(key)))?;
    let is_published =
        |port: &u16| host.ports.iter().any(|map| (map.host_port..=map.host_port.max(map.host_port_end)).contains(port));
    allowed.require(Switch::Privileged, "publishing the port", HOST_PORTS.into_iter().filter(is_published))?;
    network_mode(allowed, &host.network_mode)
}

pub(crate) fn network_mode(allowed: Allowed, mode: &str) -> Result<()> {
    allowed.require(Switch::Privileged, "the network", (mode == "host").then_some(mode))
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
    let is_local = matches!(volume.driver.as_str(), "" | "local");
    allowed.require(Switch::Binds, "the volume driver", (!is_local).then_some(&volume.driver))?;
    let option = |key: &str| volume.options.get(key).map_or("", String::as_str);
    if option("type") == "tmpfs" && option("device") == "tmpfs" && !option("o").split(',').any(is_bind) {
        return Ok(());
    }
    allowed.require(Switch::Binds, "the volume option", volume.options.keys())
}

fn foreign_volume(name: &str) -> ControlError {
    denied(format!("the volume {name} belongs to a service or a node, not to the swarm socket: use another name"))
}

/// Checks that a volume of a node was created through the socket, and returns it as clients see it.
pub(crate) fn own_volume(mut volume: VolumeInfo) -> Result<VolumeInfo> {
    volume.labels.remove(OWNER_LABEL).ok_or_else(|| foreign_volume(&volume.name))?;
    Ok(volume)
}

/// The names of the volumes that services mount, also those that no task has created yet.
pub(crate) struct ServiceVolumes<'a> {
    names: BTreeSet<&'a str>,
    /// Names with placeholders, for each slot. `*` stands for the parts that depend on the node or the task.
    patterns: BTreeSet<String>,
}

impl<'a> ServiceVolumes<'a> {
    pub(crate) fn of(store: &'a Store) -> Self {
        let (mut names, mut patterns) = (BTreeSet::new(), BTreeSet::new());
        for service in store.visible_services() {
            let container = &service.spec.task.container;
            names.extend(container.mounts.iter().map(|mount| mount.source.as_str()));
            for template in on_node(container).filter(|name| name.contains("{{")) {
                let id = service.id.to_string();
                patterns.extend((0..=MAX_SLOT).filter_map(|slot| slot_name(&service.spec, &id, template, slot, "*")));
            }
        }
        Self { names, patterns }
    }

    /// Checks that a volume is none of them.
    pub(crate) fn check(&self, name: &str) -> Result<()> {
        let fits = |pattern: &String| match pattern.split_once('*').zip(pattern.rsplit_once('*')) {
            Some(((start, _), (_, end))) => (start, end) != ("", "") && name.starts_with(start) && name.ends_with(end),
            None => pattern == name,
        };
        let is_used = self.names.contains(name) || self.patterns.iter().any(fits);
        // The planner would expand a placeholder to the name of another volume.
        if is_used || name.contains("{{") { Err(foreign_volume(name)) } else { Ok(()) }
    }
}

/// Checks that containers may join a network.
pub(crate) fn network(allowed: Allowed, store: &Store, network: &Network) -> Result<()> {
    let name = &network.spec.name;
    if !network.spec.attachable {
        return Err(denied(format!("network {name} not manually attachable")));
    }
    let has_services = store.services_with(ServiceTag::Network(network.id)).next().is_some();
    let is_foreign = has_services || !network.spec.labels.contains_key(OWNER_LABEL);
    allowed.require(Switch::Networks, "the network", is_foreign.then_some(name))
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
    if spec.ingress || spec.each_host.is_some() {
        return Err(other_driver());
    }
    // `stack deploy` would connect services to an existing network with this label.
    if spec.labels.contains_key(STACK_LABEL) {
        return Err(denied(format!("the swarm socket cannot create networks of stacks: remove the label {STACK_LABEL}")));
    }
    Ok(())
}

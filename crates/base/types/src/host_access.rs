//! Decides which settings of a container reach its host. Everyone but the administrator needs a permission for them: a switch for the swarm
//! socket, `--with-external` for a preview.

use std::collections::BTreeMap;
use std::fmt::{self, Display};

use crate::container::HostConfig;
use crate::program::{Program, reaches_host};
use crate::runtime::DEFAULT_CAPABILITIES;
use crate::spec::{HostSettings, MountKind, TaskSpec};

/// Label of a service that must not reach its node. `skep up` gives it to previews.
pub const CONFINED_LABEL: &str = "com.skep.confined";

/// Label of a container with a copy of real data: it opens no connection beyond its overlay networks.
pub const ISOLATED_LABEL: &str = "com.skep.isolated";
/// Label of the services of a preview with data. No option lets them reach their node.
pub const DATA_LABEL: &str = "com.skep.up.data";

/// Kernel parameters of which each container has its own.
const OWN_SYSCTLS: [&str; 6] = ["net.", "fs.mqueue.", "kernel.shm", "kernel.msg", "kernel.sem", "kernel.domainname"];
/// Log options that name no file or socket of the host.
const LOG_OPTIONS: [&str; 10] =
    ["max-size", "max-file", "compress", "mode", "max-buffer-size", "labels", "labels-regex", "env", "env-regex", "tag"];

/// A way from a container to its host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AccessKind {
    /// `host:` in the place of an image.
    HostProgram,
    /// `dir:` in the place of an image.
    DirectoryProgram,
    /// One of these as a mounted image.
    MountedProgram,
    /// A path of the host.
    BindMount,
    /// A plugin, which can mount anything.
    VolumeDriver,
    /// Options of a volume, except for those of a new tmpfs.
    VolumeOption,
    /// An option with which the kernel mounts the source instead of a tmpfs.
    TmpfsOption,
    /// A driver that connects from the host.
    LogDriver,
    /// An option that names a file or a socket.
    LogOption,
    /// A setting that adds devices.
    Device,
    /// A limit for a device.
    DeviceLimit,
    /// Another setting that weakens the isolation.
    Setting,
    /// Precedence over the host's programs when memory is short.
    OomScore,
    /// A capability beyond the default ones.
    Capability,
    /// A parameter of the whole kernel.
    Sysctl,
    /// The network of the host.
    Network,
}

/// A setting that reaches the host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostAccess {
    /// Its kind.
    pub kind: AccessKind,
    /// Its name or value.
    pub setting: String,
}

impl HostAccess {
    /// True for a bind mount with exactly this source.
    #[must_use]
    pub fn is_bind_of(&self, path: &str) -> bool {
        self.kind == AccessKind::BindMount && self.setting == path
    }
}

impl Display for HostAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = match self.kind {
            AccessKind::HostProgram | AccessKind::DirectoryProgram => "the image",
            AccessKind::MountedProgram => "the mount of",
            AccessKind::BindMount => "the bind mount of",
            AccessKind::VolumeDriver => "the volume driver",
            AccessKind::VolumeOption => "the volume option",
            AccessKind::TmpfsOption => "the tmpfs option",
            AccessKind::LogDriver => "the log driver",
            AccessKind::LogOption => "the log option",
            AccessKind::DeviceLimit => "limits for the device",
            AccessKind::Device | AccessKind::Setting => "the setting",
            AccessKind::OomScore => "the OomScoreAdj",
            AccessKind::Capability => "the capability",
            AccessKind::Sysctl => "the sysctl",
            AccessKind::Network => "the network",
        };
        write!(f, "{words} {}", self.setting)
    }
}

/// True for a capability that every container has unless it drops it.
#[must_use]
pub fn is_default_capability(name: &str) -> bool {
    DEFAULT_CAPABILITIES.iter().any(|cap| [*cap, &cap[4..]].iter().any(|cap| cap.eq_ignore_ascii_case(name)))
}

fn is_bind(option: &str) -> bool {
    matches!(option.trim(), "bind" | "rbind" | "remount" | "move")
}

#[derive(Default)]
struct Findings(Vec<HostAccess>);

impl Findings {
    fn add(&mut self, kind: AccessKind, settings: impl IntoIterator<Item = impl Display>) {
        self.0.extend(settings.into_iter().map(|setting| HostAccess { kind, setting: setting.to_string() }));
    }

    fn add_volume(&mut self, driver: &str, options: &BTreeMap<String, String>) {
        self.add(AccessKind::VolumeDriver, (!matches!(driver, "" | "local")).then_some(driver));
        let option = |key: &str| options.get(key).map_or("", String::as_str);
        let is_new_tmpfs = option("type") == "tmpfs" && option("device") == "tmpfs" && !option("o").split(',').any(is_bind);
        if !is_new_tmpfs {
            self.add(AccessKind::VolumeOption, options.keys());
        }
    }
}

/// Returns the ways from a new volume to its host.
#[must_use]
pub fn of_volume(driver: &str, options: &BTreeMap<String, String>) -> Vec<HostAccess> {
    let mut found = Findings::default();
    found.add_volume(driver, options);
    found.0
}

/// Returns the ways from the containers of a service to their hosts.
#[must_use]
pub fn of_task(task: &TaskSpec) -> Vec<HostAccess> {
    let mut host = task.host_config(&task.container);
    let mut hooks = task.container.settings.iter().flat_map(|settings| settings.post_start.iter().chain(&settings.pre_stop));
    host.privileged |= hooks.any(|hook| hook.privileged);
    of_container(&task.container.image, &host)
}

/// Returns the ways from a container to its host.
#[must_use]
pub fn of_container(image: &str, host: &HostConfig) -> Vec<HostAccess> {
    // Without `..`, so that a new field does not compile until it has a decision.
    #[rustfmt::skip]
    let HostConfig {
        binds, mounts, volume_driver, tmpfs, log_driver, log_opts, limits, readonly_paths, oom_score_adj, cap_add, sysctls, network_mode,
        // `HostSettings::reaching_the_host` reads these.
        privileged: _, no_new_privileges: _, seccomp: _, selinux: _, masked_paths: _, devices: _, device_rules: _, cgroupns: _,
        cgroup_parent: _, ipc_mode: _, sharing: _, runtime: _,
        // These conflict with others, which only the swarm knows.
        ports: _, publish_all: _,
        // These concern only the container.
        restart: _, auto_remove: _, memory: _, memory_swap: _, memory_swappiness: _, nano_cpus: _, cpu_shares: _, pids_limit: _,
        has_removed_pids_limit: _, cap_drop: _, readonly_rootfs: _, extra_hosts: _, dns: _, dns_search: _, dns_options: _, shm_size: _,
        groups: _, ulimits: _, init: _, console_size: _, isolation: _,
    } = host;
    let mut found = Findings::default();
    let is_directory = matches!(Program::parse(image), Ok(Some(Program::Dir(_))));
    let kind = if is_directory { AccessKind::DirectoryProgram } else { AccessKind::HostProgram };
    found.add(kind, reaches_host(image).then_some(image));

    let of_kind = |kind: MountKind| mounts.iter().filter(move |mount| mount.kind == kind);
    let paths = binds.iter().filter_map(|bind| bind.split(':').next()).filter(|source| source.starts_with('/'));
    found.add(AccessKind::BindMount, paths.chain(of_kind(MountKind::Bind).map(|mount| mount.source.as_str())));
    found.add(AccessKind::MountedProgram, mounts.iter().map(|mount| &mount.source).filter(|source| reaches_host(source)));
    // The driver also applies to the volumes of the image.
    found.add_volume(volume_driver, &BTreeMap::new());
    for mount in of_kind(MountKind::Volume) {
        found.add_volume(mount.volume_driver.as_deref().unwrap_or_default(), &mount.volume_options);
    }
    let tmpfs = tmpfs.values().chain(mounts.iter().flat_map(|mount| &mount.tmpfs_options));
    found.add(AccessKind::TmpfsOption, tmpfs.flat_map(|text| text.split(',')).filter(|option| is_bind(option)));
    let is_own_file = matches!(log_driver.as_str(), "" | "json-file" | "local" | "none");
    found.add(AccessKind::LogDriver, (!is_own_file).then_some(log_driver));
    found.add(AccessKind::LogOption, log_opts.keys().filter(|key| !LOG_OPTIONS.contains(&key.as_str())));

    for name in (HostSettings { host: host.clone(), ..HostSettings::default() }).reaching_the_host() {
        found.add(if name.starts_with("Device") { AccessKind::Device } else { AccessKind::Setting }, [name]);
    }
    found.add(AccessKind::DeviceLimit, limits.devices().into_iter().flatten().map(|limit| &limit.path));
    found.add(AccessKind::Setting, readonly_paths.is_some().then_some("ReadonlyPaths"));
    found.add(AccessKind::OomScore, (*oom_score_adj < 0).then_some(oom_score_adj));
    found.add(AccessKind::Capability, cap_add.iter().filter(|name| !is_default_capability(name)));
    let is_own = |key: &str| OWN_SYSCTLS.iter().any(|start| key.starts_with(start)) && !key.contains('/');
    found.add(AccessKind::Sysctl, sysctls.keys().filter(|key| !is_own(key)));
    found.add(AccessKind::Network, (network_mode == "host").then_some(network_mode));
    found.0
}

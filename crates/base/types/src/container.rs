//! Containers, executed commands, volumes and events of a host, as exchanged between `api` and `engine`.
//!
//! Only supported settings are represented here. `api` rejects requests that contain others.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde::{Deserialize, Serialize};

use crate::health::{Health, HealthConfig};
use crate::resources::Limits;
use crate::runtime::RuntimeOptions;
use crate::sharing::Sharing;
use crate::spec::{Labels, Mount, Protocol, Seccomp, Ulimit};
use crate::{Ipv6Net, Time};

pub use crate::exec::{ExecConfig, ExecInfo};
pub use crate::volume::VolumeInfo;

/// Label of a task's container, with the ID of the task.
pub const TASK_LABEL: &str = "com.docker.swarm.task.id";
/// Label of a task's container, with the name of its service.
pub const SERVICE_LABEL: &str = "com.docker.swarm.service.name";
/// Label of a container that runs for one client, as with `service run`. Its task starts when that client has attached, and its output
/// waits for the client without a time limit.
pub const ATTACHED_LABEL: &str = "com.skep.run.attached";

/// Process settings of a container. After the container was created, they include the image's values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct ContainerConfig {
    /// Image reference as the client sent it.
    pub image: String,
    /// Entry point. `None` uses the image's, an empty list removes it.
    #[serde(default)]
    pub entrypoint: Option<Vec<String>>,
    /// Arguments (`CMD`). Empty uses the image's.
    #[serde(default)]
    pub cmd: Vec<String>,
    /// Environment variables, `KEY=value`.
    #[serde(default)]
    pub env: Vec<String>,
    /// Working directory. Empty uses the image's.
    #[serde(default)]
    pub working_dir: String,
    /// User as `user[:group]`. Empty uses the image's.
    #[serde(default)]
    pub user: String,
    /// Host name. Empty uses the short container id.
    #[serde(default)]
    pub hostname: String,
    /// Domain name.
    #[serde(default)]
    pub domainname: String,
    /// Allocate a pseudo-terminal.
    #[serde(default)]
    pub tty: bool,
    /// Keep standard input open.
    #[serde(default)]
    pub open_stdin: bool,
    /// Close standard input when the first attached client disconnects.
    #[serde(default)]
    pub stdin_once: bool,
    /// The client attaches to standard input. Stored only for `inspect`.
    #[serde(default)]
    pub attach_stdin: bool,
    /// The client attaches to standard output. Stored only for `inspect`.
    #[serde(default)]
    pub attach_stdout: bool,
    /// The client attaches to standard error. Stored only for `inspect`.
    #[serde(default)]
    pub attach_stderr: bool,
    /// Labels.
    #[serde(default)]
    pub labels: Labels,
    /// Signal that stops the container. Empty uses the image's signal, or SIGTERM.
    #[serde(default)]
    pub stop_signal: String,
    /// Seconds between the stop signal and SIGKILL. `None` means 10.
    #[serde(default)]
    pub stop_timeout: Option<i64>,
    /// Exposed ports of the image and of `--expose`, such as `80/tcp`.
    #[serde(default)]
    pub exposed_ports: Vec<String>,
    /// Shell of the health check. Empty uses the image's, or `/bin/sh -c`.
    #[serde(default)]
    pub shell: Vec<String>,
    /// Health check. `None` uses the image's.
    #[serde(default)]
    pub health: Option<HealthConfig>,
    /// Paths of anonymous volumes, from the image and from `-v /path`.
    #[serde(default)]
    pub volumes: Vec<String>,
    /// Create no network interface except `lo`.
    #[serde(default)]
    pub network_disabled: bool,
}

/// Restart policy that the engine applies to a standalone container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct EngineRestart {
    /// Name of the policy: `no`, `always`, `unless-stopped` or `on-failure`. Empty means `no`.
    pub name: String,
    /// Maximum number of restarts for `on-failure`. 0 means unlimited.
    #[serde(default)]
    pub max_retry: u32,
}

/// A port published with `-p`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PortMap {
    /// Protocol.
    pub protocol: Protocol,
    /// Port in the container.
    pub container_port: u16,
    /// Host address on which the port is published. `None` means all addresses, `0.0.0.0` all IPv4 addresses and `::`
    /// all IPv6 addresses.
    #[serde(default)]
    pub host_ip: Option<IpAddr>,
    /// Port on the host. 0 lets the engine choose a free port.
    #[serde(default)]
    pub host_port: u16,
    /// Last port of a range that begins with `host_port`. The engine uses the first free port of the range. 0 if there
    /// is no range.
    #[serde(default)]
    pub host_port_end: u16,
}

/// Host-related settings of a container: mounts, networks, resource limits and security.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct HostConfig {
    /// `-v` options in the form `source:target[:options]`.
    #[serde(default)]
    pub binds: Vec<String>,
    /// Mounts from `--mount`.
    #[serde(default)]
    pub mounts: Vec<Mount>,
    /// Driver for named volumes in `binds` and for volumes of the image (`--volume-driver`). Empty means `local`.
    #[serde(default)]
    pub volume_driver: String,
    /// Value of `--network`: `default`, `bridge`, `host`, `none`, `container:NAME` or a network name.
    #[serde(default)]
    pub network_mode: String,
    /// Published ports (`-p`).
    #[serde(default)]
    pub ports: Vec<PortMap>,
    /// Publish all exposed ports (`-P`).
    #[serde(default)]
    pub publish_all: bool,
    /// Restart policy.
    #[serde(default)]
    pub restart: EngineRestart,
    /// Remove the container when it ends (`--rm`).
    #[serde(default)]
    pub auto_remove: bool,
    /// Memory limit in bytes. 0 means unlimited.
    #[serde(default)]
    pub memory: u64,
    /// CPU limit in nano-CPUs (one core is 1,000,000,000). 0 means unlimited.
    #[serde(default)]
    pub nano_cpus: u64,
    /// Maximum number of processes. 0 means unlimited.
    #[serde(default)]
    pub pids_limit: u64,
    /// An update has removed the limit of processes. `inspect` shows this as 0, and null if there never was a limit.
    #[serde(default)]
    pub has_removed_pids_limit: bool,
    /// Relative CPU weight on Docker's scale from 2 to 262,144. 0 means the default, 1024.
    #[serde(default)]
    pub cpu_shares: u64,
    /// Capabilities to add to the default set, without the prefix `CAP_`.
    #[serde(default)]
    pub cap_add: Vec<String>,
    /// Capabilities to drop, without the prefix `CAP_`.
    #[serde(default)]
    pub cap_drop: Vec<String>,
    /// Mount the root filesystem read-only (`--read-only`).
    #[serde(default)]
    pub readonly_rootfs: bool,
    /// Additional host names, `name:ip` (`--add-host`).
    #[serde(default)]
    pub extra_hosts: Vec<String>,
    /// DNS servers that replace those of the host.
    #[serde(default)]
    pub dns: Vec<String>,
    /// DNS search domains.
    #[serde(default)]
    pub dns_search: Vec<String>,
    /// Options for `resolv.conf`.
    #[serde(default)]
    pub dns_options: Vec<String>,
    /// Log driver; see [`crate::logdriver::DRIVERS`]. Empty means the daemon's default.
    #[serde(default)]
    pub log_driver: String,
    /// Options of the log driver.
    #[serde(default)]
    pub log_opts: BTreeMap<String, String>,
    /// Size of `/dev/shm` in bytes. 0 means 64 MiB.
    #[serde(default)]
    pub shm_size: u64,
    /// Kernel parameters (sysctls) of the container's namespaces.
    #[serde(default)]
    pub sysctls: BTreeMap<String, String>,
    /// tmpfs mounts: options by path.
    #[serde(default)]
    pub tmpfs: BTreeMap<String, String>,
    /// Run privileged (`--privileged`): all capabilities, all devices and no seccomp profile.
    #[serde(default)]
    pub privileged: bool,
    /// Adjustment of the kernel's out-of-memory score, from -1000 to 1000.
    #[serde(default)]
    pub oom_score_adj: i32,
    /// Additional groups of the user, by name or number.
    #[serde(default)]
    pub groups: Vec<String>,
    /// Resource limits per process.
    #[serde(default)]
    pub ulimits: Vec<Ulimit>,
    /// Prevent processes from gaining privileges through set-user-ID programs. `None` means the daemon's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_new_privileges: Option<bool>,
    /// Run a small init process as PID 1 that forwards signals and reaps zombies. `None` means false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub init: Option<bool>,
    /// Seccomp profile.
    #[serde(default)]
    pub seccomp: Seccomp,
    /// Initial size of the terminal: rows and columns.
    #[serde(default)]
    pub console_size: Option<(u16, u16)>,
    /// Devices of the host.
    #[serde(default)]
    pub devices: Vec<DeviceMap>,
    /// Rules for access to other devices, in the syntax of the device cgroup: `c 42:* rmw`.
    #[serde(default)]
    pub device_rules: Vec<String>,
    /// Cgroup namespace: `host` or `private`. Empty in records of older releases.
    #[serde(default)]
    pub cgroupns: String,
    /// Values of `--security-opt label=`. Ignored on hosts without SELinux.
    #[serde(default)]
    pub selinux: Vec<String>,
    /// Limit of memory and swap together, in bytes. 0 means twice the memory limit, -1 means unlimited swap.
    #[serde(default)]
    pub memory_swap: i64,
    /// Tendency of the kernel to swap out the container's memory, from 0 to 100. Without effect on cgroup v2.
    #[serde(default)]
    pub memory_swappiness: Option<u8>,
    /// Paths that are hidden in the container. `None` means Docker's default list.
    #[serde(default)]
    pub masked_paths: Option<Vec<String>>,
    /// Paths that are read-only in the container. `None` means Docker's default list.
    #[serde(default)]
    pub readonly_paths: Option<Vec<String>>,
    /// IPC namespace and `/dev/shm`: `private`, `none` (without `/dev/shm`), `shareable`, `host` or `container:NAME`. Empty means
    /// `private`.
    #[serde(default)]
    pub ipc_mode: String,
    /// Isolation technology: empty or `default`. Stored only for `inspect`.
    #[serde(default)]
    pub isolation: String,
    /// Further limits of the container's cgroup.
    #[serde(default)]
    pub limits: Limits,
    /// Parent of the container's cgroup. Empty uses the daemon's.
    #[serde(default)]
    pub cgroup_parent: String,
    /// Namespaces that the container shares with others and with the host.
    #[serde(default)]
    pub sharing: Sharing,
    /// Settings for the runtime.
    #[serde(default)]
    pub runtime: RuntimeOptions,
}

/// A host device that is available in a container (`--device`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct DeviceMap {
    /// Path on the host: a device or a directory of devices.
    pub host: String,
    /// Path in the container.
    pub container: String,
    /// Permitted operations: a combination of `r` (read), `w` (write) and `m` (mknod).
    pub permissions: String,
}

/// Settings for connecting a new container to a network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct NetworkJoin {
    /// Name or id of the network. For overlay networks of tasks, this is always the id.
    pub network: String,
    /// Requested IPv4 address. `None` lets the engine choose.
    #[serde(default)]
    pub address: Option<Ipv4Addr>,
    /// Additional names of the container on the network.
    #[serde(default)]
    pub aliases: Vec<String>,
    /// The managers have already allocated the address. Only for tasks.
    #[serde(default)]
    pub assigned: bool,
    /// Requested IPv6 address. `None` lets the engine choose.
    #[serde(default)]
    pub address6: Option<Ipv6Addr>,
    /// Requested MAC address. `None` derives it from the IPv4 address.
    #[serde(default)]
    pub mac: Option<String>,
    /// Additional link-local addresses.
    #[serde(default)]
    pub link_local: Vec<IpAddr>,
    /// Options for the network driver, such as the name of the interface.
    #[serde(default)]
    pub driver_opts: BTreeMap<String, String>,
    /// The container's default gateway is on the network with the highest value.
    #[serde(default)]
    pub gateway_priority: i64,
    /// Further names for other containers on the network, `NAME:ALIAS`. Only this container can use them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<String>,
}

/// Request to create a container (`POST /containers/create`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct CreateContainer {
    /// Name without the leading slash. Empty lets the engine generate one.
    pub name: String,
    /// Process settings.
    pub config: ContainerConfig,
    /// Host-related settings.
    pub host: HostConfig,
    /// Networks in addition to `host.network_mode`, or settings for that network.
    #[serde(default)]
    pub networks: Vec<NetworkJoin>,
    /// Address on the ingress network. Only for tasks.
    #[serde(default)]
    pub ingress_address: Option<Ipv4Addr>,
    /// Container ports that are published through the ingress network. Only for tasks.
    #[serde(default)]
    pub ingress_ports: Vec<(Protocol, u16)>,
    /// Secrets and configs to mount. Their content is supplied when the container starts. Only for tasks.
    #[serde(default)]
    pub files: Vec<FileMount>,
    /// Read-only bind mounts leave other mounts below their source writable, as before version 1.44 of the API.
    #[serde(default)]
    pub shallow_readonly: bool,
    /// With cgroup v1, the default is the host's cgroup namespace whatever the daemon's is, as before version 1.41 of the API.
    #[serde(default)]
    pub expects_host_cgroupns: bool,
    /// ID of the image, if its name may select another one: for tasks, and for `--platform`.
    #[serde(default)]
    pub image_id: Option<String>,
    /// ID of the container instead of a random one. Only for containers of the swarm socket.
    #[serde(default)]
    pub id: Option<String>,
    /// Further labels for all volumes that are created together with the container.
    #[serde(default)]
    pub volume_labels: Labels,
}

/// Mount of a secret or config in a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileMount {
    /// Absolute path in the container.
    pub path: String,
    /// Numeric user id of the owner.
    pub uid: u32,
    /// Numeric group id.
    pub gid: u32,
    /// File mode.
    pub mode: u32,
}

/// State of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
pub enum ContainerState {
    /// Created, but never started.
    #[default]
    Created,
    /// The main process is running.
    Running,
    /// The process ended, and the restart policy will start it again after a delay.
    Restarting,
    /// The main process ended.
    Exited,
    /// Removal is in progress.
    Removing,
    /// Removal failed. The container cannot be started again.
    Dead,
}

impl ContainerState {
    /// Name in Docker's API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Running => "running",
            Self::Restarting => "restarting",
            Self::Exited => "exited",
            Self::Removing => "removing",
            Self::Dead => "dead",
        }
    }
}

/// Connection of a container to a network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct EndpointInfo {
    /// Name of the network.
    pub network: String,
    /// Id of the network.
    pub network_id: String,
    /// Id of the connection.
    pub endpoint_id: String,
    /// MAC address.
    pub mac: String,
    /// IPv4 address.
    pub address: Option<Ipv4Addr>,
    /// Prefix length of the IPv4 address.
    pub prefix: u8,
    /// IPv4 gateway address.
    pub gateway: Option<Ipv4Addr>,
    /// Additional names of the container on the network.
    pub aliases: Vec<String>,
    /// IPv6 address with prefix length.
    #[serde(default)]
    pub address6: Option<Ipv6Net>,
    /// IPv6 gateway address.
    #[serde(default)]
    pub gateway6: Option<Ipv6Addr>,
}

/// An existing mount of a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct MountPoint {
    /// Type: `bind`, `volume`, `image` or `tmpfs`.
    pub kind: String,
    /// Name of the volume or image. Empty for other types.
    pub name: String,
    /// Path on the host, or the ID of the image. For tmpfs, its options.
    pub source: String,
    /// Path in the container.
    pub destination: String,
    /// Writable.
    pub rw: bool,
    /// Driver of the volume. Empty means `local`.
    #[serde(default)]
    pub driver: String,
    /// Options of `-v`, such as `ro`. Stored only for `inspect`.
    #[serde(default)]
    pub mode: String,
    /// Mount propagation of a bind mount. Empty means `rprivate`.
    #[serde(default)]
    pub propagation: String,
    /// Directory or file in the volume or image that is mounted instead of all of it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub subpath: String,
    /// Other mounts below the source are left out.
    #[serde(default)]
    pub non_recursive: bool,
    /// Other mounts below the source stay writable if this mount is read-only.
    #[serde(default)]
    pub shallow_readonly: bool,
}

/// Attributes of a path in a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct PathStat {
    /// Last component of the path. `/` for the root.
    pub name: String,
    /// Size in bytes.
    pub size: u64,
    /// File type and permissions in the kernel's encoding (`st_mode`).
    pub mode: u32,
    /// Time of the last modification.
    pub mtime: Time,
    /// Absolute path of a symbolic link's final target. Empty for other files.
    pub link: String,
}

/// A container, as `docker inspect` shows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct ContainerInfo {
    /// Id: 64 hexadecimal digits.
    pub id: String,
    /// Name without the leading slash.
    pub name: String,
    /// Creation time.
    pub created: Time,
    /// Id of the image (`sha256:…`).
    pub image_id: String,
    /// Program that the container runs.
    pub path: String,
    /// Arguments of the program.
    pub args: Vec<String>,
    /// AppArmor profile. Empty if the host had none when the container was created.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub apparmor_profile: String,
    /// The host's IDs in the user namespace of the current or last run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ids: Option<crate::userns::IdRange>,
    /// Current state.
    pub state: ContainerState,
    /// The processes are paused. The state is `running`.
    #[serde(default)]
    pub paused: bool,
    /// Process id on the host. 0 if the container is not running.
    pub pid: i32,
    /// Exit code of the last run.
    pub exit_code: i32,
    /// Reason why the last start failed. Empty if it succeeded.
    pub error: String,
    /// The kernel killed a process of the container because of its memory limit.
    pub oom_killed: bool,
    /// Time of the last start.
    pub started_at: Time,
    /// End of the last run.
    pub finished_at: Time,
    /// Number of restarts by the restart policy.
    pub restart_count: u32,
    /// Health. `None` if the container has no health check or was never started.
    #[serde(default)]
    pub health: Option<Health>,
    /// Process settings.
    pub config: ContainerConfig,
    /// Host-related settings.
    pub host: HostConfig,
    /// Network connections of the last run.
    pub endpoints: Vec<EndpointInfo>,
    /// Networks that the container joins when it starts, by name, with the requested settings. Not stored: the engine sets
    /// them when it returns the container.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub networks: Vec<NetworkJoin>,
    /// IDs of the commands that run in the container (`docker exec`). Not stored either.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exec_ids: Vec<String>,
    /// Directories of the image's layers, topmost first. Not stored either.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub layers: Vec<String>,
    /// Names that links of other containers give this one, such as `web/db`. Not stored either.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub linked_as: Vec<String>,
    /// Published ports, including port numbers that the engine chose.
    pub ports: Vec<PortMap>,
    /// Mounts.
    pub mounts: Vec<MountPoint>,
    /// Path of the network namespace. Empty if the container has none of its own.
    pub netns: String,
    /// Path of the log file.
    pub log_path: String,
    /// Directory with the generated `hosts`, `hostname` and `resolv.conf`.
    pub etc_dir: String,
}

/// An event of this host, or of the swarm if the host is a manager.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct Event {
    /// Type of the object: `container`, `image`, `network`, `volume` or `daemon`, and in the swarm also `node`,
    /// `service`, `secret` or `config`.
    pub kind: String,
    /// Action: `create`, `start`, `die`, …
    pub action: String,
    /// Id of the object.
    pub id: String,
    /// Attributes of the object, such as its name and labels.
    pub attributes: BTreeMap<String, String>,
    /// Time of the event.
    pub time: Time,
    /// The event concerns an object of the swarm, not of this host.
    #[serde(default)]
    pub swarm: bool,
}

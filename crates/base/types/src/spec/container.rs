//! Container settings of a service.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{HostSettings, Labels};
use crate::file::FileRef;
use crate::health::HealthConfig;

/// Container settings of a service. Every task of the service uses them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct ContainerSpec {
    /// Image reference. It includes a digest if the client pinned one.
    pub image: String,
    /// Labels of the container.
    #[serde(default)]
    pub labels: Labels,
    /// Replaces the image's `ENTRYPOINT`. Empty keeps it.
    #[serde(default)]
    pub command: Vec<String>,
    /// Replaces the image's `CMD`. Empty keeps it.
    #[serde(default)]
    pub args: Vec<String>,
    /// Host name in the container. Empty uses the short container id.
    #[serde(default)]
    pub hostname: String,
    /// Environment variables: `KEY=value`, or `KEY` to remove a variable of the image.
    #[serde(default)]
    pub env: Vec<String>,
    /// Working directory. Empty uses the image's.
    #[serde(default)]
    pub dir: String,
    /// User as `user[:group]`. Empty uses the image's.
    #[serde(default)]
    pub user: String,
    /// Allocate a pseudo-terminal.
    #[serde(default)]
    pub tty: bool,
    /// Keep standard input open.
    #[serde(default)]
    pub open_stdin: bool,
    /// Mount the root filesystem read-only.
    #[serde(default)]
    pub read_only: bool,
    /// Mounts.
    #[serde(default)]
    pub mounts: Vec<Mount>,
    /// Signal that stops the container. Empty uses the image's signal, or SIGTERM.
    #[serde(default)]
    pub stop_signal: String,
    /// Time between the stop signal and SIGKILL. See [`grace`](Self::grace).
    #[serde(default)]
    pub stop_grace: Option<Duration>,
    /// Health check. `None` uses the image's.
    #[serde(default)]
    pub health: Option<HealthConfig>,
    /// Additional lines for `/etc/hosts` in the form `IP name`.
    #[serde(default)]
    pub hosts: Vec<String>,
    /// Run a small init process as PID 1 that forwards signals and reaps zombies. `None` means no.
    #[serde(default)]
    pub init: Option<bool>,
    /// Secrets and configs, in the order of the spec within each kind.
    #[serde(default)]
    pub files: Vec<FileRef>,
    /// Additional groups of the user, by name or number.
    #[serde(default)]
    pub groups: Vec<String>,
    /// DNS settings that replace those of the node.
    #[serde(default)]
    pub dns: DnsConfig,
    /// Kernel parameters (sysctls) of the container's namespaces.
    #[serde(default)]
    pub sysctls: BTreeMap<String, String>,
    /// Capabilities to add to the default set.
    #[serde(default)]
    pub cap_add: Vec<String>,
    /// Capabilities to drop.
    #[serde(default)]
    pub cap_drop: Vec<String>,
    /// Resource limits per process.
    #[serde(default)]
    pub ulimits: Vec<Ulimit>,
    /// Adjustment of the kernel's out-of-memory score, from -1000 to 1000.
    #[serde(default)]
    pub oom_score_adj: i32,
    /// Prevent processes from gaining privileges through set-user-ID programs.
    #[serde(default)]
    pub no_new_privileges: bool,
    /// Run without an AppArmor profile.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_apparmor: bool,
    /// Seccomp profile.
    #[serde(default)]
    pub seccomp: Seccomp,
    /// SELinux label. `None` uses the default label.
    #[serde(default)]
    pub selinux: Option<SelinuxContext>,
    /// Settings that Docker has only for standalone containers. `None` if all have their default values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settings: Option<Box<HostSettings>>,
}

/// SELinux label of a container. The host chooses a value for empty parts. Ignored on hosts without SELinux.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct SelinuxContext {
    /// Run without SELinux confinement.
    #[serde(default)]
    pub disable: bool,
    /// SELinux user.
    #[serde(default)]
    pub user: String,
    /// SELinux role.
    #[serde(default)]
    pub role: String,
    /// SELinux type.
    #[serde(default)]
    pub kind: String,
    /// SELinux level.
    #[serde(default)]
    pub level: String,
}

impl SelinuxContext {
    /// Returns the values of the equivalent `--security-opt label=` flags, in Docker's order.
    #[must_use]
    pub fn options(&self) -> Vec<String> {
        let parts = [("user", &self.user), ("role", &self.role), ("type", &self.kind), ("level", &self.level)];
        let given = parts.into_iter().filter(|(_, v)| !v.is_empty()).map(|(k, v)| format!("{k}:{v}"));
        self.disable.then(|| "disable".to_owned()).into_iter().chain(given).collect()
    }
}

/// Seccomp profile of a container, which restricts its system calls.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub enum Seccomp {
    /// Docker's default profile.
    #[default]
    Default,
    /// No restrictions.
    Unconfined,
    /// Custom profile in Docker's JSON format, or [`Seccomp::BUILTIN`].
    Custom(String),
}

impl Seccomp {
    /// Text of a custom profile that selects Docker's default profile, even if the daemon has another default.
    pub const BUILTIN: &str = "builtin";
}

/// DNS settings of a container. Empty lists use the node's settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct DnsConfig {
    /// Addresses of DNS servers.
    #[serde(default)]
    pub nameservers: Vec<String>,
    /// Search domains.
    #[serde(default)]
    pub search: Vec<String>,
    /// Options for `resolv.conf`.
    #[serde(default)]
    pub options: Vec<String>,
}

/// Resource limit of a process, see setrlimit(2). -1 means unlimited.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ulimit {
    /// Name without the prefix `RLIMIT_`, in lower case: `nofile`, `nproc`.
    pub name: String,
    /// Effective limit.
    pub soft: i64,
    /// Maximum to which a process may raise the soft limit.
    pub hard: i64,
}

impl Ulimit {
    /// Limits that Docker supports.
    pub const NAMES: [&str; 15] = [
        "core",
        "cpu",
        "data",
        "fsize",
        "locks",
        "memlock",
        "msgqueue",
        "nice",
        "nofile",
        "nproc",
        "rss",
        "rtprio",
        "rttime",
        "sigpending",
        "stack",
    ];

    /// Checks the name and the relation of the two limits.
    ///
    /// # Errors
    /// Returns Docker's error text (from go-units).
    pub fn check(&self) -> Result<(), String> {
        if !Self::NAMES.contains(&self.name.as_str()) {
            return Err(format!("invalid ulimit type: {}", self.name));
        }
        if self.hard != -1 && (self.soft == -1 || self.soft > self.hard) {
            return Err(format!("ulimit soft limit must be less than or equal to hard limit: {} > {}", self.soft, self.hard));
        }
        Ok(())
    }
}

/// Type of a mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
pub enum MountKind {
    /// A directory or file of the host.
    Bind,
    /// A volume of the node.
    #[default]
    Volume,
    /// The files of an image.
    Image,
    /// A temporary filesystem in memory.
    Tmpfs,
}

impl ContainerSpec {
    /// Default time between the stop signal and SIGKILL.
    pub const GRACE: Duration = Duration::from_secs(10);

    /// Returns the time between the stop signal and SIGKILL.
    #[must_use]
    pub fn grace(&self) -> Duration {
        self.stop_grace.unwrap_or(Self::GRACE)
    }

    /// Returns the volumes and bind mounts that the container can change.
    pub fn written_mounts(&self) -> impl Iterator<Item = &Mount> {
        self.mounts.iter().filter(|mount| matches!(mount.kind, MountKind::Volume | MountKind::Bind) && !mount.read_only)
    }

    /// True if the container can change a volume or a bind mount.
    #[must_use]
    pub fn writes_files(&self) -> bool {
        self.written_mounts().next().is_some()
    }
}

/// Options of a bind mount.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(default)]
pub struct BindOptions {
    /// Whether later mounts of the host appear in the container (`rslave`), and those of the container on the host (`rshared`). Empty
    /// means neither (`rprivate`).
    pub propagation: String,
    /// Leave out other mounts below the source.
    pub non_recursive: bool,
    /// Mounts below the source stay writable if the bind mount is read-only.
    pub shallow_readonly: bool,
    /// Refuse to start if mounts below the source cannot be read-only. Stored only for `inspect`, because they always can.
    pub force_readonly: bool,
    /// Create a missing source directory.
    pub create_source: bool,
}

/// A mount of a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct Mount {
    /// Type of the mount.
    pub kind: MountKind,
    /// Host path or volume name. Empty for tmpfs mounts and anonymous volumes.
    #[serde(default)]
    pub source: String,
    /// Absolute path in the container.
    pub target: String,
    /// Mount read-only.
    #[serde(default)]
    pub read_only: bool,
    /// Labels for the volume, if this mount creates it.
    #[serde(default)]
    pub volume_labels: Labels,
    /// Volume driver. `None` means `local`. The scheduler uses only nodes that have the driver.
    #[serde(default)]
    pub volume_driver: Option<String>,
    /// Driver options for the volume, if this mount creates it. For `local`: `type`, `device` and `o`.
    #[serde(default)]
    pub volume_options: BTreeMap<String, String>,
    /// Do not copy the image's files into a new volume.
    #[serde(default)]
    pub no_copy: bool,
    /// Size limit of a tmpfs in bytes. 0 means unlimited.
    #[serde(default)]
    pub tmpfs_size: u64,
    /// File mode of a tmpfs. 0 means 1777 (octal).
    #[serde(default)]
    pub tmpfs_mode: u32,
    /// Further options of a tmpfs, such as `exec` or `uid=1000`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tmpfs_options: Vec<String>,
    /// Options of a bind mount.
    #[serde(default)]
    pub bind: BindOptions,
    /// Directory or file in the volume or image to mount instead of all of it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub subpath: String,
}

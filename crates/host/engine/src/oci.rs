//! Converts a container's record to the OCI runtime configuration, with Docker's defaults. Pure functions.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use serde_json::{Value, json};
use skep_host_api::resources::{CgroupResources, DeviceKind, DeviceRule};
use skep_types::container::{ContainerConfig, HostConfig, MountPoint};
use skep_types::path;
use skep_types::runtime::DEFAULT_CAPABILITIES;
use skep_types::spec::Ulimit;

use crate::error::{Result, invalid};

mod limits;
mod mounts;
mod owners;

pub(crate) use limits::{Disks, limits};
pub(crate) use mounts::SHM_SIZE;
pub use mounts::Shm;
pub(crate) use mounts::mount;
pub(crate) use owners::shift_owners;

const ALL_CAPABILITIES: [&str; 41] = [
    "CAP_AUDIT_CONTROL",
    "CAP_AUDIT_READ",
    "CAP_AUDIT_WRITE",
    "CAP_BLOCK_SUSPEND",
    "CAP_BPF",
    "CAP_CHECKPOINT_RESTORE",
    "CAP_CHOWN",
    "CAP_DAC_OVERRIDE",
    "CAP_DAC_READ_SEARCH",
    "CAP_FOWNER",
    "CAP_FSETID",
    "CAP_IPC_LOCK",
    "CAP_IPC_OWNER",
    "CAP_KILL",
    "CAP_LEASE",
    "CAP_LINUX_IMMUTABLE",
    "CAP_MAC_ADMIN",
    "CAP_MAC_OVERRIDE",
    "CAP_MKNOD",
    "CAP_NET_ADMIN",
    "CAP_NET_BIND_SERVICE",
    "CAP_NET_BROADCAST",
    "CAP_NET_RAW",
    "CAP_PERFMON",
    "CAP_SETFCAP",
    "CAP_SETGID",
    "CAP_SETPCAP",
    "CAP_SETUID",
    "CAP_SYS_ADMIN",
    "CAP_SYS_BOOT",
    "CAP_SYS_CHROOT",
    "CAP_SYS_MODULE",
    "CAP_SYS_NICE",
    "CAP_SYS_PACCT",
    "CAP_SYS_PTRACE",
    "CAP_SYS_RAWIO",
    "CAP_SYS_RESOURCE",
    "CAP_SYS_TIME",
    "CAP_SYS_TTY_CONFIG",
    "CAP_SYSLOG",
    "CAP_WAKE_ALARM",
];

/// In Docker's order, because clients compare the lists of two containers.
const MASKED: [&str; 12] = [
    "/proc/acpi",
    "/proc/asound",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/sys/devices/virtual/powercap",
    "/sys/firmware",
];
const READONLY: [&str; 5] = ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];

/// Kind of the mounts for secrets and configs. They are mounted `noexec`.
pub(crate) const FILE_KIND: &str = "file";

/// A host device that is available in a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Device {
    /// Path on the host.
    pub host: String,
    /// Path in the container.
    pub path: String,
    /// True for block devices, false for character devices.
    pub block: bool,
    /// Major device number.
    pub major: i64,
    /// Minor device number.
    pub minor: i64,
    /// Permissions of the device node.
    pub mode: u32,
    /// Owner of the device node.
    pub uid: u32,
    /// Group of the device node.
    pub gid: u32,
    /// Permitted operations: any of the letters `r`, `w` and `m`.
    pub access: String,
}

/// A namespace of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Namespace {
    /// One of its own.
    #[default]
    Own,
    /// That of the host.
    Host,
    /// That of the process with this ID.
    Of(i32),
}

/// Namespaces that a container can share, except for the network.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Namespaces {
    /// PID namespace.
    pub pid: Namespace,
    /// IPC namespace.
    pub ipc: Namespace,
    /// True if the container uses the UTS namespace of the host, and thereby its name.
    pub uts_of_host: bool,
    /// Source of `/dev/shm`.
    pub shm: Shm,
}

impl Namespaces {
    /// Returns the value of `namespaces` without network and cgroup.
    fn list(&self) -> Vec<Value> {
        let one = |kind: &str, namespace: Namespace| match namespace {
            Namespace::Own => Some(json!({ "type": kind })),
            Namespace::Host => None,
            Namespace::Of(pid) => Some(json!({"type": kind, "path": format!("/proc/{pid}/ns/{kind}")})),
        };
        let uts = if self.uts_of_host { Namespace::Host } else { Namespace::Own };
        [one("pid", self.pid), one("ipc", self.ipc), one("uts", uts), Some(json!({"type": "mount"}))]
            .into_iter()
            .flatten()
            .collect()
    }
}

/// Parts of the configuration for devices that need more than their files.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Additions {
    /// Environment variables. They override all others.
    pub env: Vec<String>,
    /// Device files.
    pub devices: Vec<Device>,
    /// Mounts in the form of the configuration.
    pub mounts: Vec<Value>,
    /// Programs to run, by the names of the configuration.
    pub hooks: BTreeMap<String, Vec<Value>>,
    /// Supplementary groups of the process.
    pub groups: Vec<String>,
}

/// Input for the OCI configuration.
#[derive(Debug)]
pub struct OciInputs<'a> {
    /// Program and arguments.
    pub args: Vec<String>,
    /// The container's own settings, such as environment and working directory.
    pub config: &'a ContainerConfig,
    /// The container's limits, privileges and other host settings.
    pub host: &'a HostConfig,
    /// Host name in the container.
    pub hostname: &'a str,
    /// Path of the root filesystem on the host.
    pub rootfs: String,
    /// Environment variables of linked containers.
    pub links: &'a [String],
    /// Path of the network namespace; `None` selects the host's.
    pub netns: Option<&'a str>,
    /// The other namespaces.
    pub namespaces: &'a Namespaces,
    /// Mounts, including the generated files in `/etc`.
    pub mounts: &'a [MountPoint],
    /// Parts for requested devices. Their device files are in `devices`.
    pub additions: &'a Additions,
    /// Host devices to make available.
    pub devices: &'a [Device],
    /// Path of the container's cgroup.
    pub cgroup: String,
    /// True if the host uses cgroup v2 only.
    pub cgroup_v2: bool,
    /// True if the kernel can restrict access to devices. Otherwise the configuration has no device rules, and the shim
    /// installs no device filter.
    pub device_filter: bool,
    /// Disks that the limits name.
    pub disks: &'a Disks,
    /// Cgroup directories to mount read-only.
    pub readonly_cgroups: Vec<String>,
}

/// Returns the capabilities of a container (`CAP_…`, sorted): the default set, changed by `--cap-add` and `--cap-drop`.
///
/// # Errors
/// 400 for an unknown capability.
pub fn capabilities(host: &HostConfig) -> Result<Vec<String>> {
    if host.privileged {
        return Ok(ALL_CAPABILITIES.iter().map(|c| (*c).to_owned()).collect());
    }
    let normal = |field: &str, name: &str| -> Result<String> {
        let upper = name.to_ascii_uppercase();
        let full = if upper == "ALL" || upper.starts_with("CAP_") { upper } else { format!("CAP_{upper}") };
        if full == "ALL" || ALL_CAPABILITIES.contains(&full.as_str()) {
            Ok(full)
        } else {
            Err(invalid(format!("invalid {field}: unknown capability: {full:?}")))
        }
    };
    let add = host.cap_add.iter().map(|c| normal("CapAdd", c)).collect::<Result<Vec<_>>>()?;
    let drop = host.cap_drop.iter().map(|c| normal("CapDrop", c)).collect::<Result<Vec<_>>>()?;
    let all = |list: &[String]| list.iter().any(|c| c == "ALL");
    let mut set: BTreeSet<String> = match (all(&add), all(&drop)) {
        (true, _) => ALL_CAPABILITIES.iter().map(|c| (*c).to_owned()).collect(),
        (false, true) => BTreeSet::new(),
        (false, false) => DEFAULT_CAPABILITIES.iter().map(|c| (*c).to_owned()).collect(),
    };
    for cap in &drop {
        set.remove(cap);
    }
    set.extend(add.into_iter().filter(|c| c != "ALL"));
    Ok(set.into_iter().collect())
}

/// Returns the path of a container's cgroup. `default` is the daemon's parent.
#[must_use]
pub fn cgroup_path(host: &HostConfig, default: &str, id: &str) -> String {
    // `..` does not lead out of the hierarchy.
    let parent = path::clean(&format!("/{}", host.cgroup_parent));
    let parent = parent.trim_matches('/');
    if parent.is_empty() {
        return format!("/{}/{id}", default.trim_matches('/'));
    }
    // systemd keeps the slice `a-b.slice` in `a.slice`.
    let Some(slice) = parent.strip_suffix(".slice").filter(|name| !name.contains('/')) else {
        return format!("/{parent}/{id}");
    };
    let above = slice.match_indices('-').filter(|(at, _)| *at > 0).map(|(at, _)| format!("/{}.slice", &slice[..at]));
    format!("{}/{parent}/{id}", above.collect::<String>())
}

/// Returns the environment of a container's process. The variables of the image and the user override Docker's defaults. `tty` is true
/// if the process has a terminal. `links` are the variables of linked containers.
#[must_use]
pub fn environment(config: &ContainerConfig, hostname: &str, tty: bool, links: &[String]) -> Vec<String> {
    let mut env =
        vec!["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin".to_owned(), format!("HOSTNAME={hostname}")];
    if tty {
        env.push("TERM=xterm".to_owned());
    }
    env.extend(links.iter().cloned());
    merge_env(&mut env, &config.env);
    env
}

/// Returns the name of an environment variable from an entry `KEY=value` or `KEY`.
pub(crate) fn variable(entry: &str) -> &str {
    entry.split('=').next().unwrap_or_default()
}

/// Merges `more` into `env`. An entry `KEY=value` sets the variable, a bare `KEY` removes it. A container may have many thousand
/// variables, so each is found through an index.
pub fn merge_env(env: &mut Vec<String>, more: &[String]) {
    *env = merged(env, more);
}

fn merged(env: &[String], more: &[String]) -> Vec<String> {
    let mut merged: Vec<Option<&str>> = env.iter().map(|entry| Some(entry.as_str())).collect();
    let mut positions = HashMap::with_capacity(env.len() + more.len());
    for (at, entry) in env.iter().enumerate() {
        // The first entry of a variable is the one that programs see.
        positions.entry(variable(entry)).or_insert(at);
    }
    for entry in more {
        let key = variable(entry);
        match (positions.get(key).copied(), entry.contains('=')) {
            (Some(at), true) => merged[at] = Some(entry),
            (Some(at), false) => {
                merged[at] = None;
                positions.remove(key);
            }
            (None, true) => {
                positions.insert(key, merged.len());
                merged.push(Some(entry));
            }
            (None, false) => {}
        }
    }
    merged.into_iter().flatten().map(str::to_owned).collect()
}

/// Returns the paths that are masked and those that are read-only by default.
pub(crate) fn default_paths() -> (Vec<String>, Vec<String>) {
    let list = |paths: &[&str]| paths.iter().map(|p| (*p).to_owned()).collect();
    (list(&MASKED), list(&READONLY))
}

/// Builds the complete OCI configuration.
///
/// # Errors
/// 400 for invalid values.
pub fn config(inputs: &OciInputs<'_>) -> Result<Value> {
    let host = inputs.host;
    let mut namespaces = inputs.namespaces.list();
    if let Some(netns) = inputs.netns {
        namespaces.push(json!({"type": "network", "path": netns}));
    }
    // Records of older releases contain no mode. With cgroup v1, the default is the namespace of the host.
    if host.cgroupns == "private" || inputs.cgroup_v2 && host.cgroupns.is_empty() {
        namespaces.push(json!({"type": "cgroup"}));
    }
    let defaults = if host.privileged { Default::default() } else { default_paths() };
    let masked = host.masked_paths.clone().unwrap_or(defaults.0);
    let mut readonly = host.readonly_paths.clone().unwrap_or(defaults.1);
    if !has_writable_cgroups(host) {
        readonly.extend(inputs.readonly_cgroups.iter().cloned());
    }
    let cwd = if inputs.config.working_dir.is_empty() { "/" } else { &inputs.config.working_dir };
    let mut sysctls = serde_json::Map::new();
    if inputs.netns.is_some() {
        sysctls.insert("net.ipv4.ip_unprivileged_port_start".to_owned(), json!("0"));
        sysctls.insert("net.ipv4.ping_group_range".to_owned(), json!("0 2147483647"));
    }
    sysctls.extend(host.sysctls.iter().map(|(k, v)| (k.clone(), json!(v))));
    let mut env = environment(inputs.config, inputs.hostname, inputs.config.tty, inputs.links);
    merge_env(&mut env, &inputs.additions.env);
    Ok(json!({
        "ociVersion": "1.0.2",
        "process": {
            "terminal": inputs.config.tty,
            "user": {"uid": 0, "gid": 0},
            "args": inputs.args,
            "env": env,
            "cwd": cwd,
            "noNewPrivileges": host.no_new_privileges == Some(true),
            "oomScoreAdj": host.oom_score_adj,
            "rlimits": rlimits(&host.ulimits),
        },
        "root": {"path": inputs.rootfs, "readonly": host.readonly_rootfs},
        "hostname": (!inputs.namespaces.uts_of_host).then_some(inputs.hostname),
        "domainname": Some(&inputs.config.domainname).filter(|name| !name.is_empty() && !inputs.namespaces.uts_of_host),
        "mounts": mounts::list(inputs),
        "annotations": host.runtime.annotations,
        "hooks": Some(&inputs.additions.hooks).filter(|hooks| !hooks.is_empty()),
        "linux": {
            "sysctl": sysctls,
            "namespaces": namespaces,
            "cgroupsPath": inputs.cgroup,
            "resources": resources(host, inputs),
            "devices": nodes(inputs.devices),
            "maskedPaths": masked,
            "readonlyPaths": readonly,
        },
    }))
}

fn has_writable_cgroups(host: &HostConfig) -> bool {
    host.runtime.writable_cgroups.unwrap_or(host.privileged)
}

/// Converts ulimits to the kernel's names; -1 means unlimited.
fn rlimits(ulimits: &[Ulimit]) -> Value {
    let limit = |n: i64| u64::try_from(n).unwrap_or(u64::MAX);
    let one =
        |u: &Ulimit| json!({"type": format!("RLIMIT_{}", u.name.to_uppercase()), "soft": limit(u.soft), "hard": limit(u.hard)});
    ulimits.iter().map(one).collect()
}

/// True if the runtime library creates the device node. It does so only below `/dev`; for other paths, [`mounts`] binds
/// the host's node.
fn is_made(d: &Device) -> bool {
    d.path.starts_with("/dev/")
}

fn nodes(devices: &[Device]) -> Value {
    let node = |d: &Device| {
        json!({
            "path": d.path, "type": if d.block { "b" } else { "c" }, "major": d.major, "minor": d.minor, "fileMode": d.mode,
            "uid": d.uid, "gid": d.gid,
        })
    };
    devices.iter().filter(|d| is_made(d)).map(node).collect()
}

/// Parses a device cgroup rule in Docker's format, such as `c 42:* rwm`. The rule was validated when the container was
/// created.
fn rule(text: &str) -> Option<DeviceRule> {
    let mut words = text.split(' ');
    let (kind, numbers, access) = (words.next()?, words.next()?, words.next()?);
    let (major, minor) = numbers.split_once(':')?;
    let kind = match kind {
        "a" => DeviceKind::Any,
        "b" => DeviceKind::Block,
        "c" => DeviceKind::Char,
        _ => return None,
    };
    let number = |n: &str| if n == "*" { Some(None) } else { n.parse().ok().map(Some) };
    Some(DeviceRule { allow: true, kind, major: number(major)?, minor: number(minor)?, access: access.to_owned() })
}

/// Returns the device rules of a container. Later rules override earlier ones.
fn device_rules(host: &HostConfig, given: &[Device]) -> Vec<DeviceRule> {
    use DeviceKind::{Any, Block, Char};
    let device = |kind: DeviceKind, major: Option<i64>, minor: Option<i64>, access: &str| DeviceRule {
        allow: true,
        kind,
        major,
        minor,
        access: access.to_owned(),
    };
    let all = device(Any, None, None, "rwm");
    if host.privileged {
        return vec![all];
    }
    let mut devices = vec![
        DeviceRule { allow: false, ..all },
        device(Char, None, None, "m"),
        device(Block, None, None, "m"),
        device(Char, Some(1), Some(3), "rwm"),
        device(Char, Some(1), Some(5), "rwm"),
        device(Char, Some(1), Some(7), "rwm"),
        device(Char, Some(1), Some(8), "rwm"),
        device(Char, Some(1), Some(9), "rwm"),
        device(Char, Some(5), Some(0), "rwm"),
        device(Char, Some(5), Some(1), "rwm"),
        device(Char, Some(5), Some(2), "rwm"),
        device(Char, Some(136), None, "rwm"),
        // `/dev/net/tun`, which VPN images create themselves. It has no effect without `NET_ADMIN`.
        device(Char, Some(10), Some(200), "rwm"),
    ];
    let of = |d: &Device| device(if d.block { Block } else { Char }, Some(d.major), Some(d.minor), &d.access);
    devices.extend(given.iter().map(of));
    devices.extend(host.device_rules.iter().filter_map(|r| rule(r)));
    devices
}

fn resources(host: &HostConfig, inputs: &OciInputs<'_>) -> CgroupResources {
    let devices = inputs.device_filter.then(|| device_rules(host, inputs.devices));
    CgroupResources { limits: limits(host, inputs.disks), devices }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capabilities_follow_add_and_drop() {
        let of = |add: &[&str], drop: &[&str]| {
            let list = |l: &[&str]| l.iter().map(|s| (*s).to_owned()).collect();
            capabilities(&HostConfig { cap_add: list(add), cap_drop: list(drop), ..Default::default() })
        };
        assert_eq!(of(&[], &[]).expect("default").len(), 14);
        assert_eq!(of(&[], &["ALL"]).expect("none"), Vec::<String>::new());
        assert_eq!(of(&["net_admin"], &["all"]).expect("one"), ["CAP_NET_ADMIN"]);
        assert!(!of(&["ALL"], &["SYS_ADMIN"]).expect("most").contains(&"CAP_SYS_ADMIN".to_owned()));
        assert!(of(&["FLY"], &[]).is_err());
    }

    #[test]
    fn environment_variables_override_defaults() {
        let config =
            ContainerConfig { env: vec!["PATH=/x".to_owned(), "A=1".to_owned(), "HOSTNAME".to_owned()], ..Default::default() };
        assert_eq!(environment(&config, "h", false, &[]), ["PATH=/x", "A=1"]);
        // The terminal of an exec counts, not that of the container.
        let config = ContainerConfig { tty: true, ..ContainerConfig::default() };
        let has_term = |tty| environment(&config, "h", tty, &[]).contains(&"TERM=xterm".to_owned());
        assert!(has_term(true) && !has_term(false));
    }

    #[test]
    fn merged_variables_keep_their_order() {
        let list = |words: &str| words.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let mut env = list("A=1 B=2 C=3");
        merge_env(&mut env, &list("B D=4 A=5 B=6 D NONE C=7"));
        assert_eq!(env, list("A=5 C=7 B=6"));
        // With a search through all entries for each variable, this would take minutes.
        let many: Vec<String> = (0..200_000).map(|i| format!("VARIABLE_{i}=x")).collect();
        merge_env(&mut env, &many);
        merge_env(&mut env, &many);
        assert_eq!(env.len(), 3 + many.len());
    }

    #[test]
    fn cgroup_of_a_container_is_in_its_parent() {
        let path =
            |parent: &str| cgroup_path(&HostConfig { cgroup_parent: parent.to_owned(), ..HostConfig::default() }, "skep", "7");
        assert_eq!([path(""), path("batch"), path("/a/b/")], ["/skep/7", "/batch/7", "/a/b/7"]);
        assert_eq!([path("../../x"), path("a/../../b"), path("..")], ["/x/7", "/b/7", "/skep/7"]);
        assert_eq!([path("jobs.slice"), path("a-b-c.slice")], ["/jobs.slice/7", "/a.slice/a-b.slice/a-b-c.slice/7"]);
    }

    #[test]
    fn devices_become_nodes_and_cgroup_rules() {
        let device = |path: &str, access: &str| Device {
            host: "/dev/fuse".into(),
            path: path.into(),
            block: false,
            major: 10,
            minor: 229,
            mode: 0o666,
            uid: 0,
            gid: 0,
            access: access.into(),
        };
        let host = HostConfig { device_rules: vec!["b 8:* r".into()], ..HostConfig::default() };
        let rules = device_rules(&host, &[device("/dev/fuse", "rw")]);
        assert_eq!(
            json!(&rules[rules.len() - 2..]),
            json!([
                {"allow": true, "type": "c", "major": 10, "minor": 229, "access": "rw"},
                {"allow": true, "type": "b", "major": 8, "access": "r"},
            ])
        );
        assert_eq!(nodes(&[device("/dev/fuse", "rw"), device("/srv/fuse", "rw")]).as_array().map(Vec::len), Some(1));
    }
}

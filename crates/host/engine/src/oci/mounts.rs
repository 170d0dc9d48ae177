//! The mounts of a container in the OCI configuration. Pure functions.

use serde_json::{Value, json};
use skep_types::container::MountPoint;

use super::{FILE_KIND, OciInputs, has_writable_cgroups, is_made};

/// Default size of `/dev/shm` in bytes.
pub(crate) const SHM_SIZE: u64 = 64 << 20;

/// Source of `/dev/shm`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Shm {
    /// A tmpfs that no other container can use.
    #[default]
    Private,
    /// The container has no `/dev/shm`.
    None,
    /// A directory of the host, or of the shim.
    Shared(String),
}

/// Returns a mount in the form of the configuration.
pub(crate) fn mount(destination: &str, kind: &str, source: &str, options: &[&str]) -> Value {
    json!({"destination": destination, "type": kind, "source": source, "options": options})
}

/// Returns all mounts in the order in which they are made.
pub(super) fn list(inputs: &OciInputs<'_>) -> Vec<Value> {
    let host = inputs.host;
    let sys = if host.privileged { "rw" } else { "ro" };
    let cgroups = if has_writable_cgroups(host) { "rw" } else { "ro" };
    let mut out = vec![
        mount("/proc", "proc", "proc", &["nosuid", "noexec", "nodev"]),
        mount("/dev", "tmpfs", "tmpfs", &["nosuid", "strictatime", "mode=755", "size=65536k"]),
        mount("/dev/pts", "devpts", "devpts", &["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"]),
        mount("/sys", "sysfs", "sysfs", &["nosuid", "noexec", "nodev", sys]),
        mount("/sys/fs/cgroup", "cgroup", "cgroup", &["nosuid", "noexec", "nodev", "relatime", cgroups]),
        mount("/dev/mqueue", "mqueue", "mqueue", &["nosuid", "noexec", "nodev"]),
    ];
    match &inputs.namespaces.shm {
        Shm::Private => {
            let size = format!("size={}", if host.shm_size == 0 { SHM_SIZE } else { host.shm_size });
            out.push(mount("/dev/shm", "tmpfs", "shm", &["nosuid", "noexec", "nodev", "mode=1777", &size]));
        }
        Shm::None => {}
        Shm::Shared(source) => out.push(mount("/dev/shm", "bind", source, &["rbind", "rprivate", "rw"])),
    }
    let tmpfs = host.tmpfs.iter().map(|(path, options)| user_tmpfs(path, "rw", options));
    let mut user: Vec<Value> =
        tmpfs.chain(inputs.mounts.iter().map(user_mount)).chain(inputs.additions.mounts.iter().cloned()).collect();
    // Mount parents before children: a mount would hide those below it that were made earlier.
    user.sort_by_key(|mount| mount["destination"].as_str().unwrap_or_default().matches('/').count());
    out.extend(user);
    for d in inputs.devices.iter().filter(|d| !is_made(d)) {
        out.push(mount(&d.path, "bind", &d.host, &["bind", "rprivate", "rw", "nosuid", "noexec"]));
    }
    out
}

fn user_tmpfs(path: &str, access: &str, options: &str) -> Value {
    let given = options.split(',').filter(|o| !o.is_empty());
    let options: Vec<&str> = ["nosuid", "nodev", "noexec", access].into_iter().chain(given).collect();
    mount(path, "tmpfs", "tmpfs", &options)
}

fn user_mount(point: &MountPoint) -> Value {
    if point.kind == "tmpfs" {
        return user_tmpfs(&point.destination, if point.rw { "rw" } else { "ro" }, &point.source);
    }
    let access = match (point.rw, point.shallow_readonly) {
        (true, _) => "rw",
        (false, true) => "ro",
        // The prefix extends the option to the mounts below the source.
        (false, false) => "rro",
    };
    let propagation = if point.propagation.is_empty() { "rprivate" } else { &point.propagation };
    let mut options = vec![if point.non_recursive { "bind" } else { "rbind" }, propagation, access];
    if point.kind == FILE_KIND {
        options.extend(["nosuid", "nodev", "noexec"]);
    }
    mount(&point.destination, "bind", &point.source, &options)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_of_bind_mounts_follow_from_the_mount_point() {
        let options = |point: MountPoint| user_mount(&point)["options"].clone();
        assert_eq!(options(MountPoint { rw: true, ..MountPoint::default() }), json!(["rbind", "rprivate", "rw"]));
        let shallow = MountPoint { shallow_readonly: true, propagation: "rslave".to_owned(), ..MountPoint::default() };
        assert_eq!(options(shallow), json!(["rbind", "rslave", "ro"]));
        assert_eq!(options(MountPoint { non_recursive: true, ..MountPoint::default() }), json!(["bind", "rprivate", "rro"]));
    }
}

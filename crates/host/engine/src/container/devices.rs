//! Host devices for containers. They are looked up at each start, as in Docker, because devices can appear and
//! disappear.

use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use skep_host_api::runtime::HostFacts;
use skep_types::container::{DeviceMap, HostConfig};
use skep_types::resources::DeviceLimit;

use crate::error::{Code, EngineError, Result, internal, invalid};
use crate::oci::{Device, Disks};

/// Max number of devices of one container, far above the size of directories such as `/dev/snd` and `/dev/dri`.
const MAX_DEVICES: usize = 1000;
/// Max depth when searching directories for devices.
const MAX_DEPTH: usize = 8;

/// Rejects device restrictions that this host cannot enforce.
pub(super) fn check(host: &HostConfig, facts: &HostFacts) -> Result<()> {
    let (Some(why), false) = (&facts.no_device_filter, host.privileged) else { return Ok(()) };
    let partly = host.devices.iter().find(|d| d.permissions.len() < 3);
    let what = match (host.device_rules.first(), partly) {
        (Some(rule), _) => format!("--device-cgroup-rule {rule:?}"),
        (None, Some(d)) => format!("--device {}:{}:{} (only rwm)", d.host, d.container, d.permissions),
        (None, None) => return Ok(()),
    };
    Err(EngineError::new(
        Code::Unimplemented,
        format!("{what} needs a filter of devices, which this host's kernel refuses: {why}"),
    ))
}

/// Paths that are private to each container or must stay hidden.
const HIDDEN: [&str; 9] = [
    "/dev/pts",
    "/dev/shm",
    "/dev/fd",
    "/dev/mqueue",
    "/dev/console",
    "/dev/ptmx",
    "/dev/.udev",
    "/dev/.lxc",
    "/dev/.lxd-mounts",
];

/// Collects all devices of the host, for privileged containers. Symbolic links are skipped.
fn all(dir: &Path, depth: usize, out: &mut Vec<Device>) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let (path, Ok(kind)) = (entry.path(), entry.file_type()) else { continue };
        if HIDDEN.iter().any(|n| path == Path::new(n)) {
            continue;
        }
        if kind.is_dir() && depth < MAX_DEPTH {
            all(&path, depth + 1, out);
        } else if kind.is_char_device() || kind.is_block_device() {
            // Ignore devices that disappear during the search.
            let _ = gather(&path, &path, "rwm", MAX_DEPTH, out);
        }
    }
}

/// Returns the devices of a container.
pub(super) fn of(host: &HostConfig) -> Result<Vec<Device>> {
    let mut out = Vec::new();
    if host.privileged {
        all(Path::new("/dev"), 0, &mut out);
    }
    out.extend(find(&host.devices)?);
    // The runtime library creates each path only once. Devices that the user named come last and take precedence.
    let mut seen = std::collections::BTreeSet::new();
    out.reverse();
    out.retain(|d| seen.insert(d.path.clone()));
    Ok(out)
}

/// Returns the numbers of the disks that a container's limits name.
pub(super) fn disks(host: &HostConfig) -> Result<Disks> {
    let find = |limit: &DeviceLimit| {
        let fail = |why: &dyn std::fmt::Display| invalid(format!("the disk {} has a limit: {why}", limit.path));
        let meta = fs::metadata(&limit.path).map_err(|e| fail(&e))?;
        if !meta.file_type().is_block_device() {
            return Err(fail(&"it is not a block device"));
        }
        Ok((limit.path.clone(), numbers(meta.rdev())))
    };
    host.limits.devices().into_iter().flatten().map(find).collect()
}

/// Splits a device ID into major and minor number. Same encoding as `gnu_dev_major(3)` in glibc.
fn numbers(id: u64) -> (i64, i64) {
    let major = ((id >> 8) & 0xfff) | ((id >> 32) & 0xffff_f000);
    let minor = (id & 0xff) | ((id >> 12) & 0xffff_ff00);
    (i64::try_from(major).unwrap_or(0), i64::try_from(minor).unwrap_or(0))
}

/// Finds the devices of `--device` options. A directory stands for all devices in it.
fn find(maps: &[DeviceMap]) -> Result<Vec<Device>> {
    let mut out = Vec::new();
    for map in maps {
        let fail = |why: &dyn std::fmt::Display| {
            internal(&format!("error gathering device information while adding custom device \"{}\"", map.host), why)
        };
        // Names such as `/dev/cdrom` are symbolic links.
        let host = fs::canonicalize(&map.host).map_err(|e| match e.kind() {
            std::io::ErrorKind::NotFound => fail(&"no such file or directory"),
            _ => fail(&e),
        })?;
        let before = out.len();
        gather(&host, Path::new(&map.container), &map.permissions, 0, &mut out).map_err(|e| fail(&e))?;
        if out.len() == before {
            return Err(fail(&"not a device node"));
        }
        if out.len() > MAX_DEVICES {
            return Err(fail(&format!("more than {MAX_DEVICES} devices")));
        }
    }
    Ok(out)
}

/// Returns a device of the host with its path in a container. `None` if there is no such device.
pub(super) fn look_up(host: &Path, inside: &Path, access: &str) -> Option<Device> {
    let mut found = Vec::new();
    gather(host, inside, access, MAX_DEPTH, &mut found).ok()?;
    found.pop()
}

fn gather(host: &Path, inside: &Path, access: &str, depth: usize, out: &mut Vec<Device>) -> std::io::Result<()> {
    let meta = fs::metadata(host)?;
    if meta.is_dir() && depth < MAX_DEPTH {
        let mut names: Vec<PathBuf> = fs::read_dir(host)?.flatten().map(|e| PathBuf::from(e.file_name())).collect();
        names.sort();
        for name in names {
            // Ignore devices that disappear during the search.
            let _ = gather(&host.join(&name), &inside.join(&name), access, depth + 1, out);
        }
        return Ok(());
    }
    let kind = meta.file_type();
    if out.len() <= MAX_DEVICES && (kind.is_char_device() || kind.is_block_device()) {
        let (major, minor) = numbers(meta.rdev());
        out.push(Device {
            host: host.display().to_string(),
            path: inside.display().to_string(),
            block: kind.is_block_device(),
            major,
            minor,
            mode: meta.mode() & 0o7777,
            uid: meta.uid(),
            gid: meta.gid(),
            access: access.to_owned(),
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(host: &str, permissions: &str) -> DeviceMap {
        DeviceMap { host: host.into(), container: "/dev/x".into(), permissions: permissions.into() }
    }

    #[test]
    fn device_option_finds_numbers_or_reports_why_not() {
        let found = find(&[map("/dev/zero", "r")]).expect("there");
        let d = &found[0];
        assert_eq!((d.path.as_str(), d.block, d.major, d.minor, d.access.as_str()), ("/dev/x", false, 1, 5, "r"));
        for (path, why) in [("/dev/no-such", "no such file or directory"), ("/etc/passwd", "not a device node")] {
            let refused = find(&[map(path, "rwm")]).expect_err("refused").message;
            let text = format!("error gathering device information while adding custom device \"{path}\": {why}");
            assert_eq!(refused, text);
        }
    }

    #[test]
    fn privileged_container_gets_all_host_devices() {
        let paths = |host: &HostConfig| of(host).expect("found").into_iter().map(|d| d.path).collect::<Vec<_>>();
        let privileged = HostConfig { privileged: true, devices: vec![map("/dev/zero", "rwm")], ..HostConfig::default() };
        let all = paths(&privileged);
        assert!(["/dev/null", "/dev/zero", "/dev/x"].iter().all(|p| all.iter().any(|a| a == p)), "{all:?}");
        assert!(!all.iter().any(|p| p.starts_with("/dev/pts") || p == "/dev/console" || p == "/dev/fd"), "{all:?}");
        assert!(paths(&HostConfig::default()).is_empty());
    }

    #[test]
    fn device_restrictions_without_kernel_filter_are_rejected() {
        let without = HostFacts { no_device_filter: Some("EPERM".to_owned()), ..HostFacts::default() };
        let host = |devices: Vec<DeviceMap>, rules: &[&str]| HostConfig {
            devices,
            device_rules: rules.iter().map(|r| (*r).to_owned()).collect(),
            ..HostConfig::default()
        };
        assert!(check(&host(vec![map("/dev/fuse", "rwm")], &[]), &without).is_ok());
        assert_eq!(check(&host(vec![map("/dev/fuse", "r")], &[]), &without).expect_err("partly").code, Code::Unimplemented);
        assert!(check(&host(vec![], &["c 1:3 r"]), &without).is_err());
        assert!(check(&host(vec![map("/dev/fuse", "r")], &["c 1:3 r"]), &HostFacts::default()).is_ok());
    }
}

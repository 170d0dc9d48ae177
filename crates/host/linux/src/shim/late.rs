//! Mounts that are attached as the last step of creating a container, when the runtime library has finished:
//!
//! - Directories of the host on `/dev`, as in `docker run -v /dev:/dev`. The library creates device nodes and symlinks in `/dev` after
//!   it has mounted everything. With the host's directory there, it would replace the host's own nodes, or fail if the mount is
//!   read-only. So the container first gets a `/dev` of its own.
//! - Bind mounts that exchange later mounts with the host (`rslave`, `rshared`). The library ignores these options. It makes all mounts
//!   slaves of those on the host, while Docker's default is `rprivate`. So the others become private here.
//! - All mounts below these.
//! - The control groups of some containers, see [`super::cgroup_mounts`].

use std::collections::BTreeMap;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::Path;

use rustix::fs::{CWD, OFlags};
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MountPropagationFlags, MoveMountFlags, OpenTreeFlags, fsconfig_create,
    fsconfig_set_flag, fsconfig_set_string, fsmount, fsopen, mount_change, move_mount, open_tree,
};
use serde_json::Value;

use super::cgroup_mounts::CgroupMounts;
use super::rootfs::{make_dir_inside, open_inside};
use super::{ShimError, targets};

/// Mounts of the container's terminal, which stay visible.
const TERMINAL: [&str; 2] = ["/dev/pts", "/dev/console"];
/// Mount options that are attributes of the mount, by their bits in the kernel.
const ATTRIBUTES: [(&str, u64); 4] = [("ro", 1), ("nosuid", 2), ("nodev", 4), ("noexec", 8)];
/// The attribute `ro`.
pub(super) const READ_ONLY: u64 = ATTRIBUTES[0].1;
/// Opposites of the attributes.
const DEFAULTS: [(&str, u64); 4] = [("rw", 1), ("suid", 2), ("dev", 4), ("exec", 8)];

/// Copies of mounts that share later mounts with the host, by their place in the container. They must be made before the shim's mounts become slaves.
pub(crate) type SharedMounts = BTreeMap<String, OwnedFd>;

/// A mount that is not attached to any directory yet.
#[derive(Debug)]
struct Detached {
    tree: OwnedFd,
    destination: String,
    /// The source is a file.
    is_file: bool,
}

/// Mounts to attach, in this order.
#[derive(Debug)]
pub(super) struct LateMounts {
    mounts: Vec<Detached>,
    terminal: bool,
    cgroups: Option<CgroupMounts>,
}

pub(super) fn has(mount: &Value, options: &[&str]) -> bool {
    mount["options"].as_array().is_some_and(|all| all.iter().any(|o| options.iter().any(|option| o == option)))
}

pub(super) fn destination(mount: &Value) -> &str {
    mount["destination"].as_str().unwrap_or_default()
}

/// Copies the mounts that share later mounts with the host.
pub(super) fn copy_shared(spec: &Value) -> Result<SharedMounts, ShimError> {
    let mounts = spec["mounts"].as_array().map(Vec::as_slice).unwrap_or_default();
    let shared = mounts.iter().filter(|mount| has(mount, &["shared", "rshared"]));
    let one = |mount: &Value| {
        let source = mount["source"].as_str().unwrap_or_default();
        Ok((destination(mount).to_owned(), copy(source, has(mount, &["rbind"]))?))
    };
    shared.map(one).collect()
}

pub(super) fn copy(source: &str, recursive: bool) -> Result<OwnedFd, ShimError> {
    let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
    let flags = if recursive { flags | OpenTreeFlags::AT_RECURSIVE } else { flags };
    open_tree(CWD, source, flags).map_err(|e| ShimError::new(&format!("mount {source}"), e))
}

impl LateMounts {
    /// Removes the late mounts from the specification, and creates their targets in the root.
    pub(super) fn take(root: &Path, spec: &mut Value, mut shared: SharedMounts) -> Result<Self, ShimError> {
        let cgroups = CgroupMounts::take(spec);
        let terminal = spec["process"]["terminal"].as_bool().unwrap_or(false);
        let mut taken: Vec<Value> = Vec::new();
        if let Some(all) = spec["mounts"].as_array_mut() {
            all.retain(|mount| {
                let is_first = mount["type"] == "bind"
                    && (destination(mount) == "/dev" || has(mount, &["slave", "rslave", "shared", "rshared"]));
                let is_late = is_first || is_below(mount, &taken);
                if is_late {
                    taken.push(mount.clone());
                }
                !is_late
            });
        }
        let mut mounts = Vec::new();
        for (index, mount) in taken.iter().enumerate() {
            let is_file = mount["type"] == "bind" && mount["source"].as_str().is_some_and(|source| !Path::new(source).is_dir());
            if !is_below(mount, &taken[..index]) {
                // The root may be read-only when the mount is attached.
                make_target(root, destination(mount), is_file)?;
            }
            mounts.push(Detached { tree: detach(mount, &mut shared)?, destination: destination(mount).to_owned(), is_file });
        }
        Ok(Self { mounts, terminal, cgroups })
    }

    /// Attaches the mounts. Must run in the container's mount namespace while the process may still mount.
    pub(super) fn attach(&self) -> Result<(), String> {
        mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)
            .map_err(|e| format!("make the mounts of the container private: {e}"))?;
        self.cgroups.as_ref().map_or(Ok(()), CgroupMounts::attach)?;
        let own: Vec<(&str, OwnedFd)> = if self.terminal {
            TERMINAL.into_iter().filter_map(|path| Some((path, copy(path, false).ok()?))).collect()
        } else {
            Vec::new()
        };
        for Detached { tree, destination, is_file } in &self.mounts {
            make_target(Path::new("/"), destination, *is_file).map_err(|e| e.0)?;
            let flags = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
            open_inside(Path::new("/"), destination, OFlags::PATH)
                .and_then(|target| move_mount(tree, "", &target, "", flags))
                .map_err(|e| format!("mount a directory of the host on {destination}: {e}"))?;
            if destination == "/dev" {
                for (path, tree) in &own {
                    // The host's directory may lack the path; the program then runs without it.
                    let _ = move_mount(tree, "", CWD, *path, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH);
                }
            }
        }
        Ok(())
    }
}

fn is_below(mount: &Value, others: &[Value]) -> bool {
    others.iter().any(|other| Path::new(destination(mount)).starts_with(destination(other)))
}

fn make_target(root: &Path, path: &str, is_file: bool) -> Result<(), ShimError> {
    if is_file { targets::make_file(root, path) } else { make_dir_inside(root, path) }
}

/// Creates a mount without attaching it.
fn detach(mount: &Value, shared: &mut SharedMounts) -> Result<OwnedFd, ShimError> {
    let options: Vec<&str> = mount["options"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    let source = mount["source"].as_str().unwrap_or_default();
    let failed = |e: &dyn std::fmt::Display| ShimError::new(&format!("prepare the mount on {}", destination(mount)), e);
    let is_bind = mount["type"] == "bind";
    let is_exchanged = has(mount, &["slave", "rslave", "shared", "rshared"]);
    let tree = match shared.remove(destination(mount)) {
        Some(tree) => tree,
        _ if is_bind => copy(source, has(mount, &["rbind"]))?,
        _ => tmpfs(&options).map_err(|e| failed(&e))?,
    };
    let attributes = options.iter().fold(0, |set, option| {
        let bit = |list: &[(&str, u64)]| list.iter().find(|(name, _)| name == option).map_or(0, |(_, bit)| *bit);
        (set | bit(&ATTRIBUTES)) & !bit(&DEFAULTS)
    });
    change(&tree, attributes, None, false).map_err(|e| failed(&e))?;
    let recursive = if options.contains(&"rro") { READ_ONLY } else { 0 };
    let propagation = (is_bind && !is_exchanged).then_some(MountPropagationFlags::PRIVATE);
    change(&tree, recursive, propagation, true).map_err(|e| failed(&e))?;
    Ok(tree)
}

pub(super) fn tmpfs(options: &[&str]) -> rustix::io::Result<OwnedFd> {
    let context = fsopen("tmpfs", FsOpenFlags::FSOPEN_CLOEXEC)?;
    for option in options {
        let is_attribute = ATTRIBUTES.iter().chain(&DEFAULTS).any(|(name, _)| name == option);
        match option.split_once('=') {
            Some((key, value)) => fsconfig_set_string(&context, key, value)?,
            None if is_attribute => {}
            None => fsconfig_set_flag(&context, *option)?,
        }
    }
    fsconfig_create(&context)?;
    fsmount(&context, FsMountFlags::FSMOUNT_CLOEXEC, MountAttrFlags::empty())
}

/// Sets attributes and propagation of a detached mount, and of those below it if `recursive` is set.
#[allow(unsafe_code)]
pub(super) fn change(
    tree: &OwnedFd,
    attributes: u64,
    propagation: Option<MountPropagationFlags>,
    recursive: bool,
) -> Result<(), std::io::Error> {
    // The kernel's `struct mount_attr`: attributes to set and to clear, propagation, user namespace.
    let change = [attributes, 0, propagation.map_or(0, |p| u64::from(p.bits())), 0];
    let flags = libc::AT_EMPTY_PATH | if recursive { libc::AT_RECURSIVE } else { 0 };
    // SAFETY: the kernel reads the given number of bytes from `change`, which outlives the call.
    let result = unsafe {
        libc::syscall(libc::SYS_mount_setattr, tree.as_raw_fd(), c"".as_ptr(), flags, change.as_ptr(), size_of_val(&change))
    };
    if result == 0 { Ok(()) } else { Err(std::io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn late_mounts_are_taken_out_of_the_specification() {
        if !skep_testkit::has_root() {
            return;
        }
        let mount = |kind: &str, to: &str, option: &str| json!({"type": kind, "destination": to, "source": "/dev", "options": ["rbind", option]});
        let mut spec = json!({"mounts": [
            mount("tmpfs", "/dev", "rw"), mount("bind", "/dev/early", "ro"), mount("bind", "/dev", "rro"), mount("bind", "/data", "ro"),
            mount("bind", "/host", "rslave"), mount("bind", "/dev/late", "ro"), mount("bind", "/host/below", "ro"),
        ]});
        let root = tempfile::tempdir().expect("a directory");
        let taken = LateMounts::take(root.path(), &mut spec, SharedMounts::new()).expect("the host has /dev");
        let destinations: Vec<&str> = taken.mounts.iter().map(|m| m.destination.as_str()).collect();
        assert_eq!(destinations, ["/dev", "/host", "/dev/late", "/host/below"]);
        let left: Vec<&Value> = spec["mounts"].as_array().expect("a list").iter().map(|m| &m["destination"]).collect();
        assert_eq!(left, ["/dev", "/dev/early", "/data"]);
        assert!(root.path().join("host").is_dir() && !root.path().join("host/below").exists());
    }
}

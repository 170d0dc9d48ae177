//! The mount of the control groups (v1) in a container that shares the PID namespace of another one.
//!
//! The runtime library looks up its own process in `/proc` for this mount. There, `/proc` still shows the processes of the daemon's PID
//! namespace, in which the ID stands for another process or for none. So these mounts are made here, when the library has finished.

use std::fs;
use std::path::Path;

use rustix::fs::CWD;
use rustix::mount::{
    MountFlags, MoveMountFlags, OpenTreeFlags, UnmountFlags, mount, mount_remount, move_mount, open_tree, unmount,
};
use serde_json::Value;
use skep_archive::mounts::{self, MountEntry};

use crate::cgroup;

const ROOT: &str = "/sys/fs/cgroup";

/// A hierarchy of the host.
#[derive(Debug, PartialEq, Eq)]
struct Hierarchy {
    /// Name of its directory, such as `cpu,cpuacct`.
    name: String,
    /// Mount options that identify it, such as `cpu,cpuacct` or `name=systemd`.
    controllers: String,
    /// The shim's group. The container is in the same one if the runtime library does not manage the hierarchy, such as systemd's.
    inherited: String,
}

/// The mounts to make.
#[derive(Debug)]
pub(super) struct CgroupMounts {
    hierarchies: Vec<Hierarchy>,
    /// Other names of hierarchies, with the name of the directory: `cpu` stands for `cpu,cpuacct`.
    links: Vec<(String, String)>,
    /// The container's group. `None` if it has a cgroup namespace, whose root is this group.
    group: Option<String>,
    is_writable: bool,
}

impl CgroupMounts {
    /// Removes the mount from the specification if the runtime library cannot make it.
    pub(super) fn take(spec: &mut Value) -> Option<Self> {
        let namespaces = spec["linux"]["namespaces"].as_array().map(Vec::as_slice).unwrap_or_default();
        let shares_pids = namespaces.iter().any(|ns| ns["type"] == "pid" && ns["path"].is_string());
        let has_own_root = namespaces.iter().any(|ns| ns["type"] == "cgroup");
        if !shares_pids || cgroup::is_v2() {
            return None;
        }
        let mounts = spec["mounts"].as_array_mut()?;
        let taken = mounts.remove(mounts.iter().position(|mount| mount["type"] == "cgroup")?);
        let is_writable = taken["options"].as_array().is_some_and(|options| options.iter().any(|o| o == "rw"));
        let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let link = |entry: fs::DirEntry| {
            let target = fs::read_link(entry.path()).ok()?;
            Some((entry.file_name().into_string().ok()?, target.into_os_string().into_string().ok()?))
        };
        let group = spec["linux"]["cgroupsPath"].as_str().map(str::to_owned).filter(|_| !has_own_root);
        Some(Self {
            hierarchies: hierarchies(&mounts::of("self").unwrap_or_default(), &groups),
            links: fs::read_dir(ROOT).into_iter().flatten().flatten().filter_map(link).collect(),
            group,
            is_writable,
        })
    }

    /// Makes the mounts. Must run in the container's namespaces while the process may still mount.
    pub(super) fn attach(&self) -> Result<(), String> {
        let failed = |what: &str, e: &dyn std::fmt::Display| format!("mount the control groups: {what}: {e}");
        let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
        let is_fixed = |path: &Path| match self.is_writable {
            true => Ok(()),
            false => mount_remount(path, flags | MountFlags::BIND | MountFlags::RDONLY, c""),
        };
        mount("tmpfs", ROOT, "tmpfs", flags, c"mode=755,size=64k").map_err(|e| failed(ROOT, &e))?;
        for Hierarchy { name, controllers, inherited } in &self.hierarchies {
            let at = Path::new(ROOT).join(name);
            let made = || -> std::io::Result<()> {
                fs::create_dir(&at)?;
                let options = std::ffi::CString::new(controllers.as_str())?;
                mount("cgroup", &at, "cgroup", flags, options.as_c_str())?;
                if let Some(group) = &self.group {
                    // Only the container's own group stays visible.
                    let below = |group: &str| at.join(group.trim_start_matches('/'));
                    let own = Some(below(group)).filter(|path| path.exists()).unwrap_or_else(|| below(inherited));
                    let tree = open_tree(CWD, &own, OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC)?;
                    unmount(&at, UnmountFlags::DETACH)?;
                    move_mount(&tree, "", CWD, &at, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)?;
                }
                Ok(is_fixed(&at)?)
            };
            made().map_err(|e| failed(name, &e))?;
        }
        for (name, target) in &self.links {
            std::os::unix::fs::symlink(target, Path::new(ROOT).join(name)).map_err(|e| failed(name, &e))?;
        }
        is_fixed(Path::new(ROOT)).map_err(|e| failed(ROOT, &e))
    }
}

/// Returns the hierarchies among the mounts of a process. `groups` is its `/proc/PID/cgroup`, which names the controllers of each.
fn hierarchies(table: &[MountEntry], groups: &str) -> Vec<Hierarchy> {
    let one = |mount: &MountEntry| {
        let name = mount.point.to_str()?.strip_prefix(ROOT)?.strip_prefix('/')?.to_owned();
        let mut groups = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
        let (controllers, inherited) = groups.find(|(names, _)| names.split(',').all(|name| mount.options.contains(name)))?;
        let is_hierarchy = mount.kind == "cgroup" && !name.contains('/');
        is_hierarchy.then(|| Hierarchy { name, controllers: controllers.to_owned(), inherited: inherited.to_owned() })
    };
    // A later mount at the same place hides the earlier one.
    let by_name: std::collections::BTreeMap<_, _> =
        table.iter().filter_map(one).map(|found| (found.name.clone(), found)).collect();
    by_name.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hierarchies_are_identified_by_their_controllers() {
        let table = "\
30 25 0:26 / /sys/fs/cgroup ro,nosuid shared:9 - tmpfs tmpfs ro,mode=755
31 30 0:27 / /sys/fs/cgroup/cpu,cpuacct rw,nosuid shared:10 - cgroup cgroup rw,cpu,cpuacct
32 30 0:28 / /sys/fs/cgroup/systemd rw,nosuid - cgroup cgroup rw,xattr,release_agent=/lib/agent,name=systemd
33 30 0:29 / /sys/fs/cgroup/unified rw,nosuid - cgroup2 cgroup2 rw
";
        // Some nested hosts mount all of them twice.
        let found =
            hierarchies(&mounts::parse(table.repeat(2).as_bytes()), "9:name=systemd:/system.slice\n1:cpu,cpuacct:/\n0::/\n");
        let shown: Vec<_> = found.iter().map(|h| [h.name.as_str(), &h.controllers, &h.inherited]).collect();
        assert_eq!(shown, [["cpu,cpuacct", "cpu,cpuacct", "/"], ["systemd", "name=systemd", "/system.slice"]]);
    }
}

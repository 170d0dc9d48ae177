//! Control groups of containers, beyond what the runtime library offers: whole trees with their processes,
//! out-of-memory kills, and features of the host. Supports v1 (pure or hybrid) and v2.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use libcgroups::common::{CgroupConfig, create_cgroup_manager};
use skep_types::resources::{LimitKind, LimitSupport};

use crate::usage::read_file;

const ROOT: &str = "/sys/fs/cgroup";
/// The file of cgroup v1 for a reservation of memory.
const SOFT_LIMIT: &str = "memory/memory.soft_limit_in_bytes";
/// Max depth of nested groups that are searched. No program nests them this deep.
const MAX_DEPTH: usize = 64;
/// Time limit for killed processes to leave their group. A process that waits for a dead disk never does.
const KILL_LIMIT: Duration = Duration::from_secs(2);

/// True if the host has only the unified hierarchy (cgroup v2).
#[must_use]
pub fn is_v2() -> bool {
    Path::new(ROOT).join("cgroup.controllers").exists()
}

/// Returns the limits that the kernel supports.
pub(crate) fn limit_support() -> LimitSupport {
    let root = Path::new(ROOT);
    let read = |path: &str| fs::read_to_string(root.join(path)).unwrap_or_default().trim().to_owned();
    let (missing, cpus, mems) = if is_v2() {
        let controllers = read("cgroup.controllers");
        let enabled = |name: &str| controllers.split(' ').any(|c| c == name);
        // The root group has no limits, so its children are examined. If none of them has the controller, support is assumed.
        let groups: Vec<PathBuf> = fs::read_dir(root).into_iter().flatten().flatten().map(|e| e.path()).collect();
        let has = |always: &str, files: &[&str]| {
            groups.iter().filter(|g| g.join(always).exists()).all(|g| files.iter().any(|file| g.join(file).exists()))
        };
        (missing_v2(enabled, has), read("cpuset.cpus.effective"), read("cpuset.mems.effective"))
    } else {
        let works = |file: &str| root.join(file).exists() && (file != SOFT_LIMIT || keeps_soft_limit());
        (missing_v1(works), read("cpuset/cpuset.cpus"), read("cpuset/cpuset.mems"))
    };
    LimitSupport { missing, cpus, mems }
}

/// False if the kernel accepts a soft limit and ignores it, as recent ones do. The root group accepts none, so this needs a group of its own.
fn keeps_soft_limit() -> bool {
    const LIMIT: &str = "1048576";
    let (controller, name) = SOFT_LIMIT.split_once('/').unwrap_or_default();
    let group = Path::new(ROOT).join(controller).join(format!("skep-probe-{}", std::process::id()));
    let file = group.join(name);
    let read = fs::create_dir(&group).and_then(|()| fs::write(&file, LIMIT)).and_then(|()| fs::read_to_string(&file));
    // Fails if it was not created.
    let _ = fs::remove_dir(&group);
    !read.is_ok_and(|limit| limit.trim() != LIMIT)
}

/// Returns the limits that cgroup v1 lacks. `exists` tells whether the root group of a controller has a file.
fn missing_v1(exists: impl Fn(&str) -> bool) -> BTreeSet<LimitKind> {
    let files: [(LimitKind, &[&str]); 16] = [
        (LimitKind::Memory, &["memory/memory.limit_in_bytes"]),
        (LimitKind::Swap, &["memory/memory.memsw.limit_in_bytes"]),
        (LimitKind::MemoryReservation, &[SOFT_LIMIT]),
        (LimitKind::Swappiness, &["memory/memory.swappiness"]),
        (LimitKind::OomKillDisable, &["memory/memory.oom_control"]),
        // The root group has no limit of processes, only the directory.
        (LimitKind::Pids, &["pids"]),
        (LimitKind::CpuShares, &["cpu/cpu.shares"]),
        (LimitKind::CpuQuota, &["cpu/cpu.cfs_quota_us"]),
        (LimitKind::CpuRealtime, &["cpu/cpu.rt_runtime_us"]),
        (LimitKind::Cpuset, &["cpuset/cpuset.cpus"]),
        (LimitKind::BlkioWeight, &["blkio/blkio.weight", "blkio/blkio.bfq.weight"]),
        (LimitKind::BlkioWeightDevice, &["blkio/blkio.weight_device", "blkio/blkio.bfq.weight_device"]),
        (LimitKind::ReadBps, &["blkio/blkio.throttle.read_bps_device"]),
        (LimitKind::WriteBps, &["blkio/blkio.throttle.write_bps_device"]),
        (LimitKind::ReadIops, &["blkio/blkio.throttle.read_iops_device"]),
        (LimitKind::WriteIops, &["blkio/blkio.throttle.write_iops_device"]),
    ];
    files.into_iter().filter(|(_, files)| !files.iter().any(|file| exists(file))).map(|(kind, _)| kind).collect()
}

/// Returns the limits that cgroup v2 lacks. `enabled` tells whether a controller is available. `has` tells whether the groups that
/// have a file also have one of others.
fn missing_v2(enabled: impl Fn(&str) -> bool, has: impl Fn(&str, &[&str]) -> bool) -> BTreeSet<LimitKind> {
    let weights = enabled("io") && has("io.max", &["io.weight", "io.bfq.weight"]);
    let limits = [
        (LimitKind::Memory, enabled("memory")),
        // Needs `CONFIG_SWAP`; older kernels must not be booted with `swapaccount=0`.
        (LimitKind::Swap, enabled("memory") && has("memory.max", &["memory.swap.max"])),
        (LimitKind::MemoryReservation, enabled("memory")),
        (LimitKind::Swappiness, false),
        (LimitKind::OomKillDisable, false),
        (LimitKind::Pids, enabled("pids")),
        (LimitKind::CpuShares, enabled("cpu")),
        (LimitKind::CpuQuota, enabled("cpu")),
        (LimitKind::CpuRealtime, false),
        (LimitKind::Cpuset, enabled("cpuset")),
        (LimitKind::BlkioWeight, weights),
        (LimitKind::BlkioWeightDevice, weights),
        (LimitKind::ReadBps, enabled("io")),
        (LimitKind::WriteBps, enabled("io")),
        (LimitKind::ReadIops, enabled("io")),
        (LimitKind::WriteIops, enabled("io")),
    ];
    limits.into_iter().filter(|(_, supported)| !supported).map(|(kind, _)| kind).collect()
}

/// Returns the path of a group below the root. `None` for the root itself and for invalid paths.
fn relative(path: &str) -> Option<&str> {
    let relative = path.trim_start_matches('/');
    (!relative.is_empty() && relative.split('/').all(|part| part != "..")).then_some(relative)
}

/// Returns the directories of a container's group, one for each mounted hierarchy.
fn dirs(path: &str) -> Vec<PathBuf> {
    let Some(relative) = relative(path) else { return Vec::new() };
    if is_v2() {
        return vec![Path::new(ROOT).join(relative)];
    }
    let hierarchies = fs::read_dir(ROOT).into_iter().flatten().flatten();
    hierarchies.map(|h| h.path().join(relative)).filter(|p| p.is_dir()).collect()
}

/// Returns the directory of a container's group for a v1 controller. On v2 all controllers share one directory.
#[must_use]
pub(crate) fn dir(path: &str, controller: &str) -> Option<PathBuf> {
    if is_v2() || controller.is_empty() {
        return dirs(path).into_iter().next();
    }
    // Direct, because statistics are read often: there are a dozen other hierarchies.
    relative(path).map(|relative| Path::new(ROOT).join(controller).join(relative)).filter(|dir| dir.is_dir())
}

/// Returns the path of a file of a container's group, which may not exist. Makes no system call.
pub(crate) fn file(path: &str, is_v2: bool, controller: &str, name: &str) -> Option<PathBuf> {
    let root = if is_v2 { PathBuf::from(ROOT) } else { Path::new(ROOT).join(controller) };
    relative(path).map(|relative| root.join(relative).join(name))
}

/// Returns the directories of a group and of its nested groups in every hierarchy, innermost first. Containers may
/// create nested groups.
fn trees(path: &str) -> Vec<PathBuf> {
    let mut out = Vec::new();
    dirs(path).into_iter().for_each(|dir| add_tree(dir, 0, &mut out));
    out
}

fn add_tree(dir: PathBuf, depth: usize, out: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(&dir).into_iter().flatten().flatten() {
        if depth < MAX_DEPTH && entry.file_type().is_ok_and(|t| t.is_dir()) {
            add_tree(entry.path(), depth + 1, out);
        }
    }
    out.push(dir);
}

/// Creates a group as the runtime library does.
pub(crate) fn create(path: &str) -> Result<(), String> {
    let config = CgroupConfig { cgroup_path: path.into(), systemd_cgroup: false, container_name: String::new() };
    create_cgroup_manager(config).map_err(|e| e.to_string())?.create().map_err(|e| e.to_string())
}

/// Removes a group and its nested groups in every hierarchy. Returns false if any of them remains because it has
/// processes.
pub fn remove(path: &str) -> bool {
    // The error does not show whether the directory was already gone, so its existence is checked.
    trees(path).iter().filter(|dir| fs::remove_dir(dir).is_err() && dir.exists()).count() == 0
}

/// Resumes a group whose processes were killed. On v1, a frozen process does not react even to SIGKILL.
pub fn let_killed_end(path: &str) {
    // The group may be gone already.
    let _ = crate::usage::freeze(path, false);
}

/// Kills all processes of a group, whatever they are waiting for, and removes the group.
pub(crate) fn clear(path: &str) {
    let deadline = Instant::now() + KILL_LIMIT;
    loop {
        crate::host::kill_all(&processes(path));
        let_killed_end(path);
        if remove(path) || Instant::now() > deadline {
            return;
        }
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// True if the kernel killed a process of the group because of the memory limit.
#[must_use]
pub fn oom_killed(path: &str) -> bool {
    let file = |name: &str| dirs(path).iter().find_map(|d| fs::read_to_string(d.join(name)).ok());
    file("memory.events").or_else(|| file("memory.oom_control")).is_some_and(|text| oom_kills(&text) > 0)
}

/// Returns the number of killed processes in the content of `memory.events` or `memory.oom_control`.
pub(crate) fn oom_kills(text: &str) -> u64 {
    text.lines().find_map(|l| l.strip_prefix("oom_kill ")).and_then(|n| n.trim().parse().ok()).unwrap_or(0)
}

/// Returns the names of the groups in `parent`, a top-level group such as `/skep`.
#[must_use]
pub fn children(parent: &str) -> Vec<String> {
    let mut names: Vec<String> = dirs(parent)
        .iter()
        .flat_map(|d| fs::read_dir(d).into_iter().flatten().flatten())
        .filter(|e| e.file_type().is_ok_and(|t| t.is_dir()))
        .map(|e| e.file_name().to_string_lossy().into_owned())
        .collect();
    names.sort();
    names.dedup();
    names
}

/// Returns the processes of a group and of its nested groups.
#[must_use]
pub fn processes(path: &str) -> Vec<i32> {
    processes_in(&trees(path))
}

/// Returns the processes of a group and its nested groups in a single hierarchy. A process that is about to enter or leave the others may
/// be missing.
pub(crate) fn processes_of_one_hierarchy(path: &str, is_v2: bool) -> Vec<i32> {
    let Some(dir) = file(path, is_v2, "pids", "") else { return Vec::new() };
    // Containers rarely have nested groups. Without them, a directory of this file system has two links, which saves reading it.
    let is_nested = fs::metadata(&dir).is_ok_and(|metadata| metadata.nlink() != 2);
    let mut dirs = Vec::new();
    if is_nested {
        add_tree(dir, 0, &mut dirs)
    } else {
        dirs.push(dir)
    }
    processes_in(&dirs)
}

fn processes_in(dirs: &[PathBuf]) -> Vec<i32> {
    let mut pids: Vec<i32> = dirs
        .iter()
        .map(|d| read_file(d.join("cgroup.procs")))
        .flat_map(|t| t.lines().filter_map(|l| l.parse().ok()).collect::<Vec<_>>())
        .collect();
    pids.sort_unstable();
    pids.dedup();
    pids
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_limits_follow_from_the_files_of_the_kernel() {
        let without_bfq = |file: &str| !file.starts_with("blkio/blkio.weight") && !file.starts_with("blkio/blkio.bfq");
        assert_eq!(missing_v1(without_bfq), [LimitKind::BlkioWeight, LimitKind::BlkioWeightDevice].into());
        let missing = missing_v2(|controller| controller != "cpuset", |_, files| files != ["memory.swap.max"]);
        let never = [LimitKind::Swappiness, LimitKind::OomKillDisable, LimitKind::CpuRealtime];
        assert_eq!(missing, never.into_iter().chain([LimitKind::Swap, LimitKind::Cpuset]).collect());
    }
}

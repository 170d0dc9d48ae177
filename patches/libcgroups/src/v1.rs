//! Control groups of version 1: one hierarchy for each controller.

use std::fs;
use std::path::{Path, PathBuf};

use crate::common::{CgroupError, DEFAULT_CGROUP_ROOT, write};

/// Controllers whose hierarchies containers join. Hierarchies without a controller, such as systemd's, are left alone.
const CONTROLLERS: [&str; 12] = [
    "blkio",
    "cpu",
    "cpuacct",
    "cpuset",
    "devices",
    "freezer",
    "hugetlb",
    "memory",
    "net_cls",
    "net_prio",
    "perf_event",
    "pids",
];

/// Returns the hierarchies below a directory. Symlinks to them, which exist for controllers that share one, are skipped.
fn hierarchies(root: &Path) -> Vec<PathBuf> {
    let directories = fs::read_dir(root).into_iter().flatten().flatten().filter(|e| e.file_type().is_ok_and(|t| t.is_dir()));
    directories.map(|e| e.path()).filter(|path| path.join("tasks").exists()).collect()
}

/// Returns the directories of a group in the hierarchies of all controllers.
pub(crate) fn groups(root: &Path, group: &Path) -> Vec<PathBuf> {
    let has_controller = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.split(',').any(|part| CONTROLLERS.contains(&part))
    };
    hierarchies(root).into_iter().filter(has_controller).map(|path| path.join(group)).collect()
}

/// Creates a group if it is missing, and returns its directories.
pub(crate) fn create(root: &Path, group: &Path) -> Result<Vec<PathBuf>, CgroupError> {
    let dirs = groups(root, group);
    for dir in &dirs {
        fs::create_dir_all(dir).map_err(|e| CgroupError::new("create", dir, &e))?;
        if dir.join("cpuset.cpus").exists() {
            inherit_cpuset(dir)?;
        }
    }
    Ok(dirs)
}

/// Moves the calling process, which must have a single thread, into a group.
pub(crate) fn join(root: &Path, group: &Path) -> Result<(), CgroupError> {
    create(root, group)?.iter().try_for_each(|dir| write(&dir.join("tasks"), "0"))
}

/// Copies the allowed processors and memory nodes from the parent if the group has none, because it could not have processes.
fn inherit_cpuset(dir: &Path) -> Result<(), CgroupError> {
    for name in ["cpuset.cpus", "cpuset.mems"] {
        let file = dir.join(name);
        let read = |file: &Path| fs::read_to_string(file).map_err(|e| CgroupError::new("read", file, &e));
        if !read(&file)?.trim().is_empty() {
            continue;
        }
        let Some(parent) = dir.parent().filter(|parent| parent.join(name).exists()) else { continue };
        // The parent may be new, too.
        inherit_cpuset(parent)?;
        write(&file, read(&parent.join(name))?.trim())?;
    }
    Ok(())
}

/// Functions of the original crate that libcontainer calls by this path.
pub mod util {
    use super::{CgroupError, DEFAULT_CGROUP_ROOT, Path, PathBuf};

    /// Returns the mount points of all hierarchies.
    ///
    /// # Errors
    /// Never.
    pub fn list_subsystem_mount_points() -> Result<Vec<PathBuf>, CgroupError> {
        Ok(super::hierarchies(Path::new(DEFAULT_CGROUP_ROOT)))
    }
}

//! Control groups of version 2: one hierarchy for all controllers.

use std::fs;
use std::path::Path;

use crate::common::{CgroupError, write};

/// Moves the calling process into a group.
pub(crate) fn join(root: &Path, group: &Path) -> Result<(), CgroupError> {
    create(root, group)?;
    write(&root.join(group).join("cgroup.procs"), "0")
}

/// Creates a group if it is missing, with all controllers enabled for it.
pub(crate) fn create(root: &Path, group: &Path) -> Result<(), CgroupError> {
    if !root.join(group).exists() {
        let mut parent = root.to_owned();
        for part in group {
            enable_controllers(&parent);
            parent.push(part);
            if let Err(e) = fs::create_dir(&parent)
                && !parent.exists()
            {
                return Err(CgroupError::new("create", &parent, &e));
            }
        }
    }
    Ok(())
}

/// Enables the available controllers for the children of a group, each on its own, because the kernel may refuse some of them. A limit
/// that needs one of these then fails.
fn enable_controllers(dir: &Path) {
    let read = |name: &str| fs::read_to_string(dir.join(name)).unwrap_or_default();
    let enabled = read("cgroup.subtree_control");
    for controller in read("cgroup.controllers").split_whitespace() {
        if !enabled.split_whitespace().any(|e| e == controller) {
            let _ = write(&dir.join("cgroup.subtree_control"), &format!("+{controller}"));
        }
    }
}

/// Returns the part of a process's group that lies below `path`. `groups` is the text of `/proc/PID/cgroup`.
pub(crate) fn nested_group<'a>(groups: &'a str, path: &str) -> Option<&'a str> {
    groups.lines().find_map(|line| line.strip_prefix("0::")?.strip_prefix(path)?.strip_prefix('/'))
}

/// Types of the original crate that libcontainer calls by this path.
pub mod manager {
    use crate::common::ControllerOpt;

    /// The manager of this version.
    #[derive(Debug)]
    pub struct Manager;

    impl Manager {
        /// Returns true: no container may run outside of its group.
        #[must_use]
        pub fn needs_to_handle(_options: &ControllerOpt<'_>) -> bool {
            true
        }
    }
}

/// Functions of the original crate that libcontainer calls by this path.
pub mod util {
    use std::path::PathBuf;

    use crate::common::{CgroupError, DEFAULT_CGROUP_ROOT};

    /// Returns the mount point of the hierarchy.
    ///
    /// # Errors
    /// Never.
    pub fn get_unified_mount_point() -> Result<PathBuf, CgroupError> {
        Ok(DEFAULT_CGROUP_ROOT.into())
    }
}

#[cfg(test)]
mod tests {
    use super::nested_group;

    #[test]
    fn only_groups_below_the_container_are_nested() {
        assert_eq!(nested_group("0::/skep/ab/init.scope\n", "/skep/ab"), Some("init.scope"));
        assert_eq!(nested_group("0::/skep/ab\n", "/skep/ab"), None);
        assert_eq!(nested_group("0::/skep/abc/init.scope\n", "/skep/ab"), None);
    }
}

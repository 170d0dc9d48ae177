//! Types and functions for both versions of control groups, with the names of the original crate.

use std::fmt;
use std::fs;
use std::io::Write;
use std::path::{Component, Path, PathBuf};

use nix::unistd::{Pid, getpid};
use oci_spec::runtime::LinuxResources;

use crate::{v1, v2};

/// Mount point of the control groups.
pub const DEFAULT_CGROUP_ROOT: &str = "/sys/fs/cgroup";

/// Error of an operation on a file of a control group.
#[derive(Debug)]
pub struct CgroupError(String);

impl CgroupError {
    pub(crate) fn new(operation: &str, path: &Path, cause: &std::io::Error) -> Self {
        Self(format!("{operation} {}: {cause}", path.display()))
    }
}

impl fmt::Display for CgroupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for CgroupError {}

/// Defines an error type of the original crate. libcontainer converts each of them to its own error.
macro_rules! error {
    ($($(#[$doc:meta])* $name:ident;)*) => {
        $(
            $(#[$doc])*
            #[derive(Debug)]
            pub struct $name(CgroupError);

            impl fmt::Display for $name {
                fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                    self.0.fmt(f)
                }
            }

            impl std::error::Error for $name {}

            impl From<CgroupError> for $name {
                fn from(error: CgroupError) -> Self {
                    Self(error)
                }
            }
        )*
    };
}

error! {
    /// Error of a [`CgroupManager`].
    AnyManagerError;
    /// Error of [`create_cgroup_manager`].
    CreateCgroupSetupError;
    /// Error of [`get_cgroup_setup`].
    GetCgroupSetupError;
}

/// Versions of control groups on a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CgroupSetup {
    /// Version 1, with an additional hierarchy of version 2 that has no controllers.
    Hybrid,
    /// Only version 1.
    Legacy,
    /// Only version 2.
    Unified,
}

/// Determines the version of the host's control groups.
///
/// # Errors
/// Never.
pub fn get_cgroup_setup() -> Result<CgroupSetup, GetCgroupSetupError> {
    let has = |name: &str| Path::new(DEFAULT_CGROUP_ROOT).join(name).exists();
    Ok(match (has("cgroup.controllers"), has("unified")) {
        (true, _) => CgroupSetup::Unified,
        (false, true) => CgroupSetup::Hybrid,
        (false, false) => CgroupSetup::Legacy,
    })
}

/// A group.
#[derive(Debug, Clone)]
pub struct CgroupConfig {
    /// Path of the group in its hierarchies.
    pub cgroup_path: PathBuf,
    /// True if systemd creates the group. This is not supported and has no effect.
    pub systemd_cgroup: bool,
    /// Name of the container, for systemd.
    pub container_name: String,
}

/// States of a group's processes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FreezerState {
    /// Unknown.
    Undefined,
    /// The processes are suspended.
    Frozen,
    /// The processes run.
    Thawed,
}

/// Settings of a group.
#[derive(Debug, Clone)]
pub struct ControllerOpt<'a> {
    /// The limits and the rules for devices.
    pub resources: &'a LinuxResources,
    /// Disables the kernel's reaction to a lack of memory.
    pub disable_oom_killer: bool,
    /// Priority of the processes when the kernel lacks memory.
    pub oom_score_adj: Option<i32>,
    /// State of the processes.
    pub freezer_state: Option<FreezerState>,
}

/// Measurements of a group. They are not supported.
#[derive(Debug, Clone, Copy, serde::Serialize)]
pub struct Stats {}

/// Operations on a group.
pub trait CgroupManager {
    /// Error of all operations.
    type Error;

    /// Moves the calling process into the group, and creates the group if it is missing.
    ///
    /// # Errors
    /// The kernel refuses it, or the ID belongs to another process.
    fn add_task(&self, pid: Pid) -> Result<(), Self::Error>;

    /// Sets the rules for devices on cgroup v1. Limits are ignored.
    ///
    /// # Errors
    /// The kernel refuses a rule.
    fn apply(&self, options: &ControllerOpt<'_>) -> Result<(), Self::Error>;

    /// Removes the group.
    ///
    /// # Errors
    /// It has processes.
    fn remove(&self) -> Result<(), Self::Error>;

    /// Does nothing. libcontainer freezes a group only to send signals to its processes.
    ///
    /// # Errors
    /// Never.
    fn freeze(&self, state: FreezerState) -> Result<(), Self::Error>;

    /// Returns empty measurements.
    ///
    /// # Errors
    /// Never.
    fn stats(&self) -> Result<Stats, Self::Error>;

    /// Returns the processes of the group.
    ///
    /// # Errors
    /// Never.
    fn get_all_pids(&self) -> Result<Vec<Pid>, Self::Error>;
}

/// A group in the hierarchies of the host.
#[derive(Debug)]
pub struct Group {
    root: PathBuf,
    /// Path relative to the root of a hierarchy.
    path: PathBuf,
    is_v2: bool,
}

/// Returns the group of a container's first process relative to `path`, if it has moved to a nested group of cgroup v2. Execs join
/// that group, because the kernel accepts no process in a group whose children have controllers.
#[must_use]
pub fn infer_init_sub_cgroup(pid: u32, path: &Path, _has_systemd: bool) -> Option<String> {
    if !matches!(get_cgroup_setup(), Ok(CgroupSetup::Unified)) {
        return None;
    }
    v2::nested_group(&fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?, path.to_str()?).map(str::to_owned)
}

/// Returns a group, which does not have to exist.
///
/// # Errors
/// Its path contains `..` or is empty.
pub fn create_cgroup_manager(config: CgroupConfig) -> Result<Group, CreateCgroupSetupError> {
    let is_v2 = matches!(get_cgroup_setup(), Ok(CgroupSetup::Unified));
    Group::new(Path::new(DEFAULT_CGROUP_ROOT), &config.cgroup_path, is_v2)
}

impl Group {
    fn new(root: &Path, path: &Path, is_v2: bool) -> Result<Self, CreateCgroupSetupError> {
        let relative: PathBuf = path.components().filter(|part| matches!(part, Component::Normal(_))).collect();
        if relative.as_os_str().is_empty() || path.components().any(|part| part == Component::ParentDir) {
            return Err(CgroupError(format!("{} is not the path of a control group", path.display())).into());
        }
        Ok(Self { root: root.to_owned(), path: relative, is_v2 })
    }

    /// Returns the group unchanged. Containers of unprivileged users are not supported.
    #[must_use]
    pub fn with_rootless(self, _rootless: bool) -> Self {
        self
    }

    /// Returns the group unchanged: a refusal of the kernel is always an error.
    #[must_use]
    pub fn with_permission_fallback(self, _is_allowed: bool) -> Self {
        self
    }

    /// Returns the group unchanged. Only systemd needs the limits before a group exists.
    #[must_use]
    pub fn with_initial_resources(self, _resources: Option<&LinuxResources>) -> Self {
        self
    }

    /// Creates the group without a process. The original crate has no such function.
    ///
    /// # Errors
    /// The kernel refuses.
    pub fn create(&self) -> Result<(), CgroupError> {
        if self.is_v2 { v2::create(&self.root, &self.path) } else { v1::create(&self.root, &self.path).map(drop) }
    }

    /// Returns the existing directories of the group.
    fn dirs(&self) -> Vec<PathBuf> {
        let all = if self.is_v2 { vec![self.root.join(&self.path)] } else { v1::groups(&self.root, &self.path) };
        all.into_iter().filter(|dir| dir.exists()).collect()
    }
}

impl CgroupManager for Group {
    type Error = AnyManagerError;

    fn add_task(&self, pid: Pid) -> Result<(), AnyManagerError> {
        if pid != getpid() {
            return Err(CgroupError(format!("process {pid} can only be moved by itself")).into());
        }
        let joined = if self.is_v2 { v2::join(&self.root, &self.path) } else { v1::join(&self.root, &self.path) };
        joined.map_err(AnyManagerError::from)
    }

    fn apply(&self, options: &ControllerOpt<'_>) -> Result<(), AnyManagerError> {
        let devices = options.resources.devices().as_ref().filter(|_| !self.is_v2);
        let Some((rules, dir)) = devices.zip(self.dirs().into_iter().find(|dir| dir.join("devices.allow").exists())) else {
            return Ok(());
        };
        for rule in rules {
            let file = if rule.allow() { "devices.allow" } else { "devices.deny" };
            write(&dir.join(file), &rule.to_string())?;
        }
        Ok(())
    }

    fn remove(&self) -> Result<(), AnyManagerError> {
        for dir in self.dirs() {
            fs::remove_dir(&dir).map_err(|e| CgroupError::new("remove", &dir, &e))?;
        }
        Ok(())
    }

    fn freeze(&self, _state: FreezerState) -> Result<(), AnyManagerError> {
        Ok(())
    }

    fn stats(&self) -> Result<Stats, AnyManagerError> {
        Ok(Stats {})
    }

    fn get_all_pids(&self) -> Result<Vec<Pid>, AnyManagerError> {
        // All hierarchies have the same processes.
        let list = self.dirs().first().and_then(|dir| fs::read_to_string(dir.join("cgroup.procs")).ok()).unwrap_or_default();
        Ok(list.lines().filter_map(|pid| pid.parse().ok()).map(Pid::from_raw).collect())
    }
}

/// Writes a value to a file of the kernel.
pub(crate) fn write(path: &Path, value: &str) -> Result<(), CgroupError> {
    let written = fs::OpenOptions::new().write(true).open(path).and_then(|mut file| file.write_all(value.as_bytes()));
    written.map_err(|e| CgroupError::new(&format!("write {value:?} to"), path, &e))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_stays_below_its_root() {
        let group = |path: &str| Group::new(Path::new("/r"), Path::new(path), true).map(|g| g.root.join(g.path));
        assert_eq!(group("/skep/7").expect("valid"), Path::new("/r/skep/7"));
        assert!(group("/skep/../7").is_err() && group("/").is_err());
    }

    /// Files stand for those of the kernel.
    #[test]
    fn new_v1_group_inherits_processors_and_gets_device_rules() {
        let root = std::env::temp_dir().join(format!("skep-cgroups-{}", std::process::id()));
        for (path, text) in [
            ("cpuset/tasks", ""),
            ("cpuset/cpuset.cpus", "0-1\n"),
            ("cpuset/cpuset.mems", "0\n"),
            ("cpuset/skep/cpuset.cpus", "\n"),
            ("cpuset/skep/cpuset.mems", "0\n"),
            ("cpuset/skep/7/cpuset.cpus", "\n"),
            ("cpuset/skep/7/cpuset.mems", "\n"),
            ("cpuset/skep/7/tasks", ""),
            ("devices/tasks", ""),
            ("devices/skep/7/tasks", ""),
            ("devices/skep/7/devices.allow", ""),
            ("systemd/tasks", ""),
        ] {
            let path = root.join(path);
            fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
            fs::write(path, text).expect("written");
        }
        let group = Group::new(&root, Path::new("/skep/7"), false).expect("valid");
        group.add_task(getpid()).expect("moved");
        assert!(group.add_task(Pid::from_raw(1)).is_err());
        let read = |path: &str| fs::read_to_string(root.join(path)).expect("a file").trim().to_owned();
        assert_eq!((read("cpuset/skep/7/cpuset.cpus"), read("cpuset/skep/7/cpuset.mems")), ("0-1".to_owned(), "0".to_owned()));
        assert_eq!((read("cpuset/skep/7/tasks"), read("devices/skep/7/tasks")), ("0".to_owned(), "0".to_owned()));
        assert!(!root.join("systemd/skep").exists());
        fs::remove_dir_all(root).expect("removed");
    }
}

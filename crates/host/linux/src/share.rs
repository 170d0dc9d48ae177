//! Shares of the processor time. The daemon gets more than its containers, so that it answers while they are busy.
//!
//! | Group | Weight | Processes |
//! |---|---|---|
//! | the daemon's unit, or `NAME-daemon` | 1000 | the daemon; a shim until its container runs, because the daemon waits for it |
//! | `NAME-shims` | 100 | shims, which copy the output of containers |
//! | `NAME-entry` | 100 | the proxy for host names: as much as all containers together |
//! | the parent of the containers' groups | 100 | containers, steps of builds |

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use crate::cgroup;

const ROOT: &str = "/sys/fs/cgroup";
/// Start of the groups' names if the containers have the default parent.
const NAME: &str = "skep";
/// Ends of the groups' names.
const DAEMON: &str = "-daemon";
const SHIMS: &str = "-shims";
const ENTRY: &str = "-entry";

/// The hierarchy with the controller of processor time.
struct Hierarchy {
    root: PathBuf,
    /// File with the weight of a group.
    weight: &'static str,
    /// Weight of a new group.
    normal: u32,
    /// File through which a process with a single thread moves itself. `cgroup.procs` of v1 would wait for all processors.
    join: &'static str,
    /// The calling process's own group, such as `/system.slice/skep.service`.
    own: String,
}

impl Hierarchy {
    /// Finds the hierarchy. `groups` is the text of `/proc/self/cgroup`.
    fn find(root: &Path, groups: &str) -> io::Result<Self> {
        let missing = || io::Error::new(io::ErrorKind::NotFound, "no cgroup controller for processor time");
        let is_v2 = root.join("cgroup.controllers").exists();
        let mut lines = groups.lines().filter_map(|line| line.splitn(3, ':').skip(1).collect::<Vec<_>>().try_into().ok());
        let mine = |[controllers, _]: &[&str; 2]| match is_v2 {
            true => controllers.is_empty(),
            false => controllers.split(',').any(|name| name == "cpu"),
        };
        let [controllers, own] = lines.find(mine).ok_or_else(missing)?;
        let own = own.to_owned();
        Ok(match is_v2 {
            true => Self { root: root.to_owned(), weight: "cpu.weight", normal: 100, join: "cgroup.procs", own },
            false => Self { root: root.join(controllers), weight: "cpu.shares", normal: 1024, join: "tasks", own },
        })
    }

    fn here() -> io::Result<Self> {
        Self::find(Path::new(ROOT), &fs::read_to_string("/proc/self/cgroup")?)
    }

    fn dir(&self, group: &str) -> PathBuf {
        self.root.join(group.trim_start_matches('/'))
    }

    /// True if no service manager has given the process a group: it is in the root group or in that of a user's session.
    fn is_unmanaged(&self) -> bool {
        self.own == "/" || self.own.starts_with("/user.slice")
    }

    /// Moves the calling process into a top-level group, which is created if necessary.
    fn join(&self, group: &str, weight: Option<u32>) -> io::Result<()> {
        let dir = self.dir(group);
        if !dir.exists() {
            if self.join == "cgroup.procs" {
                // The controller is usually enabled already. Otherwise, setting the weight fails.
                let _ = write(&self.root.join("cgroup.subtree_control"), "+cpu");
            }
            fs::create_dir_all(&dir)?;
        }
        if let Some(weight) = weight {
            write(&dir.join(self.weight), &weight.to_string())?;
        }
        write(&dir.join(self.join), "0")
    }

    /// Moves the daemon into a group with ten times the normal weight.
    fn prefer_daemon(&self, parent: &str) -> io::Result<()> {
        if !self.is_unmanaged() {
            return Ok(());
        }
        self.join(&format!("{}{DAEMON}", name(parent)), Some(self.normal * 10))
    }

    /// Moves a shim out of its daemon's group if that group has more than the normal weight.
    fn leave_daemon(&self) -> io::Result<()> {
        let weight = fs::read_to_string(self.dir(&self.own).join(self.weight)).unwrap_or_default();
        if weight.trim().parse().unwrap_or(self.normal) <= self.normal {
            return Ok(());
        }
        self.join_beside_daemon(SHIMS)
    }

    /// Moves a process of the daemon into a group with the normal weight. `end` is the end of the group's name.
    fn join_beside_daemon(&self, end: &str) -> io::Result<()> {
        let name = self.own.strip_suffix(DAEMON).map_or(NAME, |name| name.trim_start_matches('/'));
        self.join(&format!("{name}{end}"), None)
    }
}

/// Returns the start of the groups' names for a daemon whose containers have this parent.
fn name(parent: &str) -> String {
    let name = parent.trim_matches('/').replace('/', "-");
    if name.is_empty() || name.contains("..") { NAME.to_owned() } else { name }
}

fn write(path: &Path, value: &str) -> io::Result<()> {
    let written = OpenOptions::new().write(true).open(path).and_then(|mut file| file.write_all(value.as_bytes()));
    written.map_err(|e| io::Error::new(e.kind(), format!("write {value:?} to {}: {e}", path.display())))
}

/// Gives the calling daemon ten times the weight of other groups, unless a service manager has set its group. Must be called while the
/// process has a single thread. `parent` is the parent of the containers' groups.
///
/// # Errors
/// The host has no such controller, or the kernel refuses it, for example inside a container.
pub fn prefer_daemon(parent: Option<&str>) -> io::Result<()> {
    Hierarchy::here()?.prefer_daemon(parent.unwrap_or_default())
}

/// Moves the calling shim out of the group of its daemon. Its processor time then counts like that of containers.
pub(crate) fn leave_daemon() {
    // A shim that cannot be moved works as well.
    let _ = Hierarchy::here().and_then(|hierarchy| hierarchy.leave_daemon());
}

/// Moves the calling proxy for host names into a group of its own. It then gets as much processor time as all containers
/// together, and cannot delay the daemon. Must be called while the process has a single thread.
///
/// # Errors
/// The host has no such controller, or the kernel refuses it. The process then stays in the group of the daemon.
pub fn separate_entry() -> io::Result<()> {
    Hierarchy::here()?.join_beside_daemon(ENTRY)
}

/// Removes the groups of a daemon that has ended, with its shims. Groups that are in use stay.
pub fn remove(parent: &str) {
    let name = name(parent);
    for end in [DAEMON, SHIMS, ENTRY] {
        cgroup::remove(&format!("/{name}{end}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Files stand for those of the kernel.
    fn files(all: &[(&str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in all {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        root
    }

    fn read(root: &tempfile::TempDir, path: &str) -> String {
        fs::read_to_string(root.path().join(path)).unwrap()
    }

    #[test]
    fn daemon_outside_of_unit_gets_more_weight_on_v1() {
        let group = "cpu,cpuacct/skep-one-daemon";
        let root = files(&[(&format!("{group}/cpu.shares"), "1024"), (&format!("{group}/tasks"), "")]);
        let at = |own: &str| Hierarchy::find(root.path(), &format!("3:cpuset:/x\n2:cpu,cpuacct:{own}\n0::/y\n")).unwrap();
        at("/system.slice/skep.service").prefer_daemon("/skep-one").unwrap();
        assert_eq!(read(&root, &format!("{group}/tasks")), "", "the unit sets the weight");
        at("/").prefer_daemon("/skep-one").unwrap();
        assert_eq!(read(&root, &format!("{group}/cpu.shares")), "10240");
        assert_eq!(read(&root, &format!("{group}/tasks")), "0");
    }

    #[test]
    fn shim_leaves_only_groups_with_more_weight_on_v2() {
        let root = files(&[
            ("cgroup.controllers", "cpu memory"),
            ("system.slice/skep.service/cpu.weight", "1000\n"),
            ("system.slice/own.service/cpu.weight", "100\n"),
            ("skep-one-daemon/cpu.weight", "1000\n"),
            ("skep-shims/cgroup.procs", ""),
            ("skep-one-shims/cgroup.procs", ""),
            ("skep-one-entry/cgroup.procs", ""),
        ]);
        let leave = |own: &str| Hierarchy::find(root.path(), &format!("0::{own}\n")).unwrap().leave_daemon().unwrap();
        leave("/system.slice/own.service");
        leave("/");
        assert_eq!(read(&root, "skep-shims/cgroup.procs"), "");
        leave("/system.slice/skep.service");
        assert_eq!(
            (read(&root, "skep-shims/cgroup.procs"), read(&root, "skep-one-shims/cgroup.procs")),
            ("0".into(), "".into())
        );
        leave("/skep-one-daemon");
        assert_eq!(read(&root, "skep-one-shims/cgroup.procs"), "0");
        Hierarchy::find(root.path(), "0::/skep-one-daemon\n").unwrap().join_beside_daemon(ENTRY).unwrap();
        assert_eq!(read(&root, "skep-one-entry/cgroup.procs"), "0");
    }

    #[test]
    fn names_follow_from_the_parent_of_the_containers() {
        assert_eq!(
            (name("").as_str(), name("/").as_str(), name("/a/b").as_str(), name("../b").as_str()),
            ("skep", "skep", "a-b", "skep")
        );
    }
}

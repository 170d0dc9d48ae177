//! Processes and namespaces of a host that shares this machine with other hosts (playground and tests).

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::sched::{CloneFlags, setns, unshare};

use crate::processes::read_text;

/// Error of running a program on a host.
#[derive(Debug, thiserror::Error)]
pub enum HostError {
    /// The host does not exist, or this process may not enter it.
    #[error("enter the host's network namespace {netns}: {cause}")]
    Enter {
        /// Path of the network namespace.
        netns: String,
        /// Error of the kernel.
        cause: std::io::Error,
    },
    /// The program cannot be run.
    #[error("run {program}: {cause}")]
    Run {
        /// Name or path of the program.
        program: String,
        /// Error of the kernel.
        cause: std::io::Error,
    },
}

impl HostError {
    /// Returns the exit code with which a shell reports the error.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Enter { .. } => 1,
            Self::Run { cause, .. } if cause.kind() == std::io::ErrorKind::NotFound => 127,
            Self::Run { .. } => 126,
        }
    }
}

/// Replaces this process with a program that runs in a network namespace, with its own host name if one is given.
/// Returns only on failure.
#[must_use]
pub fn become_host(netns: &Path, hostname: Option<&str>, program: &[OsString]) -> HostError {
    let enter = || -> std::io::Result<()> {
        setns(File::open(netns)?, CloneFlags::CLONE_NEWNET)?;
        if let Some(name) = hostname {
            unshare(CloneFlags::CLONE_NEWUTS)?;
            nix::unistd::sethostname(name)?;
        }
        Ok(())
    };
    if let Err(cause) = enter() {
        return HostError::Enter { netns: netns.display().to_string(), cause };
    }
    let (name, args) = program.split_first().map_or((OsStr::new(""), &[][..]), |(name, args)| (name.as_os_str(), args));
    HostError::Run { program: name.display().to_string(), cause: Command::new(name).args(args).exec() }
}

/// Returns all processes in a pinned network namespace: a host's daemon and its shims.
#[must_use]
pub fn processes_in(netns: &Path) -> Vec<i32> {
    use std::os::unix::fs::MetadataExt;
    let Ok(namespace) = std::fs::metadata(netns) else { return Vec::new() };
    let same = |pid: &i32| {
        std::fs::metadata(format!("/proc/{pid}/ns/net")).is_ok_and(|m| m.ino() == namespace.ino() && m.dev() == namespace.dev())
    };
    let all = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    all.filter_map(|e| e.file_name().to_str()?.parse().ok()).filter(same).collect()
}

/// Kills processes with SIGKILL. Processes that no longer exist are ignored.
pub fn kill_all(pids: &[i32]) {
    for pid in pids.iter().filter_map(|p| rustix::process::Pid::from_raw(*p)) {
        let _ = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
    }
}

/// True if any of the processes still exists. Zombies do not count, unless other threads still run: these hold the files and sockets
/// of the process.
#[must_use]
pub fn any_alive(pids: &[i32]) -> bool {
    pids.iter().any(|pid| is_alive(&read_text(format!("/proc/{pid}/stat")).unwrap_or_default()))
}

/// Reads the state and the number of threads from `/proc/PID/stat`.
fn is_alive(stat: &str) -> bool {
    let Some((_, rest)) = stat.rsplit_once(')') else { return false };
    let mut fields = rest.split_ascii_whitespace();
    let has_ended = fields.next().is_some_and(|state| matches!(state, "Z" | "X"));
    !has_ended || fields.nth(16).is_some_and(|threads| threads != "0" && threads != "1")
}

/// Returns the mount points at or below a directory in this mount namespace, deepest first.
#[must_use]
pub fn mounts_below(dir: &Path) -> Vec<PathBuf> {
    let mounts = skep_archive::mounts::of("self").unwrap_or_default();
    let mut points: Vec<_> = mounts.into_iter().map(|mount| mount.point).filter(|point| point.starts_with(dir)).collect();
    points.sort_by_key(|point| std::cmp::Reverse(point.as_os_str().len()));
    points
}

/// Unmounts everything at or below a directory in this mount namespace, deepest mounts first.
pub fn unmount_below(dir: &Path) {
    for point in mounts_below(dir) {
        // Detached, because a process that is about to exit may still use the mount. A mount that is already gone is
        // fine.
        let _ = nix::mount::umount2(&point, nix::mount::MntFlags::MNT_DETACH);
    }
}

/// Unmounts the volumes whose server has its directory in an exec root. They may be anywhere, such as in a project.
pub fn unmount_volumes_of(exec_root: &Path) {
    let mounts = skep_archive::mounts::of("self").unwrap_or_default();
    for mount in
        mounts.iter().filter(|mount| mount.kind == skep_archive::mounts::VOLUME_FS && mount.source.starts_with(exec_root))
    {
        // A mount that is already gone is fine.
        let _ = nix::mount::umount2(&mount.point, nix::mount::MntFlags::MNT_DETACH);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_is_alive_until_its_last_thread_ends() {
        let stat = |state: &str, threads: u32| format!("7 (a) b) {state} 1 7 7 0 -1 4 0 0 0 0 0 0 0 0 20 0 {threads} 0 99");
        assert!(is_alive(&stat("S", 1)) && is_alive(&stat("Z", 3)));
        assert!(!is_alive(&stat("Z", 1)) && !is_alive(""));
    }

    #[test]
    fn missing_host_and_missing_program_have_different_errors() {
        let missing = become_host(Path::new("/no/such"), None, &[OsString::from("true")]);
        assert!(missing.to_string().starts_with("enter the host's network namespace /no/such: "), "{missing}");
        if skep_testkit::has_root() {
            let error = become_host(Path::new("/proc/self/ns/net"), None, &[OsString::from("no-such-program")]);
            assert!(error.exit_code() == 127 && error.to_string().starts_with("run no-such-program: "), "{error}");
        }
    }

    #[test]
    fn process_with_a_truncated_name_is_alive() {
        let program = std::env::temp_dir().join(format!("отчётность-{}", std::process::id()));
        std::fs::copy("/bin/sleep", &program).expect("copied");
        let mut child = Command::new(&program).arg("60").spawn().expect("started");
        let pid = i32::try_from(child.id()).expect("an ID");
        let name = || std::fs::read(format!("/proc/{pid}/comm")).expect("there");
        // The name changes when the program begins.
        while !name().starts_with("о".as_bytes()) {
            std::thread::yield_now();
        }
        assert!(String::from_utf8(name()).is_err(), "the kernel truncates inside of a character");
        let alive = any_alive(&[pid]);
        child.kill().expect("killed");
        child.wait().expect("ended");
        std::fs::remove_file(&program).expect("removed");
        assert!(alive && !any_alive(&[pid]));
    }
}

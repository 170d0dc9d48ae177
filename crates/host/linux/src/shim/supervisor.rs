//! The parent of a program in the PID namespace of another one: a health check, a hook, or a container with `--pid container:NAME`.
//!
//! The kernel passes an orphan only to an ancestor in the same namespace, or else to process 1, so the shim cannot do this work. Like
//! the init, the supervisor is a fork that holds no descriptor except the standard streams, and is confined like its program.

use nix::sys::signal::{SigSet, Signal, kill, killpg};
use nix::unistd::Pid;
use rustix::io::Errno;
use rustix::process::{WaitOptions, wait};
use skep_host_api::shim::{EXIT_MARK, Orphans};

use super::init::{self, LOST};

/// The signal at which a supervisor kills all its descendants: the last real-time one. SIGKILL would leave them to process 1.
pub(super) const KILL_ALL: i32 = 64;

/// Returns the program of a supervisor, which is its oldest child.
pub(super) fn program(supervisor: i32) -> Option<i32> {
    let children = std::fs::read_to_string(format!("/proc/{supervisor}/task/{supervisor}/children")).ok()?;
    children.split_whitespace().next()?.parse().ok()
}

/// Returns in the process that is to become the program. The supervisor calls `confine`, and exits with the program's exit code.
pub(super) fn begin(orphans: Orphans, confine: impl FnOnce() -> Result<(), String>) -> Result<(), String> {
    nix::sys::prctl::set_child_subreaper(true).map_err(|e| format!("become a subreaper: {e}"))?;
    match init::fork_program(c"skep-supervisor") {
        Ok(Some(program)) => {
            // At the memory limit, the kernel must kill the children first. A user namespace lacks the permission.
            let _ = std::fs::write("/proc/self/oom_score_adj", "-999");
            if let Err(error) = confine() {
                let _ = rustix::io::write(rustix::stdio::stderr(), error.as_bytes());
                kill_all(program);
                init::exit(LOST);
            }
            init::exit(supervise(program, orphans))
        }
        Ok(None) if orphans == Orphans::Kept => {
            rustix::stdio::dup2_stderr(rustix::stdio::stdout()).map_err(|e| format!("redirect standard error: {e}"))
        }
        // At the container's limit of processes, the program runs without a supervisor.
        Ok(None) | Err(_) => Ok(()),
    }
}

fn supervise(program: Pid, orphans: Orphans) -> i32 {
    let all = SigSet::all();
    let mut code = None;
    while code.is_none() || orphans == Orphans::Kept {
        match init::next_signal(&all) {
            Some(libc::SIGCHLD) => {
                let (ended, has_children) = init::reap(program);
                code = code.or(ended);
                if !has_children || (code.is_some() && orphans == Orphans::Released) {
                    return code.unwrap_or(LOST);
                }
                if let (Some(ended), Orphans::Kept) = (ended, orphans) {
                    let mark = [EXIT_MARK, &[u8::try_from(ended).unwrap_or(u8::MAX)]].concat();
                    // Without the mark, the daemon waits for the end of the exec.
                    let _ = rustix::io::write(rustix::stdio::stderr(), &mark);
                }
            }
            Some(KILL_ALL) | None => break,
            Some(signal) if code.is_none() => init::forward(program, signal),
            Some(_) => {}
        }
    }
    kill_all(program);
    code.unwrap_or(128 + libc::SIGKILL)
}

/// Kills and reaps all descendants. The children of a dead process belong to this one before it can be reaped.
fn kill_all(program: Pid) {
    // These calls fail for processes that have ended. The group is for kernels without the list of children.
    let _ = killpg(program, Signal::SIGKILL);
    loop {
        let children = std::fs::read_to_string("/proc/thread-self/children").unwrap_or_default();
        for child in children.split_whitespace().filter_map(|pid| pid.parse().ok()) {
            let _ = kill(Pid::from_raw(child), Signal::SIGKILL);
        }
        if wait(WaitOptions::empty()).is_err_and(|e| e != Errno::INTR) {
            return;
        }
    }
}

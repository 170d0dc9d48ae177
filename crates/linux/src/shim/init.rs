//! A small init process (`--init`). It is the first process of a container: it starts the program, forwards signals to
//! it and reaps orphaned processes. It is a fork of the process that would otherwise become the program, so it needs no
//! file in the container. It must not hold any descriptor except the standard streams, and processes in the container
//! must not be able to inspect it.

use nix::sys::signal::{SigSet, SigmaskHow, sigprocmask};
use nix::unistd::{ForkResult, Pid, fork, setpgid};
use rustix::io::Errno;
use rustix::process::{WaitOptions, WaitStatus, wait};

/// Exit code if that of the program is unknown.
const LOST: i32 = 255;

/// Closes all descriptors except the standard streams. The kernel would do so only on `execve`, which the init and
/// the helper of an exec never call.
#[allow(unsafe_code)]
pub(super) fn close_descriptors() {
    // SAFETY: nothing that owns one of these descriptors is used again, neither in this process nor in its child, which
    // only executes the program.
    unsafe { libc::syscall(libc::SYS_close_range, 3u32, u32::MAX, 0u32) };
}

/// Returns in the child, which is to become the program. This process stays as the init and exits with the child's exit
/// code.
#[allow(unsafe_code)]
pub(super) fn become_parent() -> Result<(), String> {
    let all = SigSet::all();
    // From here on no signal is lost: signals stay pending until the init waits for them.
    sigprocmask(SigmaskHow::SIG_SETMASK, Some(&all), None).map_err(|e| format!("block the signals of the init: {e}"))?;
    // After the fork, the program could run first. Its `execve` undoes this for the child.
    hide();
    // SAFETY: the process has one thread, so the child may run any code.
    match unsafe { fork() }.map_err(|e| format!("fork the init: {e}"))? {
        ForkResult::Child => {
            // The child gets its own process group, in the foreground of the terminal. Without a terminal, the second
            // call fails.
            let _ = setpgid(Pid::from_raw(0), Pid::from_raw(0));
            let _ = nix::unistd::tcsetpgrp(std::io::stdin(), nix::unistd::getpid());
            Ok(())
        }
        ForkResult::Parent { child } => {
            let code = serve(child, &all);
            // SAFETY: ends this process at once. It is a copy of the shim, whose exit handlers must not run here and
            // whose buffers must not be flushed.
            unsafe { libc::_exit(code) }
        }
    }
}

/// Prevents processes in the container from inspecting this one, whose executable belongs to the host.
fn hide() {
    // There is no alternative if one of these calls fails.
    let _ = nix::sys::prctl::set_dumpable(false);
    let _ = nix::sys::prctl::set_name(c"docker-init");
}

/// Forwards signals to the child and reaps processes until the child has ended. Returns its exit code.
#[allow(unsafe_code)]
fn serve(child: Pid, all: &SigSet) -> i32 {
    loop {
        // The types of `nix` have no real-time signals, such as the one that stops systemd.
        // SAFETY: the set is initialised, and no details of the signal are requested.
        match unsafe { libc::sigwaitinfo(all.as_ref(), std::ptr::null_mut()) } {
            libc::SIGCHLD => {
                if let Some(code) = reap(child) {
                    return code;
                }
            }
            // These signals concern only a process that reads from or writes to the terminal itself.
            libc::SIGTTIN | libc::SIGTTOU => {}
            // The wait was interrupted, for example by a pause of the container.
            -1 => {}
            // The child may have ended already. SIGCHLD reports that.
            // SAFETY: the call takes only numbers.
            signal => _ = unsafe { libc::kill(child.as_raw(), signal) },
        }
    }
}

/// Reaps all processes that have ended. Returns the child's exit code if it was among them.
fn reap(child: Pid) -> Option<i32> {
    let mut code = None;
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some((pid, status))) if pid.as_raw_nonzero().get() == child.as_raw() => code = Some(exit_code(status)),
            Ok(None) => return code,
            Ok(Some(_)) | Err(Errno::INTR) => {}
            // No child is left.
            Err(_) => return code.or(Some(LOST)),
        }
    }
}

/// Returns the exit code of a process, or 128 + n after signal n.
pub(super) fn exit_code(status: WaitStatus) -> i32 {
    status.exit_status().or_else(|| status.terminating_signal().map(|signal| 128 + signal)).unwrap_or(LOST)
}

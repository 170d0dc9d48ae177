//! A small init process (`--init`). It is the first process of a container: it starts the program, forwards signals to
//! it and reaps orphaned processes. It is a fork of the process that would otherwise become the program, so it needs no
//! file in the container. It must not hold any descriptor except the standard streams, and processes in the container
//! must not be able to inspect it.

use std::ffi::CStr;

use nix::sys::signal::{SigSet, SigmaskHow, sigprocmask};
use nix::unistd::{ForkResult, Pid, fork, setpgid};
use rustix::io::Errno;
use rustix::process::{WaitOptions, WaitStatus, wait};

/// Exit code if that of the program is unknown.
pub(super) const LOST: i32 = 255;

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
pub(super) fn become_parent() -> Result<(), String> {
    let Some(child) = fork_program(c"docker-init")? else { return Ok(()) };
    let all = SigSet::all();
    loop {
        match next_signal(&all) {
            Some(libc::SIGCHLD) => match reap(child) {
                (Some(code), _) => exit(code),
                (None, false) => exit(LOST),
                (None, true) => {}
            },
            Some(signal) => forward(child, signal),
            None => exit(LOST),
        }
    }
}

/// Forks the process of the program, in which the result is `None`. The parent has the given name, and all its signals are blocked.
#[allow(unsafe_code)]
pub(super) fn fork_program(name: &CStr) -> Result<Option<Pid>, String> {
    // From here on no signal is lost: signals stay pending until the parent waits for them.
    sigprocmask(SigmaskHow::SIG_SETMASK, Some(&SigSet::all()), None)
        .map_err(|e| format!("block the signals of the init: {e}"))?;
    // After the fork, the program could run first. Its `execve` undoes this for the child.
    hide(name);
    // SAFETY: the process has one thread, so the child may run any code.
    match unsafe { fork() }.map_err(|e| format!("fork the init: {e}"))? {
        ForkResult::Child => {
            // The child gets its own process group, in the foreground of the terminal. Without a terminal, the second
            // call fails.
            let _ = setpgid(Pid::from_raw(0), Pid::from_raw(0));
            let _ = nix::unistd::tcsetpgrp(std::io::stdin(), nix::unistd::getpid());
            Ok(None)
        }
        ForkResult::Parent { child } => Ok(Some(child)),
    }
}

/// Ends this copy of the shim without running its exit handlers or flushing its buffers.
#[allow(unsafe_code)]
pub(super) fn exit(code: i32) -> ! {
    // SAFETY: the call takes only a number.
    unsafe { libc::_exit(code) }
}

/// Prevents processes in the container from inspecting this one, whose executable belongs to the host.
fn hide(name: &CStr) {
    // There is no alternative if one of these calls fails.
    let _ = nix::sys::prctl::set_dumpable(false);
    let _ = nix::sys::prctl::set_name(name);
}

/// Waits for a signal. Returns `None` if the container's seccomp profile forbids that.
#[allow(unsafe_code)]
pub(super) fn next_signal(all: &SigSet) -> Option<i32> {
    loop {
        // The types of `nix` have no real-time signals, such as the one that stops systemd.
        // SAFETY: the set is initialised, and no details of the signal are requested.
        match unsafe { libc::sigwaitinfo(all.as_ref(), std::ptr::null_mut()) } {
            // These signals concern only a process that reads from or writes to the terminal itself.
            libc::SIGTTIN | libc::SIGTTOU => {}
            // The wait was interrupted, for example by a pause of the container.
            -1 if nix::errno::Errno::last() == nix::errno::Errno::EINTR => {}
            -1 => return None,
            signal => return Some(signal),
        }
    }
}

/// Sends a signal to the child. It may have ended already, which SIGCHLD reports.
#[allow(unsafe_code)]
pub(super) fn forward(child: Pid, signal: i32) {
    // SAFETY: the call takes only numbers.
    unsafe { libc::kill(child.as_raw(), signal) };
}

/// Reaps all processes that have ended. Returns the child's exit code if it was among them, and whether any child is left.
pub(super) fn reap(child: Pid) -> (Option<i32>, bool) {
    let mut code = None;
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some((pid, status))) if pid.as_raw_nonzero().get() == child.as_raw() => code = Some(exit_code(status)),
            Ok(None) => return (code, true),
            Ok(Some(_)) | Err(Errno::INTR) => {}
            Err(_) => return (code, false),
        }
    }
}

/// Returns the exit code of a process, or 128 + n after signal n.
pub(super) fn exit_code(status: WaitStatus) -> i32 {
    status.exit_status().or_else(|| status.terminating_signal().map(|signal| 128 + signal)).unwrap_or(LOST)
}

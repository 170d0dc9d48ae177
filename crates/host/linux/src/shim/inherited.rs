//! Resets the attributes that a container would inherit from the shell or the unit that started the daemon.

use nix::sys::signal::{SigSet, SigmaskHow, sigprocmask};

/// `IOPRIO_WHO_PROCESS`.
const OF_PROCESS: i32 = 1;

/// Resets the priorities and the personality. A host may forbid each change, and the container then runs anyway.
#[allow(unsafe_code)]
pub(super) fn reset_scheduling() {
    // SAFETY: the parameters are initialised and outlive the first call. The others take only numbers.
    unsafe {
        let parameters = std::mem::zeroed::<libc::sched_param>();
        libc::sched_setscheduler(0, libc::SCHED_OTHER, &raw const parameters);
        libc::syscall(libc::SYS_ioprio_set, OF_PROCESS, 0, 0);
        libc::personality(0);
    }
    let _ = rustix::process::setpriority_process(None, 0);
}

/// Restores the signal state that programs expect. This process ignores SIGPIPE, as all Rust programs do, and the signals that
/// were ignored when the daemon started, for example SIGQUIT after `&` in a script.
#[allow(unsafe_code)]
pub(super) fn reset_signals() {
    // The kernel's `sigaction` with the default handler, no flags and an empty mask.
    let default = [0u64; 4];
    for signal in 1..=libc::SIGRTMAX() {
        // The C library refuses to change 32 and 33, although its `posix_spawn` leaves them ignored.
        // SAFETY: the array is at least as large as the kernel's structure, and the former action is not requested.
        unsafe { libc::syscall(libc::SYS_rt_sigaction, signal, default.as_ptr(), 0usize, size_of::<u64>()) };
    }
    // Fails only for invalid arguments.
    let _ = sigprocmask(SigmaskHow::SIG_SETMASK, Some(&SigSet::empty()), None);
}

//! A short-lived fork of the shim. Executing the program again would repeat its relocation for each exec and health check.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::panic::{AssertUnwindSafe, catch_unwind};

use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{ForkResult, Pid, fork};
use rustix::process::{PidfdFlags, pidfd_open};
use rustix::stdio;

use super::{init, spawner};

/// A child process that has not been reaped.
pub(crate) struct Helper(Pid);

impl Helper {
    /// Runs `work` in a child, and ends that with the returned code. The child has no descriptor except these standard streams, or
    /// `/dev/null` in their place, so `work` must not own any.
    #[allow(unsafe_code)]
    pub(super) fn fork(streams: Option<[OwnedFd; 3]>, work: impl FnOnce() -> i32) -> io::Result<Self> {
        let null = || File::options().read(true).write(true).open("/dev/null").map(OwnedFd::from);
        let streams = match streams {
            Some(streams) => streams,
            None => [null()?, null()?, null()?],
        };
        // SAFETY: the shim has one thread, so the child may run any code.
        if let ForkResult::Parent { child } = unsafe { fork() }? {
            return Ok(Self(child));
        }
        // A panic must not return to the shim's loop.
        let code = catch_unwind(AssertUnwindSafe(|| leave_shim(streams).map_or(1, |()| work())));
        init::exit(code.unwrap_or(1))
    }

    /// Returns a descriptor that becomes readable when the process ends.
    pub(super) fn pidfd(&self) -> Option<OwnedFd> {
        pidfd_open(rustix::process::Pid::from_raw(self.0.as_raw())?, PidfdFlags::empty()).ok()
    }

    /// Reaps the process and returns true if it has ended.
    pub(super) fn reap(&self) -> bool {
        waitpid(self.0, Some(WaitPidFlag::WNOHANG)) != Ok(WaitStatus::StillAlive)
    }
}

/// Gives up the shim's descriptors, which must not reach the container, and its command line, by which daemons find it.
fn leave_shim([input, output, errors]: [OwnedFd; 3]) -> io::Result<()> {
    stdio::dup2_stdin(input)?;
    stdio::dup2_stdout(output)?;
    stdio::dup2_stderr(errors)?;
    init::close_descriptors();
    nix::sys::prctl::set_name(c"skep-exec")?;
    spawner::set_arguments(&spawner::own_arguments()?, &[b"shim-exec"])
}

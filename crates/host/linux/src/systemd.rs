//! Sockets that systemd creates for a service and passes to it (socket activation).

use std::io;
use std::os::fd::{FromRawFd, OwnedFd, RawFd};
use std::sync::atomic::{AtomicBool, Ordering};

/// Number of the first socket.
const FIRST: RawFd = 3;

/// A listening socket from systemd.
#[derive(Debug)]
pub struct Activated {
    /// Descriptor number: 3 for the first socket.
    pub number: RawFd,
    /// Name from `FileDescriptorName=`, or of the socket unit.
    pub name: String,
    /// The socket.
    pub socket: OwnedFd,
}

/// Returns the sockets that systemd has passed to this process. Only the first call returns them.
///
/// # Errors
/// Fails if the environment names a descriptor that is not open.
#[allow(unsafe_code)]
pub fn take_sockets() -> io::Result<Vec<Activated>> {
    static TAKEN: AtomicBool = AtomicBool::new(false);
    let variable = |name| std::env::var(name).unwrap_or_default();
    // Child processes inherit the variables, but not the sockets.
    let is_meant = variable("LISTEN_PID").parse() == Ok(std::process::id());
    let count: RawFd = variable("LISTEN_FDS").parse().unwrap_or(0);
    if !is_meant || TAKEN.swap(true, Ordering::Relaxed) {
        return Ok(Vec::new());
    }
    let names = variable("LISTEN_FDNAMES");
    let mut names = names.split(':');
    let mut sockets = Vec::new();
    for number in FIRST..FIRST.saturating_add(count) {
        // The shims of containers must not inherit the socket.
        // SAFETY: fcntl takes no pointers here, and fails for a descriptor that is not open.
        if unsafe { libc::fcntl(number, libc::F_SETFD, libc::FD_CLOEXEC) } == -1 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: the descriptor is open. systemd opened it for this process, whose other descriptors have different
        // numbers, and `TAKEN` prevents a second owner.
        let socket = unsafe { OwnedFd::from_raw_fd(number) };
        sockets.push(Activated { number, name: names.next().unwrap_or_default().to_owned(), socket });
    }
    Ok(sockets)
}

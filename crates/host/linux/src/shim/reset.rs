//! Resets the TCP connections of frozen processes. The kernel keeps answering for them, so their clients would wait without end.
//!
//! This works on copies of the processes' descriptors. It therefore leaves other programs alone, also in the network of the host.

use std::fs;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileTypeExt;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{SocketFlags, accept_with, connect_unspec, getpeername, ipproto, sockopt};
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};

/// Max waiting connections that one call takes from a listener: the kernel's default limit. Clients may keep adding more.
const MAX_WAITING: usize = 4096;

/// Resets the connections of a process, and those that wait for it. Whatever fails is tried again by the next call.
pub(super) fn reset_connections(pid: i32) {
    let Some(process) = Pid::from_raw(pid).and_then(|pid| pidfd_open(pid, PidfdFlags::empty()).ok()) else { return };
    // Closing a copy of another descriptor could wait for a disk.
    let is_socket = |entry: &fs::DirEntry| fs::metadata(entry.path()).is_ok_and(|found| found.file_type().is_socket());
    for entry in fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten().filter(is_socket) {
        let number = entry.file_name().to_str().and_then(|name| name.parse().ok());
        if let Some(socket) = number.and_then(|number| pidfd_getfd(&process, number, PidfdGetfdFlags::empty()).ok()) {
            let _ = reset(&socket);
        }
    }
}

fn reset(socket: &OwnedFd) -> rustix::io::Result<()> {
    if sockopt::socket_protocol(socket)? != Some(ipproto::TCP) {
        return Ok(());
    }
    if !sockopt::socket_acceptconn(socket)? {
        let peer = getpeername(socket)?.and_then(|peer| SocketAddr::try_from(peer).ok());
        // The parts of a container need their connections if it continues.
        let is_remote = peer.is_some_and(|peer| !peer.ip().to_canonical().is_loopback());
        return if is_remote { connect_unspec(socket) } else { Ok(()) };
    }
    for _ in 0..MAX_WAITING {
        // The listener may block. Its owner is frozen, and cannot take the connection first.
        let mut waiting = [PollFd::new(socket, PollFlags::IN)];
        poll(&mut waiting, Some(&Timespec::default()))?;
        if !waiting[0].revents().contains(PollFlags::IN) {
            break;
        }
        sockopt::set_socket_linger(accept_with(socket, SocketFlags::CLOEXEC)?, Some(Duration::ZERO))?;
    }
    Ok(())
}

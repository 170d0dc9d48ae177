//! A filter that lets another process take part in some system calls.

use std::io;
use std::os::fd::{FromRawFd, OwnedFd};

use super::{JEQ, LD_ABS, OFF_ARCH, OFF_NR, RET, RET_ALLOW, arches, jump, load_with, stmt};

/// Reports these calls of this thread and its children to the returned listener. Each waits for an answer.
#[allow(unsafe_code)]
pub(crate) fn notify_of(calls: &[&str]) -> io::Result<OwnedFd> {
    let mut program = Vec::new();
    for arch in arches() {
        for number in calls.iter().filter_map(|call| (arch.number)(call)) {
            program.extend([
                stmt(LD_ABS, OFF_ARCH),
                jump(JEQ, arch.audit, 0, 3),
                stmt(LD_ABS, OFF_NR),
                jump(JEQ, number, 0, 1),
            ]);
            program.push(stmt(RET, libc::SECCOMP_RET_USER_NOTIF));
        }
    }
    program.push(stmt(RET, RET_ALLOW));
    let flags = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER;
    // Before Linux 5.19, any signal interrupts the wait.
    let fd =
        load_with(&program, flags | libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV).or_else(|_| load_with(&program, flags))?;
    // SAFETY: the kernel has just returned this descriptor, so nothing else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(i32::try_from(fd).map_err(io::Error::other)?) })
}

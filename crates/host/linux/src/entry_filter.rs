//! The system calls of the entry for host names. It parses requests from the Internet, so a fault in it must not reach files, other
//! programs, or rarely used parts of the kernel.

use std::collections::BTreeSet;
use std::io;

use serde_json::json;

use crate::seccomp::{compile, load};

/// Calls without conditions: memory, threads, time, signals to itself, and open sockets. Some exist only on one architecture.
const PERMITTED: &str = "\
    brk madvise mmap mprotect mremap munmap \
    exit exit_group futex getpid gettid rseq sched_getaffinity sched_yield set_robust_list \
    clock_gettime clock_nanosleep getrandom gettimeofday nanosleep restart_syscall time \
    rt_sigaction rt_sigprocmask rt_sigreturn sigaltstack tgkill \
    epoll_create1 epoll_ctl epoll_pwait epoll_wait eventfd2 poll ppoll \
    accept4 bind close connect fcntl getpeername getsockname getsockopt listen setsockopt shutdown socketpair \
    read readv recvfrom recvmsg sendmsg sendto write writev";

/// Restricts the calling thread, and those that it starts later. Other calls fail with `ENOSYS`, for which the C library has fallbacks.
///
/// # Errors
/// The kernel has no filters, or the thread can still gain privileges.
pub fn apply() -> io::Result<()> {
    let permit_if = |name: &str, index: u32, value: i64| json!({"names": [name], "action": "SCMP_ACT_ALLOW", "args": [{"index": index, "value": value, "op": "SCMP_CMP_EQ"}]});
    let is_thread =
        json!({"index": 0, "value": libc::CLONE_THREAD, "valueTwo": libc::CLONE_THREAD, "op": "SCMP_CMP_MASKED_EQ"});
    let profile = json!({"defaultAction": "SCMP_ACT_ERRNO", "defaultErrnoRet": libc::ENOSYS, "syscalls": [
        {"names": PERMITTED.split_whitespace().collect::<Vec<_>>(), "action": "SCMP_ACT_ALLOW"},
        {"names": ["clone"], "action": "SCMP_ACT_ALLOW", "args": [is_thread]},
        permit_if("socket", 0, libc::AF_INET.into()),
        permit_if("socket", 0, libc::AF_INET6.into()),
        permit_if("prctl", 0, libc::PR_SET_NAME.into()),
        // `FIONBIO`, whose type in `libc` depends on the C library.
        permit_if("ioctl", 1, 0x5421),
    ]});
    load(&compile(&profile.to_string(), &BTreeSet::new()).map_err(io::Error::other)?)
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};
    use std::os::unix::net::UnixDatagram;

    use super::*;

    #[test]
    fn sockets_and_threads_work_but_files_and_programs_do_not() {
        let restricted = std::thread::spawn(|| {
            rustix::thread::set_no_new_privs(true).unwrap();
            apply().unwrap();
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            TcpStream::connect(listener.local_addr().unwrap()).unwrap().set_nonblocking(true).unwrap();
            let denied = std::thread::spawn(|| {
                let program = std::process::Command::new("/bin/true").status();
                [std::fs::File::open("/etc/passwd").err(), UnixDatagram::unbound().err(), program.err()]
            });
            denied.join().unwrap().map(|error| error.and_then(|error| error.raw_os_error()))
        });
        assert_eq!(restricted.join().unwrap(), [Some(libc::ENOSYS); 3]);
    }
}

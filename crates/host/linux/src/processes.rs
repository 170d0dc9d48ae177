//! Lists the processes of a container, read from the host's /proc.

use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::{fs, io};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use skep_types::usage::Process;

use crate::memory::page_size;

/// Clock ticks per second, the unit of times in /proc/PID/stat.
const TICKS: u64 = 100;
/// Max length of a command line in bytes.
const MAX_COMMAND: usize = 64 << 10;

/// Max time for a killed process to end. A shim that waits for a device may need longer.
const END_LIMIT: Timespec = Timespec { tv_sec: 10, tv_nsec: 0 };

/// Returns the first arguments of a bundle's shim.
fn of_shim(bundle: &Path) -> [&[u8]; 2] {
    [b"shim", bundle.as_os_str().as_bytes()]
}

/// True if the arguments of a process begin with these.
fn has_arguments(pid: i32, first: &[&[u8]]) -> bool {
    let command = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    command.split(|b| *b == 0).skip(1).take(first.len()).eq(first.iter().copied())
}

/// Opens a process if its arguments begin with these.
fn open(pid: i32, first: &[&[u8]]) -> Option<OwnedFd> {
    let fd = pidfd_open(Pid::from_raw(pid).filter(|_| has_arguments(pid, first))?, PidfdFlags::empty()).ok()?;
    // The process ID may have been reused before it was opened.
    has_arguments(pid, first).then_some(fd)
}

/// Sends SIGHUP to the shim of a bundle, whose container has the first process `pid`. Returns false if there is none, or if the signal
/// would end it.
pub(crate) fn revive_shim(bundle: &Path, pid: i32) -> bool {
    let stat = read_text(format!("/proc/{pid}/stat")).unwrap_or_default();
    let parent = stat.rsplit_once(')').and_then(|(_, rest)| rest.split_whitespace().nth(1)?.parse().ok());
    let Some((parent, shim)) = parent.and_then(|parent| Some((parent, open(parent, &of_shim(bundle))?))) else { return false };
    let status = read_text(format!("/proc/{parent}/status")).unwrap_or_default();
    catches_hangup(&status) && pidfd_send_signal(&shim, Signal::HUP).is_ok()
}

/// True if a process has a handler for SIGHUP, according to its `/proc/PID/status`.
fn catches_hangup(status: &str) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigCgt:"));
    // Bit 0 stands for signal 1, which is SIGHUP.
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).is_some_and(|mask| mask & 1 == 1)
}

/// Kills the shim that runs a bundle, if there is one, and waits for its end.
pub(crate) fn kill_shim(bundle: &Path) {
    kill(&of_shim(bundle));
}

/// Kills the proxy for host names of the daemon with this exec root, if there is one, and waits for its end.
pub(crate) fn kill_entry(exec_root: &Path) {
    kill(&[b"entry", b"run", exec_root.as_os_str().as_bytes()]);
}

/// Kills the server of the mounted volumes, and its keeper. Each starts the other one again, but the server only after a pause.
pub(crate) fn kill_file_server(exec_root: &Path) {
    let dir = exec_root.join("volume-fs");
    for role in ["keep", "start", "resume"].repeat(2) {
        kill(&[b"volume-fs", role.as_bytes(), dir.as_os_str().as_bytes()]);
    }
}

/// Kills the processes whose arguments begin with these, and waits for their end.
fn kill(first: &[&[u8]]) {
    let all = fs::read_dir("/proc").into_iter().flatten().flatten();
    for pid in all.filter_map(|e| e.file_name().to_str()?.parse().ok()) {
        if let Some(fd) = open(pid, first) {
            let _ = pidfd_send_signal(&fd, Signal::KILL);
            // A shim's mounts disappear with it. Until then, the writable layer is in use.
            let _ = poll(&mut [PollFd::new(&fd, PollFlags::IN)], Some(&END_LIMIT));
        }
    }
}

/// Returns the name of a user on the host, or the number if there is no name.
fn user_name(passwd: &str, uid: u32) -> String {
    let fits = |line: &&str| line.split(':').nth(2).and_then(|n| n.parse().ok()) == Some(uid);
    let found = passwd.lines().find(fits).and_then(|l| l.split(':').next());
    found.map_or_else(|| uid.to_string(), str::to_owned)
}

/// Returns the name of a terminal by its device number.
fn terminal(device: u64) -> String {
    let major = (device >> 8) & 0xfff;
    let minor = (device & 0xff) | ((device >> 12) & 0xfff00);
    match major {
        0 => "?".to_owned(),
        136..=143 => format!("pts/{}", (major - 136) * 256 + minor),
        4 => format!("tty{minor}"),
        _ => format!("{major}:{minor}"),
    }
}

/// Returns the state with the letters that `ps` appends to it.
fn state(letter: &str, session: i32, pid: i32, nice: i64, threads: u64, foreground: bool) -> String {
    let mut out = letter.to_owned();
    out += match nice {
        n if n < 0 => "<",
        n if n > 0 => "N",
        _ => "",
    };
    for (is, more) in [(session == pid, "s"), (threads > 1, "l"), (foreground, "+")] {
        if is {
            out += more;
        }
    }
    out
}

/// Facts of the host that are the same for all processes.
struct ProcessHost {
    /// Seconds since the boot.
    uptime: u64,
    /// Content of the passwd file.
    passwd: String,
    /// Memory in KiB.
    memory: u64,
    /// Size of a memory page in KiB.
    page: u64,
}

/// Reads a file as text. Bytes that are not UTF-8 are replaced: the kernel truncates the names of processes even inside
/// a character.
pub(crate) fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    Ok(String::from_utf8_lossy(&fs::read(path)?).into_owned())
}

/// Parses the files of a process. Returns `None` if the process is gone or the format is unknown.
fn parse(pid: i32, stat: &str, status: &str, command: &[u8], host: &ProcessHost) -> Option<Process> {
    let (head, tail) = stat.split_once('(').zip(stat.rsplit_once(')')).map(|((_, name), (_, tail))| (name, tail))?;
    let name = head.get(..head.rfind(')')?)?.to_owned();
    let f: Vec<&str> = tail.split_whitespace().collect();
    let signed = |i: usize| f.get(i).and_then(|v| v.parse::<i64>().ok());
    let counted = |i: usize| f.get(i).and_then(|v| v.parse::<u64>().ok());
    let narrow = |i: usize| signed(i).and_then(|v| i32::try_from(v).ok());
    let id = |key: &str| {
        let line = status.lines().find_map(|l| l.strip_prefix(key))?;
        line.split_whitespace().nth(1)?.parse::<u32>().ok()
    };
    let uid = id("Uid:")?;
    let words: Vec<String> =
        command.split(|b| *b == 0).filter(|w| !w.is_empty()).map(|w| String::from_utf8_lossy(w).into_owned()).collect();
    let parent = narrow(1)?;
    let group = narrow(2)?;
    let session = narrow(3)?;
    let threads = counted(17)?;
    let nice = signed(16)?;
    Some(Process {
        pid,
        parent,
        uid,
        gid: id("Gid:")?,
        user: user_name(&host.passwd, uid),
        command: if words.is_empty() { format!("[{name}]") } else { words.join(" ") },
        state: state(f.first()?, session, pid, nice, threads, narrow(5)? == group),
        terminal: terminal(counted(4)?),
        time: (counted(11)? + counted(12)?) / TICKS,
        age: host.uptime.saturating_sub(counted(19)? / TICKS),
        virtual_size: counted(20)? / 1024,
        resident: counted(21)? * host.page,
        host_memory: host.memory,
        nice,
        threads,
        name,
    })
}

/// Returns the processes of a control group, ordered by ID.
pub(crate) fn list(path: &str) -> Vec<Process> {
    let uptime = fs::read_to_string("/proc/uptime").unwrap_or_default();
    let info = rustix::system::sysinfo();
    let host = ProcessHost {
        uptime: uptime.split('.').next().and_then(|s| s.parse().ok()).unwrap_or(0),
        passwd: read_text("/etc/passwd").unwrap_or_default(),
        memory: info.totalram.saturating_mul(u64::from(info.mem_unit)) / 1024,
        page: page_size() as u64 / 1024,
    };
    let one = |pid: i32| {
        let text = |name: &str| read_text(format!("/proc/{pid}/{name}")).ok();
        let mut command = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
        command.truncate(MAX_COMMAND);
        parse(pid, &text("stat")?, &text("status")?, &command, &host)
    };
    crate::cgroup::processes(path).into_iter().filter_map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_shims_with_a_handler_get_the_signal() {
        assert!(catches_hangup("Name:\tskep\nSigCgt:\t0000000000000001\n"));
        assert!(!catches_hangup("SigIgn:\t0000000000000001\nSigCgt:\t0000000000001000\n") && !catches_hangup(""));
    }

    #[test]
    fn a_process_is_read_from_its_files() {
        let stat = "42 (a) b (c) S 1 42 42 34816 42 4194304 1 0 0 0 250 150 0 0 20 0 3 0 1000 8192000 256 1 1 1";
        let status = "Name:\tx\nUid:\t33\t33\t33\t33\nGid:\t34\t34\t34\t34\n";
        let passwd = "root:x:0:0:root:/root:/bin/sh\nwww:x:33:33::/:/bin/false\n";
        let host = |page| ProcessHost { uptime: 70, passwd: passwd.to_owned(), memory: 1, page };
        let p = parse(42, stat, status, b"/bin/x\0-a\0b c\0", &host(4)).expect("a process");
        assert_eq!((p.name.as_str(), p.command.as_str()), ("a) b (c", "/bin/x -a b c"));
        assert_eq!((p.parent, p.uid, p.gid, p.user.as_str()), (1, 33, 34, "www"));
        assert_eq!((p.state.as_str(), p.terminal.as_str(), p.threads), ("Ssl+", "pts/0", 3));
        assert_eq!((p.time, p.age, p.virtual_size, p.resident), (4, 60, 8000, 1024));
        assert_eq!(parse(42, stat, status, b"", &host(64)).expect("a process").resident, 16_384, "pages of 64 KiB");
        assert_eq!(parse(42, stat, status, b"", &host(4)).expect("a process").command, "[a) b (c]");
        assert_eq!(parse(42, "42 (x", status, b"", &host(4)), None);
        assert_eq!(parse(42, "", "", b"", &host(4)), None);
    }
}

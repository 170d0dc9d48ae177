//! A process of the container and its streams: the first process, or an exec.

use std::os::fd::{AsFd, OwnedFd};
use std::time::{Duration, Instant};

use rustix::pipe::{PipeFlags, pipe_with};
use rustix::process::{Pid, PidfdFlags, WaitOptions, pidfd_open};
use skep_host_api::shim::Orphans;

use super::ShimError;
use super::supervisor::{self, KILL_ALL};

/// Max input in bytes that waits for a program that does not read. Beyond it, the client's frames stay in its socket.
pub(crate) const MAX_STDIN: usize = 256 << 10;

/// Size of the pipes for a container's output in bytes. A program that writes much then waits for the shim less often. The kernel
/// allocates memory only for output that has not been read.
const PIPE: usize = 256 << 10;

/// Time for a supervisor to kill its descendants, before it is killed itself. It may be stopped, or lack the permission.
pub(crate) const KILLING: Duration = Duration::from_secs(5);

/// The shim's ends of a process's streams.
#[derive(Debug, Default)]
pub(crate) struct Streams {
    pub(crate) stdin: Option<OwnedFd>,
    pub(crate) stdout: Option<OwnedFd>,
    pub(crate) stderr: Option<OwnedFd>,
    /// True if both directions use the same descriptor.
    pub(crate) terminal: bool,
}

impl Streams {
    /// Creates pipes and returns the process's ends, too. A terminal has none: its descriptor arrives later.
    pub(crate) fn make(tty: bool, open_stdin: bool) -> Result<(Self, Option<[OwnedFd; 3]>), ShimError> {
        if tty {
            return Ok((Self::default(), None));
        }
        let pipe = || pipe_with(PipeFlags::CLOEXEC).map_err(|e| ShimError::new("make a pipe", e));
        let (out_read, out_write) = pipe()?;
        let (err_read, err_write) = pipe()?;
        let (stdin, given) = if open_stdin {
            let (read, write) = pipe()?;
            (Some(write), read)
        } else {
            let null = std::fs::File::open("/dev/null").map_err(|e| ShimError::new("open /dev/null", e))?;
            (None, OwnedFd::from(null))
        };
        let streams = Self { stdin, stdout: Some(out_read), stderr: Some(err_read), terminal: false };
        streams.unblock()?;
        Ok((streams, Some([given, out_write, err_write])))
    }

    /// Enlarges the pipes for the output.
    pub(crate) fn widen(&self) {
        for pipe in [&self.stdout, &self.stderr].into_iter().flatten() {
            // The kernel limits the size for users without privileges. The pipe then keeps its size.
            let _ = rustix::pipe::fcntl_setpipe_size(pipe, PIPE);
        }
    }

    /// Creates the streams for the master side of a terminal.
    pub(crate) fn terminal(master: OwnedFd) -> Self {
        let streams = Self { stdin: master.try_clone().ok(), stdout: Some(master), stderr: None, terminal: true };
        // A terminal that stays in blocking mode still works, but a slow client may delay the others.
        let _ = streams.unblock();
        streams
    }

    fn unblock(&self) -> Result<(), ShimError> {
        for fd in [&self.stdin, &self.stdout, &self.stderr].into_iter().flatten() {
            rustix::io::ioctl_fionbio(fd, true).map_err(|e| ShimError::new("make a pipe non-blocking", e))?;
        }
        Ok(())
    }
}

/// A process with its streams.
#[derive(Debug)]
pub(crate) struct ProcessSession {
    /// Exec id; `None` for the container's first process.
    pub(crate) exec: Option<String>,
    pub(crate) pid: i32,
    pub(crate) pidfd: OwnedFd,
    pub(crate) streams: Streams,
    /// Input that the process has not read yet.
    pub(crate) stdin_buffer: Vec<u8>,
    /// Close the input once the buffer is empty.
    pub(crate) stdin_ends: bool,
    /// Exit code, and the time at which the end was noticed.
    pub(crate) exited: Option<(i32, Instant)>,
    /// Unless they are unmanaged, the process is a supervisor.
    pub(crate) orphans: Orphans,
    /// Time at which the supervisor gets SIGKILL.
    pub(crate) kill_at: Option<Instant>,
}

impl ProcessSession {
    pub(crate) fn new(exec: Option<String>, pid: i32, streams: Streams) -> Result<Self, ShimError> {
        let id = Pid::from_raw(pid).ok_or_else(|| ShimError(format!("{pid} is not a process ID")))?;
        let pidfd = pidfd_open(id, PidfdFlags::empty()).map_err(|e| ShimError::new(&format!("watch process {pid}"), e))?;
        Ok(Self {
            exec,
            pid,
            pidfd,
            streams,
            stdin_buffer: Vec::new(),
            stdin_ends: false,
            exited: None,
            orphans: Orphans::Unmanaged,
            kill_at: None,
        })
    }

    /// Reaps the process if it has ended.
    pub(crate) fn reap(&mut self) {
        if self.exited.is_some() {
            return;
        }
        if self.kill_at.take_if(|at| *at <= Instant::now()).is_some() {
            // Fails if it has just ended.
            let _ = self.send(libc::SIGKILL);
        }
        match rustix::process::waitpid(Pid::from_raw(self.pid), WaitOptions::NOHANG) {
            Ok(Some((_, status))) => self.exited = Some((super::init::exit_code(status), Instant::now())),
            Ok(None) => {}
            // It is no longer a child of this process: it has ended, and its exit code is unknown.
            Err(_) => self.exited = Some((255, Instant::now())),
        }
    }

    /// True for a supervisor that has not ended.
    pub(crate) fn is_supervising(&self) -> bool {
        self.orphans != Orphans::Unmanaged && self.exited.is_none()
    }

    pub(crate) fn signal(&mut self, signal: i32) -> std::io::Result<()> {
        match signal {
            _ if !self.is_supervising() => self.send(signal),
            libc::SIGKILL => {
                self.kill_at.get_or_insert(Instant::now() + KILLING);
                self.send(KILL_ALL)
            }
            // A supervisor cannot forward these.
            libc::SIGSTOP | KILL_ALL => nix_kill(supervisor::program(self.pid).unwrap_or(self.pid), signal),
            _ => self.send(signal),
        }
    }

    fn send(&self, signal: i32) -> std::io::Result<()> {
        let Some(signal) = rustix::process::Signal::from_named_raw(signal) else {
            // Real-time signals have no names. The process is an unreaped child of the shim, so its ID cannot have been
            // reused.
            return nix_kill(self.pid, signal);
        };
        Ok(rustix::process::pidfd_send_signal(&self.pidfd, signal)?)
    }

    pub(crate) fn resize(&self, height: u16, width: u16) {
        if self.streams.terminal
            && let Some(fd) = self.streams.stdout.as_ref()
        {
            let size = rustix::termios::Winsize { ws_row: height, ws_col: width, ws_xpixel: 0, ws_ypixel: 0 };
            // A terminal that is being closed has no size.
            let _ = rustix::termios::tcsetwinsize(fd.as_fd(), size);
        }
    }

    /// Writes buffered input to the process.
    pub(crate) fn feed(&mut self) {
        while let Some(fd) = self.streams.stdin.as_ref().filter(|_| !self.stdin_buffer.is_empty()) {
            match rustix::io::write(fd, &self.stdin_buffer) {
                Ok(n) => drop(self.stdin_buffer.drain(..n)),
                Err(rustix::io::Errno::AGAIN) => return,
                Err(rustix::io::Errno::INTR) => {}
                Err(_) => {
                    self.stdin_buffer.clear();
                    self.streams.stdin = None;
                }
            }
        }
        if self.stdin_ends && self.stdin_buffer.is_empty() && !self.streams.terminal {
            self.streams.stdin = None;
        }
    }
}

#[allow(unsafe_code)]
fn nix_kill(pid: i32, signal: i32) -> std::io::Result<()> {
    // SAFETY: kill takes two integers and touches no memory.
    if unsafe { libc::kill(pid, signal) } == 0 { Ok(()) } else { Err(std::io::Error::last_os_error()) }
}

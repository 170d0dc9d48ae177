//! The spawner: a child of the daemon that forks the shims, and ends with the daemon.
//!
//! A position-independent program writes about 2 MB of addresses when it starts. Forks share these pages, and skip that work. The daemon
//! cannot fork itself, because it has threads and secrets.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::ops::Range;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::time::Duration;

use nix::unistd::ForkResult;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{
    AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags,
    SocketFlags, SocketType, recvmsg, sendmsg, socketpair,
};
use rustix::stdio;
use skep_types::sync::lock;

const PROGRAM: &str = "/proc/self/exe";
/// Max bytes in the path of a bundle. That of the socket in it cannot be longer.
const MAX_PATH: usize = 108;
/// A spawner whose queue is full for this long is replaced.
const STUCK: Duration = Duration::from_secs(30);

/// The order to start a shim.
pub(crate) struct SpawnRequest {
    pub(crate) bundle: PathBuf,
    /// Standard input, output and error.
    pub(crate) streams: [OwnedFd; 3],
}

/// The daemon's side. It starts the process with the first request, and again if it was killed.
#[derive(Debug, Default)]
pub(crate) struct Spawner(Mutex<Option<SpawnerProcess>>);

impl Spawner {
    /// Passes on a request, and blocks while the queue is full. The shim reports its start on its standard output.
    pub(crate) fn spawn(&self, request: &SpawnRequest) -> io::Result<()> {
        if request.bundle.as_os_str().len() > MAX_PATH {
            let bundle = request.bundle.display();
            return Err(io::Error::other(format!("the path {bundle} is too long for a socket: choose a shorter --exec-root")));
        }
        let mut process = lock(&self.0);
        if process.as_ref().is_some_and(|process| process.send(request).is_ok()) {
            return Ok(());
        }
        process.insert(SpawnerProcess::start()?).send(request)
    }
}

#[derive(Debug)]
struct SpawnerProcess {
    child: Child,
    socket: OwnedFd,
}

impl SpawnerProcess {
    fn start() -> io::Result<Self> {
        let (socket, requests) = socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC, None)?;
        set_socket_timeout(&socket, Timeout::Send, Some(STUCK))?;
        let child = Command::new(PROGRAM)
            // The spaces are room for the arguments of each shim.
            .args(["spawner", &" ".repeat(MAX_PATH)])
            .env_clear()
            .envs(crate::environment::libraries())
            // The allocator would keep small pieces of freed memory, and with them most pages of the shim's heap.
            .env("GLIBC_TUNABLES", "glibc.malloc.tcache_count=0")
            .current_dir("/")
            .stdin(requests)
            .stdout(Stdio::null())
            .spawn()?;
        Ok(Self { child, socket })
    }

    fn send(&self, request: &SpawnRequest) -> io::Result<()> {
        let streams = request.streams.each_ref().map(AsFd::as_fd);
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(3))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&streams));
        let path = [IoSlice::new(request.bundle.as_os_str().as_bytes())];
        retry_on_intr(|| sendmsg(&self.socket, &path, &mut control, SendFlags::NOSIGNAL))?;
        Ok(())
    }
}

impl Drop for SpawnerProcess {
    fn drop(&mut self) {
        // It has usually ended already.
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

/// Entry point of the spawner. Returns the exit code, also in each shim.
#[must_use]
pub fn main() -> i32 {
    // Otherwise `ps` shows the name `exe`. A failure has no other effect.
    let _ = nix::sys::prctl::set_name(c"skep-spawner");
    match serve() {
        Ok(Some(bundle)) => super::detach_and_run(&bundle),
        Ok(None) => 0,
        Err(e) => {
            eprintln!("skep: start a shim for the daemon: {e}");
            1
        }
    }
}

/// Forks for each request. Returns the bundle in the new process, and `None` when the daemon has ended.
#[allow(unsafe_code)]
fn serve() -> io::Result<Option<PathBuf>> {
    let arguments = own_arguments()?;
    while let Some(SpawnRequest { bundle, streams: [input, output, errors] }) = receive()? {
        // SAFETY: the process has one thread, so the child may run any code.
        match unsafe { nix::unistd::fork() } {
            Ok(ForkResult::Child) => {
                stdio::dup2_stderr(errors)?;
                stdio::dup2_stdout(output)?;
                stdio::dup2_stdin(input)?;
                // By this command line, the daemons of all releases find the shim of a container.
                set_arguments(&arguments, &[b"shim", bundle.as_os_str().as_bytes()])?;
                return Ok(Some(bundle));
            }
            // The child only detaches the shim.
            Ok(ForkResult::Parent { child }) => _ = nix::sys::wait::waitpid(child, None)?,
            // The daemon reports the failure even if its cause cannot be written.
            Err(e) => _ = rustix::io::write(errors, format!("fork: {e}").as_bytes()),
        }
    }
    Ok(None)
}

/// Waits for a request. Those that a daemon leaves behind are dropped, because the next one repeats its starts.
fn receive() -> io::Result<Option<SpawnRequest>> {
    let mut path = [0; MAX_PATH];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(3))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let message = recvmsg(stdio::stdin(), &mut [IoSliceMut::new(&mut path)], &mut control, RecvFlags::CMSG_CLOEXEC)?;
    if poll(&mut [PollFd::new(&stdio::stdin(), PollFlags::HUP)], Some(&Timespec::default()))? > 0 {
        return Ok(None);
    }
    let streams: Vec<OwnedFd> = match control.drain().next() {
        Some(RecvAncillaryMessage::ScmRights(streams)) => streams.collect(),
        _ => Vec::new(),
    };
    let streams = streams.try_into().map_err(|_| io::Error::other("the request has no standard streams"))?;
    Ok(Some(SpawnRequest { bundle: OsStr::from_bytes(&path[..message.bytes]).into(), streams }))
}

/// Returns the addresses of this process's command line: fields 48 and 49 of its status. The name is field 2.
pub(super) fn own_arguments() -> io::Result<Range<usize>> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    let field = |number: usize| stat.rsplit_once(')')?.1.split_whitespace().nth(number - 3)?.parse().ok();
    let range = field(48).zip(field(49)).map(|(start, end)| start..end);
    range.ok_or_else(|| io::Error::other("/proc/self/stat has no address of the arguments"))
}

/// Replaces the arguments in this process's command line.
pub(super) fn set_arguments(at: &Range<usize>, words: &[&[u8]]) -> io::Result<()> {
    let mut line = [PROGRAM.as_bytes(), &words.join(&0)].join(&0);
    line.resize(at.len(), 0);
    File::options().write(true).open("/proc/self/mem")?.write_all_at(&line, at.start as u64)
}

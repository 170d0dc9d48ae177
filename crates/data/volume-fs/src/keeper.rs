//! The keeper: a process that holds the server's descriptors, and starts the next server when one ends. It is not replaced in an upgrade,
//! so its messages never change.
//!
//! Each message has a key, and a descriptor to hold under that key, or none to close it. Each process starts the other one if that dies.

use std::collections::BTreeMap;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::process::Child;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustix::io::{Errno, retry_on_intr};
use rustix::net::{
    AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags,
    SocketFlags, SocketType, recvmsg, sendmsg, socketpair,
};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use skep_journal::control::command;
use skep_types::sync::lock;
use zerocopy::IntoBytes;

/// The roles of the processes that the daemon does not start.
pub(crate) const RESUME: &str = "resume";
pub(crate) const KEEP: &str = "keep";

/// The number of a mount, or 0 for the server itself, and that of an item.
pub(crate) type Key = [u64; 2];
/// The program of the next server.
pub(crate) const PROGRAM: Key = [0, 0];
/// Follows the last descriptor for a new process. A new server also sends it when it serves requests.
const END: Key = [u64::MAX; 2];

/// Delay before a process is started again that may have failed to start.
const PAUSE: Duration = Duration::from_millis(100);
/// Number of servers in a row that fail to start, after which the keeper ends. Calls on the mounts then fail, instead of waiting forever.
const MAX_FAILURES: u32 = 100;
/// Limit of open descriptors: one for each deleted file that a program still uses.
const MAX_FILES: u64 = 1 << 20;

/// Names this process, and keeps the signals of a terminal and a lack of memory from ending it. It also works if any of that fails.
pub(crate) fn prepare_process(name: &str) {
    let _ = std::fs::write("/proc/self/comm", name);
    let _ = std::fs::write("/proc/self/oom_score_adj", "-1000");
    let _ = rustix::process::setsid();
    let limit = |files| setrlimit(Resource::Nofile, Rlimit { current: files, maximum: files });
    let _ = limit(Some(MAX_FILES)).or_else(|_| limit(getrlimit(Resource::Nofile).maximum));
}

fn send(socket: &OwnedFd, key: Key, fd: Option<BorrowedFd<'_>>) -> Result<(), Errno> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut rights = SendAncillaryBuffer::new(&mut space);
    if fd.is_some() {
        rights.push(SendAncillaryMessage::ScmRights(fd.as_slice()));
    }
    retry_on_intr(|| sendmsg(socket, &[IoSlice::new(key.as_bytes())], &mut rights, SendFlags::NOSIGNAL)).map(drop)
}

/// Returns the next message. `None` if the other process has ended.
fn receive(socket: &OwnedFd) -> Option<(Key, Option<OwnedFd>)> {
    let (mut key, mut space) = ([0u64; 2], [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))]);
    let mut rights = RecvAncillaryBuffer::new(&mut space);
    let mut read = || recvmsg(socket, &mut [IoSliceMut::new(key.as_mut_bytes())], &mut rights, RecvFlags::CMSG_CLOEXEC);
    retry_on_intr(&mut read).ok().filter(|message| message.bytes > 0)?;
    let fd = rights
        .drain()
        .find_map(|message| if let RecvAncillaryMessage::ScmRights(mut fds) = message { fds.next() } else { None });
    Some((key, fd))
}

/// Starts the other process, and sends it all descriptors.
fn spawn<T: AsFd>(held: &BTreeMap<Key, T>, role: &str, dir: &Path) -> io::Result<(OwnedFd, Child)> {
    let program = held.get(&PROGRAM).ok_or(io::ErrorKind::NotFound)?.as_fd().as_raw_fd();
    let (own, other) = socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC, None)?;
    let child = command(Path::new(&format!("/proc/self/fd/{program}")), role, dir).stdin(other).spawn()?;
    // If the process dies meanwhile, the caller finds the socket closed.
    let _ = held.iter().try_for_each(|(key, fd)| send(&own, *key, Some(fd.as_fd()))).and_then(|()| send(&own, END, None));
    Ok((own, child))
}

/// Returns the socket to the process that has started this one, with all descriptors from it.
fn inherit() -> io::Result<(OwnedFd, BTreeMap<Key, OwnedFd>)> {
    let socket = io::stdin().as_fd().try_clone_to_owned()?;
    // Otherwise a further copy of the socket would hide the end of this process from the other one.
    rustix::stdio::dup2_stdin(std::fs::File::open("/dev/null")?)?;
    let mut held = BTreeMap::new();
    loop {
        match receive(&socket).ok_or_else(|| io::Error::other("the previous process has ended too early"))? {
            (END, _) => return Ok((socket, held)),
            (key, fd) => held.extend(fd.map(|fd| (key, fd))),
        }
    }
}

/// Runs the keeper, until a server ends without leaving descriptors.
pub(crate) fn keep(dir: &Path) -> io::Result<()> {
    prepare_process("skep-fs-keeper");
    let (mut socket, mut held) = inherit()?;
    let (mut server, mut failures) = (None::<Child>, 0);
    // The last user of a deleted program frees its blocks. That must not delay the next server.
    let mut former_program = None;
    loop {
        failures += 1;
        while let Some((key, fd)) = receive(&socket) {
            if key == END {
                failures = 0;
                drop(former_program.take());
            }
            let replaced = match fd {
                Some(fd) => held.insert(key, fd),
                None => held.remove(&key),
            };
            if key == PROGRAM {
                former_program = replaced;
            }
        }
        let status = server.take().map(|mut server| server.wait());
        if !held.contains_key(&PROGRAM) {
            return Ok(());
        }
        if failures > MAX_FAILURES {
            return Err(io::Error::other(format!("the server keeps failing: {status:?}")));
        }
        if failures > 1 {
            std::thread::sleep(PAUSE);
        }
        match spawn(&held, RESUME, dir) {
            Ok((next, child)) => (socket, server) = (next, Some(child)),
            Err(error) => eprintln!("skep {}: start the next server: {error}", crate::COMMAND),
        }
    }
}

/// The server's side: its socket to the keeper, and the descriptors that the keeper holds.
#[derive(Debug)]
pub(crate) struct Keeper(Mutex<(Arc<OwnedFd>, Held)>);

type Held = BTreeMap<Key, Arc<OwnedFd>>;

impl Keeper {
    /// Starts a keeper for the first server.
    pub(crate) fn start(dir: &Path) -> io::Result<Arc<Self>> {
        let held = BTreeMap::from([(PROGRAM, Arc::new(std::fs::File::open("/proc/self/exe")?.into()))]);
        let (socket, child) = spawn(&held, KEEP, dir)?;
        Self::watch(socket, held, Some(child), dir.to_owned())
    }

    /// Takes over the descriptors of the previous server.
    pub(crate) fn resume(dir: &Path) -> io::Result<Arc<Self>> {
        let (socket, held) = inherit()?;
        Self::watch(socket, held.into_iter().map(|(key, fd)| (key, Arc::new(fd))).collect(), None, dir.to_owned())
    }

    /// Replaces the keeper whenever it dies.
    fn watch(socket: OwnedFd, held: Held, mut child: Option<Child>, dir: PathBuf) -> io::Result<Arc<Self>> {
        let keeper = Arc::new(Self(Mutex::new((Arc::new(socket), held))));
        let shared = Arc::clone(&keeper);
        std::thread::Builder::new().name("keeper".to_owned()).spawn(move || {
            loop {
                let socket = Arc::clone(&lock(&shared.0).0);
                while receive(&socket).is_some() {}
                drop(child.take().map(|mut child| child.wait()));
                std::thread::sleep(PAUSE);
                let mut state = lock(&shared.0);
                match spawn(&state.1, KEEP, &dir) {
                    Ok((socket, next)) => (state.0, child) = (Arc::new(socket), Some(next)),
                    Err(error) => eprintln!("skep {}: start another keeper: {error}", crate::COMMAND),
                }
            }
        })?;
        Ok(keeper)
    }

    /// Returns a descriptor that the keeper holds.
    pub(crate) fn get(&self, key: Key) -> Option<Arc<OwnedFd>> {
        lock(&self.0).1.get(&key).cloned()
    }

    /// Returns the keys of all descriptors.
    pub(crate) fn keys(&self) -> Vec<Key> {
        lock(&self.0).1.keys().copied().collect()
    }

    /// Lets the keeper hold a descriptor. The socket holds it until the keeper has read the message.
    pub(crate) fn hold(&self, key: Key, fd: impl Into<Arc<OwnedFd>>) -> Arc<OwnedFd> {
        let (fd, mut state) = (fd.into(), lock(&self.0));
        // A keeper that has died is replaced, and gets all descriptors.
        let _ = send(&state.0, key, Some(fd.as_fd()));
        state.1.insert(key, Arc::clone(&fd));
        fd
    }

    /// Reports that this server has started.
    pub(crate) fn announce(&self) {
        let _ = send(&lock(&self.0).0, END, None);
    }

    /// Closes the keeper's copy of a descriptor.
    pub(crate) fn release(&self, key: Key) {
        let mut state = lock(&self.0);
        if state.1.remove(&key).is_some() {
            let _ = send(&state.0, key, None);
        }
    }
}

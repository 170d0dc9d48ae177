//! Lets `sync` and `syncfs` of a container wait for the standby of its volumes. The kernel passes neither to a FUSE server.
//!
//! Each program of the container gets a seccomp filter that reports these calls to the shim. A helper syncs the volumes, and then lets
//! the call continue.

use std::fs::File;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{XattrFlags, fsetxattr, syncfs};
use rustix::io::Errno;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags, recvmsg,
    sendmsg,
};
use skep_archive::mounts::SYNC_ATTRIBUTE;
use skep_host_api::shim::ShimConfig;

use super::ShimError;
use super::helper::Helper;
use crate::seccomp;

/// Name of the socket in the bundle to which programs send the listeners of their filters.
const SOCKET: &str = "sync.sock";

/// Returns the socket of a container whose calls are trapped.
pub(super) fn socket(bundle: &Path, config: &ShimConfig) -> Option<PathBuf> {
    (!config.synced_mounts.is_empty()).then(|| bundle.join(SOCKET))
}

/// Connects to that socket, for a program that is about to start.
pub(super) fn connect(socket: Option<&Path>) -> Result<Option<UnixDatagram>, ShimError> {
    let connect = |path: &Path| UnixDatagram::unbound().and_then(|own| own.connect(path).map(|()| own));
    socket.map(connect).transpose().map_err(|e| ShimError::new("connect to the shim", e))
}

/// Traps the calls of this process and its children.
pub(super) fn trap(shim: &UnixDatagram) -> io::Result<()> {
    let listener = seccomp::notify_of(&["sync", "syncfs"])?;
    let (fds, mut space) = ([listener.as_fd()], [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))]);
    let mut rights = SendAncillaryBuffer::new(&mut space);
    rights.push(SendAncillaryMessage::ScmRights(&fds));
    Ok(sendmsg(shim, &[IoSlice::new(&[0])], &mut rights, SendFlags::empty()).map(drop)?)
}

/// Takes the next call from a listener that has one. Returns its id.
#[allow(unsafe_code)]
fn take_call(listener: &OwnedFd) -> Option<u64> {
    // SAFETY: the structure has only integers. The kernel requires zeros, and writes no more than its size, which the request contains.
    unsafe {
        let mut call: libc::seccomp_notif = std::mem::zeroed();
        (libc::ioctl(listener.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut call) == 0).then_some(call.id)
    }
}

/// Lets a call continue in the kernel, or fail. Nothing happens if its program was killed meanwhile.
#[allow(unsafe_code)]
fn answer(listener: BorrowedFd<'_>, id: u64, result: Result<(), Errno>) {
    let (error, flags) =
        result.map_or_else(|errno| (-errno.raw_os_error(), 0), |()| (0, libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32));
    let mut response = libc::seccomp_notif_resp { id, val: 0, error, flags };
    // SAFETY: the kernel only reads the structure, which outlives the call.
    unsafe { libc::ioctl(listener.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_SEND, &raw mut response) };
}

fn sync_mount(path: &PathBuf) -> Result<(), Errno> {
    let mount = File::open(path).map_err(|_| Errno::IO)?;
    // The first call writes the mapped pages to the server.
    syncfs(&mount)?;
    fsetxattr(&mount, SYNC_ATTRIBUTE, b"", XattrFlags::empty())
}

/// The shim's side of the traps of its container.
#[derive(Default)]
pub(crate) struct SyncTraps {
    socket: Option<UnixDatagram>,
    listeners: Vec<OwnedFd>,
    /// The helper that works on a call, after its pidfd. There is one at a time, so a container cannot fill the host with them.
    helper: Option<(Option<OwnedFd>, Helper)>,
}

impl SyncTraps {
    /// Listens on the socket, if the container has such volumes. Can be repeated.
    pub(crate) fn listen(&mut self, bundle: &Path, config: &ShimConfig) -> Result<(), ShimError> {
        let Some(path) = socket(bundle, config) else { return Ok(()) };
        let _ = std::fs::remove_file(&path);
        self.socket = Some(UnixDatagram::bind(&path).map_err(|e| ShimError::new(&format!("listen on {}", path.display()), e))?);
        Ok(())
    }

    /// Returns the descriptors on which [`serve`](Self::serve) waits.
    pub(super) fn sources(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        let waiting = self.helper.as_ref().and_then(|(pidfd, _)| pidfd.as_ref());
        let others = waiting.map_or(&self.listeners[..], std::slice::from_ref);
        self.socket.iter().map(AsFd::as_fd).chain(others.iter().map(AsFd::as_fd))
    }

    /// Accepts new listeners, and begins with the next call.
    pub(super) fn serve(&mut self, mounts: &[PathBuf]) {
        let Some(socket) = &self.socket else { return };
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut rights = RecvAncillaryBuffer::new(&mut space);
        if recvmsg(socket, &mut [IoSliceMut::new(&mut [0])], &mut rights, RecvFlags::DONTWAIT | RecvFlags::CMSG_CLOEXEC).is_ok()
            && let Some(RecvAncillaryMessage::ScmRights(fds)) = rights.drain().next()
        {
            self.listeners.extend(fds);
        }
        self.helper.take_if(|(_, helper)| helper.reap());
        let events = |listener: &OwnedFd| {
            let mut one = [PollFd::new(listener, PollFlags::IN)];
            poll(&mut one, Some(&Timespec::default())).map_or(PollFlags::empty(), |_| one[0].revents())
        };
        // All programs with that filter have ended.
        self.listeners.retain(|listener| !events(listener).contains(PollFlags::HUP));
        let mut ready =
            self.listeners.iter().filter(|listener| self.helper.is_none() && events(listener).contains(PollFlags::IN));
        let Some((listener, id)) = ready.find_map(|listener| Some((listener, take_call(listener)?))) else { return };
        let work = || {
            answer(rustix::stdio::stdin(), id, mounts.iter().try_for_each(sync_mount));
            0
        };
        let streams = || Ok::<_, io::Error>([listener.try_clone()?, listener.try_clone()?, listener.try_clone()?]);
        match streams().and_then(|streams| Helper::fork(Some(streams), work)) {
            Ok(helper) => self.helper = Some((helper.pidfd(), helper)),
            Err(_) => answer(listener.as_fd(), id, Err(Errno::NOMEM)),
        }
    }
}

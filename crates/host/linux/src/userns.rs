//! User namespaces: creates and enters them, and maps the owners of files through mounts.

use std::ffi::CStr;
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use nix::sched::{CloneFlags, clone, setns};
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::{Gid, Uid, setfsgid, setfsuid, setgroups, setresgid, setresuid};
use rustix::fs::{CWD, Mode, OFlags};
use rustix::mount::{OpenTreeFlags, open_tree};
use skep_types::userns::{DEFAULT_SIZE, IdRange};

/// Stack of the process that creates namespaces. It makes one system call, and may run a signal handler.
const STACK: usize = 64 << 10;
/// The first kernel whose overlayfs accepts mapped layers.
const MIN_KERNEL: [u32; 2] = [5, 19];

/// Creates a network namespace that belongs to a new user namespace, and keeps that alive.
pub(crate) fn create_with_network(ids: IdRange) -> io::Result<File> {
    create(ids, CloneFlags::CLONE_NEWNET, c"/proc/self/ns/net")
}

/// Creates a user namespace and `others`, and opens one of them. Only a process with one thread can do so. A child that shares the
/// memory of the caller costs the same however large the daemon is.
#[allow(unsafe_code)]
fn create(ids: IdRange, others: CloneFlags, path: &CStr) -> io::Result<File> {
    let mut opened = Err(rustix::io::Errno::INTR);
    let open = Box::new(|| {
        opened = rustix::fs::open(path, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty());
        0
    });
    let shared = CloneFlags::CLONE_VM | CloneFlags::CLONE_VFORK | CloneFlags::CLONE_FILES;
    // SAFETY: this thread is suspended until the child has ended. The child has its own stack, allocates nothing and takes no lock.
    let child = unsafe { clone(open, &mut vec![0; STACK], shared | CloneFlags::CLONE_NEWUSER | others, None) }?;
    // A process keeps its user namespace until it is reaped.
    let map = format!("0 {} {}", ids.first, ids.size);
    let written = ["uid_map", "gid_map"].into_iter().try_for_each(|name| fs::write(format!("/proc/{child}/{name}"), &map));
    while waitpid(child, Some(WaitPidFlag::__WALL)) == Err(nix::errno::Errno::EINTR) {}
    written?;
    Ok(opened?.into())
}

/// Returns the user namespace to which a namespace belongs. For a user namespace, this is its parent.
#[allow(unsafe_code)]
pub(crate) fn owner(namespace: &File) -> io::Result<File> {
    // SAFETY: the request has no argument.
    let fd = nix::errno::Errno::result(unsafe { libc::ioctl(namespace.as_raw_fd(), libc::NS_GET_USERNS) })?;
    // SAFETY: the kernel has returned a new descriptor.
    Ok(unsafe { File::from_raw_fd(fd) })
}

/// Returns the user namespace of a container by one of its processes, which may have entered a nested one. Fails for a process in the
/// caller's namespace.
pub(crate) fn of_container(pid: i32) -> io::Result<File> {
    let own = fs::metadata("/proc/self/ns/user")?.ino();
    let mut namespace = File::open(format!("/proc/{pid}/ns/user"))?;
    // The kernel nests at most 32 namespaces.
    loop {
        let parent = owner(&namespace)?;
        if parent.metadata()?.ino() == own {
            return Ok(namespace);
        }
        namespace = parent;
    }
}

/// Makes this process, which must have one thread, a user of a namespace. It has all capabilities there, and none on the host.
pub(crate) fn enter(namespace: &File, uid: u32, gid: u32, groups: &[u32]) -> io::Result<()> {
    setns(namespace, CloneFlags::CLONE_NEWUSER)?;
    setgroups(&groups.iter().copied().map(Gid::from_raw).collect::<Vec<_>>())?;
    let (uid, gid) = (Uid::from_raw(uid), Gid::from_raw(gid));
    setresgid(gid, gid, gid)?;
    setresuid(uid, uid, uid)?;
    // The process still has descriptors and the program of the host, so the container must not inspect it.
    Ok(nix::sys::prctl::set_dumpable(false)?)
}

/// Returns a detached mount of a path. Through it, processes in the namespace see the owners that the files have on disk.
#[allow(unsafe_code)]
pub(crate) fn mapped(path: &Path, namespace: &File, is_recursive: bool) -> io::Result<OwnedFd> {
    let mut flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
    flags.set(OpenTreeFlags::AT_RECURSIVE, is_recursive);
    let tree = open_tree(CWD, path, flags)?;
    let userns_fd = u64::from(namespace.as_raw_fd().unsigned_abs());
    let change = libc::mount_attr { attr_set: libc::MOUNT_ATTR_IDMAP, attr_clr: 0, propagation: 0, userns_fd };
    let flags = libc::AT_EMPTY_PATH | libc::AT_RECURSIVE;
    // SAFETY: the kernel reads the given number of bytes from `change`, which outlives the call.
    let result = unsafe {
        libc::syscall(libc::SYS_mount_setattr, tree.as_raw_fd(), c"".as_ptr(), flags, &raw const change, size_of_val(&change))
    };
    if result == 0 { Ok(tree) } else { Err(io::Error::last_os_error()) }
}

/// While this value lives, the thread creates files as the root of a container, and keeps its capabilities. The host's root cannot
/// create any through a mapped mount.
#[derive(Debug)]
pub(crate) struct FileOwner(Uid, Gid);

impl FileOwner {
    pub(crate) fn root_of(ids: IdRange) -> io::Result<Self> {
        let capabilities = rustix::thread::capabilities(None)?;
        let previous = Self(setfsuid(Uid::from_raw(ids.first)), setfsgid(Gid::from_raw(ids.first)));
        // The kernel has just cleared those that concern files.
        rustix::thread::set_capabilities(None, capabilities)?;
        Ok(previous)
    }
}

impl Drop for FileOwner {
    fn drop(&mut self) {
        setfsuid(self.0);
        setfsgid(self.1);
    }
}

/// Checks that containers with their files in `dir` can have user namespaces. The error is the reason.
pub(crate) fn probe(kernel: &str, dir: &Path) -> Result<(), String> {
    let version = kernel.split(|c: char| !c.is_ascii_digit()).take(2).filter_map(|part| part.parse::<u32>().ok());
    if version.lt(MIN_KERNEL) {
        return Err(format!("they need Linux 5.19 or newer, and this is {kernel}"));
    }
    let ids = IdRange { first: 1 << 30, size: DEFAULT_SIZE };
    let namespace = create(ids, CloneFlags::empty(), c"/proc/self/ns/user")
        .map_err(|e| format!("the kernel creates none (check the sysctl user.max_user_namespaces): {e}"))?;
    mapped(dir, &namespace, false).map(drop).map_err(|e| format!("the file system of {} cannot map owners: {e}", dir.display()))
}

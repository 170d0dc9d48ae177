//! Mounts a volume over its directory, and removes the mount.

use std::fs;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use fuse_abi::linux::*;
use nix::sched::{CloneFlags, unshare};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{
    AtFlags, CWD, MemfdFlags, Mode, OFlags, StatVfsMountFlags, StatxFlags, fstatfs, fstatvfs, makedev, memfd_create, openat,
    statx,
};
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MountPropagationFlags, MoveMountFlags, OpenTreeFlags, UnmountFlags,
    fsconfig_create, fsconfig_set_flag, fsconfig_set_string, fsmount, fsopen, mount_change, move_mount, open_tree, unmount,
};
use skep_archive::mounts::VOLUME_FS;
use skep_linux::file_server::FileHandle;
use skep_types::journal::SyncRule;
use skep_types::sync::lock;
use zerocopy::{FromBytes, IntoBytes};

use crate::memory::MAX_DATA;
use crate::mount::{BELOW, DEVICE, Mount, ROWS, SETTINGS, Settings, Shared, reply};
use crate::nodes::path_of;

/// The features of Linux 5.13 on which the server relies. Locks stay in the kernel, and its cache never delays a write.
const NEEDED: u32 = FUSE_BIG_WRITES
    | FUSE_DONT_MASK
    | FUSE_POSIX_ACL
    | FUSE_MAX_PAGES
    | FUSE_NO_OPEN_SUPPORT
    | FUSE_NO_OPENDIR_SUPPORT
    | FUSE_HANDLE_KILLPRIV_V2
    | FUSE_SETXATTR_EXT;
/// Features that only add speed.
const WANTED: u32 = FUSE_ASYNC_READ | FUSE_ASYNC_DIO | FUSE_PARALLEL_DIROPS | FUSE_CACHE_SYMLINKS | FUSE_INIT_EXT;
/// `FUSE_ALLOW_IDMAP` of Linux 6.12 in the second word of flags. The library lacks it.
const ALLOW_ID_MAPS: u32 = 1 << (40 - 32);
/// Max requests for which no program waits, such as reading ahead.
const BACKGROUND: u16 = 64;
/// Max time for the last requests of a mount that is detached.
const WRITEBACK: Duration = Duration::from_secs(2);
/// File systems that other hosts or processes can change: NFS, SMB, Ceph and FUSE.
const FOREIGN: [u32; 5] = [0x6969, 0xff53_4d42, 0xfe53_4d42, 0x00c3_6400, 0x6573_5546];

/// Returns the device number of an open directory, without a request to its server.
fn device_of(dir: &OwnedFd) -> io::Result<u64> {
    let found = statx(dir, "", AtFlags::EMPTY_PATH | AtFlags::STATX_DONT_SYNC, StatxFlags::empty())?;
    Ok(makedev(found.stx_dev_major, found.stx_dev_minor))
}

/// Names a process of the host that stands in a directory, or has a file in it open for writing. Its changes would bypass the mount.
fn find_user(dir: &Path) -> Option<String> {
    let own = fs::read_link("/proc/self/ns/mnt").ok()?;
    let is_inside = |link: &Path| fs::read_link(link).is_ok_and(|target| target.starts_with(dir));
    // The mode of such a link shows how its file was opened.
    let writes = |link: &Path| fs::symlink_metadata(link).is_ok_and(|found| !found.permissions().readonly());
    // A backup has such a file while it watches the disk.
    let has_name = |link: &Path| fs::metadata(link).is_ok_and(|found| found.nlink() > 0);
    let uses = |process: &PathBuf| {
        let mut files = fs::read_dir(process.join("fd")).into_iter().flatten().flatten().map(|entry| entry.path());
        fs::read_link(process.join("ns/mnt")).is_ok_and(|namespace| namespace == own)
            && (is_inside(&process.join("cwd")) || files.any(|link| is_inside(&link) && writes(&link) && has_name(&link)))
    };
    let process = fs::read_dir("/proc").ok()?.flatten().map(|entry| entry.path()).find(uses)?;
    let name = fs::read_to_string(process.join("comm")).unwrap_or_default();
    Some(format!("process {} ({})", process.file_name()?.display(), name.trim()))
}

/// Opens a directory, unless a mount would hide files or miss changes.
fn open_below(path: &Path) -> io::Result<OwnedFd> {
    let below = rustix::fs::open(path, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
    let path = fs::read_link(path_of(&below))?;
    let refuse = |text: String| Err(io::Error::other(text));
    let has_handles = FileHandle::of(&below, c"").and_then(|handle| handle.open(&below, OFlags::PATH)).is_ok();
    if !has_handles || FOREIGN.contains(&(fstatfs(&below)?.f_type as u32)) {
        return refuse(format!("{} is not on a local file system such as ext4 or XFS", path.display()));
    }
    if let Some(inner) = skep_archive::mounts::first_below(&path)? {
        return refuse(format!("another file system is mounted at {}", inner.display()));
    }
    find_user(&path).map_or(Ok(below), |user| refuse(format!("{user} of the host uses {}", path.display())))
}

/// Answers the first request of the kernel.
fn negotiate(device: &OwnedFd, needs_id_maps: bool) -> io::Result<()> {
    let mut buffer = vec![0; FUSE_MIN_READ_BUFFER as usize];
    rustix::io::read(device, &mut buffer[..])?;
    // Older kernels send a shorter request, whose further fields stay zero.
    let request = fuse_in_header::read_from_prefix(&buffer).ok();
    let request = request.and_then(|(header, rest)| Some((header, fuse_init_in::read_from_prefix(rest).ok()?.0)));
    let (header, offered) = request.ok_or(io::ErrorKind::InvalidData)?;
    if offered.flags & NEEDED != NEEDED {
        return Err(io::Error::other("it needs Linux 5.13"));
    }
    if needs_id_maps && offered.flags2 & ALLOW_ID_MAPS == 0 {
        return Err(io::Error::other("a container with a user namespace needs Linux 6.12 for it"));
    }
    let chosen = fuse_init_out {
        major: FUSE_KERNEL_VERSION,
        minor: FUSE_KERNEL_MINOR_VERSION,
        max_readahead: offered.max_readahead,
        flags: offered.flags & (NEEDED | WANTED),
        flags2: offered.flags2 & ALLOW_ID_MAPS,
        max_background: BACKGROUND,
        congestion_threshold: BACKGROUND / 4 * 3,
        max_write: MAX_DATA as u32,
        max_pages: (MAX_DATA / 4096) as u16,
        time_gran: 1,
        ..fuse_init_out::default()
    };
    reply(device, header.unique, Ok(chosen.as_bytes()));
    Ok(())
}

/// Returns a mount that is not attached yet, with the restrictions of the directory below.
fn create(device: &OwnedFd, below: &OwnedFd, source: &Path) -> io::Result<OwnedFd> {
    let context = fsopen("fuse", FsOpenFlags::FSOPEN_CLOEXEC)?;
    let (fd, subtype) = (device.as_raw_fd().to_string(), VOLUME_FS.trim_start_matches("fuse."));
    for (key, value) in [("fd", &*fd), ("rootmode", "40000"), ("user_id", "0"), ("group_id", "0"), ("subtype", subtype)] {
        fsconfig_set_string(&context, key, value)?;
    }
    fsconfig_set_string(&context, "source", source)?;
    // The kernel checks the permissions of every user.
    ["allow_other", "default_permissions"].into_iter().try_for_each(|flag| fsconfig_set_flag(&context, flag))?;
    fsconfig_create(&context)?;
    let (disk, mut attributes) = (fstatvfs(below)?.f_flag, MountAttrFlags::MOUNT_ATTR_NOATIME);
    attributes.set(MountAttrFlags::MOUNT_ATTR_NOSUID, disk.contains(StatVfsMountFlags::NOSUID));
    attributes.set(MountAttrFlags::MOUNT_ATTR_NODEV, disk.contains(StatVfsMountFlags::NODEV));
    attributes.set(MountAttrFlags::MOUNT_ATTR_NOEXEC, disk.contains(StatVfsMountFlags::NOEXEC));
    Ok(fsmount(&context, FsMountFlags::FSMOUNT_CLOEXEC, attributes)?)
}

/// The request for a mount.
#[derive(Debug)]
pub(crate) struct Order<'a> {
    pub(crate) id: u64,
    pub(crate) volume: String,
    pub(crate) path: &'a Path,
    pub(crate) rule: SyncRule,
    pub(crate) needs_id_maps: bool,
    /// The directory of the server.
    pub(crate) source: &'a Path,
}

/// Prepares the mount of a volume, and returns it with its root. Its gate has a hold. After an error, the keeper may have some of its items.
pub(crate) fn prepare(order: Order<'_>, shared: &Shared) -> io::Result<(Arc<Mount>, OwnedFd)> {
    let Order { id, volume, path, rule, needs_id_maps, source } = order;
    let below = open_below(path)?;
    let device = rustix::fs::open("/dev/fuse", OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())
        .map_err(|e| io::Error::other(format!("open /dev/fuse: {e}")))?;
    let detached = create(&device, &below, source)?;
    negotiate(&device, needs_id_maps)?;
    let settings = memfd_create("settings", MemfdFlags::CLOEXEC)?;
    Settings { volume, number: device_of(&detached)?, rule }.store(&settings)?;
    for (item, fd) in
        [(DEVICE, device), (BELOW, below), (ROWS, memfd_create("nodes", MemfdFlags::CLOEXEC)?), (SETTINGS, settings)]
    {
        shared.keeper.hold([id, item], fd);
    }
    Ok((Mount::open(id, shared)?, detached))
}

/// Covers the directory of a volume with a child of the file system's root. The server must answer its requests.
///
/// Some kernels never cache the ACL of the root itself, so each path of another user than its owner would cost a request.
pub(crate) fn attach(mount: &Mount, root: &OwnedFd) -> io::Result<()> {
    let from_descriptor = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH;
    // Before Linux 6.15, only a part of an attached mount can be cloned. That happens in a namespace that ends with this thread.
    let clone = || -> io::Result<OwnedFd> {
        unshare(CloneFlags::CLONE_NEWNS)?;
        mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)?;
        move_mount(root, "", CWD, "/", from_descriptor)?;
        Ok(open_tree(root, "volume", OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC)?)
    };
    let child = std::thread::scope(|scope| scope.spawn(clone).join()).map_err(|_panic| io::ErrorKind::Other)??;
    move_mount(&child, "", &mount.below, "", from_descriptor | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH)?;
    *lock(&mount.busy) = Some(child);
    Ok(())
}

impl Mount {
    /// Returns the root of the mount, with a path of it that no rename changes while its parent is open. `None` if it is not attached.
    fn find(&self) -> Option<(OwnedFd, PathBuf, OwnedFd)> {
        let path = fs::read_link(path_of(&self.below)).ok()?;
        let (parent, name) = (skep_archive::open_root(path.parent()?).ok()?, path.file_name()?);
        let root = openat(&parent, name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty()).ok()?;
        (device_of(&root).ok()? == self.number).then(|| (root, Path::new(&path_of(&parent)).join(name), parent))
    }

    /// Keeps users from unmounting it.
    pub(crate) fn keep_busy(&self) {
        *lock(&self.busy) = self.find().map(|(root, ..)| root);
    }

    /// Waits a moment for the requests that the kernel has queued, such as the mapped pages of a program that has just ended.
    pub(crate) fn await_writeback(&self) {
        let deadline = Instant::now() + WRITEBACK;
        let has_requests = || {
            let mut device = [PollFd::new(&self.device, PollFlags::IN)];
            poll(&mut device, Some(&Timespec::default())).is_ok() && device[0].revents() == PollFlags::IN
        };
        self.gate.hold();
        while self.gate.await_empty(deadline) && has_requests() && Instant::now() < deadline {
            self.gate.release();
            std::thread::sleep(WRITEBACK / 1000);
            self.gate.hold();
        }
    }

    /// Detaches the mount. Unless `is_forced`, this fails while a program of the host uses it.
    pub(crate) fn unmount(&self, is_forced: bool) -> io::Result<()> {
        lock(&self.busy).take();
        let Some((root, path, _parent)) = self.find() else { return Ok(()) };
        drop(root);
        let flags = if is_forced { UnmountFlags::DETACH } else { UnmountFlags::empty() };
        Ok(unmount(path, flags | UnmountFlags::NOFOLLOW).inspect_err(|_| self.keep_busy())?)
    }
}

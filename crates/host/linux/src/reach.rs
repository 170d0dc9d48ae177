//! Helper process that accesses the files of a container or a build for one request (see `skep_host_api::reach`). It mounts
//! the files of a stopped container in its own namespace, or opens the root of a running one through its process. It must
//! resolve the container's paths only with `skep_archive`, which never leaves the root.

mod build;

use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Mode, OFlags, StatVfsMountFlags, fstatvfs, openat};
use rustix::mount::{
    MountFlags, MountPropagationFlags, MoveMountFlags, OpenTreeFlags, mount_change, mount_remount, move_mount, open_tree,
};
use skep_archive::{Extract, decompress, extract, open_in, open_root, pack, pack_all, pack_layer};
use skep_host_api::reach::{MAX_PLAN, ReachOutcome, ReachRefusal, ReachRequest, ReachWork, Root};
use skep_types::Time;
use skep_types::container::{MountPoint, PathStat};
use skep_types::usage::{FilesystemChange, FilesystemChangeKind};

use crate::peer::ShimPeer;
use crate::shim::{RootfsLayers, make_dir_inside, make_file_inside, mount_volumes, overlay, provide_sources, resolve_user};
use crate::userns;

/// Error that is sent to the daemon.
struct ReachError(ReachRefusal, String);

impl From<io::Error> for ReachError {
    fn from(e: io::Error) -> Self {
        if e.kind() == io::ErrorKind::NotADirectory {
            return Self(ReachRefusal::Invalid, "not a directory".to_owned());
        }
        let why = match e.raw_os_error() {
            Some(libc::ENOENT) => ReachRefusal::Missing,
            Some(libc::EROFS) => ReachRefusal::ReadOnly,
            _ => match e.kind() {
                io::ErrorKind::NotFound => ReachRefusal::Missing,
                io::ErrorKind::ReadOnlyFilesystem => ReachRefusal::ReadOnly,
                io::ErrorKind::InvalidInput => ReachRefusal::Invalid,
                _ => ReachRefusal::Failed,
            },
        };
        Self(why, e.to_string())
    }
}

impl From<rustix::io::Errno> for ReachError {
    fn from(e: rustix::io::Errno) -> Self {
        io::Error::from(e).into()
    }
}

/// Handles one request and returns the exit code of the process.
#[must_use]
pub fn main() -> i32 {
    match run() {
        Ok(()) => 0,
        Err(ReachError(why, message)) => {
            // Once the archive has begun, this line is no longer valid output. The exit code then shows that the
            // archive is incomplete.
            let _ = send(&ReachOutcome::Refused { why, message });
            1
        }
    }
}

fn send(outcome: &ReachOutcome) -> io::Result<()> {
    let mut line = serde_json::to_vec(outcome)?;
    line.push(b'\n');
    let mut out = io::stdout().lock();
    out.write_all(&line)?;
    out.flush()
}

fn run() -> Result<(), ReachError> {
    let mut input = io::stdin();
    let mut length = [0u8; 4];
    input.read_exact(&mut length)?;
    let length = u32::from_le_bytes(length);
    if length > MAX_PLAN {
        return Err(ReachError(ReachRefusal::Invalid, format!("a plan of {length} bytes is too long")));
    }
    let mut bytes = vec![0; length as usize];
    input.read_exact(&mut bytes)?;
    let plan: ReachRequest =
        serde_json::from_slice(&bytes).map_err(|e| ReachError(ReachRefusal::Invalid, format!("read the plan: {e}")))?;
    match (&plan.root, &plan.work) {
        (Root::Layer { upper, .. }, ReachWork::All) => {
            send(&ReachOutcome::Done)?;
            return Ok(pack_layer(upper, io::stdout().lock())?);
        }
        (Root::Layer { upper, .. }, ReachWork::Size) => return Ok(send(&ReachOutcome::Size(skep_archive::size(upper)?))?),
        (Root::Layer { upper, lower }, ReachWork::Changes) => {
            let all = skep_archive::changes(upper, lower)?.into_iter().map(change).collect();
            return Ok(send(&ReachOutcome::Changes(all))?);
        }
        _ => {}
    }
    if matches!(plan.root, Root::Stopped { .. } | Root::Layers { .. }) || matches!(plan.work, ReachWork::Copy(_)) {
        isolate()?;
    }
    let root = open(&plan.root)?;
    match &plan.work {
        ReachWork::Stat { path } => send(&ReachOutcome::Stat(look(&root, path)?))?,
        ReachWork::Read { path } => {
            send(&ReachOutcome::Stat(look(&root, path)?))?;
            pack(&root, Path::new(path), io::stdout().lock())?;
        }
        ReachWork::Write { path, keep_kinds, owner } => {
            write(&root, Path::new(path), *keep_kinds, owner.as_deref(), input)?;
            send(&ReachOutcome::Done)?;
        }
        ReachWork::Fingerprints(lists) => send(&ReachOutcome::Fingerprints(build::fingerprints(&root, lists)))?,
        ReachWork::Copy(work) => {
            build::copy(&root, work)?;
            send(&ReachOutcome::Done)?;
        }
        ReachWork::MakeDir { path, owner } => {
            build::make_dir(&root, path, owner)?;
            send(&ReachOutcome::Done)?;
        }
        ReachWork::FindUser { user } => {
            user_in(&root, user)?;
            send(&ReachOutcome::Done)?;
        }
        ReachWork::All | ReachWork::Changes | ReachWork::Size => {
            send(&ReachOutcome::Done)?;
            pack_all(&root, io::stdout().lock())?;
        }
    }
    Ok(())
}

fn look(root: &OwnedFd, path: &str) -> Result<PathStat, ReachError> {
    let s = skep_archive::stat(root, Path::new(path))?;
    let mtime = Time(s.mtime.0.saturating_mul(1_000_000_000).saturating_add(i64::from(s.mtime.1)));
    Ok(PathStat { name: s.name, size: s.size, mode: s.mode, mtime, link: s.link })
}

fn write(
    root: &OwnedFd,
    path: &Path,
    keep_kinds: bool,
    owner: Option<&str>,
    archive: impl Read + Send,
) -> Result<(), ReachError> {
    let directory = open_in(root, path, OFlags::PATH | OFlags::DIRECTORY).map_err(|e| {
        let is_other = open_in(root, path, OFlags::PATH).is_ok();
        if is_other { ReachError(ReachRefusal::Invalid, "extraction point is not a directory".to_owned()) } else { e.into() }
    })?;
    // Otherwise, an empty archive would be accepted, and files for writable volumes below would be written before the error.
    if fstatvfs(&directory)?.f_flag.contains(StatVfsMountFlags::RDONLY) {
        return Err(readonly_error(root, path));
    }
    let owner = owner.map(|user| user_in(root, user)).transpose()?;
    let extracted = extract(decompress(archive)?, root, path, Extract { keep_kinds, owner, ..Extract::default() });
    extracted.map(drop).map_err(|e| match ReachError::from(e) {
        ReachError(ReachRefusal::ReadOnly, _) => readonly_error(root, path),
        other => other,
    })
}

/// Returns the IDs of a user and its group.
fn user_in(root: &OwnedFd, user: &str) -> Result<(u32, u32), ReachError> {
    let at = PathBuf::from(format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(root)));
    resolve_user(&at, user).map_err(|e| ReachError(ReachRefusal::Invalid, e))
}

/// Returns Docker's error for a directory that cannot be written to. A symlink in a volume may lead to the root file system.
fn readonly_error(root: &OwnedFd, path: &Path) -> ReachError {
    let device = |file: &OwnedFd| rustix::fs::fstat(file).map(|s| s.st_dev);
    let is_own = open_in(root, path, OFlags::PATH).is_ok_and(|directory| device(&directory) == device(root));
    let what = if is_own { "container rootfs" } else { "mounted volume" };
    ReachError(ReachRefusal::ReadOnly, format!("{what} is marked read-only"))
}

fn change(c: skep_archive::TreeChange) -> FilesystemChange {
    let kind = match c.kind {
        skep_archive::TreeChangeKind::Modified => FilesystemChangeKind::Modified,
        skep_archive::TreeChangeKind::Added => FilesystemChangeKind::Added,
        skep_archive::TreeChangeKind::Deleted => FilesystemChangeKind::Deleted,
    };
    FilesystemChange { path: c.path.display().to_string(), kind }
}

/// Opens a container's root.
fn open(root: &Root) -> Result<OwnedFd, ReachError> {
    match root {
        Root::Running { bundle, has_userns } => {
            let mut peer = ShimPeer::connect(bundle)?;
            let (init, shim) = (peer.hello()?, peer.pid());
            let process = process(init)?;
            // The container's first process is a child of its shim. While the shim runs, no other process can have the
            // same ID.
            if parent(&process)? != shim {
                return Err(ReachError(ReachRefusal::Failed, "the container has just ended".to_owned()));
            }
            let root = openat(&process, "root", OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
            if *has_userns {
                become_root_of(init)?;
            }
            Ok(root)
        }
        Root::Own { bundle, rootfs, has_userns } => {
            let mut peer = ShimPeer::connect(bundle)?;
            let process = process(peer.pid())?;
            // Requested after the process was opened, to prove that it is the shim.
            let init = peer.hello()?;
            let view = openat(&process, "root", OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
            let root = open_in(&view, rootfs, OFlags::PATH | OFlags::DIRECTORY)?;
            if *has_userns {
                become_root_of(init)?;
            }
            Ok(root)
        }
        Root::Stopped { lower, upper, work, rootfs, mounts, filesystems, trees, parts, readonly, directory } => {
            mount_volumes(filesystems).map_err(|e| ReachError(ReachRefusal::Failed, e.0))?;
            // A missing part is reported when the container starts.
            let _ = provide_sources(trees, parts);
            mount_all(&RootfsLayers { lower, upper, work, rootfs }, directory, mounts, *readonly)
        }
        Root::Layers { lower, dir } => {
            let [upper, work, rootfs] = ["upper", "work", "rootfs"].map(|name| dir.join(name));
            mount_all(&RootfsLayers { lower, upper: &upper, work: &work, rootfs: &rootfs }, "/", &[], true)
        }
        Root::Layer { upper, .. } => Ok(open_root(upper)?),
    }
}

/// Enters the user namespace of a container, so that archives have the owners that the container sees.
fn become_root_of(init: i32) -> io::Result<()> {
    userns::enter(&userns::of_container(init)?, 0, 0, &[])
}

fn process(pid: i32) -> Result<OwnedFd, ReachError> {
    Ok(openat(CWD, format!("/proc/{pid}"), OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?)
}

/// Returns the parent of a process that is open as a directory of /proc.
fn parent(process: &OwnedFd) -> Result<i32, ReachError> {
    let mut text = Vec::new();
    let stat = openat(process, "stat", OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?;
    std::fs::File::from(stat).read_to_end(&mut text)?;
    // The kernel truncates the names of processes even inside a character.
    let text = String::from_utf8_lossy(&text);
    let after = text.rsplit_once(')').map(|(_, rest)| rest).unwrap_or_default();
    let parent = after.split_whitespace().nth(1).and_then(|p| p.parse().ok());
    parent.ok_or_else(|| ReachError(ReachRefusal::Failed, "the parent of the container's process is unknown".to_owned()))
}

/// Gives this process its own mounts, which no other process can see.
#[allow(unsafe_code)]
fn isolate() -> Result<(), ReachError> {
    // SAFETY: the helper has one thread and shares no descriptors or filesystem state that unsharing mounts would
    // affect.
    unsafe { rustix::thread::unshare_unsafe(rustix::thread::UnshareFlags::NEWNS) }?;
    Ok(mount_change("/", MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC)?)
}

/// Mounts the files of a stopped container.
fn mount_all(layers: &RootfsLayers<'_>, directory: &str, mounts: &[MountPoint], readonly: bool) -> Result<OwnedFd, ReachError> {
    for dir in [layers.upper, layers.work, layers.rootfs] {
        std::fs::create_dir_all(dir)?;
    }
    overlay(layers)?;
    // An invalid path is reported when the container starts.
    let _ = make_dir_inside(layers.rootfs, directory);
    let mut sorted: Vec<&MountPoint> =
        mounts.iter().filter(|m| matches!(m.kind.as_str(), "bind" | "volume" | "image")).collect();
    sorted.sort_by_key(|m| m.destination.matches('/').count());
    for m in sorted {
        let source = Path::new(&m.source);
        // A missing source is reported when the container starts.
        let Ok(meta) = source.metadata() else { continue };
        let make = if meta.is_dir() { make_dir_inside } else { make_file_inside };
        make(layers.rootfs, &m.destination).map_err(|e| ReachError(ReachRefusal::Failed, e))?;
        let root = open_root(layers.rootfs)?;
        let Ok(target) = open_in(&root, Path::new(&m.destination), OFlags::PATH) else { continue };
        let tree = open_tree(CWD, source, OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC)?;
        let flags = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
        move_mount(&tree, "", &target, "", flags)?;
        if !m.rw {
            make_readonly(&open_in(&root, Path::new(&m.destination), OFlags::PATH)?)?;
        }
    }
    let root = open_root(layers.rootfs)?;
    if readonly {
        make_readonly(&root)?;
    }
    Ok(root)
}

fn make_readonly(mounted: &OwnedFd) -> Result<(), ReachError> {
    let at = format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(mounted));
    Ok(mount_remount(at, MountFlags::BIND | MountFlags::RDONLY, "")?)
}

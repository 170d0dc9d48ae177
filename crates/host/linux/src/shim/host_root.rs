//! The root file system of `host:`: a copy of the host's mounts, in the shim's own mount namespace.
//!
//! Nothing is created on the host. A directory that lacks the target of a mount, as `/run` lacks `secrets`, gets a stand-in: a tmpfs on
//! which each of its entries is mounted again. The stand-in is read-only, because new files in it would be lost without notice.

use std::collections::BTreeSet;
use std::ffi::{CStr, CString};
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Dir, FileType, Mode, OFlags, fstat, mkdirat, mknodat, readlinkat, symlinkat};
use rustix::io::Errno;
use rustix::mount::{MoveMountFlags, OpenTreeFlags, UnmountFlags, move_mount, open_tree, unmount};
use serde_json::Value;
use skep_host_api::shim::{FailureReason, ShimConfig};

use super::late::{self, READ_ONLY};
use super::rootfs::open_inside;
use super::{ShimError, ShimStartError, targets, trees, users, volumes};

/// Directories that each container has for itself.
const OWN: [&str; 3] = ["/dev", "/proc", "/sys"];
/// Max entries of a directory with a stand-in. Each one takes a mount.
const MAX_ENTRIES: usize = 2000;

/// Mounts the root file system, and provides the sources and targets of all other mounts.
pub(super) fn prepare(config: &mut ShimConfig) -> Result<(), ShimStartError> {
    let root = config.rootfs.clone();
    let failed = |e: io::Error| ShimError::new("mount the root of the host", e);
    move_mount(late::copy("/", true)?, "", CWD, &root, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)
        .map_err(|e| failed(e.into()))?;
    for own in OWN {
        // Mounts can be stacked. The call fails when none is left.
        while unmount(root.join(&own[1..]), UnmountFlags::DETACH | UnmountFlags::NOFOLLOW).is_ok() {}
    }
    trees::provide_all(&config.trees, None)?;
    volumes::mount_all(&config.filesystems).map_err(|e| ShimStartError::new(FailureReason::VolumeMount, e))?;
    trees::provide_parts(&config.parts)?;
    provide_targets(&root, &mut config.spec)?;
    // The runtime library would leave all but the topmost file system writable.
    if std::mem::replace(&mut config.spec["root"]["readonly"], false.into()) == true {
        File::open(&root).and_then(|root| late::change(&root.into(), READ_ONLY, None, true)).map_err(failed)?;
    }
    give_volumes(config)
}

/// Gives new volumes to the user. No image provides an owner for them.
fn give_volumes(config: &ShimConfig) -> Result<(), ShimStartError> {
    let user =
        users::resolve(&config.rootfs, &config.user, &[]).map_err(|e| ShimStartError::new(FailureReason::UnknownUser, e))?;
    for volume in config.volumes.iter().map(|volume| &volume.volume) {
        if volume.read_dir().is_ok_and(|mut entries| entries.next().is_none()) {
            std::os::unix::fs::lchown(volume, Some(user.uid), Some(user.gid))
                .map_err(|e| ShimError::new(&format!("change the owner of {}", volume.display()), e))?;
        }
    }
    Ok(())
}

/// Resolves the targets of the mounts, and creates the missing ones in stand-ins.
fn provide_targets(root: &Path, spec: &mut Value) -> Result<(), ShimError> {
    let exists = |path: &Path| open_inside(root, &path.to_string_lossy(), OFlags::PATH).is_ok();
    let is_own = |path: &Path| OWN.iter().any(|own| path.starts_with(own)) && !path.iter().any(|part| part == "..");
    let (mut earlier, mut missing): (Vec<PathBuf>, Vec<_>) = (Vec::new(), Vec::new());
    for mount in spec["mounts"].as_array_mut().into_iter().flatten() {
        let given = Path::new(late::destination(mount));
        let target = if is_own(given) { given.to_owned() } else { targets::resolve(root, given) };
        targets::check(mount, &target)?;
        // Through a symlink that another mount hides, the library would find a different target.
        mount["destination"] = target.to_string_lossy().into();
        if let Some(other) = earlier.iter().find(|other| target.starts_with(other) && target != **other) {
            let (target, other) = (target.display(), other.display());
            return Err(ShimError(format!("a host program cannot have the mount {target} inside of the mount {other}")));
        }
        if !is_own(&target) || mount["type"] == "bind" {
            earlier.push(target.clone());
        }
        if !is_own(&target) && !exists(&target) {
            missing.push((target, &*mount));
        }
    }
    // In this order, parents precede their children.
    let parents: BTreeSet<&Path> =
        missing.iter().filter_map(|(target, _)| target.ancestors().find(|path| exists(path))).collect();
    let mut stand_ins = Vec::new();
    for parent in parents.into_iter().map(Path::to_string_lossy) {
        let failed = |e| ShimError(format!("provide a mount target in {parent}: {e}: create the target on the host"));
        stand_ins.push(stand_in(root, &parent).map_err(failed)?);
    }
    for (target, mount) in &missing {
        targets::create(root, target, mount)?;
    }
    let protected = stand_ins.iter().try_for_each(|tree| late::change(tree, READ_ONLY, None, false));
    protected.map_err(|e| ShimError::new("make the parents of mount targets read-only", e))
}

/// Covers a directory with a tmpfs that has the same entries, and returns the new mount.
fn stand_in(root: &Path, path: &str) -> io::Result<OwnedFd> {
    let original = open_inside(root, path, OFlags::RDONLY | OFlags::DIRECTORY)?;
    let names = Dir::read_from(&original)?.take(MAX_ENTRIES + 1).map(|entry| entry.map(|entry| entry.file_name().to_owned()));
    let names = names.collect::<Result<Vec<CString>, _>>()?;
    if names.len() > MAX_ENTRIES {
        return Err(io::Error::other(format!("it has more than {MAX_ENTRIES} entries")));
    }
    let meta = original.metadata()?;
    let tree = late::tmpfs(&[
        &format!("mode={:o}", meta.mode() & 0o7777),
        &format!("uid={}", meta.uid()),
        &format!("gid={}", meta.gid()),
    ])?;
    move_mount(&tree, "", &original, "", MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH)?;
    for name in names.iter().filter(|name| !matches!(name.to_bytes(), b"." | b"..")) {
        match repeat_entry(&original, name, &tree) {
            // The host may have removed the entry in the meantime.
            Ok(()) | Err(Errno::NOENT) => {}
            Err(e) => return Err(io::Error::other(format!("mount {name:?}: {e}"))),
        }
    }
    Ok(tree)
}

fn repeat_entry(original: &File, name: &CStr, stand_in: &OwnedFd) -> rustix::io::Result<()> {
    if let Ok(target) = readlinkat(original, name, Vec::new()) {
        return symlinkat(target, stand_in, name);
    }
    let copy = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC | OpenTreeFlags::AT_RECURSIVE;
    let entry = open_tree(original, name, copy | OpenTreeFlags::AT_SYMLINK_NOFOLLOW | OpenTreeFlags::AT_NO_AUTOMOUNT)?;
    match FileType::from_raw_mode(fstat(&entry)?.st_mode) {
        FileType::Directory => mkdirat(stand_in, name, Mode::empty())?,
        _ => mknodat(stand_in, name, FileType::RegularFile, Mode::empty(), 0)?,
    }
    move_mount(&entry, "", stand_in, name, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)
}

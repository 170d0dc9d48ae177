//! Sources of bind mounts that are not simply directories of the host: images, files of a build (`RUN --mount=type=bind`), and parts
//! of volumes.

use std::fs;
use std::os::fd::AsFd;
use std::path::Path;

use rustix::fs::{CWD, OFlags};
use rustix::io::Errno;
use rustix::mount::{MoveMountFlags, OpenTreeFlags, move_mount, open_tree};
use skep_archive::{open_below, open_root};
use skep_host_api::shim::{FilesMount, PartMount};

use super::ShimError;
use super::mapping::{MappedMounts, mount_layers};
use super::rootfs::{RootfsLayers, open_inside};

/// Makes files of images and builds available as sources of bind mounts.
pub(crate) fn provide_all(trees: &[FilesMount], mapped: Option<&MappedMounts>) -> Result<(), ShimError> {
    trees.iter().try_for_each(|tree| provide(tree, mapped).map_err(|e| ShimError::new(&format!("mount {:?}", tree.path), e)))
}

/// Makes parts of volumes available as sources of bind mounts. The volumes must be mounted.
pub(crate) fn provide_parts(parts: &[PartMount]) -> Result<(), ShimError> {
    let provide = |part: &PartMount| {
        let source = open_below(open_root(&part.root)?, Path::new(&part.path), OFlags::PATH).map_err(|e| match e {
            Errno::XDEV => {
                std::io::Error::other("path concatenation escapes the base directory: a symlink leads out of the volume")
            }
            e => e.into(),
        })?;
        attach(&source.into(), &part.at)
    };
    let failed = |part: &PartMount, e| ShimError::new(&format!("cannot access path {}/{}", part.root.display(), part.path), e);
    parts.iter().try_for_each(|part| provide(part).map_err(|e: std::io::Error| failed(part, e)))
}

/// Mounts the files with a writable layer of their own, and the requested part of them once more.
fn provide(tree: &FilesMount, mapped: Option<&MappedMounts>) -> std::io::Result<()> {
    let [upper, work, rootfs] = ["upper", "work", "rootfs"].map(|name| tree.dir.join(name));
    for dir in [&upper, &work, &rootfs] {
        fs::create_dir_all(dir)?;
    }
    mount_layers(&RootfsLayers { lower: &tree.lower, upper: &upper, work: &work, rootfs: &rootfs }, mapped)?;
    let path = if tree.path.is_empty() { "." } else { &tree.path };
    attach(&open_inside(&rootfs, path, OFlags::PATH)?, &tree.dir.join(FilesMount::SOURCE))
}

/// Mounts an open file or directory on a path. The mount is of the file or directory itself, so no symlink can replace it.
fn attach(source: &fs::File, at: &Path) -> std::io::Result<()> {
    make_mount_point(at, source.metadata()?.is_dir())?;
    let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC | OpenTreeFlags::AT_EMPTY_PATH;
    let mounted = open_tree(source.as_fd(), "", flags)?;
    Ok(move_mount(&mounted, "", CWD, at, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)?)
}

/// Creates the path, or replaces what an earlier start of the container has left.
pub(super) fn make_mount_point(path: &Path, is_dir: bool) -> std::io::Result<()> {
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent)?;
    }
    // Only one of them succeeds, if the path exists at all.
    let _ = fs::remove_file(path).or_else(|_| fs::remove_dir(path));
    if is_dir { fs::create_dir(path) } else { fs::File::create_new(path).map(drop) }
}

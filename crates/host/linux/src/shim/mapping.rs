//! A container with a user namespace. Its files keep their owners on disk: mounts map them to the container's range.
//!
//! The runtime library does not know of the namespace. It builds the container with the privileges of the host, so devices, ulimits
//! and sysctls work as usual, and no directory of the daemon must be readable for the range. The process enters the namespace as its
//! last step. Execs do the same; the library would not join a user namespace for them.

use std::cell::Cell;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use libcontainer::oci_spec::runtime::User;
use nix::sched::{CloneFlags, unshare};
use rustix::fs::CWD;
use rustix::mount::{MountFlags, MoveMountFlags, mount, move_mount};
use serde_json::{Value, json};
use skep_host_api::shim::{ShimConfig, UserMapping};
use skep_types::userns::IdRange;

use super::ShimError;
use super::rootfs::{RootfsLayers, overlay};
use super::workload::give_streams;
use crate::userns::{self, FileOwner};

/// The user namespace of a container.
#[derive(Debug)]
pub(crate) struct UserNamespace {
    file: File,
    ids: IdRange,
}

impl UserNamespace {
    /// Opens the namespace for a new container.
    pub(super) fn open(users: &UserMapping) -> Result<Self, ShimError> {
        let file = File::open(&users.netns).and_then(|network| userns::owner(&network));
        Ok(Self { file: file.map_err(|e| ShimError::new("open the user namespace", e))?, ids: users.ids })
    }

    /// Opens the namespace of a running container.
    pub(super) fn of_process(pid: i32, ids: IdRange) -> Result<Self, ShimError> {
        Ok(Self { file: userns::of_container(pid).map_err(|e| ShimError::new("open the user namespace", e))?, ids })
    }

    /// Lets this process create files as the container's root.
    pub(super) fn own_files(&self) -> Result<FileOwner, ShimError> {
        FileOwner::root_of(self.ids).map_err(|e| ShimError::new("create files as the root of the container", e))
    }

    /// Moves a process of the container into the namespace. `is_first` is false for an exec.
    pub(super) fn enter(&self, user: &User, is_first: bool) -> Result<(), String> {
        let groups = user.additional_gids().as_deref().unwrap_or_default();
        let owner = self.ids.require(user.uid())?;
        self.ids.require(user.gid())?;
        groups.iter().try_for_each(|id| self.ids.require(*id).map(drop))?;
        let enter = || -> io::Result<()> {
            give_streams(owner)?;
            userns::enter(&self.file, user.uid(), user.gid(), groups)?;
            if is_first {
                // The copies belong to the user namespace, so that `SYS_ADMIN` has an effect. The kernel locks the existing mounts:
                // the container can neither remove them nor make them writable.
                unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWUTS)?;
            }
            Ok(())
        };
        enter().map_err(|e| format!("enter the user namespace: {e}"))
    }
}

/// Mapped mounts in a directory that only this shim sees. The original paths stay unmapped, because other shims copy mounts from there.
pub(crate) struct MappedMounts {
    pub(super) namespace: UserNamespace,
    dir: PathBuf,
    count: Cell<u32>,
    /// Paths in the container whose sources are mapped.
    destinations: Vec<String>,
}

impl MappedMounts {
    /// Creates the directory. Returns `None` for a container without a user namespace.
    pub(super) fn new(config: &ShimConfig) -> Result<Option<Self>, ShimError> {
        let Some(users) = &config.users else { return Ok(None) };
        let dir = config.rootfs.with_file_name("mapped");
        fs::create_dir_all(&dir)
            .and_then(|()| Ok(mount("tmpfs", &dir, "tmpfs", MountFlags::empty(), c"mode=700")?))
            .map_err(|e| ShimError::new(&format!("make {}", dir.display()), e))?;
        Ok(Some(Self { namespace: UserNamespace::open(users)?, dir, count: Cell::new(0), destinations: users.mounts.clone() }))
    }

    /// Maps a file or directory. Returns the name of the mount in the directory.
    fn map(&self, source: &Path, is_recursive: bool) -> io::Result<PathBuf> {
        let tree = userns::mapped(source, &self.namespace.file, is_recursive)?;
        let name = PathBuf::from(self.count.replace(self.count.get() + 1).to_string());
        let at = self.dir.join(&name);
        super::trees::make_mount_point(&at, source.is_dir())?;
        move_mount(&tree, "", CWD, &at, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)?;
        Ok(name)
    }

    /// Mounts overlayfs from mapped layers.
    #[allow(clippy::disallowed_methods, reason = "the shim has one thread, so no other code sees the working directory")]
    pub(super) fn overlay(&self, layers: &RootfsLayers<'_>) -> io::Result<()> {
        let lower = layers.lower.iter().map(|layer| self.map(layer, false)).collect::<io::Result<Vec<_>>>()?;
        // The two directories must be in the same mount.
        let parent = self.map(layers.upper.parent().unwrap_or(layers.upper), false)?;
        let [upper, work] = [layers.upper, layers.work].map(|dir| parent.join(dir.file_name().unwrap_or_default()));
        // Overlayfs writes as the user who mounts it. For the host's root, it would silently become read-only.
        let _owner = FileOwner::root_of(self.namespace.ids)?;
        // With relative paths, any number of layers fits into the options.
        std::env::set_current_dir(&self.dir)?;
        let mounted = overlay(&RootfsLayers { lower: &lower, upper: &upper, work: &work, rootfs: layers.rootfs });
        std::env::set_current_dir("/")?;
        Ok(mounted?)
    }

    /// Replaces the sources of mounts with mapped ones. Returns the pairs of old and new paths.
    pub(super) fn map_sources(&self, spec: &mut Value) -> Result<Vec<(PathBuf, PathBuf)>, ShimError> {
        let mut replaced = Vec::new();
        for mount in spec["mounts"].as_array_mut().into_iter().flatten().filter(|mount| mount["type"] == "bind") {
            let Some(destination) = self.destinations.iter().find(|path| mount["destination"] == **path) else { continue };
            let source = PathBuf::from(mount["source"].as_str().unwrap_or_default());
            let name = self.map(&source, super::late::has(mount, &["rbind"])).map_err(|e| {
                let operation = format!("map the owners of {} for {destination}", source.display());
                if e.raw_os_error() != Some(libc::EINVAL) {
                    return ShimError::new(&operation, e);
                }
                let why = "its file system does not support user namespaces: set --userns or the label skep.userns to host";
                ShimError::new(&operation, why)
            })?;
            let mapped = self.dir.join(name);
            mount["source"] = json!(mapped);
            replaced.push((source, mapped));
        }
        Ok(replaced)
    }
}

/// Mounts overlayfs, mapped if the container has a user namespace.
pub(super) fn mount_layers(layers: &RootfsLayers<'_>, mapped: Option<&MappedMounts>) -> io::Result<()> {
    match mapped {
        Some(mapped) => mapped.overlay(layers),
        None => Ok(overlay(layers)?),
    }
}

//! Root file system of a container: overlayfs in the shim's own mount namespace.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Component, Path, PathBuf};

use rustix::fs::{CWD, Dir, DirEntry, Mode, OFlags};
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MountFlags, MountPropagationFlags, MoveMountFlags, UnmountFlags,
    fsconfig_create, fsconfig_set_string, fsmount, fsopen, mount, mount_change, move_mount, unmount,
};
use skep_archive::{Choice, TreeCopyOptions, copy_contents, open_in, open_root};
use skep_host_api::shim::{CopyUp, FailureReason, PartMount, ShimConfig};

use super::late::{self, SharedMounts};
use super::mapping::{MappedMounts, mount_layers};
use super::{ShimError, ShimStartError, targets};

/// Hides later mounts of the shim from the host. Returns the mounts that the container shares with the host.
#[allow(unsafe_code)]
pub(crate) fn isolate(config: &ShimConfig) -> Result<SharedMounts, ShimError> {
    // SAFETY: the shim has one thread and shares no descriptors or filesystem state that unsharing mounts would affect.
    unsafe { rustix::thread::unshare_unsafe(rustix::thread::UnshareFlags::NEWNS) }
        .map_err(|e| ShimError::new("make a mount namespace", e))?;
    let shared = late::copy_shared(&config.spec)?;
    mount_change("/", MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC)
        .map_err(|e| ShimError::new("make the mounts private", e))?;
    Ok(shared)
}

/// Mounts the root file system. The sources of all other mounts must exist, because their targets depend on them.
pub(crate) fn prepare(config: &mut ShimConfig, mapped: Option<&MappedMounts>) -> Result<(), ShimStartError> {
    for dir in [&config.upper, &config.work, &config.rootfs] {
        fs::create_dir_all(dir).map_err(|e| ShimError::new(&format!("make {}", dir.display()), e))?;
    }
    fs::set_permissions(&config.upper, fs::Permissions::from_mode(0o755))
        .map_err(|e| ShimError::new(&format!("set the mode of {}", config.upper.display()), e))?;
    super::trees::provide_all(&config.trees, mapped)?;
    let mut lower = config.lower.clone();
    if let Some(dir) = &config.targets {
        // The missing targets are known only when the layers are mounted, but a mounted layer must not change.
        mount_root(config, &lower, mapped)?;
        targets::create_in(dir, &config.rootfs, &config.spec)?;
        unmount(&config.rootfs, UnmountFlags::empty())
            .map_err(|e| ShimError::new(&format!("unmount {}", config.rootfs.display()), e))?;
        lower.push(dir.clone());
    }
    mount_root(config, &lower, mapped)?;
    super::volumes::mount_all(&config.filesystems).map_err(|e| ShimStartError::new(FailureReason::VolumeMount, e))?;
    super::trees::provide_parts(&config.parts)?;
    let sources: Vec<PathBuf> = config.volumes.iter().map(|volume| mounted(config, volume).to_owned()).collect();
    let replaced = mapped.map(|mapped| mapped.map_sources(&mut config.spec)).transpose()?.unwrap_or_default();
    let _owner = mapped.map(|mapped| mapped.namespace.own_files()).transpose()?;
    for (volume, source) in config.volumes.iter().zip(&sources) {
        let source = replaced.iter().find(|(old, _)| old == source).map_or(source, |(_, new)| new);
        copy_up(&config.rootfs, &volume.target, source)?;
    }
    targets::prepare(&config.rootfs, &config.spec)?;
    let cwd = config.spec["process"]["cwd"].as_str().unwrap_or("/");
    make_dir_inside(&config.rootfs, cwd)?;
    Ok(())
}

fn mount_root(config: &ShimConfig, lower: &[PathBuf], mapped: Option<&MappedMounts>) -> Result<(), ShimError> {
    let layers = RootfsLayers { lower, upper: &config.upper, work: &config.work, rootfs: &config.rootfs };
    mount_layers(&layers, mapped).map_err(|e| ShimError::new(&format!("mount overlayfs on {}", config.rootfs.display()), e))
}

/// Directories that make up a root file system.
pub(crate) struct RootfsLayers<'a> {
    pub(crate) lower: &'a [PathBuf],
    pub(crate) upper: &'a Path,
    pub(crate) work: &'a Path,
    pub(crate) rootfs: &'a Path,
}

/// Max length of the options that `mount` passes to the kernel: a page with the byte that ends them.
const MAX_OPTIONS: usize = 4095;

/// Mounts overlayfs. Kernels since 6.5 also accept one layer per call, so that their number and their paths are not limited. Older
/// ones would log an error for each container.
pub(crate) fn overlay(config: &RootfsLayers<'_>) -> Result<(), rustix::io::Errno> {
    match options(config) {
        Some(options) => mount("overlay", config.rootfs, "overlay", MountFlags::empty(), Some(options.as_c_str())),
        None => by_layers(config),
    }
}

/// Returns all options in one string, if it is short enough and no path contains its separators.
fn options(config: &RootfsLayers<'_>) -> Option<std::ffi::CString> {
    let text = |path: &Path| path.to_str().filter(|path| !path.contains([':', ',', '\\'])).map(str::to_owned);
    let lower: Option<Vec<String>> = config.lower.iter().map(|layer| text(layer)).collect();
    let options = format!("lowerdir={},upperdir={},workdir={}", lower?.join(":"), text(config.upper)?, text(config.work)?);
    std::ffi::CString::new(options).ok().filter(|options| options.as_bytes().len() <= MAX_OPTIONS)
}

fn by_layers(config: &RootfsLayers<'_>) -> Result<(), rustix::io::Errno> {
    let context = fsopen("overlay", FsOpenFlags::FSOPEN_CLOEXEC)?;
    for layer in config.lower {
        fsconfig_set_string(&context, "lowerdir+", layer.as_os_str())?;
    }
    fsconfig_set_string(&context, "upperdir", config.upper.as_os_str())?;
    fsconfig_set_string(&context, "workdir", config.work.as_os_str())?;
    fsconfig_create(&context)?;
    let mounted = fsmount(&context, FsMountFlags::FSMOUNT_CLOEXEC, MountAttrFlags::empty())?;
    move_mount(&mounted, "", CWD, config.rootfs, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)
}

/// Opens a path as the container would see it, never outside its root.
pub(crate) fn open_inside(root: &Path, path: &str, flags: OFlags) -> rustix::io::Result<fs::File> {
    open_in(open_root(root)?, Path::new(path), flags).map(fs::File::from)
}

/// Creates a directory and its parents, never outside the root. Symlinks may refer to missing directories.
pub(super) fn make_dir_inside(root: &Path, path: &str) -> Result<(), ShimError> {
    let mut done = String::new();
    for part in targets::resolve(root, Path::new(path)).components() {
        let Component::Normal(name) = part else { continue };
        let parent = if done.is_empty() { "/".to_owned() } else { done.clone() };
        done = format!("{done}/{}", name.to_string_lossy());
        if open_inside(root, &done, OFlags::PATH).is_ok() {
            continue;
        }
        let made = open_inside(root, &parent, OFlags::PATH | OFlags::DIRECTORY)
            .and_then(|dir| rustix::fs::mkdirat(&dir, name, Mode::from_raw_mode(0o755)));
        made.map_err(|e| ShimError::new(&format!("create the directory {path}"), e))?;
    }
    Ok(())
}

/// Returns the directory that a container gets of a volume: the whole volume or a part of it.
fn mounted<'a>(config: &'a ShimConfig, volume: &'a CopyUp) -> &'a Path {
    let is_mounted = |part: &&PartMount| {
        let mut mounts = config.spec["mounts"].as_array().into_iter().flatten();
        part.root == volume.volume
            && mounts.any(|mount| {
                mount["destination"] == volume.target.as_str()
                    && mount["source"].as_str().map(Path::new) == Some(part.at.as_path())
            })
    };
    config.parts.iter().find(is_mounted).map_or(&volume.volume, |part| &part.at)
}

/// Copies the image's files at `target` to the directory of a volume if it is empty. A running container may have the same volume, so
/// everything happens through open directories.
fn copy_up(root: &Path, target: &str, volume: &Path) -> Result<(), ShimError> {
    let fail = |e: std::io::Error| ShimError::new(&format!("copy the image's {target} to its volume"), e);
    // A part of a volume may be a file.
    if !volume.is_dir() {
        return Ok(());
    }
    let Ok(source) = open_inside(root, target, OFlags::PATH | OFlags::DIRECTORY) else { return Ok(()) };
    let volume = open_inside(volume, "", OFlags::RDONLY | OFlags::DIRECTORY).map_err(|e| fail(e.into()))?;
    let is_entry = |entry: rustix::io::Result<DirEntry>| entry.is_ok_and(|e| !matches!(e.file_name().to_bytes(), b"." | b".."));
    if Dir::read_from(&volume).map_err(|e| fail(e.into()))?.any(is_entry) {
        return Ok(());
    }
    let meta = source.metadata().map_err(fail)?;
    fchown(&volume, Some(meta.uid()), Some(meta.gid())).map_err(fail)?;
    volume.set_permissions(fs::Permissions::from_mode(meta.mode() & 0o7777)).map_err(fail)?;
    copy_contents(source.into(), volume.into(), &TreeCopyOptions::default(), &|_, _| Choice::Take).map_err(fail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_volumes_get_the_files_of_the_image() {
        let scratch = tempfile::tempdir().unwrap();
        let at = |path: &str| scratch.path().join(path);
        fs::create_dir_all(at("root/data/deep")).unwrap();
        fs::create_dir(at("volume")).unwrap();
        fs::write(at("root/data/deep/file"), "image").unwrap();
        fs::set_permissions(at("root/data"), fs::Permissions::from_mode(0o1750)).unwrap();
        copy_up(&at("root"), "/data", &at("volume")).unwrap();
        assert_eq!(fs::read_to_string(at("volume/deep/file")).unwrap(), "image");
        assert_eq!(at("volume").metadata().unwrap().mode() & 0o7777, 0o1750);
        fs::write(at("root/data/new"), "image").unwrap();
        copy_up(&at("root"), "/data", &at("volume")).unwrap();
        assert!(!at("volume/new").exists(), "the volume was not empty");
        copy_up(&at("root"), "/missing", &at("volume")).unwrap();
    }

    #[test]
    fn only_short_and_plain_paths_are_passed_as_one_string() {
        let options = |layer: &str, count: usize| {
            let (lower, path) = (vec![PathBuf::from(layer); count], Path::new("/u"));
            options(&RootfsLayers { lower: &lower, upper: path, work: path, rootfs: path }).map(|o| o.into_string().unwrap())
        };
        assert_eq!(options("/a", 2).as_deref(), Some("lowerdir=/a:/a,upperdir=/u,workdir=/u"));
        assert_eq!(options("/a:b", 1), None);
        assert_eq!(options("/a,b", 1), None);
        assert!(options("/a", 1000).is_some() && options("/a", 1400).is_none());
    }
}

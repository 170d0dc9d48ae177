//! The mounts of a container: volumes, host directories, images, and the mounts of other containers.

use std::path::{Path, PathBuf};

use skep_archive::mounts::{self, MountEntry};
use skep_host_api::shim::{FilesMount, PartMount};
use skep_types::container::{ContainerConfig, CreateContainer, HostConfig, MountPoint};
use skep_types::path;
use skep_types::spec::{Mount, MountKind};

use super::{Container, docker_paths};
use crate::Engine;
use crate::error::{Code, Result, internal, invalid};
use crate::volumes::VolumeParameters;

/// Values of `propagation`, without the prefix `r`.
const PROPAGATIONS: [&str; 3] = ["private", "slave", "shared"];

/// The mounts of a new container.
#[derive(Default)]
pub(super) struct Mounts {
    pub(super) points: Vec<MountPoint>,
    /// Value for [`super::ContainerRecord::copy_up`].
    pub(super) copy_up: Vec<(PathBuf, String)>,
    /// Value for [`super::ContainerRecord::driven_copies`].
    pub(super) driven_copies: Vec<String>,
}

impl Engine {
    /// Determines the container's mounts and creates missing volumes.
    pub(super) async fn mounts(&self, request: &CreateContainer, config: &ContainerConfig) -> Result<Mounts> {
        let mut out = Mounts::default();
        for bind in &request.host.binds {
            let bind = Bind::parse(bind)?;
            let point = self.bind(&bind, request, &mut out).await?;
            out.points.push(point);
        }
        for mount in &request.host.mounts {
            let point = self.mount(mount, request, &mut out).await?;
            out.points.push(point);
        }
        for (index, point) in out.points.iter().enumerate() {
            if out.points[..index].iter().any(|p| p.destination == point.destination) {
                return Err(invalid(format!("Duplicate mount point: {}", point.destination)));
            }
        }
        let has_tmpfs = |target: &str| request.host.tmpfs.keys().any(|path| path::clean(path) == target);
        for point in self.inherited(&request.host)? {
            // The container's own mounts take precedence.
            if !has_tmpfs(&point.destination) && !out.points.iter().any(|p| p.destination == point.destination) {
                out.points.push(point);
            }
        }
        for target in &config.volumes {
            let destination = path::clean(target);
            if !has_tmpfs(&destination) && !out.points.iter().any(|p| p.destination == destination) {
                let (name, driver) = (crate::random_hex::<32>()?, request.host.volume_driver.clone());
                let new = VolumeParameters {
                    name,
                    driver,
                    labels: request.volume_labels.clone(),
                    anonymous: true,
                    ..VolumeParameters::default()
                };
                let point = self.volume_mount(new, target, true, true, &mut out).await?;
                out.points.push(point);
            }
        }
        Ok(out)
    }

    /// Returns the mount for a volume, which it creates if it is missing. `copy` fills an empty volume with the image's files.
    async fn volume_mount(
        &self,
        new: VolumeParameters,
        target: &str,
        rw: bool,
        copy: bool,
        out: &mut Mounts,
    ) -> Result<MountPoint> {
        let is_named = !new.anonymous;
        let info = self.create_volume(new).await.map_err(|e| match e.code {
            // Clients would interpret a 404 as a missing image and pull it. For anonymous volumes, libraries expect Docker's status.
            Code::NotFound if is_named => invalid(e.message),
            _ => e,
        })?;
        let (source, destination) = (info.mountpoint.clone(), path::clean(target));
        match (copy, info.driver()) {
            (true, "local") => out.copy_up.push((source.clone().into(), destination.clone())),
            // The plugin reports the mount point only when the container starts.
            (true, _) => out.driven_copies.push(destination.clone()),
            (false, _) => {}
        }
        // As in Docker, local volumes may be shared with other containers unless an option says otherwise.
        let mode = if info.driver.is_empty() { "z" } else { "" }.to_owned();
        let (kind, name, driver) = ("volume".to_owned(), info.name, info.driver);
        Ok(MountPoint { kind, name, source, destination, rw, driver, mode, ..MountPoint::default() })
    }

    async fn bind(&self, bind: &Bind<'_>, request: &CreateContainer, out: &mut Mounts) -> Result<MountPoint> {
        let (rw, mode) = (!bind.has("ro"), bind.options.to_owned());
        if !bind.source.starts_with('/') {
            let name = bind.source.to_owned();
            let driver = request.host.volume_driver.clone();
            let new = VolumeParameters { name, driver, labels: request.volume_labels.clone(), ..VolumeParameters::default() };
            let point = self.volume_mount(new, bind.target, rw, !bind.has("nocopy"), out).await?;
            return Ok(MountPoint { mode: if mode.is_empty() { point.mode } else { mode }, ..point });
        }
        // `-v` creates a missing source directory, `--mount` does not.
        let source = docker_paths::source(&self.config.data_root, bind.source);
        create_source(&source)?;
        let propagation = self.propagation(bind.propagation().unwrap_or_default(), &source)?;
        let (kind, destination) = ("bind".to_owned(), path::clean(bind.target));
        let shallow_readonly = request.shallow_readonly;
        Ok(MountPoint { kind, source, destination, rw, mode, propagation, shallow_readonly, ..MountPoint::default() })
    }

    async fn mount(&self, mount: &Mount, request: &CreateContainer, out: &mut Mounts) -> Result<MountPoint> {
        let rw = !mount.read_only;
        let destination = path::clean(&mount.target);
        let subpath = mount.subpath.clone();
        match mount.kind {
            MountKind::Bind => {
                let options = &mount.bind;
                let source = docker_paths::source(&self.config.data_root, &mount.source);
                if options.create_source {
                    create_source(&source)?;
                } else if !Path::new(&source).exists() {
                    let text = "invalid mount config for type \"bind\": bind source path does not exist";
                    return Err(invalid(format!("{text}: {}", mount.source)));
                }
                let propagation = self.propagation(&options.propagation, &source)?;
                let shallow_readonly = options.shallow_readonly || request.shallow_readonly && !options.force_readonly;
                let (kind, non_recursive) = ("bind".to_owned(), options.non_recursive);
                let point = MountPoint { kind, source, destination, rw, propagation, ..MountPoint::default() };
                Ok(MountPoint { non_recursive, shallow_readonly, ..point })
            }
            MountKind::Volume => {
                if let Some(part) = self.volumes.missing_part(&mount.source, &subpath) {
                    create_source(&part.to_string_lossy())?;
                }
                let anonymous = mount.source.is_empty();
                let name = if anonymous { crate::random_hex::<32>()? } else { mount.source.clone() };
                let mut labels = mount.volume_labels.clone();
                let options = mount.volume_options.clone();
                labels.extend(request.volume_labels.clone());
                let driver = mount.volume_driver.clone().unwrap_or_default();
                let new = VolumeParameters { name, labels, anonymous, options, driver };
                let point = self.volume_mount(new, &mount.target, rw, !mount.no_copy, out).await?;
                Ok(if self.volumes.is_whole_file(&mount.source, &subpath) { point } else { MountPoint { subpath, ..point } })
            }
            MountKind::Tmpfs => {
                let mode = (mount.tmpfs_mode > 0).then(|| format!("mode={:o}", mount.tmpfs_mode));
                let size = (mount.tmpfs_size > 0).then(|| format!("size={}", mount.tmpfs_size));
                let options = mode.into_iter().chain(size).chain(mount.tmpfs_options.iter().cloned());
                let (kind, source) = ("tmpfs".to_owned(), options.collect::<Vec<_>>().join(","));
                Ok(MountPoint { kind, source, destination, rw, ..MountPoint::default() })
            }
            MountKind::Image => {
                if skep_types::program::reaches_host(&mount.source) {
                    return Err(invalid(format!("cannot mount {} as an image: use a bind mount", mount.source)));
                }
                // Clients would pull the container's own image again after a 404.
                let image = self.images.image(&mount.source).map_err(|e| invalid(e.message))?;
                let (kind, name) = ("image".to_owned(), mount.source.clone());
                Ok(MountPoint { kind, name, source: image.id, destination, rw, subpath, ..MountPoint::default() })
            }
        }
    }

    /// Returns the mounts of the containers that `--volumes-from` names.
    fn inherited(&self, host: &HostConfig) -> Result<Vec<MountPoint>> {
        let mut out: Vec<MountPoint> = Vec::new();
        for text in &host.sharing.volumes_from {
            let (name, options) = text.split_once(':').unwrap_or((text, ""));
            if name.is_empty() {
                return Err(invalid("volumes-from specification cannot be an empty string"));
            }
            if !options.split(',').all(|o| o.is_empty() || is_common_option(o)) {
                return Err(invalid(format!("invalid mode: {options}")));
            }
            let is_readonly = options.split(',').any(|o| o == "ro");
            // Clients would interpret a 404 as a missing image and pull it.
            let other = self.find(name).map_err(|e| invalid(e.message))?;
            for point in other.info().mounts {
                out.retain(|p| p.destination != point.destination);
                out.push(MountPoint { rw: point.rw && !is_readonly, ..point });
            }
        }
        Ok(out)
    }

    /// True if a directory of the host may contain mounts of the engine itself.
    fn has_own_mounts(&self, source: &str) -> bool {
        overlap(&self.config.data_root, source) || overlap(&self.config.exec_root, source)
    }

    /// Returns the propagation of a bind mount.
    fn propagation(&self, given: &str, source: &str) -> Result<String> {
        propagation(self.has_own_mounts(source), overlap(&self.config.data_root, source), given, source)
    }

    /// Checks that the host shares its mounts with the bind mounts that request it.
    pub(super) fn check_propagation(&self, mounts: &[MountPoint]) -> Result<()> {
        // The engine's own choice works with every mount.
        let is_own_choice = |m: &MountPoint| m.propagation == "rslave" && self.has_own_mounts(&m.source);
        let is_chosen = |m: &&MountPoint| !m.propagation.is_empty() && !is_own_choice(m);
        let mut chosen = mounts.iter().filter(|m| m.kind == "bind").filter(is_chosen).peekable();
        if chosen.peek().is_none() {
            return Ok(());
        }
        let table = mounts::of("self").map_err(|e| internal("read the mounts of this host", e))?;
        chosen.try_for_each(|m| {
            let source = std::fs::canonicalize(&m.source).unwrap_or_else(|_| PathBuf::from(&m.source));
            check_shared(&table, &source, &m.propagation).map_err(invalid)
        })
    }

    /// Returns what the shim must provide as sources of mounts: images and parts of volumes. Sets `source` of these mounts.
    pub(super) fn provided(
        &self,
        container: &Container,
        mounts: &mut [MountPoint],
    ) -> Result<(Vec<FilesMount>, Vec<PartMount>)> {
        let (mut trees, mut parts) = (Vec::new(), Vec::new());
        for (index, mount) in mounts.iter_mut().enumerate() {
            let dir = container.dir.join("sources").join(index.to_string());
            let path = mount.subpath.clone();
            let source = if mount.kind == "image" {
                let lower = self.images.lower(&mount.source)?;
                let source = dir.join(FilesMount::SOURCE);
                trees.push(FilesMount { lower, path, dir });
                source
            } else if !path.is_empty() {
                parts.push(PartMount { root: mount.source.clone().into(), path, at: dir.clone() });
                dir
            } else {
                continue;
            };
            mount.source = source.display().to_string();
        }
        Ok((trees, parts))
    }
}

fn create_source(source: &str) -> Result<()> {
    std::fs::create_dir_all(source)
        .or_else(|e| if Path::new(source).exists() { Ok(()) } else { Err(e) })
        .map_err(|e| internal(&format!("make bind source {source}"), e))
}

/// True if one directory contains the other.
fn overlap(own: &Path, source: &str) -> bool {
    own.starts_with(source) || Path::new(source).starts_with(own)
}

/// Returns the propagation of a bind mount. A copy of the engine's own mounts must not keep them alive when they are removed on the host.
/// Like Docker, the engine insists on this only for its data directory.
fn propagation(has_own_mounts: bool, has_data: bool, given: &str, source: &str) -> Result<String> {
    match given {
        "" if has_own_mounts => Ok("rslave".to_owned()),
        "" | "rslave" | "rshared" => Ok(given.to_owned()),
        _ if !has_data => Ok(given.to_owned()),
        _ => Err(invalid(format!(
            "invalid mount config: must use either propagation mode \"rslave\" or \"rshared\" when mount source is within the daemon \
             root, bind mount source: {source:?}, propagation: {given:?}"
        ))),
    }
}

/// Checks that the mount with `source` has the propagation that a bind mount needs. `table` is the kernel's list of mounts. The
/// error texts are Docker's.
fn check_shared(table: &[MountEntry], source: &Path, expected: &str) -> std::result::Result<(), String> {
    // Of several mounts on one directory, this takes the last, which hides the others.
    let above = table.iter().filter(|mount| source.starts_with(&mount.point));
    let Some(mount) = above.max_by_key(|mount| mount.point.as_os_str().len()) else { return Ok(()) };
    let name = match expected.trim_start_matches('r') {
        "shared" if !mount.is_shared => "shared",
        "slave" if !mount.is_shared && !mount.is_slave => "shared or slave",
        _ => return Ok(()),
    };
    Err(format!("path {} is mounted on {} but it is not a {name} mount", source.display(), mount.point.display()))
}

/// A value of `-v`: `source:target[:options]`.
#[derive(Debug)]
struct Bind<'a> {
    source: &'a str,
    target: &'a str,
    options: &'a str,
}

impl<'a> Bind<'a> {
    fn parse(text: &'a str) -> Result<Self> {
        let parts: Vec<&str> = text.split(':').collect();
        let bad = || invalid(format!("invalid volume specification: '{text}'"));
        let bind = match parts[..] {
            [source, target] => Self { source, target, options: "" },
            [source, target, options] => Self { source, target, options },
            _ => return Err(bad()),
        };
        if bind.source.is_empty() || is_common_option(bind.target) {
            return Err(bad());
        }
        let is_path = bind.source.starts_with('/');
        let unfit = |why: &str| {
            let kind = if is_path { "bind" } else { "volume" };
            invalid(format!("invalid volume specification: '{text}': invalid mount config for type {kind:?}: {why}"))
        };
        if let Some(why) = target_fault(bind.target) {
            return Err(unfit(&why));
        }
        let known = |option: &str| is_common_option(option) || is_propagation(option) || matches!(option, "nocopy" | "idmap");
        let groups = [&["rw", "ro"][..], &["z", "Z"]];
        let is_repeated = |group: &[&str]| bind.given().filter(|o| group.contains(o)).count() > 1;
        let propagations = bind.given().filter(|o| is_propagation(o)).count();
        if !bind.given().all(known) || groups.into_iter().any(is_repeated) || propagations > 1 {
            return Err(invalid(format!("invalid mode: {}", bind.options)));
        }
        // These options belong to the other type of mount.
        match is_path {
            true if bind.has("nocopy") => Err(unfit("field VolumeOptions must not be specified")),
            false if propagations > 0 => Err(unfit("field BindOptions must not be specified")),
            _ => Ok(bind),
        }
    }

    fn given(&self) -> impl Iterator<Item = &'a str> {
        self.options.split(',').filter(|o| !o.is_empty())
    }

    fn has(&self, option: &str) -> bool {
        self.given().any(|o| o == option)
    }

    fn propagation(&self) -> Option<&'a str> {
        self.given().find(|o| is_propagation(o))
    }
}

/// True for the options that `-v` and `--volumes-from` have in common.
fn is_common_option(option: &str) -> bool {
    matches!(option, "rw" | "ro" | "z" | "Z" | "consistent" | "cached" | "delegated")
}

/// Returns Docker's text for an invalid target of a mount.
fn target_fault(target: &str) -> Option<String> {
    if !target.starts_with('/') {
        return Some(format!("invalid mount path: '{target}' mount path must be absolute"));
    }
    (path::clean(target) == "/").then(|| "invalid specification: destination can't be '/'".to_owned())
}

fn is_propagation(option: &str) -> bool {
    PROPAGATIONS.contains(&option.strip_prefix('r').unwrap_or(option))
}

/// Validates the mounts of a create request.
pub(super) fn check(request: &CreateContainer) -> Result<()> {
    let host = &request.host;
    for mount in &host.mounts {
        if let Err((kind, why)) = check_mount(mount) {
            return Err(invalid(format!("invalid mount config for type {kind:?}: {why}")));
        }
    }
    if let Some(option) = host.tmpfs.values().flat_map(|options| options.split(',')).find(|o| !is_tmpfs_option(o)) {
        let name = option.split('=').next().unwrap_or_default();
        return Err(invalid(format!("invalid tmpfs option {name:?}")));
    }
    let mounts = host.mounts.iter().map(|m| (kind(m), &m.target));
    let others = host.tmpfs.keys().map(|target| ("tmpfs", target)).chain(request.config.volumes.iter().map(|v| ("volume", v)));
    for (kind, target) in mounts.chain(others) {
        if let Some(why) = target_fault(target) {
            return Err(invalid(format!("invalid mount config for type {kind:?}: {why}")));
        }
    }
    Ok(())
}

/// True for the options of `--tmpfs`. With others, the kernel would reject the mount when the container starts.
fn is_tmpfs_option(option: &str) -> bool {
    match option.split_once('=') {
        Some((key, _)) => ["size", "mode", "uid", "gid", "nr_inodes", "nr_blocks", "mpol", "huge"].contains(&key),
        None => {
            let access = ["", "defaults", "ro", "rw", "sync", "async", "dirsync", "remount", "noswap", "inode32", "inode64"];
            let switches = ["suid", "dev", "exec", "mand", "atime", "diratime", "relatime", "strictatime"];
            access.contains(&option)
                || switches.contains(&option.strip_prefix("no").unwrap_or(option))
                || ["bind", "rbind"].contains(&option)
                || is_propagation(option)
        }
    }
}

/// Returns Docker's name for the type of a mount.
fn kind(mount: &Mount) -> &'static str {
    match mount.kind {
        MountKind::Bind => "bind",
        MountKind::Volume => "volume",
        MountKind::Tmpfs => "tmpfs",
        MountKind::Image => "image",
    }
}

/// Returns the type and the fault of an invalid mount.
fn check_mount(mount: &Mount) -> std::result::Result<(), (&'static str, String)> {
    let is_outside = mount.subpath.starts_with('/') || mount.subpath.split('/').any(|part| part == "..");
    let (kind, fault) = match mount.kind {
        MountKind::Bind if !mount.source.starts_with('/') => {
            ("bind", format!("invalid mount path: '{}' mount path must be absolute", mount.source))
        }
        MountKind::Bind if !mount.bind.propagation.is_empty() && !is_propagation(&mount.bind.propagation) => {
            ("bind", format!("invalid propagation mode: {}", mount.bind.propagation))
        }
        MountKind::Bind if mount.bind.shallow_readonly && !mount.read_only => {
            ("bind", "mount is `ReadOnlyNonRecursive` but not `ReadOnly`".to_owned())
        }
        MountKind::Bind if mount.bind.force_readonly && !mount.read_only => {
            ("bind", "mount is `ReadOnlyForceRecursive` but not `ReadOnly`".to_owned())
        }
        MountKind::Tmpfs if !mount.source.is_empty() => ("tmpfs", "field Source must not be specified".to_owned()),
        MountKind::Volume if !mount.subpath.is_empty() && mount.source.is_empty() => {
            ("volume", "must not set Subpath when using anonymous volumes".to_owned())
        }
        MountKind::Volume | MountKind::Image if is_outside => {
            (kind(mount), "subpath must be a relative path within the volume".to_owned())
        }
        _ => return Ok(()),
    };
    Err((kind, fault))
}

#[cfg(test)]
mod tests {
    use skep_types::spec::BindOptions;

    use super::*;

    #[test]
    fn bind_specification_is_parsed_or_rejected() {
        let bind = Bind::parse("/a:/data:ro,rslave").expect("valid");
        assert_eq!((bind.source, bind.target, bind.has("ro"), bind.propagation()), ("/a", "/data", true, Some("rslave")));
        for bad in
            ["/x", "a:b", ":/x", "a:/:ro", "a:/x:rshared", "a:/x:ro:y", "/a:/x:nocopy", "/a:/x:ro,rw", "/a:/x:shared,slave"]
        {
            assert!(Bind::parse(bad).is_err(), "{bad}");
        }
        let text = "invalid volume specification: 'a:b': invalid mount config for type \"volume\": invalid mount path: 'b' mount \
                    path must be absolute";
        assert_eq!(Bind::parse("a:b").expect_err("relative").message, text);
        for (bind, kind, field) in [("v:/x:shared", "volume", "BindOptions"), ("/a:/x:nocopy", "bind", "VolumeOptions")] {
            let text = format!(
                "invalid volume specification: '{bind}': invalid mount config for type {kind:?}: field {field} must not be specified"
            );
            assert_eq!(Bind::parse(bind).expect_err("an option of the other type").message, text);
        }
        assert_eq!(Bind::parse("v:/x:nonsense").expect_err("unknown").message, "invalid mode: nonsense");
        assert_eq!(Bind::parse("/a:ro").expect_err("no target").message, "invalid volume specification: '/a:ro'");
        assert!(Bind::parse("/a:/").expect_err("the root").message.ends_with("destination can't be '/'"));
    }

    #[test]
    fn options_of_tmpfs_are_known() {
        for option in ["", "ro", "noexec", "exec", "size=1m", "mode=1777", "rprivate"] {
            assert!(is_tmpfs_option(option), "{option}");
        }
        assert!(!is_tmpfs_option("nonsense") && !is_tmpfs_option("sizes=1m") && !is_tmpfs_option("size"));
    }

    #[test]
    fn invalid_mounts_are_rejected() {
        let mount = |kind, source: &str| Mount { kind, source: source.to_owned(), target: "/x".to_owned(), ..Mount::default() };
        let error = |mount: &Mount| check_mount(mount).expect_err("invalid").1;
        assert_eq!(check_mount(&mount(MountKind::Bind, "/a")), Ok(()));
        assert_eq!(check_mount(&mount(MountKind::Volume, "a")), Ok(()));
        assert_eq!(error(&mount(MountKind::Bind, "a")), "invalid mount path: 'a' mount path must be absolute");
        assert_eq!(error(&mount(MountKind::Tmpfs, "a")), "field Source must not be specified");
        let bind = BindOptions { shallow_readonly: true, ..BindOptions::default() };
        let shallow = Mount { bind, ..mount(MountKind::Bind, "/a") };
        assert_eq!(error(&shallow), "mount is `ReadOnlyNonRecursive` but not `ReadOnly`");
        let part = |source: &str, path: &str| Mount { subpath: path.to_owned(), ..mount(MountKind::Volume, source) };
        assert_eq!(check_mount(&part("v", "a/b")), Ok(()));
        assert_eq!(error(&part("v", "../b")), "subpath must be a relative path within the volume");
        assert_eq!(error(&Mount { kind: MountKind::Image, ..part("i", "/b") }), error(&part("v", "../b")));
        assert_eq!(error(&part("", "b")), "must not set Subpath when using anonymous volumes");
    }

    #[test]
    fn copies_of_own_mounts_follow_the_host() {
        let of = |has_data, given| propagation(has_data, has_data, given, "/").map_err(|e| e.code);
        assert_eq!((of(true, ""), of(false, "")), (Ok("rslave".to_owned()), Ok(String::new())));
        assert_eq!((of(true, "rshared"), of(false, "private")), (Ok("rshared".to_owned()), Ok("private".to_owned())));
        assert_eq!((of(true, "private"), of(true, "slave")), (Err(Code::InvalidArgument), Err(Code::InvalidArgument)));
        // Only the runtime directory.
        let of = |given| propagation(true, false, given, "/run").map_err(|e| e.code);
        assert_eq!((of(""), of("rprivate")), (Ok("rslave".to_owned()), Ok("rprivate".to_owned())));
    }

    #[test]
    fn propagation_needs_a_shared_mount_on_the_host() {
        let table = "22 1 254:0 / / rw shared:1 - ext4 /dev/vda rw\n\
                     30 22 0:30 / /mnt/a\\040b rw - tmpfs t rw\n31 22 0:31 / /srv rw master:1 - tmpfs t rw\n";
        let check = |source: &str, expected: &str| check_shared(&mounts::parse(table.as_bytes()), Path::new(source), expected);
        assert_eq!(check("/home", "rshared"), Ok(()));
        let text = "path /mnt/a b/c is mounted on /mnt/a b but it is not a shared mount";
        assert_eq!(check("/mnt/a b/c", "shared"), Err(text.to_owned()));
        assert!(check("/mnt/a b", "slave").is_err() && check("/srv/x", "rshared").is_err());
        assert_eq!((check("/srv/x", "rslave"), check("/mnt/a b", "rprivate")), (Ok(()), Ok(())));
    }
}

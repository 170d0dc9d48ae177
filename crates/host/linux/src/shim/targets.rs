//! Targets of mounts in a container's root file system: resolves their symlinks inside the root, and rejects those that
//! would replace files of `/proc`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use nix::sys::statfs::{PROC_SUPER_MAGIC, statfs};
use rustix::fs::{Mode, OFlags, openat, readlinkat};
use serde_json::{Value, json};
use skep_archive::{open_in, open_root};

use super::ShimError;
use super::rootfs::{make_dir_inside, open_inside};

/// Files of `/proc` that may be replaced, as in runc. Programs such as lxcfs adapt them to the container's limits.
const REPLACEABLE: [&str; 10] = [
    "cpuinfo",
    "diskstats",
    "meminfo",
    "stat",
    "swaps",
    "uptime",
    "loadavg",
    "slabinfo",
    "sys/kernel/ns_last_pid",
    "sys/crypto/fips_enabled",
];

/// Resolves the symlinks of an absolute path inside a root. The last parts of the path need not exist.
pub(super) fn resolve(root: &Path, path: &Path) -> PathBuf {
    let resolved = open_root(root).map_err(std::io::Error::from).and_then(|root| skep_archive::resolve(&root, path));
    // A path that cannot be resolved cannot be mounted on either, which then has an error of its own.
    resolved.map_or_else(|_| path.to_owned(), |resolved| Path::new("/").join(resolved))
}

/// Checks the targets of all mounts, and creates those that are symlinks to missing files, which libcontainer does not.
pub(super) fn prepare(root: &Path, spec: &Value) -> Result<(), ShimError> {
    // As in Docker, an image cannot replace these directories. libcontainer would create the links of `/dev` in the
    // directory of the host to which a symlink refers.
    for path in ["dev", "proc", "sys"].map(|name| root.join(name)) {
        if path.is_symlink() {
            let replaced = fs::remove_file(&path).and_then(|()| fs::create_dir(&path));
            replaced.map_err(|e| ShimError::new(&format!("replace {}", path.display()), e))?;
        }
    }
    let mounts = spec["mounts"].as_array().map(Vec::as_slice).unwrap_or_default();
    let targets: Vec<&Path> = mounts.iter().filter_map(|mount| mount["destination"].as_str()).map(Path::new).collect();
    for mount in mounts {
        let target = Path::new(mount["destination"].as_str().unwrap_or_default());
        let resolved = resolve(root, target);
        check(mount, &resolved)?;
        // A mount on a parent directory hides what the image has there.
        let is_hidden = targets.iter().any(|other| *other != target && target.starts_with(other));
        let path = resolved.to_string_lossy();
        if resolved != target && !is_hidden && open_inside(root, &path, OFlags::PATH).is_err() {
            create(root, &resolved, mount).map_err(|e| ShimError::new(&format!("create the mount target {path}"), e.0))?;
        }
    }
    Ok(())
}

/// Gives each tmpfs without a mode that of the image's directory on the same path, or else the kernel's default. The runtime library
/// would take that of the target, even of one that was created for the mount.
pub(super) fn keep_modes(root: &Path, layers: &[PathBuf], spec: &mut Value) {
    for mount in spec["mounts"].as_array_mut().into_iter().flatten().filter(|mount| mount["type"] == "tmpfs") {
        let path = resolve(root, Path::new(mount["destination"].as_str().unwrap_or_default()));
        let open = |layer: &PathBuf| open_inside(layer, &path.to_string_lossy(), OFlags::PATH | OFlags::DIRECTORY).ok();
        let directory = layers.iter().find_map(open).and_then(|directory| directory.metadata().ok());
        let mode = directory.map_or(0o1777, |directory| directory.permissions().mode() & 0o7777);
        let Some(options) = mount["options"].as_array_mut() else { continue };
        if !options.iter().any(|option| option.as_str().is_some_and(|option| option.starts_with("mode="))) {
            options.push(json!(format!("mode={mode:o}")));
        }
    }
}

/// Creates the targets that the root lacks in another directory, which becomes its lowest layer. The writable layer then does not
/// contain them.
pub(super) fn create_in(dir: &Path, root: &Path, spec: &Value) -> Result<(), ShimError> {
    let mounts = spec["mounts"].as_array().map(Vec::as_slice).unwrap_or_default();
    let targets: Vec<&Path> = mounts.iter().filter_map(|mount| mount["destination"].as_str()).map(Path::new).collect();
    for (mount, target) in mounts.iter().zip(&targets) {
        // A mount on a parent directory hides what the image has there.
        if targets.iter().any(|other| other != target && target.starts_with(other)) {
            continue;
        }
        let resolved = resolve(root, target);
        let path = resolved.to_string_lossy();
        if open_inside(root, &path, OFlags::PATH).is_err() && open_inside(dir, &path, OFlags::PATH).is_err() {
            create(dir, &resolved, mount).map_err(|e| ShimError::new(&format!("create the mount target {path}"), e.0))?;
        }
    }
    Ok(())
}

/// Names the reason why a mount is impossible. The runtime library reports only that it failed.
pub(super) fn explain(root: &Path, spec: &Value) -> Option<String> {
    let mounts = spec["mounts"].as_array()?;
    broken_link(root, mounts).or_else(|| mounts.iter().find_map(|mount| other_kind(root, mount)))
}

/// Describes the mount of a directory on a file, or the reverse.
fn other_kind(root: &Path, mount: &Value) -> Option<String> {
    let target = mount["destination"].as_str()?;
    let is_directory = open_inside(root, target, OFlags::PATH).ok()?.metadata().ok()?.is_dir();
    match (mounts_file(mount), is_directory) {
        (false, false) => Some(format!("cannot mount a directory on {target}: not a directory. Choose another target")),
        (true, true) => Some(format!("cannot mount a file on {target}: it is a directory. Add a file name to the target")),
        _ => None,
    }
}

fn mounts_file(mount: &Value) -> bool {
    mount["type"] == "bind" && mount["source"].as_str().is_some_and(|source| !Path::new(source).is_dir())
}

/// Names the symlink of a volume that prevents a mount below it.
fn broken_link(root: &Path, mounts: &[Value]) -> Option<String> {
    let text = |mount: &'_ Value, key: &str| PathBuf::from(mount[key].as_str().unwrap_or_default());
    for target in mounts.iter().map(|mount| text(mount, "destination")) {
        let above = mounts
            .iter()
            .filter(|mount| target.starts_with(text(mount, "destination")) && text(mount, "destination") != target);
        let Some(above) = above.max_by_key(|mount| text(mount, "destination").as_os_str().len()) else { continue };
        let (mut at, Ok(volume)) = (text(above, "destination"), open_root(&text(above, "source"))) else { continue };
        let below = target.strip_prefix(&at).unwrap_or(&target).to_owned();
        let mut parent = PathBuf::new();
        for part in &below {
            let directory = open_in(&volume, &parent, OFlags::PATH | OFlags::DIRECTORY);
            at.push(part);
            parent.push(part);
            if let Ok(link) = directory.and_then(|directory| readlinkat(&directory, part, Vec::new()))
                && open_in(&volume, &parent, OFlags::PATH).is_err()
                && open_inside(root, &link.to_string_lossy(), OFlags::PATH).is_err()
            {
                let link = link.to_string_lossy();
                return Some(format!("create the mount target {}: {} is a symlink to {link}", target.display(), at.display()));
            }
        }
    }
    None
}

/// Rejects mounts on files of `/proc`, through which the runtime confines the container.
pub(super) fn check(mount: &Value, resolved: &Path) -> Result<(), ShimError> {
    let Ok(below) = resolved.strip_prefix("/proc") else { return Ok(()) };
    let target = mount["destination"].as_str().unwrap_or_default();
    let is_proc = || {
        let source = mount["source"].as_str().unwrap_or_default();
        mount["type"] == "proc" || statfs(source).is_ok_and(|fs| fs.filesystem_type() == PROC_SUPER_MAGIC)
    };
    if below.as_os_str().is_empty() {
        return if is_proc() {
            Ok(())
        } else {
            Err(ShimError(format!("{target:?} cannot be mounted because it is not type proc")))
        };
    }
    if REPLACEABLE.iter().any(|file| Path::new(file) == below) {
        Ok(())
    } else {
        Err(ShimError(format!("{target:?} cannot be mounted because it is inside /proc")))
    }
}

/// Creates the target of a mount: a file if a file is mounted, else a directory.
pub(super) fn create(root: &Path, path: &Path, mount: &Value) -> Result<(), ShimError> {
    let make = if mounts_file(mount) { make_file } else { make_dir_inside };
    make(root, &path.to_string_lossy())
}

/// Creates an empty file and its parent directories inside a root, unless the path exists.
pub(super) fn make_file(root: &Path, path: &str) -> Result<(), ShimError> {
    let path = resolve(root, Path::new(path));
    if open_inside(root, &path.to_string_lossy(), OFlags::PATH).is_ok() {
        return Ok(());
    }
    let parent = path.parent().unwrap_or(&path).to_string_lossy();
    make_dir_inside(root, &parent)?;
    let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::CLOEXEC;
    let name = path.file_name().unwrap_or_default();
    open_inside(root, &parent, OFlags::PATH | OFlags::DIRECTORY)
        .and_then(|dir| openat(&dir, name, flags, Mode::from_raw_mode(0o644)))
        .map(drop)
        .map_err(|e| ShimError::new("create a file", e))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    /// A directory that is removed at the end of the test.
    struct Root(PathBuf);

    impl Root {
        fn new(name: &str) -> Self {
            let path = std::env::temp_dir().join(format!("skep-targets-{name}-{}", std::process::id()));
            fs::create_dir_all(path.join("dir")).expect("a directory");
            Self(path)
        }

        fn link(&self, path: &str, target: &str) {
            symlink(target, self.0.join(path)).expect("a symlink");
        }
    }

    impl Drop for Root {
        fn drop(&mut self) {
            let _ = fs::remove_dir_all(&self.0);
        }
    }

    #[test]
    fn symlinks_are_resolved_inside_the_root() {
        let root = Root::new("resolve");
        root.link("absolute", "/dir/../missing");
        root.link("dir/relative", "../../../absolute/deep");
        root.link("endless", "endless");
        let resolved = |path: &str| resolve(&root.0, Path::new(path)).display().to_string();
        assert_eq!(resolved("/dir/relative/./x/"), "/missing/deep/x");
        assert_eq!(resolved("/../dir"), "/dir");
        assert_eq!(resolved("/endless"), "/endless");
    }

    #[test]
    fn mounts_on_proc_are_rejected_as_in_runc() {
        let root = Root::new("proc");
        root.link("hidden", "/dir/../proc");
        root.link("dev", "/tmp");
        let mount = |kind: &str, source: &str, target: &str| {
            let spec = json!({"mounts": [{"type": kind, "source": source, "destination": target}]});
            prepare(&root.0, &spec).map_err(|e| e.0)
        };
        assert_eq!(mount("proc", "proc", "/proc"), Ok(()));
        assert!(root.0.join("dev").is_dir() && !root.0.join("dev").is_symlink());
        assert_eq!(mount("bind", "/proc", "/proc"), Ok(()));
        assert_eq!(mount("bind", "/etc/hostname", "/proc/uptime"), Ok(()));
        assert_eq!(mount("bind", "/etc", "/process"), Ok(()));
        for target in ["/proc", "/hidden"] {
            let text = format!("{target:?} cannot be mounted because it is not type proc");
            assert_eq!(mount("bind", "/etc", target), Err(text));
        }
        for target in ["/proc/self", "/proc/sys", "/hidden/1"] {
            let text = format!("{target:?} cannot be mounted because it is inside /proc");
            assert_eq!(mount("tmpfs", "tmpfs", target), Err(text));
        }
    }

    #[test]
    fn tmpfs_takes_mode_from_the_image() {
        let root = Root::new("modes");
        fs::set_permissions(root.0.join("dir"), fs::Permissions::from_mode(0o750)).expect("changed");
        let tmpfs = |target: &str, options: Value| json!({"type": "tmpfs", "destination": target, "options": options});
        let mut spec = json!({"mounts": [
            tmpfs("/dir", json!(["nosuid"])), tmpfs("/dir", json!(["mode=700"])), tmpfs("/new", json!([])),
        ]});
        keep_modes(&root.0, std::slice::from_ref(&root.0), &mut spec);
        let options: Vec<&Value> = spec["mounts"].as_array().expect("a list").iter().map(|mount| &mount["options"]).collect();
        assert_eq!(options, [&json!(["nosuid", "mode=750"]), &json!(["mode=700"]), &json!(["mode=1777"])]);
    }

    #[test]
    fn targets_of_symlinks_are_created() {
        let root = Root::new("create");
        root.link("data", "/new/data");
        root.link("file", "new/file");
        let spec = json!({"mounts": [
            {"type": "tmpfs", "source": "tmpfs", "destination": "/data"},
            {"type": "bind", "source": "/dev/null", "destination": "/file"},
            {"type": "tmpfs", "source": "tmpfs", "destination": "/plain"},
        ]});
        prepare(&root.0, &spec).expect("prepared");
        assert!(root.0.join("new/data").is_dir() && root.0.join("new/file").is_file() && !root.0.join("plain").exists());
    }

    #[test]
    fn dangling_link_above_a_mount_target_is_named() {
        let (root, volume) = (Root::new("above"), Root::new("dangling"));
        volume.link("dir/out", "/nowhere");
        volume.link("in", "dir");
        volume.link("image", "/dir");
        let spec = |target: &str| {
            json!({"mounts": [
                {"type": "bind", "source": volume.0, "destination": "/v"},
                {"type": "bind", "source": "/etc", "destination": target},
            ]})
        };
        assert_eq!(explain(&root.0, &spec("/v/in/x")), None);
        assert_eq!(explain(&root.0, &spec("/v/image/x")), None);
        let text = "create the mount target /v/in/out/x: /v/in/out is a symlink to /nowhere";
        assert_eq!(explain(&root.0, &spec("/v/in/out/x")).as_deref(), Some(text));
    }

    #[test]
    fn missing_targets_are_created_apart_from_the_root() {
        let (root, apart) = (Root::new("root"), Root::new("apart"));
        root.link("run", "/var/run");
        let spec = json!({"mounts": [
            {"type": "tmpfs", "source": "tmpfs", "destination": "/dir"},
            {"type": "tmpfs", "source": "tmpfs", "destination": "/dir/hidden"},
            {"type": "bind", "source": "/dev/null", "destination": "/run/secret"},
            {"type": "bind", "source": "/dev/null", "destination": "/run/secret"},
        ]});
        create_in(&apart.0, &root.0, &spec).expect("created");
        assert!(apart.0.join("var/run/secret").is_file() && !apart.0.join("dir/hidden").exists());
        assert!(!root.0.join("var").exists());
    }
}

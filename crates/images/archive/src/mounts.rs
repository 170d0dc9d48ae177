//! The mounts of a process, from `/proc/PID/mountinfo`.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use procfs_core::process::{MountInfo, MountOptFields};

/// The kernel's escapes in paths. The backslash is last, so that it begins no further escape.
const ESCAPES: [(&str, &str); 4] = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];

/// Type of the mount of a volume with a journal. Its source is the directory of its server.
pub const VOLUME_FS: &str = "fuse.skep";
/// Setting this extended attribute of such a mount has the effect that `syncfs` should have. The kernel does not pass that call on.
pub const SYNC_ATTRIBUTE: &str = "trusted.skep.sync";

/// A mount in the namespace of a process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MountEntry {
    /// Numbers of the file system, as `major:minor`.
    pub device: String,
    /// The mounted directory or file, within its file system.
    pub root: PathBuf,
    /// The mount point.
    pub point: PathBuf,
    /// Type of the file system, such as `ext4`.
    pub kind: String,
    /// Its source, such as a device.
    pub source: PathBuf,
    /// Options of the file system, such as `rw` and `name=systemd`.
    pub options: BTreeSet<String>,
    /// True if mounts below it propagate to its peers and back.
    pub is_shared: bool,
    /// True if it receives the mounts of a master.
    pub is_slave: bool,
}

/// Returns the mounts of a process in the kernel's order. `process` is an ID or `self`.
///
/// # Errors
/// Fails if the process has ended, or `/proc` cannot be read.
pub fn of(process: &str) -> io::Result<Vec<MountEntry>> {
    Ok(parse(&std::fs::read(format!("/proc/{process}/mountinfo"))?))
}

/// Returns a mount point of this process below a directory. Its path must have no symlinks.
///
/// # Errors
/// Fails if `/proc` cannot be read.
pub fn first_below(dir: &Path) -> io::Result<Option<PathBuf>> {
    Ok(of("self")?.into_iter().map(|mount| mount.point).find(|point| point.starts_with(dir) && point != dir))
}

/// Parses a table of mounts.
#[must_use]
pub fn parse(table: &[u8]) -> Vec<MountEntry> {
    // The library takes only text, but a path can have any bytes. So each byte passes through it as one character.
    let table: String = table.iter().copied().map(char::from).collect();
    let entry = |info: MountInfo| MountEntry {
        device: info.majmin,
        root: path(&info.root),
        point: path(&info.mount_point.to_string_lossy()),
        kind: info.fs_type,
        source: path(&info.mount_source.unwrap_or_default()),
        options: info.super_options.into_iter().map(option).collect(),
        is_shared: info.opt_fields.iter().any(|field| matches!(field, MountOptFields::Shared(_))),
        is_slave: info.opt_fields.iter().any(|field| matches!(field, MountOptFields::Master(_))),
    };
    table.lines().flat_map(MountInfo::from_line).map(entry).collect()
}

fn option((name, value): (String, Option<String>)) -> String {
    match value {
        Some(value) => format!("{name}={value}"),
        None => name,
    }
}

/// Restores the bytes of a path. The library leaves the escapes in it.
fn path(field: &str) -> PathBuf {
    let plain = ESCAPES.into_iter().fold(field.to_owned(), |text, (escape, character)| text.replace(escape, character));
    OsString::from_vec(plain.chars().flat_map(u8::try_from).collect()).into()
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStrExt;

    use super::*;

    #[test]
    fn paths_may_have_any_bytes() {
        for (field, expected) in [
            (&b"/a\\040b\\011c\\012d\\134e"[..], &b"/a b\tc\nd\\e"[..]),
            (b"/\\134040", b"/\\040"),
            (b"/caf\xe9\x85\r", b"/caf\xe9\x85\r"),
            ("/café".as_bytes(), "/café".as_bytes()),
        ] {
            let mounts = parse(&[b"odd\n1 0 0:1 ", field, b" ", field, b" rw - tmpfs \xff rw\n"].concat());
            let [mount] = &mounts[..] else { panic!("{mounts:?}") };
            assert_eq!([&mount.root, &mount.point].map(|path| path.as_os_str().as_bytes()), [expected; 2]);
        }
    }

    #[test]
    fn fields_are_read() {
        // The source is empty, and a later kernel may add optional fields.
        let mounts = parse(b"32 30 0:28 /a /b rw,nosuid master:3 later:1 - cgroup  rw,name=systemd\n");
        let expected = MountEntry {
            device: "0:28".to_owned(),
            root: "/a".into(),
            point: "/b".into(),
            kind: "cgroup".to_owned(),
            source: PathBuf::new(),
            options: ["rw", "name=systemd"].map(str::to_owned).into(),
            is_shared: false,
            is_slave: true,
        };
        assert_eq!(mounts, [expected]);
    }

    #[test]
    fn own_mounts_are_listed() {
        assert!(of("self").unwrap().iter().any(|mount| mount.kind == "proc" && mount.point.as_os_str() == "/proc"));
    }
}

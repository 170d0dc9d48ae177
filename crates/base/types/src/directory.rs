//! Directories of a host that are volumes. On that host, the files of the volume are in the user's directory. On other nodes, they are in
//! the data root. A single file counts as a directory that has only this file.

use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::OriginId;
use crate::digest::mix;
use crate::path::is_system;

/// Max length of a path in bytes. Nodes report it with each change of their volumes.
pub const MAX_PATH: usize = 512;
/// Max directories that a node reports, for the same reason.
pub const MAX_DIRECTORIES: usize = 250;

/// Returns the name that a volume gets instead of this one if its path is a single file. So every node knows that, also after a recovery.
#[must_use]
pub fn file_volume(name: &str) -> String {
    format!("{name}.file")
}

/// True for a result of [`file_volume`], whose argument ends with the hash of a path.
#[must_use]
pub fn is_file_volume(name: &str) -> bool {
    let hash = name.strip_suffix(".file").and_then(|start| start.get(start.len().checked_sub(8)?..));
    hash.is_some_and(|hash| hash.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// True if a file that begins with these 16 bytes needs no others. SQLite and DuckDB keep committed rows in journals beside a mounted
/// file, so in the container, and an empty file may become such a database.
#[must_use]
pub fn is_whole(start: &[u8]) -> bool {
    !start.is_empty() && !start.starts_with(b"SQLite format 3") && start.get(8..12) != Some(b"DUCK")
}

/// True for an entry that keeps a directory in Git, or that its file system has made. With only these, it has no files.
#[must_use]
pub fn is_placeholder(name: &[u8]) -> bool {
    matches!(name, b".gitignore" | b".gitkeep" | b".keep" | b"lost+found")
}

/// Directories whose whole content belongs to the host.
const OF_HOST: [&str; 11] =
    ["/bin", "/boot", "/etc", "/lib", "/lib64", "/sbin", "/snap", "/usr", "/var/lib/containerd", "/var/lib/docker", "/var/log"];
/// Directories in which the host and its other users keep theirs.
const SHARED: [&str; 10] = ["/home", "/media", "/mnt", "/opt", "/root", "/srv", "/tmp", "/var", "/var/lib", "/var/tmp"];

/// True for a path whose files must never be replaced by those of another node.
#[must_use]
pub fn belongs_to_host(path: &Path) -> bool {
    is_system(path)
        || OF_HOST.iter().any(|own| path.starts_with(own))
        || SHARED.iter().any(|shared| path == Path::new(shared))
        || path.parent() == Some(Path::new("/home"))
}

/// Tells a directory from an earlier one at its path, and from the mount point below it. Numbers of devices change with a reboot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DirectoryId {
    /// Number of its inode.
    pub inode: u64,
    /// Time of its creation in nanoseconds since 1970. 0 if the file system does not store it.
    pub born: u64,
}

impl DirectoryId {
    /// Returns the origin of the files in a directory that has replaced that of a volume.
    #[must_use]
    pub fn origin(self) -> OriginId {
        OriginId(u128::from(mix(self.born ^ mix(self.inode))) << 64 | u128::from(self.inode))
    }
}

/// The directory of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HostDirectory {
    /// Its absolute path.
    pub path: String,
    /// The directory that has the files.
    pub id: DirectoryId,
    /// It is not on the file system of the data root, so files that return to it must be copied while their services are stopped.
    #[serde(default)]
    pub is_on_other_disk: bool,
}

/// The reason why a path cannot be a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Unfit {
    /// It is neither a directory nor a regular file that [has all of its data](is_whole).
    NoDirectory,
    /// It [belongs to its host](belongs_to_host), or contains the data root or the target of backups.
    OfHost,
    /// Its file system is on a server or in memory, or has no lasting inodes.
    FileSystem,
    /// Other file systems are mounted below it.
    HasMounts,
    /// Its path is too long, or leads through a symlink of another user.
    Path,
    /// A mount has options that only bind mounts have.
    MountOptions,
    /// A service that does not move with it has a bind mount of it.
    OtherUser,
    /// It contains the directory of another volume.
    HasVolume,
    /// Other volumes of its services are on another node.
    Separated,
    /// Its node does not answer.
    Node,
    /// Its node has [`MAX_DIRECTORIES`] others.
    TooMany,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_of_the_host_are_no_volumes() {
        for path in ["/", "/etc/nginx", "/var/log/app", "/var/lib", "/home/ann", "/srv/", "/run/app", "/var/lib/docker/volumes"]
        {
            assert!(belongs_to_host(Path::new(path)), "{path}");
        }
        for path in ["/data", "/srv/app", "/home/ann/shop/data", "/var/lib/gitea", "/mnt/disk", "/root/shop/db", "/etcd"] {
            assert!(!belongs_to_host(Path::new(path)), "{path}");
        }
    }
}

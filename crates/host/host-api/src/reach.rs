//! Protocol between the daemon and the helper that accesses the files of containers and builds.
//!
//! The daemon itself never resolves a path inside a container and never opens a file there. A separate process does
//! this, one per call, in its own mount namespace. The helper reads a [`ReachRequest`] from standard input, as JSON after its
//! length (u32, little endian), followed by the archive to unpack. It writes a [`ReachOutcome`] to standard output, as one
//! line of JSON, followed by the requested archive.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use skep_types::container::{MountPoint, PathStat};
use skep_types::usage::FilesystemChange;

use crate::shim::{FilesMount, PartMount, VolumeMount};

/// Max size of a plan in bytes. A plan with several hundred layers and mounts fits.
pub const MAX_PLAN: u32 = 4 << 20;

/// The view of the container's files to use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Root {
    /// Files as the processes of a running container see them, including volumes.
    Running {
        /// True if the container has a user namespace.
        has_userns: bool,
        /// Bundle directory with the shim's socket.
        bundle: PathBuf,
    },
    /// Root filesystem of a running container, without the mounts inside it.
    Own {
        /// True if the container has a user namespace.
        has_userns: bool,
        /// Bundle directory with the shim's socket.
        bundle: PathBuf,
        /// Mount point of the root filesystem in the shim's mount namespace.
        rootfs: PathBuf,
    },
    /// Files as a stopped container would see them. They are mounted for this call only.
    Stopped {
        /// Lower directories, topmost first.
        lower: Vec<PathBuf>,
        /// Writable layer.
        upper: PathBuf,
        /// Work directory of overlayfs.
        work: PathBuf,
        /// Mount point of the root filesystem.
        rootfs: PathBuf,
        /// Volumes and bind mounts of the container.
        mounts: Vec<MountPoint>,
        /// Volumes that are filesystems of their own, such as NFS. They are mounted first.
        filesystems: Vec<VolumeMount>,
        /// Images that are mounted in the container.
        trees: Vec<FilesMount>,
        /// Parts of volumes that are mounted in the container.
        parts: Vec<PartMount>,
        /// True if only the mounts may be written to.
        readonly: bool,
        /// Working directory of the container. It exists from the creation of the container on.
        directory: String,
    },
    /// Read-only files that consist of several layers.
    Layers {
        /// Directories with the layers, topmost first.
        lower: Vec<PathBuf>,
        /// Empty directory for mounting them.
        dir: PathBuf,
    },
    /// The writable layer alone, as stored on disk.
    Layer {
        /// Lower directories, topmost first.
        lower: Vec<PathBuf>,
        /// Writable layer.
        upper: PathBuf,
    },
}

/// The operation to perform.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReachWork {
    /// Return the metadata of a path.
    Stat {
        /// Absolute path in the container.
        path: String,
    },
    /// Send a file or directory as an archive.
    Read {
        /// Absolute path in the container.
        path: String,
    },
    /// Unpack an archive into a directory.
    Write {
        /// Absolute path of the directory.
        path: String,
        /// Fail instead of replacing a directory with a non-directory, or the reverse.
        keep_kinds: bool,
        /// `user[:group]` that will own all unpacked files; `None` keeps the owners of the archive.
        owner: Option<String>,
    },
    /// Send all files. A layer is sent in the format of image layers.
    All,
    /// List the differences between the writable layer and the layers below it.
    Changes,
    /// Count the bytes in the files of the writable layer.
    Size,
    /// Return a digest for each list of files. It does not depend on their times.
    Fingerprints(Vec<Vec<FileSelection>>),
    /// Copy files of other roots.
    Copy(Box<CopyWork>),
    /// Create a directory and its parents if they are missing.
    MakeDir {
        /// Absolute path of the directory.
        path: String,
        /// `user[:group]` that will own the new directories; empty means root.
        owner: String,
    },
    /// Check that the container has a user.
    FindUser {
        /// `user[:group]`, by name or number.
        user: String,
    },
}

/// Files that an instruction of a Dockerfile selects.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FileSelection {
    /// Path below the root, which may contain wildcards. Of a directory, the contents are selected.
    pub pattern: String,
    /// Patterns of excluded files, relative to a selected directory.
    pub excluded: Vec<String>,
    /// Keep the directories in front of the files. If the pattern contains `/./`, only those after it.
    pub parents: bool,
    /// Unpack archives instead of copying them.
    pub unpack: bool,
    /// Name of the copy of a single file in a directory; empty keeps its own.
    #[serde(default)]
    pub name: String,
}

/// Files to copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyWork {
    /// The files, each with the root to which its path belongs.
    pub sources: Vec<(Root, FileSelection)>,
    /// Absolute target. A slash at the end means a directory.
    pub target: String,
    /// `user[:group]` that will own the copies, by name or number; empty keeps the owners.
    pub owner: String,
    /// New permissions, in octal or as in `u+x,go-r`; empty keeps them.
    pub mode: String,
}

/// A request to the helper.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReachRequest {
    /// Files to access.
    pub root: Root,
    /// Operation to perform.
    pub work: ReachWork,
}

/// Class of a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReachRefusal {
    /// The path does not exist.
    Missing,
    /// The path is on a read-only filesystem.
    ReadOnly,
    /// The request is invalid.
    Invalid,
    /// The kernel or the disk reported an error.
    Failed,
}

/// Result of a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReachOutcome {
    /// Metadata of the path. For [`ReachWork::Read`], the archive follows.
    Stat(PathStat),
    /// Differences between the writable layer and the layers below it.
    Changes(Vec<FilesystemChange>),
    /// Number of bytes.
    Size(u64),
    /// Digests of files, as hexadecimal digits, or why there is none.
    Fingerprints(Vec<std::result::Result<String, (ReachRefusal, String)>>),
    /// Success. The archive follows if one was requested.
    Done,
    /// The request failed.
    Refused {
        /// Class of the failure.
        why: ReachRefusal,
        /// Description of the cause.
        message: String,
    },
}

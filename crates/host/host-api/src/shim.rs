//! Protocol between the daemon and the shims: requests, responses and files.
//!
//! Each shim runs one container and outlives the daemon. The daemon starts it with a bundle directory in the exec root,
//! which contains a [`ShimConfig`]. The shim listens on `shim.sock` in the same directory. When the container ends, the
//! shim first writes an [`Exit`] durably to the container's directory, then informs its clients. Frames are
//! length-prefixed, and the protocol has a version, because shims keep running when the daemon is upgraded.

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use skep_types::userns::IdRange;
use skep_types::volume::Filesystem;

/// Version of the protocol. Shims of all releases have this one. A shim runs until its container ends, so it can outlive many upgrades.
pub const PROTOCOL: u32 = 1;
/// File name of the lease in the bundle, which saves a request for each extension. A shim creates it for [`ShimRequest::Lease`], reads it
/// when that lease ends, and removes it before it freezes the container. Its content is [`lease_content`].
pub const LEASE_FILE: &str = "lease";
/// File name of [`ShimConfig`] in the bundle.
pub const CONFIG_FILE: &str = "shim.json";
/// File name of the shim's socket in the bundle.
pub const SOCKET_FILE: &str = "shim.sock";
/// Directory in the bundle that contains the container's secrets and configs.
pub const FILES_DIR: &str = "files";
/// File name of [`Exit`] in the container's directory.
pub const EXIT_FILE: &str = "exit.json";
/// Max size of a frame in bytes. It must hold a chunk of output, or a request with a large environment.
pub const MAX_FRAME: usize = 4 << 20;

/// Type of a frame. On the wire, a frame consists of the length of the body (u32, little endian), the type (one byte)
/// and the body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum FrameKind {
    /// A [`ShimRequest`] or [`Response`] as JSON.
    Message = 1,
    /// Data for standard input.
    Stdin = 2,
    /// End of standard input.
    StdinEnd = 3,
    /// Data from standard output or the terminal.
    Stdout = 4,
    /// Data from standard error.
    Stderr = 5,
}

impl FrameKind {
    /// Returns the frame type for a byte, or `None` if it is unknown.
    #[must_use]
    pub fn of(byte: u8) -> Option<Self> {
        Some(match byte {
            1 => Self::Message,
            2 => Self::Stdin,
            3 => Self::StdinEnd,
            4 => Self::Stdout,
            5 => Self::Stderr,
            _ => return None,
        })
    }
}

/// A volume that is filled with the image's content if it is empty.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyUp {
    /// Directory of the volume on the host.
    pub volume: PathBuf,
    /// Path in the container.
    pub target: String,
}

/// A volume with its own filesystem, such as NFS. The shim mounts it in its own mount namespace, so the kernel removes
/// the mount when the shim ends, even after a crash. Containers that run at the same time share one mount, as if it
/// were mounted on the host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeMount {
    /// Name of the volume.
    pub name: String,
    /// Directory of the volume, which becomes the mount point.
    pub at: PathBuf,
    /// The filesystem to mount.
    pub filesystem: Filesystem,
    /// Bundles of running containers that use the volume. The shim reuses the mount of the first one that responds.
    pub lenders: Vec<PathBuf>,
}

/// Files of an image, or of a build, that are mounted in a container. The container may change them, but the changes are discarded
/// with `dir`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilesMount {
    /// Directories with the files, topmost first.
    pub lower: Vec<PathBuf>,
    /// Path of the requested file or directory among them. Its symlinks cannot lead outside.
    pub path: String,
    /// Directory for this mount, empty at first. The shim provides the requested file or directory as [`FilesMount::SOURCE`] in
    /// it.
    pub dir: PathBuf,
}

impl FilesMount {
    /// Name of the source for a bind mount of the container.
    pub const SOURCE: &str = "source";
}

/// A file or directory in a volume that is mounted instead of the whole volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartMount {
    /// Directory of the volume.
    pub root: PathBuf,
    /// Path in the volume. Its symlinks cannot lead outside.
    pub path: String,
    /// Path at which the shim provides the file or directory as the source of a bind mount.
    pub at: PathBuf,
}

/// Prefix of the error for a volume that cannot be mounted; same text as in Docker.
pub const MOUNT_FAILED: &str = "error while mounting volume ";

/// An OCI runtime of the host that creates a container instead of the built-in one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OciRuntime {
    /// Name or path of the program.
    pub path: PathBuf,
    /// Arguments that precede all others.
    #[serde(default)]
    pub args: Vec<String>,
}

/// Configuration of a shim and its container.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ShimConfig {
    /// Container ID.
    pub id: String,
    /// Lower directories of the root filesystem, topmost first.
    pub lower: Vec<PathBuf>,
    /// Writable layer.
    pub upper: PathBuf,
    /// Work directory of overlayfs, next to `upper`.
    pub work: PathBuf,
    /// Mount point of the root filesystem in the shim's mount namespace.
    pub rootfs: PathBuf,
    /// OCI runtime configuration. The shim adds the numeric user and group, which it looks up in the image's files.
    pub spec: serde_json::Value,
    /// `user[:group]` by name or number; empty means root.
    pub user: String,
    /// Supplementary groups by name or number.
    #[serde(default)]
    pub groups: Vec<String>,
    /// True if the process gets a pseudo-terminal.
    pub tty: bool,
    /// True if standard input is a pipe; otherwise it is `/dev/null`.
    pub open_stdin: bool,
    /// True if standard input is closed when the first client that is attached to it disconnects.
    pub stdin_once: bool,
    /// True if attached clients get the whole output of the first process, however slowly they read.
    #[serde(default)]
    pub waits_for_clients: bool,
    /// The log file. It is written for every log driver except `none`.
    pub log: Option<LogConfig>,
    /// Path of the file for [`Exit`].
    pub exit_file: PathBuf,
    /// True if the exit need not survive the loss of power, because the container is removed then.
    #[serde(default)]
    pub is_transient: bool,
    /// Path of the compiled seccomp filter; `None` if unconfined.
    pub seccomp: Option<PathBuf>,
    /// Effective capabilities, `CAP_…`.
    pub capabilities: Vec<String>,
    /// Volumes that are filled with the image's content if they are empty.
    pub volumes: Vec<CopyUp>,
    /// Volumes that must be mounted before the container's own mounts.
    #[serde(default)]
    pub filesystems: Vec<VolumeMount>,
    /// State directory of the runtime library.
    pub runtime_root: PathBuf,
    /// True if a minimal init process runs as the container's first process.
    #[serde(default)]
    pub init: bool,
    /// Initial size of the terminal: rows, columns.
    #[serde(default)]
    pub console_size: Option<(u16, u16)>,
    /// Files of images and builds, which must be available before the container's own mounts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trees: Vec<FilesMount>,
    /// Parts of volumes, which must also be available.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<PartMount>,
    /// Runtime for the container. `None` means the built-in one. For others, `spec` must be complete except for user, groups and
    /// capabilities.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runtime: Option<OciRuntime>,
    /// Empty directory in which the shim creates missing targets of mounts. They are then not a part of the writable layer. `None`
    /// creates them there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub targets: Option<PathBuf>,
    /// Secrets and configs. The daemon sends their contents on standard input, each after its length (u32, little
    /// endian). The shim stores them on a tmpfs at [`FILES_DIR`] in its own mount namespace.
    #[serde(default)]
    pub files: Vec<StagedFile>,
    /// The container's user namespace. With one, the owners in `files` and `spec` are IDs of the host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub users: Option<UserMapping>,
    /// If set, the root of the host replaces the layers, and the program must be in one of these paths.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_paths: Option<Vec<String>>,
    /// The mounts of its volumes with a journal. `sync` and `syncfs` in the container wait for them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub synced_mounts: Vec<PathBuf>,
}

/// The user namespace of a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserMapping {
    /// Its IDs on the host.
    pub ids: IdRange,
    /// Path of a network namespace that belongs to it.
    pub netns: PathBuf,
    /// Destinations of the bind mounts whose owners are mapped. Layers are always mapped.
    pub mounts: Vec<String>,
}

/// A secret or config that the shim creates for its container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StagedFile {
    /// Path relative to [`FILES_DIR`].
    pub at: PathBuf,
    /// Numeric user ID of the owner.
    pub uid: u32,
    /// Numeric group ID.
    pub gid: u32,
    /// Permission bits.
    pub mode: u32,
}

/// Settings of the log file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogConfig {
    /// Path of the file, which contains one JSON record per line.
    pub path: PathBuf,
    /// Size in bytes at which the file is rotated; 0 disables rotation.
    pub max_size: u64,
    /// Number of files to keep, including the current one; at least 1.
    pub max_files: u32,
    /// Labels and variables that are added to each record, as JSON; may be empty.
    #[serde(default)]
    pub attrs: String,
    /// True if the daemon compresses rotated files.
    #[serde(default)]
    pub packs: bool,
}

/// Exit status of a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct Exit {
    /// Exit code; 128 + n if the process was killed by signal n.
    pub code: i32,
    /// True if the kernel killed a process because of the memory limit.
    pub oom: bool,
    /// Time of the exit in nanoseconds since 1970.
    pub at: i64,
    /// Process ID of the container's first process.
    pub pid: i32,
    /// The shim has sent the signal of [`ShimRequest::KillAt`], so the program has not chosen to end.
    #[serde(default)]
    pub is_interrupted: bool,
}

/// An additional process to run in the container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct ExecRequest {
    /// Exec ID.
    pub id: String,
    /// Program and arguments.
    pub args: Vec<String>,
    /// Complete environment.
    pub env: Vec<String>,
    /// Working directory.
    pub cwd: String,
    /// `user[:group]`; empty means the container's user.
    pub user: String,
    /// True if the process gets a pseudo-terminal.
    pub tty: bool,
    /// True if standard input is a pipe; otherwise it is `/dev/null`.
    pub stdin: bool,
    /// True if the process gets all capabilities.
    pub privileged: bool,
    /// The current value of [`ShimConfig::host_paths`], for a container that has them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub host_paths: Vec<String>,
    /// Initial size of the terminal: rows, columns.
    #[serde(default)]
    pub console_size: Option<(u16, u16)>,
    /// Shims before 0.3.0 and other runtimes treat all values as [`Orphans::Unmanaged`].
    #[serde(default)]
    pub orphans: Orphans,
}

/// The treatment of processes that a program leaves behind. PostgreSQL takes the death of an unknown child for a crash, so those of
/// Skep's own commands must not pass to the container's first process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
pub enum Orphans {
    /// They become children of process 1.
    #[default]
    Unmanaged,
    /// A supervisor kills and reaps them when the program ends.
    Killed,
    /// They keep running below a supervisor, and the exec lasts until the last one ends. All output goes to standard output. If the
    /// program leaves any, standard error gets [`EXIT_MARK`] and one byte with the exit code.
    Kept,
    /// A supervisor kills and reaps them if the program is killed. If it ends on its own, they become children of process 1.
    Released,
}

/// See [`Orphans::Kept`].
pub const EXIT_MARK: &[u8] = b"\0skep-exit\0";

/// A request to a shim. After `Attach` and `Exec`, the connection carries the streams of a process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShimRequest {
    /// Return version and state of the shim.
    Hello,
    /// Run the container's program.
    Start,
    /// Send a signal to the container's first process.
    Kill {
        /// Signal number.
        signal: i32,
    },
    /// Respond when the container has ended.
    Wait,
    /// Stream the output of the container's first process and, optionally, its input.
    Attach {
        /// Accept input from the client.
        stdin: bool,
        /// Send standard output.
        stdout: bool,
        /// Send standard error.
        stderr: bool,
    },
    /// Run an additional process. The shim responds with `Started` or `Failed`, then streams the output, then sends
    /// `Exited`.
    Exec(ExecRequest),
    /// Set the size of a terminal.
    Resize {
        /// Exec ID; `None` for the container's first process.
        exec: Option<String>,
        /// Rows.
        height: u16,
        /// Columns.
        width: u16,
    },
    /// Send a signal to an exec.
    KillExec {
        /// Exec ID.
        exec: String,
        /// Signal number.
        signal: i32,
    },
    /// Freeze the container when its lease ends, unless it is extended before. Shims of earlier releases reject this request and the
    /// next one.
    Lease {
        /// End of the lease; see [`crate::runtime::Runtime::uptime`]. `None` if the container needs none from now on.
        until: Option<Duration>,
        /// True if the daemon has paused the container. A new lease then does not resume it.
        is_paused: bool,
    },
    /// Freeze the container for a short time, or end this time. Fails if the container was not frozen for all of it.
    Freeze {
        /// Time at which the shim resumes the container at the latest. `None` resumes it now.
        until: Option<Duration>,
    },
    /// Send a signal to the container later, unless a [`Lease`](Self::Lease) arrives before.
    KillAt {
        /// Signal number.
        signal: i32,
        /// The time; see [`crate::runtime::Runtime::uptime`].
        at: Duration,
    },
}

/// Returns the content of [`LEASE_FILE`]: the end of the lease in nanoseconds, twice. A read during a write then does not count.
#[must_use]
pub fn lease_content(until: Duration) -> Vec<u8> {
    (until.as_nanos() as u64).to_le_bytes().repeat(2)
}

/// Why a container or an exec could not be started. Determines the exit code and the HTTP status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailureReason {
    /// The program or its working directory does not exist.
    ProgramNotFound,
    /// The program exists, but cannot be executed, or its working directory is a file.
    ProgramNotExecutable,
    /// The user or group does not exist in the image.
    UnknownUser,
    /// A volume could not be mounted.
    VolumeMount,
    /// Any other cause.
    Other,
}

impl FailureReason {
    /// Derives the reason from an error text. Two sources provide nothing else: the runtime library, for errors of the
    /// container's own process, and shims of releases that did not send a reason.
    #[must_use]
    pub fn from_text(message: &str) -> Self {
        if message.starts_with(MOUNT_FAILED) {
            Self::VolumeMount
        } else if message.contains("permission denied") || message.contains("not a directory") {
            Self::ProgramNotExecutable
        } else if message.contains("executable file not found") || message.contains("no such file or directory") {
            Self::ProgramNotFound
        } else if message.contains("unable to find ") {
            Self::UnknownUser
        } else {
            Self::Other
        }
    }
}

/// A response of a shim.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// Response to `Hello`.
    Hello {
        /// [`PROTOCOL`] version of the shim.
        version: u32,
        /// Process ID of the container's first process.
        pid: i32,
        /// True if `Start` has been carried out.
        started: bool,
    },
    /// The request was carried out.
    Done,
    /// A process has started.
    Started {
        /// Process ID on the host.
        pid: i32,
    },
    /// The request failed.
    Failed {
        /// Cause of the failure, for the user.
        message: String,
        /// Why a process could not be started. Missing for other requests and from shims of earlier releases.
        #[serde(default)]
        reason: Option<FailureReason>,
    },
    /// A process has ended.
    Exited(Exit),
}

/// The message that a shim prints on standard output when it has created the container, or failed to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Launch {
    /// The container has been created and waits for `Start`.
    Ready {
        /// Process ID of the container's first process.
        pid: i32,
    },
    /// The container could not be created.
    Failed {
        /// Cause of the failure, for the user.
        message: String,
        /// Class of the failure.
        reason: FailureReason,
    },
}

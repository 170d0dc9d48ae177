//! The steps of a build, as data.

use crate::fault::Warning;
use crate::image::{Platform, RunConfig};
use crate::mode::Mode;

/// The steps of a build and the image that they produce. Each step follows its inputs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Graph {
    /// All steps that the target needs.
    pub steps: Vec<BuildStep>,
    /// Index of the step whose files become the image.
    pub result: usize,
    /// Platform of the image.
    pub platform: Platform,
    /// Defaults for containers of the image.
    pub config: RunConfig,
    /// Author of the image (`MAINTAINER`).
    pub author: String,
    /// Instructions of the target stage, oldest first. The history of the base image precedes them.
    pub history: Vec<HistoryEntry>,
    /// Time in seconds since 1970 for the image and its files (`SOURCE_DATE_EPOCH`). `None` means the time of the build.
    pub epoch: Option<i64>,
    /// Findings about the Dockerfile.
    pub warnings: Vec<Warning>,
    /// Instructions of all needed stages in the order of the file, for clients without BuildKit (`BuildRequest::is_classic`).
    pub listing: Vec<ListedInstruction>,
    /// Build arguments of such a client that no instruction declares.
    pub unused_args: Vec<String>,
}

impl Graph {
    /// True if the client does not use BuildKit.
    #[must_use]
    pub fn is_classic(&self) -> bool {
        !self.listing.is_empty()
    }
}

/// An instruction as Docker's builder without BuildKit lists it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListedInstruction {
    /// The instruction as written.
    pub text: String,
    /// Step that does the work; `None` if the instruction changes only the configuration.
    pub step: Option<usize>,
    /// First and last line in the Dockerfile.
    pub lines: (u32, u32),
    /// For `FROM`: number of instructions that the base image adds. They follow, and clients do not count them.
    pub triggers: usize,
}

/// An instruction in the image's history.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HistoryEntry {
    /// Text as in `docker history`, such as `RUN |1 V=1 /bin/sh -c make # buildkit`.
    pub created_by: String,
    /// Step that produced a layer; `None` if the instruction changed only the configuration.
    pub step: Option<usize>,
}

/// A step that produces files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BuildStep {
    /// Steps that must end before this one. If the step changes files of another one, that is the first.
    pub inputs: Vec<usize>,
    /// The work itself.
    pub work: StepWork,
    /// Everything except the inputs and the contexts' files that determines the result, for the cache key.
    pub recipe: Vec<u8>,
    /// Name for clients, such as `[build 2/5] RUN make`.
    pub name: String,
    /// First and last line in the Dockerfile, starting with 1. `None` for steps that do not come from an instruction.
    pub lines: Option<(u32, u32)>,
    /// The step must not use a cached result.
    pub fresh: bool,
}

/// The work of a step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StepWork {
    /// Provides the files of an image.
    Image(BaseReference),
    /// Provides the files of another build, by its ID.
    Build(String),
    /// Provides an empty file system.
    Scratch,
    /// Runs a program (`RUN`).
    Run(Box<RunStep>),
    /// Copies files (`COPY`, `ADD`).
    Copy(Box<CopyStep>),
    /// Creates a working directory (`WORKDIR`).
    Directory {
        /// Absolute path.
        path: String,
        /// `user[:group]` that owns the directory if it is created; empty means root.
        owner: String,
    },
}

/// An image that a build needs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct BaseReference {
    /// Name as in the Dockerfile, after the expansion of variables.
    pub reference: String,
    /// Platform to choose.
    pub platform: Platform,
}

/// A program to run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RunStep {
    /// Program and arguments, including the shell.
    pub args: Vec<String>,
    /// Complete environment, `KEY=value`, including build arguments.
    pub env: Vec<String>,
    /// `user[:group]`; empty means root.
    pub user: String,
    /// Working directory.
    pub directory: String,
    /// Script from a heredoc with an interpreter line. It is placed at the path in `args[0]`.
    pub script: Option<Vec<u8>>,
    /// Network.
    pub network: StepNetwork,
    /// Host name.
    pub hostname: String,
    /// Additional entries of `/etc/hosts`, as name and address.
    pub hosts: Vec<(String, String)>,
    /// Additional mounts.
    pub mounts: Vec<StepMount>,
    /// Command as written, for error messages.
    pub shown: String,
}

/// Network of a step.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum StepNetwork {
    /// The default bridge.
    #[default]
    Default,
    /// Only a loopback interface.
    None,
    /// The network of the host.
    Host,
}

/// A mount of a `RUN` step (`--mount`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StepMount {
    /// Absolute path in the container.
    pub target: String,
    /// Kind of the mount.
    pub kind: StepMountKind,
}

/// Kind of a mount.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StepMountKind {
    /// Files of a context or of another step.
    Bind {
        /// Where the files are.
        from: FileSource,
        /// Path in the source; empty means its root.
        path: String,
        /// The program may write; its changes are discarded.
        writable: bool,
    },
    /// A directory that later builds use again.
    Cache(CacheMount),
    /// A secret of the client.
    Secret(SecretMount),
    /// The client's SSH agent.
    Ssh(SshMount),
    /// A file system in memory.
    Tmpfs {
        /// Max size in bytes; 0 means no limit.
        size: u64,
    },
}

/// A directory that later builds use again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CacheMount {
    /// Name of the cache.
    pub id: String,
    /// Source of the files with which a new cache is filled, and the path in it.
    pub from: Option<(FileSource, String)>,
    /// How builds that run at the same time share it.
    pub sharing: CacheSharing,
    /// The program may not write.
    pub readonly: bool,
    /// Permission bits, user ID and group ID of a new cache.
    pub owner: (u32, u32, u32),
}

/// How builds that run at the same time share a cache.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum CacheSharing {
    /// All of them use it.
    #[default]
    Shared,
    /// Each build gets its own cache while another build uses the first one.
    Private,
    /// They wait for each other.
    Locked,
}

/// A secret of the client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SecretMount {
    /// Name of the secret.
    pub id: String,
    /// The secret becomes a file at the mount's target.
    pub file: bool,
    /// Environment variable that gets the secret's value.
    pub env: Option<String>,
    /// The step fails if the client does not have the secret.
    pub required: bool,
    /// Permission bits, user ID and group ID of the file.
    pub owner: (u32, u32, u32),
}

/// The client's SSH agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SshMount {
    /// Name of the agent; `default` if there is only one.
    pub id: String,
    /// The step fails if the client offers no agent.
    pub required: bool,
    /// Permission bits, user ID and group ID of the socket.
    pub owner: (u32, u32, u32),
}

/// Where files come from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FileSource {
    /// A directory of the client. The main context has an empty name.
    Context(String),
    /// The result of another step, as an index.
    Step(usize),
}

/// Files to copy.
///
/// It is an error if a source does not exist or if a pattern matches nothing. It is also an error if there are several files
/// and the target neither ends with a slash nor is a directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CopyStep {
    /// The files, in the order of the instruction.
    pub sources: Vec<CopySource>,
    /// Absolute path in the new file system. A slash at the end means a directory.
    pub target: String,
    /// `user[:group]` by name or number; empty means root.
    pub owner: String,
    /// Value of `--chmod`. `None` keeps the permissions.
    pub mode: Option<Mode>,
    /// Patterns of files that are not copied (`--exclude`).
    pub excluded: Vec<String>,
    /// Keeps the directories of the sources (`--parents`).
    pub parents: bool,
    /// Unpacks local archives: the behaviour of `ADD`.
    pub unpack: bool,
}

/// A source of files to copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CopySource {
    /// Files that match a pattern.
    Files {
        /// Where they are.
        from: FileSource,
        /// Pattern as written, which may contain wildcards.
        pattern: String,
    },
    /// A file or Git repository to download (`ADD`).
    Url {
        /// Address.
        url: String,
        /// Expected digest (`--checksum`); may be empty.
        checksum: String,
        /// Keeps the folder `.git` (`--keep-git-dir`).
        keep_git_dir: bool,
        /// Unpacks the file if it is an archive (`--unpack`).
        unpack: bool,
    },
    /// A file from a heredoc.
    Inline {
        /// Name of the file.
        name: String,
        /// Contents.
        data: Vec<u8>,
    },
}

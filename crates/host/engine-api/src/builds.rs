//! Calls on image builds and their cache.

use std::collections::BTreeMap;

use async_trait::async_trait;
use skep_types::Time;
use skep_types::host::RegistryAuth;
use tokio::sync::mpsc;

use crate::{Result, Upload};

/// Image builds.
#[async_trait]
pub trait Builds: Send + Sync + 'static {
    /// Starts a build. `context` is an archive with the files. Errors in the Dockerfile are returned directly, unless the order
    /// wants events; all others are events.
    /// Dropping the receiver cancels the build.
    async fn build(&self, order: BuildOrder, context: Upload) -> Result<mpsc::Receiver<BuildEvent>>;
    /// Cancels a build by the ID that its client gave it.
    async fn cancel(&self, id: &str);
    /// Returns the records of the cache, most recently used first.
    async fn cache(&self) -> Result<Vec<CacheRecord>>;
    /// Removes records that no build uses, and returns them.
    async fn prune(&self, filter: CacheFilter) -> Result<Vec<CacheRecord>>;
}

/// A build to run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BuildOrder {
    /// ID by which the client can cancel the build; may be empty.
    pub id: String,
    /// Names for the image.
    pub names: Vec<String>,
    /// Path of the Dockerfile in the context. Empty means `Dockerfile`.
    pub dockerfile: String,
    /// Address of the context, if the client does not send it.
    pub remote: String,
    /// The client offers the context on its session, not in the request.
    pub files_in_session: bool,
    /// The client expects the rules and the output of Docker's builder without BuildKit.
    pub is_classic: bool,
    /// Stage to build. Empty means the last one.
    pub target: String,
    /// Platform such as `linux/arm64`. Empty means that of the host.
    pub platform: String,
    /// Build arguments. `None` keeps the default.
    pub args: BTreeMap<String, Option<String>>,
    /// Labels of the image.
    pub labels: BTreeMap<String, String>,
    /// Use no cached results.
    pub no_cache: bool,
    /// Stages whose steps use no cached results.
    pub fresh_stages: Vec<String>,
    /// Caches to read, in the form of `--cache-from`.
    pub cache_from: Vec<String>,
    /// Caches to write, in the form of `--cache-to`.
    pub cache_to: Vec<String>,
    /// Additional contexts by name: an image (`docker-image://…`), an address, or `local:FOLDER` with a folder of the archive.
    pub contexts: BTreeMap<String, String>,
    /// The archive has a folder for each context. That of the main one is `context`. The folder `dockerfile` is for a Dockerfile
    /// outside of the main context.
    pub has_folders: bool,
    /// Send the files of the result as events, and store no image.
    pub wants_files: bool,
    /// Errors in the Dockerfile are events like all others.
    pub errors_as_events: bool,
    /// Secrets by ID.
    pub secrets: BTreeMap<String, Vec<u8>>,
    /// Look for newer versions of the base images.
    pub pull: bool,
    /// Network of the steps: `default`, `none` or `host`. Others are in `limits`, under the name `network`.
    pub network: String,
    /// Instructions may choose the network of the host.
    pub allows_host_network: bool,
    /// Additional entries of `/etc/hosts`, as name and address.
    pub hosts: Vec<(String, String)>,
    /// Settings for the containers of the steps, by name, such as `memory`.
    pub limits: Vec<(String, String)>,
    /// Credentials by registry.
    pub credentials: BTreeMap<String, RegistryAuth>,
}

/// An instruction of a Dockerfile.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BuildInstruction {
    /// The instruction as written.
    pub text: String,
    /// Step that does the work; `None` if the instruction changes only the configuration.
    pub step: Option<usize>,
    /// ID of the base image, for `FROM`.
    pub image: String,
    /// First and last line in the Dockerfile.
    pub lines: (u32, u32),
    /// For `FROM`: number of instructions that the base image adds. They follow, and clients do not count them.
    pub triggers: usize,
    /// An earlier build had the same base images and instructions.
    pub is_repeated: bool,
}

/// A change in a build. Steps are identified by a number that is unique in the build.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BuildProgress {
    /// A step has started.
    Started {
        /// Number of the step.
        step: usize,
        /// Digest (`sha256:…`) that identifies the work. Steps of different builds have the same key if they do the same.
        key: String,
        /// Name for clients.
        name: String,
        /// Steps whose results it uses.
        inputs: Vec<usize>,
    },
    /// The work of a step begins, because the cache does not have its result.
    Running {
        /// Number of the step.
        step: usize,
    },
    /// Amount of data that a step has transferred.
    Transferred {
        /// Number of the step.
        step: usize,
        /// Name of the data, such as a layer.
        what: String,
        /// Bytes completed.
        current: u64,
        /// Bytes in total; 0 if unknown.
        total: u64,
    },
    /// Output of a step's program.
    Output {
        /// Number of the step.
        step: usize,
        /// True for standard error.
        stderr: bool,
        /// The bytes as written.
        data: Vec<u8>,
    },
    /// A step has ended.
    Ended {
        /// Number of the step.
        step: usize,
        /// The result came from the cache.
        cached: bool,
        /// Why the step failed; empty if it succeeded.
        error: String,
    },
    /// A problem that does not stop the build.
    Warning {
        /// Rule and explanation.
        message: String,
        /// First and last line in the Dockerfile.
        lines: Option<(u32, u32)>,
        /// Purpose of the rule; may be empty.
        description: &'static str,
        /// Page that explains the rule; may be empty.
        url: String,
    },
}

/// An event of a build.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BuildEvent {
    /// The number of steps is known.
    Planned {
        /// Number of steps.
        steps: usize,
        /// All instructions in their order, for clients without BuildKit.
        instructions: Vec<BuildInstruction>,
        /// Build arguments that no instruction declares, for the same clients.
        unused_args: Vec<String>,
    },
    /// A step has changed, or a warning was found.
    Progress(BuildProgress),
    /// A piece of the archive with the files of the result.
    Files(Vec<u8>),
    /// The image is complete.
    Built {
        /// ID of the image. Empty if none was stored.
        image: String,
    },
    /// The build has failed. This is the last event.
    Failed {
        /// Text for the client.
        message: String,
        /// Exit code of the program that failed.
        code: Option<i32>,
        /// Lines of the Dockerfile to show, as pairs of first and last line.
        lines: Vec<(u32, u32)>,
    },
}

/// Kind of the data in a record of the build cache.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum CacheKind {
    /// The files that a step has changed.
    #[default]
    Step,
    /// A directory that steps share (`RUN --mount=type=cache`).
    Mount,
}

impl CacheKind {
    /// Returns the kind with a name in BuildKit's API.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        [Self::Step, Self::Mount].into_iter().find(|kind| kind.as_str() == name)
    }

    /// Returns the name in BuildKit's API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Step => "regular",
            Self::Mount => "exec.cachemount",
        }
    }
}

/// A record of the build cache.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CacheRecord {
    /// Unique ID.
    pub id: String,
    /// Kind of the data in the record.
    pub kind: CacheKind,
    /// The step, such as `[build 2/5] RUN make`, or the name of the shared directory.
    pub description: String,
    /// Size of the files in bytes.
    pub size: u64,
    /// Time at which the record was created.
    pub created: Time,
    /// Time of the last build that used the record.
    pub used: Time,
    /// Number of builds that used the record.
    pub uses: u64,
    /// A running build uses the record.
    pub in_use: bool,
    /// An image contains the same files, so that removing the record frees no space.
    pub shared: bool,
}

/// Selects records to remove. Records that a running build uses are kept.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CacheFilter {
    /// Also removes records whose files an image contains.
    pub all: bool,
    /// IDs of the records. Empty means all.
    pub ids: Vec<String>,
    /// Kind of the records. `None` means all.
    pub kind: Option<CacheKind>,
    /// Removes only records that no build has used since this time.
    pub unused_since: Option<Time>,
    /// Stops when the cache is not larger than this number of bytes. Records that were not used for the longest time are removed
    /// first.
    pub keep_bytes: u64,
    /// Removes records only while the cache is larger than this number of bytes. 0 means no limit.
    pub max_used: u64,
    /// Removes records only while the disk has fewer free bytes. 0 means no limit.
    pub min_free: u64,
}

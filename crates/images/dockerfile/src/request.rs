//! The client's options, and facts about base images.

use std::collections::{BTreeMap, BTreeSet};

use crate::image::{Platform, RunConfig};
use crate::pattern::Ignore;

/// Options of a build that influence its steps.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BuildRequest {
    /// Stage to build (`--target`). Empty means the last one.
    pub target: String,
    /// Values of `--build-arg`. `None` means an argument without a value, which keeps its default.
    pub args: BTreeMap<String, Option<String>>,
    /// Labels of the image (`--label`).
    pub labels: BTreeMap<String, String>,
    /// Platform to build for. `None` means that of this host, unless the base image has another one.
    pub platform: Option<Platform>,
    /// Platform of this host.
    pub build_platform: Platform,
    /// Steps that must not use cached results.
    pub fresh: Fresh,
    /// Names of additional contexts (`--build-context`). They replace images and stages of the same name.
    pub contexts: BTreeMap<String, NamedContext>,
    /// Default network of `RUN` steps: `default`, `none` or `host`.
    pub network: String,
    /// The client allows `RUN --network=host` (`--allow network.host`).
    pub allows_host_network: bool,
    /// Additional entries of `/etc/hosts` (`--add-host`), as name and address.
    pub hosts: Vec<(String, String)>,
    /// Patterns of `.dockerignore`, for the warning about files that are ignored.
    pub ignored: Ignore,
    /// The client expects the rules of Docker's builder without BuildKit where they differ: `VOLUME` creates its directories for later
    /// steps, and an image needs at least one instruction after `FROM scratch`.
    pub is_classic: bool,
}

/// Source of an additional context.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NamedContext {
    /// A directory of the client, by the name under which the client offers it.
    Local(String),
    /// An image.
    Image(String),
    /// The result of another build.
    Build {
        /// ID of the build.
        id: String,
        /// Platform and configuration of its image.
        image: Box<BaseImage>,
    },
    /// A Git repository or an archive.
    Url(String),
}

/// Steps that must not use cached results.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Fresh {
    /// All steps may use the cache.
    #[default]
    None,
    /// No step may use the cache (`--no-cache`).
    All,
    /// The steps of these stages may not use the cache (`--no-cache-filter`).
    Stages(BTreeSet<String>),
}

/// Facts about a base image that planning needs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BaseImage {
    /// ID of the image.
    pub id: String,
    /// Platform of the image.
    pub platform: Platform,
    /// Defaults for containers, including the triggers of `ONBUILD`.
    pub config: RunConfig,
}

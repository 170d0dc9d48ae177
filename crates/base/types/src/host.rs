//! Images, local networks and logs of a host, as returned by the Engine API.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Time;
use crate::health::HealthConfig;
use crate::net::Subnet;
use crate::spec::Labels;

/// Free space in bytes that the daemon needs for the files of a task and for its own state. A disk with less counts as full.
pub const MIN_FREE_SPACE: u64 = 32 << 20;
/// Free space in bytes that copies, journals and histories leave on a disk, for the tasks and the state of its host.
pub const RESERVE: u64 = 4 * MIN_FREE_SPACE;

/// An image, as `docker images` and `docker image inspect` show it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct ImageInfo {
    /// Digest of the image configuration (`sha256:…`), which Docker uses as image id.
    pub id: String,
    /// Names of the form `repository:tag`.
    pub repo_tags: Vec<String>,
    /// Names of the form `repository@sha256:…`.
    pub repo_digests: Vec<String>,
    /// Time at which the image was built.
    pub created: Time,
    /// Time at which the image last got a name on this host.
    #[serde(default)]
    pub tagged: Time,
    /// Total size of the layers in bytes.
    pub size: u64,
    /// Architecture in Go's notation: `amd64`, `arm64`.
    pub architecture: String,
    /// Operating system: `linux`.
    pub os: String,
    /// Variant of the architecture, such as `v7` of `arm`. Usually empty.
    #[serde(default)]
    pub variant: String,
    /// Manifest of the image.
    #[serde(default)]
    pub manifest: ManifestInfo,
    /// Author from the image configuration.
    pub author: String,
    /// Comment on the last build step, such as that of `docker commit --message`.
    #[serde(default)]
    pub comment: String,
    /// ID of the local image from which `docker commit` created this one. Empty if there is none.
    #[serde(default)]
    pub parent: String,
    /// Entry point (`ENTRYPOINT`).
    pub entrypoint: Vec<String>,
    /// Default arguments (`CMD`).
    pub cmd: Vec<String>,
    /// Environment variables (`ENV`), `KEY=value`.
    pub env: Vec<String>,
    /// Working directory (`WORKDIR`).
    pub working_dir: String,
    /// User (`USER`).
    pub user: String,
    /// Labels (`LABEL`).
    pub labels: Labels,
    /// Exposed ports (`EXPOSE`), `80/tcp`.
    pub exposed_ports: Vec<String>,
    /// Volumes (`VOLUME`).
    pub volumes: Vec<String>,
    /// Stop signal (`STOPSIGNAL`).
    pub stop_signal: String,
    /// Health check (`HEALTHCHECK`).
    #[serde(default)]
    pub health: Option<HealthConfig>,
    /// Instructions for builds on top of the image (`ONBUILD`).
    #[serde(default)]
    pub on_build: Vec<String>,
    /// Shell for commands that are not given as a list (`SHELL`). Empty means `/bin/sh -c`.
    #[serde(default)]
    pub shell: Vec<String>,
    /// Digests of the uncompressed layers, bottom layer first.
    pub layers: Vec<String>,
}

/// Manifest of an image, by which registries identify it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ManifestInfo {
    /// Digest, `sha256:…`.
    pub digest: String,
    /// Media type.
    pub media_type: String,
    /// Size in bytes.
    pub size: u64,
    /// Size in bytes of the manifest, the configuration and the layers as registries store them.
    #[serde(default)]
    pub content: u64,
}

/// A progress message of a pull, push or load, as Docker's clients display it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Progress {
    /// Short digest of the layer. Empty if the message concerns the whole operation.
    pub id: String,
    /// Status text, such as `Downloading`.
    pub status: String,
    /// Bytes completed and bytes in total.
    pub bytes: Option<(u64, u64)>,
    /// Error text if the operation failed. This is always the last message.
    pub error: Option<String>,
    /// Text that clients print unchanged, including its line break. Used by `docker load`.
    pub stream: Option<String>,
}

/// Credentials for a registry, as sent by a client.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RegistryAuth {
    /// User name. Empty for anonymous access.
    pub username: String,
    /// Password.
    pub password: String,
    /// Refresh token that a token server exchanges for access tokens; replaces the password.
    #[serde(default)]
    pub identity_token: String,
    /// Access token for the registry itself.
    #[serde(default)]
    pub registry_token: String,
    /// Program that sent the credentials, as in its header `User-Agent`. Registries log it.
    #[serde(skip)]
    pub client: String,
}

/// An effect of `docker rmi`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Removed {
    /// A name was removed. Contains the name.
    Untagged(String),
    /// An image or layer was deleted. Contains its id.
    Deleted(String),
}

/// Address settings of a network.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Addressing {
    /// IPv4 is enabled. `None` in a request stands for the daemon's default, which is true.
    pub ipv4: Option<bool>,
    /// IPv6 is enabled. `None` in a request stands for the daemon's default, which is false.
    pub ipv6: Option<bool>,
    /// Subnets of both families.
    pub subnets: Vec<Subnet>,
    /// IPAM driver. Empty for the built-in one.
    pub ipam_driver: String,
    /// Options of the IPAM driver.
    pub ipam_options: BTreeMap<String, String>,
}

/// A network of this host.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LocalNetworkInfo {
    /// Id: 64 hexadecimal digits.
    pub id: String,
    /// Name.
    pub name: String,
    /// Driver: `bridge`, `macvlan`, `ipvlan`, `host`, `null`, or the name of a plugin.
    pub driver: String,
    /// Creation time.
    pub created: Time,
    /// Subnets and addresses.
    pub addressing: Addressing,
    /// The network has no connection to the outside.
    pub internal: bool,
    /// The client set `--attachable`. Without effect on local networks.
    pub attachable: bool,
    /// Driver options.
    pub options: BTreeMap<String, String>,
    /// Labels.
    pub labels: Labels,
    /// The network only stores a configuration for other networks (`--config-only`).
    pub config_only: bool,
    /// Name of the network whose configuration this network uses (`--config-from`). Empty if there is none.
    pub config_from: String,
}

/// Selection of log records.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LogOptions {
    /// Include standard output.
    pub stdout: bool,
    /// Include standard error.
    pub stderr: bool,
    /// Continue with new records until the container ends.
    pub follow: bool,
    /// Omit records before this time. RFC 3339 in UTC.
    pub since: Option<String>,
    /// Omit records after this time. RFC 3339 in UTC.
    pub until: Option<String>,
    /// Return only this number of most recent records. `None` means all.
    pub tail: Option<usize>,
}

/// Max size of a log record in bytes, as in Docker. A longer line continues in the next record. A record never ends within a character,
/// so it may be up to three bytes shorter.
pub const MAX_LOG_RECORD: usize = 16 << 10;

/// A log record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogRecord {
    /// True for standard error, false for standard output.
    pub stderr: bool,
    /// Timestamp: RFC 3339 in UTC with nanoseconds.
    pub time: String,
    /// The line, including its line break.
    pub line: String,
    /// Attributes that the log driver's options add: labels, environment variables and the tag.
    #[serde(default)]
    pub attrs: BTreeMap<String, String>,
}

impl LogRecord {
    /// True if the line continues in the next record of the same stream. The last line of a container may have no line break, either.
    #[must_use]
    pub fn continues(&self) -> bool {
        !self.line.ends_with('\n') && self.line.len() + 3 >= MAX_LOG_RECORD
    }
}

/// Returns the free bytes below which a disk is almost full: a tenth of its space, as `df` counts it. A large disk with 20 GiB has room,
/// whatever their share is.
#[must_use]
pub fn low_space(used: u64, free: u64) -> u64 {
    (used.saturating_add(free) / 10).min(20 << 30)
}

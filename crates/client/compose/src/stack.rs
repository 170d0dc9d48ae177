//! Result of converting compose files: request bodies for the Engine API, with gaps that the caller must fill.

use std::collections::BTreeSet;
use std::fmt;

use serde_json::Value;
use skep_types::file::FileKind;

use crate::dependencies::Dependency;
use crate::report::{ComposeWarning, SourcePosition};

/// Returns the labels of services whose value is the name of a secret or config, each with the section that defines such objects.
#[must_use]
pub fn file_labels() -> [(&'static str, &'static str); 4] {
    skep_options::FILE_LABELS.map(|(label, kind)| (label, if kind == FileKind::Secret { "secrets" } else { "configs" }))
}

/// A stack: all objects that are deployed under one name, as JSON for the Engine API.
#[derive(Debug, Clone)]
pub struct Stack {
    /// Name of the stack.
    pub name: String,
    /// Networks that services use, sorted by name.
    pub networks: Vec<StackNetwork>,
    /// External networks that services use, by name, with their position in the file. They must exist with scope
    /// `swarm`, except for the predefined networks `host`, `bridge` and `none`.
    pub external_networks: Vec<(String, SourcePosition)>,
    /// External volumes, by name, with their position in the file.
    pub external_volumes: Vec<(String, SourcePosition)>,
    /// Secrets, sorted by name.
    pub secrets: Vec<Object>,
    /// Configs, sorted by name.
    pub configs: Vec<Object>,
    /// Services, sorted by name.
    pub services: Vec<StackService>,
    /// Warnings about keys that a swarm ignores or treats differently.
    pub warnings: Vec<ComposeWarning>,
}

/// A network of the stack. The caller creates it only if no network with this name exists.
#[derive(Debug, Clone)]
pub struct StackNetwork {
    /// Name in the swarm.
    pub name: String,
    /// Key in the file.
    pub key: String,
    /// Body of `POST /networks/create`.
    pub body: Value,
}

/// A secret or config of the stack.
#[derive(Debug, Clone)]
pub struct Object {
    /// Name in the swarm, without the suffix of a version.
    pub name: String,
    /// Key in the file.
    pub key: String,
    /// Position of the key in the file.
    pub position: SourcePosition,
    /// Body of `POST /secrets/create` or `/configs/create`, without the field `Data`.
    pub body: Value,
    /// Content. `None` if a driver provides it.
    pub data: Option<Data>,
}

impl Object {
    /// Returns the name for this version of the content; see [`crate::version_name`].
    #[must_use]
    pub fn version(&self) -> String {
        self.data.as_ref().map_or_else(|| self.name.clone(), |d| crate::version_name(&self.name, &d.digest))
    }

    /// True if a secret with this name and digest has the same content.
    #[must_use]
    pub fn is_same_secret(&self, name: &str, digest: &str) -> bool {
        self.data.as_ref().is_some_and(|data| crate::convert::secret_digest(name, &data.bytes) == digest)
    }

    /// Returns the complete body of the create request for the given name.
    #[must_use]
    pub fn create_body(&self, name: &str) -> Value {
        use base64::Engine as _;
        let mut body = self.body.clone();
        body["Name"] = Value::String(name.to_owned());
        if let Some(data) = &self.data {
            body["Data"] = Value::String(base64::engine::general_purpose::STANDARD.encode(&data.bytes));
        }
        body
    }
}

/// Content of a secret or config.
#[derive(Clone)]
pub struct Data {
    /// The content itself.
    pub bytes: Vec<u8>,
    /// Hash that identifies the content: 64 hexadecimal digits.
    pub digest: String,
}

impl fmt::Debug for Data {
    /// Omits the content, which may be secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Data({} bytes)", self.bytes.len())
    }
}

/// A service of the stack.
#[derive(Debug, Clone)]
pub struct StackService {
    /// Name in the swarm.
    pub name: String,
    /// Key in the file.
    pub key: String,
    /// Image reference, as written in the file.
    pub image: String,
    /// Position of the key in the file.
    pub position: SourcePosition,
    /// The file sets the number of tasks.
    pub has_replicas: bool,
    /// Services that a deploy must start before this one, by their name in the swarm. Empty for `stack deploy`.
    pub dependencies: Vec<Dependency>,
    /// Number of services in the longest chain of dependencies below this one.
    pub stage: usize,
    /// Sources of bind mounts that the file names by a path relative to the project or the home directory.
    pub relative_paths: BTreeSet<String>,
    /// Sources of bind mounts that the files call writable, although that is the default.
    pub written_paths: BTreeSet<String>,
    /// When the image is looked up in its registry.
    pub pull: PullPolicy,
    /// Body of `POST /services/create`. The caller must replace the network names in `TaskTemplate.Networks[].Target`
    /// by ids, and add ids to the references to secrets and configs, which contain only `SecretName` or `ConfigName`.
    pub body: Value,
}

/// When a deploy looks up an image in its registry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PullPolicy {
    /// At each deploy.
    Always,
    /// Only if the stack does not run an image of this name yet, or the manager has got another one. This is Compose's default.
    Missing,
    /// Never.
    Never,
    /// Never, because the manager has just built the image. Its digest is that of this build.
    Built,
}

impl PullPolicy {
    /// Parses a value of `pull_policy`. A deploy is the only occasion for a pull, so the periodic policies count as `always`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "always" | "daily" | "weekly" | "refresh" | "build" => Some(Self::Always),
            "missing" | "if_not_present" => Some(Self::Missing),
            "never" => Some(Self::Never),
            _ => text.starts_with("every_").then_some(Self::Always),
        }
    }
}

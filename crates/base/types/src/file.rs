//! Secrets and configs: small files that the swarm stores and delivers to tasks. Clients can read the content of a
//! config, but never that of a secret. The content must never appear in logs or error texts.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::object::Meta;
use crate::spec::{EndpointSpec, Labels};
use crate::{FileId, TaskId};

/// Kind of a stored file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum FileKind {
    /// A secret. The API never returns its content.
    Secret,
    /// A config. The API returns its content.
    Config,
}

impl FileKind {
    /// Name in Docker's API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Secret => "secret",
            Self::Config => "config",
        }
    }

    /// Returns the size limit in bytes. A file must be smaller than this.
    #[must_use]
    pub fn limit(self) -> usize {
        match self {
            Self::Secret => 500 * 1024,
            Self::Config => 1000 * 1024,
        }
    }

    /// Returns the path in the container of a file with this target. A relative target is below `/run/secrets` for secrets, and
    /// below `/` for configs. `..` is resolved here, so the path contains none.
    #[must_use]
    pub fn path(self, target: &str) -> String {
        let base = match self {
            Self::Secret if !target.starts_with('/') => "run/secrets/",
            Self::Secret | Self::Config => "",
        };
        let mut parts: Vec<&str> = Vec::new();
        for part in base.split('/').chain(target.split('/')) {
            match part {
                "" | "." => {}
                ".." => drop(parts.pop()),
                part => parts.push(part),
            }
        }
        format!("/{}", parts.join("/"))
    }
}

/// Content of a secret or config. The bytes are shared between copies and hidden in debug output. Serialized as a byte
/// string.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Bytes(pub Arc<[u8]>);

impl fmt::Debug for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Bytes({} hidden)", self.0.len())
    }
}

impl From<Vec<u8>> for Bytes {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes.into())
    }
}

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl<'de> serde::de::Visitor<'de> for Visitor {
            type Value = Bytes;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }
            fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Bytes, E> {
                Ok(Bytes(bytes.into()))
            }
            fn visit_byte_buf<E>(self, bytes: Vec<u8>) -> Result<Bytes, E> {
                Ok(bytes.into())
            }
        }
        d.deserialize_bytes(Visitor)
    }
}

/// Spec of a secret or config. After creation, only the labels can change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileSpec {
    /// Secret or config.
    pub kind: FileKind,
    /// Name, unique within its kind: 1 to 64 characters from `[a-zA-Z0-9-_.]`. The first and last character must be a
    /// letter or digit.
    pub name: String,
    /// Labels.
    #[serde(default)]
    pub labels: Labels,
    /// Content. Empty if a driver provides it.
    pub data: Bytes,
    /// The content is a template (`--template-driver golang`) that each node expands for its tasks.
    #[serde(default)]
    pub template: bool,
    /// Plugin that provides the content of a secret each time a task needs it. `None` if the swarm stores the content
    /// in `data`.
    #[serde(default)]
    pub driver: Option<FileDriver>,
}

/// A secret driver: a plugin that keeps secrets outside of the swarm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileDriver {
    /// Name of the plugin. Every manager must have it.
    pub name: String,
    /// Driver options. They are stored but not sent to the plugin, as in SwarmKit.
    #[serde(default)]
    pub options: BTreeMap<String, String>,
}

/// Request to a secret driver for the content of a secret. It has the same fields as SwarmKit's request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SecretDriverRequest {
    /// Name of the plugin.
    pub driver: String,
    /// Name of the secret.
    pub name: String,
    /// Labels of the secret.
    pub labels: Labels,
    /// Id of the service that the task belongs to.
    pub service_id: String,
    /// Name of the service.
    pub service: String,
    /// Labels of the service.
    pub service_labels: Labels,
    /// Host name from the service's container settings.
    pub hostname: String,
    /// Published ports and endpoint mode of the service.
    pub endpoint: EndpointSpec,
    /// Id of the task.
    pub task_id: String,
    /// Name of the task.
    pub task: String,
    /// Image of the task.
    pub image: String,
    /// Id of the node that runs the task.
    pub node: String,
}

/// Response of a secret driver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SecretDriverResponse {
    /// Content of the secret.
    pub data: Bytes,
    /// The content is valid for this task only. The driver must be called again for every other task.
    pub once: bool,
}

/// A secret or config in the cluster store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredFile {
    /// Id of the secret or config.
    pub id: FileId,
    /// Version and timestamps.
    pub meta: Meta,
    /// Spec from the operator.
    pub spec: FileSpec,
}

impl StoredFile {
    /// True for secrets that the swarm creates for itself. Users cannot see them.
    #[must_use]
    pub fn is_managed(&self) -> bool {
        self.spec.labels.contains_key(crate::site::MANAGED)
    }

    /// Returns the id under which a node stores content that a driver provided for a single task.
    #[must_use]
    pub fn id_for(file: FileId, task: TaskId) -> FileId {
        // Both ids are random, so another pair with the same result is practically impossible.
        FileId(file.0 ^ task.0.rotate_left(64))
    }

    /// Returns the file as the API shows it: secrets without their content.
    #[must_use]
    pub fn shown(self: &Arc<Self>) -> Arc<Self> {
        match self.spec.kind {
            FileKind::Config => self.clone(),
            FileKind::Secret => {
                let spec = FileSpec { data: Bytes::default(), ..self.spec.clone() };
                Arc::new(Self { id: self.id, meta: self.meta, spec })
            }
        }
    }
}

/// Reference from a container to a secret or config.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileRef {
    /// Secret or config.
    pub kind: FileKind,
    /// Id of the secret or config.
    pub id: FileId,
    /// Name of the secret or config.
    pub name: String,
    /// Path in the container; see [`FileKind::path`] for relative paths.
    pub target: String,
    /// Numeric user id of the owner. Default: 0.
    #[serde(default)]
    pub uid: u32,
    /// Numeric group id. Default: 0.
    #[serde(default)]
    pub gid: u32,
    /// File mode.
    pub mode: u32,
}

impl FileRef {
    /// Returns the absolute path in the container.
    #[must_use]
    pub fn path(&self) -> String {
        self.kind.path(&self.target)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_is_resolved_to_absolute_path() {
        let secret = |target| FileKind::Secret.path(target);
        assert_eq!(
            ["x", "a/b", "../x", "/etc/x", "../../../x"].map(secret),
            ["/run/secrets/x", "/run/secrets/a/b", "/run/x", "/etc/x", "/x"]
        );
        assert_eq!(["x", "/etc/./x", ".."].map(|target| FileKind::Config.path(target)), ["/x", "/etc/x", "/"]);
    }

    #[test]
    fn debug_output_hides_secret_content() {
        let spec = FileSpec {
            kind: FileKind::Secret,
            name: "a".into(),
            labels: Labels::new(),
            data: b"hunter2".to_vec().into(),
            template: false,
            driver: None,
        };
        assert!(!format!("{spec:?}").contains("hunter2") && format!("{spec:?}").contains("7 hidden"));
        let stored = Arc::new(StoredFile { id: FileId(1), meta: Meta::default(), spec });
        assert!(stored.shown().spec.data.0.is_empty());
    }

    #[test]
    fn relative_targets_depend_on_the_kind() {
        assert_eq!(FileKind::Secret.path("a/b"), "/run/secrets/a/b");
        assert_eq!(FileKind::Config.path("nginx.conf"), "/nginx.conf");
        assert_eq!(FileKind::Secret.path("/etc/key"), "/etc/key");
    }
}

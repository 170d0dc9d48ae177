//! Small files of one node that tasks read on any node.
//!
//! ```text
//! the file ── the leader reads it ──► a hidden secret ── dispatcher ──► a copy on each node with a task
//! ```
//!
//! The spec keeps its read-only bind mount, and a label of the container names the node. There, tasks mount the file itself if it exists.
//! Other tasks mount the copy, which is rewritten in place, so that they see a change without a restart.

use std::hash::Hasher;

use serde::{Deserialize, Serialize};

use crate::NodeId;
use crate::digest::Fnv;
use crate::file::{Bytes, FileKind, FileSpec, StoredFile};
use crate::site::MANAGED;
use crate::spec::{ContainerSpec, MountKind};

/// Max bytes of a file at a deploy. It is enough for a bundle of all public authorities.
pub const SMALL: u64 = 250_000;
/// Max bytes of a file that has grown since. Each content is an entry of the managers' log, like a config.
pub const MAX_BYTES: u64 = 1_000_000;
/// Start of a container's label with the ID of the node that has a file. The path follows.
const LABEL: &str = "com.skep.file:";
/// Start of the names of the secrets. No user can choose them, because they contain a slash.
const PREFIX: &str = "copy/";

/// A file of a node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct CopiedFile {
    /// The node.
    pub node: NodeId,
    /// Its absolute path.
    pub path: String,
}

impl CopiedFile {
    /// Returns the label of the containers that read it.
    #[must_use]
    pub fn label(&self) -> (String, String) {
        (format!("{LABEL}{}", self.path), self.node.to_string())
    }

    /// Returns the name of the secret with its content. It is also a relative path.
    #[must_use]
    pub fn name(&self) -> String {
        let mut hasher = Fnv::default();
        hasher.write(self.path.as_bytes());
        format!("{PREFIX}{}-{:016x}", self.node, hasher.finish())
    }

    /// Returns that secret.
    #[must_use]
    pub fn secret(&self, FileContent { data, uid, gid, mode }: FileContent) -> FileSpec {
        let labels = [(MANAGED.to_owned(), format!("{uid} {gid} {mode}"))].into();
        FileSpec { kind: FileKind::Secret, name: self.name(), labels, data, template: false, driver: None }
    }
}

/// A file as its node has read it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct FileContent {
    /// Its bytes.
    pub data: Bytes,
    /// Its owner.
    pub uid: u32,
    /// Its group.
    pub gid: u32,
    /// Its permissions.
    pub mode: u32,
}

impl StoredFile {
    /// Returns the node and the content of the file that a secret copies. `None` for other secrets.
    #[must_use]
    pub fn as_copy(&self) -> Option<(NodeId, FileContent)> {
        let (node, _hash) = self.spec.name.strip_prefix(PREFIX)?.split_once('-')?;
        let mut numbers = self.spec.labels.get(MANAGED)?.split(' ').map(|number| number.parse().ok());
        let (uid, gid, mode) = (numbers.next()??, numbers.next()??, numbers.next()??);
        Some((node.parse().ok()?, FileContent { data: self.spec.data.clone(), uid, gid, mode }))
    }
}

impl ContainerSpec {
    /// Returns the files that it reads from one node. A label without its bind mount counts for nothing, so the guards of those apply.
    pub fn copied_files(&self) -> impl Iterator<Item = CopiedFile> {
        self.mounts.iter().filter(|mount| mount.kind == MountKind::Bind && mount.read_only).filter_map(|mount| {
            let node = self.labels.get(&format!("{LABEL}{}", mount.source))?.parse().ok()?;
            Some(CopiedFile { node, path: mount.source.clone() })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::Mount;

    #[test]
    fn label_needs_a_read_only_bind_mount() {
        let file = CopiedFile { node: NodeId(7), path: "/etc/key".to_owned() };
        for (kind, read_only, count) in [(MountKind::Bind, true, 1), (MountKind::Bind, false, 0), (MountKind::Volume, true, 0)]
        {
            let mounts = vec![Mount { kind, read_only, source: file.path.clone(), ..Mount::default() }];
            let container = ContainerSpec { mounts, labels: [file.label()].into(), ..ContainerSpec::default() };
            assert_eq!(container.copied_files().count(), count);
        }
    }
}

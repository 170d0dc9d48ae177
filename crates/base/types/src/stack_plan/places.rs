//! The nodes of a stack's services: the facts that a plan needs for choosing them, and its results. Results name nodes by their host names.

use std::collections::{BTreeMap, BTreeSet};

use crate::NodeId;
use crate::directory::{DirectoryId, Unfit};

/// The places of files that the tables do not have.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FileFacts {
    /// The manager that the client is connected to.
    pub manager: NodeId,
    /// Directory of the project, if that manager has it.
    pub project: Option<String>,
    /// Volumes that get their first files on that manager.
    pub filled: BTreeSet<String>,
    /// The answers of the nodes about paths.
    pub paths: BTreeMap<String, BTreeMap<NodeId, PathFact>>,
    /// The same answers, for a volume: the directory if it exists, or the reason why the path cannot be one.
    pub directories: BTreeMap<(String, NodeId), Result<Option<DirectoryId>, Unfit>>,
    /// The writable paths, each with the name of its volume.
    pub volumes: BTreeMap<String, String>,
}

/// A directory that becomes a volume, or takes the place of its former directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlannedDirectory {
    /// Name of the volume.
    pub volume: String,
    /// The node with the directory.
    pub node: NodeId,
    /// Its path.
    pub path: String,
    /// It is known to have entries.
    pub has_files: bool,
}

/// The answer of a node about a path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PathFact {
    /// It does not exist.
    Missing,
    /// It is a directory without entries.
    Empty,
    /// It is a file, or a directory with entries. Both values are equal on nodes that mount it from the same server.
    Filled {
        /// Number of its inode.
        inode: u64,
        /// Last change of the inode: seconds since 1970, and nanoseconds.
        changed: (i64, i64),
        /// Bytes of a regular file.
        size: Option<u64>,
    },
    /// The request has failed for this reason.
    Failed(String),
}

/// Files that exist on one node only.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeFiles {
    /// A path of the node.
    Path(String),
    /// The volume with this name.
    Volume(String),
}

/// The reason why a service runs on a certain node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PlacementCause {
    /// It is a member of the group of the service with this name.
    Group(String),
    /// Its replicas share a volume.
    SharedVolume,
    /// This node has its files.
    Files(String, Vec<NodeFiles>),
    /// It uses the network or sockets of this node.
    Host(String),
    /// This node opens its ports on loopback addresses, and forwards them to its tasks.
    Loopback(String),
    /// It gets a copy of the file at this path, unless it runs on the node that has it.
    CopiedFile {
        /// The path.
        path: String,
        /// The node.
        node: String,
    },
    /// It uses the engine's socket, with which only managers control the swarm.
    Managers,
    /// This node has the directory with the files of a volume.
    Directory(String, PlannedDirectory),
    /// This path stays a bind mount.
    Bind(String, Unfit),
    /// It gets no standby from the settings of the swarm, for this reason.
    NoStandby(String),
    /// Its standby takes over only on request, for this reason.
    ManualStandby(String),
    /// It gets no backups from the settings of the swarm, for this reason.
    NoBackups(String),
}

/// The reason why a service cannot be deployed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    /// No node meets the constraints of its group.
    NoNodeForGroup {
        /// Keys of the members.
        members: Vec<String>,
        /// The constraints of all of them.
        constraints: Vec<String>,
    },
    /// Its replicas share this volume, and are more than one node may run.
    CrowdedVolume(String),
    /// Its constraints exclude the node on which a volume would get its first files.
    ExcludesNewVolume {
        /// The manager.
        node: String,
        /// Name of the volume.
        volume: String,
    },
    /// The constraints exclude these nodes, which have the files.
    ExcludesFiles(Vec<String>, Vec<NodeFiles>),
    /// Each of these nodes has other files under the same names.
    AmbiguousFiles(Vec<String>, Vec<NodeFiles>),
    /// No node meets the constraints of the services with these keys, which use the same files.
    NoCommonNode(Vec<String>, Vec<NodeFiles>),
    /// A node may have a path, but cannot describe it.
    PathUnknown {
        /// The path.
        path: String,
        /// The node.
        node: String,
        /// The failure of the request. `None` if the node is not ready.
        cause: Option<String>,
    },
}

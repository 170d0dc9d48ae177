//! Journals: the changes of mounted volumes, which their holder streams to the standby while they happen.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::{JournalId, NodeId};

/// Label of the container of a task whose volumes should have a journal.
pub const JOURNAL_LABEL: &str = "com.skep.journal";

/// The time that a stopping container waits for a standby does not count for its grace period, up to this many periods in total.
pub const MAX_GRACE_PERIODS: u32 = 10;

/// The behaviour of a sync call on a mounted volume after it has synced the local disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SyncRule {
    /// It returns, because no standby takes over automatically.
    #[default]
    Alone,
    /// It waits until the standby has synced all earlier changes.
    Wait,
    /// It fails, because the standby has taken over.
    Fail,
}

/// The reason why a volume has periodic copies instead of a journal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeriodicCause {
    /// It is a single file. Editors could not replace one that is mounted.
    File,
    /// It is the directory of a project or of the system, which programs of the host keep open.
    SharedDirectory,
    /// A container has used it since before it needed the mount.
    AwaitsRestart,
    /// The mount has failed for this reason.
    MountFailed(String),
}

impl PeriodicCause {
    /// True for volumes that usually hold code or settings, which no task changes.
    #[must_use]
    pub fn is_static(&self) -> bool {
        matches!(self, Self::File | Self::SharedDirectory)
    }
}

/// A position in a journal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalMark {
    /// The journal.
    pub id: JournalId,
    /// Its volumes.
    pub volumes: Vec<String>,
    /// Number of its bytes before the position.
    pub position: u64,
}

/// Everything that a connection to the node of a standby needs.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalPeer {
    /// The node, whose certificate is checked.
    pub node: NodeId,
    /// Its port for other nodes.
    pub addr: SocketAddr,
    /// Root certificate of the swarm.
    pub root: String,
    /// Certificate of this node.
    pub chain: String,
    /// Private key of this node.
    pub key: String,
}

impl std::fmt::Debug for JournalPeer {
    /// Omits the private key.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "JournalPeer({}, {})", self.node, self.addr)
    }
}

/// A connection that carries journals. Its calls never block: they fail with `WouldBlock` until its descriptor is ready.
#[cfg(unix)]
pub trait JournalStream: std::io::Read + std::io::Write + std::os::fd::AsFd + Send {}

#[cfg(unix)]
impl<T: std::io::Read + std::io::Write + std::os::fd::AsFd + Send> JournalStream for T {}

//! Settings of a member, and the type parameters for the consensus library.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::time::Instant;

use crate::Turns;

/// Maximum size of a proposal in bytes (1.5 MiB). SwarmKit has the same limit for a store transaction.
pub const MAX_PROPOSAL_BYTES: usize = 1_572_864;

/// Settings of a member. The defaults are suitable for managers on one site or on several continents.
#[derive(Debug, Clone)]
pub struct RaftConfig {
    /// Raft id of this member. Every join draws a new random id, and ids are never reused.
    pub id: u64,
    /// Interval of the leader's heartbeats. It is also the time limit for a response, so it must exceed the round-trip
    /// time between members.
    pub heartbeat: Duration,
    /// Minimum election timeout.
    pub election_min: Duration,
    /// Maximum election timeout, and duration of the leader's lease.
    pub election_max: Duration,
    /// Number of log entries after which a snapshot is written.
    pub snapshot_every: u64,
    /// Size of new log entries in bytes after which a snapshot is written at the latest. It also limits the size of older entries
    /// that are kept for slow members.
    pub snapshot_bytes: u64,
    /// Size in bytes at which a segment of the log is closed.
    pub segment_bytes: u64,
    /// Time limit for committing a proposal. After that, it fails with [`crate::ProposeError::NoQuorum`].
    pub propose_timeout: Duration,
    /// Accept members that come back with an older disk, for example from a backup or a virtual machine snapshot. They
    /// receive the missing entries again. Simulations turn this off, because it would hide entries that were
    /// acknowledged before they were on disk.
    pub older_disks: bool,
    /// Moments for heartbeats and other periodic work of this process.
    pub turns: Turns,
}

impl RaftConfig {
    /// Returns the defaults for the member `id`: heartbeats every 250 ms, election timeouts from 300 to 600 ms, and a
    /// snapshot after 10,000 entries or 64 MiB.
    #[must_use]
    pub fn new(id: u64) -> Self {
        Self {
            id,
            // Must exceed the round-trip time around the world. With 100 ms, a leader could not keep managers on two
            // continents.
            heartbeat: Duration::from_millis(250),
            // Members wait for the lease and then for the election timeout. An election therefore starts 0.9 to 1.2 s
            // after the leader's last message, so that short pauses and single lost messages cause no election.
            election_min: Duration::from_millis(300),
            election_max: Duration::from_millis(600),
            snapshot_every: 10_000,
            // Limits the time to read the log at a restart, and the memory for the log.
            snapshot_bytes: 64 * 1024 * 1024,
            // Small segments free disk space early; large ones avoid creating files often.
            segment_bytes: 8 * 1024 * 1024,
            propose_timeout: Duration::from_secs(5),
            older_disks: true,
            turns: Turns::new(Instant::now()),
        }
    }
}

/// Opaque bytes in the log. Serialized as a byte string, not as a list of numbers.
#[derive(Clone, PartialEq, Eq, Default)]
pub(crate) struct Blob(pub(crate) Vec<u8>);

impl fmt::Debug for Blob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl fmt::Display for Blob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        struct V;
        impl serde::de::Visitor<'_> for V {
            type Value = Blob;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a byte string")
            }
            fn visit_bytes<E: serde::de::Error>(self, v: &[u8]) -> Result<Blob, E> {
                Ok(Blob(v.to_vec()))
            }
            fn visit_byte_buf<E: serde::de::Error>(self, v: Vec<u8>) -> Result<Blob, E> {
                Ok(Blob(v))
            }
        }
        d.deserialize_byte_buf(V)
    }
}

/// Node id and address of a member, as stored in the membership.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct NodeInfo {
    pub(crate) node_id: String,
    pub(crate) addr: String,
}

openraft::declare_raft_types!(
    /// Type parameters for the consensus library.
    pub(crate) TypeConfig:
        D = Blob,
        R = Blob,
        NodeId = u64,
        Node = NodeInfo,
        AsyncRuntime = crate::runtime::RaftRuntime,
);

pub(crate) type Entry = openraft::alias::EntryOf<TypeConfig>;
pub(crate) type LogId = openraft::alias::LogIdOf<TypeConfig>;
pub(crate) type Vote = openraft::alias::VoteOf<TypeConfig>;
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;
pub(crate) type Snapshot = openraft::alias::SnapshotOf<TypeConfig, crate::snapshots::Handle>;
pub(crate) type StoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;
pub(crate) type Inner = openraft::Raft<TypeConfig, crate::machine::StateMachineAdapter>;

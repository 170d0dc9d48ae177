//! Members of the group, their state, and the current leader.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::KeyId;

/// Identity and address of a member.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MemberAddress {
    /// Raft id. Every join draws a new random id.
    pub id: u64,
    /// Node id in text form.
    pub node_id: String,
    /// Address of the member's manager port, `host:port`.
    pub addr: String,
}

/// Current leader, as this member sees it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Leadership {
    /// Current term.
    pub term: u64,
    /// The leader, if known.
    pub leader: Option<MemberAddress>,
    /// This member is the leader.
    pub is_leader: bool,
}

/// State of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Identity and address.
    pub peer: MemberAddress,
    /// The member has a vote. If not, it only receives the log.
    pub voter: bool,
    /// The member responded recently. Only the leader knows this; other members report `true`.
    pub reachable: bool,
    /// The member is the leader.
    pub leader: bool,
    /// Index of the last log entry that the member is known to have stored. `None` if there is none, or if it is
    /// unknown; only the leader knows it for other members.
    pub matched: Option<u64>,
}

/// State of the group and of this member.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RaftMetrics {
    /// All members, sorted by raft id.
    pub members: Vec<Member>,
    /// Current term.
    pub term: u64,
    /// Index of the last entry in this member's log; 0 if the log is empty. The lag of a member is the difference to
    /// its `matched`.
    pub last_log: u64,
    /// Index of the last entry that this member knows to be committed; 0 if there is none.
    pub committed: u64,
    /// Index of the last entry that this member has applied; 0 if there is none.
    pub last_applied: u64,
    /// Index of the last entry in this member's snapshot; 0 if there is no snapshot.
    pub snapshot: u64,
    /// Age of the snapshot. `None` if it is from an earlier run of this process.
    pub snapshot_age: Option<Duration>,
    /// Size of the snapshot on disk in bytes.
    pub snapshot_bytes: u64,
    /// Number of log segments on disk.
    pub segments: u64,
    /// Total size of the log segments in bytes.
    pub log_bytes: u64,
    /// Number of bytes that are waiting to be written to disk.
    pub waiting_bytes: u64,
    /// Time since a quorum last acknowledged this leader. `None` on other members.
    pub quorum_ack: Option<Duration>,
    /// Key with which new data is encrypted.
    pub key: Option<KeyId>,
}

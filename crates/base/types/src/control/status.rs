//! State of the managers for operators.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{ClusterId, NodeId, Time};

/// State of the managers, as seen by the manager that responds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct SwarmStatus {
    /// Id of the swarm.
    pub cluster: ClusterId,
    /// Manager that responds.
    pub by: NodeId,
    /// The responding manager is the leader. If no leader can be reached, another manager responds with its own view.
    pub by_leader: bool,
    /// Current raft term.
    pub term: u64,
    /// Index of the last log entry.
    pub last_log: u64,
    /// Index of the last committed log entry.
    pub committed: u64,
    /// Index of the last log entry that the responding manager's snapshot contains. 0 if it has no snapshot.
    pub snapshot: u64,
    /// Age of that snapshot, if known.
    pub snapshot_age: Option<Duration>,
    /// Size of that snapshot on disk, in bytes.
    pub snapshot_bytes: u64,
    /// Size of the responding manager's log on disk, in bytes.
    pub log_bytes: u64,
    /// Current time of the responding manager.
    pub time: Time,
    /// State of each manager.
    pub managers: Vec<ManagerPosition>,
    /// Certificates of all nodes: node id, host name, start and end of the validity.
    pub certificates: Vec<(NodeId, String, Time, Time)>,
    /// The tunnel between the nodes.
    #[serde(default)]
    pub tunnel: crate::underlay::SwarmTunnel,
}

/// Raft state of a manager.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct ManagerPosition {
    /// Node id.
    pub node: NodeId,
    /// Host name of the node.
    pub hostname: String,
    /// Address for connections from other managers, `ip:port`.
    pub addr: String,
    /// Raft id.
    pub raft_id: u64,
    /// The manager is the leader.
    pub leader: bool,
    /// The manager has a vote. A new manager has none until it has caught up with the log.
    pub voter: bool,
    /// The manager is not meant to have a vote.
    #[serde(default)]
    pub observer: bool,
    /// The responding manager can reach this manager.
    pub reachable: bool,
    /// Index of the last log entry that this manager is known to have stored. Only the leader knows this.
    pub matched: Option<u64>,
}

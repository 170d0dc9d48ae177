//! `swarm/status`, `swarm/failures` and `swarm/renew`: the managers, and what depends on single nodes.

use serde::{Deserialize, Serialize};

use crate::data::DataReport;
use crate::recovery::RecoveryReport;

/// The output of `skep swarm status --format json`. Without a leader, it has only the state of the managers.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SwarmReport {
    /// The state of the managers.
    #[serde(flatten)]
    pub status: Status,
    /// The losses if one node failed.
    pub failures: Option<Failures>,
    /// The backup of the stacks.
    pub recovery: Option<RecoveryReport>,
    /// Whether the data are safe.
    pub data: Option<DataReport>,
}

/// The state of the managers.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Status {
    /// ID of the swarm.
    #[serde(rename = "ClusterID")]
    pub cluster_id: String,
    /// The manager that reports.
    #[serde(rename = "NodeID")]
    pub node_id: String,
    /// True if it is the leader. Others know less about the remaining managers.
    pub by_leader: bool,
    /// Its clock.
    pub time: String,
    /// Number of the current election.
    pub term: u64,
    /// Index of the last entry in the log.
    pub last_log: u64,
    /// Index of the last entry that a majority has.
    pub committed: u64,
    /// Numbers of managers.
    pub quorum: Quorum,
    /// The latest snapshot.
    pub snapshot: Snapshot,
    /// Size of the log.
    pub log_bytes: u64,
    /// Encryption of all traffic between nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,
    /// All managers.
    pub managers: Vec<Manager>,
    /// Certificates of nodes.
    pub certificates: Vec<Certificate>,
}

/// The state of the encryption between nodes.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Encryption {
    /// Neither the setting nor the addresses call for it.
    Off,
    /// Some nodes are not ready for it.
    Starting,
    /// Nodes accept no plain packets.
    On,
    /// It is no longer called for, but some nodes still use it.
    Stopping,
}

/// Numbers of the managers that vote.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Quorum {
    /// All of them.
    pub managers: usize,
    /// Their majority.
    pub needed: usize,
    /// Managers that answer.
    pub reachable: usize,
    /// Further failures that leave a majority. Null without a leader.
    pub may_fail: Option<usize>,
}

/// A snapshot of the tables.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Snapshot {
    /// Its last entry. 0 if there is no snapshot.
    pub index: u64,
    /// Null if it is unknown.
    pub age_seconds: Option<u64>,
    /// Its size.
    pub bytes: u64,
}

/// A manager and its position in the log.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Manager {
    /// ID of its node.
    #[serde(rename = "NodeID")]
    pub node_id: String,
    /// Name of its node.
    pub hostname: String,
    /// Address with port.
    pub addr: String,
    /// True for the leader.
    pub leader: bool,
    /// False while it only receives the log.
    pub voter: bool,
    /// True if it is not meant to vote.
    pub observer: bool,
    /// Null if it is unknown.
    pub reachable: Option<bool>,
    /// Its last entry. Only the leader reports it.
    pub matched: Option<u64>,
    /// Number of entries that it lacks.
    pub lag: Option<u64>,
}

/// The certificate of a node.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Certificate {
    /// ID of the node.
    #[serde(rename = "NodeID")]
    pub node_id: String,
    /// Its name.
    pub hostname: String,
    /// Start of the validity.
    pub not_before: String,
    /// End of the validity.
    pub not_after: String,
    /// 0 if it has expired.
    pub seconds_left: u64,
}

/// The request to replace the certificate of this node, and to use new addresses.
#[derive(Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RenewBody {
    /// A token for its role.
    pub join_token: String,
    /// Address of a manager.
    pub remote_addr: String,
    /// New address or interface of this node.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub advertise_addr: String,
}

/// The result of a renewal.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Renewed {
    /// Doubts about the new address.
    pub warnings: Vec<String>,
}

/// The losses of the swarm if one node failed.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Failures {
    /// The nodes whose failure was simulated.
    pub nodes: Vec<NodeLoss>,
    /// Number of nodes beyond the limit.
    pub unchecked: usize,
}

/// The consequences of the failure of one node.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeLoss {
    /// ID of the node.
    #[serde(rename = "NodeID")]
    pub node_id: String,
    /// Its name.
    pub hostname: String,
    /// Empty if all tasks continue elsewhere with their data.
    pub problems: Vec<LossProblem>,
    /// Services that continue on their standbys, each with the changes that it loses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failovers: Vec<String>,
}

/// Something that would no longer work.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct LossProblem {
    /// `quorum`, `relay`, `entry`, `data`, `image`, `backups`, `standby` or `waits`.
    pub kind: String,
    /// Name of the service. Empty if the problem concerns the swarm.
    pub service: String,
    /// The problem in one sentence.
    pub text: String,
    /// A command that prevents it. May be empty.
    pub advice: String,
}

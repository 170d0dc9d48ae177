//! Certificates of nodes: request and answer.

use serde::{Deserialize, Serialize};

use crate::object::Version;
use crate::pace::Pace;
use crate::spec::{Availability, Role};
use crate::{ClusterId, NodeId, Secret, Time};

/// Certificate request of a new node, or of a node that renews its certificate.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CertificateRequest {
    /// Certificate signing request, in PEM format.
    pub csr: String,
    /// Join token. Empty for a renewal.
    pub token: String,
    /// Availability of a new node.
    pub availability: Availability,
    /// Expired certificate chain of the node, in PEM format; the request is signed with its key. Empty if the
    /// certificate is still valid.
    #[serde(default)]
    pub expired: String,
}

/// A certificate with the identity that it grants.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct IssuedCertificate {
    /// Node id.
    pub node: NodeId,
    /// Id of the swarm.
    pub cluster: ClusterId,
    /// Role of the node.
    pub role: Role,
    /// Certificate chain, in PEM format.
    pub chain: String,
    /// Time of issue by the manager's clock. A new node uses it to detect that its own clock is wrong.
    pub issued_at: Time,
    /// Unlock key with which a new manager must encrypt its keys on disk. Empty for workers, and if autolock is off.
    #[serde(default)]
    pub unlock_key: Secret,
    /// Version of the cluster object that contained this unlock key.
    #[serde(default)]
    pub unlock_version: Version,
    /// Pace of the swarm, for the first connection of a new node.
    #[serde(default)]
    pub pace: Pace,
}

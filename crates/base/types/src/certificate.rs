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
    /// The host may have been a node of this swarm before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returning: Option<ReturningHost>,
}

/// A request of a user for a new certificate on a host, which may also have lost contact with its swarm.
#[derive(Debug, Clone, Default)]
pub struct RenewRequest {
    /// A join token for the host's role. Only a worker with an expired certificate needs one.
    pub token: String,
    /// The address of a manager, or an empty text for the known ones.
    pub remote: String,
    /// A new address for this host, with the way in which it was chosen.
    pub advertise: Option<(std::net::Ipv4Addr, crate::control::AdvertiseFrom)>,
}

/// The proof that a host has a key.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ReturningHost {
    /// The digest of the request's key, signed with the key of the host.
    pub proof: String,
    /// Its name. A copy of a machine has the same key, but usually another name.
    pub hostname: String,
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

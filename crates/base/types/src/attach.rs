//! Addresses of standalone containers on overlay networks. A node always requests all addresses that it needs in one
//! list. The leader allocates them, stores them in the node object and releases those that the list no longer contains.
//! Addresses therefore never outlive their containers or their node.

use std::net::{Ipv4Addr, Ipv6Addr};

use serde::{Deserialize, Serialize};

use crate::control::{ControlError, NodeLocalNetwork};
use crate::{Ipv4Net, NetworkId};

/// Request for a container's address on an overlay network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttachmentRequest {
    /// Container id, 64 hexadecimal digits.
    pub container: String,
    /// Network: full id, exact name or unique prefix of an id.
    pub network: String,
    /// Required IPv4 address. `None` accepts any free address.
    #[serde(default)]
    pub addr: Option<Ipv4Addr>,
    /// Names of the container on the network. The first one is the container's name.
    pub names: Vec<String>,
    /// Required IPv6 address. `None` accepts any.
    #[serde(default)]
    pub addr6: Option<Ipv6Addr>,
}

/// All address requests of a node.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct AttachmentRequests {
    /// Sequence number. It increases with each list, so that the leader can ignore lists that arrive late.
    pub number: u64,
    /// Requests: one per container and network.
    #[serde(rename = "wanted")]
    pub desired: Vec<AttachmentRequest>,
}

/// An allocated address of a standalone container.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HeldAddress {
    /// Container id, 64 hexadecimal digits.
    pub container: String,
    /// Id of the network.
    pub network: NetworkId,
    /// Address with the network's prefix length. On a node-local network, it is only a number that differs between containers.
    pub addr: Ipv4Net,
    /// Names of the container on the network. The first one is the container's name.
    pub names: Vec<String>,
    /// The network, if each host creates its own and allocates the addresses there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub each_host: Option<NodeLocalNetwork>,
    /// A requested IPv6 address that is paired with no IPv4 address. It replaces the counterpart of `addr`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub addr6: Option<Ipv6Addr>,
}

/// All allocated addresses of a node's standalone containers.
#[derive(Debug, Clone, PartialEq, Eq, Default, Hash, Serialize, Deserialize)]
pub struct HeldAddresses {
    /// Number of the [`AttachmentRequests`] on which the allocation is based.
    pub number: u64,
    /// Allocated addresses.
    pub held: Vec<HeldAddress>,
}

/// Response of the leader to [`AttachmentRequests`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AttachmentResponse {
    /// The list was processed.
    Given {
        /// Number of the list.
        number: u64,
        /// Result for each request, in the same order.
        given: Vec<Result<HeldAddress, ControlError>>,
    },
    /// The leader has already processed a list with this number or a higher one. The next list needs a higher number.
    Late {
        /// Highest number that the leader has processed.
        noted: u64,
    },
}

//! Messages of the gRPC services. New fields must have a default.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use skep_types::attach::{AttachmentRequests, AttachmentResponse};
pub use skep_types::control::CertificateRequest;
use skep_types::control::{ControlError, ControlRequest, ControlResponse, IssuedCertificate, ManagerHealth, StatusReport};
pub use skep_types::gossip::Gossip;
use skep_types::image::{HeldImage, ImageHolder, ImageTicket, SwarmImage};
pub use skep_types::image::{ImageDocuments, LayerRequest};
use skep_types::load::LoadReport;
pub use skep_types::logs::LogMessage;
use skep_types::logs::LogRequest;
use skep_types::moving::PassHeader;
pub use skep_types::moving::{VolumeOrder, VolumeReport};
use skep_types::object::NodeDescription;
pub use skep_types::session::{AgentMessage, ManagerMessage};
pub use skep_types::tunnel::TunnelMessage;
use skep_types::tunnel::TunnelRequest;
pub use skep_types::volume_call::{VolumeAnswer, VolumeCall};
use skep_types::{NodeId, Time};

/// An empty message.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Empty {}

/// The swarm's root certificate.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RootAnswer {
    /// A single certificate (PEM).
    pub pem: String,
    /// The manager's time, which a joining node compares with its own clock.
    #[serde(default)]
    pub time: Time,
}

/// A certificate or an error.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CertificateAnswer(pub Result<IssuedCertificate, ControlError>);

/// Bytes, encoded as a byte string in MessagePack and not as a list of numbers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Payload(pub Vec<u8>);

impl Serialize for Payload {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Payload {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        struct V;
        impl serde::de::Visitor<'_> for V {
            type Value = Payload;
            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a byte string")
            }
            fn visit_bytes<E: serde::de::Error>(self, v: &[u8]) -> Result<Payload, E> {
                Ok(Payload(v.to_vec()))
            }
            fn visit_byte_buf<E: serde::de::Error>(self, v: Vec<u8>) -> Result<Payload, E> {
                Ok(Payload(v))
            }
        }
        d.deserialize_byte_buf(V)
    }
}

/// A message between members of the raft group.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RaftMessage {
    /// Message type, as numbered by the raft crate.
    pub kind: u8,
    /// Raft ID of the sender. The receiver refuses a message without it.
    #[serde(default)]
    pub from: u64,
    /// Raft ID of the intended receiver: its address may belong to another manager by now.
    pub target: u64,
    /// Encoded message.
    pub bytes: Payload,
}

/// Response of a raft member.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RaftAnswer {
    /// Encoded response.
    pub bytes: Payload,
}

/// Calls between managers. Unless noted, only the leader answers them.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ControlCall {
    /// An operator's request that another manager received.
    Request(Box<ControlRequest>),
    /// A new manager requests membership in the raft group.
    JoinRaft {
        /// ID of the new manager's node.
        node: NodeId,
        /// Raft ID of the new manager.
        raft_id: u64,
        /// Listen address of the new manager, `ip:port`.
        addr: String,
        /// Newest format of objects that it reads. 0 for releases up to 0.3.0.
        #[serde(default)]
        format: u32,
    },
    /// A node renews its certificate. Forwarded by the manager that it contacted.
    Renew {
        /// Node ID from the certificate.
        node: NodeId,
        /// Signing request (PEM).
        csr: String,
    },
    /// Request for the certificate of a joining node. Forwarded by the manager that it contacted.
    Issue(CertificateRequest),
    /// An agent has started a session with another manager.
    Register(Box<Registration>),
    /// Nodes with a session at another manager. Sent several times per second.
    Presence {
        /// Manager that has the sessions.
        manager: NodeId,
        /// Nodes with the milliseconds since their last message.
        nodes: Vec<(NodeId, u32)>,
        /// In a large swarm: changes to the list of nodes whose heartbeats are punctual. `nodes` omits those that stay on it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        steady: Option<SteadyChanges>,
        /// Nodes that have sent no message for a while, but whose connections still deliver data, with the milliseconds since
        /// the last data.
        #[serde(default)]
        busy: Vec<(NodeId, u32)>,
        /// Index of the last transaction that the networks of all these nodes have applied.
        #[serde(default)]
        follows: u64,
        /// New readings of the load of these nodes' tasks.
        #[serde(default)]
        loads: LoadReport,
        /// The images of nodes whose reports the leader lacks.
        #[serde(default)]
        images: Vec<(NodeId, Vec<HeldImage>)>,
    },
    /// Request for logs of a node. Every manager accepts it, and the one that has the node's session forwards it.
    Logs {
        /// ID of the node.
        node: NodeId,
        /// The request.
        ask: Box<LogRequest>,
    },
    /// Request for a tunnel to a node. Every manager accepts it, and the one that has the node's session forwards it.
    Tunnel {
        /// ID of the node.
        node: NodeId,
        /// The request.
        ask: Box<TunnelRequest>,
    },
    /// Status reports of agents, collected by another manager.
    Statuses {
        /// Reports with the node that sent them.
        reports: Vec<(NodeId, StatusReport)>,
    },
    /// Attachments of a node's standalone containers.
    Attach {
        /// Node ID from the certificate.
        node: NodeId,
        /// Complete list of requested attachments.
        list: AttachmentRequests,
    },
    /// Like `Request`, with the name of the client.
    ClientRequest {
        /// Name of the client and of the manager that it has called: `ann@m1`.
        client: String,
        /// The request.
        request: Box<ControlRequest>,
    },
    /// Request for the nodes that have an image.
    FindImages(FindImages),
    /// Request for the images that no registry has.
    ListImages,
    /// Request for the part of the list of nodes that is not in the tables.
    GetNodeHealth,
}

/// Changes to a manager's list of nodes whose heartbeats are punctual.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SteadyChanges {
    /// New nodes on the list.
    pub added: Vec<NodeId>,
    /// Nodes that are late, or have moved to another manager.
    pub removed: Vec<NodeId>,
    /// Digest of the list after these changes.
    pub digest: u64,
}

/// The state of nodes that only the leader has.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct NodeHealth {
    /// Index of the last transaction that the leader has applied.
    pub applied: u64,
    /// State of each manager.
    pub managers: BTreeMap<NodeId, ManagerHealth>,
    /// Ready nodes without a message since the election.
    pub unheard: BTreeSet<NodeId>,
}

/// Request for the nodes that have an image.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindImages {
    /// ID of the image, or its full name with a tag or digest.
    pub target: String,
    /// A node that had the image. The response contains it, even if the leader does not know what it has.
    #[serde(default)]
    pub node: Option<NodeId>,
    /// Set if a node fetches a large image of a registry. `target` is then the digest of its manifest or index, and the response contains
    /// the nodes from which the node should get the image. Without any, it uses the registry.
    #[serde(default)]
    pub fetcher: Option<ImageFetcher>,
}

/// A node that fetches a large image.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageFetcher {
    /// ID of the node.
    pub node: NodeId,
    /// Nodes that did not send the image to it.
    #[serde(default)]
    pub failed: Vec<NodeId>,
}

/// Response to [`FindImages`].
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ImageHolders {
    /// The nodes.
    pub nodes: Vec<ImageHolder>,
    /// Right of the caller to read the image. Managers get none, because they need none.
    #[serde(default)]
    pub ticket: Option<ImageTicket>,
}

/// Request for the manifest and the configuration of an image.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ImageRequest {
    /// ID of the image, or the digest under which a registry has it.
    pub image: String,
    /// Right to read the image. Managers need none.
    #[serde(default)]
    pub ticket: Option<Arc<ImageTicket>>,
}

/// Properties of a node, sent at the start of its session and after changes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Registration {
    /// Node ID from the certificate.
    pub node: NodeId,
    /// Description of the host.
    pub description: NodeDescription,
    /// Address of the node's data path.
    pub addr: Option<Ipv4Addr>,
    /// Source of the connection, at the start of a session.
    #[serde(default)]
    pub source: Option<Ipv4Addr>,
}

/// Response to a [`ControlCall`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ControlAnswer {
    /// Response to `Request`.
    Response(Box<ControlResponse>),
    /// Response to `JoinRaft`.
    Joined,
    /// Response to `Renew` and `Issue`.
    Certificate(IssuedCertificate),
    /// Response to `Register`, `Presence` and `Statuses`. The caller compares the index with its own to see how far it
    /// is behind.
    Noted {
        /// Index of the last transaction that the leader has applied.
        applied: u64,
        /// Response to `Presence`: index of the last transaction that the networks of all reachable nodes have applied.
        #[serde(default)]
        drained: u64,
        /// Response to `Presence`: the leader's copy of the list of steady nodes has the same digest.
        #[serde(default)]
        has_steady: bool,
    },
    /// Response to `Register`: the node was removed from the swarm.
    Removed,
    /// The request failed.
    Error(ControlError),
    /// The manager is not the leader.
    NotLeader {
        /// Address of the leader as `ip:port`, if known.
        leader: Option<String>,
    },
    /// Response to `Attach`.
    Attached(AttachmentResponse),
    /// Response to `FindImages`.
    Images(Vec<ImageHolder>),
    /// Response to `ListImages`.
    ImageList(Vec<SwarmImage>),
    /// Response to `GetNodeHealth`.
    NodeHealth(NodeHealth),
}

/// Part of a pass over a volume. The first part has the header.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct PassPart {
    /// Header of the pass.
    #[serde(default)]
    pub header: Option<PassHeader>,
    /// The next bytes.
    pub bytes: Payload,
}

/// Response to a pass: the digest of the copy. `None` if the source has to send all files again.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct PassAnswer(pub Option<Payload>);

//! Messages between agents and managers on the session stream. New variants are added at the end and new fields with a
//! default, so that adjacent releases can communicate.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::attach::{AttachmentRequests, AttachmentResponse};
use crate::control::{Assignment, KnownTask, StatusReport};
use crate::file::StoredFile;
use crate::image::HeldImage;
use crate::load::LoadReport;
use crate::pace::Pace;
use crate::spec::{Availability, Role};
use crate::{FileId, NodeId, TaskId};

/// Message from an agent to a manager.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum AgentMessage {
    /// First message of a session.
    Hello {
        /// Host properties.
        description: crate::object::NodeDescription,
        /// Address for VXLAN traffic.
        addr: Option<Ipv4Addr>,
        /// Availability that the node gets when it registers for the first time.
        availability: Availability,
        /// Tasks that the agent knows from an earlier session. The manager sends only the differences. Empty if there
        /// was no earlier session, or if the agent is not certain of its tasks.
        #[serde(default)]
        known: Vec<KnownTask>,
        /// Digest of the agent's network configuration ([`crate::dataplane::DataPlane::digest`]). 0 if it has none.
        #[serde(default)]
        plane: u64,
        /// Secrets and configs that the agent has.
        #[serde(default)]
        files: Vec<FileId>,
        /// The agent's [`crate::edits::EDITS_FORMAT`]. Only a manager with the same one sends [`ManagerMessage::Edits`].
        #[serde(default)]
        edits: u32,
    },
    /// Host properties, sent after each change.
    Description(crate::object::NodeDescription),
    /// Sign of life.
    Heartbeat,
    /// New task statuses. The manager responds with [`ManagerMessage::Acknowledged`] and the same number after it has
    /// committed them.
    Statuses {
        /// Number of the batch, unique within the session.
        batch: u64,
        /// At most 1,000 statuses.
        reports: Vec<StatusReport>,
    },
    /// The node leaves the swarm on purpose.
    Goodbye,
    /// Response to [`ManagerMessage::Follow`]: the network configuration has been applied.
    Followed {
        /// Index from the request.
        index: u64,
    },
    /// Overlay addresses that the node needs for its standalone containers. The manager responds with
    /// [`ManagerMessage::Attached`].
    Attach(AttachmentRequests),
    /// Load of the node's tasks, sent every ten seconds.
    Load(LoadReport),
    /// Complete list of the node's images that no registry has, at most [`crate::image::MAX_REPORTED`]. Sent after each change.
    Images(Vec<HeldImage>),
}

/// Settings of sessions that follow from the nodes of the swarm.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SessionAdvice {
    /// Pace of the heartbeats from now on.
    pub pace: Pace,
    /// Managers without a vote. Agents prefer them to the others.
    pub observers: Vec<NodeId>,
}

/// Message from a manager to an agent.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ManagerMessage {
    /// The session is established.
    Welcome {
        /// Interval at which the agent must send messages.
        heartbeat: Duration,
        /// Always true. Without it, agents of 0.3.0 send neither [`AgentMessage::Load`] nor [`AgentMessage::Images`].
        #[serde(default)]
        images: bool,
    },
    /// This manager has no contact with the leader. The agent must connect to another manager.
    Redirect {
        /// Address of the leader (`ip:port`), if known.
        leader: Option<String>,
    },
    /// Managers for future sessions: node id and address (`ip:port`).
    Managers(Vec<(NodeId, String)>),
    /// Complete list of the node's tasks. The agent must remove all others.
    Complete {
        /// The tasks.
        assignments: Vec<Assignment>,
    },
    /// Changes to the node's tasks since the previous message. The first message of a session is relative to the tasks
    /// from [`AgentMessage::Hello`].
    Changes {
        /// New and changed tasks.
        put: Vec<Assignment>,
        /// Tasks to remove, including their containers.
        remove: Vec<TaskId>,
    },
    /// Secret or config that a task of the node needs. It is sent before the task, and the agent keeps it in memory
    /// only.
    File(Arc<StoredFile>),
    /// Secrets and configs that the node's tasks no longer need.
    ForgetFiles(Vec<FileId>),
    /// Complete network configuration.
    DataPlane(Box<crate::dataplane::DataPlane>),
    /// Request to respond with [`AgentMessage::Followed`] when the network configuration sent so far has been applied.
    Follow {
        /// Index of the last transaction whose changes were sent to the agent.
        index: u64,
    },
    /// All reachable nodes have applied the network configuration up to this index. Tasks that were removed from load
    /// balancing before no longer receive new requests.
    Drained {
        /// Index of the transaction.
        index: u64,
    },
    /// The manager has committed a batch of task statuses.
    Acknowledged {
        /// Number of the batch.
        batch: u64,
    },
    /// Request to stream logs of the node's tasks to a manager.
    Logs(Box<crate::logs::LogRequest>),
    /// The node's role has changed. The agent must request a new certificate.
    RoleChanged {
        /// New role.
        role: Role,
    },
    /// Sign of life.
    Heartbeat,
    /// Sent before the first heartbeat, and after changes.
    Advice(Arc<SessionAdvice>),
    /// The node was removed from the swarm. The agent must stop.
    Removed,
    /// Root certificates to trust from now on.
    Roots {
        /// Certificates in PEM format.
        pem: String,
    },
    /// The agent must renew its certificate immediately, because the root certificate is being replaced.
    RenewCertificate,
    /// Response to [`AgentMessage::Attach`].
    Attached(AttachmentResponse),
    /// Request to open a tunnel to a task's container.
    Tunnel(Box<crate::tunnel::TunnelRequest>),
    /// The driver of a secret cannot provide its content for a task.
    FileRefused {
        /// Id of the task.
        task: TaskId,
        /// Id of the secret.
        file: FileId,
        /// Reason, for display to users.
        why: String,
    },
    /// Changes to the network configuration, and the digest of the result. An agent that gets another digest opens a new session,
    /// which starts with the complete configuration.
    Edits(crate::edits::PlaneEdits, u64),
    /// Another machine runs as this node, so the agent must stop. The text names that machine.
    Duplicate(String),
}

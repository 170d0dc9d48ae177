//! Errors of this crate. Each one names the operation and the cause.

use crate::{LogError, MemberAddress};

/// Reason why a member could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The log or the snapshot on disk cannot be used.
    #[error("open raft log: {0}")]
    Log(#[from] LogError),
    /// The consensus library could not be started.
    #[error("start raft: {0}")]
    Start(String),
}

/// Reason why a proposal, a membership change or a read barrier failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This member is not the leader. Nothing was written.
    #[error("propose: this manager is not the leader")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<MemberAddress>,
    },
    /// No quorum responded in time. The proposal may still be committed later.
    #[error("propose: no quorum of managers answered")]
    NoQuorum,
    /// The proposal is larger than [`crate::MAX_PROPOSAL_BYTES`].
    #[error("raft: raft message is too large and can't be sent ({bytes} bytes)")]
    TooLarge {
        /// Size of the rejected proposal in bytes.
        bytes: usize,
    },
    /// This member's disk fails, or too much data is waiting for it. Nothing was written.
    #[error("propose: {0}")]
    Stalled(String),
    /// The membership change was rejected.
    #[error("change members: {0}")]
    Members(String),
    /// This member was stopped, or its disk failed.
    #[error("raft has stopped: {0}")]
    Stopped(String),
}

/// Reason why a message to another member was not answered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransportError {
    /// The member could not be reached or did not respond.
    #[error("call {addr}: {cause}")]
    Unreachable {
        /// Address of the member.
        addr: String,
        /// Cause.
        cause: String,
    },
    /// The member responded with an error.
    #[error("call {addr}: peer refused: {cause}")]
    Refused {
        /// Address of the member.
        addr: String,
        /// Error text of the member.
        cause: String,
    },
    /// The member responded that this member was removed from the group. See [`crate::Raft::removed`].
    #[error("call {addr}: this manager was removed from the swarm")]
    Removed {
        /// Address of the member.
        addr: String,
    },
}

/// Reason why an incoming message was not processed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HandleError {
    /// The message cannot be decoded.
    #[error("handle raft message: cannot decode {kind}: {cause}")]
    Decode {
        /// Kind of the message.
        kind: &'static str,
        /// Cause.
        cause: String,
    },
    /// The message names another member as its sender.
    #[error("handle raft message: member {from} has sent a message in the name of member {named}")]
    Foreign {
        /// Raft id of the sender.
        from: u64,
        /// Raft id in the message.
        named: u64,
    },
    /// A part of a snapshot arrived out of order.
    #[error("handle raft message: part of a snapshot out of order")]
    SnapshotOrder,
    /// This member was stopped or has failed.
    #[error("handle raft message: {0}")]
    Failed(String),
}

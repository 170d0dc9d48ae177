//! Messages between members: encoding, and sending through the caller's [`Transport`].

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::{Either, select};
use openraft::OptionalSend;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::raft::{TransferLeaderRequest, TransferLeaderResponse};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::config::{Blob, NodeInfo, Snapshot, SnapshotMeta, TypeConfig, Vote};
use crate::snapshots::Handle;
use crate::storage::blocking;
use crate::sync::lock;
use crate::{MemberAddress, Storage, TransportError};

/// Kind of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MessageKind {
    /// Log entries or a heartbeat.
    Append,
    /// Request for a vote.
    Vote,
    /// Query whether a vote would be granted.
    PreVote,
    /// Part of a snapshot.
    Snapshot,
    /// Request to take over leadership.
    Transfer,
}

impl MessageKind {
    /// Returns the number of this kind on the wire.
    #[must_use]
    pub fn code(self) -> u8 {
        match self {
            Self::Append => 1,
            Self::Vote => 2,
            Self::PreVote => 3,
            Self::Snapshot => 4,
            Self::Transfer => 5,
        }
    }

    /// Returns the kind with this number.
    #[must_use]
    pub fn from_code(code: u8) -> Option<Self> {
        [Self::Append, Self::Vote, Self::PreVote, Self::Snapshot, Self::Transfer].into_iter().find(|k| k.code() == code)
    }

    /// Returns the name for logs and error texts.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Append => "append",
            Self::Vote => "vote",
            Self::PreVote => "pre-vote",
            Self::Snapshot => "snapshot",
            Self::Transfer => "transfer",
        }
    }
}

/// Connection to other members, provided by the caller.
#[async_trait]
pub trait Transport: Send + Sync + 'static {
    /// Sends a message and returns the response. The future is dropped when the time limit is exceeded.
    ///
    /// # Errors
    /// Returns [`TransportError`] if there is no response.
    async fn call(&self, target: &MemberAddress, kind: MessageKind, bytes: Vec<u8>) -> Result<Vec<u8>, TransportError>;
}

/// A part of a snapshot: one chunk of its file, well below the size limit for messages.
#[derive(Serialize, Deserialize)]
pub(crate) struct SnapshotPart {
    pub(crate) vote: Vote,
    pub(crate) meta: SnapshotMeta,
    /// Unique id of the snapshot.
    pub(crate) id: Blob,
    /// Number of this part, starting at 0.
    pub(crate) number: u64,
    /// Total number of parts.
    pub(crate) parts: u64,
    pub(crate) data: Blob,
}

/// Response to a part of a snapshot: the receiver's vote and the number of the part that it needs next. This is 0 if
/// the receiver lost the earlier parts, and a higher number if it already has some parts.
#[derive(Serialize, Deserialize)]
pub(crate) struct PartResponse {
    pub(crate) vote: Vote,
    pub(crate) next: u64,
}

/// Response to log entries or a heartbeat. The consensus library leaves its format to the transport.
#[derive(Serialize, Deserialize)]
pub(crate) enum AppendResponse {
    /// All entries are on the receiver's disk.
    Success,
    /// The receiver lacks the entry before them.
    Conflict,
    /// The receiver knows a newer vote than the sender's.
    HigherVote(Vote),
}

impl From<AppendResult<TypeConfig>> for AppendResponse {
    fn from(result: AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

pub(crate) fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, String> {
    // Large enough for heartbeats, which are the most frequent messages.
    let mut out = Vec::with_capacity(512);
    skep_msgpack::write(&mut out, value).map_err(|e| e.to_string())?;
    Ok(out)
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    skep_msgpack::from_slice(bytes).map_err(|e| e.to_string())
}

/// Minimum time limit for log entries. A member responds after it has written them to disk. The consensus library
/// allows only the heartbeat interval, so a slow member would receive the same entries again and again.
const APPEND: Duration = Duration::from_secs(1);

/// Creates connections to members.
pub(crate) struct Factory {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) storage: Arc<dyn Storage>,
    pub(crate) directory: Directory,
    pub(crate) removed: Arc<watch::Sender<bool>>,
}

/// Current addresses of the members. Existing connections use them as well, because an address may change.
pub(crate) type Directory = Arc<Mutex<BTreeMap<u64, MemberAddress>>>;

/// Connection to a member.
pub(crate) struct MemberClient {
    transport: Arc<dyn Transport>,
    storage: Arc<dyn Storage>,
    directory: Directory,
    removed: Arc<watch::Sender<bool>>,
    target: MemberAddress,
}

impl RaftNetworkFactory<TypeConfig> for Factory {
    type Network = MemberClient;

    async fn new_client(&mut self, target: u64, node: &NodeInfo) -> MemberClient {
        let target = MemberAddress { id: target, node_id: node.node_id.clone(), addr: node.addr.clone() };
        MemberClient {
            transport: self.transport.clone(),
            storage: self.storage.clone(),
            directory: self.directory.clone(),
            removed: self.removed.clone(),
            target,
        }
    }
}

impl MemberClient {
    /// Sends a request and decodes the response.
    async fn call<Q: Serialize, A: DeserializeOwned>(
        &self,
        kind: MessageKind,
        request: &Q,
        option: &RPCOption,
    ) -> Result<A, RPCError<TypeConfig>> {
        let bytes = encode(request).map_err(|e| RPCError::Network(NetworkError::from_string(e)))?;
        let known = lock(&self.directory).get(&self.target.id).cloned();
        let target = known.unwrap_or_else(|| self.target.clone());
        let call = self.transport.call(&target, kind, bytes);
        let limit = match kind {
            MessageKind::Append => option.hard_ttl().max(APPEND),
            _ => option.hard_ttl(),
        };
        match tokio::time::timeout(limit, call).await {
            Ok(Ok(answer)) => decode(&answer).map_err(|e| RPCError::Network(NetworkError::from_string(e))),
            Ok(Err(e)) => {
                if matches!(e, TransportError::Removed { .. }) {
                    self.removed.send_replace(true);
                }
                Err(RPCError::Unreachable(Unreachable::new(&e)))
            }
            Err(_) => Err(RPCError::Unreachable(Unreachable::from_string(format!(
                "{} to {} timed out after {limit:?}",
                kind.name(),
                target.addr,
            )))),
        }
    }

    /// Sends all parts of a snapshot.
    async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: Snapshot,
        option: &RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, RPCError<TypeConfig>> {
        let handle = snapshot.snapshot;
        let parts = handle.chunks();
        let (mut number, mut restarts) = (0, 0);
        loop {
            let from = handle.clone();
            let data = blocking(&self.storage, move || from.chunk(number))
                .await
                .map_err(|e| RPCError::Network(NetworkError::from_string(format!("read snapshot: {e}"))))?;
            let part = SnapshotPart {
                vote,
                meta: snapshot.meta.clone(),
                id: Blob(handle.id().to_vec()),
                number,
                parts,
                data: Blob(data),
            };
            let answer: PartResponse = self.call(MessageKind::Snapshot, &part, option).await?;
            if answer.next >= parts || answer.vote > vote {
                return Ok(SnapshotResponse { vote: answer.vote });
            }
            // A receiver that restarts needs earlier parts again. After more than two such steps back, give up; the
            // next attempt starts from the beginning.
            restarts += u32::from(answer.next <= number);
            if restarts > 2 {
                return Err(RPCError::Network(NetworkError::from_string(
                    "the receiver repeatedly requests earlier parts of the snapshot",
                )));
            }
            number = answer.next;
        }
    }
}

impl RaftNetworkV2<TypeConfig> for MemberClient {
    type SnapshotData = Handle;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        match (self.call(MessageKind::Append, &rpc, &option).await?, rpc.prev_log_id) {
            (AppendResponse::Success, _) => Ok(Ok(rpc.last_log_id())),
            (AppendResponse::HigherVote(vote), _) => Ok(Err(AppendError::HigherVote(vote))),
            (AppendResponse::Conflict, Some(log_id)) => Ok(Err(AppendError::Conflict { log_id, hint: None })),
            (AppendResponse::Conflict, None) => {
                Err(RPCError::Network(NetworkError::from_string("the receiver reports a conflict before the first entry")))
            }
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.call(MessageKind::Vote, &rpc, &option).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.call(MessageKind::PreVote, &rpc, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let send = std::pin::pin!(self.send_snapshot(vote, snapshot, &option));
        match select(send, std::pin::pin!(cancel)).await {
            Either::Left((Ok(r), _)) => Ok(r),
            Either::Left((Err(RPCError::Unreachable(e)), _)) => Err(StreamingError::Unreachable(e)),
            Either::Left((Err(e), _)) => Err(StreamingError::Network(NetworkError::from_string(e))),
            Either::Right((closed, _)) => Err(StreamingError::Closed(closed)),
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.call(MessageKind::Transfer, &req, &option).await
    }
}

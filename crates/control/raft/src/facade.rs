//! The public API of this crate: a member of the group. It must not expose types of the consensus library.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use async_recursion::async_recursion as boxed;
use openraft::ReadPolicy;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, ForwardToLeader, LinearizableReadError, RaftError};
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest};
use tokio::sync::{Mutex, watch};

use crate::config::{Blob, Inner, NodeInfo, Snapshot, TypeConfig, Vote};
use crate::incoming::{IncomingSnapshot, ReceiveResult};
use crate::log::{DiskStatus, WeakLog};
use crate::monitor::DiskHealth;
use crate::network::{AppendResponse, Directory, PartResponse, SnapshotPart, decode, encode};
use crate::snapshots::Snapshots;
use crate::timer::LeaderContact;
use crate::{HandleError, Leadership, MAX_PROPOSAL_BYTES, MemberAddress, MessageKind, ProposeError, RaftConfig};

/// Maximum number of bytes and of writes that may wait for the disk. Above this, requests are rejected. This limits
/// memory, and prevents the consensus library from blocking on a full queue.
const MAX_BACKLOG: (u64, u64) = (64 * 1024 * 1024, 512);

/// A member of the raft group. Clones refer to the same member.
#[derive(Clone)]
pub struct Raft {
    pub(crate) raft: Inner,
    pub(crate) config: RaftConfig,
    pub(crate) leadership: watch::Receiver<Leadership>,
    /// Term and raft id of the newest leader that has sent entries or heartbeats.
    pub(crate) seen_leader: Arc<watch::Sender<Option<(u64, u64)>>>,
    pub(crate) contact: LeaderContact,
    pub(crate) incoming: Arc<Mutex<IncomingSnapshot>>,
    pub(crate) snapshots: Arc<Snapshots>,
    pub(crate) log: WeakLog,
    pub(crate) disk: Arc<DiskStatus>,
    pub(crate) health: watch::Receiver<DiskHealth>,
    pub(crate) removed: watch::Receiver<bool>,
    pub(crate) snapshot_every: Arc<AtomicU64>,
    pub(crate) directory: Directory,
    /// Stops the monitor when the last clone is dropped.
    pub(crate) _alive: Arc<watch::Sender<()>>,
}

impl Raft {
    /// Creates a new group with this member as its only member.
    ///
    /// # Errors
    /// Returns [`ProposeError::Members`] if this member already belongs to a group.
    #[boxed]
    pub async fn initialize(&self, me: &MemberAddress) -> Result<(), ProposeError> {
        let nodes = BTreeMap::from([(me.id, info(me))]);
        self.raft.initialize(nodes).await.map_err(|e| ProposeError::Members(e.to_string()))
    }

    /// Returns true if this member belongs to a group.
    #[boxed]
    pub async fn is_initialized(&self) -> bool {
        self.raft.is_initialized().await.unwrap_or(false)
    }

    /// Proposes bytes. After they have been committed and applied on this member, returns their index in the log and
    /// the response of the state machine.
    ///
    /// # Errors
    /// Returns [`ProposeError`]. After [`ProposeError::NoQuorum`], the bytes may still be applied later.
    #[boxed]
    pub async fn propose(&self, bytes: Vec<u8>) -> Result<(u64, Vec<u8>), ProposeError> {
        if bytes.len() > MAX_PROPOSAL_BYTES {
            return Err(ProposeError::TooLarge { bytes: bytes.len() });
        }
        self.check_backlog().map_err(ProposeError::Stalled)?;
        // The entry would wait for the disk, and take effect long after its client has got an error.
        if let Some((_, Some(cause))) = self.disk.stalled()
            && self.raft.server_metrics().borrow_watched().membership_config.voter_ids().eq([self.config.id])
        {
            return Err(ProposeError::Stalled(cause));
        }
        let r = self.in_time(self.raft.client_write(Blob(bytes))).await?.map_err(|e| self.write_error(e))?;
        Ok((r.log_id.index, r.data.0))
    }

    /// Waits until this member has applied all entries that were acknowledged before this call (ReadIndex).
    ///
    /// # Errors
    /// Returns [`ProposeError::NotLeader`] or [`ProposeError::NoQuorum`].
    #[boxed]
    pub async fn read_barrier(&self) -> Result<(), ProposeError> {
        match self.in_time(self.raft.ensure_linearizable(ReadPolicy::ReadIndex)).await? {
            Ok(_) => Ok(()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(f))) => Err(not_leader(f)),
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => Err(ProposeError::NoQuorum),
            Err(RaftError::Fatal(f)) => Err(ProposeError::Stopped(f.to_string())),
        }
    }

    /// Processes a message from the member `from` and returns the response. The caller has checked the identity of the sender, so
    /// a message that names another member as its sender is refused.
    ///
    /// # Errors
    /// Returns [`HandleError`] if the message is invalid or this member has failed.
    #[boxed]
    pub async fn handle(&self, from: u64, kind: MessageKind, bytes: &[u8]) -> Result<Vec<u8>, HandleError> {
        let bad = |cause| HandleError::Decode { kind: kind.name(), cause };
        let sent_by = |vote: &Vote| match vote.leader_id.node_id {
            named if named == from => Ok(()),
            named => Err(HandleError::Foreign { from, named }),
        };
        let failed = |e: &dyn std::fmt::Display| HandleError::Failed(e.to_string());
        let answer = match kind {
            MessageKind::Append => {
                let request: AppendEntriesRequest<TypeConfig> = decode(bytes).map_err(bad)?;
                sent_by(&request.vote)?;
                // Only leaders send these messages. The consensus library may notice a new leader late, while it waits
                // for the disk. Callers must not wait for that.
                let leader = (request.vote.leader_id.term, request.vote.leader_id.node_id);
                if leader.0 >= self.raft.server_metrics().borrow_watched().vote.leader_id.term {
                    self.contact.note();
                }
                self.seen_leader.send_if_modified(|h| {
                    let newer = h.is_none_or(|h| h.0 < leader.0);
                    if newer {
                        *h = Some(leader);
                    }
                    newer
                });
                if !request.entries.is_empty() {
                    self.check_backlog().map_err(HandleError::Failed)?;
                }
                encode(&AppendResponse::from(self.raft.append_entries(request).await.map_err(|e| failed(&e))?))
            }
            MessageKind::Vote | MessageKind::PreVote => {
                let request: VoteRequest<TypeConfig> = decode(bytes).map_err(bad)?;
                sent_by(&request.vote)?;
                let answer =
                    if kind == MessageKind::Vote { self.raft.vote(request).await } else { self.raft.pre_vote(request).await };
                encode(&answer.map_err(|e| failed(&e))?)
            }
            MessageKind::Transfer => {
                let request: TransferLeaderRequest<TypeConfig> = decode(bytes).map_err(bad)?;
                sent_by(request.from_leader())?;
                encode(&self.raft.handle_transfer_leader(request).await.map_err(|e| failed(&e))?)
            }
            MessageKind::Snapshot => {
                let part: SnapshotPart = decode(bytes).map_err(bad)?;
                sent_by(&part.vote)?;
                encode(&self.receive_part(part).await?)
            }
        };
        answer.map_err(HandleError::Failed)
    }

    /// Fails if too much data is waiting for the disk.
    fn check_backlog(&self) -> Result<(), String> {
        let (bytes, writes) = self.disk.waiting();
        if bytes < MAX_BACKLOG.0 && writes < MAX_BACKLOG.1 {
            return Ok(());
        }
        let cause = self.disk.trouble().and_then(|(_, cause)| cause).unwrap_or_else(|| "the disk is too slow".into());
        Err(format!("{bytes} bytes are waiting for the disk of this manager: {cause}"))
    }

    /// Receives a part of a snapshot, and installs the snapshot after the last part.
    async fn receive_part(&self, part: SnapshotPart) -> Result<PartResponse, HandleError> {
        // Hold the lock until the end, so that the file is not overwritten during installation.
        let mut incoming = self.incoming.lock().await;
        let complete = match incoming.receive(&self.snapshots, &part).await? {
            ReceiveResult::Next(next) => return Ok(PartResponse { vote: part.vote, next }),
            ReceiveResult::Complete(handle) => handle,
        };
        let snapshot = Snapshot { meta: part.meta, snapshot: complete };
        let r = self.raft.install_full_snapshot(part.vote, snapshot).await.map_err(|e| HandleError::Failed(e.to_string()))?;
        Ok(PartResponse { vote: r.vote, next: part.parts })
    }

    /// Stops this member. All data that it has acknowledged is on disk.
    #[boxed]
    pub async fn shutdown(&self) {
        self.disk.stop();
        if let Err(e) = self.raft.shutdown().await {
            tracing::warn!(error = %e, "raft: shutdown");
        }
    }

    /// Fails with [`ProposeError::NoQuorum`] if the operation takes longer than the proposal timeout.
    pub(crate) async fn in_time<T>(&self, f: impl Future<Output = T>) -> Result<T, ProposeError> {
        tokio::time::timeout(self.config.propose_timeout, f).await.map_err(|_| ProposeError::NoQuorum)
    }

    /// Converts an error of the consensus library.
    pub(crate) fn write_error(&self, e: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> ProposeError {
        match e {
            RaftError::APIError(ClientWriteError::ForwardToLeader(f)) => not_leader(f),
            RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => ProposeError::NoQuorum,
            RaftError::APIError(e) => ProposeError::Members(e.to_string()),
            RaftError::Fatal(f) => ProposeError::Stopped(f.to_string()),
        }
    }
}

fn not_leader(f: ForwardToLeader<TypeConfig>) -> ProposeError {
    let leader = f.leader_id.zip(f.leader_node).map(|(id, n)| peer(id, &n));
    ProposeError::NotLeader { leader }
}

pub(crate) fn info(p: &MemberAddress) -> NodeInfo {
    NodeInfo { node_id: p.node_id.clone(), addr: p.addr.clone() }
}

pub(crate) fn peer(id: u64, n: &NodeInfo) -> MemberAddress {
    MemberAddress { id, node_id: n.node_id.clone(), addr: n.addr.clone() }
}

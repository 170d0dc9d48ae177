//! Adapter between the caller's state machine and the consensus library.

use std::io::{self, Read, Write};
use std::sync::Arc;

use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};
use tokio::runtime::{self, RuntimeFlavor};

use crate::config::{Blob, LogId, Snapshot, SnapshotMeta, StoredMembership, TypeConfig};
use crate::snapshots::{Handle, Snapshots};
use crate::storage::blocking;

/// Writes a consistent view of the state machine to a stream, on another thread. It may be called again after a failed
/// attempt and must then write the same bytes.
pub type SnapshotFn = Box<dyn Fn(&mut dyn Write) -> io::Result<()> + Send + Sync>;

/// State machine to which committed bytes are applied. Calls are sequential and in log order.
pub trait StateMachine: Send + Sync + 'static {
    /// Applies an entry and returns the response for its proposer. Must be deterministic.
    fn apply(&self, index: u64, bytes: &[u8]) -> Vec<u8>;
    /// Captures a view of the current state in O(1). The returned function serializes it later on another thread.
    fn snapshot(&self) -> SnapshotFn;
    /// Replaces the state with a snapshot. On error, the state must be unchanged.
    ///
    /// # Errors
    /// Returns a text if the bytes are not a valid snapshot.
    fn restore(&self, bytes: &mut dyn Read) -> Result<(), String>;
}

/// Entries above this size in bytes take milliseconds to apply. Meanwhile, another thread continues with the other tasks of this one,
/// such as heartbeats. That takes longer than to apply a small entry.
const LARGE: usize = 32 * 1024;

/// Adapter for the caller's state machine.
pub(crate) struct StateMachineAdapter {
    user: Arc<dyn StateMachine>,
    snapshots: Arc<Snapshots>,
    applied: Option<LogId>,
    membership: StoredMembership,
}

impl StateMachineAdapter {
    pub(crate) fn new(user: Arc<dyn StateMachine>, snapshots: Arc<Snapshots>) -> Self {
        Self { user, snapshots, applied: None, membership: StoredMembership::default() }
    }

    fn apply_bytes(&self, index: u64, bytes: &[u8]) -> Blob {
        let apply = || Blob(self.user.apply(index, bytes));
        match runtime::Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
            Ok(RuntimeFlavor::MultiThread) if bytes.len() > LARGE => tokio::task::block_in_place(apply),
            _ => apply(),
        }
    }
}

/// A captured view that has not been serialized yet.
pub(crate) struct SnapshotBuilder {
    make: Arc<SnapshotFn>,
    meta: SnapshotMeta,
    snapshots: Arc<Snapshots>,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = Handle;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let h = self.snapshots.build(self.meta.clone(), self.make.clone()).await?;
        Ok(Snapshot { meta: h.meta.clone(), snapshot: h })
    }
}

impl RaftStateMachine<TypeConfig> for StateMachineAdapter {
    type SnapshotData = Handle;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            self.applied = Some(entry.log_id);
            let response = match entry.payload {
                EntryPayload::Blank => Blob::default(),
                EntryPayload::Normal(b) => self.apply_bytes(entry.log_id.index, &b.0),
                EntryPayload::Membership(m) => {
                    self.membership = StoredMembership::new(Some(entry.log_id), m);
                    Blob::default()
                }
            };
            if let Some(r) = responder {
                r.send(response);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder {
            make: Arc::new(self.user.snapshot()),
            meta: SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() },
            snapshots: self.snapshots.clone(),
        }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: Handle) -> Result<(), io::Error> {
        let (user, from) = (self.user.clone(), snapshot.clone());
        blocking(&self.snapshots.storage, move || {
            user.restore(&mut from.reader()).map_err(|e| io::Error::other(format!("restore snapshot: {e}")))
        })
        .await?;
        self.snapshots.install(&snapshot).await?;
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        Ok(self.snapshots.current().map(|h| Snapshot { meta: h.meta.clone(), snapshot: h }))
    }
}

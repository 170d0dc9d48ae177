//! Receives a snapshot from the leader and writes it to a file. At most one part is in memory.

use std::io::{self, Write};
use std::sync::Arc;

use crate::HandleError;
use crate::config::SnapshotMeta;
use crate::network::SnapshotPart;
use crate::snapshot_file::SnapshotWriter;
use crate::snapshots::{Handle, INCOMING, Snapshots};
use crate::storage::blocking;

/// A partially received snapshot.
struct Partial {
    id: Vec<u8>,
    meta: SnapshotMeta,
    next: u64,
    writer: SnapshotWriter,
}

/// Result of receiving a part.
pub(crate) enum ReceiveResult {
    /// The part with this number is needed next.
    Next(u64),
    /// The snapshot is complete.
    Complete(Handle),
}

/// The snapshot that is being received, if any. After an interruption, the transfer continues where it stopped.
#[derive(Default)]
pub(crate) struct IncomingSnapshot(Option<Partial>);

impl IncomingSnapshot {
    /// Stores a part of a snapshot.
    pub(crate) async fn receive(
        &mut self,
        snapshots: &Arc<Snapshots>,
        part: &SnapshotPart,
    ) -> Result<ReceiveResult, HandleError> {
        let failed = |e: io::Error| HandleError::Failed(format!("receive snapshot: {e}"));
        let known = self.0.as_ref().is_some_and(|b| b.id == part.id.0 && b.meta == part.meta);
        let next = if known { self.0.as_ref().map_or(0, |b| b.next) } else { 0 };
        if part.number != next {
            return Ok(ReceiveResult::Next(next));
        }
        let before = self.0.take();
        let partial = if known { before } else { None };
        let s = snapshots.clone();
        let meta = part.meta.clone();
        let id = part.id.0.clone();
        let data = part.data.0.clone();
        let last = part.number + 1 >= part.parts;
        // After an error, the partial snapshot is discarded and the sender starts again.
        let partial = blocking(&snapshots.storage, move || {
            let mut b = match partial {
                Some(b) => b,
                None => {
                    let writer = SnapshotWriter::create(&*s.storage, INCOMING, &s.keys().current, &meta)?;
                    Partial { id, meta, next: 0, writer }
                }
            };
            b.writer.write_all(&data)?;
            b.next += 1;
            if last {
                b.writer.finish()?;
                return Ok(None);
            }
            Ok(Some(b))
        })
        .await
        .map_err(failed)?;
        self.0 = partial;
        match &self.0 {
            Some(b) => Ok(ReceiveResult::Next(b.next)),
            None => Ok(ReceiveResult::Complete(snapshots.received().await.map_err(failed)?)),
        }
    }
}

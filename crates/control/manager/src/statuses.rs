//! Collects the status reports of the agents connected to this manager. All reports that arrive within [`GATHER`] share
//! one message to the leader and one commit. Reports are acknowledged only after the commit.

use std::sync::Arc;
use std::time::Duration;

use skep_state::Op;
use skep_types::NodeId;
use skep_types::control::{ControlError, StatusReport};
use skep_wire::{ControlAnswer, ControlCall};
use tokio::sync::mpsc;

use crate::counts::starting;
use crate::dispatch::{MAX_STATUSES, status_groups};
use crate::error::WriteError;
use crate::shared::Shared;

/// Reports are collected for this long. A starting task passes through five states in quick succession.
const GATHER: Duration = Duration::from_millis(20);
/// Maximum number of waiting batches. When the queue is full, sessions wait, and their agents keep only the newest
/// status of each task.
pub(crate) const QUEUE: usize = 256;
/// Delay before reports are sent to the leader again.
const RETRY: Duration = Duration::from_millis(100);

/// The reports of one node.
pub(crate) struct Batch {
    pub(crate) node: NodeId,
    pub(crate) number: u64,
    pub(crate) reports: Vec<StatusReport>,
    /// Receives the batch number after the commit.
    pub(crate) done: mpsc::Sender<u64>,
}

pub(crate) async fn run(shared: Arc<Shared>, mut queue: mpsc::Receiver<Batch>) {
    let mut stop = shared.stop.subscribe();
    loop {
        let first = tokio::select! {
            biased;
            _ = stop.wait_for(|stopped| *stopped) => return,
            b = queue.recv() => match b {
                Some(b) => b,
                None => return,
            },
        };
        let mut batches = vec![first];
        let mut count = batches[0].reports.len();
        let end = tokio::time::Instant::now() + GATHER;
        while count < MAX_STATUSES {
            match tokio::time::timeout_at(end, queue.recv()).await {
                Ok(Some(b)) => {
                    count += b.reports.len();
                    batches.push(b);
                }
                Ok(None) | Err(_) => break,
            }
        }
        let mut reports = Vec::with_capacity(count);
        let mut done = Vec::with_capacity(batches.len());
        for b in batches {
            reports.extend(b.reports.into_iter().map(|report| (b.node, report)));
            done.push((b.done, b.number));
        }
        tokio::select! {
            biased;
            _ = stop.wait_for(|stopped| *stopped) => return,
            written = deliver(&shared, reports) => if written {
                // The session may have ended; its agent then reports again.
                done.into_iter().for_each(|(tx, n)| {
                    let _ = tx.try_send(n);
                });
            },
        }
    }
}

/// Sends reports to the leader until they are committed; returns true then. Returns false when this manager loses the
/// leader: its sessions end, and the agents report to another manager.
async fn deliver(shared: &Shared, reports: Vec<(NodeId, StatusReport)>) -> bool {
    for group in status_groups(reports, shared.clock.now()) {
        if !deliver_group(shared, group).await {
            return false;
        }
    }
    true
}

async fn deliver_group(shared: &Shared, reports: Vec<(NodeId, StatusReport)>) -> bool {
    while *shared.attached.borrow() {
        match shared.call_once(ControlCall::Statuses { reports: reports.clone() }).await {
            Ok(ControlAnswer::Noted { .. }) => return true,
            Ok(other) => tracing::debug!(?other, "statuses: not written yet"),
            Err(e) => tracing::debug!(error = %e, "statuses: not written yet"),
        }
        tokio::time::sleep(RETRY).await;
    }
    false
}

/// Writes reports to the tables, on the leader.
pub(crate) async fn write(shared: &Shared, reports: Vec<(NodeId, StatusReport)>) -> Result<(), ControlError> {
    // Each group fits into one transaction.
    for chunk in status_groups(reports, shared.clock.now()).into_iter().filter(|group| !group.is_empty()) {
        let created = starting(&shared.store(), chunk.iter().map(|(_, report)| report));
        let ops = chunk.into_iter().map(|(node, report)| Op::Status { node, report }).collect();
        shared.write_ops(ops).await.map_err(WriteError::into_control)?;
        shared.measurements.started(&created, shared.clock.now());
    }
    Ok(())
}

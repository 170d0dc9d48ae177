//! Logs of this host's tasks for the manager that requests them. Reading stops while the manager does not accept more.

use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::select_all;
use skep_types::TaskId;
use skep_types::host::LogRecord;
use skep_types::logs::{LogMessage, LogRequest};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::agent::AgentState;

/// Max clients at the same time, each of which may keep one file per task open. Managers repeat a rejected request.
pub(crate) const CLIENTS: usize = 64;
/// Max messages buffered for the manager. When the buffer is full, reading waits.
const OUT: usize = 4;
/// Max records and bytes of a message.
const BATCH: usize = 256;
const BATCH_BYTES: usize = 256 << 10;

/// Sends the requested logs in the background.
pub(crate) fn serve(inner: &Arc<AgentState>, ask: LogRequest) {
    let Ok(slot) = inner.readers.clone().try_acquire_owned() else {
        tracing::warn!(tasks = ask.tasks.len(), "agent: log request rejected: too many clients");
        return;
    };
    let inner = inner.clone();
    inner.runtime.clone().spawn(async move {
        let (tx, rx) = mpsc::channel(OUT);
        let sent = inner.config.uplink.logs(&ask.manager, rx);
        tokio::select! {
                    biased;
                    e = sent => {
                        if let Err(e) = e {
        tracing::debug!(manager = ask.manager, error = %e, "agent: sending logs was aborted");
                        }
                    }
                    // `sent` completes when the manager has received the last message, so it must be awaited.
                    () = async {
                        if feed(&inner, &ask, tx).await.is_some() {
                            std::future::pending::<()>().await;
                        }
                    } => {}
                }
        drop(slot);
    });
}

/// Sends all requested records. Returns `None` if the manager has disconnected.
async fn feed(inner: &AgentState, ask: &LogRequest, tx: mpsc::Sender<LogMessage>) -> Option<()> {
    tx.send(LogMessage::Begin { ask: ask.id }).await.ok()?;
    let mut logs = Vec::new();
    for task in &ask.tasks {
        let (task, executor) = (*task, &inner.config.executor);
        let records = match &ask.requests {
            Some(host) => Ok(executor.requests(host, ask.options.clone()).await),
            None => executor.logs(task, ask.options.clone()).await,
        };
        match records {
            Ok(records) => logs.push(ReceiverStream::new(records).map(move |r| (task, r)).boxed()),
            Err(e) => tracing::debug!(%task, error = %e, "agent: cannot read the log"),
        }
    }
    // Records that are already available are sent together.
    let mut batches = select_all(logs).ready_chunks(BATCH);
    while let Some(records) = batches.next().await {
        for part in parts(records) {
            tx.send(LogMessage::Records(part)).await.ok()?;
        }
    }
    tx.send(LogMessage::Done).await.ok()
}

/// Splits records into messages of limited size.
fn parts(records: Vec<(TaskId, LogRecord)>) -> Vec<Vec<(TaskId, LogRecord)>> {
    let (mut out, mut bytes) = (vec![Vec::new()], 0);
    for r in records {
        bytes += r.1.line.len();
        if bytes > BATCH_BYTES {
            bytes = r.1.line.len();
            out.push(Vec::new());
        }
        if let Some(last) = out.last_mut() {
            last.push(r);
        }
    }
    out.retain(|p| !p.is_empty());
    out
}

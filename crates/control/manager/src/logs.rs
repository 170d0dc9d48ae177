//! Collects the logs of tasks from their nodes. The manager that serves the client sends a request through the manager
//! that has the node's session, and the agent opens a stream to the former. Only records of requested tasks are
//! accepted.

mod stream;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use skep_types::host::LogRecord;
use skep_types::logs::{LogMessage, LogRequest};
use skep_types::session::ManagerMessage;
use skep_types::sync::lock;
use skep_types::{NodeId, StreamId, TaskId};
use skep_wire::{ControlCall, LogStream};
use tokio::sync::mpsc;
use tokio_stream::StreamExt;

pub(crate) use stream::open;

use crate::shared::Shared;

/// Maximum number of messages queued for a client. When the queue is full, the agents wait.
const QUEUE: usize = 16;
/// Maximum time until another manager accepts the request.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(2);

/// A message about a requested stream.
enum StreamEvent {
    /// The agent has opened the stream.
    Started,
    Records(Vec<(TaskId, LogRecord)>),
    /// The stream ended. `whole` is true if the agent marked it as complete.
    Ended {
        whole: bool,
    },
}

struct OpenStream {
    node: NodeId,
    tasks: BTreeSet<TaskId>,
    out: mpsc::Sender<(StreamId, StreamEvent)>,
}

/// The open log streams.
#[derive(Default)]
pub(crate) struct Broker {
    open: Mutex<BTreeMap<StreamId, OpenStream>>,
}

impl Broker {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<StreamId, OpenStream>> {
        // Each operation leaves the map consistent, so a poisoned lock can be used.
        lock(&self.open)
    }

    /// Reads the stream of an agent while a client wants it.
    pub(crate) async fn take(&self, node: NodeId, mut incoming: LogStream) {
        let Some(LogMessage::Begin { ask }) = incoming.next().await else { return };
        let (out, tasks) = match self.lock().get(&ask) {
            Some(open) if open.node == node => (open.out.clone(), open.tasks.clone()),
            _ => return,
        };
        let mut whole = false;
        if out.send((ask, StreamEvent::Started)).await.is_ok() {
            loop {
                let message = tokio::select! {
                    biased;
                    () = out.closed() => return,
                    m = incoming.next() => m,
                };
                let arrived = match message {
                    Some(LogMessage::Records(mut records)) => {
                        records.retain(|(task, _)| tasks.contains(task));
                        StreamEvent::Records(records)
                    }
                    Some(LogMessage::Begin { .. }) => continue,
                    Some(LogMessage::Done) => {
                        whole = true;
                        break;
                    }
                    None => break,
                };
                if out.send((ask, arrived)).await.is_err() {
                    return;
                }
            }
        }
        // The client may have disconnected.
        let _ = out.send((ask, StreamEvent::Ended { whole })).await;
    }
}

/// A request that stays open until it is dropped.
struct OpenRequest<'a> {
    broker: &'a Broker,
    id: StreamId,
    node: NodeId,
    tasks: Vec<TaskId>,
}

impl Drop for OpenRequest<'_> {
    fn drop(&mut self) {
        self.broker.lock().remove(&self.id);
    }
}

/// Requests logs from a node, through the manager that has its session.
fn ask<'a>(
    shared: &'a Arc<Shared>,
    node: NodeId,
    ask: LogRequest,
    out: &mpsc::Sender<(StreamId, StreamEvent)>,
) -> OpenRequest<'a> {
    let open = OpenStream { node, tasks: ask.tasks.iter().copied().collect(), out: out.clone() };
    shared.logs.lock().insert(ask.id, open);
    let asked = OpenRequest { broker: &shared.logs, id: ask.id, node, tasks: ask.tasks.clone() };
    for other in shared.raft.members().into_iter().filter(|m| m.peer.id != shared.config.raft_id) {
        let (shared, ask) = (shared.clone(), ask.clone());
        tokio::spawn(async move {
            let call = ControlCall::Logs { node, ask: Box::new(ask) };
            if let Err(e) = shared.links.control(&other.peer.addr, call, FORWARD_TIMEOUT).await {
                tracing::debug!(manager = other.peer.addr, error = %e, "logs: cannot forward the request");
            }
        });
    }
    shared.mailboxes.pass_on(node, &ManagerMessage::Logs(Box::new(ask)));
    asked
}

//! Opens tunnels from clients of this manager to task containers on any node. The request is passed to the manager that has the
//! node's session, and the agent opens the stream. Streams are accepted only from the node that received the request.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use skep_types::control::{Code, ControlError};
use skep_types::object::{NodeState, TaskState};
use skep_types::session::ManagerMessage;
use skep_types::sync::lock;
use skep_types::tunnel::{TunnelMessage, TunnelRequest};
use skep_types::{NodeId, StreamId, TaskId};
use skep_wire::{ControlCall, TunnelStream, tunnel};
use tokio::io::DuplexStream;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::StreamExt;

use crate::error::rpc;
use crate::shared::Shared;
use crate::tables::Tables;
use crate::{control, reads};

/// Maximum number of tunnels that are being opened. Each one is connected or fails within seconds.
const MAX_OPENING: usize = 256;
/// Maximum time until a connected agent opens its stream.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time until another manager accepts the request.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(2);

/// The agent's side of a tunnel.
type AgentEnd = (TunnelStream, mpsc::Sender<TunnelMessage>);

/// The tunnels that are being opened.
#[derive(Default)]
pub(crate) struct Tunnels {
    open: Mutex<BTreeMap<StreamId, (NodeId, oneshot::Sender<AgentEnd>)>>,
}

impl Tunnels {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<StreamId, (NodeId, oneshot::Sender<AgentEnd>)>> {
        // Each operation leaves the map consistent, so a poisoned lock can be used.
        lock(&self.open)
    }

    /// Accepts the stream of an agent if it was requested.
    pub(crate) async fn take(&self, node: NodeId, mut incoming: TunnelStream, out: mpsc::Sender<TunnelMessage>) {
        let Ok(Some(TunnelMessage::Begin { ask: request })) = tokio::time::timeout(ANSWER_TIMEOUT, incoming.next()).await
        else {
            return;
        };
        let mut open = self.lock();
        if open.get(&request).is_some_and(|(asked, _)| *asked == node)
            && let Some((_, waiting)) = open.remove(&request)
        {
            // The caller may have given up.
            let _ = waiting.send((incoming, out));
        }
    }
}

/// Opens a tunnel to the container of a task. `target` is a full id, a name or a unique prefix.
///
/// # Errors
/// [`ControlError`] if the task does not exist or is not running, if its node does not respond, or if there is no
/// quorum.
pub(crate) async fn open(shared: &Shared, target: &str) -> Result<DuplexStream, ControlError> {
    let store = reads::best_store(shared).await?;
    let task = control::find_task(&store, target)?;
    let state = task.status.state;
    // The container of a starting task runs, and only its node knows why it is not healthy.
    if !matches!(state, TaskState::Starting | TaskState::Running) {
        return Err(rpc(Code::FailedPrecondition, format!("task {} is not running: its state is {}", task.id, state.as_str())));
    }
    let node = task.node.filter(|n| store.node(*n).is_some_and(|n| n.state == NodeState::Ready));
    let node = node.ok_or_else(|| rpc(Code::Unavailable, format!("the node of task {} is not available", task.id)))?;
    let request = TunnelRequest {
        id: StreamId(shared.clock.new_id()),
        manager: shared.config.addr.clone(),
        task: task.id,
        network: false,
        containers: false,
    };
    let timeout_text = || format!("node {node} did not open a tunnel to task {}: it may be busy", task.id);
    open_stream(shared, node, request, timeout_text).await.map_err(|why| rpc(Code::Unavailable, why))
}

/// Opens a tunnel for inspecting the network of a node. `target` is an id, a name or a unique prefix.
///
/// # Errors
/// [`ControlError`] if the node does not exist, is not ready or does not respond, or if there is no quorum.
pub(crate) async fn network(shared: &Arc<Shared>, target: &str) -> Result<DuplexStream, ControlError> {
    let store = reads::best_store(shared).await?;
    let node = control::find_node(&store, target)?;
    if node.state != NodeState::Ready {
        return Err(rpc(Code::Unavailable, format!("node {} is not ready", node.id)));
    }
    let (id, manager) = (StreamId(shared.clock.new_id()), shared.config.addr.clone());
    let request = TunnelRequest { id, manager, task: TaskId(0), network: true, containers: false };
    open_stream(shared, node.id, request, || format!("node {} did not answer", node.id))
        .await
        .map_err(|why| rpc(Code::Unavailable, why))
}

impl crate::Manager {
    /// Opens a tunnel to a node's containers of the swarm socket. It needs no leader, and ends when the node is down.
    ///
    /// # Errors
    /// [`ControlError`] if the node is not ready or does not respond.
    pub async fn container_tunnel(&self, node: NodeId) -> Result<DuplexStream, ControlError> {
        let shared = &self.shared;
        let (id, manager) = (StreamId(shared.clock.new_id()), shared.config.addr.clone());
        let request = TunnelRequest { id, manager, task: TaskId(0), network: false, containers: true };
        open_stream(shared, node, request, || "it did not answer".to_owned()).await.map_err(|why| self.unreachable(node, &why))
    }

    /// Returns the error for a node whose containers cannot be reached.
    #[must_use]
    pub fn unreachable(&self, node: NodeId, why: &str) -> ControlError {
        let store = self.shared.store();
        let name = store.node_name(node);
        let advice = if self.shared.quorum().is_met() {
            format!("See skep why {name}")
        } else {
            "The swarm has no leader that could declare it down: see skep swarm status".to_owned()
        };
        ControlError::new(Code::Unavailable, format!("connect to node {name}: {why}. {advice}"))
    }

    /// Returns tables with all writes that were acknowledged before this call.
    ///
    /// # Errors
    /// [`ControlError`] if there is no quorum, or if this manager is too far behind the leader.
    pub async fn current_store(&self) -> Result<Arc<skep_state::Store>, ControlError> {
        reads::current_store(&self.shared).await
    }
}

/// Sends the request to a node and waits for its stream.
async fn open_stream(
    shared: &Shared,
    node: NodeId,
    request: TunnelRequest,
    timeout_text: impl Fn() -> String,
) -> Result<DuplexStream, String> {
    let (waiting, arrived) = oneshot::channel();
    {
        let mut open = shared.tunnels.lock();
        if open.len() >= MAX_OPENING {
            return Err("too many tunnels are being opened: try again".to_owned());
        }
        open.insert(request.id, (node, waiting));
    }
    for other in shared.raft.members().into_iter().filter(|m| m.peer.id != shared.config.raft_id) {
        let links = Arc::clone(&shared.links);
        let request = request.clone();
        tokio::spawn(async move {
            let call = ControlCall::Tunnel { node, ask: Box::new(request) };
            if let Err(e) = links.control(&other.peer.addr, call, FORWARD_TIMEOUT).await {
                tracing::debug!(manager = other.peer.addr, error = %e, "tunnel: cannot forward the request");
            }
        });
    }
    let id = request.id;
    shared.mailboxes.pass_on(node, &ManagerMessage::Tunnel(Box::new(request)));
    let mut gone = Box::pin(node_lost(Arc::clone(&shared.tables), node));
    let why = tokio::select! {
        biased;
        answer = tokio::time::timeout(ANSWER_TIMEOUT, arrived) => match answer {
            Ok(Ok((incoming, out))) => {
                return Ok(tunnel::client_stream(Box::pin(futures_util::StreamExt::take_until(incoming, gone)), out));
            }
            _ => timeout_text(),
        },
        // A host that has just failed still counts as ready for a few seconds.
        () = gone.as_mut() => format!("node {node} has stopped responding"),
    };
    shared.tunnels.lock().remove(&id);
    Err(why)
}

/// Waits until the node is down or deleted. The tables show that earlier than the connection, which has a long timeout.
async fn node_lost(tables: Arc<Tables>, node: NodeId) {
    let mut changed = tables.watch();
    while tables.snapshot().node(node).is_some_and(|n| n.state == NodeState::Ready) {
        // The manager has stopped.
        if changed.changed().await.is_err() {
            return;
        }
    }
}

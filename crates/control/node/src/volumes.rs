//! Volumes on their way between this host and other nodes.
//!
//! ```text
//!   leader ────── order ──► VolumeServer ──► volumes of this host: is the caller still a manager?
//!   other node ── pass ───► VolumeServer ──► volumes of this host: has a manager ordered it?
//!   volumes of this host ──► NodeVolumeLink ──► other node
//! ```

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use skep_agent::MovingVolumes;
use skep_types::control::{Code, ControlError};
use skep_types::gossip::PORT;
use skep_types::journal::{JournalPeer, JournalStream};
use skep_types::moving::{PassHeader, VolumeOrder, VolumeReport};
use skep_types::volume_call::{VolumeAnswer, VolumeCall, VolumeRequest};
use skep_types::{MoveId, NodeId, hostport};
use skep_wire::{Identity, PassStream, Tls, VolumeClient, VolumeHandler, WireError};
use tokio::sync::mpsc;
use tokio_stream::StreamExt;

use crate::SwarmNode;
use crate::node::NodeContext;

/// Max received pieces of a pass that wait to be written: 1 MiB.
const WAITING: usize = 4;
/// Interval for checking whether this host has its list of managers.
const POLL: Duration = Duration::from_millis(100);
/// Time for the answer of a manager. A user waits for it.
const ANSWER: Duration = Duration::from_secs(10);

fn unavailable(text: impl Into<String>) -> ControlError {
    ControlError::new(Code::Unavailable, text)
}

/// Passes the calls of other nodes to the volumes of this host.
struct VolumeServer(Weak<NodeContext>);

impl VolumeServer {
    /// Rejects a former manager. Its orders could send any volume to any node.
    async fn check_manager(&self, caller: NodeId) -> Result<(), ControlError> {
        // A daemon that starts or stops has no list of managers. A refusal would fail the backup, while an unanswered order is repeated.
        // The caller's time limit ends this wait.
        let view = loop {
            match self.0.upgrade().map(|shared| shared.view()) {
                Some(view) if !view.managers.is_empty() => break view,
                _ => tokio::time::sleep(POLL).await,
            }
        };
        if view.is_manager(caller) {
            return Ok(());
        }
        tracing::warn!(node = %caller, "volumes: rejected an order of a node that is not a manager");
        Err(ControlError::new(Code::PermissionDenied, format!("node {caller} is not a manager of this swarm")))
    }

    fn volumes(&self) -> Result<Arc<dyn MovingVolumes>, ControlError> {
        let volumes = self.0.upgrade().and_then(|shared| shared.executor.volumes());
        volumes.ok_or_else(|| unavailable("this node cannot move volumes"))
    }
}

#[async_trait]
impl VolumeHandler for VolumeServer {
    async fn order(&self, caller: Identity, order: VolumeOrder) -> Result<VolumeReport, ControlError> {
        self.check_manager(caller.node).await?;
        self.volumes()?.order(order).await
    }

    async fn pass(&self, caller: Identity, header: PassHeader, mut bytes: PassStream) -> Result<Option<Vec<u8>>, ControlError> {
        let (sender, receiver) = mpsc::channel(WAITING);
        let volumes = self.volumes()?;
        let forward = async {
            while let Some(piece) = bytes.next().await {
                if sender.send(piece).await.is_err() {
                    break;
                }
            }
            drop(sender);
            std::future::pending().await
        };
        // A pass that is rejected or replaced ends at once, even if its sender is silent.
        tokio::select! {
            received = volumes.receive(caller.node, header, receiver) => received,
            never = forward => never,
        }
    }

    async fn call(&self, caller: Identity, call: VolumeCall) -> Result<VolumeAnswer, ControlError> {
        if call.request == VolumeRequest::Needed {
            let manager = self.0.upgrade().and_then(|shared| shared.view().manager);
            let manager = manager.ok_or_else(|| unavailable("this node is not a manager"))?;
            return manager.needed_volumes(caller.node).await.map(VolumeAnswer::Needed);
        }
        self.volumes()?.call(caller.node, call).await
    }

    fn journals(&self, caller: Identity, stream: Box<dyn JournalStream>) {
        if let Ok(volumes) = self.volumes() {
            volumes.receive_journals(caller.node, stream);
        }
    }
}

impl SwarmNode {
    /// Returns the handler for other nodes' calls about volumes.
    #[must_use]
    pub fn volume_handler(&self) -> Arc<dyn VolumeHandler> {
        Arc::new(VolumeServer(Arc::downgrade(&self.shared)))
    }

    /// Returns the volumes of this host that a prune must keep, each with a service that would wait for it, if there is one.
    ///
    /// # Errors
    /// [`Code::Unavailable`] if this host is in a swarm, and no manager answers.
    pub async fn needed_volumes(&self) -> Result<BTreeMap<String, Option<String>>, ControlError> {
        let view = self.shared.view();
        let Some(own) = view.node else { return Ok(BTreeMap::new()) };
        if let Some(manager) = &view.manager {
            return manager.needed_volumes(own).await;
        }
        let mut last = unavailable("no manager is known");
        for (node, addr) in view.managers.iter().filter(|(node, _)| *node != NodeId::default()) {
            let Ok(ip) = hostport::split(addr).0.parse::<Ipv4Addr>() else { continue };
            let link = self.volume_link((*node, ip))?;
            let call = link.call(VolumeCall { id: MoveId::default(), request: VolumeRequest::Needed });
            last = match tokio::time::timeout(ANSWER, call).await {
                Ok(Ok(VolumeAnswer::Needed(needed))) => return Ok(needed),
                Ok(Err(error)) => error,
                Ok(Ok(_)) | Err(_) => unavailable(format!("the manager at {ip} does not answer")),
            };
        }
        Err(last)
    }

    /// Returns the connections to the volumes of another node. They are opened by their first call.
    ///
    /// # Errors
    /// [`Code::Unavailable`] if this host is in no swarm.
    pub fn volume_link(&self, (node, ip): (NodeId, Ipv4Addr)) -> Result<NodeVolumeLink, ControlError> {
        let tls = self.shared.view().tls.ok_or_else(|| unavailable("this host is in no swarm"))?;
        let addr = SocketAddr::from((ip, PORT)).to_string();
        let files = VolumeClient::new(&addr, node, &tls).map_err(|e| explain(ip, e))?;
        let heartbeats = VolumeClient::for_heartbeats(&addr, node, &tls).map_err(|e| explain(ip, e))?;
        Ok(NodeVolumeLink { node, ip, tls, files, heartbeats })
    }
}

fn explain(ip: Ipv4Addr, error: WireError) -> ControlError {
    match error {
        WireError::Denied { message, .. } | WireError::Failed { message, .. } => {
            ControlError::new(Code::FailedPrecondition, message)
        }
        other => unavailable(format!("TCP port {PORT} of {ip}: {other}")),
    }
}

/// The connections to the volumes of another node. Heartbeats have their own, so that they do not queue behind files.
#[derive(Debug)]
pub struct NodeVolumeLink {
    node: NodeId,
    ip: Ipv4Addr,
    tls: Tls,
    files: VolumeClient,
    heartbeats: VolumeClient,
}

impl NodeVolumeLink {
    /// Returns what a connection for journals needs, with the present certificate of this node.
    #[must_use]
    pub fn journal_peer(&self) -> JournalPeer {
        self.tls.journal_peer(self.node, SocketAddr::from((self.ip, PORT)))
    }

    /// Sends a pass over a volume. Returns the digest of the node's copy, or `None` if the pass is based on other files.
    ///
    /// # Errors
    /// [`Code::Unavailable`] if the connection is lost, [`Code::FailedPrecondition`] if the node rejects the pass.
    pub async fn send(&self, header: PassHeader, bytes: mpsc::Receiver<Vec<u8>>) -> Result<Option<Vec<u8>>, ControlError> {
        self.files.pass(header, bytes).await.map_err(|e| explain(self.ip, e))
    }

    /// Sends a call for a standby or a backup.
    ///
    /// # Errors
    /// Those of [`send`](Self::send).
    pub async fn call(&self, call: VolumeCall) -> Result<VolumeAnswer, ControlError> {
        let is_heartbeat =
            matches!(call.request, VolumeRequest::Farewell | VolumeRequest::Heartbeats(_) | VolumeRequest::Release);
        let client = if is_heartbeat { &self.heartbeats } else { &self.files };
        client.call(call).await.map_err(|e| explain(self.ip, e))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn stopping_node_does_not_refuse_an_order() {
        let server = VolumeServer(Weak::new());
        assert!(tokio::time::timeout(Duration::from_secs(60), server.check_manager(NodeId(1))).await.is_err());
    }
}

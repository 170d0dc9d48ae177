//! The tunnels of this manager to the nodes. Each is opened when it is first needed, and lasts until its node is down.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde::de::DeserializeOwned;
use skep_api::ApiState;
use skep_engine_api::Result;
use skep_state::Store;
use skep_types::NodeId;
use skep_types::container::ContainerInfo;
use skep_types::control::{Code, ControlError};
use skep_types::object::NodeState;
use skep_types::sync::lock;
use tokio::task::JoinHandle;

use crate::channel::{Channel, Receiver, Sender};
use crate::protocol::{Call, ListHead};
use crate::server::KnownList;
use crate::{SwarmHost, jobs, socket, streams};

/// Time for opening a tunnel. It allows for a node that changes its manager.
const CONNECT: Duration = Duration::from_secs(8);
/// Time after which the request for a tunnel is repeated. It is lost if the node has no session at that moment.
pub(crate) const REPEAT: Duration = Duration::from_secs(1);
/// Changes of the tables within this time are handled together, because each round reads all hidden jobs.
const GATHER: Duration = Duration::from_millis(100);
/// Max containers in the list of a node, which this manager keeps in memory. No host runs as many.
pub(crate) const MAX_CONTAINERS: usize = 20_000;

/// An open tunnel.
pub(crate) struct Link {
    pub(crate) channel: Channel,
    list: tokio::sync::Mutex<KnownList>,
}

/// Callers wait at the inner lock while one of them opens the tunnel.
pub(crate) type Links = Mutex<BTreeMap<NodeId, Arc<tokio::sync::Mutex<Option<Arc<Link>>>>>>;

impl Link {
    pub(crate) async fn call<T: DeserializeOwned>(&self, call: Call) -> Result<T> {
        self.channel.open(call).await?.1.answer().await
    }

    /// Makes a call from which a stream follows.
    pub(crate) async fn stream(&self, call: Call) -> Result<(Sender, Receiver)> {
        let (to, mut from) = self.channel.open(call).await?;
        from.answer::<()>().await?;
        Ok((to, from))
    }

    pub(crate) async fn list(&self) -> Result<Vec<ContainerInfo>> {
        let mut list = self.list.lock().await;
        let (_, mut from) = self.stream(Call::List { known: list.number }).await?;
        let head: ListHead = from.receive().await?;
        match head.removed {
            Some(removed) => removed.iter().for_each(|id| drop(list.containers.remove(id))),
            None => list.containers.clear(),
        }
        for _ in 0..head.changed {
            if list.containers.len() >= MAX_CONTAINERS {
                return Err(ControlError::new(Code::Internal, format!("the node lists more than {MAX_CONTAINERS} containers")));
            }
            let info: ContainerInfo = from.receive().await?;
            list.containers.insert(info.id.clone(), info);
        }
        // Last, so that the node sends everything again if this call is dropped.
        list.number = head.number;
        Ok(list.containers.values().cloned().collect())
    }
}

/// True if a node answers calls.
pub(crate) fn is_ready(store: &Store, node: NodeId) -> bool {
    store.node(node).is_some_and(|node| node.state == NodeState::Ready)
}

impl SwarmHost {
    pub(crate) async fn link(&self, node: NodeId) -> Result<Arc<Link>> {
        let slot = Arc::clone(lock(&self.links).entry(node).or_default());
        let open = async {
            let mut slot = slot.lock().await;
            if let Some(link) = slot.as_ref().filter(|link| link.channel.is_open()) {
                return Ok(Arc::clone(link));
            }
            let link = Arc::new(Link { channel: Channel::connect(self.tunnel(node).await?).await?, list: Default::default() });
            if let Some(own) = self.node.id() {
                link.call::<()>(Call::Introduce(own)).await?;
            }
            tokio::spawn(Arc::clone(&self.events).follow_node(node, Arc::clone(&link)));
            tokio::spawn(self.clone().resume(node, Arc::clone(&link)));
            Ok(Arc::clone(slot.insert(link)))
        };
        match tokio::time::timeout(CONNECT, open).await {
            Ok(opened) => opened,
            Err(_) => Err(self.node.manager()?.unreachable(node, "it did not answer")),
        }
    }

    async fn tunnel(&self, node: NodeId) -> Result<tokio::io::DuplexStream> {
        if self.node.id() == Some(node) {
            let (near, far) = tokio::io::duplex(streams::CHUNK);
            tokio::spawn(Arc::clone(&self.own).serve(far));
            return Ok(near);
        }
        let mut attempts = futures_util::stream::FuturesUnordered::new();
        loop {
            let manager = self.node.manager()?;
            // An attempt must run to its end, which frees its place among the tunnels that are being opened.
            attempts.push(tokio::spawn(async move { manager.container_tunnel(node).await }));
            if let Ok(Some(Ok(opened))) = tokio::time::timeout(REPEAT, futures_util::StreamExt::next(&mut attempts)).await {
                return opened;
            }
        }
    }

    /// Keeps a tunnel to each node with containers, also those of other managers' clients: for their events, and for their Docker sockets.
    pub(crate) async fn follow_jobs(self: Arc<Self>, app: ApiState) {
        // The key includes whether a container of the node has the socket. Other nodes must not reach the API.
        let mut keepers: BTreeMap<(NodeId, bool), JoinHandle<()>> = BTreeMap::new();
        loop {
            let seen = self.node.moment();
            let store = self.store().unwrap_or_default();
            let mut needed: BTreeMap<NodeId, bool> = BTreeMap::new();
            for job in jobs::all(&store).filter(|job| is_ready(&store, job.node)) {
                *needed.entry(job.node).or_default() |= job.has_socket();
            }
            keepers
                .extract_if(.., |(node, has_socket), _| needed.get(node) != Some(has_socket))
                .for_each(|(_, keeper)| keeper.abort());
            for (node, has_socket) in needed {
                let keep = || tokio::spawn(Arc::clone(&self).keep_link(node, has_socket.then(|| app.clone())));
                keepers.entry((node, has_socket)).or_insert_with(keep);
            }
            lock(&self.links).retain(|node, _| is_ready(&store, *node));
            self.events.report_lost(&store);
            drop(store);
            tokio::time::sleep(GATHER).await;
            self.node.changed(&seen).await;
        }
    }

    async fn keep_link(self: Arc<Self>, node: NodeId, socket: Option<ApiState>) {
        loop {
            let kept = match (self.link(node).await, &socket) {
                (Ok(link), Some(app)) => {
                    let app = self.seen_from(node, &link, app).await;
                    socket::serve(link, app).await
                }
                (opened, _) => opened.map(drop),
            };
            if let Err(error) = kept {
                tracing::debug!(%node, %error, "swarm socket: no tunnel to the node; retrying");
            }
            tokio::time::sleep(REPEAT).await;
        }
    }
}

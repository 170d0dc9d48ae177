//! Images on their way between this host and other nodes.
//!
//! ```text
//!   other node ──► ImageServer ──► ticket, or manager of this host: may the node read the image?
//!                      └─────────► images of this host
//!   SwarmNode::find_images ──────► manager of this host, or another one: nodes and ticket
//!   SwarmNode::image_layer ──────► another node
//! ```
//!
//! Managers may read all images. A worker gets a ticket from a manager, which checks its tables before. All nodes can verify the ticket.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use skep_agent::SharedImages;
use skep_manager::Manager;
use skep_types::control::{Code, ControlError, LocalState};
use skep_types::gossip::PORT;
use skep_types::image::{ImageDocuments, ImageHolder, ImagePin, ImageTicket, LayerRequest, NeededImages};
use skep_types::spec::Role;
use skep_types::{NodeId, hostport};
use skep_wire::{
    FindImages, Identity, ImageClient, ImageFetcher, ImageHandler, ImageHolders, ImageRequest, LayerStream, Tls, WireError,
};
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;

use crate::SwarmNode;
use crate::node::{MembershipView, NodeContext};

/// Max layers that leave this host at the same time: two nodes fetch three layers each, and two layers are left for copies. More would only
/// share the same bandwidth, and delay the first node that can pass an image on.
const MAX_UPLOADS: usize = 8;
/// Time for which a request waits for its turn. The node then tries another one.
const TURN: Duration = Duration::from_secs(10);
/// Time for a manager to answer. It may have to wait for an election.
const FIND: Duration = Duration::from_secs(12);
/// Time for the manifest of an image. The node may have to compress gigabytes before.
const DOCUMENTS: Duration = Duration::from_secs(300);
/// Max pieces of a layer that wait to be stored.
const WAITING: usize = 4;

fn unavailable(text: impl Into<String>) -> ControlError {
    ControlError::new(Code::Unavailable, text)
}

/// Checks the right of a node to read an image, without the tables of the swarm. Returns the reason if it has none.
fn check_ticket(view: &MembershipView, node: NodeId, image: &str, ticket: Option<&ImageTicket>) -> Result<(), String> {
    let (Some(ticket), Some(tls)) = (ticket, &view.tls) else { return Err("it has no ticket of a manager".to_owned()) };
    tls.check_ticket(ticket, node, image).map_err(|e| e.to_string())?;
    let signer = skep_pki::certificates(&ticket.chain).and_then(|chain| skep_pki::identity(&chain[0]));
    let signer = signer.map_err(|e| e.to_string())?.node;
    if !view.is_manager(signer) {
        return Err(format!("its ticket was signed by node {signer}, which is not a manager"));
    }
    Ok(())
}

/// Sends the images of this host to other nodes.
struct ImageServer {
    shared: Weak<NodeContext>,
    uploads: Arc<Semaphore>,
}

impl ImageServer {
    fn new(shared: &Arc<NodeContext>) -> Self {
        Self { shared: Arc::downgrade(shared), uploads: Arc::new(Semaphore::new(MAX_UPLOADS)) }
    }

    fn manager(&self) -> Option<Arc<Manager>> {
        self.shared.upgrade()?.view().manager
    }

    /// Returns the images of this host if the caller may read this one.
    async fn open(
        &self,
        caller: Identity,
        image: &str,
        ticket: Option<&ImageTicket>,
    ) -> Result<Arc<dyn SharedImages>, ControlError> {
        let view = self.shared.upgrade().ok_or_else(|| unavailable("this node is stopping"))?.view();
        match (check_ticket(&view, caller.node, image, ticket), &view.manager) {
            (Ok(()), _) => {}
            (Err(_), Some(manager)) => manager.check_image_reader(caller.node, image).await?,
            (Err(_), None) if view.is_manager(caller.node) => {}
            (Err(why), None) => {
                tracing::warn!(node = %caller.node, image, why, "images: refused to send an image to a node");
                let text = format!("node {} may not read image {image}: {why}", caller.node);
                return Err(ControlError::new(Code::PermissionDenied, text));
            }
        }
        let images = self.shared.upgrade().and_then(|shared| shared.executor.images());
        images.ok_or_else(|| unavailable("this node does not share images"))
    }
}

#[async_trait]
impl ImageHandler for ImageServer {
    async fn find(&self, caller: Identity, mut request: FindImages) -> Result<ImageHolders, ControlError> {
        let manager = self.manager().ok_or_else(|| unavailable("this node is not a manager"))?;
        manager.check_image_reader(caller.node, &request.target).await?;
        // A node asks only for itself.
        request.fetcher.iter_mut().for_each(|fetcher| fetcher.node = caller.node);
        let ticket = match self.shared.upgrade().and_then(|shared| shared.view().tls) {
            Some(tls) if caller.role == Role::Worker => {
                let ticket = tls.issue_ticket(caller.node, &request.target);
                Some(ticket.map_err(|e| ControlError::new(Code::Internal, e.to_string()))?)
            }
            _ => None,
        };
        Ok(ImageHolders { nodes: manager.find_images(request).await?, ticket })
    }

    async fn documents(&self, caller: Identity, request: ImageRequest) -> Result<ImageDocuments, ControlError> {
        self.open(caller, &request.image, request.ticket.as_deref()).await?.documents(&request.image).await
    }

    async fn layer(&self, caller: Identity, request: LayerRequest) -> Result<LayerStream, ControlError> {
        let images = self.open(caller, &request.image, request.ticket.as_deref()).await?;
        let turn = tokio::time::timeout(TURN, Arc::clone(&self.uploads).acquire_owned()).await;
        // The semaphore is never closed.
        let Ok(Ok(turn)) = turn else {
            return Err(unavailable(format!("it is sending {MAX_UPLOADS} layers to other nodes already")));
        };
        let pieces = images.layer(request).await?;
        Ok(Box::pin(ReceiverStream::new(pieces).map(move |piece| {
            // The next transfer begins when this one has ended.
            let _ = &turn;
            piece
        })))
    }
}

/// Converts an error of a connection into one for users.
fn explain(addr: Ipv4Addr, error: WireError) -> ControlError {
    match error {
        WireError::Connect { cause, .. } => {
            tracing::debug!(%addr, cause, "images: no connection to a node");
            unavailable(format!("TCP port {PORT} of {addr} is not reachable"))
        }
        WireError::Denied { message, .. } | WireError::Failed { message, .. } => unavailable(message),
        other => unavailable(other.to_string()),
    }
}

/// Opens a connection to a node. It closes after the last use, because open connections keep an idle host awake.
fn connect(tls: &Tls, node: NodeId, addr: Ipv4Addr) -> Result<ImageClient, ControlError> {
    ImageClient::new(&SocketAddr::from((addr, PORT)).to_string(), node, tls).map_err(|e| explain(addr, e))
}

/// Orders nodes for this host: all nodes begin with different ones.
fn order(own: NodeId, mut found: Vec<ImageHolder>) -> Vec<ImageHolder> {
    found.retain(|holder| holder.node != own);
    // Any fixed rule that gives different results on different nodes is sufficient.
    found.sort_by_key(|holder| (own.0 ^ holder.node.0).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 64);
    found
}

impl SwarmNode {
    /// Returns the handler for other nodes' calls about images.
    #[must_use]
    pub fn image_handler(&self) -> Arc<dyn ImageHandler> {
        Arc::new(ImageServer::new(&self.shared))
    }

    /// Returns the nodes that have an image which no registry has, in the order in which this host should try them. `target` is its ID, or
    /// its full name with a tag or digest. `node` had the image.
    ///
    /// # Errors
    /// [`Code::Unavailable`] if no manager answers.
    pub async fn find_images(&self, target: &str, node: Option<NodeId>) -> Result<Vec<ImageHolder>, ControlError> {
        let found = self.ask_managers(FindImages { target: target.to_owned(), node, fetcher: None }).await?;
        Ok(order(self.shared.view().node.unwrap_or_default(), found))
    }

    /// Returns the nodes from which this host gets a large image of a registry, in the order in which it should try them. Without any, it
    /// uses the registry. `digest` is that of the manifest or index in the task's spec.
    ///
    /// # Errors
    /// [`Code::Unavailable`] if no manager answers.
    pub async fn image_sources(&self, digest: &str, failed: &[NodeId]) -> Result<Vec<ImageHolder>, ControlError> {
        let node = self.shared.view().node.unwrap_or_default();
        let fetcher = Some(ImageFetcher { node, failed: failed.to_vec() });
        self.ask_managers(FindImages { target: digest.to_owned(), node: None, fetcher }).await
    }

    async fn ask_managers(&self, request: FindImages) -> Result<Vec<ImageHolder>, ControlError> {
        let view = self.shared.view();
        if let Some(manager) = &view.manager {
            return manager.find_images(request).await;
        }
        let tls = view.tls.as_ref().ok_or_else(|| unavailable("this host is in no swarm"))?;
        let mut last = unavailable("no manager is known");
        for (node, addr) in view.managers.iter().filter(|(node, _)| *node != NodeId::default()) {
            let Ok(ip) = hostport::split(addr).0.parse::<Ipv4Addr>() else { continue };
            match connect(tls, *node, ip)?.find(request.clone(), FIND).await {
                Ok(ImageHolders { mut nodes, ticket }) => {
                    let ticket = ticket.map(Arc::new);
                    nodes.iter_mut().for_each(|holder| holder.ticket.clone_from(&ticket));
                    return Ok(nodes);
                }
                Err(error) => last = explain(ip, error),
            }
        }
        Err(last)
    }

    /// Returns the manifest and the configuration of an image on another node.
    ///
    /// # Errors
    /// [`Code::Unavailable`] if the node does not answer or does not send the image.
    pub async fn image_documents(&self, holder: &ImageHolder, image: &str) -> Result<ImageDocuments, ControlError> {
        let (client, addr) = self.client_of(holder)?;
        let request = ImageRequest { image: image.to_owned(), ticket: holder.ticket.clone() };
        client.documents(request, DOCUMENTS).await.map_err(|e| explain(addr, e))
    }

    /// Returns the rest of a layer on another node in pieces. If it is incomplete, the last item is an error.
    ///
    /// # Errors
    /// [`Code::Unavailable`] if the node does not answer or does not send the image.
    pub async fn image_layer(
        &self,
        holder: &ImageHolder,
        mut request: LayerRequest,
    ) -> Result<mpsc::Receiver<std::io::Result<Vec<u8>>>, ControlError> {
        let (client, addr) = self.client_of(holder)?;
        request.ticket.clone_from(&holder.ticket);
        let mut pieces = client.layer(request, TURN + TURN / 2).await.map_err(|e| explain(addr, e))?;
        let (sender, receiver) = mpsc::channel(WAITING);
        tokio::spawn(async move {
            while let Some(piece) = pieces.next().await {
                if sender.send(piece).await.is_err() {
                    return;
                }
            }
        });
        Ok(receiver)
    }

    fn client_of(&self, holder: &ImageHolder) -> Result<(ImageClient, Ipv4Addr), ControlError> {
        let addr = holder.addr.ok_or_else(|| unavailable("its address is not known"))?;
        let tls = self.shared.view().tls.ok_or_else(|| unavailable("this host is in no swarm"))?;
        Ok((connect(&tls, holder.node, addr)?, addr))
    }

    /// Returns the images of which this host has to keep a copy, with the services' names for them. Workers keep none.
    #[must_use]
    pub fn images_to_keep(&self) -> Vec<(ImagePin, String)> {
        self.shared.view().manager.map(|manager| manager.images_to_keep()).unwrap_or_default()
    }

    /// Returns the images from registries of which this host has to keep a copy. Workers keep none.
    #[must_use]
    pub fn pulled_to_keep(&self) -> std::collections::BTreeSet<String> {
        self.shared.view().manager.map(|manager| manager.pulled_to_keep()).unwrap_or_default()
    }

    /// Returns the IDs and digests of the images that the versions of stacks name. A worker has none.
    #[must_use]
    pub fn version_images(&self) -> Vec<String> {
        self.shared.view().manager.map(|manager| manager.version_images()).unwrap_or_default()
    }

    /// Returns the images that the swarm needs. `None` if this host is not a manager.
    ///
    /// # Errors
    /// [`ControlError`] if there is no quorum.
    pub async fn needed_images(&self) -> Result<Option<NeededImages>, ControlError> {
        let Some(manager) = self.shared.view().manager else { return Ok(None) };
        manager.needed_images().await.map(Some)
    }

    /// False while this host belongs to a swarm that it has not resumed.
    #[must_use]
    pub fn knows_images_to_keep(&self) -> bool {
        matches!(self.shared.view().state, LocalState::Active | LocalState::Inactive)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::time::SystemTime;

    use skep_pki::{RootCa, issue_ticket, key_pair};
    use skep_types::ClusterId;
    use skep_wire::Credentials;

    use super::*;

    #[test]
    fn workers_get_images_of_other_nodes_only_with_their_own_valid_ticket() {
        let now = SystemTime::now();
        let root = RootCa::create(now).unwrap();
        let member = |node, role| {
            let (key, csr) = key_pair().unwrap();
            let who = Identity { node, role, cluster: ClusterId(1) };
            let chain = root.issue(&csr, &who, now, Duration::from_secs(90 * 24 * 3600)).unwrap();
            Credentials { root: root.cert_pem().to_owned(), chain, key }
        };
        let manager = member(NodeId(1), Role::Manager);
        let tls = Some(Tls::new(&member(NodeId(2), Role::Worker)).unwrap());
        let managers = |node| vec![(NodeId(node), "10.0.0.1:2377".to_owned())];
        let mut sender = MembershipView { tls, managers: managers(1), ..MembershipView::default() };
        let caller = NodeId(3);
        let issued = |node, hours: u64| {
            let at = now - Duration::from_secs(hours * 3600);
            issue_ticket((&manager.chain, &manager.key), node, "sha256:1", at).unwrap()
        };
        let check = |sender: &MembershipView, ticket: Option<ImageTicket>| {
            check_ticket(sender, caller, "sha256:1", ticket.as_ref()).err().unwrap_or_default()
        };
        assert_eq!(check(&sender, Some(issued(caller, 0))), "");
        assert_eq!(check(&sender, None), "it has no ticket of a manager");
        assert!(check(&sender, Some(issued(NodeId(4), 0))).contains("the ticket is for node"));
        assert!(check(&sender, Some(issued(caller, 2))).contains("the ticket expired at"));
        sender.managers = managers(4);
        assert!(check(&sender, Some(issued(caller, 0))).contains("which is not a manager"), "a former manager");
    }

    #[test]
    fn nodes_begin_with_different_sources() {
        let holder = |id| ImageHolder {
            node: NodeId(id),
            hostname: String::new(),
            addr: None,
            ready: true,
            image: skep_types::image::HeldImage::default(),
            ticket: None,
        };
        let all = || (1..=4).map(|id| holder((id << 64) | id)).collect::<Vec<_>>();
        let first = |own| order(NodeId(own), all()).first().map(|holder| holder.node);
        let firsts: std::collections::BTreeSet<_> = (1..=20).map(|own| first((own << 64) | (own * 7))).collect();
        assert!(firsts.len() > 2, "{firsts:?}");
        assert_eq!(order(all()[0].node, all()).len(), 3, "not this host itself");
    }
}

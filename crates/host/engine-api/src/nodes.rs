//! The other nodes of the swarm. A host gets images from them that no registry has, and sends them volumes that move.

use std::fmt::Debug;
use std::net::Ipv4Addr;
use std::sync::Arc;

use async_trait::async_trait;
use skep_types::NodeId;
use skep_types::image::{ImageDocuments, ImageHolder, LayerRequest};
use skep_types::moving::PassHeader;
use skep_types::volume_call::{VolumeAnswer, VolumeCall};
use tokio::sync::mpsc;

use crate::{Archive, Result};

/// Images on other nodes of the swarm. Everything that they send has to be verified.
#[async_trait]
pub trait SwarmImages: Debug + Send + Sync + 'static {
    /// Returns the nodes that have an image, in the order in which this host should try them. `target` is its ID, or its full name with a
    /// tag or digest. `node` is a node that had the image; the result contains it even if the managers do not know what it has.
    async fn find(&self, target: &str, node: Option<NodeId>) -> Result<Vec<ImageHolder>>;
    /// Returns the nodes from which this host should get a large image of a registry, in the order in which it should try them. Without any,
    /// it uses the registry. `digest` is that of the manifest or index in the task's spec, and `failed` are nodes that did not send it.
    async fn sources(&self, digest: &str, failed: &[NodeId]) -> Result<Vec<ImageHolder>>;
    /// Returns the manifest and the configuration of an image.
    async fn documents(&self, holder: &ImageHolder, image: &str) -> Result<ImageDocuments>;
    /// Returns the rest of a layer.
    async fn layer(&self, holder: &ImageHolder, request: LayerRequest) -> Result<Archive>;
}

/// Volumes on other nodes of the swarm.
pub trait SwarmVolumes: Debug + Send + Sync + 'static {
    /// Returns the connection to a node. It is opened by its first call, and again after a failure.
    ///
    /// # Errors
    /// 503 if this host is in no swarm.
    fn link(&self, to: (NodeId, Ipv4Addr)) -> Result<Arc<dyn VolumeLink>>;
}

/// The connection to the volumes of another node.
#[async_trait]
pub trait VolumeLink: Send + Sync + 'static {
    /// Sends a pass over a volume. Returns the digest of the node's copy, or `None` if the pass is based on other files.
    async fn send(&self, header: PassHeader, bytes: mpsc::Receiver<Vec<u8>>) -> Result<Option<Vec<u8>>>;
    /// Sends a call for a standby or a backup.
    async fn call(&self, call: VolumeCall) -> Result<VolumeAnswer>;
    /// Returns what a connection for journals needs.
    fn journal_peer(&self) -> skep_types::journal::JournalPeer;
}

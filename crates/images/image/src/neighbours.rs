//! Gets large images of registries from other nodes, so that they leave the registry once. The registry still decides who may have an image:
//! each node asks it for the manifest before.
//!
//! ```text
//!   leader ──► sources ──► layer ──► complete
//!     ▲                      │ silent, wrong or lost
//!     └──────────────────────┘ no source left: the registry continues at the same offset
//! ```

use std::sync::Arc;
use std::time::Duration;

use skep_engine_api::SwarmImages;
use skep_types::NodeId;
use skep_types::image::{ImageDocuments, ImageHolder, LayerRequest};
use tokio::sync::Mutex;

use crate::config::{Descriptor, ImageManifest};
use crate::registry::BlobTransfer;
use crate::store::ImageStore;

/// Size in bytes from which an image is fetched from other nodes. Smaller ones arrive from a registry before it would matter. Tests use a lower
/// one, because they write each image several times.
const LARGE: u64 = if cfg!(test) { 8 << 20 } else { 64 << 20 };
/// Layers below this size come from the registry. They take less time than a connection to another node.
const SMALL_LAYER: u64 = 1 << 20;
/// Time for the leader's answer. It usually takes milliseconds, and a large image takes longer than this in any case.
const ANSWER: Duration = Duration::from_secs(3);
/// Time without data after which a node is replaced.
const SILENCE: Duration = Duration::from_secs(10);
/// Number of nodes that may fail before the registry is used for the rest of the image.
const MAX_FAILED: usize = 3;

/// Receives the missing part of a layer from a node.
pub(crate) async fn receive_from(
    nodes: &dyn SwarmImages,
    (holder, image): (&ImageHolder, &str),
    layer: &Descriptor,
    transfer: &mut BlobTransfer,
    silence: Duration,
) -> Result<(), String> {
    let request =
        LayerRequest { image: image.to_owned(), layer: layer.digest.clone(), offset: transfer.size, ..LayerRequest::default() };
    let silent = |_| format!("it sent nothing for {} s", silence.as_secs());
    let begun = tokio::time::timeout(silence, nodes.layer(holder, request)).await;
    let mut pieces = begun.map_err(silent)?.map_err(|e| e.message)?;
    loop {
        let Some(piece) = tokio::time::timeout(silence, pieces.recv()).await.map_err(silent)? else { break };
        let piece = piece.map_err(|e| e.to_string())?;
        if transfer.size + piece.len() as u64 > layer.size {
            return Err(format!("layer {} is longer than declared", layer.digest));
        }
        if !transfer.append(piece.into()).await {
            // The caller gets the cause when it ends the transfer.
            return Ok(());
        }
    }
    match transfer.size == layer.size {
        true => Ok(()),
        false => Err(format!("the connection ended after {} of {} bytes", transfer.size, layer.size)),
    }
}

/// Nodes that the leader has assigned to this host.
#[derive(Debug, Default)]
struct Sources {
    nodes: Vec<ImageHolder>,
    failed: Vec<NodeId>,
    /// The registry is used for the rest of the image.
    has_ended: bool,
}

/// Other nodes from which this host gets an image of a registry.
#[derive(Debug)]
pub(crate) struct Neighbours {
    nodes: Arc<dyn SwarmImages>,
    /// Digest of the manifest or index by which the service refers to the image.
    image: String,
    /// Smaller layers come from the registry.
    min_layer: u64,
    sources: Mutex<Sources>,
}

impl ImageStore {
    /// Returns the other nodes that may have an image or are pulling it. `None` if they would not make a difference.
    pub(crate) fn neighbours(&self, image: &str, manifest: &ImageManifest) -> Option<Neighbours> {
        let missing = manifest.layers.iter().filter(|layer| !self.blobs.has(&layer.digest));
        if missing.map(|layer| layer.size).fold(0, u64::saturating_add) < LARGE {
            return None;
        }
        let nodes = Arc::clone(self.nodes.get()?);
        Some(Neighbours { min_layer: SMALL_LAYER, ..Neighbours::new(nodes, image) })
    }
}

impl Neighbours {
    /// Uses other nodes for all layers of an image.
    pub(crate) fn new(nodes: Arc<dyn SwarmImages>, image: &str) -> Self {
        Self { nodes, image: image.to_owned(), min_layer: 0, sources: Mutex::default() }
    }

    /// Returns the documents of the image from the first node whose documents are valid. `None` if there is no such node.
    pub(crate) async fn documents(&self, check: impl Fn(&ImageDocuments) -> Result<(), String>) -> Option<ImageDocuments> {
        let mut failed = None;
        while let Some(holder) = self.next(failed).await {
            let found = self.nodes.documents(&holder, &self.image).await.map_err(|e| e.message);
            match found.and_then(|documents| check(&documents).map(|()| documents)) {
                Ok(documents) => return Some(documents),
                Err(why) => failed = Some(self.replace(&holder, &why)),
            }
        }
        None
    }

    fn replace(&self, holder: &ImageHolder, why: &str) -> NodeId {
        tracing::debug!(image = self.image, node = holder.hostname, why, "images: a node is replaced as a source");
        holder.node
    }

    /// Returns the node to use next. `failed` has sent wrong data or none.
    async fn next(&self, failed: Option<NodeId>) -> Option<ImageHolder> {
        // The layers that arrive at the same time share one answer.
        let mut sources = self.sources.lock().await;
        if let Some(failed) = failed.filter(|failed| !sources.failed.contains(failed)) {
            sources.failed.push(failed);
            sources.nodes.retain(|holder| holder.node != failed);
        }
        if sources.nodes.is_empty() && !sources.has_ended && sources.failed.len() < MAX_FAILED {
            let answer = tokio::time::timeout(ANSWER, self.nodes.sources(&self.image, &sources.failed)).await;
            sources.nodes = answer.ok().and_then(Result::ok).unwrap_or_default();
            // This host passes on what it gets from the registry, so it must not change to a node that waits for it.
            sources.has_ended = sources.nodes.is_empty();
        }
        sources.nodes.first().cloned()
    }

    /// Receives a layer. Returns false if the registry has to send the rest.
    pub(crate) async fn receive(&self, layer: &Descriptor, transfer: &mut BlobTransfer) -> bool {
        let mut failed = None;
        while layer.size >= self.min_layer
            && let Some(holder) = self.next(failed).await
        {
            match receive_from(&*self.nodes, (&holder, &self.image), layer, transfer, SILENCE).await {
                Ok(()) => return true,
                Err(why) => failed = Some(self.replace(&holder, &why)),
            }
        }
        false
    }
}

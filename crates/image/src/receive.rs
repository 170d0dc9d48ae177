//! Fetches images from other nodes of the swarm.
//!
//! ```text
//!   nodes that have the image ──► manifest, configuration ──► missing layers ──► index
//!          ▲                                                       │ connection lost: continue at the
//!          └───────────────────────────────────────────────────────┘ offset, at the next node
//! ```
//!
//! The ID of the image is the digest of its configuration, which contains the digests of all layers. So a wrong or malicious sender costs
//! only time.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use skep_engine_api::SwarmImages;
use skep_types::control::{Code, ControlError};
use skep_types::image::{ImageDocuments, ImageHolder, ImagePin};
use skep_types::reference::Reference;

use crate::collect::Lease;
use crate::config::{Descriptor, Document, ImageConfig, ImageManifest, clock};
use crate::digest::digest_of;
use crate::error::ImageError;
use crate::index::full_tag;
use crate::neighbours::receive_from;
use crate::registry::{BlobTransfer, MAX_DOCUMENT, MAX_LAYERS};
use crate::store::ImageStore;

/// Number of rounds through all nodes without new data after which the fetch fails. The task begins a new one a second later.
const MAX_ROUNDS: u32 = 3;
/// Delay between two rounds.
const PAUSE: Duration = Duration::from_millis(500);
/// Time without data after which the next node is tried.
const SILENCE: Duration = Duration::from_secs(30);

type Result<T> = std::result::Result<T, ControlError>;

/// Returns an error after which the caller tries again.
fn passing(text: String) -> ControlError {
    ControlError::new(Code::Unavailable, text)
}

/// A full or broken disk does not recover by itself. Other errors are those of a sender.
fn classify(error: ImageError) -> ControlError {
    let code = if matches!(error, ImageError::Io { .. }) { Code::Internal } else { Code::Unavailable };
    ControlError::new(code, error.chain())
}

/// Returns the reason why no node can send an image.
fn missing(name: &str, found: &[ImageHolder]) -> String {
    let mut down: Vec<&str> = found.iter().map(|holder| holder.hostname.as_str()).collect();
    down.sort_unstable();
    match down.as_slice() {
        [] => format!("no node has {name} any more: build it again, then update the service with --image {name}"),
        [one] => format!("{name} is only on {one}, which is down; it had no time for a second copy"),
        all => format!("{name} is only on {}, which are down", all.join(", ")),
    }
}

/// A verified manifest with the digests of the uncompressed layers.
struct Plan {
    documents: ImageDocuments,
    manifest: ImageManifest,
    diff_ids: Vec<String>,
}

/// Checks the documents of an image. The manifest only has to fit the configuration, because different nodes may have compressed the
/// layers differently.
fn verify(id: &str, documents: ImageDocuments) -> std::result::Result<Plan, ImageError> {
    let wrong = |why: String| ImageError::invalid("image", why);
    if documents.manifest.0.len().max(documents.config.0.len()) > MAX_DOCUMENT {
        return Err(wrong(format!("its manifest or configuration has more than {MAX_DOCUMENT} bytes")));
    }
    if digest_of(&documents.config.0) != id {
        return Err(wrong("its configuration has another digest".to_owned()));
    }
    let config: ImageConfig = serde_json::from_slice(&documents.config.0).map_err(|e| wrong(e.to_string()))?;
    let manifest = match serde_json::from_slice(&documents.manifest.0).map_err(|e| wrong(e.to_string()))? {
        Document::Manifest(manifest) if manifest.config.digest == id => manifest,
        _ => return Err(wrong("its manifest belongs to another image".to_owned())),
    };
    let diff_ids = config.rootfs.diff_ids;
    if diff_ids.len() != manifest.layers.len() || diff_ids.len() > MAX_LAYERS {
        return Err(wrong("its configuration and its manifest name different layers".to_owned()));
    }
    Ok(Plan { documents, manifest, diff_ids })
}

/// The fetch of one image.
struct Fetch<'a> {
    store: &'a Arc<ImageStore>,
    nodes: &'a Arc<dyn SwarmImages>,
    pin: &'a ImagePin,
    /// Name of the image for messages.
    name: String,
    lease: Arc<Lease>,
}

impl ImageStore {
    /// Gets an image from other nodes, unless this host has it, and names it.
    pub(crate) async fn obtain(self: &Arc<Self>, pin: &ImagePin, reference: &str) -> Result<()> {
        if !self.index().images.contains_key(&pin.id) {
            let nodes = self.nodes.get().ok_or_else(|| passing("the daemon is not up yet".to_owned()))?;
            let mut name = Reference::parse(reference).map_err(ImageError::from)?.with_default_tag();
            if name.tag.is_some() {
                name.digest = None;
            }
            let lease = Arc::new(self.lease());
            let fetch = Fetch { store: self, nodes, pin, name: name.to_string(), lease: Arc::clone(&lease) };
            let fetched = fetch.run().await;
            drop(fetch);
            Lease::end_soon(lease).await;
            fetched?;
        }
        Ok(self.name_for_service(&pin.id, reference)?)
    }

    /// Gets the newest image with a name that no registry has, and gives it this name here. Returns its ID.
    pub(crate) async fn fetch_named(self: &Arc<Self>, reference: &str) -> Result<String> {
        let name = Reference::parse(reference).map_err(ImageError::from)?.with_default_tag();
        let nodes = self.nodes.get().ok_or_else(|| passing("the daemon is not up yet".to_owned()))?;
        let target = match &name.digest {
            Some(digest) => format!("{}@{digest}", name.name()),
            None => full_tag(&name),
        };
        let found = nodes.find(&target, None).await?;
        let newest = found.into_iter().max_by_key(|holder| (holder.image.named, holder.ready)).ok_or_else(|| {
            let text = format!("no other node has {name}: 'skep image ls --swarm' lists the images of the swarm");
            ControlError::new(Code::NotFound, text)
        })?;
        let index = self.index();
        let own = index.tags.get(&target).filter(|own| index.tagged_at.get(*own) >= Some(&newest.image.named));
        if let Some(own) = own {
            return Ok(own.clone());
        }
        let pin = ImagePin { id: newest.image.id, node: newest.node, named: newest.image.named };
        self.obtain(&pin, reference).await?;
        if name.digest.is_none() {
            self.tag(&pin.id, reference)?;
        }
        Ok(pin.id)
    }
}

impl Fetch<'_> {
    async fn run(&self) -> Result<()> {
        let plan = self.plan().await?;
        let Plan { documents, manifest, diff_ids } = &plan;
        let put = |bytes: &[u8]| self.store.blobs.put(bytes, &self.lease).map_err(classify);
        put(&documents.config.0)?;
        let digest = put(&documents.manifest.0)?;
        for (layer, diff_id) in manifest.layers.iter().zip(diff_ids) {
            self.layer(layer, diff_id).await?;
        }
        let id = self.store.adopt(manifest, &digest, &documents.media_type, &[], None).map_err(classify)?;
        let fetched = self.store.change(|index| Ok(index.fetched.insert(id, clock())));
        fetched.map(drop).map_err(classify)
    }

    /// Returns the nodes that can send the image.
    async fn sources(&self) -> Result<Vec<ImageHolder>> {
        let found = self.nodes.find(&self.pin.id, Some(self.pin.node)).await.map_err(|e| passing(e.message))?;
        let (ready, down): (Vec<_>, Vec<_>) = found.into_iter().partition(|holder| holder.ready);
        if ready.is_empty() { Err(passing(missing(&self.name, &down))) } else { Ok(ready) }
    }

    fn failed(&self, holder: &ImageHolder, why: &str) -> ControlError {
        passing(format!("cannot fetch {} from {}: {why}", self.name, holder.hostname))
    }

    async fn plan(&self) -> Result<Plan> {
        let mut last = passing(missing(&self.name, &[]));
        for holder in self.sources().await? {
            let found = match self.nodes.documents(&holder, &self.pin.id).await {
                Ok(documents) => verify(&self.pin.id, documents).map_err(|e| e.chain()),
                Err(error) => Err(error.message),
            };
            match found {
                Ok(plan) => return Ok(plan),
                Err(why) => last = self.failed(&holder, &why),
            }
        }
        Err(last)
    }

    async fn layer(&self, layer: &Descriptor, diff_id: &str) -> Result<()> {
        let store = self.store;
        self.lease.hold(&layer.digest);
        self.lease.hold(diff_id);
        if !store.blobs.has(&layer.digest) {
            // Reject a digest that the store does not support before anything is downloaded.
            store.blobs.path(&layer.digest).map_err(classify)?;
            self.blob(layer, !store.layers.has(diff_id)).await?;
        }
        let (store, blob, expected, lease) =
            (Arc::clone(store), layer.digest.clone(), diff_id.to_owned(), Arc::clone(&self.lease));
        // Does nothing if the layer was unpacked on the way.
        let unpack = move || store.layers.add(&store.blobs, &blob, Some(&expected), &lease);
        let unpacked = skep_spawn::blocking(unpack).await;
        let unpacked = unpacked.unwrap_or_else(|e| Err(ImageError::io("unpack layer", diff_id, io::Error::other(e))));
        unpacked.map(drop).map_err(classify)
    }

    /// Receives the blob of a layer. Other nodes continue where one has stopped.
    async fn blob(&self, layer: &Descriptor, unpack: bool) -> Result<()> {
        let mut transfer = BlobTransfer::start(&self.lease, layer, unpack);
        let (mut rounds, mut last) = (0, passing(missing(&self.name, &[])));
        while rounds < MAX_ROUNDS {
            if rounds > 0 {
                tokio::time::sleep(PAUSE).await;
            }
            rounds += 1;
            let sources = match self.sources().await {
                Ok(sources) => sources,
                Err(error) => {
                    last = error;
                    continue;
                }
            };
            for holder in sources {
                let before = transfer.size;
                match receive_from(&**self.nodes, (&holder, &self.pin.id), layer, &mut transfer, SILENCE).await {
                    Ok(()) => match transfer.end().await {
                        Ok(_) => return Ok(()),
                        Err(error @ ImageError::Io { .. }) => return Err(classify(error)),
                        Err(error) => {
                            // The content is wrong, so nothing of it can be reused.
                            tracing::warn!(node = holder.hostname, error = %error.chain(), "a node sent wrong image data");
                            last = self.failed(&holder, &error.chain());
                            transfer = BlobTransfer::start(&self.lease, layer, unpack);
                        }
                    },
                    Err(why) => {
                        last = self.failed(&holder, &why);
                        if transfer.size > before {
                            rounds = 0;
                        }
                    }
                }
            }
        }
        let _ = transfer.end().await;
        Err(last)
    }
}

#[cfg(test)]
mod tests;

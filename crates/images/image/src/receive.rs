//! Fetches images from other nodes of the swarm.
//!
//! ```text
//!   nodes that have the image ──► manifest, configuration ──► missing layers ──► index
//!          ▲                                                       │ connection lost: continue at the
//!          └───────────────────────────────────────────────────────┘ offset, at the next node
//! ```
//!
//! The ID of the image is the digest of its configuration, which contains the digests of all layers. If the service names a digest, the
//! manifest with this digest must contain the ID. So a wrong or malicious sender costs only time: the next node is tried.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use skep_engine_api::SwarmImages;
use skep_types::clock;
use skep_types::control::{Code, ControlError};
use skep_types::image::{ImageDocuments, ImageHolder, ImagePin};
use skep_types::reference::Reference;

use crate::collect::Lease;
use crate::config::{DOCKER_MANIFEST, Descriptor, Document, ImageConfig, ImageManifest, OCI_MANIFEST};
use crate::digest::digest_of;
use crate::error::ImageError;
use crate::index::full_tag;
use crate::layers::LayerStore;
use crate::neighbours::receive_from;
use crate::registry::{BlobTransfer, MAX_DOCUMENT, MAX_LAYERS};
use crate::store::ImageStore;
use crate::unpublished::proves;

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
pub(crate) struct Plan {
    pub(crate) documents: ImageDocuments,
    manifest: ImageManifest,
    diff_ids: Vec<String>,
}

/// Checks the documents of an image. The manifest only has to fit the configuration, because different nodes may have compressed the
/// layers differently.
pub(crate) fn verify(id: &str, mut documents: ImageDocuments) -> std::result::Result<Plan, ImageError> {
    let wrong = |why: String| ImageError::invalid("image", why);
    if documents.manifest.0.len().max(documents.config.0.len()) > MAX_DOCUMENT {
        return Err(wrong(format!("its manifest or configuration has more than {MAX_DOCUMENT} bytes")));
    }
    if digest_of(&documents.config.0) != id {
        return Err(wrong("its configuration does not match its digest".to_owned()));
    }
    let config: ImageConfig = serde_json::from_slice(&documents.config.0).map_err(|e| wrong(e.to_string()))?;
    let manifest = match serde_json::from_slice(&documents.manifest.0).map_err(|e| wrong(e.to_string()))? {
        Document::Manifest(manifest) if manifest.config.digest == id => manifest,
        _ => return Err(wrong("its manifest belongs to another image".to_owned())),
    };
    // No digest covers the type that the sender reports, and a push passes it on.
    let known = [&manifest.media_type, &documents.media_type]
        .into_iter()
        .find(|kind| [DOCKER_MANIFEST, OCI_MANIFEST].contains(&kind.as_str()));
    documents.media_type = known.map_or_else(|| OCI_MANIFEST.to_owned(), String::clone);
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
    /// Digest of the manifest in the name.
    digest: Option<String>,
    lease: Arc<Lease>,
}

impl ImageStore {
    /// Gets an image from other nodes, unless this host has it, and names it.
    pub(crate) async fn obtain(self: &Arc<Self>, pin: &ImagePin, reference: &str) -> Result<()> {
        self.obtain_from(self.nodes.get(), pin, reference).await
    }

    /// Like [`obtain`](Self::obtain), from any source.
    pub(crate) async fn obtain_from(
        self: &Arc<Self>,
        nodes: Option<&Arc<dyn SwarmImages>>,
        pin: &ImagePin,
        reference: &str,
    ) -> Result<()> {
        let mut name = Reference::parse(reference).map_err(ImageError::from)?.with_default_tag();
        let digest = name.digest.clone();
        if self.has_proven(&pin.id, digest.as_deref()) {
            return Ok(self.name_for_service(&pin.id, reference)?);
        }
        let nodes = nodes.ok_or_else(|| passing("the daemon is not up yet".to_owned()))?;
        if name.tag.is_some() {
            name.digest = None;
        }
        let lease = Arc::new(self.lease());
        let fetch = Fetch { store: self, nodes, pin, name: name.to_string(), digest, lease: Arc::clone(&lease) };
        let fetched = fetch.run().await;
        // The name keeps the manifest with its digest in the store.
        let named = fetched.and_then(|()| Ok(self.name_for_service(&pin.id, reference)?));
        drop(fetch);
        Lease::end_soon(lease).await;
        named
    }

    /// Gets the newest image with a name that only managers have, and gives it this name here. Returns its ID.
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
        let pin = ImagePin::new(newest.image.id, newest.node, newest.image.named);
        self.obtain(&pin, reference).await?;
        if name.digest.is_none() {
            self.tag(&pin.id, reference)?;
        }
        Ok(pin.id)
    }
}

impl Fetch<'_> {
    /// Tries the manifests of all nodes in turn. One that fits the configuration can still list layers that no node sends.
    async fn run(&self) -> Result<()> {
        let (mut sources, mut last) = match self.sources().await {
            Ok(sources) => (sources, passing(missing(&self.name, &[]))),
            Err(error) => (Vec::new(), error),
        };
        // The node that has named the image is a manager.
        sources.sort_by_key(|holder| holder.node != self.pin.node);
        let mut tried = Vec::new();
        for holder in &sources {
            let plan = match self.plan(holder).await {
                Ok(plan) => plan,
                Err(error) => {
                    last = if tried.is_empty() { error } else { last };
                    continue;
                }
            };
            if self.store.index().images.contains_key(&self.pin.id) {
                return Ok(());
            }
            if tried.contains(&plan.documents.manifest) {
                continue;
            }
            match self.receive(&plan).await {
                Ok(()) => return Ok(()),
                Err(error) => last = error,
            }
            tried.push(plan.documents.manifest);
        }
        // An image that was loaded here, too, gets the same manifest when its layers are compressed.
        let is_packed = self.store.documents(&self.pin.id).await.is_ok();
        if is_packed && self.store.has_proven(&self.pin.id, self.digest.as_deref()) { Ok(()) } else { Err(last) }
    }

    async fn receive(&self, plan: &Plan) -> Result<()> {
        let Plan { documents, manifest, diff_ids } = plan;
        let put = |bytes: &[u8]| self.store.blobs.put(bytes, &self.lease).map_err(classify);
        put(&documents.config.0)?;
        let digest = put(&documents.manifest.0)?;
        for (layer, diff_id) in manifest.layers.iter().zip(diff_ids) {
            self.layer(layer, diff_id).await?;
        }
        let id = self.store.adopt(manifest, &digest, &documents.media_type, &[], None).map_err(classify)?;
        let fetched = self.store.change(|index| Ok(index.fetched.insert(id, clock::now())));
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

    /// Returns the verified documents of a node. Stores the manifest with the digest in the name.
    async fn plan(&self, holder: &ImageHolder) -> Result<Plan> {
        let documents = self.nodes.documents(holder, &self.pin.id).await.map_err(|e| self.failed(holder, &e.message))?;
        let plan = verify(&self.pin.id, documents).map_err(|e| self.failed(holder, &e.chain()))?;
        let Some(digest) = &self.digest else { return Ok(plan) };
        let mut manifest = plan.documents.manifest.clone();
        if digest_of(&manifest.0) != *digest {
            // The node has compressed the layers differently, and keeps this manifest beside its own. It needs another ticket.
            let found = self.nodes.find(digest, Some(holder.node)).await.unwrap_or_default();
            if let Some(holder) = found.iter().find(|other| other.node == holder.node) {
                manifest = self.nodes.documents(holder, digest).await.unwrap_or_default().index;
            }
        }
        if manifest.0.len() > MAX_DOCUMENT || !proves(&manifest.0, digest, &self.pin.id) {
            return Err(self.failed(holder, &format!("its manifest does not have the digest {digest}")));
        }
        self.store.blobs.put(&manifest.0, &self.lease).map_err(classify)?;
        Ok(plan)
    }

    async fn layer(&self, layer: &Descriptor, diff_id: &str) -> Result<()> {
        let store = self.store;
        self.lease.hold(&layer.digest);
        self.lease.hold(diff_id);
        let was_unpacked = store.layers.has(diff_id);
        if !store.blobs.has(&layer.digest) {
            // Reject a digest that the store does not support before anything is downloaded.
            store.blobs.path(&layer.digest).map_err(classify)?;
            self.blob(layer, !was_unpacked).await?;
        }
        let (store, blob, expected, lease) =
            (Arc::clone(store), layer.digest.clone(), diff_id.to_owned(), Arc::clone(&self.lease));
        let unpack = move || {
            // Does nothing if the layer was unpacked on the way, or before.
            store.layers.add(&store.blobs, &blob, Some(&expected), &lease)?;
            // `save`, `push` and other nodes get the blob, so it must have the content of the layer that is here.
            let is_known = store.stored_index().has_layer(&blob, &expected);
            if was_unpacked && !is_known { LayerStore::check(&store.blobs, &blob, &expected) } else { Ok(()) }
        };
        let unpacked = tokio::task::spawn_blocking(unpack).await;
        let unpacked = unpacked.unwrap_or_else(|e| Err(ImageError::io("unpack layer", diff_id, io::Error::other(e))));
        unpacked.map_err(classify)
    }

    /// Receives the blob of a layer. Other nodes continue where one has stopped.
    async fn blob(&self, layer: &Descriptor, unpack: bool) -> Result<()> {
        let mut transfer = BlobTransfer::start(&self.lease, layer, unpack);
        let (mut rounds, mut last) = (0, passing(missing(&self.name, &[])));
        // After wrong content, each node sends the whole layer: it is not known which of those that have sent a part is at fault.
        let mut may_continue = true;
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
                            may_continue = false;
                        }
                    },
                    Err(why) => {
                        last = self.failed(&holder, &why);
                        if !may_continue {
                            // The blob is incomplete, so this deletes it.
                            let _ = transfer.end().await;
                            transfer = BlobTransfer::start(&self.lease, layer, unpack);
                        } else if transfer.size > before {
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

//! Gets images with a digest from other nodes while their registry does not answer, so that the tasks of a failed node can start elsewhere.
//!
//! The digest in the task's spec is that of the manifest or of an index that lists it, so the content is the same as that of the registry.

use std::sync::Arc;

use skep_types::image::ImageDocuments;
use skep_types::reference::Reference;

use crate::collect::Lease;
use crate::config::{Document, ImageConfig, ImageManifest};
use crate::digest::digest_of;
use crate::error::{ImageError, Result};
use crate::neighbours::Neighbours;
use crate::platform::choose;
use crate::registry::{BlobTransfer, MAX_DOCUMENT, MAX_LAYERS};
use crate::store::ImageStore;

fn wrong(why: impl Into<String>) -> ImageError {
    ImageError::invalid("image", why.into())
}

/// Checks that the documents belong to the image that a registry has under this digest.
fn verify(digest: &str, documents: &ImageDocuments) -> Result<(ImageManifest, ImageConfig)> {
    let ImageDocuments { manifest, config, index, .. } = documents;
    if [manifest, config, index].iter().any(|document| document.0.len() > MAX_DOCUMENT) {
        return Err(wrong(format!("one of its documents has more than {MAX_DOCUMENT} bytes")));
    }
    let own = digest_of(&manifest.0);
    if own != digest {
        let parsed: Document = serde_json::from_slice(&index.0).map_err(|e| wrong(e.to_string()))?;
        let is_listed = match parsed {
            // A node with another platform has another image of the index.
            Document::Index(list) => choose(&list.manifests, None).is_some_and(|entry| entry.digest == own),
            Document::Manifest(_) => false,
        };
        if digest_of(&index.0) != digest || !is_listed {
            return Err(wrong("its manifest does not match its digest"));
        }
    }
    let Document::Manifest(manifest) = serde_json::from_slice(&manifest.0).map_err(|e| wrong(e.to_string()))? else {
        return Err(wrong("it has an index instead of a manifest"));
    };
    if digest_of(&config.0) != manifest.config.digest {
        return Err(wrong("its configuration does not match its digest"));
    }
    let config: ImageConfig = serde_json::from_slice(&config.0).map_err(|e| wrong(e.to_string()))?;
    if config.rootfs.diff_ids.len() != manifest.layers.len() || manifest.layers.len() > MAX_LAYERS {
        return Err(wrong("its configuration and its manifest name different layers"));
    }
    Ok((manifest, config))
}

impl ImageStore {
    /// Returns the documents of an image by the digest under which a registry has it.
    pub(crate) fn published_documents(self: &Arc<Self>, digest: &str, id: &str) -> Result<ImageDocuments> {
        let (lease, id, image) = self.lease_image(id)?;
        let index = if image.manifest == digest { Vec::new() } else { self.blobs.read(digest)? };
        let manifest = self.blobs.read(&image.manifest)?.into();
        let config = self.blobs.read(&id)?.into();
        lease.end();
        Ok(ImageDocuments { manifest, media_type: image.media_type, config, index: index.into() })
    }

    /// Gets an image from other nodes, and names it as a pull does. Returns false if the name has no digest, or if no node has the image.
    pub(crate) async fn stand_in(self: &Arc<Self>, reference: &str) -> Result<bool> {
        self.stand_in_from(self.nodes.get(), reference).await
    }

    /// Like [`stand_in`](Self::stand_in), with these nodes.
    pub(crate) async fn stand_in_from(
        self: &Arc<Self>,
        nodes: Option<&Arc<dyn skep_engine_api::SwarmImages>>,
        reference: &str,
    ) -> Result<bool> {
        let name = Reference::parse(reference)?;
        let (Some(digest), Some(nodes)) = (name.digest.clone(), nodes) else { return Ok(false) };
        let others = Neighbours::new(Arc::clone(nodes), &digest);
        let lease = Arc::new(self.lease());
        let fetched = self.fetch_without_registry(&name, &digest, &others, &lease).await;
        Lease::end_soon(lease).await;
        fetched
    }

    async fn fetch_without_registry(
        self: &Arc<Self>,
        name: &Reference,
        digest: &str,
        others: &Neighbours,
        lease: &Arc<Lease>,
    ) -> Result<bool> {
        let found = others.documents(|documents| verify(digest, documents).map(drop).map_err(|e| e.chain())).await;
        let Some(documents) = found else { return Ok(false) };
        let (manifest, config) = verify(digest, &documents)?;
        for document in [&documents.config, &documents.manifest, &documents.index] {
            if !document.0.is_empty() {
                self.blobs.put(&document.0, lease)?;
            }
        }
        let _shared = self.share(digest, &manifest);
        for (layer, diff_id) in manifest.layers.iter().zip(&config.rootfs.diff_ids) {
            lease.hold(&layer.digest);
            lease.hold(diff_id);
            if !self.blobs.has(&layer.digest) {
                self.blobs.path(&layer.digest)?;
                let mut transfer = BlobTransfer::start(lease, layer, !self.layers.has(diff_id));
                let is_complete = others.receive(layer, &mut transfer).await;
                let received = transfer.end().await;
                if !is_complete {
                    return Ok(false);
                }
                received?;
            }
            let store = Arc::clone(self);
            let blob = layer.digest.clone();
            let expected = diff_id.clone();
            let own = Arc::clone(lease);
            // Does nothing if the layer was unpacked on the way.
            let unpack = move || store.layers.add(&store.blobs, &blob, Some(&expected), &own);
            let unpacked = tokio::task::spawn_blocking(unpack).await;
            unpacked.map_err(|e| ImageError::io("unpack layer", diff_id, std::io::Error::other(e)))??;
        }
        let names = std::slice::from_ref(name);
        self.adopt(&manifest, &digest_of(&documents.manifest.0), &documents.media_type, names, Some(digest))?;
        Ok(true)
    }
}

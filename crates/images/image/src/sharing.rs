//! Images that this host pulls and passes on at the same time: other nodes read its layers while they are still growing.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use skep_types::image::LayerRequest;
use skep_types::sync::lock;
use tokio::sync::watch;

use crate::blobs::GrowingBlob;
use crate::config::ImageManifest;
use crate::error::{ImageError, Result};
use crate::store::ImageStore;

/// Time for which a node waits for the start of a layer. All nodes fetch the layers of an image in the same order, so it begins soon. If not,
/// this host has other layers to fetch first, and the registry is faster.
const START: Duration = Duration::from_secs(2);

/// Images that this host receives, and images that other nodes may read.
#[derive(Debug, Default)]
pub(crate) struct Sharing {
    /// Digests of images with those of their layers, one entry for each pull.
    images: Mutex<Vec<(String, BTreeSet<String>)>>,
    /// Blobs that are being received, by digest.
    growing: watch::Sender<BTreeMap<String, GrowingBlob>>,
}

/// Ends the access to a growing blob.
pub(crate) struct ShownBlob<'a> {
    sharing: &'a Sharing,
    digest: String,
}

impl Drop for ShownBlob<'_> {
    fn drop(&mut self) {
        self.sharing.growing.send_modify(|growing| drop(growing.remove(&self.digest)));
    }
}

/// Ends the access to an image that is being pulled.
pub(crate) struct SharedImage {
    store: Arc<ImageStore>,
    digest: String,
}

impl Drop for SharedImage {
    fn drop(&mut self) {
        let mut images = lock(&self.store.sharing.images);
        if let Some(at) = images.iter().position(|(digest, _)| *digest == self.digest) {
            images.swap_remove(at);
        }
    }
}

impl Sharing {
    /// Offers a blob that is being received.
    pub(crate) fn show(&self, digest: &str, blob: GrowingBlob) -> ShownBlob<'_> {
        self.growing.send_modify(|growing| drop(growing.insert(digest.to_owned(), blob)));
        ShownBlob { sharing: self, digest: digest.to_owned() }
    }

    fn has(&self, image: &str, layer: &str) -> bool {
        lock(&self.images).iter().any(|(digest, layers)| digest == image && layers.contains(layer))
    }
}

impl ImageStore {
    /// Lets other nodes read an image that is being pulled, by the digest of its manifest or index.
    pub(crate) fn share(self: &Arc<Self>, digest: &str, manifest: &ImageManifest) -> SharedImage {
        let layers = manifest.layers.iter().map(|layer| layer.digest.clone()).collect();
        lock(&self.sharing.images).push((digest.to_owned(), layers));
        SharedImage { store: Arc::clone(self), digest: digest.to_owned() }
    }

    /// Returns the rest of a layer of an image that is being pulled.
    pub(crate) async fn growing_layer(&self, request: &LayerRequest) -> Result<Box<dyn Read + Send>> {
        let unknown = || ImageError::BlobUnknown(request.layer.clone());
        if !self.sharing.has(&request.image, &request.layer) {
            return Err(ImageError::NoSuchImage(request.image.clone()));
        }
        let mut growing = self.sharing.growing.subscribe();
        let begun = growing.wait_for(|growing| growing.contains_key(&request.layer) || self.blobs.has(&request.layer));
        // The sender exists as long as the store.
        let found = tokio::time::timeout(START, begun).await.map_err(|_| unknown())?.map_err(|_| unknown())?;
        let reader = found.get(&request.layer).and_then(|blob| blob.reader_at(request.offset).ok());
        drop(found);
        match reader {
            Some(reader) => Ok(Box::new(reader)),
            None => Ok(Box::new(self.blobs.open_at(&request.layer, request.offset)?)),
        }
    }
}

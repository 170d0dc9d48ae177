//! Results of build steps outside of the cache: in a registry, in a directory of the client, or in an image.
//!
//! All three have the form of an image. Its configuration lists the keys of the steps, each with one of its layers. A layer is only
//! downloaded when a step has its key.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use skep_dockerfile::Platform;
use skep_engine_api::{TransferPool, Upload};
use skep_types::Time;
use skep_types::host::{Progress, RegistryAuth};
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;

use crate::archive::Blocking;
use crate::bundle::{Bundler, ImageBundle, ImageParts};
use crate::config::{Descriptor, ImageManifest, RootFs};
use crate::digest::digest_of;
use crate::error::{ImageError, Result};
use crate::keep::ImageLayer;
use crate::registry::{MAX_DOCUMENT, RegistryTimeout, RemoteImage};
use crate::store::ImageStore;

/// Field of a configuration with the steps.
const FIELD: &str = "skep.cache.v1";
/// Media type of the configuration of a cache. No engine runs such an image.
const CACHE_CONFIG: &str = "application/vnd.skep.cache.config.v1+json";

/// The layers of steps, by their keys.
pub type StepLayers = BTreeMap<String, ImageLayer>;

#[derive(Debug, Clone, Serialize, Deserialize)]
struct StepEntry {
    diff_id: String,
    /// The ID of an image depends on it.
    created: Time,
}

/// Adds steps to the configuration of an image that has their layers.
pub fn describe_steps(config: &mut Value, steps: &StepLayers) {
    let entry = |layer: &ImageLayer| StepEntry { diff_id: layer.diff_id.clone(), created: layer.created };
    config[FIELD] = json!(BTreeMap::from_iter(steps.iter().map(|(key, layer)| (key, entry(layer)))));
}

/// A directory of a client with files by their digests.
#[async_trait]
pub trait BlobSource: Send + Sync + 'static {
    /// Opens a file.
    async fn open(&self, digest: &str) -> io::Result<Upload>;
}

enum Origin {
    /// The layers of an image of this host.
    Host(Vec<ImageLayer>),
    Registry(RemoteImage),
    Client(Arc<dyn BlobSource>),
}

/// The list of the steps in a cache.
pub struct OutsideCache {
    store: Arc<ImageStore>,
    origin: Origin,
    steps: BTreeMap<String, StepEntry>,
    /// By the digest of the uncompressed layer.
    blobs: BTreeMap<String, Descriptor>,
}

impl std::fmt::Debug for OutsideCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OutsideCache").field("steps", &self.steps.len()).finish_non_exhaustive()
    }
}

async fn read_document(source: &dyn BlobSource, digest: &str) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let read = async { source.open(digest).await?.take(MAX_DOCUMENT as u64).read_to_end(&mut bytes).await };
    read.await.map_err(|e| ImageError::io("read", digest, e))?;
    if digest_of(&bytes) == digest {
        Ok(bytes)
    } else {
        Err(ImageError::invalid("cache", format!("the file {digest} is damaged")))
    }
}

impl Bundler {
    /// Creates the documents of a cache. Blocks until its layers are compressed.
    ///
    /// # Errors
    /// The disk is full.
    pub fn steps(&self, steps: &StepLayers) -> Result<ImageBundle> {
        let mut config = json!({});
        describe_steps(&mut config, steps);
        let layers = BTreeMap::from_iter(steps.values().map(|layer| (&layer.diff_id, layer))).into_values().cloned().collect();
        self.bundle_as(CACHE_CONFIG, &[ImageParts { config: config.to_string().into_bytes(), layers, attestation: None }])
    }
}

impl ImageStore {
    fn outside_cache(self: &Arc<Self>, origin: Origin, config: &[u8], layers: Vec<Descriptor>) -> Result<OutsideCache> {
        let invalid = |e: serde_json::Error| ImageError::invalid("cache", e);
        let mut config: Value = serde_json::from_slice(config).map_err(invalid)?;
        let Some(steps) = config.get_mut(FIELD).map(Value::take) else {
            return Err(ImageError::Rejected("it has no steps that Skep has exported: build it with --cache-to".to_owned()));
        };
        let rootfs: RootFs = serde_json::from_value(config["rootfs"].take()).map_err(invalid)?;
        let blobs = rootfs.diff_ids.into_iter().zip(layers).collect();
        Ok(OutsideCache { store: Arc::clone(self), origin, steps: serde_json::from_value(steps).map_err(invalid)?, blobs })
    }

    /// Reads the steps in an image of this host. Blocks.
    ///
    /// # Errors
    /// There is no such image, or it has no steps.
    pub fn cache_in_image(self: &Arc<Self>, reference: &str, platform: &Platform) -> Result<OutsideCache> {
        let id = self.get_for(reference, platform)?.id;
        self.outside_cache(Origin::Host(self.layers_of(&id)?), &self.config_of(&id)?, Vec::new())
    }

    /// Reads the steps in a cache or an image of a registry.
    ///
    /// # Errors
    /// The registry denies it, or it has no steps.
    pub async fn cache_in_registry(
        self: &Arc<Self>,
        reference: &str,
        platform: &Platform,
        auth: &RegistryAuth,
    ) -> Result<OutsideCache> {
        let (image, manifest, config) = self.remote_image(reference, Some(platform), auth, RegistryTimeout::Normal).await?;
        self.outside_cache(Origin::Registry(image), &config, manifest.layers)
    }

    /// Reads the steps in a directory of the client. `digest` is that of its manifest.
    ///
    /// # Errors
    /// A file is missing or damaged, or it has no steps.
    pub async fn cache_of_client(self: &Arc<Self>, source: Arc<dyn BlobSource>, digest: &str) -> Result<OutsideCache> {
        let manifest = serde_json::from_slice(&read_document(&*source, digest).await?);
        let manifest: ImageManifest = manifest.map_err(|_| ImageError::invalid("cache", "another builder has written it"))?;
        let config = read_document(&*source, &manifest.config.digest).await?;
        self.outside_cache(Origin::Client(source), &config, manifest.layers)
    }
}

impl OutsideCache {
    /// True if it has the result of a step.
    #[must_use]
    pub fn has(&self, key: &str) -> bool {
        self.steps.contains_key(key)
    }

    /// Downloads the result of a step.
    ///
    /// # Errors
    /// The layer is missing, or has another content than the cache declares.
    pub async fn layer(&self, key: &str, progress: &mpsc::Sender<Progress>) -> Result<ImageLayer> {
        let missing = || ImageError::invalid("cache", "it names a layer that it does not have");
        let StepEntry { diff_id, created } = self.steps.get(key).ok_or_else(missing)?;
        let blob = || self.blobs.get(diff_id).ok_or_else(missing);
        let layer = match &self.origin {
            Origin::Host(layers) => layers.iter().find(|layer| layer.diff_id == *diff_id).cloned().ok_or_else(missing)?,
            Origin::Registry(image) => self.store.remote_layer(image, blob()?, diff_id, progress).await?,
            Origin::Client(source) => {
                let Descriptor { digest, size, .. } = blob()?;
                let failed = |e| ImageError::io("read", digest, e);
                let archive = Blocking::new(Box::pin(source.open(digest).await.map_err(failed)?.take(*size)));
                let store = Arc::clone(&self.store);
                TransferPool::ImageIn
                    .spawn(move || store.keep_archive(archive))
                    .await
                    .map_err(|e| failed(io::Error::other(e)))??
            }
        };
        if layer.diff_id != *diff_id {
            return Err(ImageError::invalid("cache", format!("the layer {diff_id} does not match its digest")));
        }
        Ok(ImageLayer { created: *created, ..layer })
    }
}

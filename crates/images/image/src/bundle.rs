//! The result of a build in the format of OCI, with compressed layers: one image, or an index of images for several platforms. It can be stored,
//! pushed or written as an archive. Only storing it changes the images of this host.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use serde::Serialize;
use skep_archive::Compression;
use skep_types::host::{Progress, RegistryAuth};
use skep_types::reference::Reference;
use skep_types::sync::lock;
use tokio::sync::mpsc;

use crate::archive::descriptor;
use crate::attestation::Attestation;
use crate::collect::Lease;
use crate::config::{Descriptor, ImageManifest, Index, OCI_CONFIG, OCI_INDEX, OCI_LAYER_GZIP, OCI_LAYER_ZSTD, OCI_MANIFEST};
use crate::error::{ImageError, Result};
use crate::index::{LayerDigests, StoredImage};
use crate::indexes::StoredIndex;
use crate::keep::{ImageLayer, new_names, with_layers};
use crate::layout::SelectedImages;
use crate::store::ImageStore;

/// An image that is not assembled yet.
#[derive(Debug, Clone)]
pub struct ImageParts {
    /// Its configuration as JSON. `rootfs` is replaced.
    pub config: Vec<u8>,
    /// Its layers, bottom first.
    pub layers: Vec<ImageLayer>,
    /// With it, even a single image gets an index.
    pub attestation: Option<Attestation>,
}

/// Images whose files the store keeps as long as this value exists.
#[derive(Debug)]
pub struct ImageBundle {
    lease: Arc<Lease>,
    /// By ID. The one that suits this host best is first.
    images: Vec<(String, StoredImage)>,
    /// The index, or the manifest of the only image.
    top: Descriptor,
}

/// Creates the bundles of one build. It compresses each layer once, however many outputs and caches contain it.
#[derive(Debug)]
pub struct Bundler {
    lease: Arc<Lease>,
    /// Compressed layers, by the digest of the stored blob.
    packed: Mutex<BTreeMap<String, Descriptor>>,
}

impl Bundler {
    /// Creates a bundler for layers of this store.
    #[must_use]
    pub fn new(store: &Arc<ImageStore>) -> Self {
        Self { lease: Arc::new(store.lease()), packed: Mutex::default() }
    }

    /// Creates the documents of images for different platforms. Blocks until their layers are compressed.
    ///
    /// # Errors
    /// A configuration is not a JSON object, or the disk is full.
    pub fn images(&self, parts: &[ImageParts]) -> Result<ImageBundle> {
        self.bundle_as(OCI_CONFIG, parts)
    }

    /// Uses the layers that the push of a stored image has compressed.
    ///
    /// # Errors
    /// The image does not exist.
    pub fn reuse(&self, id: &str) -> Result<()> {
        let store = self.lease.store();
        let (_own, id, image) = store.lease_image(id)?;
        self.lease.hold_image(&id, &image);
        for layer in image.layers {
            if store.blobs.compression(&layer.blob)? == Compression::Gzip {
                let size = store.blobs.size(&layer.blob);
                lock(&self.packed).entry(layer.diff_id).or_insert(descriptor(OCI_LAYER_GZIP, layer.blob, size));
            }
        }
        Ok(())
    }

    /// `config_type` is the media type of the configurations.
    pub(crate) fn bundle_as(&self, config_type: &str, parts: &[ImageParts]) -> Result<ImageBundle> {
        let store = self.lease.store();
        let has_index = parts.len() > 1 || parts.iter().any(|part| part.attestation.is_some());
        let mut images = Vec::new();
        let mut manifests = Vec::new();
        let mut attestations = Vec::new();
        let mut attached = BTreeSet::new();
        for part in parts {
            let (id, image, entry) = self.image(config_type, part)?;
            if let Some(attestation) = &part.attestation {
                let (entry, manifest) = self.attest(attestation, &entry.digest)?;
                attached.extend(manifest.blobs().chain([&entry]).map(|blob| blob.digest.clone()));
                attestations.push(entry);
            }
            let platform = if has_index { Some(store.config(&id)?.platform()) } else { None };
            manifests.push(Descriptor { platform, ..entry });
            images.push((id, image));
        }
        manifests.extend(attestations);
        let top = if let [only] = &manifests[..] {
            only.clone()
        } else {
            let top =
                self.put_document(OCI_INDEX, &Index { schema_version: 2, media_type: OCI_INDEX.to_owned(), manifests })?;
            let index = StoredIndex { digest: top.digest.clone(), attached };
            images.iter_mut().for_each(|(_, image)| image.index = Some(index.clone()));
            top
        };
        images.sort_by_key(|(id, _)| store.rank(id));
        Ok(ImageBundle { lease: Arc::clone(&self.lease), images, top })
    }

    /// Returns the ID of an image, its record for the store, and its manifest.
    fn image(&self, config_type: &str, parts: &ImageParts) -> Result<(String, StoredImage, Descriptor)> {
        let bytes = with_layers(&parts.config, &parts.layers)?;
        let id = self.lease.store().blobs.put(&bytes, &self.lease)?;
        let config = descriptor(config_type, id.clone(), bytes.len() as u64);
        let mut manifest = ImageManifest { media_type: OCI_MANIFEST.to_owned(), ..ImageManifest::of(config, Vec::new()) };
        let mut layers = Vec::new();
        for layer in &parts.layers {
            let blob = self.packed_layer(layer)?;
            layers.push(LayerDigests { blob: blob.digest.clone(), diff_id: layer.diff_id.clone() });
            manifest.layers.push(blob);
        }
        let entry = self.put_document(OCI_MANIFEST, &manifest)?;
        let image = StoredImage { manifest: entry.digest.clone(), media_type: OCI_MANIFEST.to_owned(), layers, index: None };
        Ok((id, image, entry))
    }

    fn packed_layer(&self, layer: &ImageLayer) -> Result<Descriptor> {
        if let Some(known) = lock(&self.packed).get(&layer.blob) {
            return Ok(known.clone());
        }
        let store = self.lease.store();
        self.lease.hold(&layer.blob);
        self.lease.hold(&layer.diff_id);
        let unchanged = |media_type| descriptor(media_type, layer.blob.clone(), store.blobs.size(&layer.blob));
        let packed = match store.blobs.compression(&layer.blob)? {
            Compression::Gzip => unchanged(OCI_LAYER_GZIP),
            Compression::Zstd => unchanged(OCI_LAYER_ZSTD),
            _ => store.compress(&layer.blob, &self.lease).map(|(digest, size)| descriptor(OCI_LAYER_GZIP, digest, size))?,
        };
        lock(&self.packed).insert(layer.blob.clone(), packed.clone());
        Ok(packed)
    }

    pub(crate) fn put_document(&self, media_type: &str, document: &impl Serialize) -> Result<Descriptor> {
        let bytes = serde_json::to_vec(document).map_err(|e| ImageError::invalid("manifest", e))?;
        Ok(descriptor(media_type, self.lease.store().blobs.put(&bytes, &self.lease)?, bytes.len() as u64))
    }
}

impl ImageBundle {
    /// Returns the ID of the image that this host would run.
    #[must_use]
    pub fn id(&self) -> &str {
        self.images.first().map_or("", |(id, _)| id)
    }

    /// Returns the digest by which a registry knows it.
    #[must_use]
    pub fn digest(&self) -> &str {
        &self.top.digest
    }

    /// Returns the media type, the digest and the size of its top document as JSON.
    #[must_use]
    pub fn descriptor(&self) -> String {
        serde_json::json!(self.top).to_string()
    }

    /// Returns the digests and paths of the files of a bundle without an index. Each follows those that it refers to.
    ///
    /// # Errors
    /// A digest is invalid.
    pub fn files(&self) -> Result<Vec<(&str, PathBuf)>> {
        let of_images = self
            .images
            .iter()
            .flat_map(|(id, image)| image.layers.iter().map(|layer| &layer.blob).chain([id, &image.manifest]));
        of_images.map(|digest| Ok((digest.as_str(), self.lease.store().blobs.path(digest)?))).collect()
    }

    /// Adds the images to the store, each with all names. Blocks.
    ///
    /// # Errors
    /// A name is malformed, or the store cannot be written.
    pub fn keep(&self, names: &[String]) -> Result<()> {
        self.lease.store().keep_images(&self.images, &self.top.digest, &new_names(names)?)
    }

    /// Writes an archive like that of `docker save`, which is also an OCI layout. Blocks.
    ///
    /// # Errors
    /// A name is malformed, or the writer fails.
    pub fn write(&self, names: &[String], out: impl Write) -> Result<()> {
        let names = new_names(names)?;
        let names = names.iter().map(|name| Some(name.to_string())).chain(names.is_empty().then_some(None));
        let groups = Vec::from_iter(names.map(|name| SelectedImages { name, images: self.images.clone() }));
        self.lease.store().write_archive(&groups, out)
    }

    /// Pushes it. With `by_digest`, it gets no tag in the repository.
    ///
    /// # Errors
    /// The name is malformed, or the registry denies the push.
    pub async fn push(
        &self,
        name: &str,
        by_digest: bool,
        auth: &RegistryAuth,
        progress: &mpsc::Sender<Progress>,
    ) -> Result<()> {
        let mut name = Reference::parse(name)?.with_default_tag();
        if by_digest {
            name = Reference { tag: None, digest: Some(self.top.digest.clone()), ..name };
        }
        self.lease.store().push_content(&name, &self.top, self.id(), auth, progress).await
    }
}

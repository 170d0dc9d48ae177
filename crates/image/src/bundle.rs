//! The result of a build in the format of OCI, with compressed layers: one image, or an index of images for several platforms. It can be stored,
//! pushed or written as an archive. Only storing it changes the images of this host.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;

use serde::Serialize;
use skep_archive::Compression;
use skep_types::clock;
use skep_types::host::{Progress, RegistryAuth};
use skep_types::reference::Reference;
use tokio::sync::mpsc;

use crate::archive::descriptor;
use crate::collect::Lease;
use crate::config::{Descriptor, ImageManifest, Index, OCI_CONFIG, OCI_INDEX, OCI_LAYER_GZIP, OCI_LAYER_ZSTD, OCI_MANIFEST};
use crate::error::{ImageError, Result};
use crate::index::{LayerDigests, StoredImage, full_tag};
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
}

/// Images whose files the store keeps as long as this value exists.
#[derive(Debug)]
pub struct ImageBundle {
    lease: Lease,
    /// By ID. The one that suits this host best is first.
    images: Vec<(String, StoredImage)>,
    /// The index, or the manifest of the only image.
    top: Descriptor,
}

impl ImageStore {
    /// Creates the documents of images for different platforms. Blocks until their layers are compressed.
    ///
    /// # Errors
    /// A configuration is not a JSON object, or the disk is full.
    pub fn bundle(self: &Arc<Self>, parts: &[ImageParts]) -> Result<ImageBundle> {
        self.bundle_as(OCI_CONFIG, parts)
    }

    /// `config_type` is the media type of the configurations.
    pub(crate) fn bundle_as(self: &Arc<Self>, config_type: &str, parts: &[ImageParts]) -> Result<ImageBundle> {
        let lease = self.lease();
        let mut packed = BTreeMap::new();
        let mut images = Vec::new();
        let mut manifests = Vec::new();
        for ImageParts { config, layers } in parts {
            let bytes = with_layers(config, layers)?;
            let id = self.blobs.put(&bytes, &lease)?;
            let config = descriptor(config_type, id.clone(), bytes.len() as u64);
            let mut manifest = ImageManifest { media_type: OCI_MANIFEST.to_owned(), ..ImageManifest::of(config, Vec::new()) };
            let mut digests = Vec::new();
            for layer in layers {
                if !packed.contains_key(&layer.blob) {
                    packed.insert(&layer.blob, self.packed_layer(layer, &lease)?);
                }
                let blob: &Descriptor = &packed[&layer.blob];
                digests.push(LayerDigests { blob: blob.digest.clone(), diff_id: layer.diff_id.clone() });
                manifest.layers.push(blob.clone());
            }
            let entry = self.put_document(OCI_MANIFEST, &manifest, &lease)?;
            let media_type = OCI_MANIFEST.to_owned();
            let image = StoredImage { manifest: entry.digest.clone(), media_type, layers: digests, index: None };
            let platform = if parts.len() > 1 { Some(self.config(&id)?.platform()) } else { None };
            manifests.push(Descriptor { platform, ..entry });
            images.push((id, image));
        }
        let top = if let [only] = &manifests[..] {
            only.clone()
        } else {
            let top = self.put_document(
                OCI_INDEX,
                &Index { schema_version: 2, media_type: OCI_INDEX.to_owned(), manifests },
                &lease,
            )?;
            images.iter_mut().for_each(|(_, image)| image.index = Some(StoredIndex::new(&top.digest)));
            top
        };
        images.sort_by_key(|(id, _)| self.rank(id));
        Ok(ImageBundle { lease, images, top })
    }

    fn packed_layer(&self, layer: &ImageLayer, lease: &Lease) -> Result<Descriptor> {
        lease.hold(&layer.blob);
        lease.hold(&layer.diff_id);
        let unchanged = |media_type| descriptor(media_type, layer.blob.clone(), self.blobs.size(&layer.blob));
        Ok(match self.blobs.compression(&layer.blob)? {
            Compression::Gzip => unchanged(OCI_LAYER_GZIP),
            Compression::Zstd => unchanged(OCI_LAYER_ZSTD),
            _ => self.compress(&layer.blob, lease).map(|(digest, size)| descriptor(OCI_LAYER_GZIP, digest, size))?,
        })
    }

    fn put_document(&self, media_type: &str, document: &impl Serialize, lease: &Lease) -> Result<Descriptor> {
        let bytes = serde_json::to_vec(document).map_err(|e| ImageError::invalid("manifest", e))?;
        Ok(descriptor(media_type, self.blobs.put(&bytes, lease)?, bytes.len() as u64))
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

    /// Returns the digests and paths of all files. Each follows those that it refers to.
    ///
    /// # Errors
    /// A digest is invalid.
    pub fn files(&self) -> Result<Vec<(&str, PathBuf)>> {
        let of_images = self
            .images
            .iter()
            .flat_map(|(id, image)| image.layers.iter().map(|layer| &layer.blob).chain([id, &image.manifest]));
        let index = (self.images.len() > 1).then_some(&self.top.digest);
        of_images.chain(index).map(|digest| Ok((digest.as_str(), self.lease.store().blobs.path(digest)?))).collect()
    }

    /// Adds the images to the store, each with all names. Blocks.
    ///
    /// # Errors
    /// A name is malformed, or the store cannot be written.
    pub fn keep(&self, names: &[String]) -> Result<()> {
        let names = new_names(names)?;
        let others = || self.images.iter().skip(1).map(|(id, _)| (id.clone(), self.top.digest.clone()));
        self.lease.store().change(|index| {
            // The index needs these manifests, also for images that the store has with others.
            index.images.extend(self.images.iter().cloned());
            for name in &names {
                index.tag(name, self.id(), None);
                index.variants.extend((self.images.len() > 1).then(|| (full_tag(name), others().collect())));
                index.tagged_at.extend(self.images.iter().map(|(id, _)| (id.clone(), clock::now())));
            }
            Ok(())
        })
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

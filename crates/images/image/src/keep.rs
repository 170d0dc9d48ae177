//! Images that are made on this host: layers from directories, and images from layers.
//!
//! ```text
//!   writable layer ──keep_layer───► Layer ─┐
//!   archive ─────────keep_archive─► Layer ─┼─assemble──► image
//!   image ───────────layers_of────► Layer… ┘
//! ```

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde_json::{Value, json};
use skep_archive::{Compression, Trimmed, decompress, seal_layer};
use skep_types::Time;
use skep_types::clock;
use skep_types::reference::Reference;

use crate::archive::descriptor;
use crate::collect::Lease;
use crate::config::{DOCKER_CONFIG, ImageConfig, ImageManifest};
use crate::digest::Meter;
use crate::error::{ImageError, Result};
use crate::files::remove;
use crate::intake::Intake;
use crate::store::ImageStore;

/// Size of the pieces in bytes in which an archive is hashed and written.
const PIECE: usize = 256 << 10;

/// A layer. The store keeps it at least as long as this value exists, even if no image uses it.
#[derive(Debug, Clone)]
pub struct ImageLayer {
    /// Digest of the uncompressed archive, by which the configuration of an image refers to the layer.
    pub diff_id: String,
    /// Digest of the archive as registries store it, which may be compressed.
    pub blob: String,
    /// Size of the layer's files in bytes.
    pub size: u64,
    /// Time at which this host created the layer. Zero for layers of images.
    pub created: Time,
    /// Ends when the last copy of this value is dropped.
    pub(crate) lease: Arc<Lease>,
}

impl PartialEq for ImageLayer {
    fn eq(&self, other: &Self) -> bool {
        (&self.diff_id, &self.blob) == (&other.diff_id, &other.blob)
    }
}

impl ImageLayer {
    /// Drops layers, and deletes those that nothing uses before it returns.
    fn end_all(layers: Vec<Self>) {
        let leases: Vec<Arc<Lease>> = layers.into_iter().map(|layer| layer.lease).collect();
        leases.into_iter().filter_map(Arc::into_inner).for_each(Lease::end);
    }
}

/// Parses the names for a new image.
pub(crate) fn new_names(names: &[String]) -> Result<Vec<Reference>> {
    let names: Vec<Reference> =
        names.iter().map(|name| Ok(Reference::parse(name)?.with_default_tag())).collect::<Result<_>>()?;
    match names.iter().find(|name| name.digest.is_some()) {
        Some(name) => Err(ImageError::Rejected(format!("{name}: an image cannot be given a name with a digest"))),
        None => Ok(names),
    }
}

/// Returns a configuration in which `rootfs` has these layers.
pub(crate) fn with_layers(config: &[u8], layers: &[ImageLayer]) -> Result<Vec<u8>> {
    let wrong = |why: &str| ImageError::invalid("configuration", why);
    let mut config: Value = serde_json::from_slice(config).map_err(|e| wrong(&e.to_string()))?;
    let fields = config.as_object_mut().ok_or_else(|| wrong("it is not a JSON object"))?;
    let diff_ids: Vec<&str> = layers.iter().map(|layer| layer.diff_id.as_str()).collect();
    fields.insert("rootfs".to_owned(), json!({"type": "layers", "diff_ids": diff_ids}));
    Ok(config.to_string().into_bytes())
}

impl ImageStore {
    /// Stores the writable layer of a container that is no longer mounted. The directory belongs to the store from now on: it
    /// becomes the layer, or it is deleted. Blocks until the layer is complete.
    ///
    /// # Errors
    /// The directory cannot be read, or the disk is full.
    pub fn keep_layer(self: &Arc<Self>, upper: &Path) -> Result<ImageLayer> {
        let lease = self.lease();
        let kept = self.keep(upper, &lease);
        // Exists only if the store already had the layer, or after an error.
        match remove(upper) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(path = %upper.display(), error = %e, "an unused writable layer cannot be deleted");
            }
            _ => {}
        }
        match kept {
            Ok((digest, size)) => {
                Ok(ImageLayer { diff_id: digest.clone(), blob: digest, size, created: clock::now(), lease: Arc::new(lease) })
            }
            Err(error) => {
                lease.end();
                Err(error)
            }
        }
    }

    fn keep(&self, upper: &Path, lease: &Lease) -> Result<(String, u64)> {
        let failed = |e: io::Error| ImageError::io("pack layer", upper.display(), e);
        let mut meter = Meter::new(self.blobs.writer()?, u64::MAX).map_err(failed)?;
        let mut out = io::BufWriter::with_capacity(PIECE, &mut meter);
        let size = seal_layer(upper, &mut out).map_err(failed)?;
        drop(out);
        // The archive is not compressed, so the layer and its blob have the same digest.
        let (writer, digest) = meter.finish().map_err(failed)?;
        self.blobs.commit(writer, &digest, lease)?;
        self.layers.take(&self.blobs, upper, &digest, size, lease)?;
        Ok((digest, size))
    }

    /// Stores a layer that arrives as an archive, compressed or not. Blocks until the layer is complete.
    ///
    /// # Errors
    /// The archive cannot be read or unpacked, or the disk is full.
    pub fn keep_archive(self: &Arc<Self>, archive: impl Read + Send) -> Result<ImageLayer> {
        let lease = Arc::new(self.lease());
        match self.take_archive(archive, &lease) {
            Ok((blob, diff_id)) => {
                Ok(ImageLayer { size: self.layers.size(&diff_id), diff_id, blob, created: clock::now(), lease })
            }
            Err(error) => {
                Lease::end_shared(lease);
                Err(error)
            }
        }
    }

    /// Stores and unpacks the archive of a layer. Returns the digests of its blob and of the layer.
    fn take_archive(&self, mut archive: impl Read + Send, lease: &Arc<Lease>) -> Result<(String, String)> {
        let failed = |e: io::Error| ImageError::io("read", "archive", e);
        let mut head = Vec::new();
        (&mut archive).take(Compression::MAX_MAGIC).read_to_end(&mut head).map_err(failed)?;
        let format = Compression::of(&head);
        let archive = io::Cursor::new(head).chain(archive);
        let intake = match format {
            // Registries and other engines do not support these formats.
            Compression::Bzip2 | Compression::Xz => {
                Intake::receive(lease, true, Trimmed::new(decompress(archive).map_err(failed)?))?
            }
            // Padding after the end of an archive would only fill the disk.
            Compression::None => Intake::receive(lease, true, Trimmed::new(archive))?,
            Compression::Gzip | Compression::Zstd => Intake::receive(lease, true, archive)?,
        };
        let received = intake.finish(None)?;
        let diff_id = match received.diff_id {
            Some(diff_id) => diff_id,
            None => self.layers.add(&self.blobs, &received.digest, None, lease)?,
        };
        Ok((received.digest, diff_id))
    }

    /// Returns the directory of a layer, for the option `lowerdir` of overlayfs.
    #[must_use]
    pub fn layer_dir(&self, layer: &ImageLayer) -> PathBuf {
        // The digest of an existing layer is valid.
        self.layers.path(&layer.diff_id).unwrap_or_default()
    }

    /// Returns the layers of an image, bottom first.
    ///
    /// # Errors
    /// No image matches, or a layer is damaged.
    pub fn layers_of(self: &Arc<Self>, image: &str) -> Result<Vec<ImageLayer>> {
        let (lease, _, image) = self.lease_image(image)?;
        let lease = Arc::new(lease);
        for layer in &image.layers {
            // Unpacks the layer only if its directory is missing.
            self.layers.add(&self.blobs, &layer.blob, Some(&layer.diff_id), &lease)?;
        }
        let layer = |layer: &crate::index::LayerDigests| ImageLayer {
            diff_id: layer.diff_id.clone(),
            blob: layer.blob.clone(),
            size: self.layers.size(&layer.diff_id),
            created: Time::default(),
            lease: Arc::clone(&lease),
        };
        Ok(image.layers.iter().map(layer).collect())
    }

    /// Returns the configuration of an image as JSON.
    ///
    /// # Errors
    /// No image matches.
    pub fn config_of(&self, image: &str) -> Result<Vec<u8>> {
        self.blobs.read(&self.image(image)?.0)
    }

    /// Creates an image and returns its ID. `config` is its configuration as JSON, in which `rootfs` is replaced. `layers` are
    /// all of its layers, bottom first. The image gets all `names`. Blocks until the image is complete.
    ///
    /// # Errors
    /// The configuration is not a JSON object, or a name is malformed.
    pub fn assemble(self: &Arc<Self>, config: &[u8], layers: &[ImageLayer], names: &[String]) -> Result<String> {
        let lease = self.lease();
        let made = self.make_image(config, layers, names, &lease);
        lease.end();
        made
    }

    /// Creates an image with the given layers and one more on top of them, which arrives as an archive. Returns the image's
    /// ID.
    pub(crate) fn add_layer(
        self: &Arc<Self>,
        mut layers: Vec<ImageLayer>,
        archive: impl Read + Send,
        config: &ImageConfig,
        name: &str,
    ) -> Result<String> {
        let config = serde_json::to_vec(config).map_err(|e| ImageError::invalid("configuration", e))?;
        let names = if name.is_empty() { Vec::new() } else { vec![name.to_owned()] };
        layers.push(self.keep_archive(archive)?);
        let made = self.assemble(&config, &layers, &names);
        ImageLayer::end_all(layers);
        made
    }

    fn make_image(&self, config: &[u8], layers: &[ImageLayer], names: &[String], lease: &Lease) -> Result<String> {
        let names = new_names(names)?;
        let bytes = with_layers(config, layers)?;
        let id = self.blobs.put(&bytes, lease)?;
        let describe = |layer: &ImageLayer| self.describe_layer(layer.blob.clone(), self.blobs.size(&layer.blob));
        let layers = layers.iter().map(describe).collect::<Result<Vec<_>>>()?;
        let manifest = ImageManifest::of(descriptor(DOCKER_CONFIG, id.clone(), bytes.len() as u64), layers);
        self.finish(&manifest, &names, lease)?;
        Ok(id)
    }
}

#[cfg(test)]
mod tests;

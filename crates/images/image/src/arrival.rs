//! Images that a client sends in pieces (`skep image send`).
//!
//! ```text
//!   configuration ──missing_layers──► client ──append_layer…──► arriving/HEX ──complete_image──► blobs, layers, index
//! ```
//!
//! Layers are identified by the digest of their uncompressed archive, and offsets count its bytes. It therefore does not matter how the
//! client's engine or this store has compressed them. Files in `arriving/` outlive the connection and the daemon, and are verified only
//! when they become a part of an image.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use skep_archive::{MAX_LAYER, decompress_within};
use skep_engine_api::{MAX_LAYER_PIECE, MissingLayer};
use skep_types::reference::{Reference, valid_digest};
use skep_types::sync::lock;

use crate::archive::descriptor;
use crate::blobs::unsupported;
use crate::collect::Lease;
use crate::config::{DOCKER_CONFIG, ImageConfig, ImageManifest};
use crate::error::{ImageError, Result};
use crate::intake::Intake;
use crate::layers::read_bounded;
use crate::registry::MAX_LAYERS;
use crate::store::{ImageStore, tag_of};

/// Directory of the incomplete layers.
const DIRECTORY: &str = "arriving";
/// Time after its last piece at which an incomplete layer is deleted. A user may continue on the next morning.
const PATIENCE: Duration = Duration::from_secs(24 * 3600);
/// Max number of incomplete layers: those of several images with the highest number of layers.
const MAX_ARRIVING: usize = 4 * MAX_LAYERS;

/// Returns the digests of an image's uncompressed layers.
fn diff_ids(config: &[u8]) -> Result<Vec<String>> {
    let config: ImageConfig = serde_json::from_slice(config).map_err(|e| ImageError::invalid("configuration", e))?;
    let diff_ids = config.rootfs.diff_ids;
    if diff_ids.len() > MAX_LAYERS {
        return Err(ImageError::invalid("configuration", format!("it has more than {MAX_LAYERS} layers")));
    }
    match diff_ids.iter().find(|diff_id| !valid_digest(diff_id)) {
        Some(invalid) => Err(unsupported(invalid)),
        None => Ok(diff_ids),
    }
}

/// Returns the error for a layer whose earlier pieces are missing or wrong.
fn send_again(diff_id: &str, why: &str) -> ImageError {
    ImageError::invalid(format!("layer {diff_id}"), format!("{why}: send the image again"))
}

impl ImageStore {
    fn arriving_path(&self, diff_id: &str) -> Result<PathBuf> {
        if !valid_digest(diff_id) {
            return Err(unsupported(diff_id));
        }
        Ok(self.root.join(DIRECTORY).join(diff_id.trim_start_matches("sha256:")))
    }

    /// Returns the blob with which an image has this layer.
    fn blob_of(&self, diff_id: &str) -> Option<String> {
        let index = self.index();
        let mut layers = index.images.values().flat_map(|image| &image.layers);
        layers.find(|layer| layer.diff_id == diff_id && self.blobs.has(&layer.blob)).map(|layer| layer.blob.clone())
    }

    /// Returns the layers that the store lacks for an image. Rejects an invalid name before the client sends them.
    pub(crate) fn missing_layers(&self, config: &[u8], name: &str) -> Result<Vec<MissingLayer>> {
        tag_of(name)?;
        self.delete_abandoned_layers(SystemTime::now());
        let (mut missing, mut seen) = (Vec::new(), BTreeSet::new());
        for diff_id in diff_ids(config)? {
            if seen.insert(diff_id.clone()) && self.blob_of(&diff_id).is_none() {
                let offset = self.arriving_path(&diff_id)?.metadata().map_or(0, |file| file.len());
                missing.push(MissingLayer { diff_id, offset });
            }
        }
        Ok(missing)
    }

    /// Stores a piece of a layer. Bytes that have already arrived are skipped, so several clients can send the same layer.
    pub(crate) fn append_layer(&self, diff_id: &str, offset: u64, piece: &[u8], is_compressed: bool) -> Result<()> {
        let path = self.arriving_path(diff_id)?;
        let limit = MAX_LAYER_PIECE as u64;
        let read = match is_compressed {
            true => decompress_within(piece, limit).and_then(|reader| read_bounded(reader, limit)),
            false => read_bounded(piece, limit),
        };
        let piece = read.map_err(|e| ImageError::invalid(format!("piece of layer {diff_id}"), e))?;
        if offset.saturating_add(piece.len() as u64) > MAX_LAYER {
            return Err(ImageError::invalid(format!("layer {diff_id}"), format!("it has more than {MAX_LAYER} bytes")));
        }
        let _turn = lock(&self.arriving);
        if self.blob_of(diff_id).is_some() {
            return Ok(());
        }
        let length = path.metadata().map(|file| file.len()).ok();
        let Some(known) = length.unwrap_or(0).checked_sub(offset) else {
            return Err(send_again(diff_id, &format!("the bytes before offset {offset} are missing")));
        };
        let directory = self.root.join(DIRECTORY);
        if length.is_none() && fs::read_dir(&directory).is_ok_and(|files| files.count() >= MAX_ARRIVING) {
            let why =
                format!("{MAX_ARRIVING} incomplete layers are in {}: delete them, or wait for a day", directory.display());
            return Err(ImageError::Rejected(format!("store layer {diff_id}: {why}")));
        }
        let rest = usize::try_from(known).ok().and_then(|known| piece.get(known..)).unwrap_or_default();
        let file = fs::create_dir_all(&directory).and_then(|()| File::options().create(true).append(true).open(&path));
        file.and_then(|mut file| file.write_all(rest)).map_err(|e| {
            // A full disk needs the space more than the client needs its progress.
            let _ = fs::remove_file(&path);
            ImageError::io("store layer", diff_id, e)
        })
    }

    /// Creates an image from its configuration, the layers that have arrived and those of other images. Returns its ID.
    pub(crate) fn complete_image(self: &Arc<Self>, config: &[u8], name: &str) -> Result<String> {
        let (name, diff_ids) = (tag_of(name)?.with_default_tag(), diff_ids(config)?);
        let lease = Arc::new(self.lease());
        let created = self.create_arrived(config, &diff_ids, name, &lease);
        Lease::end_shared(lease);
        let id = created?;
        let _turn = lock(&self.arriving);
        for diff_id in &diff_ids {
            // Exists only for layers that were sent.
            let _ = fs::remove_file(self.arriving_path(diff_id)?);
        }
        Ok(id)
    }

    fn create_arrived(&self, config: &[u8], diff_ids: &[String], name: Reference, lease: &Arc<Lease>) -> Result<String> {
        let mut layers = Vec::new();
        for diff_id in diff_ids {
            let blob = self.take_arrived(diff_id, lease)?;
            self.layers.add(&self.blobs, &blob, Some(diff_id), lease)?;
            let size = self.blobs.size(&blob);
            layers.push(self.describe_layer(blob, size)?);
        }
        let id = self.blobs.put(config, lease)?;
        self.finish(&ImageManifest::of(descriptor(DOCKER_CONFIG, id, config.len() as u64), layers), &[name], lease)
    }

    /// Returns the blob of a layer. One that has arrived is copied, so that a client cannot change it after its verification.
    fn take_arrived(&self, diff_id: &str, lease: &Arc<Lease>) -> Result<String> {
        let path = self.arriving_path(diff_id)?;
        // Opened first: another client deletes the file only after its image has the layer.
        let file = File::open(&path);
        for blob in self.blob_of(diff_id).into_iter().chain([diff_id.to_owned()]) {
            lease.hold(&blob);
            if self.blobs.has(&blob) {
                return Ok(blob);
            }
        }
        let file = file.map_err(|e| match e.kind() {
            io::ErrorKind::NotFound => send_again(diff_id, "it is missing"),
            _ => ImageError::io("open layer", diff_id, e),
        })?;
        let received = Intake::receive(lease, !self.layers.has(diff_id), file)?.finish(None)?;
        if received.digest != diff_id {
            // Otherwise the next attempt would continue behind the wrong bytes.
            let _ = fs::remove_file(&path);
            return Err(send_again(diff_id, "its content is incomplete or damaged"));
        }
        Ok(received.digest)
    }

    /// Deletes incomplete layers that no client has continued.
    pub(crate) fn delete_abandoned_layers(&self, now: SystemTime) {
        let _turn = lock(&self.arriving);
        for file in fs::read_dir(self.root.join(DIRECTORY)).into_iter().flatten().flatten() {
            let changed = file.metadata().and_then(|file| file.modified());
            if changed.is_ok_and(|changed| now.duration_since(changed).is_ok_and(|age| age >= PATIENCE))
                && let Err(error) = fs::remove_file(file.path())
            {
                tracing::warn!(path = %file.path().display(), %error, "images: an incomplete layer was not deleted");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use flate2::write::GzEncoder;
    use serde_json::json;

    use super::*;
    use crate::archive::header;
    use crate::digest::digest_of;
    use crate::registry::RegistryOptions;

    fn open(dir: &Path) -> Arc<ImageStore> {
        ImageStore::open(dir, RegistryOptions::default()).unwrap()
    }

    /// Returns the digest and the archive of a layer with one file.
    fn layer(name: &str) -> (String, Vec<u8>) {
        let mut archive = tar::Builder::new(Vec::new());
        archive.append_data(&mut header(3000), name, [7; 3000].as_slice()).unwrap();
        let bytes = archive.into_inner().unwrap();
        (digest_of(&bytes), bytes)
    }

    fn config(diff_ids: &[&str]) -> Vec<u8> {
        json!({"architecture": "amd64", "os": "linux", "rootfs": {"type": "layers", "diff_ids": diff_ids}}).to_string().into()
    }

    fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    }

    fn missing(store: &ImageStore, config: &[u8]) -> Vec<(String, u64)> {
        store.missing_layers(config, "api:1").unwrap().into_iter().map(|layer| (layer.diff_id, layer.offset)).collect()
    }

    #[test]
    fn layer_continues_after_a_restart_and_is_not_requested_again_in_any_compression() {
        if !skep_testkit::has_root() {
            return;
        }
        let dir = tempfile::tempdir().unwrap();
        let ((base, bytes), (top, _)) = (layer("base"), layer("top"));
        let first = config(&[&base, &base]);
        let store = open(dir.path());
        assert_eq!(missing(&store, &first), [(base.clone(), 0)]);
        store.append_layer(&base, 0, &gzip(&bytes[..1000]), true).unwrap();
        drop(store);

        let store = open(dir.path());
        assert_eq!(missing(&store, &first), [(base.clone(), 1000)]);
        // Another client is behind.
        store.append_layer(&base, 0, &bytes[..500], false).unwrap();
        store.append_layer(&base, 500, &bytes[500..], false).unwrap();
        assert_eq!(store.complete_image(&first, "api:1").unwrap(), digest_of(&first));
        assert!(store.mount_plan("api:1").unwrap()[0].join("base").exists());
        store.append_layer(&base, 1000, &bytes[1000..], false).unwrap();
        assert_eq!(fs::read_dir(store.root.join(DIRECTORY)).unwrap().count(), 0);

        store.pack("api:1").unwrap().0.end();
        assert!(!store.blobs.has(&base), "the store has compressed the layer");
        assert_eq!(missing(&store, &config(&[&base, &top])), [(top, 0)]);
        store.complete_image(&config(&[&base]), "other").unwrap();
        assert!(store.get("other:latest").is_ok());
    }

    #[test]
    fn invalid_input_creates_no_image_and_wrong_layers_start_again() {
        let dir = tempfile::tempdir().unwrap();
        let (store, (base, bytes)) = (open(dir.path()), layer("base"));
        let image = config(&[&base]);
        let error = |result: Result<()>, expected: &str| {
            let text = result.unwrap_err().chain();
            assert!(text.contains(expected), "{expected}: {text}");
        };
        error(store.missing_layers(b"{", "api:1").map(drop), "invalid configuration");
        error(store.missing_layers(&config(&["sha256:../x"]), "api:1").map(drop), "invalid digest");
        error(store.missing_layers(&image, "API").map(drop), "lowercase");
        error(store.append_layer("sha256:../x", 0, b"", false), "invalid digest");
        error(store.append_layer(&base, 1, b"x", false), "the bytes before offset 1 are missing");
        error(store.append_layer(&base, u64::MAX, b"x", false), "it has more than");
        error(store.append_layer(&base, 0, &gzip(&vec![0; MAX_LAYER_PIECE + 1]), true), "more than");
        error(store.append_layer(&base, 0, &gzip(&bytes)[..30], true), "invalid piece");
        error(store.complete_image(&image, "api:1").map(drop), "it is missing");

        store.append_layer(&base, 0, &layer("other").1, false).unwrap();
        error(store.complete_image(&image, "api:1").map(drop), "incomplete or damaged: send the image again");
        assert_eq!(missing(&store, &image), [(base, 0)]);
        assert!(store.count() == 0 && store.blobs.list().unwrap().is_empty() && store.layers.list().unwrap().is_empty());
    }

    #[test]
    fn abandoned_layer_is_deleted_after_a_day() {
        let dir = tempfile::tempdir().unwrap();
        let (store, (base, bytes)) = (open(dir.path()), layer("base"));
        store.append_layer(&base, 0, &bytes[..10], false).unwrap();
        for (age, offset) in [(PATIENCE / 2, 10), (PATIENCE * 2, 0)] {
            store.delete_abandoned_layers(SystemTime::now() + age);
            assert_eq!(missing(&store, &config(&[&base])), [(base.clone(), offset)]);
        }
    }
}

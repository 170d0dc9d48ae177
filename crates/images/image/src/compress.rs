//! Compresses the layers of an image before its first push. Images that are built here or loaded from an archive usually have
//! uncompressed layers, and networks are slower than processors.
//!
//! The compressed layers replace the others in the image's manifest, so later pushes send the same bytes.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Read, Write};
use std::thread::available_parallelism;

use flate2::Compression as Level;
use flate2::write::GzEncoder;
use skep_archive::Compression;

use crate::collect::Lease;
use crate::config::{DOCKER_LAYER_GZIP, ImageManifest};
use crate::digest::Meter;
use crate::error::{ImageError, Result};
use crate::index::StoredImage;
use crate::store::ImageStore;

/// Bytes that are compressed independently, each by its own thread. Larger pieces would hardly reduce the size of a layer.
const PIECE: u64 = 1 << 20;
/// Max number of pieces that are compressed at the same time. Each takes up to two megabytes of memory.
const MAX_THREADS: usize = 8;
/// Level 2 of 9: higher levels take several times as long for a few percent.
const LEVEL: u32 = 2;

/// Compresses a stream in the format gzip. The result consists of several parts, which every reader of the format joins.
fn gzip(mut from: impl Read, mut to: impl Write) -> io::Result<()> {
    let threads = available_parallelism().map_or(1, usize::from).min(MAX_THREADS);
    let compress = |piece: Vec<u8>| {
        let mut encoder = GzEncoder::new(Vec::with_capacity(piece.len() / 2), Level::new(LEVEL));
        encoder.write_all(&piece)?;
        encoder.finish()
    };
    std::thread::scope(|scope| {
        let mut running = VecDeque::new();
        loop {
            let mut piece = Vec::new();
            (&mut from).take(PIECE).read_to_end(&mut piece)?;
            let is_last = (piece.len() as u64) < PIECE;
            running.push_back(scope.spawn(move || compress(piece)));
            let waiting = if is_last { 0 } else { threads - 1 };
            while running.len() > waiting {
                let Some(first) = running.pop_front() else { break };
                to.write_all(&first.join().unwrap_or_else(|_| Err(io::Error::other("a thread has ended")))?)?;
            }
            if is_last {
                return to.flush();
            }
        }
    })
}

impl ImageStore {
    /// Returns the image with compressed layers. An image that a registry already has stays as it is, because another manifest
    /// has another digest.
    pub(crate) fn compressed(&self, id: &str, image: StoredImage, lease: &Lease) -> Result<StoredImage> {
        if self.stored_index().digests.keys().any(|name| name.ends_with(&image.manifest)) {
            return Ok(image);
        }
        let mut manifest: ImageManifest =
            serde_json::from_slice(&self.blobs.read(&image.manifest)?).map_err(|e| ImageError::invalid("manifest", e))?;
        let mut done: BTreeMap<String, (String, u64)> = BTreeMap::new();
        for layer in &mut manifest.layers {
            if self.blobs.compression(&layer.digest)? != Compression::None {
                continue;
            }
            if !done.contains_key(&layer.digest) {
                done.insert(layer.digest.clone(), self.compress(&layer.digest, lease)?);
            }
            (layer.digest, layer.size) = done[&layer.digest].clone();
            DOCKER_LAYER_GZIP.clone_into(&mut layer.media_type);
        }
        if done.is_empty() {
            return Ok(image);
        }
        let bytes = serde_json::to_vec(&manifest).map_err(|e| ImageError::invalid("manifest", e))?;
        let mut new = StoredImage { manifest: self.blobs.put(&bytes, lease)?, ..image.clone() };
        for layer in &mut new.layers {
            if let Some((digest, _)) = done.get(&layer.blob) {
                layer.blob.clone_from(digest);
            }
        }
        self.change(|index| {
            // An image that was removed in the meantime is still pushed.
            if let Some(known) = index.images.get_mut(id) {
                known.clone_from(&new);
            }
            Ok(())
        })?;
        // The end of the lease deletes the old manifest and layers.
        Ok(new)
    }

    /// Stores a compressed copy of a blob. Returns its digest and size.
    pub(crate) fn compress(&self, blob: &str, lease: &Lease) -> Result<(String, u64)> {
        let failed = |e: io::Error| ImageError::io("compress layer", blob, e);
        let mut meter = Meter::new(self.blobs.writer()?, u64::MAX).map_err(failed)?;
        gzip(self.blobs.open_blob(blob)?, &mut meter).map_err(failed)?;
        let (writer, digest) = meter.finish().map_err(failed)?;
        let size = writer.size;
        self.blobs.commit(writer, &digest, lease)?;
        Ok((digest, size))
    }
}

#[cfg(test)]
mod tests {
    use flate2::read::MultiGzDecoder;

    use super::*;

    #[test]
    fn compressed_parts_are_read_as_one_stream() {
        for size in [0, 5, 3 << 20, (9 << 20) + 1] {
            let bytes: Vec<u8> = (0..size as u32).map(|n| (n / 100) as u8).collect();
            let mut packed = Vec::new();
            gzip(bytes.as_slice(), &mut packed).expect("compressed");
            assert!(packed.len() <= bytes.len() / 10 + 100, "{} of {size}", packed.len());
            let mut out = Vec::new();
            MultiGzDecoder::new(packed.as_slice()).read_to_end(&mut out).expect("readable");
            assert!(out == bytes, "{size}");
        }
    }
}

//! Unpacked layers in `layers/<hex of the uncompressed digest>/fs`.
//!
//! The content of a directory depends only on its own archive, not on the layers below, so images with different bases
//! share it.

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use crate::blobs::{Blobs, digests, unsupported};
use crate::collect::Lease;
use crate::digest::{Meter, digest_stream};
use crate::error::{ImageError, Result};
use crate::files::{remove, rename};
use skep_archive::{Compression, MAX_LAYER, decompress_within, unpack};
use skep_types::reference::valid_digest;

/// Max bytes that the decompressor of a single layer keeps in memory.
const WINDOW: u64 = 128 << 20;
/// Size of the read buffer in bytes.
const BUFFER: usize = 128 << 10;

/// Unpacked layers of an image store.
#[derive(Debug)]
pub(crate) struct LayerStore {
    dir: PathBuf,
    /// Directory without files, the only layer of images that have none.
    empty: PathBuf,
}

impl LayerStore {
    pub(crate) fn open(root: &Path) -> Result<Self> {
        let (dir, empty) = (root.join("layers"), root.join("empty"));
        for path in [&dir, &empty] {
            fs::create_dir_all(path).map_err(|e| ImageError::io("create directory", path.display(), e))?;
        }
        Ok(Self { dir, empty })
    }

    /// Returns a directory without files, for images that have no layers: overlayfs needs at least one.
    pub(crate) fn empty(&self) -> PathBuf {
        self.empty.clone()
    }

    /// Returns the directory of a layer and its size.
    pub(crate) fn home(&self, diff_id: &str) -> Result<PathBuf> {
        if !valid_digest(diff_id) {
            return Err(unsupported(diff_id));
        }
        Ok(self.dir.join(diff_id.trim_start_matches("sha256:")))
    }

    /// Returns the directory to mount.
    pub(crate) fn path(&self, diff_id: &str) -> Result<PathBuf> {
        Ok(self.home(diff_id)?.join("fs"))
    }

    pub(crate) fn has(&self, diff_id: &str) -> bool {
        self.path(diff_id).is_ok_and(|path| path.exists())
    }

    /// Returns the size of a layer's files in bytes.
    pub(crate) fn size(&self, diff_id: &str) -> u64 {
        let Ok(file) = self.home(diff_id).map(|home| home.join("size")) else { return 0 };
        let measure = || {
            let size = skep_archive::size(&self.path(diff_id).ok().filter(|files| files.exists())?).ok()?;
            tracing::warn!(file = %file.display(), "file is damaged: the layer was measured again. Check the disk");
            // If this fails, the next call measures again.
            let _ = fs::write(&file, size.to_string());
            Some(size)
        };
        fs::read_to_string(&file).ok().and_then(|text| text.parse().ok()).or_else(measure).unwrap_or(0)
    }

    /// Unpacks a blob and returns its uncompressed digest. Fails if that is not the expected one.
    pub(crate) fn add(&self, blobs: &Blobs, blob: &str, expected: Option<&str>, lease: &Lease) -> Result<String> {
        if let Some(known) = expected {
            lease.hold(known);
            if self.has(known) {
                return Ok(known.to_owned());
            }
        }
        let tmp = blobs.scratch();
        let made = self.fill(blobs, blob, expected, &tmp, lease);
        if made.is_err() {
            // A partial layer must not stay behind. What cannot be deleted now is deleted at the next start.
            let _ = remove(&tmp);
        }
        made
    }

    /// Checks that a blob is an archive with this uncompressed digest, without unpacking it.
    pub(crate) fn check(blobs: &Blobs, blob: &str, diff_id: &str) -> Result<()> {
        if blob == diff_id {
            return Ok(());
        }
        let file = blobs.open_blob(blob)?;
        let found = decompress_within(file, WINDOW).and_then(|archive| digest_stream(archive.take(MAX_LAYER)));
        match found {
            Ok((found, _)) if found == diff_id => Ok(()),
            Ok((found, _)) => {
                Err(ImageError::invalid(format!("layer {blob}"), format!("content has digest {found}, not {diff_id}")))
            }
            Err(error) => Err(ImageError::invalid(format!("layer {blob}"), error)),
        }
    }

    fn fill(&self, blobs: &Blobs, blob: &str, expected: Option<&str>, tmp: &Path, lease: &Lease) -> Result<String> {
        let unpacked = unpack_to(tmp, blobs.open_blob(blob)?, WINDOW).map_err(|e| ImageError::io("unpack layer", blob, e))?;
        // The store has already verified the digest of an uncompressed archive.
        let diff_id = unpacked.diff_id.unwrap_or_else(|| blob.to_owned());
        if expected.is_some_and(|e| e != diff_id) {
            let why = format!("content has digest {diff_id}, not {}", expected.unwrap_or_default());
            return Err(ImageError::invalid(format!("layer {blob}"), why));
        }
        self.place(tmp, &diff_id, unpacked.size, lease)?;
        Ok(diff_id)
    }

    /// Makes a directory a layer. `made` has the subdirectory `fs` in the format of overlayfs.
    pub(crate) fn place(&self, made: &Path, diff_id: &str, size: u64, lease: &Lease) -> Result<()> {
        let failed = |e: io::Error| ImageError::io("keep layer", diff_id, e);
        lease.hold(diff_id);
        let home = self.home(diff_id)?;
        fs::write(made.join("size"), size.to_string()).map_err(failed)?;
        match rename(made, &home) {
            // A concurrent call has stored the same content.
            Err(_) if self.has(diff_id) => remove(made).map_err(failed)?,
            other => other.map_err(failed)?,
        }
        lease.written(diff_id);
        Ok(())
    }

    /// Makes a directory in the format of overlayfs a layer. `diff_id` is also the digest of its blob.
    pub(crate) fn take(&self, blobs: &Blobs, dir: &Path, diff_id: &str, size: u64, lease: &Lease) -> Result<()> {
        lease.hold(diff_id);
        if self.has(diff_id) {
            return Ok(());
        }
        let tmp = blobs.scratch();
        let taken = match fs::create_dir(&tmp).and_then(|()| rename(dir, &tmp.join("fs"))) {
            Ok(()) => self.place(&tmp, diff_id, size, lease),
            // The directory is on another file system.
            Err(e) if e.kind() == io::ErrorKind::CrossesDevices => self.fill(blobs, diff_id, None, &tmp, lease).map(drop),
            Err(e) => Err(ImageError::io("keep layer", diff_id, e)),
        };
        if taken.is_err() {
            // The next start deletes the rest if this fails.
            let _ = remove(&tmp);
        }
        taken
    }

    /// Returns the digests of all layers.
    pub(crate) fn list(&self) -> Result<Vec<String>> {
        digests(&self.dir)
    }
}

/// Result of unpacking an archive.
#[derive(Debug)]
pub(crate) struct Unpacked {
    /// Digest of the uncompressed archive. `None` if the archive was not compressed.
    pub(crate) diff_id: Option<String>,
    /// Size of the files in bytes.
    pub(crate) size: u64,
}

/// Unpacks an archive, compressed or not, into the new directory `tmp/fs`. Fails if the decompressor has to keep more than
/// `window` bytes in memory.
pub(crate) fn unpack_to(tmp: &Path, mut archive: impl Read + Send, window: u64) -> io::Result<Unpacked> {
    let mut head = Vec::new();
    (&mut archive).take(Compression::MAX_MAGIC).read_to_end(&mut head)?;
    let format = Compression::of(&head);
    let archive = io::Cursor::new(head).chain(archive);
    let dir = tmp.join("fs");
    fs::create_dir_all(&dir)?;
    if format == Compression::None {
        let mut archive = archive.take(MAX_LAYER);
        let size = unpack(io::BufReader::with_capacity(BUFFER, &mut archive), &dir)?;
        if archive.limit() == 0 {
            return Err(io::Error::other(format!("more than {MAX_LAYER} bytes")));
        }
        return Ok(Unpacked { diff_id: None, size });
    }
    let mut meter = Meter::new(decompress_within(archive, window)?, MAX_LAYER)?;
    let size = unpack(io::BufReader::with_capacity(BUFFER, &mut meter), &dir)?;
    // The tar archive may end before the stream does, but the digest covers the whole stream.
    io::copy(&mut meter, &mut io::sink())?;
    Ok(Unpacked { diff_id: Some(meter.finish()?.1), size })
}

/// Reads a stream to its end. Fails beyond `limit` bytes.
pub(crate) fn read_bounded(reader: impl Read, limit: u64) -> io::Result<Vec<u8>> {
    let mut out = Vec::new();
    reader.take(limit + 1).read_to_end(&mut out)?;
    if out.len() as u64 > limit {
        return Err(io::Error::other(format!("more than {limit} bytes")));
    }
    Ok(out)
}

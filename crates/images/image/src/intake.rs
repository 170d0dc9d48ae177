//! Content that arrives: it is hashed and unpacked while it is still being received.
//!
//! ```text
//!   bytes ──► file of the blob ─┬─► hash
//!                               └─► decompress ─┬─► unpack
//!                                               └─► hash
//! ```
//!
//! Receiving, hashing and unpacking are separate threads. Unpacking on the way only saves time: if it fails, the layer is
//! unpacked again as soon as an image needs it, and the client gets the error of that attempt.

use std::io::{self, Read};
use std::sync::Arc;
use std::thread::{Builder, JoinHandle};

use crate::blobs::{BlobReader, BlobWriter, GrowingBlob};
use crate::collect::Lease;
use crate::digest::digest_stream;
use crate::error::{ImageError, Result};
use crate::files::remove;
use crate::layers::unpack_to;

/// Bytes that are read at once.
const PIECE: usize = 256 << 10;
/// Max bytes that a decompressor keeps in memory. The limit is low, because several layers arrive at the same time. Usual
/// layers need less. Others are unpacked one after the other.
const WINDOW: u64 = 8 << 20;

/// A complete blob.
#[derive(Debug, Clone)]
pub(crate) struct ReceivedBlob {
    pub(crate) digest: String,
    /// Size in bytes.
    pub(crate) size: u64,
    /// Digest of the uncompressed layer, if the blob has been unpacked.
    pub(crate) diff_id: Option<String>,
}

/// Digest of a blob, and that of the layer that was unpacked from it.
type BlobDigests = (String, Option<String>);

/// A blob that is being received. Dropping it deletes the received part.
#[derive(Debug)]
pub(crate) struct Intake {
    lease: Arc<Lease>,
    writer: Option<BlobWriter>,
    work: Option<JoinHandle<io::Result<BlobDigests>>>,
}

impl Intake {
    /// Starts a blob. `unpack` is true if it may be a layer that is not unpacked yet.
    pub(crate) fn start(lease: &Arc<Lease>, unpack: bool) -> Result<Self> {
        let writer = lease.store().blobs.writer()?;
        let blob = writer.reader()?;
        let archive = if unpack { Some(writer.reader()?) } else { None };
        let own = Arc::clone(lease);
        let work = Builder::new().name("image-intake".to_owned()).spawn(move || process(&own, blob, archive));
        let work = work.map_err(|e| ImageError::io("start", "a thread for image data", e))?;
        Ok(Self { lease: Arc::clone(lease), writer: Some(writer), work: Some(work) })
    }

    /// Receives a whole stream. The result can be used with [`Intake::finish`] at any time.
    pub(crate) fn receive(lease: &Arc<Lease>, unpack: bool, mut from: impl Read) -> Result<Self> {
        let mut intake = Self::start(lease, unpack)?;
        let mut piece = vec![0; PIECE];
        loop {
            match from.read(&mut piece) {
                Ok(0) => break,
                Ok(len) => intake.append(&piece[..len])?,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(ImageError::io("read", "archive", e)),
            }
        }
        intake.writer.iter().for_each(BlobWriter::complete);
        Ok(intake)
    }

    /// Returns the received part of the blob for other threads.
    pub(crate) fn growing(&self) -> Option<GrowingBlob> {
        self.writer.as_ref().map(BlobWriter::growing)
    }

    pub(crate) fn append(&mut self, bytes: &[u8]) -> Result<()> {
        // The writer exists until the end.
        self.writer.as_mut().map_or(Ok(()), |writer| writer.append(bytes))
    }

    /// Ends the blob and waits until it is complete. Fails if it does not have the expected digest.
    pub(crate) fn finish(mut self, expected: Option<&str>) -> Result<ReceivedBlob> {
        let failed = |e| ImageError::io("store", "image data", e);
        let (writer, work) =
            self.writer.take().zip(self.work.take()).ok_or_else(|| failed(io::Error::other("it has ended")))?;
        writer.complete();
        let (digest, diff_id) =
            work.join().unwrap_or_else(|_| Err(io::Error::other("its thread has ended"))).map_err(failed)?;
        if expected.is_some_and(|e| e != digest) {
            let why = format!("content has digest {digest}, not {}", expected.unwrap_or_default());
            return Err(ImageError::invalid("blob", why));
        }
        let size = writer.size;
        self.lease.store().blobs.commit(writer, &digest, &self.lease)?;
        Ok(ReceivedBlob { digest, size, diff_id })
    }
}

impl Drop for Intake {
    fn drop(&mut self) {
        // The threads notice that the writer is gone. They must not leave files behind after the operation has ended.
        drop(self.writer.take());
        let _ = self.work.take().map(JoinHandle::join);
    }
}

/// Hashes a blob and unpacks it.
fn process(lease: &Lease, blob: BlobReader, archive: Option<BlobReader>) -> io::Result<BlobDigests> {
    let Some(archive) = archive else { return Ok((digest_stream(blob)?.0, None)) };
    let hashing = Builder::new().name("image-hash".to_owned()).spawn(move || digest_stream(blob))?;
    let store = lease.store();
    let tmp = store.blobs.scratch();
    let unpacked = unpack_to(&tmp, archive, WINDOW);
    let hashed = hashing.join().unwrap_or_else(|_| Err(io::Error::other("the thread that computes the digest has ended")));
    let placed = match (&hashed, unpacked) {
        (Ok((digest, _)), Ok(unpacked)) => {
            // The blob and the archive in it are the same if it is not compressed.
            let diff_id = unpacked.diff_id.unwrap_or_else(|| digest.clone());
            store.layers.place(&tmp, &diff_id, unpacked.size, lease).map(|()| diff_id).map_err(|e| e.chain())
        }
        (Err(error), _) => Err(error.to_string()),
        (_, Err(error)) => Err(error.to_string()),
    };
    if let Err(error) = &placed {
        tracing::debug!(%error, "image data was not unpacked on arrival");
        // The next start deletes the rest if this fails.
        let _ = remove(&tmp);
    }
    Ok((hashed?.0, placed.ok()))
}

//! Downloads blobs. An interrupted download continues where it ended, at the same or at another endpoint.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use reqwest::StatusCode;
use reqwest::header::{CONTENT_RANGE, HeaderMap, RANGE};
use skep_types::backoff::Backoff;
use skep_types::host::Progress;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::client::RepositoryClient;
use super::report;
use crate::collect::Lease;
use crate::config::Descriptor;
use crate::error::{ImageError, Result};
use crate::intake::{Intake, ReceivedBlob};
use crate::neighbours::Neighbours;

/// Default for the max number of attempts in a row that yield no data, as in Docker.
const MAX_ATTEMPTS: u32 = 5;
/// First and max pause between two attempts. It doubles with each attempt, so five of them outlast the restart of a registry.
const PAUSE: Backoff = Backoff { first: Duration::from_millis(250), max: Duration::from_secs(10) };
/// Max chunks that wait to be written to disk. A chunk has up to 400 KB.
const WAITING: usize = 8;
/// Minimum number of bytes that must arrive within a period. A slower download would take months.
const MIN_PROGRESS: u64 = 64 << 10;
const PERIOD: Duration = Duration::from_secs(300);

/// Returns the pause before an attempt, from 1.
pub(super) fn pause(attempt: u32) -> Duration {
    PAUSE.nth(attempt)
}

/// A blob on its way from the network to the disk.
pub(crate) struct BlobTransfer {
    chunks: mpsc::Sender<Bytes>,
    /// Number of bytes that have arrived.
    pub(crate) size: u64,
    /// Stores them on a thread that may block.
    storing: JoinHandle<Result<ReceivedBlob>>,
}

impl BlobTransfer {
    pub(crate) fn start(lease: &Arc<Lease>, blob: &Descriptor, unpack: bool) -> Self {
        let (chunks, mut waiting) = mpsc::channel::<Bytes>(WAITING);
        let lease = Arc::clone(lease);
        let digest = blob.digest.clone();
        let total = blob.size;
        let work = move || {
            let (mut intake, mut size) = (Intake::start(&lease, unpack)?, 0);
            // Other nodes can follow until the blob has its final name.
            let _shown = intake.growing().map(|blob| lease.store().sharing.show(&digest, blob));
            while let Some(chunk) = waiting.blocking_recv() {
                intake.append(&chunk)?;
                size += chunk.len() as u64;
            }
            if size != total {
                let cause = format!("the connection ended after {size} of {total} bytes");
                return Err(ImageError::registry("fetch blob", &digest, cause));
            }
            intake.finish(Some(&digest))
        };
        Self { chunks, size: 0, storing: tokio::task::spawn_blocking(work) }
    }

    /// Appends bytes. Returns false if they cannot be stored; [`BlobTransfer::end`] then returns the cause.
    pub(crate) async fn append(&mut self, chunk: Bytes) -> bool {
        self.size += chunk.len() as u64;
        self.chunks.send(chunk).await.is_ok()
    }

    /// Completes the blob, or deletes an incomplete one.
    pub(crate) async fn end(self) -> Result<ReceivedBlob> {
        drop(self.chunks);
        let stored = self.storing.await;
        stored.unwrap_or_else(|e| Err(ImageError::io("store", "image data", std::io::Error::other(e))))
    }
}

/// Downloads a blob into the store: from other nodes if there are any, then from the first endpoint that has it. With `unpack`, it is
/// unpacked on the way.
pub(super) async fn fetch(
    (endpoints, others): (&[RepositoryClient], Option<&Neighbours>),
    blob: &Descriptor,
    unpack: bool,
    lease: &Arc<Lease>,
    progress: &mpsc::Sender<Progress>,
) -> Result<ReceivedBlob> {
    // Reject a digest that the store does not support before anything is downloaded.
    lease.store().blobs.path(&blob.digest)?;
    let mut transfer = BlobTransfer::start(lease, blob, unpack);
    if let Some(others) = others
        && others.receive(blob, &mut transfer).await
    {
        match transfer.end().await {
            done @ (Ok(_) | Err(ImageError::Io { .. })) => return done,
            Err(error) => {
                tracing::warn!(digest = blob.digest, error = %error.chain(), "images: a node sent wrong data; asking the registry");
                transfer = BlobTransfer::start(lease, blob, unpack);
            }
        }
    }
    let attempts = lease.store().options().attempts.unwrap_or(MAX_ATTEMPTS);
    let mut last = None;
    for session in endpoints.iter().filter(|session| !session.is_down()) {
        match session.fetch(&mut transfer, blob, progress, attempts).await {
            Ok(()) => match transfer.end().await {
                // The disk is full or broken. Another endpoint does not help.
                done @ (Ok(_) | Err(ImageError::Io { .. })) => return done,
                Err(error) => {
                    // The content is wrong, so nothing of it can be reused.
                    transfer = BlobTransfer::start(lease, blob, unpack);
                    last = Some(error);
                }
            },
            // The next attempt continues with the bytes that have arrived.
            Err(error) => last = Some(error),
        }
    }
    let _ = transfer.end().await;
    Err(last.unwrap_or_else(|| ImageError::registry("fetch blob", &blob.digest, "no registry answers")))
}

/// True if a partial response begins at this offset.
fn continues_at(headers: &HeaderMap, offset: u64) -> bool {
    let range = headers.get(CONTENT_RANGE).and_then(|v| v.to_str().ok()).unwrap_or_default();
    let first = range.trim_start_matches("bytes").trim_start().split('-').next().and_then(|n| n.parse().ok());
    first == Some(offset)
}

impl RepositoryClient {
    /// Downloads the missing part of a blob, with pauses and new attempts if the connection breaks.
    async fn fetch(
        &self,
        transfer: &mut BlobTransfer,
        blob: &Descriptor,
        progress: &mpsc::Sender<Progress>,
        attempts: u32,
    ) -> Result<()> {
        let mut attempt = 0;
        loop {
            let before = transfer.size;
            match self.fetch_once(transfer, blob, progress).await {
                Err(ImageError::Registry { cause, object, .. })
                    if !self.is_down() && (transfer.size > before || attempt + 1 < attempts) =>
                {
                    attempt = if transfer.size > before { 0 } else { attempt + 1 };
                    tracing::debug!(%object, %cause, size = transfer.size, "download from the registry was interrupted; resuming");
                    tokio::time::sleep(pause(attempt)).await;
                }
                other => return other,
            }
        }
    }

    async fn fetch_once(
        &self,
        transfer: &mut BlobTransfer,
        blob: &Descriptor,
        progress: &mpsc::Sender<Progress>,
    ) -> Result<()> {
        let url = self.url(&format!("blobs/{}", blob.digest));
        let offset = transfer.size;
        if offset > 0 && offset == blob.size {
            // Only the end of the last response was lost.
            return Ok(());
        }
        let request = |client: &reqwest::Client| {
            let request = client.get(&url);
            Ok(if offset > 0 { request.header(RANGE, format!("bytes={offset}-")) } else { request })
        };
        let response = self.send("fetch blob of", request).await?;
        if response.status() == StatusCode::NOT_FOUND {
            return Err(ImageError::BlobUnknown(blob.digest.clone()));
        }
        let mut response = self.expect_success("fetch blob of", response).await?;
        let continues = response.status() == StatusCode::PARTIAL_CONTENT && continues_at(response.headers(), offset);
        // Otherwise, the registry sends the blob from the start.
        let mut known = if continues { 0 } else { offset };
        // Progress is reported at most once per percent.
        let step = (blob.size / 100).max(64 * 1024);
        let mut reported = transfer.size;
        let mut period = (Instant::now(), 0);
        while let Some(mut chunk) = response.chunk().await.map_err(|e| self.unreachable("fetch blob of", e))? {
            period.1 += chunk.len() as u64;
            let skipped = usize::try_from(known).map_or(chunk.len(), |known| known.min(chunk.len()));
            known -= skipped as u64;
            let chunk = chunk.split_off(skipped);
            if transfer.size + chunk.len() as u64 > blob.size {
                return Err(ImageError::invalid("blob", format!("{} is longer than declared", blob.digest)));
            }
            if !transfer.append(chunk).await {
                // The caller gets the cause when it ends the transfer.
                return Ok(());
            }
            if transfer.size >= reported + step {
                reported = transfer.size;
                report(progress, &blob.digest, "Downloading", Some((transfer.size, blob.size))).await;
            }
            if period.0.elapsed() > PERIOD {
                if period.1 < MIN_PROGRESS {
                    let why = format!("the registry sent only {} bytes in {} minutes", period.1, PERIOD.as_secs() / 60);
                    return Err(ImageError::invalid("response", why));
                }
                period = (Instant::now(), 0);
            }
        }
        if transfer.size != blob.size {
            let cause = format!("the connection ended after {} of {} bytes", transfer.size, blob.size);
            return Err(ImageError::registry("fetch blob", &blob.digest, cause));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partial_response_must_begin_at_the_offset() {
        let headers = |text: &str| HeaderMap::from_iter([(CONTENT_RANGE, text.parse().expect("a header"))]);
        assert!(continues_at(&headers("bytes 7-9/10"), 7));
        assert!(!continues_at(&headers("bytes 0-9/10"), 7) && !continues_at(&HeaderMap::new(), 0));
    }
}

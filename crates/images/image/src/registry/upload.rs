//! Uploads blobs to a registry: by one request, or in chunks if the registry does not accept that.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures_util::stream;
use reqwest::header::{CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, LOCATION};
use reqwest::{Body, Response, StatusCode, Url};
use skep_types::host::Progress;
use tokio::io::{AsyncReadExt, AsyncSeekExt};
use tokio::sync::mpsc;

use super::client::RepositoryClient;
use super::report;
use crate::config::Descriptor;
use crate::error::{ImageError, Result};

/// Bytes that are read from a blob at once.
const PIECE: usize = 256 << 10;
/// Size of an upload chunk in bytes, if a registry does not accept a blob in one request. Registries that store uploads
/// in parts require at least 5 MiB.
const CHUNK: u64 = 8 << 20;
/// Max size of a chunk that a registry may require.
const MAX_CHUNK: u64 = 1 << 30;
/// Header in which a registry requires a minimum size of chunks.
const MIN_CHUNK_HEADER: &str = "oci-chunk-min-length";
const OCTETS: &str = "application/octet-stream";

/// A running upload.
pub(super) struct BlobUpload {
    url: Url,
    /// Size of a chunk in bytes.
    chunk: u64,
}

/// Returns a part of a file as the body of a request. `progress` receives the number of bytes that have been read of
/// the file, and `moved` counts them.
fn part(
    path: PathBuf,
    (offset, length): (u64, u64),
    progress: Option<(mpsc::Sender<Progress>, Descriptor)>,
    moved: Arc<AtomicU64>,
) -> Body {
    let pieces = stream::try_unfold((None, offset, length), move |(file, offset, left)| {
        let path = path.clone();
        let progress = progress.clone();
        let moved = Arc::clone(&moved);
        async move {
            if left == 0 {
                return Ok::<_, io::Error>(None);
            }
            let mut file: tokio::fs::File = match file {
                Some(file) => file,
                None => {
                    let mut file = tokio::fs::File::open(&path).await?;
                    file.seek(io::SeekFrom::Start(offset)).await?;
                    file
                }
            };
            let mut piece = Vec::new();
            (&mut file).take(left.min(PIECE as u64)).read_to_end(&mut piece).await?;
            if piece.is_empty() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let size = piece.len() as u64;
            moved.fetch_add(size, Ordering::Relaxed);
            if let Some((sender, blob)) = &progress {
                report(sender, &blob.digest, "Pushing", Some((offset + size, blob.size))).await;
            }
            Ok(Some((Bytes::from(piece), (Some(file), offset + size, left - size))))
        }
    });
    Body::wrap_stream(pieces)
}

impl RepositoryClient {
    /// Starts an upload.
    async fn start_upload(&self) -> Result<BlobUpload> {
        started(&self.request_upload("").await?)
    }

    /// Requests the registry to copy a blob from another of its repositories. Returns the upload that it has started if it
    /// cannot.
    pub(super) async fn mount(&self, digest: &str, from: &str) -> Result<Option<BlobUpload>> {
        let response = self.request_upload(&format!("?mount={digest}&from={from}")).await?;
        if response.status() == StatusCode::CREATED { Ok(None) } else { started(&response).map(Some) }
    }

    async fn request_upload(&self, query: &str) -> Result<Response> {
        let url = self.url(&format!("blobs/uploads/{query}"));
        let response = self.send("start upload to", |client| Ok(client.post(&url).header(CONTENT_LENGTH, 0))).await?;
        self.expect_success("start upload to", response).await
    }

    /// Uploads a blob by a single request, which every registry but a few supports.
    async fn upload_whole(
        &self,
        path: &Path,
        blob: &Descriptor,
        upload: BlobUpload,
        progress: Option<&mpsc::Sender<Progress>>,
    ) -> Result<Response> {
        let url = with_digest(upload.url, &blob.digest);
        self.send("send blob to", |client| {
            let body = part(path.to_owned(), (0, blob.size), progress.map(|p| (p.clone(), blob.clone())), self.moved());
            Ok(client.put(url.clone()).header(CONTENT_TYPE, OCTETS).header(CONTENT_LENGTH, blob.size).body(body))
        })
        .await
    }

    /// Uploads a blob in chunks.
    async fn upload_chunks(
        &self,
        path: &Path,
        blob: &Descriptor,
        progress: Option<&mpsc::Sender<Progress>>,
    ) -> Result<Response> {
        let BlobUpload { mut url, chunk } = self.start_upload().await?;
        let mut offset = 0;
        while offset < blob.size {
            let length = chunk.min(blob.size - offset);
            let response = self
                .send("send blob to", |client| {
                    let body =
                        part(path.to_owned(), (offset, length), progress.map(|p| (p.clone(), blob.clone())), self.moved());
                    let range = format!("{offset}-{}", offset + length - 1);
                    let request = client.patch(url.clone()).header(CONTENT_TYPE, OCTETS).header(CONTENT_LENGTH, length);
                    Ok(request.header(CONTENT_RANGE, range).body(body))
                })
                .await?;
            let response = self.expect_success("send blob to", response).await?;
            url = location(&response, Some(url))?;
            offset += length;
        }
        let url = with_digest(url, &blob.digest);
        self.send("complete blob in", |client| Ok(client.put(url.clone()).header(CONTENT_LENGTH, 0))).await
    }

    /// Uploads a blob that the registry lacks, through an upload that was already started if there is one.
    pub(super) async fn upload(
        &self,
        path: &Path,
        blob: &Descriptor,
        upload: Option<BlobUpload>,
        progress: Option<&mpsc::Sender<Progress>>,
    ) -> Result<()> {
        let upload = match upload {
            Some(upload) => upload,
            None => self.start_upload().await?,
        };
        let response = self.upload_whole(path, blob, upload, progress).await?;
        let response = match response.status() {
            // The registry, or a proxy before it, accepts only smaller requests.
            StatusCode::NOT_FOUND
            | StatusCode::METHOD_NOT_ALLOWED
            | StatusCode::LENGTH_REQUIRED
            | StatusCode::PAYLOAD_TOO_LARGE
            | StatusCode::NOT_IMPLEMENTED => self.upload_chunks(path, blob, progress).await?,
            _ => response,
        };
        self.expect_success("send blob to", response).await.map(drop)
    }
}

/// Reads the response to the start of an upload.
fn started(response: &Response) -> Result<BlobUpload> {
    let required = response.headers().get(MIN_CHUNK_HEADER).and_then(|v| v.to_str().ok()?.parse().ok()).unwrap_or(0);
    Ok(BlobUpload { url: location(response, None)?, chunk: CHUNK.max(required).min(MAX_CHUNK) })
}

/// Returns the URL at which an upload continues, which may be relative to the one before.
fn location(response: &Response, previous: Option<Url>) -> Result<Url> {
    let text = response.headers().get(LOCATION).and_then(|v| v.to_str().ok());
    match (text, previous) {
        (Some(text), _) => response.url().join(text).map_err(|e| ImageError::invalid("location of an upload", e)),
        (None, Some(previous)) => Ok(previous),
        (None, None) => Err(ImageError::invalid("response", format!("{} sent no location for the upload", response.url()))),
    }
}

fn with_digest(mut url: Url, digest: &str) -> Url {
    url.query_pairs_mut().append_pair("digest", digest);
    url
}

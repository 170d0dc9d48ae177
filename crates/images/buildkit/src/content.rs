//! Directories of the client with a cache (`type=local`). It offers them with containerd's API for content.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::{StreamExt, stream};
use prost::Message;
use skep_engine_api::Upload;
use tokio_util::io::{ReaderStream, StreamReader};
use tonic::metadata::MetadataMap;
use tonic::{Code, Status, Streaming};

use crate::session::ClientSession;

const READ: &str = "/containerd.services.content.v1.Content/Read";
const WRITE: &str = "/containerd.services.content.v1.Content/Write";
/// Bytes in a message. The client answers each.
const CHUNK: usize = 256 << 10;
/// Values of [`WriteRequest::action`].
const BEGIN: i32 = 0;
const APPEND: i32 = 1;
const COMMIT: i32 = 2;

/// Number of files that this process has sent.
static WRITES: AtomicU64 = AtomicU64::new(0);

#[derive(Clone, PartialEq, Message)]
struct ReadRequest {
    #[prost(string, tag = "1")]
    digest: String,
}

#[derive(Clone, PartialEq, Message)]
struct ReadResponse {
    #[prost(bytes = "vec", tag = "2")]
    data: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct WriteRequest {
    #[prost(int32, tag = "1")]
    action: i32,
    /// Name of the unfinished file.
    #[prost(string, tag = "2")]
    reference: String,
    #[prost(uint64, tag = "3")]
    total: u64,
    /// The client compares the content with this digest.
    #[prost(string, tag = "4")]
    expected: String,
    #[prost(uint64, tag = "5")]
    offset: u64,
    #[prost(bytes = "vec", tag = "6")]
    data: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct WriteResponse {
    #[prost(int32, tag = "1")]
    action: i32,
}

fn selecting(directory: &str) -> Result<MetadataMap, Status> {
    let invalid = |_| Status::invalid_argument("the protocol allows only ASCII in the name of the directory: rename it");
    let mut metadata = MetadataMap::new();
    metadata.insert("buildkit-attachable-store-id", format!("local:{directory}").parse().map_err(invalid)?);
    Ok(metadata)
}

pub(crate) async fn open(session: &ClientSession, directory: &str, digest: &str) -> Result<Upload, Status> {
    let request = stream::iter([ReadRequest { digest: digest.to_owned() }]);
    let chunks: Streaming<ReadResponse> = session.stream(READ, selecting(directory)?, request).await?;
    let chunks = chunks.map(|chunk| chunk.map(|chunk| io::Cursor::new(chunk.data)).map_err(|e| io::Error::other(e.message())));
    Ok(Box::pin(StreamReader::new(chunks)))
}

pub(crate) async fn store(session: &ClientSession, directory: &str, digest: &str, from: &Path) -> Result<(), Status> {
    let file = tokio::fs::File::open(from).await?;
    let total = file.metadata().await?.len();
    // Older clients lock a name for all of their directories and builds.
    let reference = format!("{digest}-{}", WRITES.fetch_add(1, Ordering::Relaxed));
    let step = |action, offset| WriteRequest {
        action,
        reference: reference.clone(),
        total,
        expected: digest.to_owned(),
        offset,
        data: Vec::new(),
    };
    // After an error of the disk, the client refuses the incomplete file.
    let chunks = ReaderStream::with_capacity(file, CHUNK).scan(0, |offset, chunk| {
        let request = chunk.ok().map(|data| WriteRequest {
            action: APPEND,
            offset: *offset,
            data: data.into(),
            ..WriteRequest::default()
        });
        *offset += request.as_ref().map_or(0, |request| request.data.len() as u64);
        std::future::ready(request)
    });
    let requests = stream::iter([step(BEGIN, 0)]).chain(chunks).chain(stream::iter([step(COMMIT, total)]));
    let written = async {
        let mut answers: Streaming<WriteResponse> = session.stream(WRITE, selecting(directory)?, requests).await?;
        while let Some(answer) = answers.message().await? {
            if answer.action == COMMIT {
                return Ok(());
            }
        }
        Err(Status::unknown("the client has not confirmed the file"))
    };
    written.await.or_else(|error: Status| if error.code() == Code::AlreadyExists { Ok(()) } else { Err(error) })
}

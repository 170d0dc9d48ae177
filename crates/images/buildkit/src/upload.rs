//! A main context that the client sends as an archive, because it reads it from standard input.

use std::io::{self, Cursor, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::StreamExt;
use skep_archive::{Extract, decompress, extract, open_root, read_in};
use skep_build::{BuildFailure, Builder, Scratch};
use skep_engine_api::TransferPool;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::OnceCell;
use tokio_util::io::StreamReader;
use tonic::Streaming;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};

use crate::failure::of_client;
use crate::files::MAX_READ;
use crate::message::BytesMessage;
use crate::session::ClientSession;

/// Call that transfers the archive. The client answers it only once.
const PULL: &str = "/moby.upload.v1.Upload/Pull";

/// A context that is fetched when the first file is needed.
pub(crate) struct LazyContext {
    builder: Arc<Builder>,
    /// ID of the archive.
    id: String,
    files: OnceCell<Scratch>,
}

impl LazyContext {
    pub(crate) fn new(builder: Arc<Builder>, id: String) -> Self {
        Self { builder, id, files: OnceCell::new() }
    }

    /// Returns the directory with the files.
    async fn files(&self, session: &ClientSession) -> Result<&Path, BuildFailure> {
        let fetch = || async {
            let scratch = self.builder.scratch()?;
            let what = "read the context from standard input";
            let mut metadata = MetadataMap::new();
            let path =
                AsciiMetadataValue::try_from(format!("/{}", self.id)).map_err(|e| BuildFailure::invalid(e.to_string()))?;
            metadata.insert("urlpath", path);
            metadata.insert("urlhost", AsciiMetadataValue::from_static("buildkit-session"));
            let opened = session.stream(PULL, metadata, tokio_stream::pending::<BytesMessage>()).await;
            let chunks: Streaming<BytesMessage> = opened.map_err(|e| of_client(what, &e))?;
            let chunks = chunks.map(|chunk| match chunk {
                Ok(message) => Ok(Cursor::new(message.data)),
                Err(e) => Err(io::Error::other(e.message().to_owned())),
            });
            unpack(StreamReader::new(chunks), scratch.path().to_owned()).await?;
            Ok::<_, BuildFailure>(scratch)
        };
        Ok(self.files.get_or_try_init(fetch).await?.path())
    }

    /// Returns a file, or `None` if it does not exist.
    pub(crate) async fn read(&self, session: &ClientSession, path: &str) -> Result<Option<Vec<u8>>, BuildFailure> {
        let (root, name) = (self.files(session).await?.to_owned(), PathBuf::from(path));
        let read = tokio::task::spawn_blocking(move || read_in(open_root(&root)?, &name, MAX_READ)).await;
        read.unwrap_or_else(|e| Err(io::Error::other(e))).map_err(|e| BuildFailure::new(format!("read {path}: {e}")))
    }

    /// Moves the files into an empty directory. A build needs them only once.
    pub(crate) async fn take(&self, session: &ClientSession, to: &Path) -> Result<(), BuildFailure> {
        let from = self.files(session).await?;
        tokio::fs::rename(from, to).await.map_err(|e| BuildFailure::new(format!("move the files of the context: {e}")))
    }
}

/// Adapts an asynchronous stream for a thread that may block.
struct BlockingStream<R> {
    runtime: tokio::runtime::Handle,
    inner: R,
}

impl<R: AsyncRead + Unpin> Read for BlockingStream<R> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        self.runtime.block_on(self.inner.read(buf))
    }
}

/// Unpacks an archive, compressed or not. All files belong to root.
async fn unpack(archive: impl AsyncRead + Send + Unpin + 'static, to: PathBuf) -> Result<(), BuildFailure> {
    let runtime = tokio::runtime::Handle::current();
    let work = move || -> io::Result<()> {
        let how = Extract { owner: Some((0, 0)), ..Extract::default() };
        extract(decompress(BlockingStream { runtime, inner: archive })?, &open_root(&to)?, Path::new(""), how)?;
        Ok(())
    };
    let done = TransferPool::BuildIn.spawn(work).await.unwrap_or_else(|e| Err(io::Error::other(e)));
    done.map_err(|e| BuildFailure::invalid(format!("unpack the context from standard input: {e}")))
}

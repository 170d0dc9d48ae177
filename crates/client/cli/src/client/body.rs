//! Streamed request bodies, for archives that may not fit into memory.

use std::io::{self, PipeWriter};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::{Body, Frame};
use tokio::io::{AsyncRead, ReadBuf};
use tokio::task::JoinHandle;

/// Size of a chunk.
const CHUNK: usize = 64 << 10;

struct BodyReader<R>(R);

impl<R: AsyncRead + Unpin> Body for BodyReader<R> {
    type Data = Bytes;
    type Error = std::io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, std::io::Error>>> {
        let mut chunk = vec![0u8; CHUNK];
        let mut buffer = ReadBuf::new(&mut chunk);
        let read = ready!(Pin::new(&mut self.0).poll_read(cx, &mut buffer));
        let filled = buffer.filled().len();
        chunk.truncate(filled);
        Poll::Ready(match read {
            Err(e) => Some(Err(e)),
            Ok(()) if filled == 0 => None,
            Ok(()) => Some(Ok(Frame::data(Bytes::from(chunk)))),
        })
    }
}

/// Creates a request body from a reader.
pub(super) fn from_reader(reader: impl AsyncRead + Send + Unpin + 'static) -> UnsyncBoxBody<Bytes, std::io::Error> {
    BodyReader(reader).boxed_unsync()
}

/// A reader that counts the bytes.
pub(crate) struct Counted<R> {
    inner: R,
    bytes: Arc<AtomicU64>,
}

impl<R> Counted<R> {
    /// Returns the reader and its counter.
    pub(crate) fn new(inner: R) -> (Self, Arc<AtomicU64>) {
        let bytes = Arc::new(AtomicU64::new(0));
        (Self { inner, bytes: Arc::clone(&bytes) }, bytes)
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for Counted<R> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let done = Pin::new(&mut self.inner).poll_read(cx, buf);
        self.bytes.fetch_add((buf.filled().len() - before) as u64, Ordering::Relaxed);
        done
    }
}

/// An archive that another thread writes while it is sent.
pub(crate) struct Written {
    pub(crate) reader: Counted<tokio::fs::File>,
    /// Number of bytes that have been sent.
    pub(crate) bytes: Arc<AtomicU64>,
    /// Result of the thread.
    pub(crate) work: JoinHandle<io::Result<()>>,
}

/// Starts a thread that writes an archive.
pub(crate) fn written(write: impl FnOnce(PipeWriter) -> io::Result<()> + Send + 'static) -> io::Result<Written> {
    let (reader, writer) = io::pipe()?;
    let work = tokio::task::spawn_blocking(move || write(writer));
    let (reader, bytes) = Counted::new(tokio::fs::File::from_std(crate::platform::pipe_as_file(reader)));
    Ok(Written { reader, bytes, work })
}

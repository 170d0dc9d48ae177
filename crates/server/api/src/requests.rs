//! Reads the requests of a connection through [`Framing`], which removes query parameters that `hyper` cannot read and no route
//! needs.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::task::AtomicWaker;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

use crate::server::framing::Framing;

/// First bytes of a client that speaks HTTP/2 without an HTTP/1 upgrade.
const HTTP2: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Time for a request whose client has closed its side right after sending it. At the end of the input, `hyper` drops the request.
const LAST_REQUEST: Duration = Duration::from_secs(1);
const UNDECIDED: u8 = 0;
const REFUSED: u8 = 1;
const UPGRADED: u8 = 2;

/// Response to a request for another protocol, which the service of the connection reports to its reader.
#[derive(Debug, Default)]
pub(crate) struct Upgrade {
    outcome: AtomicU8,
    reader: AtomicWaker,
}

impl Upgrade {
    /// Reports the response to a request with the header `Upgrade`.
    pub(crate) fn decide(&self, is_upgraded: bool) {
        self.outcome.store(if is_upgraded { UPGRADED } else { REFUSED }, Ordering::Release);
        self.reader.wake();
    }

    /// Returns whether the protocol changes, once.
    fn poll(&self, cx: &Context<'_>) -> Poll<bool> {
        self.reader.register(cx.waker());
        match self.outcome.swap(UNDECIDED, Ordering::AcqRel) {
            UNDECIDED => Poll::Pending,
            outcome => Poll::Ready(outcome == UPGRADED),
        }
    }
}

/// A connection whose requests pass through [`Framing`]. Writing is not affected.
#[derive(Debug)]
pub(crate) struct Requests<I> {
    inner: I,
    framing: Framing,
    upgrade: Arc<Upgrade>,
    /// Bytes that follow a position at which the framing had to stop.
    ahead: Vec<u8>,
    /// Text that is passed on first.
    ending: Vec<u8>,
    /// Delays the end of the input while the last request is new and has no response.
    unanswered: Option<Pin<Box<Sleep>>>,
    /// False if the end of the input is never delayed.
    completes_requests: bool,
}

impl<I> Requests<I> {
    pub(crate) fn new(inner: I) -> Self {
        Self {
            inner,
            framing: Framing::default(),
            upgrade: Arc::default(),
            ahead: Vec::new(),
            ending: Vec::new(),
            unanswered: None,
            completes_requests: false,
        }
    }

    /// Lets a request run that arrives together with the end of the input.
    pub(crate) fn completing(self) -> Self {
        Self { completes_requests: true, ..self }
    }

    fn resume(&mut self, is_upgraded: bool) {
        self.framing.resume(is_upgraded);
        self.completes_requests &= !is_upgraded;
        self.unanswered = None;
    }

    /// Returns the place to which the responses to requests for another protocol are reported.
    pub(crate) fn upgrade(&self) -> Arc<Upgrade> {
        Arc::clone(&self.upgrade)
    }
}

/// Moves as many bytes to the buffer as it has room for.
fn pour(from: &mut Vec<u8>, buf: &mut ReadBuf<'_>) {
    let count = from.len().min(buf.remaining());
    buf.put_slice(&from[..count]);
    from.drain(..count);
}

impl<I: AsyncRead + Unpin> Requests<I> {
    /// Waits for the first bytes. Returns true if the client speaks HTTP/2; the connection then passes everything on.
    pub(crate) async fn speaks_http2(&mut self) -> io::Result<bool> {
        while self.ahead.len() < HTTP2.len() && HTTP2.starts_with(&self.ahead) {
            let mut chunk = [0; 4 << 10];
            let count = self.inner.read(&mut chunk).await?;
            if count == 0 {
                break;
            }
            self.ahead.extend_from_slice(&chunk[..count]);
        }
        let is_http2 = self.ahead.starts_with(HTTP2);
        if is_http2 {
            self.resume(true);
        }
        Ok(is_http2)
    }

    /// Waits for the response to a request for another protocol. Returns false if the client has disconnected.
    fn poll_upgrade(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<bool>> {
        if let Poll::Ready(is_upgraded) = self.upgrade.poll(cx) {
            self.resume(is_upgraded);
            return Poll::Ready(Ok(true));
        }
        // Reading shows whether the client is still connected. Once it has sent data, this no longer matters.
        if self.ahead.is_empty() {
            let mut chunk = [0; 4 << 10];
            let mut buf = ReadBuf::new(&mut chunk);
            ready!(Pin::new(&mut self.inner).poll_read(cx, &mut buf))?;
            if buf.filled().is_empty() {
                return Poll::Ready(Ok(false));
            }
            self.ahead.extend_from_slice(buf.filled());
        }
        Poll::Pending
    }
}

impl<I: AsyncRead + Unpin> AsyncRead for Requests<I> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let start = buf.filled().len();
        while buf.filled().len() == start && buf.remaining() > 0 {
            if !this.ending.is_empty() {
                pour(&mut this.ending, buf);
                return Poll::Ready(Ok(()));
            }
            if this.framing.is_waiting() && !ready!(this.poll_upgrade(cx))? {
                return Poll::Ready(Ok(()));
            }
            if this.ahead.is_empty() {
                ready!(Pin::new(&mut this.inner).poll_read(cx, buf))?;
            } else {
                pour(&mut this.ahead, buf);
            }
            let new = &mut buf.filled_mut()[start..];
            if new.is_empty() {
                return this.unanswered.as_mut().map_or(Poll::Ready(()), |limit| limit.as_mut().poll(cx)).map(Ok);
            }
            if this.completes_requests {
                this.unanswered.get_or_insert_with(|| Box::pin(tokio::time::sleep(LAST_REQUEST)));
            }
            let filtered = this.framing.filter(new);
            if filtered.read < new.len() {
                this.ahead.splice(..0, new[filtered.read..].iter().copied());
            }
            buf.set_filled(start + filtered.kept);
            this.ending = this.framing.take_ending();
            if this.framing.is_endless() {
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, "the head of a request does not end")));
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<I: Unpin> Requests<I> {
    /// Returns the connection for a response, and wakes the task if it may be waiting for the delayed end of the input.
    fn answering(&mut self, cx: &Context<'_>) -> Pin<&mut I> {
        if self.unanswered.take().is_some() {
            cx.waker().wake_by_ref();
        }
        Pin::new(&mut self.inner)
    }
}

impl<I: AsyncWrite + Unpin> AsyncWrite for Requests<I> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().answering(cx).poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().inner).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().inner).poll_shutdown(cx)
    }

    fn poll_write_vectored(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        self.get_mut().answering(cx).poll_write_vectored(cx, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }
}

#[cfg(test)]
mod tests;

//! The connection of a client, and its limits.

use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, Sleep};

use crate::framing::HeadScanner;
use crate::headers::OriginCache;
use crate::timer::SpareTimer;

/// Max time for the headers of a request. Browsers send them in one packet. Without this limit, a few slow clients could occupy
/// all connections.
pub(crate) const HEADERS_TIMEOUT: Duration = Duration::from_secs(10);
/// Max size of a request's headers in bytes. Browsers send up to 16 KiB of cookies, and most servers accept less than this.
pub(crate) const MAX_HEADERS: usize = 64 << 10;
/// Time without requests after which a connection is closed. Clients that send a request every minute keep their connection.
const IDLE: Duration = Duration::from_secs(90);
/// The same when the process ends. Clients that send requests all the time learn from a response that the connection ends.
const LAST_IDLE: Duration = Duration::from_secs(5);

/// State of a client's connection, shared by its requests.
#[derive(Debug)]
pub(crate) struct ClientConnection {
    pub(crate) client: IpAddr,
    pub(crate) is_encrypted: bool,
    /// A request has an ambiguous length.
    is_ambiguous: AtomicBool,
    /// The connection no longer carries HTTP.
    is_upgraded: AtomicBool,
    /// The process ends after its current requests.
    is_ending: AtomicBool,
    /// Number of current requests, and the end of the last one.
    requests: Mutex<(usize, Instant)>,
    /// Limits the wait for a response.
    pub(crate) timer: SpareTimer,
    pub(crate) origin: OriginCache,
    /// Counts the connection, also while it carries a WebSocket.
    _permit: OwnedSemaphorePermit,
}

impl ClientConnection {
    pub(crate) fn new(client: IpAddr, is_encrypted: bool, permit: OwnedSemaphorePermit) -> Arc<Self> {
        Arc::new(Self {
            client,
            is_encrypted,
            is_ambiguous: AtomicBool::new(false),
            is_upgraded: AtomicBool::new(false),
            is_ending: AtomicBool::new(false),
            requests: Mutex::new((0, Instant::now())),
            timer: SpareTimer::default(),
            origin: OriginCache::default(),
            _permit: permit,
        })
    }

    fn requests(&self) -> MutexGuard<'_, (usize, Instant)> {
        // Both values are replaced without a possible panic in between.
        self.requests.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn is_ambiguous(&self) -> bool {
        self.is_ambiguous.load(Ordering::Relaxed)
    }

    /// Ends the connection with the next response, or after a short pause without requests.
    pub(crate) fn end_soon(&self) {
        self.is_ending.store(true, Ordering::Relaxed);
    }

    /// True if the client must send its next request on another connection.
    pub(crate) fn is_last_request(&self) -> bool {
        self.is_ambiguous() || self.is_ending.load(Ordering::Relaxed)
    }

    /// Records that the connection carries another protocol from now on. Must be called before the client learns about it.
    pub(crate) fn set_upgraded(&self) {
        self.is_upgraded.store(true, Ordering::Relaxed);
    }

    /// Returns the earliest time at which the connection can be idle for too long, or `None` if it is.
    fn next_idle_check(&self) -> Option<Instant> {
        let (count, last) = *self.requests();
        let now = Instant::now();
        let idle = if self.is_ending.load(Ordering::Relaxed) { LAST_IDLE } else { IDLE };
        let end = if count > 0 { now + idle } else { last + idle };
        (end > now).then_some(end)
    }

    /// Waits until there was no request for too long.
    pub(crate) async fn idle(&self) {
        while let Some(check) = self.next_idle_check() {
            tokio::time::sleep_until(check).await;
        }
    }
}

/// Counts a request until it is dropped.
#[derive(Debug)]
pub(crate) struct CurrentRequest(Arc<ClientConnection>);

impl CurrentRequest {
    pub(crate) fn begin(connection: &Arc<ClientConnection>) -> Self {
        connection.requests().0 += 1;
        Self(Arc::clone(connection))
    }
}

impl Drop for CurrentRequest {
    fn drop(&mut self) {
        let mut requests = self.0.requests();
        *requests = (requests.0.saturating_sub(1), Instant::now());
    }
}

/// Bytes of an HTTP/1.1 connection. Reading fails if the headers of a request take too long.
pub(crate) struct CheckedStream<S> {
    stream: S,
    connection: Arc<ClientConnection>,
    scanner: HeadScanner,
    /// Nothing has arrived yet. The first request has the same time limit as later headers.
    is_new: bool,
    timeout: Option<Pin<Box<Sleep>>>,
}

impl<S> CheckedStream<S> {
    pub(crate) fn new(stream: S, connection: Arc<ClientConnection>) -> Self {
        Self { stream, connection, scanner: HeadScanner::new(), is_new: true, timeout: None }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for CheckedStream<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buf.filled().len();
        let polled = Pin::new(&mut this.stream).poll_read(cx, buf);
        if this.connection.is_upgraded.load(Ordering::Relaxed) {
            return polled;
        }
        if polled.is_ready() {
            let new = &buf.filled()[before..];
            this.is_new &= new.is_empty();
            if this.scanner.read(new) {
                this.connection.is_ambiguous.store(true, Ordering::Relaxed);
            }
            if !this.scanner.is_in_head() {
                this.timeout = None;
            }
            return polled;
        }
        if this.is_new || this.scanner.is_in_head() {
            let timeout = this.timeout.get_or_insert_with(|| Box::pin(tokio::time::sleep(HEADERS_TIMEOUT)));
            if timeout.as_mut().poll(cx).is_ready() {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
        }
        Poll::Pending
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CheckedStream<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(self: Pin<&mut Self>, cx: &mut Context<'_>, bufs: &[io::IoSlice<'_>]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::sync::Semaphore;

    use super::*;

    async fn connection() -> Arc<ClientConnection> {
        let permit = Arc::new(Semaphore::new(1)).acquire_owned().await.unwrap();
        ClientConnection::new([127, 0, 0, 1].into(), false, permit)
    }

    #[tokio::test(start_paused = true)]
    async fn slow_headers_end_the_connection() {
        for sent in ["", "GET / HT", "GET / HTTP/1.1\r\nHost: a\r\n"] {
            let (mut client, server) = tokio::io::duplex(1024);
            let mut server = CheckedStream::new(server, connection().await);
            client.write_all(sent.as_bytes()).await.unwrap();
            let error = server.read_to_end(&mut Vec::new()).await.unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::TimedOut, "{sent:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn bodies_pauses_and_websockets_have_no_time_limit() {
        for (sent, is_upgraded) in [
            ("POST / HTTP/1.1\r\nContent-Length: 9\r\n\r\nabc", false),
            ("GET / HTTP/1.1\r\n\r\n", false),
            ("GET / HTTP/1.1\r\nUpgrade: websocket\r\n\r\n\u{1}", true),
        ] {
            let (mut client, server) = tokio::io::duplex(1024);
            let connection = connection().await;
            if is_upgraded {
                connection.set_upgraded();
            }
            let mut server = CheckedStream::new(server, connection);
            client.write_all(sent.as_bytes()).await.unwrap();
            let mut received = Vec::new();
            let read = server.read_to_end(&mut received);
            assert!(tokio::time::timeout(Duration::from_secs(3600), read).await.is_err(), "still open: {sent:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn connection_is_idle_only_without_requests() {
        let connection = connection().await;
        let request = CurrentRequest::begin(&connection);
        tokio::time::advance(IDLE * 2).await;
        assert!(connection.next_idle_check().is_some());
        drop(request);
        assert_eq!(connection.next_idle_check(), Some(Instant::now() + IDLE));
        connection.end_soon();
        assert!(connection.is_last_request());
        assert_eq!(connection.next_idle_check(), Some(Instant::now() + LAST_IDLE));
        tokio::time::advance(LAST_IDLE).await;
        assert_eq!(connection.next_idle_check(), None);
    }
}

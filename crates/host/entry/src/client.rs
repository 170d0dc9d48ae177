//! The connection of a client, and its limits.

use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use skep_types::sync::lock;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, Sleep};
use tokio_util::sync::CancellationToken;

use crate::framing::{Fault, HeadScanner};
use crate::shares::ConnectionShare;

/// Max time for the headers of a request. Browsers send them in one packet. Without this limit, a few slow clients could occupy
/// all connections.
pub(crate) const HEADERS_TIMEOUT: Duration = Duration::from_secs(10);
/// Max size of a request's headers in bytes. Browsers send up to 16 KiB of cookies, and most servers accept less than this.
pub(crate) const MAX_HEADERS: usize = 64 << 10;
/// Time without requests after which a connection is closed. Clients that send a request every minute keep their connection.
const IDLE: Duration = Duration::from_secs(90);
/// The same when the process ends. Clients that send requests all the time learn from a response that the connection ends.
const LAST_IDLE: Duration = Duration::from_secs(5);

/// The use of a connection, from which [`crate::shares`] chooses those to close.
#[derive(Debug)]
pub(crate) struct Activity {
    /// Number of current requests, and the end of the last one.
    requests: Mutex<(usize, Instant)>,
    /// The connection no longer carries HTTP.
    is_upgraded: AtomicBool,
    evicted: CancellationToken,
}

impl Activity {
    pub(crate) fn new() -> Self {
        Self {
            requests: Mutex::new((0, Instant::now())),
            is_upgraded: AtomicBool::new(false),
            evicted: CancellationToken::new(),
        }
    }

    fn requests(&self) -> MutexGuard<'_, (usize, Instant)> {
        // Both values are replaced without a possible panic in between.
        lock(&self.requests)
    }

    /// Returns the time since which the connection has had no request. `None` if it is in use.
    pub(crate) fn idle_since(&self) -> Option<Instant> {
        let (count, last) = *self.requests();
        (count == 0 && !self.is_upgraded()).then_some(last)
    }

    /// Records that the connection carries another protocol from now on. Must be called before the client learns about it.
    pub(crate) fn set_upgraded(&self) {
        self.is_upgraded.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_upgraded(&self) -> bool {
        self.is_upgraded.load(Ordering::Relaxed)
    }

    /// Closes the connection at once, to make room for another one.
    pub(crate) fn evict(&self) {
        self.evicted.cancel();
    }

    #[cfg(test)]
    pub(crate) fn is_evicted(&self) -> bool {
        self.evicted.is_cancelled()
    }

    /// Runs work that uses the connection. Returns `None` if the connection is evicted before its end.
    pub(crate) fn unless_evicted<F: Future>(&self, work: F) -> impl Future<Output = Option<F::Output>> {
        // On the heap, because each level of a future would contain another copy of it.
        self.evicted.run_until_cancelled(Box::pin(work))
    }
}

/// State of a client's connection, shared by its requests.
#[derive(Debug)]
pub(crate) struct ClientConnection {
    pub(crate) client: IpAddr,
    pub(crate) is_encrypted: bool,
    /// Number of requests that have begun.
    begun: AtomicU64,
    /// The first fault in the bytes of an HTTP/1.1 connection, with the number of requests before it.
    fault: OnceLock<(u64, Fault)>,
    /// The process ends after its current requests.
    is_ending: AtomicBool,
    share: ConnectionShare,
    /// Counts the connection, also while it carries a WebSocket.
    _permit: OwnedSemaphorePermit,
}

impl ClientConnection {
    pub(crate) fn new(client: IpAddr, is_encrypted: bool, share: ConnectionShare, permit: OwnedSemaphorePermit) -> Arc<Self> {
        Arc::new(Self {
            client,
            is_encrypted,
            begun: AtomicU64::new(0),
            fault: OnceLock::new(),
            is_ending: AtomicBool::new(false),
            share,
            _permit: permit,
        })
    }

    pub(crate) fn activity(&self) -> &Arc<Activity> {
        &self.share.activity
    }

    /// Ends the connection with the next response, or after a short pause without requests.
    pub(crate) fn end_soon(&self) {
        self.is_ending.store(true, Ordering::Relaxed);
    }

    /// Returns the earliest time at which the connection can be idle for too long, or `None` if it is.
    fn next_idle_check(&self) -> Option<Instant> {
        let now = Instant::now();
        let idle = if self.is_ending.load(Ordering::Relaxed) { LAST_IDLE } else { IDLE };
        let end = self.activity().idle_since().unwrap_or(now) + idle;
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
pub(crate) struct CurrentRequest {
    connection: Arc<ClientConnection>,
    /// Number of earlier requests on the connection.
    position: u64,
}

impl CurrentRequest {
    pub(crate) fn begin(connection: &Arc<ClientConnection>) -> Self {
        connection.activity().requests().0 += 1;
        Self { connection: Arc::clone(connection), position: connection.begun.fetch_add(1, Ordering::Relaxed) }
    }

    /// Returns the fault in the bytes of this request or an earlier one. Those of later requests may already be known, too.
    pub(crate) fn fault(&self) -> Option<Fault> {
        self.connection.fault.get().filter(|(position, _)| *position <= self.position).map(|(_, fault)| *fault)
    }

    /// True if the client must send its next request on another connection.
    pub(crate) fn is_last(&self) -> bool {
        self.fault().is_some() || self.connection.is_ending.load(Ordering::Relaxed)
    }
}

impl Drop for CurrentRequest {
    fn drop(&mut self) {
        let mut requests = self.connection.activity().requests();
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
        if this.connection.activity().is_upgraded() {
            return polled;
        }
        if polled.is_ready() {
            let new = &mut buf.filled_mut()[before..];
            this.is_new &= new.is_empty();
            if let Some(fault) = this.scanner.read(new) {
                this.connection.fault.get_or_init(|| fault);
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
        let (address, shares) = ([127, 0, 0, 1].into(), Arc::<crate::shares::Shares>::default());
        ClientConnection::new(address, false, shares.connection(address, false).unwrap(), permit)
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
    async fn limit_for_headers_spares_bodies_pauses_and_websockets() {
        for (sent, is_upgraded) in [
            ("POST / HTTP/1.1\r\nContent-Length: 9\r\n\r\nabc", false),
            ("GET / HTTP/1.1\r\n\r\n", false),
            ("GET / HTTP/1.1\r\nUpgrade: websocket\r\n\r\n\u{1}", true),
        ] {
            let (mut client, server) = tokio::io::duplex(1024);
            let connection = connection().await;
            if is_upgraded {
                connection.activity().set_upgraded();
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
        assert!(CurrentRequest::begin(&connection).is_last());
        assert_eq!(connection.next_idle_check(), Some(Instant::now() + LAST_IDLE));
        tokio::time::advance(LAST_IDLE).await;
        assert_eq!(connection.next_idle_check(), None);
    }
}

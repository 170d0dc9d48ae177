//! The TCP connection to a task, and the timeouts that detect a lost host.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use rustix::net::{Shutdown, sockopt};
use skep_types::sync::lock;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::response_head::ResponseHead;
use crate::socket::{Keepalive, set_options};

/// Timeout for connecting. The kernel repeats a lost packet after one second, so this includes one repetition.
const CONNECT: Duration = Duration::from_millis(2500);
/// A node that is lost is noticed after 30 s, also while a response is awaited.
const KEEPALIVE: Keepalive = (Duration::from_secs(15), Duration::from_secs(5), 3);
/// Timeout in ms for data that the task's host does not acknowledge.
const UNACKNOWLEDGED: u32 = 30_000;
/// The same for a request that can be repeated, after its task was removed. The host of a stopping task acknowledges at once. If the task
/// was removed because its host is lost, the request goes to another task much earlier.
const UNACKNOWLEDGED_AFTER_REMOVAL: u32 = 1000;
/// The same for other requests. They fail afterwards, so the time allows for several lost packets.
const UNREPEATABLE_AFTER_REMOVAL: u32 = 3000;
/// Interval of the tests of a silent connection after its task was removed. The host may have been lost after it acknowledged a request.
const KEEPALIVE_AFTER_REMOVAL: Duration = Duration::from_secs(1);
/// Max bytes since the last data of a task up to which the shorter timeouts apply. More can fill the buffer of a task that reads slowly,
/// and the kernel applies the same timeout to a full buffer.
const MAX_UNANSWERED: usize = 32 << 10;
/// Max bytes of one read. A client that reads slowly occupies about four such pieces, and hyper would let them grow to 512 KiB.
const MAX_PIECE: u64 = 60 << 10;

/// A connection to a task. It is closed when it is dropped.
#[derive(Debug)]
pub(crate) struct TaskStream(StreamHandle);

/// Refers to a connection that hyper owns, without keeping it open.
#[derive(Debug, Clone)]
pub(crate) struct StreamHandle(Arc<Mutex<Socket>>);

#[derive(Debug, Default)]
struct Socket {
    /// `None` after the connection was closed.
    stream: Option<TcpStream>,
    /// The task has sent at least one byte since the current request began.
    has_answer: bool,
    /// The current request may be sent again if it gets no answer.
    may_repeat: bool,
    /// The current request has a body.
    has_upload: bool,
    /// Bytes that were written since the task has last sent any.
    unanswered: usize,
    /// The head of the current response, with HTTP/1.1.
    head: Option<ResponseHead>,
    /// The task was removed.
    is_removed: bool,
    /// Current timeout in ms for unacknowledged data.
    timeout: u32,
}

impl Socket {
    fn stream(&mut self) -> io::Result<&mut TcpStream> {
        self.stream.as_mut().ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    /// Applies the timeouts for a task that was removed. The kernel checks them when it would repeat a packet the next time.
    fn notice_removal(&mut self) {
        let (Some(stream), true) = (&self.stream, self.is_removed) else { return };
        let timeout = if self.may_repeat && !self.has_answer {
            UNACKNOWLEDGED_AFTER_REMOVAL
        } else if self.unanswered <= MAX_UNANSWERED {
            UNREPEATABLE_AFTER_REMOVAL
        } else {
            UNACKNOWLEDGED
        };
        if std::mem::replace(&mut self.timeout, timeout) != timeout {
            // After a failure, the longer timeouts still apply.
            let _ = sockopt::set_tcp_user_timeout(stream, timeout);
            let _ = sockopt::set_tcp_keepintvl(stream, KEEPALIVE_AFTER_REMOVAL);
            let _ = sockopt::set_tcp_keepidle(stream, KEEPALIVE_AFTER_REMOVAL);
        }
    }
}

impl StreamHandle {
    fn lock(&self) -> MutexGuard<'_, Socket> {
        // Each field is valid on its own.
        lock(&self.0)
    }

    pub(crate) fn is_open(&self) -> bool {
        self.lock().stream.is_some()
    }

    /// Shortens the wait for the task's host, which may be lost.
    pub(crate) fn set_removed(&self) {
        let mut socket = self.lock();
        socket.is_removed = true;
        socket.notice_removal();
    }

    /// Records the start of a request. `may_repeat` means that it goes to another task if it gets no answer.
    pub(crate) fn begin_request(&self, may_repeat: bool, has_upload: bool) {
        let mut socket = self.lock();
        (socket.has_answer, socket.may_repeat, socket.has_upload) = (false, may_repeat, has_upload);
    }

    /// True if the task has sent at least one byte since the current request began.
    pub(crate) fn has_answer(&self) -> bool {
        self.lock().has_answer
    }

    /// Follows the head of the next response, which uses HTTP/1.1.
    pub(crate) fn expect_head(&self) {
        self.lock().head = Some(ResponseHead::default());
    }

    /// True if that head has a `Content-Length`.
    pub(crate) fn has_length(&self) -> bool {
        self.lock().head.as_ref().is_some_and(ResponseHead::has_length)
    }

    /// Ends both directions, which also wakes the owner.
    pub(crate) fn close(&self) {
        let mut socket = self.lock();
        socket.has_upload = false;
        if let Some(stream) = &socket.stream {
            // Only a reset at the end stops a task that waits for room to send. Both fail only if the connection has already ended.
            let _ = sockopt::set_socket_linger(stream, Some(Duration::ZERO));
            let _ = rustix::net::shutdown(stream, Shutdown::Both);
        }
    }
}

impl TaskStream {
    pub(crate) async fn connect(address: SocketAddr) -> io::Result<Self> {
        let late = |_| io::Error::new(io::ErrorKind::TimedOut, "no answer to the connection request");
        let stream = tokio::time::timeout(CONNECT, TcpStream::connect(address)).await.map_err(late)??;
        set_options(&stream, KEEPALIVE)?;
        sockopt::set_tcp_user_timeout(&stream, UNACKNOWLEDGED)?;
        let socket = Socket { stream: Some(stream), timeout: UNACKNOWLEDGED, ..Socket::default() };
        Ok(Self(StreamHandle(Arc::new(Mutex::new(socket)))))
    }

    pub(crate) fn handle(&self) -> StreamHandle {
        self.0.clone()
    }
}

impl Drop for TaskStream {
    fn drop(&mut self) {
        self.0.lock().stream = None;
    }
}

impl AsyncRead for TaskStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let (mut socket, before) = (self.0.lock(), buffer.filled().len());
        ready!(Pin::new(&mut socket.stream()?.take(MAX_PIECE)).poll_read(cx, buffer))?;
        if buffer.filled().len() > before {
            (socket.has_answer, socket.unanswered) = (true, 0);
            socket.head.iter_mut().for_each(|head| head.read(&buffer.filled()[before..]));
            socket.notice_removal();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for TaskStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(self: Pin<&mut Self>, cx: &mut Context<'_>, buffers: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let mut socket = self.0.lock();
        let count = match ready!(Pin::new(socket.stream()?).poll_write_vectored(cx, buffers)) {
            // The task may have rejected the upload with a response, which hyper would not read after an error. Otherwise, reading fails.
            Err(e) if socket.has_upload && matches!(e.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset) => {
                buffers.iter().map(|buffer| buffer.len()).sum()
            }
            written => written?,
        };
        socket.unanswered = socket.unanswered.saturating_add(count);
        socket.notice_removal();
        Poll::Ready(Ok(count))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(self.0.lock().stream()?).poll_shutdown(cx)
    }
}

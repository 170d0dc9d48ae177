//! The TCP connection to a task, and the timeouts that detect a lost host.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::BufMut;
use rustix::net::{Shutdown, sockopt};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;

use crate::socket::{Keepalive, set_options};

/// Timeout for connecting. The kernel repeats a lost packet after one second, so this includes one repetition.
const CONNECT: Duration = Duration::from_millis(2500);
/// A node that is lost is noticed after 30 s, also while a response is awaited.
pub(crate) const KEEPALIVE: Keepalive = (Duration::from_secs(15), Duration::from_secs(5), 3);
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

/// A connection to a task. It is closed when its last clone is dropped. One clone may read while another one writes.
#[derive(Debug, Clone)]
pub(crate) struct TaskStream(Arc<Socket>);

/// Refers to a connection without keeping it open.
#[derive(Debug)]
pub(crate) struct StreamHandle(Weak<Socket>);

#[derive(Debug)]
struct Socket {
    stream: TcpStream,
    /// The task has sent at least one byte since the current request began.
    has_answer: AtomicBool,
    /// The current request may be sent again if it gets no answer.
    may_repeat: AtomicBool,
    /// Bytes that were written since the task has last sent any.
    unanswered: AtomicUsize,
    /// The task was removed.
    is_removed: AtomicBool,
    /// Current timeout in ms for unacknowledged data.
    timeout: Mutex<u32>,
}

impl StreamHandle {
    pub(crate) fn is_open(&self) -> bool {
        self.0.strong_count() > 0
    }

    /// Shortens the wait for the task's host, which may be lost.
    pub(crate) fn set_removed(&self) {
        if let Some(socket) = self.0.upgrade() {
            socket.is_removed.store(true, Ordering::SeqCst);
            socket.notice_removal();
        }
    }
}

impl Socket {
    /// Applies the timeouts for a task that was removed. The kernel checks them when it would repeat a packet the next time.
    fn notice_removal(&self) {
        if !self.is_removed.load(Ordering::SeqCst) {
            return;
        }
        // The lock orders the calls of the threads that configure and serve. The value is only replaced as a whole.
        let mut current = self.timeout.lock().unwrap_or_else(PoisonError::into_inner);
        let timeout = if self.may_repeat.load(Ordering::Relaxed) && !self.has_answer.load(Ordering::Relaxed) {
            UNACKNOWLEDGED_AFTER_REMOVAL
        } else if self.unanswered.load(Ordering::SeqCst) <= MAX_UNANSWERED {
            UNREPEATABLE_AFTER_REMOVAL
        } else {
            UNACKNOWLEDGED
        };
        if std::mem::replace(&mut *current, timeout) != timeout {
            // After a failure, the longer timeouts still apply.
            let _ = sockopt::set_tcp_user_timeout(&self.stream, timeout);
            let _ = sockopt::set_tcp_keepintvl(&self.stream, KEEPALIVE_AFTER_REMOVAL);
            let _ = sockopt::set_tcp_keepidle(&self.stream, KEEPALIVE_AFTER_REMOVAL);
        }
    }
}

impl TaskStream {
    pub(crate) async fn connect(address: SocketAddr) -> io::Result<Self> {
        let late = |_| io::Error::new(io::ErrorKind::TimedOut, "no answer to the connection request");
        let stream = tokio::time::timeout(CONNECT, TcpStream::connect(address)).await.map_err(late)??;
        set_options(&stream, KEEPALIVE)?;
        sockopt::set_tcp_user_timeout(&stream, UNACKNOWLEDGED)?;
        Ok(Self(Arc::new(Socket {
            stream,
            has_answer: AtomicBool::new(false),
            may_repeat: AtomicBool::new(false),
            unanswered: AtomicUsize::new(0),
            is_removed: AtomicBool::new(false),
            timeout: Mutex::new(UNACKNOWLEDGED),
        })))
    }

    pub(crate) fn handle(&self) -> StreamHandle {
        StreamHandle(Arc::downgrade(&self.0))
    }

    /// Records the start of a request. `may_repeat` means that it goes to another task if it gets no answer.
    pub(crate) fn begin_request(&self, may_repeat: bool) {
        self.0.has_answer.store(false, Ordering::Relaxed);
        self.0.may_repeat.store(may_repeat, Ordering::Relaxed);
    }

    /// True if the task has sent at least one byte since the current request began.
    pub(crate) fn has_answer(&self) -> bool {
        self.0.has_answer.load(Ordering::Relaxed)
    }

    /// True if an idle connection can be used: the task has neither closed it nor sent anything. This needs no system call if so.
    pub(crate) fn is_silent(&self) -> bool {
        self.0.stream.try_read(&mut [0]).is_err_and(|e| e.kind() == io::ErrorKind::WouldBlock)
    }

    /// Like [`Self::is_silent`], and calls the waker when that changes.
    pub(crate) fn watch(&self, waker: &Waker) -> bool {
        while let Poll::Ready(ready) = self.0.stream.poll_read_ready(&mut Context::from_waker(waker)) {
            if ready.is_err() || !self.is_silent() {
                return false;
            }
        }
        true
    }

    /// Reads into the free space of a buffer. Returns 0 at the end of the connection.
    pub(crate) fn poll_receive(&self, cx: &mut Context<'_>, buffer: &mut impl BufMut) -> Poll<io::Result<usize>> {
        let (socket, space) = (&*self.0, buffer.chunk_mut().len());
        loop {
            ready!(socket.stream.poll_read_ready(cx))?;
            let mut count = 0;
            let result = socket.stream.try_io(Interest::READABLE, || {
                count = socket.stream.try_read_buf(buffer)?;
                // A short read has emptied the socket. Reporting this to the runtime saves a system call.
                if (1..space).contains(&count) { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
            });
            if count > 0 {
                socket.has_answer.store(true, Ordering::Relaxed);
                socket.unanswered.store(0, Ordering::Relaxed);
                socket.notice_removal();
                return Poll::Ready(Ok(count));
            }
            match result {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                end => return Poll::Ready(end.map(|()| 0)),
            }
        }
    }

    /// Writes as many bytes as the socket accepts.
    pub(crate) fn poll_send(&self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_send_with(cx, |stream| stream.try_write(bytes))
    }

    fn poll_send_with(&self, cx: &mut Context<'_>, write: impl Fn(&TcpStream) -> io::Result<usize>) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.0.stream.poll_write_ready(cx))?;
            match write(&self.0.stream) {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                Err(e) => return Poll::Ready(Err(e)),
                Ok(count) => {
                    self.0.unanswered.fetch_add(count, Ordering::SeqCst);
                    self.0.notice_removal();
                    return Poll::Ready(Ok(count));
                }
            }
        }
    }

    /// Ends the direction to the task.
    pub(crate) fn end_writing(&self) -> io::Result<()> {
        Ok(rustix::net::shutdown(&self.0.stream, Shutdown::Write)?)
    }
}

impl AsyncRead for TaskStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.poll_receive(cx, buffer).map_ok(drop)
    }
}

impl AsyncWrite for TaskStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_send(cx, bytes)
    }

    fn poll_write_vectored(self: Pin<&mut Self>, cx: &mut Context<'_>, buffers: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        self.poll_send_with(cx, |stream| stream.try_write_vectored(buffers))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.end_writing())
    }
}

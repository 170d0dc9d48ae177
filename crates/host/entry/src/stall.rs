//! Ends transfers that make no progress while the client has to act. Waiting for a task is never limited here.
//!
//! | The client does not | Noticed by |
//! |---|---|
//! | send the rest of a body | [`crate::upload::RequestBody`] |
//! | read from its connection | [`LimitedWrites`] |
//! | open the window of an HTTP/2 stream | [`StreamExecutor`] |

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::rt::Executor;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

use crate::client::Activity;

/// Max time without progress, as in nginx. Phones regain their connection within it.
pub(crate) const STALL_LIMIT: Duration = Duration::from_secs(60);

/// Measures the time since a transfer began to wait.
#[derive(Debug, Default)]
pub(crate) struct StallTimer(Option<Pin<Box<Sleep>>>);

impl StallTimer {
    /// Records progress.
    pub(crate) fn reset(&mut self) {
        self.0 = None;
    }

    /// Records that the transfer waits. Returns true if it has waited for too long.
    pub(crate) fn has_expired(&mut self, cx: &mut Context<'_>) -> bool {
        self.0.get_or_insert_with(|| Box::pin(tokio::time::sleep(STALL_LIMIT))).as_mut().poll(cx).is_ready()
    }
}

/// A client's connection on which writing fails if the client stops reading. WebSockets have no limit.
pub(crate) struct LimitedWrites<S> {
    stream: S,
    activity: Arc<Activity>,
    timer: StallTimer,
}

impl<S> LimitedWrites<S> {
    pub(crate) fn new(stream: S, activity: Arc<Activity>) -> Self {
        Self { stream, activity, timer: StallTimer::default() }
    }

    fn limit(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if written.is_ready() {
            self.timer.reset();
        } else if !self.activity.is_upgraded() && self.timer.has_expired(cx) {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        written
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for LimitedWrites<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for LimitedWrites<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.limit(cx, written)
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bufs: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.limit(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

tokio::task_local! {
    /// Present while hyper has a piece of the current stream's response and has not requested the next one.
    static UNSENT: RefCell<Option<StallTimer>>;
}

/// Records that hyper has requested a piece of a response, and whether there was one.
pub(crate) fn record_piece(is_handed_over: bool) {
    // HTTP/1.1 has no streams.
    let _ = UNSENT.try_with(|unsent| unsent.replace(is_handed_over.then(StallTimer::default)));
}

/// Runs the HTTP/2 streams of a client, and cancels those whose window stays closed. hyper does not poll a body while it waits for the
/// window, so the body cannot do this itself.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StreamExecutor;

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for StreamExecutor {
    fn execute(&self, stream: F) {
        tokio::spawn(UNSENT.scope(RefCell::new(None), async move {
            let mut stream = pin!(stream);
            let is_stalled = |cx: &mut Context<'_>| {
                UNSENT.with(|unsent| unsent.borrow_mut().as_mut().is_some_and(|timer| timer.has_expired(cx)))
            };
            poll_fn(|cx| if stream.as_mut().poll(cx).is_ready() || is_stalled(cx) { Poll::Ready(()) } else { Poll::Pending })
                .await;
        }));
    }
}

//! Tasks and the connections to them. Connections are kept for later requests.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::task::{Context, Poll, Waker};
use std::thread::{self, ThreadId};
use std::time::Duration;

use hyper::Response;
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use rustix::net::sockopt;
use skep_types::TaskId;
use skep_types::entry::BackendProtocol;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::Instant;

use crate::body::{ClientRequest, RequestBody};
use crate::repeat::Attempt;

/// Timeout for connecting. The kernel repeats a lost packet after one second, so this includes one repetition.
const CONNECT: Duration = Duration::from_millis(2500);
/// Time for which a task that refused a connection gets no requests, if there is another task.
const EXCLUDED: Duration = Duration::from_secs(1);
/// Max idle connections for each task, of all threads together. More are needed only for a moment after a peak.
const MAX_IDLE: usize = 64;
/// Age up to which an idle connection is used for any request. Common servers close idle connections after 2 to 75 s. A request
/// that arrives at that moment fails, and most requests with a body must not be repeated.
const FRESH: Duration = Duration::from_secs(1);
/// Age up to which an idle connection is kept, for requests that can be repeated.
const KEPT: Duration = Duration::from_secs(50);
/// Time after which a silent connection is tested, and the interval and number of the tests. A node that is lost is noticed after
/// 30 s, also while a response is awaited.
const KEEPALIVE: (Duration, Duration, u32) = (Duration::from_secs(15), Duration::from_secs(5), 3);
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

/// Identifies a task's port in consecutive configurations. The ID of the task distinguishes it from an earlier one with the same
/// address.
pub(crate) type TaskKey = (SocketAddr, Option<TaskId>, BackendProtocol);

/// A running task that accepts requests.
#[derive(Debug)]
pub(crate) struct Task {
    pub(crate) key: TaskKey,
    /// Number of current requests.
    busy: AtomicUsize,
    links: Mutex<Links>,
}

#[derive(Debug, Default)]
struct Links {
    /// Idle HTTP/1.1 connections, the last used one at the end.
    idle: Vec<Link>,
    /// The HTTP/2 connection, which carries all requests, and its last use.
    shared: Option<(http2::SendRequest<RequestBody>, Instant)>,
    /// All connections, including closed ones that have not been sorted out yet.
    all: Vec<Weak<LinkState>>,
    excluded_until: Option<Instant>,
    /// The task gets no more requests.
    is_removed: bool,
}

impl Links {
    fn add(&mut self, state: &Arc<LinkState>) {
        state.is_removed.store(self.is_removed, Ordering::SeqCst);
        // Only before the list would grow, so that the cost for each connection is constant.
        if self.all.len() == self.all.capacity() {
            self.all.retain(|state| state.strong_count() > 0);
            self.all.reserve(self.all.len());
        }
        self.all.push(Arc::downgrade(state));
    }
}

/// An HTTP/1.1 connection.
#[derive(Debug)]
struct Link {
    sender: http1::SendRequest<RequestBody>,
    state: Arc<LinkState>,
    last_used: Instant,
    /// The thread that runs the connection. Only its requests use it.
    thread: ThreadId,
}

/// State that the stream of a connection shares with its requests.
#[derive(Debug, Default)]
struct LinkState {
    /// The task has sent at least one byte since the current request began.
    has_answer: AtomicBool,
    /// The current request may be sent again if it gets no answer.
    may_repeat: AtomicBool,
    /// The task was removed.
    is_removed: AtomicBool,
    /// Wakes the stream.
    waker: OnceLock<Waker>,
}

/// A request that was not answered.
#[derive(Debug)]
pub(crate) struct SendError {
    /// The request, if it was not sent.
    pub(crate) request: Option<ClientRequest>,
    pub(crate) attempt: Attempt,
    pub(crate) cause: String,
}

impl Task {
    pub(crate) fn new(key: TaskKey) -> Arc<Self> {
        Arc::new(Self { key, busy: AtomicUsize::new(0), links: Mutex::default() })
    }

    fn links(&self) -> MutexGuard<'_, Links> {
        // All changes are complete before a possible panic.
        self.links.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the number of current requests.
    pub(crate) fn busy(&self) -> usize {
        self.busy.load(Ordering::Relaxed)
    }

    /// True if the task has just refused a connection, or must not get new requests.
    pub(crate) fn is_excluded(&self) -> bool {
        let links = self.links();
        links.is_removed || links.excluded_until.is_some_and(|end| end > Instant::now())
    }

    /// Closes idle connections for good. Current requests continue.
    pub(crate) fn remove(&self) {
        let mut links = self.links();
        links.is_removed = true;
        links.idle.clear();
        links.shared = None;
        for state in links.all.drain(..).filter_map(|state| state.upgrade()) {
            state.is_removed.store(true, Ordering::SeqCst);
            state.waker.get().into_iter().for_each(Waker::wake_by_ref);
        }
    }

    /// Closes connections that have been idle for a long time.
    pub(crate) fn close_old(&self) {
        let mut links = self.links();
        links.idle.retain(|link| link.last_used.elapsed() < KEPT && !link.sender.is_closed());
        // A service without work stops only when it has no connection.
        let is_busy = self.busy() > 0;
        links.shared.take_if(|(_, last_used)| !is_busy && last_used.elapsed() >= KEPT);
    }

    /// Sends a request and waits for the headers of the response. `is_repeatable` means that it may be sent again after a
    /// failure. `is_new` requires a new connection.
    pub(crate) async fn send(
        self: &Arc<Self>,
        request: ClientRequest,
        is_repeatable: bool,
        is_new: bool,
    ) -> Result<Response<Incoming>, Box<SendError>> {
        match self.key.2 {
            BackendProtocol::Http => self.send_http1(request, is_repeatable, is_new).await,
            BackendProtocol::H2c => Box::pin(self.send_http2(request, is_repeatable)).await,
        }
    }

    /// Returns the last used idle connection of this thread.
    fn idle(&self, max_age: Duration) -> Option<Link> {
        let (thread, now, mut links) = (thread::current().id(), Instant::now(), self.links());
        while let Some(position) = links.idle.iter().rposition(|link| link.thread == thread) {
            if now - links.idle[position].last_used > max_age {
                // The others are older, but can be used for other requests.
                return None;
            }
            let link = links.idle.remove(position);
            if link.sender.is_ready() {
                return Some(link);
            }
        }
        None
    }

    /// Stores a connection for later requests.
    fn add_idle(&self, link: Link) {
        let (link, mut links) = (Link { last_used: Instant::now(), ..link }, self.links());
        if !links.is_removed {
            if links.idle.len() >= MAX_IDLE {
                // The oldest one goes, so that connections of a thread without requests do not displace those of the others.
                links.idle.remove(0);
            }
            links.idle.push(link);
        }
    }

    async fn connect(&self) -> io::Result<ObservedStream> {
        let timeout = || io::Error::new(io::ErrorKind::TimedOut, "no answer to the connection request");
        let connected = tokio::time::timeout(CONNECT, TcpStream::connect(self.key.0)).await.unwrap_or_else(|_| Err(timeout()));
        match connected {
            Ok(stream) => {
                set_options(&stream)?;
                let state = Arc::<LinkState>::default();
                self.links().add(&state);
                Ok(ObservedStream { stream, state, unanswered: 0, timeout: UNACKNOWLEDGED })
            }
            Err(e) => {
                self.links().excluded_until = Some(Instant::now() + EXCLUDED);
                Err(e)
            }
        }
    }

    async fn open(&self) -> io::Result<Link> {
        let stream = self.connect().await?;
        let state = Arc::clone(&stream.state);
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        // Errors also reach the requests.
        tokio::spawn(async move { connection.with_upgrades().await.ok() });
        Ok(Link { sender, state, last_used: Instant::now(), thread: thread::current().id() })
    }

    async fn send_http1(
        self: &Arc<Self>,
        request: ClientRequest,
        is_repeatable: bool,
        is_new: bool,
    ) -> Result<Response<Incoming>, Box<SendError>> {
        let idle = if is_new { None } else { self.idle(if is_repeatable { KEPT } else { FRESH }) };
        let is_reused = idle.is_some();
        let mut link = match idle {
            Some(link) => link,
            None => match Box::pin(self.open()).await {
                Ok(link) => link,
                Err(e) => return Err(unsent(request, e.to_string())),
            },
        };
        link.state.has_answer.store(false, Ordering::Relaxed);
        link.state.may_repeat.store(is_repeatable && is_reused, Ordering::Relaxed);
        match link.sender.try_send_request(*request).await {
            Ok(response) => {
                // A short response has already been read.
                match link.sender.is_ready() {
                    true => self.add_idle(link),
                    false => drop(tokio::spawn(keep(Arc::downgrade(self), link))),
                }
                Ok(response)
            }
            Err(mut e) => {
                let request = e.take_message().map(Box::new);
                let has_answer = link.state.has_answer.load(Ordering::Relaxed);
                let attempt = Attempt { is_sent: request.is_none(), is_reused, has_answer, is_repeatable };
                Err(Box::new(SendError { request, attempt, cause: chain(e.error()) }))
            }
        }
    }

    /// Returns the HTTP/2 connection. If several requests open one at the same time, later requests use the last one.
    async fn shared(&self) -> io::Result<(http2::SendRequest<RequestBody>, bool)> {
        if let Some((sender, last_used)) = self.links().shared.as_mut().filter(|(sender, _)| !sender.is_closed()) {
            *last_used = Instant::now();
            return Ok((sender.clone(), true));
        }
        let stream = TokioIo::new(self.connect().await?);
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder.timer(TokioTimer::new()).keep_alive_interval(KEEPALIVE.0).keep_alive_timeout(KEEPALIVE.0);
        let (sender, connection) = builder.handshake(stream).await.map_err(io::Error::other)?;
        tokio::spawn(async move { connection.await.ok() });
        let mut links = self.links();
        if !links.is_removed {
            links.shared = Some((sender.clone(), Instant::now()));
        }
        Ok((sender, false))
    }

    async fn send_http2(&self, request: ClientRequest, is_repeatable: bool) -> Result<Response<Incoming>, Box<SendError>> {
        let (mut sender, is_reused) = match self.shared().await {
            Ok(shared) => shared,
            Err(e) => return Err(unsent(request, e.to_string())),
        };
        if let Err(e) = sender.ready().await {
            return Err(unsent(request, chain(&e)));
        }
        sender.try_send_request(*request).await.map_err(|mut e| {
            let request = e.take_message().map(Box::new);
            // Whether the task has answered a single request is unknown, because the requests share the connection.
            let attempt = Attempt { is_sent: request.is_none(), is_reused, has_answer: true, is_repeatable };
            Box::new(SendError { request, attempt, cause: chain(e.error()) })
        })
    }
}

/// Returns the error of a request that never left this host.
fn unsent(request: ClientRequest, cause: String) -> Box<SendError> {
    let attempt = Attempt { is_sent: false, is_reused: false, has_answer: false, is_repeatable: false };
    Box::new(SendError { request: Some(request), attempt, cause })
}

/// Formats an error with its causes. hyper names the cause only in the source.
fn chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |e| e.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

/// Stores a connection for later requests as soon as the response has been read.
async fn keep(task: Weak<Task>, mut link: Link) {
    // Fails if the connection was closed or carries another protocol now.
    if link.sender.ready().await.is_ok()
        && let Some(task) = task.upgrade()
    {
        task.add_idle(link);
    }
}

fn set_options(stream: &TcpStream) -> io::Result<()> {
    let (idle, interval, count) = KEEPALIVE;
    sockopt::set_tcp_nodelay(stream, true)?;
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, idle)?;
    sockopt::set_tcp_keepintvl(stream, interval)?;
    sockopt::set_tcp_keepcnt(stream, count)?;
    sockopt::set_tcp_user_timeout(stream, UNACKNOWLEDGED)?;
    Ok(())
}

/// Counts a request for a task until it is dropped.
#[derive(Debug)]
pub(crate) struct BusyTask(Arc<Task>);

impl BusyTask {
    pub(crate) fn begin(task: &Arc<Task>) -> Self {
        task.busy.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(task))
    }
}

impl Drop for BusyTask {
    fn drop(&mut self) {
        self.0.busy.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Records whether the task has sent anything, and shortens the wait for a task that was removed.
#[derive(Debug)]
struct ObservedStream {
    stream: TcpStream,
    state: Arc<LinkState>,
    /// Bytes that were written since the task has last sent any.
    unanswered: usize,
    /// Current timeout in ms for unacknowledged data.
    timeout: u32,
}

impl ObservedStream {
    /// Applies the timeouts for a task that was removed. The kernel checks them when it would repeat a packet the next time.
    fn notice_removal(&mut self) -> io::Result<()> {
        let state = &self.state;
        if !state.is_removed.load(Ordering::SeqCst) {
            return Ok(());
        }
        let timeout = if state.may_repeat.load(Ordering::Relaxed) && !state.has_answer.load(Ordering::Relaxed) {
            UNACKNOWLEDGED_AFTER_REMOVAL
        } else if self.unanswered <= MAX_UNANSWERED {
            UNREPEATABLE_AFTER_REMOVAL
        } else {
            UNACKNOWLEDGED
        };
        if timeout != self.timeout {
            self.timeout = timeout;
            sockopt::set_tcp_user_timeout(&self.stream, timeout)?;
            sockopt::set_tcp_keepintvl(&self.stream, KEEPALIVE_AFTER_REMOVAL)?;
            sockopt::set_tcp_keepidle(&self.stream, KEEPALIVE_AFTER_REMOVAL)?;
        }
        Ok(())
    }

    /// Counts the bytes of a write.
    fn count(&mut self, polled: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(written)) = polled {
            self.unanswered = self.unanswered.saturating_add(written);
            self.notice_removal()?;
        }
        polled
    }
}

impl AsyncRead for ObservedStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        // One task of the runtime reads the connection for as long as it carries HTTP.
        this.state.waker.get_or_init(|| cx.waker().clone());
        this.notice_removal()?;
        let before = buf.filled().len();
        let polled = Pin::new(&mut this.stream).poll_read(cx, buf);
        if buf.filled().len() > before {
            this.state.has_answer.store(true, Ordering::Relaxed);
            this.unanswered = 0;
        }
        polled
    }
}

impl AsyncWrite for ObservedStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let polled = Pin::new(&mut this.stream).poll_write(cx, buf);
        this.count(polled)
    }

    fn poll_write_vectored(self: Pin<&mut Self>, cx: &mut Context<'_>, bufs: &[io::IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let polled = crate::socket::poll_write_buffers(&mut this.stream, cx, bufs);
        this.count(polled)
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

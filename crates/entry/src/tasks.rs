//! Tasks and the connections to them. Connections are kept for later requests.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Wake, Waker};
use std::thread::{self, ThreadId};
use std::time::Duration;

use hyper::client::conn::http2;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use skep_types::TaskId;
use skep_types::entry::BackendProtocol;
use tokio::time::Instant;

use crate::body::{Download, RequestBody};
use crate::http1::Link;
use crate::repeat::Attempt;
use crate::task_stream::{KEEPALIVE, StreamHandle, TaskStream};

/// Time for which a task that refused a connection gets no requests, if there is another task.
const EXCLUDED: Duration = Duration::from_secs(1);
/// Max idle connections for each task, of all threads together. More are needed only for a moment after a peak.
const MAX_IDLE: usize = 64;
/// Age up to which an idle connection is used for any request. Common servers close idle connections after 2 to 75 s. A request
/// that arrives at that moment fails, and most requests with a body must not be repeated.
const FRESH: Duration = Duration::from_secs(1);
/// Age up to which an idle connection is kept, for requests that can be repeated.
const KEPT: Duration = Duration::from_secs(50);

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
    /// Called when the task closes an idle connection.
    idle_waker: Waker,
}

/// Closes the idle connections that a task has closed. Some servers occupy a process until then.
struct IdleWaker(Weak<Task>);

impl Wake for IdleWaker {
    fn wake(self: Arc<Self>) {
        if let Some(task) = self.0.upgrade() {
            task.links().idle.retain(|idle| idle.link.stream.is_silent());
        }
    }
}

#[derive(Debug, Default)]
struct Links {
    /// Idle HTTP/1.1 connections, the last used one at the end.
    idle: Vec<IdleLink>,
    /// The HTTP/2 connection, which carries all requests, and its last use.
    shared: Option<(http2::SendRequest<RequestBody>, Instant)>,
    /// All connections, including closed ones that have not been sorted out yet.
    all: Vec<StreamHandle>,
    excluded_until: Option<Instant>,
    /// The task gets no more requests.
    is_removed: bool,
}

impl Links {
    fn add(&mut self, stream: StreamHandle) {
        if self.is_removed {
            return stream.set_removed();
        }
        // Only before the list would grow, so that the cost for each connection is constant.
        if self.all.len() == self.all.capacity() {
            self.all.retain(StreamHandle::is_open);
            self.all.reserve(self.all.len());
        }
        self.all.push(stream);
    }
}

/// An HTTP/1.1 connection without a request.
#[derive(Debug)]
struct IdleLink {
    link: Box<Link>,
    since: Instant,
    /// The thread whose runtime watches the connection. Only its requests use it.
    thread: ThreadId,
}

/// A request that was not answered.
#[derive(Debug)]
pub(crate) struct SendError {
    pub(crate) attempt: Attempt,
    pub(crate) cause: String,
}

impl Task {
    pub(crate) fn new(key: TaskKey) -> Arc<Self> {
        Arc::new_cyclic(|task| {
            let idle_waker = Waker::from(Arc::new(IdleWaker(Weak::clone(task))));
            Self { key, busy: AtomicUsize::new(0), links: Mutex::default(), idle_waker }
        })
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
        for stream in links.all.drain(..) {
            stream.set_removed();
        }
    }

    /// Closes connections that have been idle for a long time.
    pub(crate) fn close_old(&self) {
        let mut links = self.links();
        links.idle.retain(|idle| idle.since.elapsed() < KEPT && idle.link.stream.is_silent());
        // A service without work stops only when it has no connection.
        let is_busy = self.busy() > 0;
        links.shared.take_if(|(_, last_used)| !is_busy && last_used.elapsed() >= KEPT);
    }

    /// Sends a request and waits for the headers of the response. `is_repeatable` means that it may be sent again after a
    /// failure. `is_new` requires a new connection. The request is unchanged if the error permits another attempt.
    pub(crate) async fn send(
        &self,
        request: &mut Request<RequestBody>,
        is_repeatable: bool,
        is_new: bool,
    ) -> Result<Response<Download>, SendError> {
        match self.key.2 {
            BackendProtocol::Http => self.send_http1(request, is_repeatable, is_new).await,
            BackendProtocol::H2c => Box::pin(self.send_http2(request, is_repeatable)).await,
        }
    }

    /// Returns the last used idle connection of this thread.
    fn idle(&self, max_age: Duration) -> Option<Box<Link>> {
        let (thread, now, mut links) = (thread::current().id(), Instant::now(), self.links());
        while let Some(position) = links.idle.iter().rposition(|idle| idle.thread == thread) {
            if now - links.idle[position].since > max_age {
                // The others are older, but can be used for other requests.
                return None;
            }
            let link = links.idle.remove(position).link;
            if link.stream.is_silent() {
                return Some(link);
            }
        }
        None
    }

    /// Stores a connection for later requests if its response has ended properly.
    pub(crate) fn keep(&self, mut link: Box<Link>) {
        // The waker takes the lock, and may be called at once.
        if !link.end_response() || !link.stream.watch(&self.idle_waker) {
            return;
        }
        let idle = IdleLink { link, since: Instant::now(), thread: thread::current().id() };
        let mut links = self.links();
        if !links.is_removed {
            if links.idle.len() >= MAX_IDLE {
                // The oldest one goes, so that connections of a thread without requests do not displace those of the others.
                links.idle.remove(0);
            }
            links.idle.push(idle);
        }
    }

    async fn connect(&self) -> io::Result<TaskStream> {
        let connected = TaskStream::connect(self.key.0).await;
        match &connected {
            Ok(stream) => self.links().add(stream.handle()),
            Err(_) => self.links().excluded_until = Some(Instant::now() + EXCLUDED),
        }
        connected
    }

    async fn send_http1(
        &self,
        request: &mut Request<RequestBody>,
        is_repeatable: bool,
        is_new: bool,
    ) -> Result<Response<Download>, SendError> {
        let idle = if is_new { None } else { self.idle(if is_repeatable { KEPT } else { FRESH }) };
        let is_reused = idle.is_some();
        let mut link = match idle {
            Some(link) => link,
            None => Box::new(Link::new(Box::pin(self.connect()).await.map_err(|e| unsent(&e))?)),
        };
        link.stream.begin_request(is_repeatable && is_reused);
        let response = link.send(request).await.map_err(|e| {
            let attempt = Attempt { is_sent: true, is_reused, has_answer: link.stream.has_answer(), is_repeatable };
            SendError { attempt, cause: e.to_string() }
        })?;
        let whole = if response.status() == StatusCode::SWITCHING_PROTOCOLS { None } else { link.whole_body() };
        let Some(whole) = whole else { return Ok(response.map(|()| Download::Http1(link))) };
        self.keep(link);
        Ok(response.map(|()| Download::Whole(whole)))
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

    async fn send_http2(
        &self,
        request: &mut Request<RequestBody>,
        is_repeatable: bool,
    ) -> Result<Response<Download>, SendError> {
        let (mut sender, is_reused) = self.shared().await.map_err(|e| unsent(&e))?;
        sender.ready().await.map_err(|e| unsent(&e))?;
        let mut error = match sender.try_send_request(std::mem::take(request)).await {
            Ok(response) => return Ok(response.map(Download::Http2)),
            Err(error) => error,
        };
        let returned = error.take_message();
        // Whether the task has answered a single request is unknown, because the requests share the connection.
        let attempt = Attempt { is_sent: returned.is_none(), is_reused, has_answer: true, is_repeatable };
        *request = returned.unwrap_or_default();
        Err(SendError { attempt, cause: chain(error.error()) })
    }
}

/// Returns the error of a request that never left this host.
fn unsent(error: &dyn std::error::Error) -> SendError {
    let attempt = Attempt { is_sent: false, is_reused: false, has_answer: false, is_repeatable: false };
    SendError { attempt, cause: chain(error) }
}

/// Formats an error with its causes. hyper names the cause only in the source.
fn chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |e| e.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

/// Counts a request for a task until it is dropped.
#[derive(Debug)]
pub(crate) struct BusyTask(Arc<Task>);

impl BusyTask {
    pub(crate) fn begin(task: &Arc<Task>) -> Self {
        task.busy.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(task))
    }

    pub(crate) fn task(&self) -> &Task {
        &self.0
    }
}

impl Drop for BusyTask {
    fn drop(&mut self) {
        self.0.busy.fetch_sub(1, Ordering::Relaxed);
    }
}

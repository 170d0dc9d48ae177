//! Tasks and the connections to them. Connections are kept for later requests.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, ThreadId};
use std::time::Duration;

use hyper::{Request, Response};
use skep_types::TaskId;
use skep_types::entry::BackendProtocol;
use skep_types::sync::lock;
use tokio::time::Instant;

use crate::body::Download;
use crate::link::{Link, chain};
use crate::repeat::Attempt;
use crate::task_stream::{StreamHandle, TaskStream};
use crate::upload::{ClientRequest, RequestBody};

/// Time for which a task that refused a connection gets no requests, if there is another task.
const EXCLUDED: Duration = Duration::from_secs(1);
/// Max idle connections for each task, of all threads together. More are needed only for a moment after a peak.
const MAX_IDLE: usize = 128;
/// Age up to which an idle connection is used for any request. Common servers close idle connections after 2 to 75 s. A request
/// that arrives at that moment fails, and most requests with a body must not be repeated.
const FRESH: Duration = Duration::from_secs(1);
/// Age up to which an idle connection is kept, for requests that can be repeated, and for HTTP/2, which announces its end.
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
}

#[derive(Debug, Default)]
struct Links {
    /// Idle connections, the last used one at the end.
    idle: Vec<IdleLink>,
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

/// A connection without a request.
#[derive(Debug)]
struct IdleLink {
    link: Link,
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
        Arc::new(Self { key, busy: AtomicUsize::new(0), links: Mutex::default() })
    }

    fn links(&self) -> MutexGuard<'_, Links> {
        // All changes are complete before a possible panic.
        lock(&self.links)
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
        for stream in links.all.drain(..) {
            stream.set_removed();
        }
    }

    /// Closes connections that have been idle for a long time.
    pub(crate) fn close_old(&self) {
        self.links().idle.retain(|idle| idle.since.elapsed() < KEPT && !idle.link.is_closed());
    }

    /// Sends a request and waits for the headers of the response. `is_repeatable` means that it may be sent again after a
    /// failure. `is_new` requires a new connection. The request is unchanged if the error permits another attempt.
    pub(crate) async fn send(
        &self,
        request: &mut ClientRequest,
        is_repeatable: bool,
        is_new: bool,
    ) -> Result<Response<Download>, SendError> {
        let max_age = if is_repeatable || self.key.2 == BackendProtocol::H2c { KEPT } else { FRESH };
        let idle = if is_new { None } else { self.idle(max_age) };
        let is_reused = idle.is_some();
        let mut link = match idle {
            Some(link) => link,
            None => Box::pin(self.connect()).await?,
        };
        let may_repeat = is_repeatable && is_reused;
        link.stream.begin_request(may_repeat, !request.body().is_empty());
        let (head, body) = std::mem::take(request).into_parts();
        if may_repeat {
            // hyper consumes the request.
            *request = Request::from_parts(head.clone(), RequestBody::default());
        }
        match link.send(Request::from_parts(head, body)).await {
            Ok(response) => Ok(response.map(|body| Download { body, link })),
            Err(error) => {
                let (is_sent, has_answer) = (error.unsent.is_none(), link.stream.has_answer());
                if let Some(unsent) = error.unsent {
                    *request = *unsent;
                }
                Err(SendError { attempt: Attempt { is_sent, is_reused, has_answer, is_repeatable }, cause: error.cause })
            }
        }
    }

    /// Returns the last used idle connection of this thread, unless it is too old.
    fn idle(&self, max_age: Duration) -> Option<Link> {
        let (thread, mut links) = (thread::current().id(), self.links());
        let position = links.idle.iter().rposition(|idle| idle.thread == thread && idle.link.is_ready())?;
        (links.idle[position].since.elapsed() <= max_age).then(|| links.idle.remove(position).link)
    }

    /// Stores a connection whose response has ended, if it can be used for later requests.
    pub(crate) fn keep(&self, mut link: Link) {
        if !link.finish() || link.is_closed() {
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

    async fn connect(&self) -> Result<Link, SendError> {
        let connected = TaskStream::connect(self.key.0).await;
        match &connected {
            Ok(stream) => self.links().add(stream.handle()),
            Err(_) => self.links().excluded_until = Some(Instant::now() + EXCLUDED),
        }
        Link::open(connected.map_err(|e| unsent(&e))?, self.key.2).await.map_err(|e| unsent(&e))
    }
}

/// Returns the error of a request that never left this host.
fn unsent(error: &dyn std::error::Error) -> SendError {
    let attempt = Attempt { is_sent: false, is_reused: false, has_answer: false, is_repeatable: false };
    SendError { attempt, cause: chain(error) }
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

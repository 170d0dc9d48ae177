//! Limits the requests that copy the records of containers. A record may have megabytes, so thousands of simultaneous lists would take
//! all memory and all processors of the host. Other requests, and above all `/_ping`, never wait here.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use hyper::body::{Frame, SizeHint};
use skep_types::container::ContainerInfo;
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};

use crate::ApiState;
use crate::error::Handled;

/// Max number of these requests in progress. They only use the processor, so a higher limit would not be faster on most hosts.
/// Ten containers with 3 MB of variables each then take about a quarter of a gigabyte.
const MAX: usize = 4;
/// Responses above this size keep their turn until they are sent, because they stay in memory until then.
const LARGE: u64 = 256 << 10;
/// After this time, the next request proceeds even if a client is still reading, so that a few slow clients cannot block all
/// others.
const SEND: Duration = Duration::from_secs(10);

/// Size of the pieces in which a large response is sent. hyper accepts 16 pieces before it waits for the client, and keeps them after the
/// turn is over. A response in one piece would be accepted as a whole.
const PIECE: usize = 2 << 10;

static COPIES: Semaphore = Semaphore::const_new(MAX);
/// Turns of `/system/df`, which may measure volumes for minutes.
static USAGES: Semaphore = Semaphore::const_new(MAX);
/// Turns of lists that are no response themselves. Their requests may also wait for plugins or managers, and have no turn then.
static LOOKUPS: Semaphore = Semaphore::const_new(MAX);

/// Returns the turns of a request whose response contains the records of one or all containers.
fn turns(path: &str) -> Option<&'static Semaphore> {
    if path == "/system/df" {
        return Some(&USAGES);
    }
    let rest = path.strip_prefix("/containers/")?;
    (rest == "json" || rest.ends_with("/json")).then_some(&COPIES)
}

/// Returns all containers, for calls that look up what containers use. To keep few copies in memory, callers wait for everything else
/// before this call.
pub(crate) async fn containers(app: &ApiState) -> Handled<Vec<ContainerInfo>> {
    // The semaphore is never closed.
    let _turn = LOOKUPS.acquire().await.ok();
    Ok(app.containers.list().await?)
}

/// Waits for a turn and then executes the request.
pub(crate) async fn limit(request: Request, next: Next) -> Response {
    let Some(turns) = turns(request.uri().path()) else { return next.run(request).await };
    // The semaphore is never closed.
    let turn = turns.acquire().await.ok();
    let response = next.run(request).await;
    match turn {
        Some(turn) if response.body().size_hint().lower() > LARGE => response.map(|body| hold(turn, body)),
        _ => response,
    }
}

/// Keeps the turn until the body has been sent or dropped, for at most [`SEND`].
fn hold(turn: SemaphorePermit<'static>, body: Body) -> Body {
    let (sending, sent) = oneshot::channel();
    tokio::spawn(async move {
        // Fails when the body is dropped.
        let _ = tokio::time::timeout(SEND, sent).await;
        drop(turn);
    });
    Body::new(Sending { body, rest: Bytes::new(), _sending: sending })
}

/// A body whose end releases a turn.
struct Sending {
    body: Body,
    /// Data of the body that is not sent yet.
    rest: Bytes,
    _sending: oneshot::Sender<()>,
}

impl HttpBody for Sending {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.rest.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(context)).map(|frame| frame.map(Frame::into_data)) {
                Some(Ok(Ok(data))) => self.rest = data,
                Some(Ok(Err(other))) => return Poll::Ready(Some(Ok(other))),
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => return Poll::Ready(None),
            }
        }
        let length = self.rest.len().min(PIECE);
        // A copy: a part of the data would keep all of it in memory.
        let piece = Bytes::copy_from_slice(&self.rest.split_to(length));
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let (rest, body) = (self.rest.len() as u64, self.body.size_hint());
        let mut all = SizeHint::new();
        all.set_lower(rest + body.lower());
        if let Some(upper) = body.upper() {
            all.set_upper(rest + upper);
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use axum::Router;
    use axum::body::Body;
    use axum::http::{Request, StatusCode};
    use axum::middleware::from_fn;
    use axum::routing::get;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tower_service::Service;

    use super::{COPIES, LARGE, LOOKUPS, MAX, containers, limit, turns};
    use crate::boundary::BoundaryStream;
    use crate::server::authorize::ClientIdentity;
    use crate::server::listen::serve_client;
    use crate::test_app::{Daemon, app};

    /// All tests of a process share the turns.
    static ALONE: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

    #[tokio::test]
    async fn ping_does_not_wait_for_lists() {
        let _alone = ALONE.lock().await;
        let list = get(std::future::pending::<StatusCode>);
        let router = Router::new().route("/containers/json", list).route("/_ping", get(StatusCode::OK)).layer(from_fn(limit));
        let call = |path: &str| router.clone().call(Request::get(path).body(Body::empty()).expect("a request"));
        let lists: Vec<_> = (0..MAX).map(|_| tokio::spawn(call("/containers/json"))).collect();
        while COPIES.available_permits() > 0 {
            tokio::task::yield_now().await;
        }
        assert_eq!(call("/_ping").await.map(|r| r.status()), Ok(StatusCode::OK));
        lists.iter().for_each(tokio::task::JoinHandle::abort);
    }
    #[tokio::test(start_paused = true)]
    async fn large_list_occupies_its_turn_until_it_is_sent_or_late() {
        let _alone = ALONE.lock().await;
        let large = || async { vec![b' '; usize::try_from(LARGE).expect("small") + 1] };
        let mut router = Router::new().route("/containers/json", get(large)).layer(from_fn(limit));
        let mut call = async || router.call(Request::get("/containers/json").body(Body::empty()).expect("a request")).await;
        let free = COPIES.available_permits();
        let Ok(read) = call().await;
        assert_eq!(COPIES.available_permits(), free - 1);
        drop(read);
        while COPIES.available_permits() < free {
            tokio::task::yield_now().await;
        }
        let Ok(slow) = call().await;
        let began = tokio::time::Instant::now();
        // Ends when the time limit has passed.
        let all = COPIES.acquire_many(u32::try_from(free).expect("few")).await;
        assert!(began.elapsed() >= super::SEND && all.is_ok());
        drop(slow);
    }

    #[tokio::test]
    async fn large_list_occupies_its_turn_while_its_client_reads() {
        let _alone = ALONE.lock().await;
        // The rest is larger than the buffers of the server and of the kernel.
        const READ: usize = 6 << 20;
        const REST: usize = 2 << 20;
        let router = Router::new().route("/containers/json", get(async || vec![b' '; READ + REST])).layer(from_fn(limit));
        let (near, mut client) = tokio::net::UnixStream::pair().expect("a pair");
        let free = COPIES.available_permits();
        let server = BoundaryStream::new(near);
        let app = app(&Arc::new(Daemon::default()));
        let serving = tokio::spawn(serve_client(server, router, app, ClientIdentity::default()));
        let request = b"GET /containers/json HTTP/1.1\r\nHost: d\r\nConnection: close\r\n\r\n";
        client.write_all(request).await.expect("the request is read");
        client.read_exact(&mut vec![0; READ]).await.expect("the first part");
        assert_eq!(COPIES.available_permits(), free - 1);
        let rest = client.read_to_end(&mut Vec::new()).await.expect("the rest");
        assert!(rest >= REST, "{rest}");
        serving.await.expect("served");
        while COPIES.available_permits() < free {
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn lookups_of_containers_take_turns() {
        let all = LOOKUPS.acquire_many(u32::try_from(MAX).expect("few")).await.expect("open");
        let app = app(&Arc::new(Daemon::default()));
        let late = tokio::time::timeout(super::SEND, containers(&app)).await;
        assert!(late.is_err(), "the containers were listed without a turn");
        drop(all);
    }

    #[test]
    fn responses_with_records_have_turns() {
        for path in ["/containers/json", "/containers/web/json", "/system/df"] {
            assert!(turns(path).is_some(), "{path}");
        }
        // These may wait for managers or plugins.
        for path in ["/_ping", "/networks", "/volumes", "/containers/web/logs"] {
            assert!(turns(path).is_none(), "{path}");
        }
    }
}

//! Sessions: connections on which the client serves calls of the daemon, for its files, secrets and credentials.
//!
//! A client opens them with `POST /session` or `Control/ClientSession`. Builds refer to a session by its ID, sometimes before it
//! exists.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::client::conn::http2::{self, SendRequest};
use hyper::{Request as HttpRequest, Response as HttpResponse};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio_stream::Stream;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::codegen::http::Uri;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::MetadataMap;
use tonic::{Code, Request, Status, Streaming};

use crate::codec::Protobuf;
use crate::message::Empty;

/// Time that a client has to open a session after a build has referred to it. Clients open it at the same time.
const OPENING: Duration = Duration::from_secs(10);
/// Time for a single answer. Programs that store credentials may ask the user for a password.
const ANSWER: Duration = Duration::from_secs(120);
/// Time between two checks whether the client still answers.
const CHECKS: Duration = Duration::from_secs(5);
/// Call that clients answer until they have stopped their services.
const HEALTH: &str = "/grpc.health.v1.Health/Check";
/// Max size of a frame. A client sends each 32 KiB of a file in two frames instead of three, and thus with fewer system calls.
const MAX_FRAME: u32 = 64 << 10;
/// Max open sessions. Each is a connection, and a client opens at most two for a build.
const MAX_SESSIONS: usize = 1024;

/// The open sessions of all clients.
pub(crate) struct ClientSessions {
    open: watch::Sender<BTreeMap<String, ClientSession>>,
}

/// Removes a session when its connection has ended or is dropped.
struct SessionGuard<'a> {
    sessions: &'a ClientSessions,
    id: String,
}

impl Drop for SessionGuard<'_> {
    fn drop(&mut self) {
        self.sessions.open.send_modify(|open| drop(open.remove(&self.id)));
    }
}

impl ClientSessions {
    pub(crate) fn new() -> Self {
        Self { open: watch::Sender::new(BTreeMap::new()) }
    }

    /// Makes the services on a connection available until it ends. `methods` lists the calls that the client answers.
    pub(crate) async fn serve<I>(&self, id: String, methods: impl IntoIterator<Item = String>, io: I) -> Result<(), String>
    where
        I: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        if id.is_empty() {
            return Err("a session needs an ID".to_owned());
        }
        let opened = http2::Builder::new(TokioExecutor::new()).max_frame_size(MAX_FRAME).handshake(TokioIo::new(io)).await;
        // Clients close some sessions at once, because they only checked whether the daemon supports them.
        let Ok((requests, connection)) = opened else { return Ok(()) };
        let methods = methods.into_iter().map(|m| m.to_lowercase()).collect();
        let session = ClientSession { requests: SessionRequests(requests), methods: Arc::new(methods) };
        let is_new = self.open.send_if_modified(|open| {
            let is_new = open.len() < MAX_SESSIONS && !open.contains_key(&id);
            if is_new {
                open.insert(id.clone(), session.clone());
            }
            is_new
        });
        if !is_new {
            return Err(format!("session {id} exists, or {MAX_SESSIONS} sessions are open"));
        }
        let _registration = SessionGuard { sessions: self, id };
        tokio::select! {
            // An error means that the client has closed the connection, which is the usual end.
            _ = connection => {}
            // Some clients stop their services and wait until the daemon closes the connection.
            () = session.stopped() => {}
        }
        Ok(())
    }

    /// Returns a session and waits until the client has opened it.
    pub(crate) async fn get(&self, id: &str) -> Result<ClientSession, Status> {
        let mut open = self.open.subscribe();
        let found = tokio::time::timeout(OPENING, open.wait_for(|open| open.contains_key(id))).await;
        match found {
            Ok(Ok(open)) => open.get(id).cloned(),
            _ => None,
        }
        .ok_or_else(|| Status::not_found(format!("no active session for {id}: the client did not open it, or has closed it")))
    }
}

/// The services of one client. Clones use the same connection.
#[derive(Clone)]
pub(crate) struct ClientSession {
    requests: SessionRequests,
    methods: Arc<BTreeSet<String>>,
}

impl ClientSession {
    /// True if the client answers this call.
    pub(crate) fn offers(&self, path: &str) -> bool {
        self.methods.contains(&path.to_lowercase())
    }

    /// Waits until the client has stopped its services.
    async fn stopped(&self) {
        loop {
            tokio::time::sleep(CHECKS).await;
            let answer: Result<Empty, Status> = self.call(HEALTH, Empty {}).await;
            // A client without this call is never considered stopped.
            if answer.is_err_and(|e| e.code() != Code::Unimplemented) {
                return;
            }
        }
    }

    /// Sends a request and returns the answer.
    pub(crate) async fn call<Q, A>(&self, path: &'static str, request: Q) -> Result<A, Status>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let mut grpc = self.grpc().await?;
        let path = PathAndQuery::from_static(path);
        let answer = grpc.unary(Request::new(request), path, Protobuf::default());
        match tokio::time::timeout(ANSWER, answer).await {
            Ok(answer) => answer.map(tonic::Response::into_inner),
            Err(_) => Err(Status::deadline_exceeded(format!("the client did not answer within {} s", ANSWER.as_secs()))),
        }
    }

    /// Opens a stream in both directions. It has no time limit: the client's build waits for it, and the user can cancel the
    /// build.
    pub(crate) async fn stream<Q, A>(
        &self,
        path: &'static str,
        metadata: MetadataMap,
        messages: impl Stream<Item = Q> + Send + 'static,
    ) -> Result<Streaming<A>, Status>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let mut grpc = self.grpc().await?;
        let mut request = Request::new(messages);
        *request.metadata_mut() = metadata;
        let answer = grpc.streaming(request, PathAndQuery::from_static(path), Protobuf::default()).await?;
        Ok(answer.into_inner())
    }

    async fn grpc(&self) -> Result<Grpc<SessionRequests>, Status> {
        let mut grpc = Grpc::with_origin(self.requests.clone(), Uri::from_static("http://localhost"));
        grpc.ready().await.map_err(|_| Status::unavailable("the client has closed its session"))?;
        Ok(grpc)
    }
}

/// Sends HTTP requests to the client, for tonic.
#[derive(Clone)]
struct SessionRequests(SendRequest<Body>);

impl tower_service::Service<HttpRequest<Body>> for SessionRequests {
    type Response = HttpResponse<Incoming>;
    type Error = hyper::Error;
    type Future = Pin<Box<dyn Future<Output = hyper::Result<HttpResponse<Incoming>>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<hyper::Result<()>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: HttpRequest<Body>) -> Self::Future {
        Box::pin(self.0.send_request(request))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_session_is_found_until_its_connection_ends() {
        let sessions = Arc::new(ClientSessions::new());
        // The wait starts before the session exists.
        let waiting = tokio::spawn({
            let sessions = Arc::clone(&sessions);
            async move { sessions.get("a").await.map(|s| s.offers("/x.Y/z")) }
        });
        let (near, far) = tokio::io::duplex(1 << 16);
        let serving = tokio::spawn({
            let sessions = Arc::clone(&sessions);
            async move { sessions.serve("a".to_owned(), ["/X.Y/Z".to_owned()], near).await }
        });
        assert!(waiting.await.unwrap().unwrap());
        let (second, _client) = tokio::io::duplex(1 << 16);
        assert!(sessions.serve("a".to_owned(), [], second).await.unwrap_err().contains("exists"));
        // It is not an error if a connection ends before the session begins.
        let (near, client) = tokio::io::duplex(1 << 16);
        drop(client);
        assert_eq!(sessions.serve("b".to_owned(), [], near).await, Ok(()));
        drop(far);
        serving.await.unwrap().unwrap();
        assert!(sessions.open.borrow().is_empty());
    }
}

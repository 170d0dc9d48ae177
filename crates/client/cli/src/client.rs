//! Client of the Engine API over Unix sockets, TCP, TLS or SSH. This module handles HTTP and does not interpret the
//! requests.
//!
//! The size of responses that are read completely is limited. Streams and raw connections are passed on in chunks.

mod body;
pub mod connect;
mod error;
mod login;
mod ssh;
pub mod stream;
mod tls;

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::SendRequest;
use hyper::{Method, Request, Response, header};
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use skep_types::reason::Reason;
use tokio::sync::Semaphore;

use crate::log;
pub(crate) use body::{Counted, Written, written};
pub use connect::DaemonAddress;
pub use error::{ClientError, ErrorStyle, NO_LEADER, RequestRefusal};
pub(crate) use login::SharedLogin;
pub use login::socket_directory;
pub use ssh::SshAddress;
pub use stream::{RawConnection, ResponseStream};
pub use tls::ClientTls;

/// Maximum size of a response; the largest ones are backups.
const MAX_ANSWER: usize = 1 << 30;
/// Timeout of a request; the slowest ones wait for a container to stop.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Max age of an idle connection that is used again. The daemon closes idle connections after 30 seconds, which a command that waits
/// for another program notices too late.
const MAX_IDLE: Duration = Duration::from_secs(15);
/// Maximum number of attempts to update an object that the swarm modifies at the same time. The swarm records only a
/// few states, each of them once.
pub const MAX_ATTEMPTS: u32 = 5;
/// Max idle connections, and max simultaneous requests over a shared SSH login. OpenSSH's server permits ten sessions for each login.
/// The others are left for streams, and for sessions that are just ending.
const MAX_CONNECTIONS: usize = 4;

type RequestSender = SendRequest<UnsyncBoxBody<Bytes, std::io::Error>>;
/// Open connections without a request, each with the time of its last one.
type IdleConnections = Arc<Mutex<Vec<(RequestSender, tokio::time::Instant)>>>;

/// Client of a daemon's API.
#[derive(Clone)]
pub struct Client {
    endpoint: Arc<DaemonAddress>,
    /// Prefix of every path, such as `/v1.50`.
    prefix: String,
    timeout: Option<Duration>,
    headers: Vec<(String, String)>,
    /// Program whose error texts are used.
    program: ErrorStyle,
    /// Connections for the next requests, if connections are reused.
    idle: Option<IdleConnections>,
    /// Turns of requests, if their number is limited.
    turns: Option<Arc<Semaphore>>,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client")
            .field("endpoint", &self.endpoint.to_string())
            .field("prefix", &self.prefix)
            .finish_non_exhaustive()
    }
}

/// Method, path and headers of a request.
struct RequestHead<'a> {
    method: &'a str,
    path: &'a str,
    kind: &'a str,
    headers: &'a [(&'a str, &'a str)],
}

impl Client {
    /// Creates a client for a Unix socket that opens a connection for each request and limits requests to one minute.
    #[must_use]
    pub fn unix(socket: &Path) -> Self {
        Self {
            endpoint: Arc::new(DaemonAddress::Unix(socket.to_owned())),
            prefix: String::new(),
            timeout: Some(TIMEOUT),
            headers: Vec::new(),
            program: ErrorStyle::Docker,
            idle: None,
            turns: None,
        }
    }

    /// Creates a client for commands: no timeout, and one connection for consecutive requests.
    #[must_use]
    pub fn new(endpoint: DaemonAddress, headers: Vec<(String, String)>, program: ErrorStyle) -> Self {
        let idle = Some(Arc::default());
        let shares_login = matches!(&endpoint, DaemonAddress::Ssh(address) if address.shares_login());
        let turns = shares_login.then(|| Arc::new(Semaphore::new(MAX_CONNECTIONS)));
        Self { endpoint: Arc::new(endpoint), prefix: String::new(), timeout: None, headers, program, idle, turns }
    }

    /// Returns a client for a version of the API, such as `1.50`.
    #[must_use]
    pub fn at_version(&self, version: &str) -> Self {
        Self { prefix: format!("/v{version}"), ..self.clone() }
    }

    /// Returns an error text of the daemon in the words of this program: Docker's text, or without gRPC's prefixes and with Skep's name in
    /// the commands that it suggests.
    #[must_use]
    pub fn own_commands(&self, text: &str) -> String {
        match self.program {
            ErrorStyle::Docker => text.to_owned(),
            ErrorStyle::Skep => error::with_own_commands(&error::without_rpc(text)),
        }
    }

    /// Returns the daemon's address as a URL.
    #[must_use]
    pub fn host(&self) -> String {
        self.endpoint.to_string()
    }

    /// True if a new connection may need a new login.
    pub(crate) fn logs_in(&self) -> bool {
        matches!(*self.endpoint, DaemonAddress::Ssh(_))
    }

    /// Sends a request with an optional JSON body and returns the JSON response, or null if the response is empty.
    ///
    /// # Errors
    /// Fails if the daemon cannot be reached or returns an error.
    pub async fn call(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Value, ClientError> {
        self.call_with(method, path, &[], body).await
    }

    /// Sends a request like [`Client::call`] with additional headers.
    ///
    /// # Errors
    /// Fails as [`Client::call`] does.
    pub async fn call_with(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: Option<&Value>,
    ) -> Result<Value, ClientError> {
        let bytes = body.map(|b| Bytes::from(b.to_string())).unwrap_or_default();
        let kind = if body.is_some() { "application/json" } else { "text/plain" };
        let answer = self.send_and_read(RequestHead { method, path, kind, headers }, bytes).await?;
        if answer.is_empty() {
            return Ok(Value::Null);
        }
        Ok(serde_json::from_slice(&answer).unwrap_or_else(|_| Value::String(String::from_utf8_lossy(&answer).into_owned())))
    }

    /// Sends a GET request and returns the response as text.
    ///
    /// # Errors
    /// Fails as [`Client::call`] does.
    pub async fn text(&self, path: &str) -> Result<String, ClientError> {
        let answer =
            self.send_and_read(RequestHead { method: "GET", path, kind: "text/plain", headers: &[] }, Bytes::new()).await?;
        Ok(String::from_utf8_lossy(&answer).into_owned())
    }

    /// Uploads an archive and returns the response as text.
    ///
    /// # Errors
    /// Fails as [`Client::call`] does.
    pub async fn upload(&self, path: &str, bytes: Bytes) -> Result<String, ClientError> {
        let answer =
            self.send_and_read(RequestHead { method: "POST", path, kind: "application/x-tar", headers: &[] }, bytes).await?;
        Ok(String::from_utf8_lossy(&answer).into_owned())
    }

    /// Sends a request with a binary body and returns the body of the response.
    ///
    /// # Errors
    /// Fails as [`Client::call`] does.
    pub async fn exchange(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: Bytes,
    ) -> Result<Bytes, ClientError> {
        self.send_and_read(RequestHead { method, path, kind: "application/octet-stream", headers }, body).await
    }

    /// Sends a request without a body and returns the streamed response.
    ///
    /// # Errors
    /// Fails as [`Client::call`] does.
    pub async fn open(&self, method: &str, path: &str, headers: &[(&str, &str)]) -> Result<ResponseStream, ClientError> {
        let response = self.request(RequestHead { method, path, kind: "text/plain", headers }, full(Bytes::new())).await?.0;
        Ok(ResponseStream::new(response, self.source(method, path)))
    }

    /// Sends a JSON body and returns the streamed response.
    ///
    /// # Errors
    /// Fails as [`Client::call`] does.
    pub async fn start(&self, path: &str, body: &Value) -> Result<ResponseStream, ClientError> {
        let head = RequestHead { method: "POST", path, kind: "application/json", headers: &[] };
        let response = self.request(head, full(Bytes::from(body.to_string()))).await?.0;
        Ok(ResponseStream::new(response, self.source("POST", path)))
    }

    /// Uploads an archive from a reader and returns the streamed response.
    ///
    /// # Errors
    /// Fails as [`Client::call`] does.
    pub async fn send_from(
        &self,
        path: &str,
        reader: impl tokio::io::AsyncRead + Send + Unpin + 'static,
    ) -> Result<ResponseStream, ClientError> {
        self.send_with(path, &[], reader).await
    }

    /// Uploads an archive like [`Client::send_from`] with additional headers.
    ///
    /// # Errors
    /// Fails as [`Client::call`] does.
    pub async fn send_with(
        &self,
        path: &str,
        headers: &[(&str, &str)],
        reader: impl tokio::io::AsyncRead + Send + Unpin + 'static,
    ) -> Result<ResponseStream, ClientError> {
        let head = RequestHead { method: "POST", path, kind: "application/x-tar", headers };
        let response = self.request(head, body::from_reader(reader)).await?.0;
        Ok(ResponseStream::new(response, self.source("POST", path)))
    }

    /// Uploads an archive from a reader and ignores the body of the response.
    ///
    /// # Errors
    /// Fails as [`Client::call`] does.
    pub async fn upload_from(
        &self,
        method: &str,
        path: &str,
        reader: impl tokio::io::AsyncRead + Send + Unpin + 'static,
    ) -> Result<(), ClientError> {
        let head = RequestHead { method, path, kind: "application/x-tar", headers: &[] };
        let (response, _) = self.request(head, body::from_reader(reader)).await?;
        let read = Limited::new(response.into_body(), MAX_ANSWER).collect().await;
        read.map(drop).map_err(|e| self.source(method, path).error(&e.to_string()))
    }

    /// Sends a request and returns one header of the response.
    ///
    /// # Errors
    /// Fails as [`Client::call`] does.
    pub async fn header(&self, method: &str, path: &str, name: &str) -> Result<Option<String>, ClientError> {
        let head = RequestHead { method, path, kind: "text/plain", headers: &[] };
        let (response, _) = self.request(head, full(Bytes::new())).await?;
        Ok(response.headers().get(name).and_then(|v| v.to_str().ok()).map(str::to_owned))
    }

    /// Sends a request and upgrades its connection to a raw stream, for attach and exec.
    ///
    /// # Errors
    /// Fails as [`Client::call`] does, or if the daemon does not upgrade the connection.
    pub async fn hijack(&self, path: &str, body: Option<&Value>) -> Result<RawConnection, ClientError> {
        let bytes = body.map(|b| Bytes::from(b.to_string())).unwrap_or_default();
        let kind = if body.is_some() { "application/json" } else { "text/plain" };
        let headers = [("Connection", "Upgrade"), ("Upgrade", "tcp")];
        let head = RequestHead { method: "POST", path, kind, headers: &headers };
        let (response, _) = self.request(head, full(bytes)).await?;
        let multiplexed = response
            .headers()
            .get(header::CONTENT_TYPE)
            .and_then(|t| t.to_str().ok())
            .is_some_and(|t| t == "application/vnd.docker.multiplexed-stream");
        let fail = self.source("POST", path);
        let upgraded = hyper::upgrade::on(response).await.map_err(|e| fail.error(&e.to_string()))?;
        Ok(RawConnection { io: TokioIo::new(upgraded), multiplexed })
    }

    /// Opens a raw connection to the daemon, for `system dial-stdio`.
    ///
    /// # Errors
    /// Fails if the daemon cannot be reached.
    pub async fn dial(&self) -> Result<Box<dyn connect::Io>, ClientError> {
        self.endpoint.connect().await.map_err(|e| self.unreachable(&e))
    }

    /// Returns the newest API version that the daemon supports, or an empty string if the daemon does not report it.
    ///
    /// # Errors
    /// Fails as [`Client::call`] does.
    pub async fn ping(&self) -> Result<String, ClientError> {
        let (response, sender) = self
            .request(RequestHead { method: "GET", path: "/_ping", kind: "text/plain", headers: &[] }, full(Bytes::new()))
            .await?;
        let version = response.headers().get("Api-Version").and_then(|v| v.to_str().ok()).unwrap_or_default().to_owned();
        let read = Limited::new(response.into_body(), MAX_ANSWER).collect().await;
        read.map_err(|e| self.source("GET", "/_ping").error(&e.to_string()))?;
        self.keep_connection(sender);
        Ok(version)
    }

    /// Keeps a connection for the next request.
    fn keep_connection(&self, sender: RequestSender) {
        if let Some(idle) = &self.idle
            && let Ok(mut idle) = idle.lock()
        {
            idle.retain(|(_, since)| since.elapsed() < MAX_IDLE);
            if idle.len() < MAX_CONNECTIONS {
                idle.push((sender, tokio::time::Instant::now()));
            }
        }
    }

    fn unreachable(&self, e: &std::io::Error) -> ClientError {
        let denied = e.kind() == std::io::ErrorKind::PermissionDenied;
        ClientError::Unreachable { socket: self.endpoint.to_string(), cause: e.to_string(), denied, program: self.program }
    }

    fn source(&self, method: &str, path: &str) -> stream::RequestSource {
        stream::RequestSource { operation: format!("{method} {path}").trim().to_owned(), socket: self.endpoint.to_string() }
    }

    async fn sender(&self) -> Result<RequestSender, ClientError> {
        let kept = || self.idle.as_ref()?.lock().ok()?.pop();
        while let Some((mut sender, since)) = kept() {
            if since.elapsed() < MAX_IDLE && sender.ready().await.is_ok() {
                return Ok(sender);
            }
        }
        let stream = self.endpoint.connect().await.map_err(|e| self.unreachable(&e))?;
        let (sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
            .await
            .map_err(|e| self.source("connect", "").error(&e.to_string()))?;
        // This task ends when the sender and the response have been dropped.
        tokio::spawn(connection.with_upgrades());
        Ok(sender)
    }

    /// Sends a request. A response with an error status is returned as an error.
    async fn request(
        &self,
        head: RequestHead<'_>,
        body: UnsyncBoxBody<Bytes, std::io::Error>,
    ) -> Result<(Response<Incoming>, RequestSender), ClientError> {
        let source = self.source(head.method, head.path);
        let fail = |cause: String| source.error(&cause);
        let mut sender = self.sender().await?;
        let method = Method::from_bytes(head.method.as_bytes()).map_err(|e| fail(e.to_string()))?;
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{}{}", self.prefix, head.path))
            .header(header::HOST, "docker")
            .header(header::USER_AGENT, concat!("skep/", env!("CARGO_PKG_VERSION")))
            .header(header::CONTENT_TYPE, head.kind);
        for (name, value) in &self.headers {
            request = request.header(name, value);
        }
        for (name, value) in head.headers {
            request = request.header(*name, *value);
        }
        let request = request.body(body).map_err(|e| fail(e.to_string()))?;
        let begin = Instant::now();
        let response = sender.send_request(request).await.map_err(|e| match &*self.endpoint {
            DaemonAddress::Ssh(address) if e.is_parse() => fail(address.explain_other_output()),
            _ => fail(with_causes(&e)),
        })?;
        let status = response.status().as_u16();
        let duration = begin.elapsed();
        log::debug(format_args!("{} {}{}: status {status} after {duration:.1?}", head.method, self.prefix, head.path));
        if status < 400 {
            return Ok((response, sender));
        }
        let bytes = Limited::new(response.into_body(), MAX_ANSWER).collect().await.map_err(|e| fail(e.to_string()))?.to_bytes();
        let mut body: Value = serde_json::from_slice(&bytes).unwrap_or_default();
        let message =
            body["message"].as_str().map_or_else(|| String::from_utf8_lossy(&bytes).trim_end().to_owned(), str::to_owned);
        let reason = body
            .get_mut("reason")
            .and_then(|reason| serde_json::from_value(reason.take()).ok())
            .or_else(|| Reason::of_docker(&message));
        Err(ClientError::Refused { status, message: self.own_commands(&message), reason })
    }

    async fn send_and_read(&self, head: RequestHead<'_>, body: Bytes) -> Result<Bytes, ClientError> {
        let source = self.source(head.method, head.path);
        let _turn = match &self.turns {
            // The semaphore is never closed.
            Some(turns) => turns.acquire().await.ok(),
            None => None,
        };
        let exchange = async {
            let (response, sender) = self.request(head, full(body)).await?;
            let read = Limited::new(response.into_body(), MAX_ANSWER).collect().await;
            let bytes = read.map_err(|e| source.error(&e.to_string()))?.to_bytes();
            self.keep_connection(sender);
            Ok(bytes)
        };
        match self.timeout {
            None => exchange.await,
            Some(timeout) => match tokio::time::timeout(timeout, exchange).await {
                Ok(done) => done,
                Err(_) => Err(source.error("no response within 60 s")),
            },
        }
    }
}

fn full(bytes: Bytes) -> UnsyncBoxBody<Bytes, std::io::Error> {
    Full::new(bytes).map_err(|never| match never {}).boxed_unsync()
}

/// Returns an error and its causes as one text.
fn with_causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(e) = cause {
        text += &format!(": {e}");
        cause = e.source();
    }
    text
}

/// Percent-encodes text for a path or a query: everything except letters, digits and `.-_~`.
#[must_use]
pub fn escape(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

/// Appends a query string; pairs with an empty value are omitted.
#[must_use]
pub fn query(path: &str, pairs: &[(&str, &str)]) -> String {
    let given: Vec<String> = pairs.iter().filter(|(_, v)| !v.is_empty()).map(|(k, v)| format!("{k}={}", escape(v))).collect();
    if given.is_empty() { path.to_owned() } else { format!("{path}?{}", given.join("&")) }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};

    use super::*;

    #[test]
    fn query_values_are_percent_encoded() {
        assert_eq!(
            query("/tasks", &[("filters", "{\"a\":[\"b c\"]}"), ("x", "")]),
            "/tasks?filters=%7B%22a%22%3A%5B%22b%20c%22%5D%7D"
        );
        assert_eq!(query("/x", &[]), "/x");
        assert_eq!(escape("10.0.0.1:2377"), "10.0.0.1%3A2377");
    }

    #[tokio::test(start_paused = true)]
    async fn connections_are_used_again_only_while_the_daemon_keeps_them() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("s");
        let listener = std::os::unix::net::UnixListener::bind(&path).unwrap();
        // Answers each request with the number of its connection.
        std::thread::spawn(move || {
            for (number, stream) in listener.incoming().flatten().enumerate() {
                std::thread::spawn(move || {
                    let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
                    while lines.any(|line| line.is_empty()) {
                        write!(&stream, "HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n{number}").unwrap();
                    }
                });
            }
        });
        let client = Client::new(DaemonAddress::Unix(path), Vec::new(), ErrorStyle::Skep);
        for expected in ["0", "0"] {
            assert_eq!(client.text("/").await.unwrap(), expected);
        }
        tokio::time::advance(MAX_IDLE).await;
        assert_eq!(client.text("/").await.unwrap(), "1");
    }
}

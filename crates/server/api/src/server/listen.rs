//! Sockets that serve the API: unix sockets, TCP with or without TLS, and those that systemd has created.

use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Request, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use rustix::fs::Mode;
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType, sockopt};
use serde_json::json;
use skep_engine_api::AgentConnection;
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::Semaphore;

use super::authorize::{self, ClientIdentity};
use super::link_names::escape_name;
use super::tls::{self, ServerTls};
use super::{client, framing, http2};
use crate::ApiState;
use crate::boundary::BoundaryStream;
use crate::error::{ApiError, Handled};
use crate::own::drain::SharedBody;
use crate::requests::Requests;
use crate::version::{self, API_VERSION, FieldsOf};

/// Max connections per socket. Further connections wait in the kernel's queue.
const MAX_CONNECTIONS: usize = 4096;
/// Idle time after which the kernel checks whether a TCP client still exists.
const KEEPALIVE: Duration = Duration::from_secs(15);
/// Clients that wait in the kernel's queue. The kernel's own limit, usually the same, also applies.
const BACKLOG: i32 = 4096;
/// Interval for checking that the file of a unix socket exists.
const FILE_CHECK: Duration = Duration::from_secs(5);
/// Delay before another attempt to create it.
const FILE_RETRY: Duration = Duration::from_secs(60);
/// Time that a client has to send its request headers.
const HEAD_LIMIT: Duration = Duration::from_secs(30);

/// Creating a socket failed.
#[derive(Debug, thiserror::Error)]
#[error("listen on {address}")]
pub struct ListenError {
    address: String,
    #[source]
    cause: std::io::Error,
}

#[derive(Debug)]
enum ListeningSocket {
    Unix(UnixListener),
    Tcp(TcpListener, Option<ServerTls>),
}

/// A connection before the TLS handshake.
enum Accepted {
    Unix(UnixStream),
    Tcp(TcpStream, Option<ServerTls>),
}

impl ListeningSocket {
    async fn accept(&self) -> std::io::Result<Accepted> {
        match self {
            Self::Unix(socket) => Ok(Accepted::Unix(socket.accept().await?.0)),
            Self::Tcp(socket, tls) => {
                let (stream, _) = socket.accept().await?;
                // Errors mean that the client has already disconnected, which reading reports.
                let _ = stream.set_nodelay(true);
                let _ = sockopt::set_tcp_keepidle(&stream, KEEPALIVE);
                let _ = sockopt::set_socket_keepalive(&stream, true);
                Ok(Accepted::Tcp(stream, tls.clone()))
            }
        }
    }
}

/// A listening socket.
#[derive(Debug)]
pub struct Listener {
    socket: ListeningSocket,
    /// A unix socket that this process has created. It is removed on drop.
    file: Option<SocketFile>,
}

/// The file of a unix socket.
#[derive(Debug)]
struct SocketFile {
    path: PathBuf,
    group: Option<u32>,
}

impl SocketFile {
    /// Creates the socket with mode 0660.
    fn bind(&self) -> std::io::Result<UnixListener> {
        let Self { path, group } = self;
        if let Some(parent) = path.parent() {
            std::fs::create_dir_all(parent)?;
        }
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket = rustix::net::socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
        // The file gets the mode of the socket, so that other users cannot connect before the group is set.
        rustix::fs::fchmod(&socket, Mode::RUSR | Mode::WUSR)?;
        rustix::net::bind(&socket, &SocketAddrUnix::new(path)?)?;
        rustix::net::listen(&socket, BACKLOG)?;
        std::os::unix::fs::chown(path, Some(0), Some(group.unwrap_or(0)))?;
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o660))?;
        UnixListener::from_std(socket.into())
    }

    /// Completes when the file was deleted, for example together with everything in `/run`.
    async fn deleted(&self) {
        while self.path.exists() {
            tokio::time::sleep(FILE_CHECK).await;
        }
    }
}

impl Listener {
    /// Creates a unix socket with mode 0660, owned by root and the given group, or root's group. Replaces the socket of
    /// a daemon that no longer runs.
    ///
    /// # Errors
    /// Fails if the path cannot be used or another daemon is listening on it.
    pub fn bind(path: &Path, group: Option<u32>) -> Result<Self, ListenError> {
        let fail = |cause| ListenError { address: path.display().to_string(), cause };
        if std::os::unix::net::UnixStream::connect(path).is_ok() {
            return Err(fail(std::io::Error::new(std::io::ErrorKind::AddrInUse, "another daemon is listening on this socket")));
        }
        match std::fs::remove_file(path) {
            Err(e) if e.kind() != std::io::ErrorKind::NotFound => return Err(fail(e)),
            _ => {}
        }
        let file = SocketFile { path: path.to_owned(), group };
        let socket = file.bind().map_err(fail)?;
        Ok(Self { socket: ListeningSocket::Unix(socket), file: Some(file) })
    }

    /// Waits for a client. Creates the socket again if its file is deleted.
    async fn accept(&mut self) -> std::io::Result<Accepted> {
        loop {
            let Some(file) = &self.file else { return self.socket.accept().await };
            tokio::select! {
                accepted = self.socket.accept() => return accepted,
                () = file.deleted() => {}
            }
            match file.bind() {
                Ok(socket) => {
                    tracing::warn!(socket = %file.path.display(), "API socket was deleted: created again");
                    self.socket = ListeningSocket::Unix(socket);
                }
                Err(e) => {
                    tracing::warn!(socket = %file.path.display(), error = %e, "API socket was deleted and cannot be created again");
                    tokio::time::sleep(FILE_RETRY).await;
                }
            }
        }
    }

    /// Creates a TCP socket on `HOST:PORT`, or on all addresses for `:PORT`.
    ///
    /// # Errors
    /// Fails if the address does not exist on this host or is in use.
    pub fn bind_tcp(address: &str, tls: Option<ServerTls>) -> Result<Self, ListenError> {
        let bound = match address.strip_prefix(':') {
            // Hosts without IPv6 have only the second one.
            Some(port) => std::net::TcpListener::bind(format!("[::]:{port}"))
                .or_else(|_| std::net::TcpListener::bind(format!("0.0.0.0:{port}"))),
            None => std::net::TcpListener::bind(address),
        };
        bound.and_then(|s| Self::tcp(s, tls)).map_err(|cause| ListenError { address: address.to_owned(), cause })
    }

    fn tcp(socket: std::net::TcpListener, tls: Option<ServerTls>) -> std::io::Result<Self> {
        socket.set_nonblocking(true)?;
        Ok(Self { socket: ListeningSocket::Tcp(TcpListener::from_std(socket)?, tls), file: None })
    }

    /// Uses a listening socket that another process has created. `name` describes it in errors, and `protect` returns
    /// the TLS settings if it is a TCP socket.
    ///
    /// # Errors
    /// Fails if the descriptor is not a socket, and with the reason of `protect`.
    pub fn inherit(
        name: &str,
        socket: OwnedFd,
        protect: impl FnOnce() -> Result<Option<ServerTls>, String>,
    ) -> Result<Self, ListenError> {
        let unix = std::os::unix::net::UnixListener::from(socket);
        let taken = || {
            if unix.local_addr().is_ok() {
                unix.set_nonblocking(true)?;
                return Ok(Self { socket: ListeningSocket::Unix(UnixListener::from_std(unix)?), file: None });
            }
            let tcp = std::net::TcpListener::from(OwnedFd::from(unix));
            tcp.local_addr()?;
            Self::tcp(tcp, protect().map_err(std::io::Error::other)?)
        };
        taken().map_err(|cause| ListenError { address: name.to_owned(), cause })
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let Some(file) = &self.file {
            // It may already have been removed.
            let _ = std::fs::remove_file(&file.path);
        }
    }
}

/// Serves the API until the task is dropped.
pub async fn serve(mut listener: Listener, app: ApiState) {
    let router = app.router();
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        // The semaphore is never closed.
        let Ok(permit) = Arc::clone(&permits).acquire_owned().await else { return };
        let accepted = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(e) => {
                // Probably out of file descriptors. Wait until some are free.
                tracing::warn!(error = %e, "accepting an API connection failed");
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            }
        };
        let router = router.clone();
        let app = app.clone();
        tokio::spawn(async move {
            match accepted {
                Accepted::Unix(stream) => {
                    serve_client(BoundaryStream::new(stream), router, app, ClientIdentity::default()).await;
                }
                Accepted::Tcp(stream, None) => serve_client(stream, router, app, ClientIdentity::tcp()).await,
                Accepted::Tcp(stream, Some(tls)) => {
                    let address = stream.peer_addr().map(|a| a.to_string()).unwrap_or_default();
                    match tls.accept(stream).await {
                        Ok(stream) => {
                            let peer = tls::peer(&stream);
                            serve_client(stream, router, app, peer).await;
                        }
                        Err(e) => tracing::info!(client = address, error = %e, "TLS handshake failed"),
                    }
                }
            }
            drop(permit);
        });
    }
}

/// Serves a client of a socket until the connection closes.
pub(crate) async fn serve_client<I: AgentConnection + 'static>(io: I, router: Router, app: ApiState, peer: ClientIdentity) {
    let mut io = erased(io).completing();
    match tokio::time::timeout(HEAD_LIMIT, io.speaks_http2()).await {
        Ok(Ok(true)) => http2::serve(io, router, app, peer).await,
        Ok(Ok(false)) => serve_requests(io, router, app, peer).await,
        Ok(Err(error)) => tracing::debug!(%error, "connection ended"),
        Err(_) => tracing::debug!("a client sent no request"),
    }
}

/// Serves one connection until it closes.
pub(crate) async fn serve_connection<I: AgentConnection + 'static>(io: I, router: Router, app: ApiState, peer: ClientIdentity) {
    serve_requests(erased(io), router, app, peer).await;
}

/// Hides the type of a connection, so that the servers for HTTP are compiled once.
fn erased(io: impl AgentConnection + 'static) -> Requests<Box<dyn AgentConnection>> {
    Requests::new(Box::new(io))
}

async fn serve_requests(io: Requests<Box<dyn AgentConnection>>, router: Router, app: ApiState, peer: ClientIdentity) {
    let (peer, upgrade) = (Arc::new(peer), io.upgrade());
    let service = hyper::service::service_fn(move |request: Request<hyper::body::Incoming>| {
        let router = router.clone();
        let app = app.clone();
        let peer = Arc::clone(&peer);
        let upgrade = Arc::clone(&upgrade);
        async move {
            let is_upgrade = request.headers().contains_key(header::UPGRADE);
            let response = answer(router, app, &peer, request).await;
            if is_upgrade {
                upgrade.decide(response.status() == StatusCode::SWITCHING_PROTOCOLS);
            }
            Ok::<_, std::convert::Infallible>(response)
        }
    });
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_LIMIT)
        .serve_connection(TokioIo::new(io), service)
        .with_upgrades()
        .await;
    if let Err(e) = served {
        tracing::debug!(error = %e, "connection ended");
    }
}

/// Executes a request if the authorization plugins allow it. `path` is the path with the API version.
async fn execute(mut router: Router, app: &ApiState, peer: &ClientIdentity, path: &str, request: Request<Body>) -> Handled {
    use tower_service::Service;
    let route = request.uri().path().to_owned();
    app.cluster.check_route(&route)?;
    let (request, review) = authorize::request(&*app.authorizer, peer, (path, &route), request).await?;
    let client = client::name(peer, request.headers());
    let response = match client::on_behalf(client, router.call(request)).await {
        Ok(response) => response,
        Err(never) => match never {},
    };
    match review {
        Some(review) => Ok(authorize::response(&*app.authorizer, review, response).await),
        None => Ok(response),
    }
}

/// Executes a request and completes the headers of its response.
pub(crate) async fn answer(
    router: Router,
    app: ApiState,
    peer: &ClientIdentity,
    request: Request<hyper::body::Incoming>,
) -> Response {
    // A client that waits for "100 Continue" has not started to send its body.
    let is_waiting = request.headers().contains_key(header::EXPECT);
    let (parts, body) = request.into_parts();
    let body = SharedBody::new(body);
    let mut request = Request::from_parts(parts, Body::new(body.clone()));
    // Omit the trailing slash, which plugins might not expect.
    let path = format!("/{}", request.uri().path().trim_matches('/'));
    let done = match too_large(request.headers()) {
        Some(response) => Ok(response),
        None => match rewrite(&mut request) {
            Ok(()) => execute(router, &app, peer, &path, request).await,
            Err(failure) => Err(failure),
        },
    };
    let mut response = done.unwrap_or_else(IntoResponse::into_response);
    if !is_waiting && (response.status().is_client_error() || response.status().is_server_error()) {
        body.drain().await;
    }
    let headers = response.headers_mut();
    if let Ok(version) = HeaderValue::from_str(&format!("{}.{}", API_VERSION.0, API_VERSION.1)) {
        headers.insert("Api-Version", version);
    }
    headers.insert("Ostype", HeaderValue::from_static("linux"));
    headers.insert("Docker-Experimental", HeaderValue::from_static("false"));
    headers.insert("Server", HeaderValue::from_static(concat!("Docker/", env!("CARGO_PKG_VERSION"), " (linux)")));
    response
}

/// Returns the response to a request whose head is too large.
fn too_large(headers: &HeaderMap) -> Option<Response> {
    let text = match headers.get(framing::REFUSED)?.as_bytes() {
        b"414" => (StatusCode::URI_TOO_LONG, "the path and the query of the request are too long: send at most 65,000 bytes"),
        _ => (StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "the headers of the request are too large: send at most 400 KiB"),
    };
    Some((text.0, Json(json!({"message": text.1}))).into_response())
}

/// Removes the version from the path and stores it as an extension of the request.
fn rewrite(request: &mut Request<Body>) -> Result<(), ApiError> {
    let (version, path) = version::split(request.uri().path())?;
    let fields = FieldsOf::request(request.uri().path(), version);
    // Docker ignores a trailing slash.
    let path = if path == "/" { path } else { path.trim_end_matches('/') };
    let path = escape_name(request.method(), path);
    let target = request.uri().query().map_or_else(|| path.to_string(), |query| format!("{path}?{query}"));
    let uri: Uri = target.parse().map_err(|e| ApiError::invalid(format!("invalid path: {e}")))?;
    *request.uri_mut() = uri;
    request.extensions_mut().insert(version);
    request.extensions_mut().insert(fields);
    Ok(())
}

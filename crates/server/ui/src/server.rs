//! Accepts connections, checks each request, and answers it with a file, the session, or through the proxy.

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use http_body_util::{BodyExt, Either, Full, Limited};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, COOKIE, HeaderMap, HeaderValue, LOCATION, SEC_WEBSOCKET_PROTOCOL, SET_COOKIE, UPGRADE};
use hyper::server::conn::http1;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use serde_json::{Value, json};
use skep_types::sync::lock;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::attempts::Attempts;
use crate::headers::{ResponseKind, protect};
use crate::proxy::{KEY_HEADER, Proxy};
use crate::{
    Backend, BrowserSession, BrowserSessions, Hosts, LinkError, ProxyStream, SessionCredentials, SessionKey, files, guard,
};

/// Max connections. A browser uses six for requests and one for each WebSocket.
const MAX_CONNECTIONS: usize = 512;
/// Time that a client has to send its request headers.
const HEAD_LIMIT: Duration = Duration::from_secs(30);
/// Max size of the request that starts a session. It contains one key.
const MAX_SESSION_REQUEST: usize = 4 << 10;
/// Prefix of the WebSocket protocol that contains the page key, because browsers cannot add headers to a WebSocket.
const KEY_PROTOCOL: &str = "skep.key.";
/// Next step for a user without a session.
const NEW_LINK: &str = "get a new link with `skep ui`";

/// Body of a response: in memory, or from the API.
pub(crate) type Content = Either<Full<Bytes>, Incoming>;

pub(crate) fn full(bytes: Bytes) -> Content {
    Either::Left(Full::new(bytes))
}

/// Returns an error in the format of the Engine API.
pub(crate) fn message(status: StatusCode, text: &str) -> Response<Content> {
    json_response(status, &json!({"message": text}))
}

fn json_response(status: StatusCode, value: &Value) -> Response<Content> {
    let mut response = Response::new(full(Bytes::from(value.to_string())));
    *response.status_mut() = status;
    protect(response.headers_mut(), ResponseKind::Data);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// Formats a time in RFC 3339 format.
fn rfc3339(time: SystemTime) -> String {
    let nanos = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
    skep_units::date::rfc3339(nanos.try_into().unwrap_or(0))
}

/// Interval at which the session of an open connection is checked, so that streams end with it.
const SESSION_CHECK: Duration = Duration::from_millis(if cfg!(test) { 20 } else { 5000 });

/// Client of a connection.
#[derive(Clone)]
struct BrowserConnection {
    address: IpAddr,
    /// Credentials of the latest request.
    credentials: Arc<Mutex<Option<SessionCredentials>>>,
    /// Counts the connection, also after an upgrade.
    _permit: Arc<OwnedSemaphorePermit>,
}

/// The page at one address.
pub struct Site {
    hosts: Hosts,
    is_secure: bool,
    cookie: String,
    sessions: Arc<dyn BrowserSessions>,
    proxy: Proxy,
    attempts: Mutex<Attempts>,
}

impl std::fmt::Debug for Site {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Site").field("hosts", &self.hosts).finish_non_exhaustive()
    }
}

impl Site {
    /// Creates the page for a port. `is_secure` is set if browsers connect with TLS.
    #[must_use]
    pub fn new(
        port: u16,
        hosts: Hosts,
        is_secure: bool,
        sessions: Arc<dyn BrowserSessions>,
        backend: Arc<dyn Backend>,
    ) -> Arc<Self> {
        // Cookies of a host apply to all its ports, so each server needs its own name.
        let cookie = if is_secure { format!("__Host-skep-{port}") } else { format!("skep-{port}") };
        Arc::new(Self { hosts, is_secure, cookie, sessions, proxy: Proxy::new(backend), attempts: Mutex::default() })
    }

    async fn answer(self: &Arc<Self>, client: BrowserConnection, request: Request<Incoming>) -> Response<Content> {
        let host = match guard::host(request.headers(), &self.hosts) {
            Ok(host) => host,
            Err(text) => return message(StatusCode::MISDIRECTED_REQUEST, &text),
        };
        let scheme = if self.is_secure { "https" } else { "http" };
        let is_upgrade = request.headers().contains_key(UPGRADE);
        if let Err(text) = guard::origin(request.headers(), scheme, host, is_upgrade) {
            return message(StatusCode::FORBIDDEN, &text);
        }
        match request.uri().path() {
            "/" | "/ui" => redirect(),
            "/ui/session" => self.session(&client, request).await,
            path => match path.strip_prefix("/ui/") {
                Some(rest) if matches!(*request.method(), Method::GET | Method::HEAD) => files::answer(rest, request.headers()),
                Some(_) => message(StatusCode::METHOD_NOT_ALLOWED, "files of the page can only be read"),
                None => self.api(client, request).await,
            },
        }
    }

    /// Forwards a request to the API if it has a session.
    async fn api(self: &Arc<Self>, client: BrowserConnection, mut request: Request<Incoming>) -> Response<Content> {
        let credentials = self.credentials(request.headers_mut());
        let Some(credentials) = credentials else { return no_session() };
        let Some(session) = self.sessions.find(&credentials).await else { return no_session() };
        *lock(&client.credentials) = Some(credentials);
        self.proxy.forward(&session, request, Arc::clone(self).session_end(client)).await
    }

    /// Waits until the session of a connection has ended.
    async fn session_end(self: Arc<Self>, client: BrowserConnection) {
        loop {
            tokio::time::sleep(SESSION_CHECK).await;
            let latest = lock(&client.credentials).clone();
            if let Some(credentials) = latest
                && self.sessions.find(&credentials).await.is_none()
            {
                return;
            }
        }
    }

    /// Returns the cookie and the page key. Removes the key from the list of WebSocket protocols.
    fn credentials(&self, headers: &mut HeaderMap) -> Option<SessionCredentials> {
        let cookies = headers.get_all(COOKIE).iter().filter_map(|v| v.to_str().ok()).flat_map(|v| v.split(';'));
        let mut named = cookies.filter_map(|cookie| cookie.trim().strip_prefix(self.cookie.as_str())?.strip_prefix('='));
        let cookie = named.next().map(SessionKey::given);
        let page = match headers.get(KEY_HEADER) {
            Some(key) => key.to_str().ok().map(SessionKey::given),
            None => take_protocol_key(headers),
        };
        Some(SessionCredentials { cookie: cookie?, page: page? })
    }

    async fn session(&self, client: &BrowserConnection, mut request: Request<Incoming>) -> Response<Content> {
        if request.method() == Method::POST {
            return self.open(client, request).await;
        }
        let Some(credentials) = self.credentials(request.headers_mut()) else { return no_session() };
        let Some(session) = self.sessions.find(&credentials).await else { return no_session() };
        match *request.method() {
            Method::GET => json_response(StatusCode::OK, &describe(&credentials, &session)),
            Method::DELETE => match self.sessions.close(&credentials).await {
                Ok(()) => {
                    let mut response = message(StatusCode::OK, "the session has ended");
                    self.set_cookie(response.headers_mut(), "", Some(Duration::ZERO));
                    response
                }
                Err(text) => message(StatusCode::SERVICE_UNAVAILABLE, &text),
            },
            _ => message(StatusCode::METHOD_NOT_ALLOWED, "a session supports POST, GET and DELETE"),
        }
    }

    /// Exchanges the key of a link for a session.
    async fn open(&self, client: &BrowserConnection, request: Request<Incoming>) -> Response<Content> {
        let attempts = || lock(&self.attempts);
        if !attempts().allows(client.address, Instant::now()) {
            return message(StatusCode::TOO_MANY_REQUESTS, "too many attempts with invalid links: wait a minute");
        }
        let body = Limited::new(request.into_body(), MAX_SESSION_REQUEST).collect().await;
        let value: Value = body.ok().and_then(|body| serde_json::from_slice(&body.to_bytes()).ok()).unwrap_or_default();
        let Some(key) = value["Key"].as_str() else {
            return message(StatusCode::BAD_REQUEST, "a session needs the key of a link: {\"Key\": \"…\"}");
        };
        match self.sessions.open(&SessionKey::given(key), client.address).await {
            Ok((credentials, session)) => {
                tracing::info!(client = %client.address.to_canonical(), role = session.role.as_str(), "session of the web page started");
                let left = session.until.map(|end| end.duration_since(SystemTime::now()).unwrap_or_default());
                let mut response = json_response(StatusCode::OK, &describe(&credentials, &session));
                self.set_cookie(response.headers_mut(), credentials.cookie.reveal(), left);
                response
            }
            Err(LinkError::Invalid) => {
                attempts().failed(client.address, Instant::now());
                tracing::info!(client = %client.address.to_canonical(), "link to the web page refused: it was used or is too old");
                message(StatusCode::UNAUTHORIZED, &format!("this link was used or is too old: {NEW_LINK}"))
            }
            Err(LinkError::Unavailable(text)) => message(StatusCode::SERVICE_UNAVAILABLE, &text),
        }
    }

    fn set_cookie(&self, headers: &mut HeaderMap, value: &str, lifetime: Option<Duration>) {
        let secure = if self.is_secure { "; Secure" } else { "" };
        let age = lifetime.map_or_else(String::new, |time| format!("; Max-Age={}", time.as_secs()));
        let text = format!("{}={value}; Path=/; HttpOnly; SameSite=Strict{secure}{age}", self.cookie);
        // Keys and numbers are always valid.
        if let Ok(value) = HeaderValue::from_str(&text) {
            headers.insert(SET_COOKIE, value);
        }
    }
}

/// Removes the page key from the protocols that a browser offers for a WebSocket, and returns it.
fn take_protocol_key(headers: &mut HeaderMap) -> Option<SessionKey> {
    let offered = headers.get_all(SEC_WEBSOCKET_PROTOCOL).iter().filter_map(|v| v.to_str().ok());
    let offered: Vec<&str> = offered.flat_map(|v| v.split(',')).map(str::trim).collect();
    let key = offered.iter().find_map(|name| name.strip_prefix(KEY_PROTOCOL)).map(SessionKey::given);
    let others: Vec<&str> = offered.into_iter().filter(|name| !name.starts_with(KEY_PROTOCOL)).collect();
    let others = HeaderValue::from_str(&others.join(", ")).ok().filter(|value| !value.is_empty());
    headers.remove(SEC_WEBSOCKET_PROTOCOL);
    if let Some(others) = others {
        headers.insert(SEC_WEBSOCKET_PROTOCOL, others);
    }
    key
}

fn describe(credentials: &SessionCredentials, session: &BrowserSession) -> Value {
    json!({"Key": credentials.page.reveal(), "Role": session.role.as_str(), "Until": session.until.map(rfc3339)})
}

fn no_session() -> Response<Content> {
    message(StatusCode::UNAUTHORIZED, &format!("this browser has no session: {NEW_LINK}"))
}

fn redirect() -> Response<Content> {
    let mut response = message(StatusCode::FOUND, "the page is at /ui/");
    response.headers_mut().insert(LOCATION, HeaderValue::from_static("/ui/"));
    response
}

async fn serve_connection(site: Arc<Site>, io: impl ProxyStream + 'static, client: BrowserConnection) {
    let ended = Arc::clone(&site).session_end(client.clone());
    let service = hyper::service::service_fn(move |request: Request<Incoming>| {
        let (site, client) = (Arc::clone(&site), client.clone());
        async move { Ok::<_, Infallible>(site.answer(client, request).await) }
    });
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_LIMIT)
        .serve_connection(TokioIo::new(io), service)
        .with_upgrades();
    tokio::select! {
        served = served => if let Err(e) = served {
            tracing::debug!(error = %e, "connection to the web page ended");
        },
        () = ended => {}
    }
}

/// Serves the page until the future is dropped. `handshake` prepares each connection, for example with TLS; it returns `None`
/// for a connection that it has refused.
pub async fn serve<H, F, S>(listener: TcpListener, site: Arc<Site>, handshake: H)
where
    H: Fn(TcpStream) -> F,
    F: Future<Output = Option<S>> + Send + 'static,
    S: ProxyStream + 'static,
{
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        // The semaphore is never closed.
        let Ok(permit) = Arc::clone(&permits).acquire_owned().await else { return };
        let (stream, address) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(e) => {
                // Probably out of file descriptors. Wait until some are free.
                tracing::warn!(error = %e, "accepting a connection to the web page failed");
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            }
        };
        // Errors mean that the client has already disconnected, which reading reports.
        let _ = stream.set_nodelay(true);
        let client = BrowserConnection { address: address.ip(), credentials: Arc::default(), _permit: Arc::new(permit) };
        let (site, prepared) = (Arc::clone(&site), handshake(stream));
        tokio::spawn(async move {
            if let Some(io) = prepared.await {
                serve_connection(site, io, client).await;
            }
        });
    }
}

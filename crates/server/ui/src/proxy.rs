//! Forwards requests to the Engine API, including endless streams and upgraded connections.
//!
//! If the browser disconnects, the request or stream is dropped, which closes the connection to the API. So calls that wait for
//! or follow something also end there.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{CONNECTION, COOKIE, HOST, HeaderMap, HeaderName, HeaderValue, ORIGIN, REFERER, SET_COOKIE, UPGRADE};
use hyper::upgrade::OnUpgrade;
use hyper::{Request, Response, StatusCode, Version};
use hyper_util::rt::TokioIo;
use skep_types::sync::lock;
use tokio::io::{AsyncWriteExt, copy, copy_bidirectional, split};
use tokio::time::Instant;

use crate::headers::{ResponseKind, protect};
use crate::server::{Content, message};
use crate::{Backend, BrowserSession};

/// Max idle connections that are kept. Opening one takes a second through `ssh`. Browsers use six at the same time.
const MAX_IDLE: usize = 8;
/// Time after which an idle connection is no longer used. It is shorter than the limit of the daemon, which would otherwise
/// close the connection while it is used.
const IDLE_TIME: Duration = Duration::from_secs(20);

/// Headers that apply to one connection only.
const CONNECTION_HEADERS: [&str; 8] = [
    "connection",
    "keep-alive",
    "proxy-connection",
    "proxy-authenticate",
    "proxy-authorization",
    "te",
    "transfer-encoding",
    "upgrade",
];
/// Header with the page key.
pub(crate) const KEY_HEADER: &str = "x-skep-key";

/// The API identifies a session by its connection, so each session has its own.
struct Idle {
    session: BrowserSession,
    since: Instant,
    sender: SendRequest<Incoming>,
}

/// Connections to the API.
pub(crate) struct Proxy {
    backend: Arc<dyn Backend>,
    idle: Mutex<Vec<Idle>>,
}

fn remove_connection_headers(headers: &mut HeaderMap) {
    for name in CONNECTION_HEADERS {
        headers.remove(name);
    }
}

/// Removes the headers that only this server needs, so that the API and its authorization plugins never see a key.
fn clean_request(headers: &mut HeaderMap) {
    remove_connection_headers(headers);
    for name in [COOKIE, ORIGIN, REFERER, HeaderName::from_static(KEY_HEADER)] {
        headers.remove(name);
    }
    headers.insert(HOST, HeaderValue::from_static("docker"));
}

fn clean_response(headers: &mut HeaderMap) {
    remove_connection_headers(headers);
    headers.remove(SET_COOKIE);
    let foreign: Vec<HeaderName> = headers.keys().filter(|n| n.as_str().starts_with("access-control-")).cloned().collect();
    for name in foreign {
        headers.remove(name);
    }
    protect(headers, ResponseKind::Data);
}

impl Proxy {
    pub(crate) fn new(backend: Arc<dyn Backend>) -> Self {
        Self { backend, idle: Mutex::default() }
    }

    fn take_idle(&self, session: &BrowserSession) -> Option<SendRequest<Incoming>> {
        let mut idle = lock(&self.idle);
        idle.retain(|one| !one.sender.is_closed() && one.since.elapsed() < IDLE_TIME);
        let found = idle.iter().position(|one| one.session == *session && one.sender.is_ready())?;
        Some(idle.swap_remove(found).sender)
    }

    /// Keeps a connection, which becomes ready when the browser has received the complete response.
    fn keep(&self, session: BrowserSession, sender: SendRequest<Incoming>) {
        let mut idle = lock(&self.idle);
        if idle.len() >= MAX_IDLE {
            idle.remove(0);
        }
        idle.push(Idle { session, since: Instant::now(), sender });
    }

    async fn connect(&self, session: &BrowserSession) -> Result<SendRequest<Incoming>, String> {
        let io = self.backend.connect(session).await?;
        let (sender, connection) = handshake(TokioIo::new(io)).await.map_err(|e| format!("connect to the daemon: {e}"))?;
        // The task ends when the sender and the response have been dropped.
        tokio::spawn(connection.with_upgrades());
        Ok(sender)
    }

    async fn send(&self, session: &BrowserSession, mut request: Request<Incoming>) -> Result<Response<Incoming>, String> {
        loop {
            let (mut sender, is_new) = match self.take_idle(session) {
                Some(sender) => (sender, false),
                None => (self.connect(session).await?, true),
            };
            match sender.try_send_request(request).await {
                Ok(response) => {
                    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
                        self.keep(session.clone(), sender);
                    }
                    return Ok(response);
                }
                // The API closed the idle connection before the request was sent.
                Err(mut e) => match e.take_message() {
                    Some(unsent) if !is_new => request = unsent,
                    _ => return Err(format!("the daemon has closed the connection: {}", e.into_error())),
                },
            }
        }
    }

    /// Forwards a request of a session. An upgraded connection is closed when `ended` completes.
    pub(crate) async fn forward(
        &self,
        session: &BrowserSession,
        mut request: Request<Incoming>,
        ended: impl Future<Output = ()> + Send + 'static,
    ) -> Response<Content> {
        let upgrade = request.headers().get(UPGRADE).cloned();
        let browser = upgrade.is_some().then(|| hyper::upgrade::on(&mut request));
        let (mut parts, body) = request.into_parts();
        clean_request(&mut parts.headers);
        let is_websocket = upgrade.as_ref().is_some_and(|name| name.as_bytes().eq_ignore_ascii_case(b"websocket"));
        if let Some(name) = upgrade {
            parts.headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
            parts.headers.insert(UPGRADE, name);
        }
        let target = parts.uri.path_and_query().map_or("/", |target| target.as_str());
        let mut request = Request::new(body);
        match target.parse() {
            Ok(uri) => *request.uri_mut() = uri,
            Err(e) => return message(StatusCode::BAD_REQUEST, &format!("invalid path: {e}")),
        }
        *request.method_mut() = parts.method;
        *request.headers_mut() = parts.headers;
        let mut response = match self.send(session, request).await {
            Ok(response) => response,
            Err(text) => return message(StatusCode::BAD_GATEWAY, &text),
        };
        // Some streams of the API end with the connection (HTTP/1.0). Here, they are divided into chunks.
        *response.version_mut() = Version::HTTP_11;
        let accepted = response.headers().get(UPGRADE).cloned();
        clean_response(response.headers_mut());
        if let (StatusCode::SWITCHING_PROTOCOLS, Some(browser), Some(name)) = (response.status(), browser, accepted) {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("Upgrade"));
            response.headers_mut().insert(UPGRADE, name);
            let api = hyper::upgrade::on(&mut response);
            tokio::spawn(async move {
                tokio::select! {
                    () = carry(browser, api, is_websocket) => {}
                    () = ended => {}
                }
            });
        }
        response.map(Content::Right)
    }
}

/// Copies data between two upgraded connections until they end.
async fn carry(browser: OnUpgrade, api: OnUpgrade, is_websocket: bool) {
    let (Ok(browser), Ok(api)) = tokio::join!(browser, api) else { return };
    let (mut browser, mut api) = (TokioIo::new(browser), TokioIo::new(api));
    if !is_websocket {
        // Each direction may end before the other, such as the input of a process. Errors mean that one side is gone.
        let _ = copy_bidirectional(&mut browser, &mut api).await;
        return;
    }
    let (mut from_browser, mut to_browser) = split(browser);
    let (mut from_api, mut to_api) = split(api);
    let receive = async {
        let _ = copy(&mut from_api, &mut to_browser).await;
        let _ = to_browser.shutdown().await;
    };
    // A browser that closes its side does not read any more.
    tokio::select! {
        _ = copy(&mut from_browser, &mut to_api) => {}
        () = receive => {}
    }
}

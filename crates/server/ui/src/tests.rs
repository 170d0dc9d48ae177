//! Tests of the server as a browser uses it, with an API that answers with the request it received.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

use crate::{
    Backend, BrowserSession, BrowserSessions, Hosts, LinkError, LocalSessions, ProxyStream, SessionCredentials, SessionKey,
    SessionRole, Site, serve,
};

/// An API that answers each request with its own head. `GET /stream` never ends, and upgrades echo.
#[derive(Default)]
struct Api {
    connections: AtomicUsize,
    /// Session of each connection.
    users: Mutex<Vec<String>>,
    /// Notified when the client of an endless stream disconnects.
    ended: Arc<Notify>,
}

async fn read_head(io: &mut DuplexStream) -> Option<String> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(io.read_u8().await.ok()?);
    }
    String::from_utf8(head).ok()
}

async fn serve_api(mut io: DuplexStream, ended: Arc<Notify>) {
    while let Some(head) = read_head(&mut io).await {
        if head.starts_with("GET /stream") || head.starts_with("GET /silent") {
            if head.starts_with("GET /stream") {
                let _ = io.write_all(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nfirst\r\n").await;
            }
            let _ = io.read_u8().await;
            ended.notify_one();
            return;
        }
        if head.contains("upgrade: websocket") {
            let answer = format!("HTTP/1.1 101 Switching\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n{head}");
            let _ = io.write_all(answer.as_bytes()).await;
            let _ = io.read_u8().await;
            ended.notify_one();
            return;
        }
        let answer = format!("HTTP/1.1 200 OK\r\nSet-Cookie: a=b\r\nContent-Length: {}\r\n\r\n{head}", head.len());
        let _ = io.write_all(answer.as_bytes()).await;
    }
}

#[async_trait]
impl Backend for Api {
    async fn connect(&self, session: &BrowserSession) -> Result<Box<dyn ProxyStream>, String> {
        self.connections.fetch_add(1, Ordering::Relaxed);
        self.users.lock().unwrap().push(session.id.clone());
        let (near, far) = tokio::io::duplex(1 << 16);
        tokio::spawn(serve_api(far, Arc::clone(&self.ended)));
        Ok(Box::new(near))
    }
}

/// A server with its API, and the credentials of a session.
struct Page {
    address: SocketAddr,
    api: Arc<Api>,
    sessions: Arc<LocalSessions>,
    cookie: String,
    key: String,
}

impl Page {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (api, sessions) = (Arc::new(Api::default()), Arc::new(LocalSessions::default()));
        let (backend, store): (Arc<dyn Backend>, Arc<dyn crate::BrowserSessions>) = (api.clone(), sessions.clone());
        let site = Site::new(address.port(), Hosts::Local(address.port()), false, store, backend);
        tokio::spawn(serve(listener, site, |stream| std::future::ready(Some(stream))));
        let mut page = Self { address, api, sessions, cookie: String::new(), key: String::new() };
        let link = page.sessions.create_link().unwrap();
        let answer = page.open(link.reveal()).await;
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
        let value = |start: &str, end: char| answer.split_once(start).unwrap().1.split(end).next().unwrap().to_owned();
        (page.cookie, page.key) = (value("set-cookie: ", ';'), value("\"Key\":\"", '"'));
        page
    }

    /// Sends a request and returns the beginning of the response.
    async fn begin(&self, request: &str) -> (TcpStream, String) {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = vec![0; 1 << 16];
        let n = stream.read(&mut answer).await.unwrap();
        (stream, String::from_utf8_lossy(&answer[..n]).into_owned())
    }

    /// Sends a request and returns the complete response.
    async fn send(&self, line: &str, headers: &[String], body: &str) -> String {
        let host = if headers.iter().any(|h| h.starts_with("Host:")) { String::new() } else { self.host() + "\r\n" };
        let headers: String = headers.iter().map(|h| format!("{h}\r\n")).collect();
        let length = body.len();
        let request = format!("{line} HTTP/1.1\r\n{host}{headers}Content-Length: {length}\r\nConnection: close\r\n\r\n{body}");
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await.unwrap();
        String::from_utf8_lossy(&answer).into_owned()
    }

    async fn open(&self, key: &str) -> String {
        self.send("POST /ui/session", &[], &format!("{{\"Key\": \"{key}\"}}")).await
    }

    fn host(&self) -> String {
        format!("Host: {}", self.address)
    }

    fn credentials(&self) -> [String; 2] {
        [format!("Cookie: {}", self.cookie), format!("X-Skep-Key: {}", self.key)]
    }

    /// Status of a request to the API with these headers.
    async fn status(&self, headers: &[String]) -> String {
        self.send("GET /services", headers, "").await.split(' ').nth(1).unwrap_or_default().to_owned()
    }
}

#[tokio::test]
async fn request_needs_cookie_and_page_key() {
    let page = Page::start().await;
    let [cookie, key] = page.credentials();
    assert_eq!(page.status(&[cookie.clone(), key.clone()]).await, "200");
    assert_eq!(page.status(&[]).await, "401");
    assert_eq!(page.status(std::slice::from_ref(&cookie)).await, "401", "no page key");
    assert_eq!(page.status(std::slice::from_ref(&key)).await, "401", "no cookie");
    assert_eq!(page.status(&[cookie.clone(), format!("{key}x")]).await, "401", "wrong page key");
    assert!(page.send("DELETE /ui/session", &[cookie.clone(), key.clone()], "").await.contains("Max-Age=0"));
    assert_eq!(page.status(&[cookie, key]).await, "401", "the session has ended");
}

#[tokio::test]
async fn requests_for_other_hosts_and_from_other_pages_are_refused() {
    let page = Page::start().await;
    let [cookie, key] = page.credentials();
    let with = |header: String| [cookie.clone(), key.clone(), header];
    let port = page.address.port();
    assert_eq!(page.status(&with(format!("Host: localhost:{port}"))).await, "200");
    assert_eq!(page.status(&with(format!("Host: evil.example:{port}"))).await, "421");
    assert_eq!(page.status(&with(format!("Origin: http://127.0.0.1:{port}"))).await, "200");
    assert_eq!(page.status(&with(format!("Origin: http://127.0.0.1:{}", port ^ 1))).await, "403");
    let page_of_other_host = page.send("GET /ui/", &["Host: evil.example".to_owned()], "").await;
    assert!(page_of_other_host.starts_with("HTTP/1.1 421"), "{page_of_other_host}");
}

#[tokio::test]
async fn invalid_links_are_refused_and_limited() {
    let page = Page::start().await;
    let link = page.sessions.create_link().unwrap();
    assert!(page.open(link.reveal()).await.starts_with("HTTP/1.1 200"));
    assert!(page.open(link.reveal()).await.starts_with("HTTP/1.1 401"), "used twice");
    assert!(page.send("POST /ui/session", &[], "nonsense").await.starts_with("HTTP/1.1 400"));
    for _ in 0..30 {
        page.open("wrong").await;
    }
    let link = page.sessions.create_link().unwrap();
    assert!(page.open(link.reveal()).await.starts_with("HTTP/1.1 429"));
}

#[tokio::test]
async fn api_never_sees_credentials_and_its_connection_is_reused() {
    let page = Page::start().await;
    let headers = page.credentials();
    let answer = page.send("GET /services?a=b", &headers, "").await;
    let (head, seen) = answer.split_once("\r\n\r\n").unwrap();
    assert!(seen.starts_with("GET /services?a=b HTTP/1.1"), "{seen}");
    for hidden in [page.cookie.as_str(), page.key.as_str(), "cookie", "x-skep-key"] {
        assert!(!seen.contains(hidden), "{hidden}: {seen}");
    }
    assert!(head.contains("cache-control: no-store") && head.contains("frame-ancestors 'none'"), "{head}");
    assert!(!head.contains("a=b"), "cookies of the API: {head}");
    page.send("GET /tasks", &headers, "").await;
    assert_eq!(page.api.connections.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn calls_end_when_the_browser_disconnects() {
    let page = Page::start().await;
    let [cookie, key] = page.credentials();
    let request = |path: &str| format!("GET {path} HTTP/1.1\r\n{}\r\n{cookie}\r\n{key}\r\n\r\n", page.host());
    let (stream, answer) = page.begin(&request("/stream")).await;
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    drop(stream);
    page.api.ended.notified().await;
    let mut stream = TcpStream::connect(page.address).await.unwrap();
    stream.write_all(request("/silent").as_bytes()).await.unwrap();
    while page.api.connections.load(Ordering::Relaxed) < 2 {
        tokio::task::yield_now().await;
    }
    drop(stream);
    page.api.ended.notified().await;
}

#[tokio::test]
async fn websocket_carries_its_key_as_a_protocol() {
    let page = Page::start().await;
    let request = |protocols: &str, origin: &str| {
        format!(
            "GET /skep/v1/watch HTTP/1.1\r\n{}\r\nCookie: {}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n{origin}\
             Sec-WebSocket-Protocol: {protocols}\r\n\r\n",
            page.host(),
            page.cookie
        )
    };
    let origin = format!("Origin: http://{}\r\n", page.address);
    let protocols = format!("skep, skep.key.{}", page.key);
    assert!(page.begin(&request(&protocols, "")).await.1.starts_with("HTTP/1.1 403"), "no origin");
    assert!(page.begin(&request("skep", &origin)).await.1.starts_with("HTTP/1.1 401"), "no key");
    let (mut stream, mut answer) = page.begin(&request(&protocols, &origin)).await;
    assert!(answer.starts_with("HTTP/1.1 101"), "{answer}");
    while !answer.ends_with("\r\n\r\n") || answer.matches("\r\n\r\n").count() < 2 {
        answer.push(char::from(stream.read_u8().await.unwrap()));
    }
    assert!(answer.contains("sec-websocket-protocol: skep\r\n") && !answer.contains(&page.key), "{answer}");
    drop(stream);
    page.api.ended.notified().await;
}

#[tokio::test]
async fn streams_end_with_their_session() {
    let page = Page::start().await;
    let [cookie, key] = page.credentials();
    let request = format!("GET /stream HTTP/1.1\r\n{}\r\n{cookie}\r\n{key}\r\n\r\n", page.host());
    let (mut stream, _) = page.begin(&request).await;
    page.send("DELETE /ui/session", &[cookie, key], "").await;
    page.api.ended.notified().await;
    let mut rest = Vec::new();
    // The connection is closed in the middle of the response.
    let _ = stream.read_to_end(&mut rest).await;
}

#[test]
fn keys_are_hidden_in_debug_output() {
    let credentials = crate::SessionCredentials::random().unwrap();
    let shown = format!("{credentials:?}");
    assert!(!shown.contains(credentials.page.reveal()) && !shown.contains(credentials.cookie.reveal()), "{shown}");
}

/// Sessions whose page key is their identity.
struct Team;

#[async_trait]
impl BrowserSessions for Team {
    async fn open(&self, _: &SessionKey, _: std::net::IpAddr) -> Result<(SessionCredentials, BrowserSession), LinkError> {
        Err(LinkError::Invalid)
    }

    async fn find(&self, credentials: &SessionCredentials) -> Option<BrowserSession> {
        Some(BrowserSession { id: credentials.page.reveal().to_owned(), role: SessionRole::Admin, until: None })
    }

    async fn close(&self, _: &SessionCredentials) -> Result<(), String> {
        Ok(())
    }
}

#[tokio::test]
async fn connection_to_the_api_belongs_to_one_session() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let api = Arc::new(Api::default());
    let site = Site::new(address.port(), Hosts::Local(address.port()), false, Arc::new(Team), api.clone());
    tokio::spawn(serve(listener, site, |stream| std::future::ready(Some(stream))));
    for user in ["ann", "bob", "ann"] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let cookie = format!("Cookie: skep-{}=x", address.port());
        let head = format!("Host: {address}\r\n{cookie}\r\nX-Skep-Key: {user}\r\nConnection: close");
        stream.write_all(format!("GET /services HTTP/1.1\r\n{head}\r\n\r\n").as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    }
    assert_eq!(*api.users.lock().unwrap(), ["ann", "bob"]);
}

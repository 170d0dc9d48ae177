//! A running entry, its clients and its tasks.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper::header::{CONNECTION, HOST, UPGRADE};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode, Version};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::{CertificateDer, ServerName};
use skep_types::dataplane::IngressBackend;
use skep_types::entry::{BackendProtocol, ChallengeAnswer, EntryCertificate, EntryView, Route, Rules};
use skep_types::file::Bytes as FileBytes;
use skep_types::{FileId, NodeId, TaskId};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::server::Server;
use crate::threads::Threads;

/// How a task answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Behaviour {
    /// Describes the request and returns its body.
    Echo,
    /// The same over HTTP/2.
    EchoHttp2,
    /// Returns each piece of the body over HTTP/2 as soon as it arrives.
    EchoStream,
    /// Counts the bytes of the body.
    Count,
    /// Sends a second piece only after [`TestTask::proceed`].
    Stream,
    /// Reads requests and never answers.
    Silent,
    /// Returns the bytes of a WebSocket.
    Upgrade,
    /// Closes each connection without an answer when its first request arrives.
    CloseFirst,
    /// Answers the first request of each connection, and closes the connection when the second one arrives.
    CloseSecond,
}

/// A program that accepts requests on a port of its own.
pub(super) struct TestTask {
    address: SocketAddr,
    state: Arc<TaskState>,
}

#[derive(Default)]
struct TaskState {
    requests: AtomicUsize,
    closed: AtomicUsize,
    received: Arc<AtomicU64>,
    proceed: Notify,
}

impl TestTask {
    pub(super) async fn start(name: &'static str, behaviour: Behaviour) -> Self {
        Self::listen(name, behaviour, ([127, 0, 0, 1], 0).into()).await
    }

    /// Starts a task of the same service: with the same port, at another address.
    pub(super) async fn beside(other: &Self, name: &'static str, behaviour: Behaviour) -> Self {
        Self::listen(name, behaviour, ([127, 0, 0, 2], other.address.port()).into()).await
    }

    async fn listen(name: &'static str, behaviour: Behaviour, address: SocketAddr) -> Self {
        let listener = TcpListener::bind(address).await.unwrap();
        let (address, state) = (listener.local_addr().unwrap(), Arc::<TaskState>::default());
        let shared = Arc::clone(&state);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(name, behaviour, stream, Arc::clone(&shared)));
            }
        });
        Self { address, state }
    }

    /// Returns a task whose connections the test serves itself.
    pub(super) async fn manual() -> (Self, TcpListener) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        (Self { address: listener.local_addr().unwrap(), state: Arc::default() }, listener)
    }

    /// Returns a task that refuses connections.
    pub(super) async fn refusing() -> Self {
        // The socket reserves the port, but does not listen.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = socket.local_addr().unwrap();
        tokio::spawn(async move {
            let _reserved = socket;
            std::future::pending::<()>().await;
        });
        Self { address, state: Arc::default() }
    }

    pub(super) fn requests(&self) -> usize {
        self.state.requests.load(Ordering::Relaxed)
    }

    pub(super) fn closed(&self) -> usize {
        self.state.closed.load(Ordering::Relaxed)
    }

    /// Returns the number of bytes that have arrived, with [`Behaviour::Count`].
    pub(super) fn received(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.state.received)
    }

    pub(super) fn proceed(&self) {
        self.state.proceed.notify_one();
    }
}

async fn serve(name: &'static str, behaviour: Behaviour, mut stream: TcpStream, state: Arc<TaskState>) {
    match behaviour {
        Behaviour::CloseFirst | Behaviour::CloseSecond => {
            if behaviour == Behaviour::CloseSecond {
                read_head(&mut stream).await;
                stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok").await.unwrap();
            }
            if read_head(&mut stream).await {
                state.closed.fetch_add(1, Ordering::Relaxed);
            }
        }
        Behaviour::Stream => {
            read_head(&mut stream).await;
            stream.write_all(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nfirst\r\n").await.unwrap();
            state.proceed.notified().await;
            stream.write_all(b"4\r\nlast\r\n0\r\n\r\n").await.unwrap();
            read_head(&mut stream).await;
        }
        Behaviour::Silent => while read_head(&mut stream).await {},
        Behaviour::EchoStream => {
            let service =
                service_fn(async |request: Request<Incoming>| Ok::<_, Infallible>(Response::new(request.into_body())));
            let builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            let _ = builder.serve_connection(TokioIo::new(stream), service).await;
        }
        Behaviour::Count => {
            let service = service_fn(move |request| count(request, Arc::clone(&state)));
            let _ = hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service).await;
        }
        Behaviour::EchoHttp2 => {
            let service = service_fn(move |request| echo(name, request, Arc::clone(&state)));
            let builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            let _ = builder.serve_connection(TokioIo::new(stream), service).await;
        }
        Behaviour::Echo | Behaviour::Upgrade => {
            let service = service_fn(move |request| echo(name, request, Arc::clone(&state)));
            let builder = hyper::server::conn::http1::Builder::new();
            let _ = builder.serve_connection(TokioIo::new(stream), service).with_upgrades().await;
        }
    }
}

/// Reads the headers of a request. Returns false if the connection ends first.
pub(super) async fn read_head(stream: &mut TcpStream) -> bool {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        match stream.read_u8().await {
            Ok(byte) => head.push(byte),
            Err(_) => return false,
        }
    }
    true
}

async fn count(mut request: Request<Incoming>, state: Arc<TaskState>) -> Result<Response<Full<Bytes>>, Infallible> {
    while let Some(frame) = request.frame().await {
        let length = frame.unwrap().into_data().map_or(0, |data| data.len());
        state.received.fetch_add(length as u64, Ordering::Relaxed);
    }
    Ok(Response::default())
}

async fn echo(name: &str, mut request: Request<Incoming>, state: Arc<TaskState>) -> Result<Response<Full<Bytes>>, Infallible> {
    state.requests.fetch_add(1, Ordering::Relaxed);
    if let Some(protocol) = request.headers().get(UPGRADE).cloned() {
        let upgraded = hyper::upgrade::on(&mut request);
        tokio::spawn(async move {
            let (mut reader, mut writer) = tokio::io::split(TokioIo::new(upgraded.await.unwrap()));
            let _ = tokio::io::copy(&mut reader, &mut writer).await;
        });
        let response = Response::builder().status(StatusCode::SWITCHING_PROTOCOLS);
        return Ok(response.header(CONNECTION, "upgrade").header(UPGRADE, protocol).body(Full::default()).unwrap());
    }
    let header = |name: &str| request.headers().get(name).map(|v| v.to_str().unwrap().to_owned()).unwrap_or_default();
    let start = format!(
        "{name} {} {} host={} for={} proto={} body=",
        request.method(),
        request.uri().path_and_query().unwrap(),
        header("host"),
        header("x-forwarded-for"),
        header("x-forwarded-proto")
    );
    let body = request.into_body().collect().await.unwrap().to_bytes();
    Ok(Response::new(Full::from([start.as_bytes(), &body].concat())))
}

/// An entry that listens on free ports.
pub(super) struct Entry {
    pub(super) server: Arc<Server>,
    pub(super) plain: SocketAddr,
    encrypted: SocketAddr,
    pub(super) view: EntryView,
    files: BTreeMap<FileId, FileBytes>,
    roots: RootCertStore,
}

impl Entry {
    pub(super) async fn start() -> Self {
        let server = Server::new(Threads::current()).unwrap();
        let mut addresses = Vec::new();
        for is_encrypted in [false, true] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            addresses.push(listener.local_addr().unwrap());
            tokio::spawn(Arc::clone(&server).accept(listener, is_encrypted));
        }
        let (view, files, roots) = (EntryView::default(), BTreeMap::new(), RootCertStore::empty());
        Self { server, plain: addresses[0], encrypted: addresses[1], view, files, roots }
    }

    fn apply(&self) {
        self.server.serving.apply(self.view.clone(), &self.files);
        assert_eq!(self.server.serving.current().rejected, Vec::<String>::new());
    }

    /// Removes all routes.
    pub(super) fn clear(&mut self) {
        self.view.routes = [].into();
        self.apply();
    }

    pub(super) fn certificate(&mut self, id: u128, name: &str) {
        let (pem, root) = certificate(name);
        self.roots.add(root).unwrap();
        self.view.certificates.put(EntryCertificate { names: vec![name.to_owned()], file: FileId(id) });
        self.files.insert(FileId(id), pem);
        self.apply();
    }

    pub(super) fn answer(&mut self, token: &str, answer: &str) {
        self.view.answers.push(ChallengeAnswer { token: token.to_owned(), answer: answer.to_owned() });
        self.apply();
    }

    pub(super) fn route(&mut self, host: &str, path: &str, tasks: &[&TestTask]) {
        self.put(route(host, path, tasks, BackendProtocol::Http));
    }

    pub(super) fn put(&mut self, route: Route) {
        self.view.routes.put(route);
        self.apply();
    }

    /// Adds a route with rules for its requests.
    pub(super) fn route_with(&mut self, host: &str, path: &str, tasks: &[&TestTask], rules: Rules) {
        self.put(Route { rules, ..route(host, path, tasks, BackendProtocol::Http) });
    }

    /// Replaces all routes by one for `/`.
    pub(super) fn replace(&mut self, host: &str, tasks: &[&TestTask], rules: Rules) {
        self.view.routes = [Route { rules, ..route(host, "/", tasks, BackendProtocol::Http) }].into();
        self.apply();
    }

    /// Trusts proxies with the address of the test's clients.
    pub(super) fn trust_clients(&mut self) {
        self.view.trusted_proxies = vec!["127.0.0.1/32".parse().unwrap()];
        self.apply();
    }

    pub(super) fn file(&mut self, id: u128, text: &str) {
        self.files.insert(FileId(id), text.as_bytes().to_vec().into());
    }

    pub(super) fn route_h2c(&mut self, host: &str, task: &TestTask) {
        self.put(route(host, "/", &[task], BackendProtocol::H2c));
    }

    /// Opens a connection with TLS. Fails if the entry has no valid certificate for the name.
    pub(super) async fn tls(&self, name: &str, version: Version) -> std::io::Result<TlsStream<TcpStream>> {
        connect_tls(self.encrypted, &self.roots, name, version).await
    }

    /// Sends a text to the port without encryption, and returns everything that arrives.
    pub(super) async fn raw(&self, text: &str) -> String {
        let mut stream = TcpStream::connect(self.plain).await.unwrap();
        stream.write_all(text.as_bytes()).await.unwrap();
        let mut answer = Vec::new();
        // The entry may close the connection before it has read everything.
        let _ = eventually(stream.read_to_end(&mut answer)).await;
        String::from_utf8(answer).unwrap()
    }
}

/// Opens a connection with TLS to an entry whose certificate has one of these roots.
pub(super) async fn connect_tls(
    address: SocketAddr,
    roots: &RootCertStore,
    name: &str,
    version: Version,
) -> std::io::Result<TlsStream<TcpStream>> {
    let provider = skep_tls::provider();
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let mut config = config.with_root_certificates(roots.clone()).with_no_client_auth();
    let protocol = match version {
        Version::HTTP_2 => "h2",
        Version::HTTP_10 => "http/1.0",
        _ => "http/1.1",
    };
    config.alpn_protocols = vec![protocol.into()];
    let name = ServerName::try_from(name.to_owned()).unwrap();
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    TlsConnector::from(Arc::new(config)).connect(name, stream).await
}

/// Returns a new certificate with its key as PEM, and the certificate alone.
pub(super) fn certificate(name: &str) -> (FileBytes, CertificateDer<'static>) {
    let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
    let pem = format!("{}{}", made.cert.pem(), made.signing_key.serialize_pem());
    (pem.into_bytes().into(), made.cert.der().clone())
}

pub(super) fn route(host: &str, path: &str, tasks: &[&TestTask], protocol: BackendProtocol) -> Route {
    let backend = |task: &&TestTask| {
        let std::net::IpAddr::V4(addr) = task.address.ip() else { panic!("an IPv4 address") };
        IngressBackend { addr, node: NodeId(1), task: Some(TaskId(addr.to_bits().into())) }
    };
    Route {
        host: host.to_owned(),
        path: path.to_owned(),
        service: "web".to_owned(),
        port: tasks.first().map_or(80, |task| task.address.port()),
        protocol,
        redirects: true,
        rules: Rules::default(),
        backends: tasks.iter().map(backend).collect(),
    }
}

pub(super) fn request(method: Method, uri: &str, body: impl Into<Bytes>) -> Request<Full<Bytes>> {
    Request::builder().method(method).uri(uri).body(Full::new(body.into())).unwrap()
}

pub(super) fn get(uri: &str) -> Request<Full<Bytes>> {
    request(Method::GET, uri, "")
}

/// Waits for something that a missing guard would delay forever.
pub(super) async fn eventually<T>(result: impl Future<Output = T>) -> T {
    tokio::time::timeout(std::time::Duration::from_secs(40), result).await.expect("a result")
}

/// Returns the next piece of a body as text.
pub(super) async fn next_piece(response: &mut Response<Incoming>) -> Option<String> {
    let data = response.frame().await?.unwrap().into_data().unwrap();
    Some(String::from_utf8(data.to_vec()).unwrap())
}

/// A connection to the entry.
pub(super) enum Client {
    Http1(http1::SendRequest<Full<Bytes>>),
    Http2(http2::SendRequest<Full<Bytes>>),
}

impl Client {
    /// Connects without encryption.
    pub(super) async fn plain(entry: &Entry) -> Self {
        Self::http1(TcpStream::connect(entry.plain).await.unwrap()).await
    }

    pub(super) async fn connect(entry: &Entry, name: &str, version: Version) -> Self {
        Self::try_connect(entry, name, version).await.unwrap()
    }

    /// Connects with TLS. Fails if the entry has no valid certificate for the name.
    pub(super) async fn try_connect(entry: &Entry, name: &str, version: Version) -> std::io::Result<Self> {
        Ok(Self::over(entry.tls(name, version).await?, version).await)
    }

    pub(super) async fn over(stream: TlsStream<TcpStream>, version: Version) -> Self {
        if version != Version::HTTP_2 {
            return Self::http1(stream).await;
        }
        let (sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
        tokio::spawn(connection);
        Self::Http2(sender)
    }

    pub(super) async fn http1(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Self {
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.unwrap();
        tokio::spawn(connection.with_upgrades());
        Self::Http1(sender)
    }

    /// Like [`Self::open`]. Returns `None` if the connection has ended before the request was sent.
    pub(super) async fn try_open(&mut self, mut request: Request<Full<Bytes>>) -> Option<Response<Incoming>> {
        let sent = match self {
            Self::Http1(sender) => {
                let host = request.uri().authority().unwrap().as_str().parse().unwrap();
                request.headers_mut().insert(HOST, host);
                *request.uri_mut() = request.uri().path_and_query().unwrap().as_str().parse().unwrap();
                sender.ready().await.ok()?;
                sender.try_send_request(request).await
            }
            Self::Http2(sender) => {
                sender.ready().await.ok()?;
                sender.try_send_request(request).await
            }
        };
        match sent {
            Ok(response) => Some(response),
            Err(mut error) => match error.take_message() {
                Some(_unsent) => None,
                None if follows_goodbye(error.error()) => None,
                None => panic!("a request was lost: {:?}", error.error()),
            },
        }
    }

    /// Sends a request and returns the response without waiting for its body.
    pub(super) async fn open(&mut self, mut request: Request<Full<Bytes>>) -> Response<Incoming> {
        match self {
            Self::Http1(sender) => {
                let host = request.uri().authority().unwrap().as_str().parse().unwrap();
                request.headers_mut().insert(HOST, host);
                *request.uri_mut() = request.uri().path_and_query().unwrap().as_str().parse().unwrap();
                sender.ready().await.unwrap();
                sender.send_request(request).await.unwrap()
            }
            Self::Http2(sender) => {
                sender.ready().await.unwrap();
                sender.send_request(request).await.unwrap()
            }
        }
    }

    /// Sends a request and returns the status and the whole body.
    pub(super) async fn send(&mut self, request: Request<Full<Bytes>>) -> (StatusCode, String) {
        let response = self.open(request).await;
        let status = response.status();
        let body = response.into_body().collect().await.unwrap().to_bytes();
        (status, String::from_utf8(body.to_vec()).unwrap())
    }
}

/// True for a stream after the last one of a graceful GOAWAY. The server has not processed it, so clients repeat it (RFC 9113, 6.8).
fn follows_goodbye(error: &hyper::Error) -> bool {
    let cause = std::error::Error::source(error).and_then(|cause| cause.downcast_ref::<h2::Error>());
    cause.is_some_and(|cause| cause.is_go_away() && cause.is_remote() && cause.reason() == Some(h2::Reason::NO_ERROR))
}

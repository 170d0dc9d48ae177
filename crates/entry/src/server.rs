//! Accepts the connections of clients.

use std::convert::Infallible;
use std::net::{SocketAddr, TcpStream as StdStream};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use hyper::Request;
use hyper::body::Incoming;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use rustls::ServerConfig;
use rustls::crypto::ring::{Ticketer, default_provider};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;

use crate::body::RequestBody;
use crate::client::{CheckedStream, ClientConnection, HEADERS_TIMEOUT};
use crate::proxied::ProxiedStream;
use crate::proxy::{self, Answer};
use crate::serving::Serving;
use crate::threads::Threads;
use crate::trusted::is_in;

/// Max connections of clients. Each needs up to 50 KiB, so all together stay below the memory of small servers. More clients wait
/// in the kernel's queue.
const MAX_CONNECTIONS: usize = 10_000;
/// Max size of a request's headers in bytes. Browsers send up to 16 KiB of cookies, and most servers accept less than this.
const MAX_HEADERS: usize = 64 << 10;
/// Max requests at the same time on an HTTP/2 connection. The standard advises against less (RFC 9113, 6.5.2). More would let a
/// single client start thousands of requests.
const MAX_STREAMS: u32 = 100;
/// Interval and timeout of the pings that detect lost HTTP/2 clients.
const PING: (Duration, Duration) = (Duration::from_secs(30), Duration::from_secs(15));
/// Time for the handshake of an HTTP/2 connection that was opened just before the server stops.
const HTTP2_HANDSHAKE: Duration = Duration::from_secs(1);
/// Delay after an error while accepting, for example because the process has too many open files.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// Time for current requests when the entry stops. Downloads of several minutes are common.
const STOP_LIMIT: Duration = Duration::from_secs(600);
/// Interval for closing old connections to tasks.
const CLEANING: Duration = Duration::from_secs(20);

/// The part of the entry that serves clients.
pub(crate) struct Server {
    pub(crate) serving: Arc<Serving>,
    threads: Threads,
    tls: TlsAcceptor,
    connections: Arc<Semaphore>,
    is_stopping: watch::Sender<bool>,
}

impl Server {
    /// # Errors
    /// The host has no random numbers.
    pub(crate) fn new(threads: Threads) -> Result<Arc<Self>, rustls::Error> {
        let serving = Arc::new(Serving::new());
        let versions =
            ServerConfig::builder_with_provider(Arc::new(default_provider())).with_safe_default_protocol_versions()?;
        let mut config = versions.with_no_client_auth().with_cert_resolver(Arc::clone(&serving) as _);
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        // Clients resume their sessions without any memory of the entry.
        config.ticketer = Ticketer::new()?;
        Ok(Arc::new(Self {
            serving,
            threads,
            tls: TlsAcceptor::from(Arc::new(config)),
            connections: Arc::new(Semaphore::new(MAX_CONNECTIONS)),
            is_stopping: watch::Sender::new(false),
        }))
    }

    /// Accepts connections until the server stops. Then, the listener is closed.
    pub(crate) async fn accept(self: Arc<Self>, listener: TcpListener, is_encrypted: bool) {
        let mut stopping = self.is_stopping.subscribe();
        loop {
            let next = async {
                // The semaphore is never closed.
                let permit = Arc::clone(&self.connections).acquire_owned().await.ok()?;
                Some((listener.accept().await, permit))
            };
            let accepted = tokio::select! {
                accepted = next => accepted,
                () = is_set(&mut stopping) => return,
            };
            match accepted {
                Some((Ok((stream, client)), permit)) => {
                    // The socket leaves this runtime. Without memory for that, the client is disconnected.
                    if let Ok(stream) = stream.into_std() {
                        self.threads.spawn(Arc::clone(&self).serve(stream, client, is_encrypted, permit));
                    }
                }
                _ => tokio::time::sleep(ACCEPT_RETRY).await,
            }
        }
    }

    async fn serve(self: Arc<Self>, stream: StdStream, client: SocketAddr, is_encrypted: bool, permit: OwnedSemaphorePermit) {
        let Ok(stream) = TcpStream::from_std(stream) else { return };
        // Fails only if the client is gone.
        let _ = stream.set_nodelay(true);
        let is_trusted = is_in(&self.serving.current().trusted_proxies, client.ip());
        let opened = tokio::time::timeout(HEADERS_TIMEOUT, ProxiedStream::open(stream, is_trusted));
        // An error means that the client is gone, or that its proxy sends an invalid header.
        let Ok(Ok((stream, given))) = opened.await else { return };
        let connection = ClientConnection::new(given.unwrap_or(client.ip()), is_encrypted, permit);
        if !is_encrypted {
            return self.serve_http1(stream, connection).await;
        }
        // An error means that the client is gone, or that there is no certificate for the name.
        let Ok(Ok(stream)) = tokio::time::timeout(HEADERS_TIMEOUT, self.tls.accept(stream)).await else { return };
        match stream.get_ref().1.alpn_protocol() {
            Some(b"h2") => self.serve_http2(stream, connection).await,
            _ => self.serve_http1(stream, connection).await,
        }
    }

    /// Returns the function that answers the requests of a connection.
    fn service(
        &self,
        client: &Arc<ClientConnection>,
    ) -> impl Service<Request<Incoming>, Response = Answer, Error = Infallible, Future: Send> + use<> {
        // Requests count their references here, where no other thread does.
        let shared = Arc::new((Arc::clone(&self.serving), Arc::clone(client)));
        service_fn(move |request: Request<Incoming>| {
            let (shared, request) = (Arc::clone(&shared), Box::new(request.map(RequestBody::new)));
            // hyper moves the future several times.
            Box::pin(async move { Ok(proxy::answer(&shared.0, &shared.1, request).await) })
        })
    }

    async fn serve_http1(
        self: Arc<Self>,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        client: Arc<ClientConnection>,
    ) {
        let stream = TokioIo::new(CheckedStream::new(stream, Arc::clone(&client)));
        let service = self.service(&client);
        let mut builder = hyper::server::conn::http1::Builder::new();
        // `CheckedStream` has its own time limit, which does not include the pauses between requests.
        builder.header_read_timeout(None::<Duration>).max_header_size(MAX_HEADERS);
        let served = builder.serve_connection(stream, service).with_upgrades();
        self.watch(served, &client, false, |served| served.graceful_shutdown()).await;
    }

    async fn serve_http2(
        self: Arc<Self>,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        client: Arc<ClientConnection>,
    ) {
        let service = self.service(&client);
        let mut builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        builder.timer(TokioTimer::new()).keep_alive_interval(PING.0).keep_alive_timeout(PING.1);
        builder.max_concurrent_streams(MAX_STREAMS).max_header_list_size(u32::try_from(MAX_HEADERS).unwrap_or(u32::MAX));
        let served = builder.serve_connection(TokioIo::new(stream), service);
        self.watch(served, &client, true, |served| served.graceful_shutdown()).await;
    }

    /// Runs a connection. Ends it after its current requests when it has been idle for too long, or when the server stops.
    async fn watch<C: Future>(
        self: &Arc<Self>,
        served: C,
        client: &Arc<ClientConnection>,
        is_http2: bool,
        end: impl Fn(Pin<&mut C>),
    ) {
        let mut served = pin!(served);
        let (server, client) = (Arc::clone(self), Arc::clone(client));
        // As a task of its own, it is not polled for each request. It ends with the set.
        let mut last_moment = JoinSet::new();
        last_moment.spawn(async move { server.last_moment(&client, is_http2).await });
        tokio::select! {
            biased;
            _ = last_moment.join_next() => {}
            // Errors are those of the client.
            _ = served.as_mut() => return,
        }
        end(served.as_mut());
        let limit = if *self.is_stopping.borrow() { STOP_LIMIT } else { HEADERS_TIMEOUT };
        let _ = tokio::time::timeout(limit, served).await;
    }

    /// Returns when a connection must end. If the server stops, an active client learns about it before, so that no request gets lost.
    async fn last_moment(&self, client: &ClientConnection, is_http2: bool) {
        let mut stopping = self.is_stopping.subscribe();
        tokio::select! {
            () = client.idle() => return,
            () = is_set(&mut stopping) => {}
        }
        if is_http2 {
            // The protocol has a message for this, which needs a complete handshake.
            return tokio::time::sleep(HTTP2_HANDSHAKE).await;
        }
        client.end_soon();
        client.idle().await;
    }

    /// Closes old connections to tasks from time to time.
    pub(crate) async fn clean(&self) {
        let mut timer = tokio::time::interval_at(Instant::now() + CLEANING, CLEANING);
        loop {
            timer.tick().await;
            self.serving.close_old();
        }
    }

    /// Closes the listeners, and lets all connections end after their current requests.
    pub(crate) fn close(&self) {
        self.is_stopping.send_replace(true);
    }

    pub(crate) fn is_closed(&self) -> bool {
        *self.is_stopping.borrow()
    }

    /// Waits until the server has stopped and all requests and WebSockets have ended, or for at most ten minutes after it has stopped.
    pub(crate) async fn finish(&self) {
        self.stopping().await;
        let all = u32::try_from(MAX_CONNECTIONS).unwrap_or(u32::MAX);
        let _ = tokio::time::timeout(STOP_LIMIT, self.connections.acquire_many(all)).await;
    }

    /// Returns when the server begins to stop.
    pub(crate) async fn stopping(&self) {
        is_set(&mut self.is_stopping.subscribe()).await;
    }
}

/// Waits until a flag is set. A flag whose sender was dropped counts as set.
async fn is_set(flag: &mut watch::Receiver<bool>) {
    let _ = flag.wait_for(|flag| *flag).await;
}

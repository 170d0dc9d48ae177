//! Accepts the connections of clients.

use std::convert::Infallible;
use std::net::{SocketAddr, TcpStream as StdStream};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hyper::Request;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use rustls::ServerConfig;
use rustls::crypto::ring::{Ticketer, default_provider};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;

use crate::body::RequestBody;
use crate::client::{CheckedStream, ClientConnection, HEADERS_TIMEOUT, MAX_HEADERS};
use crate::proxied::ProxiedStream;
use crate::serving::Serving;
use crate::socket::{Keepalive, set_options};
use crate::threads::Threads;
use crate::trusted::is_in;
use crate::{http2, proxy};

/// Max connections of clients. Each needs up to 50 KiB, so all together stay below the memory of small servers. More clients wait
/// in the kernel's queue.
const MAX_CONNECTIONS: usize = 10_000;
/// A lost client is noticed after 90 s, also during a silent WebSocket. Phones are often without a connection for some seconds.
const KEEPALIVE: Keepalive = (Duration::from_secs(30), Duration::from_secs(10), 6);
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
        let _ = set_options(&stream, KEEPALIVE);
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
            Some(b"h2") => {
                let (serving, client) = (Arc::clone(&self.serving), Arc::clone(&connection));
                // On the heap, so that connections with HTTP/1.1 need no memory for it.
                Box::pin(http2::serve(stream, serving, client, self.last_moment(&connection, true))).await;
            }
            _ => self.serve_http1(stream, connection).await,
        }
    }

    /// Runs a connection. Ends it after its current request when it has been idle for too long, or when the server stops.
    async fn serve_http1(
        self: Arc<Self>,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        client: Arc<ClientConnection>,
    ) {
        let stream = TokioIo::new(CheckedStream::new(stream, Arc::clone(&client)));
        // Requests count their references here, where no other thread does.
        let shared = Arc::new((Arc::clone(&self.serving), Arc::clone(&client)));
        let service = service_fn(move |request: Request<Incoming>| {
            let (shared, request) = (Arc::clone(&shared), Box::new(request.map(RequestBody::http1)));
            // hyper moves the future several times.
            Box::pin(async move { Ok::<_, Infallible>(proxy::answer(&shared.0, &shared.1, request).await) })
        });
        let mut builder = hyper::server::conn::http1::Builder::new();
        // `CheckedStream` has its own time limit, which does not include the pauses between requests.
        builder.header_read_timeout(None::<Duration>).max_header_size(MAX_HEADERS);
        let mut served = pin!(builder.serve_connection(stream, service).with_upgrades());
        // As a task of its own, it is not polled for each request. It ends with the set.
        let mut last_moment = JoinSet::new();
        last_moment.spawn(async move { self.last_moment(&client, false).await });
        let limit = tokio::select! {
            biased;
            limit = last_moment.join_next() => limit.and_then(Result::ok).unwrap_or_default(),
            // Errors are those of the client.
            _ = served.as_mut() => return,
        };
        served.as_mut().graceful_shutdown();
        let _ = tokio::time::timeout(limit, served).await;
    }

    /// Waits until a connection must end, and returns the time for its current requests. If the server stops, an active client learns about
    /// it before, so that no request gets lost. HTTP/2 has a message for this.
    async fn last_moment(&self, client: &ClientConnection, is_http2: bool) -> Duration {
        tokio::select! {
            () = client.idle() => return HEADERS_TIMEOUT,
            () = self.stopping() => {}
        }
        if !is_http2 {
            client.end_soon();
            client.idle().await;
        }
        STOP_LIMIT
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

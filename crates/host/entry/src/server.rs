//! Accepts the connections of clients.

use std::convert::Infallible;
use std::net::{IpAddr, TcpStream as StdStream};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use rustls::ServerConfig;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;

use crate::client::{CheckedStream, ClientConnection, HEADERS_TIMEOUT, MAX_HEADERS};
use crate::proxied::ProxiedStream;
use crate::proxy::{self, Answer};
use crate::serving::Serving;
use crate::shares::{ConnectionShare, MAX_CONNECTIONS};
use crate::socket::{Keepalive, set_options};
use crate::stall::{LimitedWrites, StreamExecutor};
use crate::threads::Threads;
use crate::trusted::is_in;

/// Max open sockets of clients. Those above [`MAX_CONNECTIONS`] are being closed. More clients wait in the kernel's queue.
const MAX_SOCKETS: usize = MAX_CONNECTIONS + 256;
/// Max requests at the same time on an HTTP/2 connection. The standard advises against less (RFC 9113, 6.5.2).
const MAX_STREAMS: u32 = 100;
/// Max bytes of an upload that an HTTP/2 client may send ahead. With 50 ms to the client, this permits 10 MB/s.
const STREAM_WINDOW: u32 = 512 << 10;
/// Max bytes of a response that wait in hyper for the client. With HTTP/1.1, the same buffer size must hold the headers of a request.
const BUFFER: usize = MAX_HEADERS;
/// Max bytes that wait in the kernel before they are sent. The default of several megabytes would hide the progress of slow clients.
const MAX_UNSENT: u32 = 128 << 10;
/// A lost client is noticed after 90 s, also during a silent WebSocket. Phones are often without a connection for some seconds.
const KEEPALIVE: Keepalive = (Duration::from_secs(30), Duration::from_secs(10), 6);
/// Delay after an error while accepting, for example because the process has too many open files.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// Time for current requests when the entry stops. Downloads of several minutes are common.
const STOP_LIMIT: Duration = Duration::from_secs(600);
/// Interval for closing old connections to tasks.
const CLEANING: Duration = Duration::from_secs(20);

/// On the heap, so that an idle connection needs no memory for it.
type FutureAnswer = Pin<Box<dyn Future<Output = Result<Answer, Infallible>> + Send>>;

/// The part of the entry that serves clients.
pub(crate) struct Server {
    pub(crate) serving: Arc<Serving>,
    threads: Threads,
    tls: TlsAcceptor,
    connections: Arc<Semaphore>,
    is_stopping: watch::Sender<bool>,
}

/// The other side of a new connection.
struct Peer {
    address: IpAddr,
    is_trusted: bool,
    is_encrypted: bool,
    share: ConnectionShare,
    permit: OwnedSemaphorePermit,
}

impl Server {
    /// # Errors
    /// The host has no random numbers.
    pub(crate) fn new(threads: Threads) -> Result<Arc<Self>, rustls::Error> {
        let serving = Arc::new(Serving::new());
        let versions = ServerConfig::builder_with_provider(skep_tls::provider()).with_safe_default_protocol_versions()?;
        let mut config = versions.with_no_client_auth().with_cert_resolver(Arc::clone(&serving) as _);
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec(), b"http/1.0".to_vec()];
        // Clients resume their sessions without any memory of the entry.
        config.ticketer = skep_tls::ticketer()?;
        Ok(Arc::new(Self {
            serving,
            threads,
            tls: TlsAcceptor::from(Arc::new(config)),
            connections: Arc::new(Semaphore::new(MAX_SOCKETS)),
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
                    let is_trusted = is_in(&self.serving.current().trusted_proxies, client.ip());
                    // The socket leaves this runtime. Without memory for that, or without a share, the client is disconnected.
                    if let Some(share) = self.serving.shares.connection(client.ip(), is_trusted)
                        && let Ok(stream) = stream.into_std()
                    {
                        let peer = Peer { address: client.ip(), is_trusted, is_encrypted, share, permit };
                        self.threads.spawn(Arc::clone(&self).serve(stream, peer));
                    }
                }
                _ => tokio::time::sleep(ACCEPT_RETRY).await,
            }
        }
    }

    async fn serve(self: Arc<Self>, stream: StdStream, peer: Peer) {
        let Peer { mut address, is_trusted, is_encrypted, mut share, permit } = peer;
        let Ok(stream) = TcpStream::from_std(stream) else { return };
        // Fails only if the client is gone.
        let _ = set_options(&stream, KEEPALIVE).and_then(|()| SockRef::from(&stream).set_tcp_notsent_lowat(MAX_UNSENT));
        let opened = tokio::time::timeout(HEADERS_TIMEOUT, ProxiedStream::open(stream, is_trusted));
        // An error means that the client is gone, or that its proxy sends an invalid header.
        let Some(Ok(Ok((stream, given)))) = share.activity.unless_evicted(opened).await else { return };
        if let Some(given) = given {
            // The connection counts for the client of the load balancer.
            drop(share);
            let is_proxy = is_in(&self.serving.current().trusted_proxies, given);
            let Some(own) = self.serving.shares.connection(given, is_proxy) else { return };
            (address, share) = (given, own);
        }
        let client = ClientConnection::new(address, is_encrypted, share, permit);
        let stream = LimitedWrites::new(stream, Arc::clone(client.activity()));
        match is_encrypted {
            true => client.activity().unless_evicted(self.serve_tls(stream, &client)).await,
            false => client.activity().unless_evicted(self.serve_http1(stream, &client)).await,
        };
    }

    async fn serve_tls(&self, stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static, client: &Arc<ClientConnection>) {
        // An error means that the client is gone, or that there is no certificate for the name.
        let Ok(Ok(stream)) = tokio::time::timeout(HEADERS_TIMEOUT, self.tls.accept(stream)).await else { return };
        // On the heap, so that a connection needs memory only for its own protocol.
        match stream.get_ref().1.alpn_protocol() {
            Some(b"h2") => Box::pin(self.serve_http2(stream, client)).await,
            _ => Box::pin(self.serve_http1(stream, client)).await,
        }
    }

    pub(crate) async fn serve_http1(
        &self,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        client: &Arc<ClientConnection>,
    ) {
        let stream = TokioIo::new(CheckedStream::new(stream, Arc::clone(client)));
        let mut builder = http1::Builder::new();
        // `CheckedStream` has its own time limit, which does not include the pauses between requests.
        builder.header_read_timeout(None::<Duration>).max_header_size(MAX_HEADERS).max_buf_size(BUFFER);
        builder.preserve_header_case(true);
        let served = pin!(builder.serve_connection(stream, self.service(client)).with_upgrades());
        run(served, self.last_moment(client, false), |served| served.graceful_shutdown()).await;
    }

    pub(crate) async fn serve_http2(
        &self,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        client: &Arc<ClientConnection>,
    ) {
        let mut builder = http2::Builder::new(StreamExecutor);
        builder.max_concurrent_streams(MAX_STREAMS).max_send_buf_size(BUFFER);
        // The window of the connection covers those of all streams, so that an upload which waits for its task blocks no other.
        builder.initial_stream_window_size(STREAM_WINDOW).initial_connection_window_size(MAX_STREAMS * STREAM_WINDOW);
        builder.max_header_list_size(u32::try_from(MAX_HEADERS).unwrap_or(u32::MAX));
        let served = pin!(builder.serve_connection(TokioIo::new(stream), self.service(client)));
        run(served, self.last_moment(client, true), |served| served.graceful_shutdown()).await;
    }

    /// Returns the service that answers the requests of a connection.
    fn service(
        &self,
        client: &Arc<ClientConnection>,
    ) -> impl Service<Request<Incoming>, Response = Answer, Error = Infallible, Future = FutureAnswer> + Send + use<> {
        let (serving, client) = (Arc::clone(&self.serving), Arc::clone(client));
        service_fn(move |request| -> FutureAnswer {
            let (serving, client) = (Arc::clone(&serving), Arc::clone(&client));
            Box::pin(async move { Ok(proxy::answer(&serving, &client, request).await) })
        })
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
        let all = u32::try_from(MAX_SOCKETS).unwrap_or(u32::MAX);
        let _ = tokio::time::timeout(STOP_LIMIT, self.connections.acquire_many(all)).await;
    }

    /// Returns when the server begins to stop.
    pub(crate) async fn stopping(&self) {
        is_set(&mut self.is_stopping.subscribe()).await;
    }
}

/// Runs a connection until it ends. When `last_moment` returns, the client is asked to leave, and gets that much time for its requests.
async fn run<C: Future>(mut served: Pin<&mut C>, last_moment: impl Future<Output = Duration>, shut_down: fn(Pin<&mut C>)) {
    // The set polls it only after its own events. Each request would otherwise check a timer, and a lock that all threads share.
    let mut last_moment = FuturesUnordered::from_iter([last_moment]);
    let limit = tokio::select! {
        biased;
        Some(limit) = last_moment.next() => limit,
        // Errors are those of the client.
        _ = served.as_mut() => return,
    };
    shut_down(served.as_mut());
    let _ = tokio::time::timeout(limit, served).await;
}

/// Waits until a flag is set. A flag whose sender was dropped counts as set.
async fn is_set(flag: &mut watch::Receiver<bool>) {
    let _ = flag.wait_for(|flag| *flag).await;
}

//! Serves the DNS sockets of a container.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::answer::{QueryOutcome, answer, failure};
use super::forward::{self, SocketOpener};
use super::table::DnsTable;

/// Maximum number of forwarded queries of a container at the same time; more are refused. This is enough for busy
/// servers, and limits the daemon's memory to a few MiB for each container.
const IN_FLIGHT: usize = 256;
/// Maximum number of simultaneous TCP connections of a container.
const CONNECTIONS: usize = 64;
/// Idle TCP connections are closed after this time.
const IDLE: Duration = Duration::from_secs(10);

/// Time to poll for the next query after a response. Clients often send several queries in succession, for example for
/// the other address family or the search list, and waking the task takes longer than answering.
const PATIENCE: Duration = Duration::from_micros(50);

/// A container's DNS sockets. They are non-blocking and bound in its namespace.
#[derive(Debug)]
pub struct DnsSockets {
    /// UDP.
    pub udp: std::net::UdpSocket,
    /// TCP, at the same port.
    pub tcp: std::net::TcpListener,
}

/// A running resolver. It stops when it is dropped.
#[derive(Debug)]
pub struct Resolver {
    table: watch::Sender<Arc<DnsTable>>,
    tasks: Vec<JoinHandle<()>>,
}

#[derive(Clone)]
struct ResolverState {
    table: watch::Receiver<Arc<DnsTable>>,
    in_flight: Arc<Semaphore>,
    turn: Arc<AtomicUsize>,
    network: Arc<dyn SocketOpener>,
}

impl Resolver {
    /// Serves the sockets on the given runtime. `network` is that of the container.
    ///
    /// # Errors
    /// The sockets cannot be registered with the runtime.
    pub fn start(
        sockets: DnsSockets,
        table: DnsTable,
        network: Arc<dyn SocketOpener>,
        runtime: &tokio::runtime::Handle,
    ) -> io::Result<Self> {
        let _inside = runtime.enter();
        let udp = Arc::new(UdpSocket::from_std(sockets.udp)?);
        let tcp = TcpListener::from_std(sockets.tcp)?;
        let (table, receiver) = watch::channel(Arc::new(table));
        let shared = ResolverState {
            table: receiver,
            in_flight: Arc::new(Semaphore::new(IN_FLIGHT)),
            turn: Arc::new(AtomicUsize::new(0)),
            network,
        };
        let tasks = vec![runtime.spawn(serve_udp(udp, shared.clone())), runtime.spawn(serve_tcp(tcp, shared))];
        Ok(Self { table, tasks })
    }

    /// Returns the current records.
    #[must_use]
    pub fn table(&self) -> Arc<DnsTable> {
        self.table.borrow().clone()
    }

    /// Replaces the records for subsequent queries.
    pub fn set(&self, table: DnsTable) {
        self.table.send_if_modified(|old| {
            let changed = **old != table;
            if changed {
                *old = Arc::new(table);
            }
            changed
        });
    }
}

impl Drop for Resolver {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

impl ResolverState {
    fn table(&self) -> Arc<DnsTable> {
        self.table.borrow().clone()
    }

    fn local(&self, query: &[u8], udp: bool) -> QueryOutcome {
        answer(query, &self.table(), udp, self.turn.fetch_add(1, Ordering::Relaxed))
    }

    async fn upstream(&self, query: &[u8], udp: bool) -> QueryOutcome {
        forward::ask(query, &self.table().upstream, &self.network, udp)
            .await
            .map_or_else(|| failure(query), QueryOutcome::Reply)
    }
}

/// Receives the next query, polling until `awake`.
async fn next(socket: &UdpSocket, buf: &mut [u8], awake: Instant) -> io::Result<(usize, SocketAddr)> {
    while Instant::now() < awake {
        match socket.try_recv_from(buf) {
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => tokio::task::yield_now().await,
            other => return other,
        }
    }
    socket.recv_from(buf).await
}

async fn serve_udp(socket: Arc<UdpSocket>, shared: ResolverState) {
    let mut buf = vec![0; 65_535];
    let mut awake = Instant::now();
    loop {
        let Ok((len, client)) = next(&socket, &mut buf, awake).await else {
            // This is an ICMP error for an earlier response. Yield, so that a persistent error does not block the
            // thread.
            tokio::task::yield_now().await;
            continue;
        };
        let query = buf.get(..len).unwrap_or_default();
        let outcome = match shared.local(query, true) {
            QueryOutcome::Forward => match shared.in_flight.clone().try_acquire_owned() {
                Ok(permit) => {
                    let (socket, shared, query) = (socket.clone(), shared.clone(), query.to_vec());
                    tokio::spawn(async move {
                        if let QueryOutcome::Reply(bytes) = shared.upstream(&query, true).await {
                            // Ignore errors: the client may be gone.
                            let _ = socket.send_to(&bytes, client).await;
                        }
                        drop(permit);
                    });
                    continue;
                }
                Err(_) => failure(query),
            },
            other => other,
        };
        if let QueryOutcome::Reply(bytes) = outcome {
            let _ = socket.send_to(&bytes, client).await;
            awake = Instant::now() + PATIENCE;
        }
    }
}

async fn serve_tcp(listener: TcpListener, shared: ResolverState) {
    let room = Arc::new(Semaphore::new(CONNECTIONS));
    loop {
        let Ok(permit) = room.clone().acquire_owned().await else { return };
        let Ok((stream, _)) = listener.accept().await else {
            tokio::task::yield_now().await;
            continue;
        };
        let shared = shared.clone();
        tokio::spawn(async move {
            // Ignore errors: the client closed the connection.
            let _ = serve_stream(stream, &shared).await;
            drop(permit);
        });
    }
}

async fn serve_stream(mut stream: TcpStream, shared: &ResolverState) -> io::Result<()> {
    loop {
        let query = timeout(IDLE, forward::read_message(&mut stream)).await??;
        let outcome = match shared.local(&query, false) {
            QueryOutcome::Forward => match shared.in_flight.try_acquire() {
                Ok(_permit) => shared.upstream(&query, false).await,
                Err(_) => failure(&query),
            },
            other => other,
        };
        let QueryOutcome::Reply(bytes) = outcome else { return Ok(()) };
        timeout(IDLE, forward::write_message(&mut stream, &bytes)).await??;
    }
}

//! Forwards queries to the upstream servers.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

/// Timeout for each server. Most clients wait for 5 s, so two servers can be tried.
const PATIENCE: Duration = Duration::from_secs(2);
/// Maximum number of servers for a query, as in resolv.conf(5).
const SERVERS: usize = 3;
/// Response codes of a server that cannot answer, although another one might: SERVFAIL and REFUSED.
const FAILURES: [u8; 2] = [2, 5];

/// An upstream server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Upstream {
    /// Address of the server.
    pub server: SocketAddr,
    /// True to query it from the container's network namespace: other networks may not reach the server. The host's own servers are
    /// queried from the host, because they may listen only on its loopback device.
    pub from_container: bool,
}

/// Opens sockets in the container's network namespace. Both methods block.
pub trait SocketOpener: fmt::Debug + Send + Sync {
    /// Binds a non-blocking UDP socket to a free port.
    ///
    /// # Errors
    /// The failed system call.
    fn udp(&self, local: SocketAddr) -> io::Result<std::net::UdpSocket>;

    /// Connects to a server and returns a non-blocking stream.
    ///
    /// # Errors
    /// The failed system call, or the timeout.
    fn tcp(&self, server: SocketAddr, timeout: Duration) -> io::Result<std::net::TcpStream>;
}

/// Returns the first useful response. If there is none, returns the last error response, or `None` if no server responds.
pub(super) async fn ask(query: &[u8], servers: &[Upstream], container: &Arc<dyn SocketOpener>, udp: bool) -> Option<Vec<u8>> {
    let mut refusal = None;
    for upstream in servers.iter().take(SERVERS) {
        let inside = upstream.from_container.then(|| Arc::clone(container));
        let server = upstream.server;
        let asked = async { if udp { by_udp(query, server, inside).await } else { by_tcp(query, server, inside).await } };
        match timeout(PATIENCE, asked).await {
            Ok(Ok(answer)) if answer.get(3).is_some_and(|flags| FAILURES.contains(&(flags & 15))) => refusal = Some(answer),
            Ok(Ok(answer)) => return Some(answer),
            Ok(Err(error)) => tracing::debug!(%server, %error, "upstream resolver failed"),
            Err(_) => tracing::debug!(%server, "upstream resolver timed out"),
        }
    }
    refusal
}

/// Runs a blocking function of the container's network.
async fn inside<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}

async fn by_udp(query: &[u8], server: SocketAddr, container: Option<Arc<dyn SocketOpener>>) -> io::Result<Vec<u8>> {
    // Use a new socket with a random port for each query, which makes forged responses difficult.
    let local: SocketAddr = if server.is_ipv4() { ([0, 0, 0, 0], 0).into() } else { ([0u16; 8], 0).into() };
    let socket = match container {
        Some(container) => UdpSocket::from_std(inside(move || container.udp(local)).await?)?,
        None => UdpSocket::bind(local).await?,
    };
    socket.connect(server).await?;
    socket.send(query).await?;
    let mut buf = vec![0; 65_535];
    loop {
        let len = socket.recv(&mut buf).await?;
        if len >= 12 && buf.get(..2) == query.get(..2) {
            buf.truncate(len);
            return Ok(buf);
        }
    }
}

async fn by_tcp(query: &[u8], server: SocketAddr, container: Option<Arc<dyn SocketOpener>>) -> io::Result<Vec<u8>> {
    let mut stream = match container {
        Some(container) => TcpStream::from_std(inside(move || container.tcp(server, PATIENCE)).await?)?,
        None => TcpStream::connect(server).await?,
    };
    write_message(&mut stream, query).await?;
    read_message(&mut stream).await
}

/// Writes a message after its length (RFC 1035, 4.2.2).
pub(super) async fn write_message(stream: &mut TcpStream, message: &[u8]) -> io::Result<()> {
    let len = u16::try_from(message.len()).map_err(|_| io::Error::other("DNS message above 64 KiB"))?;
    let mut bytes = len.to_be_bytes().to_vec();
    bytes.extend_from_slice(message);
    stream.write_all(&bytes).await
}

/// Reads a message after its length.
pub(super) async fn read_message(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let len = stream.read_u16().await?;
    let mut bytes = vec![0; usize::from(len)];
    stream.read_exact(&mut bytes).await?;
    Ok(bytes)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use tokio::net::TcpListener;

    /// The namespace of the test in place of a container's. Counts its sockets.
    #[derive(Debug, Default)]
    pub(crate) struct Own(pub(crate) std::sync::atomic::AtomicUsize);

    impl SocketOpener for Own {
        fn udp(&self, local: SocketAddr) -> io::Result<std::net::UdpSocket> {
            self.0.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
            let socket = std::net::UdpSocket::bind(local)?;
            socket.set_nonblocking(true)?;
            Ok(socket)
        }

        fn tcp(&self, server: SocketAddr, timeout: Duration) -> io::Result<std::net::TcpStream> {
            self.0.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
            let stream = std::net::TcpStream::connect_timeout(&server, timeout)?;
            stream.set_nonblocking(true)?;
            Ok(stream)
        }
    }

    fn host(server: SocketAddr) -> Upstream {
        Upstream { server, from_container: false }
    }

    async fn ask_own(query: &[u8], servers: &[Upstream], udp: bool) -> Option<Vec<u8>> {
        ask(query, servers, &(Arc::new(Own::default()) as _), udp).await
    }

    /// A server that responds to each query with this code.
    async fn server(code: u8) -> SocketAddr {
        let socket = UdpSocket::bind("127.0.0.1:0").await.expect("binds");
        let addr = socket.local_addr().expect("bound");
        tokio::spawn(async move {
            let mut buf = [0; 512];
            while let Ok((len, client)) = socket.recv_from(&mut buf).await {
                buf[3] = code;
                let _ = socket.send_to(&buf[..len], client).await;
            }
        });
        addr
    }

    #[tokio::test]
    async fn response_with_wrong_id_is_ignored() {
        let server = UdpSocket::bind("127.0.0.1:0").await.expect("binds");
        let addr = server.local_addr().expect("bound");
        let answers = tokio::spawn(async move {
            let mut buf = [0; 512];
            let (len, client) = server.recv_from(&mut buf).await.expect("asked");
            let mut forged = buf[..len].to_vec();
            forged[0] ^= 1;
            server.send_to(&forged, client).await.expect("sent");
            server.send_to(&buf[..len], client).await.expect("sent");
        });
        let query = b"\x12\x34\x01\x00 a query of any kind";
        // The first server is closed.
        let closed = UdpSocket::bind("127.0.0.1:0").await.expect("binds").local_addr().expect("bound");
        assert_eq!(ask_own(query, &[host(closed), host(addr)], true).await.as_deref(), Some(&query[..]));
        answers.await.expect("served");
    }

    #[tokio::test]
    async fn next_server_is_queried_after_refused_and_servfail() {
        let query = b"\x12\x34\x01\x00 a query of any kind";
        let refused = server(5).await;
        let servfail = server(2).await;
        let nxdomain = server(3).await;
        let answer = ask_own(query, &[host(refused), host(servfail), host(nxdomain)], true).await.expect("an answer");
        assert_eq!(answer[3], 3, "NXDOMAIN is a useful response");
        let answer = ask_own(query, &[host(servfail), host(refused)], true).await.expect("an answer");
        assert_eq!(answer[3], 5, "the last error is returned");
    }

    #[tokio::test]
    async fn server_of_the_container_is_queried_from_its_namespace() {
        let own = Arc::new(Own::default());
        let addr = server(0).await;
        for from_container in [false, true] {
            let upstream = [Upstream { server: addr, from_container }];
            assert!(ask(b"\x12\x34\x01\x00 a query", &upstream, &(Arc::clone(&own) as _), true).await.is_some());
            assert_eq!(own.0.load(std::sync::atomic::Ordering::SeqCst), usize::from(from_container));
        }
    }

    #[tokio::test]
    async fn tcp_query_is_forwarded_over_tcp() {
        let server = TcpListener::bind("127.0.0.1:0").await.expect("binds");
        let addr = server.local_addr().expect("bound");
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = server.accept().await {
                let query = read_message(&mut stream).await.expect("read");
                write_message(&mut stream, &query).await.expect("sent");
            }
        });
        for from_container in [false, true] {
            let upstream = [Upstream { server: addr, from_container }];
            assert_eq!(ask_own(b"a question", &upstream, false).await.as_deref(), Some(&b"a question"[..]));
        }
        assert_eq!(ask_own(b"a question", &[], false).await, None);
    }
}

//! Forwards connections to published ports that address translation cannot deliver, like Docker's userland proxy.
//!
//! These are connections of IPv6 clients to containers without IPv6, `[::1]` among them. The container sees the host's address as the
//! client. Connections end with the daemon.
//!
//! The daemon listens on every published port, so other programs and engines cannot use the same port by accident.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use skep_netplan::Ns;
use skep_types::spec::Protocol;
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::timeout;

use super::core::Core;
use super::ports::host_addresses;
use super::{NetError, Sandbox};

/// Maximum number of simultaneous clients for each port and address.
const MAX_CLIENTS: usize = 1024;
/// A UDP client without responses for this time is forgotten, as in Docker.
const UDP_IDLE: Duration = Duration::from_secs(90);
/// Maximum size of a UDP datagram.
const MAX_DATAGRAM: usize = 65_535;

/// Time to wait until listeners are closed. It usually takes less than a millisecond.
const CLOSE_LIMIT: Duration = Duration::from_secs(1);

/// The listeners of a container's published ports. They close soon after this is dropped.
#[derive(Debug, Default)]
pub(super) struct Proxies(Vec<JoinHandle<()>>);

impl Proxies {
    /// Closes the listeners and waits until their ports are free: the container may start again at once. Blocks, so it must not run on a
    /// thread of the runtime.
    pub(super) fn close(self) {
        self.0.iter().for_each(JoinHandle::abort);
        let end = Instant::now() + CLOSE_LIMIT;
        while self.0.iter().any(|listener| !listener.is_finished()) && Instant::now() < end {
            std::thread::sleep(Duration::from_micros(100));
        }
    }
}

impl Drop for Proxies {
    fn drop(&mut self) {
        self.0.iter().for_each(JoinHandle::abort);
    }
}

impl Core {
    /// Listens on the published ports of a container. Failures are only logged: address translation works without the listeners.
    pub(super) fn start_proxies(&mut self, sandbox: &Sandbox) {
        let mut proxies = Proxies::default();
        for (protocol, listen, to) in forwards(sandbox) {
            match self.start_proxy(protocol, listen, to) {
                Ok(task) => proxies.0.extend(task),
                Err(error) => tracing::debug!(%listen, error = &error as &dyn std::error::Error, "port proxy: cannot listen"),
            }
        }
        self.proxies.insert(sandbox.request.container_id.clone(), proxies);
    }

    /// Closes the listeners of a container, and ends their connections.
    pub(super) fn close_proxies(&mut self, id: &str) {
        if let Some(proxies) = self.proxies.remove(id) {
            proxies.close();
        }
    }

    /// Follows a change of a container's networks. Its earlier address may soon belong to another container.
    pub(super) fn update_proxies(&mut self, before: &Sandbox, sandbox: &Sandbox) {
        if forwards(before) != forwards(sandbox) {
            self.close_proxies(&sandbox.request.container_id);
            self.start_proxies(sandbox);
        }
    }

    fn start_proxy(&self, protocol: Protocol, listen: SocketAddr, to: SocketAddr) -> Result<Option<JoinHandle<()>>, NetError> {
        let failed = |e: io::Error| NetError::host("listen on", listen.to_string(), e);
        let _inside = self.runtime.enter();
        match protocol {
            Protocol::Tcp => {
                let listener = TcpListener::from_std(self.host.tcp_listener(&Ns::Host, listen)?).map_err(failed)?;
                Ok(Some(self.runtime.spawn(forward_tcp(listener, to))))
            }
            Protocol::Udp => {
                let socket = UdpSocket::from_std(self.host.udp_socket(&Ns::Host, listen)?).map_err(failed)?;
                Ok(Some(self.runtime.spawn(forward_udp(Arc::new(socket), to))))
            }
            // Docker's proxy supports SCTP, but only address translation preserves its associations.
            Protocol::Sctp => Ok(None),
        }
    }
}

/// Returns the protocol, the address on the host and that of the container for each listener.
fn forwards(sandbox: &Sandbox) -> Vec<(Protocol, SocketAddr, SocketAddr)> {
    let mut all = Vec::new();
    for map in sandbox.ports.iter().filter(|map| !map.routed) {
        all.extend(host_addresses(map).filter_map(|host_ip| {
            let to = SocketAddr::new(container_address(sandbox, host_ip)?, map.container_port);
            Some((map.protocol, SocketAddr::new(host_ip, map.host_port), to))
        }));
    }
    all
}

/// Returns the container's address for connections to a host address: of the same family if possible.
fn container_address(sandbox: &Sandbox, host_ip: IpAddr) -> Option<IpAddr> {
    let six = sandbox.outside6().filter(|e| !e.bridge.is_empty()).and_then(|e| e.net6).map(|net| IpAddr::from(net.addr));
    let outside = sandbox.endpoints.iter().find(|e| e.default_route).or(sandbox.endpoints.first());
    let four = outside.filter(|e| !e.bridge.is_empty()).and_then(|e| e.address).map(IpAddr::from);
    if host_ip.is_ipv6() { six.or(four) } else { four.or(six) }
}

async fn forward_tcp(listener: TcpListener, to: SocketAddr) {
    let clients = Arc::new(Semaphore::new(MAX_CLIENTS));
    let mut connections = JoinSet::new();
    loop {
        let Ok(permit) = clients.clone().acquire_owned().await else { return };
        let Ok((mut client, _)) = listener.accept().await else {
            // For example too many open files: wait for a connection to end.
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        connections.spawn(async move {
            // On errors, both connections are closed. There is no other way to inform the client.
            if let Ok(mut container) = TcpStream::connect(to).await {
                let _ = tokio::io::copy_bidirectional(&mut client, &mut container).await;
            }
            drop(permit);
        });
    }
}

async fn forward_udp(socket: Arc<UdpSocket>, to: SocketAddr) {
    let mut clients: BTreeMap<SocketAddr, Weak<UdpSocket>> = BTreeMap::new();
    let mut replies = JoinSet::new();
    let mut datagram = vec![0; MAX_DATAGRAM];
    loop {
        let Ok((len, client)) = socket.recv_from(&mut datagram).await else {
            // An ICMP error for an earlier response.
            tokio::task::yield_now().await;
            continue;
        };
        let known = clients.get(&client).and_then(Weak::upgrade);
        let container = match known {
            Some(container) => container,
            None => {
                while replies.try_join_next().is_some() {}
                clients.retain(|_, container| container.strong_count() > 0);
                if clients.len() >= MAX_CLIENTS {
                    continue;
                }
                let Ok(container) = connect_udp(to).await.map(Arc::new) else { continue };
                clients.insert(client, Arc::downgrade(&container));
                replies.spawn(return_datagrams(Arc::clone(&container), Arc::downgrade(&socket), client));
                container
            }
        };
        // Datagrams may be lost.
        let _ = container.send(datagram.get(..len).unwrap_or_default()).await;
    }
}

async fn connect_udp(to: SocketAddr) -> io::Result<UdpSocket> {
    let local: SocketAddr = if to.is_ipv4() { ([0, 0, 0, 0], 0).into() } else { ([0u16; 8], 0).into() };
    let socket = UdpSocket::bind(local).await?;
    socket.connect(to).await?;
    Ok(socket)
}

/// Sends the container's responses to a client until there are none for a while, or until the port is closed.
async fn return_datagrams(container: Arc<UdpSocket>, socket: Weak<UdpSocket>, client: SocketAddr) {
    let mut datagram = vec![0; MAX_DATAGRAM];
    while let Ok(Ok(len)) = timeout(UDP_IDLE, container.recv(&mut datagram)).await {
        let Some(socket) = socket.upgrade() else { return };
        let _ = socket.send_to(datagram.get(..len).unwrap_or_default(), client).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    async fn in_time<T>(work: impl Future<Output = T>) -> T {
        timeout(Duration::from_secs(30), work).await.expect("in time")
    }

    #[tokio::test]
    async fn tcp_connection_is_forwarded_in_both_directions() {
        let container = TcpListener::bind("127.0.0.1:0").await.expect("bound");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
        let (to, port) = (container.local_addr().expect("address"), listener.local_addr().expect("address"));
        let proxy = tokio::spawn(forward_tcp(listener, to));
        let mut client = TcpStream::connect(port).await.expect("connected");
        client.write_all(b"question").await.expect("sent");
        let (mut server, _) = in_time(container.accept()).await.expect("accepted");
        let mut text = [0; 8];
        in_time(server.read_exact(&mut text)).await.expect("read");
        assert_eq!(&text, b"question");
        server.write_all(b"answer").await.expect("sent");
        drop(server);
        let mut answer = Vec::new();
        in_time(client.read_to_end(&mut answer)).await.expect("read");
        assert_eq!(answer, b"answer");
        proxy.abort();
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn port_is_free_as_soon_as_its_proxy_is_closed() {
        let to = SocketAddr::from(([127, 0, 0, 1], 9));
        for _ in 0..100 {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
            let port = listener.local_addr().expect("address");
            let proxies = Proxies(vec![tokio::spawn(forward_tcp(listener, to))]);
            let again = tokio::task::spawn_blocking(move || {
                proxies.close();
                std::net::TcpListener::bind(port)
            });
            assert!(again.await.expect("joined").is_ok());
        }
    }

    #[tokio::test]
    async fn udp_responses_return_to_their_client() {
        let container = UdpSocket::bind("127.0.0.1:0").await.expect("bound");
        let socket = UdpSocket::bind("127.0.0.1:0").await.expect("bound");
        let (to, port) = (container.local_addr().expect("address"), socket.local_addr().expect("address"));
        let proxy = tokio::spawn(forward_udp(Arc::new(socket), to));
        let clients =
            [UdpSocket::bind("127.0.0.1:0").await.expect("bound"), UdpSocket::bind("127.0.0.1:0").await.expect("bound")];
        let mut seen = Vec::new();
        for (client, text) in clients.iter().zip([b"a", b"b"]) {
            client.send_to(text, port).await.expect("sent");
            let mut datagram = [0; 8];
            let (len, from) = in_time(container.recv_from(&mut datagram)).await.expect("received");
            assert_eq!(&datagram[..len], text);
            seen.push(from);
        }
        for ((client, from), text) in clients.iter().zip(&seen).zip([b"A", b"B"]) {
            container.send_to(text, from).await.expect("sent");
            let mut datagram = [0; 8];
            let len = in_time(client.recv(&mut datagram)).await.expect("received");
            assert_eq!(&datagram[..len], text);
        }
        proxy.abort();
    }
}

//! Finds the ports on which a container serves others, and requests them from within its network.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use skep_netplan::sandbox::DNS_ADDR;
use skep_types::answers::{Answer, PortAnswers, ProbeRequest, listeners};
use tokio::net::TcpStream;

use super::NetworkManager;
use super::core::ns_of;

/// Max ports of a container, lowest first. All get their request at once.
const MAX_PORTS: usize = 8;
/// Time for a connection, which takes a thread. Only a full backlog delays it.
const CONNECT_LIMIT: Duration = Duration::from_millis(500);
/// Ports of SSH, mail servers and databases, which log an HTTP request as an attack or block its sender.
const NOT_HTTP: [u16; 12] = [22, 25, 53, 465, 587, 1433, 3306, 5432, 5672, 6379, 11211, 27017];

/// Returns the listening TCP sockets in the network of a process. Those of IPv4 come last, so that they win in a map by port.
async fn sockets_of(pid: i32) -> Vec<SocketAddr> {
    let mut sockets = Vec::new();
    for table in ["tcp6", "tcp"] {
        // The file is missing if the process has ended, or the kernel lacks IPv6.
        let text = tokio::fs::read_to_string(format!("/proc/{pid}/net/{table}")).await.unwrap_or_default();
        sockets.extend(listeners(&text));
    }
    sockets
}

impl NetworkManager {
    /// Connects to a port of the container with this first process, also if it is only on a loopback address. Returns the cause of a failure.
    pub(crate) async fn dial(&self, container_id: &str, pid: i32, port: u16) -> Result<TcpStream, String> {
        if self.sandbox(container_id).await.is_none() {
            return Err("the container does not run in a network of its own: use the service or the host whose network it has"
                .to_owned());
        }
        let sockets: BTreeMap<u16, SocketAddr> =
            sockets_of(pid).await.into_iter().map(|socket| (socket.port(), socket)).collect();
        let Some(socket) = sockets.get(&port) else {
            // The name server of the network has a socket there, too.
            let own = sockets.values().filter(|socket| socket.ip() != DNS_ADDR);
            let others: Vec<String> = own.take(MAX_PORTS).map(|socket| socket.port().to_string()).collect();
            let next = if others.is_empty() { "check its log".to_owned() } else { format!("use {}", others.join(" or ")) };
            return Err(format!("no program listens on it: {next}"));
        };
        self.connect_inside(container_id, *socket)
            .await
            .ok_or_else(|| "the program accepts no connection: check its log".to_owned())
    }

    /// Returns the ports and answers of the container with this first process.
    pub(crate) async fn probe(&self, container_id: &str, pid: i32, request: &ProbeRequest) -> PortAnswers {
        if self.sandbox(container_id).await.is_none() {
            return PortAnswers::new();
        }
        let public = sockets_of(pid).await.into_iter().filter(|socket| !socket.ip().is_loopback());
        let sockets: BTreeMap<u16, SocketAddr> = public.map(|socket| (socket.port(), socket)).collect();
        let requests = sockets.into_iter().take(MAX_PORTS).map(|(port, socket)| async move {
            if NOT_HTTP.contains(&port) || request.ports.as_ref().is_some_and(|ports| !ports.contains(&port)) {
                return (port, Answer::Missing);
            }
            let status = tokio::time::timeout(request.limit, self.status(container_id, socket, &request.host)).await;
            (port, status.ok().flatten().map_or(Answer::Missing, Answer::Status))
        });
        join_all(requests).await.into_iter().collect()
    }

    async fn status(&self, container_id: &str, socket: SocketAddr, name: &str) -> Option<u16> {
        skep_http::status(self.connect_inside(container_id, socket).await?, name, "/").await.ok()
    }

    async fn connect_inside(&self, container_id: &str, socket: SocketAddr) -> Option<TcpStream> {
        let addresses: Vec<IpAddr> = if socket.ip().is_unspecified() {
            vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]
        } else {
            vec![socket.ip()]
        };
        let host = Arc::clone(&self.host);
        let ns = ns_of(container_id);
        let connect = move |ip| host.tcp_stream(&ns, SocketAddr::new(ip, socket.port()), CONNECT_LIMIT).ok();
        let stream = tokio::task::spawn_blocking(move || addresses.into_iter().find_map(connect)).await.ok()??;
        stream.set_nodelay(true).ok()?;
        TcpStream::from_std(stream).ok()
    }
}

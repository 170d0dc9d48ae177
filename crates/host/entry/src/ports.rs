//! Listens on the ports of the entry, or takes the sockets of an earlier process over. If another program has a port, the entry tries
//! again until it is free.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener as StdListener};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

use rustix::net::sockopt::set_ipv6_v6only;
use skep_types::backoff::Backoff;
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::watch;

use crate::server::Server;

/// First and longest delay before the next attempt. The delay doubles each time. The first ones are short, because an entry that
/// stops closes its ports only moments before.
const RETRY: Backoff = Backoff { first: Duration::from_millis(20), max: Duration::from_secs(30) };
/// Delay from which on errors are reported. Until then, an entry that stops may still have the port.
const REPORTED: Duration = Duration::from_millis(500);
/// Max connections that wait to be accepted. The kernel reduces it to its own limit.
const BACKLOG: u32 = 4096;

/// Errors by port number. Empty if the entry listens on all its ports.
pub(crate) type PortErrors = BTreeMap<u16, String>;

/// The ports of the entry.
#[derive(Debug, Default)]
pub(crate) struct Ports {
    pub(crate) errors: PortErrors,
    /// The listening sockets. The daemon has copies, so that connections wait while the process is replaced.
    pub(crate) sockets: BTreeMap<u16, Arc<StdListener>>,
}

impl Ports {
    /// Adds sockets that the daemon has kept from an earlier process.
    pub(crate) fn receive(&mut self, ports: Vec<u16>, sockets: Vec<OwnedFd>) {
        let received = ports.into_iter().zip(sockets).map(|(port, socket)| (port, Arc::new(StdListener::from(socket))));
        self.sockets.extend(received);
    }
}

/// Listens on a port of all addresses of the host.
fn listen(port: u16) -> io::Result<TcpListener> {
    let six = || {
        let socket = TcpSocket::new_v6()?;
        // The host's configuration may have changed the default.
        set_ipv6_v6only(&socket, false)?;
        bind(socket, (Ipv6Addr::UNSPECIFIED, port).into())
    };
    match six() {
        // The host has no IPv6.
        Err(e) if e.kind() != io::ErrorKind::AddrInUse => bind(TcpSocket::new_v4()?, (Ipv4Addr::UNSPECIFIED, port).into()),
        other => other,
    }
}

fn bind(socket: TcpSocket, address: SocketAddr) -> io::Result<TcpListener> {
    // Connections of an entry that has just ended do not block the port.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Returns a copy of the listening socket that the daemon has kept.
fn received(ports: &Ports, port: u16) -> Option<io::Result<TcpListener>> {
    let copy = |socket: &Arc<StdListener>| {
        let copy = socket.try_clone()?;
        copy.set_nonblocking(true)?;
        TcpListener::from_std(copy)
    };
    ports.sockets.get(&port).map(copy)
}

/// Listens on a port, and keeps a copy of the socket for the daemon.
fn open(ports: &watch::Sender<Ports>, port: u16) -> io::Result<TcpListener> {
    let listener = listen(port)?;
    let copy = Arc::new(StdListener::from(listener.as_fd().try_clone_to_owned()?));
    ports.send_modify(|ports| _ = ports.sockets.insert(port, copy));
    Ok(listener)
}

/// Serves a port until the server stops.
pub(crate) async fn serve(server: Arc<Server>, port: u16, is_encrypted: bool, ports: watch::Sender<Ports>) {
    let mut changes = ports.subscribe();
    let mut delay = RETRY.first;
    let listener = loop {
        let known = received(&changes.borrow_and_update(), port);
        let is_known = known.is_some();
        let error = match known.unwrap_or_else(|| open(&ports, port)) {
            Ok(listener) => break listener,
            Err(e) => e.to_string(),
        };
        if delay >= REPORTED {
            ports.send_if_modified(|ports| ports.errors.insert(port, error.clone()).as_ref() != Some(&error));
        }
        tokio::select! {
            () = tokio::time::sleep(delay) => delay = RETRY.after(delay),
            _ = changes.wait_for(|ports| ports.sockets.contains_key(&port)), if !is_known => {}
            () = server.stopping() => return,
        }
    };
    ports.send_if_modified(|ports| ports.errors.remove(&port).is_some());
    if server.is_closed() {
        // The server stopped at the moment at which the socket was opened.
        ports.send_modify(|ports| ports.sockets.clear());
    }
    // Connections wait until the routes and certificates are known.
    tokio::select! {
        () = server.serving.configured() => {}
        () = server.stopping() => {}
    }
    server.accept(listener, is_encrypted).await;
}

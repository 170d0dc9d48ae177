//! Name resolution of the hosts if the machine's resolver listens on a loopback address, as systemd-resolved does.
//!
//! A process in the namespace of each host listens on the same address, and forwards queries to the machine's resolver. So
//! `/etc/resolv.conf` also works on the hosts.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use skep_engine::dns::host_dns;

use crate::host::{PlaygroundHost, spawn_into};
use crate::lan::netns_path;
use crate::{PlaygroundConfig, PlaygroundError};

/// Port of name servers.
const PORT: u16 = 53;
/// Max number of queries in progress, each with a thread. Others are dropped, and clients repeat them.
const MAX_QUERIES: usize = 64;
/// Time limit for an answer. Clients repeat their query after five seconds.
const LIMIT: Duration = Duration::from_secs(5);
/// Maximum size of a message over UDP.
const MAX_MESSAGE: usize = 65535;

/// A query from the host.
enum Query {
    /// A datagram, with the socket for the answer.
    Udp(Arc<UdpSocket>, SocketAddr, Vec<u8>),
    /// A connection.
    Tcp(TcpStream),
}

/// Starts the process for a host, if the machine needs it.
///
/// # Errors
/// The process cannot be started.
pub(crate) fn start(config: &PlaygroundConfig, host: &PlaygroundHost) -> Result<(), PlaygroundError> {
    let servers: Vec<IpAddr> = host_dns().servers.into_iter().filter(IpAddr::is_loopback).collect();
    if servers.is_empty() {
        return Ok(());
    }
    let fail = |e: io::Error| PlaygroundError::host(format!("start the resolver of {}", host.name), e);
    let log = File::options().create(true).append(true).open(host.log(config)).map_err(fail)?;
    let mut command = Command::new(&config.binary);
    command.args(["playground", "resolver"]).arg(netns_path(config, &host.name)).args(servers.iter().map(IpAddr::to_string));
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
    // With its own process group, the process outlives the terminal.
    spawn_into(command.process_group(0), &netns_path(config, &host.name)).map_err(fail)?;
    Ok(())
}

/// Forwards queries from the given addresses in a network namespace to the same addresses in the current one.
///
/// # Errors
/// The namespace cannot be entered, or an address is in use there.
pub fn serve(netns: &Path, servers: &[IpAddr]) -> io::Result<()> {
    let (sender, queries) = sync_channel::<(IpAddr, Query)>(MAX_QUERIES);
    // This thread stays in the machine's namespace, and so do the threads that it starts.
    let machine = thread::spawn(move || {
        let running = Arc::new(());
        for (server, query) in queries {
            let permit = running.clone();
            if Arc::strong_count(&running) <= MAX_QUERIES {
                thread::spawn(move || {
                    // Without an answer, clients repeat their query.
                    let _ = forward(SocketAddr::from((server, PORT)), query);
                    drop(permit);
                });
            }
        }
    });
    move_into_link_name_space(File::open(netns)?.as_fd(), Some(LinkNameSpaceType::Network))?;
    for server in servers.iter().copied() {
        let udp = Arc::new(UdpSocket::bind((server, PORT))?);
        let tcp = TcpListener::bind((server, PORT))?;
        let (datagrams, connections) = (sender.clone(), sender.clone());
        thread::spawn(move || receive(&udp, server, &datagrams));
        thread::spawn(move || {
            for client in tcp.incoming().flatten() {
                let _ = connections.send((server, Query::Tcp(client)));
            }
        });
    }
    drop(sender);
    machine.join().map_err(|_| io::Error::other("a thread failed"))
}

fn receive(socket: &Arc<UdpSocket>, server: IpAddr, queries: &SyncSender<(IpAddr, Query)>) {
    let mut buffer = vec![0; MAX_MESSAGE];
    loop {
        // An error belongs to an earlier answer that the client did not wait for.
        if let Ok((length, client)) = socket.recv_from(&mut buffer) {
            let _ = queries.send((server, Query::Udp(socket.clone(), client, buffer[..length].to_vec())));
        }
    }
}

fn forward(server: SocketAddr, query: Query) -> io::Result<()> {
    match query {
        Query::Udp(socket, client, message) => {
            let any: IpAddr = if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
            let machine = UdpSocket::bind((any, 0))?;
            machine.connect(server)?;
            machine.set_read_timeout(Some(LIMIT))?;
            machine.send(&message)?;
            let mut answer = vec![0; MAX_MESSAGE];
            let length = machine.recv(&mut answer)?;
            socket.send_to(&answer[..length], client)?;
        }
        Query::Tcp(client) => {
            let machine = TcpStream::connect_timeout(&server, LIMIT)?;
            for stream in [&client, &machine] {
                stream.set_read_timeout(Some(LIMIT))?;
                stream.set_write_timeout(Some(LIMIT))?;
            }
            let (from, to) = (client.try_clone()?, machine.try_clone()?);
            let queries = thread::spawn(move || copy(&from, &to));
            let answers = copy(&machine, &client);
            queries.join().map_err(|_| io::Error::other("a thread failed"))?.and(answers)?;
        }
    }
    Ok(())
}

/// Copies one direction of a connection until its end, then closes this direction.
fn copy(mut from: &TcpStream, mut to: &TcpStream) -> io::Result<()> {
    let mut buffer = [0; 4096];
    loop {
        match from.read(&mut buffer) {
            Ok(0) | Err(_) => return to.shutdown(Shutdown::Write),
            Ok(length) => to.write_all(&buffer[..length])?,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_return_to_the_client() {
        let server = UdpSocket::bind("127.0.0.1:0").expect("a socket");
        let address = server.local_addr().expect("its address");
        let echo = thread::spawn(move || {
            let mut buffer = [0; 16];
            let (length, from) = server.recv_from(&mut buffer).expect("a query");
            server.send_to(&[&buffer[..length], b"!"].concat(), from).expect("sent");
        });
        let client = UdpSocket::bind("127.0.0.1:0").expect("a socket");
        let own = Arc::new(UdpSocket::bind("127.0.0.1:0").expect("a socket"));
        forward(address, Query::Udp(own, client.local_addr().expect("its address"), b"name".to_vec())).expect("forwarded");
        let mut buffer = [0; 16];
        let length = client.recv(&mut buffer).expect("an answer");
        assert_eq!(&buffer[..length], b"name!");
        echo.join().expect("ended");
    }

    #[test]
    fn connections_are_forwarded_in_both_directions() {
        let server = TcpListener::bind("127.0.0.1:0").expect("a socket");
        let address = server.local_addr().expect("its address");
        let echo = thread::spawn(move || {
            let (stream, _) = server.accept().expect("a connection");
            copy(&stream, &stream).expect("copied");
        });
        let entry = TcpListener::bind("127.0.0.1:0").expect("a socket");
        let mut client = TcpStream::connect(entry.local_addr().expect("its address")).expect("connected");
        let forwarder = thread::spawn(move || forward(address, Query::Tcp(entry.accept().expect("a connection").0)));
        client.write_all(b"long name").expect("sent");
        client.shutdown(Shutdown::Write).expect("closed");
        let mut answer = Vec::new();
        client.read_to_end(&mut answer).expect("an answer");
        assert_eq!(answer, b"long name");
        forwarder.join().expect("ended").expect("forwarded");
        echo.join().expect("ended");
    }
}

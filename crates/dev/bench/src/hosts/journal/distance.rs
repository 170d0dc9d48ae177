//! Gives connections a round trip of 30 ms. Proxies do that, because many kernels lack `netem`.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Command;
use std::sync::{Arc, mpsc};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

use skep_e2e::Run;
use skep_e2e::testbed::Testbed;
use skep_types::gossip::PORT;

const ONE_WAY: Duration = Duration::from_millis(15);

/// Passes on the bytes of one socket to another one, until either ends.
fn delay(from: Arc<File>, to: Arc<File>) {
    // More pieces than arrive during the delay.
    let (sender, pieces) = mpsc::sync_channel(4096);
    spawn(move || {
        let mut buffer = vec![0; 256 << 10];
        while let Ok(length @ 1..) = (&*from).read(&mut buffer)
            && sender.send((Instant::now() + ONE_WAY, buffer[..length].to_vec())).is_ok()
        {}
    });
    spawn(move || {
        let _ = pieces.iter().try_for_each(|(due, piece): (Instant, Vec<u8>)| {
            sleep(due.saturating_duration_since(Instant::now()));
            (&*to).write_all(&piece)
        });
        rustix::net::shutdown(&*to, rustix::net::Shutdown::Both)
    });
}

fn without_batching(stream: io::Result<TcpStream>) -> io::Result<OwnedFd> {
    stream.and_then(|stream| stream.set_nodelay(true).map(|()| stream.into()))
}

/// Starts a proxy that the hosts reach, and returns its address.
fn proxy(bed: &Testbed, connect: impl Fn() -> io::Result<OwnedFd> + Send + 'static) -> SocketAddr {
    let listener = TcpListener::bind((bed.playground.place.machine(), 0)).unwrap_or_else(|e| panic!("{e}"));
    let addr = listener.local_addr().unwrap_or_else(|e| panic!("{e}"));
    spawn(move || {
        for ends in listener.incoming().filter_map(|client| Some([without_batching(client).ok()?, connect().ok()?])) {
            let [client, server] = ends.map(|end| Arc::new(File::from(end)));
            delay(Arc::clone(&client), Arc::clone(&server));
            delay(server, client);
        }
    });
    addr
}

/// Returns a distant address of a Unix socket.
pub(super) fn to_socket(bed: &Testbed, path: String) -> SocketAddr {
    proxy(bed, move || UnixStream::connect(&path).map(OwnedFd::from))
}

/// Delays the later connections for volumes between two hosts.
pub(super) fn separate(bed: &Testbed, [one, other]: [&str; 2]) {
    for (from, to) in [(one, bed.address(other)), (other, bed.address(one))] {
        let target = format!("{to}:{PORT}");
        let via = proxy(bed, move || without_batching(TcpStream::connect(&target)));
        let rule = format!("type nat hook output priority -150; ip daddr {to} tcp dport {PORT} dnat to {via};");
        let daemon = bed.host(from).daemon(&bed.playground.place).unwrap_or_default().to_string();
        let table = format!("table ip distance {{ chain output {{ {rule} }}; }}");
        let _ = Run::of(Command::new("nsenter").args(["-n", "-t", &daemon, "nft", &table])).ok();
    }
}

//! Checks whether an address can be reached, by an attempt to connect. A refusal is an answer, too.

use std::io;
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

/// The port of the service "discard", on which hardly any program listens.
const PORT: u16 = 9;
/// Time to wait for an answer. It covers a lost first packet and a handshake of WireGuard.
const WITHIN: Duration = Duration::from_secs(3);

/// True if the address answers in the calling thread's namespace.
pub(super) fn answers(addr: Ipv4Addr) -> bool {
    match TcpStream::connect_timeout(&(addr, PORT).into(), WITHIN) {
        Ok(_) => true,
        Err(e) => e.kind() == io::ErrorKind::ConnectionRefused,
    }
}

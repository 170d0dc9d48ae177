//! The file server with connections that have no TLS, for the tests of this crate. It does not ship.

use std::net::TcpStream;
use std::process::ExitCode;

fn main() -> ExitCode {
    skep_volume_fs::main(&Vec::from_iter(std::env::args().skip(2)), |peer| {
        let stream = TcpStream::connect(peer.addr)?;
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        Ok(Box::new(stream))
    })
}

//! Options that the connections of clients and to tasks have in common.

use std::io;
use std::time::Duration;

use rustix::net::sockopt;
use tokio::net::TcpStream;

/// Time after which a silent connection is tested, and the interval and number of the tests.
pub(crate) type Keepalive = (Duration, Duration, u32);

/// Sends small writes at once, and lets the kernel close the connection if the other host is lost.
pub(crate) fn set_options(stream: &TcpStream, (idle, interval, count): Keepalive) -> io::Result<()> {
    sockopt::set_tcp_nodelay(stream, true)?;
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, idle)?;
    sockopt::set_tcp_keepintvl(stream, interval)?;
    Ok(sockopt::set_tcp_keepcnt(stream, count)?)
}

//! Connections for journals. They have the certificates and the port of other calls between nodes, but neither HTTP nor a runtime: each
//! commit of a database waits for one exchange.

use std::io::{self, BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, Connection};
use skep_types::journal::{JournalPeer, JournalStream};
use socket2::{SockRef, TcpKeepalive};

use crate::{CONNECT_TIMEOUT, Credentials, HANDSHAKE_TIMEOUT, Tls};

/// Protocol name (ALPN) of these connections.
pub(crate) const JOURNAL_PROTOCOL: &[u8] = b"skep-journal";
/// Bytes that are read or written with one system call.
const BUFFER: usize = 256 << 10;
/// Time after which an idle connection is probed, so that routers remember it, and the end of the other host is noticed.
const KEEPALIVE: Duration = Duration::from_secs(15);

/// A TLS connection whose calls never block. Only `flush` is sure to send what was written.
struct JournalConnection {
    tls: Connection,
    tcp: BufReader<TcpStream>,
}

/// Takes over a connection after its handshake.
pub(crate) fn stream(tcp: TcpStream, mut tls: Connection) -> io::Result<Box<dyn JournalStream>> {
    tcp.set_nonblocking(true)?;
    SockRef::from(&tcp).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE))?;
    tls.set_buffer_limit(Some(BUFFER));
    Ok(Box::new(JournalConnection { tls, tcp: BufReader::with_capacity(BUFFER, tcp) }))
}

/// Connects to the node of a standby. Blocks.
///
/// # Errors
/// The node does not answer, has another certificate, or runs a release without journals.
pub fn dial_journal(peer: &JournalPeer) -> io::Result<Box<dyn JournalStream>> {
    let own = Credentials { root: peer.root.clone(), chain: peer.chain.clone(), key: peer.key.clone() };
    let mut settings = ClientConfig::clone(&Tls::new(&own).map_err(io::Error::other)?.state().client);
    settings.alpn_protocols = vec![JOURNAL_PROTOCOL.to_vec()];
    let name = ServerName::try_from(peer.node.to_string()).map_err(io::Error::other)?;
    let mut tls = ClientConnection::new(Arc::new(settings), name).map_err(io::Error::other)?;
    let mut tcp = TcpStream::connect_timeout(&peer.addr, CONNECT_TIMEOUT)?;
    tcp.set_nodelay(true)?;
    tcp.set_read_timeout(Some(HANDSHAKE_TIMEOUT))?;
    while tls.is_handshaking() {
        tls.complete_io(&mut tcp)?;
    }
    stream(tcp, tls.into())
}

impl Read for JournalConnection {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.tls.reader().read(buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                result => return result,
            }
            self.tls.read_tls(&mut self.tcp)?;
            self.tls.process_new_packets().map_err(io::Error::other)?;
        }
    }
}

impl Write for JournalConnection {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.tls.writer().write(bytes)? {
            0 => self.flush().and_then(|()| self.tls.writer().write(bytes)),
            written => Ok(written),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        while self.tls.wants_write() {
            self.tls.write_tls(self.tcp.get_mut())?;
        }
        Ok(())
    }
}

impl AsFd for JournalConnection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.tcp.get_ref().as_fd()
    }
}

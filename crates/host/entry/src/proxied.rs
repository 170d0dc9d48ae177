//! The PROXY protocol, with which a load balancer for TCP names the address of its client. Both versions are described in
//! <https://github.com/haproxy/haproxy/blob/master/doc/proxy-protocol.txt>.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

/// Start of a header of version 1. No request begins like this, because the rest of the line is not that of HTTP.
const TEXT: &[u8] = b"PROXY ";
/// Start of a header of version 2.
const BINARY: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
/// Max length of a header of version 1, including the end of the line.
const MAX_TEXT: usize = 107;
/// Length of a header of version 2 without its addresses.
const BINARY_HEAD: usize = 16;
/// Max length of a header of version 2. It can contain further data, such as the name of the client's certificate.
const MAX_BINARY: usize = 4096;

/// Start of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Start {
    /// More bytes are needed.
    Partial,
    /// There is no header.
    None,
    /// The header has this length. The address is missing if the load balancer speaks for itself.
    Header(usize, Option<IpAddr>),
    Invalid,
}

/// Reads the header at the start of a connection.
fn read(bytes: &[u8]) -> Start {
    let begins = |with: &[u8]| bytes.starts_with(with) || with.starts_with(bytes);
    if begins(TEXT) {
        if bytes.len() < TEXT.len() {
            return Start::Partial;
        }
        return match bytes.iter().take(MAX_TEXT).position(|byte| *byte == b'\n') {
            Some(end) => read_text(&bytes[..end]).map_or(Start::Invalid, |address| Start::Header(end + 1, address)),
            None if bytes.len() < MAX_TEXT => Start::Partial,
            None => Start::Invalid,
        };
    }
    if begins(BINARY) { read_binary(bytes) } else { Start::None }
}

/// Reads `PROXY TCP4 203.0.113.9 192.0.2.11 50000 443`. Returns `None` if it is invalid.
fn read_text(line: &[u8]) -> Option<Option<IpAddr>> {
    let line = std::str::from_utf8(line.strip_suffix(b"\r")?).ok()?;
    let fields: Vec<&str> = line.split(' ').collect();
    match fields[..] {
        [_, "UNKNOWN", ..] => Some(None),
        [_, "TCP4", source, _, _, _] => source.parse::<Ipv4Addr>().ok().map(|address| Some(address.into())),
        [_, "TCP6", source, _, _, _] => source.parse::<Ipv6Addr>().ok().map(|address| Some(address.into())),
        _ => None,
    }
}

fn read_binary(bytes: &[u8]) -> Start {
    let [.., command, family, high, low] = bytes.get(..BINARY_HEAD).unwrap_or_default()[..] else { return Start::Partial };
    let length = BINARY_HEAD + usize::from(u16::from_be_bytes([high, low]));
    // Command 0 stands for a connection of the load balancer itself, such as a health check.
    let is_known = family >> 4 <= 3 && family & 0xf <= 2;
    if !matches!(command, 0x20 | 0x21) || !is_known || length > MAX_BINARY {
        return Start::Invalid;
    }
    let Some(rest) = bytes.get(BINARY_HEAD..length) else { return Start::Partial };
    let address = match family {
        _ if command == 0x20 => None,
        0x11 => rest.first_chunk::<12>().and_then(|all| all.first_chunk::<4>()).map(|address| IpAddr::from(*address)),
        0x21 => rest.first_chunk::<36>().and_then(|all| all.first_chunk::<16>()).map(|address| IpAddr::from(*address)),
        // Other families have no address that a task understands.
        _ => return Start::Header(length, None),
    };
    if address.is_none() && command == 0x21 { Start::Invalid } else { Start::Header(length, address) }
}

/// A connection without its PROXY header.
#[derive(Debug)]
pub(crate) struct ProxiedStream<S> {
    stream: S,
    /// Bytes after the header that have already been read.
    rest: Vec<u8>,
}

impl<S: AsyncRead + Unpin> ProxiedStream<S> {
    /// Reads the header if the connection may have one. Returns the address in the header.
    pub(crate) async fn open(mut stream: S, may_have_header: bool) -> io::Result<(Self, Option<IpAddr>)> {
        let mut bytes = Vec::new();
        if !may_have_header {
            return Ok((Self { stream, rest: bytes }, None));
        }
        loop {
            // A connection that ends here has no request.
            if stream.read_buf(&mut bytes).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            match read(&bytes) {
                Start::Partial => {}
                Start::None => return Ok((Self { stream, rest: bytes }, None)),
                Start::Header(length, address) => return Ok((Self { stream, rest: bytes.split_off(length) }, address)),
                Start::Invalid => return Err(io::Error::new(io::ErrorKind::InvalidData, "invalid PROXY header")),
            }
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ProxiedStream<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.rest.is_empty() {
            return Pin::new(&mut this.stream).poll_read(cx, buf);
        }
        let count = this.rest.len().min(buf.remaining());
        buf.put_slice(&this.rest[..count]);
        this.rest.drain(..count);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ProxiedStream<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(self: Pin<&mut Self>, cx: &mut Context<'_>, bufs: &[io::IoSlice<'_>]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    /// Returns a header of version 2.
    fn binary(command: u8, family: u8, rest: &[u8]) -> Vec<u8> {
        let length = u16::try_from(rest.len()).unwrap().to_be_bytes();
        [BINARY, &[command, family], &length, rest].concat()
    }

    #[tokio::test]
    async fn address_is_found_however_the_header_arrives() {
        let four = [&[203, 0, 113, 9, 192, 0, 2, 11, 0, 80, 1, 187][..], b"more"].concat();
        let six = [&"2001:db8::9".parse::<Ipv6Addr>().unwrap().octets()[..], &[0; 20]].concat();
        for (header, expected) in [
            (b"PROXY TCP4 203.0.113.9 192.0.2.11 50000 443\r\n".to_vec(), Some("203.0.113.9")),
            (b"PROXY TCP6 2001:db8::9 2001:db8::1 50000 443\r\n".to_vec(), Some("2001:db8::9")),
            (b"PROXY UNKNOWN\r\n".to_vec(), None),
            (binary(0x21, 0x11, &four), Some("203.0.113.9")),
            (binary(0x21, 0x21, &six), Some("2001:db8::9")),
            (binary(0x20, 0, &[]), None),
            (binary(0x21, 0x31, &[0; 216]), None),
            (Vec::new(), None),
        ] {
            let sent = [&header[..], b"GET / HTTP/1.1\r\n"].concat();
            for size in [1, 7, sent.len()] {
                let (mut client, server) = tokio::io::duplex(size);
                let bytes = sent.clone();
                let writer = tokio::spawn(async move { client.write_all(&bytes).await.unwrap() });
                let (mut stream, address) = ProxiedStream::open(server, true).await.unwrap();
                let mut rest = String::new();
                stream.read_to_string(&mut rest).await.unwrap();
                writer.await.unwrap();
                assert_eq!((address, &*rest), (expected.map(|text| text.parse().unwrap()), "GET / HTTP/1.1\r\n"));
            }
        }
    }

    #[tokio::test]
    async fn invalid_headers_end_the_connection() {
        for header in [
            b"PROXY TCP4 x 192.0.2.11 50000 443\r\n".to_vec(),
            b"PROXY TCP4 203.0.113.9\r\n".to_vec(),
            b"PROXY / HTTP/1.1\r\n".to_vec(),
            [TEXT, &[b'x'; 200]].concat(),
            binary(0x21, 0x11, &[0; 4]),
            binary(0x31, 0x11, &[0; 12]),
            binary(0x21, 0x41, &[0; 12]),
            binary(0x21, 0x11, &[0; 5000]),
            b"PROX".to_vec(),
        ] {
            assert!(ProxiedStream::open(&header[..], true).await.is_err(), "{header:?}");
        }
    }

    #[tokio::test]
    async fn other_clients_have_no_header() {
        let (mut stream, address) = ProxiedStream::open(&b"PROXY TCP4 6.6.6.6"[..], false).await.unwrap();
        let mut all = String::new();
        stream.read_to_string(&mut all).await.unwrap();
        assert_eq!((address, &*all), (None, "PROXY TCP4 6.6.6.6"), "it is an invalid request");
    }
}

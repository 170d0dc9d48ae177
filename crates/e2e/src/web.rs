//! HTTP and plain TCP requests from outside the swarm.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// Time limit of one exchange. Tests that expect lost packets wait for it.
const LIMIT: Duration = Duration::from_secs(10);

/// Connects to a port.
fn connect(address: &str, port: u16) -> Result<TcpStream, String> {
    let bracketed = if address.contains(':') { format!("[{address}]") } else { address.to_owned() };
    let target: SocketAddr = format!("{bracketed}:{port}").parse().map_err(|e| format!("{address}:{port}: {e}"))?;
    let fail = |e: std::io::Error| format!("{target}: {e}");
    let stream = TcpStream::connect_timeout(&target, LIMIT).map_err(fail)?;
    stream.set_read_timeout(Some(LIMIT)).map_err(fail)?;
    Ok(stream)
}

/// A connection that carries many requests, as in a browser. It is opened again after a response that ends it.
#[derive(Debug, Default)]
pub struct KeptConnection(Option<BufReader<TcpStream>>);

impl KeptConnection {
    /// Requests `/` of a host name, expects status 200, and returns the body.
    ///
    /// # Errors
    /// The response or the connection error.
    pub fn get(&mut self, address: &str, port: u16, host: &str) -> Result<String, String> {
        let (mut stream, kind) = match self.0.take() {
            Some(stream) => (stream, "kept"),
            None => (BufReader::new(connect(address, port)?), "new"),
        };
        let fail = |e: std::io::Error| format!("{address}:{port}, {kind} connection: {e}");
        // In one packet: a second one would wait 40 ms for the delayed acknowledgement of the first.
        stream.get_mut().write_all(format!("GET / HTTP/1.1\r\nHost: {host}\r\n\r\n").as_bytes()).map_err(fail)?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head).map_err(fail)? == 0 {
                return Err(format!("{address}:{port}, {kind} connection: closed after {head:?}"));
            }
        }
        let lower = head.to_ascii_lowercase();
        let length = lower.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.ok_or_else(|| format!("a response without length: {head}"))?];
        stream.read_exact(&mut body).map_err(fail)?;
        if !lower.contains("connection: close") {
            self.0 = Some(stream);
        }
        let body = String::from_utf8_lossy(&body).into_owned();
        if head.starts_with("HTTP/1.1 200") { Ok(body) } else { Err(format!("{address}:{port} answered {head}{body}")) }
    }
}

/// Sends bytes, then reads until the server closes the connection or `enough` returns true.
///
/// # Errors
/// If the connection fails.
pub fn exchange(address: &str, port: u16, send: &[u8], enough: impl Fn(&str) -> bool) -> Result<String, String> {
    let fail = |e: std::io::Error| format!("{address}:{port}: {e}");
    let mut stream = connect(address, port)?;
    stream.write_all(send).map_err(fail)?;
    let mut all = Vec::new();
    let mut part = [0u8; 4096];
    loop {
        let n = stream.read(&mut part).map_err(fail)?;
        all.extend_from_slice(&part[..n]);
        let text = String::from_utf8_lossy(&all);
        if n == 0 || enough(&text) {
            return Ok(text.into_owned());
        }
    }
}

/// Requests `/`, expects status 200, and returns the body.
///
/// # Errors
/// The response or the connection error.
pub fn get(address: &str, port: u16) -> Result<String, String> {
    let request = format!("GET / HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    let answer = exchange(address, port, request.as_bytes(), |_| false)?;
    let (head, body) = answer.split_once("\r\n\r\n").ok_or_else(|| format!("{address}:{port} answered {answer:?}"))?;
    if head.starts_with("HTTP/1.1 200") { Ok(body.to_owned()) } else { Err(format!("{address}:{port} answered {head}")) }
}

/// Returns the value of a line `Key: value` in the demo page.
#[must_use]
pub fn field(page: &str, key: &str) -> String {
    let line = page.lines().find_map(|l| l.strip_prefix(key).and_then(|l| l.strip_prefix(": ")));
    line.unwrap_or_default().to_owned()
}

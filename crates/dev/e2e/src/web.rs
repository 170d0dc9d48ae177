//! HTTP, HTTPS and plain TCP requests from outside the swarm.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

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

/// A certificate for a host name, and the settings of clients that trust it.
#[derive(Debug, Clone)]
pub struct OwnCertificate {
    /// The certificate and its key, for the label `skep.host.certificate`.
    pub pem: String,
    clients: Arc<ClientConfig>,
}

impl OwnCertificate {
    /// Creates a self-signed certificate.
    ///
    /// # Panics
    /// If the name is invalid.
    #[must_use]
    pub fn new(name: &str) -> Self {
        let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap_or_else(|e| panic!("certify {name}: {e}"));
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates([made.cert.der().clone()]);
        let config = ClientConfig::builder_with_provider(skep_tls::provider());
        let config = config.with_safe_default_protocol_versions().unwrap_or_else(|e| panic!("set up TLS: {e}"));
        let clients = Arc::new(config.with_root_certificates(roots).with_no_client_auth());
        Self { pem: made.cert.pem() + &made.signing_key.serialize_pem(), clients }
    }
}

/// A connection with or without TLS.
trait Stream: Read + Write + Send + std::fmt::Debug {}

impl<T: Read + Write + Send + std::fmt::Debug> Stream for T {}

/// A connection that carries many requests, as in a browser. It is opened again after a response that ends it.
#[derive(Debug, Default)]
pub struct KeptConnection {
    stream: Option<BufReader<Box<dyn Stream>>>,
    tls: Option<Arc<ClientConfig>>,
}

impl KeptConnection {
    /// Uses HTTPS, and accepts only this certificate.
    #[must_use]
    pub fn trusting(certificate: &OwnCertificate) -> Self {
        Self { stream: None, tls: Some(Arc::clone(&certificate.clients)) }
    }

    fn open(&self, address: &str, port: u16, host: &str) -> Result<Box<dyn Stream>, String> {
        let stream = connect(address, port)?;
        let Some(tls) = &self.tls else { return Ok(Box::new(stream)) };
        let name = ServerName::try_from(host.to_owned()).map_err(|e| format!("{host}: {e}"))?;
        let session = ClientConnection::new(Arc::clone(tls), name).map_err(|e| format!("{host}: {e}"))?;
        Ok(Box::new(StreamOwned::new(session, stream)))
    }

    /// Requests `/` of a host name, expects status 200, and returns the body.
    ///
    /// # Errors
    /// The response or the connection error.
    pub fn get(&mut self, address: &str, port: u16, host: &str) -> Result<String, String> {
        self.get_with(address, port, host, "").map(|(_, body)| body)
    }

    /// Like [`Self::get`], with further lines of headers. Returns the headers and the body of the response.
    ///
    /// # Errors
    /// The response or the connection error.
    pub fn get_with(&mut self, address: &str, port: u16, host: &str, headers: &str) -> Result<(String, String), String> {
        let (mut stream, kind) = match self.stream.take() {
            Some(stream) => (stream, "kept"),
            None => (BufReader::new(self.open(address, port, host)?), "new"),
        };
        let fail = |e: std::io::Error| format!("{address}:{port}, {kind} connection: {e}");
        // In one packet: a second one would wait 40 ms for the delayed acknowledgement of the first.
        stream.get_mut().write_all(format!("GET / HTTP/1.1\r\nHost: {host}\r\n{headers}\r\n").as_bytes()).map_err(fail)?;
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
            self.stream = Some(stream);
        }
        let body = String::from_utf8_lossy(&body).into_owned();
        if head.starts_with("HTTP/1.1 200") { Ok((head, body)) } else { Err(format!("{address}:{port} answered {head}{body}")) }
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

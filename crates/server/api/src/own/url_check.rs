//! `POST /skep/v1/entry/check`: requests an address of a service once, as a visitor would, and returns the status and the duration.
//!
//! The request goes to this node, wherever DNS leads, or to another node if only that one has an entry. So it cannot reach other servers.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::Uri;
use axum::response::IntoResponse;
use rustls::pki_types::ServerName;
use rustls::{AlertDescription, ClientConfig};
use skep_own_api::entry::{CheckBody, CheckResult};
use skep_tls::AcceptAny;
use skep_types::answers::{Answer, StackAddress};
use skep_types::entry::{HTTP, HTTPS};
use skep_types::site::EntryRequest;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;

use super::entry;
use super::request::typed;
use crate::ApiState;
use crate::body::JsonBody;
use crate::error::{ApiError, Handled};

/// Time for a response. The user waits for it.
const REQUEST_LIMIT: Duration = Duration::from_secs(5);
/// Time for the answer of the DNS server. Most answer within milliseconds.
const DNS_LIMIT: Duration = Duration::from_secs(2);

/// The reason why there is no status: a word for programs, and a text.
type CheckError = (&'static str, String);

/// The word for a refused connection. Clients get it as the problem `connection`, which they already know.
const REFUSED: &str = "refused";

/// An address to request.
#[derive(Debug, PartialEq, Eq)]
struct Address {
    /// Host name, or an address without brackets.
    host: String,
    port: u16,
    is_encrypted: bool,
    path: String,
    /// Value of the header `Host`.
    authority: String,
}

impl Address {
    fn parse(url: &str) -> Result<Self, String> {
        let invalid = || format!("invalid URL {url:?}: use one such as https://app.example.com");
        let uri: Uri = url.parse().map_err(|_| invalid())?;
        let is_encrypted = match uri.scheme_str() {
            Some("https") => true,
            Some("http") => false,
            _ => return Err(invalid()),
        };
        let (host, authority) = uri.host().zip(uri.authority()).ok_or_else(invalid)?;
        Ok(Self {
            host: host.trim_matches(['[', ']']).to_owned(),
            port: uri.port_u16().unwrap_or(if is_encrypted { 443 } else { 80 }),
            is_encrypted,
            path: uri.path_and_query().map_or("/", |path| path.as_str()).to_owned(),
            authority: authority.as_str().to_owned(),
        })
    }

    /// Requests the address at a node, and returns the status.
    async fn request(&self, node: IpAddr) -> Result<u16, CheckError> {
        let stream = TcpStream::connect((node, self.port)).await;
        let stream = stream.map_err(|e| {
            let word = if e.kind() == std::io::ErrorKind::ConnectionRefused { REFUSED } else { "connection" };
            (word, format!("no connection: {e}"))
        })?;
        if !self.is_encrypted {
            return self.status(stream).await;
        }
        // The entry has one certificate for each name. Its own state says whether browsers accept it.
        let provider = skep_tls::provider();
        let config = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(|e| ("certificate", format!("set up TLS: {e}")))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AcceptAny(provider)))
            .with_no_client_auth();
        let name = ServerName::try_from(self.host.clone()).map_err(|e| ("certificate", format!("{}: {e}", self.host)))?;
        let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await;
        self.status(stream.map_err(|e| ("certificate", handshake_error(&e)))?).await
    }

    /// Sends the request on a connection. The connection closes before the body of the response is read.
    async fn status(&self, stream: impl AsyncRead + AsyncWrite + Unpin) -> Result<u16, CheckError> {
        skep_http::status(stream, &self.authority, &self.path)
            .await
            .map_err(|why| ("protocol", format!("no HTTP response ({why})")))
    }

    /// Returns the reason why DNS has no address for the host name. `None` if it has one, or does not answer.
    async fn dns_error(&self) -> Option<String> {
        let found = timeout(DNS_LIMIT, tokio::net::lookup_host((self.host.as_str(), self.port))).await.ok()?;
        found.err().map(|e| e.to_string())
    }
}

/// Describes a failed handshake. An entry without a certificate for the name sends an alert whose words would mislead.
fn handshake_error(error: &std::io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::AlertReceived(AlertDescription::AccessDenied)) => "no certificate yet".to_owned(),
        _ => format!("no TLS connection ({error})"),
    }
}

/// Returns another node that answers for the address, if this one has no entry.
async fn other_entry(app: &ApiState, address: &Address, own: IpAddr) -> Option<IpAddr> {
    if ![HTTP, HTTPS].contains(&address.port) || address.host.parse::<IpAddr>().is_ok() {
        return None;
    }
    let status = entry::call(app, EntryRequest::Get).await.ok()?;
    if status.constraints.is_empty() || status.nodes.iter().any(|node| node.addr.map(IpAddr::from) == Some(own)) {
        return None;
    }
    status.nodes.iter().min_by_key(|node| !node.error.is_empty())?.addr.map(IpAddr::from)
}

/// Requests an address of a service once, as a visitor would.
///
/// - Request: [`CheckBody`]
/// - Response: [`CheckResult`]
pub(crate) async fn check(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let CheckBody { url } = typed(body)?;
    let address = Address::parse(&url).map_err(ApiError::invalid)?;
    let node = app.cluster.info().await.node_addr.parse::<IpAddr>();
    let node = node.map_err(|_| ApiError::invalid(format!("check {url}: this host is not in a swarm")))?;
    // A router that translates the address of this host may not return packets to it.
    let is_translated = node.is_ipv4() && app.cluster.addresses().iter().all(|(_, own)| *own != node);
    let own = if is_translated { Ipv4Addr::LOCALHOST.into() } else { node };
    let node = other_entry(&app, &address, node).await.unwrap_or(own);
    let begin = Instant::now();
    let request = async {
        let result = timeout(REQUEST_LIMIT, address.request(node)).await;
        let late = || ("connection", format!("no response within {} s", REQUEST_LIMIT.as_secs()));
        (result.unwrap_or_else(|_| Err(late())), begin.elapsed())
    };
    let ((result, duration), dns_error) = tokio::join!(request, address.dns_error());
    let is_refused = matches!(result, Err((REFUSED, _)));
    let (status, problem, error) = match result {
        Ok(status) => (Some(status), None, None),
        Err((REFUSED, error)) => (None, Some("connection".to_owned()), Some(error)),
        Err((problem, error)) => (None, Some(problem.to_owned()), Some(error)),
    };
    let duration = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    Ok(Json(CheckResult { status, problem, is_refused, error, duration, dns_error }).into_response())
}

/// Requests an address of a stack at a node.
pub async fn visit(node: Ipv4Addr, address: &StackAddress) -> Answer {
    let urls = match address {
        // Without a certificate, a local name answers without encryption, and so does one that allows this.
        StackAddress::Host(name) => vec![format!("https://{name}"), format!("http://{name}")],
        StackAddress::Port(HTTPS) => vec![format!("https://{node}")],
        StackAddress::Port(port) => vec![format!("http://{node}:{port}")],
    };
    for url in urls {
        if let Ok(address) = Address::parse(&url)
            && let Ok(status) = address.request(node.into()).await
        {
            return Answer::Status(status);
        }
    }
    Answer::Missing
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[test]
    fn urls_are_split_into_host_port_and_path() {
        let address = |url: &str| Address::parse(url).map(|a| (a.host, a.port, a.is_encrypted, a.path, a.authority));
        let expected = |host: &str, port, is_encrypted, path: &str, authority: &str| {
            Ok((host.to_owned(), port, is_encrypted, path.to_owned(), authority.to_owned()))
        };
        assert_eq!(address("https://a.b"), expected("a.b", 443, true, "/", "a.b"));
        assert_eq!(address("http://[fd00::1]:8080/x?y"), expected("fd00::1", 8080, false, "/x?y", "[fd00::1]:8080"));
        for bad in ["", "a.b", "/x", "ftp://a.b", "https://", "http://a b"] {
            assert!(address(bad).is_err_and(|e| e.contains("use one such as")), "{bad}");
        }
    }

    #[tokio::test]
    async fn status_or_the_reason_is_returned() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a port");
        let port = listener.local_addr().expect("bound").port();
        let server = tokio::spawn(async move {
            for answer in ["HTTP/1.1 503 x\r\nContent-Length: 100\r\n\r\n", "-ERR unknown command\r\n"] {
                let (mut stream, _) = listener.accept().await.expect("a client");
                let mut request = vec![0; 1000];
                let length = stream.read(&mut request).await.expect("a request");
                assert!(String::from_utf8_lossy(&request[..length]).contains("host: shop.test"));
                stream.write_all(answer.as_bytes()).await.expect("sent");
            }
        });
        let address = Address { port, ..Address::parse("http://shop.test/").expect("valid") };
        assert_eq!(address.request(Ipv4Addr::LOCALHOST.into()).await, Ok(503));
        let error = address.request(Ipv4Addr::LOCALHOST.into()).await.expect_err("not HTTP");
        assert_eq!(error.0, "protocol", "{error:?}");
        server.await.expect("the server has ended");
        let error = address.request(Ipv4Addr::LOCALHOST.into()).await.expect_err("closed");
        assert_eq!(error.0, REFUSED, "{error:?}");
    }

    #[tokio::test]
    async fn missing_certificate_is_told_from_other_errors_of_tls() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a port");
        let port = listener.local_addr().expect("bound").port();
        let config = rustls::ServerConfig::builder_with_provider(skep_tls::provider())
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(rustls::server::ResolvesServerCertUsingSni::new()));
        let server = tokio::spawn(async move {
            let (stream, _) = listener.accept().await.expect("a client");
            assert!(tokio_rustls::TlsAcceptor::from(Arc::new(config)).accept(stream).await.is_err());
            drop(listener.accept().await.expect("a client"));
        });
        let address = Address { port, ..Address::parse("https://shop.test/").expect("valid") };
        assert_eq!(address.request(Ipv4Addr::LOCALHOST.into()).await, Err(("certificate", "no certificate yet".to_owned())));
        let (_, error) = address.request(Ipv4Addr::LOCALHOST.into()).await.expect_err("closed");
        assert!(error.starts_with("no TLS connection ("), "{error}");
        server.await.expect("the server has ended");
    }
}

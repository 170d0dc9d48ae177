//! HTTP client for plugins, log servers and object stores, over TCP, TLS or a unix socket. Connections are reused as long as the server
//! keeps them open. Every request has a time limit, and every answer a max size.

use std::error::Error;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{HeaderMap, Request, Response, StatusCode};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use reqwest::Client;
use reqwest::redirect::Policy;

use crate::tls::{self, TlsSettings};

/// Time limit for establishing a connection, and for an answer unless the caller sets another one.
pub const LIMIT: Duration = Duration::from_secs(10);
/// Max size of an answer in bytes. The longest valid answers are secrets and lists of a plugin's volumes.
const MAX_ANSWER: usize = 8 << 20;

/// Address of a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Url {
    tls: bool,
    host: String,
    port: u16,
    /// Path of the request; begins with a slash.
    pub path: String,
}

impl Url {
    /// Parses `http://host[:port][/path]` or the same with `https`.
    ///
    /// # Errors
    /// A description of the error for the user.
    pub fn read(text: &str) -> Result<Self, String> {
        let bad = || format!("{:?} is not of the form https://host[:port]", skep_types::mask::without_credentials(text));
        let (tls, rest) = match text.split_once("://") {
            Some(("https", rest)) => (true, rest),
            Some(("http", rest)) => (false, rest),
            _ => return Err(bad()),
        };
        let (authority, path) = rest.split_once('/').map_or((rest, ""), |(a, p)| (a, p));
        // IPv6 addresses are enclosed in brackets.
        let bare = authority.rsplit_once(']').map_or(authority, |(_, after)| after);
        let (host, port) = match bare.rsplit_once(':') {
            Some((_, port)) => {
                let host = &authority[..authority.len() - port.len() - 1];
                (host, port.parse().ok().filter(|p| *p > 0).ok_or_else(bad)?)
            }
            None => (authority, if tls { 443 } else { 80 }),
        };
        let odd = |c: char| c.is_whitespace() || c.is_control() || matches!(c, '@' | '?' | '#');
        if host.is_empty() || rest.contains(odd) {
            return Err(bad());
        }
        Ok(Self { tls, host: host.to_owned(), port, path: format!("/{path}") })
    }

    /// Like [`Url::read`], but the URL may have a query. Characters that must not be in a URL are encoded, because queries of Prometheus
    /// contain braces and quotes.
    ///
    /// # Errors
    /// A description of the error for the user.
    pub fn with_query(text: &str) -> Result<Self, String> {
        let (text, _) = text.split_once('#').unwrap_or((text, ""));
        let (base, query) = text.split_once('?').map_or((text, None), |(base, query)| (base, Some(query)));
        let mut url = Self::read(&encode(base))?;
        if let Some(query) = query {
            url.path = format!("{}?{}", url.path, encode_query(query));
        }
        Ok(url)
    }

    /// Returns the value for the `Host` header.
    pub fn authority(&self) -> String {
        if self.port == (if self.tls { 443 } else { 80 }) { self.host.clone() } else { self.address() }
    }

    fn origin(&self) -> String {
        format!("{}://{}", if self.tls { "https" } else { "http" }, self.authority())
    }

    /// True if the server is on this host's loopback interface, which a proxy cannot reach.
    fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    }

    fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }
}

impl std::fmt::Display for Url {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}{}", self.origin(), self.path)
    }
}

/// Encodes the characters that must not be in a URL.
fn encode(text: &str) -> String {
    const INVALID: &AsciiSet =
        &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'\\').add(b'^').add(b'`').add(b'{').add(b'|').add(b'}');
    utf8_percent_encode(text, INVALID).to_string()
}

/// Encodes a query that users have written as plain text, so that the server decodes it to this text. Escapes such as `%2B` stay. A query that
/// has escapes and needs no further ones comes from an encoder, and its `+` stands for a space.
fn encode_query(text: &str) -> String {
    let is_escape = |rest: &str| rest.get(..2).is_some_and(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()));
    let mut parts = text.split('%');
    let mut out = encode(parts.next().unwrap_or_default());
    for rest in parts {
        out += if is_escape(rest) { "%" } else { "%25" };
        out += &encode(rest);
    }
    // Servers in Go drop a parameter that contains a semicolon.
    let out = out.replace(';', "%3B");
    if out == text && text.contains('%') { out } else { out.replace('+', "%2B") }
}

/// An answer.
#[derive(Debug)]
pub struct HttpResponse {
    /// HTTP status.
    pub status: StatusCode,
    headers: HeaderMap,
    /// The complete body.
    pub body: Bytes,
}

impl HttpResponse {
    /// Returns a header, if it is text.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Returns the status and the first 300 characters of the body, for error messages.
    pub fn words(&self) -> String {
        let said: String = String::from_utf8_lossy(&self.body).chars().take(300).collect();
        format!("{} {}", self.status, said.trim())
    }
}

/// How to connect to a server.
#[derive(Debug, Clone, PartialEq, Eq)]
enum HttpTransport {
    Tcp(Url, TlsSettings),
    Unix(PathBuf),
}

/// A client for one server.
#[derive(Debug)]
pub struct HttpClient {
    way: HttpTransport,
    limit: Duration,
    /// Max size of an answer in bytes.
    max_answer: usize,
    uses_proxy: bool,
    /// Created for the first request.
    client: OnceLock<Client>,
}

/// Returns an error and its causes.
fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

impl HttpClient {
    fn of(way: HttpTransport) -> Self {
        Self { way, limit: LIMIT, max_answer: MAX_ANSWER, uses_proxy: false, client: OnceLock::new() }
    }

    /// Creates a client for a server on the network. It connects directly.
    pub fn new(url: Url, tls: TlsSettings) -> Self {
        Self::of(HttpTransport::Tcp(url, tls))
    }

    /// Creates a client for a unix socket of this host.
    pub fn unix(path: PathBuf) -> Self {
        Self::of(HttpTransport::Unix(path))
    }

    /// Returns the client with the daemon's proxy settings, for servers that may be on the Internet.
    pub fn through_proxy(mut self) -> Self {
        self.uses_proxy = matches!(&self.way, HttpTransport::Tcp(url, _) if !url.is_loopback());
        self
    }

    /// Returns the client with another time limit for answers.
    pub fn within(mut self, limit: Duration) -> Self {
        self.limit = limit;
        self
    }

    /// Returns the client with another limit for the size of answers.
    pub fn at_most(mut self, bytes: usize) -> Self {
        self.max_answer = bytes;
        self
    }

    fn client(&self) -> io::Result<&Client> {
        if let Some(client) = self.client.get() {
            return Ok(client);
        }
        // A redirect could send the request to another server than the user has chosen.
        let builder = Client::builder().redirect(Policy::none()).connect_timeout(LIMIT);
        let (builder, tls) = match &self.way {
            HttpTransport::Tcp(url, tls) if url.tls => (builder, tls::config(tls)?),
            // The proxy may use TLS.
            HttpTransport::Tcp(..) if self.uses_proxy => (builder, tls::config(&TlsSettings::default())?),
            HttpTransport::Tcp(..) => (builder, tls::without_authorities()?),
            HttpTransport::Unix(path) => (builder.unix_socket(path.as_path()), tls::without_authorities()?),
        };
        let builder = if self.uses_proxy { builder } else { builder.no_proxy() };
        let client = builder.tls_backend_preconfigured(tls).build().map_err(|e| self.explain(&e))?;
        Ok(self.client.get_or_init(|| client))
    }

    /// Converts an error. Its own text names only the URL, so the last cause is used.
    fn explain(&self, error: &reqwest::Error) -> io::Error {
        let kind = causes(error).filter_map(|cause| cause.downcast_ref::<io::Error>()).last().map(io::Error::kind);
        let (kind, cause) = match causes(error).last() {
            Some(cause) if !error.is_timeout() => (kind.unwrap_or(io::ErrorKind::Other), cause.to_string()),
            _ => (io::ErrorKind::TimedOut, format!("no answer within {} s", LIMIT.as_secs())),
        };
        let has_proxy = |names: [&str; 2]| names.iter().any(|name| std::env::var(name).is_ok_and(|value| !value.is_empty()));
        let text = match &self.way {
            _ if !error.is_connect() => cause,
            HttpTransport::Unix(path) => format!("dial unix {}: {cause}", path.display()),
            HttpTransport::Tcp(url, _) => {
                let names = if url.tls { ["HTTPS_PROXY", "https_proxy"] } else { ["HTTP_PROXY", "http_proxy"] };
                let way =
                    if self.uses_proxy && has_proxy(names) { " (through the proxy, unless --no-proxy names it)" } else { "" };
                format!("dial tcp {}{way}: {cause}", url.address())
            }
        };
        io::Error::new(kind, text)
    }

    /// Sends a request and waits for the complete answer. The URI of the request is a path.
    pub async fn ask(&self, request: Request<Full<Bytes>>) -> io::Result<HttpResponse> {
        let origin = match &self.way {
            HttpTransport::Tcp(url, _) => url.origin(),
            HttpTransport::Unix(_) => "http://localhost".to_owned(),
        };
        let (head, body) = request.into_parts();
        let request = self.client()?.request(head.method, format!("{origin}{}", head.uri)).headers(head.headers);
        let exchange = async {
            let answer = request.body(reqwest::Body::wrap(body)).send().await.map_err(|e| self.explain(&e))?;
            let (head, body) = Response::<reqwest::Body>::from(answer).into_parts();
            let body =
                Limited::new(body, self.max_answer).collect().await.map_err(|e| match e.downcast_ref::<reqwest::Error>() {
                    Some(broken) => self.explain(broken),
                    None => io::Error::other(e),
                })?;
            Ok(HttpResponse { status: head.status, headers: head.headers, body: body.to_bytes() })
        };
        let late = |_| io::Error::new(io::ErrorKind::TimedOut, format!("no answer within {} s", self.limit.as_secs()));
        tokio::time::timeout(self.limit, exchange).await.map_err(late)?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_is_parsed_or_rejected() {
        let of = |text: &str| Url::read(text).map(|u| (u.to_string(), u.address()));
        let good = |text: &str, shown: &str, address: &str| assert_eq!(of(text), Ok((shown.to_owned(), address.to_owned())));
        good("https://splunk:8088", "https://splunk:8088/", "splunk:8088");
        good("http://10.0.0.1", "http://10.0.0.1/", "10.0.0.1:80");
        good("https://logs.example.com:443/a/b", "https://logs.example.com/a/b", "logs.example.com:443");
        good("http://[fd00::1]:8080", "http://[fd00::1]:8080/", "[fd00::1]:8080");
        for bad in
            ["splunk:8088", "ftp://x", "https://", "https://:1", "http://h:0", "http://h:x", "http://u@h", "http://h/?a=b"]
        {
            assert!(of(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn queries_are_encoded() {
        let path = |text| Url::with_query(text).map(|url| url.path);
        let query = path(r#"http://prometheus:9090/api/v1/query?query=sum(rate(hits{job="web"}[1m])) > 0%2B1"#);
        assert_eq!(query.as_deref(), Ok("/api/v1/query?query=sum(rate(hits%7Bjob=%22web%22%7D[1m]))%20%3E%200%2B1"));
        for (url, expected) in [
            (r#"http://p?q=up{job=~"web.+"}"#, "/?q=up%7Bjob=~%22web.%2B%22%7D"),
            ("http://p/a+b?q=sum(up)+3", "/a+b?q=sum(up)%2B3"),
            ("http://p?q=7 % 4+1&r=%é;%", "/?q=7%20%25%204%2B1&r=%25%C3%A9%3B%25"),
            ("http://p?q=sum%28up%29+%2B+3", "/?q=sum%28up%29+%2B+3"),
        ] {
            assert_eq!(path(url).as_deref(), Ok(expected));
        }
        assert_eq!(path("http://queue#top").as_deref(), Ok("/"));
        assert_eq!(path("http://queue?length").as_deref(), Ok("/?length"));
        assert!(path("queue?length").is_err());
    }
}

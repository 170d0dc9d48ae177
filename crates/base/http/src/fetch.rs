//! Reads small documents from HTTP servers.

use bytes::Bytes;
use http_body_util::{Full, LengthLimitError};
use hyper::Request;

use crate::client::{HttpClient, Url};
use crate::tls::TlsSettings;

/// Returns the document at a URL, which may have a query. Redirects are not followed, so that the URL names the only server that is
/// contacted.
///
/// # Errors
/// Returns the reason. It contains nothing from the response except for the status, because the response may be confidential.
pub async fn fetch(url: &str, max_bytes: usize) -> Result<Bytes, String> {
    let url = Url::with_query(url)?;
    let request = Request::get(url.path.as_str()).header("Accept", "application/json, text/plain");
    let request = request.header("User-Agent", concat!("skep/", env!("CARGO_PKG_VERSION"))).body(Full::default());
    let request = request.map_err(|e| format!("invalid URL: {e}"))?;
    let client = HttpClient::new(url, TlsSettings::default()).at_most(max_bytes);
    let answer = client.ask(request).await.map_err(|e| match e.get_ref() {
        Some(cause) if cause.is::<LengthLimitError>() => format!("the response has more than {max_bytes} bytes"),
        _ => e.to_string(),
    })?;
    match answer.status {
        status if status.is_success() => Ok(answer.body),
        status if status.is_redirection() => Err(format!("the server answered {status}: use the URL to which it redirects")),
        status => Err(format!("the server answered {status}")),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// Answers one request with the response, and returns the document.
    async fn fetched(response: &'static str) -> Result<Bytes, String> {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
        let url = format!("http://{}/length?of=jobs", listener.local_addr().expect("an address"));
        let server = async {
            let (mut stream, _) = listener.accept().await.expect("a client");
            let mut request = [0; 1000];
            let read = stream.read(&mut request).await.expect("a request");
            assert!(request[..read].starts_with(b"GET /length?of=jobs HTTP/1.1\r\n"));
            stream.write_all(response.as_bytes()).await.expect("written");
        };
        tokio::join!(fetch(&url, 10), server).0
    }

    #[tokio::test]
    async fn errors_do_not_contain_the_response() {
        assert_eq!(fetched("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n42").await.as_deref(), Ok(&b"42"[..]));
        for (response, expected) in [
            ("HTTP/1.1 200 OK\r\nContent-Length: 11\r\n\r\nconfidentia", "the response has more than 10 bytes"),
            ("HTTP/1.1 404 Not Found\r\nContent-Length: 6\r\n\r\nsecret", "the server answered 404 Not Found"),
            (
                "HTTP/1.1 302 Found\r\nLocation: http://127.0.0.1:1/\r\nContent-Length: 0\r\n\r\n",
                "the server answered 302 Found: use the URL to which it redirects",
            ),
        ] {
            assert_eq!(fetched(response).await, Err(expected.to_owned()));
        }
    }
}

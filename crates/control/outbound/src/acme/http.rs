//! The HTTP client for a certificate authority. The library drops the headers of failed requests, so `Retry-After` is read here.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use hyper::body::Body;
use hyper::header::{DATE, RETRY_AFTER};
use hyper::{HeaderMap, Request, Response, StatusCode};
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient, Problem};
use reqwest::redirect::Policy;
use reqwest::{Certificate, Client, RequestBuilder};
use skep_node::AuthorityError;
use skep_types::site::Issuer;
use skep_types::sync::lock;

use super::{explain, rejected};

/// Time limit for a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// Max size of a response. Chains of certificates have a few kilobytes.
const MAX_RESPONSE: usize = 1 << 20;
/// Wait after status 429 without `Retry-After`.
const DEFAULT_WAIT: Duration = Duration::from_secs(60);

/// The authority wants the request to be repeated later.
#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
pub(super) struct Busy {
    status: StatusCode,
    reason: String,
    wait: Duration,
}

impl From<Busy> for AuthorityError {
    fn from(Busy { status, reason, wait }: Busy) -> Self {
        if status.is_server_error() {
            Self::Paused(format!("the certificate authority cannot be used: {reason}"), wait)
        } else {
            Self::Postponed(format!("the certificate authority rejects the request: {reason}"), wait)
        }
    }
}

/// Returns the time that a response asks to wait (RFC 9110, 10.2.3).
pub(super) fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name| Some(headers.get(name)?.to_str().ok()?.trim());
    let value = text(RETRY_AFTER)?;
    if let Ok(seconds) = value.parse() {
        return Some(Duration::from_secs(seconds));
    }
    // The clock of this host may differ from that of the authority.
    let now = text(DATE).and_then(|date| httpdate::parse_http_date(date).ok()).unwrap_or_else(SystemTime::now);
    Some(httpdate::parse_http_date(value).ok()?.duration_since(now).unwrap_or_default())
}

/// The HTTP client of this program, for the library.
#[derive(Clone)]
pub(super) struct Http {
    client: Client,
    /// `Retry-After` of the latest response.
    retry_after: Arc<Mutex<Option<Duration>>>,
}

impl Http {
    pub(super) fn new(issuer: &Issuer) -> Result<Self, AuthorityError> {
        let builder = Client::builder().redirect(Policy::none()).https_only(true).timeout(REQUEST_TIMEOUT);
        // RFC 8555, 6.1, requires this header.
        let builder = builder.user_agent(concat!("skep/", env!("CARGO_PKG_VERSION")));
        let builder = if issuer.root.is_empty() {
            builder
        } else {
            builder.tls_certs_only(Certificate::from_pem_bundle(issuer.root.as_bytes()).map_err(rejected)?)
        };
        let unusable =
            |error| AuthorityError::Unavailable(format!("prepare the connection to the certificate authority: {error}"));
        Ok(Self { client: builder.build().map_err(unusable)?, retry_after: Arc::default() })
    }

    /// Returns the time that the latest response asks to wait.
    pub(super) fn retry_after(&self) -> Option<Duration> {
        *lock(&self.retry_after)
    }

    /// Sends a request that needs no account.
    pub(super) async fn get(&self, url: &str) -> Result<Response<Bytes>, Error> {
        self.send(self.client.get(url)).await
    }

    /// Sends a request. A response that demands a wait becomes the error [`Busy`].
    async fn send(&self, request: RequestBuilder) -> Result<Response<Bytes>, Error> {
        let other = |error: reqwest::Error| Error::Other(Box::new(error));
        let mut response = request.send().await.map_err(other)?;
        let (mut head, ()) = Response::new(()).into_parts();
        head.status = response.status();
        head.headers.clone_from(response.headers());
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(other)? {
            if body.len() + chunk.len() > MAX_RESPONSE {
                return Err(Error::Str("the response is too large"));
            }
            body.extend_from_slice(&chunk);
        }
        let (status, demanded) = (head.status, retry_after(&head.headers));
        *lock(&self.retry_after) = demanded;
        let wait = match status {
            StatusCode::TOO_MANY_REQUESTS => demanded.or(Some(DEFAULT_WAIT)),
            _ if status.is_server_error() => demanded,
            _ => None,
        };
        let Some(wait) = wait else { return Ok(Response::from_parts(head, body.into())) };
        // Proxies in front of an authority answer with HTML.
        let problem = serde_json::from_slice::<Problem>(&body).ok().filter(|problem| problem.detail.is_some());
        let reason = problem.map_or_else(|| format!("status {status}"), |problem| explain(&problem));
        Err(Error::Other(Box::new(Busy { status, reason, wait })))
    }
}

impl HttpClient for Http {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        let http = self.clone();
        Box::pin(async move {
            let (parts, mut body) = request.into_parts();
            // The body consists of a single part, and reading it cannot fail.
            let part = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await;
            let body = part.and_then(Result::ok).and_then(|part| part.into_data().ok()).unwrap_or_default();
            let request = http.client.request(parts.method, parts.uri.to_string()).headers(parts.headers).body(body);
            let (parts, body) = http.send(request).await?.into_parts();
            Ok(BytesResponse { parts, body: Box::new(body) })
        })
    }
}

//! Requests certificates from an authority with the ACME protocol (RFC 8555), for the manager of this host.

mod orders;

use std::fmt::Display;
use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::FutureExt;
use hyper::body::Body;
use hyper::{Request, Response, Uri};
use instant_acme::{
    Account, AccountCredentials, AuthorizationStatus, BodyWrapper, BytesResponse, ChallengeType, Error, HttpClient, Identifier,
    NewAccount, NewOrder, Order, OrderStatus, Problem,
};
use reqwest::redirect::Policy;
use reqwest::{Certificate, Client};
use skep_node::{AuthorityError, CertificateAuthority, Misdirected, PlacedOrder};
use skep_types::Secret;
use skep_types::entry::{CHALLENGE, ChallengeAnswer, HTTP};
use skep_types::site::{Issuer, SiteOrder};

use super::alerts::with_causes;
use super::dns_hook;

/// Time limit for a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// Max size of a response. Chains of certificates have a few kilobytes.
const MAX_RESPONSE: usize = 1 << 20;
/// Interval at which a new order is checked, and the number of checks before the manager is told to try again later.
const POLL: (Duration, usize) = (Duration::from_secs(1), 20);
/// Max size of the answer to a check, which has about 30 characters.
const MAX_ANSWER: usize = 1000;
/// Time limit for the addresses of a host name. The resolver tries the next name server after 5 s.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(6);
/// Time limit for the answer to a check. The nodes are near, and the kernel repeats a lost packet after one second.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);

/// Connections to the authority and to host names from this host.
pub(super) struct Acme;

type Result<T> = std::result::Result<T, AuthorityError>;

fn rejected(why: impl Display) -> AuthorityError {
    AuthorityError::Rejected(why.to_string())
}

/// Returns the authority's explanation of a problem.
fn explain(problem: &Problem) -> String {
    let parts = problem.subproblems.iter().filter_map(|part| part.detail.clone());
    let all: Vec<String> = problem.detail.iter().cloned().chain(parts).collect();
    if all.is_empty() { problem.to_string() } else { all.join("; ") }
}

/// Converts an error. Only a decision of the authority ends an order.
fn failed(error: Error) -> AuthorityError {
    match error {
        Error::Api(problem) if problem.status.is_none_or(|status| status < 500) => {
            rejected(format!("the certificate authority rejects the request: {}", explain(&problem)))
        }
        other => AuthorityError::Unavailable(format!("the certificate authority cannot be used: {}", with_causes(&other))),
    }
}

/// Turns a panic into an error. The library does not expect invalid addresses in the responses of an authority.
async fn guarded<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let result = AssertUnwindSafe(work).catch_unwind().await;
    result.unwrap_or_else(|_| Err(AuthorityError::Unavailable("the certificate authority sends invalid data".to_owned())))
}

/// The HTTP client of this program, for the library.
struct Http(Client);

impl Http {
    fn new(issuer: &Issuer) -> Result<Self> {
        let builder = Client::builder().redirect(Policy::none()).https_only(true).timeout(REQUEST_TIMEOUT);
        let builder = if issuer.root.is_empty() {
            builder
        } else {
            builder.tls_certs_only(Certificate::from_pem_bundle(issuer.root.as_bytes()).map_err(rejected)?)
        };
        let unusable =
            |error| AuthorityError::Unavailable(format!("prepare the connection to the certificate authority: {error}"));
        Ok(Self(builder.build().map_err(unusable)?))
    }
}

impl HttpClient for Http {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = std::result::Result<BytesResponse, Error>> + Send>> {
        let client = self.0.clone();
        Box::pin(async move {
            let other = |error: reqwest::Error| Error::Other(Box::new(error));
            let (parts, mut body) = request.into_parts();
            // The body consists of a single part, and reading it cannot fail.
            let part = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await;
            let body = part.and_then(std::result::Result::ok).and_then(|part| part.into_data().ok()).unwrap_or_default();
            let request = client.request(parts.method, parts.uri.to_string()).headers(parts.headers).body(body);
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
            Ok(BytesResponse { parts: head, body: Box::new(Bytes::from(body)) })
        })
    }
}

/// Opens the account of the swarm.
async fn account(issuer: &Issuer) -> Result<Account> {
    account_with(issuer, Box::new(Http::new(issuer)?)).await
}

async fn account_with(issuer: &Issuer, http: Box<dyn HttpClient>) -> Result<Account> {
    let credentials: AccountCredentials = serde_json::from_str(&issuer.account).map_err(rejected)?;
    Account::builder_with_http(http).from_credentials(credentials).await.map_err(failed)
}

/// Returns the reason why an order is invalid.
async fn rejection(order: &mut Order) -> String {
    let mut all = order.authorizations();
    while let Some(Ok(authorization)) = all.next().await {
        if let Some(problem) = authorization.challenges.iter().find_map(|challenge| challenge.error.as_ref()) {
            return explain(problem);
        }
    }
    "the certificate authority gives no reason".to_owned()
}

async fn place(issuer: &Issuer, name: &str, by_dns: bool) -> Result<PlacedOrder> {
    let names = [Identifier::Dns(name.to_owned())];
    let order = account(issuer).await?.new_order(&NewOrder::new(&names)).await.map_err(failed)?;
    prepare(order, by_dns).await
}

/// Reads the challenges of an order, and creates the key for its certificate.
async fn prepare(mut order: Order, by_dns: bool) -> Result<PlacedOrder> {
    let (mut answers, mut record) = (Vec::new(), String::new());
    let (kind, way) = if by_dns { (ChallengeType::Dns01, "DNS") } else { (ChallengeType::Http01, "HTTP") };
    let mut all = order.authorizations();
    while let Some(authorization) = all.next().await {
        let mut authorization = authorization.map_err(failed)?;
        // The authority trusts an earlier answer for a while.
        if authorization.status == AuthorizationStatus::Valid {
            continue;
        }
        let challenge = authorization.challenge(kind.clone());
        let missing = || rejected(format!("the certificate authority does not offer checks over {way}"));
        let challenge = challenge.ok_or_else(missing)?;
        let answer = challenge.key_authorization();
        if by_dns {
            record = answer.dns_value();
        } else {
            answers.push(ChallengeAnswer { token: challenge.token.clone(), answer: answer.as_str().to_owned() });
        }
    }
    let (key, _) = skep_pki::key_pair().map_err(rejected)?;
    Ok(PlacedOrder { url: order.url().to_owned(), key: key.into(), answers, record })
}

async fn answer(issuer: &Issuer, placed: &SiteOrder) -> Result<()> {
    let mut order = account(issuer).await?.order(placed.url.clone()).await.map_err(failed)?;
    let kind = if placed.by_dns { ChallengeType::Dns01 } else { ChallengeType::Http01 };
    let mut all = order.authorizations();
    while let Some(authorization) = all.next().await {
        let mut authorization = authorization.map_err(failed)?;
        if authorization.status == AuthorizationStatus::Pending
            && let Some(mut challenge) = authorization.challenge(kind.clone())
        {
            challenge.set_ready().await.map_err(failed)?;
        }
    }
    Ok(())
}

async fn finish(issuer: &Issuer, name: &str, placed: &SiteOrder) -> Result<Option<String>> {
    let mut order = account(issuer).await?.order(placed.url.clone()).await.map_err(failed)?;
    for _ in 0..POLL.1 {
        match order.state().status {
            OrderStatus::Valid => return order.certificate().await.map_err(failed),
            OrderStatus::Invalid => return Err(rejected(rejection(&mut order).await)),
            OrderStatus::Ready => {
                let request = skep_pki::name_request(&placed.key, name).map_err(rejected)?;
                order.finalize_csr(&request).await.map_err(failed)?;
                if order.state().status == OrderStatus::Valid {
                    continue;
                }
            }
            OrderStatus::Pending | OrderStatus::Processing => {}
        }
        tokio::time::sleep(POLL.0).await;
        order.refresh().await.map_err(failed)?;
    }
    Ok(None)
}

#[async_trait]
impl CertificateAuthority for Acme {
    async fn check(&self, name: &str, expected: &ChallengeAnswer) -> std::result::Result<(), Misdirected> {
        let begin = Instant::now();
        let late = |limit: Duration| format!("no answer within {} s", limit.as_secs());
        let Ok(found) = tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host((name, HTTP))).await else {
            return Err(Misdirected { addresses: None, reason: late(LOOKUP_TIMEOUT) });
        };
        let addresses: Vec<_> = found.map(|all| all.map(|addr| addr.ip()).collect()).unwrap_or_default();
        if addresses.is_empty() {
            return Err(Misdirected { addresses: Some(addresses), reason: "no address".to_owned() });
        }
        // The request looks the name up again.
        let limit = CHECK_TIMEOUT + begin.elapsed();
        let url = format!("http://{name}{CHALLENGE}{}", expected.token);
        let fetched = tokio::time::timeout(limit, skep_engine::fetch::fetch(&url, MAX_ANSWER)).await;
        let reason = match fetched.unwrap_or_else(|_| Err(late(limit))) {
            Ok(body) if body.trim_ascii() == expected.answer.as_bytes() => return Ok(()),
            Ok(_) => "another server answers".to_owned(),
            Err(error) => error,
        };
        Err(Misdirected { addresses: Some(addresses), reason })
    }

    async fn create_account(&self, issuer: &Issuer) -> Result<Secret> {
        if issuer.url.parse::<Uri>().is_err() {
            return Err(rejected(format!("{} is not a valid address", issuer.url)));
        }
        let contact = format!("mailto:{}", issuer.email);
        let contacts: &[&str] = if issuer.email.is_empty() { &[] } else { &[&contact] };
        let new = NewAccount { contact: contacts, terms_of_service_agreed: true, only_return_existing: false };
        let work = async {
            let builder = Account::builder_with_http(Box::new(Http::new(issuer)?));
            let (_, credentials) = builder.create(&new, issuer.url.clone(), None).await.map_err(failed)?;
            serde_json::to_string(&credentials).map(Secret).map_err(rejected)
        };
        guarded(work).await
    }

    async fn order(&self, issuer: &Issuer, name: &str, by_dns: bool) -> Result<PlacedOrder> {
        guarded(place(issuer, name, by_dns)).await
    }

    async fn open_order(&self, issuer: &Issuer, name: &str, by_dns: bool) -> Option<PlacedOrder> {
        let work = async {
            let Some(order) = orders::find_open(issuer, name).await? else { return Ok(None) };
            prepare(order, by_dns).await.map(Some)
        };
        guarded(work).await.unwrap_or_else(|error| {
            tracing::warn!(host = name, ?error, "certificates: cannot read the orders of the account; placing a new one");
            None
        })
    }

    async fn create_record(&self, issuer: &Issuer, name: &str, value: &str) -> Result<()> {
        dns_hook::create(&issuer.dns_hook, name, value).await
    }

    async fn remove_record(&self, issuer: &Issuer, name: &str, value: &str) -> Result<()> {
        dns_hook::remove(&issuer.dns_hook, name, value).await
    }

    async fn answer(&self, issuer: &Issuer, order: &SiteOrder) -> Result<()> {
        guarded(answer(issuer, order)).await
    }

    async fn finish(&self, issuer: &Issuer, name: &str, order: &SiteOrder) -> Result<Option<String>> {
        guarded(finish(issuer, name, order)).await
    }
}

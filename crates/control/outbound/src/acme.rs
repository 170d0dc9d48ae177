//! Requests certificates from an authority with the ACME protocol (RFC 8555), for the manager of this host.

mod http;
mod orders;
mod renewal;
#[cfg(test)]
mod tests;

use std::fmt::Display;
use std::panic::AssertUnwindSafe;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use futures_util::FutureExt;
use hyper::Uri;
use instant_acme::{
    Account, AccountCredentials, AuthorizationStatus, CertificateIdentifier, ChallengeType, Error, ExternalAccountKey,
    HttpClient, Identifier, NewAccount, NewOrder, Order, OrderStatus, Problem,
};
use skep_node::{AuthorityError, CertificateAuthority, Misdirected, PlacedOrder, RenewalAdvice};
use skep_types::Secret;
use skep_types::entry::{CHALLENGE, ChallengeAnswer, HTTP};
use skep_types::site::{Issuer, SiteOrder};

use self::http::{Busy, Http};
use super::alerts::with_causes;
use super::dns_hook;

/// Shortest pause between requests for the state of an order.
const POLL: Duration = Duration::from_secs(1);
/// Time after which these requests end, and the manager is told to try again later.
const POLL_TIME: Duration = Duration::from_secs(20);
/// Longest pause that an authority can demand while it works on an order. Some name a day although they need a minute.
const MAX_POLL: Duration = Duration::from_secs(10 * 60);
/// Max size of the answer to a check, which has about 30 characters.
const MAX_ANSWER: usize = 1000;
/// Time limit for the addresses of a host name. The resolver tries the next name server after 5 s.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(6);
/// Time limit for the answer to a check. The nodes are near, and the kernel repeats a lost packet after one second.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);

/// Connections to the authority and to host names from this host.
pub struct Acme;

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
    let unavailable = |why: String| AuthorityError::Unavailable(format!("the certificate authority cannot be used: {why}"));
    match error {
        Error::Api(problem) if problem.status.is_none_or(|status| status < 500) => {
            let why = explain(&problem);
            match problem.r#type.as_deref().and_then(|kind| kind.strip_prefix("urn:ietf:params:acme:error:")) {
                Some("accountDoesNotExist") => AuthorityError::AccountLost(format!(
                    "the certificate authority has lost the account, so a new one is created: {why}"
                )),
                Some("externalAccountRequired") => rejected(format!(
                    "the certificate authority needs external account binding: use skep entry set with --eab-key-id and --eab-key-file: {why}"
                )),
                _ => rejected(format!("the certificate authority rejects the request: {why}")),
            }
        }
        Error::Other(cause) => match cause.downcast::<Busy>() {
            Ok(busy) => (*busy).into(),
            Err(cause) => unavailable(with_causes(&*cause)),
        },
        other => unavailable(with_causes(&other)),
    }
}

/// Turns a panic into an error. The library does not expect invalid addresses in the responses of an authority.
async fn guarded<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let result = AssertUnwindSafe(work).catch_unwind().await;
    result.unwrap_or_else(|_| Err(AuthorityError::Unavailable("the certificate authority sends invalid data".to_owned())))
}

/// Opens the account of the swarm.
async fn account(issuer: &Issuer) -> Result<Account> {
    account_with(issuer, Box::new(Http::new(issuer)?)).await
}

async fn account_with(issuer: &Issuer, http: Box<dyn HttpClient>) -> Result<Account> {
    let credentials: AccountCredentials = serde_json::from_str(&issuer.account).map_err(rejected)?;
    Account::builder_with_http(http).from_credentials(credentials).await.map_err(failed)
}

/// Returns the reason why an order is invalid: that of a failed challenge, or else that of the order, which is set if its finalization fails.
async fn rejection(order: &mut Order) -> String {
    let of_order = order.state().error.as_ref().map(explain);
    let mut all = order.authorizations();
    while let Some(Ok(authorization)) = all.next().await {
        if let Some(problem) = authorization.challenges.iter().find_map(|challenge| challenge.error.as_ref()) {
            return explain(problem);
        }
    }
    of_order.unwrap_or_else(|| "the certificate authority gives no reason".to_owned())
}

async fn place(issuer: &Issuer, name: &str, by_dns: bool, replaces: Option<&str>) -> Result<PlacedOrder> {
    let names = [Identifier::Dns(name.to_owned())];
    let account = account(issuer).await?;
    if let Some((key, serial)) = replaces.and_then(|id| id.split_once('.')) {
        let former = CertificateIdentifier { authority_key_identifier: key.into(), serial: serial.into() };
        match account.new_order(&NewOrder::new(&names).replaces(former)).await {
            Ok(order) => return prepare(order, by_dns).await,
            Err(Error::Unsupported(_)) => {}
            Err(error) => match failed(error) {
                // The certificate belongs to a former account, or an earlier order already names it. Authorities differ in their errors.
                AuthorityError::Rejected(why) | AuthorityError::Unavailable(why) => {
                    tracing::info!(host = name, why, "certificates: no order for a replacement; placing a plain one");
                }
                error => return Err(error),
            },
        }
    }
    prepare(account.new_order(&NewOrder::new(&names)).await.map_err(failed)?, by_dns).await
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
    let http = Http::new(issuer)?;
    let account = account_with(issuer, Box::new(http.clone())).await?;
    let mut order = account.order(placed.url.clone()).await.map_err(failed)?;
    let begin = Instant::now();
    loop {
        if order.state().status == OrderStatus::Ready {
            let request = skep_pki::name_request(&placed.key, name).map_err(rejected)?;
            order.finalize_csr(&request).await.map_err(failed)?;
        }
        match order.state().status {
            OrderStatus::Valid => return order.certificate().await.map_err(failed),
            OrderStatus::Invalid => return Err(rejected(rejection(&mut order).await)),
            OrderStatus::Pending | OrderStatus::Ready | OrderStatus::Processing => {}
        }
        let pause = http.retry_after().unwrap_or(POLL).clamp(POLL, MAX_POLL);
        if begin.elapsed() + pause > POLL_TIME {
            let why = "the certificate authority is still working on the order".to_owned();
            return if pause > POLL { Err(AuthorityError::Postponed(why, pause)) } else { Ok(None) };
        }
        tokio::time::sleep(pause).await;
        order.refresh().await.map_err(failed)?;
    }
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
        let fetched = tokio::time::timeout(limit, skep_http::fetch(&url, MAX_ANSWER)).await;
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
            let binding = match &issuer.binding {
                Some(binding) => {
                    Some(ExternalAccountKey::new(binding.id.clone(), &skep_pki::binding_key(&binding.key).map_err(rejected)?))
                }
                None => None,
            };
            let (_, credentials) = builder.create(&new, issuer.url.clone(), binding.as_ref()).await.map_err(failed)?;
            serde_json::to_string(&credentials).map(Secret).map_err(rejected)
        };
        guarded(work).await
    }

    async fn order(&self, issuer: &Issuer, name: &str, by_dns: bool, replaces: Option<&str>) -> Result<PlacedOrder> {
        guarded(place(issuer, name, by_dns, replaces)).await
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

    async fn inquire(&self, issuer: &Issuer, certificate: &str) -> Result<RenewalAdvice> {
        renewal::inquire(issuer, certificate).await
    }
}

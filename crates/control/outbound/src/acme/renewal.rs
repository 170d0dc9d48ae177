//! Requests the period in which an authority wants a certificate to be renewed (RFC 9773).
//!
//! The library's call for this needs an account, and fails if the response has no `Retry-After`.

use serde_json::Value;
use skep_node::{AuthorityError, RenewalAdvice};
use skep_types::Time;
use skep_types::site::Issuer;

use super::{Http, Result, failed, rejected};

async fn document(http: &Http, url: &str) -> Result<Value> {
    let response = http.get(url).await.map_err(failed)?;
    let why = format!("{url} answers with status {}", response.status());
    match response.status() {
        status if status.is_success() => {
            serde_json::from_slice(response.body()).map_err(|error| AuthorityError::Unavailable(format!("read {url}: {error}")))
        }
        status if status.is_server_error() => Err(AuthorityError::Unavailable(why)),
        _ => Err(rejected(why)),
    }
}

/// Reads the period from a response. `None` if it is missing or empty.
fn window(information: &Value) -> Option<(Time, Time)> {
    let time = |key| i64::try_from(skep_units::date::parse(information["suggestedWindow"][key].as_str()?)?).ok().map(Time);
    Some((time("start")?, time("end")?)).filter(|(start, end)| start < end)
}

/// Requests advice for the certificate with this ID.
pub(super) async fn inquire(issuer: &Issuer, certificate: &str) -> Result<RenewalAdvice> {
    let http = Http::new(issuer)?;
    let directory = document(&http, &issuer.url).await?;
    let Some(base) = directory["renewalInfo"].as_str() else { return Ok(RenewalAdvice::default()) };
    let url = format!("{}/{certificate}", base.trim_end_matches('/'));
    let window = window(&document(&http, &url).await?).ok_or_else(|| rejected(format!("{url} names no valid period")))?;
    Ok(RenewalAdvice { window: Some(window), retry_after: http.retry_after() })
}

//! Redirects that keep the path of a request: to HTTPS, and to another host name.

use hyper::header::{HeaderValue, LOCATION};
use hyper::http::uri::PathAndQuery;
use hyper::{Method, StatusCode, Uri};

use crate::proxy::{Answer, text};
use crate::serving::{Configuration, Site};
use crate::upload::ClientRequest;

/// Returns the redirect for a request to `host`, if its route has one.
pub(crate) fn find(
    current: &Configuration,
    site: &Site,
    is_encrypted: bool,
    host: &str,
    request: &ClientRequest,
) -> Option<Answer> {
    let upgrades = |host: &str| site.redirects && current.certificates.find(host).is_some();
    // A wildcard can include the other host name.
    let Some(to) = site.rules.redirect.as_ref().filter(|to| to.host != host) else {
        return (!is_encrypted && upgrades(host)).then(|| answer(StatusCode::PERMANENT_REDIRECT, "https", host, request.uri()));
    };
    // After 301 and 302, clients may change the method to GET.
    let status = match (to.is_permanent, request.method() == Method::GET) {
        (true, true) => StatusCode::MOVED_PERMANENTLY,
        (true, false) => StatusCode::PERMANENT_REDIRECT,
        (false, true) => StatusCode::FOUND,
        (false, false) => StatusCode::TEMPORARY_REDIRECT,
    };
    let scheme = if is_encrypted || to.to_https || upgrades(&to.host) { "https" } else { "http" };
    Some(answer(status, scheme, &to.host, request.uri()))
}

fn answer(status: StatusCode, scheme: &str, host: &str, uri: &Uri) -> Answer {
    // The target of `OPTIONS *` must not become part of the host name.
    let path = uri.path_and_query().map(PathAndQuery::as_str).filter(|path| path.starts_with('/')).unwrap_or("/");
    let target = format!("{scheme}://{host}{path}");
    let mut response = text(status, &target);
    // All parts come from a valid request or label.
    if let Ok(target) = HeaderValue::try_from(target) {
        response.headers_mut().insert(LOCATION, target);
    }
    response
}

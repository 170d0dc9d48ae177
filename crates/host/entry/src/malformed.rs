//! Checks what hyper accepts in a request although the standards do not, and normalizes its target.

use hyper::header::TRANSFER_ENCODING;
use hyper::http::uri::PathAndQuery;
use hyper::{Method, Request, StatusCode, Uri, Version};

use crate::headers::{is_well_formed, items};
use crate::path;

/// The status and the text for a request that no task may get.
pub(crate) type Refusal = (StatusCode, String);

fn bad(text: impl Into<String>) -> Refusal {
    (StatusCode::BAD_REQUEST, text.into())
}

/// Rejects a malformed request. Otherwise, its path is normalized afterwards.
pub(crate) fn check<B>(request: &mut Request<B>) -> Result<(), Refusal> {
    if request.method() == Method::CONNECT {
        return Err((StatusCode::METHOD_NOT_ALLOWED, "This server is not a proxy for other servers.".to_owned()));
    }
    // hyper has checked that the last coding is `chunked`, and removes only that one.
    if items(request.headers(), TRANSFER_ENCODING).count() > 1 {
        return Err((StatusCode::NOT_IMPLEMENTED, "The only supported Transfer-Encoding is chunked.".to_owned()));
    }
    // The parser of HTTP/1.1 has checked this itself.
    if request.version() == Version::HTTP_2
        && let Some((name, _)) = request.headers().iter().find(|(_, value)| !is_well_formed(value))
    {
        return Err(bad(format!("The header {name} has spaces around its value.")));
    }
    normalize_target(request)
}

fn normalize_target<B>(request: &mut Request<B>) -> Result<(), Refusal> {
    let uri = request.uri();
    let target = uri.path_and_query().map_or("", PathAndQuery::as_str);
    // `http://example.com?a` is valid in HTTP/1.1, and stands for `/?a` (RFC 9112, 3.2.1).
    let lacks_slash = target.starts_with('?') && uri.scheme().is_some() && request.version() != Version::HTTP_2;
    let is_whole_server = target == "*" && request.method() == Method::OPTIONS;
    if !(target.starts_with('/') || lacks_slash || is_whole_server) {
        return Err(bad("The path of the request must begin with a slash."));
    }
    let normal = path::normalize(uri.path());
    if lacks_slash || normal != uri.path() {
        let mut parts = uri.clone().into_parts();
        parts.path_and_query = Some(with_query(&normal, uri).map_err(|e| bad(format!("The address is invalid: {e}.")))?);
        *request.uri_mut() = Uri::from_parts(parts).map_err(|e| bad(format!("The address is invalid: {e}.")))?;
    }
    Ok(())
}

/// Combines a path with the query of an address.
pub(crate) fn with_query(path: &str, uri: &Uri) -> Result<PathAndQuery, hyper::http::uri::InvalidUri> {
    uri.query().map_or_else(|| path.parse(), |query| format!("{path}?{query}").parse())
}

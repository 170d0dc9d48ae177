//! Rejects requests that a browser sends on behalf of another site's page. Browsers set the headers `Host`, `Origin` and
//! `Sec-Fetch-Site` themselves, and scripts cannot change them. Other clients send none of them, or their own address.
//!
//! The API has no pages, but a browser that can reach a TCP socket of the daemon sends requests for any site that the user visits. A
//! client certificate does not prevent that, because browsers use it for all sites.

use std::net::IpAddr;

use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderName, Method, Uri, header};
use skep_types::control::Code;

use crate::error::{ApiError, Handled};

/// How a connection reached the daemon.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum ConnectionOrigin {
    /// A unix socket, or a connection within the daemon.
    #[default]
    Local,
    /// TCP without TLS.
    Tcp,
    /// TLS without a client certificate.
    Tls,
    /// TLS with a client certificate.
    Certificate,
    /// The web page of this daemon, which has already checked the browser's session.
    Page,
}

/// Relation between the page that sends a request and the server. Missing in requests to other computers without TLS.
const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

fn text(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

fn refuse(text: String) -> Handled<()> {
    Err(ApiError::new(Code::PermissionDenied, text))
}

/// True if `origin`, such as `https://m1:2376`, is the server that the browser addressed as `host`.
fn is_own(origin: &str, host: &str, way: ConnectionOrigin) -> bool {
    let Some((scheme, authority)) = origin.split_once("://") else { return false };
    // Even if this socket has no TLS, a proxy in front of it may.
    let schemes: &[&str] = if way.is_encrypted() { &["https"] } else { &["http", "https"] };
    schemes.contains(&scheme) && authority.eq_ignore_ascii_case(host)
}

/// True for names that no foreign site can have: addresses, names without a dot, and the name of this host. Any other name may
/// belong to a site whose owner makes it resolve to this daemon (DNS rebinding).
fn is_known(host: &str, own_name: &str) -> bool {
    let Ok(authority) = host.parse::<Authority>() else { return false };
    let name = authority.host().trim_matches(['[', ']']).to_ascii_lowercase();
    name.parse::<IpAddr>().is_ok() || !name.contains('.') || name.ends_with(".localhost") || name.eq_ignore_ascii_case(own_name)
}

fn check_host(host: &str, way: ConnectionOrigin, own_name: &str) -> Handled<()> {
    if way.is_open() && !is_known(host, own_name) {
        return refuse(format!(
            "the page of {host} may not use this daemon: browsers must call it by its IP address or by the name {own_name:?}"
        ));
    }
    Ok(())
}

fn own_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Checks the handshake of a WebSocket. Browsers allow pages of any site to open one.
///
/// # Errors
/// 403 if the page of another site opens it.
pub(crate) fn check_websocket(headers: &HeaderMap, way: ConnectionOrigin) -> Handled<()> {
    let host = text(headers, header::HOST).unwrap_or_default();
    let Some(origin) = text(headers, header::ORIGIN) else { return Ok(()) };
    // Programs that connect to a unix socket have no host to name. Browsers always have one, also behind a forwarded port.
    if way == ConnectionOrigin::Local && host.is_empty() {
        return Ok(());
    }
    if !is_own(origin, host, way) {
        return refuse(format!(
            "a page of {origin} may not open a WebSocket to {host:?}: the origin and the host must be the same"
        ));
    }
    check_host(host, way, &own_name())
}

/// Checks a request without a WebSocket. Browsers send simple requests for any site, and hide only the response from its page. If the
/// site's own name resolves to this daemon, its page also gets responses.
///
/// # Errors
/// 403 if the page of another site sends it.
pub(crate) fn check_request(method: &Method, uri: &Uri, headers: &HeaderMap, way: ConnectionOrigin) -> Handled<()> {
    if matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS) {
        // A page's requests to its own host have no origin. Browsers always name a language, and other clients do not.
        let host = text(headers, header::HOST).filter(|_| headers.contains_key(header::ACCEPT_LANGUAGE));
        return host.map_or(Ok(()), |host| check_host(host, way, &own_name()));
    }
    if let Some(site @ ("cross-site" | "same-site")) = text(headers, FETCH_SITE) {
        let origin = text(headers, header::ORIGIN).unwrap_or("another site");
        return refuse(format!("{method} {}: a page of {origin} may not use this daemon (Sec-Fetch-Site: {site})", uri.path()));
    }
    // A different origin without that header comes from a proxy, which forwards the headers of its own page.
    match (text(headers, header::ORIGIN), text(headers, header::HOST)) {
        (Some(origin), Some(host)) if is_own(origin, host, way) => check_host(host, way, &own_name()),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(all: &[(&'static str, &str)]) -> HeaderMap {
        all.iter().map(|(name, value)| (HeaderName::from_static(name), value.parse().expect("a value"))).collect()
    }

    fn opens(origin: Option<&str>, host: &str, way: ConnectionOrigin) -> bool {
        let origin = origin.map(|origin| ("origin", origin));
        check_websocket(&headers(&[("host", host)].into_iter().chain(origin).collect::<Vec<_>>()), way).is_ok()
    }

    #[test]
    fn websocket_of_another_site_is_refused() {
        for way in [ConnectionOrigin::Local, ConnectionOrigin::Tcp, ConnectionOrigin::Tls, ConnectionOrigin::Certificate] {
            for origin in ["https://evil.example", "http://127.0.0.1:8000", "null", "https://127.0.0.1:2375.evil.example"] {
                assert!(!opens(Some(origin), "127.0.0.1:2375", way), "{origin} {way:?}");
            }
            assert!(opens(Some("https://127.0.0.1:2375"), "127.0.0.1:2375", way), "{way:?}");
            assert!(opens(None, "evil.example", way), "clients that are no browsers");
        }
        assert!(opens(Some("http://m1:2375"), "M1:2375", ConnectionOrigin::Tcp));
        assert!(!opens(Some("http://m1:2376"), "m1:2376", ConnectionOrigin::Certificate), "a page without TLS");
        assert!(opens(Some("http://localhost"), "", ConnectionOrigin::Local), "a program without a host name");
        assert!(!opens(Some("http://localhost"), "", ConnectionOrigin::Tcp));
    }

    #[test]
    fn websocket_to_an_unknown_host_name_needs_a_client_certificate() {
        let own = |way| opens(Some("https://evil.example:2375"), "evil.example:2375", way);
        assert_eq!(
            [ConnectionOrigin::Tcp, ConnectionOrigin::Tls, ConnectionOrigin::Certificate, ConnectionOrigin::Local].map(own),
            [false, false, true, true]
        );
    }

    #[test]
    fn pages_of_unknown_names_cannot_read() {
        let reads = |host: &str, language: Option<&str>, way| {
            let language = language.map(|language| ("accept-language", language));
            let headers = headers(&[("host", host)].into_iter().chain(language).collect::<Vec<_>>());
            check_request(&Method::GET, &Uri::from_static("/containers/json"), &headers, way).is_ok()
        };
        assert!(!reads("evil.example:2375", Some("en"), ConnectionOrigin::Tcp));
        assert!(!reads("evil.example:2375", Some(""), ConnectionOrigin::Tcp));
        assert!(reads("127.0.0.1:2375", Some("en"), ConnectionOrigin::Tcp), "a browser that the user has opened");
        assert!(reads("docker.corp.example:2375", None, ConnectionOrigin::Tcp), "clients that are no browsers");
        assert!(reads("evil.example:2376", Some("en"), ConnectionOrigin::Certificate));
    }

    #[test]
    fn known_names_cannot_belong_to_a_foreign_site() {
        for known in ["10.0.0.1:2375", "[fd00::1]:2375", "localhost", "docker:2375", "a.localhost:1", "M1.corp.example:2375"] {
            assert!(is_known(known, "m1.corp.example"), "{known}");
        }
        for other in ["evil.example", "m1.evil.example", "10.0.0.1.evil.example:2375", "localhost.evil.example", ""] {
            assert!(!is_known(other, "m1.corp.example"), "{other}");
        }
    }

    #[test]
    fn changes_by_pages_of_other_sites_are_refused() {
        let (uri, local) = (Uri::from_static("/containers/web/kill"), ("host", "127.0.0.1:2375"));
        let check = |method: Method, all: &[(&'static str, &str)]| {
            check_request(&method, &uri, &headers(all), ConnectionOrigin::Tcp).is_ok()
        };
        let foreign = ("origin", "https://evil.example");
        assert!(!check(Method::POST, &[local, foreign, ("sec-fetch-site", "cross-site")]));
        assert!(!check(Method::DELETE, &[local, ("origin", "http://127.0.0.1:80"), ("sec-fetch-site", "same-site")]));
        assert!(check(Method::GET, &[local, ("sec-fetch-site", "cross-site")]), "a link to the API");
        assert!(check(Method::POST, &[local]), "the docker client");
        assert!(check(Method::POST, &[("host", "docker:2375"), ("origin", "http://portal.example:9000")]), "a proxy");
        assert!(
            check(Method::POST, &[("host", "docker:2375"), foreign, ("sec-fetch-site", "same-origin")]),
            "a proxy with TLS"
        );
        assert!(
            !check(Method::POST, &[("host", "evil.example:2375"), ("origin", "http://evil.example:2375")]),
            "DNS rebinding"
        );
    }
}

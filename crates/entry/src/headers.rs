//! Headers on their way between clients and tasks.

use std::borrow::Cow;
use std::fmt::Write;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, CONNECTION, COOKIE, FORWARDED, HOST, HeaderName, HeaderValue, TE, UPGRADE};

// Names are checked when they are created, which is too slow for each request.
const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const FORWARDED_USER: HeaderName = HeaderName::from_static("x-forwarded-user");
/// Headers whose values depend on the client and the host name.
const ORIGIN: [HeaderName; 4] = [FORWARDED, FORWARDED_FOR, FORWARDED_HOST, HOST];

/// Origin of a request, for the task.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Origin<'a> {
    pub(crate) client: IpAddr,
    /// Trusted proxies between the client and this node.
    pub(crate) proxies: &'a [IpAddr],
    /// Host that the client requested from the first of them, if it differs from `host`.
    pub(crate) first_host: Option<&'a str>,
    /// `http` or `https`.
    pub(crate) scheme: &'static str,
    /// Requested host as the client wrote it, with its port if there is one. See [`crate::routes::host_name`] for its characters.
    pub(crate) host: &'a str,
    /// Start of the path that the task does not get.
    pub(crate) prefix: Option<&'a str>,
    /// User who has signed in at the entry.
    pub(crate) user: Option<&'a str>,
}

/// True if the header applies to a single connection (RFC 9110, 7.6.1), also if `Connection` does not name it. Each side gets its own
/// `Transfer-Encoding`, and hyper answers `Expect`.
fn is_of_connection(name: &str) -> bool {
    matches!(
        name,
        "connection"
            | "expect"
            | "keep-alive"
            | "proxy-authenticate"
            | "proxy-authorization"
            | "proxy-connection"
            | "te"
            | "transfer-encoding"
            | "upgrade"
    )
}

/// True if the header describes the origin of a request. Many programs trust such headers, so values from clients are removed.
/// Some servers treat `_` like `-`.
fn is_origin(name: &str) -> bool {
    let name = if name.contains('_') { Cow::Owned(name.replace('_', "-")) } else { Cow::Borrowed(name) };
    name == "forwarded" || name == "x-real-ip" || name.starts_with("x-forwarded-")
}

/// True if a task may get this header after the body of a request. Some servers add such headers to those before the body.
pub(crate) fn is_permitted_trailer(name: &str) -> bool {
    let is_decisive = matches!(name, "authorization" | "content-length" | "content-type" | "cookie" | "host");
    !is_decisive && !is_of_connection(name) && !is_origin(name)
}

/// Removes the headers that `Connection` names, and those for which `is_unwanted` is true.
fn remove(headers: &mut HeaderMap, is_unwanted: impl Fn(&str) -> bool) {
    let values = headers.get_all(CONNECTION).into_iter().filter_map(|value| value.to_str().ok());
    let named = values.flat_map(|names| names.split(',')).map(str::trim).filter(|name| !is_unwanted(name));
    let unwanted = headers.keys().filter(|name| is_unwanted(name.as_str())).cloned();
    for name in named.filter_map(|name| name.parse().ok()).chain(unwanted).collect::<Vec<HeaderName>>() {
        headers.remove(name);
    }
}

/// Removes headers that apply only to the connection on which they arrived.
pub(crate) fn remove_of_connection(headers: &mut HeaderMap) {
    remove(headers, is_of_connection);
}

/// Values of the headers in [`ORIGIN`]. One is missing if its text is invalid.
type OriginValues = [Option<HeaderValue>; 4];

/// Origin of the previous request of a connection, with its headers. Most clients request a single host name.
#[derive(Debug, Default)]
pub(crate) struct OriginCache(Mutex<Option<((IpAddr, &'static str), OriginValues)>>);

impl OriginCache {
    fn values(&self, origin: Origin<'_>) -> OriginValues {
        // A proxy sends the requests of many clients.
        if !origin.proxies.is_empty() || origin.first_host.is_some() {
            return origin_values(origin);
        }
        // The value is only replaced as a whole.
        let (key, mut cached) = ((origin.client, origin.scheme), self.0.lock().unwrap_or_else(PoisonError::into_inner));
        cached.take_if(|(former, [.., host])| *former != key || host.as_ref().is_none_or(|host| host != origin.host));
        cached.get_or_insert_with(|| (key, origin_values(origin))).1.clone()
    }
}

/// Formats the origin of a request. The values share one allocation.
fn origin_values(origin: Origin<'_>) -> OriginValues {
    let (client, host) = (origin.client.to_canonical(), origin.first_host.unwrap_or(origin.host));
    let mut text = String::with_capacity(256);
    // Writing to a string cannot fail.
    let mut add = |part: std::fmt::Arguments<'_>| {
        let _ = text.write_fmt(part);
        text.len()
    };
    for (position, address) in [&client].into_iter().chain(origin.proxies).enumerate() {
        let (comma, (open, close)) =
            (if position > 0 { ", " } else { "" }, if address.is_ipv6() { ("\"[", "]\"") } else { ("", "") });
        add(format_args!("{comma}for={open}{address}{close}"));
        if position == 0 {
            add(format_args!(";host=\"{host}\";proto={}", origin.scheme));
        }
    }
    let forwarded = add(format_args!(""));
    let addresses = origin.proxies.iter().fold(add(format_args!("{client}")), |_, proxy| add(format_args!(", {proxy}")));
    let ends = [forwarded, addresses, add(format_args!("{host}")), add(format_args!("{}", origin.host))];
    let (text, mut start) = (Bytes::from(text), 0);
    // The host has only characters that are permitted here.
    ends.map(|end| HeaderValue::from_maybe_shared(text.slice(std::mem::replace(&mut start, end)..end)).ok())
}

/// Adds the headers that describe the origin of a request.
fn add_origin(headers: &mut HeaderMap, origin: Origin<'_>, cache: &OriginCache) {
    headers.reserve(ORIGIN.len() + 1);
    for (name, value) in ORIGIN.into_iter().zip(cache.values(origin)) {
        if let Some(value) = value {
            headers.insert(name, value);
        }
    }
    headers.insert(FORWARDED_PROTO, HeaderValue::from_static(origin.scheme));
    for (name, value) in [(FORWARDED_PREFIX, origin.prefix), (FORWARDED_USER, origin.user)] {
        if let Some(Ok(value)) = value.map(HeaderValue::from_str) {
            headers.insert(name, value);
        }
    }
}

/// Changes the headers of a client's request to those that the task gets. `upgrade` is the protocol to which the client wants to
/// switch.
pub(crate) fn rewrite_request(headers: &mut HeaderMap, origin: Origin<'_>, cache: &OriginCache, upgrade: Option<HeaderValue>) {
    // gRPC requires this value.
    let has_trailers = headers.get_all(TE).iter().any(|value| value.as_bytes().eq_ignore_ascii_case(b"trailers"));
    remove(headers, |name| is_of_connection(name) || is_origin(name));
    if has_trailers {
        headers.insert(TE, HeaderValue::from_static("trailers"));
    }
    join_cookies(headers);
    add_origin(headers, origin, cache);
    if origin.user.is_some() {
        // Programs with users of their own would reject the password.
        headers.remove(AUTHORIZATION);
    }
    if let Some(protocol) = upgrade {
        headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
        headers.insert(UPGRADE, protocol);
    }
}

/// Combines the cookies, which HTTP/2 may split into several headers (RFC 9113, 8.2.3).
fn join_cookies(headers: &mut HeaderMap) {
    if headers.get_all(COOKIE).iter().nth(1).is_none() {
        return;
    }
    let all: Vec<&[u8]> = headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes).collect();
    // Parts of valid values are valid.
    if let Ok(joined) = HeaderValue::from_bytes(&all.join(&b"; "[..])) {
        headers.insert(COOKIE, joined);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(all: &[(&'static str, &'static str)]) -> HeaderMap {
        all.iter().map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value))).fold(
            HeaderMap::new(),
            |mut map, (name, value)| {
                map.append(name, value);
                map
            },
        )
    }

    fn text(headers: &HeaderMap) -> Vec<String> {
        let mut all: Vec<String> = headers.iter().map(|(n, v)| format!("{n}: {}", v.to_str().unwrap())).collect();
        all.sort();
        all
    }

    fn origin(client: &str) -> Origin<'static> {
        let (client, host) = (client.parse().unwrap(), "App.example.com:8443");
        Origin { client, proxies: &[], first_host: None, scheme: "https", host, prefix: None, user: None }
    }

    #[test]
    fn task_sees_only_the_real_client() {
        let mut given = headers(&[
            ("x-forwarded-for", "10.0.0.1"),
            ("x_forwarded_for", "10.0.0.1"),
            ("x-forwarded-ssl", "on"),
            ("x-real-ip", "10.0.0.1"),
            ("forwarded", "for=10.0.0.1"),
            ("connection", "close, x-forwarded-proto, X-Private"),
            ("x-private", "1"),
            ("keep-alive", "5"),
            ("te", "trailers"),
            ("accept", "text/html"),
        ]);
        rewrite_request(&mut given, origin("::ffff:203.0.113.9"), &OriginCache::default(), None);
        let expected = [
            "accept: text/html",
            "forwarded: for=203.0.113.9;host=\"App.example.com:8443\";proto=https",
            "host: App.example.com:8443",
            "te: trailers",
            "x-forwarded-for: 203.0.113.9",
            "x-forwarded-host: App.example.com:8443",
            "x-forwarded-proto: https",
        ];
        assert_eq!(text(&given), expected);
    }

    #[test]
    fn trusted_proxies_follow_the_client() {
        let mut given = headers(&[("x-forwarded-for", "6.6.6.6, 203.0.113.9")]);
        let proxies = ["10.0.0.1", "2001:db8::1"].map(|address| address.parse().unwrap());
        rewrite_request(
            &mut given,
            Origin { proxies: &proxies, first_host: Some("a.test"), ..origin("203.0.113.9") },
            &OriginCache::default(),
            None,
        );
        let expected = [
            "forwarded: for=203.0.113.9;host=\"a.test\";proto=https, for=10.0.0.1, for=\"[2001:db8::1]\"",
            "host: App.example.com:8443",
            "x-forwarded-for: 203.0.113.9, 10.0.0.1, 2001:db8::1",
            "x-forwarded-host: a.test",
            "x-forwarded-proto: https",
        ];
        assert_eq!(text(&given), expected);
    }

    #[test]
    fn earlier_requests_of_a_connection_have_no_effect() {
        let (first, proxies) = (origin("203.0.113.9"), ["10.0.0.1".parse().unwrap()]);
        let others = [
            first,
            origin("203.0.113.10"),
            Origin { host: "app.example.com:8443", ..first },
            Origin { scheme: "http", ..first },
            Origin { proxies: &proxies, ..first },
            Origin { first_host: Some("a.test"), ..first },
        ];
        let rewritten = |origin, cache: &OriginCache| {
            let mut given = HeaderMap::new();
            rewrite_request(&mut given, origin, cache, None);
            given
        };
        let cache = OriginCache::default();
        for origin in others.into_iter().flat_map(|other| [first, other]) {
            assert_eq!(rewritten(origin, &cache), rewritten(origin, &OriginCache::default()), "{origin:?}");
        }
    }

    #[test]
    fn ipv6_addresses_are_quoted_in_forwarded() {
        let mut given = HeaderMap::new();
        rewrite_request(&mut given, origin("2001:db8::9"), &OriginCache::default(), None);
        assert!(given[FORWARDED].to_str().unwrap().starts_with("for=\"[2001:db8::9]\";host="));
        assert_eq!(given["x-forwarded-for"], "2001:db8::9");
    }

    #[test]
    fn task_learns_the_user_but_not_the_password() {
        let all = [("authorization", "Basic eDp5"), ("x-forwarded-user", "eve"), ("x-forwarded-prefix", "/x")];
        let mut given = headers(&all);
        rewrite_request(
            &mut given,
            Origin { prefix: Some("/api"), user: Some("anna"), ..origin("203.0.113.9") },
            &OriginCache::default(),
            None,
        );
        assert!(given["x-forwarded-user"] == "anna" && given["x-forwarded-prefix"] == "/api", "{given:?}");
        assert!(!given.contains_key(AUTHORIZATION));
        let mut given = headers(&all);
        rewrite_request(&mut given, origin("203.0.113.9"), &OriginCache::default(), None);
        assert!(given.contains_key(AUTHORIZATION), "the task has users of its own");
        assert!(!given.contains_key("x-forwarded-user") && !given.contains_key("x-forwarded-prefix"), "{given:?}");
    }

    #[test]
    fn upgrade_is_passed_on_and_cookies_are_joined() {
        let mut given = headers(&[("connection", "Upgrade"), ("upgrade", "websocket"), ("cookie", "a=1"), ("cookie", "b=2")]);
        let protocol = given.get(UPGRADE).cloned();
        rewrite_request(&mut given, origin("203.0.113.9"), &OriginCache::default(), protocol);
        assert!(given[CONNECTION] == "upgrade" && given[UPGRADE] == "websocket", "{given:?}");
        assert_eq!(given.get_all(COOKIE).iter().collect::<Vec<_>>(), ["a=1; b=2"]);
    }
}

//! Headers on their way between clients and tasks.

use std::borrow::Cow;
use std::net::IpAddr;

use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, AsHeaderName, CONNECTION, COOKIE, FORWARDED, HOST, HeaderName, HeaderValue, TE, UPGRADE};

// Names are checked when they are created, which is too slow for each request.
const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
const FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const FORWARDED_USER: HeaderName = HeaderName::from_static("x-forwarded-user");
const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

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
/// `Transfer-Encoding`, and the entry answers `Expect`.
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

/// Returns the name for which a server may take a header. CGI and PHP turn `-`, `_`, `.` and other signs into the same character.
pub(crate) fn meaning(name: &str) -> Cow<'_, str> {
    let is_sign = |c: char| !c.is_ascii_alphanumeric() && c != '-';
    if name.contains(is_sign) { Cow::Owned(name.replace(is_sign, "-")) } else { Cow::Borrowed(name) }
}

/// True if a task must not get this header from a client.
fn is_withheld(name: &str) -> bool {
    let meant = meaning(name);
    // Many programs trust the headers that describe the origin of a request.
    let is_origin = meant == "forwarded" || meant == "x-real-ip" || meant.starts_with("x-forwarded-");
    let is_false_length = meant == "content-length" && meant != name;
    // CGI turns `Proxy` into `HTTP_PROXY`, which many libraries use for their own requests.
    is_origin || is_false_length || is_of_connection(&meant) || name == "proxy"
}

/// True if the value of a header is valid in all versions of HTTP. The decoder of HTTP/2 accepts more (RFC 9113, 8.2.1).
pub(crate) fn is_well_formed(value: &HeaderValue) -> bool {
    value.as_bytes().trim_ascii().len() == value.len()
}

/// True if a task may get this header after the body of a request. Some servers add such headers to those before the body.
pub(crate) fn is_permitted_trailer(name: &str) -> bool {
    let is_decisive = matches!(&*meaning(name), "authorization" | "content-length" | "content-type" | "cookie" | "host");
    !is_decisive && !is_withheld(name)
}

/// True if a client may get this header after the body of a response.
pub(crate) fn is_permitted_in_response_trailers(name: &str) -> bool {
    !is_of_connection(name) && name != "content-length"
}

/// Keeps only the trailers that are well-formed and permitted.
pub(crate) fn retain(trailers: &mut HeaderMap, is_permitted: fn(&str) -> bool) {
    let kept = trailers.iter().filter(|(name, value)| is_well_formed(value) && is_permitted(name.as_str()));
    *trailers = kept.map(|(name, value)| (name.clone(), value.clone())).collect();
}

/// Returns the items of a header that contains a list (RFC 9110, 5.6.1).
pub(crate) fn items(headers: &HeaderMap, name: impl AsHeaderName) -> impl Iterator<Item = &[u8]> {
    let all = headers.get_all(name).into_iter().flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
    all.map(<[u8]>::trim_ascii).filter(|item| !item.is_empty())
}

/// Removes the headers that `Connection` names, and those for which `is_unwanted` is true.
fn remove(headers: &mut HeaderMap, is_unwanted: impl Fn(&str) -> bool) {
    // The usual value names a header that is always unwanted.
    let named = items(headers, CONNECTION)
        .filter(|name| !name.eq_ignore_ascii_case(b"keep-alive"))
        .filter_map(|name| HeaderName::from_bytes(name).ok());
    let unwanted = headers.keys().filter(|name| is_unwanted(name.as_str())).cloned();
    for name in named.chain(unwanted).collect::<Vec<HeaderName>>() {
        headers.remove(name);
    }
}

/// Removes headers that apply only to the connection on which they arrived.
pub(crate) fn remove_of_connection(headers: &mut HeaderMap) {
    remove(headers, is_of_connection);
}

/// Adds the headers that describe the origin of a request.
fn add_origin(headers: &mut HeaderMap, origin: Origin<'_>) {
    let (client, host) = (origin.client.to_canonical(), origin.first_host.unwrap_or(origin.host));
    let real_ip = client.to_string();
    let node = if client.is_ipv6() { ["\"[", "]\""] } else { ["", ""] };
    let mut forwarded = ["for=", node[0], &real_ip, node[1], ";host=\"", host, "\";proto=", origin.scheme].concat();
    let mut addresses = Cow::Borrowed(real_ip.as_str());
    for proxy in origin.proxies {
        forwarded += &if proxy.is_ipv6() { format!(", for=\"[{proxy}]\"") } else { format!(", for={proxy}") };
        *addresses.to_mut() += &format!(", {proxy}");
    }
    let given_port = host.rsplit_once(':').map(|(_, port)| port).filter(|port| port.parse::<u16>().is_ok());
    let usual_port = || HeaderValue::from_static(if origin.scheme == "https" { "443" } else { "80" });
    let value = |text: &str| HeaderValue::from_str(text).ok();
    let all = [
        (HOST, value(origin.host)),
        (FORWARDED, HeaderValue::try_from(forwarded).ok()),
        (FORWARDED_FOR, value(&addresses)),
        (FORWARDED_HOST, value(host)),
        (FORWARDED_PORT, Some(given_port.and_then(value).unwrap_or_else(usual_port))),
        (FORWARDED_PROTO, Some(HeaderValue::from_static(origin.scheme))),
        (REAL_IP, value(&real_ip)),
        (FORWARDED_PREFIX, origin.prefix.and_then(value)),
        (FORWARDED_USER, origin.user.and_then(value)),
    ];
    headers.reserve(all.len());
    for (name, value) in all {
        if let Some(value) = value {
            headers.insert(name, value);
        }
    }
}

/// Changes the headers of a client's request to those that the task gets. `upgrade` is the protocol to which the client wants to
/// switch.
pub(crate) fn rewrite_request(headers: &mut HeaderMap, origin: Origin<'_>, upgrade: Option<HeaderValue>) {
    // gRPC requires this value.
    let has_trailers = headers.get_all(TE).iter().any(|value| value.as_bytes().eq_ignore_ascii_case(b"trailers"));
    remove(headers, is_withheld);
    if has_trailers {
        headers.insert(TE, HeaderValue::from_static("trailers"));
    }
    join_cookies(headers);
    add_origin(headers, origin);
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
            ("x.forwarded.user", "root"),
            ("proxy", "http://10.0.0.1"),
            ("transfer_encoding", "chunked"),
            ("content_length", "1"),
            ("x-forwarded-ssl", "on"),
            ("x-real-ip", "10.0.0.1"),
            ("forwarded", "for=10.0.0.1"),
            ("connection", "close, x-forwarded-proto, X-Private"),
            ("x-private", "1"),
            ("keep-alive", "5"),
            ("te", "trailers"),
            ("accept", "text/html"),
        ]);
        rewrite_request(&mut given, origin("::ffff:203.0.113.9"), None);
        let expected = [
            "accept: text/html",
            "forwarded: for=203.0.113.9;host=\"App.example.com:8443\";proto=https",
            "host: App.example.com:8443",
            "te: trailers",
            "x-forwarded-for: 203.0.113.9",
            "x-forwarded-host: App.example.com:8443",
            "x-forwarded-port: 8443",
            "x-forwarded-proto: https",
            "x-real-ip: 203.0.113.9",
        ];
        assert_eq!(text(&given), expected);
    }

    #[test]
    fn trusted_proxies_follow_the_client() {
        let mut given = headers(&[("x-forwarded-for", "6.6.6.6, 203.0.113.9")]);
        let proxies = ["10.0.0.1", "2001:db8::1"].map(|address| address.parse().unwrap());
        rewrite_request(&mut given, Origin { proxies: &proxies, first_host: Some("a.test"), ..origin("203.0.113.9") }, None);
        let expected = [
            "forwarded: for=203.0.113.9;host=\"a.test\";proto=https, for=10.0.0.1, for=\"[2001:db8::1]\"",
            "host: App.example.com:8443",
            "x-forwarded-for: 203.0.113.9, 10.0.0.1, 2001:db8::1",
            "x-forwarded-host: a.test",
            "x-forwarded-port: 443",
            "x-forwarded-proto: https",
            "x-real-ip: 203.0.113.9",
        ];
        assert_eq!(text(&given), expected);
    }

    #[test]
    fn ipv6_addresses_are_quoted_in_forwarded() {
        let mut given = HeaderMap::new();
        rewrite_request(&mut given, origin("2001:db8::9"), None);
        assert!(given[FORWARDED].to_str().unwrap().starts_with("for=\"[2001:db8::9]\";host="));
        assert_eq!(given["x-forwarded-for"], "2001:db8::9");
    }

    #[test]
    fn task_learns_the_user_but_not_the_password() {
        let all = [("authorization", "Basic eDp5"), ("x-forwarded-user", "eve"), ("x-forwarded-prefix", "/x")];
        let mut given = headers(&all);
        rewrite_request(&mut given, Origin { prefix: Some("/api"), user: Some("anna"), ..origin("203.0.113.9") }, None);
        assert!(given["x-forwarded-user"] == "anna" && given["x-forwarded-prefix"] == "/api", "{given:?}");
        assert!(!given.contains_key(AUTHORIZATION));
        let mut given = headers(&all);
        rewrite_request(&mut given, origin("203.0.113.9"), None);
        assert!(given.contains_key(AUTHORIZATION), "the task has users of its own");
        assert!(!given.contains_key("x-forwarded-user") && !given.contains_key("x-forwarded-prefix"), "{given:?}");
    }

    #[test]
    fn upgrade_is_passed_on_and_cookies_are_joined() {
        let mut given = headers(&[("connection", "Upgrade"), ("upgrade", "websocket"), ("cookie", "a=1"), ("cookie", "b=2")]);
        let protocol = given.get(UPGRADE).cloned();
        rewrite_request(&mut given, origin("203.0.113.9"), protocol);
        assert!(given[CONNECTION] == "upgrade" && given[UPGRADE] == "websocket", "{given:?}");
        assert_eq!(given.get_all(COOKIE).iter().collect::<Vec<_>>(), ["a=1; b=2"]);
    }
}

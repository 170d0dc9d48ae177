//! Checks of the headers `Host` and `Origin`, which browsers set and scripts cannot change.
//!
//! A wrong `Host` means DNS rebinding: the page of another site, whose name now has the address of this server. A wrong
//! `Origin` means that the page of another site sends the request.

use std::net::IpAddr;

use hyper::header::{HOST, HeaderMap, HeaderName, ORIGIN};

/// Names by which browsers may address this server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Hosts {
    /// `127.0.0.1` and `localhost` with this port.
    Local(u16),
    /// Each IP address, because DNS is not involved, and these names. `*.example.com` covers one label. The port may differ,
    /// because a firewall may forward another one.
    Named(Vec<String>),
}

/// Splits `HOST[:PORT]`, with IPv6 addresses in brackets.
fn split(authority: &str) -> (&str, Option<&str>) {
    let bracket = authority.rfind(']').map_or(0, |at| at + 1);
    match authority[bracket..].find(':') {
        Some(at) => (&authority[..bracket + at], Some(&authority[bracket + at + 1..])),
        None => (authority, None),
    }
}

fn matches(pattern: &str, name: &str) -> bool {
    match pattern.strip_prefix("*.") {
        Some(domain) => name.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain)),
        None => pattern.eq_ignore_ascii_case(name),
    }
}

impl Hosts {
    /// True if `authority`, the value of `Host`, refers to this server.
    #[must_use]
    pub fn allows(&self, authority: &str) -> bool {
        let (host, port) = split(authority);
        match self {
            Self::Local(own) => {
                let port = port.map_or(Some(80), |port| port.parse().ok());
                port == Some(*own) && (host == "127.0.0.1" || host.eq_ignore_ascii_case("localhost"))
            }
            Self::Named(names) => {
                let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
                is_address || names.iter().any(|name| matches(name, host))
            }
        }
    }
}

fn text(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

/// Returns the value of `Host` if it refers to this server.
///
/// # Errors
/// Returns a text for the user.
pub(crate) fn host<'a>(headers: &'a HeaderMap, hosts: &Hosts) -> Result<&'a str, String> {
    let host = text(headers, HOST).unwrap_or_default();
    if headers.get_all(HOST).iter().count() == 1 && hosts.allows(host) {
        return Ok(host);
    }
    let known = match hosts {
        Hosts::Local(port) => format!("http://127.0.0.1:{port}/ui/"),
        Hosts::Named(names) => format!("an IP address, or a name of its certificate ({})", names.join(", ")),
    };
    Err(format!("this server has no page for the host {host:?}: use {known}"))
}

/// Checks that the request comes from this server's own page. Only browsers send an `Origin`, and they do so for all requests
/// that can change something. `required` is set for WebSockets, for which they always send it.
///
/// # Errors
/// Returns a text for the user.
pub(crate) fn origin(headers: &HeaderMap, scheme: &str, host: &str, required: bool) -> Result<(), String> {
    match text(headers, ORIGIN) {
        None if !required => Ok(()),
        Some(origin) if origin.eq_ignore_ascii_case(&format!("{scheme}://{host}")) => Ok(()),
        origin => {
            let origin = origin.unwrap_or("none");
            Err(format!("the request comes from the page of another server ({origin}): only {scheme}://{host} may send it"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_server_has_two_names_and_one_port() {
        let hosts = Hosts::Local(4000);
        assert!(hosts.allows("127.0.0.1:4000") && hosts.allows("localhost:4000"));
        for other in ["127.0.0.1", "127.0.0.1:4001", "evil.example:4000", "localhost.evil.example:4000", "", "[::1]:4000"] {
            assert!(!hosts.allows(other), "{other}");
        }
        assert!(Hosts::Local(80).allows("localhost"));
    }

    #[test]
    fn team_server_has_addresses_and_the_names_of_its_certificate() {
        let hosts = Hosts::Named(vec!["m1.example.com".to_owned(), "*.lan".to_owned()]);
        for own in ["10.0.0.1:8443", "[fd00::1]:8443", "[fd00::1]", "M1.example.com", "m1.example.com:443", "a.lan:1"] {
            assert!(hosts.allows(own), "{own}");
        }
        for other in ["evil.example", "x.m1.example.com", "a.b.lan", "lan", "10.0.0.1.evil.example", ""] {
            assert!(!hosts.allows(other), "{other}");
        }
    }

    #[test]
    fn origin_must_be_the_page_itself() {
        let check = |value: Option<&str>, required| {
            let mut headers = HeaderMap::new();
            if let Some(value) = value {
                headers.insert(ORIGIN, value.parse().unwrap());
            }
            origin(&headers, "https", "m1:8443", required).is_ok()
        };
        assert!(check(None, false) && check(Some("https://m1:8443"), true));
        assert!(!check(None, true));
        for other in ["http://m1:8443", "https://m1", "https://m1:8444", "null", "https://evil.example"] {
            assert!(!check(Some(other), false), "{other}");
        }
    }
}

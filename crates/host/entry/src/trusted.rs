//! Finds the client of a request that arrives through trusted proxies. What other clients say about themselves is ignored.

use std::net::{IpAddr, SocketAddr};

use hyper::HeaderMap;
use hyper::header::{FORWARDED, HeaderValue};
use skep_types::IpNet;

use crate::routes::host_name;

/// The client of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RequestClient {
    pub(crate) address: IpAddr,
    /// The client uses HTTPS, possibly up to a proxy only.
    pub(crate) is_encrypted: bool,
    /// Trusted proxies on the way, the last one at the end.
    pub(crate) proxies: Vec<IpAddr>,
    /// Host that the client requested, if a proxy has changed it.
    pub(crate) host: Option<String>,
}

/// True if one of the ranges contains the address.
pub(crate) fn is_in(ranges: &[IpNet], address: IpAddr) -> bool {
    // Clients with IPv4 can arrive at a socket for IPv6.
    let address = address.to_canonical();
    ranges.iter().any(|range| range.contains(address))
}

impl RequestClient {
    /// Reads the headers of a request from `peer`. Each proxy has added the address from which it got the request, so the client is the
    /// last one that is no trusted proxy. It may have written everything before that itself.
    pub(crate) fn find(peer: IpAddr, is_encrypted: bool, trusted: &[IpNet], headers: &HeaderMap) -> Self {
        let mut found = Self { address: peer.to_canonical(), is_encrypted, proxies: Vec::new(), host: None };
        if !is_in(trusted, peer) {
            return found;
        }
        let elements = forwarded(headers);
        let mut given = match headers.contains_key("x-forwarded-for") {
            true => list(headers, "x-forwarded-for").map(address).collect::<Vec<_>>(),
            false => elements.iter().map(|element| address(element.client)).collect(),
        };
        while let Some(Some(next)) = given.pop().filter(|_| is_in(trusted, found.address)) {
            found.proxies.push(std::mem::replace(&mut found.address, next));
        }
        found.proxies.reverse();
        // The first value is that of the proxy to which the client has connected.
        let scheme = list(headers, "x-forwarded-proto").next().or_else(|| elements.first().map(|element| element.scheme));
        match scheme {
            Some(scheme) if scheme.eq_ignore_ascii_case("https") => found.is_encrypted = true,
            Some(scheme) if scheme.eq_ignore_ascii_case("http") => found.is_encrypted = false,
            _ => {}
        }
        found.host = list(headers, "x-forwarded-host").next().filter(|host| host_name(host).is_some()).map(str::to_owned);
        found
    }
}

/// Returns the values of a header that contains a list.
fn list<'a>(headers: &'a HeaderMap, name: &str) -> impl Iterator<Item = &'a str> {
    let texts = headers.get_all(name).iter().filter_map(|value| value.to_str().ok());
    texts.flat_map(|text| text.split(',')).map(str::trim)
}

/// Reads an address with an optional port: `192.0.2.1`, `192.0.2.1:80`, `2001:db8::1`, `[2001:db8::1]` or `[2001:db8::1]:80`.
fn address(text: &str) -> Option<IpAddr> {
    let plain = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    let address = plain.parse().ok().or_else(|| text.parse::<SocketAddr>().ok().map(|address| address.ip()));
    address.map(|address| address.to_canonical())
}

/// Description of a request by a proxy (RFC 7239).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Element<'a> {
    client: &'a str,
    scheme: &'a str,
}

/// Reads the header `Forwarded`. Addresses and schemes contain no escaped characters, and no separators within quotes.
fn forwarded(headers: &HeaderMap) -> Vec<Element<'_>> {
    let texts = headers.get_all(FORWARDED).iter().filter_map(|value: &HeaderValue| value.to_str().ok());
    let read = |text| {
        let mut element = Element::default();
        for (name, value) in split(text, ';').into_iter().filter_map(|pair| pair.split_once('=')) {
            let value = value.trim().trim_matches('"');
            match name.trim() {
                name if name.eq_ignore_ascii_case("for") => element.client = value,
                name if name.eq_ignore_ascii_case("proto") => element.scheme = value,
                _ => {}
            }
        }
        element
    };
    texts.flat_map(|text| split(text, ',')).map(read).collect()
}

/// Splits a text at a character outside of quotes.
fn split(text: &str, separator: char) -> Vec<&str> {
    let mut is_quoted = false;
    let is_separator = |c: char| {
        is_quoted ^= c == '"';
        c == separator && !is_quoted
    };
    text.split(is_separator).collect()
}

#[cfg(test)]
mod tests {
    use hyper::header::HeaderName;

    use super::*;

    fn find(peer: &str, headers: &[(&str, &str)]) -> (String, bool, Vec<String>) {
        let trusted = ["10.0.0.0/8", "2001:db8::/32"].map(|range| range.parse().unwrap());
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(HeaderName::try_from(*name).unwrap(), HeaderValue::from_str(value).unwrap());
        }
        let found = RequestClient::find(peer.parse().unwrap(), false, &trusted, &map);
        (found.address.to_string(), found.is_encrypted, found.proxies.iter().map(IpAddr::to_string).collect())
    }

    #[test]
    fn only_trusted_proxies_name_their_client() {
        let of =
            |address: &str, proxies: &[&str]| (address.to_owned(), false, proxies.iter().map(|p| (*p).to_owned()).collect());
        let chain = "6.6.6.6, 203.0.113.9, 10.0.0.1";
        for (peer, name, value, expected) in [
            ("192.0.2.1", "x-forwarded-for", chain, of("192.0.2.1", &[])),
            ("::ffff:10.0.0.2", "x-forwarded-for", chain, of("203.0.113.9", &["10.0.0.1", "10.0.0.2"])),
            ("10.0.0.2", "x-forwarded-for", "10.0.0.3", of("10.0.0.3", &["10.0.0.2"])),
            ("10.0.0.2", "x-forwarded-for", "203.0.113.9:4711", of("203.0.113.9", &["10.0.0.2"])),
            ("10.0.0.2", "x-forwarded-for", "203.0.113.9, unknown", of("10.0.0.2", &[])),
            ("10.0.0.2", "x-forwarded-for", "", of("10.0.0.2", &[])),
            ("2001:db8::1", "forwarded", "for=6.6.6.6, for=\"[2001:db9::7]:80\";by=_x", of("2001:db9::7", &["2001:db8::1"])),
            ("10.0.0.2", "forwarded", "by=\"a,b;for=6.6.6.6\";For=\"203.0.113.9\"", of("203.0.113.9", &["10.0.0.2"])),
            ("10.0.0.2", "forwarded", "for=_hidden", of("10.0.0.2", &[])),
            ("192.0.2.1", "forwarded", "for=6.6.6.6", of("192.0.2.1", &[])),
        ] {
            assert_eq!(find(peer, &[(name, value)]), expected, "{peer} {name}: {value}");
        }
        // Many proxies write only this one, and pass the other on as the client sends it.
        let both = [("forwarded", "for=6.6.6.6"), ("x-forwarded-for", "203.0.113.9")];
        assert_eq!(find("10.0.0.2", &both), of("203.0.113.9", &["10.0.0.2"]));
    }

    #[test]
    fn scheme_is_that_of_the_client() {
        for (peer, name, value, expected) in [
            ("10.0.0.2", "x-forwarded-proto", "https", true),
            ("10.0.0.2", "x-forwarded-proto", "https, http", true),
            ("10.0.0.2", "x-forwarded-proto", "http", false),
            ("10.0.0.2", "forwarded", "for=1.2.3.4;proto=HTTPS, for=10.0.0.1;proto=http", true),
            ("192.0.2.1", "x-forwarded-proto", "https", false),
        ] {
            assert_eq!(find(peer, &[(name, value)]).1, expected, "{peer} {name}: {value}");
        }
    }
}

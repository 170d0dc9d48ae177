//! Forward auth: another service of the swarm decides whether a request is permitted.

use std::net::IpAddr;

use skep_types::hosts::ForwardAuth;

/// Max bytes in the body of an answer. The entry keeps it in memory, and a page for signing in has about 10 KiB.
const MAX_ANSWER: u64 = 64 << 10;
/// Max names in a list of headers. They are sent to every node, and compared with every request.
const MAX_HEADERS: usize = 50;
/// Max length of an address and of a header's name, for the same reason.
const MAX_LENGTH: usize = 1024;
/// Headers that determine where a request goes and where it ends.
const RESERVED: [&str; 8] = ["connection", "content-length", "expect", "host", "te", "trailer", "transfer-encoding", "upgrade"];

/// Reads an address such as `http://authelia:9091/api/authz/forward-auth`. No headers of the answer are passed on.
pub(super) fn parse(address: &str) -> Result<ForwardAuth, String> {
    let invalid = |why: &str| format!("{why}: use an address such as http://authelia:9091/api/authz/forward-auth");
    let (scheme, rest) = address.split_once("://").ok_or_else(|| invalid("the address has no scheme"))?;
    let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
    let (name, port) = authority.split_once(':').map_or((authority, None), |(name, port)| (name, Some(port)));
    let name = name.to_ascii_lowercase();
    if authority.contains('@') {
        return Err(invalid("the address must not contain a user"));
    }
    // The entry runs in the network of the host. It calls only tasks that the managers have listed.
    if name.parse::<IpAddr>().is_ok() || name.starts_with('[') || name == "localhost" {
        return Err(invalid("the address must name a service of the swarm"));
    }
    let is_name = !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b));
    let is_path = path.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:@/?%".contains(&b));
    if !is_name || !is_path || address.len() > MAX_LENGTH {
        return Err(invalid("the address is not valid"));
    }
    let port = port.map(|port| port.parse().ok().filter(|port| *port > 0).ok_or_else(|| invalid("the port is not valid")));
    let port = port.transpose()?;
    match scheme {
        "http" => {}
        "https" if port.is_none() && name.contains('.') => {}
        "https" => return Err(invalid("https is possible only with a host name of the swarm and without a port")),
        _ => return Err(invalid("the scheme must be http")),
    }
    Ok(ForwardAuth {
        name,
        port,
        path: if path.starts_with('/') { path.to_owned() } else { format!("/{path}") },
        request_headers: Vec::new(),
        response_headers: Vec::new(),
        trusts_proxies: false,
        max_answer: MAX_ANSWER,
    })
}

/// Reads names of headers, separated by commas.
pub(super) fn header_names(text: &str) -> Result<Vec<String>, String> {
    let mut names = Vec::new();
    for name in text.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_ascii_lowercase) {
        if name.len() > MAX_LENGTH || !name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b)) {
            return Err(format!("{name:?} is not the name of a header: use names such as Remote-User,Remote-Groups"));
        }
        if RESERVED.contains(&name.as_str()) {
            return Err(format!("the entry sets the header {name} itself: remove it from the list"));
        }
        if !names.contains(&name) {
            names.push(name);
        }
        if names.len() > MAX_HEADERS {
            return Err(format!("there can be at most {MAX_HEADERS} headers"));
        }
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn address_names_a_service_or_a_host_name() {
        for (address, authority, path) in [
            ("http://Auth_authelia:9091/api/verify?rd=https://a.test/", "auth_authelia:9091", "/api/verify?rd=https://a.test/"),
            ("http://auth", "auth", "/"),
            ("http://auth:4180?a=b", "auth:4180", "/?a=b"),
            ("https://auth.test/x", "auth.test", "/x"),
        ] {
            let read = parse(address).unwrap();
            assert_eq!((read.authority().as_str(), read.path.as_str()), (authority, path));
        }
    }

    #[test]
    fn other_addresses_are_rejected() {
        for (address, expected) in [
            ("auth:9091", "has no scheme"),
            ("http://192.0.2.1:80/", "must name a service of the swarm"),
            ("http://[2001:db8::1]:80/", "must name a service of the swarm"),
            ("http://LOCALHOST:2375/", "must name a service of the swarm"),
            ("http://user:password@auth/", "must not contain a user"),
            ("http://:80/", "is not valid"),
            ("http://auth/a b", "is not valid"),
            ("http://auth/a\r\nX: y", "is not valid"),
            ("http://auth:0/", "the port is not valid"),
            ("https://auth:9091/", "https is possible only with a host name"),
            ("ftp://auth/", "the scheme must be http"),
        ] {
            let error = parse(address).expect_err(address);
            assert!(error.contains(expected), "{address}: {error}");
        }
    }

    #[test]
    fn headers_that_frame_a_request_cannot_be_listed() {
        assert_eq!(header_names("Remote-User, remote-user,,X_A").unwrap(), ["remote-user", "x_a"]);
        assert!(header_names("a,Content-Length").unwrap_err().contains("sets the header content-length itself"));
        assert!(header_names("a b").unwrap_err().contains("is not the name of a header"));
        let many: Vec<String> = (0..=MAX_HEADERS).map(|n| format!("h{n}")).collect();
        assert!(header_names(&many.join(",")).unwrap_err().contains("at most 50"));
    }
}

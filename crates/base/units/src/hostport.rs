//! Addresses of nodes as text, `HOST[:PORT]`. An IPv6 address has brackets if a port follows.

use std::fmt::Display;
use std::net::Ipv6Addr;

/// Splits an address into its host, without brackets, and its port.
///
/// ```
/// use skep_units::hostport::split;
/// assert_eq!(split("eth0:2377"), ("eth0", Some("2377")));
/// assert_eq!(split("[::1]:2377"), ("::1", Some("2377")));
/// assert_eq!(split("::1"), ("::1", None));
/// ```
#[must_use]
pub fn split(text: &str) -> (&str, Option<&str>) {
    if text.parse::<Ipv6Addr>().is_ok() {
        return (text, None);
    }
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, Some(port)),
        _ => (text, None),
    };
    (host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host), port)
}

/// Joins a host, without brackets, and a port. This is the reverse of [`split`].
#[must_use]
pub fn join(host: &str, port: impl Display) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Adds a port unless the address has one.
#[must_use]
pub fn with_port(text: &str, port: u16) -> String {
    let (host, own) = split(text);
    own.map_or_else(|| join(host, port), |_| text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_both_families_are_split_and_joined() {
        for (text, host, port) in [
            ("10.0.0.1", "10.0.0.1", None),
            ("10.0.0.1:99", "10.0.0.1", Some("99")),
            ("eth0", "eth0", None),
            (":99", "", Some("99")),
            ("", "", None),
            ("::", "::", None),
            ("[::1]", "::1", None),
            ("[fd00::1]:99", "fd00::1", Some("99")),
            ("[::1]:", "::1", Some("")),
        ] {
            assert_eq!(split(text), (host, port), "{text}");
        }
        for (given, expected) in [
            ("10.0.0.1", "10.0.0.1:2377"),
            ("10.0.0.1:99", "10.0.0.1:99"),
            ("node1", "node1:2377"),
            ("fd00::1", "[fd00::1]:2377"),
            ("[fd00::1]:99", "[fd00::1]:99"),
        ] {
            assert_eq!(with_port(given, 2377), expected);
        }
        for text in ["10.0.0.1:99", "eth0:1", "[::1]:2377"] {
            let (host, port) = split(text);
            assert_eq!(join(host, port.unwrap_or_default()), text);
        }
    }
}

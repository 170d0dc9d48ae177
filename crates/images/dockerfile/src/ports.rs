//! Ports of `EXPOSE`.

use std::net::IpAddr;

use crate::fault::Fault;

/// An argument of `EXPOSE`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ExposedPorts {
    /// Single ports with their protocol, such as `80/tcp`.
    pub(crate) ports: Vec<String>,
    /// The argument names a port or address of the host, which has no effect.
    pub(crate) names_host: bool,
    /// The protocol is not in lower case.
    pub(crate) has_upper_case: bool,
}

fn range(text: &str) -> Option<(u16, u16)> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let digits = |text: &str| if text.bytes().all(|b| b.is_ascii_digit()) { text.parse().ok() } else { None };
    digits(first).zip(digits(last)).filter(|(first, last)| first <= last)
}

/// Parses `[[ADDRESS:]HOST_PORT:]PORT[-PORT][/PROTOCOL]`.
pub(crate) fn parse(text: &str) -> Result<ExposedPorts, Fault> {
    let (before, last) = text.rsplit_once(':').map_or((None, text), |(before, last)| (Some(before), last));
    let (address, host) = before.map_or(("", ""), |before| before.rsplit_once(':').unwrap_or(("", before)));
    let (port, protocol) = last.split_once('/').unwrap_or((last, "tcp"));
    let lower = protocol.to_ascii_lowercase();
    if port.is_empty() {
        return Err(Fault::new(format!("no port specified: {text}<empty>")));
    }
    if !["", "tcp", "udp", "sctp"].contains(&lower.as_str()) {
        return Err(Fault::new(format!("invalid proto: {protocol}")));
    }
    let bare = address.strip_prefix('[').and_then(|a| a.strip_suffix(']')).unwrap_or(address);
    if !bare.is_empty() && bare.parse::<IpAddr>().is_err() {
        return Err(Fault::new(format!("invalid IP address: {address}")));
    }
    if !host.is_empty() && range(host).is_none() {
        return Err(Fault::new(format!("invalid hostPort: {host}")));
    }
    let (first, end) = range(port).ok_or_else(|| Fault::new(format!("invalid containerPort: {port}")))?;
    let protocol = if lower.is_empty() { "tcp" } else { &lower };
    Ok(ExposedPorts {
        ports: (first..=end).map(|port| format!("{port}/{protocol}")).collect(),
        names_host: before.is_some(),
        has_upper_case: last.split_once('/').is_some_and(|(_, protocol)| protocol != lower),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_and_protocols_are_expanded() {
        let ports = |text: &str| parse(text).expect(text).ports;
        assert_eq!(ports("80"), ["80/tcp"]);
        assert_eq!(ports("90-92/UDP"), ["90/udp", "91/udp", "92/udp"]);
        assert_eq!(ports("80:90"), ["90/tcp"]);
        assert_eq!(ports("[::1]:80:90/sctp"), ["90/sctp"]);
        assert!(parse("80:90").expect("valid").names_host && parse("1/TCP").expect("valid").has_upper_case);
        assert_eq!((parse("80").expect("valid").names_host, parse("80/").expect("valid").has_upper_case), (false, false));
    }

    #[test]
    fn invalid_ports_get_dockers_errors() {
        for (text, why) in [
            ("70000", "invalid containerPort: 70000"),
            ("92-90", "invalid containerPort: 92-90"),
            ("+80", "invalid containerPort: +80"),
            ("80/x", "invalid proto: x"),
            ("x:80", "invalid hostPort: x"),
            ("x:1:80", "invalid IP address: x"),
            ("/tcp", "no port specified: /tcp<empty>"),
        ] {
            assert_eq!(parse(text).expect_err(text).message, why);
        }
    }
}

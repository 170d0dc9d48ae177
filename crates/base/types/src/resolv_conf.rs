//! The format of `resolv.conf`.

use std::net::IpAddr;

/// The host's DNS configuration file.
pub const FILE: &str = "/etc/resolv.conf";

/// DNS configuration of the host, as in resolv.conf(5).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct HostDns {
    /// Name servers in order.
    pub servers: Vec<IpAddr>,
    /// Search domains.
    pub search: Vec<String>,
    /// Resolver options.
    pub options: Vec<String>,
}

impl HostDns {
    /// Parses the content of a file, which need not be UTF-8. Invalid lines are skipped.
    #[must_use]
    pub fn parse(content: impl AsRef<[u8]>) -> Self {
        let mut out = Self::default();
        for line in String::from_utf8_lossy(content.as_ref()).lines() {
            let is_comment = |word: &&str| word.starts_with(['#', ';']);
            let mut words = line.split_whitespace().take_while(|word| !is_comment(word));
            match words.next() {
                Some("nameserver") => out.servers.extend(words.next().and_then(|word| word.parse::<IpAddr>().ok())),
                // The last of these lines counts.
                Some("search") => out.search = words.map(str::to_owned).collect(),
                Some("domain") => out.search = words.take(1).map(str::to_owned).collect(),
                Some("options") => out.options.extend(words.map(str::to_owned)),
                _ => {}
            }
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_tabs_and_repeated_lines_are_understood() {
        let text = "# made by hand\nnameserver 10.0.0.1 # office\nnameserver\t2606:4700:4700::1111\n nameserver 10.0.0.2;\n\
                    domain old.example\nsearch\ta.example b.example\noptions ndots:2\noptions\ttimeout:1 rotate ; faster\n";
        let dns = HostDns::parse(text);
        assert_eq!(dns.servers, ["10.0.0.1", "2606:4700:4700::1111"].map(|ip| ip.parse::<IpAddr>().unwrap()));
        assert_eq!(
            (dns.search.join(" "), dns.options.join(" ")),
            ("a.example b.example".into(), "ndots:2 timeout:1 rotate".into())
        );
        assert_eq!(HostDns::parse("search a b\ndomain c d\n").search, ["c"]);
    }
}

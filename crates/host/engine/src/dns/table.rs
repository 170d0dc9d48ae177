//! DNS records of a container: the names on each of its networks, in order.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use imbl::OrdMap;

use super::StackMember;
use super::forward::Upstream;

/// Names on one network. Clones share their unchanged parts.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NetNames {
    /// Name of the network, which is also accepted as a suffix (`web.mynet`).
    pub network: String,
    /// Addresses by lower-case name. A known name without addresses has an empty set.
    pub names: OrdMap<String, Arc<BTreeSet<IpAddr>>>,
    /// Names by address.
    pub reverse: OrdMap<IpAddr, String>,
    /// Port and IPv4 addresses of the tasks, by `_port._protocol.name` in lower case.
    pub services: OrdMap<String, (u16, Arc<BTreeSet<Ipv4Addr>>)>,
}

impl NetNames {
    /// Adds addresses to a name. Names are case-insensitive.
    pub fn add(&mut self, name: &str, addrs: impl IntoIterator<Item = IpAddr>) {
        if !name.is_empty() {
            Arc::make_mut(self.names.entry(name.to_ascii_lowercase()).or_default()).extend(addrs);
        }
    }
}

/// DNS records of one container.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DnsTable {
    /// Networks in order; the first one with a matching name answers.
    pub networks: Vec<NetNames>,
    /// Servers for all other names, in order. Without any, these names do not exist.
    pub upstream: Vec<Upstream>,
    /// The stack of the container. Its names win over those of other stacks.
    pub stack: Option<StackMember>,
}

impl DnsTable {
    /// Returns the addresses of a name; `None` if it is unknown.
    #[must_use]
    pub fn addresses(&self, name: &str) -> Option<Arc<BTreeSet<IpAddr>>> {
        let name = name.trim_end_matches('.').to_ascii_lowercase();
        if let Some(own) = self.stack.as_ref().and_then(|stack| stack.addresses(&self.networks, &name)) {
            return Some(Arc::new(own));
        }
        self.networks.iter().find_map(|net| {
            let suffix = format!(".{}", net.network.to_ascii_lowercase());
            net.names.get(&name).or_else(|| net.names.get(name.strip_suffix(&suffix)?)).cloned()
        })
    }

    /// Returns the port of a service, and its tasks with their names and addresses; `None` if the service is unknown.
    #[must_use]
    pub fn service(&self, name: &str) -> Option<(u16, Vec<(String, Ipv4Addr)>)> {
        let name = name.trim_end_matches('.').to_ascii_lowercase();
        self.networks.iter().find_map(|net| {
            let suffix = format!(".{}", net.network.to_ascii_lowercase());
            let (port, all) = net.services.get(&name).or_else(|| net.services.get(name.strip_suffix(&suffix)?))?;
            let named =
                all.iter().filter_map(|a| Some((format!("{}.{}", net.reverse.get(&IpAddr::from(*a))?, net.network), *a)));
            Some((*port, named.collect()))
        })
    }

    /// Returns the name of the address in a reverse query: `4.3.2.1.in-addr.arpa`, or 32 hexadecimal digits followed by
    /// `ip6.arpa`. `None` if the address is unknown.
    #[must_use]
    pub fn pointer(&self, question: &str) -> Option<String> {
        let question = question.trim_end_matches('.').to_ascii_lowercase();
        let addr = match question.strip_suffix(".ip6.arpa") {
            Some(digits) => IpAddr::from(six(digits)?),
            None => {
                let parts = question.strip_suffix(".in-addr.arpa")?.split('.').rev();
                let octets: Vec<u8> = parts.map(|p| p.parse().ok()).collect::<Option<_>>()?;
                Ipv4Addr::from(<[u8; 4]>::try_from(octets).ok()?).into()
            }
        };
        self.networks.iter().find_map(|net| Some(format!("{}.{}", net.reverse.get(&addr)?, net.network)))
    }
}

/// Parses the digits of a reverse IPv6 query (RFC 3596, 2.5).
fn six(digits: &str) -> Option<Ipv6Addr> {
    let mut out = 0u128;
    let mut count = 0;
    for digit in digits.split('.').rev() {
        if digit.len() != 1 || count == 32 {
            return None;
        }
        out = out << 4 | u128::from_str_radix(digit, 16).ok()?;
        count += 1;
    }
    (count == 32).then(|| out.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_network_with_the_name_answers() {
        let (one, two): (IpAddr, IpAddr) = (Ipv4Addr::new(10, 0, 1, 2).into(), Ipv4Addr::new(10, 0, 2, 2).into());
        let mut a = NetNames { network: "a".to_owned(), ..NetNames::default() };
        a.add("Web", [one]);
        a.reverse.insert(one, "web".to_owned());
        let mut b = NetNames { network: "b".to_owned(), ..NetNames::default() };
        b.add("web", [two]);
        b.add("db", [two]);
        let table = DnsTable { networks: vec![a, b], ..DnsTable::default() };
        assert_eq!(table.addresses("WEB.").as_deref(), Some(&BTreeSet::from([one])));
        assert_eq!(table.addresses("web.b").as_deref(), Some(&BTreeSet::from([two])));
        assert_eq!(table.addresses("db").as_deref(), Some(&BTreeSet::from([two])));
        assert_eq!(table.addresses("none"), None);
        assert_eq!(table.pointer("2.1.0.10.in-addr.arpa"), Some("web.a".to_owned()));
        assert_eq!(table.pointer("300.1.0.10.in-addr.arpa"), None);
        let mut table = table;
        table.networks[1].reverse.insert("fd00::1f".parse().expect("valid"), "six".to_owned());
        let digits = format!("f.1.{}0.0.d.f", "0.".repeat(26));
        assert_eq!(table.pointer(&format!("{digits}.ip6.arpa.")), Some("six.b".to_owned()));
        for bad in [&digits[2..], &format!("0.{digits}"), &digits.replace("f.1", "g.1"), &digits.replace("f.1", "f1.")] {
            assert_eq!(table.pointer(&format!("{bad}.ip6.arpa")), None, "{bad}");
        }
    }
}

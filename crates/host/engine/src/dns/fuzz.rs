//! Entry point for the fuzzer: messages that containers send.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr};

use super::answer::{QueryOutcome, answer, failure};
use super::{DnsTable, NetNames, Upstream};

/// Reads a message as a query. Returns the responses, each with whether it is for UDP.
#[must_use]
pub fn responses(message: &[u8]) -> Vec<(Vec<u8>, bool)> {
    let mut net = NetNames { network: "net".to_owned(), ..NetNames::default() };
    // More addresses than fit into a plain UDP response.
    let addresses: BTreeSet<Ipv4Addr> = (1..=40).map(|last| Ipv4Addr::new(10, 0, 0, last)).collect();
    net.add("web", addresses.iter().map(|addr| (*addr).into()).chain([Ipv6Addr::LOCALHOST.into()]));
    net.reverse.extend(addresses.iter().map(|addr| (*addr, format!("web.{}", addr.octets()[3]))));
    net.services.insert("_http._tcp.web".to_owned(), (80, addresses.into()));
    let closed = DnsTable { networks: vec![net], ..DnsTable::default() };
    // Nothing is sent to it.
    let upstream = vec![Upstream { server: (Ipv4Addr::LOCALHOST, 53).into(), from_container: false }];
    let open = DnsTable { upstream, ..closed.clone() };
    let outcomes =
        [(answer(message, &closed, true, 1), true), (answer(message, &open, false, 7), false), (failure(message), true)];
    let reply = |(outcome, is_udp)| if let QueryOutcome::Reply(bytes) = outcome { Some((bytes, is_udp)) } else { None };
    outcomes.into_iter().filter_map(reply).collect()
}

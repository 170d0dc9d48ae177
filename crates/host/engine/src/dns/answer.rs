//! Answers DNS queries from a container's records.

use std::net::IpAddr;

use simple_dns::rdata::{A, AAAA, OPT, PTR, RData, SRV};
use simple_dns::{CLASS, Name, Packet, PacketFlag, QTYPE, RCODE, ResourceRecord, TYPE};

use super::table::DnsTable;

/// TTL of answers in seconds. Docker uses 600, which is longer than most service updates. Repeated queries are cheap,
/// since the resolver runs on the same host.
const TTL: u32 = 5;
/// Maximum size of a UDP response without EDNS (RFC 1035, 4.2.1).
const PLAIN_UDP: usize = 512;
/// Maximum size of UDP queries that this resolver announces.
const LARGE_UDP: u16 = 1232;

/// Result of processing a query.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum QueryOutcome {
    /// Send this response.
    Reply(Vec<u8>),
    /// Forward the query to the upstream servers.
    Forward,
    /// Not a query; send nothing.
    Ignore,
}

/// Answers a query from the records. `start` rotates the addresses, because many clients use only the first one.
pub(super) fn answer(query: &[u8], table: &DnsTable, udp: bool, start: usize) -> QueryOutcome {
    let Ok(packet) = Packet::parse(query) else {
        return unknown_type(query, table);
    };
    if packet.has_flags(PacketFlag::RESPONSE) {
        return QueryOutcome::Ignore;
    }
    let Some(question) = packet.questions.first() else {
        return finish(Packet::new_reply(packet.id()), RCODE::FormatError);
    };
    let mut reply = Packet::new_reply(packet.id());
    reply.set_flags(PacketFlag::RECURSION_AVAILABLE);
    if packet.has_flags(PacketFlag::RECURSION_DESIRED) {
        reply.set_flags(PacketFlag::RECURSION_DESIRED);
    }
    // Clients with EDNS also expect it in the response (RFC 6891, 7).
    *reply.opt_mut() = packet.opt().map(|_| OPT { opt_codes: Vec::new(), udp_packet_size: LARGE_UDP, version: 0, flags: 0 });
    reply.questions.push(question.clone());
    let name = question.qname.to_string();
    let record = |data| ResourceRecord::new(question.qname.clone(), CLASS::IN, TTL, data);
    if question.qtype == QTYPE::TYPE(TYPE::PTR)
        && let Some(target) = table.pointer(&name)
    {
        reply.answers.push(record(RData::PTR(PTR(Name::new_unchecked(&target).into_owned()))));
        return sized(&packet, reply, udp);
    }
    if question.qtype == QTYPE::TYPE(TYPE::SRV)
        && let Some((port, targets)) = table.service(&name)
    {
        for (target, addr) in turned(&targets, start) {
            let target = Name::new_unchecked(target).into_owned();
            reply.answers.push(record(RData::SRV(SRV { priority: 0, weight: 0, port, target: target.clone() })));
            let own = RData::A(A { address: u32::from(*addr) });
            reply.additional_records.push(ResourceRecord::new(target, CLASS::IN, TTL, own));
        }
        return sized(&packet, reply, udp);
    }
    let Some(addresses) = table.addresses(&name) else {
        return if table.upstream.is_empty() { finish(reply, RCODE::NameError) } else { QueryOutcome::Forward };
    };
    // The name exists without records of this type. NXDOMAIN would mean that it has no records at all.
    let asked = |a: &IpAddr| match question.qtype {
        QTYPE::TYPE(TYPE::A) => a.is_ipv4(),
        QTYPE::TYPE(TYPE::AAAA) => a.is_ipv6(),
        QTYPE::ANY => true,
        _ => false,
    };
    let all: Vec<IpAddr> = addresses.iter().copied().filter(asked).collect();
    reply.answers.extend(turned(&all, start).map(|a| record(address(*a))));
    sized(&packet, reply, udp)
}

/// Size of a DNS header.
const HEADER: usize = 12;
/// Maximum size of an encoded name (RFC 1035, 2.3.4). A response repeats the name, and must fit into `PLAIN_UDP`.
const MAX_NAME: usize = 255;

/// Answers a query that the DNS library cannot parse, usually because it does not know the record type. Known names have no such records;
/// all other queries are forwarded unchanged.
fn unknown_type(query: &[u8], table: &DnsTable) -> QueryOutcome {
    let Some(header) = query.first_chunk::<HEADER>() else { return QueryOutcome::Ignore };
    if header[2] & 0x80 != 0 {
        return QueryOutcome::Ignore;
    }
    let respond = |code: u8, question: &[u8]| {
        // Response with the client's operation code and recursion flag; recursion is available.
        let flags = [header[2] & 0x79 | 0x80, 0x80 | code];
        let count = u8::from(!question.is_empty());
        QueryOutcome::Reply([&header[..2], &flags, &[0, count, 0, 0, 0, 0, 0, 0], question].concat())
    };
    match question(query) {
        None => respond(1, &[]),
        Some((name, question)) if table.addresses(&name).is_some() => respond(0, question),
        Some((_, question)) if table.upstream.is_empty() => respond(3, question),
        Some(_) => QueryOutcome::Forward,
    }
}

/// Returns the name and the bytes of a query's only question.
fn question(query: &[u8]) -> Option<(String, &[u8])> {
    if query.get(4..6) != Some(&[0, 1]) {
        return None;
    }
    let (mut labels, mut at) = (Vec::new(), HEADER);
    loop {
        let len = usize::from(*query.get(at)?);
        at += 1;
        match len {
            _ if at - HEADER > MAX_NAME => return None,
            0 => break,
            // Questions contain no compressed names.
            64.. => return None,
            _ => labels.push(String::from_utf8_lossy(query.get(at..at + len)?).into_owned()),
        }
        at += len;
    }
    // The name is followed by type and class.
    Some((labels.join("."), query.get(HEADER..at + 4)?))
}

fn address(addr: IpAddr) -> RData<'static> {
    match addr {
        IpAddr::V4(a) => RData::A(A { address: a.into() }),
        IpAddr::V6(a) => RData::AAAA(AAAA { address: a.into() }),
    }
}

/// Iterates over all items, beginning at a varying position.
fn turned<T>(all: &[T], start: usize) -> impl Iterator<Item = &T> {
    all.iter().cycle().skip(start % all.len().max(1)).take(all.len())
}

/// Encodes a response. Over UDP, truncates the answers to the client's maximum size, because some clients (such as
/// older versions of musl) do not repeat the query over TCP.
fn sized(packet: &Packet<'_>, mut reply: Packet<'_>, udp: bool) -> QueryOutcome {
    let limit = packet.opt().map_or(PLAIN_UDP, |opt| usize::from(opt.udp_packet_size).max(PLAIN_UDP));
    let mut bytes = build(&reply);
    while udp && bytes.len() > limit {
        let fit = reply.answers.len() * limit / bytes.len();
        reply.answers.truncate(fit.min(reply.answers.len().saturating_sub(1)));
        reply.additional_records.clear();
        reply.set_flags(PacketFlag::TRUNCATION);
        bytes = build(&reply);
    }
    QueryOutcome::Reply(bytes)
}

/// Returns a response with the code SERVFAIL.
pub(super) fn failure(query: &[u8]) -> QueryOutcome {
    let Some(id) = id(query) else { return QueryOutcome::Ignore };
    let mut reply = Packet::new_reply(id);
    if let Some(question) = Packet::parse(query).ok().and_then(|p| p.questions.first().cloned()) {
        reply.questions.push(question.into_owned());
    }
    finish(reply, RCODE::ServerFailure)
}

fn id(query: &[u8]) -> Option<u16> {
    Some(u16::from_be_bytes([*query.first()?, *query.get(1)?]))
}

fn finish(mut reply: Packet<'_>, code: RCODE) -> QueryOutcome {
    *reply.rcode_mut() = code;
    QueryOutcome::Reply(build(&reply))
}

fn build(reply: &Packet<'_>) -> Vec<u8> {
    // Encoding fails only for invalid names. Clients ignore the resulting empty response.
    reply.build_bytes_vec_compressed().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::net::{Ipv4Addr, Ipv6Addr};

    use super::super::forward::Upstream;
    use super::super::table::NetNames;
    use super::*;
    use simple_dns::{QCLASS, Question};

    fn query(name: &str, kind: TYPE) -> Vec<u8> {
        let mut packet = Packet::new_query(7);
        packet.set_flags(PacketFlag::RECURSION_DESIRED);
        packet.questions.push(Question::new(Name::new_unchecked(name), kind.into(), QCLASS::CLASS(CLASS::IN), false));
        packet.build_bytes_vec().expect("encodes")
    }

    fn table(count: u8) -> DnsTable {
        let mut net = NetNames { network: "n".to_owned(), ..NetNames::default() };
        net.add("my_web", (1..=count).map(|i| Ipv4Addr::new(10, 0, 0, i).into()));
        net.reverse.insert(Ipv4Addr::new(10, 0, 0, 1).into(), "my_web.1.abc".to_owned());
        DnsTable { networks: vec![net], ..DnsTable::default() }
    }

    fn reply(outcome: &QueryOutcome) -> Packet<'_> {
        let QueryOutcome::Reply(bytes) = outcome else { panic!("no reply: {outcome:?}") };
        Packet::parse(bytes).expect("parses")
    }

    #[test]
    fn known_name_returns_only_matching_record_types() {
        let got = answer(&query("my_web", TYPE::A), &table(3), true, 1);
        assert_eq!(reply(&got).answers.len(), 3);
        let got = answer(&query("my_web", TYPE::AAAA), &table(3), true, 0);
        assert_eq!((reply(&got).rcode(), reply(&got).answers.len()), (RCODE::NoError, 0));
        let mut both = table(3);
        both.networks[0].add("MY_web", [IpAddr::from(Ipv6Addr::LOCALHOST)]);
        let got = answer(&query("my_web", TYPE::AAAA), &both, true, 0);
        let [ResourceRecord { rdata: RData::AAAA(six), .. }] = &reply(&got).answers[..] else { panic!("{got:?}") };
        assert_eq!(six.address, 1);
        assert_eq!(reply(&answer(&query("my_web", TYPE::A), &both, true, 0)).answers.len(), 3);
        let got = answer(&query("1.0.0.10.in-addr.arpa", TYPE::PTR), &table(3), true, 0);
        assert_eq!(reply(&got).answers.len(), 1);
    }

    #[test]
    fn srv_query_returns_port_and_task_names() {
        let mut table = table(1);
        let own = Ipv4Addr::new(10, 0, 0, 1);
        table.networks[0].services.insert("_http._tcp.my_web".to_owned(), (8080, BTreeSet::from([own]).into()));
        let got = answer(&query("_HTTP._tcp.my_web.n", TYPE::SRV), &table, true, 0);
        let reply = reply(&got);
        let [ResourceRecord { rdata: RData::SRV(srv), .. }] = &reply.answers[..] else { panic!("{reply:?}") };
        assert_eq!((srv.port, srv.target.to_string()), (8080, "my_web.1.abc.n".to_owned()));
        assert_eq!(reply.additional_records.len(), 1);
    }

    #[test]
    fn unknown_name_is_forwarded_only_if_allowed() {
        let mut table = table(1);
        let got = answer(&query("example.org", TYPE::A), &table, true, 0);
        assert_eq!(reply(&got).rcode(), RCODE::NameError);
        table.upstream = vec![upstream()];
        assert_eq!(answer(&query("example.org", TYPE::A), &table, true, 0), QueryOutcome::Forward);
    }

    fn upstream() -> Upstream {
        Upstream { server: ([192, 0, 2, 1], 53).into(), from_container: false }
    }

    #[test]
    fn query_for_an_unknown_record_type_is_forwarded() {
        // SSHFP and TLSA.
        for kind in [44u8, 52] {
            let mut other = query("example.org", TYPE::A);
            let at = other.len() - 3;
            other[at] = kind;
            let mut table = table(1);
            let got = answer(&other, &table, true, 0);
            assert_eq!((reply_code(&got), &other[..2]), (3, &[0, 7][..]));
            table.upstream = vec![upstream()];
            assert_eq!(answer(&other, &table, true, 0), QueryOutcome::Forward);
            let mut own = query("my_web", TYPE::A);
            let at = own.len() - 3;
            own[at] = kind;
            let got = answer(&own, &table, true, 0);
            assert_eq!(reply_code(&got), 0, "the name exists, but has no such record");
        }
    }

    /// Returns the code of a response, which the DNS library cannot parse.
    fn reply_code(outcome: &QueryOutcome) -> u8 {
        let QueryOutcome::Reply(bytes) = outcome else { panic!("no reply: {outcome:?}") };
        bytes[3] & 15
    }

    #[test]
    fn long_udp_response_is_truncated() {
        let got = answer(&query("my_web", TYPE::A), &table(100), true, 0);
        let short = reply(&got);
        assert!(short.has_flags(PacketFlag::TRUNCATION) && short.opt().is_none());
        // Header, question, and 16 bytes for each address.
        assert_eq!(short.answers.len(), (512 - 12 - 12) / 16);
        let plain = query("my_web", TYPE::A);
        let mut more = Packet::parse(&plain).expect("parses");
        *more.opt_mut() = Some(OPT { opt_codes: Vec::new(), udp_packet_size: 4096, version: 0, flags: 0 });
        let more = answer(&more.build_bytes_vec().expect("encodes"), &table(100), true, 0);
        assert!(reply(&more).answers.len() == 100 && reply(&more).opt().is_some());
        let got = answer(&query("my_web", TYPE::A), &table(100), false, 0);
        assert_eq!(reply(&got).answers.len(), 100);
    }

    #[test]
    fn name_above_the_limit_is_a_format_error() {
        // With their lengths and the final zero, the labels have 255, 256 and 641 bytes.
        for (labels, code) in [(&[63, 63, 63, 61][..], 3), (&[63, 63, 63, 62], 1), (&[63; 10], 1)] {
            let mut message = vec![0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
            message.extend(labels.iter().flat_map(|len| [vec![*len], vec![b'a'; usize::from(*len)]].concat()));
            // The type is SSHFP, which the DNS library does not know.
            message.extend([0, 0, 44, 0, 1]);
            assert_eq!(reply_code(&answer(&message, &table(1), true, 0)), code, "{labels:?}");
        }
    }

    #[test]
    fn reverse_query_needs_an_exact_address() {
        let got = answer(&query("b._dns-sd._udp.1.0.0.10.in-addr.arpa", TYPE::PTR), &table(1), true, 0);
        assert_eq!(reply(&got).rcode(), RCODE::NameError);
    }

    #[test]
    fn long_reverse_response_is_truncated() {
        let mut table = table(1);
        table.networks[0].reverse.insert(Ipv4Addr::new(10, 0, 0, 1).into(), ["container"; 60].join("."));
        let got = answer(&query("1.0.0.10.in-addr.arpa", TYPE::PTR), &table, true, 0);
        assert!(reply(&got).has_flags(PacketFlag::TRUNCATION) && reply(&got).answers.is_empty());
    }

    #[test]
    fn random_bytes_do_not_panic() {
        for len in 0..40 {
            let noise: Vec<u8> = (0..len).map(|i| (i * 37 % 251) as u8).collect();
            let _ = answer(&noise, &table(1), true, 0);
            let _ = failure(&noise);
        }
    }
}

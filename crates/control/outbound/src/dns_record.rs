//! Finds the name at which a TXT record belongs, and waits until the name servers of its zone have it. Only they are asked for the record:
//! other servers remember for a while that it does not exist.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, QCLASS, Question, RCODE, TYPE};
use skep_types::resolv_conf::{self, HostDns};
use tokio::net::UdpSocket;
use tokio::time::timeout;

/// Port of name servers.
const PORT: u16 = 53;
/// Time limit for an answer.
const PATIENCE: Duration = Duration::from_secs(3);
/// Pause between two questions.
const PAUSE: Duration = Duration::from_secs(2);
/// Max addresses of name servers that are asked. Zones have two to eight servers.
const MAX_SERVERS: usize = 16;
/// Max size of an answer over UDP.
const MAX_MESSAGE: usize = 4096;
/// Max aliases that are followed. Resolvers give up after about as many.
const MAX_ALIASES: usize = 8;

/// Returns the name servers of this host. There are none if its file is missing.
fn resolvers() -> Vec<SocketAddr> {
    let host = HostDns::parse(std::fs::read(resolv_conf::FILE).unwrap_or_default());
    host.servers.into_iter().map(|ip| SocketAddr::new(ip, PORT)).collect()
}

/// Returns the name to which the CNAME records of a name lead. Returns the name itself if it has none, or if no name server answers.
pub(crate) async fn follow_aliases(name: &str) -> String {
    last_alias(name, &resolvers()).await
}

async fn last_alias(name: &str, resolvers: &[SocketAddr]) -> String {
    let Some(mut target) = alias(name, resolvers).await else { return name.to_owned() };
    // An alias for all names of a domain (`*.example.com`) delegates nothing: a record for the name itself takes precedence.
    if alias(&format!("_skep{name}"), resolvers).await.as_ref() == Some(&target) {
        return name.to_owned();
    }
    for _ in 1..MAX_ALIASES {
        let Some(next) = alias(&target, resolvers).await else { break };
        target = next;
    }
    target
}

/// Returns the target of a name's CNAME record.
async fn alias(name: &str, resolvers: &[SocketAddr]) -> Option<String> {
    for resolver in resolvers {
        let Ok(answer) = ask(*resolver, name, TYPE::CNAME).await else { continue };
        let Ok(packet) = Packet::parse(&answer) else { continue };
        if matches!(packet.rcode(), RCODE::NoError | RCODE::NameError) {
            let mut own = packet.answers.iter().filter(|record| record.name.to_string().eq_ignore_ascii_case(name));
            return own.find_map(|record| match &record.rdata {
                RData::CNAME(target) => Some(target.0.to_string().to_ascii_lowercase()),
                _ => None,
            });
        }
    }
    None
}

/// Returns when all name servers of a zone have a TXT record with this value, or at the end of `limit`. Returns at once if the zone has no
/// name servers that this host can find: a private one, for example.
pub(crate) async fn await_record(name: &str, value: &str, limit: Duration) {
    let resolvers = resolvers();
    let visible = async {
        let servers = authorities(name, &resolvers).await;
        while !has_record(&servers, name, value).await {
            tokio::time::sleep(PAUSE).await;
        }
    };
    if timeout(limit, visible).await.is_err() {
        tracing::info!(name, "not all name servers have the record yet");
    }
}

/// Returns the addresses of the zone's name servers.
async fn authorities(name: &str, resolvers: &[SocketAddr]) -> Vec<SocketAddr> {
    let mut zone = name;
    // The servers of a top-level domain know nothing about its names.
    while zone.contains('.') {
        for resolver in resolvers {
            let Ok(answer) = ask(*resolver, zone, TYPE::NS).await else { continue };
            let names = read(&answer, |data| if let RData::NS(server) = data { Some(server.0.to_string()) } else { None });
            let mut servers = Vec::new();
            for name in names {
                servers.extend(tokio::net::lookup_host((name, PORT)).await.into_iter().flatten());
            }
            servers.truncate(MAX_SERVERS);
            if !servers.is_empty() {
                return servers;
            }
            break;
        }
        zone = zone.split_once('.').map_or("", |(_, parent)| parent);
    }
    Vec::new()
}

async fn has_record(servers: &[SocketAddr], name: &str, value: &str) -> bool {
    for server in servers {
        // A server that does not answer this host may not answer the authority, either, which then uses another one.
        let Ok(answer) = ask(*server, name, TYPE::TXT).await else { continue };
        let is_value = |data: &RData<'_>| match data {
            RData::TXT(text) => text.iter_raw().any(|(text, rest)| rest.is_none() && text == value.as_bytes()).then_some(()),
            _ => None,
        };
        if read(&answer, is_value).is_empty() {
            return false;
        }
    }
    true
}

/// Returns parts of an answer. A damaged answer has none.
fn read<T>(answer: &[u8], part: impl Fn(&RData<'_>) -> Option<T>) -> Vec<T> {
    Packet::parse(answer)
        .map(|packet| packet.answers.iter().filter_map(|record| part(&record.rdata)).collect())
        .unwrap_or_default()
}

async fn ask(server: SocketAddr, name: &str, kind: TYPE) -> io::Result<Vec<u8>> {
    let mut number = [0; 2];
    getrandom::fill(&mut number).map_err(io::Error::other)?;
    let mut packet = Packet::new_query(u16::from_ne_bytes(number));
    packet.set_flags(PacketFlag::RECURSION_DESIRED);
    packet.questions.push(Question::new(Name::new_unchecked(name), kind.into(), QCLASS::CLASS(CLASS::IN), false));
    let query = packet.build_bytes_vec().map_err(io::Error::other)?;
    let local: SocketAddr = if server.is_ipv4() { ([0, 0, 0, 0], 0).into() } else { ([0u16; 8], 0).into() };
    let answer = async {
        let socket = UdpSocket::bind(local).await?;
        socket.connect(server).await?;
        socket.send(&query).await?;
        let mut answer = vec![0; MAX_MESSAGE];
        loop {
            let length = socket.recv(&mut answer).await?;
            if length >= 12 && answer[..2] == query[..2] {
                answer.truncate(length);
                return Ok(answer);
            }
        }
    };
    timeout(PATIENCE, answer).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Entry point for the fuzzer: reads the answer of a name server.
#[doc(hidden)]
pub fn fuzz_dns_answer(message: &[u8]) {
    read(message, |data| match data {
        RData::NS(server) => Some(server.0.to_string().len()),
        RData::TXT(text) => Some(text.iter_raw().count()),
        _ => None,
    });
}

#[cfg(test)]
mod tests {
    use simple_dns::ResourceRecord;
    use simple_dns::rdata::{CNAME, TXT};

    use super::*;

    /// A name server with one TXT record.
    async fn server(value: &'static str) -> SocketAddr {
        serve(move |_| Some(RData::TXT(TXT::new().with_string(value).expect("short")))).await
    }

    /// A name server with at most one record for each name.
    async fn serve(record: impl Fn(&str) -> Option<RData<'static>> + Send + 'static) -> SocketAddr {
        let socket = UdpSocket::bind("127.0.0.1:0").await.expect("bound");
        let address = socket.local_addr().expect("an address");
        tokio::spawn(async move {
            let mut query = [0; 512];
            while let Ok((length, client)) = socket.recv_from(&mut query).await {
                let question = Packet::parse(&query[..length]).expect("a query");
                let mut reply = Packet::new_reply(question.id());
                let name = question.questions[0].qname.clone();
                reply.answers.extend(record(&name.to_string()).map(|data| ResourceRecord::new(name, CLASS::IN, 60, data)));
                socket.send_to(&reply.build_bytes_vec().expect("encodes"), client).await.expect("sent");
            }
        });
        address
    }

    #[tokio::test]
    async fn aliases_are_followed_except_those_of_a_whole_domain() {
        let resolver = serve(|name| {
            let target = match name {
                "_acme-challenge.deleg.test" => "first.other.test",
                "first.other.test" => "Last.other.test",
                "_acme-challenge.loop.test" => "_acme-challenge.loop.test",
                _ if name.ends_with(".wild.test") => "balancer.provider.test",
                _ => return None,
            };
            Some(RData::CNAME(CNAME(Name::new_unchecked(target))))
        });
        let resolver = resolver.await;
        assert_eq!(last_alias("_acme-challenge.deleg.test", &[resolver]).await, "last.other.test");
        for name in ["_acme-challenge.plain.test", "_acme-challenge.loop.test", "_acme-challenge.wild.test"] {
            assert_eq!(last_alias(name, &[resolver]).await, name);
        }
    }

    #[tokio::test]
    async fn record_exists_when_all_servers_have_it() {
        let (old, new) = (server("old").await, server("new").await);
        assert!(has_record(&[new, new], "_acme-challenge.example.com", "new").await);
        assert!(!has_record(&[new, old], "_acme-challenge.example.com", "new").await);
        assert!(has_record(&[], "_acme-challenge.example.com", "new").await, "an unknown zone");
        assert_eq!(authorities("test", &[old]).await, [], "a top-level domain");
    }
}

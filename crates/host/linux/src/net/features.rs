//! Detects features of the kernel by trying them in a temporary namespace, and finds chains of other programs that drop
//! unknown packets.

use std::fs::File;
use std::io;
use std::net::Ipv4Addr;

use nix::sched::{CloneFlags, unshare};
use nix::sys::socket::SockProtocol;
use rustix::net::{AddressFamily, SocketType, ipproto};
use skep_netplan::doctor::{Features, FilteredTraffic, ForeignChain};
use skep_netplan::nft::rule::{self, join, to_local};
use skep_netplan::nft::{ChainKind, Expr, Family, Hook, HookPoint, NftOp};
use skep_netplan::state::{ChildKind, Link, LinkAddress, LinkKind, MacvlanMode, PortMode};
use skep_netplan::{Instance, Ns};
use skep_types::Ipv6Net;

use super::decode::{GETCHAIN, GETRULE, expressions, number};
use super::dump::text;
use super::msg::{ACK, CREATE, DUMP, EXCL, Msg, Socket, attrs, find};
use super::nft::{self, SUBSYSTEM};
use super::{ns, route};

const NEWLINK: u16 = 16;
const INET: u8 = 1;
const IPV4: u8 = 2;
const IPV6: u8 = 10;

/// Tries all features.
pub(super) fn features() -> io::Result<Features> {
    ns::on_thread(|| {
        unshare(CloneFlags::CLONE_NEWNET)?;
        let sctp = rustix::net::socket(AddressFamily::INET, SocketType::STREAM, Some(ipproto::SCTP)).is_ok();
        let (vxlan, wireguard) = (link("vxlan").is_ok(), link("wireguard").is_ok());
        Ok(Features { egress: egress().is_ok(), vxlan, wireguard, sctp, ipv6: ipv6().is_ok(), macvlan: macvlan().is_ok() })
    })
}

fn link(kind: &str) -> io::Result<()> {
    let mut msg = Msg::new(NEWLINK, ACK | CREATE | EXCL).raw(&[0; 16]);
    msg.text(3, "trial");
    msg.nest(18, |m| {
        m.text(1, kind);
        if kind == "vxlan" {
            m.nest(2, |m| {
                m.u32(1, 1);
                m.attr(15, &4789u16.to_be_bytes());
            });
        }
    });
    let mut socket = Socket::open(SockProtocol::NetlinkRoute)?;
    socket.request(msg)?;
    let mut gone = Msg::new(17, ACK).raw(&[0; 16]);
    gone.text(3, "trial");
    socket.request(gone)
}

/// Creates a macvlan link on a VXLAN device, as containers on overlay networks have it.
fn macvlan() -> io::Result<()> {
    let own = File::open("/proc/thread-self/ns/net")?;
    let open = || Socket::open(SockProtocol::NetlinkRoute);
    let mut here = open()?;
    let vxlan = LinkKind::Vxlan { id: 1, local: Ipv4Addr::LOCALHOST, port: 4789, answers: true, learns: false };
    let kind = ChildKind::Macvlan(MacvlanMode::Bridge);
    let share = LinkKind::Child { ns: Ns::Host, parent: "trial".to_owned(), kind };
    for (name, kind) in [("trial", vxlan), ("share", share)] {
        let link = Link { kind, mtu: None, mac: None, master: None, mode: PortMode::Usual };
        route::create(&mut here, open, &own, None, name, &link, 0)?;
    }
    Ok(())
}

/// Adds an address to the loopback device and a table with each expression that needs a module for IPv6.
fn ipv6() -> io::Result<()> {
    let lo = Link { kind: LinkKind::Given, mtu: None, mac: None, master: None, mode: PortMode::Usual };
    let mut socket = Socket::open(SockProtocol::NetlinkRoute)?;
    route::set(&mut socket, "lo", &lo)?;
    let net = Ipv6Net::unique_local(0, 0).into();
    route::address(&mut socket, &LinkAddress { dev: "lo".to_owned(), net }, true)?;
    let masquerade = vec![Expr::Masquerade];
    let rules = [
        (rule::base(ChainKind::Nat, HookPoint::Postrouting, 100, vec![masquerade]), "nat"),
        (rule::base(ChainKind::Filter, HookPoint::Output, 0, vec![join(vec![to_local(), vec![Expr::RejectPort]])]), "filter"),
    ];
    let mut ops = vec![NftOp::NewTable { shared: false }];
    for (chain, name) in rules {
        ops.push(NftOp::NewChain(name.to_owned(), chain.hook));
        ops.push(NftOp::Rules(name.to_owned(), chain.rules));
    }
    nft::apply(&mut Socket::open(SockProtocol::NetlinkNetFilter)?, Family::Ip6, "trial", &ops)
}

fn egress() -> io::Result<()> {
    let hook = Hook { kind: ChainKind::Filter, point: HookPoint::Egress, priority: 0, device: Some("lo".to_owned()) };
    let ops = [NftOp::NewTable { shared: false }, NftOp::NewChain("trial".to_owned(), Some(hook))];
    nft::apply(&mut Socket::open(SockProtocol::NetlinkNetFilter)?, Family::Netdev, "trial", &ops)
}

/// Returns base chains of other programs in the calling thread's namespace that drop or reject packets by default.
pub(super) fn foreign_chains() -> io::Result<Vec<ForeignChain>> {
    let mut socket = Socket::open(SockProtocol::NetlinkNetFilter)?;
    let request = |kind: u16, family: u8| Msg::new((SUBSYSTEM << 8) | kind, DUMP).raw(&[family, 0, 0, 0]);
    let mut out = Vec::new();
    for body in socket.dump_whole(|| request(GETCHAIN, 0))? {
        let Some((family, chain)) = base(&body) else { continue };
        let rules = socket.dump_whole(|| {
            let mut msg = request(GETRULE, chain.family);
            msg.text(1, &chain.table);
            msg
        })?;
        let mut last = chain.drops;
        for rule in &rules {
            let fields = attrs(rule, 4);
            let all = expressions(&fields);
            if find(&fields, 2).map(text).as_deref() == Some(&chain.name) {
                last = chain.drops || refuses(&all);
            }
        }
        if last {
            out.push(ForeignChain { name: format!("{family} {} {}", chain.table, chain.name), traffic: chain.traffic });
        }
    }
    Ok(out)
}

pub(super) struct FamilyHeader {
    pub(super) family: u8,
    pub(super) table: String,
    pub(super) name: String,
    pub(super) traffic: FilteredTraffic,
    /// True if the policy of the chain is to drop packets.
    pub(super) drops: bool,
}

/// Parses a chain of another program for forwarded packets or packets to this host.
pub(super) fn base(body: &[u8]) -> Option<(&'static str, FamilyHeader)> {
    let family = *body.first()?;
    let word = match family {
        INET => "inet",
        IPV4 => "ip",
        IPV6 => "ip6",
        _ => return None,
    };
    let fields = attrs(body, 4);
    let hook = attrs(find(&fields, 4)?, 0);
    let traffic = match number(&hook, 1)? {
        1 => FilteredTraffic::Input,
        2 => FilteredTraffic::Forward,
        _ => return None,
    };
    let table = find(&fields, 1).map(text)?;
    if family != INET && Instance::all().any(|instance| table == instance.table()) {
        return None;
    }
    let drops = number(&fields, 5) == Some(0);
    Some((word, FamilyHeader { family, table, name: find(&fields, 3).map(text)?, traffic, drops }))
}

/// True if the rule drops or rejects every packet.
fn refuses(rule: &[(String, &[u8])]) -> bool {
    let quiet = |name: &str| matches!(name, "counter" | "log" | "comment");
    let mut rest = rule.iter().filter(|(name, _)| !quiet(name));
    match (rest.next(), rest.next()) {
        (Some((name, _)), None) if name == "reject" => true,
        (Some((name, data)), None) if name == "immediate" => {
            let fields = attrs(data, 0);
            let verdict = find(&fields, 2).map(|d| attrs(d, 0)).and_then(|d| Some(attrs(find(&d, 2)?, 0)));
            number(&fields, 1) == Some(0) && verdict.is_some_and(|v| number(&v, 1) == Some(0))
        }
        _ => false,
    }
}

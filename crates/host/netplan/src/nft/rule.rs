//! Building blocks for rules: conditions and actions are lists of expressions, which [`join`] combines into a rule.
//!
//! Conditions use the registers from 0 and may overwrite values that earlier ones loaded.

use std::net::IpAddr;

use skep_types::{Ipv4Net, Ipv6Net};

use super::{
    Chain, ChainKind, Expr, Field, Hook, HookPoint, LoadedProperty, LookupResult, Rule, StoredProperty, Verdict, if_name,
};
use crate::version::IpVersion;

/// `IPPROTO_TCP`.
pub const TCP: u8 = 6;
/// `IPPROTO_UDP`.
pub const UDP: u8 = 17;
/// `IPPROTO_SCTP`.
pub const SCTP: u8 = 132;
/// Connection state bits for established and related.
pub const ESTABLISHED_RELATED: u32 = 6;
/// Connection state bit for new.
pub const NEW: u32 = 8;
/// Connection status bit for a changed destination.
pub const STATUS_DNAT: u32 = 32;

/// Combines parts into a rule.
#[must_use]
pub fn join(parts: Vec<Vec<Expr>>) -> Rule {
    parts.into_iter().flatten().collect()
}

/// Creates a base chain.
#[must_use]
pub fn base(kind: ChainKind, point: HookPoint, priority: i32, rules: Vec<Rule>) -> Chain {
    Chain { hook: Some(Hook { kind, point, priority, device: None }), rules }
}

/// Matches `load == value`, or `load != value` with `negate`.
#[must_use]
pub fn is(load: LoadedProperty, negate: bool, value: &[u8]) -> Vec<Expr> {
    vec![Expr::Load(load, 0), Expr::Cmp { reg: 0, negate, value: value.to_vec() }]
}

/// Matches `iifname == name`.
#[must_use]
pub fn iif(name: &str) -> Vec<Expr> {
    is(LoadedProperty::IifName, false, &if_name(name))
}

/// Matches `iifname != name`.
#[must_use]
pub fn iif_not(name: &str) -> Vec<Expr> {
    is(LoadedProperty::IifName, true, &if_name(name))
}

/// Matches `oifname == name`.
#[must_use]
pub fn oif(name: &str) -> Vec<Expr> {
    is(LoadedProperty::OifName, false, &if_name(name))
}

/// Matches `oifname != name`.
#[must_use]
pub fn oif_not(name: &str) -> Vec<Expr> {
    is(LoadedProperty::OifName, true, &if_name(name))
}

/// Matches if the named set contains `load`, or does not contain it if `member` is false.
#[must_use]
pub fn in_set(load: LoadedProperty, set: &str, member: bool) -> Vec<Expr> {
    let found = if member { LookupResult::Member } else { LookupResult::NotMember };
    vec![Expr::Load(load, 0), Expr::Lookup { set: set.to_owned(), reg: 0, found }]
}

/// Matches `meta l4proto == proto`.
#[must_use]
pub fn l4proto(proto: u8) -> Vec<Expr> {
    is(LoadedProperty::L4Proto, false, &[proto])
}

/// Matches `th dport == port`.
#[must_use]
pub fn dport(port: u16) -> Vec<Expr> {
    is(LoadedProperty::ThDport, false, &port.to_be_bytes())
}

/// Matches UDP packets to a port.
#[must_use]
pub fn udp_to(port: u16) -> Vec<Expr> {
    join(vec![l4proto(UDP), dport(port)])
}

/// Matches addresses in a network.
#[must_use]
pub fn in_net(load: LoadedProperty, net: skep_types::IpNet) -> Vec<Expr> {
    let (mask, value) = match net.addr {
        IpAddr::V4(addr) => {
            let net = Ipv4Net::new(addr, net.prefix);
            (net.mask().to_be_bytes().to_vec(), net.network().addr.octets().to_vec())
        }
        IpAddr::V6(addr) => {
            let net = Ipv6Net::new(addr, net.prefix);
            (net.mask().to_be_bytes().to_vec(), net.network().addr.octets().to_vec())
        }
    };
    vec![Expr::Load(load, 0), Expr::And { reg: 0, mask }, Expr::Cmp { reg: 0, negate: false, value }]
}

/// Matches if any of the given bits is set, or if none is set with `none`.
#[must_use]
pub fn bits(load: LoadedProperty, bits: u32, none: bool) -> Vec<Expr> {
    vec![
        Expr::Load(load, 0),
        Expr::And { reg: 0, mask: bits.to_ne_bytes().to_vec() },
        Expr::Cmp { reg: 0, negate: !none, value: vec![0; 4] },
    ]
}

/// Matches `load & mask == value`.
#[must_use]
pub fn masked(load: LoadedProperty, mask: u32, value: u32) -> Vec<Expr> {
    vec![
        Expr::Load(load, 0),
        Expr::And { reg: 0, mask: mask.to_ne_bytes().to_vec() },
        Expr::Cmp { reg: 0, negate: false, value: value.to_ne_bytes().to_vec() },
    ]
}

/// Matches packets to an address of this host (`fib daddr type local`).
#[must_use]
pub fn to_local() -> Vec<Expr> {
    is(LoadedProperty::FibDaddrType, false, &2u32.to_ne_bytes())
}

/// Matches `tcp flags syn`.
#[must_use]
pub fn tcp_syn() -> Vec<Expr> {
    let mut out = l4proto(TCP);
    out.extend([
        Expr::Load(LoadedProperty::TcpFlags, 0),
        Expr::And { reg: 0, mask: vec![2] },
        Expr::Cmp { reg: 0, negate: true, value: vec![0] },
    ]);
    out
}

/// Loads the fields of a concatenated key into consecutive registers.
#[must_use]
pub fn key(loads: &[(LoadedProperty, Field)]) -> Vec<Expr> {
    let mut reg = 0u8;
    let mut out = Vec::new();
    for (load, field) in loads {
        out.push(Expr::Load(*load, reg));
        reg = reg.saturating_add(registers(&[*field]));
    }
    out
}

/// Number of registers for the given fields.
#[must_use]
pub fn registers(fields: &[Field]) -> u8 {
    fields.iter().fold(0, |sum, field| sum.saturating_add(u8::try_from(field.size().div_ceil(4)).unwrap_or(u8::MAX)))
}

/// Looks up the key at register 0 and follows the verdict.
#[must_use]
pub fn vmap(set: &str) -> Vec<Expr> {
    vec![Expr::Lookup { set: set.to_owned(), reg: 0, found: LookupResult::Verdict }]
}

/// Looks up the key at register 0 and stores the value in register 8.
#[must_use]
pub fn map(set: &str) -> Vec<Expr> {
    vec![Expr::Lookup { set: set.to_owned(), reg: 0, found: LookupResult::Value(8) }]
}

/// Changes the destination to the address (and port) that [`map`] found.
#[must_use]
pub fn dnat(version: IpVersion, with_port: bool) -> Vec<Expr> {
    let behind = match version {
        IpVersion::V4 => 9,
        IpVersion::V6 => 12,
    };
    vec![Expr::Dnat { addr: 8, port: with_port.then_some(behind) }]
}

/// Sets a property to the value that [`map`] found.
#[must_use]
pub fn store(store: StoredProperty) -> Vec<Expr> {
    vec![Expr::Store(store, 8)]
}

/// Ends the rule with a verdict.
#[must_use]
pub fn verdict(verdict: Verdict) -> Vec<Expr> {
    vec![Expr::Verdict(verdict)]
}

//! Encodes expressions of nftables rules for the kernel.

use skep_netplan::nft::{Expr, Family, LoadedProperty, LookupResult, StoredProperty};

use super::msg::Msg;
use super::nft::{family_number, verdict};

const VERDICT_REGISTER: u32 = 0;
const LINK_LAYER: u32 = 0;
const NETWORK: u32 = 1;
const TRANSPORT: u32 = 2;

/// Returns the kernel's number of one of the sixteen 32-bit registers.
fn register(reg: u8) -> u32 {
    8 + u32::from(reg)
}

/// Appends an expression by its name in the kernel.
pub(super) fn named(m: &mut Msg, name: &str, fill: impl FnOnce(&mut Msg)) {
    m.nest(1, |m| {
        m.text(1, name);
        m.nest(2, fill);
    });
}

/// Returns the ICMP code for an unreachable port, which differs in ICMPv6.
pub(super) fn unreachable_port(family: Family) -> u8 {
    if family == Family::Ip6 { 4 } else { 3 }
}

/// ICMP code for an unreachable protocol.
pub(super) const UNREACHABLE_PROTOCOL: u8 = 2;

fn unreachable(m: &mut Msg, code: u8) {
    named(m, "reject", |m| {
        m.be32(1, 0);
        m.attr(2, &[code]);
    });
}

/// Appends an expression to a rule in a table of this family.
pub(super) fn encode(m: &mut Msg, family: Family, expr: &Expr) {
    match expr {
        Expr::Load(what, reg) => load(m, *what, register(*reg)),
        Expr::Store(what, reg) => store(m, *what, register(*reg)),
        Expr::Cmp { reg, negate, value } => named(m, "cmp", |m| {
            m.be32(1, register(*reg));
            m.be32(2, u32::from(*negate));
            m.nest(3, |m| m.attr(1, value));
        }),
        Expr::And { reg, mask } => named(m, "bitwise", |m| {
            m.be32(1, register(*reg));
            m.be32(2, register(*reg));
            // A mask is as long as the loaded value, max 16 bytes.
            m.be32(3, u32::try_from(mask.len()).unwrap_or(4));
            m.nest(4, |m| m.attr(1, mask));
            m.nest(5, |m| m.attr(1, &vec![0; mask.len()]));
        }),
        Expr::Lookup { set, reg, found } => named(m, "lookup", |m| {
            m.text(1, set);
            m.be32(2, register(*reg));
            match found {
                LookupResult::Member => {}
                LookupResult::NotMember => m.be32(5, 1),
                LookupResult::Value(reg) => m.be32(3, register(*reg)),
                LookupResult::Verdict => m.be32(3, VERDICT_REGISTER),
            }
        }),
        Expr::Imm(reg, value) => named(m, "immediate", |m| {
            m.be32(1, register(*reg));
            m.nest(2, |m| m.attr(1, value));
        }),
        Expr::Hton16(reg) => named(m, "byteorder", |m| {
            m.be32(1, register(*reg));
            m.be32(2, register(*reg));
            m.be32(3, 1);
            m.be32(4, 2);
            m.be32(5, 2);
        }),
        Expr::Dnat { addr, port } => named(m, "nat", |m| {
            m.be32(1, 1);
            m.be32(2, u32::from(family_number(family)));
            m.be32(3, register(*addr));
            if let Some(port) = port {
                m.be32(5, register(*port));
            }
        }),
        Expr::Snat { addr } => named(m, "nat", |m| {
            m.be32(1, 0);
            m.be32(2, u32::from(family_number(family)));
            m.be32(3, register(*addr));
        }),
        Expr::Masquerade => named(m, "masq", |_| {}),
        Expr::NoTrack => named(m, "notrack", |_| {}),
        Expr::RejectReset => named(m, "reject", |m| m.be32(1, 1)),
        Expr::RejectPort => unreachable(m, unreachable_port(family)),
        Expr::RejectProtocol => unreachable(m, UNREACHABLE_PROTOCOL),
        Expr::Count => named(m, "counter", |m| {
            m.attr(1, &[0; 8]);
            m.attr(2, &[0; 8]);
        }),
        Expr::Verdict(v) => named(m, "immediate", |m| {
            m.be32(1, VERDICT_REGISTER);
            m.nest(2, |m| verdict(m, v));
        }),
    }
}

fn load(m: &mut Msg, what: LoadedProperty, reg: u32) {
    match what {
        LoadedProperty::Mark => meta(m, 3, reg),
        LoadedProperty::IifName => meta(m, 6, reg),
        LoadedProperty::OifName => meta(m, 7, reg),
        LoadedProperty::L4Proto => meta(m, 16, reg),
        LoadedProperty::CtState => ct(m, 0, reg),
        LoadedProperty::CtDirection => ct(m, 1, reg),
        LoadedProperty::CtStatus => ct(m, 2, reg),
        LoadedProperty::CtMark => ct(m, 3, reg),
        LoadedProperty::EtherDaddr => payload(m, LINK_LAYER, 0, 6, reg),
        LoadedProperty::EtherSaddr => payload(m, LINK_LAYER, 6, 6, reg),
        LoadedProperty::IpSaddr => payload(m, NETWORK, 12, 4, reg),
        LoadedProperty::IpDaddr => payload(m, NETWORK, 16, 4, reg),
        LoadedProperty::Ip6Saddr => payload(m, NETWORK, 8, 16, reg),
        LoadedProperty::Ip6Daddr => payload(m, NETWORK, 24, 16, reg),
        LoadedProperty::ThDport => payload(m, TRANSPORT, 2, 2, reg),
        LoadedProperty::TcpFlags => payload(m, TRANSPORT, 13, 1, reg),
        LoadedProperty::FibDaddrType => named(m, "fib", |m| {
            m.be32(1, reg);
            m.be32(2, 3);
            m.be32(3, 2);
        }),
        LoadedProperty::RtTcpMss => named(m, "rt", |m| {
            m.be32(1, reg);
            m.be32(2, 3);
        }),
        LoadedProperty::Random(modulus) => named(m, "numgen", |m| {
            m.be32(1, reg);
            m.be32(2, modulus);
            m.be32(3, 1);
        }),
    }
}

fn meta(m: &mut Msg, key: u32, reg: u32) {
    named(m, "meta", |m| {
        m.be32(1, reg);
        m.be32(2, key);
    });
}

fn ct(m: &mut Msg, key: u32, reg: u32) {
    named(m, "ct", |m| {
        m.be32(1, reg);
        m.be32(2, key);
    });
}

fn payload(m: &mut Msg, base: u32, offset: u32, len: u32, reg: u32) {
    named(m, "payload", |m| {
        m.be32(1, reg);
        m.be32(2, base);
        m.be32(3, offset);
        m.be32(4, len);
    });
}

fn store(m: &mut Msg, what: StoredProperty, reg: u32) {
    match what {
        StoredProperty::Mark => named(m, "meta", |m| {
            m.be32(2, 3);
            m.be32(3, reg);
        }),
        StoredProperty::CtMark => named(m, "ct", |m| {
            m.be32(2, 3);
            m.be32(4, reg);
        }),
        StoredProperty::CtZoneOriginal => named(m, "ct", |m| {
            m.be32(2, 17);
            m.attr(3, &[0]);
            m.be32(4, reg);
        }),
        StoredProperty::EtherDaddr => named(m, "payload", |m| {
            m.be32(2, LINK_LAYER);
            m.be32(3, 0);
            m.be32(4, 6);
            m.be32(5, reg);
        }),
        StoredProperty::TcpMss => named(m, "exthdr", |m| {
            m.attr(2, &[2]);
            m.be32(3, 2);
            m.be32(4, 2);
            m.be32(6, 1);
            m.be32(7, reg);
        }),
    }
}

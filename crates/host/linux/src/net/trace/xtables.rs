//! Evaluates the match extensions that `iptables-nft` puts into rules. Their data are the structs of `linux/netfilter/xt_*.h`.

use skep_netplan::doctor::{ConnectionState, TracedPacket};

use super::rule::{SOURCE_PORT, tcp_flags};
use crate::net::decode::{Attrs, number};
use crate::net::msg::find;

/// Returns whether an extension matches a packet; `None` if that is unknown.
pub(super) fn matches(name: &str, fields: &Attrs<'_>, packet: &TracedPacket) -> Option<bool> {
    let info = find(fields, 3)?;
    let revision = number(fields, 2)?;
    match (name, revision) {
        ("comment" | "limit", _) => Some(true),
        // The packet has no routing header.
        ("rt", _) => Some(false),
        ("udp", 0) => ports(info, *info.get(8)?, packet),
        ("tcp", 0) => {
            let &[0, mask, flags, inverted] = info.get(8..12)? else { return None };
            Some((tcp_flags(packet) & mask == flags) != (inverted & 4 != 0) && ports(info, inverted, packet)?)
        }
        ("multiport", 1) => port_list(info, packet.port?),
        ("conntrack", 2 | 3) => state(info, packet.state),
        // Only `--dst-type`, with the bits for LOCAL and UNICAST.
        ("addrtype", 1) if half(info, 0)? == 0 && half(info, 4)? == 0 => {
            Some(half(info, 2)? & if packet.to.is_empty() { 4 } else { 2 } != 0)
        }
        _ => None,
    }
}

fn half(info: &[u8], offset: usize) -> Option<u16> {
    Some(u16::from_ne_bytes(info.get(offset..offset + 2)?.try_into().ok()?))
}

/// `xt_tcp` and `xt_udp` start with the ranges of source and destination ports.
fn ports(info: &[u8], inverted: u8, packet: &TracedPacket) -> Option<bool> {
    let has = |offset: usize, port: u16| Some((half(info, offset)?..=half(info, offset + 2)?).contains(&port));
    Some(has(0, SOURCE_PORT)? != (inverted & 1 != 0) && has(4, packet.port?)? != (inverted & 2 != 0))
}

/// `xt_multiport_v1`: direction, count, 15 ports, a flag for each that starts a range, and the inversion. Only `--dports` is known.
fn port_list(info: &[u8], port: u16) -> Option<bool> {
    let &[1, count, ..] = info else { return None };
    let mut is_listed = false;
    for index in 0..usize::from(count) {
        let last = index + usize::from(*info.get(32 + index)?);
        is_listed |= (half(info, 2 + 2 * index)?..=half(info, 2 + 2 * last)?).contains(&port);
    }
    Some(is_listed != (*info.get(47)? != 0))
}

/// `xt_conntrack_mtinfo2`: the options in use, their inversions and the states follow 146 bytes of addresses and ports.
fn state(info: &[u8], state: ConnectionState) -> Option<bool> {
    /// `--ctstate`, and the mark of its alias `--state`.
    const STATE_OPTIONS: u16 = 0x2001;
    if half(info, 146)? & !STATE_OPTIONS != 0 {
        return None;
    }
    let bits = match state {
        ConnectionState::New => 8,
        ConnectionState::Translated => 8 | 128,
        ConnectionState::Established => 2,
        ConnectionState::Untracked => 256,
    };
    Some((half(info, 150)? & bits != 0) != (half(info, 148)? & 1 != 0))
}

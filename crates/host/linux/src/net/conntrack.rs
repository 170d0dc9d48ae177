//! Removes conntrack entries that lead to an old backend. A UDP flow keeps its backend until its entry is removed. So
//! does a TCP connection that was never answered: once the entry is gone, the client's next attempt can reach another
//! backend. A UDP flow that began before its port was published gets no backend for as long as its client keeps
//! sending.
//!
//! SCTP behaves like both. An established association keeps its backend, like a TCP connection. But conntrack does not
//! treat a new association from the same source port as a new entry, and many clients use a fixed port. So the entries
//! of refused and closed associations must be removed, too.

mod filter;

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;

use skep_host_api::net::FlowTarget;
use skep_types::spec::Protocol;

use super::dump::ip;
use super::msg::{ACK, DUMP, Msg, Socket, attrs, find};

const GET: u16 = (1 << 8) | 1;
const DELETE: u16 = (1 << 8) | 2;
/// Selects all address families. Each dump walks through the whole hash table of the kernel, which takes milliseconds.
const AF_UNSPEC: u8 = 0;
const TUPLE_ORIG: u16 = 1;
const TUPLE_REPLY: u16 = 2;
const STATUS: u16 = 3;
const PROTOINFO: u16 = 4;
/// `CTA_PROTOINFO_SCTP`.
const PROTOINFO_SCTP: u16 = 3;
const ID: u16 = 12;
const TCP: u8 = 6;
const UDP: u8 = 17;
const SCTP: u8 = 132;
/// `SCTP_CONNTRACK_CLOSED`.
const CLOSED: u8 = 1;
/// `IPS_SEEN_REPLY`.
const ANSWERED: u32 = 2;
/// `IPS_SRC_NAT`.
const SNAT: u32 = 16;
/// `IPS_DST_NAT`.
const DNAT: u32 = 32;

/// Protocol and port number.
type TrackedPort = (Protocol, u16);

/// Removes stale entries. Stale are UDP flows, unanswered TCP and SCTP connections and closed
/// SCTP associations whose destination was translated to one of `targets`, and untranslated UDP and SCTP flows to one
/// of the `opened` ports. For targets that are `lost`, established connections are stale, too.
pub(super) fn forget(
    socket: &mut Socket,
    targets: &[FlowTarget],
    lost: &[IpAddr],
    opened: &BTreeSet<TrackedPort>,
) -> io::Result<()> {
    let is_usual = opened.is_empty() && !targets.iter().any(|(addr, _)| lost.contains(addr));
    if is_usual && let Some(filters) = filter::for_targets(socket, targets)? {
        return filters.iter().try_for_each(|filter| filter.delete(socket));
    }
    let targets: BTreeSet<_> = targets.iter().map(|(addr, _)| addr).collect();
    for body in socket.dump(Msg::new(GET, DUMP).raw(&[AF_UNSPEC, 0, 0, 0]))? {
        let Some(family) = body.first().copied() else { continue };
        let fields = attrs(&body, 4);
        let (Some(orig), Some(reply)) = (find(&fields, TUPLE_ORIG), find(&fields, TUPLE_REPLY)) else { continue };
        let status = find(&fields, STATUS).and_then(|b| b.try_into().ok()).map_or(0, u32::from_be_bytes);
        let Some((source, proto)) = source(reply) else { continue };
        let answered = status & ANSWERED != 0;
        let loose = match proto {
            UDP => true,
            TCP => !answered,
            SCTP => !answered || find(&fields, PROTOINFO).and_then(association) == Some(CLOSED),
            _ => false,
        };
        let stale = (loose || lost.contains(&source)) && status & DNAT != 0 && targets.contains(&source);
        let nowhere = status & (SNAT | DNAT) == 0 && port(orig, proto).is_some_and(|p| opened.contains(&p));
        if !stale && !nowhere {
            continue;
        }
        let mut msg = Msg::new(DELETE, ACK).raw(&[family, 0, 0, 0]);
        msg.attr(TUPLE_ORIG | 0x8000, orig);
        if let Some(id) = find(&fields, ID) {
            msg.attr(ID, id);
        }
        match socket.request(msg) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => {}
            result => result?,
        }
    }
    Ok(())
}

fn source(tuple: &[u8]) -> Option<(IpAddr, u8)> {
    let tuple = attrs(tuple, 0);
    let addresses = attrs(find(&tuple, 1)?, 0);
    let proto = attrs(find(&tuple, 2)?, 0);
    // CTA_IP_V4_SRC, CTA_IP_V6_SRC
    let source = find(&addresses, 1).or(find(&addresses, 3)).and_then(ip)?;
    Some((source, *find(&proto, 1)?.first()?))
}

/// Returns the destination port of a tuple if flows of its protocol keep their first translation.
fn port(tuple: &[u8], proto: u8) -> Option<TrackedPort> {
    let protocol = match proto {
        UDP => Protocol::Udp,
        SCTP => Protocol::Sctp,
        _ => return None,
    };
    let tuple = attrs(tuple, 0);
    let proto = attrs(find(&tuple, 2)?, 0);
    Some((protocol, find(&proto, 3)?.try_into().ok().map(u16::from_be_bytes)?))
}

/// Returns the state of an SCTP association.
fn association(info: &[u8]) -> Option<u8> {
    let info = attrs(info, 0);
    find(&attrs(find(&info, PROTOINFO_SCTP)?, 0), 1)?.first().copied()
}

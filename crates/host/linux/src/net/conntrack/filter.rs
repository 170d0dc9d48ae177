//! Lets the kernel select the conntrack entries to delete. That skips the empty buckets of its table, whereas a dump locks each of
//! them, which takes twenty times as long.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::OnceLock;

use nix::sched::{CloneFlags, unshare};
use nix::sys::socket::SockProtocol;
use skep_host_api::net::FlowTarget;
use skep_netplan::sandbox::{SCTP_CHAIN, TABLE};
use skep_netplan::version::{IpVersion, octets};
use skep_types::spec::Protocol;

use super::{ANSWERED, DELETE, DNAT, GET, STATUS, TCP, TUPLE_ORIG, TUPLE_REPLY, UDP};
use crate::net::msg::{ACK, CREATE, Msg, Socket};
use crate::net::{decode, nft, ns};

const NEW: u16 = 1 << 8;
const TIMEOUT: u16 = 7;
const FILTER: u16 = 25;
const STATUS_MASK: u16 = 26;
/// `CTA_FILTER_REPLY_FLAGS`.
const REPLY_FIELDS: u16 = 2;
/// The flags for `CTA_IP_SRC` and `CTA_PROTO_NUM`.
const SOURCE_AND_PROTOCOL: u32 = 1 | 8;
/// `IPS_CONFIRMED`, which all entries have.
const CONFIRMED: u32 = 8;
/// Each filter visits all entries, so one dump is faster than many filters.
const MAX_FILTERS: usize = 8;

/// Selects entries by the source of their replies.
pub(super) struct Filter {
    source: IpAddr,
    protocol: u8,
    /// Bits that the status must have.
    required: u32,
    /// Bits that it must not have.
    excluded: u32,
}

impl Filter {
    pub(super) fn delete(&self, socket: &mut Socket) -> io::Result<()> {
        let mut msg = message(DELETE, 0, self.source);
        tuple(&mut msg, TUPLE_REPLY, self.source, self.protocol, [0, 0]);
        msg.nest(FILTER, |m| m.u32(REPLY_FIELDS, SOURCE_AND_PROTOCOL));
        msg.be32(STATUS, self.required);
        msg.be32(STATUS_MASK, self.required | self.excluded);
        socket.request(msg)
    }
}

/// Returns the filters for the stale flows to these targets, or `None` if they need a dump.
pub(super) fn for_targets(socket: &mut Socket, targets: &[FlowTarget]) -> io::Result<Option<Vec<Filter>>> {
    let mut filters = Vec::new();
    for (source, protocol) in targets.iter().copied() {
        let tcp = Filter { source, protocol: TCP, required: DNAT, excluded: ANSWERED };
        let udp = Filter { protocol: UDP, excluded: 0, ..tcp };
        match protocol {
            Some(Protocol::Tcp) => filters.push(tcp),
            Some(Protocol::Udp) => filters.push(udp),
            None if !may_use_sctp(socket, IpVersion::of(source))? => filters.extend([tcp, udp]),
            // No filter selects closed associations.
            None | Some(Protocol::Sctp) => return Ok(None),
        }
        if filters.len() > MAX_FILTERS || !is_supported(IpVersion::of(source)) {
            return Ok(None);
        }
    }
    Ok(Some(filters))
}

/// False if a container has sent no SCTP packet.
fn may_use_sctp(socket: &mut Socket, version: IpVersion) -> io::Result<bool> {
    Ok(decode::counts(socket, version.family(), TABLE, Some(SCTP_CHAIN))?.get(SCTP_CHAIN) != Some(&0))
}

/// True if the kernel deletes exactly the selected entries. A wrong selection would break connections, so each family is tried once.
fn is_supported(version: IpVersion) -> bool {
    static RESULTS: OnceLock<[bool; 2]> = OnceLock::new();
    let try_both = || {
        unshare(CloneFlags::CLONE_NEWNET)?;
        let mut socket = Socket::open(SockProtocol::NetlinkNetFilter)?;
        let four = [1, 2].map(|n| IpAddr::from(Ipv4Addr::from_bits(n)));
        let six = [1, 2].map(|n| IpAddr::from(Ipv6Addr::from_bits(n)));
        Ok([four, six].map(|sources| deletes_only_first(&mut socket, sources).unwrap_or(false)))
    };
    let [four, six] = *RESULTS.get_or_init(|| ns::on_thread(try_both).unwrap_or_default());
    if version == IpVersion::V4 { four } else { six }
}

fn deletes_only_first(socket: &mut Socket, sources: [IpAddr; 2]) -> io::Result<bool> {
    let entry = |kind, flags, source| {
        let mut msg = message(kind, flags, source);
        tuple(&mut msg, TUPLE_ORIG, source, UDP, [1, 2]);
        tuple(&mut msg, TUPLE_REPLY, source, UDP, [2, 1]);
        msg.be32(TIMEOUT, 60);
        msg
    };
    for source in sources {
        socket.request(entry(NEW, CREATE, source))?;
    }
    Filter { source: sources[0], protocol: UDP, required: CONFIRMED, excluded: ANSWERED }.delete(socket)?;
    Filter { source: sources[1], protocol: UDP, required: DNAT, excluded: 0 }.delete(socket)?;
    Ok(sources.map(|source| socket.request(entry(GET, 0, source)).is_ok()) == [false, true])
}

fn message(kind: u16, flags: u16, addr: IpAddr) -> Msg {
    // With version 0 in the header, a deletion ignores the family.
    Msg::new(kind, flags | ACK).raw(&[nft::family_number(IpVersion::of(addr).family()), 1, 0, 0])
}

/// Appends a tuple with the same source and destination address.
fn tuple(msg: &mut Msg, kind: u16, addr: IpAddr, protocol: u8, ports: [u16; 2]) {
    // CTA_IP_V4_SRC and CTA_IP_V4_DST, or the same for IPv6.
    let fields = if addr.is_ipv4() { [1, 2] } else { [3, 4] };
    msg.nest(kind, |m| {
        m.nest(1, |m| fields.into_iter().for_each(|field| m.attr(field, &octets(addr))));
        m.nest(2, |m| {
            m.attr(1, &[protocol]);
            m.attr(2, &ports[0].to_be_bytes());
            m.attr(3, &ports[1].to_be_bytes());
        });
    });
}

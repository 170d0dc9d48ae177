//! Reads the actual state of a namespace for comparison with the desired state.

use std::collections::{BTreeMap, BTreeSet};
use std::{fs, io};

use nix::sys::socket::SockProtocol;
use skep_netplan::drift::{ObservedNetwork, SeenLink};
use skep_netplan::state::{FdbEntry, LinkAddress, PortMode, Route, RoutingRule, Selector};
use skep_netplan::version::IpVersion;
use skep_netplan::{Instance, Mac, NetnsState};
use skep_types::IpNet;

use super::decode;
use super::dump::{ip, ipv4, is_own, kind, text};
use super::msg::{DUMP, Msg, Socket, attrs, find, word};

const GETLINK: u16 = 18;
const GETADDR: u16 = 22;
const GETROUTE: u16 = 26;
const GETNEIGH: u16 = 30;
const GETRULE: u16 = 34;
const IFF_UP: u32 = 1;
const NUD_NOARP: u16 = 0x40;
const NUD_PERMANENT: u16 = 0x80;
const RTN_UNICAST: u8 = 1;
const RTN_LOCAL: u8 = 2;
/// Routing table of the host's own addresses.
const LOCAL: u32 = 255;
const RTNH_F_ONLINK: u32 = 4;

/// Reads the kinds of objects that occur in `desired` from the calling thread's namespace.
pub(super) fn seen(desired: &NetnsState, instance: Instance) -> io::Result<ObservedNetwork> {
    // Uses its own socket, because a failed dump leaves unread answers behind.
    let mut route = Socket::open(SockProtocol::NetlinkRoute)?;
    let mut out = ObservedNetwork::default();
    let names = links(&mut route, instance, &mut out)?;
    addresses(&mut route, &names, &mut out)?;
    out.rules = rules(&mut route)?;
    neighbours(&mut route, &names, &mut out)?;
    // Only the requested tables are read: the main table of a router may have a million routes.
    route.strict()?;
    let tables: BTreeSet<u32> = desired.routes.iter().map(|r| r.table).collect();
    for version in [IpVersion::V4, IpVersion::V6] {
        for table in &tables {
            routes(&mut route, version, *table, &names, &mut out)?;
        }
    }
    for key in desired.sysctls.keys() {
        out.sysctls.extend(sysctl(key).map(|value| (key.clone(), value)));
    }
    if !desired.tables.is_empty() {
        let mut nft = Socket::open(SockProtocol::NetlinkNetFilter)?;
        out.tables = decode::tables(&mut nft, desired.tables.keys())?;
    }
    Ok(out)
}

/// Reads a file in `/proc/sys`. Missing ones are skipped, as they are when sysctls are written.
fn sysctl(key: &str) -> Option<String> {
    fs::read_to_string(format!("/proc/sys/{key}")).ok().map(|value| value.trim().to_owned())
}

/// True if the calling thread's namespace has these values, as far as the files exist.
pub(super) fn has_sysctls(desired: &BTreeMap<String, String>) -> bool {
    desired.iter().all(|(key, value)| sysctl(key).is_none_or(|found| found == *value))
}

fn links(socket: &mut Socket, instance: Instance, out: &mut ObservedNetwork) -> io::Result<BTreeMap<u32, String>> {
    let bodies = socket.dump_whole(|| Msg::new(GETLINK, DUMP).raw(&[0; 16]))?;
    let name = |body: &[u8]| find(&attrs(body, 16), 3).map(text);
    let names: BTreeMap<u32, String> = bodies.iter().filter_map(|b| Some((word(b, 4), name(b)?))).collect();
    for body in &bodies {
        let fields = attrs(body, 16);
        let Some(name) = names.get(&word(body, 4)) else { continue };
        let info = find(&fields, 18);
        let link = SeenLink {
            kind: info.map_or(skep_netplan::state::LinkKind::Given, kind),
            mtu: find(&fields, 4).map_or(0, |mtu| word(mtu, 0)),
            mac: find(&fields, 1).and_then(|b| b.try_into().ok()).map(Mac),
            master: find(&fields, 10).and_then(|index| names.get(&word(index, 0)).cloned()),
            mode: info.and_then(mode),
            up: word(body, 8) & IFF_UP != 0,
            own: is_own(&fields, name, instance),
        };
        out.links.insert(name.clone(), link);
    }
    Ok(names)
}

/// Returns how a bridge treats a port. This is the inverse of the request in `route::set`.
fn mode(info: &[u8]) -> Option<PortMode> {
    let info = attrs(info, 0);
    if find(&info, 4).map(text).as_deref() != Some("bridge") {
        return None;
    }
    let data = attrs(find(&info, 5)?, 0);
    let flag = |kind| find(&data, kind).and_then(|b| b.first().copied());
    let flags = [8, 9, 27, 30, 32, 33].map(flag);
    match flags {
        [Some(1), Some(1), Some(1), Some(1), Some(0), Some(0)] => Some(PortMode::Usual),
        [Some(1), Some(1), Some(1), Some(1), Some(0), Some(1)] => Some(PortMode::Isolated),
        [Some(0), Some(0), Some(0), Some(0), Some(1), Some(0)] => Some(PortMode::Static),
        _ => None,
    }
}

fn addresses(socket: &mut Socket, names: &BTreeMap<u32, String>, out: &mut ObservedNetwork) -> io::Result<()> {
    for version in [IpVersion::V4, IpVersion::V6] {
        for body in socket.dump_whole(|| Msg::new(GETADDR, DUMP).raw(&[family(version), 0, 0, 0, 0, 0, 0, 0]))? {
            let prefix = body.get(1).copied().unwrap_or(32);
            let fields = attrs(&body, 8);
            // IPv6 addresses have no `IFA_LOCAL`, only `IFA_ADDRESS`.
            let addr = find(&fields, 2).or(find(&fields, 1)).and_then(ip);
            if let (Some(dev), Some(addr)) = (names.get(&word(&body, 4)), addr) {
                out.addresses.insert(LinkAddress { dev: dev.clone(), net: IpNet { addr, prefix } });
            }
        }
    }
    Ok(())
}

/// Returns the kernel's number of an address family.
fn family(version: IpVersion) -> u8 {
    match version {
        IpVersion::V4 => 2,
        IpVersion::V6 => 10,
    }
}

fn routes(
    socket: &mut Socket,
    version: IpVersion,
    table: u32,
    names: &BTreeMap<u32, String>,
    out: &mut ObservedNetwork,
) -> io::Result<()> {
    let make = || {
        let mut msg = Msg::new(GETROUTE, DUMP).raw(&[family(version), 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
        msg.u32(15, table);
        msg
    };
    let bodies = match socket.dump_whole(make) {
        // The table does not exist.
        Err(e) if e.kind() == io::ErrorKind::NotFound => Vec::new(),
        other => other?,
    };
    out.routes.extend(bodies.iter().filter_map(|body| self::route(body, names)));
    Ok(())
}

/// Parses a unicast route or, in the local table, a local route.
pub(super) fn route(body: &[u8], names: &BTreeMap<u32, String>) -> Option<Route> {
    let fields = attrs(body, 12);
    let dev = find(&fields, 4).and_then(|index| names.get(&word(index, 0)))?;
    let table = find(&fields, 15).map_or(0, |b| word(b, 0));
    let everything = if body.first() == Some(&family(IpVersion::V4)) { IpVersion::V4 } else { IpVersion::V6 }.everything();
    let dest = find(&fields, 1).and_then(ip).unwrap_or(everything.addr);
    (body.get(7) == Some(if table == LOCAL { &RTN_LOCAL } else { &RTN_UNICAST })).then(|| Route {
        table,
        dest: IpNet { addr: dest, prefix: body.get(1).copied().unwrap_or(0) },
        gateway: find(&fields, 5).and_then(ip),
        dev: dev.clone(),
        onlink: word(body, 8) & RTNH_F_ONLINK != 0,
    })
}

/// Returns the routing rules of the kinds that Skep creates.
pub(super) fn rules(socket: &mut Socket) -> io::Result<BTreeSet<RoutingRule>> {
    let mut out = BTreeSet::new();
    for version in [IpVersion::V4, IpVersion::V6] {
        rules_of(socket, version, &mut out)?;
    }
    Ok(out)
}

fn rules_of(socket: &mut Socket, version: IpVersion, out: &mut BTreeSet<RoutingRule>) -> io::Result<()> {
    for body in socket.dump_whole(|| Msg::new(GETRULE, DUMP).raw(&[family(version), 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]))? {
        let fields = attrs(&body, 12);
        let number = |kind| find(&fields, kind).map(|b| word(b, 0));
        let mark = number(10).zip(number(16)).map(|(mark, mask)| Selector::Mark { mark, mask });
        let own = find(&fields, 3).map(text).as_deref() == Some("lo") && find(&fields, 22) == Some(&[17]);
        // The port is given as a range with equal ends.
        let port = find(&fields, 24).filter(|_| own).and_then(|range| range.get(..2)?.try_into().ok());
        let port = port.map(u16::from_ne_bytes).map(Selector::OwnUdp);
        if let (Some(priority), Some(of), Some(table)) = (number(6), mark.or(port), number(15)) {
            out.insert(RoutingRule { priority, version, of, table });
        }
    }
    Ok(())
}

/// True if no program has added a forwarding entry with this state.
pub(super) fn is_learned(state: u16) -> bool {
    state & (NUD_PERMANENT | NUD_NOARP) == 0
}

fn neighbours(socket: &mut Socket, names: &BTreeMap<u32, String>, out: &mut ObservedNetwork) -> io::Result<()> {
    // Bridge entries that were not learned were added by Skep.
    let mut bridged = BTreeSet::new();
    for family in [2u8, 10, 7] {
        let mut header = [0u8; 12];
        header[0] = family;
        for body in socket.dump_whole(|| Msg::new(GETNEIGH, DUMP).raw(&header))? {
            let Some(dev) = names.get(&word(&body, 4)) else { continue };
            let state = body.get(8..10).map_or(0, |b| u16::from_ne_bytes([b[0], b[1]]));
            let fields = attrs(&body, 12);
            let Some(mac) = find(&fields, 2).and_then(|b| b.try_into().ok()).map(Mac) else { continue };
            let key = (dev.clone(), mac);
            let addr = find(&fields, 1);
            match (family, addr.and_then(ipv4)) {
                (2 | 10, _) if state & NUD_PERMANENT != 0 => {
                    out.neighbours.extend(addr.and_then(ip).map(|addr| ((dev.clone(), addr), mac)));
                }
                (7, Some(dst)) if !is_learned(state) => _ = out.fdb.insert(key, FdbEntry { dst, bridged: false }),
                (7, None) if state & NUD_NOARP != 0 => _ = bridged.insert(key),
                _ => {}
            }
        }
    }
    for (key, entry) in &mut out.fdb {
        entry.bridged = bridged.contains(key);
    }
    Ok(())
}

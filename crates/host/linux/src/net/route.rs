//! Encodes links, addresses, routes, rules, neighbours and forwarding entries as rtnetlink messages.
//!
//! Each function establishes one state, and succeeds if it already exists.

use std::fs::File;
use std::io;
use std::net::IpAddr;
use std::os::fd::AsRawFd;

use nix::errno::Errno;
use skep_netplan::state::{
    ChildKind, FdbEntry, IpvlanFlag, IpvlanMode, Link, LinkAddress, LinkKind, Mac, MacvlanMode, PortMode, Route, RoutingRule,
    Selector, UNNAMED,
};
use skep_netplan::version::octets;
use skep_types::Ipv4Net;

use super::msg::{ACK, CREATE, EXCL, Msg, REPLACE, Socket};

const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const AF_BRIDGE: u8 = 7;
const NEWLINK: u16 = 16;
const DELLINK: u16 = 17;
const NEWADDR: u16 = 20;
const DELADDR: u16 = 21;
const NEWROUTE: u16 = 24;
const DELROUTE: u16 = 25;
const NEWNEIGH: u16 = 28;
const DELNEIGH: u16 = 29;
const NEWRULE: u16 = 32;
const DELRULE: u16 = 33;
const IFF_UP: u32 = 1;
const IFLA_ADDRESS: u16 = 1;
const IFLA_IFNAME: u16 = 3;
const IFLA_MTU: u16 = 4;
const IFLA_LINK: u16 = 5;
const IFLA_MASTER: u16 = 10;
const IFLA_LINKINFO: u16 = 18;
pub(super) const IFLA_GROUP: u16 = 27;
const IFLA_NET_NS_FD: u16 = 28;
const INFO_KIND: u16 = 1;
const INFO_DATA: u16 = 2;
const INFO_SLAVE_KIND: u16 = 4;
const INFO_SLAVE_DATA: u16 = 5;
const NUD_NOARP: u16 = 0x40;
const NUD_PERMANENT: u16 = 0x80;
const NTF_SELF: u8 = 2;
/// `IFA_F_NODAD`: skips duplicate address detection. Managers assign addresses, so there are no duplicates, and an
/// address could not be used until the detection ends.
const NODAD: u8 = 2;
/// Routing table of the host's own addresses.
const LOCAL: u32 = 255;
const RTN_UNICAST: u8 = 1;
const RTN_LOCAL: u8 = 2;
const NTF_MASTER: u8 = 4;

fn ifinfo(index: u32, flags: u32, change: u32) -> [u8; 16] {
    let mut out = [0; 16];
    out[4..8].copy_from_slice(&index.to_ne_bytes());
    out[8..12].copy_from_slice(&flags.to_ne_bytes());
    out[12..16].copy_from_slice(&change.to_ne_bytes());
    out
}

fn allow(result: io::Result<()>, codes: &[Errno]) -> io::Result<()> {
    match result {
        Err(e) if codes.iter().any(|code| e.raw_os_error() == Some(*code as i32)) => Ok(()),
        other => other,
    }
}

/// Creates a link. `here` is a socket in its namespace. `outside` opens one in the namespace of the parent link; for
/// a VXLAN device, it is one in the daemon's namespace, from which the device sends its packets. `group` identifies
/// the daemon that creates the link.
pub(super) fn create(
    here: &mut Socket,
    outside: impl FnOnce() -> io::Result<Socket>,
    own_ns: &File,
    peer_ns: Option<&File>,
    name: &str,
    link: &Link,
    group: u32,
) -> io::Result<()> {
    let from_outside = matches!(link.kind, LinkKind::Child { .. } | LinkKind::Vxlan { .. });
    let mut msg = Msg::new(NEWLINK, ACK | CREATE | EXCL).raw(&ifinfo(0, 0, 0));
    msg.text(IFLA_IFNAME, if from_outside { UNNAMED } else { name });
    msg.u32(IFLA_GROUP, group);
    if let Some(mtu) = link.mtu {
        msg.u32(IFLA_MTU, mtu);
    }
    if let Some(mac) = link.mac {
        msg.attr(IFLA_ADDRESS, &mac.0);
    }
    match &link.kind {
        // The module `wireguard` creates WireGuard links.
        LinkKind::Given | LinkKind::WireGuard { .. } => Ok(()),
        LinkKind::Bridge => {
            msg.nest(IFLA_LINKINFO, |m| m.text(INFO_KIND, "bridge"));
            here.request(msg)
        }
        LinkKind::Veth { peer_name, peer_mac, .. } => {
            let peer_fd = peer_ns.map(AsRawFd::as_raw_fd);
            msg.nest(IFLA_LINKINFO, |m| {
                m.text(INFO_KIND, "veth");
                m.nest(INFO_DATA, |m| {
                    m.nest(1, |m| {
                        m.push(&ifinfo(0, 0, 0));
                        m.text(IFLA_IFNAME, peer_name);
                        m.attr(IFLA_ADDRESS, &peer_mac.0);
                        if let Some(mtu) = link.mtu {
                            m.u32(IFLA_MTU, mtu);
                        }
                        if let Some(fd) = peer_fd {
                            m.attr(IFLA_NET_NS_FD, &fd.to_ne_bytes());
                        }
                    });
                });
            });
            here.request(msg)
        }
        LinkKind::Vlan { parent, id } => {
            msg.u32(IFLA_LINK, here.index(parent)?);
            msg.nest(IFLA_LINKINFO, |m| {
                m.text(INFO_KIND, "vlan");
                m.nest(INFO_DATA, |m| m.attr(1, &id.to_ne_bytes()));
            });
            here.request(msg)
        }
        LinkKind::Child { parent, kind, .. } => {
            msg.attr(IFLA_NET_NS_FD, &own_ns.as_raw_fd().to_ne_bytes());
            let mut outside = outside()?;
            msg.u32(IFLA_LINK, outside.index(parent)?);
            msg.nest(IFLA_LINKINFO, |m| child(m, *kind));
            outside.request(msg)?;
            rename(here, name)
        }
        LinkKind::Vxlan { id, local, port, answers, learns } => {
            msg.attr(IFLA_NET_NS_FD, &own_ns.as_raw_fd().to_ne_bytes());
            msg.nest(IFLA_LINKINFO, |m| {
                m.text(INFO_KIND, "vxlan");
                m.nest(INFO_DATA, |m| {
                    m.u32(1, *id);
                    m.attr(4, &local.octets());
                    m.attr(7, &[u8::from(*learns)]);
                    m.attr(11, &[u8::from(*answers)]); // "proxy"
                    m.attr(15, &port.to_be_bytes());
                });
            });
            outside()?.request(msg)?;
            rename(here, name)
        }
    }
}

/// Gives a new link its final name. Older kernels (seen on 6.1) reject a name that exists in the namespace of the
/// request, even if the link is created in another one, and the first interface of a container often has the same name
/// as one of the host.
fn rename(here: &mut Socket, name: &str) -> io::Result<()> {
    let mut msg = Msg::new(NEWLINK, ACK).raw(&ifinfo(here.index(UNNAMED)?, 0, 0));
    msg.text(IFLA_IFNAME, name);
    here.request(msg).inspect_err(|_| {
        // Report the first error.
        let _ = delete_link(here, UNNAMED);
    })
}

fn child(m: &mut Msg, kind: ChildKind) {
    match kind {
        ChildKind::Macvlan(mode) => {
            m.text(INFO_KIND, "macvlan");
            m.nest(INFO_DATA, |m| m.u32(1, macvlan(mode)));
        }
        ChildKind::Ipvlan(mode, flag) => {
            m.text(INFO_KIND, "ipvlan");
            m.nest(INFO_DATA, |m| {
                m.attr(1, &ipvlan(mode).to_ne_bytes());
                m.attr(2, &flags(flag).to_ne_bytes());
            });
        }
    }
}

/// Returns the kernel's number of a macvlan mode.
pub(super) fn macvlan(mode: MacvlanMode) -> u32 {
    match mode {
        MacvlanMode::Private => 1,
        MacvlanMode::Vepa => 2,
        MacvlanMode::Bridge => 4,
        MacvlanMode::Passthru => 8,
    }
}

/// Returns the kernel's number of an ipvlan mode.
pub(super) fn ipvlan(mode: IpvlanMode) -> u16 {
    match mode {
        IpvlanMode::L2 => 0,
        IpvlanMode::L3 => 1,
        IpvlanMode::L3s => 2,
    }
}

/// Returns the kernel's number of an ipvlan flag.
pub(super) fn flags(flag: IpvlanFlag) -> u16 {
    match flag {
        IpvlanFlag::Bridge => 0,
        IpvlanFlag::Private => 1,
        IpvlanFlag::Vepa => 2,
    }
}

/// Sets the properties that can change: MTU, bridge, port mode, and state "up". The Ethernet address is left out,
/// because setting it, even to the same value, makes the kernel delete the link's permanent neighbours.
pub(super) fn set(here: &mut Socket, name: &str, link: &Link) -> io::Result<()> {
    let index = here.index(name)?;
    let mut msg = Msg::new(NEWLINK, ACK).raw(&ifinfo(index, IFF_UP, IFF_UP));
    if let Some(mtu) = link.mtu {
        msg.u32(IFLA_MTU, mtu);
    }
    if let Some(master) = &link.master {
        msg.u32(IFLA_MASTER, here.index(master)?);
    }
    here.request(msg)?;
    if link.master.is_none() {
        return Ok(());
    }
    let is_static = link.mode == PortMode::Static;
    let mut msg = Msg::new(NEWLINK, ACK).raw(&ifinfo(index, 0, 0));
    msg.nest(IFLA_LINKINFO, |m| {
        m.text(INFO_SLAVE_KIND, "bridge");
        m.nest(INFO_SLAVE_DATA, |m| {
            learn_and_flood(m, !is_static);
            m.attr(32, &[u8::from(is_static)]); // neighbour suppression
            m.attr(33, &[u8::from(link.mode == PortMode::Isolated)]);
        });
    });
    here.request(msg)
}

/// Sets whether a port of a bridge learns addresses, and gets the frames for unknown ones and for groups.
fn learn_and_flood(port: &mut Msg, is_on: bool) {
    let value = [u8::from(is_on)];
    port.attr(8, &value); // learning
    port.attr(9, &value); // unicast flood
    port.attr(27, &value); // multicast flood
    port.attr(30, &value); // broadcast flood
}

/// Moves a link to another namespace and renames it.
pub(super) fn move_link(here: &mut Socket, name: &str, to: &File, new: &str, mac: Option<Mac>) -> io::Result<()> {
    // The kernel renames only links that are down.
    let mut msg = Msg::new(NEWLINK, ACK).raw(&ifinfo(here.index(name)?, 0, IFF_UP));
    msg.attr(IFLA_NET_NS_FD, &to.as_raw_fd().to_ne_bytes());
    msg.text(IFLA_IFNAME, new);
    if let Some(mac) = mac {
        msg.attr(IFLA_ADDRESS, &mac.0);
    }
    here.request(msg)
}

/// Cuts a link off its bridge, and gives it up: it no longer belongs to the group of this daemon's links.
///
/// The namespace at its other end may live on for seconds, with the addresses that the next container gets. The port state `disabled`
/// would not keep it from answering, because the bridge enables a port at each change of its link, including this one.
pub(super) fn abandon(here: &mut Socket, name: &str) -> io::Result<()> {
    let mut msg = Msg::new(NEWLINK, ACK).raw(&ifinfo(here.index(name)?, 0, 0));
    msg.u32(IFLA_GROUP, 0);
    msg.nest(IFLA_LINKINFO, |m| {
        m.text(INFO_SLAVE_KIND, "bridge");
        m.nest(INFO_SLAVE_DATA, |m| {
            learn_and_flood(m, false);
            m.attr(39, &[1]); // locked: from Linux 5.18 on, the link cannot send either
            m.attr(24, &[]); // flush the forwarding entries
        });
    });
    here.request(msg)
}

pub(super) fn delete_link(here: &mut Socket, name: &str) -> io::Result<()> {
    let mut msg = Msg::new(DELLINK, ACK).raw(&ifinfo(0, 0, 0));
    msg.text(IFLA_IFNAME, name);
    allow(here.request(msg), &[Errno::ENODEV])
}

pub(super) fn address(here: &mut Socket, address: &LinkAddress, add: bool) -> io::Result<()> {
    let Some(index) = index_or_gone(here, &address.dev, add)? else { return Ok(()) };
    let flags = if address.net.addr.is_ipv6() { NODAD } else { 0 };
    let mut header = [family(address.net.addr), address.net.prefix, flags, 0, 0, 0, 0, 0];
    header[4..8].copy_from_slice(&index.to_ne_bytes());
    let (kind, flags) = if add { (NEWADDR, ACK | CREATE | EXCL) } else { (DELADDR, ACK) };
    let mut msg = Msg::new(kind, flags).raw(&header);
    msg.attr(2, &octets(address.net.addr));
    msg.attr(1, &octets(address.net.addr));
    if let IpAddr::V4(addr) = address.net.addr
        && address.net.prefix < 31
    {
        msg.attr(4, &Ipv4Net::new(addr, address.net.prefix).broadcast().octets());
    }
    allow(here.request(msg), if add { &[Errno::EEXIST] } else { &[Errno::EADDRNOTAVAIL] })
}

fn family(addr: IpAddr) -> u8 {
    if addr.is_ipv4() { AF_INET } else { AF_INET6 }
}

/// Returns the index of a link. When an object is deleted, a missing link means that the object is also gone.
fn index_or_gone(here: &Socket, dev: &str, add: bool) -> io::Result<Option<u32>> {
    match here.index(dev) {
        Ok(index) => Ok(Some(index)),
        Err(e) if !add && e.raw_os_error() == Some(Errno::ENODEV as i32) => Ok(None),
        Err(e) => Err(e),
    }
}

pub(super) fn route(here: &mut Socket, route: &Route, add: bool) -> io::Result<()> {
    let Some(index) = index_or_gone(here, &route.dev, add)? else { return Ok(()) };
    let kind = if route.table == LOCAL { RTN_LOCAL } else { RTN_UNICAST };
    let scope = match route.gateway {
        Some(_) => 0,
        // IPv6 has only one scope.
        None if route.dest.addr.is_ipv6() => 0,
        None if route.table == LOCAL => 254,
        None => 253,
    };
    let mut header = [family(route.dest.addr), route.dest.prefix, 0, 0, 0, 4, scope, kind, 0, 0, 0, 0];
    let onlink = if route.onlink { 4u32 } else { 0 };
    header[8..12].copy_from_slice(&onlink.to_ne_bytes());
    // An address that exists on two links has two local routes. The second must not replace the first.
    let replace = if route.table == LOCAL { 0 } else { REPLACE };
    let (kind, flags) = if add { (NEWROUTE, ACK | CREATE | replace) } else { (DELROUTE, ACK) };
    let mut msg = Msg::new(kind, flags).raw(&header);
    if route.dest.prefix > 0 {
        msg.attr(1, &octets(route.dest.addr));
    }
    msg.u32(4, index);
    if let Some(gateway) = route.gateway {
        msg.attr(5, &octets(gateway));
    }
    msg.u32(15, route.table);
    allow(here.request(msg), if add { &[Errno::EEXIST] } else { &[Errno::ESRCH] })
}

pub(super) fn rule(here: &mut Socket, rule: &RoutingRule, add: bool) -> io::Result<()> {
    let (kind, flags) = if add { (NEWRULE, ACK | CREATE | EXCL) } else { (DELRULE, ACK) };
    let family = family(rule.version.everything().addr);
    let mut msg = Msg::new(kind, flags).raw(&[family, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0]);
    msg.u32(6, rule.priority);
    match rule.of {
        Selector::Mark { mark, mask } => {
            msg.u32(10, mark);
            msg.u32(16, mask);
        }
        Selector::OwnUdp(port) => {
            msg.text(3, "lo"); // from nowhere else: this host's own
            msg.attr(22, &[17]); // UDP
            let range = [port.to_ne_bytes(), port.to_ne_bytes()].concat();
            msg.attr(24, &range);
        }
    }
    msg.u32(15, rule.table);
    if add {
        // `protocol kernel`: systemd-networkd deletes all other rules that are not in its configuration.
        msg.attr(21, &[2]);
    }
    allow(here.request(msg), if add { &[Errno::EEXIST] } else { &[Errno::ENOENT] })
}

fn ndmsg(family: u8, index: u32, state: u16, flags: u8) -> [u8; 12] {
    let mut out = [0; 12];
    out[0] = family;
    out[4..8].copy_from_slice(&index.to_ne_bytes());
    out[8..10].copy_from_slice(&state.to_ne_bytes());
    out[10] = flags;
    out
}

pub(super) fn neighbour(here: &mut Socket, dev: &str, addr: IpAddr, mac: Option<Mac>) -> io::Result<()> {
    let Some(index) = index_or_gone(here, dev, mac.is_some())? else { return Ok(()) };
    let (kind, flags) = if mac.is_some() { (NEWNEIGH, ACK | CREATE | REPLACE) } else { (DELNEIGH, ACK) };
    let mut msg = Msg::new(kind, flags).raw(&ndmsg(family(addr), index, NUD_PERMANENT, 0));
    msg.attr(1, &octets(addr));
    if let Some(mac) = mac {
        msg.attr(2, &mac.0);
    }
    allow(here.request(msg), if mac.is_some() { &[] } else { &[Errno::ENOENT] })
}

pub(super) fn fdb(here: &mut Socket, dev: &str, mac: Mac, entry: FdbEntry, add: bool) -> io::Result<()> {
    let Some(index) = index_or_gone(here, dev, add)? else { return Ok(()) };
    let (kind, flags) = if add { (NEWNEIGH, ACK | CREATE | REPLACE) } else { (DELNEIGH, ACK) };
    let gone: &[Errno] = if add { &[] } else { &[Errno::ENOENT] };
    let mut msg = Msg::new(kind, flags).raw(&ndmsg(AF_BRIDGE, index, NUD_PERMANENT, NTF_SELF));
    msg.attr(2, &mac.0);
    msg.attr(1, &entry.dst.octets());
    allow(here.request(msg), gone)?;
    if entry.bridged {
        let mut msg = Msg::new(kind, flags).raw(&ndmsg(AF_BRIDGE, index, NUD_NOARP, NTF_MASTER));
        msg.attr(2, &mac.0);
        allow(here.request(msg), gone)?;
    }
    Ok(())
}

//! The network between the hosts, in the calling thread's namespace: its addresses and routes, probes, and the floating address.

mod floating;
mod probes;

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd, OwnedFd};

use nix::sys::socket::SockProtocol;
use rustix::net::RecvFlags;
use skep_types::Ipv4Net;
use skep_types::underlay::{HostNetwork, MAX_REPORTED};

pub use self::floating::Floating;
pub(crate) use self::floating::LABEL;
pub use self::probes::Probes;
use crate::net::dump::{ipv4, text};
use crate::net::msg::{DUMP, Msg, Socket, attrs, find, word};
use crate::runtime::made_by_engines;

const GETADDR: u16 = 22;
const AF_INET: u8 = 2;
const IFA_LOCAL: u16 = 2;
const IFA_LABEL: u16 = 3;
/// Max routes that are read. A router may have a million.
const MAX_ROUTES: usize = 4096;
/// Length of an Ethernet frame with an ARP packet.
const FRAME: usize = 42;
/// Max frames that one call reads, so that it ends while more arrive.
const MAX_FRAMES: usize = 4096;

/// An IPv4 address of the host.
struct HostAddress {
    /// Index of its link.
    link: u32,
    /// The name of its link, unless it was given another one.
    label: String,
    net: Ipv4Net,
}

fn addresses(socket: &mut Socket) -> io::Result<Vec<HostAddress>> {
    let read = |body: &Vec<u8>| {
        let fields = attrs(body, 8);
        let net = Ipv4Net::new(ipv4(find(&fields, IFA_LOCAL)?)?, *body.get(1)?);
        Some(HostAddress { link: word(body, 4), label: text(find(&fields, IFA_LABEL)?), net })
    };
    Ok(socket.dump_whole(|| Msg::new(GETADDR, DUMP).raw(&[AF_INET, 0, 0, 0, 0, 0, 0, 0]))?.iter().filter_map(read).collect())
}

/// Reads a line of `/proc/net/route`. Returns `None` for default routes and those of container engines.
fn route(line: &str) -> Option<Ipv4Net> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let number = |at: usize| u32::from_str_radix(fields.get(at)?, 16).ok();
    let prefix = u8::try_from(number(7)?.count_ones()).ok()?;
    let net = Ipv4Net::new(Ipv4Addr::from(number(1)?.to_ne_bytes()), prefix);
    (prefix > 0 && !made_by_engines(fields.first()?)).then_some(net)
}

/// True if a route of the host leads through this address.
fn is_gateway(addr: Ipv4Addr) -> io::Result<bool> {
    let hex = format!("{:08X}", u32::from_ne_bytes(addr.octets()));
    Ok(route_lines()?.any(|line| line.split_whitespace().nth(2) == Some(&hex)))
}

fn route_lines() -> io::Result<impl Iterator<Item = String>> {
    Ok(BufReader::new(File::open("/proc/thread-self/net/route")?).lines().map_while(Result::ok).take(MAX_ROUTES))
}

/// Returns the addresses and routes of the host.
///
/// # Errors
/// The failed system call.
pub fn host_network() -> io::Result<HostNetwork> {
    let is_usable = |net: &Ipv4Net| !net.addr.is_loopback() && !net.addr.is_link_local();
    let all = addresses(&mut Socket::open(SockProtocol::NetlinkRoute)?)?;
    let own = all.iter().filter(|address| !made_by_engines(&address.label)).map(|address| address.net);
    let addresses: Vec<Ipv4Net> = own.filter(is_usable).take(MAX_REPORTED).collect();
    let is_other = |net: &Ipv4Net| is_usable(net) && addresses.iter().all(|own| own.network() != *net);
    let routes = route_lines()?.filter_map(|line| route(&line)).filter(is_other).take(MAX_REPORTED).collect();
    Ok(HostNetwork { addresses, routes, ..HostNetwork::default() })
}

/// Opens a socket for the ARP frames of a link that have these four bytes at `offset`.
#[allow(unsafe_code)]
fn listen(link: &str, offset: u32, bytes: [u8; 4]) -> io::Result<OwnedFd> {
    let socket = crate::net::arp::open(link)?;
    let step = |code, jf, k| libc::sock_filter { code, jt: 0, jf, k };
    // Load the word, skip one step unless it is equal, accept the frame, drop it.
    let mut steps =
        [step(0x20, 0, offset), step(0x15, 1, u32::from_be_bytes(bytes)), step(0x06, 0, u32::MAX), step(0x06, 0, 0)];
    let program = libc::sock_fprog { len: 4, filter: steps.as_mut_ptr() };
    let len = libc::socklen_t::try_from(size_of_val(&program)).map_err(io::Error::other)?;
    // SAFETY: the program has the given length, and it and its steps outlive the call, which copies them.
    let set = unsafe {
        libc::setsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, libc::SO_ATTACH_FILTER, (&raw const program).cast(), len)
    };
    if set == 0 { Ok(socket) } else { Err(io::Error::last_os_error()) }
}

/// Returns the frames that have arrived, without waiting.
fn frames(socket: &OwnedFd) -> impl Iterator<Item = [u8; FRAME]> {
    let next = move || {
        let mut frame = [0; FRAME];
        rustix::net::recv(socket, &mut frame[..], RecvFlags::DONTWAIT).ok().map(|_length| frame)
    };
    std::iter::from_fn(next).take(MAX_FRAMES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_routes_to_other_networks_are_read() {
        let hex = |octets| format!("{:08X}", u32::from_ne_bytes(octets));
        let read = |link, to, mask| route(&format!("{link}\t{}\t00000000\t0001\t0\t0\t0\t{}\t0\t0\t0", hex(to), hex(mask)));
        assert_eq!(read("eth0", [10, 0, 0, 0], [255, 255, 0, 0]), "10.0.0.0/16".parse().ok());
        assert_eq!(read("eth0", [0; 4], [0; 4]), None);
        assert_eq!(read("docker0", [172, 17, 0, 0], [255, 255, 0, 0]), None);
        assert_eq!(route("Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask"), None);
    }
}

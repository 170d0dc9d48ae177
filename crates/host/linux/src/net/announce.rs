//! Announces the addresses of an interface to its neighbours: ARP announcements (RFC 5227) and unsolicited neighbour advertisements
//! (RFC 4861).

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use rustix::net::SendFlags;
use skep_netplan::Mac;

use super::arp;

const ETH_P_IPV6: u16 = 0x86dd;
const ICMPV6: u8 = 58;
/// All IPv6 nodes of the link, and their Ethernet address.
const ALL_NODES: (Ipv6Addr, Mac) = (Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1), Mac([0x33, 0x33, 0, 0, 0, 1]));

/// Announces addresses on a link of the calling thread's namespace.
pub(super) fn announce(dev: &str, mac: Mac, addresses: &[IpAddr]) -> io::Result<()> {
    let socket = arp::open(dev)?;
    for address in addresses {
        let frame = match address {
            IpAddr::V4(address) => of_ipv4(mac, *address),
            IpAddr::V6(address) => of_ipv6(mac, *address),
        };
        rustix::net::send(&socket, &frame, SendFlags::empty())?;
    }
    Ok(())
}

/// A request for one's own address.
fn of_ipv4(mac: Mac, address: Ipv4Addr) -> Vec<u8> {
    arp::request((mac, address), (Mac([0xff; 6]), address), 0)
}

fn of_ipv6(mac: Mac, address: Ipv6Addr) -> Vec<u8> {
    // The flag "override", the address, and the option "target link-layer address" with a length of 8 bytes.
    let mut message = vec![136, 0, 0, 0, 0x20, 0, 0, 0];
    message.extend(address.octets());
    message.extend([2, 1]);
    message.extend(mac.0);
    let length = u16::try_from(message.len()).unwrap_or(0).to_be_bytes();
    let pseudo = [&address.octets()[..], &ALL_NODES.0.octets(), &[0, 0], &length, &[0, 0, 0, ICMPV6], &message].concat();
    message[2..4].copy_from_slice(&checksum(&pseudo).to_be_bytes());
    let mut out = Vec::new();
    out.extend(ALL_NODES.1.0);
    out.extend(mac.0);
    out.extend(ETH_P_IPV6.to_be_bytes());
    // Receivers require a hop limit of 255.
    out.extend([0x60, 0, 0, 0, length[0], length[1], ICMPV6, 255]);
    out.extend(address.octets());
    out.extend(ALL_NODES.0.octets());
    out.extend(message);
    out
}

/// The checksum of IP protocols (RFC 1071) for an even number of bytes.
fn checksum(bytes: &[u8]) -> u16 {
    let sum: u32 =
        bytes.chunks(2).map(|pair| u32::from(u16::from_be_bytes([pair[0], pair.get(1).copied().unwrap_or(0)]))).sum();
    let folded = (sum & 0xffff) + (sum >> 16);
    !(((folded & 0xffff) + (folded >> 16)) as u16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn announcements_have_the_form_of_the_standards() {
        let mac = Mac([2, 0, 0, 0, 0, 7]);
        let four = of_ipv4(mac, Ipv4Addr::new(10, 0, 0, 7));
        assert_eq!((&four[..6], &four[6..12], &four[20..22]), (&[0xff; 6][..], &mac.0[..], &[0, 1][..]));
        assert_eq!((&four[28..32], &four[38..42]), (&[10, 0, 0, 7][..], &[10, 0, 0, 7][..]));
        let address: Ipv6Addr = "fd00::7".parse().unwrap();
        let six = of_ipv6(mac, address);
        assert_eq!((six.len(), &six[12..14], six[20], six[21], six[54]), (14 + 40 + 32, &[0x86, 0xdd][..], ICMPV6, 255, 136));
        // The sum over a packet with its checksum is zero.
        let pseudo = [&six[22..54], &[0, 0, 0, 32, 0, 0, 0, ICMPV6], &six[54..]].concat();
        assert_eq!(checksum(&pseudo), 0);
    }
}

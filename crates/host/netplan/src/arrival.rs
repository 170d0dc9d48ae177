//! Container addresses for connections that arrive through another arrival node of the routing mesh.
//!
//! The routing mesh preserves the client's address and port. A client may use the same source port for connections to
//! several nodes. If they all lead to one task, the kernel must change the source port of one of them, and may choose
//! another port when the connection is opened again. The task would then reject new connections for a minute
//! (`TIME_WAIT`), because the TCP timestamps (RFC 7323) of both connections are unrelated. For this reason, TCP
//! connections reach a container at a separate address for each group of arrival nodes. These addresses form a range that
//! is derived from the container's address on `docker_gwbridge`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use skep_types::IpNet;

use crate::Instance;

/// Number of address bits that distinguish arrival nodes. Nodes with the same bits share an address in each container.
/// More bits would need more map elements in large swarms.
const BITS: u8 = 5;
/// IPv4 ranges are in the reserved block (RFC 1112, 4), which no network uses.
const BLOCK: Ipv4Addr = Ipv4Addr::new(240, 0, 0, 0);
/// IPv6 ranges are in this randomly chosen block of unique local addresses (RFC 4193). Each instance has its own 64-bit prefix,
/// because the lower halves of the containers' addresses are equal.
const BLOCK6: Ipv6Addr = Ipv6Addr::new(0xfdb1, 0x7e4c, 0x93d6, 0x5ce0, 0, 0, 0, 0);

/// Mask for the bits that distinguish arrival nodes, in the last byte of their ingress and Ethernet addresses.
pub(crate) const MASK: u8 = (1 << BITS) - 1;

/// Returns the group of an arrival node.
#[must_use]
pub(crate) fn group(ingress: Ipv4Addr) -> u8 {
    let [.., last] = ingress.octets();
    last & MASK
}

/// Returns the first half of an instance's IPv6 ranges.
fn prefix6(instance: Instance) -> u128 {
    (u128::from(BLOCK6) >> 64) + u128::from(instance.number())
}

/// True if `net` is such a range, of any container of the instance. IPv4 ranges contain the subnet, which is different for each
/// instance.
#[must_use]
pub fn is_range(instance: Instance, net: IpNet) -> bool {
    match net.addr {
        IpAddr::V4(addr) => net.prefix == 32 - BITS && u32::from(addr) & u32::from(BLOCK) == u32::from(BLOCK),
        IpAddr::V6(addr) => net.prefix == 128 - BITS && u128::from(addr) >> 64 == prefix6(instance),
    }
}

/// The range that contains all these addresses of the container with the address `own`.
#[must_use]
pub(crate) fn range(instance: Instance, own: IpAddr) -> IpNet {
    match at(instance, own, 0) {
        addr @ IpAddr::V4(_) => IpNet { addr, prefix: 32 - BITS },
        addr @ IpAddr::V6(_) => IpNet { addr, prefix: 128 - BITS },
    }
}

/// The container's address for a group of arrival nodes.
#[must_use]
pub(crate) fn at(instance: Instance, own: IpAddr, group: u8) -> IpAddr {
    let group = group & MASK;
    match own {
        // Uses the lower 23 bits of the container's address: the prefix of every address pool is longer than 9 bits.
        IpAddr::V4(own) => {
            let host = (u32::from(own) << BITS) & !u32::from(BLOCK);
            Ipv4Addr::from(u32::from(BLOCK) | host | u32::from(group)).into()
        }
        IpAddr::V6(own) => {
            let host = (u128::from(own) << BITS) & u128::from(u64::MAX);
            Ipv6Addr::from((prefix6(instance) << 64) | host | u128::from(group)).into()
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use skep_types::{Ipv4Net, Ipv6Net};

    use super::*;

    const FIRST: Instance = Instance::FIRST;

    fn inside(net: IpNet, addr: IpAddr) -> bool {
        match (net.addr, addr) {
            (IpAddr::V4(net4), IpAddr::V4(addr)) => Ipv4Net::new(net4, net.prefix).contains(addr),
            (IpAddr::V6(net6), IpAddr::V6(addr)) => Ipv6Net::new(net6, net.prefix).contains(addr),
            _ => false,
        }
    }

    #[test]
    fn each_container_and_group_has_a_unique_address() {
        let own: Vec<IpAddr> = (0..200u8)
            .flat_map(|n| {
                let four = [Ipv4Addr::new(172, 18, 0, n), Ipv4Addr::new(172, 18, n, 7), Ipv4Addr::new(172, 18, 255, n)];
                let six = Ipv6Addr::new(0xfd00, 0x172, 18, 0, 0, 0, n.into(), 1);
                four.map(IpAddr::from).into_iter().chain([six.into()])
            })
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect();
        let groups = 0..=MASK;
        let all: Vec<IpAddr> = own.iter().flat_map(|own| groups.clone().map(|g| at(FIRST, *own, g))).collect();
        assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), own.len() * usize::from(MASK + 1));
        for (own, of) in own.iter().zip(all.chunks(usize::from(MASK) + 1)) {
            assert!(of.iter().all(|addr| inside(range(FIRST, *own), *addr)), "{own}: {of:?}");
            assert!(!inside(range(FIRST, *own), *own) && is_range(FIRST, range(FIRST, *own)));
        }
    }

    #[test]
    fn instances_have_separate_ranges() {
        // The first container of each daemon has the same address in its own subnet.
        let own = |subnet: u16| IpAddr::from(Ipv6Addr::new(0xfd00, subnet, 0, 0, 0, 0, 0, 2));
        let ranges: BTreeSet<IpNet> = Instance::all().map(|i| range(i, own(i.number().into()))).collect();
        assert_eq!(ranges.len(), usize::from(Instance::MAX));
        for (instance, net) in Instance::all().flat_map(|i| ranges.iter().map(move |net| (i, *net))) {
            assert_eq!(is_range(instance, net), net == range(instance, own(0)), "{instance:?} {net:?}");
        }
    }

    #[test]
    fn arrival_node_group_uses_the_last_address_bits() {
        let groups: BTreeSet<u8> = (2..34).map(|n| group(Ipv4Addr::new(10, 0, 0, n))).collect();
        assert_eq!(groups.len(), 32);
        assert_eq!(group(Ipv4Addr::new(10, 0, 0, 5)), group(Ipv4Addr::new(10, 0, 1, 37)));
    }
}

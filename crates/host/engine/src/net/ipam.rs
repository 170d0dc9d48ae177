//! Chooses subnets and addresses for local networks.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use skep_netplan::version::IpVersion;
use skep_types::net::Subnet;
use skep_types::{IpNet, Ipv4Net, Ipv6Net};

use super::{AddressPool, NetError};

/// Docker's default pools: 172.17–172.31 as /16, then 192.168.0.0/16 as /20.
fn default_pools() -> Vec<AddressPool> {
    let pool = |addr, prefix, size| AddressPool { base: Ipv4Net::new(addr, prefix).into(), size };
    let first = (17..=31).map(|n| pool(Ipv4Addr::new(172, n, 0, 0), 16, 16));
    first.chain([pool(Ipv4Addr::new(192, 168, 0, 0), 16, 20)]).collect()
}

/// Returns the next free subnet of the pools. Without an IPv6 pool, an IPv6 subnet is derived from the network's ID. `size` is
/// the requested length of the prefix, if it is not that of the pools.
pub(super) fn free_subnet(
    pools: &[AddressPool],
    version: IpVersion,
    size: Option<u8>,
    used: &[IpNet],
    id: &str,
) -> Result<IpNet, NetError> {
    let mut pools: Vec<AddressPool> = pools.iter().filter(|pool| IpVersion::of(pool.base.addr) == version).copied().collect();
    if pools.is_empty() {
        match version {
            IpVersion::V4 => pools = default_pools(),
            IpVersion::V6 => {
                let base = IpNet::from(unique_local(id));
                pools = vec![AddressPool { base, size: base.prefix }];
            }
        }
    }
    let free = pools.iter().find_map(|pool| pool.base.free_part(size.unwrap_or(pool.size), pool.base.addr, used));
    free.ok_or(NetError::PoolsFull)
}

/// Derives a unique local IPv6 subnet (RFC 4193) from a network ID, which is random.
pub(super) fn unique_local(id: &str) -> Ipv6Net {
    let drawn = id.get(..14).and_then(|digits| u64::from_str_radix(digits, 16).ok()).unwrap_or_default();
    Ipv6Net::unique_local(drawn >> 16, (drawn & 0xffff) as u16)
}

/// True for a subnet with two addresses.
fn is_pair(net: IpNet) -> bool {
    net.prefix == if net.addr.is_ipv4() { 31 } else { 127 }
}

/// True for addresses that no link can have: the IPv4 network and broadcast addresses, and the IPv6 subnet-router anycast
/// address.
fn is_special(net: IpNet, addr: IpAddr) -> bool {
    // The two addresses of a point-to-point link (RFC 3021, RFC 6164) are ordinary ones.
    !is_pair(net) && (addr == net.network().addr || addr.is_ipv4() && addr == net.last())
}

/// Checks a subnet that the user has chosen, and fills in its gateway: by default the first free address.
pub(super) fn complete(subnet: Subnet, used: &[IpNet]) -> Result<Subnet, NetError> {
    let net = subnet.net.network();
    if used.iter().any(|other| other.overlaps(&net)) {
        return Err(NetError::Overlaps);
    }
    let smallest = if net.addr.is_ipv4() { 31 } else { 127 };
    if net.prefix > smallest {
        return Err(NetError::Invalid(format!("invalid subnet {net}: too small")));
    }
    if let Some(range) = subnet.range.filter(|range| !net.covers(range)) {
        return Err(NetError::Invalid(format!("invalid network config: ip-range {range} is not in subnet {net}")));
    }
    let usual = || (1..).map_while(|n| net.nth(n)).find(|addr| subnet.auxiliary.values().all(|other| other != addr));
    let gateway = subnet.gateway.or_else(usual).filter(|gateway| net.contains(*gateway));
    let gateway = gateway.ok_or_else(|| NetError::Invalid(format!("invalid gateway for subnet {net}")))?;
    Ok(Subnet { net, gateway: Some(gateway), ..subnet })
}

/// Assigns an address with the prefix of its subnet: the requested one if it is free, or the lowest free one. `fixed` are
/// the addresses of stopped containers, which are assigned only if no other is free.
pub(super) fn address<'a>(
    subnets: &'a [Subnet],
    taken: &BTreeSet<IpAddr>,
    fixed: &BTreeSet<IpAddr>,
    requested: Option<IpAddr>,
) -> Result<(IpNet, &'a Subnet), NetError> {
    let with = |subnet: &'a Subnet, addr| (IpNet { addr, prefix: subnet.net.prefix }, subnet);
    if let Some(addr) = requested {
        let subnet = subnets.iter().find(|subnet| subnet.net.contains(addr) && !is_special(subnet.net, addr));
        let subnet = subnet.ok_or(NetError::OutsideSubnet(addr))?;
        // A container may request a reserved address.
        let is_taken = taken.contains(&addr) || subnet.gateway == Some(addr);
        return if is_taken { Err(NetError::AddressTaken) } else { Ok(with(subnet, addr)) };
    }
    let lowest = |avoided: &BTreeSet<IpAddr>| {
        let free = |subnet: &'a Subnet| {
            let is_used = |addr: &IpAddr| {
                let is_reserved = subnet.gateway == Some(*addr) || subnet.auxiliary.values().any(|other| other == addr);
                is_reserved || is_special(subnet.net, *addr) || taken.contains(addr) || avoided.contains(addr)
            };
            let range = subnet.range.unwrap_or(subnet.net);
            (0..).map_while(|n| range.nth(n)).find(|addr| !is_used(addr)).map(|addr| with(subnet, addr))
        };
        subnets.iter().find_map(free)
    };
    let all = || subnets.iter().map(|subnet| subnet.net.to_string()).collect::<Vec<_>>().join(", ");
    lowest(fixed).or_else(|| lowest(&BTreeSet::new())).ok_or_else(|| NetError::AddressesFull(all()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn net(text: &str) -> IpNet {
        text.parse().expect("valid")
    }

    fn ip(text: &str) -> IpAddr {
        text.parse().expect("valid")
    }

    /// Assigns an address in subnets with default settings.
    fn assign(subnets: &[&str], taken: &[&str], fixed: &[&str], requested: Option<&str>) -> Result<String, NetError> {
        let subnets: Vec<Subnet> = subnets.iter().map(|text| complete(Subnet::new(net(text)), &[]).expect("valid")).collect();
        let set = |texts: &[&str]| texts.iter().map(|text| ip(text)).collect();
        address(&subnets, &set(taken), &set(fixed), requested.map(ip)).map(|(net, _)| net.to_string())
    }

    #[test]
    fn ipv6_subnet_is_derived_from_the_id_and_addresses_are_the_lowest_free() {
        let id = "0123456789abcdef";
        let net6 = free_subnet(&[], IpVersion::V6, None, &[], id).expect("derived").to_string();
        assert_eq!(net6, "fd01:2345:6789:abcd::/64");
        let pool: AddressPool = "base=fd00:1::/48,size=64".parse().expect("valid");
        let next = free_subnet(&[pool], IpVersion::V6, None, &[net("fd00:1::/64")], id).expect("free");
        assert_eq!(next, net("fd00:1:0:1::/64"));
        assert_eq!(assign(&["fd00::/64"], &["fd00::2"], &[], None).expect("free"), "fd00::3/64");
        assert!(matches!(assign(&["fd00::/64"], &["fd00::2"], &[], Some("fd00::2")), Err(NetError::AddressTaken)));
        assert!(matches!(assign(&["fd00::/64"], &[], &[], Some("fd00::")), Err(NetError::OutsideSubnet(_))));
        assert!(matches!(assign(&["fd00::/126"], &["fd00::2", "fd00::3"], &[], None), Err(NetError::AddressesFull(_))));
    }

    #[test]
    fn dynamic_address_avoids_fixed_ones_of_stopped_containers() {
        assert_eq!(assign(&["10.0.0.0/29"], &[], &["10.0.0.2", "10.0.0.3"], None).expect("free"), "10.0.0.4/29");
        // A full network uses them rather than reject a container.
        let taken = ["10.0.0.4", "10.0.0.5", "10.0.0.6"];
        assert_eq!(assign(&["10.0.0.0/29"], &taken, &["10.0.0.2", "10.0.0.3"], None).expect("free"), "10.0.0.2/29");
    }

    #[test]
    fn new_subnet_avoids_used_ones() {
        let free = |pools: &[AddressPool], used: &[&str]| {
            let used: Vec<IpNet> = used.iter().map(|text| net(text)).collect();
            free_subnet(pools, IpVersion::V4, None, &used, "").map(|net| net.to_string())
        };
        let sized = |version, size, used: &[IpNet]| free_subnet(&[], version, Some(size), used, "0123456789abcdef");
        assert_eq!(sized(IpVersion::V4, 24, &[net("172.17.0.0/23")]).expect("free"), net("172.17.2.0/24"));
        assert_eq!(sized(IpVersion::V6, 120, &[]).expect("free"), net("fd01:2345:6789:abcd::/120"));
        assert!(matches!(sized(IpVersion::V4, 8, &[]), Err(NetError::PoolsFull)));
        assert_eq!(free(&[], &["172.17.0.0/16", "172.18.5.0/24"]).expect("free"), "172.19.0.0/16");
        assert_eq!(free(&[], &["172.16.0.0/12", "192.168.1.7/32"]).expect("free"), "192.168.16.0/20");
        assert!(matches!(free(&[], &["0.0.0.0/0"]), Err(NetError::PoolsFull)));
        let pool: AddressPool = "base=10.7.0.0/16,size=24".parse().expect("valid");
        assert_eq!(free(&[pool], &["10.7.0.0/23"]).expect("free"), "10.7.2.0/24");
    }

    #[test]
    fn new_address_is_the_lowest_free_of_all_subnets() {
        assert_eq!(assign(&["10.0.0.0/30"], &[], &[], None).expect("free"), "10.0.0.2/30");
        assert!(matches!(assign(&["10.0.0.0/30"], &["10.0.0.2"], &[], None), Err(NetError::AddressesFull(_))));
        assert_eq!(assign(&["10.0.0.0/31"], &[], &[], None).expect("free"), "10.0.0.0/31", "the gateway has the other address");
        let both = ["10.0.0.0/30", "10.0.9.0/24"];
        assert_eq!(assign(&both, &["10.0.0.2"], &[], None).expect("free"), "10.0.9.2/24");
        assert_eq!(assign(&both, &[], &[], Some("10.0.9.7")).expect("free"), "10.0.9.7/24");
        assert!(matches!(assign(&both, &[], &[], Some("10.0.9.1")), Err(NetError::AddressTaken)), "the gateway");
        assert!(matches!(assign(&both, &[], &[], Some("10.0.1.2")), Err(NetError::OutsideSubnet(_))));
    }

    #[test]
    fn reserved_addresses_are_assigned_only_on_request() {
        let auxiliary = [("nas".to_owned(), ip("10.0.0.1")), ("tv".to_owned(), ip("10.0.0.65"))].into();
        let requested = Subnet { range: Some(net("10.0.0.64/26")), auxiliary, ..Subnet::new(net("10.0.0.7/24")) };
        let subnet = [complete(requested, &[]).expect("valid")];
        assert_eq!((subnet[0].net, subnet[0].gateway), (net("10.0.0.0/24"), Some(ip("10.0.0.2"))));
        let none = BTreeSet::new();
        let of = |requested| address(&subnet, &none, &none, requested).map(|(net, _)| net.addr).expect("free");
        assert_eq!((of(None), of(Some(ip("10.0.0.65")))), (ip("10.0.0.64"), ip("10.0.0.65")));
        let twice = complete(Subnet::new(net("10.0.0.0/8")), &[subnet[0].net]);
        assert!(matches!(twice, Err(NetError::Overlaps)));
        let outside = Subnet { range: Some(net("10.1.0.0/24")), ..Subnet::new(net("10.0.0.0/24")) };
        assert!(matches!(complete(outside, &[]), Err(NetError::Invalid(_))));
    }
}

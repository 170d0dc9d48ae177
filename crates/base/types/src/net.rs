//! IP networks in CIDR notation, and the mapping between IPv4 and IPv6 addresses of dual-stack networks.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// An IPv4 address with a prefix length from 0 to 32. It stands for a network (`10.0.1.0/24`) or for an address in a
/// network (`10.0.1.5/24`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Ipv4Net {
    /// The address.
    pub addr: Ipv4Addr,
    /// Prefix length in bits.
    pub prefix: u8,
}

impl Ipv4Net {
    /// Creates a network. Prefix lengths above 32 are reduced to 32.
    #[must_use]
    pub fn new(addr: Ipv4Addr, prefix: u8) -> Self {
        Self { addr, prefix: prefix.min(32) }
    }

    /// Returns the netmask as a number.
    #[must_use]
    pub fn mask(&self) -> u32 {
        u32::MAX.checked_shl(32 - u32::from(self.prefix)).unwrap_or(0)
    }

    /// Returns the network address: all host bits are zero.
    #[must_use]
    pub fn network(&self) -> Self {
        Self { addr: Ipv4Addr::from(u32::from(self.addr) & self.mask()), prefix: self.prefix }
    }

    /// Returns the last address of the network.
    #[must_use]
    pub fn broadcast(&self) -> Ipv4Addr {
        Ipv4Addr::from(u32::from(self.addr) | !self.mask())
    }

    /// Returns true if the network contains `addr`.
    #[must_use]
    pub fn contains(&self, addr: Ipv4Addr) -> bool {
        u32::from(addr) & self.mask() == u32::from(self.addr) & self.mask()
    }

    /// Returns true if the two networks have an address in common.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        self.contains(other.network().addr) || other.contains(self.network().addr)
    }

    /// Returns true if the network contains all addresses of `part`.
    #[must_use]
    pub fn covers(&self, part: &Self) -> bool {
        part.prefix >= self.prefix && self.contains(part.addr)
    }

    /// Returns the address at offset `n` from the network address. `None` if it is outside of the network.
    #[must_use]
    pub fn nth(&self, n: u32) -> Option<Ipv4Addr> {
        let addr = Ipv4Addr::from(u32::from(self.network().addr).checked_add(n)?);
        self.contains(addr).then_some(addr)
    }
}

impl fmt::Display for Ipv4Net {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.addr, self.prefix)
    }
}

/// Error for a text that is not a network in CIDR notation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid CIDR address: {0}")]
pub struct InvalidNet(pub String);

/// Parses an address and a prefix length of at most `max`.
fn cidr<A: FromStr>(text: &str, max: u8) -> Result<(A, u8), InvalidNet> {
    let parts = text.split_once('/').and_then(|(addr, prefix)| Some((addr.parse().ok()?, prefix.parse().ok()?)));
    parts.filter(|(_, prefix)| *prefix <= max).ok_or_else(|| InvalidNet(text.chars().take(64).collect()))
}

impl FromStr for Ipv4Net {
    type Err = InvalidNet;
    fn from_str(text: &str) -> Result<Self, InvalidNet> {
        cidr(text, 32).map(|(addr, prefix)| Self { addr, prefix })
    }
}

/// An IPv6 address with a prefix length from 0 to 128; see [`Ipv4Net`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Ipv6Net {
    /// The address.
    pub addr: Ipv6Addr,
    /// Prefix length in bits.
    pub prefix: u8,
}

impl Ipv6Net {
    /// Creates a network. Prefix lengths above 128 are reduced to 128.
    #[must_use]
    pub fn new(addr: Ipv6Addr, prefix: u8) -> Self {
        Self { addr, prefix: prefix.min(128) }
    }

    /// Returns the netmask as a number.
    #[must_use]
    pub fn mask(&self) -> u128 {
        u128::MAX.checked_shl(128 - u32::from(self.prefix)).unwrap_or(0)
    }

    /// Returns the network address: all host bits are zero.
    #[must_use]
    pub fn network(&self) -> Self {
        Self { addr: Ipv6Addr::from(u128::from(self.addr) & self.mask()), prefix: self.prefix }
    }

    /// Returns true if the network contains `addr`.
    #[must_use]
    pub fn contains(&self, addr: Ipv6Addr) -> bool {
        u128::from(addr) & self.mask() == u128::from(self.addr) & self.mask()
    }

    /// Returns true if the two networks have an address in common.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        self.contains(other.network().addr) || other.contains(self.network().addr)
    }

    /// Returns the address at offset `n` from the network address. `None` if it is outside of the network.
    #[must_use]
    pub fn nth(&self, n: u128) -> Option<Ipv6Addr> {
        let addr = Ipv6Addr::from(u128::from(self.network().addr).checked_add(n)?);
        self.contains(addr).then_some(addr)
    }

    /// Returns a /64 network from the unique local range (RFC 4193), given a 40-bit global id and a 16-bit subnet id.
    #[must_use]
    pub fn unique_local(global: u64, subnet: u16) -> Self {
        let high = 0xfd00_0000_0000_0000 | (global & 0xff_ffff_ffff) << 16 | u64::from(subnet);
        Self { addr: Ipv6Addr::from(u128::from(high) << 64), prefix: 64 }
    }
}

impl fmt::Display for Ipv6Net {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.addr, self.prefix)
    }
}

impl FromStr for Ipv6Net {
    type Err = InvalidNet;
    fn from_str(text: &str) -> Result<Self, InvalidNet> {
        cidr(text, 128).map(|(addr, prefix)| Self { addr, prefix })
    }
}

/// An IPv4 or IPv6 address with a prefix length; see [`Ipv4Net`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct IpNet {
    /// The address.
    pub addr: IpAddr,
    /// Prefix length in bits: at most 32 for IPv4 and 128 for IPv6.
    pub prefix: u8,
}

impl From<Ipv4Net> for IpNet {
    fn from(net: Ipv4Net) -> Self {
        Self { addr: net.addr.into(), prefix: net.prefix }
    }
}

impl From<Ipv6Net> for IpNet {
    fn from(net: Ipv6Net) -> Self {
        Self { addr: net.addr.into(), prefix: net.prefix }
    }
}

/// Converts an address to a number.
fn number(addr: IpAddr) -> u128 {
    match addr {
        IpAddr::V4(addr) => u32::from(addr).into(),
        IpAddr::V6(addr) => addr.into(),
    }
}

impl IpNet {
    /// Number of bits of an address.
    fn bits(&self) -> u8 {
        if self.addr.is_ipv4() { 32 } else { 128 }
    }

    /// Returns the numbers of the first and the last address.
    fn ends(&self) -> (u128, u128) {
        let hosts = u128::MAX.checked_shr(128 - u32::from(self.bits() - self.prefix.min(self.bits()))).unwrap_or(0);
        (number(self.addr) & !hosts, number(self.addr) | hosts)
    }

    /// Converts a number to an address of the same family.
    fn address(&self, number: u128) -> Option<IpAddr> {
        match self.addr {
            IpAddr::V4(_) => Some(Ipv4Addr::from(u32::try_from(number).ok()?).into()),
            IpAddr::V6(_) => Some(Ipv6Addr::from(number).into()),
        }
    }

    /// Returns the network address: all host bits are zero.
    #[must_use]
    pub fn network(&self) -> Self {
        Self { addr: self.address(self.ends().0).unwrap_or(self.addr), prefix: self.prefix }
    }

    /// Returns the last address of the network.
    #[must_use]
    pub fn last(&self) -> IpAddr {
        self.address(self.ends().1).unwrap_or(self.addr)
    }

    /// Returns true if the network contains `addr`.
    #[must_use]
    pub fn contains(&self, addr: IpAddr) -> bool {
        let (first, last) = self.ends();
        addr.is_ipv4() == self.addr.is_ipv4() && (first..=last).contains(&number(addr))
    }

    /// Returns true if the two networks have an address in common.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        self.contains(other.network().addr) || other.contains(self.network().addr)
    }

    /// Returns true if the network contains all addresses of `part`.
    #[must_use]
    pub fn covers(&self, part: &Self) -> bool {
        part.prefix >= self.prefix && self.contains(part.addr)
    }

    /// Returns the address at offset `n` from the network address. `None` if it is outside of the network.
    #[must_use]
    pub fn nth(&self, n: u128) -> Option<IpAddr> {
        let (first, last) = self.ends();
        self.address(first.checked_add(n).filter(|number| *number <= last)?)
    }

    /// Returns the first part with the given prefix length, at or after the address `from`, that overlaps with none of
    /// the networks `used`. `None` if there is none, or if the prefix length is invalid.
    #[must_use]
    pub fn free_part(&self, prefix: u8, from: IpAddr, used: &[Self]) -> Option<Self> {
        if prefix < self.prefix || prefix > self.bits() {
            return None;
        }
        let mut part = Self { addr: from, prefix }.network();
        loop {
            if !self.covers(&part) {
                return None;
            }
            // Continues behind the network in the way, whose size does not matter for the number of steps.
            let Some(other) = used.iter().find(|other| other.overlaps(&part)) else { return Some(part) };
            let behind = other.ends().1.max(part.ends().1).checked_add(1)?;
            part.addr = self.address(behind)?;
            if part.network().addr != part.addr {
                part.addr = self.address(part.ends().1.checked_add(1)?)?;
            }
        }
    }
}

impl fmt::Display for IpNet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.addr, self.prefix)
    }
}

impl FromStr for IpNet {
    type Err = InvalidNet;
    fn from_str(text: &str) -> Result<Self, InvalidNet> {
        if text.contains(':') { text.parse::<Ipv6Net>().map(Self::from) } else { text.parse::<Ipv4Net>().map(Self::from) }
    }
}

/// A subnet of a network, of either address family.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subnet {
    /// Network address with the prefix length.
    pub net: IpNet,
    /// Gateway address. `None` in a request lets the daemon choose.
    #[serde(default)]
    pub gateway: Option<IpAddr>,
    /// Part of the subnet from which containers get their addresses. `None` means the whole subnet.
    #[serde(default)]
    pub range: Option<IpNet>,
    /// Reserved addresses (`--aux-address`) by name. Containers never get them automatically.
    #[serde(default)]
    pub auxiliary: BTreeMap<String, IpAddr>,
}

impl Subnet {
    /// Returns a subnet without further settings.
    #[must_use]
    pub fn new(net: IpNet) -> Self {
        Self { net, gateway: None, range: None, auxiliary: BTreeMap::new() }
    }
}

/// IPv6 subnet and gateway of a dual-stack network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct V6Range {
    /// IPv6 subnet. It has at least as many addresses as the IPv4 subnet.
    pub subnet: Ipv6Net,
    /// IPv6 gateway address.
    pub gateway: Ipv6Addr,
}

/// Mapping between the IPv4 and IPv6 addresses of a dual-stack network. Only IPv4 addresses are allocated; the offset of
/// each IPv6 address in its subnet follows from that of the corresponding IPv4 address. Both are therefore allocated and
/// released together, and both are unique.
///
/// The gateways always correspond to each other. The mapping swaps two addresses if necessary.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Pairing {
    /// IPv4 subnet.
    pub v4: Ipv4Net,
    /// IPv4 gateway address.
    pub gateway: Ipv4Addr,
    /// IPv6 subnet and gateway.
    pub v6: V6Range,
    /// IPv6 address that corresponds to the first address of the IPv4 subnet. `None` stands for the first one of the IPv6 subnet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first: Option<Ipv6Addr>,
}

impl Pairing {
    /// Returns the offset of an address in the IPv6 subnet.
    fn offset6(&self, addr: Ipv6Addr) -> u128 {
        u128::from(addr) & !self.v6.subnet.mask()
    }

    /// Returns the offsets of the IPv4 and the IPv6 gateway in their subnets.
    fn gateway_offsets(&self) -> (u128, u128) {
        (u128::from(u32::from(self.gateway) & !self.v4.mask()), self.offset6(self.v6.gateway))
    }

    /// Returns an offset in the IPv6 subnet that is `by` higher. The last one is followed by the first one.
    fn shifted(&self, offset: u128, by: u128) -> u128 {
        offset.wrapping_add(by) & !self.v6.subnet.mask()
    }

    fn shift(&self) -> u128 {
        self.first.map_or(0, |first| self.offset6(first))
    }

    /// Returns the IPv6 address that corresponds to an IPv4 address. `None` if the IPv4 address is outside of the
    /// subnet.
    #[must_use]
    pub fn to_v6(&self, addr: Ipv4Addr) -> Option<Ipv6Addr> {
        if !self.v4.contains(addr) {
            return None;
        }
        let offset = u128::from(u32::from(addr) & !self.v4.mask());
        let (four, six) = self.gateway_offsets();
        let usual = self.shifted(offset, self.shift());
        self.v6.subnet.nth(match usual {
            _ if offset == four => six,
            _ if usual == six => self.shifted(four, self.shift()),
            _ => usual,
        })
    }

    /// True for a host address of the IPv6 subnet that corresponds to no IPv4 address. It is never allocated automatically.
    #[must_use]
    pub fn is_unpaired(&self, addr: Ipv6Addr) -> bool {
        self.v6.subnet.contains(addr) && self.offset6(addr) != 0 && self.to_v4(addr).is_none()
    }

    /// Returns the IPv4 address that corresponds to an IPv6 address. `None` if there is none.
    #[must_use]
    pub fn to_v4(&self, addr: Ipv6Addr) -> Option<Ipv4Addr> {
        if !self.v6.subnet.contains(addr) {
            return None;
        }
        let offset = self.offset6(addr);
        let (four, six) = self.gateway_offsets();
        let back = |offset: u128| self.shifted(offset, self.shift().wrapping_neg());
        let found = match offset {
            _ if offset == six => four,
            _ if offset == self.shifted(four, self.shift()) => back(six),
            _ => back(offset),
        };
        self.v4.nth(u32::try_from(found).ok()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv4_networks_contain_their_addresses() {
        let net: Ipv4Net = "10.0.1.7/24".parse().expect("valid");
        assert_eq!(net.network().to_string(), "10.0.1.0/24");
        assert_eq!(net.broadcast().to_string(), "10.0.1.255");
        assert!(net.contains("10.0.1.200".parse().expect("valid")));
        assert!(!net.contains("10.0.2.1".parse().expect("valid")));
        assert_eq!(net.nth(256), None);
        assert!(net.overlaps(&"10.0.0.0/8".parse().expect("valid")));
        assert_eq!("0.0.0.0/0".parse::<Ipv4Net>().expect("valid").mask(), 0);
        assert!("10.0.0.0/33".parse::<Ipv4Net>().is_err());
    }

    #[test]
    fn ipv6_networks_contain_their_addresses() {
        let net: Ipv6Net = "fd00:1::7/64".parse().expect("valid");
        assert_eq!(net.network().to_string(), "fd00:1::/64");
        assert!(net.contains("fd00:1::ffff".parse().expect("valid")) && !net.contains("fd00:1:0:1::".parse().expect("valid")));
        assert_eq!(net.nth(2).map(|a| a.to_string()).as_deref(), Some("fd00:1::2"));
        assert_eq!(net.nth(1 << 64), None);
        assert!(net.overlaps(&"fd00::/8".parse().expect("valid")));
        assert!("fd00::/129".parse::<Ipv6Net>().is_err() && "10.0.0.0/8".parse::<Ipv6Net>().is_err());
        assert_eq!(Ipv6Net::unique_local(0x12_3456_789a, 0xbcde).to_string(), "fd12:3456:789a:bcde::/64");
    }

    #[test]
    fn networks_of_either_family_contain_their_addresses() {
        let net = |text: &str| text.parse::<IpNet>().expect("valid");
        let ip = |text: &str| text.parse::<IpAddr>().expect("valid");
        assert_eq!((net("10.0.1.7/24").network(), net("10.0.1.7/24").last()), (net("10.0.1.0/24"), ip("10.0.1.255")));
        assert_eq!((net("fd00::7/64").network(), net("fd00::7/126").last()), (net("fd00::/64"), ip("fd00::7")));
        assert_eq!((net("0.0.0.0/0").last(), net("::/0").last().to_string().len()), (ip("255.255.255.255"), 39));
        assert!(net("10.0.0.0/8").covers(&net("10.1.0.0/16")) && !net("10.1.0.0/16").covers(&net("10.0.0.0/8")));
        assert!(net("10.1.0.0/16").overlaps(&net("10.0.0.0/8")) && !net("::/0").overlaps(&net("10.0.0.0/8")));
        assert_eq!((net("10.0.0.0/30").nth(3), net("10.0.0.0/30").nth(4)), (Some(ip("10.0.0.3")), None));
        assert_eq!(net("255.255.255.255/32").nth(1), None);
    }

    #[test]
    fn free_part_is_the_first_that_overlaps_with_no_other_network() {
        let net = |text: &str| text.parse::<IpNet>().expect("valid");
        let free = |of: &str, prefix, used: &[&str]| {
            let used: Vec<IpNet> = used.iter().map(|text| net(text)).collect();
            net(of).free_part(prefix, net(of).addr, &used).map(|part| part.to_string())
        };
        assert_eq!(free("10.0.0.0/8", 24, &[]).as_deref(), Some("10.0.0.0/24"));
        assert_eq!(free("10.0.0.0/8", 24, &["10.0.0.0/9", "10.128.0.3/32"]).as_deref(), Some("10.128.1.0/24"));
        assert_eq!(free("10.0.0.0/8", 16, &["10.0.5.0/24"]).as_deref(), Some("10.1.0.0/16"));
        assert_eq!(free("10.0.0.0/24", 25, &["10.0.0.9/32", "10.0.0.200/32"]), None);
        assert_eq!(free("255.255.255.0/24", 24, &["255.255.255.0/24"]), None);
        assert_eq!((free("10.0.0.0/24", 16, &[]), free("10.0.0.0/24", 33, &[])), (None, None));
        assert_eq!(free("fd00::/48", 64, &["fd00::/64"]).as_deref(), Some("fd00:0:0:1::/64"));
    }

    #[test]
    fn ipv4_and_ipv6_addresses_map_to_each_other() {
        let pairing = |gateway6: &str, subnet: &str, first: &str| Pairing {
            v4: "10.0.1.0/24".parse().expect("valid"),
            gateway: Ipv4Addr::new(10, 0, 1, 1),
            v6: V6Range { subnet: subnet.parse().expect("valid"), gateway: gateway6.parse().expect("valid") },
            first: first.parse().ok(),
        };
        let shifted = pairing("fd00:1::1", "fd00:1::/64", "fd00:1::500");
        assert_eq!(shifted.to_v6(Ipv4Addr::new(10, 0, 1, 9)).map(|a| a.to_string()).as_deref(), Some("fd00:1::509"));
        let usual = pairing("fd00:1::1", "fd00:1::/64", "");
        assert_eq!(usual.to_v6(Ipv4Addr::new(10, 0, 1, 254)).map(|a| a.to_string()).as_deref(), Some("fd00:1::fe"));
        assert_eq!(usual.to_v6(Ipv4Addr::new(10, 0, 2, 3)), None);
        assert_eq!(usual.to_v4("fd00:1::100".parse().expect("valid")), None, "beyond the IPv4 subnet");
        for (gateway6, subnet, first) in [
            ("fd00:1::1", "fd00:1::/64", ""),
            ("fd00:1::7", "fd00:1::/64", ""),
            ("fd00:1::ff00", "fd00:1::/64", ""),
            ("fd00:1:0:0:8000::", "fd00:1::/64", ""),
            ("fd00:1::1", "fd00:1::/64", "fd00:1::500"),
            ("fd00:1::507", "fd00:1::/64", "fd00:1::500"),
            ("fd00:1::1", "fd00:1::/120", "fd00:1::80"),
            ("fd00:1::85", "fd00:1::/120", "fd00:1::80"),
        ] {
            let pairing = pairing(gateway6, subnet, first);
            let all: std::collections::BTreeSet<Ipv6Addr> =
                (0..256).filter_map(|n| pairing.v4.nth(n)).map(|a| pairing.to_v6(a).expect("inside")).collect();
            assert_eq!(all.len(), 256, "each address has its own counterpart");
            for addr in (0..256).filter_map(|n| pairing.v4.nth(n)) {
                assert_eq!(pairing.to_v4(pairing.to_v6(addr).expect("inside")), Some(addr));
            }
            assert_eq!(pairing.to_v6(pairing.gateway), Some(pairing.v6.gateway), "the gateways correspond");
        }
    }
}

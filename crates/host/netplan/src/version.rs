//! IP address families, and the constants that rules, sets and routes need for each.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use skep_types::IpNet;

use crate::nft::{Family, Field, LoadedProperty};

/// An IP address family.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum IpVersion {
    /// IPv4.
    V4,
    /// IPv6.
    V6,
}

impl IpVersion {
    /// Returns the family of an address.
    #[must_use]
    pub fn of(addr: IpAddr) -> Self {
        if addr.is_ipv4() { Self::V4 } else { Self::V6 }
    }

    /// nftables family.
    #[must_use]
    pub fn family(self) -> Family {
        match self {
            Self::V4 => Family::Ip,
            Self::V6 => Family::Ip6,
        }
    }

    /// Field type of addresses in sets.
    #[must_use]
    pub fn field(self) -> Field {
        match self {
            Self::V4 => Field::Ipv4,
            Self::V6 => Field::Ipv6,
        }
    }

    /// Source address of a packet.
    #[must_use]
    pub fn source(self) -> LoadedProperty {
        match self {
            Self::V4 => LoadedProperty::IpSaddr,
            Self::V6 => LoadedProperty::Ip6Saddr,
        }
    }

    /// Destination address of a packet.
    #[must_use]
    pub fn destination(self) -> LoadedProperty {
        match self {
            Self::V4 => LoadedProperty::IpDaddr,
            Self::V6 => LoadedProperty::Ip6Daddr,
        }
    }

    /// The network that contains all addresses.
    #[must_use]
    pub fn everything(self) -> IpNet {
        match self {
            Self::V4 => IpNet { addr: Ipv4Addr::UNSPECIFIED.into(), prefix: 0 },
            Self::V6 => IpNet { addr: Ipv6Addr::UNSPECIFIED.into(), prefix: 0 },
        }
    }

    /// The loopback network.
    #[must_use]
    pub fn loopback(self) -> IpNet {
        match self {
            Self::V4 => IpNet { addr: Ipv4Addr::new(127, 0, 0, 0).into(), prefix: 8 },
            Self::V6 => IpNet { addr: Ipv6Addr::LOCALHOST.into(), prefix: 128 },
        }
    }

    /// Protocol number of ICMP.
    #[must_use]
    pub fn icmp(self) -> u8 {
        match self {
            Self::V4 => 1,
            Self::V6 => 58,
        }
    }

    /// Size of the IP and TCP headers in bytes.
    #[must_use]
    pub fn tcp_headers(self) -> u32 {
        match self {
            Self::V4 => 40,
            Self::V6 => 60,
        }
    }
}

/// Encodes an address for a register.
#[must_use]
pub fn octets(addr: IpAddr) -> Vec<u8> {
    match addr {
        IpAddr::V4(a) => a.octets().to_vec(),
        IpAddr::V6(a) => a.octets().to_vec(),
    }
}

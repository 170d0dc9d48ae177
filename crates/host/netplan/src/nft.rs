//! nftables as values: tables, typed sets and maps, chains, and rules as lists of kernel expressions.
//!
//! Registers are the kernel's sixteen 32-bit registers, `0..=15`. Keys and values contain the register bytes: the
//! fields in order, each padded to four bytes. These types do not validate rules; [`rule`] has functions that create
//! valid ones.

use std::collections::BTreeMap;

pub mod delta;
pub mod rule;
pub mod words;

pub use delta::NftOp;

/// Protocol family of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Family {
    /// IPv4.
    Ip,
    /// IPv6.
    Ip6,
    /// Hooks of one network device.
    Netdev,
}

/// Type of a field in a key or value. The kernel needs only its length. `nft list ruleset` uses the type to print the
/// table, and aborts if it is wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Field {
    /// IPv4 address.
    Ipv4,
    /// IPv6 address.
    Ipv6,
    /// Ethernet address.
    Ether,
    /// Transport protocol number.
    Proto,
    /// Port in network byte order.
    Port,
    /// 32-bit number in host byte order.
    Mark,
    /// Link name, padded with zeros to 16 bytes.
    IfName,
}

impl Field {
    /// Size in bytes without padding.
    #[must_use]
    pub fn size(self) -> usize {
        match self {
            Self::Proto => 1,
            Self::Port => 2,
            Self::Ipv4 | Self::Mark => 4,
            Self::Ether => 6,
            Self::Ipv6 | Self::IfName => 16,
        }
    }
}

/// Type of the values in a map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SetData {
    /// None: a plain set.
    None,
    /// A verdict.
    Verdict,
    /// A concatenation of fields.
    Value(Vec<Field>),
}

/// Value of a set element.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Datum {
    /// None: an element of a plain set.
    None,
    /// Register bytes.
    Value(Vec<u8>),
    /// A verdict.
    Verdict(Verdict),
}

/// Elements of a set by key. Clones share their unchanged parts.
pub type Elements = imbl::OrdMap<Vec<u8>, Datum>;

/// A named set or map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Set {
    /// Fields of the key.
    pub key: Vec<Field>,
    /// Type of the values.
    pub data: SetData,
    /// Elements by key.
    pub elements: Elements,
}

impl Set {
    /// Creates an empty set or map.
    #[must_use]
    pub fn new(key: &[Field], data: SetData) -> Self {
        Self { key: key.to_vec(), data, elements: Elements::new() }
    }

    /// Returns the set with these elements.
    pub(crate) fn with(self, elements: &Elements) -> Self {
        Self { elements: elements.clone(), ..self }
    }

    /// True if both sets have the same type. Elements are ignored.
    #[must_use]
    pub fn same_type(&self, other: &Self) -> bool {
        self.key == other.key && self.data == other.data
    }
}

/// Decision about a packet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Accepts the packet and skips the rest of the chain.
    Accept,
    /// Discards the packet.
    Drop,
    /// Continues in another chain without returning.
    Goto(String),
}

/// Type of a base chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChainKind {
    /// Filters and marks packets.
    Filter,
    /// Translates addresses. Only the first packet of a connection passes through these chains.
    Nat,
}

/// Point in packet processing where a base chain runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HookPoint {
    /// Before routing.
    Prerouting,
    /// Packets to this host.
    Input,
    /// Forwarded packets.
    Forward,
    /// Packets from this host.
    Output,
    /// After routing.
    Postrouting,
    /// Packets leaving a device (family netdev).
    Egress,
}

/// Hook of a base chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hook {
    /// Chain type.
    pub kind: ChainKind,
    /// Hook point.
    pub point: HookPoint,
    /// Priority among the chains of the same hook; the lowest runs first.
    pub priority: i32,
    /// Device of a netdev chain.
    pub device: Option<String>,
}

/// A chain. The policy of a base chain is accept.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Chain {
    /// Hook; `None` for a chain that is reached only through verdicts.
    pub hook: Option<Hook>,
    /// Rules in order.
    pub rules: Vec<Rule>,
}

/// A rule.
pub type Rule = Vec<Expr>;

/// A table: named sets and chains.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Table {
    /// Sets and maps by name.
    pub sets: BTreeMap<String, Set>,
    /// Chains by name.
    pub chains: BTreeMap<String, Chain>,
    /// True if other programs may add rules. A shared table is created if it is missing, and its contents are never
    /// changed.
    pub shared: bool,
}

/// Packet or connection property that an expression loads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoadedProperty {
    /// Name of the incoming link, 16 bytes.
    IifName,
    /// Name of the outgoing link, 16 bytes.
    OifName,
    /// Transport protocol, 1 byte.
    L4Proto,
    /// Packet mark.
    Mark,
    /// Connection state bits.
    CtState,
    /// Connection direction, 1 byte: 0 original, 1 reply.
    CtDirection,
    /// Connection status bits.
    CtStatus,
    /// Connection mark.
    CtMark,
    /// Source Ethernet address.
    EtherSaddr,
    /// Destination Ethernet address.
    EtherDaddr,
    /// IPv4 source.
    IpSaddr,
    /// IPv4 destination.
    IpDaddr,
    /// IPv6 source, 16 bytes.
    Ip6Saddr,
    /// IPv6 destination, 16 bytes.
    Ip6Daddr,
    /// Destination port.
    ThDport,
    /// Flags byte of a TCP header.
    TcpFlags,
    /// Type of the destination address (2: an address of this host).
    FibDaddrType,
    /// Maximum TCP segment size for the route, 2 bytes in host byte order.
    RtTcpMss,
    /// Random number below the given limit.
    Random(u32),
}

/// Property that an expression sets from a register.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoredProperty {
    /// Packet mark.
    Mark,
    /// Connection mark.
    CtMark,
    /// Conntrack zone of the original direction.
    CtZoneOriginal,
    /// Destination Ethernet address.
    EtherDaddr,
    /// Maximum segment size in the TCP header.
    TcpMss,
}

/// Result of a set lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LookupResult {
    /// Continues the rule if the set contains the key.
    Member,
    /// Continues the rule if the set does not contain the key.
    NotMember,
    /// Stores the value in a register. Ends the rule if the key is missing.
    Value(u8),
    /// Follows the verdict. Ends the rule if the key is missing.
    Verdict,
}

/// An expression in a rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Expr {
    /// Loads a property into a register.
    Load(LoadedProperty, u8),
    /// Continues if the register contains the given value, or a different one with `negate`.
    Cmp {
        /// Register.
        reg: u8,
        /// Inverts the comparison.
        negate: bool,
        /// Value to compare with.
        value: Vec<u8>,
    },
    /// Masks a register.
    And {
        /// Register.
        reg: u8,
        /// Mask; its length is the number of masked bytes.
        mask: Vec<u8>,
    },
    /// Looks up a key in a set.
    Lookup {
        /// Name of the set.
        set: String,
        /// First register of the key.
        reg: u8,
        /// Action for the result.
        found: LookupResult,
    },
    /// Loads a constant into a register.
    Imm(u8, Vec<u8>),
    /// Converts the 16-bit value in a register to network byte order.
    Hton16(u8),
    /// Sets a property from a register.
    Store(StoredProperty, u8),
    /// Changes the destination to the address and port in registers.
    Dnat {
        /// Register of the address.
        addr: u8,
        /// Register of the port.
        port: Option<u8>,
    },
    /// Changes the source to the address in a register.
    Snat {
        /// Register of the address.
        addr: u8,
    },
    /// Changes the source address to that of the outgoing link.
    Masquerade,
    /// Excludes the packet from connection tracking. Valid only in chains that run before it.
    NoTrack,
    /// Rejects with a TCP reset.
    RejectReset,
    /// Rejects with ICMP port unreachable.
    RejectPort,
    /// Rejects with ICMP protocol unreachable (IPv4 only).
    RejectProtocol,
    /// Counts the packet. The count is not part of the state, and starts again when the rule is replaced.
    Count,
    /// Ends the rule with a verdict.
    Verdict(Verdict),
}

/// Concatenates the fields of a key or value. If there are several, each one is padded to four bytes.
#[must_use]
pub fn bytes(fields: &[&[u8]]) -> Vec<u8> {
    if let [one] = fields {
        return one.to_vec();
    }
    let mut out = Vec::new();
    for field in fields {
        out.extend_from_slice(field);
        out.resize(out.len().next_multiple_of(4), 0);
    }
    out
}

/// Encodes a link name for a register.
#[must_use]
pub fn if_name(name: &str) -> Vec<u8> {
    let mut out = name.as_bytes().to_vec();
    out.resize(16, 0);
    out
}

//! Evaluates one rule of nftables for a traced packet. The numbers are those of `linux/netfilter/nf_tables.h`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use skep_netplan::doctor::{ConnectionState, TracedPacket};
use skep_netplan::nft::rule::{SCTP, TCP, UDP};
use skep_netplan::version::{IpVersion, octets};
use skep_types::spec::Protocol;

use super::xtables;
use crate::net::decode::{Attrs, expressions, number, register, value};
use crate::net::dump::text;
use crate::net::msg::{attrs, find};

/// Source port of all traced packets: one of those that Linux gives to clients.
pub(super) const SOURCE_PORT: u16 = 50_000;
/// Bytes in all registers together.
const REGISTERS: usize = 64;
/// Bytes in the name of a link.
const LINK_NAME: usize = 16;

/// The verdict of a rule.
#[derive(Clone)]
pub(super) enum RuleAction {
    Accept,
    Drop,
    Return,
    Jump(String),
    Goto(String),
}

impl RuleAction {
    /// Reads a data attribute. `None` for values and for `continue`.
    fn read(data: &[u8]) -> Option<Self> {
        let verdict = attrs(find(&attrs(data, 0), 2)?, 0);
        let chain = find(&verdict, 2).map(text);
        match number(&verdict, 1)?.cast_signed() {
            0 => Some(Self::Drop),
            1 => Some(Self::Accept),
            -3 => chain.map(Self::Jump),
            -4 => chain.map(Self::Goto),
            -5 => Some(Self::Return),
            _ => None,
        }
    }
}

pub(super) struct SetElement {
    key: Vec<u8>,
    /// The key is the first one after an interval.
    is_end: bool,
    action: Option<RuleAction>,
}

impl SetElement {
    pub(super) fn read(element: &[u8]) -> Option<Self> {
        let fields = attrs(element, 0);
        let action = find(&fields, 2).and_then(RuleAction::read);
        Some(Self { key: value(find(&fields, 1)?)?, is_end: is_flagged(&fields, 3), action })
    }
}

pub(super) struct TracedSet {
    pub(super) has_intervals: bool,
    pub(super) elements: Vec<SetElement>,
}

impl TracedSet {
    fn get(&self, key: &[u8]) -> Option<&SetElement> {
        if !self.has_intervals {
            return self.elements.iter().find(|element| element.key == key);
        }
        // An interval may start where another one ends.
        let below = self.elements.iter().filter(|element| element.key.as_slice() <= key);
        below.max_by_key(|element| (&element.key, !element.is_end)).filter(|element| !element.is_end)
    }
}

/// True if the lowest bit of an attribute is set.
fn is_flagged(fields: &Attrs<'_>, attribute: u16) -> bool {
    number(fields, attribute).is_some_and(|flags| flags & 1 != 0)
}

/// The bytes of the registers, as far as they are known.
struct Registers([Option<u8>; REGISTERS]);

impl Registers {
    fn offset(fields: &Attrs<'_>, attribute: u16) -> Option<usize> {
        Some(usize::from(register(number(fields, attribute)?)?) * 4)
    }

    /// Reads the register that an attribute names.
    fn read(&self, fields: &Attrs<'_>, attribute: u16, length: usize) -> Option<Vec<u8>> {
        self.0.get(Self::offset(fields, attribute)?..)?.get(..length)?.iter().copied().collect()
    }

    /// Writes the register that an attribute names. Later registers become unknown: rules fill them in ascending order.
    fn write(&mut self, fields: &Attrs<'_>, attribute: u16, bytes: Option<Vec<u8>>) {
        let Some(offset) = Self::offset(fields, attribute) else { return };
        let mut bytes = bytes.unwrap_or_default();
        bytes.resize(bytes.len().next_multiple_of(4), 0);
        for (index, byte) in self.0.iter_mut().skip(offset).enumerate() {
            *byte = bytes.get(index).copied();
        }
    }

    fn compare(&self, fields: &Attrs<'_>) -> Option<bool> {
        let other = value(find(fields, 3)?)?;
        let order = self.read(fields, 1, other.len())?.cmp(&other);
        let results = [order.is_eq(), order.is_ne(), order.is_lt(), order.is_le(), order.is_gt(), order.is_ge()];
        results.get(number(fields, 2)? as usize).copied()
    }

    fn in_range(&self, fields: &Attrs<'_>) -> Option<bool> {
        let range = value(find(fields, 3)?)?..=value(find(fields, 4)?)?;
        Some(range.contains(&self.read(fields, 1, range.start().len())?) != is_flagged(fields, 2))
    }

    fn masked(&self, fields: &Attrs<'_>) -> Option<Vec<u8>> {
        let (mask, xor) = (value(find(fields, 4)?)?, value(find(fields, 5)?)?);
        let bytes = self.read(fields, 1, mask.len())?;
        Some(bytes.iter().zip(mask).zip(xor).map(|((byte, mask), xor)| (byte & mask) ^ xor).collect())
    }
}

/// Everything that a rule can refer to.
pub(super) struct RuleInput<'a> {
    pub(super) packet: &'a TracedPacket,
    /// Indexes of the packet's incoming and outgoing links.
    pub(super) indexes: [u32; 2],
    pub(super) sets: &'a BTreeMap<String, TracedSet>,
}

impl RuleInput<'_> {
    /// Returns the verdict of a rule that may match, and whether it certainly does.
    pub(super) fn evaluate(&self, rule: &[u8]) -> Option<(RuleAction, bool)> {
        let mut registers = Registers([None; REGISTERS]);
        let mut is_certain = true;
        for (name, data) in expressions(&attrs(rule, 4)) {
            let fields = attrs(data, 0);
            let extension = || find(&fields, 1).map(text).unwrap_or_default();
            let mut matches = Some(true);
            match name.as_str() {
                "counter" | "log" => {}
                "meta" => registers.write(&fields, 1, self.meta(&fields)),
                "ct" => registers.write(&fields, 1, self.connection(&fields)),
                "payload" => registers.write(&fields, 1, self.payload(&fields)),
                "bitwise" => registers.write(&fields, 2, registers.masked(&fields)),
                "cmp" => matches = registers.compare(&fields),
                "range" => matches = registers.in_range(&fields),
                // A single packet is below every limit.
                "limit" => matches = Some(!is_flagged(&fields, 5)),
                "match" => matches = xtables::matches(&extension(), &fields, self.packet),
                "reject" => return Some((RuleAction::Drop, is_certain)),
                "target" if extension() == "REJECT" => return Some((RuleAction::Drop, is_certain)),
                "immediate" if number(&fields, 1) == Some(0) => {
                    return Some((RuleAction::read(find(&fields, 2)?)?, is_certain));
                }
                "immediate" => registers.write(&fields, 1, find(&fields, 2).and_then(value)),
                "lookup" if number(&fields, 3) == Some(0) => {
                    // With an unknown key, a map of verdicts may have any result.
                    let Some(found) = self.look_up(&fields, &registers) else { return Some((RuleAction::Accept, false)) };
                    return Some((found?.action.clone()?, is_certain));
                }
                "lookup" => {
                    matches = self.look_up(&fields, &registers).map(|found| found.is_some() != is_flagged(&fields, 5));
                    registers.write(&fields, 3, None);
                }
                _ => {
                    registers.0.fill(None);
                    matches = None;
                }
            }
            if matches == Some(false) {
                return None;
            }
            is_certain &= matches.is_some();
        }
        None
    }

    /// Searches a set. `None` if the set or the key is unknown.
    fn look_up(&self, fields: &Attrs<'_>, registers: &Registers) -> Option<Option<&SetElement>> {
        let set = self.sets.get(&text(find(fields, 1)?))?;
        let length = set.elements.first().map_or(0, |element| element.key.len());
        Some(set.get(&registers.read(fields, 2, length)?))
    }

    fn protocol(&self) -> Vec<u8> {
        vec![match self.packet.protocol {
            Protocol::Tcp => TCP,
            Protocol::Udp => UDP,
            Protocol::Sctp => SCTP,
        }]
    }

    fn meta(&self, fields: &Attrs<'_>) -> Option<Vec<u8>> {
        let link = |name: &str| name.bytes().chain(std::iter::repeat(0)).take(LINK_NAME).collect();
        let is_ipv4 = self.packet.version == IpVersion::V4;
        Some(match number(fields, 2)? {
            1 => if is_ipv4 { 0x0800_u16 } else { 0x86dd }.to_be_bytes().into(), // protocol
            4 => self.indexes[0].to_ne_bytes().into(),                           // iif
            5 => self.indexes[1].to_ne_bytes().into(),                           // oif
            6 => link(&self.packet.from),                                        // iifname
            7 => link(&self.packet.to),                                          // oifname
            15 => vec![if is_ipv4 { 2 } else { 10 }],                            // nfproto
            16 => self.protocol(),                                               // l4proto
            19 => vec![0],                                                       // pkttype host
            _ => return None,
        })
    }

    fn connection(&self, fields: &Attrs<'_>) -> Option<Vec<u8>> {
        let (state, status): (u32, u32) = match self.packet.state {
            ConnectionState::New => (8, 0),
            ConnectionState::Translated => (8, 32),
            ConnectionState::Established => (2, 14),
            ConnectionState::Untracked => (64, 0),
        };
        match number(fields, 2)? {
            0 => Some(state.to_ne_bytes().into()),
            2 => Some(status.to_ne_bytes().into()),
            _ => None,
        }
    }

    fn payload(&self, fields: &Attrs<'_>) -> Option<Vec<u8>> {
        let packet = self.packet;
        let address = |address: Option<IpAddr>| address.map(octets);
        // Header (1 for IP, 2 for the transport protocol) and offset.
        let bytes = match (number(fields, 2)?, number(fields, 3)?, packet.version) {
            (1, 9, IpVersion::V4) | (1, 6, IpVersion::V6) => self.protocol(),
            (1, 12, IpVersion::V4) | (1, 8, IpVersion::V6) => address(packet.source)?,
            (1, 16, IpVersion::V4) | (1, 24, IpVersion::V6) => address(packet.destination)?,
            // A rule may load both ports at once.
            (2, 0, _) => [SOURCE_PORT].into_iter().chain(packet.port).flat_map(u16::to_be_bytes).collect(),
            (2, 2, _) => packet.port?.to_be_bytes().into(),
            (2, 13, _) => vec![tcp_flags(packet)],
            _ => return None,
        };
        bytes.get(..number(fields, 4)? as usize).map(<[u8]>::to_vec)
    }
}

/// Returns ACK for a reply, and otherwise SYN.
pub(super) fn tcp_flags(packet: &TracedPacket) -> u8 {
    if packet.state == ConnectionState::Established { 0x10 } else { 0x02 }
}

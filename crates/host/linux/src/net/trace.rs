//! Traces packets through the filter chains of other programs. It only reads the rules: nothing is sent or changed.
//!
//! A rule may depend on something that is not known, such as the client's address. So each packet is traced twice: once without
//! such rules, and once with those of them that are in its favour. Tables of `iptables-legacy` are not visible here.

mod rule;
mod xtables;

use std::collections::BTreeMap;
use std::io;

use nix::sys::socket::SockProtocol;
use skep_netplan::doctor::{FilteredTraffic, FirewallProgram, Obstacle, TracedPacket};
use skep_netplan::host::USER_TABLE;
use skep_netplan::version::IpVersion;

use super::decode::{GETCHAIN, GETRULE, GETSET, GETSETELEM, number};
use super::dump::text;
use super::features::{FamilyHeader, base};
use super::msg::{DUMP, Msg, Socket, attrs, find};
use super::nft::SUBSYSTEM;
use rule::{RuleAction, RuleInput, SetElement, TracedSet};

/// Max depth of jumps, as in the kernel.
const MAX_DEPTH: usize = 16;
/// `NFT_SET_INTERVAL`.
const SET_OF_INTERVALS: u32 = 0x4;
/// `NFT_SET_CONCAT`: intervals in several fields.
const SET_OF_FIELDS: u32 = 0x80;

/// Returns the chains that drop each packet in the calling thread's namespace.
pub(super) fn obstacles(packets: &[TracedPacket]) -> io::Result<Vec<Vec<Obstacle>>> {
    let mut socket = Socket::open(SockProtocol::NetlinkNetFilter)?;
    let links = Socket::open(SockProtocol::NetlinkRoute)?;
    let mut out = vec![Vec::new(); packets.len()];
    let chains = socket.dump_whole(|| request(GETCHAIN, 0, &[]))?;
    for (family, chain) in chains.iter().filter_map(|body| base(body)).filter(|(_, chain)| chain.table != USER_TABLE) {
        let table = TracedTable::read(&mut socket, &chain, &chains)?;
        let names: Vec<&str> = table.chains.keys().map(String::as_str).collect();
        let program = FirewallProgram::of(family, &chain.table, &chain.name, &names);
        for (packet, found) in packets.iter().zip(&mut out) {
            let other_family = if packet.version == IpVersion::V4 { "ip6" } else { "ip" };
            if family == other_family || packet.to.is_empty() != (chain.traffic == FilteredTraffic::Input) {
                continue;
            }
            // No rule has the index of a link that does not exist yet.
            let indexes = [&packet.from, &packet.to].map(|link| links.index(link).unwrap_or_default());
            let input = RuleInput { packet, indexes, sets: &table.sets };
            let run =
                |is_hopeful| Trace { table: &table, input: &input, is_hopeful, known: BTreeMap::new() }.chain(&chain.name, 0);
            let passes = |ends: &ChainEnds| ends.accepts || ends.returns && !chain.drops;
            let usual = run(false);
            if !passes(&usual) {
                found.push(Obstacle {
                    program,
                    table: format!("{family} {}", chain.table),
                    chain: chain.name.clone(),
                    names_port: usual.dropped_by.as_ref().is_some_and(|rule| rule.names_port),
                    rule_in: usual.dropped_by.map(|rule| rule.chain),
                    is_certain: !passes(&run(true)),
                });
            }
        }
    }
    Ok(out)
}

/// Returns the request for a list. `names` select a table, and an object in it.
fn request(kind: u16, family: u8, names: &[&str]) -> Msg {
    let mut msg = Msg::new((SUBSYSTEM << 8) | kind, DUMP).raw(&[family, 0, 0, 0]);
    (1..).zip(names).for_each(|(attribute, name)| msg.text(attribute, name));
    msg
}

/// Returns a text attribute of a message.
fn name(body: &[u8], attribute: u16) -> String {
    find(&attrs(body, 4), attribute).map(text).unwrap_or_default()
}

/// A table of another program.
#[derive(Default)]
struct TracedTable {
    /// The messages with the rules of each chain.
    chains: BTreeMap<String, Vec<Vec<u8>>>,
    sets: BTreeMap<String, TracedSet>,
}

impl TracedTable {
    /// Reads the table of a base chain. `chains` are the messages for the chains of all tables.
    fn read(socket: &mut Socket, base: &FamilyHeader, chains: &[Vec<u8>]) -> io::Result<Self> {
        let mut table = Self::default();
        let own = chains.iter().filter(|body| body.first() == Some(&base.family) && name(body, 1) == base.table);
        table.chains.extend(own.map(|body| (name(body, 3), Vec::new())));
        for rule in socket.dump_whole(|| request(GETRULE, base.family, &[&base.table]))? {
            table.chains.entry(name(&rule, 2)).or_default().push(rule);
        }
        for set in socket.dump_whole(|| request(GETSET, base.family, &[&base.table]))? {
            let flags = number(&attrs(&set, 4), 3).unwrap_or_default();
            if flags & SET_OF_FIELDS != 0 {
                continue;
            }
            let set = name(&set, 2);
            let mut elements = Vec::new();
            for body in socket.dump_whole(|| request(GETSETELEM, base.family, &[&base.table, &set]))? {
                let list = attrs(find(&attrs(&body, 4), 3).unwrap_or_default(), 0);
                elements.extend(list.iter().filter_map(|(_, element)| SetElement::read(element)));
            }
            table.sets.insert(set, TracedSet { has_intervals: flags & SET_OF_INTERVALS != 0, elements });
        }
        Ok(table)
    }
}

/// The ways in which a packet may leave a chain.
#[derive(Clone, Default)]
struct ChainEnds {
    accepts: bool,
    returns: bool,
    dropped_by: Option<DroppingRule>,
}

/// A rule that drops a packet.
#[derive(Clone)]
struct DroppingRule {
    chain: String,
    /// See [`Obstacle::names_port`].
    names_port: bool,
}

/// The way of one packet through a table.
struct Trace<'a> {
    table: &'a TracedTable,
    input: &'a RuleInput<'a>,
    /// Follows both branches of rules that may match. Otherwise they are skipped.
    is_hopeful: bool,
    /// Results of chains, so that each is evaluated once.
    known: BTreeMap<String, ChainEnds>,
}

impl Trace<'_> {
    fn chain(&mut self, name: &str, depth: usize) -> ChainEnds {
        if let Some(ends) = self.known.get(name) {
            return ends.clone();
        }
        let ends = if depth > MAX_DEPTH { ChainEnds::default() } else { self.rules(name, depth) };
        self.known.insert(name.to_owned(), ends.clone());
        ends
    }

    /// True if a rule that drops the packet would let it pass with port 0, which no one denies on purpose.
    fn names_port(&self, rule: &[u8]) -> bool {
        let packet = &TracedPacket { port: Some(0), ..self.input.packet.clone() };
        RuleInput { packet, ..*self.input }.evaluate(rule).is_none()
    }

    fn rules(&mut self, name: &str, depth: usize) -> ChainEnds {
        let mut ends = ChainEnds::default();
        for rule in self.table.chains.get(name).into_iter().flatten() {
            let Some((action, is_certain)) = self.input.evaluate(rule) else { continue };
            if !is_certain && !self.is_hopeful {
                continue;
            }
            let mut continues = !is_certain;
            match &action {
                RuleAction::Accept => ends.accepts = true,
                RuleAction::Return => ends.returns = true,
                RuleAction::Drop => {
                    ends.dropped_by = Some(DroppingRule { chain: name.to_owned(), names_port: self.names_port(rule) })
                }
                RuleAction::Jump(target) | RuleAction::Goto(target) => {
                    let inner = self.chain(target, depth + 1);
                    ends.accepts |= inner.accepts;
                    ends.dropped_by = inner.dropped_by;
                    if matches!(action, RuleAction::Jump(_)) {
                        continues |= inner.returns;
                    } else {
                        ends.returns |= inner.returns;
                    }
                }
            }
            if !continues {
                return ends;
            }
        }
        ChainEnds { returns: true, ..ends }
    }
}

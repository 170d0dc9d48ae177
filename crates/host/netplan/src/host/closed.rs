//! Chains that close ways which the other rules open: published ports that the host's firewall denies, and the way out of a rehearsal.

use skep_types::entry::{HTTP, HTTPS};

use crate::facts::{DeniedPort, Facts, proto_number};
use crate::nft::rule::{
    ESTABLISHED_RELATED, NEW, STATUS_DNAT, TCP, base, bits, dport, iif, in_set, is, join, l4proto, to_local, verdict,
};
use crate::nft::{ChainKind, Datum, Field, HookPoint, LoadedProperty, Rule, Set, SetData, Table, Verdict, if_name};
use crate::version::{IpVersion, octets};

/// After connection tracking, and before the translation of published ports.
const BEFORE_TRANSLATION: i32 = -110;
/// Set of all bridges, also those for which Skep has no other rules.
const CONFINED: &str = "confined";

/// Adds the chains that a host needs.
pub(super) fn add(facts: &Facts, version: IpVersion, table: &mut Table) {
    deny_ports(facts, version, table);
    if facts.member.as_ref().is_some_and(|member| member.plane.underlay.is_confined) {
        confine(facts, table);
    }
}

fn accept(condition: Rule) -> Rule {
    join(vec![condition, verdict(Verdict::Accept)])
}

/// The translated packets of a published port never pass the input chain that denies it.
fn deny_ports(facts: &Facts, version: IpVersion, table: &mut Table) {
    let deny = |denied: &DeniedPort| {
        let port = join(vec![l4proto(proto_number(denied.protocol)), dport(denied.port)]);
        let host = denied.address.map_or_else(to_local, |address| is(version.destination(), false, &octets(address)));
        join(vec![port, iif(&denied.link), host, verdict(Verdict::Drop)])
    };
    let mut rules: Vec<Rule> = facts.denied.iter().filter(|denied| denied.version == version).map(deny).collect();
    if !rules.is_empty() {
        rules.insert(0, accept(bits(LoadedProperty::CtState, NEW, true)));
        table.chains.insert("denied".to_owned(), base(ChainKind::Filter, HookPoint::Prerouting, BEFORE_TRANSLATION, rules));
    }
}

/// Lets containers answer, and reach only each other, published ports and host names. A program of the host could relay their mail.
fn confine(facts: &Facts, table: &mut Table) {
    let mut bridges = Set::new(&[Field::IfName], SetData::None);
    bridges.elements.extend(facts.bridges.iter().map(|bridge| (if_name(&bridge.link), Datum::None)));
    table.sets.insert(CONFINED.to_owned(), bridges);
    let from_others = || accept(in_set(LoadedProperty::IifName, CONFINED, false));
    let forward = vec![
        from_others(),
        accept(bits(LoadedProperty::CtState, ESTABLISHED_RELATED, false)),
        accept(bits(LoadedProperty::CtStatus, STATUS_DNAT, false)),
        accept(in_set(LoadedProperty::OifName, CONFINED, true)),
        verdict(Verdict::Drop),
    ];
    let to_entry = |port| accept(join(vec![l4proto(TCP), dport(port)]));
    // Neighbour discovery belongs to no connection.
    let is_not_new = bits(LoadedProperty::CtState, NEW, true);
    let input = vec![from_others(), accept(is_not_new), to_entry(HTTP), to_entry(HTTPS), verdict(Verdict::Drop)];
    table.chains.insert("confineforw".to_owned(), base(ChainKind::Filter, HookPoint::Forward, 0, forward));
    table.chains.insert("confinein".to_owned(), base(ChainKind::Filter, HookPoint::Input, 0, input));
}

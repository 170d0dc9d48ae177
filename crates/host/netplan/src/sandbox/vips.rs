//! The maps that translate virtual addresses to backends. All containers with the same overlay networks share them.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use skep_types::dataplane::{OverlayView, ServiceView};
use skep_types::list::{List, optional_changes};
use skep_types::net::Pairing;

use crate::facts::Facts;
use crate::nft::rule::{base, dnat, in_set, join, key, l4proto, map, vmap};
use crate::nft::{ChainKind, Datum, Elements, Expr, Field, HookPoint, LoadedProperty, Rule, Set, SetData, Table, Verdict};
use crate::planner::spread::{self, Sizes, size_for};
use crate::planner::{Slots, set};
use crate::version::{IpVersion, octets};

/// Minimum number of backend counts with a prepared chain.
const FEW: usize = 4;
/// Chains for fewer backends than this are created in advance. Adding a rule makes the kernel check all map elements,
/// which takes longer than the rest of an update. Chains for more backends are created on demand.
const USUAL: usize = 16;

/// The maps of one address family, with the inputs that they were computed from.
#[derive(Debug, Default)]
pub(crate) struct Vips {
    /// For each network.
    pairings: Vec<Option<Pairing>>,
    /// For each network.
    services: Vec<List<ServiceView>>,
    slots: BTreeMap<IpAddr, Slots>,
    sizes: Sizes,
    count: Elements,
    backends: Elements,
    empty: Elements,
}

impl Vips {
    /// Updates the elements of the services that have changed.
    pub(super) fn follow(&mut self, facts: &Facts, views: &[&OverlayView], version: IpVersion) {
        let pairings: Vec<_> = views.iter().map(|view| facts.pairing(view).copied()).collect();
        if self.pairings != pairings {
            *self = Self { pairings, services: vec![List::default(); views.len()], ..Self::default() };
        }
        let before = std::mem::replace(&mut self.services, views.iter().map(|view| view.services.clone()).collect());
        for (before, view) in before.iter().zip(views) {
            let form = |addr: Ipv4Addr| match version {
                IpVersion::V4 => Some(IpAddr::from(addr)),
                IpVersion::V6 => facts.pairing(view)?.to_v6(addr).map(IpAddr::from),
            };
            // An address can pass from one service to another.
            let mut by_vip: BTreeMap<IpAddr, [Option<&List<Ipv4Addr>>; 2]> = BTreeMap::new();
            for (old, new) in before.changes(&view.services) {
                for (side, service) in [old, new].into_iter().enumerate() {
                    if let Some(vip) = service.and_then(|service| form(service.vip?)) {
                        by_vip.entry(vip).or_default()[side] = service.map(|service| &service.backends);
                    }
                }
            }
            for (vip, [old, new]) in by_vip {
                self.change(vip, old, new, form);
            }
        }
    }

    /// Replaces the backends of a virtual address. `None` stands for an unused address.
    fn change(
        &mut self,
        vip: IpAddr,
        old: Option<&List<Ipv4Addr>>,
        new: Option<&List<Ipv4Addr>>,
        form: impl Fn(Ipv4Addr) -> Option<IpAddr>,
    ) {
        let mut slots = self.slots.remove(&vip).unwrap_or_else(|| Slots::new(octets(vip), None));
        let before = slots.count();
        for (old, new) in optional_changes(old, new) {
            if let Some(addr) = old.or(new).and_then(|addr| form(*addr)) {
                slots.set(addr, new.is_some(), &mut self.backends);
            }
        }
        let count = slots.count();
        set(&mut self.empty, octets(vip), (new.is_some() && count == 0).then_some(Datum::None));
        set(&mut self.count, octets(vip), (count > 0).then(|| Datum::Verdict(Verdict::Goto(spread_name(count)))));
        self.sizes.change(before, count);
        if count > 0 {
            self.slots.insert(vip, slots);
        }
    }

    /// Adds the maps and their chains to the table of a container.
    pub(super) fn add(&self, version: IpVersion, table: &mut Table) {
        let field = version.field();
        let usual = self.sizes.used().max().map_or(FEW, |max| (max + 1).clamp(FEW, USUAL));
        for n in (1..=usual.next_power_of_two()).chain(self.sizes.used()) {
            table.chains.entry(spread_name(n)).or_insert_with(|| spread::chain(n, |limit| draw(limit, version)));
        }
        let out = vec![join(vec![key(&[(version.destination(), field)]), vmap("count")])];
        table.chains.insert("out".to_owned(), base(ChainKind::Nat, HookPoint::Output, -100, out));
        let refuse = |how: Vec<Expr>| in_set(version.destination(), "empty", true).into_iter().chain(how).collect();
        let reset = l4proto(crate::nft::rule::TCP).into_iter().chain([Expr::RejectReset]).collect::<Vec<_>>();
        let mut filter = vec![join(vec![l4proto(crate::nft::rule::SCTP), vec![Expr::Count]]), refuse(reset)];
        if version == IpVersion::V4 {
            // SCTP associations end only on this ICMP error (RFC 9260, 10). ICMPv6 has no equivalent, so IPv6 clients retry
            // until their timeout.
            filter.push(refuse(l4proto(crate::nft::rule::SCTP).into_iter().chain([Expr::RejectProtocol]).collect()));
        }
        filter.push(refuse(vec![Expr::RejectPort]));
        table.chains.insert(super::SCTP_CHAIN.to_owned(), base(ChainKind::Filter, HookPoint::Output, 0, filter));
        table.sets.insert("count".to_owned(), Set::new(&[field], SetData::Verdict).with(&self.count));
        table.sets.insert("be".to_owned(), Set::new(&[field, Field::Mark], SetData::Value(vec![field])).with(&self.backends));
        table.sets.insert("empty".to_owned(), Set::new(&[field], SetData::None).with(&self.empty));
    }
}

/// Returns the name of the chain for a number of backends.
fn spread_name(backends: usize) -> String {
    format!("n{}", size_for(backends))
}

/// Creates the rule that selects a random number and looks up its backend.
fn draw(limit: u32, version: IpVersion) -> Rule {
    let pick = key(&[(version.destination(), version.field()), (LoadedProperty::Random(limit), Field::Mark)]);
    join(vec![pick, map("be"), dnat(version, false)])
}

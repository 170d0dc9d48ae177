//! Every change of the observed state is reported, and repaired by the resulting steps.

use super::*;
use crate::diff::tests::{Gen, facts, states};
use crate::diff::{absorb, diff};
use crate::nft::{Datum, Verdict};

/// The observations that a kernel in this state would give.
fn seen(state: &NetnsState) -> ObservedNetwork {
    let link = |link: &Link| SeenLink {
        kind: link.kind.clone(),
        mtu: link.mtu.unwrap_or(1500),
        mac: link.mac,
        master: link.master.clone(),
        mode: link.master.as_ref().map(|_| link.mode),
        up: true,
        own: true,
    };
    ObservedNetwork {
        links: state.links.iter().map(|(name, l)| (name.clone(), link(l))).collect(),
        addresses: state.addresses.clone(),
        routes: state.routes.clone(),
        rules: state.rules.clone(),
        neighbours: state.neighbours.clone().into_iter().collect(),
        wireguard: state.wireguard.iter().map(|(key, peer)| (key.clone(), peer.addresses.clone())).collect(),
        fdb: state.fdb.clone().into_iter().collect(),
        sysctls: state.sysctls.clone(),
        tables: state.tables.clone(),
    }
}

fn reported(ns: &Ns, desired: &NetnsState, seen: &ObservedNetwork) -> Vec<Difference> {
    differences(ns, desired, seen)
}

/// Removes, adds or changes one random item; `None` if the state has none of the chosen kind.
fn damage(g: &mut Gen, seen: &mut ObservedNetwork) -> Option<()> {
    fn pick<K: Clone + Ord, V>(g: &mut Gen, map: &BTreeMap<K, V>) -> Option<K> {
        let n = u64::try_from(map.len()).ok().filter(|n| *n > 0)?;
        map.keys().nth(usize::try_from(g.below(n)).ok()?).cloned()
    }
    match g.below(10) {
        0 => {
            let name = pick(g, &seen.links)?;
            seen.links.remove(&name);
        }
        1 => {
            let name = pick(g, &seen.links)?;
            let link = seen.links.get_mut(&name)?;
            match g.below(4) {
                0 => link.up = false,
                1 => link.mtu += 1,
                2 => link.master = Some("other".to_owned()),
                _ => link.mode = None,
            }
        }
        2 => {
            let key = pick(g, &seen.fdb)?;
            match g.below(2) {
                0 => _ = seen.fdb.remove(&key),
                _ => seen.fdb.get_mut(&key)?.dst = Ipv4Addr::new(9, 9, 9, 9),
            }
        }
        3 => {
            let key = pick(g, &seen.fdb)?;
            let entry = FdbEntry { dst: Ipv4Addr::new(9, 9, 9, 9), bridged: false };
            seen.fdb.insert((key.0, Mac([1; 6])), entry);
        }
        4 => {
            let key = pick(g, &seen.neighbours)?;
            seen.neighbours.remove(&key);
        }
        5 => {
            let key = pick(g, &seen.tables).filter(|k| k.1 == "skep")?;
            let table = seen.tables.get_mut(&key)?;
            let chain = pick(g, &table.chains)?;
            let rules = &mut table.chains.get_mut(&chain)?.rules;
            match (g.below(3), rules.is_empty()) {
                (0, false) => _ = rules.pop(),
                (1, false) => rules[0] = Vec::new(),
                _ => rules.push(Vec::new()),
            }
        }
        6 => {
            let key = pick(g, &seen.tables).filter(|k| k.1 == "skep")?;
            let table = seen.tables.get_mut(&key)?;
            let name = pick(g, &table.sets)?;
            let set = table.sets.get_mut(&name)?;
            let element = pick(g, &BTreeMap::from_iter(set.elements.clone()))?;
            match g.below(2) {
                0 => _ = set.elements.remove(&element),
                _ => _ = set.elements.insert(element, Datum::Verdict(Verdict::Drop)),
            }
        }
        7 => {
            let key = pick(g, &seen.tables)?;
            seen.tables.remove(&key);
        }
        8 => _ = seen.rules.pop_first()?,
        _ => {
            let kind = LinkKind::Bridge;
            let link = SeenLink { kind, mtu: 1500, mac: None, master: None, mode: None, up: true, own: true };
            seen.links.insert("br-0123456789ab".to_owned(), link);
        }
    }
    Some(())
}

#[test]
fn unchanged_state_has_no_differences() {
    let mut g = Gen(7);
    for _ in 0..500 {
        for (ns, state) in
            [Ns::Host, Ns::Overlay("o".to_owned()), Ns::Sandbox("s".to_owned())].iter().zip(states(&facts(&mut g)))
        {
            assert_eq!(reported(ns, &state, &seen(&state)), []);
        }
    }
}

#[test]
fn every_change_is_reported_and_repaired() {
    let mut g = Gen(3);
    let mut damaged = 0;
    for _ in 0..3_000 {
        let [host, overlay, _] = &states(&facts(&mut g))[..] else { panic!("three") };
        let (ns, desired) = match g.below(2) {
            0 => (Ns::Host, host),
            _ => (Ns::Overlay("o".to_owned()), overlay),
        };
        let mut there = seen(desired);
        if damage(&mut g, &mut there).is_none() || there == seen(desired) {
            continue;
        }
        // Changes of settings that Skep does not control are ignored.
        let before = seen(desired);
        let ignored = |(name, now): (&String, &SeenLink)| {
            let (Some(link), Some(was)) = (desired.links.get(name), before.links.get(name)) else { return false };
            let size = now.mtu == was.mtu || link.mtu.is_none();
            let port = link.master.is_none() || (&now.master, now.mode) == (&was.master, was.mode);
            now != was && now.up == was.up && size && port
        };
        if there.links.iter().any(ignored) {
            continue;
        }
        damaged += 1;
        let found = reported(&ns, desired, &there);
        assert!(!found.is_empty(), "{there:#?}");
        assert!(found.iter().all(|d| !d.to_string().is_empty()));
        let mut applied = desired.clone();
        unlearn(&mut applied, &found);
        let steps = diff(&applied, desired);
        assert!(!steps.is_empty(), "nothing follows from {found:?}");
        steps.iter().for_each(|step| absorb(&mut applied, step));
        assert_eq!(diff(&applied, desired), [], "{found:?}");
    }
    assert!(damaged > 1_000, "{damaged} cases");
}

#[test]
fn changes_by_a_container_itself_are_ignored() {
    let mut g = Gen(5);
    let shares = |s: &NetnsState| s.links.values().any(|l| l.mac.is_some());
    let mut all = std::iter::repeat_with(|| states(&facts(&mut g)).remove(2));
    let state = all.find(|s| !s.tables.is_empty() && shares(s)).expect("some");
    let ns = Ns::Sandbox("s".to_owned());
    let mut there = seen(&state);
    let share = there.links.remove("eth0").expect("the overlay network's");
    there.links.insert("wan".to_owned(), share);
    there.addresses.clear();
    there.routes.clear();
    there.sysctls.clear();
    there.links.values_mut().for_each(|l| l.up = false);
    assert_eq!(reported(&ns, &state, &there), []);
    there.tables.clear();
    assert_eq!(reported(&ns, &state, &there).len(), 1);
    there.links.clear();
    assert_eq!(reported(&ns, &state, &there).len(), 1 + state.links.len());
}

#[test]
fn changed_map_element_is_described() {
    let mut desired = Table::default();
    let mut set = crate::nft::Set::new(&[crate::nft::Field::Ipv4], crate::nft::SetData::Value(vec![crate::nft::Field::Ipv4]));
    set.elements.insert(vec![10, 0, 0, 1], Datum::Value(vec![10, 0, 0, 2]));
    desired.sets.insert("be".to_owned(), set);
    let mut found = desired.clone();
    let there = found.sets.get_mut("be").expect("made");
    there.elements.insert(vec![10, 0, 0, 1], Datum::Value(vec![10, 0, 0, 3]));
    assert_eq!(table::differences(&desired, Some(&found)), ["be: 10.0.0.1 maps to 10.0.0.3 instead of 10.0.0.2"]);
    assert_eq!(table::differences(&desired, None), ["it is missing"]);
    let shared = Table { shared: true, ..Table::default() };
    assert_eq!(table::differences(&shared, Some(&found)), Vec::<String>::new());
}

#[test]
fn links_of_other_programs_are_never_changed() {
    let mut g = Gen(9);
    let desired = std::iter::repeat_with(|| states(&facts(&mut g)).remove(0)).find(|s| s.links.contains_key("gw"));
    let desired = desired.expect("a state with a bridge");
    let mut there = seen(&desired);
    let foreign = SeenLink { mtu: 9000, mac: Some(Mac([9; 6])), own: false, ..there.links["gw"].clone() };
    there.links.insert("gw".to_owned(), foreign.clone());
    there.links.insert("br-0123456789ab".to_owned(), foreign);
    let found = reported(&Ns::Host, &desired, &there);
    assert!(found.contains(&Difference::LinkForeign("gw".to_owned())), "{found:?}");
    let mut applied = desired.clone();
    unlearn(&mut applied, &found);
    // The kernel rejects the new link because the name is in use; nothing may touch the existing one before.
    let touched = |step: &crate::NetworkStep| match step {
        crate::NetworkStep::DelLink(name) | crate::NetworkStep::SetLink(name, _) => {
            ["gw", "br-0123456789ab"].contains(&name.as_str())
        }
        _ => false,
    };
    assert!(!diff(&applied, &desired).iter().any(touched));
}

#[test]
fn links_of_a_container_belong_to_its_programs() {
    // A Skep daemon in the container has bridges and containers of its own, with the same names and group as this daemon.
    let link = |kind| SeenLink { kind, mtu: 1500, mac: None, master: None, mode: None, up: true, own: true };
    let peer = LinkKind::Veth { peer_ns: Ns::Host, peer_name: String::new(), peer_mac: Mac([0; 6]) };
    let links = [("docker0".to_owned(), link(LinkKind::Bridge)), ("v00123456789ab".to_owned(), link(peer))].into();
    let seen = ObservedNetwork { links, ..ObservedNetwork::default() };
    assert_eq!(reported(&Ns::Sandbox("s".to_owned()), &NetnsState::default(), &seen), []);
    assert_eq!(reported(&Ns::Host, &NetnsState::default(), &seen).len(), 2);
}

//! Describes the differences between a desired nftables table and the one in the kernel.

use crate::nft::{Chain, Datum, Set, Table, words};

/// Maximum number of differences that are listed for one table; the rest is only counted.
const MAX_LISTED: usize = 12;

/// Lists the differences of a table. For a shared table, only missing chains are reported.
pub(super) fn differences(desired: &Table, found: Option<&Table>) -> Vec<String> {
    let Some(found) = found else { return vec!["it is missing".to_owned()] };
    let mut out = Vec::new();
    for (name, chain) in &desired.chains {
        match found.chains.get(name) {
            None => out.push(format!("chain {name} is missing")),
            Some(_) if desired.shared => {}
            Some(there) => out.extend(chain_difference(chain, there).map(|what| format!("chain {name} {what}"))),
        }
    }
    for (name, set) in &desired.sets {
        match found.sets.get(name) {
            None => out.push(format!("set {name} is missing")),
            Some(there) if !set.same_type(there) => out.push(format!("set {name} is of another type")),
            Some(there) => elements(name, set, there, &mut out),
        }
    }
    if !desired.shared {
        let foreign = found.chains.keys().filter(|n| !desired.chains.contains_key(*n));
        out.extend(foreign.map(|n| format!("chain {n} was added")));
        let foreign = found.sets.keys().filter(|n| !desired.sets.contains_key(*n));
        out.extend(foreign.map(|n| format!("set {n} was added")));
    }
    if out.len() > MAX_LISTED {
        let more = out.len() - MAX_LISTED;
        out.truncate(MAX_LISTED);
        out.push(format!("and {more} more"));
    }
    out
}

fn chain_difference(desired: &Chain, found: &Chain) -> Option<String> {
    if desired.hook != found.hook {
        return Some("has another hook or policy".to_owned());
    }
    let at = desired.rules.iter().zip(&found.rules).position(|(a, b)| a != b);
    match at {
        Some(index) => Some(format!("has a different rule {index}")),
        None if desired.rules.len() != found.rules.len() => {
            Some(format!("has {} rules instead of {}", found.rules.len(), desired.rules.len()))
        }
        None => None,
    }
}

fn elements(name: &str, desired: &Set, found: &Set, out: &mut Vec<String>) {
    let shown = |key: &Vec<u8>| words::key(&desired.key, key);
    for (key, datum) in &desired.elements {
        match found.elements.get(key) {
            Some(there) if there == datum => {}
            Some(there) => {
                let is = words::value(desired, there);
                let expected = words::value(desired, datum);
                out.push(format!("{name}: {} maps to {is} instead of {expected}", shown(key)));
            }
            None if *datum == Datum::None => out.push(format!("{name}: {} is missing", shown(key))),
            None => out.push(format!("{name}: {} (to {}) is missing", shown(key), words::value(desired, datum))),
        }
    }
    let foreign = found.elements.keys().filter(|key| !desired.elements.contains_key(*key));
    out.extend(foreign.map(|key| format!("{name}: {} was added", shown(key))));
}

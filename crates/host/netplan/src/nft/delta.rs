//! Computes the difference of two nftables tables as one atomic batch.
//!
//! Elements, rules and chains without a hook are changed in place. If a hook or the type of a set changed, the same
//! batch replaces the whole table, so packets never pass through an incomplete one.

use std::collections::BTreeMap;

use super::{Chain, Datum, Elements, Hook, Rule, Set, Table};
use crate::state::changes;

/// One operation inside a batch on one table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NftOp {
    /// Creates the table if it does not exist.
    NewTable {
        /// See [`Table::shared`].
        shared: bool,
    },
    /// Deletes the table with its contents.
    DelTable,
    /// Creates a set without elements.
    NewSet(String, Set),
    /// Deletes a set.
    DelSet(String),
    /// Creates a chain without rules.
    NewChain(String, Option<Hook>),
    /// Deletes a chain with its rules.
    DelChain(String),
    /// Deletes the rules of a chain.
    Flush(String),
    /// Appends rules to a chain.
    Rules(String, Vec<Rule>),
    /// Adds elements to a set.
    AddElements(String, BTreeMap<Vec<u8>, Datum>),
    /// Deletes elements of a set.
    DelElements(String, BTreeMap<Vec<u8>, Datum>),
}

/// Returns the operations that turn `applied` into `desired`. `None` means that the table is unknown or absent.
#[must_use]
pub fn delta(applied: Option<&Table>, desired: &Table) -> Vec<NftOp> {
    match applied {
        Some(applied) if same_shape(applied, desired) => in_place(applied, desired),
        _ if desired.shared => {
            let mut ops = vec![NftOp::NewTable { shared: true }];
            ops.extend(in_place(&Table::default(), desired));
            ops
        }
        _ => {
            // Creating the table first ensures that the deletion cannot fail.
            let new = NftOp::NewTable { shared: false };
            let mut ops = vec![new.clone(), NftOp::DelTable, new];
            ops.extend(in_place(&Table::default(), desired));
            ops
        }
    }
}

fn same_shape(applied: &Table, desired: &Table) -> bool {
    let sets = desired.sets.iter().all(|(name, set)| applied.sets.get(name).is_none_or(|old| old.same_type(set)));
    if applied.shared != desired.shared {
        return false;
    }
    let chains = desired.chains.iter().all(|(name, chain)| applied.chains.get(name).is_none_or(|old| old.hook == chain.hook));
    sets && chains
}

fn in_place(applied: &Table, desired: &Table) -> Vec<NftOp> {
    let mut ops = Vec::new();
    for (name, set) in &desired.sets {
        if !applied.sets.contains_key(name) {
            ops.push(NftOp::NewSet(name.clone(), Set { elements: Elements::new(), ..set.clone() }));
        }
    }
    for (name, chain) in &desired.chains {
        if !applied.chains.contains_key(name) {
            ops.push(NftOp::NewChain(name.clone(), chain.hook.clone()));
        }
    }
    for (name, chain) in &desired.chains {
        let old = applied.chains.get(name).map_or(&[][..], |old| &old.rules);
        if old != chain.rules {
            if !old.is_empty() {
                ops.push(NftOp::Flush(name.clone()));
            }
            if !chain.rules.is_empty() {
                ops.push(NftOp::Rules(name.clone(), chain.rules.clone()));
            }
        }
    }
    let empty = Elements::new();
    for (name, set) in &desired.sets {
        let old = applied.sets.get(name).map_or(&empty, |old| &old.elements);
        let (mut gone, mut new) = (BTreeMap::new(), BTreeMap::new());
        for (key, before, after) in changes(old, &set.elements) {
            gone.extend(before.map(|value| (key.clone(), value.clone())));
            new.extend(after.map(|value| (key.clone(), value.clone())));
        }
        if !gone.is_empty() {
            ops.push(NftOp::DelElements(name.clone(), gone));
        }
        if !new.is_empty() {
            ops.push(NftOp::AddElements(name.clone(), new));
        }
    }
    // Remove references before their targets: first verdicts, then chains, then sets.
    for (name, old) in &applied.sets {
        if !desired.sets.contains_key(name) && !old.elements.is_empty() {
            ops.push(NftOp::DelElements(name.clone(), old.elements.clone().into_iter().collect()));
        }
    }
    for (name, old) in &applied.chains {
        if !desired.chains.contains_key(name) && !old.rules.is_empty() {
            ops.push(NftOp::Flush(name.clone()));
        }
    }
    ops.extend(applied.chains.keys().filter(|n| !desired.chains.contains_key(*n)).map(|n| NftOp::DelChain(n.clone())));
    ops.extend(applied.sets.keys().filter(|n| !desired.sets.contains_key(*n)).map(|n| NftOp::DelSet(n.clone())));
    ops
}

/// Returns the table after the operations; `None` if the last one deletes it.
#[must_use]
pub fn absorb(applied: Option<Table>, ops: &[NftOp]) -> Option<Table> {
    let mut table = applied;
    for op in ops {
        match op {
            NftOp::DelTable => table = None,
            NftOp::NewTable { shared } => {
                table.get_or_insert_default().shared = *shared;
            }
            _ => absorb_one(table.get_or_insert_default(), op),
        }
    }
    table
}

fn absorb_one(table: &mut Table, op: &NftOp) {
    match op {
        NftOp::NewTable { .. } | NftOp::DelTable => {}
        NftOp::NewSet(name, set) => {
            table.sets.insert(name.clone(), set.clone());
        }
        NftOp::DelSet(name) => {
            table.sets.remove(name);
        }
        NftOp::NewChain(name, hook) => {
            table.chains.insert(name.clone(), Chain { hook: hook.clone(), rules: Vec::new() });
        }
        NftOp::DelChain(name) => {
            table.chains.remove(name);
        }
        NftOp::Flush(name) => {
            if let Some(chain) = table.chains.get_mut(name) {
                chain.rules.clear();
            }
        }
        NftOp::Rules(name, rules) => {
            if let Some(chain) = table.chains.get_mut(name) {
                chain.rules.extend(rules.iter().cloned());
            }
        }
        NftOp::AddElements(name, elements) => {
            if let Some(set) = table.sets.get_mut(name) {
                set.elements.extend(elements.iter().map(|(k, v)| (k.clone(), v.clone())));
            }
        }
        NftOp::DelElements(name, elements) => {
            if let Some(set) = table.sets.get_mut(name) {
                for key in elements.keys() {
                    set.elements.remove(key);
                }
            }
        }
    }
}

//! Generic resources: determines which ones are free on a node and reserves them for a task. A resource is never
//! assigned to two tasks.

use std::collections::{BTreeMap, BTreeSet};

use skep_types::object::Node;
use skep_types::spec::GenericResource;

/// The generic resources of a node that no task has.
pub(super) struct Free<'a> {
    names: BTreeSet<(&'a str, &'a str)>,
    counts: BTreeMap<&'a str, u64>,
}

impl<'a> Free<'a> {
    /// `taken` are the resources of the tasks on the node.
    pub(super) fn of(node: &'a Node, taken: impl Iterator<Item = &'a GenericResource>) -> Self {
        let (mut names, mut counts): (BTreeSet<(&str, &str)>, BTreeMap<&str, u64>) = Default::default();
        for r in &node.description.generic {
            match r {
                GenericResource::Named { kind, id } => drop(names.insert((kind, id))),
                GenericResource::Discrete { kind, count } => {
                    // The node reports the numbers.
                    let sum = counts.entry(kind).or_default();
                    *sum = sum.saturating_add(*count);
                }
            }
        }
        for r in taken {
            match r {
                GenericResource::Named { kind, id } => drop(names.remove(&(kind.as_str(), id.as_str()))),
                GenericResource::Discrete { kind, count } => {
                    if let Some(c) = counts.get_mut(kind.as_str()) {
                        *c = c.saturating_sub(*count);
                    }
                }
            }
        }
        Self { names, counts }
    }

    fn names(&self, kind: &str) -> impl Iterator<Item = &'a str> {
        self.names.iter().filter(move |(k, _)| *k == kind).map(|(_, id)| *id)
    }

    /// Number of free resources of a kind.
    pub(super) fn count(&self, kind: &str) -> u64 {
        let names = self.names(kind).count() as u64;
        names.max(self.counts.get(kind).copied().unwrap_or(0))
    }

    /// Returns what a task with this reservation gets: the first free names of a named resource, or an amount of a counted one. Returns
    /// `None` if not enough are free.
    pub(super) fn claim(&self, kind: &str, count: u64) -> Option<Vec<GenericResource>> {
        let free: Vec<&str> = self.names(kind).collect();
        if free.len() as u64 >= count && !free.is_empty() {
            // `count` is at most the number of free resources, so the cast is safe.
            let ids = free.into_iter().take(count as usize);
            return Some(ids.map(|id| GenericResource::Named { kind: kind.to_owned(), id: id.to_owned() }).collect());
        }
        let is_free = self.counts.get(kind).is_some_and(|free| *free >= count);
        is_free.then(|| vec![GenericResource::Discrete { kind: kind.to_owned(), count }])
    }
}

//! Spreads tasks over label values. At each level the branch with the fewest tasks of the service is chosen among those
//! that have a suitable node left, so the tasks that a full branch cannot take go to the others.

use std::collections::{BTreeMap, BTreeSet};

use super::Rank;

/// Number of tasks in a branch, its best node, and its index.
type BranchRank = (u64, Rank, usize);

/// A node of the tree: contains further branches or, at the last level, cluster nodes.
#[derive(Debug, Default)]
struct Branch {
    parent: usize,
    /// Number of tasks of the service in this branch.
    tasks: u64,
    parts: BTreeMap<String, usize>,
    /// Child branches that have nodes, ordered by their number of tasks, then by their best node.
    open: BTreeSet<BranchRank>,
    /// The key under which the parent lists this branch in `open`.
    listed: Option<BranchRank>,
    nodes: BTreeSet<Rank>,
}

/// The suitable nodes, grouped by label values.
#[derive(Debug)]
pub(super) struct SpreadTree {
    /// All branches; the first one is the root.
    branches: Vec<Branch>,
}

impl Default for SpreadTree {
    fn default() -> Self {
        Self { branches: vec![Branch::default()] }
    }
}

impl SpreadTree {
    fn leaf(&mut self, path: &[&str]) -> usize {
        let mut at = 0;
        for value in path {
            at = match self.branches[at].parts.get(*value) {
                Some(next) => *next,
                None => {
                    let next = self.branches.len();
                    self.branches.push(Branch { parent: at, ..Branch::default() });
                    self.branches[at].parts.insert((*value).to_owned(), next);
                    next
                }
            };
        }
        at
    }

    /// Returns the position of a branch among its siblings, or `None` if it has no nodes.
    fn key(&self, at: usize) -> Option<BranchRank> {
        let b = &self.branches[at];
        let best = b.nodes.first().copied().or_else(|| b.open.first().map(|(_, r, _)| *r))?;
        Some((b.tasks, best, at))
    }

    /// Changes a leaf, then updates the positions of all branches above it.
    fn change(&mut self, leaf: usize, f: impl FnOnce(&mut Branch), tasks: u64) {
        f(&mut self.branches[leaf]);
        let mut at = leaf;
        loop {
            self.branches[at].tasks += tasks;
            if at == 0 {
                return;
            }
            let (parent, new) = (self.branches[at].parent, self.key(at));
            let old = std::mem::replace(&mut self.branches[at].listed, new);
            let open = &mut self.branches[parent].open;
            old.inspect(|k| _ = open.remove(k));
            open.extend(new);
            at = parent;
        }
    }

    /// Adds tasks that already run in a branch.
    pub(super) fn count(&mut self, path: &[&str], tasks: u64) {
        let leaf = self.leaf(path);
        self.change(leaf, |_| {}, tasks);
    }

    /// Adds a suitable node.
    pub(super) fn add(&mut self, path: &[&str], r: Rank) {
        let leaf = self.leaf(path);
        self.change(leaf, |b| b.nodes.extend([r]), 0);
    }

    fn best_leaf(&self) -> usize {
        let mut at = 0;
        while let Some((_, _, next)) = self.branches[at].open.first() {
            at = *next;
        }
        at
    }

    /// Returns the best node.
    pub(super) fn best(&self) -> Option<Rank> {
        self.branches[self.best_leaf()].nodes.first().copied()
    }

    /// Removes the best node after a task was placed on it, or inserts it again with its new rank.
    pub(super) fn used(&mut self, r: Rank, again: Option<Rank>) {
        let leaf = self.best_leaf();
        let change = |b: &mut Branch| {
            b.nodes.remove(&r);
            b.nodes.extend(again);
        };
        self.change(leaf, change, 1);
    }
}

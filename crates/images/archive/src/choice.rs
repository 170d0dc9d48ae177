//! Selections of the entries of a tree.

use std::path::Path;

/// Treatment of an entry of a tree.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Choice {
    /// Use the entry.
    Take,
    /// Leave out the entry and everything below it.
    Skip,
    /// Use the directory only if an entry below it is used.
    Enter,
}

/// Decides about an entry by its path relative to the top of the tree, and by whether it is a directory.
pub type Select<'a> = &'a dyn Fn(&Path, bool) -> Choice;

//! An ordered table with cheap clones, which share their common data. A draft stores its changes in a separate layer.
//!
//! Writing to a shared tree copies one tree node per level and increments the reference count of each child. With a
//! million tasks this would cost more than the planning itself. A draft is read often, written rarely and then
//! discarded.

use std::cmp::Ordering;
use std::collections::{BTreeMap, btree_map};
use std::iter::Peekable;
use std::ops::{Bound, RangeBounds, RangeFull};

use imbl::OrdMap;
use imbl::ordmap::RangedIter;
use imbl::shared_ptr::DefaultSharedPtr;

/// A table that has only keys.
pub(crate) type KeyTable<K> = Table<K, ()>;

#[derive(Debug, Clone)]
pub(crate) struct Table<K: Ord, V> {
    base: OrdMap<K, V>,
    /// The changes made by a draft; `None` marks a removed entry.
    layer: Option<BTreeMap<K, Option<V>>>,
}

impl<K: Ord, V> Default for Table<K, V> {
    fn default() -> Self {
        Self { base: OrdMap::new(), layer: None }
    }
}

impl<K: Ord + Clone, V: Clone> Table<K, V> {
    /// Creates a draft. Writing to it does not copy or change the shared tree.
    pub(crate) fn draft(&self) -> Self {
        Self { base: self.base.clone(), layer: Some(self.layer.clone().unwrap_or_default()) }
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        match self.layer.as_ref().and_then(|l| l.get(key)) {
            Some(written) => written.as_ref(),
            None => self.base.get(key),
        }
    }

    pub(crate) fn put(&mut self, key: K, value: V) {
        match &mut self.layer {
            Some(layer) => drop(layer.insert(key, Some(value))),
            None => drop(self.base.insert(key, value)),
        }
    }

    pub(crate) fn remove(&mut self, key: &K) {
        match &mut self.layer {
            Some(layer) => drop(layer.insert(key.clone(), None)),
            None => drop(self.base.remove(key)),
        }
    }

    /// Returns the entries in a range of keys, in order. The start must not be greater than the end.
    pub(crate) fn range<R: RangeBounds<K>>(&self, range: R) -> Range<'_, K, V> {
        let bounds = || -> (Bound<K>, Bound<K>) { (range.start_bound().cloned(), range.end_bound().cloned()) };
        Range {
            base: self.base.range::<_, K>(bounds()).peekable(),
            layer: self.layer.as_ref().map(|l| l.range(bounds()).peekable()),
        }
    }

    pub(crate) fn iter(&self) -> Range<'_, K, V> {
        self.range::<RangeFull>(..)
    }

    pub(crate) fn keys_in(&self, range: impl RangeBounds<K>) -> impl Iterator<Item = &K> {
        self.range(range).map(|(k, _)| k)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, v)| v)
    }
}

impl<K: Ord + Clone, V: Clone + PartialEq> PartialEq for Table<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

/// Merges the entries of the tree and the layer; the layer takes precedence.
pub(crate) struct Range<'a, K: Ord, V> {
    base: Peekable<RangedIter<'a, K, V, DefaultSharedPtr>>,
    layer: Option<Peekable<btree_map::Range<'a, K, Option<V>>>>,
}

impl<'a, K: Ord, V> Iterator for Range<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        let Some(layer) = &mut self.layer else { return self.base.next() };
        loop {
            let Some((written, _)) = layer.peek() else { return self.base.next() };
            match self.base.peek().map_or(Ordering::Greater, |(k, _)| k.cmp(written)) {
                Ordering::Less => return self.base.next(),
                Ordering::Equal => drop(self.base.next()),
                Ordering::Greater => {}
            }
            if let Some((key, Some(value))) = layer.next() {
                return Some((key, value));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// A draft returns the same data as a table with the same writes, and the original table does not change.
        #[test]
        fn draft_reads_like_written_table(
            first in prop::collection::vec((0u8..40, any::<u8>()), 0..60),
            then in prop::collection::vec((0u8..40, prop::option::of(any::<u8>())), 0..60),
            ends in (0u8..40, 0u8..40),
        ) {
            let mut table = Table::default();
            first.iter().for_each(|(k, v)| table.put(*k, *v));
            let before: Vec<(u8, u8)> = table.iter().map(|(k, v)| (*k, *v)).collect();
            let mut expected: BTreeMap<u8, u8> = before.iter().copied().collect();
            let mut draft = table.draft();
            for (key, value) in then {
                match value {
                    Some(value) => {
                        draft.put(key, value);
                        expected.insert(key, value);
                    }
                    None => {
                        draft.remove(&key);
                        expected.remove(&key);
                    }
                }
            }
            let (from, to) = (ends.0.min(ends.1), ends.0.max(ends.1));
            prop_assert!(draft.range(from..=to).eq(expected.range(from..=to)));
            prop_assert!(draft.draft().iter().eq(expected.iter()));
            prop_assert!((0..40).all(|k| draft.get(&k) == expected.get(&k)));
            prop_assert!(table.iter().map(|(k, v)| (*k, *v)).eq(before));
        }
    }
}

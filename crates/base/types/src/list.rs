//! Sorted lists for the data plane, whose versions share all unchanged items. Cloning and hashing take constant time, and comparing
//! two versions takes time for their differences only.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::digest::{Fnv, mix};

/// An item of a sorted list.
pub trait Keyed: Clone + Eq + Hash {
    /// Identifies an item in its list, and determines its position.
    type Key: Ord + Clone;

    /// Returns the key.
    fn key(&self) -> Self::Key;
}

macro_rules! keyed {
    ($($item:ty => $key:ty: $of:expr;)*) => {$(
        impl $crate::list::Keyed for $item {
            type Key = $key;

            fn key(&self) -> $key {
                let of: fn(&Self) -> $key = $of;
                of(self)
            }
        }
    )*};
}
pub(crate) use keyed;

keyed! {
    Ipv4Addr => Ipv4Addr: |addr| *addr;
    IpAddr => IpAddr: |addr| *addr;
}

/// An item before and after a change. At least one of them exists.
pub type ItemChange<'a, T> = (Option<&'a T>, Option<&'a T>);

/// Items with distinct keys, sorted by them. It is serialized like a `Vec`.
#[derive(Clone, PartialEq, Eq)]
pub struct List<T: Keyed> {
    /// Sum of the digests of all items, so that one of them can be subtracted again.
    digest: u64,
    items: OrdMap<T::Key, Arc<T>>,
}

fn digest_of(item: &impl Hash) -> u64 {
    let mut hasher = Fnv::default();
    item.hash(&mut hasher);
    // FNV is almost linear in the last bytes: without mixing (SplitMix64), the sums for 1 and 4 and for 2 and 3 could be equal.
    mix(hasher.finish())
}

impl<T: Keyed> List<T> {
    /// Returns a hash of the items.
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Returns the number of items.
    #[must_use]
    pub fn len(&self) -> usize {
        self.items.len()
    }

    /// True if there are no items.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Returns the item with a key.
    #[must_use]
    pub fn get(&self, key: &T::Key) -> Option<&T> {
        self.items.get(key).map(Arc::as_ref)
    }

    /// Returns the item with the lowest key.
    #[must_use]
    pub fn first(&self) -> Option<&T> {
        self.iter().next()
    }

    /// Returns the items in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &T> + Clone {
        self.items.iter().map(|(_, item)| item.as_ref())
    }

    /// Adds an item, or replaces the one with its key.
    pub fn put(&mut self, item: impl Into<Arc<T>>) {
        let item: Arc<T> = item.into();
        let key = item.key();
        // An equal item keeps the versions shared.
        if self.items.get(&key) != Some(&item) {
            let added = digest_of(&item);
            let replaced = self.items.insert(key, item).map_or(0, |old| digest_of(&old));
            self.digest = self.digest.wrapping_add(added).wrapping_sub(replaced);
        }
    }

    /// Adds the items of another list.
    pub fn put_all(&mut self, other: &Self) {
        other.items.values().for_each(|item| self.put(Arc::clone(item)));
    }

    /// Removes the item with a key, if there is one.
    pub fn remove(&mut self, key: &T::Key) {
        if let Some(old) = self.items.get(key) {
            self.digest = self.digest.wrapping_sub(digest_of(old));
            self.items.remove(key);
        }
    }

    /// Changes each item. The keys must stay the same.
    pub fn change_each(&mut self, change: impl FnMut(&mut T)) {
        self.change_where(|_| true, change);
    }

    /// Changes the item with a key, if there is one. The key must stay the same.
    pub fn change(&mut self, key: &T::Key, change: impl FnOnce(&mut T)) {
        if let Some(mut item) = self.get(key).cloned() {
            change(&mut item);
            self.put(item);
        }
    }

    /// Changes the selected items, and copies no others. The keys must stay the same.
    pub fn change_where(&mut self, is_selected: impl Fn(&T) -> bool, mut change: impl FnMut(&mut T)) {
        for mut item in self.clone().iter().filter(|item| is_selected(item)).cloned() {
            change(&mut item);
            self.put(item);
        }
    }

    /// Returns the items that differ in a newer version, in order.
    #[must_use]
    pub fn changes<'a>(&'a self, new: &'a Self) -> Vec<ItemChange<'a, T>> {
        let change = |item: DiffItem<'a, 'a, T::Key, Arc<T>>| match item {
            DiffItem::Add(_, new) => (None, Some(new.as_ref())),
            DiffItem::Update { old, new } => (Some(old.1.as_ref()), Some(new.1.as_ref())),
            DiffItem::Remove(_, old) => (Some(old.as_ref()), None),
        };
        self.items.diff(&new.items).map(change).collect()
    }
}

/// Returns the items that differ between two versions of a list. A missing list counts as empty.
#[must_use]
pub fn optional_changes<'a, T: Keyed>(old: Option<&'a List<T>>, new: Option<&'a List<T>>) -> Vec<ItemChange<'a, T>> {
    if let (Some(old), Some(new)) = (old, new) {
        return old.changes(new);
    }
    let removed = old.into_iter().flatten().map(|item| (Some(item), None));
    removed.chain(new.into_iter().flatten().map(|item| (None, Some(item)))).collect()
}

/// Returns the items that differ between two slices that are sorted by key.
#[must_use]
pub fn changes<'a, T: Keyed>(old: &'a [T], new: &'a [T]) -> Vec<ItemChange<'a, T>> {
    let (mut old, mut new) = (old.iter().peekable(), new.iter().peekable());
    let mut out = Vec::new();
    loop {
        let order = match (old.peek(), new.peek()) {
            (None, None) => return out,
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some(a), Some(b)) if a == b => {
                old.next();
                new.next();
                continue;
            }
            (Some(a), Some(b)) => a.key().cmp(&b.key()),
        };
        out.push((old.next_if(|_| order.is_le()), new.next_if(|_| order.is_ge())));
    }
}

impl<T: Keyed> Default for List<T> {
    fn default() -> Self {
        Self { digest: 0, items: OrdMap::new() }
    }
}

impl<T: Keyed> FromIterator<T> for List<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        let mut list = Self::default();
        items.into_iter().for_each(|item| list.put(item));
        list
    }
}

impl<T: Keyed, const N: usize> From<[T; N]> for List<T> {
    fn from(items: [T; N]) -> Self {
        items.into_iter().collect()
    }
}

impl<'a, T: Keyed> IntoIterator for &'a List<T> {
    type Item = &'a T;
    type IntoIter =
        std::iter::Map<<&'a OrdMap<T::Key, Arc<T>> as IntoIterator>::IntoIter, fn((&'a T::Key, &'a Arc<T>)) -> &'a T>;

    fn into_iter(self) -> Self::IntoIter {
        let item: fn((&'a T::Key, &'a Arc<T>)) -> &'a T = |(_, item)| item.as_ref();
        self.items.iter().map(item)
    }
}

impl<T: Keyed> Hash for List<T> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.digest.hash(hasher);
    }
}

impl<T: Keyed + fmt::Debug> fmt::Debug for List<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl<T: Keyed + Serialize> Serialize for List<T> {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.collect_seq(self.iter())
    }
}

impl<'de, T: Keyed + Deserialize<'de>> Deserialize<'de> for List<T> {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        Vec::<T>::deserialize(d).map(Self::from_iter)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    keyed! { (u64, u64) => u64: |pair| pair.0; }

    #[test]
    fn versions_have_the_changes_and_the_digest_of_their_items() {
        let mut numbers = (0u64..).map(|n| digest_of(&n));
        let mut below = |max: u64| numbers.next().unwrap() % max;
        let mut model: BTreeMap<u64, u64> = (0..1_000).map(|_| (below(2_000), 0)).collect();
        let mut list: List<(u64, u64)> = model.clone().into_iter().collect();
        for _ in 0..500 {
            let (before, old) = (list.clone(), Vec::from_iter(model.clone()));
            for _ in 0..below(20) {
                let (key, value) = (below(2_000), below(4));
                if value < 2 {
                    list.put((key, value));
                    model.insert(key, value);
                } else {
                    list.remove(&key);
                    model.remove(&key);
                }
            }
            assert_eq!(before.changes(&list), changes(&old, &Vec::from_iter(model.clone())));
        }
        assert_eq!(list, List::from_iter(model));
    }

    #[test]
    fn lists_of_neighbouring_addresses_have_distinct_digests() {
        let pairs = (0..100u8).flat_map(|a| (0..a).map(move |b| [a, b].map(|n| Ipv4Addr::new(10, 0, 0, n))));
        assert_eq!(pairs.map(|pair| List::from(pair).digest()).collect::<BTreeSet<_>>().len(), 4_950);
    }
}

//! Stable sorting with little code. The standard library compiles its algorithm again for each comparison, 5 KB for each call in the
//! source. Here, all calls share one copy, which sorts positions. For code whose speed does not depend on sorting.

use std::cmp::Ordering;

/// The stable sorts of slices, with the same results.
pub trait SharedSort<T> {
    /// Sorts like [`slice::sort_by`].
    fn shared_sort_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// Sorts like [`slice::sort_by_key`].
    fn shared_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.shared_sort_by(|a, b| key(a).cmp(&key(b)));
    }

    /// Sorts like [`slice::sort`].
    fn shared_sort(&mut self)
    where
        T: Ord,
    {
        self.shared_sort_by(T::cmp);
    }
}

impl<T> SharedSort<T> for [T] {
    fn shared_sort_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        for (a, b) in swaps(self.len(), &mut |a, b| compare(&self[a], &self[b])) {
            self.swap(a, b);
        }
    }
}

/// Builds ordered maps and sets without sorting.
pub trait InsertAll: Iterator + Sized {
    /// Like [`Iterator::collect`], which would sort the items first, with another copy of the algorithm.
    fn insert_all<C: Default + Extend<Self::Item>>(self) -> C {
        let mut all = C::default();
        all.extend(self);
        all
    }
}

impl<I: Iterator> InsertAll for I {}

/// Returns the swaps that sort `count` elements.
#[inline(never)]
fn swaps(count: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<(usize, usize)> {
    // For each position, that of the element which belongs there.
    let mut sources: Vec<usize> = (0..count).collect();
    sources.sort_by(|a, b| compare(*a, *b));
    let mut swaps = Vec::new();
    for start in 0..count {
        // The element at the start travels along its cycle until it has reached its position.
        let mut at = start;
        loop {
            let source = std::mem::replace(&mut sources[at], at);
            if source == start {
                break;
            }
            swaps.push((at, source));
            at = source;
        }
    }
    swaps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_those_of_the_standard_library() {
        // All lists of up to six elements with four keys. The second part shows the order of equal keys.
        for length in 0..=6 {
            for number in 0..4_u32.pow(length) {
                let mut list: Vec<(u32, u32)> = (0..length).map(|position| (number >> (2 * position) & 3, position)).collect();
                let mut expected = list.clone();
                expected.sort_by_key(|element| element.0);
                list.shared_sort_by_key(|element| element.0);
                assert_eq!(list, expected);
            }
        }
    }
}

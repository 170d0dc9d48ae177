//! The chains that choose a random backend. Load balancers of the same size share one.
//!
//! The kernel checks all backends of the namespace when it gets a new chain. So large sizes are rounded up, and a number without a
//! backend is drawn again.

use std::collections::BTreeMap;

use crate::nft::{Chain, Rule};

/// Up to this number of backends, sizes are not rounded.
const EXACT: usize = 32;
/// Draws among all numbers of a rounded size. Fewer than one in nine misses, so a backend's share is off by at most 0.14 %.
const DRAWS: usize = 3;

fn step(count: usize) -> usize {
    if count <= EXACT { 1 } else { count.next_power_of_two() / 16 }
}

/// Returns the size of the chain for a number of backends.
pub(crate) fn size_for(count: usize) -> usize {
    count.next_multiple_of(step(count))
}

/// Returns the limit of each draw. The last one always finds a backend.
fn limits(size: usize) -> Vec<usize> {
    let draws = if size <= EXACT { 0 } else { DRAWS };
    std::iter::repeat_n(size, draws).chain([size + 1 - step(size)]).collect()
}

/// Returns the chain of a size. `draw` creates the rule that looks up a random number below a limit.
pub(crate) fn chain(size: usize, draw: impl Fn(u32) -> Rule) -> Chain {
    Chain { hook: None, rules: limits(size).into_iter().map(|limit| draw(u32::try_from(limit).unwrap_or(u32::MAX))).collect() }
}

/// The number of load balancers of each size.
#[derive(Debug, Default)]
pub(crate) struct Sizes(BTreeMap<usize, usize>);

impl Sizes {
    /// Records that a load balancer has another number of backends. 0 also stands for a missing one.
    pub(crate) fn change(&mut self, old: usize, new: usize) {
        if let Some(users @ 2..) = self.0.remove(&size_for(old)) {
            self.0.insert(size_for(old), users - 1);
        }
        if new > 0 {
            *self.0.entry(size_for(new)).or_default() += 1;
        }
    }

    pub(crate) fn used(&self) -> impl Iterator<Item = usize> {
        self.0.keys().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_connection_finds_a_backend_and_the_last_backend_gets_its_share() {
        for count in 1..70_000 {
            let (mut missed, mut share) = (1.0, 0.0);
            for limit in limits(size_for(count)) {
                if limit >= count {
                    share += missed * count as f64 / limit as f64;
                }
                missed *= limit.saturating_sub(count) as f64 / limit as f64;
            }
            assert!(missed == 0.0 && share > 0.9986, "{count}: {missed}, {share}");
        }
    }
}

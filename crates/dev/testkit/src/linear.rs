//! Checks whether a history of operations on versioned registers is linearizable: each operation must be assignable to
//! a moment between its start and its end, so that all results are those of sequential operations. Uses the search of
//! Wing and Gong, and remembers visited states.

use std::collections::{BTreeMap, BTreeSet};

/// State of a register: its value (0 if it was never written) and its version (the number of writes).
pub type RegisterState = (u64, u64);

/// An operation on a register with its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Call {
    /// Read this state.
    Read(RegisterState),
    /// Conditional write: writes `value` if the register has `version`.
    Swap {
        /// Expected version.
        version: u64,
        /// New value.
        value: u64,
        /// True if the value was written. `None` if there was no response: the write may have happened at any time
        /// after its start, or never.
        done: Option<bool>,
    },
}

/// An operation of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Operation {
    /// Register.
    pub key: u64,
    /// Start time on a clock that all clients share.
    pub begin: u64,
    /// Time of the response. `u64::MAX` if there was none.
    pub end: u64,
    /// Operation and result.
    pub call: Call,
}

/// Returns the state of the register after the operation. `None` if its result is impossible in the state `held`.
fn step(held: RegisterState, call: &Call) -> Option<RegisterState> {
    match *call {
        Call::Read(seen) => (seen == held).then_some(held),
        Call::Swap { version, value, done } => match (version == held.1, done) {
            (true, Some(true) | None) => Some((value, held.1 + 1)),
            (false, Some(false)) => Some(held),
            // Without response and without effect, the operation can be left out.
            _ => None,
        },
    }
}

/// Checks the history of each register. The memory usage grows with the number of overlapping operations, of which
/// there should be at most a few dozen.
///
/// # Errors
/// Returns the shortest part of a register's history that is not linearizable.
pub fn check(history: &[Operation]) -> Result<(), Vec<Operation>> {
    let mut keys: BTreeMap<u64, Vec<Operation>> = BTreeMap::new();
    for o in history {
        keys.entry(o.key).or_default().push(*o);
    }
    for all in keys.values() {
        if !explained(all) {
            return Err(shortest(all));
        }
    }
    Ok(())
}

/// Shortens a history from the end as long as it is not linearizable. Operations that were in progress at that time are
/// kept without a result.
fn shortest(all: &[Operation]) -> Vec<Operation> {
    let ends: BTreeSet<u64> = all.iter().map(|o| o.end).filter(|e| *e < u64::MAX).collect();
    for cut in ends {
        let some: Vec<Operation> = all.iter().filter(|o| o.begin <= cut).filter_map(|o| until(o, cut)).collect();
        if !explained(&some) {
            return some;
        }
    }
    all.to_vec()
}

/// Returns an operation as it was known at the time `cut`. `None` if it does not matter.
fn until(o: &Operation, cut: u64) -> Option<Operation> {
    match o.call {
        _ if o.end <= cut => Some(*o),
        Call::Read(_) => None,
        Call::Swap { version, value, .. } => {
            Some(Operation { end: u64::MAX, call: Call::Swap { version, value, done: None }, ..*o })
        }
    }
}

/// Searches for a valid order of all operations with a response, and of any subset of the others.
fn explained(all: &[Operation]) -> bool {
    let mut sorted = all.to_vec();
    sorted.sort_by_key(|o| (o.begin, o.end));
    // Visited states: all operations before the first number and those in the list are already ordered.
    let mut seen: BTreeSet<(usize, Vec<usize>, RegisterState)> = BTreeSet::new();
    let mut stack = vec![(0_usize, Vec::<usize>::new(), (0_u64, 0_u64))];
    while let Some((mut first, mut done, held)) = stack.pop() {
        while done.first() == Some(&first) {
            done.remove(0);
            first += 1;
        }
        let open = |i: &usize| *i >= first && !done.contains(i);
        let rest: Vec<usize> = (first..sorted.len()).filter(|i| open(i)).collect();
        if rest.iter().all(|i| sorted[*i].end == u64::MAX) {
            return true;
        }
        if !seen.insert((first, done.clone(), held)) {
            continue;
        }
        // The next operation must have started before any of the remaining ones ended.
        let limit = rest.iter().map(|i| sorted[*i].end).min().unwrap_or(u64::MAX);
        for i in rest.into_iter().take_while(|i| sorted[*i].begin <= limit) {
            if let Some(after) = step(held, &sorted[i].call) {
                let mut more = done.clone();
                more.push(i);
                more.sort_unstable();
                stack.push((first, more, after));
            }
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    fn op(begin: u64, end: u64, call: Call) -> Operation {
        Operation { key: 1, begin, end, call }
    }

    fn swap(version: u64, value: u64, done: Option<bool>) -> Call {
        Call::Swap { version, value, done }
    }

    #[test]
    fn sequential_operations_are_accepted() {
        let h = [
            op(0, 1, Call::Read((0, 0))),
            op(2, 3, swap(0, 7, Some(true))),
            op(4, 5, Call::Read((7, 1))),
            op(6, 7, swap(0, 8, Some(false))),
            op(8, 9, Call::Read((7, 1))),
        ];
        assert_eq!(check(&h), Ok(()));
    }

    #[test]
    fn stale_read_is_rejected_with_shortest_history() {
        let h = [
            op(0, 1, swap(0, 7, Some(true))),
            op(2, 3, Call::Read((0, 0))),
            op(4, 5, Call::Read((7, 1))),
            op(6, 7, swap(1, 9, Some(true))),
        ];
        assert_eq!(check(&h), Err(h[..2].to_vec()));
    }

    #[test]
    fn lost_and_duplicate_writes_are_rejected() {
        assert!(check(&[op(0, 1, swap(0, 7, Some(true))), op(2, 3, swap(0, 8, Some(true)))]).is_err());
        assert!(check(&[op(0, 1, swap(0, 7, Some(true))), op(2, 3, Call::Read((7, 2)))]).is_err());
    }

    #[test]
    fn overlapping_operations_may_take_effect_in_any_order() {
        // The read started before the write ended, so it may return either state.
        for seen in [(0, 0), (7, 1)] {
            assert_eq!(check(&[op(0, 10, swap(0, 7, Some(true))), op(5, 6, Call::Read(seen))]), Ok(()));
        }
        // A later read must not return an older state than an earlier one.
        let h = [op(0, 10, swap(0, 7, Some(true))), op(1, 2, Call::Read((7, 1))), op(3, 4, Call::Read((0, 0)))];
        assert!(check(&h).is_err());
    }

    #[test]
    fn write_without_response_may_have_happened_late_or_never() {
        let lost = op(0, u64::MAX, swap(0, 7, None));
        assert_eq!(check(&[lost, op(5, 6, Call::Read((0, 0))), op(7, 8, Call::Read((7, 1)))]), Ok(()));
        assert_eq!(check(&[lost, op(5, 6, Call::Read((0, 0)))]), Ok(()));
        assert!(check(&[lost, op(5, 6, Call::Read((7, 1))), op(7, 8, Call::Read((0, 0)))]).is_err());
    }

    #[test]
    fn registers_are_independent() {
        let mut other = op(2, 3, Call::Read((0, 0)));
        other.key = 2;
        assert_eq!(check(&[op(0, 1, swap(0, 7, Some(true))), other]), Ok(()));
    }
}

//! Chooses the task for a request.

/// Returns the index of the less busy of two random tasks. Compared with choosing the least busy of all, this avoids that all
/// entries send their requests to the same task at the same moment. `busy` returns the number of a task's current requests.
pub(crate) fn less_busy(count: usize, random: u64, busy: impl Fn(usize) -> usize) -> Option<usize> {
    // Both halves of the random number are used, so the two choices are independent.
    let part = |bits: u64, below: usize| usize::try_from(bits % u64::try_from(below).unwrap_or(1)).unwrap_or(0);
    match count {
        0 => None,
        1 => Some(0),
        _ => {
            let first = part(random & 0xffff_ffff, count);
            let second = (first + 1 + part(random >> 32, count - 1)) % count;
            Some(if busy(second) < busy(first) { second } else { first })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn less_busy_task_is_chosen() {
        assert_eq!(less_busy(0, 7, |_| 0), None);
        assert_eq!(less_busy(1, 7, |_| 9), Some(0));
        for random in 0..100u64 {
            let random = (random << 32) | random;
            assert_eq!(less_busy(2, random, |task| [5, 4][task]), Some(1));
            assert_ne!(less_busy(3, random, |task| [1, 9, 2][task]), Some(1), "the busiest one is never chosen");
        }
    }

    #[test]
    fn equally_busy_tasks_share_the_requests() {
        let mut counts = [0; 4];
        for random in 0..400u64 {
            counts[less_busy(4, random, |_| 0).unwrap()] += 1;
        }
        assert_eq!(counts, [100; 4]);
    }
}

//! Reduces a failing schedule: removes smaller and smaller parts as long as the same invariant is broken. The result
//! has always been simulated.

use crate::check::Violation;
use crate::run::run;
use crate::schedule::{Schedule, Size};

/// Returns the smallest schedule found with at most `attempts` simulations, and its violation.
#[must_use]
pub fn shrink(seed: u64, size: Size, events: Schedule, broken: Violation, attempts: usize) -> (Schedule, Violation) {
    let (mut best, mut violation) = (events, broken);
    // Events after the violation are irrelevant.
    let cut = best.iter().position(|(at, _)| *at > violation.at_ms).unwrap_or(best.len());
    best.truncate(cut);
    let mut chunk = best.len().div_ceil(2).max(1);
    let mut left = attempts;
    while left > 0 {
        let mut at = 0;
        let mut smaller = false;
        while at < best.len() && left > 0 {
            let mut candidate = best.clone();
            candidate.drain(at..(at + chunk).min(best.len()));
            left -= 1;
            match run(seed, size, &candidate).violation {
                Some(v) if v.invariant == violation.invariant => {
                    best = candidate;
                    violation = v;
                    smaller = true;
                }
                _ => at += chunk,
            }
        }
        if chunk == 1 && !smaller {
            break;
        }
        chunk = (chunk / 2).max(1);
    }
    (best, violation)
}

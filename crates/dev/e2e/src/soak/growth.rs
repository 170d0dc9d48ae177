//! Decides which figures grow. Caches and histories fill in the first half of a run, so only the second one counts.

use super::sample::Sample;
use super::work::ROUND;

/// Returns the difference that is no growth yet.
fn noise(name: &str, value: u64) -> u64 {
    match name.rsplit(' ').next() {
        Some("KiB") => 1024,
        Some("threads" | "mappings") => value / 10,
        _ => 1,
    }
}

/// Returns a line for each figure whose minimum rises from each third of the second half to the next.
pub(super) fn findings(samples: &[Sample]) -> Vec<String> {
    let third = samples.len() / 6;
    if third < ROUND {
        return vec![format!("growth was not judged: that needs {} cycles", 6 * ROUND)];
    }
    let (start, half) = samples.split_at(samples.len() - 3 * third);
    let grows = |name: &String| {
        // The minimum is what remains between two pieces of work.
        let lowest = |samples: &[Sample]| samples.iter().filter_map(|sample| sample.get(name).copied()).min();
        let part = |part: usize| &half[part * third..][..third];
        let [first, second, last] = [lowest(part(0))?, lowest(part(1))?, lowest(part(2))?];
        let noise = noise(name, first);
        // A manager that starts reads the log since the last snapshot, so its memory rises and falls over many rounds.
        let seen_before = part(0).as_chunks::<ROUND>().0.iter().filter_map(|round| lowest(round)).max()?;
        // Two dips also make a staircase. A leak ends above the usual level of the first half.
        let mut earlier: Vec<u64> = start.iter().filter_map(|sample| sample.get(name).copied()).collect();
        earlier.sort_unstable();
        let usual = earlier.get(earlier.len() / 2).copied().unwrap_or(0);
        let rises = second > first + noise && last > second + noise && last > seen_before.max(usual);
        rises.then(|| format!("{name} grows: {first}, {second}, {last}"))
    };
    half[0].keys().filter_map(grows).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leak_is_found_and_a_filled_cache_is_not() {
        let sample =
            |n: u64| [("leak", n / 6), ("cache", n.min(36)), ("work", n % 7)].map(|(name, n)| (name.to_owned(), n)).into();
        let samples: Vec<Sample> = (0..72).map(sample).collect();
        assert_eq!(findings(&samples), ["leak grows: 6, 8, 10"]);
        assert!(findings(&samples[1..])[0].contains("not judged"));
    }

    #[test]
    fn dips_of_a_level_figure_are_no_leak() {
        let dipped = |n: u64| {
            if (36..48).contains(&n) {
                28
            } else if (48..60).contains(&n) {
                30
            } else {
                33
            }
        };
        let sample = |n: u64| {
            [("late leak", 33 + n.saturating_sub(36) / 6), ("images", dipped(n))].map(|(name, n)| (name.to_owned(), n)).into()
        };
        assert_eq!(findings(&(0..72).map(sample).collect::<Vec<Sample>>()), ["late leak grows: 33, 35, 37"]);
    }

    #[test]
    fn figure_that_falls_again_is_no_leak() {
        let sample = |n: u64| [("leak", n), ("log", (n + 60) % 72)].map(|(name, n)| (name.to_owned(), n)).into();
        assert_eq!(findings(&(0..144).map(sample).collect::<Vec<Sample>>()), ["leak grows: 72, 96, 120"]);
    }
}

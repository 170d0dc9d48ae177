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
    let half = &samples[samples.len() - 3 * third..];
    let grows = |name: &String| {
        // The minimum is what remains between two pieces of work.
        let lowest = |part: usize| half[part * third..][..third].iter().filter_map(|sample| sample.get(name).copied()).min();
        let [first, second, last] = [lowest(0)?, lowest(1)?, lowest(2)?];
        let noise = noise(name, first);
        (second > first + noise && last > second + noise).then(|| format!("{name} grows: {first}, {second}, {last}"))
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
}

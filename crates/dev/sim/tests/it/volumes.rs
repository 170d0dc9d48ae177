//! A database finds its files again after an outage of its host, also if the leader changes meanwhile.

use std::time::Duration;

use skep_sim::{DatabaseOutcome, database_after_power_loss};

fn outcomes(away: u64, wait: Option<&str>) -> impl Iterator<Item = DatabaseOutcome> {
    (0..4).map(move |seed| {
        database_after_power_loss(seed, Duration::from_secs(away), wait).unwrap_or_else(|e| panic!("seed {seed}: {e}"))
    })
}

#[test]
fn database_returns_to_its_files_unless_its_label_ends_the_wait() {
    for (away, wait) in [(60, Some("2m")), (200, None)] {
        for outcome in outcomes(away, wait) {
            assert!(outcome.has_files && outcome.downtime < Duration::from_secs(away + 15), "{outcome:?}");
        }
    }
}

#[test]
fn database_starts_elsewhere_when_the_time_of_its_label_is_over() {
    for outcome in outcomes(500, Some("2m")) {
        // The node is down after three seconds.
        let expected = Duration::from_secs(122)..Duration::from_secs(130);
        assert!(!outcome.has_files && expected.contains(&outcome.downtime), "{outcome:?}");
    }
}

//! A database finds its files again after a reboot, also if the leader changes meanwhile.

use std::time::Duration;

use skep_sim::database_after_power_loss;

#[test]
fn database_returns_to_its_files_after_a_reboot() {
    for seed in 0..4 {
        let outcome = database_after_power_loss(seed, Duration::from_secs(60)).unwrap_or_else(|e| panic!("seed {seed}: {e}"));
        assert!(outcome.has_files && outcome.downtime < Duration::from_secs(75), "seed {seed}: {outcome:?}");
    }
}

#[test]
fn database_starts_elsewhere_two_minutes_after_its_node_was_lost() {
    for seed in 0..4 {
        let outcome = database_after_power_loss(seed, Duration::from_secs(500)).unwrap_or_else(|e| panic!("seed {seed}: {e}"));
        // The node is down after three seconds.
        let expected = Duration::from_secs(122)..Duration::from_secs(130);
        assert!(!outcome.has_files && expected.contains(&outcome.downtime), "seed {seed}: {outcome:?}");
    }
}

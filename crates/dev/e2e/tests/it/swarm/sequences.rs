//! One short sequence of generated actions. `cargo xtask sequences` runs many longer ones.

use skep_e2e::sequences::{self, Action};

use crate::swarm::needs;

/// The service of this seed has a standby.
const SEED: u64 = 1;
const LENGTH: usize = 10;

mod long {
    use super::*;

    #[test]
    fn database_keeps_its_rows_through_generated_actions() {
        needs!();
        let report = sequences::run(SEED, &Action::generate(SEED, LENGTH), None);
        assert!(report.finding.is_none(), "{}\n{}", report.transcript, report.finding.unwrap_or_default());
    }
}

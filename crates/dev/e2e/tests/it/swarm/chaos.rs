//! Real managers with injected faults. `cargo xtask chaos` runs this test for longer.

use std::time::Duration;

use crate::swarm::needs;

/// Duration in seconds; `SKEP_CHAOS_SECONDS` overrides it.
const SECONDS: u64 = 180;

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

mod long {
    use super::*;

    #[test]
    fn service_reads_and_writes_are_linearizable_under_faults() {
        needs!();
        let seconds = number("SKEP_CHAOS_SECONDS").unwrap_or(SECONDS);
        let r = skep_e2e::chaos::run(Duration::from_secs(seconds), number("SKEP_CHAOS_SEED").unwrap_or(1));
        let r = r.unwrap_or_else(|e| panic!("{e}"));
        let (done, refused, unknown) = r.writes;
        println!(
            "{seconds} s, {} faults, {} services: {} reads, {done} writes acknowledged, {refused} refused, {unknown} without an answer",
            r.faults.len(),
            r.services,
            r.reads
        );
    }
}

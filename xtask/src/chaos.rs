//! `cargo xtask chaos`: three real managers with clients and injected faults, in network namespaces of this machine.

use std::process::ExitCode;

use crate::test;

/// Usage text of `cargo xtask chaos`.
pub(crate) const USAGE: &str = "  chaos [SECONDS] [SEED] check that reads and writes stay linearizable while three real managers are killed, powered off, paused
                         and disconnected, for SECONDS (default 1800). Needs root
";

/// Default duration: half an hour.
const SECONDS: &str = "1800";

/// Runs the chaos test for the given time.
pub(crate) fn run(words: &[&str]) -> Result<ExitCode, String> {
    let seconds = words.first().copied().unwrap_or(SECONDS);
    let seed = words.get(1).copied().unwrap_or("1");
    for (what, word) in [("SECONDS", seconds), ("SEED", seed)] {
        word.parse::<u64>().map_err(|e| format!("chaos: {what} {word}: {e}"))?;
    }
    let env = [("SKEP_CHAOS_SECONDS", seconds), ("SKEP_CHAOS_SEED", seed)];
    test::run_with(&["--long", "-p", test::E2E, "chaos::", "--no-capture"], &env)
}

//! Keeps a rare race in one end-to-end test from rejecting an unrelated change in CI. Developers get no second attempt, because they can
//! repair the test.

use super::report::{Outcome, TestResult};

/// The modules whose tests find lost data or a guard that fails. A second attempt would hide a rare fault.
const NEVER_REPEATED: [&str; 25] = [
    "access",
    "authority",
    "backups",
    "chaos",
    "confinement",
    "damage",
    "encrypted",
    "faults",
    "guards",
    "identity",
    "import",
    "keys",
    "lifecycle",
    "moved_volumes",
    "newest_files",
    "recovery",
    "released",
    "restore",
    "rounds",
    "scheduled_backups",
    "secrets",
    "sequences",
    "standby",
    "userns",
    "volumes",
];
/// The number of failures after which nextest starts no further test (`.config/nextest.toml`).
const MAX_FAIL: usize = 5;

/// True in `.ci/run`.
pub(super) fn are_repeated() -> bool {
    std::env::var_os("SKEP_REPEAT_RACES").is_some()
}

/// Runs each failed test twice with `passes_alone`. Returns true if all of these runs pass.
pub(super) fn repeat(
    results: &mut [TestResult],
    mut passes_alone: impl FnMut(&str) -> Result<bool, String>,
) -> Result<bool, String> {
    let failed: Vec<&mut TestResult> = results.iter_mut().filter(|result| result.outcome != Outcome::Passed).collect();
    let is_final = |name: &str| name.rsplit("::").skip(1).any(|module| NEVER_REPEATED.contains(&module));
    if !(1..MAX_FAIL).contains(&failed.len()) || failed.iter().any(|result| is_final(&result.name)) {
        return Ok(false);
    }
    for result in failed {
        if !(passes_alone(&result.name)? && passes_alone(&result.name)?) {
            return Ok(false);
        }
        if let Outcome::Failed(output) = &mut result.outcome {
            result.outcome = Outcome::Race(std::mem::take(output));
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the verdict for failed tests whose further runs have exactly the given results.
    fn is_accepted(names: &[&str], runs: &[bool]) -> bool {
        let outcome = Outcome::Failed("first".to_owned());
        let failed =
            |name: &&str| TestResult { program: String::new(), name: (*name).into(), seconds: 0.0, outcome: outcome.clone() };
        let mut results: Vec<TestResult> = names.iter().map(failed).collect();
        let mut runs = runs.iter();
        let is_accepted = repeat(&mut results, |_| Ok(*runs.next().unwrap())).unwrap();
        assert_eq!(runs.next(), None);
        assert_eq!(results.iter().any(|result| result.outcome == Outcome::Race("first".to_owned())), is_accepted);
        is_accepted
    }

    #[test]
    fn failed_test_must_pass_twice() {
        assert!(is_accepted(&["swarm::logs::a"], &[true, true]));
        assert!(!is_accepted(&["swarm::logs::a"], &[true, false]));
        assert!(!is_accepted(&["swarm::logs::a"], &[false]));
    }

    #[test]
    fn lost_data_guards_and_incomplete_runs_are_not_repeated() {
        assert!(!is_accepted(&["swarm::logs::a", "swarm::moved_volumes::a"], &[]));
        assert!(!is_accepted(&["clients::swarm_host::guards::a"], &[]));
        assert!(!is_accepted(&["swarm::logs::a"; MAX_FAIL], &[]));
        assert!(!is_accepted(&[], &[]));
        assert!(include_str!("../../../.config/nextest.toml").contains(&format!("max-fail = {MAX_FAIL} ")));
    }
}

//! `cargo xtask sequences`: generated actions on a database in a swarm of real hosts.

use std::process::{Command, ExitCode};

use crate::packages;
use crate::test::{self, BuildProfile};
use crate::workspace::Workspace;

/// Usage text of `cargo xtask sequences`.
pub(crate) const USAGE: &str = "  sequences [--seed FIRST] [--count N] [--length N] [--parallel N] [--actions NAME:VARIANT,...]
                         check that a database keeps its rows through generated commands and faults on real hosts. Needs root
";

/// Runs the sequences. Their hosts claim free names, so other tests can run at the same time.
pub(crate) fn run(options: &[&str]) -> Result<ExitCode, String> {
    packages::for_tests()?;
    let program = test::build_binary(&Workspace::read()?, "skep-e2e", "sequences", BuildProfile::Debug)?;
    let status = Command::new(&program).args(options).status().map_err(|e| format!("run {}: {e}", program.display()))?;
    Ok(if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

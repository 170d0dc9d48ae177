//! `cargo xtask fuzz`: feeds random input to the parsers of external data. Works with the stable compiler.

use std::process::{Command, ExitCode};

use crate::build::{BuildProfile, build};
use crate::workspace::Workspace;

/// Usage text of `cargo xtask fuzz`.
pub(crate) const USAGE: &str = "  fuzz [TARGET…] [--seconds N | --inputs N] [--seed S]
                         feed random input to the parsers of compose files, templates, references, filters, logs and messages
                         for N seconds (default 60) or N inputs each, from seed S; `TARGET --input FILE` repeats one input
";

/// Builds and runs the fuzzer.
///
/// # Errors
/// If it cannot be built or started.
pub(crate) fn run(words: &[&str]) -> Result<ExitCode, String> {
    let workspace = Workspace::read()?;
    let binary = build(&workspace, "skep-fuzz", BuildProfile::Debug)?;
    let dir = workspace.target.join("fuzz");
    let status = Command::new(binary)
        .args(words)
        .arg("--dir")
        .arg(&dir)
        .current_dir(&workspace.root)
        .status()
        .map_err(|e| format!("run the fuzzer: {e}"))?;
    if status.success() {
        return Ok(ExitCode::SUCCESS);
    }
    Err(format!("the fuzzer ended with {status}: its findings are in {}", dir.display()))
}

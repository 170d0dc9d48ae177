//! `cargo xtask soak`: hours of ordinary work and faults with the optimised program.

use std::process::ExitCode;

use crate::build::{BuildProfile, build};
use crate::workspace::{Workspace, exit_code, passes};
use crate::{packages, test};

/// Usage text of `cargo xtask soak`.
pub(crate) const USAGE: &str =
    "  soak [MINUTES]         check that nothing grows and no request fails in 120 minutes of work and faults. Needs root
";

/// Runs the test in namespaces of its own.
pub(crate) fn run(options: &[&str]) -> Result<ExitCode, String> {
    let minutes = match options {
        [] => "120",
        [minutes] if minutes.parse::<u32>().is_ok() => minutes,
        _ => return Err(format!("usage: cargo xtask TASK\n\n{USAGE}")),
    };
    packages::for_tests()?;
    let workspace = Workspace::read()?;
    let mut command = workspace.isolated(&build(&workspace, test::E2E, BuildProfile::Debug)?.with_file_name("soak"));
    command.env("SKEP_BIN", build(&workspace, "skep", BuildProfile::Fast)?);
    passes(command.arg(minutes).arg(workspace.target.join("soak.jsonl")).current_dir(&workspace.root)).map(exit_code)
}

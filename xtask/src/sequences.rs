//! `cargo xtask sequences`: generated actions on a database in a swarm of real hosts.

use std::process::ExitCode;

use crate::build::{BuildProfile, build};
use crate::previous::PREVIOUS;
use crate::workspace::{Workspace, exit_code, passes};
use crate::{packages, previous, test};

/// Usage text of `cargo xtask sequences`.
pub(crate) const USAGE: &str = "  sequences [--seed FIRST] [--count N] [--length N] [--parallel N] [--actions NAME:VARIANT,...]
                         check that a database keeps its rows through generated commands and faults on real hosts. Needs root
";

/// Runs the sequences in namespaces of their own.
pub(crate) fn run(options: &[&str]) -> Result<ExitCode, String> {
    packages::for_tests()?;
    let workspace = Workspace::read()?;
    let mut command = workspace.isolated(&build(&workspace, test::E2E, BuildProfile::Debug)?.with_file_name("sequences"));
    command.env("SKEP_BIN", test::program(&workspace)?).env(PREVIOUS.variable, previous::provide(&workspace, &PREVIOUS)?);
    passes(command.args(options).current_dir(&workspace.root)).map(exit_code)
}

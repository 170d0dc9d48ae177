//! `cargo xtask bench swarm-host`: compares the swarm socket with the sockets of its hosts (`crates/e2e`, program `swarm-host`).

use std::process::{Command, ExitCode};

use super::table;
use crate::packages;
use crate::test::{BuildProfile, build_binary};
use crate::turn::Turn;
use crate::workspace::Workspace;

/// Runs the benchmark.
pub(crate) fn run(words: &[&str]) -> Result<ExitCode, String> {
    let workspace = Workspace::read()?;
    let (skep, smoke) = match words {
        [] => (super::program(&workspace, BuildProfile::Release)?, None),
        ["--smoke"] => (super::program(&workspace, BuildProfile::Debug)?, Some("--smoke")),
        ["--binary", file] => (std::fs::canonicalize(file).map_err(|e| format!("find {file}: {e}"))?, None),
        other => return Err(format!("bench swarm-host: unknown words {}: expected --smoke or --binary FILE", other.join(" "))),
    };
    packages::for_tests()?;
    // The program only measures, so a debug build is sufficient.
    let program = build_binary(&workspace, "skep-e2e", "swarm-host", BuildProfile::Debug)?;
    let _turn = Turn::take()?;
    println!("{}\n", table::machine());
    let status = Command::new(&program).args(smoke).env("SKEP_BIN", &skep).status();
    let status = status.map_err(|e| format!("run {}: {e}", program.display()))?;
    Ok(if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

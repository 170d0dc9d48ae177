//! `cargo xtask bench swarm-host`: compares the swarm socket with the sockets of its hosts (`crates/dev/e2e`, program `swarm-host`).

use std::process::{Command, ExitCode};

use super::table;
use super::turn::Turn;
use crate::build::BuildProfile;
use crate::packages;
use crate::workspace::{Workspace, exit_code, passes};

/// Runs the benchmark.
pub(crate) fn run(words: &[&str]) -> Result<ExitCode, String> {
    let workspace = Workspace::read()?;
    let (skep, smoke) = match words {
        [] => (super::program(&workspace, BuildProfile::Fast)?, None),
        ["--smoke"] => (super::program(&workspace, BuildProfile::Debug)?, Some("--smoke")),
        ["--binary", file] => (std::fs::canonicalize(file).map_err(|e| format!("find {file}: {e}"))?, None),
        other => return Err(format!("bench swarm-host: unknown words {}: expected --smoke or --binary FILE", other.join(" "))),
    };
    packages::for_tests()?;
    let driver = super::driver(&workspace)?;
    let _turn = Turn::take()?;
    println!("{}\n", table::machine());
    passes(Command::new(&driver).arg("swarm-host").args(smoke).env("SKEP_BIN", &skep)).map(exit_code)
}

//! `cargo xtask bench hollow`: real managers and agents with simulated containers (`skep-hollow` of `crates/dev/sim`).

use std::process::{Command, ExitCode};

use super::plan::ALLOCATOR;
use super::table;
use super::turn::Turn;
use crate::build::{BuildProfile, build};
use crate::workspace::{Workspace, exit_code, passes};

const REAL_HOSTS: &str = "--real-hosts";

/// Runs the benchmark.
pub(crate) fn run(words: &[&str]) -> Result<ExitCode, String> {
    let workspace = Workspace::read()?;
    let hollow = build(&workspace, "skep-sim", BuildProfile::Fast)?.with_file_name("skep-hollow");
    let (mut command, _turn) = if words.contains(&REAL_HOSTS) {
        let mut guests = Command::new(super::driver(&workspace)?);
        guests.arg("guests").arg(&hollow).env("SKEP_BIN", super::program(&workspace, BuildProfile::Fast)?);
        (guests, Some(Turn::take()?))
    } else {
        (Command::new(&hollow), None)
    };
    println!("{}\nReal managers and agents, simulated containers.\n", table::machine());
    passes(command.args(words.iter().filter(|word| **word != REAL_HOSTS)).envs(ALLOCATOR)).map(exit_code)
}

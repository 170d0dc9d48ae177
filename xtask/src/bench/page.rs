//! `cargo xtask bench page`: measures the streams of the web page on a swarm of three hosts (`crates/dev/e2e`, module `page`).

use std::process::{Command, ExitCode};

use super::table;
use super::turn::Turn;
use crate::build::BuildProfile;
use crate::workspace::{Workspace, exit_code, passes};

/// Runs the benchmark. Its namespaces end with it.
pub(crate) fn run(words: &[&str]) -> Result<ExitCode, String> {
    let profile = match words {
        [] => BuildProfile::Fast,
        ["--smoke"] => BuildProfile::Debug,
        other => return Err(format!("bench page: unknown words {}: the only option is --smoke", other.join(" "))),
    };
    let workspace = Workspace::read()?;
    let skep = super::program(&workspace, profile)?;
    let driver = super::driver(&workspace)?;
    let _turn = Turn::take()?;
    println!("{}\n", table::machine());
    passes(Command::new(&driver).arg("page").args(words).env("SKEP_BIN", &skep)).map(exit_code)
}

//! `cargo xtask bench volumes`: PostgreSQL under load is moved, copied to a standby, and backed up (`crates/dev/e2e`, program `volumes`). The
//! part `files` observes the standby of 100,000 small files instead, and `idle` the cost of 50 volumes without changes.

use std::process::{Command, ExitCode};

use super::table;
use super::turn::Turn;
use crate::build::BuildProfile;
use crate::packages;
use crate::workspace::{Workspace, exit_code, passes};

/// Runs the benchmark. Fails if a move loses a row.
pub(crate) fn run(words: &[&str]) -> Result<ExitCode, String> {
    // Size in megabytes, files or volumes, and seconds for which the standby is observed.
    let (profile, numbers): (_, &[&str]) = match words {
        [] => (BuildProfile::Fast, &["10000", "130"]),
        ["--smoke"] => (BuildProfile::Debug, &["100", "5"]),
        ["files"] => (BuildProfile::Fast, &["files", "100000", "130"]),
        ["files", "--smoke"] => (BuildProfile::Debug, &["files", "1000", "5"]),
        ["idle"] => (BuildProfile::Fast, &["idle", "50", "110"]),
        ["idle", "--smoke"] => (BuildProfile::Debug, &["idle", "3", "2"]),
        other => return Err(format!("bench volumes: unknown words {}: expected [files|idle] [--smoke]", other.join(" "))),
    };
    packages::for_tests()?;
    let workspace = Workspace::read()?;
    let skep = super::program(&workspace, profile)?;
    let driver = super::driver(&workspace)?;
    let _turn = Turn::take()?;
    println!("{}\n", table::machine());
    passes(Command::new(&driver).arg("volumes").args(numbers).env("SKEP_BIN", &skep)).map(exit_code)
}

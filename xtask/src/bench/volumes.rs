//! `cargo xtask bench volumes`: PostgreSQL under load is moved, copied to a standby, and backed up (`crates/e2e`, program `volumes`). The
//! part `files` observes the standby of 100,000 small files instead.

use std::process::{Command, ExitCode};

use super::table;
use crate::packages;
use crate::test::{BuildProfile, build_binary, stripped};
use crate::turn::Turn;
use crate::workspace::Workspace;

/// Runs the benchmark. Fails if a move loses a row.
pub(crate) fn run(words: &[&str]) -> Result<ExitCode, String> {
    // Size in megabytes or files, and seconds for which the standby is observed.
    let (profile, numbers): (_, &[&str]) = match words {
        [] => (BuildProfile::Release, &["10000", "130"]),
        ["--smoke"] => (BuildProfile::Debug, &["100", "5"]),
        ["files"] => (BuildProfile::Release, &["files", "100000", "130"]),
        ["files", "--smoke"] => (BuildProfile::Debug, &["files", "1000", "5"]),
        other => return Err(format!("bench volumes: unknown words {}: expected [files] [--smoke]", other.join(" "))),
    };
    packages::for_tests()?;
    let workspace = Workspace::read()?;
    let skep = stripped(super::program(&workspace, profile)?);
    // The program only measures, so a debug build is sufficient.
    let volumes = build_binary(&workspace, "skep-e2e", "volumes", BuildProfile::Debug)?;
    let _turn = Turn::take()?;
    println!("{}\n", table::machine());
    let status = Command::new(&volumes).args(numbers).env("SKEP_BIN", &skep).status();
    let status = status.map_err(|e| format!("run {}: {e}", volumes.display()))?;
    Ok(if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

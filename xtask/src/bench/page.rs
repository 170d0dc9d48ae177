//! `cargo xtask bench page`: measures the streams of the web page on a swarm of three hosts (`crates/e2e`, module `page`).

use std::process::{Command, ExitCode};

use super::table;
use crate::test::{BuildProfile, build_binary};
use crate::turn::Turn;
use crate::workspace::Workspace;

/// Runs the benchmark. Its namespaces end with it.
pub(crate) fn run(words: &[&str]) -> Result<ExitCode, String> {
    let profile = match words {
        [] => BuildProfile::Release,
        ["--smoke"] => BuildProfile::Debug,
        other => return Err(format!("bench page: unknown words {}: the only option is --smoke", other.join(" "))),
    };
    let workspace = Workspace::read()?;
    let skep = super::program(&workspace, profile)?;
    // The program only measures, so a debug build is sufficient.
    let page = build_binary(&workspace, "skep-e2e", "page", BuildProfile::Debug)?;
    // Tests that create hosts would compete for the cores.
    let _turn = Turn::take()?;
    println!("{}\n", table::machine());
    let status = Command::new(&page).args(words).env("SKEP_BIN", &skep).status();
    let status = status.map_err(|e| format!("run {}: {e}", page.display()))?;
    Ok(if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

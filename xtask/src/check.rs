//! `cargo xtask check`: the checks before a commit, chosen by the changed files.

pub(crate) mod scope;

use std::process::ExitCode;
use std::time::Instant;

use self::scope::Scope;
use crate::long::jobs::JOBS;
use crate::test::E2E;
use crate::workspace::{Workspace, cargo, exit_code, passes};
use crate::{build, house, test, ui};

/// Part of the usage of `cargo xtask`.
pub(crate) const USAGE: &str = "  check [--since COMMIT] [--stress] [--dry-run]
                         check the uncommitted changes, or else the last commit: format, layout, Clippy and unit tests of the changed
                         crates, and the related end-to-end tests
                         --stress    also run the changed end-to-end tests ten times, while daemons are paused at random
                         --dry-run   only print the selection
";

/// Runs the checks, and stops at the first one that fails.
pub(crate) fn run(words: &[&str]) -> Result<ExitCode, String> {
    let others: Vec<&str> = words.iter().copied().filter(|word| !matches!(*word, "--stress" | "--dry-run")).collect();
    let workspace = Workspace::read()?;
    let since = match others[..] {
        [] if workspace.changed_files("HEAD")?.is_empty() => "HEAD~",
        [] => "HEAD",
        ["--since", commit] => commit,
        _ => return Err(format!("usage:\n{USAGE}")),
    };
    let files = workspace.changed_files(since)?;
    let scope = Scope::of(&files, &workspace.crates());
    let crates: Vec<&str> = scope.crates.iter().map(String::as_str).collect();
    println!(
        "Changed files since {since}: {}\nCrates: {}",
        files.len(),
        if crates.is_empty() { "none".into() } else { crates.join(" ") }
    );
    println!("End-to-end tests: {}", scope.tests().collect::<Vec<_>>().join(" "));
    let jobs = Vec::from_iter(JOBS.iter().filter(|job| job.concerns(&files)).map(|job| job.name));
    println!("Left to `cargo xtask long`: {}", if jobs.is_empty() { "none".into() } else { jobs.join(" ") });
    let is_stressed = words.contains(&"--stress");
    if is_stressed && scope.changed_tests.is_empty() {
        return Err(
            "check --stress: no end-to-end test has changed: name tests with `cargo xtask test --stress NAME`".to_owned()
        );
    }
    if words.contains(&"--dry-run") {
        return Ok(ExitCode::SUCCESS);
    }

    let begin = Instant::now();
    step("cargo fmt", || passes(cargo().args(["fmt", "--all", "--check"])).map(exit_code))?;
    step("house", house::run)?;
    if scope.has_page {
        step("web page", || ui::run(&["--check"]))?;
    }
    if !crates.is_empty() {
        step("Clippy", || build::clippy(&workspace, &crates))?;
    }
    let filter = scope.filter();
    let selection: Vec<&str> = crates.iter().chain(&[E2E]).flat_map(|name| ["-p", name]).chain(["-E", &filter]).collect();
    step("tests", || test::run(&[&selection[..], &["--status-level=slow"]].concat()))?;
    if is_stressed {
        let filter = scope::beginning_with(scope.changed_tests.iter().map(String::as_str));
        step("stress", || test::run(&["--stress", "-p", E2E, "-E", &filter]))?;
    }
    println!("The check has passed in {} s.", begin.elapsed().as_secs());
    println!("Left to .ci/run: other crates and end-to-end tests, and the fuzzer.");
    Ok(ExitCode::SUCCESS)
}

fn step(name: &str, run: impl FnOnce() -> Result<ExitCode, String>) -> Result<(), String> {
    let begin = Instant::now();
    if run()? != ExitCode::SUCCESS {
        return Err(format!("check: the step \"{name}\" has failed"));
    }
    println!("== {} s: {name}", begin.elapsed().as_secs());
    Ok(())
}

//! The programs of earlier releases, for tests of upgrades. Each is built from its commit, once for each machine.

use std::path::PathBuf;
use std::process::{Command, ExitCode};

use crate::build::{BuildProfile, stripped};
use crate::cache;
use crate::libraries::Libraries;
use crate::workspace::{Workspace, call, cargo, given_program, succeed};

/// A release whose program tests run.
pub(crate) struct TestedRelease {
    /// Its entry in the cache.
    name: &'static str,
    commit: &'static str,
    /// The variable that names the program, for this task and for the tests.
    pub(crate) variable: &'static str,
    /// A part of the names of its tests, which are all long.
    pub(crate) tests: &'static str,
}

/// Version 0.3.0, for mixed swarms.
pub(crate) const PREVIOUS: TestedRelease = TestedRelease {
    name: "previous",
    commit: "7901d73e2836b7c773bceed655d2f57470b02a80",
    variable: "SKEP_PREVIOUS",
    tests: "released::long::mixed::",
};
/// The release with the oldest shims that a daemon must take over.
pub(crate) const FIRST: TestedRelease = TestedRelease {
    name: "first",
    commit: "c32f792907bfa8c485b3c48cf565bfffed75fe59",
    variable: "SKEP_FIRST",
    tests: "released::long::containers_of_the_first_release",
};

/// Part of the usage of `cargo xtask`.
pub(crate) const USAGE: &str =
    "  previous               build the previous release into the cache, and print the path of its program\n";

/// Prints the path of the program.
pub(crate) fn run() -> Result<ExitCode, String> {
    println!("{}", provide(&Workspace::read()?, &PREVIOUS)?.display());
    Ok(ExitCode::SUCCESS)
}

/// Returns the program, and builds it if necessary.
pub(crate) fn provide(workspace: &Workspace, release: &TestedRelease) -> Result<PathBuf, String> {
    let TestedRelease { name, commit, variable, .. } = *release;
    if let Some(given) = given_program(variable)? {
        return Ok(given);
    }
    let _lock = cache::lock(name)?;
    let dir = cache::path(name)?;
    let program = dir.join(commit).join("skep");
    if program.exists() {
        return Ok(program);
    }
    eprintln!("==> building the {name} release from commit {commit:.8}; {variable}=PROGRAM would save this");
    let source = dir.join("source");
    let target = source.join("target");
    [&dir, &source].into_iter().try_for_each(|dir| cache::empty(dir))?;
    call(workspace.git(&["archive", commit, "--output"]).arg(source.join("source.tar")))
        .map_err(|e| format!("read the {name} release: {e}: run `git fetch --unshallow`, or set {variable} to its program"))?;
    call(Command::new("tar").args(["--extract", "--file=source.tar"]).current_dir(&source))?;
    // With the current settings, many libraries are those of the cache.
    Libraries::of(workspace, &target, BuildProfile::Debug)?.restore()?;
    let mut build = cargo();
    build
        .args(["build", "--locked", "--config=profile.dev.debug=false", "--config"])
        .arg(workspace.root.join(".cargo/config.toml"));
    succeed(build.arg("--target-dir").arg(&target).env("CARGO_INCREMENTAL", "0").current_dir(&source))?;
    cache::empty(&dir.join(commit))?;
    let moved = std::fs::rename(stripped(&target.join("debug/skep"))?, &program);
    moved.and_then(|()| std::fs::remove_dir_all(&source)).map_err(|e| format!("write {}: {e}", program.display()))?;
    Ok(program)
}

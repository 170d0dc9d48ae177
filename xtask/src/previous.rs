//! The program of the previous release, for tests of mixed swarms. It is built from its commit, once for each machine.

use std::path::PathBuf;
use std::process::{Command, ExitCode};

use crate::build::{BuildProfile, stripped};
use crate::cache;
use crate::libraries::Libraries;
use crate::workspace::{Workspace, call, cargo, given_program, succeed};

/// Version 0.2.0.
const COMMIT: &str = "549df71826339caf16e6bcfca8825591773708b0";
/// The variable that names the program, for this task and for the tests.
pub(crate) const VARIABLE: &str = "SKEP_PREVIOUS";

/// Part of the usage of `cargo xtask`.
pub(crate) const USAGE: &str =
    "  previous               build the previous release into the cache, and print the path of its program\n";

/// Prints the path of the program.
pub(crate) fn run() -> Result<ExitCode, String> {
    println!("{}", provide(&Workspace::read()?)?.display());
    Ok(ExitCode::SUCCESS)
}

/// Returns the program, and builds it if necessary.
pub(crate) fn provide(workspace: &Workspace) -> Result<PathBuf, String> {
    if let Some(given) = given_program(VARIABLE)? {
        return Ok(given);
    }
    let _lock = cache::lock("previous")?;
    let dir = cache::path("previous")?;
    let program = dir.join(COMMIT).join("skep");
    if program.exists() {
        return Ok(program);
    }
    eprintln!("==> building the previous release from commit {COMMIT:.8}; {VARIABLE}=PROGRAM would save this");
    let source = dir.join("source");
    let target = source.join("target");
    [&dir, &source].into_iter().try_for_each(|dir| cache::empty(dir))?;
    call(workspace.git(&["archive", COMMIT, "--output"]).arg(source.join("source.tar"))).map_err(|e| {
        format!("read the previous release: {e}: run `git fetch --unshallow`, or set {VARIABLE} to its program")
    })?;
    call(Command::new("tar").args(["--extract", "--file=source.tar"]).current_dir(&source))?;
    // With the current settings, many libraries are those of the cache.
    Libraries::of(workspace, &target, BuildProfile::Debug)?.restore()?;
    let mut build = cargo();
    build
        .args(["build", "--locked", "--config=profile.dev.debug=false", "--config"])
        .arg(workspace.root.join(".cargo/config.toml"));
    succeed(build.arg("--target-dir").arg(&target).env("CARGO_INCREMENTAL", "0").current_dir(&source))?;
    cache::empty(&dir.join(COMMIT))?;
    let moved = std::fs::rename(stripped(&target.join("debug/skep"))?, &program);
    moved.and_then(|()| std::fs::remove_dir_all(&source)).map_err(|e| format!("write {}: {e}", program.display()))?;
    Ok(program)
}

//! `cargo xtask sim`: builds the simulator with optimisations and a deterministic tokio, and runs one process per core.
//! Succeeds only if all of them do.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode};

use crate::workspace::{Workspace, cargo};

/// Usage text of `cargo xtask sim`.
pub(crate) const USAGE: &str = "  sim [--hours N] [--within SECONDS] [--seed S] [OPTIONS…]
                         simulate N hours (default 1) of a swarm with 5 managers and 50 nodes, with seeds from S on, and start
                         no new simulation after SECONDS of real time. After a failure, the reported seed with `--seeds 1`
                         repeats it, and `--only` limits it to the events that matter
  sim --sequences N [--seed S] [--keep-going]
                         simulate N sequences of 30 actions and faults around a database, and check that it loses no rows
  sim --liars N [--seed S] [--keep-going]
                         simulate N swarms with a worker that lies, and check that it affects only its own tasks
  sim --build            only build the simulator and the optimised tests
";

/// Settings of glibc's allocator: large pages for the heap, and more free blocks of each size. Saves a tenth of the time.
const ALLOCATOR: (&str, &str) = ("GLIBC_TUNABLES", "glibc.malloc.hugetlb=1:glibc.malloc.tcache_count=1000");
/// Distance between the first seeds of two processes.
const STRIDE: u64 = 1_000_000;

/// Builds and runs the simulator.
///
/// # Errors
/// If it cannot be built or started.
pub(crate) fn run(options: &[&str]) -> Result<ExitCode, String> {
    if options == ["--build"] {
        return build().map(|_| ExitCode::SUCCESS);
    }
    let (mut hours, mut seed, mut sequences, mut rest) = (1.0, 1, None, Vec::new());
    let mut words = options.iter();
    while let Some(w) = words.next() {
        let mut value = || words.next().ok_or_else(|| format!("{w} needs a value"));
        match *w {
            "--hours" => hours = value()?.parse::<f64>().map_err(|e| format!("--hours: {e}"))?,
            "--seed" => seed = value()?.parse::<u64>().map_err(|e| format!("--seed: {e}"))?,
            "--sequences" | "--liars" => sequences = Some((*w, value()?.parse::<u64>().map_err(|e| format!("{w}: {e}"))?)),
            _ => rest.push(*w),
        }
    }
    let binary = build()?;
    let processes = std::thread::available_parallelism().map_or(1, |n| n.get() as u64);
    if let Some((option, count)) = sequences {
        let share = count.div_ceil(processes).max(1);
        let part = |first: u64| {
            let count = share.min(count - first).to_string();
            start(&binary, seed + first, hours, &[&[option, &count], &rest[..]].concat())
        };
        return finish((0..count).step_by(share as usize).map(part).collect::<Result<_, _>>()?);
    }
    if rest.contains(&"--seeds") {
        return finish(vec![start(&binary, seed, hours, &rest)?]);
    }
    // The same seed must produce the same trace twice.
    let twice = |_| simulator(&binary).args(["--seed", "7", "--seeds", "2", "--seconds", "60", "--shrink", "0"]).output();
    let traces: Vec<_> = (0..2).map(twice).collect::<Result<_, _>>().map_err(|e| format!("run the simulator: {e}"))?;
    let trace = |out: &std::process::Output| {
        let text = String::from_utf8_lossy(&out.stdout).into_owned();
        text.lines().filter(|l| l.contains("trace")).map(str::to_owned).collect::<Vec<_>>()
    };
    if trace(&traces[0]).is_empty() || trace(&traces[0]) != trace(&traces[1]) {
        return Err("the simulator is not deterministic: one seed produced two traces".into());
    }
    let share = hours / processes as f64;
    let all = (0..processes).map(|i| start(&binary, seed + i * STRIDE, share, &rest)).collect::<Result<_, _>>()?;
    finish(all)
}

/// Builds the simulator and returns its path.
///
/// # Errors
/// If it cannot be built.
pub(crate) fn build() -> Result<PathBuf, String> {
    let workspace = Workspace::read()?;
    // Together with the tests, so that both have the same features and the libraries are compiled once.
    build_with(&workspace, &workspace.root, &["--package", "skep-plan", "--bins", "--tests"])
}

/// Runs the tests that plan or simulate many events. They are optimised like the simulator, which makes them ten times faster. Returns
/// false if a test fails.
///
/// # Errors
/// If they cannot be built or started.
pub(crate) fn tests(workspace: &Workspace, options: &[&str]) -> Result<bool, String> {
    let mut command = cargo();
    command.args(["nextest", "run", "--profile", "optimised", "--cargo-profile", "sim", "--package", "skep-sim"]);
    command.args(["--package", "skep-plan"]).args(options);
    let status = optimised(&mut command, workspace).current_dir(&workspace.root).status();
    status.map(|status| status.success()).map_err(|e| format!("run cargo nextest: {e}"))
}

/// Sets the target folder and the flags of the simulator.
fn optimised<'a>(command: &'a mut Command, workspace: &Workspace) -> &'a mut Command {
    let flags = std::env::var("RUSTFLAGS").unwrap_or_default();
    command.arg("--target-dir").arg(workspace.target.join("sim")).env("RUSTFLAGS", format!("{flags} --cfg tokio_unstable"));
    // Clippy, which CI compiles with, leaves out some optimisations.
    command.env_remove("RUSTC_WORKSPACE_WRAPPER")
}

/// Builds the simulator from a tree that may be a copy of the workspace. Both share a target folder, so each build
/// replaces the other's binary.
///
/// # Errors
/// If it cannot be built.
pub(crate) fn build_of(workspace: &Workspace, tree: &Path) -> Result<PathBuf, String> {
    build_with(workspace, tree, &[])
}

fn build_with(workspace: &Workspace, tree: &Path, options: &[&str]) -> Result<PathBuf, String> {
    let mut command = cargo();
    command.args(["build", "--quiet", "--profile", "sim", "--package", "skep-sim"]).args(options);
    let status = optimised(&mut command, workspace).current_dir(tree).status();
    let status = status.map_err(|e| format!("build the simulator: {e}"))?;
    let binary = workspace.target.join("sim/sim/skep-sim");
    if status.success() { Ok(binary) } else { Err("build the simulator: cargo build failed".into()) }
}

fn simulator(binary: &Path) -> Command {
    let mut command = Command::new(binary);
    command.env(ALLOCATOR.0, ALLOCATOR.1);
    command
}

fn start(binary: &Path, seed: u64, hours: f64, rest: &[&str]) -> Result<Child, String> {
    simulator(binary)
        .args(["--seed", &seed.to_string(), "--hours", &hours.to_string()])
        .args(rest)
        .spawn()
        .map_err(|e| format!("start the simulator: {e}"))
}

fn finish(all: Vec<Child>) -> Result<ExitCode, String> {
    let mut code = ExitCode::SUCCESS;
    for mut child in all {
        let status = child.wait().map_err(|e| format!("wait for the simulator: {e}"))?;
        if !status.success() {
            code = ExitCode::FAILURE;
        }
    }
    Ok(code)
}

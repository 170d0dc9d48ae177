//! `cargo xtask sim`: builds the simulator with optimisations and a deterministic tokio, and runs one process per core.
//! Succeeds only if all of them do.

use std::path::Path;
use std::process::{Child, Command, ExitCode};

use crate::build::{BuildProfile, build};
use crate::workspace::Workspace;

/// Usage text of `cargo xtask sim`.
pub(crate) const USAGE: &str = "  sim [--hours N] [--within SECONDS] [--seed S] [OPTIONS…]
                         simulate N hours (default 1) of a swarm with 5 managers and 50 nodes, with seeds from S on, and start
                         no new simulation after SECONDS of real time. After a failure, the reported seed with `--seeds 1`
                         repeats it, and `--only` limits it to the events that matter
  sim --seeds N [--seed S] [OPTIONS…]
                         simulate exactly N seeds, which are the same on each machine
  sim --sequences N [--seed S] [--keep-going]
                         simulate N sequences of 30 actions and faults around a database, and check that it loses no rows
  sim --liars N [--seed S] [--keep-going]
                         simulate N swarms with a worker that lies, and check that it affects only its own tasks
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
    let workspace = Workspace::read()?;
    let (mut hours, mut seed, mut counted, mut rest) = (1.0, 1, None, Vec::new());
    let mut words = options.iter();
    while let Some(w) = words.next() {
        let mut value = || words.next().ok_or_else(|| format!("{w} needs a value"));
        match *w {
            "--hours" => hours = value()?.parse::<f64>().map_err(|e| format!("--hours: {e}"))?,
            "--seed" => seed = value()?.parse::<u64>().map_err(|e| format!("--seed: {e}"))?,
            "--seeds" | "--sequences" | "--liars" => {
                counted = Some((*w, value()?.parse::<u64>().map_err(|e| format!("{w}: {e}"))?))
            }
            _ => rest.push(*w),
        }
    }
    let binary = build(&workspace, "skep-sim", BuildProfile::Fast)?;
    if matches!(counted, None | Some(("--seeds", 2..))) {
        check_determinism(&binary)?;
    }
    let processes = std::thread::available_parallelism().map_or(1, |n| n.get() as u64);
    if let Some((option, count)) = counted {
        let share = count.div_ceil(processes).max(1);
        let part = |first: u64| {
            let count = share.min(count - first).to_string();
            start(&binary, seed + first, hours, &[&[option, &count], &rest[..]].concat())
        };
        return finish((0..count).step_by(share as usize).map(part).collect::<Result<_, _>>()?);
    }
    let share = hours / processes as f64;
    let all = (0..processes).map(|i| start(&binary, seed + i * STRIDE, share, &rest)).collect::<Result<_, _>>()?;
    finish(all)
}

/// Checks that the same seed produces the same trace twice.
fn check_determinism(binary: &Path) -> Result<(), String> {
    let trace = || {
        let output = simulator(binary).args(["--seed", "7", "--seeds", "2", "--seconds", "60", "--shrink", "0"]).output();
        let output = output.map_err(|e| format!("run the simulator: {e}"))?;
        let text = String::from_utf8_lossy(&output.stdout);
        Ok::<_, String>(text.lines().filter(|line| line.contains("trace")).collect::<String>())
    };
    let first = trace()?;
    if first.is_empty() || first != trace()? {
        return Err(
            "the simulator is not deterministic: one seed produced two traces. RUSTFLAGS needs --cfg tokio_unstable".into()
        );
    }
    Ok(())
}

/// Returns a command for the simulator.
pub(crate) fn simulator(binary: &Path) -> Command {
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

//! Runs a test or the simulator with one bug enabled.

use std::ffi::OsString;
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use super::SWITCH;
use crate::build::{BuildProfile, TestProgram, compile};
use crate::test::E2E;
use crate::workspace::{Workspace, call, read};

/// The swarms in which the simulator looks for a bug, in this order. A count decides, so the result is the same on each machine.
const SIMULATIONS: [&[&str]; 2] =
    [&["--hosts", "12", "--managers", "3", "--seconds", "120", "--hours", "16"], &["--hours", "3"]];
/// Time limit of a test without a bug.
const LIMIT: Duration = Duration::from_secs(600);
/// With a bug, a test hangs if it takes ten times as long as without, and this much more.
const HANG: Duration = Duration::from_secs(60);

/// The tests of the copy with the bugs.
pub(super) struct Tests<'a> {
    copy: &'a Workspace,
    programs: Vec<TestProgram>,
    skep: Option<PathBuf>,
    /// Variables by which the tests find the programs that they run.
    tools: Vec<(&'static str, OsString)>,
}

impl<'a> Tests<'a> {
    /// Builds the tests of some crates.
    pub(super) fn build(copy: &'a Workspace, packages: &[&str], tools: Vec<(&'static str, OsString)>) -> Result<Self, String> {
        let programs = if packages.is_empty() {
            Vec::new()
        } else {
            compile(copy, BuildProfile::Debug, packages, &["--tests", "--keep-going"])?
        };
        let skep = packages.contains(&E2E).then(|| crate::build::build(copy, "skep", BuildProfile::Debug)).transpose()?;
        Ok(Self { copy, programs, skep, tools })
    }

    /// Runs the tests of a crate whose names contain `filter`. Returns how one of them has detected the bug, or `None`.
    pub(super) fn detect(&self, bug: &str, package: &str, filter: &str) -> Result<Option<String>, String> {
        let crates = self.copy.crates();
        let (_, dir) = crates.iter().find(|(name, _)| *name == package).ok_or_else(|| format!("unknown crate {package}"))?;
        let log = self.copy.target.join(format!("{}.log", crate::cache::key(bug)));
        let mut has_tests = false;
        for program in self.programs.iter().filter(|program| program.dir.ends_with(dir)) {
            let list = call(Command::new(&program.path).args(["--list", filter]))?;
            for test in list.lines().filter_map(|line| line.strip_suffix(": test")) {
                has_tests = true;
                let begin = Instant::now();
                // Otherwise a broken test would seem to detect every bug.
                if wait(self.start(program, test, "", &log)?, LIMIT)? != Some(true) {
                    return Err(format!("{test} fails without any bug:\n{}", read(&log)?));
                }
                let limit = 10 * begin.elapsed() + HANG;
                match wait(self.start(program, test, bug, &log)?, limit)? {
                    Some(true) => {}
                    Some(false) => return Ok(Some(format!("{test} fails"))),
                    None => return Ok(Some(format!("{test} hangs"))),
                }
            }
        }
        if has_tests { Ok(None) } else { Err(format!("{package} has no test with {filter:?} in its name")) }
    }

    fn start(&self, program: &TestProgram, test: &str, bug: &str, log: &Path) -> Result<Child, String> {
        let fail = |e: std::io::Error| format!("run {test}: {e}");
        let log = File::create(log).map_err(fail)?;
        let mut command = self.copy.isolated(&program.path);
        command.args(["--exact", test]).current_dir(&program.dir).envs(self.skep.iter().map(|skep| ("SKEP_BIN", skep)));
        command.envs(self.tools.iter().cloned());
        command.envs([(SWITCH, bug), ("SKEP_NO_SKIP", "1"), ("RUST_BACKTRACE", "0")]);
        // The smallest failing case is of no interest, and must not be kept for the next bug.
        command.envs([("PROPTEST_MAX_SHRINK_ITERS", "0"), ("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "1")]);
        command.stdin(Stdio::null()).stdout(log.try_clone().map_err(fail)?).stderr(log).process_group(0).spawn().map_err(fail)
    }
}

/// Returns whether a test has passed, or ends it and returns `None` after the limit.
fn wait(mut test: Child, limit: Duration) -> Result<Option<bool>, String> {
    let fail = |e: std::io::Error| format!("wait for a test: {e}");
    let begin = Instant::now();
    while begin.elapsed() < limit {
        if let Some(status) = test.try_wait().map_err(fail)? {
            return Ok(Some(status.success()));
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    call(Command::new("bash").args(["-c", &format!("kill -- -{}", test.id())]))?;
    test.wait().map(|_| None).map_err(fail)
}

/// Runs the simulator. Returns how it has detected the bug, or `None`.
pub(super) fn in_simulator(binary: &Path, bug: &str) -> Result<Option<String>, String> {
    for options in SIMULATIONS {
        let Some(report) = violation(binary, bug, options)? else { continue };
        let line = report.lines().find(|line| line.contains("invariant") || line.contains("panicked"));
        let line = line.ok_or_else(|| format!("the simulator has failed without a violation:\n{report}"))?;
        // Otherwise a real bug would seem to detect every mutant. A panic names no seed, so all are repeated.
        let repeat = report.lines().find_map(|line| line.strip_prefix("repeat with: "));
        let seed: Option<Vec<&str>> = repeat.map(|line| line.split(' ').skip_while(|word| !word.starts_with("--")).collect());
        return match violation(binary, "", seed.as_deref().unwrap_or(options))? {
            Some(report) => Err(format!("the simulator fails without any bug:\n{report}")),
            None => Ok(Some(format!("{line:.160}"))),
        };
    }
    Ok(None)
}

/// Returns the output of the simulator if it fails.
fn violation(binary: &Path, bug: &str, options: &[&str]) -> Result<Option<String>, String> {
    let output = crate::sim::simulator(binary).env(SWITCH, bug).args(["--shrink", "0"]).args(options).output();
    let output = output.map_err(|e| format!("start the simulator: {e}"))?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    Ok((!output.status.success()).then(|| format!("{text}{}", output.status)))
}

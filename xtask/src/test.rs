//! `cargo xtask test`: builds the selected tests, provides what they need, and runs the cheapest ones first.

mod races;
mod report;
mod selection;
mod tools;

pub(crate) use tools::provide_conda;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

use self::report::Report;
use self::selection::Selection;
use crate::build::{BuildProfile, build, compile, selecting, stripped};
use crate::workspace::{Workspace, call, cargo, exit_code, given_program, passes, read, write};
use crate::{cache, packages, previous};

/// Part of the usage of `cargo xtask`.
pub(crate) const USAGE: &str = "  test [-p CRATE]… [-E FILTERSET] [NAME…] [OPTIONS…]
                         run the tests except the long ones, and the scenarios only if a NAME or FILTERSET selects them. OPTIONS go to
                         `cargo nextest run`
  test --long …          select among the long tests instead; includes --sid
  test --swarm-host      run the tests of containers on one host through a swarm socket
  test --stress …        run each selected test ten times, while daemons are paused at random
  test --sid …           use Docker's clients of Debian sid, too
";

/// The crate with the end-to-end tests.
pub(crate) const E2E: &str = "skep-e2e";
/// The crates whose long tests plan or simulate many events, and need optimisations.
const OPTIMISED: [&str; 2] = ["skep-plan", "skep-sim"];
/// The long tests. `.config/nextest.toml` defines `default()`.
const LONG: &str = "(test(/(^|::)long::/) | not default() & not package(=skep-e2e))";
/// Tests of hosts mostly wait: it takes this many to keep two cores busy.
const THREADS: usize = 7;

/// Tests that run together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Unit,
    EndToEnd,
    /// The long tests of [`OPTIMISED`]. They come last, because they need a second build.
    Optimised,
}

impl Stage {
    /// Returns the filterset. The stages together contain each test of the level once.
    fn filter(self, level: &str) -> String {
        let optimised = format!("{LONG} & package(/^({})$/)", OPTIMISED.join("|"));
        match self {
            Self::Unit => format!("{level} & not package(={E2E}) & not ({optimised})"),
            Self::EndToEnd => format!("{level} & package(={E2E})"),
            Self::Optimised => format!("{level} & {optimised}"),
        }
    }
}

/// Runs the selected tests.
pub(crate) fn run(words: &[&str]) -> Result<ExitCode, String> {
    run_with(words, &[])
}

/// Installs what the end-to-end tests run. Returns the variables by which they find it.
pub(crate) fn provide_tools(workspace: &Workspace) -> Result<Vec<(&'static str, OsString)>, String> {
    tools::provide(workspace, &Selection::read(&["-p", E2E])?)
}

/// Runs the selected tests with additional environment variables.
pub(crate) fn run_with(words: &[&str], variables: &[(&str, &str)]) -> Result<ExitCode, String> {
    let selection = Selection::read(words)?;
    let workspace = Workspace::read()?;
    if let Some(unknown) = selection.packages.iter().find(|name| workspace.package(name).is_none()) {
        return Err(format!("test {unknown}: the workspace has no such crate: names are like skep-plan"));
    }
    tools::provide_nextest()?;
    // The registries are slow at times, and the build needs only the processor.
    let (built, provided) = std::thread::scope(|scope| {
        let provided = scope.spawn(|| tools::provide(&workspace, &selection));
        (compile(&workspace, BuildProfile::Debug, &selection.packages, &["--tests"]), provided.join())
    });
    built?;
    let mut environment = provided.map_err(|_| "install the tools of the tests: the thread panicked")??;
    if selection.options.contains(&"--no-run") {
        return Ok(ExitCode::SUCCESS);
    }
    environment.extend(variables.iter().chain(&selection.variables).map(|(name, value)| (*name, value.into())));
    let dir = workspace.target.join(format!("tests/run-{}", std::process::id()));
    cache::empty(&dir)?;
    TestRun { workspace: &workspace, selection: &selection, environment, dir }.all_stages().map(exit_code)
}

/// One call of `cargo xtask test`.
struct TestRun<'a> {
    workspace: &'a Workspace,
    selection: &'a Selection<'a>,
    environment: Vec<(&'a str, OsString)>,
    /// Its files, apart from those of other runs in the same clone.
    dir: PathBuf,
}

impl Drop for TestRun<'_> {
    fn drop(&mut self) {
        // Remaining files only take space in the target directory.
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

impl TestRun<'_> {
    fn all_stages(&mut self) -> Result<bool, String> {
        let skipped = self.dir.join("skipped");
        write(&skipped, "")?;
        self.environment.push(("SKEP_SKIPPED", skipped.clone().into()));
        let mut stages = Vec::new();
        for stage in [Stage::Unit, Stage::EndToEnd, Stage::Optimised] {
            stages.push((stage, self.list(&stage.filter(&self.selection.level()))?));
        }
        stages.retain(|(_, tests)| !tests.is_empty());
        let long = if self.selection.is_long { 0 } else { self.list(LONG)?.len() };
        if stages.is_empty() {
            let hint = if long > 0 { ": add --long for the long ones that do" } else { "" };
            return Err(format!("no test matches the selection{hint}"));
        }
        let selected = stages.iter().map(|(_, tests)| tests.len()).sum();
        let scenarios = if self.selection.is_long { 0 } else { self.list(&format!("not {LONG}"))?.len() - selected };
        let mut report = Report { results: Vec::new(), selected, scenarios, long };
        let mut has_passed = true;
        for (stage, tests) in stages {
            if has_passed || self.selection.options.contains(&"--no-fail-fast") {
                self.prepare(stage, &tests)?;
                has_passed &= self.stage(stage, &mut report)?;
            }
        }
        let summary = report.summary(&read(&skipped)?);
        print!("{summary}");
        write(&self.dir.with_file_name("summary.txt"), &summary)?;
        write(&self.dir.with_file_name("times.txt"), &report.times())?;
        Ok(has_passed)
    }

    /// Builds the programs that the tests of a stage need.
    fn prepare(&mut self, stage: Stage, tests: &[String]) -> Result<(), String> {
        match stage {
            Stage::Unit => {}
            Stage::EndToEnd => {
                tools::check_space()?;
                self.environment.push(("SKEP_BIN", program(self.workspace)?.into()));
                for release in [previous::PREVIOUS, previous::FIRST] {
                    if packages::is_root() && tests.iter().any(|test| test.contains(release.tests)) {
                        self.environment.push((release.variable, previous::provide(self.workspace, &release)?.into()));
                    }
                }
            }
            Stage::Optimised => {
                compile(self.workspace, BuildProfile::Fast, &self.packages(stage), &["--tests"])?;
            }
        }
        Ok(())
    }

    fn stage(&self, stage: Stage, report: &mut Report) -> Result<bool, String> {
        let junit = self.dir.join("junit.xml");
        write(&junit, "")?;
        write(&self.dir.join("nextest.toml"), &format!("[profile.default.junit]\npath = {junit:?}\n"))?;
        let mut command = self.nextest("run", stage, &stage.filter(&self.selection.level()));
        command.arg(format!("--tool-config-file=xtask:{}", self.dir.join("nextest.toml").display()));
        let has_passed = passes(command.args(&self.selection.options))?;
        let mut results = report::read(&read(&junit)?)?;
        let alone = |name: &str| passes(&mut self.nextest("run", stage, &format!("test(={name})")));
        let is_accepted =
            has_passed || stage == Stage::EndToEnd && races::are_repeated() && races::repeat(&mut results, alone)?;
        report.results.extend(results);
        Ok(is_accepted)
    }

    /// Returns the selected tests in a filterset. The unoptimised programs contain those of all stages.
    fn list(&self, filter: &str) -> Result<Vec<String>, String> {
        let mut command = self.nextest("list", Stage::Unit, filter);
        command.arg("--message-format=oneline");
        command.args(self.selection.options.iter().filter(|option| option.starts_with("--run-ignored=")));
        Ok(call(&mut command)?.lines().map(str::to_owned).collect())
    }

    fn packages(&self, stage: Stage) -> Vec<&str> {
        match stage {
            Stage::Unit => self.selection.packages.clone(),
            Stage::EndToEnd => vec![E2E],
            Stage::Optimised => OPTIMISED.into_iter().filter(|name| self.selection.includes(name)).collect(),
        }
    }

    fn nextest(&self, subcommand: &str, stage: Stage, filter: &str) -> Command {
        let profile = if stage == Stage::Optimised { BuildProfile::Fast } else { BuildProfile::Debug };
        let mut command = cargo();
        command.args(["nextest", subcommand, "--cargo-profile", profile.name()]).args(selecting(&self.packages(stage)));
        command.args(["--ignore-default-filter", "-E", &self.selection.narrow(filter)]).args(&self.selection.names);
        command.current_dir(&self.workspace.root).envs(self.environment.iter().cloned());
        if stage != Stage::Optimised && std::env::var_os("NEXTEST_TEST_THREADS").is_none() {
            let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
            // Long tests are loads, which do not wait.
            command.env("NEXTEST_TEST_THREADS", cores.max(if self.selection.is_long { 3 } else { THREADS }).to_string());
        }
        command
    }
}

/// Returns the program for test hosts: that of `SKEP_BIN`, or else the debug build.
pub(crate) fn program(workspace: &Workspace) -> Result<PathBuf, String> {
    given_program("SKEP_BIN")?.map_or_else(|| stripped(&build(workspace, "skep", BuildProfile::Debug)?), Ok)
}

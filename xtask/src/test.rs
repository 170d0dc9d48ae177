//! `cargo xtask test`: installs what the tests need, builds `skep`, and runs the tests.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::{Command, ExitCode};

use crate::turn::Turn;
use crate::workspace::{Workspace, call, cargo};
use crate::{clients, packages, sim, ui};

/// The release of nextest that is installed if there is none. The newest one may need a newer compiler.
const NEXTEST: &str = "cargo-nextest@0.9.143";

/// Runs the tests and passes `extra` to `cargo nextest run`. Its summary is the last output.
pub(crate) fn run(extra: &[&str]) -> Result<ExitCode, String> {
    run_with(extra, if extra == ["--swarm-host"] { &[("SKEP_SWARM_HOST", "1")] } else { &[] })
}

/// Runs the tests with additional environment variables.
pub(crate) fn run_with(extra: &[&str], environment: &[(&str, &str)]) -> Result<ExitCode, String> {
    let profile: Option<&[&str]> = match extra {
        ["--long"] => Some(&["--profile", "long"]),
        ["--swarm-host"] => Some(&["--profile", "swarm-host"]),
        _ => None,
    };
    let selection = Selection::read(profile.unwrap_or(extra))?;
    let workspace = Workspace::read()?;
    if selection.needs_clients() {
        packages::for_tests()?;
    }
    provide_nextest()?;
    // The registries are slow at times, and the build needs only the processor.
    let [docker, dockerd, sshd, firewalls] = ["docker", "dockerd", "sshd", "firewalls"].map(|name| workspace.target.join(name));
    let (binary, clients) = std::thread::scope(|scope| {
        let clients = scope.spawn(|| {
            if !selection.needs_clients() {
                return Ok((None, None));
            }
            packages::unpack_docker(&docker)?;
            // The other clients are for tests of hosts.
            if !packages::is_root() {
                return Ok((None, ui::Page::install(&workspace)?));
            }
            packages::unpack_ssh_server(&sshd)?;
            packages::unpack_dockerd(&dockerd)?;
            packages::unpack_firewalls(&firewalls)?;
            Ok::<_, String>((clients::provide(&workspace.target)?, ui::Page::install(&workspace)?))
        });
        let binary = build(&workspace, "skep", BuildProfile::Debug);
        (binary, clients.join())
    });
    let (binary, (clients, page)) = (binary?, clients.map_err(|_| "install clients: the thread panicked")??);
    // Tests of hosts mostly wait: it takes about five of them to keep two cores busy. The full run has tests that compute beside them.
    let least = if extra.is_empty() { 7 } else { 5 };
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let threads = std::env::var("NEXTEST_TEST_THREADS").unwrap_or_else(|_| cores.max(least).to_string());
    // Only root can create hosts.
    let _turn = packages::is_root().then(Turn::take).transpose()?;
    // With a selection, all tests are compiled alike: that is faster for a few of them.
    let is_full = matches!(extra, [] | ["--no-run"]);
    let has_simulated = !is_full || sim::tests(&workspace, extra)?;
    let filter: &[&str] = if is_full || profile.is_some() { &[] } else { &["--ignore-default-filter"] };
    // Create the copy only after getting the lock, because another run may still be using the old one.
    let binary = std::env::var_os("SKEP_BIN").map_or_else(|| stripped(binary), PathBuf::from);
    let skipped = workspace.target.join("skipped");
    std::fs::write(&skipped, "").map_err(|e| format!("write {}: {e}", skipped.display()))?;
    let status = cargo()
        .args(["nextest", "run", "--workspace"])
        .args(filter)
        .args(selection.arguments())
        .env("SKEP_SKIPPED", &skipped)
        .current_dir(&workspace.root)
        .env("NEXTEST_TEST_THREADS", threads)
        .env("SKEP_BIN", binary)
        .env("SKEP_DOCKER", &docker)
        .env("SKEP_SSHD", &sshd)
        .env("SKEP_DOCKERD", &dockerd)
        .env("SKEP_FIREWALLS", &firewalls)
        .envs(clients.map(|folder| ("SKEP_CLIENTS", folder)))
        .envs(page.map(|page| ("SKEP_NODE", page.node)))
        .envs(environment.iter().copied())
        .status()
        .map_err(|e| format!("run cargo nextest: {e}"))?;
    let reasons = std::fs::read_to_string(&skipped).map_err(|e| format!("read {}: {e}", skipped.display()))?;
    print!("{}", not_run(&reasons));
    if extra.is_empty() {
        println!("The long loads (profile `long` in .config/nextest.toml) did not run: `cargo xtask test --long` runs them");
    }
    Ok(if status.success() && has_simulated { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Installs nextest if the machine lacks it.
fn provide_nextest() -> Result<(), String> {
    // Cargo also finds it in its own folder, which need not be in PATH.
    if call(cargo().args(["nextest", "--version"])).is_ok() {
        return Ok(());
    }
    eprintln!("==> installing cargo-nextest, which runs the tests");
    // Without optimisation and updates of itself, it is built in a third of the time.
    let options = ["install", "--locked", "--debug", "--no-default-features", "--features", "default-no-update", NEXTEST];
    call(cargo().args(options).env_remove("RUSTC_WORKSPACE_WRAPPER")).map(drop)
}

/// Returns a line for each reason why tests did not run. `reasons` has lines with a test, a tab and its reason.
fn not_run(reasons: &str) -> String {
    let mut tests: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (test, reason) in reasons.lines().filter_map(|line| line.split_once('\t')) {
        tests.entry(reason).or_default().insert(test);
    }
    tests.iter().map(|(reason, tests)| format!("{} of these tests did not run: each {reason}\n", tests.len())).collect()
}

/// The arguments for nextest, with the crates apart. All tests are built together, and `--workspace` would override `--package`.
struct Selection<'a> {
    packages: Vec<&'a str>,
    others: Vec<&'a str>,
}

impl<'a> Selection<'a> {
    fn read(arguments: &[&'a str]) -> Result<Self, String> {
        let mut selection = Self { packages: Vec::new(), others: Vec::new() };
        let mut words = arguments.iter().copied();
        while let Some(word) = words.next() {
            match (word, word.strip_prefix("--package=")) {
                ("-p" | "--package", _) => selection.packages.push(words.next().ok_or("-p needs a crate, such as skep-plan")?),
                (_, Some(name)) => selection.packages.push(name),
                _ => selection.others.push(word),
            }
        }
        if !selection.packages.is_empty() && selection.others.iter().any(|word| matches!(*word, "-E" | "--filterset")) {
            return Err("-p cannot be combined with -E: add `& package(NAME)` to the expression".to_owned());
        }
        Ok(selection)
    }

    /// True unless all selected crates are tested with Rust alone.
    fn needs_clients(&self) -> bool {
        const WITH_CLIENTS: [&str; 5] = ["skep-e2e", "skep-image", "skep-linux", "skep-testkit", "skep-ui"];
        self.packages.is_empty() || self.packages.iter().any(|name| WITH_CLIENTS.contains(name))
    }

    fn arguments(&self) -> Vec<String> {
        let packages = self.packages.iter().flat_map(|name| ["-E".to_owned(), format!("package(={name})")]);
        packages.chain(self.others.iter().map(|word| (*word).to_owned())).collect()
    }
}

/// Returns a copy of the binary without symbols. The tests load images that contain the binary, on every host: without symbols
/// it has less than half the size, and a test takes a quarter less processor time. Returns the binary itself if the machine has
/// no `strip`.
pub(crate) fn stripped(binary: PathBuf) -> PathBuf {
    let copy = binary.with_file_name("stripped").join("skep");
    let made = copy.parent().is_some_and(|dir| std::fs::create_dir_all(dir).is_ok())
        && Command::new("strip").arg("-o").arg(&copy).arg(&binary).status().is_ok_and(|status| status.success());
    if made { copy } else { binary }
}

/// A build profile.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BuildProfile {
    /// Builds fast, for tests.
    Debug,
    /// As released.
    Release,
}

/// Builds the package's binary of the same name and returns its path.
pub(crate) fn build(workspace: &Workspace, package: &str, profile: BuildProfile) -> Result<PathBuf, String> {
    build_binary(workspace, package, package, profile)
}

/// Builds a binary of a package and returns its path.
pub(crate) fn build_binary(workspace: &Workspace, package: &str, name: &str, profile: BuildProfile) -> Result<PathBuf, String> {
    let mut command = cargo();
    command.arg("build").current_dir(&workspace.root);
    // Cargo unifies the features of all packages in one build. For tests, all binaries and tests are therefore built at once,
    // so that shared dependencies are compiled only once. A release has only the features that it needs.
    let dir = match profile {
        BuildProfile::Debug => {
            command.args(["--workspace", "--bins", "--tests"]);
            "debug"
        }
        BuildProfile::Release => {
            // Clippy, which CI compiles with, leaves out some optimisations.
            command.args(["--release", "--package", package, "--bin", name]).env_remove("RUSTC_WORKSPACE_WRAPPER");
            "release"
        }
    };
    let status = command.status().map_err(|e| format!("run cargo build: {e}"))?;
    if !status.success() {
        return Err(format!("build {package}: cargo build ended with {status}"));
    }
    Ok(workspace.target.join(dir).join(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crates_become_filters_and_need_no_clients() {
        let selection = Selection::read(&["-p", "skep-plan", "drain", "--package=skep-state"]).unwrap();
        assert_eq!(selection.arguments(), ["-E", "package(=skep-plan)", "-E", "package(=skep-state)", "drain"]);
        assert!(!selection.needs_clients());
        assert!(Selection::read(&["drain"]).unwrap().needs_clients());
        assert!(Selection::read(&["-p"]).is_err() && Selection::read(&["-p", "skep-plan", "-E", "all()"]).is_err());
    }

    #[test]
    fn tests_that_did_not_run_are_counted_once() {
        assert_eq!(not_run(""), "");
        assert_eq!(not_run("a\tneeds root\na\tneeds root\nb\tneeds root\n"), "2 of these tests did not run: each needs root\n");
    }
}

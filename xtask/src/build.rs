//! Runs cargo's builds, with the compiled libraries of the cache.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use serde_json::Value;

use crate::cache;
use crate::libraries::Libraries;
use crate::workspace::{Workspace, call, cargo};

/// A build profile.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BuildProfile {
    /// For tests.
    Debug,
    /// Optimised and incremental, for the simulator and benchmarks.
    Fast,
    /// As released.
    Release,
}

impl BuildProfile {
    /// Returns the name in `Cargo.toml`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Debug => "dev",
            Self::Fast => "fast",
            Self::Release => "release",
        }
    }

    /// Returns the directory in `target`.
    pub(crate) fn directory(self) -> &'static str {
        if self == Self::Debug { "debug" } else { self.name() }
    }
}

/// A program with tests.
#[derive(Debug)]
pub(crate) struct TestProgram {
    pub(crate) path: PathBuf,
    /// Directory of its crate.
    pub(crate) dir: PathBuf,
}

impl TestProgram {
    /// Reads a message of cargo.
    fn read(line: &str) -> Option<Self> {
        let message = serde_json::from_str::<Value>(line).ok().filter(|message| message["profile"]["test"] == true)?;
        let dir = Path::new(message["manifest_path"].as_str()?).parent()?.to_owned();
        Some(Self { path: message["executable"].as_str()?.into(), dir })
    }
}

/// Returns cargo's options for some crates, or for the workspace if there are none.
pub(crate) fn selecting(packages: &[&str]) -> Vec<String> {
    if packages.is_empty() {
        return vec!["--workspace".to_owned()];
    }
    packages.iter().map(|name| format!("--package={name}")).collect()
}

/// Builds targets of some crates, and returns the test programs among them.
pub(crate) fn compile(
    workspace: &Workspace,
    profile: BuildProfile,
    packages: &[&str],
    targets: &[&str],
) -> Result<Vec<TestProgram>, String> {
    Ok(with_libraries(workspace, "build", profile, packages, targets)?.lines().filter_map(TestProgram::read).collect())
}

/// Runs Clippy on some crates and their tests. Each warning is an error.
pub(crate) fn clippy(workspace: &Workspace, packages: &[&str]) -> Result<ExitCode, String> {
    let options = ["--all-targets", "--keep-going", "--", "-D", "warnings"];
    with_libraries(workspace, "clippy", BuildProfile::Debug, packages, &options).map(|_| ExitCode::SUCCESS)
}

fn with_libraries(
    workspace: &Workspace,
    subcommand: &str,
    profile: BuildProfile,
    packages: &[&str],
    options: &[&str],
) -> Result<String, String> {
    let libraries = Libraries::of(workspace, &workspace.target, profile)?;
    libraries.restore()?;
    let mut command = cargo();
    command.args([subcommand, "--profile", profile.name(), "--message-format=json-render-diagnostics", "--target-dir"]);
    command.arg(&workspace.target).args(selecting(packages)).args(options).current_dir(&workspace.root);
    let output = command.stderr(Stdio::inherit()).output().map_err(|e| format!("run cargo {subcommand}: {e}"))?;
    if !output.status.success() {
        return Err(format!("cargo {subcommand} {} ended with {}", selecting(packages).join(" "), output.status));
    }
    libraries.save()?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Builds the programs of a crate, and returns the path of the one with the crate's name.
pub(crate) fn build(workspace: &Workspace, package: &str, profile: BuildProfile) -> Result<PathBuf, String> {
    compile(workspace, profile, &[package], &["--bins"])?;
    Ok(workspace.target.join(profile.directory()).join(package))
}

/// Returns a copy of the binary without symbols. The tests load images that contain the binary, on every host: without symbols
/// it has less than half the size, and a test takes a quarter less processor time.
pub(crate) fn stripped(binary: &Path) -> Result<PathBuf, String> {
    let dir = binary.with_file_name("stripped");
    let copy = dir.join("skep");
    let fail = |e: std::io::Error| format!("write {}: {e}", copy.display());
    std::fs::create_dir_all(&dir).map_err(fail)?;
    let _lock = cache::lock_file(&dir.join("lock"))?;
    let written = |path: &Path| path.metadata().and_then(|file| file.modified()).ok();
    if written(&copy) != written(binary) {
        // Another run may be executing the old copy.
        let new = dir.join("new");
        call(Command::new("strip").arg("-o").arg(&new).arg(binary))?;
        call(Command::new("touch").arg("--reference").arg(binary).arg(&new))?;
        std::fs::rename(new, &copy).map_err(fail)?;
    }
    Ok(copy)
}

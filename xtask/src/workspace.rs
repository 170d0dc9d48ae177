//! Information about this workspace from cargo, and the helpers of all tasks for programs and files.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use serde_json::Value;

/// The workspace as described by `cargo metadata`.
#[derive(Debug)]
pub(crate) struct Workspace {
    /// Folder of the root `Cargo.toml`.
    pub(crate) root: PathBuf,
    /// Target folder.
    pub(crate) target: PathBuf,
    /// Packages, as JSON.
    pub(crate) packages: Vec<Value>,
}

/// Returns the cargo that runs this task.
pub(crate) fn cargo() -> Command {
    without_package(Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into())))
}

/// Removes the variables that cargo has set for the package `xtask`. Libraries whose build scripts watch them would be rebuilt whenever
/// a build by `cargo xtask` follows one without it.
pub(crate) fn without_package(mut command: Command) -> Command {
    let of_package = |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(of_package)) {
        command.env_remove(name);
    }
    command
}

impl Workspace {
    /// Reads the workspace of the current directory.
    pub(crate) fn read() -> Result<Self, String> {
        Self::at(Path::new("."))
    }

    /// Runs `cargo metadata` in a directory.
    pub(crate) fn at(dir: &Path) -> Result<Self, String> {
        let output = cargo()
            .current_dir(dir)
            .args(["metadata", "--format-version", "1", "--no-deps"])
            .output()
            .map_err(|e| format!("run cargo metadata: {e}"))?;
        if !output.status.success() {
            return Err(format!("cargo metadata: {}", String::from_utf8_lossy(&output.stderr)));
        }
        let all: Value = serde_json::from_slice(&output.stdout).map_err(|e| format!("read cargo metadata's answer: {e}"))?;
        let path = |key: &str| {
            let text = all[key].as_str().ok_or_else(|| format!("cargo metadata: no {key} in its answer"))?;
            Ok::<_, String>(PathBuf::from(text))
        };
        Ok(Self {
            root: path("workspace_root")?,
            target: path("target_directory")?,
            packages: all["packages"].as_array().cloned().unwrap_or_default(),
        })
    }

    /// Returns a package by its name.
    pub(crate) fn package(&self, name: &str) -> Option<&Value> {
        self.packages.iter().find(|package| package["name"] == name)
    }

    /// Returns the name of each package, with its directory relative to the root.
    pub(crate) fn crates(&self) -> Vec<(&str, String)> {
        let dir = |package: &Value| {
            let dir = Path::new(package["manifest_path"].as_str()?).parent()?.strip_prefix(&self.root).ok()?;
            Some(dir.to_string_lossy().into_owned())
        };
        self.packages
            .iter()
            .map(|package| (package["name"].as_str().unwrap_or_default(), dir(package).unwrap_or_default()))
            .collect()
    }

    /// Returns a command of Git for this clone.
    pub(crate) fn git(&self, words: &[&str]) -> Command {
        let mut command = Command::new("git");
        command.args(words).current_dir(&self.root);
        command
    }

    /// Lists the files that differ from a commit, including new and removed ones.
    pub(crate) fn changed_files(&self, since: &str) -> Result<Vec<String>, String> {
        let changed = call(&mut self.git(&["diff", "--name-only", "--no-renames", "-z", "--end-of-options", since, "--"]))?;
        let new = call(&mut self.git(&["ls-files", "--others", "--exclude-standard", "-z"]))?;
        Ok((changed + &new).split_terminator('\0').map(str::to_owned).collect())
    }

    /// Returns a command that runs a program in its own namespaces, like a test.
    pub(crate) fn isolated(&self, program: &Path) -> Command {
        let mut command = Command::new(self.root.join(".config/isolate"));
        command.arg(program);
        command
    }
}

/// Returns the directory of a crate, whichever subsystem it belongs to. `name` has no prefix `skep-`.
pub(crate) fn crate_dir(root: &Path, name: &str) -> Option<PathBuf> {
    let crates = root.join("crates");
    let subsystems = std::fs::read_dir(&crates).ok()?.flatten().map(|entry| entry.path());
    subsystems.chain([crates]).map(|dir| dir.join(name)).find(|dir| dir.join("src").is_dir())
}

/// Returns the absolute path of the program in an environment variable, if that is set.
pub(crate) fn given_program(variable: &str) -> Result<Option<PathBuf>, String> {
    let find = |path: PathBuf| path.canonicalize().map_err(|e| format!("find {variable}={}: {e}", path.display()));
    std::env::var_os(variable).map(|path| find(path.into())).transpose()
}

/// Reads a text file.
pub(crate) fn read(path: &Path) -> Result<String, String> {
    std::fs::read_to_string(path).map_err(|e| format!("read {}: {e}", path.display()))
}

/// Writes a text file, and creates its directory.
pub(crate) fn write(path: &Path, text: &str) -> Result<(), String> {
    let written = path.parent().map_or(Ok(()), std::fs::create_dir_all).and_then(|()| std::fs::write(path, text));
    written.map_err(|e| format!("write {}: {e}", path.display()))
}

/// Returns the exit code for the result of a check.
pub(crate) fn exit_code(has_passed: bool) -> ExitCode {
    if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Runs a program with the output of this task. Returns true if it succeeds.
pub(crate) fn passes(command: &mut Command) -> Result<bool, String> {
    command.status().map(|status| status.success()).map_err(|e| format!("run {:?}: {e}", command.get_program()))
}

/// Runs a program that must succeed, with the output of this task.
pub(crate) fn succeed(command: &mut Command) -> Result<(), String> {
    let status = command.status().map_err(|e| format!("run {:?}: {e}", command.get_program()))?;
    if status.success() { Ok(()) } else { Err(format!("{} ended with {status}", shown(command))) }
}

/// Returns the beginning of a command line, without the environment.
fn shown(command: &Command) -> String {
    let words: Vec<_> =
        std::iter::once(command.get_program()).chain(command.get_args()).map(|word| word.to_string_lossy()).collect();
    format!("`{:.300}`", words.join(" "))
}

/// Runs a program and returns its output. An error contains its messages.
pub(crate) fn call(command: &mut Command) -> Result<String, String> {
    let output = command.output().map_err(|e| format!("run {:?}: {e}", command.get_program()))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    Err(format!("{}: {}: {}", shown(command), output.status, String::from_utf8_lossy(&output.stderr).trim()))
}

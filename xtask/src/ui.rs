//! `cargo xtask ui`: builds the web page into `crates/server/ui/dist`. The result is committed, so that building Skep needs no Node.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use crate::cache;
use crate::packages::{self, program};
use crate::workspace::{Workspace, exit_code, passes, succeed};

/// Part of the usage of `cargo xtask`.
pub(crate) const USAGE: &str = "  ui                     build the web page into crates/server/ui/dist, which is committed
  ui --check             fail if the committed files differ from a new build
  ui --test [ARGS…]      test the page in a browser; ARGS go to `node --test`
";

/// Sources of the page.
pub(crate) const WEB: &str = "crates/server/ui/web";
/// The built page.
const DIST: &str = "crates/server/ui/dist";
/// Suffix of the names of files with tests.
const TEST: &str = ".test.mjs";
/// The oldest major version of Node that the page's `package.json` allows.
const OLDEST_NODE: u32 = 26;
/// Installed if the system's Node is older, as on Debian 12.
const NODE: &str = "node@26.15.1";

/// Builds, checks or tests the page.
pub(crate) fn run(options: &[&str]) -> Result<ExitCode, String> {
    if !matches!(options, [] | ["--check"] | ["--test", ..]) {
        return Err(format!("usage: cargo xtask TASK\n\n{USAGE}"));
    }
    let workspace = Workspace::read()?;
    let page = Page::install(&workspace)?
        .ok_or_else(|| format!("node or npm is missing: install Node {OLDEST_NODE} or newer, or run this as root"))?;
    match options {
        ["--test", arguments @ ..] => {
            packages::for_tests()?;
            let named = arguments.iter().any(|a| a.ends_with(TEST));
            let all = if named { Vec::new() } else { page.tests()? };
            passes(page.command("node").args(["--test", "--test-concurrency=1"]).args(arguments).args(all)).map(exit_code)
        }
        ["--check"] => {
            let fresh = workspace.target.join("page");
            page.build(&fresh)?;
            let changed = differences(&fresh, &workspace.root.join(DIST))?;
            if changed.is_empty() {
                println!("{DIST} is up to date");
                return Ok(ExitCode::SUCCESS);
            }
            println!("{DIST} differs from a new build: {}; run `cargo xtask ui` and commit the result", changed.join(", "));
            Ok(ExitCode::FAILURE)
        }
        _ => page.build(&workspace.root.join(DIST)).map(|()| ExitCode::SUCCESS),
    }
}

/// The sources of the page with their installed packages.
#[derive(Debug)]
pub(crate) struct Page {
    web: PathBuf,
    /// Folder of a suitable `node`.
    pub(crate) node: PathBuf,
}

impl Page {
    /// Environment variable with the enabled bug of `cargo xtask mutants`. Vite replaces it during a build, because of its prefix.
    pub(crate) const BUG: &str = "VITE_SKEP_BUG";

    /// Installs the packages that the page needs. Returns `None` if Node is missing and cannot be installed.
    ///
    /// # Errors
    /// A package could not be installed.
    pub(crate) fn install(workspace: &Workspace) -> Result<Option<Self>, String> {
        let Some(node) = suitable_node(&cache::path("node")?)? else { return Ok(None) };
        let page = Self { web: workspace.root.join(WEB), node };
        // npm writes this file at the end of each installation.
        let written = |path: &str| fs::metadata(page.web.join(path)).and_then(|m| m.modified()).ok();
        if written("node_modules/.package-lock.json") <= written("package-lock.json") {
            page.npm(&["ci", "--prefer-offline", "--no-audit", "--no-fund"])?;
        }
        Ok(Some(page))
    }

    /// A command that runs in the page's folder and finds the suitable `node`.
    fn command(&self, name: &str) -> Command {
        let mut command = Command::new(name);
        command.current_dir(&self.web).env("PATH", with_path(&self.node));
        command
    }

    fn npm(&self, arguments: &[&str]) -> Result<(), String> {
        succeed(self.command("npm").args(arguments))
    }

    /// All files with tests. The folder also contains helpers, which would run as tests.
    fn tests(&self) -> Result<Vec<PathBuf>, String> {
        let folder = self.web.join("test");
        let files = fs::read_dir(&folder).map_err(|e| format!("list {}: {e}", folder.display()))?;
        let mut found: Vec<PathBuf> =
            files.flatten().map(|f| f.path()).filter(|f| f.to_string_lossy().ends_with(TEST)).collect();
        found.sort();
        Ok(found)
    }

    /// Runs a test in a copy of the tree. Returns how it has detected a bug, or `None`.
    pub(crate) fn detect(&self, tree: &Path, bug: &str, test: &str) -> Result<Option<String>, String> {
        // All bugs are built into the same folder.
        let _lock = cache::lock_file(&tree.join("page.lock"))?;
        if !self.passes_with(tree, "", test)? {
            return Err(format!("{test:?} fails without any bug"));
        }
        Ok((!self.passes_with(tree, bug, test)?).then(|| format!("{test:?} fails")))
    }

    /// Builds the page of a copy of the tree, in which the bug is enabled, and runs the tests whose names contain the text. Returns true if
    /// they pass.
    ///
    /// # Errors
    /// The page cannot be built.
    fn passes_with(&self, tree: &Path, bug: &str, test: &str) -> Result<bool, String> {
        let copy = Self { web: tree.join(WEB), node: self.node.clone() };
        let modules = copy.web.join("node_modules");
        let dist = copy.web.join("with-bug");
        if !modules.exists() {
            std::os::unix::fs::symlink(self.web.join("node_modules"), &modules)
                .map_err(|e| format!("link {}: {e}", modules.display()))?;
        }
        for mode in ["production", "terminal"] {
            let mut build = copy.command("npx");
            build.args(["--no-install", "vite", "build", "--logLevel", "warn", "--mode", mode]);
            succeed(build.env("SKEP_DIST", &dist).env(Self::BUG, bug))?;
        }
        let mut tests = copy.command("node");
        tests.args(["--test", "--test-concurrency=1", "--test-name-pattern", test]).args(copy.tests()?);
        let output = tests.env("SKEP_DIST", &dist).output().map_err(|e| format!("run node --test: {e}"))?;
        Ok(output.status.success())
    }

    /// Builds the page into a folder, whose other files are removed.
    fn build(&self, folder: &Path) -> Result<(), String> {
        succeed(self.command("npm").args(["run", "--silent", "build"]).env("SKEP_DIST", folder))
    }
}

/// `PATH` with another folder in front.
fn with_path(first: &Path) -> OsString {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let all = std::iter::once(first.to_owned()).chain(std::env::split_paths(&path));
    std::env::join_paths(all).unwrap_or(path)
}

/// True if the output of `node --version` names a version that can build the page.
fn supported(version: &str) -> bool {
    let major = version.trim_start_matches('v').split('.').next().and_then(|major| major.parse::<u32>().ok());
    major.is_some_and(|major| major >= OLDEST_NODE)
}

/// Returns the folder of a Node that can build the page, and installs one if necessary.
fn suitable_node(cached: &Path) -> Result<Option<PathBuf>, String> {
    let own = cached.join("node_modules/node/bin");
    let fits = |folder: &Path| {
        let output = Command::new(folder.join("node")).arg("--version").output();
        output.is_ok_and(|o| supported(&String::from_utf8_lossy(&o.stdout)))
    };
    let system = || program("node").and_then(|path| path.parent().map(Path::to_owned)).filter(|folder| fits(folder));
    if program("npm").is_none() {
        packages::for_page()?;
    }
    if program("npm").is_none() {
        return Ok(None);
    }
    if let Some(folder) = system().or_else(|| fits(&own).then(|| own.clone())) {
        return Ok(Some(folder));
    }
    println!("the system's Node is too old to build the page: installing {NODE}");
    succeed(Command::new("npm").args(["install", "--silent", "--no-audit", "--no-fund", "--prefix"]).arg(cached).arg(NODE))?;
    if fits(&own) { Ok(Some(own)) } else { Err(format!("install {NODE}: {} does not run", own.join("node").display())) }
}

/// Names of files that differ or exist in only one of two folders.
fn differences(one: &Path, other: &Path) -> Result<Vec<String>, String> {
    let names = |folder: &Path| -> Result<BTreeSet<OsString>, String> {
        let files = fs::read_dir(folder).map_err(|e| format!("list {}: {e}", folder.display()))?;
        Ok(files.flatten().map(|f| f.file_name()).collect())
    };
    let all: BTreeSet<OsString> = names(one)?.union(&names(other)?).cloned().collect();
    let differs = |name: &&OsString| fs::read(one.join(name)).ok() != fs::read(other.join(name)).ok();
    Ok(all.iter().filter(differs).map(|name| name.to_string_lossy().into_owned()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_nodes_are_not_used() {
        assert!(include_str!("../../crates/server/ui/web/package.json").contains(&format!("\">={OLDEST_NODE}\"")));
        for (version, expected) in
            [("v26.0.0\n", true), ("v100.1.0", true), ("v25.9.0", false), ("v9.26.0", false), ("", false)]
        {
            assert_eq!(supported(version), expected, "{version}");
        }
    }
}

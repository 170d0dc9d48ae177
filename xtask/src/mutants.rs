//! `cargo xtask mutants`: measures what the simulator and the tests detect. Inserts the bugs of `crates/*/mutants.json` into
//! a copy of the tree, enables them one at a time, and expects a violated invariant or a failing test for each. Never
//! changes the tree itself.
//!
//! In a `replace` text, `BUG` is an expression that is true while the bug is enabled. All bugs are therefore compiled
//! in one build, except those of the web page, which is built for each of them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::sim;
use crate::ui::{Page, WEB};
use crate::workspace::{Workspace, cargo};

/// Usage text of `cargo xtask mutants`.
pub(crate) const USAGE: &str =
    "  mutants [WORDS…]       enable the bugs of crates/*/mutants.json one at a time (those whose names contain all WORDS) and report
                         whether the simulator or a test detects each
";

/// A bug that is not detected within this time counts as missed.
const LIMIT: Duration = Duration::from_secs(75);
/// Begins the `test` of a bug of the web page. The rest is the name of the test.
const PAGE: &str = "page ";
/// Environment variable that names the enabled bug.
const SWITCH: &str = "SKEP_BUG";
const LOOK: Duration = Duration::from_millis(200);

/// Reads the lists of all crates. Each crate keeps the bugs that its own tests detect; `sim` has those of the simulator.
fn read(root: &Path) -> Result<Vec<Value>, String> {
    let fail = |path: &Path, e: &dyn std::fmt::Display| format!("read {}: {e}", path.display());
    let crates = root.join("crates");
    let mut lists: Vec<PathBuf> = std::fs::read_dir(&crates)
        .map_err(|e| fail(&crates, &e))?
        .flatten()
        .map(|entry| entry.path().join("mutants.json"))
        .filter(|path| path.exists())
        .collect();
    lists.sort();
    let mut all = Vec::new();
    for path in lists {
        let text = std::fs::read_to_string(&path).map_err(|e| fail(&path, &e))?;
        all.extend(serde_json::from_str::<Vec<Value>>(&text).map_err(|e| fail(&path, &e))?);
    }
    Ok(all)
}

fn field(m: &Value, name: &str) -> Result<String, String> {
    m[name].as_str().map(str::to_owned).ok_or_else(|| format!("a mutant has no {name}: {m}"))
}

/// The edits that make up a bug: the main one, and those in code that would compensate for it.
fn places(m: &Value) -> impl Iterator<Item = &Value> {
    std::iter::once(m).chain(m["also"].as_array().into_iter().flatten())
}

fn stale(name: &str, path: &Path) -> String {
    format!("mutant \"{name}\": its `find` text must occur exactly once in {}", path.display())
}

/// Returns a finding for each bug whose edit no longer matches the code.
///
/// # Errors
/// If the list cannot be read.
pub(crate) fn check(root: &Path) -> Result<Vec<String>, String> {
    let mut findings = Vec::new();
    for m in read(root)? {
        for place in places(&m) {
            let path = root.join(field(place, "file")?);
            let text = std::fs::read_to_string(&path).unwrap_or_default();
            if text.matches(&field(place, "find")?).count() != 1 {
                findings.push(stale(&field(&m, "name")?, &path));
            }
        }
    }
    Ok(findings)
}

/// Runs the bugs whose names contain all the words.
///
/// # Errors
/// If the copy cannot be made, or a bug no longer matches the code.
pub(crate) fn run(words: &[&str]) -> Result<ExitCode, String> {
    let workspace = Workspace::read()?;
    let all = read(&workspace.root)?;
    let tree = workspace.target.join("mutants/tree");
    let sources = with_bugs(&workspace.root, &tree, &all)?;
    let mut simulator = None;
    let (mut seen, mut missed) = (0, Vec::new());
    for m in &all {
        let name = field(m, "name")?;
        if !words.iter().all(|w| name.contains(w)) {
            continue;
        }
        let found = match m["test"].as_str() {
            Some(test) if test.starts_with(PAGE) => in_page(&workspace, &tree, &name, test)?,
            Some(test) => in_test(&workspace, &tree, &name, test)?,
            None => {
                let built = simulator.take().map_or_else(|| sim::build_of(&workspace, &sources), Ok)?;
                in_simulator(simulator.insert(built), &name)?
            }
        };
        match found {
            Some(how) => {
                seen += 1;
                println!("seen    {name}: {how}");
            }
            None => {
                println!("MISSED  {name}");
                missed.push(name);
            }
        }
    }
    println!("{seen} bugs detected, {} missed", missed.len());
    Ok(if missed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns the expression that replaces `BUG` in a file: true if the bug of this name is enabled.
fn switch(file: &str, name: &str) -> String {
    if file.starts_with(WEB) {
        return format!("(import.meta.env.{} === {name:?})", Page::BUG);
    }
    format!(
        "(|| {{ static BUG: std::sync::OnceLock<bool> = std::sync::OnceLock::new(); \
         *BUG.get_or_init(|| std::env::var({SWITCH:?}).is_ok_and(|bug| bug == {name:?})) }})()"
    )
}

/// Copies the tree with all bugs inserted and returns the path of the copy.
fn with_bugs(root: &Path, tree: &Path, all: &[Value]) -> Result<PathBuf, String> {
    let mut files: BTreeMap<String, String> = BTreeMap::new();
    for m in all {
        let name = field(m, "name")?;
        for place in places(m) {
            let file = field(place, "file")?;
            let path = root.join(&file);
            let text = match files.get(&file) {
                Some(text) => text.clone(),
                None => std::fs::read_to_string(&path).map_err(|e| format!("read {}: {e}", path.display()))?,
            };
            let find = field(place, "find")?;
            if text.matches(&find).count() != 1 {
                return Err(stale(&name, &path));
            }
            let bug = field(place, "replace")?.replace("BUG", &switch(&file, &name));
            files.insert(file, text.replace(&find, &bug));
        }
    }
    copy(root, tree, &files)?;
    Ok(tree.to_owned())
}

/// Copies all files that git tracks, with `others` in place of their originals. Unchanged files keep their modification
/// time, so cargo rebuilds only what changed.
fn copy(from: &Path, to: &Path, others: &BTreeMap<String, String>) -> Result<(), String> {
    let list =
        Command::new("git").args(["ls-files", "-z"]).current_dir(from).output().map_err(|e| format!("git ls-files: {e}"))?;
    for name in String::from_utf8_lossy(&list.stdout).split('\0').filter(|n| !n.is_empty()) {
        let (a, b) = (from.join(name), to.join(name));
        let bytes = match others.get(name) {
            Some(text) => text.clone().into_bytes(),
            None => match std::fs::read(&a) {
                Ok(bytes) => bytes,
                Err(_) => continue,
            },
        };
        if std::fs::read(&b).is_ok_and(|old| old == bytes) {
            continue;
        }
        let made = b.parent().map_or(Ok(()), std::fs::create_dir_all).and_then(|()| std::fs::write(&b, bytes));
        made.map_err(|e| format!("copy {name}: {e}"))?;
    }
    Ok(())
}

/// Runs a test with the bug enabled. Returns how the test detected it, or `None`.
fn in_test(workspace: &Workspace, tree: &Path, bug: &str, test: &str) -> Result<Option<String>, String> {
    let (package, filter) = test.split_once(' ').unwrap_or((test, ""));
    let passes = |bug: &str| {
        let status = cargo()
            .args(["test", "--quiet", "--package", package, "--target-dir"])
            .arg(workspace.target.join("mutants/build"))
            .arg(filter)
            .env(SWITCH, bug)
            .current_dir(tree)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status();
        status.map(|status| status.success()).map_err(|e| format!("run {test}: {e}"))
    };
    // Otherwise a copy that does not compile would seem to detect every bug.
    if !passes("")? {
        return Err(format!("{test} fails without any bug: run cargo test --package {test} in {}", tree.display()));
    }
    Ok((!passes(bug)?).then(|| format!("test {test}")))
}

/// Runs a test of the web page with the bug enabled. Returns how the test detected it, or `None`.
fn in_page(workspace: &Workspace, tree: &Path, bug: &str, test: &str) -> Result<Option<String>, String> {
    let page = Page::install(workspace)?.ok_or("node or npm is missing")?;
    let passes = page.passes_with(tree, bug, test.trim_start_matches(PAGE))?;
    Ok((!passes).then(|| format!("test {test}")))
}

/// Runs the simulator with the bug enabled. Returns how it detected the bug, or `None`.
fn in_simulator(binary: &Path, bug: &str) -> Result<Option<String>, String> {
    let sizes: [&[&str]; 2] = [&["--hosts", "12", "--managers", "3", "--seconds", "120"], &[]];
    let mut running = Vec::new();
    for size in sizes {
        let child = Command::new(binary)
            .env(SWITCH, bug)
            .args(["--hours", "1000", "--shrink", "0"])
            .args(size)
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .map_err(|e| format!("start the simulator: {e}"))?;
        running.push(child);
    }
    let begin = Instant::now();
    let mut found = None;
    while found.is_none() && begin.elapsed() < LIMIT {
        std::thread::sleep(LOOK);
        let ended = running.iter_mut().position(|c| c.try_wait().ok().flatten().is_some());
        if let Some(i) = ended {
            let mut out = String::new();
            if let Some(mut pipe) = running[i].stdout.take() {
                std::io::Read::read_to_string(&mut pipe, &mut out).map_err(|e| format!("read the simulator: {e}"))?;
            }
            let line = out.lines().find(|l| l.contains("invariant")).unwrap_or("the simulator panicked");
            found = Some(format!("{:.0} s, {line}", begin.elapsed().as_secs_f64()));
        }
    }
    for mut c in running {
        // A process that has already ended cannot be killed.
        let _ = c.kill();
        c.wait().map_err(|e| format!("end the simulator: {e}"))?;
    }
    Ok(found)
}

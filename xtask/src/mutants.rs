//! `cargo xtask mutants`: measures what the simulator and the tests detect. Inserts the bugs of each `mutants.json` into
//! a copy of the tree, enables them one at a time, and expects a violated invariant or a failing test for each. Never
//! changes the tree itself.
//!
//! In a `replace` text, `BUG` is an expression that is true while the bug is enabled. All bugs are therefore compiled
//! in one build, except those of the web page, which is built for each of them.

mod detect;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use serde_json::Value;

use self::detect::{Tests, in_simulator};
use crate::build::{BuildProfile, build};
use crate::packages;
use crate::test::{E2E, provide_tools};
use crate::ui::{Page, WEB};
use crate::workspace::{Workspace, call, exit_code};

/// Usage text of `cargo xtask mutants`.
pub(crate) const USAGE: &str = "  mutants [--tests | --simulator | -p CRATE] [WORDS…]
                         enable the bugs of each mutants.json one at a time, and report whether the simulator or a test detects
                         each. The option selects them by what must detect them, WORDS by their names, with | between alternatives
";

/// Stands for the crate in the `test` of a bug of the web page.
const PAGE: &str = "page";
/// Environment variable that names the enabled bug.
const SWITCH: &str = "SKEP_BUG";

/// Reads the lists of all crates. Each crate keeps the bugs that its own tests detect; `sim` has those of the simulator.
fn read(workspace: &Workspace) -> Result<Vec<Value>, String> {
    let lists = workspace.crates().into_iter().map(|(_, dir)| workspace.root.join(dir).join("mutants.json"));
    let mut all = Vec::new();
    for path in lists.filter(|path| path.exists()) {
        let list = serde_json::from_str::<Vec<Value>>(&crate::workspace::read(&path)?);
        all.extend(list.map_err(|e| format!("read {}: {e}", path.display()))?);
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
pub(crate) fn check(workspace: &Workspace) -> Result<Vec<String>, String> {
    let mut findings = Vec::new();
    for m in read(workspace)? {
        for place in places(&m) {
            let path = workspace.root.join(field(place, "file")?);
            let text = std::fs::read_to_string(&path).unwrap_or_default();
            if text.matches(&field(place, "find")?).count() != 1 {
                findings.push(stale(&field(&m, "name")?, &path));
            }
        }
    }
    Ok(findings)
}

/// Returns the crate and a part of the name of the test that must detect a bug. `None` stands for the simulator.
fn test_of(mutant: &Value) -> Option<(&str, &str)> {
    mutant["test"].as_str().map(|test| test.split_once(' ').unwrap_or((test, "")))
}

fn is_selected(mutant: &Value, words: &[&str]) -> bool {
    match words {
        ["--tests", rest @ ..] => test_of(mutant).is_some() && is_selected(mutant, rest),
        ["--simulator", rest @ ..] => test_of(mutant).is_none() && is_selected(mutant, rest),
        ["-p", package, rest @ ..] => test_of(mutant).is_some_and(|(of, _)| of == *package) && is_selected(mutant, rest),
        words => {
            words.iter().all(|word| mutant["name"].as_str().is_some_and(|name| word.split('|').any(|part| name.contains(part))))
        }
    }
}

/// Runs the selected bugs, one on each core.
///
/// # Errors
/// If the copy cannot be made, or a bug no longer matches the code.
pub(crate) fn run(words: &[&str]) -> Result<ExitCode, String> {
    let workspace = Workspace::read()?;
    let all = read(&workspace)?;
    let selected: Vec<&Value> = all.iter().filter(|mutant| is_selected(mutant, words)).collect();
    if selected.is_empty() {
        return Err(format!("no mutant matches {:?}\n\n{USAGE}", words.join(" ")));
    }
    packages::for_tests()?;
    let copy = with_bugs(&workspace, &all)?;
    let mut crates: BTreeSet<&str> = selected.iter().filter_map(|mutant| Some(test_of(mutant)?.0)).collect();
    let page = if crates.remove(PAGE) { Page::install(&workspace)? } else { None };
    let tools = if crates.contains(E2E) { provide_tools(&workspace)? } else { Vec::new() };
    let tests = Tests::build(&copy, &Vec::from_iter(crates), tools)?;
    let needs_simulator = selected.iter().any(|mutant| test_of(mutant).is_none());
    let simulator = if needs_simulator { build(&copy, "skep-sim", BuildProfile::Fast)? } else { PathBuf::new() };
    let detect = |mutant: &Value, bug: &str| match test_of(mutant) {
        Some((PAGE, test)) => page.as_ref().ok_or("node or npm is missing")?.detect(&copy.root, bug, test),
        Some((package, filter)) => tests.detect(bug, package, filter),
        None => in_simulator(&simulator, bug),
    };
    let next = AtomicUsize::new(0);
    let seen = AtomicUsize::new(0);
    let work = || {
        while let Some(mutant) = selected.get(next.fetch_add(1, Ordering::Relaxed)) {
            let name = mutant["name"].as_str().unwrap_or_default();
            let begin = Instant::now();
            match detect(mutant, name) {
                Ok(Some(how)) => {
                    seen.fetch_add(1, Ordering::Relaxed);
                    println!("seen    {name}: {} s, {how}", begin.elapsed().as_secs());
                }
                Ok(None) => println!("MISSED  {name}"),
                Err(error) => println!("MISSED  {name}: {error}"),
            }
        }
    };
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    std::thread::scope(|scope| (0..cores).for_each(|_| drop(scope.spawn(work))));
    let seen = seen.into_inner();
    println!("{seen} bugs detected, {} missed", selected.len() - seen);
    Ok(exit_code(seen == selected.len()))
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

/// Copies the tree with all bugs inserted, and returns the copy.
fn with_bugs(workspace: &Workspace, all: &[Value]) -> Result<Workspace, String> {
    let mut files: BTreeMap<String, String> = BTreeMap::new();
    // Warnings about the inserted code would hide its errors.
    let lints = "[workspace.lints.rust]\n";
    let manifest = crate::workspace::read(&workspace.root.join("Cargo.toml"))?;
    files.insert("Cargo.toml".to_owned(), manifest.replace(lints, &format!("{lints}warnings = \"allow\"\n")));
    for m in all {
        let name = field(m, "name")?;
        for place in places(m) {
            let file = field(place, "file")?;
            let path = workspace.root.join(&file);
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
    let tree = workspace.target.join("mutants/tree");
    copy(workspace, &tree, &files)?;
    Ok(Workspace { target: tree.with_file_name("build"), ..Workspace::at(&tree)? })
}

/// Copies all files that Git does not ignore, with `others` in place of their originals. Unchanged files keep their modification
/// time, so cargo rebuilds only what changed.
fn copy(workspace: &Workspace, tree: &Path, others: &BTreeMap<String, String>) -> Result<(), String> {
    let list = call(&mut workspace.git(&["ls-files", "--cached", "--others", "--exclude-standard", "-z"]))?;
    // Cargo also reads the settings of the directories above the copy, and would apply each flag twice.
    // It follows symbolic links, with which a target directory can be on another disk.
    let real = |path: &Path| {
        let found = std::fs::create_dir_all(path).and_then(|()| path.canonicalize());
        found.map_err(|e| format!("find the directory {}: {e}", path.display()))
    };
    let is_inside = real(tree)?.starts_with(real(&workspace.root)?);
    let is_inherited = |name: &str| name.starts_with(".cargo/") && is_inside;
    for name in list.split_terminator('\0').filter(|name| workspace.root.join(name).is_file() && !is_inherited(name)) {
        let from = workspace.root.join(name);
        let to = tree.join(name);
        let update = || {
            let bytes = others.get(name).map_or_else(|| std::fs::read(&from), |text| Ok(text.clone().into_bytes()))?;
            if !std::fs::read(&to).is_ok_and(|old| old == bytes) {
                to.parent().map_or(Ok(()), std::fs::create_dir_all)?;
                std::fs::write(&to, bytes)?;
            }
            std::fs::set_permissions(&to, from.metadata()?.permissions())
        };
        update().map_err(|e| format!("copy {name}: {e}"))?;
    }
    Ok(())
}

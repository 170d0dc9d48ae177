//! Checks that each task and each test runs somewhere: in `.ci/run`, or in a job of `cargo xtask long`.

use std::collections::BTreeMap;
use std::path::Path;

use crate::check::scope::{RELATED, TESTS};
use crate::long::jobs::JOBS;
use crate::workspace::read;

/// Tasks that are levels themselves, or write files whose contents another check compares.
const NO_CHECKS: [&str; 4] = ["check", "long", "commands", "tables"];
/// Forms of tasks that repeat other checks for a developer.
const BY_HAND: [&str; 4] = ["previous", "test --stress", "ui --test", "package --binary"];

/// Returns a finding for each task without a level, and for each outdated path or test in the tables of `check` and `long`.
pub(super) fn check(root: &Path) -> Result<Vec<String>, String> {
    let ci = read(&root.join(".ci/run"))?;
    let jobs = JOBS.iter().flat_map(|job| job.commands.iter().copied());
    let commands: Vec<&str> = ci.lines().filter(|line| !line.trim_start().starts_with('#')).chain(jobs).collect();
    let mut findings: Vec<String> = without_level(&crate::usage(), &commands)
        .iter()
        .map(|task| format!("`cargo xtask {task}` never runs: add it to .ci/run or to xtask/src/long/jobs.rs"))
        .collect();
    // The long jobs run only selections.
    if !commands.iter().any(|command| command.ends_with("cargo xtask test")) {
        findings.push(".ci/run must run `cargo xtask test` without a selection".to_owned());
    }
    for (path, tests) in RELATED {
        let exists = |test: &str| {
            let (module, name) = test.rsplit_once("::").unwrap_or_default();
            read(&root.join(format!("{TESTS}{}.rs", module.replace("::", "/"))))
                .is_ok_and(|text| text.contains(&format!("fn {name}")))
        };
        let missing = tests.iter().filter(|test| !exists(test)).chain((!root.join(path).exists()).then_some(path));
        findings.extend(missing.map(|name| format!("xtask/src/check/scope.rs: {name} does not exist")));
    }
    let exists = |path: &&&str| root.join(path).exists() || root.join(format!("{path}.rs")).exists();
    let missing = JOBS.iter().flat_map(|job| job.subject).filter(|path| !exists(path));
    findings.extend(missing.map(|path| format!("xtask/src/long/jobs.rs: {path} does not exist")));
    Ok(findings)
}

/// Returns the tasks of the usage that no command runs. A task is a name with the fixed word that follows it.
fn without_level(usage: &str, commands: &[&str]) -> Vec<String> {
    let is_fixed = |word: &&str| word.starts_with(|c: char| c.is_ascii_lowercase() || c == '-');
    let forms = usage.lines().filter_map(|line| line.strip_prefix("  "));
    let tasks = forms.map(|form| form.split(' ').take(2).take_while(is_fixed).collect::<Vec<_>>());
    let checks = tasks.filter(|words| words.first().is_some_and(|name| !NO_CHECKS.contains(name))).map(|words| words.join(" "));
    let runs = |task: &str| commands.iter().any(|command| format!("{command} ").contains(&format!("cargo xtask {task} ")));
    checks.filter(|task| !BY_HAND.contains(&task.as_str()) && !runs(task)).collect()
}

/// Returns a finding for each ignored test that names no job. All other tests belong to a stage of `cargo xtask test`, or are long.
pub(super) fn check_source(name: &str, text: &str) -> Vec<String> {
    let names_job = |line: &str| JOBS.iter().any(|job| line.contains(&format!("cargo xtask long {}\"", job.name)));
    let ignored = (1..).zip(text.lines()).filter(|(_, line)| line.trim_start().starts_with("#[ignore") && !names_job(line));
    let remedy = "move it into a module `long`, or end its reason with `cargo xtask long JOB`";
    ignored.map(|(number, _)| format!("{name}:{number}: this test never runs: {remedy}")).collect()
}

/// Returns a finding for each file with tests that no module declares. `sources` has the path and the text of each Rust file.
pub(super) fn undeclared(sources: &[(String, String)]) -> Vec<String> {
    let texts: BTreeMap<&str, &str> = sources.iter().map(|(path, text)| (path.as_str(), text.as_str())).collect();
    let is_declared = |path: &str| {
        let (dir, name) = path.trim_end_matches(".rs").rsplit_once('/').unwrap_or_default();
        let is_root =
            matches!(name, "lib" | "main") || dir.ends_with("/src/bin") || (dir.ends_with("/tests") && !dir.contains("/src"));
        let parents = [".rs", "/lib.rs", "/main.rs"].map(|end| texts.get(format!("{dir}{end}").as_str()));
        is_root || parents.iter().flatten().any(|text| text.contains(&format!("mod {name};")))
    };
    let with_tests = texts.iter().filter(|(_, text)| text.contains("#[test]") || text.contains("#[tokio::test"));
    with_tests
        .filter(|(path, _)| !is_declared(path))
        .map(|(path, _)| format!("{path}: its tests never run: declare it with `mod`"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_with_tests_needs_its_declaration() {
        let files = [("it/main.rs", "mod a;"), ("it/a.rs", "#[test]"), ("it/b.rs", "#[test]")];
        let findings = undeclared(&files.map(|(path, text)| (path.to_owned(), text.to_owned())));
        assert_eq!(findings, ["it/b.rs: its tests never run: declare it with `mod`"]);
    }

    #[test]
    fn tasks_and_ignored_tests_need_a_level() {
        let usage = "usage\n  tables   write\n  vm [FILTER]\n      more text\n  vm --install [X]\n  bench swarm   time\n";
        assert_eq!(without_level(usage, &["cargo xtask vm", "cargo xtask bench swarm-host"]), ["vm --install", "bench swarm"]);
        assert_eq!(check_source("a.rs", "#[ignore]\n#[ignore = \"cargo xtask long vm-hosts\"]\n#[ignore = \"slow\"]").len(), 2);
    }
}

//! Checks that each task and each test runs somewhere: in `.ci/run`, or in a job of `cargo xtask long`.

use std::path::Path;

use crate::check::scope::{RELATED, TESTS};
use crate::long::jobs::JOBS;
use crate::workspace::read;

/// Tasks that are levels themselves, or write files whose contents another check compares.
const NO_CHECKS: [&str; 4] = ["check", "long", "commands", "tables"];
/// Forms of tasks that repeat other checks for a developer.
const BY_HAND: [&str; 4] = ["previous", "test --stress", "ui --test", "package --binary"];

/// Returns a finding for each task without a level, and for each outdated row in the table of `cargo xtask check`.
pub(super) fn check(root: &Path) -> Result<Vec<String>, String> {
    let ci = read(&root.join(".ci/run"))?;
    let jobs = JOBS.iter().flat_map(|job| job.commands.iter().copied());
    let commands: Vec<&str> = ci.lines().filter(|line| !line.trim_start().starts_with('#')).chain(jobs).collect();
    let mut findings: Vec<String> = without_level(&crate::usage(), &commands)
        .iter()
        .map(|task| format!("`cargo xtask {task}` never runs: add it to .ci/run or to xtask/src/long/jobs.rs"))
        .collect();
    for (path, tests) in RELATED {
        let exists = |test: &str| {
            let (module, name) = test.rsplit_once("::").unwrap_or_default();
            read(&root.join(format!("{TESTS}{}.rs", module.replace("::", "/"))))
                .is_ok_and(|text| text.contains(&format!("fn {name}")))
        };
        let missing = tests.iter().filter(|test| !exists(test)).chain((!root.join(path).exists()).then_some(path));
        findings.extend(missing.map(|name| format!("xtask/src/check/scope.rs: {name} does not exist")));
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_and_ignored_tests_need_a_level() {
        let usage = "usage\n  tables   write\n  vm [FILTER]\n      more text\n  vm --install [X]\n  bench swarm   time\n";
        assert_eq!(without_level(usage, &["cargo xtask vm", "cargo xtask bench swarm-host"]), ["vm --install", "bench swarm"]);
        assert_eq!(check_source("a.rs", "#[ignore]\n#[ignore = \"cargo xtask long vm-hosts\"]\n#[ignore = \"slow\"]").len(), 2);
    }
}

//! `cargo xtask long`: the checks that take too long for each change. It remembers the jobs that have passed for the current files, so an
//! interrupted run continues where it has stopped.

pub(crate) mod jobs;

use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use self::jobs::{JOBS, Job};
use crate::workspace::{Workspace, call, exit_code, passes, read, without_package, write};
use crate::{cache, packages};

/// Part of the usage of `cargo xtask`.
pub(crate) const USAGE: &str =
    "  long [--again] [JOB…]  run the named jobs, or all, unless they have passed for the current files. Needs root
  long --list            list the jobs with their results
";

/// The manual, as Git's exclusions. `.ci/run` has all of its tests, and writing down the time of a job must not void its result.
const MANUAL: [&str; 3] = [":(exclude)docs", ":(exclude,glob)*.md", ":(exclude,glob)examples/**/*.md"];

/// Runs or lists jobs. A failed job does not stop the others.
pub(crate) fn run(words: &[&str]) -> Result<ExitCode, String> {
    let names: Vec<&str> = words.iter().copied().filter(|word| !matches!(*word, "--again" | "--list")).collect();
    let jobs = jobs::named(&names)?;
    let workspace = Workspace::read()?;
    if words.contains(&"--list") {
        return list(&workspace, &jobs).map(|()| ExitCode::SUCCESS);
    }
    if !packages::is_root() {
        return Err("the long jobs create test hosts and install packages: run them as root".to_owned());
    }
    let mut failed = Vec::new();
    for job in &jobs {
        let tree = tree(&workspace)?;
        if (words.contains(&"--again") || passed_in(job, &tree)?.is_none()) && !run_job(&workspace, job, &tree)? {
            failed.push(job.name);
        }
    }
    list(&workspace, &jobs)?;
    if !failed.is_empty() {
        println!("FAILED: {}", failed.join(" "));
    }
    let tree = tree(&workspace)?;
    let open = JOBS.iter().filter(|job| !matches!(passed_in(job, &tree), Ok(Some(_)))).count();
    println!("{open} of {} jobs have not passed for the current files", JOBS.len());
    Ok(exit_code(failed.is_empty()))
}

fn run_job(workspace: &Workspace, job: &Job, before: &str) -> Result<bool, String> {
    write(&record(job)?, "")?;
    let begin = Instant::now();
    let seed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let mut has_passed = true;
    for line in job.commands {
        let line = line.replace("$SEED", &seed.to_string());
        println!("==> {}: {line}", job.name);
        let mut shell = without_package(Command::new("bash"));
        shell.args(["-euc", &line]).current_dir(&workspace.root);
        // The result must be that of these files, with all of their tests.
        has_passed &= passes(shell.env("SKEP_NO_SKIP", "1").env_remove("SKEP_BIN").env_remove("SKEP_REPEAT_RACES"))?;
    }
    let seconds = begin.elapsed().as_secs();
    println!("== {seconds} s: {} has {}", job.name, if has_passed { "passed" } else { "failed" });
    if tree(workspace)? != before {
        println!("Files have changed during {}, so its result is not remembered.", job.name);
    } else if has_passed {
        write(&record(job)?, &format!("{before} {seconds}"))?;
    }
    Ok(has_passed)
}

fn list(workspace: &Workspace, jobs: &[&Job]) -> Result<(), String> {
    let tree = tree(workspace)?;
    for job in jobs {
        let result = passed_in(job, &tree)?.map_or("not passed".to_owned(), |seconds| format!("passed in {seconds} s"));
        println!("{:20}{result:18}{}", job.name, job.purpose);
    }
    Ok(())
}

/// Returns the file with the last success of a job: the tree, and the seconds that it took.
fn record(job: &Job) -> Result<PathBuf, String> {
    Ok(cache::path("long")?.join(job.name))
}

/// Returns the seconds in which a job has passed for a tree.
fn passed_in(job: &Job, tree: &str) -> Result<Option<u64>, String> {
    Ok(read(&record(job)?).ok().and_then(|text| text.strip_prefix(tree)?.trim().parse().ok()))
}

/// Returns Git's ID for the current files, without the manual. It stays the same when they are committed.
fn tree(workspace: &Workspace) -> Result<String, String> {
    // Its own index and objects leave the repository as it is, which may belong to another user than root.
    let dir = workspace.target.join(format!("long-{}", std::process::id()));
    cache::empty(&dir)?;
    let git =
        |words: &[&str]| call(workspace.git(words).env("GIT_INDEX_FILE", dir.join("index")).env("GIT_OBJECT_DIRECTORY", &dir));
    let add = [&["-c", "core.compression=0", "add", "--all", "--"][..], &MANUAL].concat();
    let tree = git(&add).and_then(|_| git(&["write-tree"]));
    std::fs::remove_dir_all(&dir).map_err(|e| format!("remove {}: {e}", dir.display()))?;
    Ok(tree?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_file_except_the_manual_voids_the_results() {
        let dir = tempfile::tempdir().unwrap();
        let workspace = Workspace { root: dir.path().join("clone"), target: dir.path().join("target"), packages: Vec::new() };
        write(&workspace.root.join("Cargo.toml"), "").unwrap();
        call(&mut workspace.git(&["init", "--quiet"])).unwrap();
        let voids = |file: &str| {
            let before = tree(&workspace).unwrap();
            write(&workspace.root.join(file), "new").unwrap();
            tree(&workspace).unwrap() != before
        };
        assert_eq!(["README.md", "docs/internals/checks.md", "docs/page.png"].map(voids), [false; 3]);
        assert_eq!(
            ["SECURITY.md", "docs/reference/api.md", "examples/README.md", "examples/a/README.md"].map(voids),
            [false; 4]
        );
        assert!(voids("examples/a/compose.yaml"));
        assert_eq!(["Cargo.toml", "crates/dev/e2e/input.md", "crates/dev/e2e/docs/host.sh"].map(voids), [true; 3]);
    }
}

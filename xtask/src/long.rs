//! `cargo xtask long`: the checks that take too long for each change. A result belongs to the commit on which the job ran, and a later
//! change calls for the job again only if it touches the job's subject.

pub(crate) mod jobs;

use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use self::jobs::{JOBS, Job};
use crate::workspace::{Workspace, call, exit_code, passes, read, without_package, write};
use crate::{cache, packages};

/// Part of the usage of `cargo xtask`.
pub(crate) const USAGE: &str = "  long [JOB…] [--gates] [--since COMMIT] [--again | --list]
                         run the named jobs, or all, unless they have passed on this commit. Needs root
                         --gates   only those that a release must pass
                         --since   only those whose subject has changed since the commit
                         --again   also those that have passed on this commit
                         --list    only list them, each with the commit on which it has last passed
";

/// The arguments of `cargo xtask long`.
#[derive(Debug, Default)]
struct Request<'a> {
    names: Vec<&'a str>,
    only_gates: bool,
    since: Option<&'a str>,
    again: bool,
    only_list: bool,
}

impl<'a> Request<'a> {
    fn read(arguments: &[&'a str]) -> Result<Self, String> {
        let mut request = Self::default();
        let mut words = arguments.iter().copied();
        while let Some(word) = words.next() {
            match word {
                "--gates" => request.only_gates = true,
                "--since" => request.since = Some(words.next().ok_or("long: --since needs a commit")?),
                "--again" => request.again = true,
                "--list" => request.only_list = true,
                _ if word.starts_with('-') => return Err(format!("usage:\n{USAGE}")),
                _ if JOBS.iter().any(|job| job.name == word) => request.names.push(word),
                _ => return Err(format!("unknown job {word}: `cargo xtask long --list` shows all")),
            }
        }
        Ok(request)
    }

    /// Returns the jobs that meet all conditions.
    fn jobs(&self, workspace: &Workspace) -> Result<Vec<&'static Job>, String> {
        let changed = self.since.map(|commit| workspace.changed_files(commit)).transpose()?;
        let named = JOBS.iter().filter(|job| self.names.is_empty() || self.names.contains(&job.name));
        let gates = named.filter(|job| job.is_gate || !self.only_gates);
        Ok(gates.filter(|job| changed.as_ref().is_none_or(|files| job.concerns(files))).collect())
    }
}

/// The last success of a job.
struct Success {
    commit: String,
    seconds: u64,
}

impl Success {
    fn file(job: &Job) -> Result<PathBuf, String> {
        Ok(cache::path("long")?.join(job.name))
    }

    fn of(job: &Job) -> Option<Self> {
        let text = read(&Self::file(job).ok()?).ok()?;
        let (commit, seconds) = text.split_once(' ')?;
        Some(Self { commit: commit.to_owned(), seconds: seconds.parse().ok()? })
    }

    fn describe(&self, workspace: &Workspace, job: &Job) -> String {
        let since = match workspace.changed_files(&self.commit) {
            Ok(files) if job.concerns(&files) => ", but its subject has changed",
            Ok(_) => "",
            Err(_) => ", which this clone lacks",
        };
        format!("passed in {} s on {:.8}{since}", self.seconds, self.commit)
    }
}

/// Runs or lists jobs. A failed job does not stop the others.
pub(crate) fn run(words: &[&str]) -> Result<ExitCode, String> {
    let request = Request::read(words)?;
    let workspace = Workspace::read()?;
    let jobs = request.jobs(&workspace)?;
    let mut failed = Vec::new();
    if !request.only_list {
        if !packages::is_root() {
            return Err("the long jobs create test hosts and install packages: run them as root".to_owned());
        }
        for job in &jobs {
            let commit = clean_commit(&workspace)?;
            let has_passed = Success::of(job).is_some_and(|success| Some(success.commit) == commit);
            if (request.again || !has_passed) && !run_job(&workspace, job, commit)? {
                failed.push(job.name);
            }
        }
    }
    if jobs.is_empty() {
        eprintln!("No job is selected.");
    }
    for job in &jobs {
        let result = Success::of(job).map_or("no result".to_owned(), |success| success.describe(&workspace, job));
        println!("{:19}{:6}{}: {result}", job.name, if job.is_gate { "gate" } else { "" }, job.purpose);
    }
    if !failed.is_empty() {
        println!("FAILED: {}", failed.join(" "));
    }
    Ok(exit_code(failed.is_empty()))
}

/// Runs a job, and records its result for the commit, if there is one.
fn run_job(workspace: &Workspace, job: &Job, commit: Option<String>) -> Result<bool, String> {
    if commit.is_some() {
        // A failure must not leave an earlier success in the list.
        write(&Success::file(job)?, "")?;
    }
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
    match (commit, clean_commit(workspace)?) {
        (Some(before), Some(after)) if before == after => {
            if has_passed {
                write(&Success::file(job)?, &format!("{before} {seconds}"))?;
            }
        }
        _ => println!("The files were not those of one commit during {}, so its result is not recorded.", job.name),
    }
    Ok(has_passed)
}

/// Returns the current commit, unless a file differs from it.
fn clean_commit(workspace: &Workspace) -> Result<Option<String>, String> {
    let commit = call(&mut workspace.git(&["rev-parse", "HEAD"]))?.trim().to_owned();
    Ok(workspace.changed_files(&commit)?.is_empty().then_some(commit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn result_belongs_to_its_commit_and_outlives_unrelated_changes() {
        let dir = tempfile::tempdir().unwrap();
        let workspace = Workspace { root: dir.path().to_owned(), target: PathBuf::new(), packages: Vec::new() };
        let git = |line: &str| call(&mut workspace.git(&line.split(' ').collect::<Vec<_>>())).unwrap();
        let commit = |file: &str| {
            write(&workspace.root.join(file), "new").unwrap();
            git("add --all");
            git("-c user.name=a -c user.email=a@example.com -c commit.gpgsign=false commit -qm files");
            clean_commit(&workspace).unwrap().unwrap()
        };
        git("init --quiet");
        let success = Success { commit: commit("README.md"), seconds: 5 };
        let due = || {
            let jobs = Request::read(&["--gates", "--since", &success.commit]).unwrap().jobs(&workspace).unwrap();
            Vec::from_iter(jobs.iter().map(|job| job.name))
        };
        let libraries = JOBS.iter().find(|job| job.name == "libraries").unwrap();

        commit("crates/base/units/src/size.rs");
        assert_eq!(due(), [""; 0]);
        assert_eq!(success.describe(&workspace, libraries), format!("passed in 5 s on {:.8}", success.commit));

        write(&workspace.root.join("deny.toml"), "").unwrap();
        assert_eq!(clean_commit(&workspace), Ok(None));
        assert_eq!(due(), ["libraries"]);
        assert!(success.describe(&workspace, libraries).ends_with("its subject has changed"));
    }

    #[test]
    fn at_most_eight_jobs_gate_a_release() {
        assert!((1..=8).contains(&JOBS.iter().filter(|job| job.is_gate).count()));
    }
}

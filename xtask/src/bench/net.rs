//! `cargo xtask bench net`: measures the data plane with `skep-bench`, then endpoint changes and updates on a real
//! swarm of five hosts (`crates/dev/e2e`, module `live`).

use std::process::{Command, ExitCode};

use super::table;
use super::turn::Turn;
use crate::build::{BuildProfile, build};
use crate::workspace::{Workspace, exit_code, passes};

/// Number of endpoint changes: enough for a 99th percentile.
const CHANGES: u64 = 100;
/// Default number of requests during the updates.
const REQUESTS: u64 = 20_000;

/// Options of the benchmark.
#[derive(Debug, Default, PartialEq, Eq)]
struct Options<'a> {
    smoke: bool,
    live_only: bool,
    changes: Option<u64>,
    requests: Option<u64>,
    /// Options for `skep-bench` itself.
    rest: Vec<&'a str>,
}

fn parse<'a>(words: &[&'a str]) -> Result<Options<'a>, String> {
    let mut options = Options::default();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let mut number = || {
            let text = words.next().ok_or_else(|| format!("{word} needs a number"))?;
            text.parse::<u64>().map_err(|e| format!("{word} {text}: {e}"))
        };
        match *word {
            "--smoke" => options.smoke = true,
            "--live-only" => options.live_only = true,
            "--changes" => options.changes = Some(number()?),
            "--requests" => options.requests = Some(number()?),
            other => options.rest.push(other),
        }
    }
    Ok(options)
}

/// Runs the benchmark. Its namespaces end with it.
pub(crate) fn run(words: &[&str]) -> Result<ExitCode, String> {
    let options = parse(words)?;
    let workspace = Workspace::read()?;
    let profile = if options.smoke { BuildProfile::Debug } else { BuildProfile::Fast };
    let binary = build(&workspace, "skep-bench", profile)?;
    let skep = super::program(&workspace, profile)?;
    let driver = super::driver(&workspace)?;
    let _turn = Turn::take()?;
    println!("{}\n", table::machine());
    if !options.live_only {
        let mut command = Command::new(&binary);
        command.arg("net");
        if options.smoke {
            command.args(["--rounds", "1", "--millis", "200"]);
        }
        let status = command.args(options.rest).status().map_err(|e| format!("run {}: {e}", binary.display()))?;
        if !status.success() {
            return Ok(ExitCode::FAILURE);
        }
        println!();
    }
    let (changes, requests) = if options.smoke { (3, 500) } else { (CHANGES, REQUESTS) };
    let mut command = Command::new(&driver);
    command.arg("live");
    command.env("SKEP_BIN", &skep);
    command.args(["--changes", &options.changes.unwrap_or(changes).to_string()]);
    command.args(["--requests", &options.requests.unwrap_or(requests).to_string()]);
    passes(&mut command).map(exit_code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_the_benchs_or_ours() {
        let got = parse(&["--rounds", "3", "--requests", "1000000", "--live-only", "--millis", "250"]);
        let want = Options {
            live_only: true,
            requests: Some(1_000_000),
            rest: vec!["--rounds", "3", "--millis", "250"],
            ..Options::default()
        };
        assert_eq!(got, Ok(want));
        assert!(parse(&["--changes", "x"]).is_err() && parse(&["--changes"]).is_err());
    }
}

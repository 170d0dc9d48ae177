//! `cargo xtask bench overload`: a large deployment on three hosts without free processor time (`crates/dev/e2e`, module `overload`).

use std::path::PathBuf;
use std::process::{Command, ExitCode};

use super::table;
use super::turn::Turn;
use crate::build::BuildProfile;
use crate::packages;
use crate::workspace::{Workspace, exit_code, passes};

/// Time for which each run observes the swarm. Agents check their description every 20 s, so this contains two checks.
const SECONDS: usize = 45;

/// Options of the benchmark.
#[derive(Debug, PartialEq, Eq)]
struct Options {
    smoke: bool,
    runs: usize,
    loops: usize,
    services: usize,
    binary: Option<PathBuf>,
}

fn parse(words: &[&str]) -> Result<Options, String> {
    let mut options = Options { smoke: false, runs: 3, loops: 16, services: 110, binary: None };
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or_else(|| format!("{word} needs a value"));
        let number = |text: &str| text.parse::<usize>().map_err(|e| format!("{word} {text}: {e}"));
        match *word {
            "--smoke" => (options.smoke, options.runs, options.services) = (true, 1, 10),
            "--runs" => options.runs = number(value()?)?,
            "--loops" => options.loops = number(value()?)?,
            "--services" => options.services = number(value()?)?,
            "--binary" => options.binary = Some(value()?.into()),
            other => return Err(format!("bench overload: unknown word {other}\n\n{}", super::USAGE)),
        }
    }
    Ok(options)
}

/// Runs the benchmark. Fails if a host was declared down.
pub(crate) fn run(words: &[&str]) -> Result<ExitCode, String> {
    let options = parse(words)?;
    packages::for_tests()?;
    let workspace = Workspace::read()?;
    let profile = if options.smoke { BuildProfile::Debug } else { BuildProfile::Fast };
    let skep = match options.binary {
        Some(given) => std::path::absolute(&given).map_err(|e| format!("find {}: {e}", given.display()))?,
        None => super::program(&workspace, profile)?,
    };
    let driver = super::driver(&workspace)?;
    let _turn = Turn::take()?;
    println!("{}\nThree hosts as network namespaces, {} busy loops.\n", table::machine(), options.loops);
    let numbers = [options.runs, options.loops, options.services, SECONDS].map(|number| number.to_string());
    let mut command = Command::new(&driver);
    command.arg("overload");
    command.args(numbers).env("SKEP_BIN", &skep);
    passes(&mut command).map(exit_code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_read() {
        let options = parse(&["--runs", "10", "--loops", "30", "--binary", "/x/skep"]).unwrap();
        assert_eq!((options.runs, options.loops, options.services, options.binary), (10, 30, 110, Some("/x/skep".into())));
        assert!(parse(&["--runs"]).is_err() && parse(&["--loops", "x"]).is_err() && parse(&["--run"]).is_err());
    }
}

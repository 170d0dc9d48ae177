//! `cargo xtask bench entry`: from a Compose file to HTTPS (`crates/dev/e2e`, module `entry`, and three tests).

use std::path::PathBuf;
use std::process::{Command, ExitCode};

use super::table;
use super::turn::Turn;
use crate::build::BuildProfile;
use crate::packages;
use crate::test::run_with;
use crate::workspace::{Workspace, exit_code};

/// Names of the parts.
const PARTS: [&str; 6] = ["laptop", "layers", "orders", "cost", "losses", "pulls"];
/// Parts that are tests and print their figures, with the arguments that select each.
const TESTS: [(&str, &[&str]); 3] = [
    ("laptop", &["hosts::laptop::"]),
    ("layers", &["built_image_reaches_all_nodes"]),
    ("orders", &["--long", "order_continues_after_the_leader"]),
];

/// Returns the chosen parts and the binary.
fn parse<'a>(words: &[&'a str]) -> Result<(Vec<&'a str>, Option<PathBuf>), String> {
    let (mut parts, mut binary) = (Vec::new(), None);
    let mut words = words.iter();
    while let Some(word) = words.next() {
        match *word {
            "--binary" => binary = Some(words.next().ok_or("--binary needs a value")?.into()),
            part if PARTS.contains(&part) => parts.push(part),
            other => return Err(format!("bench entry: unknown word {other}\n\n{}", super::USAGE)),
        }
    }
    Ok((if parts.is_empty() { PARTS.to_vec() } else { parts }, binary))
}

/// Runs the benchmark. Fails if too many requests are lost, or too many bytes are sent.
pub(crate) fn run(words: &[&str]) -> Result<ExitCode, String> {
    let (parts, binary) = parse(words)?;
    packages::for_tests()?;
    packages::for_proxies()?;
    let workspace = Workspace::read()?;
    let skep = match binary {
        Some(given) => given.canonicalize().map_err(|e| format!("find {}: {e}", given.display()))?,
        None => super::program(&workspace, BuildProfile::Fast)?,
    };
    let driver = super::driver(&workspace)?;
    println!("{}\n", table::machine());
    let mut is_good = true;
    for part in parts {
        is_good &= if let Some((_, filter)) = TESTS.iter().find(|(name, _)| *name == part) {
            let environment = [("SKEP_BIN", &*skep.to_string_lossy()), ("SKEP_SEND_MB", "500")];
            run_with(&[&["--no-capture", "-p", crate::test::E2E], *filter].concat(), &environment)? == ExitCode::SUCCESS
        } else {
            let _turn = Turn::take()?;
            let status = Command::new(&driver).arg("entries").arg(part).env("SKEP_BIN", &skep).status();
            status.map_err(|e| format!("run {}: {e}", driver.display()))?.success()
        };
    }
    Ok(exit_code(is_good))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_and_binary_are_read() {
        assert_eq!(parse(&[]), Ok((PARTS.to_vec(), None)));
        assert_eq!(parse(&["cost", "--binary", "/x"]), Ok((vec!["cost"], Some("/x".into()))));
        assert!(parse(&["--binary"]).is_err() && parse(&["all"]).is_err());
    }
}

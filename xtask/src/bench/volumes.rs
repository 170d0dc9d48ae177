//! `cargo xtask bench volumes`: PostgreSQL under load is moved, copied to a standby, and backed up (`crates/dev/e2e`, program `volumes`). The
//! part `files` observes the standby of 100,000 small files instead, and `idle` the cost of 50 volumes without changes. The other
//! parts measure journals, histories and backups.

use std::process::{Command, ExitCode};

use super::table;
use super::turn::Turn;
use crate::build::BuildProfile;
use crate::packages;
use crate::workspace::{Workspace, exit_code, passes};

/// Runs the benchmark. Fails if a committed row is lost.
pub(crate) fn run(words: &[&str]) -> Result<ExitCode, String> {
    // Size in megabytes, files or volumes, and seconds for which the standby is observed.
    let (profile, numbers): (_, &[&str]) = match words {
        [] => (BuildProfile::Fast, &["10000", "130"]),
        ["--smoke"] => (BuildProfile::Debug, &["100", "5"]),
        ["files"] => (BuildProfile::Fast, &["files", "100000", "130"]),
        ["files", "--smoke"] => (BuildProfile::Debug, &["files", "1000", "5"]),
        ["idle"] => (BuildProfile::Fast, &["idle", "50", "110"]),
        ["idle", "--smoke"] => (BuildProfile::Debug, &["idle", "3", "2"]),
        [part @ ("speed" | "far")] => (BuildProfile::Fast, &[*part, "3"]),
        ["pages"] => (BuildProfile::Fast, &["pages", "30"]),
        ["waits"] => (BuildProfile::Fast, &["waits", "3"]),
        ["cuts"] => (BuildProfile::Fast, &["cuts", "100"]),
        ["undo"] => (BuildProfile::Fast, &["undo", "50"]),
        ["history"] => (BuildProfile::Fast, &["history", "5"]),
        ["large"] => (BuildProfile::Fast, &["large", "100"]),
        ["restic"] => (BuildProfile::Fast, &["restic", "1000"]),
        [part @ ("speed" | "far" | "pages" | "waits" | "undo" | "large" | "history" | "restic"), "--smoke"] => {
            (BuildProfile::Debug, &[*part, "1"])
        }
        ["cuts", "--smoke"] => (BuildProfile::Debug, &["cuts", "2"]),
        other => return Err(format!("bench volumes: unknown words {}: expected [PART] [--smoke]", other.join(" "))),
    };
    let program = if matches!(words.first(), None | Some(&("--smoke" | "files" | "idle"))) { "volumes" } else { "journal" };
    packages::for_volume_bench()?;
    let workspace = Workspace::read()?;
    let skep = super::program(&workspace, profile)?;
    let driver = super::driver(&workspace)?;
    let conda = matches!(numbers[0], "pages" | "undo" | "large" | "history" | "restic")
        .then(crate::test::provide_conda)
        .transpose()?
        .map(|folder| ("SKEP_CONDA", folder));
    let _turn = Turn::take()?;
    println!("{}\n", table::machine());
    passes(Command::new(&driver).arg(program).args(numbers).env("SKEP_BIN", &skep).envs(conda)).map(exit_code)
}

//! `page [--smoke]`: the program of `cargo xtask bench page`.

use std::process::ExitCode;
use std::time::Duration;

use skep_e2e::page::{Scale, run};

pub(super) fn main(words: &[&str]) -> ExitCode {
    let scale = match words {
        [] => Scale { services: 1000, changes: 300, idle: Duration::from_secs(60) },
        ["--smoke"] => Scale { services: 20, changes: 5, idle: Duration::from_secs(2) },
        words => {
            eprintln!("page: unknown words {words:?}: the only option is --smoke");
            return ExitCode::FAILURE;
        }
    };
    run(scale);
    ExitCode::SUCCESS
}

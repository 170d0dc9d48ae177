//! `entries PART`: the parts of `cargo xtask bench entry` that are no tests.

use std::process::ExitCode;

use skep_e2e::entry::{cost, losses, pulls};

pub(super) fn main(words: &[&str]) -> ExitCode {
    let is_good = match words.first().copied() {
        Some("cost") => {
            cost::measure(21, 15_000);
            true
        }
        Some("losses") => losses::measure(100_000),
        Some("pulls") => pulls::measure(10, 1000),
        _ => {
            eprintln!("entries: expected cost, losses or pulls");
            false
        }
    };
    ExitCode::from(u8::from(!is_good))
}

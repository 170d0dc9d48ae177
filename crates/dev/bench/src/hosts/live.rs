//! `live --changes N --requests N`: the part of `cargo xtask bench net` that needs a real swarm.

use std::process::ExitCode;

pub(super) fn main(words: &[&str]) -> ExitCode {
    let (mut changes, mut requests) = (0_usize, 0_u64);
    for pair in words.chunks(2) {
        match pair {
            ["--changes", value] if value.parse::<usize>().is_ok() => changes = value.parse().unwrap_or_default(),
            ["--requests", value] if value.parse::<u64>().is_ok() => requests = value.parse().unwrap_or_default(),
            other => {
                eprintln!("live: {}: expected --changes N and --requests N", other.join(" "));
                return ExitCode::FAILURE;
            }
        }
    }
    let bed = skep_e2e::live::swarm();
    if changes > 0 {
        skep_e2e::live::changes(&bed, changes);
        println!();
    }
    if requests > 0 {
        skep_e2e::live::updates(&bed, requests);
    }
    ExitCode::SUCCESS
}

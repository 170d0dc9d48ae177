//! Benchmarks on the real hosts of the end-to-end tests.

mod entry;
mod guests;
mod journal;
mod live;
mod overload;
mod page;
mod swarm_host;
mod volumes;

use std::process::ExitCode;

/// Runs a benchmark. Returns `None` if there is none of this name.
pub(crate) fn run(name: &str, words: &[&str]) -> Option<ExitCode> {
    let main = match name {
        // `entry` is the proxy itself, which `net` starts.
        "entries" => entry::main,
        "guests" => guests::main,
        "journal" => journal::main,
        "live" => live::main,
        "overload" => overload::main,
        "page" => page::main,
        "swarm-host" => swarm_host::main,
        "volumes" => volumes::main,
        _ => return None,
    };
    if let Some(why) = skep_e2e::missing() {
        eprintln!("{name}: {why}");
        return Some(ExitCode::FAILURE);
    }
    Some(main(words))
}

//! Skep: container engine, cluster manager, worker agent, shim and command line in one binary.
//!
//! This crate reads the configuration and connects the components. The name of the binary and the first argument select
//! what runs: `dockerd` is the same as `skep daemon`, and `docker` is `skep` under Docker's name.
//!
//! The binary itself is only `main.rs`: packages compile that file with options for linking statically.

#![forbid(unsafe_code)]
#![deny(clippy::print_stdout, reason = "it panics if the reader exits early (`| head`)")]

mod commands;
mod daemon;
mod tree;

use std::path::Path;
use std::process::ExitCode;

/// Runs the program. `is_static` is true for a binary that contains the C library.
#[must_use]
pub fn main(is_static: bool) -> ExitCode {
    if is_static {
        skep_linux::environment::use_builtin_lookups();
    }
    let args: Vec<String> = std::env::args_os().map(|a| a.to_string_lossy().into_owned()).collect();
    // The shim and its helpers come first: they must stay small and run before any thread is started.
    match args.get(1).map(String::as_str) {
        Some("spawner") => return ExitCode::from(u8::from(skep_linux::shim::spawner::main() != 0)),
        Some("wireguard") => return ExitCode::from(u8::from(skep_linux::wireguard::main(&args[2..]) != 0)),
        Some("container-files") => return ExitCode::from(u8::from(skep_linux::reach::main() != 0)),
        Some("leftovers") => return ExitCode::from(u8::from(skep_linux::leftovers::main(&args[2..]) != 0)),
        Some("entry") if args.get(2).is_some_and(|word| word == "run") => return daemon::run_entry(&args[3..]),
        Some("playground-host") => return commands::enter_host(&args[2..]),
        _ => {}
    }
    let name = args.first().and_then(|a| Path::new(a).file_name()).map(|n| n.to_string_lossy().into_owned());
    if name.as_deref() == Some("dockerd") {
        return daemon::main(&args[1..], true);
    }
    if args.get(1).map(String::as_str) == Some("daemon") {
        return daemon::main(&args[2..], false);
    }
    if commands::own(args.get(1).map(String::as_str)) {
        return commands::main(&args);
    }
    let program = if name.as_deref() == Some("docker") { "docker" } else { "skep" };
    let build = skep_cli::app::BuildOrigin { commit: env!("SKEP_COMMIT"), time: env!("SKEP_BUILD_TIME") };
    skep_cli::app::main(program, &tree::TREE, build, args.get(1..).unwrap_or_default())
}

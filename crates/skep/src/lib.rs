//! Skep: container engine, cluster manager, worker agent, shim and command line in one binary.
//!
//! This crate reads the configuration and connects the components. The name of the binary and the first argument select
//! what runs: `dockerd` is the same as `skep daemon`, and `docker` is `skep` under Docker's name. On other systems than Linux,
//! the binary is only the command line.
//!
//! The binary itself is only `main.rs`: packages compile that file with options for linking statically.

#![forbid(unsafe_code)]
#![deny(clippy::print_stdout, reason = "it panics if the reader exits early (`| head`)")]

#[cfg(target_os = "linux")]
mod commands;
#[cfg(target_os = "linux")]
mod daemon;
#[cfg(target_os = "linux")]
mod linux;
#[cfg(not(target_os = "linux"))]
mod only_client;
mod tree;

use std::path::Path;
use std::process::ExitCode;

#[cfg(target_os = "linux")]
use linux as system;
#[cfg(not(target_os = "linux"))]
use only_client as system;

/// Runs the program. `is_static` is true for a binary that contains the C library.
pub fn main(is_static: bool) -> ExitCode {
    let args: Vec<String> = std::env::args_os().map(|a| a.to_string_lossy().into_owned()).collect();
    system::main(is_static, &args)
}

/// Runs a command of the client. `args` begin with the path of the program.
fn client(args: &[String]) -> ExitCode {
    let name = args.first().map(Path::new).and_then(|path| if cfg!(windows) { path.file_stem() } else { path.file_name() });
    let program = if name.is_some_and(|name| name == "docker") { "docker" } else { "skep" };
    let build = skep_cli::app::BuildOrigin { commit: env!("SKEP_COMMIT"), time: env!("SKEP_BUILD_TIME") };
    skep_cli::app::main(program, &tree::TREE, build, args.get(1..).unwrap_or_default())
}

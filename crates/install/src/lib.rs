//! The commands that install Skep: on this machine (`install`, `uninstall`), and on others over SSH (`host`).

#![forbid(unsafe_code)]
#![deny(clippy::print_stdout, reason = "it panics when the reader closes the pipe (`| head`)")]

mod host;
mod install;

use skep_cli::grammar::Command;

/// The commands of this crate.
pub const COMMANDS: &[Command] = &[host::GROUP, install::INSTALL, install::UNINSTALL];

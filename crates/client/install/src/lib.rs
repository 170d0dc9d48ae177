//! The commands that install Skep: on this machine (`install`, `uninstall`), and on others over SSH (`host`).

#![forbid(unsafe_code)]
#![deny(clippy::print_stdout, reason = "it panics when the reader closes the pipe (`| head`)")]

mod handover;
mod host;
#[cfg(target_os = "linux")]
mod install;
mod release;

use skep_cli::app::Failure;
use skep_cli::grammar::{Command, Matches};

/// The commands of this crate.
#[cfg(target_os = "linux")]
pub const COMMANDS: &[Command] = &[host::GROUP, install::INSTALL, install::UNINSTALL];
/// The commands of this crate. The program explains that the external ones need Linux.
#[cfg(not(target_os = "linux"))]
pub const COMMANDS: &[Command] = &[
    host::GROUP,
    Command::external("install", "Install this program as a service of this host"),
    Command::external("uninstall", "Remove Skep from this host, with its containers and networks"),
];

/// Returns false if the user has requested the deletion of the data. Volumes may have the only copy of a database, or its backups.
fn keeps_data(matches: &Matches) -> Result<bool, Failure> {
    if matches.on("keep-data") && matches.on("delete-data") {
        return Err(Failure::new("--keep-data and --delete-data conflict: use one of them"));
    }
    Ok(!matches.on("delete-data"))
}

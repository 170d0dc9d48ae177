//! Measurements of `cargo xtask bench entry`: the way from an image to a response for a host name.

pub mod cost;
pub mod losses;
pub mod pulls;

use std::process::Command;

use skep_playground::lan::netns_path;

use crate::testbed::Testbed;

/// Host name of the service.
const NAME: &str = "app.test";

/// Returns a command that runs in the network namespace of a host.
fn command_on(bed: &Testbed, host: &str, program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net={}", netns_path(&bed.playground.place, host).display())).arg(program);
    command
}

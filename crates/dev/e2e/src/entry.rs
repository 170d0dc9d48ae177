//! Measurements of `cargo xtask bench entry`: the way from an image to a response for a host name.

pub mod cost;
pub mod losses;
pub mod pulls;

use std::process::Command;

use skep_playground::lan::netns_path;

use crate::testbed::Testbed;
use crate::web::OwnCertificate;

/// Host name of the service.
const NAME: &str = "app.test";

/// Creates the secret `tls` with a certificate for a host name.
///
/// # Panics
/// If the secret cannot be created.
#[must_use]
pub fn store_certificate(bed: &Testbed, name: &str) -> OwnCertificate {
    let certificate = OwnCertificate::new(name);
    let file = bed.scratch().join("tls.pem");
    std::fs::write(&file, &certificate.pem).unwrap_or_else(|e| panic!("write {}: {e}", file.display()));
    bed.skep("manager", &["secret", "create", "tls", &file.to_string_lossy()]).ok();
    certificate
}

/// Returns a command that runs in the network namespace of a host.
fn command_on(bed: &Testbed, host: &str, program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net={}", netns_path(&bed.playground.place, host).display())).arg(program);
    command
}

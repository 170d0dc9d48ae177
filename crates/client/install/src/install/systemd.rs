//! Calls of `systemctl`.

use std::path::Path;
use std::process::Command;

use skep_cli::app::Failure;

/// Name of the service.
pub(super) const SERVICE: &str = "skep";

/// True if systemd manages the services of this host.
pub(super) fn is_running() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

/// Runs `systemctl`. Its output is shown only if it fails.
pub(super) fn systemctl(args: &[&str]) -> Result<(), Failure> {
    let command = format!("systemctl {}", args.join(" "));
    let output = Command::new("systemctl").args(args).output();
    let output = output.map_err(|e| Failure::new(format!("run '{command}': {e}: check that systemctl is in PATH")))?;
    if output.status.success() {
        return Ok(());
    }
    let error = String::from_utf8_lossy(&output.stderr);
    Err(Failure::new(format!("{command}: {}: see 'journalctl --unit {SERVICE}' for the cause", error.trim())))
}

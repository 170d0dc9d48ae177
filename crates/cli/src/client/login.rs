//! One SSH login for all connections of a command.
//!
//! The first `ssh` process logs in as usual, so it can ask for a password or a passphrase, and leaves its connection to the later ones
//! (`ControlMaster=auto`). It runs no other remote command than they do, so keys that are limited to `system dial-stdio` work.

use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use super::SshAddress;
use crate::log;

/// Max length of the socket's path: sockets have at most 107 characters, and `ssh` adds 17 to them.
const MAX_PATH: usize = 90;
/// Closes the connection and removes the directory in `$1` at the end of the input, which also comes if the command is killed.
const WATCHER: &str = r#"read -r _; ssh -F /dev/null -S "$1/control" -O exit host; rm -rf "$1""#;

/// A login that ends when this value is dropped.
#[derive(Debug)]
pub(crate) struct SharedLogin {
    watcher: Child,
}

impl SharedLogin {
    /// Lets all connections to an address share one login. Returns `None` if they already do, or if that is not possible: each connection
    /// then logs in.
    pub(crate) fn start(address: &mut SshAddress) -> Option<Self> {
        let directory = std::env::temp_dir().join(format!("skep-login-{}", std::process::id()));
        let control = directory.join("control");
        // `ssh` replaces tokens and variables in the path.
        let is_usable = control.to_str().is_some_and(|path| path.len() <= MAX_PATH && !path.contains(['%', '$']));
        if !is_usable || has_own_connection(address) {
            return None;
        }
        match watch(&directory) {
            Ok(watcher) => {
                address.share_login(control);
                Some(Self { watcher })
            }
            Err(e) => {
                log::debug(format_args!("share the SSH login through {}: {e}", directory.display()));
                None
            }
        }
    }
}

/// True if the user's configuration of `ssh` provides an open connection, which needs no login at all.
fn has_own_connection(address: &SshAddress) -> bool {
    let mut check = address.command().into_std();
    check.args(["-O", "check", "--", address.host()]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    check.status().is_ok_and(|status| status.success())
}

/// Creates a directory that only this user can read, and starts the process that removes it.
fn watch(directory: &Path) -> std::io::Result<Child> {
    std::fs::DirBuilder::new().mode(0o700).create(directory)?;
    let mut watcher = Command::new("sh");
    watcher.args(["-c", WATCHER, "sh"]).arg(directory).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    // Ctrl-C in the terminal must not reach it.
    watcher.process_group(0).spawn().inspect_err(|_| drop(std::fs::remove_dir(directory)))
}

impl Drop for SharedLogin {
    fn drop(&mut self) {
        // Closes its input first. If it was killed, `ssh` ends the connection when it has been unused for some time.
        let _ = self.watcher.wait();
    }
}

//! One SSH login for all connections of a command.
//!
//! The first `ssh` process logs in as usual, so it can ask for a password or a passphrase, and leaves its connection to the later ones
//! (`ControlMaster=auto`). It runs no other remote command than they do, so keys that are limited to `system dial-stdio` work.

use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use super::SshAddress;
use crate::{log, platform};

/// Max length of a directory for sockets. Their paths have at most 107 characters, of which `ssh` needs 17, and their names up to 10.
const MAX_DIRECTORY: usize = 80;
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
        let directory = socket_directory("login");
        let control = directory.join("control");
        if !platform::SHARES_SSH_CONNECTIONS || has_own_connection(address) {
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

/// Returns a new path for a directory with control sockets. The caller creates it.
pub fn socket_directory(purpose: &str) -> PathBuf {
    // The ID of the process is not enough: containers share it, and a killed command leaves its directory.
    let unique = RandomState::new().hash_one(std::process::id());
    usable_directory(&std::env::temp_dir(), &format!("skep-{purpose}-{unique:x}"))
}

fn usable_directory(preferred: &Path, name: &str) -> PathBuf {
    let directory = preferred.join(name);
    // `ssh` replaces tokens and variables in the path.
    let is_usable = directory.to_str().is_some_and(|path| path.len() <= MAX_DIRECTORY && !path.contains(['%', '$']));
    if is_usable { directory } else { Path::new("/tmp").join(name) }
}

/// True if the user's configuration of `ssh` provides an open connection, which needs no login at all.
fn has_own_connection(address: &SshAddress) -> bool {
    let mut check = address.command().into_std();
    check.args(["-O", "check", "--", address.host()]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    check.status().is_ok_and(|status| status.success())
}

/// Creates a directory that only this user can read, and starts the process that removes it.
fn watch(directory: &Path) -> std::io::Result<Child> {
    platform::create_private_directory(directory)?;
    let mut watcher = Command::new("sh");
    watcher.args(["-c", WATCHER, "sh"]).arg(directory).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    platform::ignore_interrupts(&mut watcher);
    watcher.spawn().inspect_err(|_| drop(std::fs::remove_dir(directory)))
}

impl Drop for SharedLogin {
    fn drop(&mut self) {
        // Closes its input first. If it was killed, `ssh` ends the connection when it has been unused for some time.
        let _ = self.watcher.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sockets_get_a_directory_that_ssh_can_use() {
        assert_ne!(socket_directory("ssh"), socket_directory("ssh"));
        assert_eq!(usable_directory(Path::new("/var/tmp"), "a"), Path::new("/var/tmp/a"));
        for unusable in [&"/x".repeat(48), "/100%", "/${HOME}"] {
            assert_eq!(usable_directory(Path::new(unusable), "a"), Path::new("/tmp/a"));
        }
    }
}

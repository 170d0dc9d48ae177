//! Opens a link in the user's browser on macOS and Windows.

use std::process::{Command, Stdio};

use crate::platform;

/// The program that opens links, with its first arguments. `start` would need a shell, and `explorer` drops the fragment of a link.
const OPENER: (&str, &[&str]) = if cfg!(windows) { ("rundll32", &["url.dll,FileProtocolHandler"]) } else { ("open", &[]) };

/// Opens a link, unless the user sits at another computer. Returns true if a browser was asked to open it.
pub(super) fn open(link: &str) -> bool {
    if std::env::var_os("SSH_CONNECTION").is_some() {
        return false;
    }
    let mut command = Command::new(OPENER.0);
    command.args(OPENER.1).arg(link).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    platform::ignore_interrupts(&mut command);
    command.spawn().is_ok()
}

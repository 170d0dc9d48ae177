//! Opens a link in the user's browser.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

/// User who called the command through `sudo`.
struct Caller {
    uid: u32,
    gid: u32,
    name: String,
}

fn caller() -> Option<Caller> {
    let id = |name: &str| std::env::var(name).ok()?.parse::<u32>().ok();
    Some(Caller { uid: id("SUDO_UID")?, gid: id("SUDO_GID")?, name: std::env::var("SUDO_USER").ok()? })
}

/// Returns the home directory of a user, who may be in a directory service.
fn home(user: &str) -> Option<String> {
    let entry = Command::new("getent").args(["passwd", user]).output().ok()?.stdout;
    // NAME:PASSWORD:UID:GID:COMMENT:HOME:SHELL
    String::from_utf8(entry).ok()?.split(':').nth(5).map(str::to_owned)
}

/// Opens a link if there is a display. Returns true if a browser was asked to open it.
///
/// A command that runs through `sudo` opens the browser of the user who called it. Browsers refuse to run as root, or leave
/// files of root in the user's profile.
pub(super) fn open(link: &str) -> bool {
    let has_display = ["DISPLAY", "WAYLAND_DISPLAY"].iter().any(|name| std::env::var_os(name).is_some_and(|v| !v.is_empty()));
    if !has_display {
        return false;
    }
    let mut command = Command::new("xdg-open");
    if rustix::process::geteuid().is_root() {
        let Some(caller) = caller().filter(|caller| caller.uid != 0) else { return false };
        let Some(home) = home(&caller.name) else { return false };
        let runtime = format!("/run/user/{}", caller.uid);
        command.uid(caller.uid).gid(caller.gid).env("HOME", home).env("USER", &caller.name).env("LOGNAME", caller.name);
        if Path::new(&runtime).exists() {
            command.env("DBUS_SESSION_BUS_ADDRESS", format!("unix:path={runtime}/bus")).env("XDG_RUNTIME_DIR", runtime);
        }
    }
    // In its own process group, the browser is not stopped by Ctrl-C.
    command.arg(link).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
    command.spawn().is_ok()
}

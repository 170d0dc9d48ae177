//! AppArmor: loads the default profile of containers, and finds other profiles.

use std::fs;
use std::io::{self, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use skep_host_api::runtime::{AppArmor, DEFAULT_APPARMOR_PROFILE};

const RULES: &str = include_str!("../data/apparmor-default");
/// The kernel's interface.
const INTERFACE: &str = "/sys/kernel/security/apparmor";
/// The profile of this process.
const CURRENT: &str = "/proc/self/attr/apparmor/current";

/// Examines the host, and loads the default profile. This replaces the rules of an earlier release.
pub(crate) fn prepare() -> AppArmor {
    if !fs::read_to_string("/sys/module/apparmor/parameters/enabled").is_ok_and(|text| text.trim() == "Y") {
        return AppArmor::Disabled;
    }
    load_default().map_or_else(|e| AppArmor::WithoutDefault(e.to_string()), |()| AppArmor::Ready)
}

/// Returns the name in a line such as `skep-default (enforce)`.
fn name(line: &str) -> &str {
    line.rsplit_once(" (").map_or(line, |(name, _)| name).trim()
}

/// True if a profile is loaded. The default profile is loaded again if necessary: it has no file, so `aa-remove-unknown` removes it.
pub(crate) fn provide(profile: &str) -> io::Result<bool> {
    let is_loaded = fs::read_to_string(Path::new(INTERFACE).join("profiles"))?.lines().any(|line| name(line) == profile);
    if !is_loaded && profile == DEFAULT_APPARMOR_PROFILE {
        return load_default().map(|()| true);
    }
    Ok(is_loaded)
}

fn load_default() -> io::Result<()> {
    // A newer parser would otherwise deny what these rules cannot name.
    let abi = if Path::new("/etc/apparmor.d/abi/3.0").exists() { "abi <abi/3.0>,\n" } else { "" };
    let own = fs::read_to_string(CURRENT)?;
    let text = format!("{abi}@{{DAEMON}}=\"{}\"\n{RULES}", name(&own));
    let mut command = Command::new("apparmor_parser");
    command.args(["--replace", "--skip-cache"]).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut parser =
        command.spawn().map_err(|e| io::Error::other(format!("run apparmor_parser, of the package apparmor: {e}")))?;
    let written = parser.stdin.take().map_or(Ok(()), |mut input| input.write_all(text.as_bytes()));
    let output = parser.wait_with_output()?;
    if !output.status.success() {
        return Err(io::Error::other(format!("apparmor_parser: {}", String::from_utf8_lossy(&output.stderr).trim())));
    }
    written
}

/// True if a process has the default profile.
pub(crate) fn is_default_in_use() -> bool {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut profiles = processes.filter_map(|process| fs::read_to_string(process.path().join("attr/apparmor/current")).ok());
    profiles.any(|line| name(&line) == DEFAULT_APPARMOR_PROFILE)
}

/// Removes the default profile from the kernel.
pub(crate) fn unload_default() {
    // Fails on hosts that do not have it.
    let _ = fs::write(Path::new(INTERFACE).join(".remove"), DEFAULT_APPARMOR_PROFILE);
}

/// Confines this process at once, instead of at its next `execve`.
pub(crate) fn change_profile(profile: &str) -> io::Result<()> {
    fs::File::options().write(true).open(CURRENT)?.write_all(format!("changeprofile {profile}").as_bytes())
}

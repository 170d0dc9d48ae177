//! Records the commit that `version` shows, and makes debug builds start faster.

use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    // Git appends to this file with every commit and checkout.
    if let Some(log) = git(&["rev-parse", "--git-path", "logs/HEAD"]).filter(|log| Path::new(log).exists()) {
        println!("cargo:rerun-if-changed={log}");
    }
    // An unpacked source archive may be below the repository of another project.
    let is_own = git(&["ls-files", "build.rs"]).is_some();
    let show = |format: &str| git(&["show", "--no-patch", "--date=iso-strict-local", format]).filter(|_| is_own);
    println!("cargo:rustc-env=SKEP_COMMIT={}", show("--format=%h").unwrap_or_default());
    // The time of the commit instead of the current time: the same source produces the same binary.
    println!("cargo:rustc-env=SKEP_BUILD_TIME={}", show("--format=%cd").unwrap_or_default());
    if is_for_tests() {
        // Unoptimised code has over half a million relocations, which each shim, container and command would apply at its start.
        println!("cargo:rustc-link-arg-bins=-no-pie");
    }
}

/// True for a dynamically linked build with the profile `dev`. Programs for users stay position-independent.
fn is_for_tests() -> bool {
    let has = |name: &str, text: &str| std::env::var(name).is_ok_and(|value| value.contains(text));
    has("PROFILE", "debug")
        && std::env::var_os("CARGO_CFG_DEBUG_ASSERTIONS").is_some()
        && has("CARGO_CFG_TARGET_OS", "linux")
        && has("CARGO_CFG_TARGET_ENV", "gnu")
        && !has("CARGO_CFG_TARGET_FEATURE", "crt-static")
}

/// Returns the output of a Git command, or `None` if there is none.
fn git(words: &[&str]) -> Option<String> {
    let output = Command::new("git").args(words).env("TZ", "UTC0").output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?.trim().to_owned();
    (output.status.success() && !text.is_empty()).then_some(text)
}

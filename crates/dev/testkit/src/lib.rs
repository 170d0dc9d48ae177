//! Helpers for end-to-end tests: images that are built from the distribution's packages, a registry,
//! an HTTP client, and functions that wait for a condition.
//!
//! The helpers panic with a description of what failed. Only tests use this crate.

#![forbid(unsafe_code)]

pub mod http;
pub mod images;
pub mod linear;
pub mod registry;

use std::fs::OpenOptions;
use std::io::Write;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Time limit for everything that a test waits for. Long enough for a busy machine that is several times slower than usual.
pub const LONG: Duration = Duration::from_secs(240);
/// Shortest pause between two checks of a condition.
const MIN_PAUSE: Duration = Duration::from_millis(50);
/// Longest pause between two checks, so that a test still sees states that last a second.
const MAX_PAUSE: Duration = Duration::from_millis(300);

/// Prints that a test is skipped and why: `return skip("needs root")`.
///
/// # Panics
/// Panics if tests must not be skipped (`CI=true` or `SKEP_NO_SKIP=1` in the environment).
pub fn skip(reason: &str) {
    let set = |key: &str, value: &str| std::env::var(key).is_ok_and(|v| v == value);
    assert!(!(set("CI", "true") || set("SKEP_NO_SKIP", "1")), "this test must not be skipped, but it {reason}");
    println!("SKIP: {reason}");
    // nextest hides the output of a test that passes, so `cargo xtask test` counts the lines of this file.
    if let Some(path) = std::env::var_os("SKEP_SKIPPED") {
        let line = format!("{}\t{reason}\n", std::thread::current().name().unwrap_or_default());
        let written = OpenOptions::new().append(true).open(path).and_then(|mut file| file.write_all(line.as_bytes()));
        written.expect("the list of skipped tests is writable");
    }
}

/// True if this process is root. Otherwise, the test counts as skipped, and must return.
#[must_use]
pub fn has_root() -> bool {
    let is_root = rustix::process::geteuid().is_root();
    if !is_root {
        skip("needs root");
    }
    is_root
}

/// Polls until `probe` returns a value. Its error explains why there is none yet.
///
/// There is one limit for everything, because it only matters when a test fails: how fast something happens is measured by
/// benchmarks.
///
/// # Panics
/// After [`LONG`], with the last error of `probe`.
#[track_caller]
pub fn wait<T>(what: &str, probe: impl FnMut() -> Result<T, String>) -> T {
    wait_within(LONG, what, probe)
}

#[track_caller]
fn wait_within<T>(limit: Duration, what: &str, mut probe: impl FnMut() -> Result<T, String>) -> T {
    let begin = Instant::now();
    loop {
        let asked = Instant::now();
        match probe() {
            Ok(value) => return value,
            Err(why) => assert!(begin.elapsed() < limit, "waited {limit:?} for {what}: {why}"),
        }
        // A check that starts clients would otherwise take the processor from the work that it waits for.
        std::thread::sleep((3 * asked.elapsed()).clamp(MIN_PAUSE, MAX_PAUSE));
    }
}

/// Finds a program in `PATH` and in the system directories that only root's `PATH` contains.
#[must_use]
pub fn program(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let usual = ["/usr/sbin", "/sbin", "/bin"].map(PathBuf::from);
    std::env::split_paths(&path).chain(usual).map(|dir| dir.join(name)).find(|p| p.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_returns_the_first_value() {
        let mut looks = 0;
        let seen = wait("three looks", || {
            looks += 1;
            if looks == 3 { Ok(looks) } else { Err("too early".to_owned()) }
        });
        assert_eq!(seen, 3);
    }

    #[test]
    #[should_panic(expected = "waited 30ms for the moon: it is day")]
    fn timeout_reports_what_was_expected() {
        wait_within(Duration::from_millis(30), "the moon", || Err::<(), _>("it is day".to_owned()));
    }
}

//! Shared parts of the end-to-end tests: hosts, clients, images and waiting.
//!
//! Functions panic with the failed operation and its result, because only tests call them.

#![forbid(unsafe_code)]

pub mod chaos;
pub mod client;
pub mod database;
pub mod disks;
pub mod entry;
pub mod images;
pub mod large_swarm;
pub mod live;
pub mod load;
pub mod overload;
pub mod page;
pub mod plugin;
pub mod released;
pub mod rows;
pub mod sequences;
pub mod soak;
pub mod tables;
pub mod testbed;
pub mod web;
pub mod websocket;

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

pub use skep_testkit::wait;

/// Returns the reason why tests of hosts cannot run here, if there is one.
#[must_use]
pub fn missing() -> Option<&'static str> {
    if !rustix::process::geteuid().is_root() {
        return Some("needs root");
    }
    if Command::new("docker").arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status().is_err() {
        return Some("needs the docker CLI");
    }
    None
}

/// True if the test has its own namespaces and `/run`, as under nextest. Otherwise, the test counts as skipped, and must return.
#[must_use]
pub fn is_isolated() -> bool {
    let is_isolated = std::env::var_os("SKEP_ISOLATED").is_some();
    if !is_isolated {
        skep_testkit::skip("needs the namespaces of .config/isolate");
    }
    is_isolated
}

/// Returns the directory for the data of hosts. It is on a disk, and `.config/isolate` gives each test its own.
#[must_use]
pub fn data_dir() -> PathBuf {
    std::env::var_os("TMPDIR").map_or_else(|| "/var/tmp".into(), PathBuf::from)
}

/// Returns a program of conda-forge, which `cargo xtask test --long` downloads.
#[must_use]
pub fn from_conda(name: &str) -> Option<PathBuf> {
    Some(PathBuf::from(std::env::var_os("SKEP_CONDA")?).join("bin").join(name)).filter(|path| path.exists())
}

/// Output and exit code of a command.
#[derive(Debug)]
pub struct Run {
    /// The command line, for messages.
    pub command: String,
    /// Exit code, or -1 after a signal.
    pub code: i32,
    /// Standard output.
    pub out: String,
    /// Standard error.
    pub err: String,
}

impl Run {
    /// Runs a command and waits for its end.
    ///
    /// # Panics
    /// If the command cannot be started.
    #[must_use]
    pub fn of(command: &mut Command) -> Self {
        let text = format!("{command:?}");
        let done = command.stdin(Stdio::null()).output().unwrap_or_else(|e| panic!("run {text}: {e}"));
        Self {
            command: text,
            code: done.status.code().unwrap_or(-1),
            out: String::from_utf8_lossy(&done.stdout).into_owned(),
            err: String::from_utf8_lossy(&done.stderr).into_owned(),
        }
    }

    /// True if the error contains an error text of the daemon, as this client shows it.
    #[must_use]
    pub fn shows(&self, text: &str) -> bool {
        // Under its own name, `skep` leaves out the codes of gRPC.
        let by_skep = self.command.contains("/skep\" ") && !self.command.contains("] \"docker\" ");
        self.err.contains(&if by_skep { without_codes(text) } else { text.to_owned() })
    }

    /// Returns the output of a successful command.
    ///
    /// # Panics
    /// If the command failed.
    #[track_caller]
    pub fn ok(self) -> String {
        assert_eq!(self.code, 0, "{}\nstdout: {}\nstderr: {}", self.command, self.out, self.err);
        self.out.trim_end().to_owned()
    }

    /// Asserts that the command failed with exit code 1 and an error that contains `text`.
    ///
    /// # Panics
    /// If it did not.
    #[track_caller]
    pub fn fails(self, text: &str) {
        let fits = self.code == 1 && self.shows(text);
        assert!(
            fits,
            "{}\nexpected exit code 1 and: {text}\nbut exit code {}\nstdout: {}\nstderr: {}",
            self.command, self.code, self.out, self.err
        );
    }
}

/// Removes codes such as `rpc error: code = NotFound desc = `.
fn without_codes(text: &str) -> String {
    match text.split_once("rpc error: code = ").and_then(|(before, rest)| Some((before, rest.split_once(" desc = ")?.1))) {
        Some((before, after)) => without_codes(&format!("{before}{after}")),
        None => text.to_owned(),
    }
}

/// Removes the digests with which Docker's client completes the names of images, as in `web:1.0@sha256:…`.
#[must_use]
pub fn without_digests(text: &str) -> String {
    let mut parts = text.split("@sha256:");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| text + part.trim_start_matches(|c: char| c.is_ascii_hexdigit()))
}

/// Repeats an operation until it once takes less than `limit`, and returns its result. On a busy machine, single runs take longer.
///
/// # Panics
/// After [`LONG`](testbed::LONG).
pub fn quickly<T>(what: &str, limit: Duration, mut run: impl FnMut() -> T) -> T {
    wait(&format!("{what} in {limit:?}"), || {
        let begin = Instant::now();
        let result = run();
        let took = begin.elapsed();
        if took < limit { Ok(result) } else { Err(format!("it took {took:?}")) }
    })
}

/// Returns `Ok` if `fits` is true, for use in probes.
///
/// # Errors
/// `why`.
pub fn that(fits: bool, why: impl std::fmt::Display) -> Result<(), String> {
    if fits { Ok(()) } else { Err(why.to_string()) }
}

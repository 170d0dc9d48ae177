//! Output formatting: tables, sizes, ages and `--format`. This module never contacts a daemon.

pub mod human;
pub mod indent;
pub mod list;
pub mod natural;
pub mod order;
pub mod table;
pub mod time;
pub mod typed;

use std::fmt;
use std::io::{IsTerminal, Write};

use crate::app::Failure;

/// Writes to standard output.
///
/// # Errors
/// Fails if standard output cannot be written; without a message if the reader has closed the pipe (`| head`).
pub fn print(text: &str) -> Result<(), Failure> {
    print_bytes(text.as_bytes())
}

/// Writes to standard output and flushes.
///
/// # Errors
/// Fails as [`print`] does.
pub fn print_bytes(bytes: &[u8]) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    out.write_all(bytes).and_then(|()| out.flush()).map_err(|e| match e.kind() {
        std::io::ErrorKind::BrokenPipe => Failure::quiet(1),
        _ => Failure::new(format!("write to standard output: {e}")),
    })
}

/// Writes a line to standard output and ignores errors, for processes that continue without a reader.
pub fn say(line: fmt::Arguments<'_>) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

/// Writes a line to standard error. Errors are ignored because there is no other place to report them.
pub fn warn(text: &str) {
    let _ = writeln!(std::io::stderr(), "{text}");
}

/// Writes text to standard error without adding a line break; ignores errors as [`warn`] does.
pub fn note(text: &str) {
    let _ = write!(std::io::stderr(), "{text}");
}

/// True if standard output is a terminal.
#[must_use]
pub fn on_terminal() -> bool {
    std::io::stdout().is_terminal()
}

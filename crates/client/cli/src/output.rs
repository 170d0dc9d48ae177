//! Output formatting: tables, sizes, ages and `--format`. This module never contacts a daemon.

pub mod human;
pub mod indent;
pub mod list;
pub mod order;
pub mod table;
pub mod time;
pub mod typed;

use std::fmt;
use std::io::{IsTerminal, Write};
use std::sync::atomic::{AtomicBool, Ordering};

pub use skep_units::natural;

use crate::app::Failure;
use crate::grammar::Matches;

/// Flag of Skep's own commands that print one report.
pub(crate) const REPORT_FORMAT: &str = "--format string Output format: table or json (default table)";

/// Set while standard output is reserved for a document. A deploy prints through builds, uploads and logs, so this is no argument.
static IS_RESERVED: AtomicBool = AtomicBool::new(false);

/// Reads [`REPORT_FORMAT`]. For JSON, it reserves standard output for [`print_json`]: all other output goes to standard error.
pub(crate) fn begin_report(matches: &Matches) -> Result<bool, Failure> {
    let is_json = match matches.text("format").unwrap_or("table") {
        "table" => false,
        "json" => true,
        other => return Err(Failure::new(format!("invalid --format {other:?}: must be table or json"))),
    };
    IS_RESERVED.store(is_json, Ordering::Relaxed);
    Ok(is_json)
}

/// True if standard output is reserved for a document.
pub(crate) fn is_reserved() -> bool {
    IS_RESERVED.load(Ordering::Relaxed)
}

/// Returns standard output, or standard error while that is reserved.
pub(crate) fn stream() -> Box<dyn Write> {
    if is_reserved() { Box::new(std::io::stderr().lock()) } else { Box::new(std::io::stdout().lock()) }
}

/// Writes a document to standard output, as one line.
pub(crate) fn print_json(document: &impl serde::Serialize) -> Result<(), Failure> {
    write_to(&mut std::io::stdout().lock(), format!("{}\n", serde_json::json!(document)).as_bytes())
}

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
    write_to(&mut stream(), bytes)
}

fn write_to(out: &mut dyn Write, bytes: &[u8]) -> Result<(), Failure> {
    out.write_all(bytes).and_then(|()| out.flush()).map_err(|e| match e.kind() {
        std::io::ErrorKind::BrokenPipe => Failure::quiet(1),
        _ => Failure::new(format!("write to standard output: {e}")),
    })
}

/// Writes a line to standard output and ignores errors, for processes that continue without a reader.
pub fn say(line: fmt::Arguments<'_>) {
    let _ = writeln!(stream(), "{line}");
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
    !is_reserved() && std::io::stdout().is_terminal()
}

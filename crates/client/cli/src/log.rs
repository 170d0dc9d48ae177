//! Log messages of the client on standard error, selected with `--log-level` and `--debug`.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::output::warn;

/// True if debug messages are printed. The log level applies to the whole process.
static DEBUG: AtomicBool = AtomicBool::new(false);

/// Parses a log level of Docker's client. Returns true if it includes debug messages.
///
/// # Errors
/// Returns Docker's error text for an unknown level.
pub fn parse_level(level: &str) -> Result<bool, String> {
    match level.to_ascii_lowercase().as_str() {
        "trace" | "debug" => Ok(true),
        "info" | "warn" | "warning" | "error" | "fatal" | "panic" => Ok(false),
        _ => Err(format!("Unable to parse logging level: {level}")),
    }
}

/// Turns debug messages on or off.
pub fn set_debug(on: bool) {
    DEBUG.store(on, Ordering::Relaxed);
}

/// True if debug messages are printed.
#[must_use]
pub fn is_debug() -> bool {
    DEBUG.load(Ordering::Relaxed)
}

/// Prints a debug message.
pub fn debug(message: fmt::Arguments<'_>) {
    if is_debug() {
        let time = crate::output::time::rfc3339_seconds(crate::output::time::now());
        warn(&format!("time={time:?} level=debug msg={:?}", message.to_string()));
    }
}

#[cfg(test)]
mod tests {
    use super::parse_level;

    #[test]
    fn log_levels_match_docker() {
        assert_eq!((parse_level("debug"), parse_level("DEBUG"), parse_level("info")), (Ok(true), Ok(true), Ok(false)));
        assert_eq!(parse_level("loud"), Err("Unable to parse logging level: loud".to_owned()));
    }
}

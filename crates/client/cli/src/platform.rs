//! The calls that differ between Unix (Linux, macOS) and Windows. Both modules have the same interface.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
pub use unix::*;
#[cfg(windows)]
pub use windows::*;

/// An event that a terminal or another process sends to this one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Signal {
    Interrupt,
    Terminate,
    Hangup,
    Quit,
    User1,
    User2,
    WindowChange,
}

/// A mode of the terminal's input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InputMode {
    /// Every key is delivered immediately and unchanged, including those that send signals.
    Raw,
    /// Typed characters are not echoed.
    Hidden,
}

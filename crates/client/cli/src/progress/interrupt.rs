//! The result of a wait that Ctrl-C ends. It is a failure, because a script would otherwise go on as if the wait were over.

use crate::app::Failure;

/// Exit code after Ctrl-C.
const INTERRUPTED: u8 = 130;

impl Failure {
    /// The failure of a command whose wait Ctrl-C has ended. `rest` says what continues without the command.
    pub(crate) fn interrupted(rest: &str) -> Self {
        Self::with_code(INTERRUPTED, format!("Interrupted. {rest}"))
    }

    /// Returns a failure after which a command goes on, or else the error of Ctrl-C.
    pub(crate) fn unless_interrupted(self) -> Result<Self, Self> {
        if self.code == INTERRUPTED { Err(self) } else { Ok(self) }
    }
}

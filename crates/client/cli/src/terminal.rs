//! The user's terminal: size, raw input, prompts and hidden input. Changed terminal modes are restored on drop.

use std::io::{BufRead, Write};

use crate::app::Failure;
use crate::platform::{self, InputMode, SavedInputMode, Terminal};

/// Maximum length of an answer to a prompt; keys have about 60 characters.
const MAX_ANSWER: u64 = 4096;

/// Rows and columns of the terminal on standard output.
#[must_use]
pub fn size() -> Option<(u16, u16)> {
    size_of(std::io::stdout())
}

/// Rows and columns of a terminal.
#[must_use]
pub fn size_of(terminal: impl Terminal) -> Option<(u16, u16)> {
    platform::terminal_size(terminal).filter(|(rows, columns)| *rows > 0 && *columns > 0)
}

/// Changed modes of standard input; restores the previous modes on drop.
#[derive(Debug)]
pub struct ModeGuard {
    _before: SavedInputMode,
}

impl ModeGuard {
    /// Switches to raw mode: every key is delivered immediately and unchanged, including those that send signals.
    ///
    /// # Errors
    /// Fails if standard input is not a terminal.
    pub fn raw() -> std::io::Result<Self> {
        Ok(Self { _before: platform::set_input_mode(InputMode::Raw)? })
    }
}

/// Prompts for a line of input.
///
/// # Errors
/// Fails if the terminal cannot be read or written.
pub fn prompt(question: &str) -> Result<String, String> {
    Ok(prompt_line(question)?.trim().to_owned())
}

/// Asks a question whose default is yes. The end of the input, as with Ctrl-D, is no answer.
///
/// # Errors
/// Fails if the terminal cannot be read or written.
pub fn agrees(question: &str) -> Result<bool, String> {
    Ok(is_yes_or_default(&prompt_line(question)?))
}

fn is_yes_or_default(line: &str) -> bool {
    !line.is_empty() && matches!(line.trim().to_ascii_lowercase().as_str(), "" | "y" | "yes")
}

fn prompt_line(question: &str) -> Result<String, String> {
    let fail = |e: std::io::Error| format!("ask on the terminal: {e}");
    let ask = |mut out: Box<dyn Write>| write!(out, "{question}").and_then(|()| out.flush());
    ask(crate::output::stream()).map_err(fail)?;
    let mut line = String::new();
    std::io::Read::take(std::io::stdin().lock(), MAX_ANSWER).read_line(&mut line).map_err(fail)?;
    Ok(line)
}

/// Prompts for a secret: the input is not echoed.
///
/// # Errors
/// Fails if the terminal cannot be read or written.
pub fn prompt_hidden(question: &str) -> Result<String, String> {
    let fail = |e: std::io::Error| format!("ask on the terminal: {e}");
    let hidden = platform::set_input_mode(InputMode::Hidden).map_err(fail)?;
    let typed = prompt(question);
    drop(hidden);
    crate::output::say(format_args!(""));
    typed
}

/// Asks the user to confirm an operation that cannot be undone, unless `force` is set. Returns true if the operation
/// may proceed.
///
/// # Errors
/// Fails if the terminal cannot be read or written.
pub fn confirm(force: bool, warning: &str) -> Result<bool, Failure> {
    use crate::app::Failure;
    if force {
        return Ok(true);
    }
    let fail = |e: std::io::Error| Failure::new(format!("ask on the terminal: {e}"));
    crate::output::print(&format!("{warning}\nAre you sure you want to continue? [y/N] "))?;
    let mut line = String::new();
    std::io::Read::take(std::io::stdin().lock(), MAX_ANSWER).read_line(&mut line).map_err(fail)?;
    Ok(line.trim().eq_ignore_ascii_case("y"))
}

/// Like [`confirm`], but any other answer is a failure, so that a script without an input does not seem to have succeeded.
pub fn require_yes(force: bool, warning: &str) -> Result<(), Failure> {
    if confirm(force, warning)? {
        Ok(())
    } else {
        Err(Failure::new("\nNothing was changed. To continue, answer y, or add --force"))
    }
}

/// Fails unless the user agrees to a loss, on a terminal or with `--yes`.
pub fn require_consent(has_yes: bool, question: &str) -> Result<(), Failure> {
    if has_yes {
        return Ok(());
    }
    if !std::io::IsTerminal::is_terminal(&std::io::stdin()) {
        return Err(Failure::new(format!("{question}\nNothing was changed. To continue, add --yes")));
    }
    if confirm(false, question)? { Ok(()) } else { Err(Failure::new("Nothing was changed")) }
}

#[cfg(test)]
mod tests {
    #[test]
    fn end_of_the_input_is_not_the_default_answer() {
        assert_eq!(["\n", "Y\n", "yes", "n\n", ""].map(super::is_yes_or_default), [true, true, true, false, false]);
    }
}

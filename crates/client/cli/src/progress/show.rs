//! Rows of a progress display: redrawn in place on a terminal, otherwise printed when they change.

use std::collections::HashSet;

use crate::app::Failure;
use crate::output::{on_terminal, print};
use crate::terminal;

/// Progress display on standard output.
#[derive(Debug)]
pub struct Screen {
    quiet: bool,
    in_place: bool,
    shown: Vec<String>,
    /// Without a terminal: the lines that have been printed since the first row has changed.
    printed: HashSet<String>,
    /// Width of the terminal. Longer rows are truncated because wrapped lines would break redrawing.
    width: usize,
}

impl Screen {
    /// Creates a display on standard output. If `quiet` is set, it prints nothing.
    #[must_use]
    pub fn new(quiet: bool) -> Self {
        let in_place = on_terminal();
        let width = if in_place { terminal::size().map_or(80, |(_, w)| usize::from(w)) } else { 0 };
        Self { quiet, in_place, shown: Vec::new(), printed: HashSet::new(), width }
    }

    /// Maximum length of a row; 0 without a terminal.
    #[must_use]
    pub fn width(&self) -> usize {
        self.width
    }

    /// Replaces the displayed rows.
    ///
    /// # Errors
    /// Fails if standard output cannot be written.
    pub fn rows(&mut self, rows: &[String]) -> Result<(), Failure> {
        if self.quiet || rows == self.shown {
            return Ok(());
        }
        let mut out = String::new();
        if self.in_place {
            if !self.shown.is_empty() {
                out += &format!("\x1b[{}A", self.shown.len());
            }
            for row in rows {
                let cut: String = row.chars().take(self.width.saturating_sub(1).max(20)).collect();
                out += &format!("\x1b[2K{cut}\n");
            }
            // Clear rows that no longer exist.
            out += "\x1b[J";
        } else {
            out += &self.new_lines(rows);
        }
        self.shown = rows.to_vec();
        print(&out)
    }

    /// Returns the rows to print without a terminal. A task that fails again and again alternates between the same states,
    /// so every line is printed only once until the overall progress in the first row changes.
    fn new_lines(&mut self, rows: &[String]) -> String {
        if self.shown.first() != rows.first() {
            self.printed.clear();
        }
        let mut out = String::new();
        for (i, row) in rows.iter().enumerate() {
            if self.shown.get(i) != Some(row) && self.printed.insert(row.clone()) {
                out += &format!("{row}\n");
            }
        }
        out
    }

    /// Ends the display: subsequent output appears below the current rows.
    ///
    /// # Errors
    /// Fails if standard output cannot be written.
    pub fn end(&mut self) -> Result<(), Failure> {
        self.shown.clear();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_failures_are_printed_once_without_a_terminal() {
        let mut screen = Screen { quiet: false, in_place: false, shown: Vec::new(), printed: HashSet::new(), width: 0 };
        let mut output = |overall: &str, task: &str| {
            let rows = [format!("overall progress: {overall} out of 1 tasks"), format!("1/1: {task}")];
            let lines = screen.new_lines(&rows);
            screen.shown = rows.to_vec();
            lines
        };
        assert_eq!(output("0", "preparing"), "overall progress: 0 out of 1 tasks\n1/1: preparing\n");
        assert_eq!(output("0", "No such image: none"), "1/1: No such image: none\n");
        for _ in 0..3 {
            assert_eq!(output("0", "preparing") + &output("0", "No such image: none"), "");
        }
        assert_eq!(output("1", "running"), "overall progress: 1 out of 1 tasks\n1/1: running\n");
        assert_eq!(output("0", "preparing"), "overall progress: 0 out of 1 tasks\n1/1: preparing\n");
    }
}

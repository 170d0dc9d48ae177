//! Prints the results as a table, and collects those that exceed their limits.

use std::fmt::Display;

use crate::Result;

pub(crate) struct Report {
    is_check: bool,
    failures: Vec<String>,
}

impl Report {
    pub(crate) fn new(is_check: bool) -> Self {
        println!("| Measure | Result |\n|---|---|");
        Self { is_check, failures: Vec::new() }
    }

    pub(crate) fn row(&self, measure: &str, result: impl Display) {
        println!("| {measure} | {result} |");
    }

    /// Prints a number that must not exceed `max` in a check.
    pub(crate) fn limited(&mut self, measure: &str, value: u64, max: u64) {
        self.row(measure, value);
        if self.is_check && value > max {
            self.failures.push(format!("{measure}: {value}, and the limit is {max}"));
        }
    }

    pub(crate) fn finish(&self) -> Result {
        if self.failures.is_empty() { Ok(()) } else { Err(self.failures.join("\n").into()) }
    }
}

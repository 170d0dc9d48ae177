//! Shows the progress of a build on standard error.

use std::io::IsTerminal;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use skep_own_api::build::BuildLine;
use tokio::time::{Interval, interval};

use crate::app::Failure;
use crate::output::note;
use crate::progress::build::Steps;
use crate::terminal;

/// Time between two updates of the display.
const REFRESH: Duration = Duration::from_millis(100);
/// Size of a terminal that does not report it.
const DEFAULT_SIZE: (u16, u16) = (24, 80);
/// Number of the steps of the client. The daemon counts from zero.
const OWN_STEP: u64 = u64::MAX;

/// Form of the progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    /// Rows that are redrawn.
    Rows,
    /// A line for each event.
    Lines,
    /// Only errors.
    Quiet,
}

/// Returns the form for `--progress` or `BUILDKIT_PROGRESS`.
pub(super) fn style(chosen: &str, is_quiet: bool, on_terminal: bool) -> Result<Style, Failure> {
    match chosen {
        _ if is_quiet => Ok(Style::Quiet),
        "" | "auto" if on_terminal => Ok(Style::Rows),
        "" | "auto" | "plain" => Ok(Style::Lines),
        "tty" if on_terminal => Ok(Style::Rows),
        "tty" => Err(Failure::new("--progress=tty needs a terminal on standard error: use plain")),
        "quiet" | "none" => Ok(Style::Quiet),
        other => Err(Failure::new(format!("unsupported progress output {other:?}: use auto, plain, tty or quiet"))),
    }
}

/// The progress of one build.
pub(super) struct ProgressView {
    style: Style,
    steps: Steps,
    begin: Instant,
    /// Bytes of the context that have been sent.
    sent: Arc<AtomicU64>,
    is_sent: bool,
    refresh: Interval,
    /// Number of rows on the terminal.
    drawn: usize,
    has_colors: bool,
}

impl ProgressView {
    pub(super) fn new(style: Style) -> Self {
        let has_colors = std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
        let (begin, refresh) = (Instant::now(), interval(REFRESH));
        let (steps, sent) = (Steps::default(), Arc::default());
        Self { style, steps, begin, sent, is_sent: false, refresh, drawn: 0, has_colors }
    }

    /// Adds an event of the daemon.
    pub(super) fn add(&mut self, event: &BuildLine) {
        let lines = self.steps.add(event, self.begin.elapsed());
        self.show(&lines);
    }

    /// Adds the resulting image.
    pub(super) fn built(&mut self, image: &str, names: &[String]) {
        let lines = self.steps.built(image, names);
        self.show(&lines);
    }

    fn show(&self, lines: &str) {
        if self.style == Style::Lines {
            note(lines);
        }
    }

    /// Starts to send the context. `sent` is the number of bytes so far.
    pub(super) fn start_sending(&mut self, sent: Arc<AtomicU64>) {
        self.sent = sent;
        self.add(&BuildLine::Started { step: OWN_STEP, name: "[internal] send build context".to_owned() });
    }

    /// Ends the step that sends the context.
    pub(super) fn end_sending(&mut self) {
        self.count(true);
        self.is_sent = true;
        self.add(&BuildLine::Ended { step: OWN_STEP, cached: false, error: String::new() });
    }

    /// Shows how much has been sent.
    fn count(&mut self, is_complete: bool) {
        let sent = self.sent.load(Ordering::Relaxed);
        let total = if is_complete { sent } else { 0 };
        let what = "transferring context:";
        self.add(&BuildLine::Transferred { step: OWN_STEP, what: what.to_owned(), current: sent, total });
    }

    /// Waits for a result while the display is updated.
    pub(super) async fn during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        loop {
            tokio::select! {
                done = &mut work => return done,
                _ = self.refresh.tick() => self.draw(false),
            }
        }
    }

    /// Draws the rows. The last ones remain on the terminal.
    fn draw(&mut self, is_last: bool) {
        if self.style != Style::Rows {
            return;
        }
        let (height, width) = terminal::size_of(std::io::stderr()).unwrap_or(DEFAULT_SIZE);
        let (height, width) = (usize::from(height), usize::from(width));
        if !self.is_sent {
            self.count(false);
        }
        let now = self.begin.elapsed();
        let rows = if is_last {
            self.steps.last_rows(now, width, self.has_colors)
        } else {
            // The cursor is in the row below.
            self.steps.rows(now, (height.saturating_sub(1), width), self.has_colors)
        };
        let up = if self.drawn > 0 { format!("\x1b[{}A", self.drawn) } else { String::new() };
        let text: String = rows.iter().map(|row| format!("\x1b[2K{row}\n")).collect();
        // Clears rows that no longer exist.
        note(&format!("{up}{text}\x1b[J"));
        self.drawn = if is_last { 0 } else { rows.len() };
    }

    /// Ends the display.
    pub(super) fn finish(&mut self) {
        self.draw(true);
        if self.style != Style::Quiet {
            note(&self.steps.warnings());
        }
    }

    /// Returns the last output of the step that failed.
    pub(super) fn last_output(&self) -> String {
        self.steps.last_output()
    }
}

/// True if standard error is a terminal.
pub(super) fn on_terminal() -> bool {
    std::io::stderr().is_terminal()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn style_depends_on_the_terminal() {
        assert_eq!(style("", false, true), Ok(Style::Rows));
        assert_eq!(style("auto", false, false), Ok(Style::Lines));
        assert_eq!(style("plain", false, true), Ok(Style::Lines));
        assert_eq!(style("plain", true, true), Ok(Style::Quiet));
        assert!(style("tty", false, false).is_err() && style("rawjson", false, true).is_err());
    }
}

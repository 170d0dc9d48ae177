//! Progress of pulls, pushes and loads: one line for each layer, updated in place on a terminal. Without a terminal,
//! only lines without a progress bar are printed.

use std::io::{IsTerminal, Write};

use serde_json::Value;

use crate::app::Failure;
use crate::client::ResponseStream;

/// Maximum number of lines that are updated in place; images have at most some dozens of layers.
const MAX_LINES: usize = 500;

/// Progress display.
struct Display {
    to_stderr: bool,
    in_place: bool,
    quiet: bool,
    ids: Vec<String>,
}

impl Display {
    fn write(&self, text: &str) -> Result<(), Failure> {
        if self.quiet {
            return Ok(());
        }
        if self.to_stderr {
            // If standard error is closed, the progress cannot be shown anywhere.
            let _ = std::io::stderr().write_all(text.as_bytes());
            return Ok(());
        }
        crate::output::print(text)
    }

    fn line(&mut self, id: &str, text: &str, is_progress: bool) -> Result<(), Failure> {
        if id.is_empty() || !self.in_place {
            self.ids.clear();
            return if is_progress && !self.in_place { Ok(()) } else { self.write(&format!("{text}\n")) };
        }
        match self.ids.iter().position(|i| i == id) {
            Some(at) => {
                let up = self.ids.len() - at;
                self.write(&format!("\x1b[{up}A\x1b[2K{text}\x1b[{up}B\r"))
            }
            None => {
                if self.ids.len() < MAX_LINES {
                    self.ids.push(id.to_owned());
                }
                self.write(&format!("{text}\n"))
            }
        }
    }
}

/// Shows a stream of progress messages until it ends. If `to_stderr` is set, standard error is used.
///
/// # Errors
/// Returns the error that the stream reports, or a connection error.
pub(super) async fn show(mut stream: ResponseStream, to_stderr: bool, quiet: bool) -> Result<(), Failure> {
    let in_place = if to_stderr { std::io::stderr().is_terminal() } else { crate::output::on_terminal() };
    let mut display = Display { to_stderr, in_place, quiet, ids: Vec::new() };
    while let Some(message) = stream.json().await? {
        if let Some(text) = message["error"].as_str().or_else(|| message["errorDetail"]["message"].as_str()) {
            return Err(Failure::new(text));
        }
        if let Some(text) = message["stream"].as_str() {
            display.write(text)?;
            continue;
        }
        let text = |k: &str| message[k].as_str().unwrap_or_default();
        let Some(status) = message["status"].as_str() else { continue };
        let id = text("id");
        let progress = bar(&message);
        let head = if id.is_empty() { status.to_owned() } else { format!("{id}: {status}") };
        display.line(id, format!("{head} {progress}").trim_end(), !progress.is_empty())?;
    }
    Ok(())
}

/// Formats a progress bar: `[=====>     ]  1.2MB/3.4MB`.
fn bar(message: &Value) -> String {
    let detail = &message["progressDetail"];
    let (Some(current), total) = (detail["current"].as_i64(), detail["total"].as_i64().unwrap_or(0)) else {
        return String::new();
    };
    if total <= 0 || current > total {
        return crate::output::human::size(current);
    }
    let full = usize::try_from(current * 50 / total).unwrap_or(0).min(50);
    let sizes = format!("{}/{}", crate::output::human::size(current), crate::output::human::size(total));
    format!("[{}>{}]  {sizes}", "=".repeat(full), " ".repeat(50 - full))
}

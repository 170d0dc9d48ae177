//! Progress of a build, in the two forms of Docker's client: lines in the order of the events, and rows that are redrawn. Pure
//! functions of the daemon's events and of the time since the start.

use std::collections::VecDeque;
use std::time::Duration;

use skep_own_api::build::BuildLine;

use crate::output::human::unsigned_size;

/// Lines of output that are kept for each step, to be shown if it fails.
const KEPT: usize = 10;
/// Lines of output and transfers that are shown below a running step.
const SHOWN: usize = 6;
/// Longer lines are divided.
const MAX_LINE: usize = 16 << 10;
/// Max transfers of a step. Images have at most some dozens of layers, each of which is downloaded and unpacked.
const MAX_TRANSFERS: usize = 500;
const BLUE: &str = "\x1b[34m";
const RED: &str = "\x1b[31m";
const RESET: &str = "\x1b[0m";

/// The steps of a build.
#[derive(Debug, Default)]
pub struct Steps {
    steps: Vec<StepProgress>,
    /// Number of instructions with a step.
    planned: usize,
    warnings: Vec<String>,
    /// Lines about the image, below the last step.
    results: Vec<String>,
    /// The step to which the last printed line belongs.
    last: Option<usize>,
}

#[derive(Debug, Default)]
struct StepProgress {
    id: u64,
    name: String,
    began: Duration,
    /// Duration, if the step has ended.
    took: Option<Duration>,
    is_cached: bool,
    error: String,
    transfers: Vec<TransferProgress>,
    /// Time since the start of the step, and text.
    output: VecDeque<(Duration, String)>,
    /// Start of a line whose end has not arrived yet.
    partial: String,
}

#[derive(Debug)]
struct TransferProgress {
    what: String,
    current: u64,
    total: u64,
}

impl TransferProgress {
    fn is_done(&self) -> bool {
        self.total > 0 && self.current >= self.total
    }

    fn text(&self) -> String {
        let total = if self.total > 0 && !self.is_done() { format!(" / {}", unsigned_size(self.total)) } else { String::new() };
        format!("{} {}{total}", self.what, unsigned_size(self.current))
    }
}

impl StepProgress {
    /// True if the name is that of an instruction, such as `[build 2/5] RUN make`.
    fn is_instruction(&self) -> bool {
        self.name.starts_with('[') && !self.name.starts_with("[internal]") && !self.name.starts_with("[context ")
    }

    /// Adds output and returns the complete lines.
    fn write(&mut self, text: &str, now: Duration) -> Vec<String> {
        let all = std::mem::take(&mut self.partial) + text;
        let complete = match all.rfind('\n') {
            Some(at) => at + 1,
            None if all.len() > MAX_LINE => all.len(),
            None => 0,
        };
        all[complete..].clone_into(&mut self.partial);
        let time = now.saturating_sub(self.began);
        // Programs update a line in place with carriage returns. Only its last state matters.
        let last_state = |line: &str| line.trim_end_matches('\r').rsplit('\r').next().unwrap_or_default().to_owned();
        let lines: Vec<String> = all[..complete].lines().map(last_state).collect();
        for line in &lines {
            if self.output.len() == KEPT {
                self.output.pop_front();
            }
            self.output.push_back((time, line.clone()));
        }
        lines
    }
}

/// Formats seconds with the given number of decimals.
fn seconds(time: Duration, decimals: usize) -> String {
    format!("{:.decimals$}", time.as_secs_f64())
}

/// Removes control characters and escape sequences, which would disturb a redrawn display.
fn printable(line: &str) -> String {
    let mut out = String::new();
    let mut chars = line.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '\x1b' if chars.next_if_eq(&'[').is_some() => {
                // A sequence ends with its first letter.
                while chars.next().is_some_and(|c| !c.is_ascii_alphabetic()) {}
            }
            '\t' => out.push_str("    "),
            c if c.is_control() => {}
            c => out.push(c),
        }
    }
    out
}

/// Formats a row: text on the left, and a time on the right.
fn row(text: &str, time: Option<Duration>, width: usize) -> String {
    let time = time.map(|time| format!(" {}s", seconds(time, 1))).unwrap_or_default();
    let room = width.saturating_sub(time.len() + 1);
    let text: String = text.chars().take(room).collect();
    if time.is_empty() { text } else { format!("{text:room$}{time}") }
}

impl Steps {
    /// Adds an event of the daemon. Returns the lines that show it.
    pub fn add(&mut self, event: &BuildLine, now: Duration) -> String {
        self.apply(event, now).unwrap_or_default()
    }

    fn apply(&mut self, event: &BuildLine, now: Duration) -> Option<String> {
        match event {
            BuildLine::Planned { steps } => {
                self.planned = *steps;
                None
            }
            // Steps without a name are internal, so users do not see them.
            BuildLine::Started { step, name } if !name.is_empty() => {
                self.steps.push(StepProgress { id: *step, name: name.clone(), began: now, ..StepProgress::default() });
                Some(self.line(self.steps.len() - 1, name))
            }
            BuildLine::Transferred { step, what, current, total } => {
                Some(self.transfer(self.position(*step)?, what, *current, *total))
            }
            BuildLine::Output { step, text, .. } => Some(self.output(self.position(*step)?, text, now)),
            BuildLine::Ended { step, cached, error } => Some(self.end(self.position(*step)?, *cached, error, now)),
            BuildLine::Warning { message, lines } => {
                let line = lines.map(|(first, _)| format!(" (line {first})")).unwrap_or_default();
                self.warnings.push(format!("{message}{line}"));
                None
            }
            _ => None,
        }
    }

    fn position(&self, id: u64) -> Option<usize> {
        self.steps.iter().rposition(|step| step.id == id)
    }

    /// Returns a line about a step. An empty line separates it from those of other steps.
    fn line(&mut self, at: usize, text: &str) -> String {
        let gap = if self.last.replace(at).is_some_and(|last| last != at) { "\n" } else { "" };
        format!("{gap}#{} {text}\n", at + 1)
    }

    fn transfer(&mut self, at: usize, what: &str, current: u64, total: u64) -> String {
        let transfers = &mut self.steps[at].transfers;
        let known = transfers.iter().position(|transfer| transfer.what == what).unwrap_or(transfers.len());
        if known == MAX_TRANSFERS {
            return String::new();
        }
        if known == transfers.len() {
            transfers.push(TransferProgress { what: what.to_owned(), current: 0, total: 0 });
        }
        let was_done = transfers[known].is_done();
        (transfers[known].current, transfers[known].total) = (current, total);
        if was_done || !transfers[known].is_done() {
            return String::new();
        }
        let text = format!("{} done", transfers[known].text());
        self.line(at, &text)
    }

    fn output(&mut self, at: usize, text: &str, now: Duration) -> String {
        let time = seconds(now.saturating_sub(self.steps[at].began), 3);
        let lines = self.steps[at].write(text, now);
        lines.iter().map(|line| self.line(at, &format!("{time} {line}"))).collect()
    }

    fn end(&mut self, at: usize, is_cached: bool, error: &str, now: Duration) -> String {
        let rest = if self.steps[at].partial.is_empty() { String::new() } else { self.output(at, "\n", now) };
        let step = &mut self.steps[at];
        let took = now.saturating_sub(step.began);
        step.took = Some(took);
        step.is_cached = is_cached;
        error.clone_into(&mut step.error);
        let result = match (step.error.as_str(), step.is_cached) {
            ("", true) => "CACHED".to_owned(),
            ("", false) => format!("DONE {}s", seconds(took, 1)),
            (error, _) => format!("ERROR: {error}"),
        };
        rest + &self.line(at, &result)
    }

    /// Adds the resulting image. Returns the lines that show it.
    pub fn built(&mut self, image: &str, names: &[String]) -> String {
        if image.is_empty() {
            return String::new();
        }
        self.results =
            std::iter::once(format!("writing image {image}")).chain(names.iter().map(|n| format!("naming to {n}"))).collect();
        let last = self.steps.len().saturating_sub(1);
        self.results.clone().iter().map(|result| self.line(last, &format!("{result} done"))).collect()
    }

    /// Returns the rows of a display with this size. The first row is a summary.
    #[must_use]
    pub fn rows(&self, now: Duration, (height, width): (usize, usize), has_colors: bool) -> Vec<String> {
        let ended = self.steps.iter().filter(|step| step.took.is_some()).count();
        let others = self.steps.iter().filter(|step| !step.is_instruction()).count();
        let total = (self.planned + others).max(self.steps.len());
        let mut blocks: Vec<(bool, Vec<String>)> =
            self.steps.iter().map(|step| (step.took.is_some(), block(step, now, width, has_colors))).collect();
        let mut excess = (1 + blocks.iter().map(|(_, rows)| rows.len()).sum::<usize>()).saturating_sub(height);
        blocks.retain(|(has_ended, rows)| {
            let is_hidden = *has_ended && excess > 0;
            excess = if is_hidden { excess.saturating_sub(rows.len()) } else { excess };
            !is_hidden
        });
        let first = row(&format!("[+] Building {}s ({ended}/{total})", seconds(now, 1)), None, width);
        let mut rows: Vec<String> = std::iter::once(first).chain(blocks.into_iter().flat_map(|(_, rows)| rows)).collect();
        rows.truncate(height.max(1));
        rows
    }

    /// Returns the rows that remain when the build has ended.
    #[must_use]
    pub fn last_rows(&self, now: Duration, width: usize, has_colors: bool) -> Vec<String> {
        let ended = self.steps.iter().filter(|step| step.took.is_some()).count();
        let result = if ended == self.steps.len() { " FINISHED" } else { "" };
        let first = format!("[+] Building {}s ({ended}/{}){result}", seconds(now, 1), self.steps.len());
        let steps = self.steps.iter().filter_map(|step| block(step, now, width, has_colors).into_iter().next());
        let results = self.results.iter().map(|result| row(&format!(" => => {result}"), None, width));
        std::iter::once(row(&first, None, width)).chain(steps).chain(results).collect()
    }

    /// Returns the warnings as text.
    #[must_use]
    pub fn warnings(&self) -> String {
        let count = self.warnings.len();
        let list: String = self.warnings.iter().map(|warning| format!(" - {warning}\n")).collect();
        let plural = if count == 1 { "" } else { "s" };
        if count == 0 { list } else { format!("\n {count} warning{plural} found:\n{list}") }
    }

    /// Returns the last output of the step that failed.
    #[must_use]
    pub fn last_output(&self) -> String {
        const RULE: &str = "------\n";
        let failed = self.steps.iter().find(|step| !step.error.is_empty() && !step.output.is_empty());
        let Some(step) = failed else { return String::new() };
        let lines: String = step.output.iter().map(|(time, line)| format!("{} {line}\n", seconds(*time, 3))).collect();
        format!("{RULE} > {}:\n{lines}{RULE}", step.name)
    }
}

/// Returns the rows of a step.
fn block(step: &StepProgress, now: Duration, width: usize, has_colors: bool) -> Vec<String> {
    let time = step.took.unwrap_or_else(|| now.saturating_sub(step.began));
    let (mark, color) = match (step.took, step.error.is_empty(), step.is_cached) {
        (None, ..) => ("", ""),
        (Some(_), false, _) => ("ERROR ", RED),
        (Some(_), true, true) => ("CACHED ", BLUE),
        (Some(_), true, false) => ("", BLUE),
    };
    let first = row(&format!(" => {mark}{}", printable(&step.name)), Some(time), width);
    let mut rows = vec![if has_colors && !color.is_empty() { format!("{color}{first}{RESET}") } else { first }];
    if step.took.is_none() {
        let transfers = step.transfers.iter().filter(|transfer| !transfer.is_done());
        rows.extend(transfers.take(SHOWN).map(|transfer| row(&format!(" => => {}", printable(&transfer.text())), None, width)));
        let lines = step.output.iter().skip(step.output.len().saturating_sub(SHOWN));
        rows.extend(lines.map(|(_, line)| row(&format!(" => => # {}", printable(line)), None, width)));
    }
    rows
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::commands::tests::sample;

    fn at(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    fn started(step: u64, name: &str) -> BuildLine {
        sample(&json!({"event": "started", "step": step, "name": name}))
    }

    fn output(step: u64, text: &str) -> BuildLine {
        sample(&json!({"event": "output", "step": step, "stderr": false, "text": text}))
    }

    fn ended(step: u64, cached: bool, error: &str) -> BuildLine {
        sample(&json!({"event": "ended", "step": step, "cached": cached, "error": error}))
    }

    /// A build whose second instruction fails.
    fn failed() -> (Steps, String) {
        let mut steps = Steps::default();
        let events = [
            (0, sample(&json!({"event": "planned", "steps": 3}))),
            (0, started(5, "[internal] load metadata for a")),
            (10, sample(&json!({"event": "transferred", "step": 5, "what": "Downloading x", "current": 5, "total": 10}))),
            (20, sample(&json!({"event": "transferred", "step": 5, "what": "Downloading x", "current": 10, "total": 10}))),
            (100, ended(5, false, "")),
            (100, started(6, "[1/3] FROM a")),
            (100, ended(6, true, "")),
            (200, started(7, "[2/3] RUN x")),
            (200, started(8, "")),
            (300, output(7, "10%\r20%\r\none")),
            (400, output(7, " line\nrest")),
            (450, ended(8, false, "")),
            (500, ended(7, false, "exit code: 1")),
        ];
        let text = events.iter().map(|(time, event)| steps.add(event, at(*time))).collect();
        (steps, text)
    }

    #[test]
    fn lines_name_their_step() {
        let expected = "#1 [internal] load metadata for a\n#1 Downloading x 10B done\n#1 DONE 0.1s\n\n#2 [1/3] FROM a\n#2 CACHED\n\n\
                        #3 [2/3] RUN x\n#3 0.100 20%\n#3 0.200 one line\n#3 0.300 rest\n#3 ERROR: exit code: 1\n";
        let (steps, text) = failed();
        assert_eq!(text, expected);
        assert_eq!(steps.last_output(), "------\n > [2/3] RUN x:\n0.100 20%\n0.200 one line\n0.300 rest\n------\n");
    }

    #[test]
    fn rows_fit_into_the_terminal() {
        let (mut steps, _) = failed();
        steps.add(&started(9, "[3/3] COPY \u{1b}[31ma long name . ."), at(600));
        steps.add(&output(9, "a\tb\n"), at(600));
        let expected = [
            "[+] Building 0.7s (3/4)",
            " => [internal] load metadata for a 0.1s",
            " => CACHED [1/3] FROM a            0.0s",
            " => ERROR [2/3] RUN x              0.3s",
            " => [3/3] COPY a long name . .     0.1s",
            " => => # a    b",
        ];
        assert_eq!(steps.rows(at(700), (24, 40), false), expected);
        let small = steps.rows(at(700), (4, 20), true);
        assert_eq!(small.len(), 4);
        assert!(small[1].contains("ERROR") && small[2].starts_with(" => [3/3]"), "{small:?}");
        assert!(steps.last_rows(at(800), 40, false)[0].ends_with("(3/4)"));
    }

    #[test]
    fn result_names_the_image() {
        let mut steps = Steps::default();
        steps.add(&started(0, "exporting to image"), at(0));
        steps.add(&ended(0, false, ""), at(0));
        let lines = "#1 writing image sha256:0 done\n#1 naming to docker.io/library/a:latest done\n";
        assert_eq!(steps.built("sha256:0", &["docker.io/library/a:latest".to_owned()]), lines);
        let rows = steps.last_rows(at(0), 80, false);
        assert_eq!(rows[0], "[+] Building 0.0s (1/1) FINISHED");
        assert_eq!(rows[2..], [" => => writing image sha256:0", " => => naming to docker.io/library/a:latest"]);
    }

    #[test]
    fn warnings_have_lines() {
        let mut steps = Steps::default();
        assert_eq!(steps.warnings(), "");
        steps.add(&sample(&json!({"event": "warning", "message": "Rule: text", "lines": [3, 4]})), at(0));
        assert_eq!(steps.warnings(), "\n 1 warning found:\n - Rule: text (line 3)\n");
    }
}

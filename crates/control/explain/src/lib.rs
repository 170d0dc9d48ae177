//! Explains why services and tasks do not run, from the managers' objects and their status of the data. The daemon computes each
//! explanation, so `skep why` and the web page give the same one. Pure: the caller fetches the objects and passes the current time.

#![forbid(unsafe_code)]

mod backups;
pub mod data;
pub mod deploy;
mod describe;
mod failures;
mod fit;
mod labels;
mod many;
mod problems;
pub mod recovery;
mod scale;
mod schedule;
pub mod stack;
mod standby;
mod swarm;
#[cfg(test)]
mod testing;
pub mod upgrade;
mod volume_warnings;
mod volumes;

use skep_own_api::why::{Explanation, PastError};
use skep_types::Time;
use skep_types::object::{Task, TaskState};
use skep_units::date::{Moment, parse, span};
use skep_units::text::printable;

pub use backups::backup_warnings;
pub use describe::{service, starting, task};
pub use failures::{SoleNodes, failures};
pub use fit::permits;
pub use many::{listed, notices};
pub use problems::{Summary, problems, troubled};
pub use scale::scale_changes;
pub use schedule::{next_run, requested_run, schedule_notice};
pub use swarm::Swarm;
pub use volume_warnings::{used_volumes, volume_warnings};
pub use volumes::{blocked_standby, slot_volume};

/// Start of the warning in `/info` about a full disk.
pub const FULL_DISK: &str = "WARNING: The disk of ";

/// Returns an explanation as text for a terminal.
#[must_use]
pub fn text(explanation: &Explanation, now: Moment) -> String {
    let mut lines = explanation.lines.clone();
    if !explanation.errors.is_empty() {
        lines.push("Latest errors:".to_owned());
        lines.extend(explanation.errors.iter().map(|error| error_line(error, now)));
    }
    // Errors contain the output of commands in containers.
    let shown = |lines: &[String]| -> String {
        lines.iter().flat_map(|line| line.split('\n')).map(|line| printable(line) + "\n").collect()
    };
    let parts: Vec<String> = explanation.parts.iter().map(|part| text(part, now)).collect();
    let gap = if explanation.kind == skep_own_api::why::Explained::Swarm { "\n" } else { "" };
    shown(&lines) + &parts.join(gap) + &shown(&explanation.notes)
}

fn error_line(PastError { time, task, node, state, error, count }: &PastError, now: Moment) -> String {
    let times = if *count > 1 { format!(" ({count} times)") } else { String::new() };
    let location = if node.is_empty() { String::new() } else { format!(" on {node}") };
    let age = parse(time).map(|at| span(now - at).to_lowercase()).unwrap_or_default();
    format!("  {task} {state}{location}, {age} ago: {error}{times}")
}

/// Returns the error of a task, or the reason why the managers have stopped it. Empty if there is neither.
fn error(task: &Task) -> &str {
    task.status.err.as_deref().or(task.given_up.as_deref()).unwrap_or_default()
}

/// True if the managers have found no node for a task.
fn is_waiting(task: &Task) -> bool {
    is_active(task) && task.status.state == TaskState::Pending && !error(task).is_empty()
}

/// True if a task should be running and has not ended.
fn is_active(task: &Task) -> bool {
    task.is_desired() && !task.status.state.is_terminal()
}

fn is_running(task: &Task) -> bool {
    task.status.state == TaskState::Running
}

fn has_failed(task: &Task) -> bool {
    matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
}

/// Formats the time between two points: `2 weeks`.
fn between(from: Time, to: Time) -> String {
    span(Moment::from(to.0.saturating_sub(from.0).max(0))).to_lowercase()
}

/// Formats the time since an earlier one: `2 weeks ago`.
fn ago(time: Time, now: Time) -> String {
    format!("{} ago", between(time, now))
}

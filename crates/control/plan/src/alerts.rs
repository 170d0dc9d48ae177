//! Decides which problems of the swarm are reported to the users' webhook. What a decision depends on is in the tables, so a new leader
//! continues where the old one stopped.
//!
//! ```text
//!          lasts for `delay`                   gone for `delay`
//! known ───────────────────────► reported ───────────────────────► forgotten
//!   │                            (message)                         (message)
//!   └─ gone: forgotten
//! ```
//!
//! A message stays in the tables until it is delivered, and there is at most one. If the webhook cannot be reached, later problems wait. Those
//! that are over by then are never reported.

mod certificates;
mod incidents;
pub(crate) mod problems;
#[cfg(test)]
mod tests;

use std::time::Duration;

use skep_types::Time;
use skep_types::alert::{AlertFailure, AlertLine, AlertMessage, Alerts, KnownProblem};
use skep_types::backoff::Backoff;

pub use incidents::report_incidents;
pub use problems::{Notices, Problem, closed_loopback, failing_services, problems};

/// Max known problems. A failure of the whole swarm affects all services, and the message only gives the number of most of them.
const MAX_PROBLEMS: usize = 200;
/// Max lines of a message. Chat services accept 2,000 characters or more.
const MAX_LINES: usize = 10;
/// Max characters of a line: the error of a backup with the names of its service and volume.
const MAX_TEXT: usize = 500;
/// Longest delay that a server can request. All later problems wait for the message.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3600);
/// Max time for an attempt to send a message. A request for a test message takes at most ten seconds.
pub const SEND_TIMEOUT: Duration = Duration::from_secs(8);
/// Delay after the first and after later attempts. It is longer than an attempt with the report of its result, so a new leader does not repeat
/// a message that the former one still delivers.
const RETRY: Backoff = Backoff { first: Duration::from_secs(20), max: Duration::from_secs(300) };

/// Updates the known problems, and creates a message if there is something to report.
#[must_use]
pub fn judge(alerts: &Alerts, found: &[Problem], now: Time) -> Alerts {
    let mut new = alerts.clone();
    let Some(delay) = alerts.webhook.as_ref().map(|webhook| webhook.delay) else { return new };
    for known in &mut new.problems {
        follow(known, found.iter().find(|problem| problem.subject == known.subject), delay, now);
    }
    new.problems.retain(|known| known.is_reported || known.gone_at.is_none());
    for problem in found {
        let is_new = new.problems.iter().all(|known| known.subject != problem.subject);
        if is_new && new.problems.len() < MAX_PROBLEMS {
            let (since, text) = (problem.since.unwrap_or(now).min(now), problem.text.clone());
            new.problems.push(KnownProblem {
                subject: problem.subject,
                text,
                since,
                gone_at: None,
                is_reported: false,
                severity: problem.severity,
                worse_since: None,
            });
        }
    }
    if new.message.is_none() {
        new.message = message(&mut new, found, delay, now);
    }
    new
}

/// Updates a known problem with the present one of its object.
fn follow(known: &mut KnownProblem, found: Option<&Problem>, delay: Duration, now: Time) {
    // The clock of a former leader may have been ahead.
    known.since = known.since.min(now);
    let is_worse = known.is_reported && found.is_some_and(|problem| problem.severity > known.severity);
    known.worse_since = is_worse.then(|| known.worse_since.unwrap_or(now).min(now));
    if let Some(since) = known.worse_since.take_if(|since| now.since(*since) >= delay) {
        (known.is_reported, known.since) = (false, since);
    }
    // A problem is over when only a lesser one remains; otherwise its return would be hidden. The text is for entries of 0.2.0.
    let is_better = |problem: &Problem| known.is_reported && problem.severity < known.severity && problem.text != known.text;
    known.gone_at = match found.filter(|problem| !is_better(problem)) {
        Some(problem) => {
            if !known.is_reported {
                known.since = problem.since.unwrap_or(known.since);
            }
            None
        }
        None => Some(known.gone_at.unwrap_or(now).min(now)),
    };
}

/// Creates a message about the problems that have lasted, and those that are over.
fn message(alerts: &mut Alerts, found: &[Problem], delay: Duration, now: Time) -> Option<AlertMessage> {
    let (mut lines, mut more) = (Vec::new(), 0);
    let mut add = |known: &KnownProblem| {
        if lines.len() == MAX_LINES {
            more += 1;
        } else {
            let (subject, text) = (known.subject, known.text.clone());
            lines.push(AlertLine { subject, text, since: known.since, ended: known.gone_at });
        }
    };
    for known in alerts.problems.iter_mut().filter(|known| !known.is_reported && now.since(known.since) >= delay) {
        // The description may have changed since the problem began.
        if let Some(problem) = found.iter().find(|problem| problem.subject == known.subject) {
            known.text.clone_from(&problem.text);
            known.severity = problem.severity;
        }
        known.is_reported = true;
        add(known);
    }
    alerts.problems.retain(|known| {
        let is_over = known.gone_at.is_some_and(|at| now.since(at) >= delay);
        if is_over {
            add(known);
        }
        !is_over
    });
    if lines.is_empty() {
        return None;
    }
    alerts.last_number += 1;
    let (number, error) = (alerts.last_number, String::new());
    Some(AlertMessage { number, time: now, lines, more, attempts: 0, next_attempt: now, error })
}

/// Begins an attempt to send the message if one is due. The caller stores the alerts before it sends anything, so that a new leader waits for
/// the result.
#[must_use]
pub fn begin_attempt(alerts: &mut Alerts, now: Time) -> Option<AlertMessage> {
    let message = alerts.message.as_mut()?;
    // A time that is too far ahead comes from a wrong clock. Only a server that has refused the message can have requested a long delay.
    let longest = if message.error.is_empty() { RETRY.max } else { MAX_RETRY_AFTER };
    if message.next_attempt > now && message.next_attempt <= now.after(longest) {
        return None;
    }
    let pause = RETRY.nth(message.attempts);
    message.attempts = message.attempts.saturating_add(1);
    message.next_attempt = now.after(pause);
    Some(message.clone())
}

/// Records the result of an attempt. A result for an earlier message has no effect.
pub fn end_attempt(alerts: &mut Alerts, number: u64, failure: Option<AlertFailure>, now: Time) {
    let Some(message) = alerts.message.as_mut().filter(|message| message.number == number) else { return };
    match failure {
        Some(failure) => {
            let requested = failure.retry_after.unwrap_or_default().min(MAX_RETRY_AFTER);
            message.next_attempt = message.next_attempt.max(now.after(requested));
            message.error = failure.text;
        }
        None => (alerts.message, alerts.delivered_at) = (None, Some(now)),
    }
}

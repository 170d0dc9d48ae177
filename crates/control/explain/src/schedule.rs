//! Schedules of jobs: the next run, and the result of the last one.

use skep_options::{SCHEDULE, SCHEDULE_AFTER, SCHEDULE_PAUSE, SCHEDULE_TIMEOUT, SCHEDULE_ZONE};
use skep_types::Time;
use skep_types::object::Service;
use skep_types::schedule::{JobSchedule, NextRun, Run, RunCause, RunOutcome};
use skep_types::spec::Labels;
use skep_units::date::{Moment, split};
use skep_units::duration;

use crate::scale::{DAY, clock};
use crate::{Swarm, between, permits};

fn label<'a>(labels: &'a Labels, name: &str) -> &'a str {
    labels.get(name).map_or("", String::as_str)
}

/// True if a job has a schedule and is not running.
pub(crate) fn is_idle(service: &Service) -> bool {
    service.schedule.as_ref().is_some_and(|schedule| schedule.active().is_none())
}

/// Returns the outcome of the run that the latest update of a scheduled job has started with `--force`. `None` after other changes: they start
/// nothing that a client could wait for.
#[must_use]
pub fn requested_run(service: &Service) -> Option<RunOutcome> {
    if service.spec.task.force_update <= service.previous_spec.as_ref()?.task.force_update {
        return None;
    }
    service.schedule.as_ref()?.runs.iter().rfind(|run| run.cause == RunCause::Request).map(|run| run.outcome)
}

/// True if the schedule of a job starts no more runs until it is resumed.
fn is_paused(labels: &Labels) -> bool {
    skep_options::is_pause(label(labels, SCHEDULE_PAUSE))
}

/// Formats the time of the next run in the local time of a zone: `at 03:00 Europe/Berlin (02:00 UTC), in 6 hours`. All other times are in
/// UTC. A time on another day has a date.
pub(crate) fn next_time(next: NextRun, zone: &str, now: Time) -> String {
    let (date, time, _) = split(Moment::from(next.at.0) + Moment::from(next.offset) * 1_000_000_000);
    let time = time.strip_suffix(":00").unwrap_or(&time);
    let day = if next.at.since(now) < DAY { String::new() } else { format!("on {date} ") };
    let utc = if zone == "UTC" { String::new() } else { format!(" ({})", clock(next.at, now)) };
    format!("{day}at {time} {zone}{utc}, in {}", between(now, next.at))
}

/// Says when a scheduled job with this name and these labels runs next.
#[must_use]
pub fn next_run(name: &str, labels: &Labels, next: Option<NextRun>, now: Time) -> String {
    let after = label(labels, SCHEDULE_AFTER);
    let zone = Some(label(labels, SCHEDULE_ZONE)).filter(|zone| !zone.is_empty()).unwrap_or("UTC");
    match next {
        Some(next) => format!("{name}: next run {}", next_time(next, zone, now)),
        None if is_paused(labels) => {
            format!("{name}: the schedule is paused. To resume it: skep service update --pause=false {name}")
        }
        None if !after.is_empty() => format!("{name}: runs when all of these jobs have succeeded again: {after}"),
        None => format!("{name}: no next run"),
    }
}

/// Returns a warning that says when a new or changed job runs. Users may expect it to run at once.
#[must_use]
pub fn schedule_notice(service: &Service, now: Time) -> Option<String> {
    let (spec, next) = (&service.spec, service.schedule.as_ref()?.next);
    // A client that waits for a current run gets its result soon. A pause is confirmed in any case.
    (is_idle(service) || is_paused(&spec.labels)).then(|| next_run(&spec.name, &spec.labels, next, now))
}

/// Describes the result of the last run: `the last took 12 minutes and succeeded`.
fn last_result(schedule: &JobSchedule) -> Option<String> {
    let run = schedule.runs.iter().rfind(|run| run.outcome != RunOutcome::Running)?;
    let outcome = run.outcome.as_str();
    Some(match run.started.zip(run.ended).map(|(start, end)| between(start, end)) {
        Some(took) if run.outcome == RunOutcome::Stopped => format!("the last was stopped after {took}"),
        Some(took) => format!("the last took {took} and {outcome}"),
        None => format!("the last was {outcome}"),
    })
}

/// Returns a line for a job whose next run would wait without end.
pub(crate) fn without_node(service: &Service, swarm: &Swarm<'_>) -> Option<String> {
    let is_due = is_idle(service) && !is_paused(&service.spec.labels) && !swarm.views.is_empty();
    (is_due && !swarm.nodes().any(|node| permits(&service.spec.task, node)))
        .then(|| "  Its next run cannot start, because no node meets its constraints: change them, or label a node.".to_owned())
}

/// Returns the last run that should have completed.
fn last_due(schedule: &JobSchedule) -> Option<&Run> {
    schedule.runs.iter().rfind(|run| !matches!(run.outcome, RunOutcome::Running | RunOutcome::Skipped | RunOutcome::Stopped))
}

/// True if the last run that should have completed did not, or if the active one seems to hang.
pub(crate) fn has_failed(service: &Service) -> bool {
    service.schedule.as_ref().is_some_and(|schedule| {
        schedule.stuck_since().is_some() || last_due(schedule).is_some_and(|run| run.outcome != RunOutcome::Succeeded)
    })
}

/// Returns the lines about the time limit of runs. The tasks do not show it: a run that has waited removes those of the previous one.
fn time_limit(service: &Service, schedule: &JobSchedule, now: Time) -> Vec<String> {
    let written = label(&service.spec.labels, SCHEDULE_TIMEOUT).trim();
    let Some(limit) = duration::parse_with_days(written).ok().filter(|limit| !limit.is_zero()) else { return Vec::new() };
    let end_of = |run: &Run| Some(run.started?.after(limit));
    let is_overdue = |run: &Run| end_of(run).is_some_and(|end| run.ended >= Some(end));
    let mut lines = Vec::new();
    if last_due(schedule).is_some_and(|run| run.outcome == RunOutcome::Failed && is_overdue(run)) {
        let next = format!("To allow more: skep service update --run-timeout TIME {}", service.spec.name);
        lines.push(format!("  The last run that ended has exceeded its time limit of {written}. {next}"));
    }
    if let Some(end) = schedule.active().and_then(end_of) {
        lines.push(format!("  This run reaches its time limit of {written} in {}.", between(now, end)));
    }
    lines
}

/// Returns the lines about the schedule of a job. There are none for other services.
pub(crate) fn lines(service: &Service, now: Time) -> Vec<String> {
    let Some(schedule) = &service.schedule else { return Vec::new() };
    let (name, labels) = (&service.spec.name, &service.spec.labels);
    let last = last_result(schedule).map(|last| format!("; {last}")).unwrap_or_default();
    let mut lines = vec![format!("{}{last}.", next_run(name, labels, schedule.next, now))];
    lines.extend(time_limit(service, schedule, now));
    if schedule.waiting.is_some() {
        lines.push("  Another run waits for the end of this one.".to_owned());
    }
    if let Some(since) = schedule.stuck_since() {
        let next = format!("To replace it by a new one: skep service update --force {name}");
        lines.push(format!("  Its run does not end, so later runs are skipped since {}. {next}", clock(since, now)));
    }
    let fields: Vec<&str> = label(labels, SCHEDULE).split_whitespace().collect();
    if let [_, _, day, _, weekday] = fields.as_slice()
        && [day, weekday].iter().all(|field| !matches!(**field, "*" | "?"))
    {
        let word = if day.starts_with(['*', '?']) || weekday.starts_with(['*', '?']) { "and" } else { "or" };
        lines.push(format!("  It runs on each day that matches {day} (day of the month) {word} {weekday} (day of the week)."));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{self, at, labels, problems_of, service, swarm};

    fn job(all: &[(&str, &str)], next: Option<(&str, i32)>, runs: &[Run]) -> Service {
        let next = next.map(|(time, offset)| NextRun { at: at(time), offset });
        let schedule = Some(Box::new(JobSchedule { next, runs: runs.to_vec(), ..JobSchedule::default() }));
        let mut job = Service { schedule, ..testing::job("backup") };
        job.spec.labels = labels(all);
        job
    }

    /// Returns a run with times of one day. An empty one is missing.
    fn run(outcome: RunOutcome, started: &str, ended: &str) -> Run {
        let [started, ended] = [started, ended].map(|time| (!time.is_empty()).then(|| at(&format!("2026-11-20T{time}Z"))));
        Run { due: Time(1), until: None, cause: RunCause::Schedule, iteration: None, started, ended, outcome }
    }

    #[test]
    fn next_and_last_run_are_described() {
        let done = run(RunOutcome::Succeeded, "02:00:00", "02:12:30");
        let labels = [(SCHEDULE, "0 3 * * *"), (SCHEDULE_ZONE, "Europe/Berlin")];
        let backup = job(&labels, Some(("2026-11-21T03:00:00+01:00", 3600)), std::slice::from_ref(&done));
        let expected =
            "backup: next run at 03:00 Europe/Berlin (02:00 UTC), in 6 hours; the last took 12 minutes and succeeded.";
        assert_eq!(lines(&backup, at("2026-11-20T20:00:00Z")), [expected]);
        assert!(lines(&backup, at("2026-11-18T20:00:00Z"))[0].contains("next run on 2026-11-21 at 03:00"));
        assert!(is_idle(&backup) && !has_failed(&backup));
        let missed = job(&labels, None, &[done, run(RunOutcome::Missed, "", ""), run(RunOutcome::Running, "", "")]);
        assert!(has_failed(&missed) && !is_idle(&missed));
    }

    #[test]
    fn other_states_name_the_next_step() {
        let paused = job(&[(SCHEDULE, "@daily"), (SCHEDULE_PAUSE, "true")], None, &[]);
        assert!(lines(&paused, Time(1))[0].contains("skep service update --pause=false backup"));
        let after = job(&[(SCHEDULE_AFTER, "export,import")], None, &[]);
        assert!(lines(&after, Time(1))[0].ends_with("have succeeded again: export,import."));
        let friday = job(&[(SCHEDULE, "0 0 13 * 5")], Some(("2026-11-06T00:00:00Z", 0)), &[]);
        assert!(lines(&friday, Time(1))[1].contains("matches 13 (day of the month) or 5 (day of the week)"));
        assert_eq!(lines(&service("web", 1), Time(1)), [""; 0]);
    }

    #[test]
    fn stuck_run_is_a_problem_with_a_next_step() {
        let now = at("2026-11-20T03:00:00Z");
        let skipped = Run { due: at("2026-11-20T02:00:00Z"), until: Some(now), ..run(RunOutcome::Skipped, "", "") };
        let stuck = job(&[(SCHEDULE, "0 3 */2 * 1")], None, &[run(RunOutcome::Running, "01:00:00", ""), skipped]);
        let text = problems_of(&stuck, &[], &swarm(&[], now));
        assert!(
            text.contains("skipped since 02:00 UTC. To replace it by a new one: skep service update --force backup"),
            "{text}"
        );
        assert!(text.contains("*/2 (day of the month) and 1 (day of the week)"), "{text}");
    }

    #[test]
    fn only_a_forced_update_has_a_run_to_wait_for() {
        let requested = Run { cause: RunCause::Request, ..run(RunOutcome::Failed, "", "") };
        let mut service = job(&[], None, &[requested, run(RunOutcome::Running, "", "")]);
        service.spec.task.force_update = 1;
        assert_eq!(requested_run(&service), None);
        for (previous, expected) in [(0, Some(RunOutcome::Failed)), (1, None), (2, None)] {
            service.previous_spec.get_or_insert_default().task.force_update = previous;
            assert_eq!(requested_run(&service), expected, "{previous}");
        }
    }

    #[test]
    fn time_limit_is_named_also_if_the_next_run_has_waited() {
        let labels = [(SCHEDULE, "@hourly"), ("skep.schedule.overlap", "wait"), (SCHEDULE_TIMEOUT, "3h")];
        let described = |ended: &str| {
            let failed = run(RunOutcome::Failed, "01:00:00", ended);
            let runs = [failed, run(RunOutcome::Skipped, "", ""), run(RunOutcome::Running, "04:00:00", "")];
            lines(&job(&labels, None, &runs), at("2026-11-20T06:50:00Z")).split_off(1)
        };
        let exceeded = "  The last run that ended has exceeded its time limit of 3h. To allow more: skep service update --run-timeout TIME backup";
        let active = "  This run reaches its time limit of 3h in 10 minutes.";
        assert_eq!(described("04:00:00"), [exceeded, active]);
        assert_eq!(described("03:59:00"), [active]);
    }
}

//! Schedules of jobs: the next run, and the result of the last one.

use serde_json::Value;
use skep_options::{SCHEDULE, SCHEDULE_AFTER, SCHEDULE_TIMEOUT, SCHEDULE_ZONE};
use skep_units::date::{Moment, parse, span};
use skep_units::duration;

use crate::fit::permitted_nodes;
use crate::scale::clock;
use crate::text;

/// A day in nanoseconds.
const DAY: Moment = 86_400_000_000_000;

fn label<'a>(service: &'a Value, name: &str) -> &'a str {
    service["Spec"]["Labels"][name].as_str().unwrap_or_default()
}

/// Returns the runs of a job, oldest first.
fn runs(service: &Value) -> &[Value] {
    service.pointer("/Schedule/Runs").and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default()
}

/// True if a job has a schedule and is not running.
#[must_use]
pub fn is_idle(service: &Value) -> bool {
    service["Schedule"].is_object() && !runs(service).iter().any(|run| run["Outcome"] == "running")
}

/// Returns the outcome of the run that the latest update of a scheduled job has started with `--force`. `None` after other changes: they start
/// nothing that a client could wait for.
#[must_use]
pub fn requested_run(service: &Value) -> Option<&str> {
    let counter = |spec: &str| service[spec]["TaskTemplate"]["ForceUpdate"].as_u64().unwrap_or(0);
    if !service["PreviousSpec"].is_object() || counter("Spec") <= counter("PreviousSpec") {
        return None;
    }
    runs(service).iter().rev().find(|run| run["Reason"] == "request").map(|run| text(run, "/Outcome"))
}

/// True if the active run of a job seems to hang.
pub(crate) fn is_stuck(service: &Value) -> bool {
    service["Schedule"]["StuckSince"].is_string()
}

/// True if the schedule of a job starts no more runs until it is resumed.
#[must_use]
pub fn is_paused(service: &Value) -> bool {
    skep_options::is_pause(label(service, skep_options::SCHEDULE_PAUSE))
}

/// Formats the time of the next run, which is in the local time of a zone: `at 03:00 Europe/Berlin (02:00 UTC), in 6 hours`. All other
/// times are in UTC. A time on another day has a date.
pub(crate) fn next_time(local: &str, zone: &str, now: Moment) -> Option<String> {
    let wait = parse(local)? - now;
    let (date, time) = local.split_once('T')?;
    let time = time.get(..8)?;
    let time = time.strip_suffix(":00").filter(|short| short.len() == 5).unwrap_or(time);
    let day = if wait < DAY { String::new() } else { format!("on {date} ") };
    let utc = if zone == "UTC" { String::new() } else { format!(" ({})", clock(local, now)) };
    Some(format!("{day}at {time} {zone}{utc}, in {}", span(wait.max(0)).to_lowercase()))
}

/// Says when a job runs next. `None` if it has no schedule.
#[must_use]
pub fn next_run(service: &Value, now: Moment) -> Option<String> {
    let name = text(service, "/Spec/Name");
    if !service["Schedule"].is_object() {
        return None;
    }
    let after = label(service, SCHEDULE_AFTER);
    let zone = Some(label(service, SCHEDULE_ZONE)).filter(|zone| !zone.is_empty()).unwrap_or("UTC");
    Some(match next_time(text(service, "/Schedule/NextRun"), zone, now) {
        Some(next) => format!("{name}: next run {next}"),
        None if is_paused(service) => {
            format!("{name}: the schedule is paused. To resume it: skep service update --pause=false {name}")
        }
        None if !after.is_empty() => format!("{name}: runs when all of these jobs have succeeded again: {after}"),
        None => format!("{name}: no next run"),
    })
}

/// Describes the result of the last run: `the last took 12 minutes and succeeded`.
fn last_result(service: &Value) -> Option<String> {
    let run = runs(service).iter().rev().find(|run| run["Outcome"] != "running")?;
    let outcome = text(run, "/Outcome");
    let took = parse(text(run, "/EndedAt")).zip(parse(text(run, "/StartedAt"))).map(|(end, start)| span(end - start));
    Some(match (outcome, took) {
        ("stopped", Some(took)) => format!("the last was stopped after {}", took.to_lowercase()),
        (_, Some(took)) => format!("the last took {} and {outcome}", took.to_lowercase()),
        _ => format!("the last was {outcome}"),
    })
}

/// Returns a line for a job whose next run would wait without end.
pub(crate) fn without_node(service: &Value, nodes: &[Value]) -> Option<String> {
    let is_excluded =
        is_idle(service) && !is_paused(service) && !nodes.is_empty() && permitted_nodes(&service["Spec"], nodes).is_empty();
    is_excluded
        .then(|| "  Its next run cannot start, because no node meets its constraints: change them, or label a node.".to_owned())
}

/// Returns the last run that should have completed.
fn last_due(service: &Value) -> Option<&Value> {
    runs(service).iter().rev().find(|run| !matches!(text(run, "/Outcome"), "running" | "skipped" | "stopped"))
}

/// True if the last run that should have completed did not.
pub(crate) fn has_failed(service: &Value) -> bool {
    last_due(service).is_some_and(|run| run["Outcome"] != "succeeded")
}

/// Returns the lines about the time limit of runs. The tasks do not show it: a run that has waited removes those of the previous one.
fn time_limit(service: &Value, now: Moment) -> Vec<String> {
    let written = label(service, SCHEDULE_TIMEOUT).trim();
    let limit = duration::parse_with_days(written).ok().and_then(|limit| Moment::try_from(limit.as_nanos()).ok());
    let Some(limit) = limit.filter(|limit| *limit > 0) else { return Vec::new() };
    let end_of = |run: &Value| Some(parse(text(run, "/StartedAt"))? + limit);
    let is_overdue = |run: &Value| end_of(run).is_some_and(|end| parse(text(run, "/EndedAt")) >= Some(end));
    let mut lines = Vec::new();
    if last_due(service).is_some_and(|run| run["Outcome"] == "failed" && is_overdue(run)) {
        let next = format!("To allow more: skep service update --run-timeout TIME {}", text(service, "/Spec/Name"));
        lines.push(format!("  The last run that ended has exceeded its time limit of {written}. {next}"));
    }
    if let Some(end) = runs(service).iter().find(|run| run["Outcome"] == "running").and_then(end_of) {
        lines.push(format!("  This run reaches its time limit of {written} in {}.", span((end - now).max(0)).to_lowercase()));
    }
    lines
}

/// Returns the lines about the schedule of a job. There are none for other services.
pub(crate) fn lines(service: &Value, now: Moment) -> Vec<String> {
    let Some(next) = next_run(service, now) else { return Vec::new() };
    let last = last_result(service).map(|last| format!("; {last}")).unwrap_or_default();
    let mut lines = vec![format!("{next}{last}.")];
    lines.extend(time_limit(service, now));
    if service["Schedule"]["WaitingRun"].is_string() {
        lines.push("  Another run waits for the end of this one.".to_owned());
    }
    if is_stuck(service) {
        let since = clock(text(service, "/Schedule/StuckSince"), now);
        let next = format!("To replace it by a new one: skep service update --force {}", text(service, "/Spec/Name"));
        lines.push(format!("  Its run does not end, so later runs are skipped since {since}. {next}"));
    }
    let fields: Vec<&str> = label(service, SCHEDULE).split_whitespace().collect();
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
    use serde_json::json;

    use super::*;

    fn job(labels: &Value, schedule: &Value) -> Value {
        json!({"Spec": {"Name": "backup", "Labels": labels, "Mode": {"ReplicatedJob": {}}}, "Schedule": schedule})
    }

    fn at(time: &str) -> Moment {
        parse(time).expect("valid")
    }

    #[test]
    fn next_and_last_run_are_described() {
        let run = json!({"Outcome": "succeeded", "StartedAt": "2026-11-20T02:00:00Z", "EndedAt": "2026-11-20T02:12:30Z"});
        let labels = json!({"skep.schedule": "0 3 * * *", "skep.schedule.zone": "Europe/Berlin"});
        let backup = job(&labels, &json!({"NextRun": "2026-11-21T03:00:00+01:00", "Runs": [run]}));
        let expected =
            "backup: next run at 03:00 Europe/Berlin (02:00 UTC), in 6 hours; the last took 12 minutes and succeeded.";
        assert_eq!(lines(&backup, at("2026-11-20T20:00:00Z")), [expected]);
        assert!(lines(&backup, at("2026-11-18T20:00:00Z"))[0].contains("next run on 2026-11-21 at 03:00"));
        assert!(is_idle(&backup) && !has_failed(&backup));
        let missed = job(&labels, &json!({"Runs": [run, {"Outcome": "missed"}, {"Outcome": "running"}]}));
        assert!(has_failed(&missed) && !is_idle(&missed));
    }

    #[test]
    fn other_states_name_the_next_step() {
        let paused = job(&json!({"skep.schedule": "@daily", "skep.schedule.pause": "true"}), &json!({"Runs": []}));
        assert!(lines(&paused, 0)[0].contains("skep service update --pause=false backup"));
        let after = job(&json!({"skep.schedule.after": "export,import"}), &json!({"Runs": []}));
        assert!(lines(&after, 0)[0].ends_with("have succeeded again: export,import."));
        let friday = job(&json!({"skep.schedule": "0 0 13 * 5"}), &json!({"NextRun": "2026-11-06T00:00:00Z", "Runs": []}));
        assert!(lines(&friday, 0)[1].contains("matches 13 (day of the month) or 5 (day of the week)"));
        assert_eq!(lines(&json!({"Spec": {"Name": "web"}}), 0), [] as [&str; 0]);
    }

    #[test]
    fn stuck_run_is_a_problem_with_a_next_step() {
        let runs = json!([{"Outcome": "running"}, {"Outcome": "skipped"}]);
        let stuck = job(&json!({"skep.schedule": "0 3 */2 * 1"}), &json!({"Runs": runs, "StuckSince": "2026-11-20T02:00:00Z"}));
        let now = at("2026-11-20T03:00:00Z");
        let found = crate::problems(&[stuck], crate::Swarm::default(), &crate::Names::new([], &[]), now);
        let text = found[0].text(now);
        assert!(
            text.contains("skipped since 02:00 UTC. To replace it by a new one: skep service update --force backup"),
            "{text}"
        );
        assert!(text.contains("*/2 (day of the month) and 1 (day of the week)"), "{text}");
    }

    #[test]
    fn only_a_forced_update_has_a_run_to_wait_for() {
        let runs = json!([{"Reason": "request", "Outcome": "failed"}, {"Reason": "schedule", "Outcome": "running"}]);
        let mut service = job(&json!({}), &json!({"Runs": runs}));
        service["Spec"]["TaskTemplate"] = json!({"ForceUpdate": 1});
        assert_eq!(requested_run(&service), None);
        for (previous, expected) in [(0, Some("failed")), (1, None), (2, None)] {
            service["PreviousSpec"] = json!({"TaskTemplate": {"ForceUpdate": previous}});
            assert_eq!(requested_run(&service), expected, "{previous}");
        }
    }

    #[test]
    fn time_limit_is_named_also_if_the_next_run_has_waited() {
        let labels = json!({"skep.schedule": "@hourly", "skep.schedule.overlap": "wait", "skep.schedule.timeout": "3h"});
        let described = |ended: &str| {
            let failed = json!({"Outcome": "failed", "StartedAt": "2026-11-20T01:00:00Z", "EndedAt": ended});
            let runs = json!([failed, {"Outcome": "skipped"}, {"Outcome": "running", "StartedAt": "2026-11-20T04:00:00Z"}]);
            lines(&job(&labels, &json!({"Runs": runs})), at("2026-11-20T06:50:00Z")).split_off(1)
        };
        let exceeded = "  The last run that ended has exceeded its time limit of 3h. To allow more: skep service update --run-timeout TIME backup";
        let active = "  This run reaches its time limit of 3h in 10 minutes.";
        assert_eq!(described("2026-11-20T04:00:00Z"), [exceeded, active]);
        assert_eq!(described("2026-11-20T03:59:00Z"), [active]);
    }
}

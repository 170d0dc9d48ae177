//! Autoscaling: the limits of a service, what happens next, and the latest changes.

use std::collections::BTreeSet;
use std::time::Duration;

use skep_options::{SCALE_MAX, SCALE_MIN, SCALE_MODE};
use skep_own_api::scale::ReplicaChange;
use skep_types::Time;
use skep_types::object::{Service, Task};
use skep_types::scale::{ScaleChange, ScaleNote};
use skep_units::date::{Moment, parse, split};
use skep_units::duration;

use crate::{Swarm, between};

/// A day.
pub(crate) const DAY: Duration = Duration::from_secs(86_400);
/// Time without readings after which autoscaling has failed. New tasks and leaders need some seconds.
const BLIND: Duration = Duration::from_secs(60);

/// Describes the limits after the number of running tasks: `; scaled by load, 2 to 10`. Empty for other services.
pub(crate) fn limits(service: &Service) -> String {
    let label = |name| service.label(name).map(str::trim);
    let (Some(max), Some(_)) = (label(SCALE_MAX), &service.scale) else { return String::new() };
    let min = label(SCALE_MIN).unwrap_or("1");
    match label(SCALE_MODE) {
        Some(mode) if skep_options::is_watch(mode) => format!("; autoscaling only watches, {min} to {max}"),
        _ => format!("; scaled by load, {min} to {max}"),
    }
}

/// Formats a time: `12:03 UTC`, or `2026-11-01 12:03 UTC` if it is not within a day.
pub(crate) fn clock(at: Time, now: Time) -> String {
    let (date, time, _) = split(at.0.into());
    let minute = time.get(..5).unwrap_or(&time);
    if now.since(at).max(at.since(now)) < DAY { format!("{minute} UTC") } else { format!("{date} {minute} UTC") }
}

/// True if autoscaling cannot follow the load, because a metric has no readings.
pub(crate) fn has_failed(service: &Service, now: Time) -> bool {
    let note = service.scale.as_ref().and_then(|scale| scale.note.as_ref());
    matches!(note, Some(ScaleNote::NoReadings { since, .. }) if now.since(*since) >= BLIND)
}

/// Returns the reason for which the number is not the one that the load requires.
fn reason(note: &ScaleNote, number: u64, running: &[&Task], swarm: &Swarm<'_>) -> String {
    match note {
        ScaleNote::Limited { wanted, cause } => format!("wants {wanted} tasks, may have {number} (skep.scale.max): {cause}"),
        ScaleNote::Updating => "fewer tasks would be enough, but an update is in progress".to_owned(),
        ScaleNote::Watching { wanted, cause } => {
            format!("would have {wanted} tasks, but only watches (skep.scale.mode): {cause}")
        }
        ScaleNote::NoReadings { since, metric, cause } => {
            let nodes: BTreeSet<String> = running.iter().map(|task| swarm.name(task.node)).collect();
            let reason = match cause.as_str() {
                // Tasks do not report this metric.
                "" if metric == "value" || nodes.is_empty() => String::new(),
                "" => format!(" from {}", Vec::from_iter(nodes).join(", ")),
                cause => format!(": {cause}"),
            };
            format!("stays at {number}: no reading of {metric} for {}{reason}", between(*since, swarm.now))
        }
    }
}

/// Returns the lines about autoscaling. There are none for other services.
pub(crate) fn lines(service: &Service, running: &[&Task], swarm: &Swarm<'_>) -> Vec<String> {
    let Some(scale) = &service.scale else { return Vec::new() };
    let (number, now) = (service.spec.mode.replicas(), swarm.now);
    let changes = scale.changes.iter().rev().map(|ScaleChange { at, from, to, cause }| change(*at, *from, *to, cause, now));
    if scale.is_asleep {
        return std::iter::once("  It has no work. A client or new work starts it.".to_owned()).chain(changes).collect();
    }
    if number == 0 {
        return vec![format!("  Its autoscaling is stopped, too. To start both: skep service scale {}=1", service.spec.name)];
    }
    let mut lines = Vec::new();
    if let Some(note) = &scale.note {
        lines.push(format!("  {}.", reason(note, number, running, swarm)));
    } else if let Some(next) = &scale.countdown {
        let (since, at) = (clock(next.since, now), clock(next.since.after(scale.hold), now));
        lines.push(format!(
            "  {} would be enough since {since} ({}). At {at}, {} will be removed, unless the load rises.",
            next.most,
            next.cause,
            number.saturating_sub(next.most)
        ));
    }
    if scale.adjusted_at.is_some() {
        let hold = duration::format(scale.hold.as_nanos().try_into().unwrap_or(i64::MAX));
        lines.push(format!("  Tasks are removed later than configured, after {hold}: removed ones were soon needed again."));
    }
    lines.extend(changes);
    lines
}

fn change(at: Time, from: u64, to: u64, cause: &str, now: Time) -> String {
    format!("  {}: {from} → {to} tasks, {cause}", clock(at, now))
}

/// Describes changes of the number of tasks, newest first.
#[must_use]
pub fn scale_changes(changes: &[ReplicaChange], now: Moment) -> Vec<String> {
    let time = |moment: Moment| Time(moment.try_into().unwrap_or_default());
    let describe =
        |one: &ReplicaChange| change(time(parse(&one.at).unwrap_or_default()), one.from, one.to, &one.cause, time(now));
    changes.iter().rev().map(describe).collect()
}

#[cfg(test)]
mod tests {
    use skep_types::object::TaskState;
    use skep_types::scale::{Countdown, ScaleStatus};

    use super::*;
    use crate::testing::{self, at, labels, node, service, swarm, task};

    fn explain(min: &str, replicas: u64, scale: ScaleStatus) -> String {
        let mut web = Service { scale: Some(Box::new(scale)), ..service("web", replicas) };
        web.spec.labels = labels(&[(SCALE_MAX, "10"), (SCALE_MIN, min), (skep_options::SCALE_MEMORY, "80m")]);
        let on = |slot: u64| task(&web, slot, if slot.is_multiple_of(2) { "w1" } else { "w2" }, TaskState::Running);
        let tasks: Vec<Task> = (1..=replicas).map(on).collect();
        testing::explain(&web, &tasks, &swarm(&[node("w1"), node("w2")], at("2026-11-01T12:04:00Z")))
    }

    #[test]
    fn next_step_and_latest_changes_are_listed() {
        let change = |time: &str, from, to, cause: &str| ScaleChange { at: at(time), from, to, cause: cause.to_owned() };
        let changes = vec![
            change("2026-10-30T11:20:00Z", 4, 5, "cpu 90 % of 70 %"),
            change("2026-11-01T12:01:00Z", 5, 7, "cpu 96 % of 70 %"),
        ];
        let countdown = Some(Countdown { since: at("2026-11-01T12:03:00Z"), most: 5, cause: "cpu 48 % of 70 %".to_owned() });
        assert_eq!(
            explain("2", 7, ScaleStatus { changes, countdown, ..ScaleStatus::new(Duration::from_secs(300)) }),
            "web: 7 of 7 tasks running; scaled by load, 2 to 10.\n  \
             5 would be enough since 12:03 UTC (cpu 48 % of 70 %). At 12:08 UTC, 2 will be removed, unless the load rises.\n  \
             12:01 UTC: 5 → 7 tasks, cpu 96 % of 70 %\n  \
             2026-10-30 11:20 UTC: 4 → 5 tasks, cpu 90 % of 70 %\n"
        );
        let output = explain("2", 7, ScaleStatus { adjusted_at: Some(Time(1)), ..ScaleStatus::new(Duration::from_secs(2400)) });
        assert!(output.contains("later than configured, after 40m0s"), "{output}");
    }

    #[test]
    fn reasons_for_another_number_are_explained() {
        let since = at("2026-11-01T12:03:10Z");
        let blind = |metric: &str, cause: &str| ScaleNote::NoReadings { since, metric: metric.into(), cause: cause.into() };
        for (note, expected) in [
            (ScaleNote::Limited { wanted: 12, cause: "c".into() }, "wants 12 tasks, may have 4 (skep.scale.max): c."),
            (ScaleNote::Updating, "an update is in progress."),
            (ScaleNote::Watching { wanted: 6, cause: "c".into() }, "would have 6 tasks, but only watches"),
            (blind("cpu", ""), "stays at 4: no reading of cpu for 50 seconds from w1, w2."),
            (blind("value", "connection refused"), "stays at 4: no reading of value for 50 seconds: connection refused."),
        ] {
            let output = explain("1", 4, ScaleStatus { note: Some(note), ..ScaleStatus::default() });
            assert!(output.contains(expected), "{output}");
        }
        let output = explain("1", 0, ScaleStatus::default());
        assert!(output.starts_with("web is scaled to 0 replicas.\n  Its autoscaling is stopped, too."), "{output}");
    }
}

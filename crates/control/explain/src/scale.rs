//! Autoscaling: the limits of a service, what happens next, and the latest changes.

use std::collections::BTreeSet;

use serde::Deserialize;
use serde_json::Value;
use skep_options::{SCALE_MAX, SCALE_MIN, SCALE_MODE};
use skep_own_api::scale::ReplicaChange;
use skep_units::date::{Moment, parse, span, split};
use skep_units::duration;

use crate::{Names, is_asleep, text};

/// A day in nanoseconds.
const DAY: Moment = 86_400_000_000_000;
/// Time without readings after which autoscaling has failed, in nanoseconds: a minute. New tasks and leaders need some seconds.
const BLIND: Moment = 60_000_000_000;

fn label<'a>(service: &'a Value, name: &str) -> Option<&'a str> {
    service["Spec"]["Labels"][name].as_str().map(str::trim)
}

/// Describes the limits after the number of running tasks: `; scaled by load, 2 to 10`. Empty for other services.
pub(crate) fn limits(service: &Value) -> String {
    let Some(max) = label(service, SCALE_MAX).filter(|_| service["Scale"].is_object()) else { return String::new() };
    let min = label(service, SCALE_MIN).unwrap_or("1");
    match label(service, SCALE_MODE) {
        Some(mode) if skep_options::is_watch(mode) => format!("; autoscaling only watches, {min} to {max}"),
        _ => format!("; scaled by load, {min} to {max}"),
    }
}

/// Formats a timestamp of the API: `12:03 UTC`, or `2026-11-01 12:03 UTC` if it is not within a day.
pub(crate) fn clock(timestamp: &str, now: Moment) -> String {
    let Some(at) = parse(timestamp) else { return String::new() };
    let (date, time, _) = split(at);
    let minute = time.get(..5).unwrap_or(&time);
    if (now - at).abs() < DAY { format!("{minute} UTC") } else { format!("{date} {minute} UTC") }
}

/// True if autoscaling cannot follow the load, because a metric has no readings.
pub(crate) fn has_failed(service: &Value, now: Moment) -> bool {
    let note = &service["Scale"]["Note"];
    note["Reason"] == "no-readings" && parse(text(note, "/Since")).is_some_and(|since| now - since >= BLIND)
}

/// Returns the reason for which the number is not the one that the load requires.
fn reason(service: &Value, running: &[&Value], names: &Names, now: Moment) -> Option<String> {
    let note = &service["Scale"]["Note"];
    let number = &service["Spec"]["Mode"]["Replicated"]["Replicas"];
    let (wanted, cause) = (&note["Replicas"], text(note, "/Cause"));
    Some(match text(note, "/Reason") {
        "limited" => format!("wants {wanted} tasks, may have {number} (skep.scale.max): {cause}"),
        "updating" => "fewer tasks would be enough, but an update is in progress".to_owned(),
        "watching" => format!("would have {wanted} tasks, but only watches (skep.scale.mode): {cause}"),
        "no-readings" => {
            let age = parse(text(note, "/Since")).map_or(0, |since| (now - since).max(0));
            let nodes: BTreeSet<&str> = running.iter().map(|task| names.node(text(task, "/NodeID"))).collect();
            let nodes: Vec<&str> = nodes.into_iter().collect();
            let metric = text(note, "/Metric");
            let reason = match cause {
                // Tasks do not report this metric.
                "" if metric == "value" || nodes.is_empty() => String::new(),
                "" => format!(" from {}", nodes.join(", ")),
                cause => format!(": {cause}"),
            };
            format!("stays at {number}: no reading of {metric} for {}{reason}", span(age).to_lowercase())
        }
        _ => return None,
    })
}

/// Returns the lines about autoscaling. There are none for other services.
pub(crate) fn lines(service: &Value, running: &[&Value], names: &Names, now: Moment) -> Vec<String> {
    let scale = &service["Scale"];
    if !scale.is_object() {
        return Vec::new();
    }
    let number = service["Spec"]["Mode"]["Replicated"]["Replicas"].as_u64().unwrap_or(1);
    let changes = Vec::<ReplicaChange>::deserialize(&scale["Changes"]).unwrap_or_default();
    if is_asleep(service) {
        let mut lines = vec!["  It has no work. A client or new work starts it.".to_owned()];
        lines.extend(scale_changes(&changes, now));
        return lines;
    }
    if number == 0 {
        let name = text(service, "/Spec/Name");
        return vec![format!("  Its autoscaling is stopped, too. To start both: skep service scale {name}=1")];
    }
    let mut lines: Vec<String> =
        reason(service, running, names, now).into_iter().map(|reason| format!("  {reason}.")).collect();
    let next = &scale["Reduction"];
    if let Some(enough) = next["Replicas"].as_u64().filter(|_| lines.is_empty()) {
        let (since, at) = (clock(text(next, "/Since"), now), clock(text(next, "/At"), now));
        lines.push(format!(
            "  {enough} would be enough since {since} ({}). At {at}, {} will be removed, unless the load rises.",
            text(next, "/Cause"),
            number.saturating_sub(enough)
        ));
    }
    if scale["HoldExtended"] == true {
        let hold = duration::format(scale["Hold"].as_i64().unwrap_or_default());
        lines.push(format!("  Tasks are removed later than configured, after {hold}: removed ones were soon needed again."));
    }
    lines.extend(scale_changes(&changes, now));
    lines
}

/// Describes changes of the number of tasks, newest first.
#[must_use]
pub fn scale_changes(changes: &[ReplicaChange], now: Moment) -> Vec<String> {
    let describe =
        |ReplicaChange { at, from, to, cause }: &ReplicaChange| format!("  {}: {from} → {to} tasks, {cause}", clock(at, now));
    changes.iter().rev().map(describe).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn explain(labels: Value, replicas: u64, scale: Value) -> String {
        let mode = json!({"Replicated": {"Replicas": replicas}});
        let service = json!({"Spec": {"Name": "web", "Labels": labels, "Mode": mode}, "Scale": scale});
        let task = |node| json!({"NodeID": node, "DesiredState": "running", "Status": {"State": "running"}});
        let tasks: Vec<Value> = (0..replicas).map(|slot| task(["w2", "w1"][usize::try_from(slot % 2).unwrap_or(0)])).collect();
        let now = parse("2026-11-01T12:04:00Z").unwrap_or_default();
        crate::service(&service, &tasks, crate::Swarm::default(), &Names::default(), now).text(now)
    }

    #[test]
    fn next_step_and_latest_changes_are_listed() {
        let labels = json!({"skep.scale.max": "10", "skep.scale.min": "2"});
        let change = |at: &str, from, to, cause: &str| json!({"At": at, "From": from, "To": to, "Cause": cause});
        let changes = [
            change("2026-10-30T11:20:00Z", 4, 5, "cpu 90 % of 70 %"),
            change("2026-11-01T12:01:00Z", 5, 7, "cpu 96 % of 70 %"),
        ];
        let next =
            json!({"Since": "2026-11-01T12:03:00Z", "At": "2026-11-01T12:08:00Z", "Replicas": 5, "Cause": "cpu 48 % of 70 %"});
        let output = explain(labels.clone(), 7, json!({"Hold": 300_000_000_000_u64, "Changes": changes, "Reduction": next}));
        assert_eq!(
            output,
            "web: 7 of 7 tasks running; scaled by load, 2 to 10.\n  \
             5 would be enough since 12:03 UTC (cpu 48 % of 70 %). At 12:08 UTC, 2 will be removed, unless the load rises.\n  \
             12:01 UTC: 5 → 7 tasks, cpu 96 % of 70 %\n  \
             2026-10-30 11:20 UTC: 4 → 5 tasks, cpu 90 % of 70 %\n"
        );
        let output = explain(labels, 7, json!({"Hold": 2_400_000_000_000_u64, "HoldExtended": true}));
        assert!(output.contains("later than configured, after 40m0s"), "{output}");
    }

    #[test]
    fn reasons_for_another_number_are_explained() {
        let labels = json!({"skep.scale.max": "10"});
        for (note, expected) in [
            (json!({"Reason": "limited", "Replicas": 12, "Cause": "c"}), "wants 12 tasks, may have 4 (skep.scale.max): c."),
            (json!({"Reason": "updating"}), "an update is in progress."),
            (json!({"Reason": "watching", "Replicas": 6, "Cause": "c"}), "would have 6 tasks, but only watches"),
            (
                json!({"Reason": "no-readings", "Metric": "cpu", "Since": "2026-11-01T12:03:10Z"}),
                "stays at 4: no reading of cpu for 50 seconds from w1, w2.",
            ),
            (
                json!({"Reason": "no-readings", "Metric": "value", "Since": "2026-11-01T12:03:10Z", "Cause": "connection refused"}),
                "stays at 4: no reading of value for 50 seconds: connection refused.",
            ),
        ] {
            let output = explain(labels.clone(), 4, json!({"Changes": [], "Note": note}));
            assert!(output.contains(expected), "{output}");
        }
        let output = explain(labels, 0, json!({"Changes": []}));
        assert!(output.starts_with("web is scaled to 0 replicas.\n  Its autoscaling is stopped, too."), "{output}");
    }
}

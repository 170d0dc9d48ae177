//! The scheduled backups of a service as JSON. Docker has no such field; its clients ignore it.

use serde_json::{Map, Value, json};
use skep_types::backup::{BackupItem, BackupSchedule};

use super::schedule_json::local;

fn item(item: &BackupItem) -> Value {
    let mut out = json!({"IsOverdue": item.is_overdue});
    let times = [("DueAt", item.due), ("StartedAt", item.attempt.map(|attempt| attempt.since)), ("NextAttempt", item.retry_at)];
    for (key, time) in times.into_iter().filter_map(|(key, time)| Some((key, time?))) {
        out[key] = json!(time.rfc3339());
    }
    if let Some(last) = &item.last {
        out["Last"] = json!({"Time": last.at.rfc3339(), "Node": last.node, "Size": last.size, "Sent": last.sent});
    }
    if let Some(check) = &item.check {
        out["Check"] = json!({"Time": check.at.rfc3339(), "Backups": check.backups, "Damaged": check.damaged});
    }
    if let Some(warning) = &item.warning {
        out["Warning"] = json!(warning);
    }
    if item.unchanged.is_some() && item.due.is_none() {
        out["IsUnchanged"] = json!(true);
    }
    if let Some(failure) = &item.failure {
        out["Failure"] = json!({"Time": failure.at.rfc3339(), "Error": failure.text});
    }
    out
}

pub(crate) fn shown(state: &BackupSchedule) -> Value {
    let shown = |(name, of): (&String, &BackupItem)| {
        let shared = || state.items.values().filter(|other| other.together.contains(name)).find_map(|other| other.attempt);
        (name.clone(), item(&BackupItem { attempt: of.attempt.or_else(shared), ..of.clone() }))
    };
    let volumes: Map<String, Value> = state.items.iter().map(shown).collect();
    let mut out = json!({"Volumes": volumes});
    if let Some(next) = &state.next {
        out["NextRun"] = json!(local(next));
    }
    out
}

#[cfg(test)]
mod tests {
    use skep_types::backup::{BackupFailure, LastBackup};
    use skep_types::schedule::NextRun;
    use skep_types::{NodeId, Time};

    use super::*;

    #[test]
    fn last_backup_and_failure_are_shown() {
        let second = |count: i64| Time(count * 1_000_000_000);
        let of = BackupItem {
            last: Some(LastBackup { at: second(1), node: NodeId(1), size: 2, sent: 1 }),
            failure: Some(BackupFailure { at: second(2), text: "full".into() }),
            ..BackupItem::default()
        };
        let next = Some(NextRun { at: second(3), offset: 3600 });
        let shown = shown(&BackupSchedule { next, items: [("pg".to_owned(), of)].into(), ..BackupSchedule::default() });
        assert_eq!(shown["NextRun"], "1970-01-01T01:00:03+01:00");
        let volume = &shown["Volumes"]["pg"];
        assert_eq!((&volume["Last"]["Size"], &volume["Failure"]["Error"]), (&json!(2), &json!("full")));
        assert!(volume["DueAt"].is_null());
    }
}

//! `service runs`: the latest runs of a scheduled job.

use serde_json::{Value, json};
use skep_types::Time;
use skep_types::schedule::NextRun;
use skep_units::date::span;

use super::find;
use crate::app::{App, Failure};
use crate::grammar::Matches;
use crate::objects;
use crate::output::list::{self, List};
use crate::output::print;
use crate::output::time::{Moment, now, parse, plain};

const TABLE: &str = "{{.Due}}\t{{.Reason}}\t{{.Outcome}}\t{{.Took}}";
const COLUMNS: &[list::Column] = &[
    ("Due", "DUE"),
    ("Reason", "REASON"),
    ("Outcome", "OUTCOME"),
    ("Took", "TOOK"),
    ("StartedAt", "STARTED AT"),
    ("EndedAt", "ENDED AT"),
];

/// Returns a row for each run, newest first.
fn rows(service: &Value, now: Moment) -> Vec<Value> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let row = |run: &Value| {
        let time = |key: &str| run[key].as_str().and_then(parse);
        let due = time("DueAt").map(plain).unwrap_or_default();
        let took = time("StartedAt").map(|start| span((time("EndedAt").unwrap_or(now) - start).max(0)).to_lowercase());
        json!({
            "Due": time("Until").map_or(due.clone(), |until| format!("{due} to {}", plain(until))),
            "Reason": text(&run["Reason"]), "Outcome": text(&run["Outcome"]), "Took": took.unwrap_or_default(),
            "StartedAt": text(&run["StartedAt"]), "EndedAt": text(&run["EndedAt"]),
        })
    };
    service.pointer("/Schedule/Runs").and_then(Value::as_array).into_iter().flatten().rev().map(row).collect()
}

/// Runs `service runs`.
pub(super) async fn runs(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let name = matches.arg(0);
    let service = find(app.client().await?, name).await?;
    if !service["Schedule"].is_object() {
        let hint = format!("{} service update --schedule '0 3 * * *' {name}", app.program);
        return Err(Failure::new(format!("service {name} has no schedule. Jobs get one with: {hint}")));
    }
    let format = matches.text_or_empty("format");
    List { table: TABLE, quiet: TABLE, columns: COLUMNS, rows: rows(&service, now()) }.show(format, false)?;
    if list::is_table(format) {
        let time = |moment: Moment| Time(moment.try_into().unwrap_or_default());
        let next = service["Schedule"]["NextRun"].as_str().and_then(|local| {
            let (at, on_clock) = (parse(local)?, parse(&format!("{}Z", local.get(..19)?))?);
            Some(NextRun { at: time(at), offset: ((on_clock - at) / 1_000_000_000).try_into().ok()? })
        });
        let (name, labels) = (objects::text(&service, "/Spec/Name"), objects::labels(&service["Spec"]["Labels"]));
        print(&format!("\n{}\n", skep_explain::next_run(name, &labels, next, time(now()))))?;
    }
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newest_run_is_first() {
        let runs = json!([
            {"DueAt": "2026-11-20T02:00:00Z", "Until": "2026-11-20T04:00:00Z", "Reason": "schedule", "Outcome": "missed"},
            {"DueAt": "2026-11-20T05:00:00Z", "Reason": "request", "Outcome": "succeeded", "StartedAt": "2026-11-20T05:00:00Z", "EndedAt": "2026-11-20T05:12:00Z"},
        ]);
        let rows = rows(&json!({"Schedule": {"Runs": runs}}), 0);
        let fields = |row: &Value| ["Reason", "Outcome", "Took"].map(|key| row[key].as_str().unwrap_or_default().to_owned());
        assert_eq!(
            rows.iter().map(fields).collect::<Vec<_>>(),
            [["request", "succeeded", "12 minutes"], ["schedule", "missed", ""]]
        );
        assert!(rows[1]["Due"].as_str().is_some_and(|due| due.contains(" to ")), "{}", rows[1]);
    }
}

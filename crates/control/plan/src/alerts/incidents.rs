//! Incidents are over when they happen, but a user must learn of them: lost changes, a start without the newest files, and an update that
//! was rolled back. Each is reported once, from the timeline.

use skep_state::Store;
use skep_types::Time;
use skep_types::alert::{AlertLine, AlertMessage, AlertSubject, Alerts};
use skep_types::container::Event;
use skep_units::text::brief;

use super::{MAX_LINES, MAX_TEXT};

/// Returns the description of an event that is an incident.
fn describe(event: &Event) -> Option<String> {
    let get = |key: &str| event.attributes.get(key).map_or("", String::as_str);
    let (from, to) = (get("from"), get("to"));
    let text = match event.action.as_str() {
        "failover" if get("missing") != "0s" => {
            format!("its standby on {to} has taken over from {from}: up to {} of changes are lost", get("missing"))
        }
        "other-files" if get("accepted") != "true" => {
            format!(
                "a task starts on {to} without the files that {from} had in {}: skep why {} names the way back",
                get("volume"),
                get("name")
            )
        }
        "update" if !get("rollback").is_empty() => get("rollback").to_owned(),
        _ => return None,
    };
    Some(brief(&format!("service {}: {text}", get("name")), MAX_TEXT))
}

/// Creates a message about the incidents since the last one. They wait while another message is being sent.
pub fn report_incidents(alerts: &mut Alerts, store: &Store, now: Time) {
    // A higher index comes from the managers whose backup was restored.
    let Some(after) = alerts.incidents_after.filter(|after| *after <= store.applied()) else {
        alerts.incidents_after = Some(store.applied());
        return;
    };
    let line = |event: &Event| {
        let text = describe(event)?;
        let subject = AlertSubject::Service(event.id.parse().ok()?);
        Some(AlertLine { subject, text, since: event.time, ended: None })
    };
    let mut lines: Vec<AlertLine> = store.timeline(after).iter().filter_map(line).collect();
    if lines.is_empty() || alerts.message.is_some() {
        return;
    }
    let more = lines.len().saturating_sub(MAX_LINES) as u64;
    lines.truncate(MAX_LINES);
    alerts.last_number += 1;
    let (number, error) = (alerts.last_number, String::new());
    alerts.message = Some(AlertMessage { number, time: now, lines, more, attempts: 0, next_attempt: now, error });
    alerts.incidents_after = Some(store.applied());
}

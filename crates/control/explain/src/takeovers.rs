//! The standbys of a drained node, for managers of version 0.2.0, whose forecasts lack them.

use serde_json::Value;
use skep_options::DRAIN;
use skep_own_api::forecast::TaskEffect;
use skep_own_api::volumes::SwarmVolume;
use skep_units::date::{Moment, parse};

use crate::standby::{closed_state, is_requested, lack, rows};
use crate::text;

/// Time within which a current standby begins to take over from a drained node, in nanoseconds. It covers the election of a leader.
const BEGIN: Moment = 30_000_000_000;

/// Returns the field `Standbys` of the forecast for a drain of a node.
#[must_use]
pub fn standbys_of(id: &str, services: &[Value], nodes: &[Value], records: &[SwarmVolume], now: Moment) -> Vec<TaskEffect> {
    let node = |id: &str| nodes.iter().find(|node| node["ID"] == id);
    let Some(drained) = node(id).filter(|node| node["Status"]["State"] != "down") else { return Vec::new() };
    let mut found = Vec::new();
    for service in services {
        found.extend(rows(service, "Standbys").filter(|standby| standby["Primary"] == id).map(|standby| {
            TaskEffect {
                to: Some(text(standby, "/Node").to_owned()),
                volumes: rows(standby, "Volumes").filter_map(Value::as_str).map(str::to_owned).collect(),
                reason: obstacle(service, standby, drained, node(text(standby, "/Node")))
                    .or_else(|| overdue(service, standby, drained, now)),
                ..TaskEffect::default()
            }
        }));
    }
    let protected: Vec<&str> = services.iter().filter(|one| is_requested(one)).map(|one| text(one, "/Spec/Name")).collect();
    for record in records.iter().filter(|record| record.node_id == id) {
        if let Some(user) = record.services.iter().find(|name| protected.contains(&name.as_str()))
            && !found.iter().any(|row| row.volumes.contains(&record.name))
        {
            let reason = Some(format!("see skep why {user}"));
            found.push(TaskEffect { volumes: vec![record.name.clone()], reason, ..TaskEffect::default() });
        }
    }
    found
}

/// Returns the reason why the standby on `host` does not take over.
fn obstacle(service: &Value, standby: &Value, drained: &Value, host: Option<&Value>) -> Option<String> {
    if let Some(error) = standby["Error"].as_str() {
        return Some(error.to_owned());
    }
    if drained["Spec"]["Labels"][DRAIN] == "return" {
        return Some(format!("{} has the label {DRAIN}=return", text(drained, "/Description/Hostname")));
    }
    let Some(host) = host else { return Some("its node was removed".to_owned()) };
    let state = if host["Status"]["State"] == "down" { Some("down") } else { closed_state(host) };
    let cause = state.map(str::to_owned).or_else(|| lack(service, standby, host))?;
    Some(format!("{}: {cause}", text(host, "/Description/Hostname")))
}

/// Describes a takeover that should have begun. The managers check more than [`obstacle`], such as ports and devices.
fn overdue(service: &Value, standby: &Value, drained: &Value, now: Moment) -> Option<String> {
    let since = parse(text(standby, "/Since")).max(parse(text(drained, "/UpdatedAt")))?;
    let is_due = standby["State"] == "current" && drained["Spec"]["Availability"] == "drain";
    (is_due && now - since > BEGIN).then(|| format!("see skep why {}", text(service, "/Spec/Name")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn takeover_that_does_not_begin_is_no_longer_expected() {
        let time = "2026-12-19T14:05:00Z";
        let nodes = [json!({"ID": "a", "UpdatedAt": time, "Spec": {"Availability": "drain"}}), json!({"ID": "b"})];
        let reason = |state: &str, age: Moment| {
            let service =
                json!({"Spec": {"Name": "db"}, "Standbys": [{"Primary": "a", "Node": "b", "State": state, "Since": time}]});
            standbys_of("a", &[service], &nodes, &[], parse(time).unwrap() + age).remove(0).reason
        };
        assert_eq!([reason("current", BEGIN), reason("taking-over", 2 * BEGIN)], [None, None]);
        assert_eq!(reason("current", 2 * BEGIN).as_deref(), Some("see skep why db"));
    }
}

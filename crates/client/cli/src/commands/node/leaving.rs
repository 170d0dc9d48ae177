//! Joins the forecast of a drain with the tasks of the node: the volumes of the services that leave it, or wait for it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use skep_own_api::forecast::{Forecast, TaskEffect};

use crate::objects::{Names, slot_volumes, text};

/// Returns the services that would run on other nodes without the files of their volumes if a node is drained, with the names of these
/// volumes. `forecast` is the response of `POST /skep/v1/forecast`. Without it, all replicated services are expected to move.
pub(super) fn left_volumes(
    node: &str,
    tasks: &[Value],
    forecast: Option<&Forecast>,
    names: &Names,
) -> BTreeMap<String, BTreeSet<String>> {
    let moves = |task: &Value| match forecast {
        Some(forecast) => forecast.moves.iter().any(|row| concerns(row, task) && row.to != row.from && !row.fails_over),
        None => task["Slot"].as_u64().unwrap_or(0) > 0,
    };
    volumes_of(node, tasks, names, moves)
}

/// Returns the services that would stop and wait for a drained node although their volumes can move, like [`left_volumes`].
pub(super) fn awaited_volumes(
    node: &str,
    tasks: &[Value],
    forecast: &Forecast,
    names: &Names,
) -> BTreeMap<String, BTreeSet<String>> {
    volumes_of(node, tasks, names, |task| forecast.waits.iter().any(|row| concerns(row, task) && row.move_to.is_some()))
}

/// Returns the services that would stop and wait for a drained node because no other one suits them, like [`left_volumes`].
pub(super) fn tied_volumes(
    node: &str,
    tasks: &[Value],
    forecast: &Forecast,
    names: &Names,
) -> BTreeMap<String, BTreeSet<String>> {
    // Only a row with a move names its node.
    let waits = |task: &Value| forecast.waits.iter().any(|row| task["ServiceID"] == row.service_id() && row.move_to.is_none());
    let copied: BTreeSet<&String> = forecast.takeovers().flat_map(|row| &row.volumes).collect();
    let mut tied = volumes_of(node, tasks, names, waits);
    tied.retain(|_, volumes| volumes.iter().any(|name| !copied.contains(name)));
    tied
}

/// Returns the services without a task on a drained node whose next tasks would wait for its volumes, or else those that would start
/// without them, like [`left_volumes`].
pub(super) fn idle_volumes(forecast: &Forecast, waits: bool, names: &Names) -> BTreeMap<String, BTreeSet<String>> {
    let mut found: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for row in forecast.idle.iter().filter(|row| row.needs_files == waits && !row.fails_over) {
        found.entry(names.service(row.service_id()).to_owned()).or_default().extend(row.volumes.iter().cloned());
    }
    found
}

/// True if a row of a forecast has the service and the node of a task.
fn concerns(row: &TaskEffect, task: &Value) -> bool {
    task["ServiceID"] == row.service_id() && row.from.as_deref() == task["NodeID"].as_str()
}

/// Returns the volumes of some tasks on a node, by the names of their services.
fn volumes_of(node: &str, tasks: &[Value], names: &Names, keep: impl Fn(&Value) -> bool) -> BTreeMap<String, BTreeSet<String>> {
    let mut found: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for task in tasks.iter().filter(|task| task["NodeID"] == node && is_active(task)) {
        let service = names.service(text(task, "/ServiceID"));
        let volumes = slot_volumes(&task["Spec"], text(task, "/ServiceID"), service, task["Slot"].as_u64().unwrap_or(0));
        if !volumes.is_empty() && keep(task) {
            found.entry(service.to_owned()).or_default().extend(volumes);
        }
    }
    found
}

/// True if a task should be running and has not ended.
fn is_active(task: &Value) -> bool {
    let has_ended = |state| matches!(state, "complete" | "failed" | "rejected" | "shutdown" | "orphaned" | "remove");
    !matches!(text(task, "/DesiredState"), "shutdown" | "remove" | "orphaned") && !has_ended(text(task, "/Status/State"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn task(service: &str, slot: u64, mount: Value) -> Value {
        json!({
            "ServiceID": service, "Slot": slot, "NodeID": "n1", "DesiredState": "running", "Status": {"State": "running"},
            "Spec": {"ContainerSpec": {"Mounts": [mount]}},
        })
    }

    fn volume(name: &str) -> Value {
        json!({"Type": "volume", "Source": name, "Target": "/data"})
    }

    #[test]
    fn services_that_move_are_named_with_their_volumes() {
        let names = Names::new([("s1".to_owned(), "db".to_owned())], &[]);
        let tasks = [task("s1", 1, volume("pg")), task("s2", 1, volume("pinned")), task("s3", 0, volume("global"))];
        let mut other_node = task("s4", 1, volume("elsewhere"));
        other_node["NodeID"] = "n2".into();
        let tasks = [&tasks[..], &[other_node]].concat();
        let moves = json!([{"Service": "s1", "From": "n1", "To": "n2"}, {"Service": "s3", "From": "n1", "To": "n2", "FailsOver": true}]);
        let forecast = json!({"Moves": moves, "Waits": [{"Service": "s2", "From": "n1"}]});
        let forecast: Forecast = serde_json::from_value(forecast).unwrap();
        let services = |forecast| left_volumes("n1", &tasks, forecast, &names).into_keys().collect::<Vec<_>>();
        assert_eq!(services(Some(&forecast)), ["db"]);
        assert_eq!(services(None), ["db", "s2"]);
        assert_eq!(left_volumes("n1", &tasks, Some(&forecast), &names)["db"], ["pg".to_owned()].into());
    }
}

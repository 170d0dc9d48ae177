//! The standbys of a service: whether they could take over, and what their last failover has cost.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use skep_options::standby::COPIES;
use skep_types::volume_record::{MAX_SLOT, slot_numbers};
use skep_units::date::{Moment, parse, split};

use crate::protection::option;
use crate::scale::clock;
use crate::{Names, fit, is_asleep, listed, slot_volumes, text};

/// Time for which a failover is described, in nanoseconds: a week.
const RECENT: Moment = 7 * 86_400_000_000_000;
/// Time after a failover within which the managers choose the next standby, in nanoseconds: a minute.
const CHOOSING: Moment = 60_000_000_000;
/// Max lines about files that prevent a standby. One free node is enough.
const MAX_UNRELATED: usize = 4;

pub(crate) fn rows<'a>(service: &'a Value, key: &str) -> impl DoubleEndedIterator<Item = &'a Value> {
    service[key].as_array().into_iter().flatten()
}

/// True if a service should have standbys.
pub(crate) fn is_requested(service: &Value) -> bool {
    option(service, COPIES).is_some_and(|copies| copies.trim() == "2")
}

/// Returns the number of slots that should have a standby.
fn wanted(service: &Value) -> u64 {
    let replicas = service["Spec"]["Mode"]["Replicated"]["Replicas"].as_u64().unwrap_or(1);
    if is_requested(service) { replicas.max(is_asleep(service).into()) } else { 0 }
}

/// Returns the slots that should have a standby, or have followed that of another service.
fn slots(service: &Value, running: &[&Value]) -> BTreeSet<u64> {
    if !is_requested(service) {
        return rows(service, "Failovers").filter_map(|row| row["Slot"].as_u64()).collect();
    }
    let known = running.iter().copied().chain(rows(service, "Standbys"));
    slot_numbers(wanted(service), known.filter_map(|row| row["Slot"].as_u64()))
}

/// True if a standby reports an error, or is late.
pub(crate) fn has_failed(service: &Value) -> bool {
    rows(service, "Standbys").any(|standby| standby["Error"].is_string() || standby["OlderThan"].is_string())
}

/// Returns the number of a service's tasks that would continue on a standby if a node failed.
pub(crate) fn protected(service: &Value, node: &str) -> usize {
    rows(service, "Standbys")
        .filter(|row| row["Primary"] == node && row["State"] == "current" && row["Error"].is_null())
        .count()
}

/// Returns the state of a node if it takes no tasks. A standby stays there while no other node is suitable.
pub(crate) fn closed_state(node: &Value) -> Option<&'static str> {
    match node["Spec"]["Availability"].as_str()? {
        "drain" => Some("drained"),
        "pause" => Some("paused"),
        _ => None,
    }
}

/// Returns what the node of a standby lacks for the task. During a takeover or a move, the task itself may have taken the room.
fn lack(service: &Value, standby: &Value, host: &Value) -> Option<String> {
    let is_moving = !matches!(text(service, "/VolumeMove/Step"), "" | "done" | "cancelled");
    if is_moving || matches!(text(standby, "/State"), "taking-over" | "installing") {
        return None;
    }
    Some(fit::lacks(service, host).join(", ")).filter(|text| !text.is_empty())
}

/// Returns the line about a standby whose node cannot run the task.
fn blocked(service: &Value, standby: &Value, host: &Value, names: &Names) -> Option<String> {
    let node = names.node(text(host, "/ID"));
    Some(match closed_state(host) {
        Some(state) => {
            format!("    It cannot take over while {node} is {state}: skep node update --availability active {node}")
        }
        None => format!(
            "    The task could not run there ({node}: {}). Remove that cause. The standby moves only if a constraint excludes \
             {node}, and another node suits the task",
            lack(service, standby, host)?
        ),
    })
}

/// Returns the test whether the node of a standby could run the task of a service.
fn usable_on(nodes: &[Value]) -> impl Fn(&Value, &Value) -> bool {
    let by_id: BTreeMap<&str, &Value> = nodes.iter().map(|node| (text(node, "/ID"), node)).collect();
    move |service, standby| {
        by_id
            .get(text(standby, "/Node"))
            .is_none_or(|host| closed_state(host).is_none() && lack(service, standby, host).is_none())
    }
}

/// Returns the volumes with a standby on a node that could run their task.
#[must_use]
pub fn volumes_with_standby<'a>(services: &'a [Value], nodes: &[Value]) -> BTreeSet<&'a str> {
    let is_usable = usable_on(nodes);
    let usable = services.iter().flat_map(|service| rows(service, "Standbys").filter(|row| is_usable(service, row)));
    usable.flat_map(|row| rows(row, "Volumes")).filter_map(Value::as_str).collect()
}

/// Names the running and sleeping services that request a standby and lack one that could take over. `services` are all of the swarm, with their
/// `ServiceStatus`.
#[must_use]
pub fn without_standby(services: &[Value], nodes: &[Value]) -> Option<String> {
    let is_usable = usable_on(nodes);
    // The standby of a shared volume is listed with only one of its users.
    let standbys = services.iter().flat_map(|service| rows(service, "Standbys"));
    let by_volume: BTreeMap<&str, &Value> =
        standbys.flat_map(|row| rows(row, "Volumes").filter_map(move |name| Some((name.as_str()?, row)))).collect();
    let highest = by_volume.values().filter_map(|row| row["Slot"].as_u64()).max().unwrap_or(0).min(MAX_SLOT);
    let lacks = |service: &&Value| {
        // A sleeping service keeps its standby, but gets no new one.
        let has_kept = is_asleep(service) && rows(service, "Standbys").next().is_some();
        let running = service["ServiceStatus"]["RunningTasks"].as_u64().unwrap_or(0).max(has_kept.into());
        let own = rows(service, "Standbys").filter(|row| is_usable(service, row)).count() as u64;
        let needed = wanted(service).min(running);
        let is_copied = |slot: &u64| {
            let names =
                slot_volumes(&service["Spec"]["TaskTemplate"], text(service, "/ID"), text(service, "/Spec/Name"), *slot);
            names.iter().all(|name| by_volume.get(name.as_str()).is_some_and(|row| is_usable(service, row)))
        };
        own < needed && ((1..=needed.max(highest)).filter(is_copied).count() as u64) < needed
    };
    let names: Vec<String> = services.iter().filter(lacks).map(|service| text(service, "/Spec/Name").to_owned()).collect();
    let first = names.first()?;
    Some(format!("Services without the standby that they should have: {}. For the cause: skep why {first}", listed(&names)))
}

/// Describes a standby.
fn describe(task: &str, standby: &Value, names: &Names, now: Moment) -> String {
    let node = names.node(text(standby, "/Node"));
    let error = text(standby, "/Error");
    let state = match text(standby, "/State") {
        "current" if error.is_empty() => match standby["OlderThan"].as_str() {
            Some(age) => format!("is late: its copy is over {age} old, because copying takes too long"),
            None => "is up to date".to_owned(),
        },
        "current" => "is not being updated".to_owned(),
        "outdated" => format!("is not up to date since {}, and does not take over", clock(text(standby, "/Since"), now)),
        _ if error.is_empty() => "is taking over".to_owned(),
        _ => "does not take over".to_owned(),
    };
    let cause = if error.is_empty() { String::new() } else { format!(": {error}") };
    format!("  {task}: its standby on {node} {state}{cause}")
}

/// Warns about a standby whose loss also ends the quorum. Its primary could then not get the permission to continue without it.
fn quorum(task: &str, standby: &Value, nodes: &[Value], names: &Names) -> Option<String> {
    let managers: Vec<&Value> = nodes.iter().filter(|node| node["Spec"]["Role"] == "manager").collect();
    let node = names.node(text(standby, "/Node"));
    (managers.len() < 3 && managers.iter().any(|manager| manager["ID"] == standby["Node"])).then(|| {
        format!(
            "    If {node} fails, the managers lose their quorum, and {task} is frozen. Add a worker, or use three managers."
        )
    })
}

/// Describes files that prevent a standby on their node.
fn unrelated(row: &Value, names: &Names) -> String {
    let volume = text(row, "/Volume");
    let node = names.node(text(row, "/NodeID"));
    format!("    {node} has other files in {volume}. If you no longer need them: skep volume rm --node {node} {volume}")
}

/// Describes a failover.
fn failover(task: &str, failover: &Value, nodes: &[Value], names: &Names, now: Moment) -> String {
    let is_member = |field: &str| nodes.iter().any(|node| node["ID"] == failover[field]);
    let from = if is_member("From") { names.node(text(failover, "/From")) } else { "a node that is now removed" };
    let to = if is_member("To") { names.node(text(failover, "/To")) } else { "on a node that is now removed" };
    let loss = match failover["Missing"].as_u64().unwrap_or(0).div_ceil(1_000_000_000) {
        // Such a failover is usually planned.
        0 => format!(", from {from}. No changes are missing."),
        seconds => {
            let (_, time, _) = split(parse(text(failover, "/CopiedAt")).unwrap_or(now));
            let time = time.get(..8).unwrap_or(&time);
            format!(
                ", because {from} failed. Its data are from {time} UTC: at most the last {seconds} s before the failure are missing."
            )
        }
    };
    format!("  {task} moved to its standby {to} at {}{loss}", clock(text(failover, "/Time"), now))
}

/// Returns the lines about the standbys of a service. There are none for other services.
pub(crate) fn lines(service: &Value, running: &[&Value], nodes: &[Value], names: &Names, now: Moment) -> Vec<String> {
    let mut lines = Vec::new();
    for slot in slots(service, running) {
        let task = format!("{}.{slot}", text(service, "/Spec/Name"));
        let is_within = |row: &Value, span: Moment| parse(text(row, "/Time")).is_some_and(|time| now - time < span);
        let last = rows(service, "Failovers").rfind(|row| row["Slot"] == slot).filter(|row| is_within(row, RECENT));
        // The return of a directory, or a drain, does not bring back the changes that an earlier failover has lost.
        let has_loss = |row: &&Value| row["Slot"] == slot && row["Missing"].as_u64() > Some(0) && is_within(row, RECENT);
        if let Some(loss) = rows(service, "Failovers").rfind(has_loss).filter(|loss| Some(*loss) != last) {
            lines.push(failover(&task, loss, nodes, names, now));
            lines.push(
                "    The former files may have these changes. skep volume ls --swarm --all lists those that are kept."
                    .to_owned(),
            );
        }
        lines.extend(last.map(|last| failover(&task, last, nodes, names, now)));
        let has_moved_on = |own: &&&Value| own["Slot"] == slot && last.is_some_and(|last| own["NodeID"] != last["To"]);
        let present = running.iter().find(has_moved_on).map(|own| names.node(text(own, "/NodeID")));
        lines.extend(present.map(|node| format!("  {task} has since moved to {node}")));
        match rows(service, "Standbys").find(|row| row["Slot"] == slot) {
            Some(standby) => {
                lines.push(describe(&task, standby, names, now));
                let host = nodes.iter().find(|node| node["ID"] == standby["Node"]);
                lines.extend(host.and_then(|host| blocked(service, standby, host, names)));
                lines.extend(quorum(&task, standby, nodes, names));
            }
            None if !is_requested(service) => {}
            None if is_asleep(service) => lines.push(format!("  {task} has no standby. It can get one when it runs again")),
            None if last.is_some_and(|row| is_within(row, CHOOSING)) && rows(service, "UnrelatedFiles").next().is_none() => {
                lines.push(format!("  {task} has no standby yet. It gets a new one shortly, if another node can run it"));
            }
            None if running.iter().any(|task| task["Slot"] == slot) => {
                lines.push(format!(
                    "  {task} has no standby: it needs a second node that is ready, has room for the task, and has no \
                 other files under the names of its volumes (skep volume ls --swarm)"
                ));
                let own = rows(service, "UnrelatedFiles").filter(|row| row["Slot"] == slot);
                lines.extend(own.take(MAX_UNRELATED).map(|row| unrelated(row, names)));
            }
            None => {}
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn standby_and_failover_are_described_with_the_next_step() {
        let now = parse("2026-12-19T14:05:00Z").expect("valid");
        let node = |id: &str, state: &str| json!({"ID": id, "Description": {"Hostname": id}, "Status": {"State": state}});
        let nodes = [node("node1", "down"), node("node3", "ready")];
        let names = Names::new([], &nodes);
        let mut service = json!({"Spec": {"Name": "db", "Labels": {COPIES: "2"}, "Mode": {"Replicated": {"Replicas": 1}}}});
        let of = |service: &Value| lines(service, &[&json!({"Slot": 1, "NodeID": "node3"})], &nodes, &names, now);
        assert!(of(&service)[0].starts_with("  db.1 has no standby: "));
        service["UnrelatedFiles"] = json!([{"Slot": 1, "Volume": "pg", "NodeID": "node1"}]);
        assert!(of(&service)[1].ends_with(": skep volume rm --node node1 pg"));
        service["UnrelatedFiles"] = Value::Null;
        service["Standbys"] = json!([{"Slot": 1, "Volumes": ["pg"], "Primary": "node1", "Node": "node3", "State": "current"}]);
        assert_eq!(of(&service), ["  db.1: its standby on node3 is up to date"]);
        assert_eq!((protected(&service, "node1"), protected(&service, "node3"), has_failed(&service)), (1, 0, false));
        service["Standbys"][0]["OlderThan"] = json!("2m30s");
        assert!(of(&service)[0].contains("is late: its copy is over 2m30s old") && has_failed(&service));
        (service["Standbys"][0]["State"], service["Standbys"][0]["Error"]) = (json!("taking-over"), json!("its copy is old"));
        assert_eq!(of(&service), ["  db.1: its standby on node3 does not take over: its copy is old"]);
        let manager = [json!({"ID": "node3", "Spec": {"Role": "manager"}})];
        assert!(
            lines(&service, &[], &manager, &names, now)[1].starts_with("    If node3 fails, the managers lose their quorum")
        );
        service["Failovers"] = json!([{
            "Slot": 1, "From": "node1", "To": "node3", "Time": "2026-12-19T14:02:21Z", "CopiedAt": "2026-12-19T14:01:38Z",
            "Missing": 33_500_000_000u64,
        }]);
        assert_eq!(
            of(&service)[0],
            "  db.1 moved to its standby node3 at 14:02 UTC, because node1 failed. Its data are from 14:01:38 UTC: at most the last 34 s before \
             the failure are missing."
        );
        service["Standbys"] = Value::Null;
        assert!(of(&service)[1].starts_with("  db.1 has no standby: "));
        service["Failovers"][0]["Time"] = json!("2026-12-19T14:04:55Z");
        assert!(of(&service)[1].starts_with("  db.1 has no standby yet. "));
        let later = lines(&service, &[&json!({"Slot": 1, "NodeID": "node1"})], &nodes[1..], &names, now);
        assert!(later[0].contains("because a node that is now removed failed"), "{later:?}");
        assert_eq!(later[1], "  db.1 has since moved to node1");
        let follower = of(&json!({"Spec": {"Name": "side"}, "Failovers": service["Failovers"]}));
        assert!(matches!(&follower[..], [line] if line.starts_with("  side.1 moved to its standby")), "{follower:?}");
        (service["Spec"]["Mode"]["Replicated"]["Replicas"], service["Scale"]) = (json!(0), json!({"Asleep": true}));
        assert_eq!(lines(&service, &[], &nodes, &names, now)[1], "  db.1 has no standby. It can get one when it runs again");
    }

    #[test]
    fn planned_failover_does_not_hide_an_earlier_loss() {
        let row = |missing: u64, time: &str| json!({"Slot": 1, "Missing": missing, "Time": format!("2026-12-19T{time}:00Z")});
        let service = json!({"Spec": {"Name": "db"}, "Failovers": [row(9, "14:00"), row(0, "14:02")]});
        let found = lines(&service, &[], &[], &Names::new([], &[]), parse("2026-12-19T14:05:00Z").expect("valid"));
        assert!(found.len() == 3 && found[0].ends_with("1 s before the failure are missing."), "{found:?}");
    }

    #[test]
    fn slots_above_the_number_of_replicas_are_described() {
        let standbys = json!([{"Slot": 1, "Volumes": ["pg1"], "Primary": "a", "Node": "b", "State": "current"}]);
        let spec = json!({"Name": "db", "Labels": {COPIES: "2"}, "Mode": {"Replicated": {"Replicas": 2}}});
        let running = [&json!({"Slot": 1}), &json!({"Slot": 3})];
        let found = lines(&json!({"Spec": spec, "Standbys": standbys}), &running, &[], &Names::new([], &[]), 0);
        assert!(found.len() == 2 && found[1].starts_with("  db.3 has no standby: "), "{found:?}");
    }

    #[test]
    fn slots_of_a_group_have_the_standbys_that_another_member_stores() {
        let task = json!({"ContainerSpec": {"Mounts": [{"Type": "volume", "Source": "pg{{.Task.Slot}}"}]}});
        let spec =
            json!({"Name": "db", "Labels": {COPIES: "2"}, "Mode": {"Replicated": {"Replicas": 2}}, "TaskTemplate": task});
        let with = |slots: &[u64]| {
            let rows: Vec<Value> = slots.iter().map(|slot| json!({"Slot": slot, "Volumes": [format!("pg{slot}")]})).collect();
            without_standby(&[json!({"Spec": spec, "ServiceStatus": {"RunningTasks": 2}}), json!({"Standbys": rows})], &[])
        };
        assert!(with(&[1, 5]).is_none() && with(&[5]).is_some());
    }

    #[test]
    fn only_running_services_lack_a_standby_that_no_other_user_of_their_volume_has() {
        let service = |name: &str, volume: &str, copies: &str, running: u64| {
            let task = json!({"ContainerSpec": {"Mounts": [{"Type": "volume", "Source": volume}]}});
            let spec = json!({"Name": name, "Labels": {COPIES: copies}, "Mode": {"Replicated": {}}, "TaskTemplate": task});
            json!({"Spec": spec, "ServiceStatus": {"RunningTasks": running}})
        };
        let mut all = [
            service("db", "pg", "2", 1),
            service("dump", "pg", "2", 1),
            service("cache", "c", "1", 1),
            service("off", "o", "2", 0),
        ];
        let expected = "Services without the standby that they should have: db, dump. For the cause: skep why db";
        assert_eq!(without_standby(&all, &[]).as_deref(), Some(expected));
        all[0]["Standbys"] = json!([{"Slot": 1, "Volumes": ["pg"]}]);
        assert_eq!(without_standby(&all, &[]), None);

        all[0]["Standbys"][0]["Node"] = json!("n2");
        let drained = [json!({"ID": "n2", "Description": {"Hostname": "n2"}, "Spec": {"Availability": "drain"}})];
        assert_eq!(without_standby(&all, &drained).as_deref(), Some(expected));
        let cause = &lines(&all[0], &[], &drained, &Names::new([], &drained), 0)[1];
        assert_eq!(cause, "    It cannot take over while n2 is drained: skep node update --availability active n2");

        for service in &mut all {
            service["Spec"]["TaskTemplate"]["Resources"] = json!({"Reservations": {"MemoryBytes": 2 << 20}});
        }
        let description = json!({"Hostname": "n2", "Resources": {"MemoryBytes": 4 << 20}});
        let mut nodes = [json!({"ID": "n2", "Description": description, "Reserved": {"MemoryBytes": 2 << 20}})];
        assert_eq!(without_standby(&all, &nodes), None);
        nodes[0]["Reserved"]["MemoryBytes"] = json!(3 << 20);
        assert_eq!(without_standby(&all, &nodes).as_deref(), Some(expected));
        let cause = &lines(&all[0], &[], &nodes, &Names::new([], &nodes), 0)[1];
        assert!(cause.starts_with("    The task could not run there (n2: needs 2"), "{cause}");
        all[0]["Spec"]["Mode"]["Replicated"]["Replicas"] = json!(0);
        all[0]["ServiceStatus"]["RunningTasks"] = json!(0);
        all[0]["Scale"] = json!({"Asleep": true});
        assert_eq!(without_standby(&all, &nodes).as_deref(), Some(expected));
        assert_eq!(volumes_with_standby(&all, &nodes), [].into());
        all[0]["Spec"]["TaskTemplate"]["Resources"] = Value::Null;
        assert_eq!(volumes_with_standby(&all, &nodes), ["pg"].into());
        assert!(without_standby(&all, &nodes).unwrap().ends_with(": dump. For the cause: skep why dump"));
    }
}

//! The present problems of a swarm: services that do not run as they should, and nodes that others cannot use.

use std::collections::BTreeSet;

use serde_json::Value;
use skep_own_api::volumes::SwarmVolume;
use skep_units::date::{Moment, parse};

use crate::describe::unavailable_nodes;
use crate::many::{grouped, listed};
use crate::{Explanation, Names, Swarm, backups, is_active, labels, notices, scale, schedule, service, standby, text};

/// Time for which a task may start without being a problem, in nanoseconds.
const PATIENCE: Moment = 3_000_000_000;
/// A service whose tasks have failed at least twice in this time is a problem, even if they run at present. In nanoseconds.
const PROBATION: Moment = 60_000_000_000;

/// Returns the age of a task's state.
fn age(task: &Value, now: Moment) -> Moment {
    parse(text(task, "/Status/Timestamp")).map_or(0, |since| now - since)
}

/// True if the managers have found no node for a task.
fn has_no_node(task: &Value) -> bool {
    text(task, "/Status/State") == "pending" && !text(task, "/Status/Err").is_empty()
}

/// True if a job without a schedule has a failed task that no other one has followed. `tasks` may lack the running and completed ones.
fn is_failed_job(service: &Value, tasks: &[&Value]) -> bool {
    if !crate::is_job(&service["Spec"]) || service["Schedule"].is_object() {
        return false;
    }
    let total = service["Spec"]["Mode"]["ReplicatedJob"]["TotalCompletions"].as_u64();
    if total.is_some_and(|total| service["ServiceStatus"]["CompletedTasks"].as_u64() >= Some(total)) {
        return false;
    }
    let is_global = service["Spec"]["Mode"].get("GlobalJob").is_some();
    let mut failed = BTreeSet::new();
    let mut followed = BTreeSet::new();
    for task in tasks.iter().filter(|task| task["JobIteration"] == service["JobStatus"]["JobIteration"]) {
        let slot = task[if is_global { "NodeID" } else { "Slot" }].to_string();
        match text(task, "/Status/State") {
            "failed" | "rejected" => _ = failed.insert(slot),
            state if state == "complete" || is_active(task) => _ = followed.insert(slot),
            _ => {}
        }
    }
    !failed.is_subset(&followed)
}

/// True if the service does not run as it should.
fn has_problem(service: &Value, tasks: &[&Value], nodes: &[Value], now: Moment) -> bool {
    let active: Vec<&Value> = tasks.iter().copied().filter(|task| is_active(task)).collect();
    let (running, starting): (Vec<&Value>, Vec<&Value>) =
        active.into_iter().partition(|task| text(task, "/Status/State") == "running");
    let failed = |task: &&Value| matches!(text(task, "/Status/State"), "failed" | "rejected") && age(task, now) < PROBATION;
    let replicas = service.pointer("/Spec/Mode/Replicated").map_or(0, |mode| mode["Replicas"].as_u64().unwrap_or(1));
    let running = service["ServiceStatus"]["RunningTasks"].as_u64().unwrap_or(0).max(running.len() as u64);
    let is_starting = starting.iter().any(|task| age(task, now) < PATIENCE);
    text(service, "/UpdateStatus/State").ends_with("paused")
        || starting.iter().any(|task| age(task, now) >= PATIENCE || has_no_node(task))
        || running < replicas && !is_starting
        || tasks.iter().copied().filter(failed).count() > 1
        || is_failed_job(service, tasks)
        || schedule::has_failed(service)
        || schedule::is_stuck(service)
        || schedule::without_node(service, nodes).is_some()
        || !labels::lines(service).is_empty()
        || backups::has_failed(service)
        || standby::has_failed(service)
        || scale::has_failed(service, now)
}

/// Returns the services that do not run as they should. For those with a `ServiceStatus`, `tasks` may lack the running and stopped ones.
#[must_use]
pub fn troubled(mut services: Vec<Value>, tasks: &[Value], nodes: &[Value], now: Moment) -> Vec<Value> {
    let by_service = grouped(tasks, "ServiceID");
    services
        .retain(|service| has_problem(service, by_service.get(text(service, "/ID")).map_or(&[], Vec::as_slice), nodes, now));
    services
}

/// Returns the answer for a swarm without problems. A task that has only begun to start is not a problem yet, but it does not run either.
/// The services need their `ServiceStatus`.
#[must_use]
pub fn all_clear(services: &[Value], nodes: usize) -> String {
    let is_starting = |service: &&Value| {
        let count = |key: &str| service["ServiceStatus"][key].as_u64().unwrap_or(0);
        !crate::is_job(&service["Spec"]) && count("RunningTasks") < count("DesiredTasks")
    };
    let starting: Vec<&str> = services.iter().filter(is_starting).map(|service| text(service, "/Spec/Name")).collect();
    match starting[..] {
        [] => {
            let idle = services.iter().filter(|service| has_no_replicas(service)).count();
            let others = if idle > 0 { format!(" or are stopped or asleep ({idle})") } else { String::new() };
            format!("No problems: all services run ({}){others}, and all nodes are ready ({nodes}).\n", services.len() - idle)
        }
        [name] => format!("No problems so far, but tasks of {name} are still starting.\n"),
        _ => {
            format!("No problems so far, but tasks of {} services are still starting: see `skep service ls`.\n", starting.len())
        }
    }
}

/// True for a service that is stopped or asleep.
#[must_use]
pub fn has_no_replicas(service: &Value) -> bool {
    service["Spec"]["Mode"]["Replicated"]["Replicas"] == 0
}

/// Names the stopped and sleeping services whose next task would not reach its files. They have no task that could show it.
#[must_use]
pub fn without_files(services: &[Value], volumes: &[SwarmVolume], nodes: &[Value]) -> Option<String> {
    let present: BTreeSet<&str> =
        nodes.iter().filter(|node| node["Status"]["State"] != "down").map(|node| text(node, "/ID")).collect();
    let away = volumes.iter().filter(|volume| !present.contains(volume.node_id.as_str()));
    let users: BTreeSet<&str> = away.flat_map(|volume| &volume.services).map(String::as_str).collect();
    let idle = services.iter().filter(|service| has_no_replicas(service)).map(|service| text(service, "/Spec/Name"));
    let names: Vec<String> = idle.filter(|name| users.contains(name)).map(str::to_owned).collect();
    let first = names.first()?;
    let names = listed(&names);
    Some(format!(
        "Stopped or sleeping services with a volume on a node that is down or removed: {names}. For details: skep why {first}"
    ))
}

/// Explains the problems of the nodes and of some services, each with its latest error only. `swarm` needs the tasks of these services.
#[must_use]
pub fn problems(services: &[Value], swarm: Swarm<'_>, names: &Names, now: Moment) -> Vec<Explanation> {
    let mut nodes: Vec<String> = unavailable_nodes(swarm.nodes).into_iter().map(|line| format!("{line}.")).collect();
    nodes.extend(notices(swarm.nodes));
    let is_lost =
        |node: &&Value| text(node, "/ManagerStatus/Reachability") == "unreachable" && text(node, "/Status/State") == "ready";
    nodes.extend(swarm.nodes.iter().filter(is_lost).map(|node| {
        let name = names.node(text(node, "/ID"));
        match text(node, "/Status/Message") {
            "" => format!("The other managers cannot reach {name}."),
            // A manager with a full disk is reachable, but stores nothing.
            _ => format!("Manager {name} does not store the leader's changes, so it does not count for the quorum."),
        }
    }));
    let mut found = Vec::new();
    let by_service = grouped(swarm.tasks, "ServiceID");
    for object in services {
        let own = by_service.get(text(object, "/ID")).map_or(&[][..], Vec::as_slice);
        if has_problem(object, own, swarm.nodes, now) {
            let own: Vec<Value> = own.iter().copied().cloned().collect();
            let mut explanation = service(object, &own, swarm, names, now);
            // They are the same for all services.
            explanation.lines.retain(|line| !nodes.contains(line));
            explanation.errors.truncate(1);
            found.push(explanation);
        }
    }
    if !nodes.is_empty() {
        found.push(Explanation { lines: nodes, errors: Vec::new() });
    }
    found
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// One minute after the tasks' timestamps.
    const NOW: Moment = 1_577_836_860_000_000_000;

    fn task(service: &str, slot: u64, state: &str, time: &str) -> Value {
        let desired = if state == "failed" { "shutdown" } else { "running" };
        json!({"ServiceID": service, "Slot": slot, "DesiredState": desired,
               "Status": {"State": state, "Err": if state == "failed" { "exit 1" } else { "" }, "Timestamp": format!("2020-01-01T00:{time}Z")}})
    }

    #[test]
    fn only_services_with_problems_are_explained() {
        let service =
            |id: &str, replicas: u64| json!({"ID": id, "Spec": {"Name": id, "Mode": {"Replicated": {"Replicas": replicas}}}});
        let services = ["fine", "waits", "crashes", "starts", "missing"].map(|id| service(id, 1));
        let tasks = [
            task("fine", 1, "running", "00:00"),
            task("waits", 1, "preparing", "00:00"),
            task("crashes", 1, "running", "00:59"),
            task("crashes", 1, "failed", "00:50"),
            task("crashes", 1, "failed", "00:40"),
            task("starts", 1, "preparing", "00:59"),
        ];
        let nodes =
            [json!({"Description": {"Hostname": "w2"}, "Status": {"State": "down"}, "Spec": {"Availability": "active"}})];
        let names = Names::new(services.iter().map(|s| (text(s, "/ID").to_owned(), text(s, "/ID").to_owned())), &nodes);
        let found = problems(&services, Swarm { nodes: &nodes, tasks: &tasks }, &names, NOW);
        let first: Vec<&str> = found.iter().map(|explanation| explanation.lines[0].as_str()).collect();
        assert_eq!(
            first,
            [
                "waits: 0 of 1 tasks running.",
                "crashes: 1 of 1 tasks running.",
                "missing: 0 of 1 tasks running.",
                "Nodes that are not ready: w2."
            ]
        );
        let mut counted = services.to_vec();
        for running in [0, 2] {
            counted[running]["ServiceStatus"] = json!({"RunningTasks": 1});
        }
        let few: Vec<Value> = tasks.iter().filter(|task| task["Status"]["State"] != "running").cloned().collect();
        assert!(
            troubled(counted, &few, &[], NOW).iter().map(|service| text(service, "/ID")).eq(["waits", "crashes", "missing"])
        );
        assert_eq!(found[1].errors[0].count, 2);
        assert_eq!(problems(&services[..1], Swarm { nodes: &[], tasks: &tasks }, &names, NOW), []);
    }

    #[test]
    fn stopped_service_does_not_run_and_needs_its_files() {
        let service =
            |name: &str, replicas: u64| json!({"Spec": {"Name": name, "Mode": {"Replicated": {"Replicas": replicas}}}});
        let services = [service("db", 0), service("web", 1)];
        assert!(all_clear(&services, 1).starts_with("No problems: all services run (1) or are stopped or asleep (1), and"));
        let volumes =
            [SwarmVolume { node_id: "a".into(), services: vec!["db".into(), "web".into()], ..SwarmVolume::default() }];
        let with = |id: &str, state: &str| without_files(&services, &volumes, &[json!({"ID": id, "Status": {"State": state}})]);
        assert_eq!(with("a", "ready"), None);
        for line in [with("a", "down"), with("b", "ready")] {
            assert!(line.is_some_and(|line| line.ends_with("removed: db. For details: skep why db")));
        }
    }

    #[test]
    fn task_without_a_node_is_a_problem_at_once() {
        let service = json!({"ID": "db", "Spec": {"Mode": {"Replicated": {"Replicas": 1}}}});
        let mut pending = task("db", 1, "pending", "00:59");
        assert!(!has_problem(&service, &[&pending], &[], NOW));
        pending["Status"]["Err"] = "waiting for node1".into();
        assert!(has_problem(&service, &[&pending], &[], NOW));
    }

    #[test]
    fn job_without_a_suitable_node_is_a_problem_before_it_is_due() {
        let nodes = [json!({"ID": "a", "Description": {"Hostname": "a"}})];
        let job = |host: &str| {
            let task = json!({"Placement": {"Constraints": [format!("node.hostname=={host}")]}});
            json!({"ID": host, "Spec": {"Name": host, "TaskTemplate": task}, "Schedule": {}})
        };
        let found = problems(&[job("a"), job("b")], Swarm { nodes: &nodes, tasks: &[] }, &Names::new([], &nodes), NOW);
        assert!(matches!(&found[..], [only] if only.lines[1].contains("no node meets its constraints")), "{found:?}");
    }

    #[test]
    fn failed_job_without_a_schedule_stays_a_problem() {
        let job = json!({"ID": "j", "Spec": {"Name": "j", "Mode": {"ReplicatedJob": {"TotalCompletions": 1}}},
                         "JobStatus": {"JobIteration": {"Index": 1}}});
        let count = |tasks: &[(&str, u64)]| {
            let of_job = |(state, iteration): &(&str, u64)| {
                let mut task = task("j", 0, state, "00:00");
                task["JobIteration"] = json!({"Index": iteration});
                task
            };
            troubled(vec![job.clone()], &tasks.iter().map(of_job).collect::<Vec<_>>(), &[], NOW + 10 * PROBATION).len()
        };
        assert_eq!(count(&[("complete", 0), ("failed", 1)]), 1);
        assert_eq!(count(&[("failed", 1), ("complete", 1)]), 0);
        assert_eq!(count(&[("failed", 1), ("running", 1)]), 0);
        assert_eq!(count(&[("failed", 0)]), 0);
    }

    #[test]
    fn starting_service_is_not_said_to_run() {
        let service = |name: &str, mode: &str, running: u64| {
            let status = json!({"RunningTasks": running, "DesiredTasks": 1});
            json!({"Spec": {"Name": name, "Mode": {mode: {}}}, "ServiceStatus": status})
        };
        let settled = [service("web", "Replicated", 1), service("cron", "ReplicatedJob", 0)];
        assert!(all_clear(&settled, 3).starts_with("No problems: all services run (2)"));
        for mode in ["Replicated", "Global"] {
            let services = [&settled[..], &[service("db", mode, 0)]].concat();
            assert_eq!(all_clear(&services, 3), "No problems so far, but tasks of db are still starting.\n");
        }
    }

    #[test]
    fn autoscaling_without_readings_becomes_a_problem() {
        let count = |reason: &str, since: &str| {
            let note = json!({"Reason": reason, "Since": format!("2020-01-01T00:{since}Z")});
            troubled(vec![json!({"ID": "web", "Scale": {"Note": note}})], &[], &[], NOW).len()
        };
        assert_eq!([count("no-readings", "00:00"), count("no-readings", "00:30"), count("limited", "00:00")], [1, 0, 0]);
    }
}

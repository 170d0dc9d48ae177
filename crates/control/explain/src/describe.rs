//! The texts of an explanation: the state of a service's tasks, what they wait for, and the latest errors.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use skep_plan::MOVING;
use skep_types::object::TaskStatus;
use skep_types::program::reaches_host;
use skep_types::reason::Wait;
use skep_units::date::Moment;

use crate::many::{MAX_SHOWN, listed};
use crate::{
    Explanation, Names, PastError, Swarm, ago, backups, fit, is_active, is_waiting, labels, name, notices, scale, schedule,
    text, volumes,
};

/// Maximum number of past errors to show.
const MAX_ERRORS: usize = 5;

fn wait_of(task: &Value) -> Wait {
    serde_json::from_value(task["WaitsFor"].clone()).unwrap_or_else(|_| Wait::of_text(text(task, "/Status/Err")))
}

/// Describes the current state of a task.
fn describe_state(task: &Value, names: &Names) -> String {
    let node = names.node(text(task, "/NodeID"));
    let err = text(task, "/Status/Err");
    let because = if err.is_empty() { String::new() } else { format!(": {err}") };
    match text(task, "/Status/State") {
        "new" | "allocated" => format!("waiting for network addresses and a node{because}"),
        "pending" if err.is_empty() => "waiting to be assigned to a node".to_owned(),
        "pending" if wait_of(task).is_for_volumes() => err.to_owned(),
        "pending" => format!("waiting for a node{because}"),
        "assigned" => format!(
            "assigned to {node}, which has not accepted it yet; check its daemon and the free space on its disk{because}"
        ),
        "accepted" => format!("accepted by {node}, but not started yet{because}"),
        "preparing" => format!("preparing image, networks and volumes on {node}{because}"),
        "ready" => format!("ready on {node}, waiting for the update delay, the restart delay or the old task to stop{because}"),
        "starting" => format!(
            "starting on {node}; waiting for its health check to pass, or without one for its program to listen{because}"
        ),
        "running" if is_busy(task) => format!("running on {node}, and busy"),
        "running" => format!("running on {node}"),
        other => format!("{other}{because}"),
    }
}

/// Lists the nodes that cannot run tasks.
pub(crate) fn unavailable_nodes(nodes: &[Value]) -> Vec<String> {
    let host = |n: &Value| text(n, "/Description/Hostname").to_owned();
    let of = |what: &str, fits: &dyn Fn(&Value) -> bool| {
        let hosts: Vec<String> = nodes.iter().filter(|n| fits(n)).map(host).collect();
        if hosts.is_empty() { None } else { Some(format!("{what}: {}", listed(&hosts))) }
    };
    [
        of("Nodes that are not ready", &|n| !matches!(text(n, "/Status/State"), "ready" | "")),
        of("Drained nodes", &|n| text(n, "/Spec/Availability") == "drain"),
        of("Paused nodes", &|n| text(n, "/Spec/Availability") == "pause"),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// Returns the latest errors of tasks that have ended; identical errors are combined.
fn latest_errors(tasks: &[Value], names: &Names) -> Vec<PastError> {
    let mut ended: Vec<&Value> =
        tasks.iter().filter(|t| !is_active(t) && !["", MOVING].contains(&text(t, "/Status/Err"))).collect();
    ended.sort_by_key(|t| std::cmp::Reverse(text(t, "/Status/Timestamp")));
    let mut out: Vec<PastError> = Vec::new();
    for task in ended {
        let error = text(task, "/Status/Err");
        let is_full = out.len() == MAX_ERRORS;
        match out.iter_mut().find(|e| e.error == error) {
            Some(known) => known.count += 1,
            None if is_full => {}
            None => out.push(PastError {
                time: text(task, "/Status/Timestamp").to_owned(),
                task: name(task, names),
                node: names.node(text(task, "/NodeID")).to_owned(),
                state: text(task, "/Status/State").to_owned(),
                error: error.to_owned(),
                count: 1,
            }),
        }
    }
    out
}

/// Returns the names of tasks that have ended and will not be restarted, and a description of the restart policy. Slots
/// that have another active task are omitted.
fn not_restarted(service: &Value, tasks: &[Value], nodes: &[Value], names: &Names) -> Option<(Vec<String>, String)> {
    if crate::is_job(&service["Spec"]) {
        return None;
    }
    let slot = |t: &Value| (t["Slot"].as_u64().unwrap_or(0), name(t, names));
    let continues = |t: &&Value| is_active(t) || text(t, "/DesiredState") == "ready";
    let live: BTreeSet<_> = tasks.iter().filter(continues).map(slot).collect();
    // Tasks of a global service are not restarted on nodes that accept no tasks, whatever the restart policy.
    let available: BTreeSet<&str> = nodes.iter().filter(accepts_tasks).map(|n| text(n, "/ID")).collect();
    let may_run = |t: &Value| t["Slot"].as_u64().unwrap_or(0) > 0 || available.contains(text(t, "/NodeID"));
    let policy = &service["Spec"]["TaskTemplate"]["RestartPolicy"];
    // With this condition, a replica is not even replaced after the loss of its node.
    let is_given_up = |t: &Value| policy["Condition"] == "none" && t["DesiredState"] == "shutdown" && t["Slot"].is_u64();
    let ended =
        |t: &&Value| (matches!(text(t, "/Status/State"), "complete" | "failed" | "rejected") || is_given_up(t)) && may_run(t);
    let slots: BTreeSet<_> = tasks.iter().filter(ended).map(slot).filter(|p| !live.contains(p)).collect();
    let attempts = match policy["MaxAttempts"].as_u64() {
        None | Some(0) => String::new(),
        Some(n) => format!(", at most {n} attempts"),
    };
    let condition = Some(text(policy, "/Condition")).filter(|c| !c.is_empty()).unwrap_or("any");
    (!slots.is_empty()).then(|| (slots.into_iter().map(|(_, name)| name).collect(), format!("{condition}{attempts}")))
}

/// Returns what a task that waits for a node needs, or what happens next.
fn missing(task: &Value, service: &Value, swarm: Swarm<'_>, names: &Names) -> Vec<String> {
    let wait = wait_of(task);
    match wait.is_for_volumes() {
        true => match task["VolumeRemedies"].as_array() {
            Some(remedies) => {
                let commands = remedies.iter().filter_map(|remedy| volumes::remedy(remedy, service, names));
                let hints = [volumes::kept_copy(remedies, service), volumes::earlier_backups(remedies, service)];
                hints.into_iter().flatten().chain(commands).collect()
            }
            None => vec![volumes::next_step(wait, names.service(text(task, "/ServiceID")))],
        },
        false => fit::shortcomings(task, service, swarm, names),
    }
}

/// Returns a line for each state in which tasks are not running, and, if tasks wait for a node, the missing resources of the
/// nodes.
fn waiting_tasks(service: &Value, active: &[&Value], swarm: Swarm<'_>, names: &Names) -> Vec<String> {
    let mut groups: BTreeMap<String, Vec<&Value>> = BTreeMap::new();
    for task in active.iter().filter(|t| text(t, "/Status/State") != "running") {
        groups.entry(describe_state(task, names)).or_default().push(task);
    }
    let mut out = Vec::new();
    let mut groups: Vec<_> = groups.into_iter().collect();
    if groups.len() > MAX_SHOWN {
        groups.sort_by_key(|(_, tasks)| std::cmp::Reverse(tasks.len()));
    }
    for (state, tasks) in groups.iter().take(MAX_SHOWN) {
        let of: Vec<String> = tasks.iter().map(|t| name(t, names)).collect();
        out.push(format!("  {}: {state}", listed(&of)));
        if let Some(first) = tasks.first().filter(|t| is_waiting(t)) {
            out.extend(missing(first, service, swarm, names));
        }
    }
    let more: usize = groups.iter().skip(MAX_SHOWN).map(|(_, tasks)| tasks.len()).sum();
    if more > 0 {
        out.push(format!("  {more} more tasks are not running: skep service ps {}", text(service, "/Spec/Name")));
    }
    out
}

/// True if the health command of a running task reports work in progress.
#[must_use]
pub fn is_busy(task: &Value) -> bool {
    text(task, "/Status/State") == "running" && text(task, "/Status/Message") == TaskStatus::BUSY
}

fn busy_tasks(running: &[&Value], names: &Names) -> Option<String> {
    let mut busy: Vec<String> = running.iter().filter(|task| is_busy(task)).map(|task| name(task, names)).collect();
    busy.sort();
    (!busy.is_empty()).then(|| format!("  {}: busy; scaling in stops other tasks first", listed(&busy)))
}

fn describe_update(update: &Value) -> Option<String> {
    let message = text(update, "/Message");
    Some(match text(update, "/State") {
        "updating" => format!("An update is in progress: {message}."),
        "paused" => format!("The update is paused: {message}. To continue, update the service again or roll it back."),
        "rollback_started" => format!("The service is being rolled back: {message}."),
        "rollback_paused" => format!("The rollback is paused: {message}. To continue, update the service again."),
        _ => return None,
    })
}

fn accepts_tasks(node: &&Value) -> bool {
    text(node, "/Status/State") == "ready" && text(node, "/Spec/Availability") == "active"
}

/// Returns the node on which all tasks of a replicated service run although others also accept tasks. This happens when nodes
/// return after a failure, because running tasks stay where they are.
fn only_node<'a>(service: &Value, running: &[&'a Value], nodes: &[Value]) -> Option<&'a str> {
    let node = text(running.first()?, "/NodeID");
    let is_free =
        service.pointer("/Spec/TaskTemplate/Placement/Constraints").and_then(Value::as_array).is_none_or(Vec::is_empty);
    // Tasks with volumes return to their nodes.
    let is_free = is_free && volumes::local_volumes(&service["Spec"]["TaskTemplate"]).is_empty();
    // Other nodes may lack or refuse the program.
    let is_free = is_free && !reaches_host(text(service, "/Spec/TaskTemplate/ContainerSpec/Image"));
    let is_alone = running.len() > 2 && running.iter().all(|t| text(t, "/NodeID") == node);
    (is_free && is_alone && nodes.iter().filter(accepts_tasks).count() > 1).then_some(node)
}

/// Returns the time at which a service has done its work: the last task of each slot has succeeded, and is not restarted.
fn completion<'a>(service: &Value, tasks: &'a [Value]) -> Option<&'a str> {
    let may_end = crate::is_job(&service["Spec"]) || crate::accepts_success(&service["Spec"]);
    let is_global = ["Global", "GlobalJob"].iter().any(|mode| service["Spec"]["Mode"].get(mode).is_some());
    let mut tasks: Vec<&Value> = tasks.iter().collect();
    tasks.sort_by_key(|task| skep_units::date::parse(text(task, "/CreatedAt")));
    let slot = |task: &Value| task[if is_global { "NodeID" } else { "Slot" }].to_string();
    let last: std::collections::BTreeMap<String, &Value> = tasks.into_iter().map(|task| (slot(task), task)).collect();
    if !may_end || last.values().any(|task| text(task, "/Status/State") != "complete") {
        return None;
    }
    last.into_values().map(|task| text(task, "/Status/Timestamp")).max()
}

/// Explains the state of a service. `service` needs its default values (`insertDefaults`); `tasks` are its tasks.
#[must_use]
pub fn service(service: &Value, tasks: &[Value], swarm: Swarm<'_>, names: &Names, now: Moment) -> Explanation {
    let schedule = schedule::lines(service, now);
    let labels = labels::lines(service);
    if schedule::is_idle(service) {
        let obstacle = Vec::from_iter(schedule::without_node(service, swarm.nodes));
        return Explanation { lines: [schedule, obstacle, labels].concat(), errors: latest_errors(tasks, names) };
    }
    let service_name = text(service, "/Spec/Name");
    let active: Vec<&Value> = tasks.iter().filter(|t| is_active(t)).collect();
    let running_tasks: Vec<&Value> = active.iter().copied().filter(|t| text(t, "/Status/State") == "running").collect();
    let running = running_tasks.len();
    let replicas =
        service.pointer("/Spec/Mode/Replicated/Replicas").and_then(Value::as_u64).and_then(|n| usize::try_from(n).ok());
    let all = replicas.unwrap_or(active.len());
    let mut out = Vec::new();
    out.push(match all {
        0 if replicas == Some(0) => match service["Spec"]["Labels"][skep_options::GROUP].as_str() {
            Some(main) => format!("{service_name} is scaled to 0 replicas, together with {main}."),
            None if service["Spec"]["Labels"][skep_types::stack::STOPPED_LABEL].is_string() => {
                let stack = service["Spec"]["Labels"][skep_types::history::STACK_LABEL].as_str().unwrap_or_default();
                format!("{service_name} is stopped. To start it: skep stack start {stack}")
            }
            None => format!("{service_name} is scaled to 0 replicas."),
        },
        0 | 1
            if active.is_empty()
                && let Some(end) = completion(service, tasks) =>
        {
            format!("{service_name} completed at {}.", scale::clock(end, now))
        }
        0 if !service["JobStatus"].is_null()
            && tasks.iter().any(|t| matches!(text(t, "/Status/State"), "failed" | "rejected")) =>
        {
            format!("{service_name} has no active task, and an earlier one has failed.")
        }
        0 => format!("{service_name} has no tasks: no node is suitable, or the managers have not created them yet."),
        _ => format!("{service_name}: {running} of {all} tasks running{}.", scale::limits(service)),
    });
    out.extend(scale::lines(service, &running_tasks, names, now));
    if service["RebalancingSince"].is_string() {
        out.push("  Its tasks are being spread over the nodes again: one moves at a time, while all others run.".to_owned());
    }
    out.extend(volumes::moving(service, running > 0, names, now));
    out.extend(waiting_tasks(service, &active, swarm, names));
    out.extend(fit::refused_program(service, swarm.nodes));
    out.extend(busy_tasks(&running_tasks, names));
    out.extend(crate::standby::lines(service, &running_tasks, swarm.nodes, names, now));
    out.extend(volumes::other_files(service, &running_tasks, swarm.nodes, names, now));
    if running > 0 {
        out.extend(volumes::left_directories(service, swarm.nodes, names));
    }
    if active.is_empty() {
        out.extend(volumes::away_files(service, swarm.nodes, names));
    }
    out.extend(volumes::own_files(service, names));
    out.extend(backups::lines(service, now));
    out.extend(crate::protection::lacks(service).into_iter().map(|line| format!("  {line}")));
    // Tasks that failed before they were started keep their slot until the restart delay is over.
    let again = tasks.iter().filter(|t| !is_active(t) && text(t, "/DesiredState") == "ready").map(|t| name(t, names));
    let again: Vec<String> = again.collect();
    if !again.is_empty() {
        out.push(format!("  {}: will be retried after the restart delay", listed(&again)));
    }
    let (not_restarted, policy) = not_restarted(service, tasks, swarm.nodes, names).unwrap_or_default();
    if !not_restarted.is_empty() {
        out.push(format!("  {}: ended; the restart policy ({policy}) does not allow another attempt", listed(&not_restarted)));
    }
    match all.saturating_sub(active.len() + again.len() + not_restarted.len()) {
        0 => {}
        1 => out.push("  1 more task will be created".to_owned()),
        more => out.push(format!("  {more} more tasks will be created")),
    }
    out.extend(describe_update(&service["UpdateStatus"]));
    if let Some(node) = only_node(service, &running_tasks, swarm.nodes) {
        let node = names.node(node);
        out.push(format!("All tasks run on {node}. To distribute them again: skep service update --force {service_name}"));
    }
    if running < all || active.len() > running {
        out.extend(unavailable_nodes(swarm.nodes).into_iter().map(|l| format!("{l}.")));
    }
    out.extend(schedule);
    out.extend(labels);
    out.extend(notices(swarm.nodes));
    Explanation { lines: out, errors: latest_errors(tasks, names) }
}

/// Explains the state of a task. `service` is its service, or `null` if it has been removed.
#[must_use]
pub fn task(task: &Value, service: &Value, swarm: Swarm<'_>, names: &Names, now: Moment) -> Explanation {
    let task_name = name(task, names);
    let err = text(task, "/Status/Err");
    let state = text(task, "/Status/State");
    let mut lines = Vec::new();
    if is_active(task) {
        lines.push(format!("{task_name} is {}.", describe_state(task, names)));
        if is_waiting(task) {
            lines.extend(missing(task, service, swarm, names));
        }
        if state == "running" {
            lines.extend(volumes::other_files(service, &[task], swarm.nodes, names, now));
        }
        if state != "running" {
            lines.extend(unavailable_nodes(swarm.nodes).into_iter().map(|l| format!("{l}.")));
        }
    } else if state == "running" {
        lines.push(format!("{task_name} is being stopped."));
    } else {
        let when = ago(text(task, "/Status/Timestamp"), now);
        let because = if err.is_empty() { String::new() } else { format!(": {err}") };
        let code = task.pointer("/Status/ContainerStatus/ExitCode").and_then(Value::as_i64).filter(|c| *c != 0);
        let code = code.map(|c| format!(" Exit code: {c}.")).unwrap_or_default();
        lines.push(format!("{task_name} has ended: {state}, {when}{because}.{code}"));
    }
    Explanation { lines, errors: Vec::new() }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Two days after the tasks' timestamps.
    const NOW: Moment = 1_578_009_600_000_000_000;

    fn task(slot: u64, desired: &str, state: &str, err: &str) -> Value {
        json!({"ServiceID": "s", "Slot": slot, "NodeID": "n", "DesiredState": desired, "Status": {"State": state, "Err": err, "Timestamp": "2020-01-01T00:00:00Z"}})
    }

    #[test]
    fn pending_tasks_are_listed_with_their_reason() {
        let service = json!({"Spec": {"Name": "web", "Mode": {"Replicated": {"Replicas": 3}}}});
        let tasks = [
            task(1, "running", "running", ""),
            task(2, "running", "pending", "no suitable node (insufficient resources on 2 nodes)"),
            task(3, "running", "pending", "no suitable node (insufficient resources on 2 nodes)"),
            task(1, "shutdown", "failed", "task: non-zero exit (1)"),
            task(1, "shutdown", "failed", "task: non-zero exit (1)"),
        ];
        let nodes =
            [json!({"Description": {"Hostname": "w2"}, "Status": {"State": "down"}, "Spec": {"Availability": "active"}})];
        let explain = |service: &Value, tasks: &[Value]| {
            super::service(service, tasks, Swarm { nodes: &nodes, tasks: &[] }, &Names::default(), NOW).text(NOW)
        };
        let output = explain(&service, &tasks);
        assert!(
            output.starts_with(
                "web: 1 of 3 tasks running.\n  s.2, s.3: waiting for a node: no suitable node (insufficient resources on 2 nodes)\n"
            ),
            "{output}"
        );
        assert!(output.contains("Nodes that are not ready: w2."), "{output}");
        assert!(output.contains("task: non-zero exit (1) (2 times)"), "{output}");
        assert!(output.contains("  s.1 failed on n, 2 days ago: task"), "{output}");
        let calm = explain(&json!({"Spec": {"Name": "web", "Mode": {"Replicated": {"Replicas": 1}}}}), &tasks[..1]);
        assert_eq!(calm, "web: 1 of 1 tasks running.\n");
    }

    #[test]
    fn task_that_waits_for_its_volume_names_the_next_step() {
        let service = json!({"ID": "s", "Spec": {"Name": "db", "Mode": {"Replicated": {"Replicas": 1}}}});
        let names = Names::new([("s".to_owned(), "db".to_owned())], &[]);
        let explain = |reason: &str| {
            let tasks = [task(1, "ready", "pending", reason)];
            super::service(&service, &tasks, Swarm::default(), &names, NOW).text(NOW)
        };
        let reason = "waiting for node1, which has its volume pg and is down";
        let update = "skep service update --label-add skep.volume.wait";
        assert_eq!(
            explain(&format!("{reason}, until 14:04:00 UTC")),
            format!(
                "db: 0 of 1 tasks running.\n  db.1: {reason}, until 14:04:00 UTC\n    \
                 Then it starts elsewhere with an empty volume. To prevent this: {update}=forever db\n"
            )
        );
        assert!(
            explain(reason).ends_with(&format!("\n    To start it elsewhere with an empty volume instead: {update}=0 db\n"))
        );
    }

    #[test]
    fn tasks_on_a_single_node_are_mentioned() {
        let mut service = json!({"Spec": {"Name": "web", "Mode": {"Replicated": {"Replicas": 3}}}});
        let tasks = [1, 2, 3].map(|slot| task(slot, "running", "running", ""));
        let node = |id: &str| json!({"ID": id, "Description": {"Hostname": id}, "Status": {"State": "ready"}, "Spec": {"Availability": "active"}});
        let nodes = [node("n"), node("m")];
        let explain = |service: &Value, nodes: &[Value]| {
            super::service(service, &tasks, Swarm { nodes, tasks: &[] }, &Names::default(), NOW).text(NOW)
        };
        assert!(
            explain(&service, &nodes)
                .ends_with("All tasks run on n. To distribute them again: skep service update --force web\n")
        );
        assert_eq!(explain(&service, &nodes[..1]), "web: 3 of 3 tasks running.\n");
        service["Spec"]["TaskTemplate"]["Placement"]["Constraints"] = json!(["node.id==n"]);
        assert_eq!(explain(&service, &nodes), "web: 3 of 3 tasks running.\n");
    }

    #[test]
    fn tasks_that_exceed_restart_policy_are_explained() {
        let mut service = json!({"Spec": {"Name": "web", "Mode": {"Replicated": {"Replicas": 3}}}});
        service["Spec"]["TaskTemplate"]["RestartPolicy"] = json!({"Condition": "on-failure", "MaxAttempts": 2});
        let tasks = [
            task(1, "shutdown", "failed", "task: non-zero exit (1)"),
            task(1, "shutdown", "failed", "task: non-zero exit (1)"),
            task(2, "running", "running", ""),
            task(2, "shutdown", "failed", "task: non-zero exit (1)"),
        ];
        let output = super::service(&service, &tasks, Swarm::default(), &Names::default(), NOW).text(NOW);
        let expected = "web: 1 of 3 tasks running.\n  s.1: ended; the restart policy (on-failure, at most 2 attempts) does not allow another attempt\n  \
                    1 more task will be created\n";
        assert!(output.starts_with(expected), "{output}");
    }

    #[test]
    fn ended_task_reports_exit_code() {
        let mut t = task(1, "shutdown", "failed", "task: non-zero exit (3)");
        t["Status"]["ContainerStatus"] = json!({"ExitCode": 3});
        let explain = |t: &Value| super::task(t, &Value::Null, Swarm::default(), &Names::default(), NOW).text(NOW);
        let output = explain(&t);
        assert!(output.starts_with("s.1 has ended: failed, ") && output.ends_with("Exit code: 3.\n"), "{output}");
        assert!(output.contains("failed, 2 days ago: task"), "{output}");
        let preparing = explain(&task(1, "running", "preparing", ""));
        assert!(preparing.contains("is preparing image, networks and volumes on n"), "{preparing}");
    }
}

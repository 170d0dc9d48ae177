//! Content of the progress rows of a service. Pure functions of the service, its tasks and the nodes, as returned by
//! the API.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::commands::stack::compare::has_schedule;

/// Maximum number of slots with a row for each task; more would not fit on a screen.
const MAX_ROWS: u64 = 20;
/// Maximum length of an error text in a row.
const MAX_ERROR: usize = 75;
/// Maximum number of rows for a complete error text.
const MAX_ERROR_ROWS: usize = 4;
/// Length of `preparing`, the longest state with a progress bar.
const STATE_WIDTH: usize = 9;
/// Maximum length of a progress bar.
const MAX_BAR: usize = 50;

/// Position of a state in a task's life cycle. The progress bar has a step for each state up to `running`.
fn state_order(state: &str) -> u8 {
    match state {
        "new" => 1,
        "allocated" => 2,
        "pending" => 3,
        "assigned" => 4,
        "accepted" => 5,
        "preparing" => 6,
        "ready" => 7,
        "starting" => 8,
        "running" => 9,
        "complete" => 10,
        "shutdown" => 11,
        "failed" => 12,
        "rejected" => 13,
        _ => 0,
    }
}

/// Last step of the progress bar.
const RUNNING: u8 = 9;

/// Progress of a service.
#[derive(Debug, PartialEq, Eq)]
pub struct ServiceProgress {
    /// Rows to display.
    pub rows: Vec<String>,
    /// True if all tasks are running, or all tasks of a job are complete.
    pub converged: bool,
    /// True if the service is a job. Jobs are not monitored after their completion.
    pub job: bool,
}

fn text<'a>(v: &'a Value, path: &str) -> &'a str {
    v.pointer(path).and_then(Value::as_str).unwrap_or_default()
}

fn bar(state: &str, width: usize) -> String {
    let label = format!("{state:<STATE_WIDTH$}");
    // Width that remains beside the slot number, the state, the brackets and the arrow.
    let bar_width = width.saturating_sub(STATE_WIDTH + 14).min(MAX_BAR);
    if bar_width < 10 {
        return label;
    }
    let full = bar_width * usize::from(state_order(state).min(RUNNING)) / usize::from(RUNNING);
    format!("{label} [{}>{}]", "=".repeat(full), " ".repeat(bar_width - full))
}

/// Formats the progress of a task, or its error.
fn row(task: &Value, width: usize) -> String {
    let err = text(task, "/Status/Err");
    if !err.is_empty() && state_order(text(task, "/Status/State")) < RUNNING {
        return crate::output::human::ellipsis(&err.replace('\n', " "), MAX_ERROR);
    }
    bar(text(task, "/Status/State"), width)
}

/// Returns the latest error of tasks that do not run.
#[must_use]
pub fn latest_error(tasks: &[Value]) -> Option<&str> {
    let failed = tasks.iter().filter(|t| !text(t, "/Status/Err").is_empty() && text(t, "/Status/State") != "running");
    failed.max_by_key(|t| text(t, "/Status/Timestamp")).map(|t| text(t, "/Status/Err"))
}

/// Returns rows with the complete error of a task, and the command that explains it. `width` is the width of the terminal.
pub(super) fn error_rows(error: &str, service: &str, width: usize) -> Vec<String> {
    let text: Vec<char> = format!("latest error: {}", error.replace('\n', " ")).chars().collect();
    let length = if width == 0 { text.len() } else { width.saturating_sub(1).max(20) };
    let mut rows: Vec<String> = text.chunks(length.max(1)).take(MAX_ERROR_ROWS).map(String::from_iter).collect();
    rows.push(format!("for details: skep why {service}"));
    rows
}

/// Selects one task for each key (slot or node): the one with the lowest desired state, then the lowest state. Tasks on
/// nodes that are down are ignored.
fn current_tasks<'a, K: Ord>(tasks: &'a [Value], nodes: &[Value], key: impl Fn(&Value) -> K) -> BTreeMap<K, &'a Value> {
    let dead: BTreeSet<&str> = nodes.iter().filter(|n| text(n, "/Status/State") == "down").map(|n| text(n, "/ID")).collect();
    let mut out: BTreeMap<K, &Value> = BTreeMap::new();
    for task in tasks {
        let rank = |t: &Value| (state_order(text(t, "/DesiredState")), state_order(text(t, "/Status/State")));
        if rank(task).0 == 0 || rank(task).1 == 0 || dead.contains(&text(task, "/NodeID")) && !text(task, "/NodeID").is_empty()
        {
            continue;
        }
        match out.get(&key(task)) {
            Some(other) if rank(other) <= rank(task) => {}
            _ => {
                out.insert(key(task), task);
            }
        }
    }
    out
}

/// Computes the progress of a service. `width` is the width of the terminal.
#[must_use]
pub fn state(service: &Value, tasks: &[Value], nodes: &[Value], rolling_back: bool, width: usize) -> ServiceProgress {
    let mode = &service["Spec"]["Mode"];
    let overall = |done: u64, all: u64| {
        if rolling_back {
            format!("overall progress: rolling back update: {done} out of {all} tasks")
        } else {
            format!("overall progress: {done} out of {all} tasks")
        }
    };
    if let Some(job) = mode.get("ReplicatedJob") {
        return replicated_job(job, service, tasks, nodes, width);
    }
    if mode.get("GlobalJob").is_some() {
        return global_job(service, tasks, nodes, width);
    }
    // Docker's client waits forever for a task that has done its work.
    let may_end = crate::objects::accepts_success(&service["Spec"]);
    let is_done = |t: &Value| may_end && text(t, "/Status/State") == "complete";
    let counts = |t: &Value| is_done(t) || state_order(text(t, "/DesiredState")) <= RUNNING;
    let runs =
        |t: &Value| is_done(t) || state_order(text(t, "/DesiredState")) <= RUNNING && text(t, "/Status/State") == "running";
    if mode.get("Global").is_some() {
        let by_node = current_tasks(tasks, nodes, |t| text(t, "/NodeID").to_owned());
        let active: Vec<(&String, &&Value)> = by_node.iter().filter(|(_, t)| counts(t)).collect();
        if active.is_empty() {
            return ServiceProgress {
                rows: vec!["overall progress: waiting for new tasks".to_owned()],
                converged: false,
                job: false,
            };
        }
        let done = active.iter().filter(|(_, t)| runs(t)).count() as u64;
        let all = active.len() as u64;
        let mut rows = vec![overall(done, all)];
        if all <= MAX_ROWS {
            rows.extend(active.iter().map(|(node, t)| format!("{}: {}", crate::output::human::short_id(node), row(t, width))));
        }
        return ServiceProgress { rows, converged: done == all, job: false };
    }
    let all = mode["Replicated"]["Replicas"].as_u64().unwrap_or(1);
    let by_slot = current_tasks(tasks, nodes, |t| t["Slot"].as_u64().unwrap_or(0));
    let done = by_slot.values().filter(|t| runs(t)).count() as u64;
    let mut rows = vec![overall(done, all)];
    if all <= MAX_ROWS {
        // Slot numbers may have gaps, but rows are numbered consecutively.
        let slots: Vec<&&Value> = by_slot.values().filter(|t| counts(t)).collect();
        for i in 0..all {
            let task = usize::try_from(i).ok().and_then(|i| slots.get(i));
            rows.push(format!("{}/{all}: {}", i + 1, task.map_or_else(String::new, |t| row(t, width))).trim_end().to_owned());
        }
    }
    ServiceProgress { rows, converged: done == all, job: false }
}

/// True if a task belongs to the current run of the job.
fn in_current_run(service: &Value, task: &Value) -> bool {
    task["JobIteration"]["Index"].as_u64().unwrap_or(0) == service["JobStatus"]["JobIteration"]["Index"].as_u64().unwrap_or(0)
}

/// Returns the error of a job that cannot complete any more: each of its slots has ended, and one has failed without a further attempt.
pub(super) fn job_failure<'a>(service: &Value, tasks: &'a [Value]) -> Option<&'a str> {
    let (mode, policy) = (&service["Spec"]["Mode"], &service["Spec"]["TaskTemplate"]["RestartPolicy"]);
    let total = match mode.get("ReplicatedJob") {
        Some(job) => job["TotalCompletions"].as_u64().unwrap_or(1),
        None => mode.get("GlobalJob").map(|_| 1)?,
    };
    let runs_once = policy.is_null() && has_schedule(&service["Spec"]);
    // Attempts without a limit only pause while a node accepts no tasks.
    if !runs_once && policy["Condition"] != "none" && policy["MaxAttempts"].as_u64().unwrap_or(0) == 0 {
        return None;
    }
    let mut slots: BTreeMap<(u64, &str), Vec<&Value>> = BTreeMap::new();
    for task in tasks.iter().filter(|task| in_current_run(service, task)) {
        let node = if mode.get("GlobalJob").is_some() { text(task, "/NodeID") } else { "" };
        slots.entry((task["Slot"].as_u64().unwrap_or(0), node)).or_default().push(task);
    }
    if (slots.len() as u64) < total {
        return None;
    }
    let mut error = None;
    for tasks in slots.values().filter(|tasks| tasks.iter().all(|task| text(task, "/Status/State") != "complete")) {
        // The managers give up a task and create its replacement at the same moment.
        let is_given_up = tasks.iter().all(|task| text(task, "/DesiredState") == "shutdown");
        let newest = tasks.iter().max_by_key(|task| text(task, "/CreatedAt"))?;
        if !is_given_up || !matches!(text(newest, "/Status/State"), "failed" | "rejected") {
            return None;
        }
        error = Some(text(newest, "/Status/Err"));
    }
    error
}

fn replicated_job(job: &Value, service: &Value, tasks: &[Value], nodes: &[Value], width: usize) -> ServiceProgress {
    let total = job["TotalCompletions"].as_u64().unwrap_or(1);
    let concurrent = job["MaxConcurrent"].as_u64().filter(|n| *n > 0).unwrap_or(total);
    let current: Vec<Value> = tasks.iter().filter(|t| in_current_run(service, t)).cloned().collect();
    // A complete task completes its slot, even if the slot also has failed tasks.
    let complete: BTreeSet<u64> =
        current.iter().filter(|t| text(t, "/Status/State") == "complete").map(|t| t["Slot"].as_u64().unwrap_or(0)).collect();
    let done = complete.len() as u64;
    let by_slot = current_tasks(&current, nodes, |t| t["Slot"].as_u64().unwrap_or(0));
    let active =
        by_slot.iter().filter(|(slot, t)| !complete.contains(slot) && state_order(text(t, "/Status/State")) <= RUNNING).count()
            as u64;
    let mut rows = vec![
        format!("job progress: {done:>width$} out of {total} complete", width = total.to_string().len()),
        format!(
            "active tasks: {active:>width$} out of {} tasks",
            concurrent.min(total - done.min(total)),
            width = total.to_string().len()
        ),
    ];
    if total <= MAX_ROWS {
        for slot in 0..total {
            let shown = if complete.contains(&slot) {
                bar("complete", width)
            } else {
                by_slot.get(&slot).map_or_else(String::new, |t| row(t, width))
            };
            rows.push(format!("{}/{total}: {shown}", slot + 1).trim_end().to_owned());
        }
    }
    ServiceProgress { rows, converged: done >= total, job: true }
}

fn global_job(service: &Value, tasks: &[Value], nodes: &[Value], width: usize) -> ServiceProgress {
    let current: Vec<Value> = tasks.iter().filter(|t| in_current_run(service, t)).cloned().collect();
    let by_node = current_tasks(&current, nodes, |t| text(t, "/NodeID").to_owned());
    if by_node.is_empty() {
        return ServiceProgress { rows: vec!["job progress: waiting for new tasks".to_owned()], converged: false, job: true };
    }
    let completed: BTreeSet<&str> =
        current.iter().filter(|t| text(t, "/Status/State") == "complete").map(|t| text(t, "/NodeID")).collect();
    let complete = |node: &str| completed.contains(node);
    let done = by_node.keys().filter(|n| complete(n)).count();
    let mut rows = vec![format!("job progress: {done} out of {} complete", by_node.len())];
    if by_node.len() as u64 <= MAX_ROWS {
        for (node, task) in &by_node {
            let shown = if complete(node) { bar("complete", width) } else { row(task, width) };
            rows.push(format!("{}: {shown}", crate::output::human::short_id(node)));
        }
    }
    ServiceProgress { rows, converged: done == by_node.len(), job: true }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn task(slot: u64, desired: &str, state: &str, node: &str) -> Value {
        json!({"Slot": slot, "DesiredState": desired, "Status": {"State": state}, "NodeID": node})
    }

    fn replicated(n: u64) -> Value {
        json!({"Spec": {"Mode": {"Replicated": {"Replicas": n}}}})
    }

    #[test]
    fn replicated_service_has_a_row_for_each_slot() {
        let tasks =
            [task(1, "running", "running", "a"), task(2, "running", "preparing", "a"), task(2, "shutdown", "failed", "b")];
        let progress = state(&replicated(3), &tasks, &[], false, 0);
        assert_eq!(progress.rows, ["overall progress: 1 out of 3 tasks", "1/3: running", "2/3: preparing", "3/3:"]);
        assert!(!progress.converged);
        let wide = state(&replicated(1), &tasks[..1], &[], false, 120);
        assert_eq!(wide.rows[1], format!("1/1: running   [{}>]", "=".repeat(50)));
        assert!(wide.converged);
    }

    #[test]
    fn tasks_on_down_nodes_are_ignored() {
        let nodes = [json!({"ID": "a", "Status": {"State": "down"}})];
        let progress = state(&replicated(1), &[task(1, "running", "running", "a")], &nodes, false, 0);
        assert_eq!(progress.rows[0], "overall progress: 0 out of 1 tasks");
    }

    #[test]
    fn task_errors_replace_the_progress_bar() {
        let mut waiting = task(1, "running", "pending", "");
        waiting["Status"]["Err"] = "no suitable node\n(host-mode port already in use)".into();
        let progress = state(&replicated(1), &[waiting], &[], true, 120);
        assert_eq!(progress.rows[0], "overall progress: rolling back update: 0 out of 1 tasks");
        assert_eq!(progress.rows[1], "1/1: no suitable node (host-mode port already in use)");
    }

    #[test]
    fn latest_error_is_shown_completely() {
        let failed = |time: &str, state: &str, err: &str| json!({"Status": {"State": state, "Timestamp": time, "Err": err}});
        let tasks = [
            failed("2", "rejected", "new\nerror"),
            failed("1", "failed", "old"),
            failed("3", "running", "x"),
            failed("4", "ready", ""),
        ];
        assert_eq!(latest_error(&tasks), Some("new\nerror"));
        assert_eq!(latest_error(&tasks[2..]), None);
        assert_eq!(error_rows("a\nb", "web", 0), ["latest error: a b", "for details: skep why web"]);
        let rows = error_rows(&"x".repeat(200), "web", 31);
        assert_eq!((rows.len(), rows[0].len()), (5, 30));
    }

    #[test]
    fn global_service_has_a_row_for_each_node() {
        let service = json!({"Spec": {"Mode": {"Global": {}}}});
        assert_eq!(state(&service, &[], &[], false, 0).rows, ["overall progress: waiting for new tasks"]);
        let tasks = [task(0, "running", "running", "abcdefghijklmnop"), task(0, "running", "starting", "bbbb")];
        let progress = state(&service, &tasks, &[], false, 0);
        assert_eq!(progress.rows[..2], ["overall progress: 1 out of 2 tasks", "abcdefghijkl: running  "]);
    }

    #[test]
    fn replicated_job_counts_completed_tasks() {
        let service = json!({"Spec": {"Mode": {"ReplicatedJob": {"TotalCompletions": 3, "MaxConcurrent": 2}}}, "JobStatus": {"JobIteration": {"Index": 7}}});
        let with = |mut t: Value, index: u64| {
            t["JobIteration"] = json!({"Index": index});
            t
        };
        let tasks = [
            with(task(0, "complete", "complete", "a"), 7),
            with(task(1, "complete", "running", "a"), 7),
            with(task(2, "complete", "complete", "a"), 6),
        ];
        let progress = state(&service, &tasks, &[], false, 0);
        assert_eq!(progress.rows[..2], ["job progress: 1 out of 3 complete", "active tasks: 1 out of 2 tasks"]);
        assert!(progress.job && !progress.converged);
    }

    #[test]
    fn more_than_20_slots_have_no_rows() {
        assert_eq!(state(&replicated(21), &[], &[], false, 0).rows.len(), 1);
    }

    #[test]
    fn job_has_failed_when_nothing_more_can_happen() {
        let job = |mode: Value, policy: Value| json!({"Spec": {"Mode": mode, "TaskTemplate": {"RestartPolicy": policy}}});
        let two = json!({"ReplicatedJob": {"TotalCompletions": 2}});
        let failed = task(0, "shutdown", "failed", "a");
        let done = task(1, "complete", "complete", "b");
        let scheduled = json!({"Spec": {"Mode": two, "Labels": {"skep.schedule": "@daily"}}});
        for service in [
            job(two.clone(), json!({"Condition": "none"})),
            job(json!({"GlobalJob": {}}), json!({"MaxAttempts": 2})),
            scheduled,
        ] {
            let has_failed =
                |tasks: &[&Value]| job_failure(&service, &tasks.iter().copied().cloned().collect::<Vec<_>>()).is_some();
            assert!(has_failed(&[&failed, &done]));
            assert!(!has_failed(&[]));
            assert!(!has_failed(&[&task(0, "complete", "failed", "a"), &done]), "the managers have not decided yet");
            assert!(!has_failed(&[&failed, &task(0, "ready", "ready", "a"), &done]));
            assert!(!has_failed(&[&failed, &task(0, "complete", "complete", "a"), &done]));
            assert!(!has_failed(&[&failed, &task(1, "complete", "running", "b")]));
        }
        assert_eq!(job_failure(&job(two.clone(), json!({"Condition": "none"})), std::slice::from_ref(&failed)), None);
        assert_eq!(job_failure(&job(two, json!({"Condition": "any"})), &[failed, done]), None);
    }
}

//! Explains why services and tasks do not run, from the JSON objects of the Engine API. `skep why` and the web page use the same
//! functions, so they give the same explanation. Pure: the caller fetches the objects and passes the current time.

#![forbid(unsafe_code)]

mod backups;
pub mod data;
pub mod deploy;
mod describe;
mod failures;
mod fit;
mod labels;
mod many;
mod names;
mod problems;
pub mod protection;
pub mod recovery;
mod scale;
mod schedule;
pub mod stack;
mod standby;
pub mod upgrade;
mod volume_warnings;
mod volumes;

use serde_json::{Value, json};
use skep_units::date::{Moment, parse, span};
use skep_units::text::printable;

pub use backups::{first_backup, not_backed_up};
pub use describe::{is_busy, service, task};
pub use failures::{SoleNodes, failures};
pub use fit::permitted_nodes;
pub use many::listed;
pub use names::{Names, name};
pub use problems::{all_clear, has_no_replicas, problems, troubled, without_files};
pub use scale::scale_changes;
pub use schedule::{is_idle, is_paused, next_run, requested_run};
pub use standby::{volumes_with_standby, without_standby};
pub use volume_warnings::{used_volumes, volume_warnings};
pub use volumes::{
    awaited_volumes, blocked_standby, has_own_volume, idle_volumes, left_volumes, local_volumes, slot_volumes, tied_volumes,
};

/// Start of the warning in `/info` about a full disk.
pub const FULL_DISK: &str = "WARNING: The disk of ";

/// The objects of the swarm that an explanation refers to.
#[derive(Debug, Clone, Copy, Default)]
pub struct Swarm<'a> {
    /// All nodes.
    pub nodes: &'a [Value],
    /// All tasks, which occupy resources and ports of nodes. Needed only if [`needs_all_tasks`] is true; otherwise it may be empty.
    /// If the nodes have the sums `Reserved`, tasks of other services matter only if they hold ports or generic resources.
    pub tasks: &'a [Value],
}

/// An explanation: lines of text, and the latest errors of tasks that have ended.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Explanation {
    /// Lines of text. Details are indented.
    pub lines: Vec<String>,
    /// The latest errors, newest first. Identical errors are combined.
    pub errors: Vec<PastError>,
}

/// An error of a task that has ended.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PastError {
    /// Time of the error in RFC 3339 format.
    pub time: String,
    /// Name of the task.
    pub task: String,
    /// Name of the task's node. Empty if the task had none.
    pub node: String,
    /// Final state of the task, such as `failed`.
    pub state: String,
    /// Text of the error.
    pub error: String,
    /// Number of tasks with this error.
    pub count: usize,
}

impl Explanation {
    /// Returns the explanation as text for a terminal.
    #[must_use]
    pub fn text(&self, now: Moment) -> String {
        let mut lines = self.lines.clone();
        if !self.errors.is_empty() {
            lines.push("Latest errors:".to_owned());
            lines.extend(self.errors.iter().map(|e| e.line(now)));
        }
        // Errors contain the output of commands in containers.
        lines.iter().flat_map(|line| line.split('\n')).map(|line| printable(line) + "\n").collect()
    }

    /// Returns the explanation as the response of `GET /skep/v1/why/…`.
    #[must_use]
    pub fn json(&self) -> Value {
        let error = |e: &PastError| json!({"Time": e.time, "Task": e.task, "Node": e.node, "State": e.state, "Error": e.error, "Count": e.count});
        json!({"Lines": self.lines, "Errors": self.errors.iter().map(error).collect::<Vec<_>>()})
    }
}

impl PastError {
    fn line(&self, now: Moment) -> String {
        let times = if self.count > 1 { format!(" ({} times)", self.count) } else { String::new() };
        let location = if self.node.is_empty() { String::new() } else { format!(" on {}", self.node) };
        format!("  {} {}{location}, {}: {}{times}", self.task, self.state, ago(&self.time, now), self.error)
    }
}

/// Returns a line for each of the first ready nodes for which the managers report a problem.
#[must_use]
pub fn notices(nodes: &[Value]) -> Vec<String> {
    let notice = |n: &Value| {
        let message = n["Status"]["Message"].as_str().filter(|m| !m.is_empty())?;
        (n["Status"]["State"] == "ready").then(|| format!("node {}: {message}", text(n, "/Description/Hostname")))
    };
    let mut all = nodes.iter().filter_map(notice);
    let mut lines: Vec<String> = all.by_ref().take(many::MAX_SHOWN).collect();
    let more = all.count();
    if more > 0 {
        lines.push(format!("{more} more nodes have problems: `skep why NODE` shows them"));
    }
    lines
}

/// Returns the advice for a swarm whose only manager hears from no worker. Workers know no other way to it than its last address.
#[must_use]
pub fn lost_workers(nodes: &[Value]) -> Option<String> {
    let (managers, workers): (Vec<&Value>, Vec<&Value>) = nodes.iter().partition(|node| node["ManagerStatus"].is_object());
    let [manager] = managers[..] else { return None };
    let (name, addr) = (text(manager, "/Description/Hostname"), text(manager, "/ManagerStatus/Addr"));
    (!workers.is_empty() && workers.iter().all(|node| node["Status"]["State"] == "down")).then(|| {
        format!("No worker reaches {name}. If they are running and its address has changed, run `skep swarm renew {addr}` on each of them.")
    })
}

/// True if the tasks of a service with this spec run to completion.
#[must_use]
pub fn is_job(spec: &Value) -> bool {
    ["ReplicatedJob", "GlobalJob"].iter().any(|job| spec["Mode"].get(job).is_some())
}

/// True while a service has no tasks because it has no work. The next client starts it.
#[must_use]
pub fn is_asleep(service: &Value) -> bool {
    service["Scale"]["Asleep"] == true
}

/// True if the restart policy in a service's spec does not replace a task that has succeeded.
#[must_use]
pub fn accepts_success(spec: &Value) -> bool {
    matches!(spec["TaskTemplate"]["RestartPolicy"]["Condition"].as_str(), Some("none" | "on-failure"))
}

/// True if a task is waiting for a node, so that the tasks of all services help to explain why.
#[must_use]
pub fn needs_all_tasks(tasks: &[Value]) -> bool {
    tasks.iter().any(is_waiting)
}

/// True if the managers have found no node for a task.
fn is_waiting(task: &Value) -> bool {
    is_active(task) && text(task, "/Status/State") == "pending" && !text(task, "/Status/Err").is_empty()
}

/// True if a task should be running and has not ended.
fn is_active(task: &Value) -> bool {
    !matches!(text(task, "/DesiredState"), "shutdown" | "remove" | "orphaned") && !has_ended(task)
}

fn has_ended(task: &Value) -> bool {
    matches!(text(task, "/Status/State"), "complete" | "failed" | "rejected" | "shutdown" | "orphaned" | "remove")
}

fn text<'a>(v: &'a Value, path: &str) -> &'a str {
    v.pointer(path).and_then(Value::as_str).unwrap_or_default()
}

/// Formats the time since a timestamp of the API: `2 weeks ago`. An invalid timestamp gives an empty string.
fn ago(timestamp: &str, now: Moment) -> String {
    parse(timestamp).map(|at| format!("{} ago", span(now - at)).to_lowercase()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ready_nodes_with_message_are_reported() {
        let node = |host, state, message: &str| json!({"Description": {"Hostname": host}, "Status": {"State": state, "Message": message}});
        let nodes = [node("a", "ready", ""), node("b", "ready", "no free address"), node("c", "down", "heartbeat failure")];
        assert_eq!(notices(&nodes), ["node b: no free address"]);
    }

    #[test]
    fn only_manager_without_workers_names_their_way_back() {
        let manager = json!({"ManagerStatus": {"Addr": "10.0.0.9:2377"}});
        let worker = |state| json!({"Status": {"State": state}});
        let advice = lost_workers(&[manager.clone(), worker("down")]);
        assert!(advice.is_some_and(|advice| advice.contains("skep swarm renew 10.0.0.9:2377")));
        assert_eq!(lost_workers(&[manager.clone(), worker("down"), worker("ready")]), None);
        assert_eq!(lost_workers(&[manager]), None);
    }
}

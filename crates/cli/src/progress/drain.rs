//! `node update --availability drain --wait`: waits until a drained node has no active tasks, and its standbys have their last changes.

use std::time::{Duration, Instant};

use serde_json::Value;

use super::show::Screen;
use crate::app::Failure;
use crate::client::{Client, query};
use crate::options::filter;
use crate::output::print;

/// Interval between two queries of the node's tasks.
const POLL: Duration = Duration::from_millis(200);
/// Time within which the managers begin the takeovers from a drained node, or continue them with a standby that has caught up.
const DECISION: Duration = Duration::from_secs(3);

/// Counts the tasks that have not ended.
pub fn active_tasks(tasks: &[Value]) -> usize {
    let ended = ["complete", "shutdown", "failed", "rejected", "remove", "orphaned"];
    tasks.iter().filter(|t| !ended.iter().any(|e| t["Status"]["State"] == *e)).count()
}

/// Returns the last line for a node whose remaining tasks are containers of the swarm socket.
fn drained(tasks: &[Value]) -> String {
    match active_tasks(tasks) {
        0 => "drained: no task is left on the node".to_owned(),
        count => format!("drained, but containers of the swarm socket stay ({count}): they are removed if the node goes down"),
    }
}

/// Counts the standbys that still need the files of a node. One with an error does not take over, and `skep why` names it.
fn takeovers(services: &[Value], nodes: &[Value], node: &str, may_begin: bool) -> usize {
    let is_ready = |id: &Value| nodes.iter().any(|other| other["ID"] == *id && other["Status"]["State"] == "ready");
    let standbys = services.iter().filter_map(|service| service["Standbys"].as_array()).flatten();
    let is_open = |standby: &&Value| match standby["State"].as_str() {
        // A takeover passes through this state if its copy delays the heartbeats.
        Some("outdated") => is_ready(&standby["Primary"]) && is_ready(&standby["Node"]),
        Some("current") => may_begin,
        _ => true,
    };
    standbys.filter(|standby| standby["Primary"] == node && standby["Error"].is_null()).filter(is_open).count()
}

/// Waits until a node can be switched off. Ctrl-C stops the wait, but the node is still drained.
///
/// # Errors
/// Fails if the daemon cannot be reached.
pub async fn wait(client: &Client, node: &Value) -> Result<u8, Failure> {
    let id = node["ID"].as_str().unwrap_or_default();
    let path = query("/tasks", &[("filters", &filter("node", &[id]))]);
    let mut screen = Screen::new(false);
    let mut busy = Instant::now();
    loop {
        let tasks = client.call("GET", &path, None).await?;
        let active_tasks = active_tasks(tasks.as_array().map(Vec::as_slice).unwrap_or_default());
        let list = async |path| if active_tasks == 0 { client.get_as(path).await } else { Ok(Vec::new()) };
        let (services, nodes) = (list("/services").await?, list("/nodes").await?);
        if takeovers(&services, &nodes, id, false) > 0 {
            busy = Instant::now();
        }
        let takeovers = takeovers(&services, &nodes, id, busy.elapsed() < DECISION);
        if active_tasks + takeovers == 0 {
            // Only the containers of the swarm socket are hidden without this parameter.
            let all = client.call("GET", &format!("{path}&all=1"), None).await?;
            screen.rows(&[drained(all.as_array().map(Vec::as_slice).unwrap_or_default())])?;
            return Ok(0);
        }
        screen.rows(&[match active_tasks {
            0 => format!("draining: {takeovers} standbys get the last changes"),
            _ => format!("draining: {active_tasks} tasks left"),
        }])?;
        tokio::select! {
            () = tokio::time::sleep(POLL) => {}
            _ = tokio::signal::ctrl_c() => {
                print("Operation continuing in background.\n")?;
                return Ok(0);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{active_tasks, takeovers};

    #[test]
    fn node_is_needed_until_its_standbys_have_taken_over() {
        let with_node = |node: &str, state: &str, error: Option<&str>, may_begin| {
            let standbys =
                json!([{"Primary": "n1", "Node": "n3", "State": state, "Error": error}, {"Primary": "n2", "State": state}]);
            let nodes = [("n1", "ready"), ("n3", node)].map(|(id, state)| json!({"ID": id, "Status": {"State": state}}));
            takeovers(&[json!({"Standbys": standbys}), json!({})], &nodes, "n1", may_begin)
        };
        let count = |state, error, may_begin| with_node("ready", state, error, may_begin);
        assert_eq!(count("outdated", None, false), 1);
        assert_eq!([count("taking-over", None, false), count("current", None, true)], [1, 1]);
        assert_eq!(
            [
                count("taking-over", Some("full"), true),
                count("current", None, false),
                with_node("down", "outdated", None, true)
            ],
            [0; 3]
        );
    }

    #[test]
    fn ended_tasks_are_not_active() {
        let task = |s: &str| json!({"Status": {"State": s}});
        assert_eq!(active_tasks(&[task("running"), task("shutdown"), task("failed"), task("preparing")]), 2);
    }
}

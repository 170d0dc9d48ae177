//! `node update --availability drain --wait`: waits until a drained node has no active tasks.

use std::time::Duration;

use serde_json::Value;

use super::show::Screen;
use crate::app::Failure;
use crate::client::{Client, query};
use crate::options::filter;
use crate::output::print;

/// Interval between two queries of the node's tasks.
const POLL: Duration = Duration::from_millis(200);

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

/// Waits until a node has no active tasks. Ctrl-C stops the wait, but the node is still drained.
///
/// # Errors
/// Fails if the daemon cannot be reached.
pub async fn wait(client: &Client, node: &Value) -> Result<u8, Failure> {
    let id = node["ID"].as_str().unwrap_or_default();
    let path = query("/tasks", &[("filters", &filter("node", &[id]))]);
    let mut screen = Screen::new(false);
    loop {
        let tasks = client.call("GET", &path, None).await?;
        let active_tasks = active_tasks(tasks.as_array().map(Vec::as_slice).unwrap_or_default());
        if active_tasks == 0 {
            // Only the containers of the swarm socket are hidden without this parameter.
            let all = client.call("GET", &format!("{path}&all=1"), None).await?;
            screen.rows(&[drained(all.as_array().map(Vec::as_slice).unwrap_or_default())])?;
            return Ok(0);
        }
        screen.rows(&[format!("draining: {active_tasks} tasks left")])?;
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

    use super::active_tasks;

    #[test]
    fn ended_tasks_are_not_active() {
        let task = |s: &str| json!({"Status": {"State": s}});
        assert_eq!(active_tasks(&[task("running"), task("shutdown"), task("failed"), task("preparing")]), 2);
    }
}

//! `service rebalance`: moves tasks to nodes that have fewer of them, and shows where they run.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;

use super::find;
use crate::app::{App, Failure};
use crate::client::{Client, escape, query};
use crate::commands::tasks::{self, Names};
use crate::grammar::Matches;
use crate::output::{print, warn};

/// Interval between two queries.
const POLL: Duration = Duration::from_millis(200);

pub(super) async fn rebalance(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let (mut moving, mut failed) = (Vec::new(), Vec::new());
    for name in matches.args() {
        match client.call("POST", &format!("/skep/v1/services/{}/rebalance", escape(name)), None).await {
            Ok(_) => moving.push(name.as_str()),
            Err(e) => failed.push(Failure::new(format!("{name}: {}", Failure::from(e).message))),
        }
    }
    if matches.on("detach") && !matches.on("wait") {
        print(&moving.iter().map(|name| format!("{name}\n")).collect::<String>())?;
        return Failure::all(failed);
    }
    let interrupted = tokio::signal::ctrl_c();
    tokio::pin!(interrupted);
    for name in moving {
        tokio::select! {
            done = wait(client, name) => match done {
                Ok(result) => print(&format!("{name}: {result}\n"))?,
                Err(e) => failed.push(Failure::new(format!("{name}: {}", e.message))),
            },
            _ = &mut interrupted => {
                failed.iter().for_each(|failure| warn(&failure.message));
                return Err(Failure::interrupted(&format!("The tasks continue to move: see `{} service ps {name}`", app.program)));
            }
        }
    }
    Failure::all(failed)
}

/// Waits until no further task of a service moves. Returns where they run.
async fn wait(client: &Client, name: &str) -> Result<String, Failure> {
    let mut is_announced = false;
    while find(client, name).await?["RebalancingSince"].is_string() {
        if !is_announced {
            warn(&format!("{name}: one task moves at a time, while all others run"));
            is_announced = true;
        }
        tokio::time::sleep(POLL).await;
    }
    let path = query("/tasks", &[("filters", &format!("{{\"service\":[{}]}}", Value::from(name)))]);
    let tasks = client.call("GET", &path, None).await?;
    let tasks = tasks.as_array().cloned().unwrap_or_default();
    Ok(spread(&tasks, &tasks::names(client, &tasks).await?))
}

/// Describes the number of tasks on each node: `2 tasks on w1, 1 on w2`.
fn spread(tasks: &[Value], names: &Names) -> String {
    let mut nodes: BTreeMap<&str, u64> = BTreeMap::new();
    for task in tasks.iter().filter(|t| t["DesiredState"] == "running" && t["Status"]["State"] == "running") {
        *nodes.entry(names.node(task["NodeID"].as_str().unwrap_or_default())).or_default() += 1;
    }
    let parts: Vec<String> = nodes
        .iter()
        .enumerate()
        .map(|(i, (node, count))| match (i, count) {
            (0, 1) => format!("1 task on {node}"),
            (0, _) => format!("{count} tasks on {node}"),
            _ => format!("{count} on {node}"),
        })
        .collect();
    if parts.is_empty() { "no task is running".to_owned() } else { parts.join(", ") }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn tasks_are_counted_by_node() {
        let task = |node, state| json!({"NodeID": node, "DesiredState": "running", "Status": {"State": state}});
        let tasks = [task("b", "running"), task("a", "running"), task("b", "running"), task("a", "failed")];
        let names = Names::default();
        assert_eq!(spread(&tasks, &names), "1 task on a, 2 on b");
        assert_eq!(spread(&tasks[..1], &names), "1 task on b");
        assert_eq!(spread(&tasks[3..], &names), "no task is running");
    }
}

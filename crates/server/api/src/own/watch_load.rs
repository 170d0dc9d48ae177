//! Load of all tasks and nodes for open pages. The figures are requested only while a page is open.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::http::Method;
use bytes::Bytes;
use futures_util::StreamExt;
use serde::Deserialize;
use serde_json::{Value, json};
use skep_types::control::ControlRequest;
use skep_types::object::NodeState;
use skep_types::usage::HostLoad;
use skep_types::{NodeId, TaskId};
use tokio::time::MissedTickBehavior;

use super::watch_feed::{LoadSender, MAX_LINE};
use crate::ApiState;
use crate::error::{ApiError, Handled};
use crate::swarm::nodes;
use crate::swarm::remote::RemoteApi;

/// Interval of the figures. The charts of lists have one value for each.
const INTERVAL: Duration = Duration::from_secs(10);
/// Max simultaneous requests to nodes, so that a large swarm causes no burst of connections.
const PARALLEL: usize = 8;
/// Max nodes whose load the lists of the page show, managers first. Each one keeps a connection open.
pub(super) const MAX_NODES: usize = 250;
/// Time limit for a node. A slower node is left out of this round.
const TIMEOUT: Duration = Duration::from_secs(5);

/// CPU in cores and memory in bytes.
type LoadUsage = (f64, u64);

/// The response to `GET /skep/v1/load/now`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NodeLoad {
    tasks: BTreeMap<String, LoadUsage>,
    node: LoadUsage,
}

impl From<HostLoad> for NodeLoad {
    fn from(load: HostLoad) -> Self {
        let usage = |load: skep_types::usage::Load| (f64::from(load.cores), load.memory);
        Self { tasks: load.containers.into_iter().map(|(id, load)| (id, usage(load))).collect(), node: usage(load.host) }
    }
}

/// Sends the load of all nodes to the pages at regular intervals.
pub(crate) async fn run(app: ApiState, output: LoadSender) {
    // Open connections are kept: a new one costs a TLS handshake and a message to every manager.
    let mut connections: BTreeMap<NodeId, RemoteApi> = BTreeMap::new();
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let nodes = match ready_nodes(&app).await {
            Ok(nodes) => nodes,
            Err(e) => {
                tracing::debug!(error = %e.0, "load for web pages: the nodes are not known");
                continue;
            }
        };
        let jobs: Vec<_> = nodes.into_iter().map(|node| (app.clone(), node, connections.remove(&node))).collect();
        let answers = futures_util::stream::iter(jobs).map(|(app, node, connection)| ask(app, node, connection));
        let answers: Vec<_> = answers.buffer_unordered(PARALLEL).collect().await;
        connections.clear();
        let mut loads = BTreeMap::new();
        for (node, load, connection) in answers.into_iter().flatten() {
            loads.insert(node, load);
            connections.extend(connection.map(|connection| (node, connection)));
        }
        output.send_load(line(&loads));
    }
}

async fn ready_nodes(app: &ApiState) -> Handled<BTreeSet<NodeId>> {
    let mut views = nodes::fetch(app, ControlRequest::ListNodes).await?;
    views.sort_by_key(|view| view.node.manager.is_none());
    Ok(views.iter().filter(|view| view.node.state == NodeState::Ready).take(MAX_NODES).map(|view| view.node.id).collect())
}

/// Returns the load of a node and the connection to it. `None` if the node does not answer.
async fn ask(app: ApiState, node: NodeId, connection: Option<RemoteApi>) -> Option<(NodeId, NodeLoad, Option<RemoteApi>)> {
    let asking = async {
        if app.cluster.info().await.node_id == Some(node) {
            return Handled::Ok((app.containers.load_now().await?.into(), None));
        }
        let mut connection = match connection {
            Some(connection) => connection,
            None => RemoteApi::new(app.cluster.network_tunnel(&node.to_string()).await?).await?,
        };
        let answer = connection.call(Method::GET, "/skep/v1/load/now", &Value::Null).await?;
        let load = serde_json::from_value(answer).map_err(|e| ApiError::invalid(format!("read the load: {e}")))?;
        Ok((load, Some(connection)))
    };
    match tokio::time::timeout(TIMEOUT, asking).await {
        Ok(Ok((load, connection))) => Some((node, load, connection)),
        Ok(Err(e)) => {
            tracing::debug!(%node, error = %e.0, "load for web pages: the node sent no figures");
            None
        }
        Err(_) => None,
    }
}

/// Returns the line for pages. It always contains all figures.
fn line(loads: &BTreeMap<NodeId, NodeLoad>) -> Bytes {
    let usage = |(cores, memory): LoadUsage| json!([(cores * 1e3).round() / 1e3, memory]);
    let nodes: serde_json::Map<String, Value> = loads.iter().map(|(id, load)| (id.to_string(), usage(load.node))).collect();
    // A node also reports containers that belong to no task.
    let tasks = loads.values().flat_map(|load| &load.tasks).filter(|(id, _)| id.parse::<TaskId>().is_ok());
    let tasks: serde_json::Map<String, Value> = tasks.map(|(id, load)| (id.clone(), usage(*load))).collect();
    let text = format!("{}\n", json!({"Load": {"Tasks": tasks, "Nodes": nodes}}));
    if text.len() > MAX_LINE {
        // More than 20,000 tasks. The map of the nodes is still useful.
        return format!("{}\n", json!({"Load": {"Nodes": nodes}})).into();
    }
    text.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_contains_tasks_but_no_other_containers() {
        let task = TaskId(7).to_string();
        let answer = json!({"Tasks": {&task: [0.12345, 5], ("f".repeat(64)): [1.0, 6]}, "Node": [2.5, 9]});
        let load: NodeLoad = serde_json::from_value(answer).expect("a node's load");
        let shown: Value = serde_json::from_slice(&line(&[(NodeId(1), load)].into())).expect("JSON");
        assert_eq!(shown, json!({"Load": {"Tasks": {task: [0.123, 5]}, "Nodes": {(NodeId(1).to_string()): [2.5, 9]}}}));
    }
}

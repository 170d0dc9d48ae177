//! `/skep/v1/load…`: CPU and memory of tasks and nodes. Each node records its own figures; managers fetch them on request.

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::State;
use axum::http::Method;
use axum::response::IntoResponse;
use futures_util::future::join_all;
use serde::Deserialize;
use serde_json::{Value, json};
use skep_types::NodeId;
use skep_types::control::ControlRequest;
use skep_types::usage::{Load, LoadFilter, LoadHistory};

use super::watch_load::MAX_NODES;
use super::why;
use crate::ApiState;
use crate::error::{ApiError, Handled};
use crate::query::QueryFields;
use crate::swarm::remote::RemoteApi;
use crate::swarm::{nodes, tasks};

/// Max series in a response. The others are added up, because a chart with more lines is unreadable.
const MAX_SERIES: usize = 20;
/// Number of latest values that decide which series are shown separately.
const RECENT: usize = 30;

/// Returns the CPU usage in cores with four decimal places.
fn cores(load: Load) -> f64 {
    (f64::from(load.cores) * 1e4).round() / 1e4
}

/// Returns the current load of this host and its containers.
///
/// - Response: `{Tasks: {ID: [cores, bytes]}, Node: [cores, bytes]}`
pub(crate) async fn now(State(app): State<ApiState>) -> Handled {
    let load = app.containers.load_now().await?;
    let shown = |load: Load| json!([cores(load), load.memory]);
    let tasks: serde_json::Map<String, Value> = load.containers.into_iter().map(|(id, load)| (id, shown(load))).collect();
    Ok(Json(json!({"Tasks": tasks, "Node": shown(load.host)})).into_response())
}

#[derive(Deserialize)]
pub(crate) struct LoadQuery {
    /// ID of a task, or of a container of this host.
    task: Option<String>,
    /// ID of a service. The response has a series for each of its tasks.
    service: Option<String>,
    /// ID of a node.
    node: Option<String>,
}

fn shown(history: &LoadHistory) -> Value {
    let series = history.series.iter().map(|s| {
        json!({
            "ID": s.id, "Name": s.name, "Cpu": s.values.iter().map(|v| v.map(cores)).collect::<Vec<_>>(),
            "Memory": s.values.iter().map(|v| v.map(|v| v.memory)).collect::<Vec<_>>(),
        })
    });
    json!({"Step": history.step, "Start": history.start, "Series": series.collect::<Vec<_>>()})
}

/// Returns the load that this host has recorded. Without `task` and `service`, it is that of the host itself. `node` has no
/// effect.
///
/// - Response: `{Step, Start, Series: [{ID, Name, Cpu, Memory}]}`, as for `load`
pub(crate) async fn recorded(State(app): State<ApiState>, QueryFields(query): QueryFields<LoadQuery>) -> Handled {
    let filter = match (query.task, query.service) {
        (Some(task), _) => LoadFilter::Task(task),
        (None, Some(service)) => LoadFilter::Service(service),
        (None, None) => LoadFilter::Host,
    };
    Ok(Json(shown(&app.containers.load_history(&filter).await)).into_response())
}

/// Fetches recorded figures from a node.
async fn fetch(app: &ApiState, node: NodeId, filter: &LoadFilter) -> Handled<Value> {
    if app.cluster.info().await.node_id == Some(node) {
        return Ok(shown(&app.containers.load_history(filter).await));
    }
    let query = match filter {
        LoadFilter::Host => String::new(),
        LoadFilter::Task(id) => format!("?task={id}"),
        LoadFilter::Service(id) => format!("?service={id}"),
    };
    let mut remote = RemoteApi::new(app.cluster.network_tunnel(&node.to_string()).await?).await?;
    remote.call(Method::GET, &format!("/skep/v1/load/recorded{query}"), &Value::Null).await
}

/// The figures that a request asks for, and where they are.
struct LoadSelection {
    filter: LoadFilter,
    nodes: BTreeSet<NodeId>,
    /// Name of the node if its own figures are requested.
    node_name: String,
}

impl LoadSelection {
    async fn of(app: &ApiState, query: LoadQuery) -> Handled<Self> {
        let (filter, nodes, node_name) = match (query.task, query.service, query.node) {
            (Some(target), None, None) => {
                let (_, task) = why::find(app, &target).await?;
                let is_service = || ApiError::invalid(format!("{target} is a service: use service={target}"));
                let task = task.ok_or_else(is_service)?.task;
                (LoadFilter::Task(task.id.to_string()), task.node.into_iter().collect(), String::new())
            }
            (None, Some(target), None) => {
                let (service, _) = why::find(app, &target).await?;
                let id = service.ok_or_else(|| ApiError::invalid(format!("{target} is not a service")))?.id;
                let nodes: BTreeSet<_> = tasks::of_service(app, id).await?.iter().filter_map(|v| v.task.node).collect();
                if nodes.len() > MAX_NODES {
                    let text = format!(
                        "load of service {target}: it has tasks on more than {MAX_NODES} nodes: choose a task or a node"
                    );
                    return Err(ApiError::invalid(text));
                }
                (LoadFilter::Service(id.to_string()), nodes, String::new())
            }
            (None, None, Some(target)) => {
                let target = nodes::own(app, target).await;
                let found = nodes::fetch(app, ControlRequest::GetNode { target }).await?;
                let name = found.first().map(|v| v.node.description.hostname.clone()).unwrap_or_default();
                (LoadFilter::Host, found.iter().map(|v| v.node.id).collect(), name)
            }
            _ => return Err(ApiError::invalid("give one of task=ID, service=ID and node=ID")),
        };
        Ok(Self { filter, nodes, node_name })
    }
}

/// Returns the load of the last 24 hours of a task, a service or a node. Give exactly one parameter.
///
/// - Response: `{Step, Start, Series: [{ID, Name, Cpu, Memory}]}`. The arrays `Cpu` (cores) and `Memory` (bytes) have a value
///   or null every `Step` seconds from `Start`, in seconds since 1970. Beyond [`MAX_SERIES`] series, the last one is the sum of
///   the remaining ones
pub(crate) async fn history(State(app): State<ApiState>, QueryFields(query): QueryFields<LoadQuery>) -> Handled {
    if let LoadQuery { task: Some(id), service: None, node: None } = &query {
        let own = app.containers.load_history(&LoadFilter::Task(id.clone())).await;
        // A container of this host, which may not be part of a swarm.
        if !own.series.is_empty() {
            return Ok(Json(shown(&own)).into_response());
        }
    }
    let LoadSelection { filter, nodes, node_name } = LoadSelection::of(&app, query).await?;
    let results = join_all(nodes.iter().map(|node| fetch(&app, *node, &filter))).await;
    let (parts, mut errors): (Vec<_>, Vec<_>) = results.into_iter().partition(Result::is_ok);
    let parts: Vec<Value> = parts.into_iter().flatten().collect();
    // A chart without the tasks of a lost node is better than none.
    if let (true, Some(Err(e))) = (parts.is_empty(), errors.pop()) {
        return Err(e);
    }
    let mut merged = merge(&parts);
    if let (LoadFilter::Host, Some(node), Some(series)) = (&filter, nodes.first(), merged["Series"].get_mut(0)) {
        series["ID"] = json!(node);
        series["Name"] = json!(node_name);
    }
    Ok(Json(merged).into_response())
}

/// A series of the merged response, with as many values as the others.
struct MergedSeries {
    id: Value,
    name: Value,
    cpu: Vec<Option<f64>>,
    memory: Vec<Option<f64>>,
}

impl MergedSeries {
    fn recent(&self) -> f64 {
        self.cpu.iter().rev().take(RECENT).flatten().sum()
    }

    fn add(&mut self, other: &Self) {
        for (own, other) in [(&mut self.cpu, &other.cpu), (&mut self.memory, &other.memory)] {
            for (own, other) in own.iter_mut().zip(other) {
                if let Some(other) = other {
                    *own = Some(own.unwrap_or(0.0) + other);
                }
            }
        }
    }

    fn json(&self) -> Value {
        let bytes: Vec<Option<u64>> = self.memory.iter().map(|v| v.map(|v| v as u64)).collect();
        json!({"ID": self.id, "Name": self.name, "Cpu": self.cpu, "Memory": bytes})
    }
}

/// Adds up series with the same name: those of a task and of the tasks that it has replaced. A service whose tasks fail
/// repeatedly would otherwise have a series for each of them.
fn by_name(lines: Vec<MergedSeries>) -> Vec<MergedSeries> {
    let mut found: Vec<MergedSeries> = Vec::new();
    for line in lines {
        match found.iter_mut().find(|other| other.name == line.name) {
            Some(other) => other.add(&line),
            None => found.push(line),
        }
    }
    found
}

/// Merges the figures of several nodes. Figures with a different interval come from another release and are left out.
fn merge(parts: &[Value]) -> Value {
    let number = |part: &Value, key: &str| part[key].as_u64().unwrap_or(0);
    let step = parts.iter().map(|part| number(part, "Step")).max().unwrap_or(0).max(1);
    let parts: Vec<&Value> = parts.iter().filter(|part| number(part, "Step") == step).collect();
    let series = |part: &&Value| part["Series"].as_array().cloned().unwrap_or_default();
    let filled = || parts.iter().filter(|part| !series(part).is_empty());
    let start = filled().map(|part| number(part, "Start")).min().unwrap_or(0);
    let length = |part: &&Value| series(part).iter().filter_map(|s| s["Cpu"].as_array().map(Vec::len)).max().unwrap_or(0);
    let end = filled().map(|part| number(part, "Start") + length(part) as u64 * step).max().unwrap_or(start);
    let count = usize::try_from((end - start) / step).unwrap_or(0);
    let mut lines = Vec::new();
    for part in filled() {
        let skipped = usize::try_from((number(part, "Start") - start) / step).unwrap_or(0);
        for one in series(part) {
            let values = |key: &str| {
                let own = one[key].as_array().into_iter().flatten().map(Value::as_f64);
                std::iter::repeat_n(None, skipped).chain(own).chain(std::iter::repeat(None)).take(count).collect()
            };
            lines.push(MergedSeries {
                id: one["ID"].clone(),
                name: one["Name"].clone(),
                cpu: values("Cpu"),
                memory: values("Memory"),
            });
        }
    }
    // The ID of a series is that of the task with the highest recent load, which is the current task.
    lines.sort_by(|a, b| b.recent().total_cmp(&a.recent()));
    let mut lines = by_name(lines);
    lines.sort_by(|a, b| b.recent().total_cmp(&a.recent()));
    if lines.len() > MAX_SERIES {
        let others = lines.split_off(MAX_SERIES - 1);
        let mut sum = MergedSeries {
            id: json!(""),
            name: json!(format!("{} others", others.len())),
            cpu: vec![None; count],
            memory: vec![None; count],
        };
        others.iter().for_each(|other| sum.add(other));
        lines.push(sum);
    }
    json!({"Step": step, "Start": start, "Series": lines.iter().map(MergedSeries::json).collect::<Vec<_>>()})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_of_nodes_are_aligned() {
        let part = |start, id, cpu: Value| json!({"Step": 60, "Start": start, "Series": [{"ID": id, "Name": id, "Cpu": cpu, "Memory": [5, 6]}]});
        let empty = json!({"Step": 60, "Start": 0, "Series": []});
        let merged = merge(&[part(120, "a", json!([0.1, null])), part(180, "b", json!([0.5, 0.5])), empty]);
        assert_eq!((&merged["Start"], &merged["Step"]), (&json!(120), &json!(60)));
        assert_eq!(merged["Series"][0], json!({"ID": "b", "Name": "b", "Cpu": [null, 0.5, 0.5], "Memory": [null, 5, 6]}));
        assert_eq!(merged["Series"][1]["Cpu"], json!([0.1, null, null]));
    }

    #[test]
    fn task_and_those_that_it_has_replaced_are_one_series() {
        let one =
            |id: usize, cpu: Value| json!({"ID": id.to_string(), "Name": "web.1", "Cpu": cpu, "Memory": [null, null, id]});
        let series = [one(1, json!([0.1, null, null])), one(2, json!([null, 0.2, null])), one(3, json!([null, 0.1, 0.3]))];
        let merged = merge(&[json!({"Step": 60, "Start": 60, "Series": series})]);
        assert_eq!(merged["Series"].as_array().map(Vec::len), Some(1));
        assert_eq!((&merged["Series"][0]["ID"], &merged["Series"][0]["Cpu"][2]), (&json!("3"), &json!(0.3)));
        assert_eq!(merged["Series"][0]["Cpu"][0], json!(0.1));
    }

    #[test]
    fn small_series_are_added_up() {
        let one = |i: usize| json!({"ID": i.to_string(), "Name": i.to_string(), "Cpu": [i as f64], "Memory": [1]});
        let part = json!({"Step": 60, "Start": 60, "Series": (1..=MAX_SERIES + 2).map(one).collect::<Vec<_>>()});
        let merged = merge(&[part]);
        let series = merged["Series"].as_array().expect("series");
        assert_eq!(series.len(), MAX_SERIES);
        assert_eq!(series[MAX_SERIES - 1], json!({"ID": "", "Name": "3 others", "Cpu": [6.0], "Memory": [3]}));
    }
}

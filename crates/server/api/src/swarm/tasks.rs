//! `/tasks/…`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use serde::Deserialize;
use serde_json::{Value, json};
use skep_types::control::{Code, ControlRequest, ControlResponse, TaskSelection, TaskSubset, TaskView};
use skep_types::object::{Network, NodeState, OverlaySubnet, Service, TaskState};
use skep_types::{NetworkId, NodeId, ServiceId};

use super::cluster::unexpected;
use super::paging::PageQuery;
use super::spec_write;
use crate::error::{ApiError, Handled};
use crate::filters::Filters;
use crate::query::QueryFields;
use crate::{ApiState, body};

const FILTERS: [&str; 8] = ["desired-state", "id", "label", "name", "node", "service", "_up-to-date", "runtime"];

/// Min number of tasks that are read at once for a page. Filters may leave few of them.
const MIN_BATCH: usize = 10_000;

/// Task states that the filter `desired-state` accepts.
const STATES: [TaskState; 14] = [
    TaskState::New,
    TaskState::Pending,
    TaskState::Assigned,
    TaskState::Accepted,
    TaskState::Preparing,
    TaskState::Ready,
    TaskState::Starting,
    TaskState::Running,
    TaskState::Complete,
    TaskState::Shutdown,
    TaskState::Failed,
    TaskState::Rejected,
    TaskState::Remove,
    TaskState::Orphaned,
];

pub(crate) fn shown(view: &TaskView, networks: &BTreeMap<NetworkId, Arc<Network>>) -> Value {
    let t = &view.task;
    let mut status = json!({
        "Timestamp": t.status.timestamp.rfc3339(), "State": t.status.state.as_str(), "Message": t.status.message,
        "PortStatus": {},
    });
    if let Some(err) = t.status.err.as_ref().or(t.given_up.as_ref()) {
        status["Err"] = json!(crate::error::for_client(err));
    }
    // As in Docker, a task shows its container when it is about to run. Otherwise, clients would use it too early.
    if let Some(c) = t.status.container.as_ref().filter(|_| t.status.state >= TaskState::Starting) {
        status["ContainerStatus"] = json!({"ContainerID": c.id, "PID": c.pid, "ExitCode": c.exit_code});
    }
    if !t.status.ports.is_empty() {
        status["PortStatus"] = json!({"Ports": t.status.ports.iter().map(spec_write::port).collect::<Vec<_>>()});
    }
    let mut out = json!({
        "ID": t.id, "Version": {"Index": t.meta.version.0}, "CreatedAt": t.meta.created_at.rfc3339(),
        "UpdatedAt": t.meta.updated_at.rfc3339(), "Labels": {}, "ServiceID": t.service, "DesiredState": t.desired.as_str(),
    });
    out["Spec"] = view.spec.as_ref().map_or(json!({}), |s| spec_write::task(s, false));
    out["Status"] = status;
    if let Some(wait) = t.status.waits_for() {
        out["WaitsFor"] = json!(wait);
    }
    if t.slot != 0 {
        out["Slot"] = json!(t.slot);
    }
    if let Some(node) = t.node {
        out["NodeID"] = json!(node);
    }
    if let Some(iteration) = t.iteration {
        out["JobIteration"] = json!({"Index": iteration});
    }
    // Docker has no such field. Its clients ignore it.
    if let Some((node, since)) = t.left_files() {
        out["LeftVolumes"] = json!({"NodeID": node, "Since": since.rfc3339()});
    }
    if t.volumes.is_some() && t.node.is_none() {
        out["VolumeRemedies"] = t.remedies().iter().map(crate::own::swarm_volumes::remedy).collect();
    }
    if !t.generic.is_empty() {
        out["GenericResources"] = spec_write::generic(&t.generic);
    }
    let attachments: Vec<Value> = t
        .networks
        .iter()
        .filter_map(|a| {
            let n = networks.get(&a.network)?;
            let config = |s: OverlaySubnet<'_>| json!({"Subnet": s.net.to_string(), "Gateway": s.gateway.to_string()});
            let mut configs: Vec<Value> = n.subnets().map(config).collect();
            configs.extend(n.v6.map(|v6| json!({"Subnet": v6.subnet.to_string(), "Gateway": v6.gateway.to_string()})));
            let mut spec = json!({
                "Name": n.spec.name, "Labels": n.spec.labels, "DriverConfiguration": {}, "Ingress": n.spec.ingress, "Scope": "swarm",
            });
            if n.v6.is_some() {
                spec["IPv6Enabled"] = true.into();
            }
            Some(json!({
                "Network": {
                    "ID": n.id, "Version": {"Index": n.meta.version.0}, "CreatedAt": n.meta.created_at.rfc3339(),
                    "UpdatedAt": n.meta.updated_at.rfc3339(),
                    "Spec": spec,
                    "DriverState": {"Name": "overlay"},
                    "IPAMOptions": {"Driver": {"Name": "default"}, "Configs": configs},
                },
                "Addresses": n.with_v6(a.addr).iter().map(ToString::to_string).collect::<Vec<_>>(),
            }))
        })
        .collect();
    if !attachments.is_empty() {
        out["NetworksAttachments"] = Value::Array(attachments);
    }
    out
}

/// Shows the tasks that the managers have given up on a lost node as orphaned. Their last report was `running`, and clients would count
/// them together with their replacements.
pub(crate) async fn with_orphans(app: &ApiState, mut tasks: Vec<TaskView>) -> Handled<Vec<TaskView>> {
    let is_left = |view: &TaskView| view.task.status.state == TaskState::Running && !view.task.is_desired();
    if !tasks.iter().any(is_left) {
        return Ok(tasks);
    }
    let nodes = match app.cluster.call(ControlRequest::ListNodes).await? {
        ControlResponse::Nodes(nodes) => nodes,
        other => return Err(unexpected(&other)),
    };
    let down: BTreeSet<NodeId> =
        nodes.iter().filter(|view| view.node.state == NodeState::Down).map(|view| view.node.id).collect();
    for view in tasks.iter_mut().filter(|view| is_left(view) && view.task.node.is_some_and(|node| down.contains(&node))) {
        let status = &mut Arc::make_mut(&mut view.task).status;
        status.state = TaskState::Orphaned;
        status.message = "node is down".into();
    }
    Ok(tasks)
}

async fn networks(app: &ApiState) -> Handled<BTreeMap<NetworkId, Arc<Network>>> {
    match app.cluster.call(ControlRequest::ListNetworks).await? {
        ControlResponse::Networks(list) => Ok(list.into_iter().map(|n| (n.id, n)).collect()),
        other => Err(unexpected(&other)),
    }
}

async fn services(app: &ApiState) -> Handled<BTreeMap<ServiceId, Arc<Service>>> {
    match app.cluster.call(ControlRequest::ListServices).await? {
        ControlResponse::Services(list) => Ok(list.into_iter().map(|s| (s.id, s)).collect()),
        other => Err(unexpected(&other)),
    }
}

#[derive(Deserialize)]
pub(crate) struct ListQuery {
    /// An extension of Skep: includes the containers of the swarm socket.
    all: Option<String>,
    /// An extension of Skep: the name of a [`TaskSubset`].
    only: Option<String>,
    filters: Option<String>,
}

fn subset(name: &str) -> Handled<TaskSubset> {
    match name {
        "troubled" => Ok(TaskSubset::Troubled),
        "exclusive" => Ok(TaskSubset::Exclusive),
        "removed" => Ok(TaskSubset::Removed),
        _ => Err(ApiError::invalid(format!("invalid only {name:?}: must be troubled, exclusive or removed"))),
    }
}

pub(crate) async fn list(
    State(app): State<ApiState>,
    QueryFields(query): QueryFields<ListQuery>,
    QueryFields(page): QueryFields<PageQuery>,
) -> Handled {
    let (after, limit) = (page.after()?, page.limit()?);
    let filters = Filters::parse(query.filters.as_deref(), &FILTERS)?;
    filters.check("desired-state", &STATES.map(TaskState::as_str))?;
    let only = query.only.as_deref().map(subset).transpose()?;
    let batch = limit.max(MIN_BATCH);
    let services = named_services(&app, &filters).await?;
    let nodes = named_nodes(&app, &filters).await?;
    let shows_hidden = crate::query::truth(query.all.as_ref()) || !services.is_empty();
    let mut selection = TaskSelection { services, nodes, only, after, limit: Some(batch) };
    if selection.services.is_empty() && filters.contains("label") {
        // The tasks of a stack are found through its services.
        let labelled =
            self::services(&app).await?.into_values().filter(|service| filters.labels("label", &service.spec.labels));
        selection.services.extend(labelled.map(|service| service.id));
        if selection.services.is_empty() {
            return Ok(body::rows(std::iter::empty()));
        }
    }
    let mut tasks = Vec::new();
    while tasks.len() < limit {
        let mut found = fetch(&app, ControlRequest::SelectTasks(selection.clone())).await?;
        let is_last = found.len() < batch;
        selection.after = found.last().map(|view| view.task.id);
        found.retain(|view| shows_hidden || !view.task.is_container());
        tasks.extend(filtered(&app, found, &filters).await?);
        if is_last {
            break;
        }
    }
    tasks.truncate(limit);
    let tasks = with_orphans(&app, tasks).await?;
    let networks = networks(&app).await?;
    Ok(body::many_rows(tasks, move |view| shown(view, &networks)))
}

pub(crate) async fn fetch(app: &ApiState, request: ControlRequest) -> Handled<Vec<TaskView>> {
    match app.cluster.call(request).await? {
        ControlResponse::Tasks(tasks) => Ok(tasks),
        other => Err(unexpected(&other)),
    }
}

/// Returns the tasks of one service.
pub(crate) async fn of_service(app: &ApiState, id: ServiceId) -> Handled<Vec<TaskView>> {
    fetch(app, ControlRequest::SelectTasks(TaskSelection { services: [id].into(), ..TaskSelection::default() })).await
}

/// Applies all filters but `service` and `node`.
async fn filtered(app: &ApiState, tasks: Vec<TaskView>, filters: &Filters) -> Handled<Vec<TaskView>> {
    let services = services(app).await?;
    let none = BTreeMap::new();
    let up_to_date = filters.flag("_up-to-date")?;
    let matches = |v: &TaskView| {
        let t = &v.task;
        filters.any("id", |f| t.id.to_string().starts_with(f))
            && filters.any("name", |f| t.container_name().starts_with(f))
            && filters.any("desired-state", |f| t.desired.as_str().eq_ignore_ascii_case(f))
            && filters.any("runtime", |f| f == "container")
            && filters.labels("label", services.get(&t.service).map_or(&none, |s| &s.spec.labels))
            && up_to_date.is_none_or(|fresh| services.get(&t.service).is_some_and(|s| is_fresh(s, v) == fresh))
    };
    Ok(tasks.into_iter().filter(matches).collect())
}

/// True if a task runs its service's current spec or an equivalent one. For a job, it must also belong to the current
/// iteration.
fn is_fresh(s: &Service, view: &TaskView) -> bool {
    let t = &view.task;
    (s.revision == t.revision || view.left_alone) && s.iteration() == t.iteration
}

/// Returns the services that the filter selects by full ID, exact name or unique ID prefix.
async fn named_services(app: &ApiState, filters: &Filters) -> Handled<BTreeSet<ServiceId>> {
    let mut out = BTreeSet::new();
    for target in filters.values("service").map(str::to_owned) {
        match app.cluster.call(ControlRequest::GetService { target }).await? {
            ControlResponse::Services(found) => out.extend(found.iter().map(|s| s.id)),
            other => return Err(unexpected(&other)),
        }
    }
    Ok(out)
}

/// Returns the nodes that the filter selects. `self` is this node.
async fn named_nodes(app: &ApiState, filters: &Filters) -> Handled<BTreeSet<NodeId>> {
    let mut out = BTreeSet::new();
    for target in filters.values("node").map(str::to_owned) {
        let target = super::nodes::own(app, target).await;
        match app.cluster.call(ControlRequest::GetNode { target }).await? {
            ControlResponse::Nodes(found) => out.extend(found.iter().map(|v| v.node.id)),
            other => return Err(unexpected(&other)),
        }
    }
    Ok(out)
}

pub(crate) async fn inspect(State(app): State<ApiState>, Path(target): Path<String>) -> Handled {
    let missing = ApiError::new(Code::NotFound, format!("task {target} not found"));
    match app.cluster.call(ControlRequest::GetTask { target }).await? {
        ControlResponse::Tasks(tasks) => {
            let tasks = with_orphans(&app, tasks).await?;
            let networks = networks(&app).await?;
            tasks.first().map(|t| Json(shown(t, &networks)).into_response()).ok_or(missing)
        }
        other => Err(unexpected(&other)),
    }
}

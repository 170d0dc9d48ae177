//! `/skep/v1/why/{service or task}`: the explanation of `skep why` for the web page.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Path, State};
use serde_json::{Value, json};
use skep_explain::{Names, Swarm};
use skep_types::clock;
use skep_types::control::{Code, ControlRequest, ControlResponse, TaskSelection, TaskSubset, TaskView};
use skep_types::object::{Service, TaskState};

use crate::error::{ApiError, Handled};
use crate::swarm::cluster::unexpected;
use crate::swarm::{nodes, services, standby_json, tasks};
use crate::{ApiState, body};

/// Returns the service or task that `target` identifies. A task comes with its service unless that has been removed.
pub(crate) async fn find(app: &ApiState, target: &str) -> Handled<(Option<Arc<Service>>, Option<TaskView>)> {
    let service = match app.cluster.call(ControlRequest::GetService { target: target.to_owned() }).await {
        Ok(ControlResponse::Services(found)) => found.into_iter().next(),
        Ok(other) => return Err(unexpected(&other)),
        Err(e) if e.code == Code::NotFound => None,
        Err(e) => return Err(e.into()),
    };
    if service.is_some() {
        return Ok((service, None));
    }
    let missing = || ApiError::new(Code::NotFound, format!("no such task or service: {target}"));
    let task = match app.cluster.call(ControlRequest::GetTask { target: target.to_owned() }).await {
        Ok(ControlResponse::Tasks(found)) => found.into_iter().next().ok_or_else(missing)?,
        Ok(other) => return Err(unexpected(&other)),
        Err(e) if e.code == Code::NotFound => return Err(missing()),
        Err(e) => return Err(e.into()),
    };
    let service = services::fetch(app, ControlRequest::GetService { target: task.task.service.to_string() }).await;
    Ok((service.ok().and_then(|found| found.into_iter().next()), Some(task)))
}

/// Returns the tasks of a service together with those that may occupy the nodes for which it waits.
async fn occupants(app: &ApiState, own: &[TaskView]) -> Handled<Vec<TaskView>> {
    let waiting = own.iter().find(|view| view.task.is_desired() && view.task.status.state == TaskState::Pending);
    let Some(service) = waiting.map(|view| view.task.service) else { return Ok(Vec::new()) };
    let only = Some(TaskSubset::Exclusive);
    let mut all = tasks::fetch(app, ControlRequest::SelectTasks(TaskSelection { only, ..TaskSelection::default() })).await?;
    all.retain(|view| view.task.service != service);
    all.extend(tasks::of_service(app, service).await?);
    Ok(all)
}

/// Explains why a service or task does not run, as `skep why` does.
///
/// - Response: `{Lines, Errors: [{Time, Task, Node, State, Error, Count}]}`: the explanation as an array of strings, and
///   earlier errors
pub(crate) async fn why(State(app): State<ApiState>, Path(target): Path<String>) -> Handled {
    let (service, task) = find(&app, &target).await?;
    let own = match (&task, &service) {
        (None, Some(service)) => tasks::of_service(&app, service.id).await?,
        _ => task.iter().cloned().collect(),
    };
    let nodes = nodes::fetch(&app, ControlRequest::ListNodes).await?;
    let others = occupants(&app, &own).await?;
    let shown_service = match &service {
        Some(service) => standby_json::with_volumes(&app, service, |service| services::shown(service, &[], true)).await?,
        None => json!({}),
    };
    let explain = move || {
        let shown = |all: &[TaskView]| all.iter().map(|view| tasks::shown(view, &BTreeMap::new())).collect::<Vec<_>>();
        let nodes: Vec<Value> = nodes.iter().map(nodes::with_status).collect();
        let known = own.iter().chain(&others).map(|v| (v.task.service.to_string(), v.task.service_name.to_string()));
        let known = known.chain(service.iter().map(|s| (s.id.to_string(), s.spec.name.clone())));
        let names = Names::new(known, &nodes);
        let swarm = Swarm { nodes: &nodes, tasks: &shown(&others) };
        let now = clock::now().0.into();
        match shown(&own).as_slice() {
            [task_json] if task.is_some() => skep_explain::task(task_json, &shown_service, swarm, &names, now).json(),
            own => skep_explain::service(&shown_service, own, swarm, &names, now).json(),
        }
    };
    body::computed(explain).await
}

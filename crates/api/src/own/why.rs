//! `/skep/v1/why/{service or task}`: the explanation of `skep why` for the web page.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use serde_json::{Value, json};
use skep_explain::{Names, Swarm, needs_all_tasks};
use skep_types::clock;
use skep_types::control::{Code, ControlRequest, ControlResponse, TaskView};
use skep_types::object::Service;

use crate::ApiState;
use crate::error::{ApiError, Handled};
use crate::swarm::cluster::unexpected;
use crate::swarm::{nodes, services, tasks};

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

pub(crate) async fn why(State(app): State<ApiState>, Path(target): Path<String>) -> Handled {
    let (service, task) = find(&app, &target).await?;
    let shown = |view: &TaskView| tasks::shown(view, &BTreeMap::new());
    let mut all = match (&task, &service) {
        (None, Some(service)) => tasks::of_service(&app, service.id).await?,
        _ => task.iter().cloned().collect(),
    };
    let own: Vec<Value> = all.iter().map(shown).collect();
    let nodes: Vec<Value> = nodes::fetch(&app, ControlRequest::ListNodes).await?.iter().map(nodes::shown).collect();
    // Other tasks matter only if the nodes have no room for a task.
    let mut others = Vec::new();
    if needs_all_tasks(&own) {
        all = services::all_tasks(&app).await?;
        others.extend(all.iter().map(shown));
    }
    let known = all.iter().map(|v| (v.task.service.to_string(), v.task.service_name.to_string()));
    let known = known.chain(service.iter().map(|s| (s.id.to_string(), s.spec.name.clone())));
    let names = Names::new(known, &nodes);
    let swarm = Swarm { nodes: &nodes, tasks: &others };
    let service = service.map_or_else(|| json!({}), |s| services::shown(&s, &[], true));
    let now = clock::now().0.into();
    let explanation = match own.as_slice() {
        [task_json] if task.is_some() => skep_explain::task(task_json, &service, swarm, &names, now),
        _ => skep_explain::service(&service, &own, swarm, &names, now),
    };
    Ok(Json(explanation.json()).into_response())
}

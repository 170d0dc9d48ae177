//! `/skep/v1/stacks/{name}/deploy` and `/rollback`: deploys that the managers carry out.

use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use serde::Deserialize;
use serde_json::Value;
use skep_explain::history::{Rollback, versions};
use skep_own_api::deploy::{DeployBody, DeployView, ServiceBody, StepView};
use skep_own_api::history::{RollbackBody, StartedRollback};
use skep_types::control::{ControlRequest, ControlResponse};
use skep_types::deploy::{Deploy, DeployOrder, DeployRequest, DeployStep, OrderedService, StepDependency};
use skep_types::history::STACK_LABEL;

use super::history;
use super::request::typed;
use crate::ApiState;
use crate::body::JsonBody;
use crate::error::{ApiError, Handled};
use crate::swarm::cluster::unexpected;
use crate::swarm::services;

/// Max services in a request. Each costs a call to the leader before the managers can check the size of the deploy.
const MAX_SERVICES: usize = 1000;
/// Max bytes of the key, which the managers store.
const MAX_KEY: usize = 100;

async fn call(app: &ApiState, stack: String, request: DeployRequest) -> Handled<Box<Deploy>> {
    match app.cluster.call(ControlRequest::Deploy { stack, request }).await? {
        ControlResponse::Deploy(deploy) => Ok(deploy),
        other => Err(unexpected(&other)),
    }
}

pub(crate) async fn inspect(State(app): State<ApiState>, Path(stack): Path<String>) -> Handled {
    Ok(Json(shown(&*call(&app, stack, DeployRequest::Get).await?)).into_response())
}

pub(crate) async fn cancel(State(app): State<ApiState>, Path(stack): Path<String>) -> Handled {
    Ok(Json(shown(&*call(&app, stack, DeployRequest::Cancel).await?)).into_response())
}

pub(crate) async fn create(State(app): State<ApiState>, Path(stack): Path<String>, body: JsonBody) -> Handled {
    let body = DeployBody::deserialize(body.value()).map_err(|e| ApiError::invalid(format!("deploy stack {stack}: {e}")))?;
    Ok(Json(start(&app, stack, body).await?).into_response())
}

pub(crate) async fn roll_back(State(app): State<ApiState>, Path(stack): Path<String>, body: JsonBody) -> Handled {
    let RollbackBody { deploy: target, prune: prunes } = typed(body)?;
    let versions = versions(&history::entries(&app, &stack).await?);
    let all = services::fetch(&app, ControlRequest::ListServices).await?;
    let own = all.iter().filter(|service| service.spec.labels.get(STACK_LABEL) == Some(&stack));
    let current: Vec<Value> = own.map(|service| services::shown(service, &[], false)).collect();
    let rollback = Rollback::plan(&stack, &versions, &current, &target, prunes).map_err(ApiError::invalid)?;
    let deploy = start(&app, stack, rollback.body).await?;
    Ok(Json(StartedRollback { number: rollback.number, warnings: [rollback.risks, rollback.warnings].concat(), deploy })
        .into_response())
}

async fn start(app: &ApiState, stack: String, body: DeployBody) -> Handled<DeployView> {
    if !(1..=MAX_SERVICES).contains(&(body.services.len() + body.remove.len())) || body.key.len() > MAX_KEY {
        let limits = format!("1 to {MAX_SERVICES} services, and a key of at most {MAX_KEY} bytes");
        return Err(ApiError::invalid(format!("deploy stack {stack}: the request must have {limits}")));
    }
    let mut order = DeployOrder { key: body.key, services: Vec::new(), removals: body.remove, replaces: body.replace };
    for service in body.services {
        order.services.push(read(app, service).await?);
    }
    let mut view = shown(&*call(app, stack, DeployRequest::Start(order.clone())).await?);
    for spec in order.services.iter().filter_map(|service| service.spec.as_ref()) {
        view.warnings.extend(services::warnings(app, spec, &spec.name).await.unwrap_or_default());
    }
    Ok(view)
}

async fn read(app: &ApiState, body: ServiceBody) -> Handled<OrderedService> {
    let dependencies =
        |names: Vec<String>, is_start_enough| names.into_iter().map(move |service| StepDependency { service, is_start_enough });
    let after = dependencies(body.after, false).chain(dependencies(body.after_start, true)).collect();
    let mut service = OrderedService { name: body.name, spec: None, after };
    if let Some(spec) = body.spec {
        service.spec.insert(services::read(app, spec.into()).await?).task.registry_auth = body.registry_auth;
    }
    Ok(service)
}

fn shown(deploy: &Deploy) -> DeployView {
    let step = |step: &DeployStep| StepView {
        service: step.service.clone(),
        change: step.change,
        is_job: step.is_job,
        after: step.after.iter().map(|other| other.service.clone()).collect(),
        state: step.state,
        error: step.error.clone(),
        task: step.task.map(|task| task.to_string()).unwrap_or_default(),
    };
    let cancelled = deploy.is_cancelled.then_some("the deploy was cancelled");
    let errors = cancelled.into_iter().chain(deploy.steps.iter().flat_map(|step| step.error.lines()));
    DeployView {
        id: deploy.record.started.0.to_string(),
        stack: deploy.stack.clone(),
        state: deploy.record.state,
        started_at: deploy.record.started.rfc3339(),
        ended_at: deploy.record.ended.map(|time| time.rfc3339()),
        errors: errors.map(skep_units::text::printable).collect(),
        steps: deploy.steps.iter().map(step).collect(),
        warnings: Vec::new(),
    }
}

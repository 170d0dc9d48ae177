//! `/skep/v1/stacks/{name}/deploy`: deploys that the managers carry out.

use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use serde::Deserialize;
use skep_own_api::deploy::{DeployBody, DeployView, ServiceBody, StepView};
use skep_types::control::{ControlRequest, ControlResponse};
use skep_types::deploy::{Deploy, DeployOrder, DeployRequest, DeployStep, OrderedService, StepDependency};
use skep_types::operation::Operation;

use crate::ApiState;
use crate::body::JsonBody;
use crate::error::{ApiError, Handled};
use crate::swarm::cluster::unexpected;
use crate::swarm::services;

/// Max services in a request. Each costs a call to the leader before the managers can check the size of the deploy.
pub(super) const MAX_SERVICES: usize = 1000;
/// Max bytes of the key, the author and the commit, which the managers store.
const MAX_KEY: usize = 100;

pub(super) async fn call(app: &ApiState, stack: String, request: DeployRequest) -> Handled<Box<Deploy>> {
    match app.cluster.call(ControlRequest::Deploy { stack, request }).await? {
        ControlResponse::Deploy(deploy) => Ok(deploy),
        other => Err(unexpected(&other)),
    }
}

/// Returns the latest deploy of a stack.
///
/// - Response: [`DeployView`]; 404 with the reason `no-deploy` if there is none
pub(crate) async fn inspect(State(app): State<ApiState>, Path(stack): Path<String>) -> Handled {
    Ok(Json(shown(&*call(&app, stack, DeployRequest::Get).await?)).into_response())
}

/// Takes back the deploy in progress.
///
/// - Response: [`DeployView`]
pub(crate) async fn cancel(State(app): State<ApiState>, Path(stack): Path<String>) -> Handled {
    Ok(Json(shown(&*call(&app, stack, DeployRequest::Cancel).await?)).into_response())
}

/// Starts a deploy of complete service specs, without a plan.
///
/// - Request: [`DeployBody`]
/// - Response: [`DeployView`]
pub(crate) async fn create(State(app): State<ApiState>, Path(stack): Path<String>, body: JsonBody) -> Handled {
    let body = DeployBody::deserialize(body.value()).map_err(|e| ApiError::invalid(format!("deploy stack {stack}: {e}")))?;
    if !(1..=MAX_SERVICES).contains(&(body.services.len() + body.remove.len())) {
        return Err(ApiError::invalid(format!("deploy stack {stack}: the request must have 1 to {MAX_SERVICES} services")));
    }
    let mut order = DeployOrder { key: body.key, removals: body.remove, replaces: body.replace, ..DeployOrder::default() };
    check_order(&stack, &order)?;
    for service in body.services {
        order.services.push(read(&app, service).await?);
    }
    Ok(Json(start(&app, stack, order).await?).into_response())
}

/// Checks the texts that a client has chosen for a deploy.
pub(super) fn check_order(stack: &str, order: &DeployOrder) -> Handled<()> {
    let texts = [&order.key, &order.origin.author, &order.origin.commit];
    if texts.iter().any(|text| text.len() > MAX_KEY || text.contains(char::is_control)) {
        let limit = format!("at most {MAX_KEY} bytes each, and no control characters");
        return Err(ApiError::invalid(format!("deploy stack {stack}: Key, Author and Commit must have {limit}")));
    }
    Ok(())
}

pub(super) async fn start(app: &ApiState, stack: String, order: DeployOrder) -> Handled<DeployView> {
    let mut view = shown(&*call(app, stack, DeployRequest::Start(order.clone())).await?);
    for spec in order.services.iter().filter_map(|service| service.spec.as_ref()) {
        view.warnings.extend(services::warnings(app, spec, &spec.name).await.unwrap_or_default());
    }
    Ok(view)
}

/// Returns the steps that a service waits for.
pub(super) fn dependencies(after: Vec<String>, after_start: Vec<String>) -> Vec<StepDependency> {
    let of =
        |names: Vec<String>, is_start_enough| names.into_iter().map(move |service| StepDependency { service, is_start_enough });
    of(after, false).chain(of(after_start, true)).collect()
}

async fn read(app: &ApiState, body: ServiceBody) -> Handled<OrderedService> {
    let mut service = OrderedService { name: body.name, spec: None, after: dependencies(body.after, body.after_start) };
    if let Some(spec) = body.spec {
        service.spec.insert(services::read(app, spec.into()).await?).task.registry_auth = body.registry_auth;
    }
    Ok(service)
}

pub(super) fn shown(deploy: &Deploy) -> DeployView {
    let step = |step: &DeployStep| StepView {
        service: step.service.clone(),
        change: step.change,
        is_job: step.is_job,
        after: step.after.iter().map(|other| other.service.clone()).collect(),
        state: step.state,
        error: step.error.clone(),
        task: step.task.map(|task| task.to_string()).unwrap_or_default(),
        has_written: step.has_written,
    };
    let cancelled = deploy.is_cancelled.then_some("the deploy was cancelled");
    let of_restore = match &deploy.operation {
        Some(Operation::Restore(restore)) => &restore.errors[..],
        _ => &[],
    };
    // Clients describe steps as services that start.
    let is_stopped = deploy.is_restoring() || matches!(deploy.operation, Some(Operation::Stop { .. }));
    let of_steps = deploy.steps.iter().flat_map(|step| step.error.lines());
    let errors = cancelled.into_iter().chain(of_steps).chain(of_restore.iter().map(String::as_str));
    DeployView {
        id: deploy.record.started.0.to_string(),
        stack: deploy.stack.clone(),
        state: deploy.record.state,
        started_at: deploy.record.started.rfc3339(),
        ended_at: deploy.record.ended.map(|time| time.rfc3339()),
        errors: errors.map(skep_units::text::printable).collect(),
        steps: if is_stopped { Vec::new() } else { deploy.steps.iter().map(step).collect() },
        notes: deploy.notes.iter().map(|note| skep_units::text::printable(note)).collect(),
        warnings: Vec::new(),
    }
}

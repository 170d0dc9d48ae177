//! `/skep/v1/stacks/{name}/deploy` and `/rollback`: deploys that the managers carry out. The bodies are in [`skep_explain::deploy`].

use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use serde::Deserialize;
use serde_json::{Value, json};
use skep_explain::deploy::{DeployBody, DeployView, ServiceBody};
use skep_explain::history::{Rollback, versions};
use skep_types::control::{ControlRequest, ControlResponse};
use skep_types::deploy::{Deploy, DeployOrder, DeployRequest, OrderedService, StepDependency};
use skep_types::history::STACK_LABEL;

use super::history;
use crate::ApiState;
use crate::body::JsonBody;
use crate::error::{ApiError, Handled};
use crate::schema::Schema;
use crate::swarm::cluster::unexpected;
use crate::swarm::services;

/// Max services in a request. Each costs a call to the leader before the managers can check the size of the deploy.
const MAX_SERVICES: usize = 1000;
/// Max bytes of the key, which the managers store.
const MAX_KEY: usize = 100;

static ROLLBACK: Schema = Schema { supported: "Deploy Prune", objects: &[], unsupported: "" };

async fn call(app: &ApiState, stack: String, request: DeployRequest) -> Handled<Box<Deploy>> {
    match app.cluster.call(ControlRequest::Deploy { stack, request }).await? {
        ControlResponse::Deploy(deploy) => Ok(deploy),
        other => Err(unexpected(&other)),
    }
}

pub(crate) async fn inspect(State(app): State<ApiState>, Path(stack): Path<String>) -> Handled {
    Ok(Json(DeployView::from(&*call(&app, stack, DeployRequest::Get).await?)).into_response())
}

pub(crate) async fn cancel(State(app): State<ApiState>, Path(stack): Path<String>) -> Handled {
    Ok(Json(DeployView::from(&*call(&app, stack, DeployRequest::Cancel).await?)).into_response())
}

pub(crate) async fn create(State(app): State<ApiState>, Path(stack): Path<String>, body: JsonBody) -> Handled {
    let body = DeployBody::deserialize(body.value()).map_err(|e| ApiError::invalid(format!("deploy stack {stack}: {e}")))?;
    Ok(Json(start(&app, stack, body).await?).into_response())
}

pub(crate) async fn roll_back(State(app): State<ApiState>, Path(stack): Path<String>, body: JsonBody) -> Handled {
    let mut fields = body.fields(&ROLLBACK)?;
    let (target, prunes): (String, bool) = (fields.get("Deploy")?, fields.get("Prune")?);
    let versions = versions(&history::entries(&app, &stack).await?);
    let all = services::fetch(&app, ControlRequest::ListServices).await?;
    let own = all.iter().filter(|service| service.spec.labels.get(STACK_LABEL) == Some(&stack));
    let current: Vec<Value> = own.map(|service| services::shown(service, &[], false)).collect();
    let rollback = Rollback::plan(&stack, &versions, &current, &target, prunes).map_err(ApiError::invalid)?;
    let deploy = start(&app, stack, rollback.body).await?;
    Ok(Json(json!({"Number": rollback.number, "Warnings": rollback.warnings, "Deploy": deploy})).into_response())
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
    let mut view = DeployView::from(&*call(app, stack, DeployRequest::Start(order.clone())).await?);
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

//! `/nodes/…`.

use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use serde::Deserialize;
use serde_json::{Value, json};
use skep_types::control::{Code, ControlRequest, ControlResponse, NodeView};
use skep_types::object::{NodeState, TlsInfo};
use skep_types::spec::{Availability, NodeSpec, Role};

use super::cluster::{unexpected, version};
use super::paging::PageQuery;
use super::spec_write;
use crate::ApiState;
use crate::body::{self, JsonBody};
use crate::error::{ApiError, Handled};
use crate::fields::JsonFields;
use crate::filters::Filters;
use crate::query::{QueryFields, truth};
use crate::schema::NODE_SPEC;

const FILTERS: [&str; 6] = ["id", "label", "node.label", "membership", "name", "role"];

/// Returns a node's spec.
pub(crate) fn spec_json(spec: &NodeSpec) -> Value {
    let mut out = json!({"Labels": spec.labels, "Role": spec.role_name(), "Availability": spec.availability.as_str()});
    if let Some(name) = &spec.name {
        out["Name"] = json!(name);
    }
    out
}

pub(crate) fn shown(view: &NodeView) -> Value {
    let n = &view.node;
    let plugin = |kind: &str, name: &str| json!({"Type": kind, "Name": name});
    let mut status = json!({"State": n.state.as_str(), "Addr": n.addr.map(|a| a.to_string()).unwrap_or_default()});
    if !n.message.is_empty() {
        status["Message"] = json!(n.message);
    }
    // An extension of Skep.
    if let Some(router) = n.underlay.seen_at.filter(|_addr| n.underlay.is_behind_router) {
        status["Router"] = json!(router);
    }
    let mut out = json!({
        "ID": n.id, "Version": {"Index": n.meta.version.0}, "CreatedAt": n.meta.created_at.rfc3339(),
        "UpdatedAt": n.meta.updated_at.rfc3339(), "Spec": spec_json(&n.spec),
        "Description": {
            "Hostname": n.description.hostname,
            "Platform": {"Architecture": n.description.architecture, "OS": n.description.os},
            "Resources": {"NanoCPUs": n.description.nano_cpus, "MemoryBytes": n.description.memory},
            "Engine": {
                "EngineVersion": n.description.engine_version, "Labels": n.description.engine_labels,
                "Plugins": n.description.plugins.iter().map(|(kind, name)| plugin(kind, name)).collect::<Vec<_>>(),
            },
            "TLSInfo": n.description.tls.as_ref().map_or_else(|| json!({}), tls_json),
        },
        "Status": status,
    });
    if !n.description.generic.is_empty() {
        out["Description"]["Resources"]["GenericResources"] = spec_write::generic(&n.description.generic);
    }
    if let (Some(manager), Some(health)) = (&n.manager, &view.health) {
        let reachability = if health.reachable { "reachable" } else { "unreachable" };
        out["ManagerStatus"] = json!({"Reachability": reachability, "Addr": manager.addr});
        if health.leader {
            out["ManagerStatus"]["Leader"] = json!(true);
        }
    }
    out
}

pub(crate) async fn fetch(app: &ApiState, request: ControlRequest) -> Handled<Vec<NodeView>> {
    match app.cluster.call(request).await? {
        ControlResponse::Nodes(nodes) => Ok(nodes),
        other => Err(unexpected(&other)),
    }
}

pub(crate) async fn own(app: &ApiState, target: String) -> String {
    if target != "self" {
        return target;
    }
    app.cluster.info().await.node_id.map_or(target, |id| id.to_string())
}

#[derive(Deserialize)]
pub(crate) struct ListQuery {
    filters: Option<String>,
    /// Adds sums over the tasks to each node. Docker has this parameter only for services.
    status: Option<String>,
    /// An extension of Skep: only nodes that are down.
    down: Option<String>,
}

/// Returns a node with the sums over its tasks.
fn with_status(view: &NodeView) -> Value {
    let mut out = shown(view);
    out["RunningTasks"] = view.tasks.running.into();
    out["Reserved"] = json!({"NanoCPUs": view.tasks.nano_cpus, "MemoryBytes": view.tasks.memory});
    out
}

pub(crate) async fn list(
    State(app): State<ApiState>,
    QueryFields(query): QueryFields<ListQuery>,
    QueryFields(page): QueryFields<PageQuery>,
) -> Handled {
    let (after, limit) = (page.after()?, page.limit()?);
    let filters = Filters::parse(query.filters.as_deref(), &FILTERS)?;
    filters.check("role", &["manager", "observer", "worker"])?;
    filters.check("membership", &["accepted", "pending"])?;
    let nodes = fetch(&app, ControlRequest::ListNodes).await?;
    let only_down = truth(query.down.as_ref());
    let matches = |v: &NodeView| {
        let n = &v.node;
        Some(n.id) > after
            && (!only_down || n.state == NodeState::Down)
            && filters.prefix("id", &n.id.to_string())
            && filters.prefix("name", &n.description.hostname)
            && filters.any("role", |f| n.role_name().eq_ignore_ascii_case(f))
            && filters.any("membership", |f| f.eq_ignore_ascii_case("accepted"))
            && filters.labels("label", &n.description.engine_labels)
            && filters.labels("node.label", &n.spec.labels)
    };
    let row = if truth(query.status.as_ref()) { with_status } else { shown };
    Ok(body::many_rows(nodes.into_iter().filter(matches).take(limit).collect(), row))
}

pub(crate) async fn inspect(State(app): State<ApiState>, Path(target): Path<String>) -> Handled {
    let target = own(&app, target).await;
    let missing = ApiError::new(Code::NotFound, format!("node {target} not found"));
    let nodes = fetch(&app, ControlRequest::GetNode { target }).await?;
    nodes.first().map(|n| Json(shown(n)).into_response()).ok_or(missing)
}

#[derive(Deserialize)]
pub(crate) struct UpdateQuery {
    version: Option<String>,
}

pub(crate) async fn update(
    State(app): State<ApiState>,
    Path(target): Path<String>,
    QueryFields(query): QueryFields<UpdateQuery>,
    body: JsonBody,
) -> Handled {
    let spec = read(body.fields(&NODE_SPEC)?)?;
    let version = version(query.version.as_ref(), "node")?;
    let target = own(&app, target).await;
    app.cluster.call(ControlRequest::UpdateNode { target, version, spec }).await?;
    Ok(StatusCode::OK.into_response())
}

/// Reads the field `Role` of a join token.
pub(crate) fn read_role(text: &str) -> Handled<Role> {
    match text.to_ascii_lowercase().as_str() {
        "manager" => Ok(Role::Manager),
        "worker" => Ok(Role::Worker),
        other => Err(ApiError::invalid(format!("invalid Role: {other:?}: must be worker or manager"))),
    }
}

/// Reads the value of a field `Availability`.
pub(crate) fn read_availability(text: &str) -> Handled<Availability> {
    let name = text.to_ascii_lowercase();
    Availability::named(&name)
        .ok_or_else(|| ApiError::invalid(format!("invalid Availability: {name:?}: must be active, pause or drain")))
}

/// Reads a node's spec.
pub(crate) fn read(mut f: JsonFields) -> Handled<NodeSpec> {
    let (role, observer) = match f.get::<String>("Role")?.to_ascii_lowercase().as_str() {
        "worker" => (Role::Worker, false),
        "manager" => (Role::Manager, false),
        "observer" => (Role::Manager, true),
        other => return Err(ApiError::invalid(format!("invalid Role: {other:?}: must be worker, manager or observer"))),
    };
    let availability = read_availability(&f.get::<String>("Availability")?)?;
    let name: String = f.get("Name")?;
    Ok(NodeSpec { name: (!name.is_empty()).then_some(name), labels: f.get("Labels")?, role, availability, observer })
}

#[derive(Deserialize)]
pub(crate) struct RemoveQuery {
    force: Option<String>,
}

pub(crate) async fn remove(
    State(app): State<ApiState>,
    Path(target): Path<String>,
    QueryFields(query): QueryFields<RemoveQuery>,
) -> Handled {
    let force = truth(query.force.as_ref());
    let target = own(&app, target).await;
    app.cluster.call(ControlRequest::RemoveNode { target, force }).await?;
    Ok(StatusCode::OK.into_response())
}

/// Returns the root certificate that a node or the swarm trusts, and the issuer of certificates.
pub(crate) fn tls_json(t: &TlsInfo) -> Value {
    json!({"TrustRoot": t.trust_root, "CertIssuerSubject": t.issuer_subject, "CertIssuerPublicKey": t.issuer_public_key})
}

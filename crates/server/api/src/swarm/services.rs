//! `/services/…`.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use serde::Deserialize;
use serde_json::{Value, json};
use skep_options::{SCALE, SCHEDULE};
use skep_types::clock;
use skep_types::control::{Code, ControlRequest, ControlResponse, ServiceTaskCounts};
use skep_types::host::LocalNetworkInfo;
use skep_types::moving::MoveStep;
use skep_types::object::{Network, Service, VirtualIp};
use skep_types::spec::{EndpointMode, ServiceMode, ServiceSpec};
use skep_types::volume::on_node;
use skep_types::{NetworkId, ServiceId};

use super::cluster::{unexpected, version};
use super::paging::PageQuery;
use super::settings_json::OwnFields;
use super::{backup_json, image_volumes, omitted, scale_json, schedule_json, spec_read, spec_write, standby_json};
use crate::ApiState;
use crate::body::{self, JsonBody};
use crate::error::{ApiError, Handled};
use crate::filters::Filters;
use crate::host::auth;
use crate::own::volume_moves;
use crate::query::{QueryFields, truth};
use crate::schema::SERVICE_SPEC;

const FILTERS: [&str; 5] = ["id", "label", "mode", "name", "runtime"];

/// Returns the numbers of tasks of each service.
pub(crate) async fn counts(app: &ApiState) -> Handled<BTreeMap<ServiceId, ServiceTaskCounts>> {
    match app.cluster.call(ControlRequest::CountTasks).await? {
        ControlResponse::TaskCounts(counts) => Ok(counts.into_iter().collect()),
        other => Err(unexpected(&other)),
    }
}

fn status(s: &Service, c: ServiceTaskCounts) -> Value {
    let desired = match s.spec.mode {
        ServiceMode::Replicated { replicas } => replicas,
        ServiceMode::ReplicatedJob { max_concurrent, .. } => max_concurrent,
        ServiceMode::Global | ServiceMode::GlobalJob => c.desired,
    };
    json!({"RunningTasks": c.running, "DesiredTasks": desired, "CompletedTasks": c.completed})
}

/// Returns the networks with virtual IPs, or none if no service has a VIP.
async fn networks(app: &ApiState, services: &[Arc<Service>]) -> Handled<Vec<Arc<Network>>> {
    if services.iter().all(|s| s.vips.is_empty()) {
        return Ok(Vec::new());
    }
    match app.cluster.call(ControlRequest::ListNetworks).await? {
        ControlResponse::Networks(list) => Ok(list),
        other => Err(unexpected(&other)),
    }
}

/// Returns the virtual IPs of a service: one for each address family of the network.
fn virtual_addresses(s: &Service, networks: &[Arc<Network>]) -> Value {
    let both = |v: &VirtualIp| {
        let network = networks.iter().find(|n| n.id == v.network);
        let all = network.map_or_else(|| vec![v.addr.into()], |n| n.with_v6(v.addr));
        all.into_iter().map(|addr| json!({"NetworkID": v.network, "Addr": addr.to_string()})).collect::<Vec<_>>()
    };
    s.vips.iter().flat_map(both).collect()
}

pub(crate) fn shown(s: &Service, networks: &[Arc<Network>], defaults: bool) -> Value {
    let vip = s.spec.endpoint.mode == EndpointMode::Vip;
    let mut endpoint = json!({});
    if vip || !s.ports.is_empty() {
        endpoint["Spec"] = spec_write::endpoint(&s.spec.endpoint);
    }
    if !s.ports.is_empty() {
        endpoint["Ports"] = s.ports.iter().map(spec_write::port).collect();
    }
    if !s.vips.is_empty() {
        endpoint["VirtualIPs"] = virtual_addresses(s, networks);
    }
    let mut out = json!({
        "ID": s.id, "Version": {"Index": s.meta.version.0}, "CreatedAt": s.meta.created_at.rfc3339(),
        "UpdatedAt": s.meta.updated_at.rfc3339(),
    });
    let spec_json = |spec: &ServiceSpec| {
        let mut shown = spec_write::service(spec, defaults);
        if !defaults {
            omitted::remove(spec.omitted, &mut shown);
        }
        shown
    };
    out["Spec"] = spec_json(&s.spec);
    if out["Spec"]["EndpointSpec"].is_null() {
        endpoint["Spec"] = json!({});
    }
    out["Endpoint"] = endpoint;
    if let Some(previous) = &s.previous_spec {
        out["PreviousSpec"] = spec_json(previous);
    }
    if let Some(j) = &s.job {
        let last = j.last_execution.rfc3339();
        out["JobStatus"] = json!({"JobIteration": {"Index": j.iteration}, "LastExecution": last});
    }
    if let Some(schedule) = &s.schedule {
        out["Schedule"] = schedule_json::schedule(schedule);
    }
    if let Some(scale) = &s.scale {
        out["Scale"] = scale_json::status(scale);
    }
    // The service comes from the leader, without the parsed labels that the tables keep beside it.
    let options = skep_options::ServiceOptions::of(s);
    if options.errors().next().is_some() {
        out["InvalidLabels"] = options.errors().collect();
    }
    if let Some(since) = s.rebalance {
        out["RebalancingSince"] = json!(since.rfc3339());
    }
    if let Some(state) = s.volume_move.as_deref().filter(|state| state.step != MoveStep::Done) {
        out["VolumeMove"] = json!(volume_moves::shown(state));
    }
    if let Some(given) = &s.protection {
        out["Protection"] =
            json!({"Labels": given.labels, "NoStandby": given.no_standby, "Tie": given.tie, "NoBackups": given.no_backups});
    }
    if !s.standbys.is_empty() {
        out["Standbys"] = s.standbys.iter().map(standby_json::standby).collect();
    }
    if !s.failovers.is_empty() {
        out["Failovers"] = s.failovers.iter().map(standby_json::failover).collect();
    }
    if let Some(state) = &s.backup {
        out["Backup"] = backup_json::shown(state);
    }
    if let Some(u) = &s.update_status {
        out["UpdateStatus"] = json!({"State": u.state.as_str(), "StartedAt": u.started_at.rfc3339(), "Message": u.message});
        if let Some(done) = u.completed_at {
            out["UpdateStatus"]["CompletedAt"] = json!(done.rfc3339());
        }
    }
    out
}

pub(crate) async fn fetch(app: &ApiState, request: ControlRequest) -> Handled<Vec<Arc<Service>>> {
    match app.cluster.call(request).await? {
        ControlResponse::Services(services) => Ok(services),
        other => Err(unexpected(&other)),
    }
}

#[derive(Deserialize)]
pub(crate) struct ListQuery {
    filters: Option<String>,
    status: Option<String>,
}

pub(crate) async fn list(
    State(app): State<ApiState>,
    QueryFields(query): QueryFields<ListQuery>,
    QueryFields(page): QueryFields<PageQuery>,
) -> Handled {
    let (after, limit) = (page.after()?, page.limit()?);
    let filters = Filters::parse(query.filters.as_deref(), &FILTERS)?;
    let services = fetch(&app, ControlRequest::ListServices).await?;
    let counted = if truth(query.status.as_ref()) { Some(counts(&app).await?) } else { None };
    let matches = |s: &&Arc<Service>| {
        Some(s.id) > after
            && filters.prefix("id", &s.id.to_string())
            && filters.prefix("name", &s.spec.name)
            && filters.any("mode", |v| v == s.spec.mode.as_str())
            && filters.any("runtime", |v| v == "container")
            && filters.labels("label", &s.spec.labels)
    };
    let networks = networks(&app, &services).await?;
    let row = move |s: &Arc<Service>| {
        let mut out = shown(s, &networks, false);
        if let Some(counted) = &counted {
            out["ServiceStatus"] = status(s, counted.get(&s.id).copied().unwrap_or_default());
        }
        out
    };
    Ok(body::many_rows(services.iter().filter(matches).take(limit).cloned().collect(), row))
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct InspectQuery {
    insert_defaults: Option<String>,
}

pub(crate) async fn inspect(
    State(app): State<ApiState>,
    Path(target): Path<String>,
    QueryFields(query): QueryFields<InspectQuery>,
    headers: HeaderMap,
) -> Handled {
    let missing = missing(&target);
    let found = fetch(&app, ControlRequest::GetService { target }).await?;
    let defaults = truth(query.insert_defaults.as_ref());
    let networks = networks(&app, &found).await?;
    let service = found.first().ok_or(missing)?;
    let mut out = shown(service, &networks, defaults);
    // `docker service inspect` requests the defaults, and the client's wait for a service does not.
    if !defaults && auth::user_agent(&headers).starts_with("Docker-Client/") {
        schedule_json::end_wait(service, &mut out);
    }
    Ok(Json(out).into_response())
}

/// The networks that a spec can name.
pub(crate) struct KnownNetworks {
    swarm: Vec<Arc<Network>>,
    local: Vec<LocalNetworkInfo>,
}

impl KnownNetworks {
    pub(crate) async fn read(app: &ApiState) -> Handled<Self> {
        match app.cluster.call(ControlRequest::ListNetworks).await? {
            ControlResponse::Networks(swarm) => Ok(Self { swarm, local: app.networks.list().await }),
            other => Err(unexpected(&other)),
        }
    }

    /// Returns the ID of a network that a service may use.
    pub(crate) fn find(&self, name: &str) -> Handled<NetworkId> {
        let Self { swarm, local } = self;
        // The `host` network can also be given by its id on this host.
        let by_id = local.iter().find(|n| n.id == name).map(|n| n.name.as_str());
        if let Some(own) = NetworkId::find_predefined(by_id.unwrap_or(name)) {
            return Ok(own);
        }
        let found = swarm.iter().find(|n| n.id.to_string() == name).or_else(|| swarm.iter().find(|n| n.spec.name == name));
        match found {
            Some(n) if n.spec.ingress => Err(ApiError::invalid(format!(
                "rpc error: code = InvalidArgument desc = Service cannot be explicitly attached to the ingress network \"{}\"",
                n.spec.name
            ))),
            Some(n) => Ok(n.id),
            None if local.iter().any(|n| n.name == name || n.id == name) => Err(ApiError::new(
                Code::PermissionDenied,
                format!(
                    "The network {name} cannot be used with services. Only networks scoped to the swarm can be used, such as those \
                     created with the overlay driver."
                ),
            )),
            None => Err(ApiError::new(Code::NotFound, format!("network {name} not found"))),
        }
    }
}

/// Reads a spec. Its networks are returned separately, by name.
fn parse(body: JsonBody) -> Handled<(ServiceSpec, Vec<spec_read::NamedNetwork>)> {
    let omitted = omitted::of(body.value());
    let (spec, networks) = spec_read::service(body.fields(&SERVICE_SPEC)?)?;
    Ok((ServiceSpec { omitted, ..spec }, networks))
}

/// Reads a spec. `find` returns the ID of a network.
pub(crate) fn read_with(body: JsonBody, find: impl Fn(&str) -> Handled<NetworkId>) -> Handled<ServiceSpec> {
    let (mut spec, networks) = parse(body)?;
    spec_read::attach(&mut spec, networks, find)?;
    Ok(spec)
}

/// Reads a spec and resolves its networks to IDs.
pub(crate) async fn read(app: &ApiState, body: JsonBody) -> Handled<ServiceSpec> {
    let (mut spec, networks) = parse(body)?;
    if !networks.is_empty() {
        let known = KnownNetworks::read(app).await?;
        spec_read::attach(&mut spec, networks, |name| known.find(name))?;
    }
    Ok(spec)
}

/// Reads the new spec of a service. Skep's own fields keep their values if the client does not know them.
pub(crate) async fn read_update(app: &ApiState, target: &str, body: JsonBody) -> Handled<ServiceSpec> {
    let sent = OwnFields::of(body.value());
    let mut spec = read(app, body).await?;
    if !sent.is_complete() {
        let current = fetch(app, ControlRequest::GetService { target: target.to_owned() }).await?;
        sent.keep(&current.first().ok_or_else(|| missing(target))?.spec, &mut spec);
    }
    Ok(spec)
}

/// Returns warnings about options that may have no effect, about jobs that run later, and about a different number of tasks.
pub(crate) async fn warnings(app: &ApiState, spec: &ServiceSpec, service: impl ToString) -> Option<Vec<String>> {
    let labelled = spec.task.container.selinux.as_ref().is_some_and(|s| s.options().iter().any(|o| o != "disable"));
    let selinux = "the SELinux context has no effect on nodes without SELinux, and nodes with SELinux reject it";
    let selinux = labelled.then(|| selinux.to_owned());
    let has = |start| spec.labels.keys().any(|key| key.starts_with(start));
    let has_volumes = on_node(&spec.task.container).next().is_some();
    let stored = match has(SCHEDULE) || has(SCALE) || has(skep_options::backup::BACKUP) || has("traefik.") || has_volumes {
        // The service was written, so a failure of this request must not become the response.
        true => fetch(app, ControlRequest::GetService { target: service.to_string() }).await.unwrap_or_default(),
        false => Vec::new(),
    };
    let schedule = stored.first().and_then(|stored| skep_explain::schedule_notice(stored, clock::now()));
    let backups = stored.iter().flat_map(|stored| skep_explain::backup_warnings(stored));
    let scale = stored.first().and_then(|stored| scale_json::notice(spec, stored));
    let volumes = volume_warnings(app, spec).await.unwrap_or_default();
    let all = selinux.into_iter().chain(schedule).chain(scale).chain(backups).chain(volumes);
    // Only the managers translate the labels of Traefik.
    let translated = stored
        .first()
        .map(|stored| &stored.spec)
        .filter(|stored| stored.labels == spec.labels && stored.endpoint == spec.endpoint);
    let all: Vec<String> = all.chain(skep_options::hosts::bypasses(translated.unwrap_or(spec))).collect();
    (!all.is_empty()).then_some(all)
}

/// Returns the warnings for a service that has got this spec. `None` if the managers do not answer: the change is made anyway.
async fn volume_warnings(app: &ApiState, spec: &ServiceSpec) -> Option<Vec<String>> {
    on_node(&spec.task.container).next()?;
    let services = fetch(app, ControlRequest::ListServices).await.ok()?;
    let nodes = match spec.task.placement.constraints.is_empty() {
        true => Vec::new(),
        false => super::nodes::fetch(app, ControlRequest::ListNodes).await.ok()?,
    };
    let filled = super::slots::FilledSlots::of_numbered(app, &services).await.ok()?;
    let services: Vec<&Service> = services.iter().map(|service| &**service).collect();
    let service = services.iter().find(|service| service.spec.name == spec.name)?;
    let nodes: Vec<_> = nodes.iter().map(|view| &*view.node).collect();
    Some(skep_explain::volume_warnings(service, &services, &nodes, |service| filled.numbers(service).collect()))
}

/// Returns the warnings about a restored spec. The request for a rollback contains the spec that it replaces.
async fn rollback_warnings(app: &ApiState, target: String) -> Option<Vec<String>> {
    let restored = fetch(app, ControlRequest::GetService { target }).await.ok()?.pop()?;
    warnings(app, &restored.spec, restored.id).await
}

/// Docker sends null instead of an empty list.
fn joined(mut first: Vec<String>, others: Option<Vec<String>>) -> Option<Vec<String>> {
    first.extend(others.into_iter().flatten());
    (!first.is_empty()).then_some(first)
}

pub(crate) async fn create(State(app): State<ApiState>, headers: HeaderMap, body: JsonBody) -> Handled {
    let mut spec = read(&app, body).await?;
    spec.task.registry_auth = auth::header(&headers);
    let added = image_volumes::add(&app, None, &mut spec).await;
    match app.cluster.call(ControlRequest::CreateService { spec: Box::new(spec.clone()) }).await? {
        ControlResponse::ServiceCreated { id } => {
            let warnings = joined(added, warnings(&app, &spec, id).await);
            Ok((StatusCode::CREATED, Json(json!({"ID": id, "Warnings": warnings}))).into_response())
        }
        other => Err(unexpected(&other)),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct UpdateQuery {
    version: Option<String>,
    registry_auth_from: Option<String>,
    rollback: Option<String>,
}

/// Returns the registry credentials to keep if an update sends none: those of the current or the previous spec.
fn kept_auth(current: &Service, from: &str) -> Handled<Option<String>> {
    let spec = match from {
        "" | "spec" => &current.spec,
        "previous-spec" => match &current.previous_spec {
            Some(previous) => previous,
            None => return Err(ApiError::new(Code::FailedPrecondition, "service does not have a previous spec")),
        },
        _ => return Err(ApiError::invalid("unsupported registryAuthFrom value")),
    };
    Ok(spec.task.registry_auth.clone())
}

fn missing(target: &str) -> ApiError {
    ApiError::new(Code::NotFound, format!("service {target} not found"))
}

pub(crate) async fn update(
    State(app): State<ApiState>,
    Path(target): Path<String>,
    QueryFields(query): QueryFields<UpdateQuery>,
    headers: HeaderMap,
    body: JsonBody,
) -> Handled {
    let version = version(query.version.as_ref(), "service")?;
    let rollback = match query.rollback.as_deref().unwrap_or_default() {
        "" | "none" => false,
        "previous" => true,
        other => return Err(ApiError::invalid(format!("unrecognized rollback option {other}"))),
    };
    let mut spec = read_update(&app, &target, body).await?;
    let current = fetch(&app, ControlRequest::GetService { target: target.clone() }).await?;
    let current = current.first().ok_or_else(|| missing(&target))?;
    spec.task.registry_auth = match auth::header(&headers) {
        Some(auth) => Some(auth),
        None => kept_auth(current, query.registry_auth_from.as_deref().unwrap_or_default())?,
    };
    let added = if rollback { Vec::new() } else { image_volumes::add(&app, Some(&current.spec), &mut spec).await };
    let request = ControlRequest::UpdateService { target: target.clone(), version, spec: Box::new(spec.clone()), rollback };
    app.cluster.call(request).await?;
    let warnings = if rollback { rollback_warnings(&app, target).await } else { warnings(&app, &spec, target).await };
    Ok(Json(json!({"Warnings": joined(added, warnings)})).into_response())
}

pub(crate) async fn remove(State(app): State<ApiState>, Path(target): Path<String>) -> Handled {
    app.cluster.call(ControlRequest::RemoveService { target }).await?;
    Ok(StatusCode::OK.into_response())
}

/// Spreads the tasks of a service over the nodes again.
///
/// - Response: empty. The service has the field `RebalancingSince` until its tasks are evenly spread
pub(crate) async fn rebalance(State(app): State<ApiState>, Path(target): Path<String>) -> Handled {
    app.cluster.call(ControlRequest::RebalanceService { target }).await?;
    Ok(StatusCode::OK.into_response())
}

//! `/volumes/…`.

use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use serde::Deserialize;
use serde_json::{Value, json};
use skep_engine_api::NewVolume;
use skep_types::container::{ContainerInfo, ContainerState, VolumeInfo};
use skep_types::control::Code;

use crate::ApiState;
use crate::body::{JsonBody, no_content};
use crate::error::{ApiError, Handled};
use crate::fields::JsonFields;
use crate::filters::Filters;
use crate::query::{QueryFields, truth};
use crate::schema::VOLUME_CREATE;
use crate::server::admission;

pub(crate) fn shown(v: &VolumeInfo) -> Value {
    let mut out = json!({
        "Name": v.name, "Driver": v.driver(), "Mountpoint": v.mountpoint, "CreatedAt": v.created.rfc3339(), "Labels": v.labels,
        "Scope": if v.global { "global" } else { "local" },
        "Options": if v.options.is_empty() { Value::Null } else { json!(v.options) },
    });
    // Drivers may report a status object. It is stored as JSON text.
    if let Ok(status) = serde_json::from_str::<Value>(&v.status) {
        out["Status"] = status;
    }
    out
}

#[derive(Deserialize)]
pub(crate) struct ListQuery {
    /// Docker's filters of volumes, as JSON.
    pub(crate) filters: Option<String>,
}

/// Returns the volumes that match a filter, and warnings for drivers that did not respond.
pub(crate) async fn find(app: &ApiState, filters: Option<&str>) -> Handled<(Vec<VolumeInfo>, Vec<String>)> {
    let (volumes, warnings) = app.volumes.list().await;
    Ok((select(app, volumes, filters).await?, warnings))
}

/// Returns those of some volumes that match a filter.
pub(crate) async fn select(app: &ApiState, mut volumes: Vec<VolumeInfo>, filters: Option<&str>) -> Handled<Vec<VolumeInfo>> {
    let filters = Filters::parse(filters, &["dangling", "driver", "label", "name"])?;
    let (names, dangling) = (filters.patterns("name"), filters.flag("dangling")?);
    // Only this filter needs the containers.
    let containers = if dangling.is_some() { admission::containers(app).await? } else { Vec::new() };
    let matches = |v: &&VolumeInfo| {
        names.matches(&v.name)
            && filters.exact("driver", v.driver())
            && filters.labels("label", &v.labels)
            && dangling.is_none_or(|dangling| dangling == (users(&containers, v) == 0))
    };
    volumes.retain(|volume| matches(&volume));
    Ok(volumes)
}

pub(crate) async fn list(State(app): State<ApiState>, QueryFields(query): QueryFields<ListQuery>) -> Handled {
    let (volumes, warnings) = find(&app, query.filters.as_deref()).await?;
    let rows: Vec<Value> = volumes.iter().map(shown).collect();
    let warnings = if warnings.is_empty() { Value::Null } else { json!(warnings) };
    Ok(Json(json!({"Volumes": rows, "Warnings": warnings})).into_response())
}

/// Returns the error for cluster volumes, which need a CSI driver.
pub(crate) fn no_cluster_volumes() -> ApiError {
    let text = "cluster volumes (CSI) are not built yet in Skep: use a volume of the driver local, which exists separately on \
                each node, without --type, --scope, --sharing, --group and --availability";
    ApiError::new(Code::Unimplemented, text)
}

/// Handles `docker volume update`, which Docker supports for cluster volumes only.
pub(crate) async fn update(State(app): State<ApiState>, Path(name): Path<String>) -> ApiError {
    match app.volumes.get(&name).await {
        Ok(_) => no_cluster_volumes(),
        Err(missing) => missing.into(),
    }
}

/// Reads the body of `POST /volumes/create`.
pub(crate) fn read(mut body: JsonFields) -> Handled<NewVolume> {
    if body.object_option("ClusterVolumeSpec")?.is_some() {
        return Err(no_cluster_volumes());
    }
    let driver: String = body.get("Driver")?;
    let name: String = body.get("Name")?;
    let (labels, options) = (body.get("Labels")?, body.get("DriverOpts")?);
    Ok(NewVolume { name, driver, labels, options })
}

pub(crate) async fn create(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let volume = app.volumes.create(read(body.fields(&VOLUME_CREATE)?)?).await?;
    Ok((StatusCode::CREATED, Json(shown(&volume))).into_response())
}

pub(crate) async fn inspect(State(app): State<ApiState>, Path(name): Path<String>) -> Handled {
    Ok(Json(shown(&app.volumes.get(&name).await?)).into_response())
}

#[derive(Deserialize)]
pub(crate) struct RemoveQuery {
    force: Option<String>,
    /// Also removes the containers of ended tasks that mount the volume. Only their node can do that.
    tasks: Option<String>,
}

pub(crate) async fn remove(
    State(app): State<ApiState>,
    Path(name): Path<String>,
    QueryFields(query): QueryFields<RemoveQuery>,
) -> Handled {
    let force = truth(query.force.as_ref());
    let mut ended = Vec::new();
    if truth(query.tasks.as_ref())
        && let Ok(volume) = app.volumes.get(&name).await
    {
        ended = admission::containers(&app).await?;
        ended.retain(|container| users(std::slice::from_ref(container), &volume) > 0);
        // A container of the swarm socket has a task but no service, and belongs to its user.
        let is_ended_task = |container: &ContainerInfo| {
            // A task can end before its start. If it only waits for that, the managers name its service below, unless the user insists.
            let has_ended =
                container.state == ContainerState::Exited || container.state == ContainerState::Created && is_of_swarm(&volume);
            container.config.labels.contains_key("com.docker.swarm.service.id") && has_ended
        };
        if !ended.iter().all(is_ended_task) {
            // The volume stays, so the logs stay too.
            ended.clear();
        }
    }
    if !force
        && let Ok(volume) = app.volumes.get(&name).await
        && (is_of_swarm(&volume) || !volume.anonymous)
        // Otherwise the engine refuses, with the text of Docker.
        && users(&admission::containers(&app).await?, &volume) == ended.len()
    {
        let refusal = match app.cluster.needed_volumes().await.map(|mut needed| needed.remove(&name).flatten()) {
            Ok(service) => {
                service.map(|service| format!("the service {service} has its files in it: remove the service first"))
            }
            Err(error) => {
                is_of_swarm(&volume).then(|| format!("a service may have its files in it: {}. Try again", error.plain()))
            }
        };
        if let Some(refusal) = refusal {
            return Err(ApiError::new(Code::Conflict, format!("remove {name}: {refusal}, or add --force")));
        }
    }
    for container in ended {
        app.containers.remove(&container.id, false, false).await?;
    }
    app.volumes.remove(&name, force).await?;
    Ok(no_content())
}

/// True if the managers of a swarm have recorded the files of a volume.
pub(crate) fn is_of_swarm(volume: &VolumeInfo) -> bool {
    volume.stamp.generation > 0
}

/// Returns the number of containers that use a volume.
pub(crate) fn users(containers: &[ContainerInfo], volume: &VolumeInfo) -> usize {
    let has = |c: &&ContainerInfo| c.mounts.iter().any(|m| m.kind == "volume" && m.name == volume.name);
    containers.iter().filter(has).count()
}

//! `/skep/v1/volumes…`: the volumes of this host with their sizes and services, which `skep volume ls --swarm` reads from all nodes, and
//! the choice between files of a volume on several nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use serde::Deserialize;
use skep_own_api::volumes::{Kept, NodeVolume, RemainingVolumes, StandbyCopy, UseBody};
use skep_types::Time;
use skep_types::container::{ContainerInfo, SERVICE_LABEL, VolumeInfo};
use skep_types::control::{Code, ControlRequest, ControlResponse};
use skep_types::volume::is_on_disk;
use tokio::time::{Instant, timeout_at};

use super::request::typed;
use crate::ApiState;
use crate::body::{JsonBody, no_content};
use crate::error::{ApiError, Handled};
use crate::host::volumes::{ListQuery, find, select};
use crate::query::QueryFields;
use crate::server::admission;
use crate::swarm::cluster::unexpected;
use crate::swarm::nodes;

/// Time for measuring the sizes of all volumes. A volume with a million files takes longer, and the client waits.
const MEASURING: Duration = Duration::from_secs(2);

/// Query of `GET /skep/v1/volumes`.
#[derive(Deserialize)]
pub(crate) struct NodeVolumesQuery {
    /// As for `GET /volumes`.
    filters: Option<String>,
    /// With any value, the copies that this host keeps as a standby are listed, too.
    standbys: Option<String>,
}

/// Lists the volumes of this host with their sizes and users.
///
/// - Response: an array of [`NodeVolume`]
pub(crate) async fn list(State(app): State<ApiState>, QueryFields(query): QueryFields<NodeVolumesQuery>) -> Handled {
    let (volumes, _) = find(&app, query.filters.as_deref()).await?;
    let containers = admission::containers(&app).await?;
    let deadline = Instant::now() + MEASURING;
    let mut rows = Vec::with_capacity(volumes.len());
    for volume in &volumes {
        // Files on a server would be measured through the network.
        let kind = volume.options.get("type").map(String::as_str).unwrap_or_default();
        let size = match is_on_disk(volume.driver(), kind) && Instant::now() < deadline {
            true => timeout_at(deadline, app.volumes.size(&volume.name)).await.ok().and_then(Result::ok),
            false => None,
        };
        rows.push(row(volume, &containers, size));
    }
    if query.standbys.is_some() {
        let copies = app.volume_data.standbys(deadline.saturating_duration_since(Instant::now())).await;
        for (copy, size) in copies {
            let volume = VolumeInfo { name: copy.name, ..VolumeInfo::default() };
            if select(&app, vec![volume.clone()], query.filters.as_deref()).await?.is_empty() {
                continue;
            }
            let standby = Some(StandbyCopy { time: copy.time.map(Time::rfc3339) });
            rows.push(NodeVolume { services: vec![copy.service], standby, ..row(&volume, &[], size) });
        }
    }
    Ok(Json(rows).into_response())
}

/// Lists the files that moves and restores have replaced on this host.
///
/// - Response: an array of [`NodeVolume`], each with `Kept`
pub(crate) async fn kept(State(app): State<ApiState>, QueryFields(query): QueryFields<ListQuery>) -> Handled {
    let mut rows = Vec::new();
    for (kept, size) in app.volumes.kept(MEASURING).await {
        let volume = VolumeInfo { name: kept.name, ..VolumeInfo::default() };
        if !select(&app, vec![volume.clone()], query.filters.as_deref()).await?.is_empty() {
            let until = if kept.is_lasting { String::new() } else { kept.until.rfc3339() };
            let kept = Some(Kept { id: kept.id.to_string(), until });
            rows.push(NodeVolume { kept, ..row(&volume, &[], size) });
        }
    }
    Ok(Json(rows).into_response())
}

/// Deletes replaced files of a volume on this host. `id` is that in `Kept`, or `all`.
///
/// - Response: 204
pub(crate) async fn remove_kept(State(app): State<ApiState>, Path((volume, id)): Path<(String, String)>) -> Handled {
    app.volumes.remove_kept(&volume, &id).await?;
    Ok(no_content())
}

/// Query of `DELETE /skep/v1/preview-volumes`.
#[derive(Deserialize)]
pub(crate) struct PreviewQuery {
    /// Name of the preview's stack.
    stack: String,
}

/// Removes the volumes of a preview on this host, except for those that containers use.
///
/// - Response: [`RemainingVolumes`]
pub(crate) async fn remove_preview(State(app): State<ApiState>, QueryFields(query): QueryFields<PreviewQuery>) -> Handled {
    let mut in_use = Vec::new();
    for volume in app.volumes.list().await.0.iter().filter(|volume| volume.preview() == Some(&query.stack)) {
        match app.volumes.remove(&volume.name, true).await {
            Ok(()) => {}
            Err(e) if e.code == Code::Conflict => in_use.push(volume.name.clone()),
            Err(e) => return Err(e.into()),
        }
    }
    Ok(Json(RemainingVolumes { in_use }).into_response())
}

/// Lets the tasks that use a volume run on another node, with the files there.
///
/// - Request: [`UseBody`]
/// - Response: 204
pub(crate) async fn choose(State(app): State<ApiState>, Path(volume): Path<String>, body: JsonBody) -> Handled {
    let UseBody { node, accept_age, empty } = typed(body)?;
    let node = nodes::own(&app, node).await;
    let accept_age = accept_age.map(Duration::from_nanos).filter(|age| !age.is_zero());
    if empty && accept_age.is_some() {
        return Err(ApiError::new(
            Code::InvalidArgument,
            "the copy of a standby is not empty: use either --empty or --accept-age",
        ));
    }
    match app.cluster.call(ControlRequest::UseVolume { volume, node, accept_age, empty }).await? {
        ControlResponse::Done => Ok(no_content()),
        other => Err(unexpected(&other)),
    }
}

fn row(volume: &VolumeInfo, containers: &[ContainerInfo], size: Option<u64>) -> NodeVolume {
    let uses = |c: &&ContainerInfo| c.mounts.iter().any(|m| m.kind == "volume" && m.name == volume.name);
    let users: Vec<&ContainerInfo> = containers.iter().filter(uses).collect();
    // Clients of the swarm socket can give their containers any label.
    let tasks = users.iter().filter(|c| !skep_types::swarm_host::is_swarm_container(&c.id, &c.config.labels));
    let services: BTreeSet<&String> = tasks.filter_map(|c| c.config.labels.get(SERVICE_LABEL)).collect();
    NodeVolume {
        name: volume.name.clone(),
        driver: volume.driver().to_owned(),
        size,
        services: services.into_iter().cloned().collect(),
        in_use: users.iter().any(|c| c.pid != 0),
        ..NodeVolume::default()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_types::container::MountPoint;

    use super::*;

    #[test]
    fn volume_names_the_services_of_its_containers() {
        let container = |service: &str, volume: &str, pid| {
            let mut container = ContainerInfo { pid, ..ContainerInfo::default() };
            container.config.labels.insert(SERVICE_LABEL.to_owned(), service.to_owned());
            container.mounts.push(MountPoint { kind: "volume".to_owned(), name: volume.to_owned(), ..MountPoint::default() });
            container
        };
        let volume = VolumeInfo { name: "pg".to_owned(), ..VolumeInfo::default() };
        let containers = [container("db", "pg", 0), container("db", "pg", 7), container("web", "cache", 8)];
        let shown = row(&volume, &containers, Some(5));
        assert_eq!(json!(shown), json!({"Name": "pg", "Driver": "local", "Size": 5, "Services": ["db"], "InUse": true}));
        assert!(!row(&volume, &containers[..1], None).in_use);
    }
}
